package collector

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// A Receipt says what became of one event. Without Proof, it is one node's word.
type Receipt struct {
	// Index is the event's entry. For a duplicate, it is that of the first event with its id.
	Index uint64
	// Response has the verdict and the findings.
	Response *pb.EventReceipt
	Proof    *Proof

	at    *pb.BatchPosition
	event []byte
	batch *batchProof
}

// A Proof is an entry under a checkpoint that the profile's trust policy accepts.
type Proof struct {
	Origin   string
	TreeSize int64
	Entry    *pb.EntryCore
	// File is the content of a .tlog-proof file, for proofline-verify.
	File []byte
}

// Duplicate reports whether the event set Deduplicate, and the log had its id already.
func (r *Receipt) Duplicate() bool {
	return r.Response.Rejection == pb.RejectionReason_REJECTION_REASON_DUPLICATE
}

func (r *Receipt) hasVerdict(verdict pb.Verdict) bool {
	return r.Response.Rejection == 0 && r.Response.Verdict == verdict
}

func (r *Receipt) rejection() error {
	if r.Response.Rejection == 0 || r.Duplicate() {
		return nil
	}
	return &RejectedError{r.Index, r.Response.Rejection, r.Response.Field}
}

func splitResponse(batch *pb.Batch, response *pb.AppendResponse) ([]*Receipt, error) {
	if response.Epoch != batch.Epoch || response.Sequence != batch.Sequence ||
		len(response.Events) != len(batch.Events) {
		return nil, fmt.Errorf("%w: a node returned the receipt of another batch", ErrProofWrong)
	}

	receipts := make([]*Receipt, len(batch.Events))
	proof := &batchProof{first: response.FirstIndex, count: uint64(len(receipts)), turn: make(chan struct{}, 1)}
	for i, result := range response.Events {
		at := &pb.BatchPosition{
			CollectorId: batch.CollectorId, Lane: batch.Lane, Epoch: batch.Epoch, Sequence: batch.Sequence,
			Offset: uint32(i), Count: uint32(len(receipts)),
		}
		receipts[i] = &Receipt{Index: response.FirstIndex + uint64(i), Response: result, at: at, event: batch.Events[i], batch: proof}
		if receipts[i].Duplicate() {
			receipts[i].Index = result.DuplicateOf
		}
	}
	return receipts, nil
}

// check fails unless a proven entry holds the receipt's event and its verdict.
func (r *Receipt) check(entry *pb.EntryCore) error {
	if r.Duplicate() {
		return r.checkFirst(entry.GetEvent())
	}

	isOwn := proto.Equal(entry.GetEvent(), &pb.RecordedEvent{At: r.at, Event: r.event})
	logged := &pb.EventReceipt{
		Verdict:         entry.Decision.GetVerdict(),
		SessionPosition: entry.Session.GetPosition(),
		Findings:        entry.Decision.GetFindings(),
		ActionDigest:    entry.Decision.GetActionDigest(),
		Token:           entry.Decision.GetToken(),
	}
	if rejection := entry.GetRejection(); rejection != nil {
		isOwn = proto.Equal(rejection.At, r.at) && bytes.Equal(rejection.EventLeaf, treeRoot([][]byte{r.event}))
		logged = &pb.EventReceipt{Rejection: rejection.Reason, Field: rejection.Field}
	}

	// The entry was read without the fields of a later release, so the receipt must be too.
	told := new(pb.EventReceipt)
	encoded, err := proto.Marshal(r.Response)
	err = errors.Join(err, proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(encoded, told))
	if err != nil || !isOwn || !proto.Equal(logged, told) {
		return fmt.Errorf("%w: entry %d has another event or verdict than its receipt", ErrProofWrong, r.Index)
	}
	return nil
}

func (r *Receipt) checkFirst(recorded *pb.RecordedEvent) error {
	first, own := new(pb.Event), new(pb.Event)
	err := errors.Join(proto.Unmarshal(recorded.GetEvent(), first), proto.Unmarshal(r.event, own))
	hasID := bytes.Equal(first.EventId, own.EventId) && first.Session.GetSessionId() == own.Session.GetSessionId()
	if err != nil || !hasID || !own.Deduplicate || recorded.GetAt().GetCollectorId() != r.at.CollectorId {
		return fmt.Errorf("%w: the event is no duplicate of entry %d", ErrProofWrong, r.Index)
	}
	return nil
}
