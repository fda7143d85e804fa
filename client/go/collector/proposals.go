package collector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const approvalPollMs = 10_000

// A Decision is the ledger's answer to a proposal.
type Decision struct {
	*Receipt
	// Approval says how [Collector.AwaitApproval] ended.
	Approval pb.ApprovalState
	// Unreadable says why the action is refused although the verdict is ALLOW. It may quote arguments.
	Unreadable string

	collector  *Collector
	draft      *draft
	recordID   uint64
	isReported *atomic.Bool

	// Of a held action: what its caller gave, which the tool maps read again after the approval.
	stated  *pb.Event
	content []Content
}

// Allowed reports whether the action may run, once. It is false for nil, and for a duplicate.
func (d *Decision) Allowed() bool {
	return d != nil && d.hasVerdict(pb.Verdict_VERDICT_ALLOW) && d.Unreadable == ""
}

// NeedsApproval reports whether the ledger has asked a person to approve the action.
func (d *Decision) NeedsApproval() bool {
	return d != nil && d.hasVerdict(pb.Verdict_VERDICT_REQUIRE_APPROVAL)
}

// Propose asks whether the action of an ActionIntent may run. If it is allowed, run it and call
// [Collector.Report]. After an error it must not run, and may be proposed again.
//
// Pass [Arguments]: the tool maps read them, and without them an action cannot be approved.
func (c *Collector) Propose(ctx context.Context, intent *pb.Event, content ...Content) (*Decision, error) {
	if intent.GetActionIntent() == nil {
		return nil, fmt.Errorf("%w: the body of a proposal must be an ActionIntent", ErrInvalidEvent)
	}
	ctx, leave := c.enter(ctx)
	defer leave()

	// The ledger sends a call back if the tool maps have changed since they read it.
	for {
		decision, err := c.readAndPropose(ctx, intent, content)
		var rejected *RejectedError
		if !errors.As(err, &rejected) || rejected.Reason != pb.RejectionReason_REJECTION_REASON_STALE_TOOL_MAPS {
			return decision, err
		}
	}
}

func (c *Collector) readAndPropose(ctx context.Context, intent *pb.Event, content []Content) (*Decision, error) {
	d, err := c.draft(ctx, pb.FilterStep_FILTER_STEP_PROPOSE, intent, content, nil)
	if err != nil {
		return nil, err
	}

	// If it is abandoned, its outcome must fit into an event too.
	if _, err := c.plainOutcome(d.event, &pb.ActionOutcome{Status: pb.OutcomeStatus_OUTCOME_STATUS_UNKNOWN}); err != nil {
		return nil, err
	}

	decision, err := c.propose(ctx, d)
	if decision.NeedsApproval() {
		decision.stated = proto.CloneOf(intent)
		for _, it := range content {
			decision.content = append(decision.content, Content{it.Name, it.MediaType, slices.Clone(it.Data)})
		}
	}
	return decision, err
}

// AwaitApproval waits for a person's answer for as long as ctx lasts. If they approve, it proposes
// the action again, and returns that decision. A decision that needs no approval is returned as it is.
func (c *Collector) AwaitApproval(ctx context.Context, held *Decision) (*Decision, error) {
	if !held.NeedsApproval() {
		return held, nil
	}

	request := &pb.AwaitApprovalsRequest{
		CollectorId: c.signer.collectorID, IntentIndexes: []uint64{held.Index}, WaitMs: approvalPollMs,
	}
	state := pb.ApprovalState_APPROVAL_STATE_WAITING
	for state == pb.ApprovalState_APPROVAL_STATE_WAITING {
		poll, leave := c.enter(ctx)
		response, err := inNewestLog(poll, c.logs, func() (*pb.AwaitApprovalsResponse, error) {
			return c.ingest.AwaitApprovals(poll, request)
		})
		leave()

		switch {
		case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil: // An outage does not end the wait.
		case err != nil:
			return nil, err
		case len(response.States) != 1:
			return nil, errors.New("a node did not report on the approval")
		default:
			state = response.States[0]
		}
	}
	if state != pb.ApprovalState_APPROVAL_STATE_GRANTED {
		refused := *held
		refused.Approval = state
		return &refused, nil
	}

	event := proto.CloneOf(held.stated)
	event.EventId, event.ObservedUnixNs, event.Deduplicate = nil, 0, false
	decision, err := c.Propose(ctx, event, held.content...)
	if err == nil {
		decision.Approval = state
	}
	return decision, err
}

// Report appends the outcome of an action, also of one that ran although it was denied. Its errors
// are those of [Collector.Append].
func (c *Collector) Report(
	ctx context.Context, decision *Decision, outcome *pb.ActionOutcome, content ...Content,
) (*Receipt, error) {
	if decision == nil || decision.collector != c {
		return nil, fmt.Errorf("%w: the decision is not one of this collector", ErrInvalidEvent)
	}
	if outcome.GetStatus() == 0 {
		return nil, fmt.Errorf("%w: the outcome has no status", ErrInvalidEvent)
	}

	ctx, leave := c.enter(ctx)
	defer leave()
	event := outcomeEvent(decision.draft.event, outcome)
	d, err := c.draft(ctx, pb.FilterStep_FILTER_STEP_RECORD, event, content, decision.draft)
	if err != nil {
		return nil, err
	}
	if decision.isReported.Swap(true) {
		return nil, fmt.Errorf("%w: the intent in entry %d has an outcome", ErrInvalidEvent, decision.Index)
	}

	// One write queues the outcome and closes the intent, so that it gets exactly one.
	receipt, err := first(c.submit(ctx, c.newRecord(d), d.payloads, journal.Delete(journal.Intents, decision.recordID)))

	decision.isReported.Store(errors.Is(err, ErrPending) || receipt != nil && receipt.rejection() == nil)
	return receipt, err
}

func (c *Collector) propose(ctx context.Context, d *draft) (*Decision, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	record := c.newRecord(d)
	record.IsProposal = true
	receipt, err := first(c.submit(ctx, record, d.payloads))

	// Before apply version 7, the ledger may allow an unreadable call.
	var unreadable string
	isAllowed := receipt != nil && receipt.hasVerdict(pb.Verdict_VERDICT_ALLOW)
	if isAllowed && err == nil && d.unreadable != "" && !slices.ContainsFunc(receipt.Response.Findings, isApproval) {
		unreadable, err = d.unreadable, c.refuse(ctx, d, record.ID)
	} else if isAllowed {
		// A crash before this write leaves CANCELLED, and one after it UNKNOWN.
		if err == nil {
			permitted := journal.Record{ID: record.ID, Events: record.Events, IsPermitted: true}
			err = c.journal.Write("permit", journal.Put(journal.Intents, permitted))
		}
		if err != nil {
			err = errors.Join(err, c.abandonAll(record))
		}
	} else {
		unreadable = d.unreadable
	}
	if err != nil {
		return nil, err
	}
	return &Decision{
		Receipt: receipt, Unreadable: unreadable, collector: c, draft: d, recordID: record.ID, isReported: new(atomic.Bool),
	}, nil
}

// refuse records that an allowed action does not run.
func (c *Collector) refuse(ctx context.Context, intent *draft, recordID uint64) error {
	denied := &pb.ActionOutcome{Status: pb.OutcomeStatus_OUTCOME_STATUS_DENIED, ErrorType: "unreadable"}
	d, err := c.plainOutcome(intent.event, denied)
	if err == nil {
		_, err = c.submit(ctx, c.newRecord(d), nil, journal.Delete(journal.Intents, recordID))
	}
	return err
}

func isApproval(finding *pb.Finding) bool {
	return finding.Kind == pb.FindingKind_FINDING_KIND_APPROVED
}

func (c *Collector) abandonIntents() error {
	intents, err := c.journal.List(journal.Intents)
	return errors.Join(err, c.abandonAll(intents...))
}

func (c *Collector) abandonAll(intents ...journal.Record) error {
	s := &settlement{Collector: c}
	for _, intent := range intents {
		s.abandon(intent)
	}
	defer c.sender.wake()
	return s.commit("abandon")
}
