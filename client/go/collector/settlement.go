package collector

import (
	"errors"
	"log/slog"

	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// A settlement moves records to their next state in one write, and then tells their callers. What
// fails while no caller is waiting is set aside, so that nothing is lost unnoticed.
type settlement struct {
	*Collector
	changes  []journal.Change
	replies  []reply
	obsolete []string // files with content
	err      error
}

type reply struct {
	waiter chan<- result
	result result
}

// acknowledge settles a record that the ledger has answered.
func (s *settlement) acknowledge(record journal.Record, receipts []*Receipt) {
	s.changes = append(s.changes, journal.Delete(journal.Queue, record.ID))
	isAwaited := s.answer(s.sender, record.ID, result{receipts: receipts})

	for _, receipt := range receipts {
		switch {
		case receipt.rejection() != nil && !isAwaited:
			s.setAside(journal.Record{Events: [][]byte{receipt.event}, ContentFile: record.ContentFile}, receipt.rejection())
		case record.ContentFile == "":
		case receipt.Response.Rejection != 0: // A duplicate's first entry has other salts.
			s.obsolete = append(s.obsolete, record.ContentFile)
		default:
			upload := journal.Record{ID: record.ID, ContentFile: record.ContentFile, Index: receipt.Index}
			s.changes = append(s.changes, journal.Put(journal.Uploads, upload))
		}
	}

	if record.IsProposal && receipts[0].hasVerdict(pb.Verdict_VERDICT_ALLOW) {
		intent := journal.Record{ID: record.ID, Events: record.Events}
		s.changes = append(s.changes, journal.Put(journal.Intents, intent))
		if !isAwaited {
			s.abandon(intent)
		}
	}
}

// abandon queues the outcome of an allowed intent on which no caller will report.
func (s *settlement) abandon(intent journal.Record) {
	// Only a caller that got the verdict can have run the action.
	status := pb.OutcomeStatus_OUTCOME_STATUS_CANCELLED
	if intent.IsPermitted {
		status = pb.OutcomeStatus_OUTCOME_STATUS_UNKNOWN
	}

	events, decodeErr := decodeEvents(intent)
	outcome, err := s.plainOutcome(events[0], &pb.ActionOutcome{Status: status})
	if s.err = errors.Join(s.err, decodeErr, err); s.err == nil {
		queued := journal.Record{ID: intent.ID, Events: [][]byte{outcome.encoded}}
		s.changes = append(s.changes, journal.Delete(journal.Intents, intent.ID), journal.Put(journal.Queue, queued))
	}
}

// finish removes a record that is done, or has failed for good.
func (s *settlement) finish(table journal.Table, w *worker, record journal.Record, failure error) {
	s.changes = append(s.changes, journal.Delete(table, record.ID))
	isAwaited := s.answer(w, record.ID, result{err: failure, isFinal: true})

	if failure != nil && failure != errAbandoned && !isAwaited {
		s.setAside(record, failure)
	} else {
		s.obsolete = append(s.obsolete, record.ContentFile)
	}
}

func (s *settlement) setAside(record journal.Record, failure error) {
	slog.Error("proofline: set aside in the journal", "lane", s.signer.lane, "error", failure)
	record.ID, record.Failure = s.journal.NewID(), failure.Error()
	s.changes = append(s.changes, journal.Put(journal.Failures, record))
}

// answer reports whether a caller is waiting, which then gets the result after the write.
func (s *settlement) answer(w *worker, id uint64, r result) bool {
	waiter := w.claim(id)
	if waiter != nil {
		s.replies = append(s.replies, reply{waiter, r})
	}
	return waiter != nil
}

func (s *settlement) commit(step string, more ...journal.Change) error {
	if changes := append(s.changes, more...); s.err == nil && len(changes) > 0 {
		s.err = s.journal.Write(step, changes...)
	}
	var removalErr error
	if s.err == nil {
		removalErr = s.journal.RemoveContent(s.obsolete...)
	}

	for _, reply := range s.replies {
		if s.err != nil {
			reply.result = result{err: s.err}
		}
		reply.waiter <- reply.result
	}
	return errors.Join(s.err, removalErr)
}
