// Package collector signs events, appends them to a Proofline ledger over gRPC, and verifies that
// the log has them.
//
// Events and content pass the privacy filter, and the tool maps read each call. Both run in the
// program proofline-guard, which must be on PATH or named in PROOFLINE_GUARD.
package collector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const (
	defaultTimeout = 30 * time.Second
	flushPoll      = 10 * time.Millisecond
)

// Options change how a [Collector] works. The zero value is the default.
type Options struct {
	// Lane is from 0 to 63. Each process needs its own.
	Lane uint32
	// Journals is a directory that outlasts restarts. The default is "journals" beside the profile.
	Journals string
	// SkipVerification makes calls return on one node's receipt. See [Collector.Verify].
	SkipVerification bool
}

// A Collector appends events to one lane of a ledger. It is safe for concurrent use, and calls that
// arrive together share a batch. A call whose context has no deadline gets one of 30 seconds.
type Collector struct {
	options Options
	profile *profile
	signer  signer
	journal *journal.Journal
	nodes   *nodes
	ingest  pb.IngestClient
	logs    *logs
	lane    *lane
	filter  *filter

	sender, uploader *worker
	workers          sync.WaitGroup
	stopWorkers      context.CancelFunc

	calls     sync.RWMutex // each call holds it for reading, so that Close can wait for all
	closing   context.Context
	stopCalls context.CancelFunc
	isClosed  bool
}

// Open reads a profile, locks the lane's journal, and starts proofline-guard. What an earlier process
// left in the journal is delivered in the background. options may be nil.
func Open(profilePath string, options *Options) (*Collector, error) {
	c := &Collector{options: *cmp.Or(options, &Options{}), sender: newWorker(), uploader: newWorker()}
	if c.options.Lane >= lanesMax {
		return nil, fmt.Errorf("%w: Lane must be below %d, not %d", ErrConfig, lanesMax, c.options.Lane)
	}

	var err error
	if c.profile, err = readProfile(profilePath); err == nil {
		c.nodes, err = dial(c.profile)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrConfig, profilePath, err)
	}
	c.signer = signer{c.profile.key, c.profile.Collector.ID, c.options.Lane}
	c.ingest = pb.NewIngestClient(c.nodes)
	c.logs = &logs{profile: c.profile, nodes: c.nodes}

	name := fmt.Sprintf("%s-%d.go-journal", url.QueryEscape(c.signer.collectorID), c.signer.lane)
	dir, err := filepath.Abs(filepath.Join(cmp.Or(c.options.Journals, c.profile.resolve("journals")), name))
	if err = cmp.Or(err, c.logs.reload()); err == nil {
		c.journal, err = journal.Open(dir, name+" of "+c.profile.Origin)
	}
	if err != nil {
		return nil, errors.Join(err, c.nodes.close())
	}
	if c.filter, err = startFilter(c.profile, filepath.Dir(dir), c.logs); err == nil {
		err = c.abandonIntents()
	}
	if err != nil {
		c.filter.close()
		return nil, errors.Join(err, c.nodes.close(), c.journal.Close())
	}

	var background context.Context
	background, c.stopWorkers = context.WithCancel(context.Background())
	c.closing, c.stopCalls = context.WithCancel(context.Background())
	c.lane = &lane{Collector: c, recordsMax: batchEventsMax}
	c.workers.Go(func() { c.sender.run(background, c.lane.step) })
	c.workers.Go(func() { c.uploader.run(background, (&uploads{c, map[uint64]time.Time{}}).step) })
	return c, nil
}

// Append returns once the event is proven to be in the log, and its content is stored. It fills in
// a missing id, time, tenant and vantage, in a copy.
//
// An error comes with a receipt if a node has acknowledged the event. Do not append it again then,
// or after [ErrPending].
func (c *Collector) Append(ctx context.Context, event *pb.Event, content ...Content) (*Receipt, error) {
	ctx, leave := c.enter(ctx)
	defer leave()
	d, err := c.draft(ctx, pb.FilterStep_FILTER_STEP_RECORD, event, content, nil)
	if err != nil {
		return nil, err
	}
	return first(c.submit(ctx, c.newRecord(d), d.payloads))
}

// AppendBatch is like Append, for up to 4,096 events that must be consecutive entries.
func (c *Collector) AppendBatch(ctx context.Context, events []*pb.Event) ([]*Receipt, error) {
	var items []*pb.FilterItem
	for i, event := range events {
		item, err := c.filterItem(event, nil)
		if err != nil {
			return nil, fmt.Errorf("events[%d]: %w", i, err)
		}
		items = append(items, item)
	}

	ctx, leave := c.enter(ctx)
	defer leave()
	filtered, err := c.filter.run(ctx, pb.FilterStep_FILTER_STEP_RECORD, items...)
	if err != nil {
		return nil, err
	}

	record := journal.Record{ID: c.journal.NewID()}
	for _, item := range filtered.Items {
		record.Events = append(record.Events, item.Event)
	}
	if size := totalBytes(record.Events); len(events) > batchEventsMax || size > batchBytesMax {
		return nil, fmt.Errorf("%w: the batch has %d events and %d bytes, and the limits are %d and %d",
			ErrInvalidEvent, len(events), size, batchEventsMax, batchBytesMax)
	}
	if len(events) == 0 {
		return nil, nil
	}
	return c.submit(ctx, record, nil)
}

// Missing returns those of the events with Deduplicate that the log lacks, by one node's word.
// Appending the others would leave a rejection each.
func (c *Collector) Missing(ctx context.Context, events []*pb.Event) (missing []*pb.Event, err error) {
	ctx, leave := c.enter(ctx)
	defer leave()

	// The log may have a session under a pseudonym.
	named := make([][]byte, len(events))
	for i, event := range events {
		tenant := cmp.Or(event.GetTenantId(), c.profile.Collector.Tenant)
		if named[i], err = proto.Marshal(&pb.Event{TenantId: tenant, Session: event.GetSession()}); err != nil {
			return nil, fmt.Errorf("events[%d]: %w: %w", i, ErrInvalidEvent, err)
		}
	}
	if named, err = c.filter.sign(ctx, named); err != nil {
		return nil, err
	}
	spelled, err := decodeEvents(journal.Record{Events: named})
	if err != nil {
		return nil, err
	}

	request := &pb.FindEventsRequest{CollectorId: c.signer.collectorID}
	for i, event := range events {
		request.Events = append(request.Events,
			&pb.EventName{SessionId: spelled[i].GetSession().GetSessionId(), EventId: event.GetEventId()})
	}
	found, err := inNewestLog(ctx, c.logs, func() (*pb.FindEventsResponse, error) {
		return c.ingest.FindEvents(ctx, request)
	})
	if err != nil {
		return nil, err
	}
	if found.ApplyVersion < 4 {
		return nil, fmt.Errorf("%w: deduplication needs the upgrade to apply version 4", ErrConfig)
	}

	for i, event := range events {
		if i >= len(found.Indexes) || found.Indexes[i] == 0 {
			missing = append(missing, event)
		}
	}
	return missing, nil
}

// Verify checks a receipt and sets its Proof, as calls do unless they skip verification.
func (c *Collector) Verify(ctx context.Context, receipt *Receipt) error {
	ctx, leave := c.enter(ctx)
	defer leave()
	return c.verify(ctx, receipt)
}

// Flush waits until what the journal has now is delivered. It returns [ErrSetAside] if there are
// failures.
func (c *Collector) Flush(ctx context.Context) error {
	ctx, leave := c.enter(ctx)
	defer leave()
	return c.flush(ctx)
}

// Close interrupts the calls in progress, reports UNKNOWN for allowed actions without an outcome,
// flushes, and unlocks the journal. The next process delivers what is left when ctx ends.
func (c *Collector) Close(ctx context.Context) error {
	c.stopCalls()
	c.calls.Lock()
	wasClosed := c.isClosed
	c.isClosed = true
	c.calls.Unlock()
	if wasClosed {
		return nil
	}

	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	err := errors.Join(c.abandonIntents(), c.flush(ctx))

	c.stopWorkers()
	c.workers.Wait()
	c.filter.close()
	if err == nil {
		err = c.lane.closeEpoch(ctx)
	}
	return errors.Join(err, c.nodes.close(), c.journal.Close())
}

// enter begins a call. Its context ends with [ErrClosed] when the collector is closed.
func (c *Collector) enter(ctx context.Context) (_ context.Context, leave func()) {
	c.calls.RLock()
	ctx, release := withDefaultTimeout(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	unwatch := context.AfterFunc(c.closing, func() { cancel(ErrClosed) })
	if c.isClosed {
		cancel(ErrClosed)
	}

	return ctx, func() {
		unwatch()
		release()
		c.calls.RUnlock()
	}
}

func (c *Collector) newRecord(d *draft) journal.Record {
	return journal.Record{ID: c.journal.NewID(), Events: [][]byte{d.encoded}}
}

// submit journals a record, with any further changes, and waits for its receipts, upload and proofs.
func (c *Collector) submit(
	ctx context.Context, record journal.Record, payloads []*pb.UploadedPayload, more ...journal.Change,
) ([]*Receipt, error) {
	if c.isClosed {
		return nil, ErrClosed
	}
	if len(payloads) > 0 {
		encoded, err := proto.Marshal(&pb.PutPayloadsRequest{Payloads: payloads})
		if err == nil {
			record.ContentFile, err = c.journal.WriteContent(encoded)
		}
		if err != nil {
			return nil, err
		}
	}

	// The write ignores ctx: what has happened belongs in the log, even if its request was cancelled.
	sent, uploaded := c.sender.register(record.ID), c.uploader.register(record.ID)
	defer c.sender.claim(record.ID)
	defer c.uploader.claim(record.ID)
	if err := c.journal.Write("enqueue", append(more, journal.Put(journal.Queue, record))...); err != nil {
		return nil, errors.Join(err, c.journal.RemoveContent(record.ContentFile))
	}
	c.sender.wake()

	// The upload comes before the proofs, because their checkpoint is being signed meanwhile.
	last := c.sender.await(ctx, record.ID, sent, c.nodes)
	receipts := last.receipts
	if last.err == nil && len(payloads) > 0 && receipts[0].Response.Rejection == 0 {
		last = c.uploader.await(ctx, record.ID, uploaded, c.nodes)
	}
	if last.err != nil && !last.isFinal {
		if record.IsProposal {
			return receipts, last.err
		}
		return receipts, fmt.Errorf("%w: %w", ErrPending, last.err)
	}

	// Also after a refused upload, which a false receipt would explain.
	var proofErr, rejection error
	for _, receipt := range receipts {
		if !c.options.SkipVerification && proofErr == nil {
			proofErr = c.verify(ctx, receipt)
		}
		rejection = cmp.Or(rejection, receipt.rejection())
	}
	return receipts, errors.Join(proofErr, rejection, last.err)
}

func (c *Collector) verify(ctx context.Context, receipt *Receipt) error {
	proof, err := receipt.batch.prove(ctx, c.logs, receipt.Index)
	if err != nil {
		return err
	}
	if err := receipt.check(proof.Entry); err != nil {
		return err
	}

	if receipt.Duplicate() {
		first, repeat := &pb.FilterItem{Event: proof.Entry.GetEvent().GetEvent()}, &pb.FilterItem{Event: receipt.event}
		compared, err := c.filter.run(ctx, pb.FilterStep_FILTER_STEP_COMPARE, first, repeat)
		if err != nil {
			return err
		}
		if !compared.Same {
			return fmt.Errorf("%w: entry %d is a different event with that id", ErrEventIDReused, receipt.Index)
		}
	}
	receipt.Proof = proof
	return nil
}

func (c *Collector) flush(ctx context.Context) error {
	end := c.journal.NewID()
	if err := c.drain(ctx, c.sender, journal.Queue, end); err != nil {
		return err
	}
	if err := c.drain(ctx, c.uploader, journal.Uploads, end); err != nil {
		return err
	}

	failures, err := c.journal.List(journal.Failures)
	if len(failures) > 0 {
		return fmt.Errorf("%w: %s (failure 1 of %d)", ErrSetAside, failures[0].Failure, len(failures))
	}
	return err
}

// drain waits until a table has no record before the id end.
func (c *Collector) drain(ctx context.Context, w *worker, table journal.Table, end uint64) error {
	failed := w.register(end)
	defer w.claim(end)
	w.wake()

	for {
		oldest := end
		err := c.journal.Scan(table, func(record journal.Record) bool {
			oldest = record.ID
			return false
		})
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		} else if oldest >= end {
			return nil
		}

		select {
		case r := <-failed:
			return fmt.Errorf("%w: %w", ErrPending, r.err)
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrPending, c.nodes.interruption(ctx))
		case <-time.After(flushPoll):
		}
	}
}

func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

func first(receipts []*Receipt, err error) (*Receipt, error) {
	if len(receipts) == 0 {
		return nil, err
	}
	return receipts[0], err
}
