package trust

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const ledger = "ledger.example/agents"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func vector(name string) string {
	return string(must(os.ReadFile("../../../../verifier/vectors/" + name)))
}

// check takes a proof file apart into what a node would send, and returns the file that results.
func check(file string, policy *Policy) (string, error) {
	head, signed, _ := strings.Cut(file, "\n\n")
	lines := strings.Split(head, "\n")
	proven := &pb.ProvenEntry{Entry: must(base64.StdEncoding.DecodeString(strings.TrimPrefix(lines[1], "extra ")))}
	must(fmt.Sscanf(lines[2], "index %d", &proven.Index))
	for _, line := range lines[3:] {
		proven.LogPath = append(proven.LogPath, must(base64.StdEncoding.DecodeString(line)))
	}

	checkpoint, err := policy.Trust([]byte(signed))
	if err != nil {
		return "", err
	}
	_, written, err := checkpoint.Prove(proven)
	return string(written), err
}

func TestProofVectors(t *testing.T) {
	var index struct {
		Vectors []struct {
			File, Policy string
			ExitCode     int    `json:"exit_code"`
			FailingCheck string `json:"failing_check"`
		}
	}
	if err := json.Unmarshal([]byte(vector("index.json")), &index); err != nil {
		t.Fatal(err)
	}

	counts := map[error]int{}
	for _, v := range index.Vectors {
		// A collector gets proofs as messages, not files, and holds no earlier checkpoint.
		if !strings.HasSuffix(v.File, ".tlog-proof") || v.FailingCheck == "format" || v.FailingCheck == "consistency" {
			continue
		}

		want := map[int]error{3: ErrWrong, 4: ErrUndecided}[v.ExitCode]
		written, err := check(vector(v.File), must(ParsePolicy(vector(v.Policy), ledger)))
		if !errors.Is(err, want) || err == nil && written != vector(v.File) {
			t.Errorf("%s: got %v, want %v and the same file", v.File, err, want)
		}
		counts[want]++
	}
	if len(counts) != 3 {
		t.Errorf("a result has no vector: %v", counts)
	}
}

func TestEntryOfALaterRelease(t *testing.T) {
	const field, kind, event = "\x98\x06\x01", "\x92\x06\x00", "\x52\x00"
	for _, c := range []struct {
		name, core, logged string
		want               error
	}{
		{"an unknown field", field + event, field + event, nil},
		{"one in the verdict", "\x22\x05\x08\x01" + field + event, "\x22\x05\x08\x01" + field + event, nil},
		{"an unknown kind", kind, kind, ErrUndecided},
		{"two verdicts", "\x22\x04\x08\x02\x08\x01" + event + field, "\x22\x04\x08\x02\x08\x01" + event + field, ErrUndecided},
		{"a forged field", event + field, event, ErrWrong},
		{"a forged kind", kind, event, ErrWrong},
	} {
		entry := func(core string) []byte { return must(proto.Marshal(&pb.Entry{Core: []byte(core)})) }
		checkpoint := &Checkpoint{Origin: ledger, Tree: tlog.Tree{N: 1, Hash: tlog.RecordHash(entry(c.logged))}}
		if _, _, err := checkpoint.Prove(&pb.ProvenEntry{Entry: entry(c.core)}); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

func TestPolicyCannotWeakenItsQuorum(t *testing.T) {
	vkey := regexp.MustCompile(`(?m)^witness \S+ (\S+)`).FindStringSubmatch(vector("two-of-three.policy"))[1]
	weak := key{"weak", cosignerKey, string(make([]byte, 32))}
	weakVkey := fmt.Sprintf("weak+%08x+%s",
		weak.KeyHash(), base64.StdEncoding.EncodeToString([]byte("\x04"+weak.public)))

	for lines, want := range map[string]string{
		"":                      "no quorum",
		"quorum b":              "not defined",
		"quorum a\nquorum none": "unexpected",
		"group g 2 a a":         "member twice",
		"group g 0 a":           "threshold",
		"witness b " + vkey:     "has the key of a",
		"witness b " + weakVkey: "weak",
	} {
		if _, err := ParsePolicy("witness a "+vkey+"\n"+lines, ledger); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", lines, err, want)
		}
	}
}
