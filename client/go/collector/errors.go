package collector

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"

	"proofline.example/proofline.git/client/go/internal/journal"
	"proofline.example/proofline.git/client/go/internal/trust"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

// Test for these with [errors.Is], and for ErrPending first: an error wraps its cause too.
var (
	// ErrPending means that the journal has the events or their content, and that they will be
	// delivered. Do not append them again.
	ErrPending = errors.New("in the journal, and not yet delivered")
	// ErrInvalidEvent means that the input cannot be appended. Nothing was journaled or signed.
	ErrInvalidEvent = errors.New("invalid event")
	// ErrEventIDReused means that the log has a different event with this id.
	ErrEventIDReused = errors.New("the event id is taken")
	// ErrSetAside means that something failed for good. See [Collector.Failures].
	ErrSetAside = errors.New("set aside in the journal")
	// ErrClosed is returned after [Collector.Close].
	ErrClosed = errors.New("the collector is closed")
	// ErrConfig means that the options, the profile, a file that it names, or the filter cannot be used.
	ErrConfig = errors.New("invalid configuration")
	// ErrJournal means that the journal is locked, damaged or not writable.
	ErrJournal = journal.ErrUnusable
	// ErrProofWrong means that a node's proof is false, or contradicts its receipt.
	ErrProofWrong = trust.ErrWrong
	// ErrProofUndecided means that the trust policy or this release cannot judge a proof.
	ErrProofUndecided = trust.ErrUndecided
)

// A RefusedError is a node's refusal of a request.
type RefusedError struct {
	Code     codes.Code
	Reason   string // such as COLLECTOR_REVOKED, or else the name of Code
	Message  string
	Metadata map[string]string
}

func (e *RefusedError) Error() string {
	return e.Reason + ": " + e.Message
}

// A RejectedError means that the ledger recorded a rejection in place of an event.
type RejectedError struct {
	Index  uint64
	Reason pb.RejectionReason
	Field  string // of a malformed event: its first invalid field
}

func (e *RejectedError) Error() string {
	return fmt.Sprintf("the ledger rejected the event in entry %d: %s %s", e.Index, e.Reason, e.Field)
}
