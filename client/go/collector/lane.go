package collector

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// Each opening is a permanent entry, so one attempt at a batch may cause only a few.
const openingsMax = 3

var (
	// The epoch is over, and the events may go into the next one.
	epochOver = []string{
		"EPOCH_FENCED", "EPOCH_CLOSED", "LANE_NOT_OPEN", "LOG_ENDED", "WRONG_SEQUENCE", "WRONG_PREVIOUS", "EQUIVOCATION",
	}
	// The batch would be refused at any position. The last two are gRPC's own codes.
	unacceptable = []string{
		"MALFORMED", "TOO_LARGE", "WEAK_KEY", "SIGNATURE_DOES_NOT_VERIFY", "BEYOND_QUOTA", "OutOfRange", "InvalidArgument",
	}
	// The ledger looks for a batch before it checks key and position, so these show that it lacks it.
	notInLog = slices.Concat(epochOver, unacceptable, []string{"KEY_NOT_REGISTERED"})

	errAbandoned = errors.New("nobody waits for a proposal of the batch")
)

// A lane delivers the journal's queue to the ledger, each event once. One goroutine uses it.
//
//   - At most one batch is signed and unanswered, and it is on disk before it is sent.
//   - No position is signed twice. Positions live only in memory, so each process opens an epoch.
//   - Events are signed again only once an opening has fenced their batch, and the ledger has
//     shown that it lacks it.
type lane struct {
	*Collector
	next       *position    // nil until the lane is opened, and after its epoch is over
	head       *pb.LaneHead // the last batch before this epoch
	recordsMax int          // for one batch; halved when the ledger refuses one, such as for a quota
}

type signedBatch struct {
	*pb.Batch
	digest  []byte
	records []journal.Record
}

// step delivers one batch.
func (l *lane) step(ctx context.Context) (bool, error) {
	state, records, err := l.journal.Lane()
	batch := &signedBatch{new(pb.Batch), state.Digest, records}
	if err := cmp.Or(err, proto.Unmarshal(state.Signed, batch.Batch)); err != nil {
		return false, err
	}
	batch.Events = eventsOf(records)
	if len(records) == 0 {
		batch = nil
	} else if l.checkAwaited(batch) != nil && l.isInOpenEpoch(batch) {
		l.next = nil
	}

	var refusal error
	for range openingsMax {
		if batch != nil && !l.isInOpenEpoch(batch) {
			if isSettled, err := l.resolveFenced(ctx, batch, refusal); isSettled || err != nil {
				return true, err
			}
			batch = nil
		}
		if batch == nil {
			if batch, err = l.signNext(ctx); batch == nil {
				return false, err
			}
		}

		// Any other refusal awaits an operator, and the same bytes may then succeed.
		refusal = l.send(ctx, batch, func() error { return l.checkAwaited(batch) })
		if refusal != errAbandoned && !hasReason(refusal, epochOver...) && !hasReason(refusal, unacceptable...) {
			return true, refusal
		}
		l.next = nil
		if refusal == errAbandoned {
			return true, nil
		}
	}
	return false, fmt.Errorf("%w: does another process use lane %d?", refusal, l.signer.lane)
}

func (l *lane) isInOpenEpoch(batch *signedBatch) bool {
	return l.next != nil && l.next.epoch == batch.Epoch && bytes.Equal(l.next.previous, batch.digest)
}

// isAbandoned reports a proposal that nobody waits for. It could use up an approval for nothing.
func (l *lane) isAbandoned(record journal.Record) bool {
	return record.IsProposal && !l.sender.isAwaited(record.ID)
}

func (l *lane) checkAwaited(batch *signedBatch) error {
	if slices.ContainsFunc(batch.records, l.isAbandoned) {
		return errAbandoned
	}
	return nil
}

// resolveFenced finds out whether the ledger has a batch of an earlier epoch. It reports false if
// the batch's records are to be signed again as they are.
func (l *lane) resolveFenced(ctx context.Context, batch *signedBatch, refusal error) (bool, error) {
	if err := l.open(ctx); err != nil {
		return false, err
	}

	if !isAfter(batch.Epoch, batch.Sequence, l.head) {
		err := l.send(ctx, batch, func() error { return nil })
		isHead := bytes.Equal(l.head.GetDigest(), batch.digest)
		if isHead && hasReason(err, "LOG_NOT_HERE") {
			return true, l.discard(batch.records, fmt.Errorf("recorded in a log that no node keeps, so do not append it again: %w",
				err))
		}
		if isHead || !hasReason(err, notInLog...) {
			return true, err
		}
	}

	switch {
	case !hasReason(refusal, unacceptable...):
		return false, nil
	case len(batch.records) == 1:
		return true, l.discard(batch.records, refusal)
	}
	// One call must not fail because others shared its batch.
	l.recordsMax = len(batch.records) / 2
	return true, nil
}

// signNext signs what has queued up, and replaces any fenced batch. It returns nil if nothing has.
func (l *lane) signNext(ctx context.Context) (*signedBatch, error) {
	var records, dropped []journal.Record
	count, size := 0, 0
	err := l.journal.Scan(journal.Queue, func(record journal.Record) bool {
		if l.isAbandoned(record) {
			dropped = append(dropped, record)
			return true
		}
		count, size = count+len(record.Events), size+totalBytes(record.Events)
		fits := count <= batchEventsMax && size <= batchBytesMax && len(records) < l.recordsMax
		if fits {
			records = append(records, record)
		}
		return fits
	})
	if err == nil && len(dropped) > 0 {
		err = l.discard(dropped, errAbandoned)
	}
	if err != nil || len(records) == 0 {
		return nil, err
	}

	if l.next == nil {
		// Callers may come and go while the lane opens.
		if err := l.open(ctx); err != nil {
			return nil, err
		}
		return l.signNext(ctx)
	}

	events, err := l.filter.sign(ctx, eventsOf(records))
	if err != nil {
		return nil, err
	}
	// The filter may have waited for the ledger.
	if slices.ContainsFunc(records, l.isAbandoned) {
		return l.signNext(ctx)
	}

	// A signed batch is rebuilt from its records, so they must have the bytes that are signed.
	var changes []journal.Change
	for i, rest := 0, events; i < len(records); i++ {
		own := rest[:len(records[i].Events)]
		if rest = rest[len(own):]; !slices.EqualFunc(own, records[i].Events, bytes.Equal) {
			records[i].Events = own
			changes = append(changes, journal.Put(journal.Queue, records[i]))
		}
	}

	batch, digest := l.signer.signBatch(*l.next, events)
	signed, encodeErr := proto.Marshal(batch)
	state, _, err := l.journal.Lane()
	if err := cmp.Or(err, encodeErr); err != nil {
		return nil, err
	}
	state.Signed, state.Digest, state.Records = signed, digest, nil
	for _, record := range records {
		state.Records = append(state.Records, record.ID)
	}

	// A failed write may have reached the disk, so its position is never used again.
	if err := l.journal.Write("store_signed", append(changes, journal.SetLane(state))...); err != nil {
		l.next = nil
		return nil, err
	}
	l.next.sequence, l.next.previous = batch.Sequence+1, digest
	batch.Events = events
	return &signedBatch{batch, digest, records}, nil
}

// send appends a batch, and settles its records. A crash in between only repeats the request.
func (l *lane) send(ctx context.Context, batch *signedBatch, mayRetry func() error) error {
	response, err := l.ingest.Append(ctx, &pb.AppendRequest{Batch: batch.Batch}, beforeRetry{check: mayRetry})
	if err != nil {
		return err
	}
	receipts, err := splitResponse(batch.Batch, response)
	if err != nil {
		return err
	}

	s := &settlement{Collector: l.Collector}
	for _, record := range batch.records {
		count := len(record.Events)
		s.acknowledge(record, receipts[:count:count])
		receipts = receipts[count:]
	}
	defer l.uploader.wake()
	return s.commit("acknowledge", journal.SetLane(journal.Lane{Epoch: batch.Epoch, Sequence: batch.Sequence}))
}

// discard takes records out of the queue for good, and forgets any fenced batch.
func (l *lane) discard(records []journal.Record, cause error) error {
	state, _, err := l.journal.Lane()
	if err != nil {
		return err
	}

	s := &settlement{Collector: l.Collector}
	for _, record := range records {
		s.finish(journal.Queue, l.sender, record, cause)
	}
	return s.commit("discard", journal.SetLane(journal.Lane{Epoch: state.Epoch, Sequence: state.Sequence}))
}

// open begins an epoch in the newest log, unless one is open.
func (l *lane) open(ctx context.Context) error {
	if l.next != nil {
		return nil
	}

	// With a full disk, every retry would otherwise leave an opening in the log.
	state, _, err := l.journal.Lane()
	if err := cmp.Or(err, l.journal.Write("probe")); err != nil {
		return err
	}

	var origin string
	opened, err := inNewestLog(ctx, l.logs, func() (*pb.OpenLaneResponse, error) {
		origin = l.logs.origin()
		return l.ingest.OpenLane(ctx, &pb.OpenLaneRequest{Open: l.signer.signOpening(origin, randomBytes(16))})
	})
	if err != nil {
		return err
	}

	if head := opened.Last; isAfter(state.Epoch, state.Sequence, head) {
		s := &settlement{Collector: l.Collector}
		s.setAside(journal.Record{}, fmt.Errorf(
			"the ledger has lost the batches after epoch %d, sequence %d, up to epoch %d, sequence %d: append their events again",
			head.GetEpoch(), head.GetSequence(), state.Epoch, state.Sequence))
		state.Epoch, state.Sequence = head.GetEpoch(), head.GetSequence()
		if err := s.commit("rewind", journal.SetLane(state)); err != nil {
			return err
		}
	}

	l.head, l.next = opened.Last, &position{origin, opened.Epoch, 1, opened.Last.GetDigest()}
	return nil
}

// closeEpoch sends an empty batch, which shows auditors that no later batch is missing.
func (l *lane) closeEpoch(ctx context.Context) error {
	if l.next == nil {
		return nil
	}
	batch, _ := l.signer.signBatch(*l.next, nil)
	if _, err := l.ingest.Append(ctx, &pb.AppendRequest{Batch: batch}); !hasReason(err, epochOver...) {
		return err
	}
	return nil
}

func isAfter(epoch, sequence uint64, head *pb.LaneHead) bool {
	return epoch > head.GetEpoch() || epoch == head.GetEpoch() && sequence > head.GetSequence()
}

func eventsOf(records []journal.Record) (events [][]byte) {
	for _, record := range records {
		events = append(events, record.Events...)
	}
	return events
}

func totalBytes(events [][]byte) (total int) {
	for _, event := range events {
		total += len(event)
	}
	return total
}
