package trust

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// LogSpan times a log's number, plus a position in that log, is an entry's index.
const LogSpan = 1_000_000_000_000

const newPolicyHint = "have an operator run `proofline cluster trust-policy`, and replace the profile's policy file"

// Every error of a check wraps one of these.
var (
	ErrWrong     = errors.New("the proof is wrong")
	ErrUndecided = errors.New("the proof cannot be judged")
)

var checkpointText = regexp.MustCompile(`^([^\s+]+)\n(0|[1-9][0-9]{0,11})\n(\S+)\n\n((?:.+\n)+)$`)

// A Checkpoint is one that a policy trusts.
type Checkpoint struct {
	Origin string
	Tree   tlog.Tree
	Note   []byte
	signer key
}

// Trust returns the checkpoint in a signed note, if it counts.
func (p *Policy) Trust(signed []byte) (*Checkpoint, error) {
	match := checkpointText.FindStringSubmatch(string(signed))
	if match == nil {
		return nil, fmt.Errorf("%w: the checkpoint is not a signed note of three lines", ErrUndecided)
	}
	tree, err := parseTree(match[2], match[3])
	if err != nil {
		return nil, fmt.Errorf("%w: the checkpoint has a %w", ErrUndecided, err)
	}
	checkpoint := &Checkpoint{Origin: match[1], Tree: tree, Note: signed}
	ledger, number := splitOrigin(checkpoint.Origin)
	if ledger != p.ledger {
		return nil, fmt.Errorf("%w: the checkpoint is of the ledger %q", ErrWrong, ledger)
	}

	logs := slices.DeleteFunc(slices.Clone(p.logs), func(log key) bool { return log.name != checkpoint.Origin })
	end, hasEnded := p.ended[checkpoint.Origin]
	if hasEnded {
		logs = []key{end.key}
	}
	opened, err := p.open(signed, logs)
	if err != nil {
		return nil, err
	}
	if hasEnded && tree == end.tree {
		return checkpoint, nil
	}

	hasSigned := func(k key) bool {
		return slices.ContainsFunc(opened.Sigs, func(s note.Signature) bool {
			return s.Name == k.name && s.Hash == k.KeyHash()
		})
	}
	isOfLog := func(s note.Signature) bool {
		own, log := splitOrigin(s.Name)
		return own == ledger && log >= number
	}
	isOfCosigner := func(s note.Signature) bool { return s.Name != checkpoint.Origin }

	switch signer := slices.IndexFunc(logs, hasSigned); {
	case signer < 0 && (len(logs) == 0 || slices.ContainsFunc(opened.UnverifiedSigs, isOfLog)):
		return nil, fmt.Errorf("%w: the policy lacks the key of %s: %s", ErrUndecided, checkpoint.Origin, newPolicyHint)
	case signer < 0:
		return nil, fmt.Errorf("%w: %s did not sign its checkpoint", ErrWrong, checkpoint.Origin)
	case hasEnded && (tree.N < end.tree.N || tree.N > end.tree.N && end.isLoss):
		return nil, fmt.Errorf("%w: %s ended at size %d, not %d", ErrUndecided, checkpoint.Origin, end.tree.N, tree.N)
	case hasEnded:
		return nil, fmt.Errorf("%w: the checkpoint contradicts the end of %s", ErrWrong, checkpoint.Origin)
	case p.quorum.isMet(hasSigned):
		checkpoint.signer = logs[signer]
		return checkpoint, nil
	case slices.ContainsFunc(opened.UnverifiedSigs, isOfCosigner):
		return nil, fmt.Errorf("%w: the policy knows too few of the cosigners: %s", ErrUndecided, newPolicyHint)
	}
	return nil, fmt.Errorf("%w: too few nodes or witnesses cosigned the checkpoint", ErrWrong)
}

// open verifies the signatures of known keys. A wrong one counts even beside enough right ones.
func (p *Policy) open(signed []byte, logs []key) (*note.Note, error) {
	var known []note.Verifier
	for _, log := range logs {
		known = append(known, log)
	}
	for _, member := range p.members {
		if member.key.kind == cosignerKey {
			known = append(known, member.key)
		}
	}

	opened, err := note.Open(signed, note.VerifierList(known...))
	if unverified, ok := errors.AsType[*note.UnverifiedNoteError](err); ok {
		opened = unverified.Note
	} else if _, ok := errors.AsType[*note.InvalidSignatureError](err); ok {
		return nil, fmt.Errorf("%w: %w", ErrWrong, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUndecided, err)
	}

	// The library skips a key's second signature, which the specification forbids.
	if lines := bytes.Count(signed[len(opened.Text)+1:], []byte("\n")); lines != len(opened.Sigs)+len(opened.UnverifiedSigs) {
		return nil, fmt.Errorf("%w: a key signs the checkpoint twice", ErrUndecided)
	}
	return opened, nil
}

// Follow returns the policy after the planned end of its newest log. Witnesses and quorum stay.
func (p *Policy) Follow(log *pb.LogSummary) (*Policy, error) {
	origin, number := p.Newest()
	if log.Last == nil {
		return nil, fmt.Errorf("%w: a node says that %s lost its majority: %s", ErrUndecided, origin, newPolicyHint)
	}
	last, err := p.Trust(log.End.GetCheckpoint())
	if err != nil {
		return nil, err
	}
	core, _, err := last.Prove(log.Last)
	if err != nil {
		return nil, err
	}

	public := core.GetLogEnded().GetLogPublicKey()
	successor := fmt.Sprintf("%s/log-%d-%.4x", p.ledger, number+1, public)
	isLast := last.Origin == origin && int64(core.Index%LogSpan) == last.Tree.N-1
	if !isLast || !isStrong(public) || core.GetLogEnded().GetSuccessorOrigin() != successor {
		return nil, fmt.Errorf("%w: entry %d does not end %s", ErrWrong, core.Index, origin)
	}

	next := *p
	next.logs = append(slices.Clone(p.logs), key{successor, logKey, string(public)})
	next.ended = maps.Clone(p.ended)
	next.ended[origin] = logEnd{key: last.signer, tree: last.Tree}
	return &next, nil
}

// Prove checks that an entry is under the checkpoint. It returns the entry and a .tlog-proof file.
func (c *Checkpoint) Prove(proven *pb.ProvenEntry) (*pb.EntryCore, []byte, error) {
	position := int64(proven.Index % LogSpan)
	file := fmt.Appendf(nil, "c2sp.org/tlog-proof@v1\nextra %s\nindex %d\n",
		base64.StdEncoding.EncodeToString(proven.Entry), position)
	var path tlog.RecordProof
	for _, sibling := range proven.LogPath {
		if len(sibling) != tlog.HashSize {
			return nil, nil, fmt.Errorf("%w: a hash of its path has %d bytes", ErrWrong, len(sibling))
		}
		path = append(path, tlog.Hash(sibling))
		file = fmt.Appendln(file, tlog.Hash(sibling))
	}

	_, number := splitOrigin(c.Origin)
	if number != proven.Index/LogSpan ||
		tlog.CheckRecord(path, c.Tree.N, c.Tree.Hash, position, tlog.RecordHash(proven.Entry)) != nil {
		return nil, nil, fmt.Errorf("%w: entry %d is not under its checkpoint", ErrWrong, proven.Index)
	}

	entry, core, event := new(pb.Entry), new(pb.EntryCore), new(pb.Event)
	if !decodeKnown(proven.Entry, entry) || !decodeKnown(entry.Core, core) ||
		!decodeKnown(core.GetEvent().GetEvent(), event) {
		return nil, nil, fmt.Errorf("%w: entry %d is not canonical", ErrUndecided, proven.Index)
	}
	rootFits := core.Session == nil && len(entry.SessionRoot) == 0 ||
		core.Session != nil && len(entry.SessionRoot) == tlog.HashSize
	fits := core.Index == proven.Index && rootFits
	hasLaterFields := proto.Size(entry) != len(proven.Entry) || proto.Size(core) != len(entry.Core) ||
		proto.Size(event) != len(core.GetEvent().GetEvent())

	// A field that this package does not know may explain what does not fit.
	if core.Body == nil || hasLaterFields && !fits {
		return nil, nil, fmt.Errorf("%w: entry %d was written by a later release: upgrade this package",
			ErrUndecided, proven.Index)
	}
	if !fits {
		return nil, nil, fmt.Errorf("%w: entry %d has a wrong index or session root", ErrWrong, proven.Index)
	}
	return core, fmt.Appendf(file, "\n%s", c.Note), nil
}

// decodeKnown drops the fields that a later release has added. The proof covers them.
func decodeKnown(encoded []byte, message proto.Message) bool {
	if proto.Unmarshal(encoded, message) != nil {
		return false
	}
	whole := proto.Size(message)
	if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(encoded, message) != nil {
		return false
	}

	// Unknown fields move to the end, so only sizes can be compared. A repeated field, or any other
	// second encoding that could change a value, is longer.
	known, err := proto.Marshal(message)
	return err == nil && (bytes.Equal(known, encoded) || len(known) < whole && whole == len(encoded))
}
