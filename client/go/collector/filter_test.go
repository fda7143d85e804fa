package collector

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const password = "Xk7secret9z"

var (
	fay    = Session{ID: "run-42", Agent: "billing-01", Subject: "fay@acme.example"}
	access = fay.Event(&pb.DataAccess{Resource: &pb.Resource{Uri: "postgres://app:" + password + "@db/shop"}})
)

func (l *fakeLedger) wantFiltered() {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.events) != 1 || !strings.HasPrefix(l.events[0].Attribution.Initiator.Subject, "p-") ||
		l.events[0].GetDataAccess().Resource.Uri != "postgres://app:[REDACTED:password]@db/shop" {
		l.t.Errorf("the log has %v", l.events)
	}
}

func (f *filter) kill(next string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.process.Process.Kill()
	f.command[0] = next
}

func TestOutageLeavesNoSecretInTheJournal(t *testing.T) {
	l := startLedger(t)
	l.inject(outage)
	keys := filepath.Join(filepath.Dir(l.profile), "tenant-keys", "acme")
	wantError(t, os.MkdirAll(keys, 0o700), nil)
	for _, name := range []string{"pseudonym.key", "digest.key"} {
		wantError(t, os.WriteFile(filepath.Join(keys, name), bytes.Repeat([]byte("7"), 64), 0o600), nil)
	}
	c := l.open()
	wantError(t, errorOf(c.Append(ended(), access, Prompt("run PGPASSWORD="+password+" psql"))), ErrPending)

	var stored []byte
	files := os.DirFS(filepath.Join(filepath.Dir(l.profile), "journals"))
	wantError(t, fs.WalkDir(files, ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			stored = append(stored, must(fs.ReadFile(files, path))...)
		}
		return err
	}), nil)
	if bytes.Contains(stored, []byte(password)) || !bytes.Contains(stored, []byte("PGPASSWORD=[REDACTED")) {
		t.Error("the journal has the password, or lacks the content")
	}

	l.inject(nil)
	wantError(t, c.Flush(t.Context()), nil)
	l.wantFiltered()
}

func TestSignedBatchWithPseudonymsSurvivesARestart(t *testing.T) {
	l := startLedger(t)
	sent := make(chan struct{}, 1)
	l.inject(func(request any, handle func() (any, error)) (any, error) {
		if _, ok := request.(*pb.AppendRequest); !ok {
			return handle()
		}
		handle()
		select {
		case sent <- struct{}{}:
		default:
		}
		return nil, errNoLeader
	})
	c := l.open()
	wantError(t, errorOf(c.Append(ended(), access)), ErrPending)
	<-sent
	c.Close(ended())

	l.inject(func(request any, handle func() (any, error)) (any, error) {
		if r, ok := request.(*pb.AppendRequest); ok && bytes.Contains(bytes.Join(r.Batch.Events, nil), []byte(fay.Subject)) {
			t.Error("the batch is resent with other bytes than were signed")
		}
		return handle()
	})
	wantError(t, l.open().Flush(t.Context()), nil)
	l.wantFiltered()
}

func TestDeadFilterIsStartedAgain(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	c.filter.kill(c.filter.command[0])
	must(c.Append(t.Context(), access))
	l.wantFiltered()
}

func TestConcurrentCallsGetTheirOwnResponsesAcrossKills(t *testing.T) {
	c := startLedger(t).open()
	var callers sync.WaitGroup
	for caller := range 16 {
		callers.Go(func() {
			for call := range 20 {
				if caller == 0 && call == 10 {
					c.filter.mu.Lock()
					c.filter.process.Process.Kill()
					c.filter.mu.Unlock()
				}
				value := strings.Repeat(fmt.Sprint(caller, " ", call, " "), 1+caller*300)
				d, err := c.draft(t.Context(), pb.FilterStep_FILTER_STEP_RECORD, annotation(value), nil, nil)
				if err != nil || d.event.GetAnnotation().Value != value {
					t.Errorf("caller %d got another event, or the error %v", caller, err)
				}
			}
		})
	}
	callers.Wait()
}

func TestCallFailsIfTheFilterCannotStartAgain(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	c.filter.kill("false")
	wantError(t, errorOf(c.Append(t.Context(), access)), ErrConfig)
	wantError(t, c.Flush(t.Context()), nil)
	l.wantRecorded()
}

func TestStartWithoutTheFilterSaysWhatToInstall(t *testing.T) {
	t.Setenv("PROOFLINE_GUARD", "proofline-absent")
	_, err := startFilter(&profile{}, t.TempDir(), nil)
	wantError(t, err, ErrConfig)
	if !strings.Contains(err.Error(), "Install proofline-guard") {
		t.Errorf("got the error %v", err)
	}
}

func TestShippedMapReadsACommand(t *testing.T) {
	call := session.Event(&pb.ActionIntent{Tool: &pb.Tool{Name: "Bash"}})
	decision := must(startLedger(t).open().Propose(t.Context(), call, Arguments(`{"command": "rm -rf /"}`)))
	if action := decision.draft.event.GetActionIntent(); len(action.Resources) == 0 || action.Outline == nil {
		t.Errorf("the intent is %v", action)
	}
}

func TestUnprovenMapsGiveNoVerdict(t *testing.T) {
	l := startLedger(t)
	l.inject(func(request any, handle func() (any, error)) (any, error) {
		if _, ok := request.(*pb.GetRulesRequest); ok {
			return &pb.GetRulesResponse{
				RuleSet: &pb.RuleSetSummary{ActivatedIndex: 1}, Bundle: &pb.RuleBundle{}, Entry: []byte("forged"),
			}, nil
		}
		return handle()
	})
	if _, err := l.open().Propose(t.Context(), intent); !hasReason(err, "Unimplemented") {
		t.Errorf("got the error %v, want that of the missing proof", err)
	}
	l.wantRecorded()
}
