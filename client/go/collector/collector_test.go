package collector

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

var (
	intent    = session.Event(&pb.ActionIntent{Resources: []*pb.Resource{{Tags: []string{"owner:b c", "owner:a"}}}})
	succeeded = &pb.ActionOutcome{Status: pb.OutcomeStatus_OUTCOME_STATUS_SUCCEEDED}
)

func TestEachEventIsRecordedOnceUnderFaultsAndRestarts(t *testing.T) {
	const processes, callers, calls = 3, 8, 3
	l := startLedger(t)
	random := rand.New(rand.NewPCG(1, 2))
	l.inject(func(_ any, handle func() (any, error)) (any, error) {
		switch random.IntN(12) {
		case 0:
			return nil, errNoLeader
		case 1:
			handle()
			return nil, errNoLeader
		case 2:
			l.epoch++
		}
		return handle()
	})

	// The first callers give up almost at once, and the last ones hardly ever.
	work := func(c *Collector, name string, caller int) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond<<(2*caller))
		defer cancel()
		receipt, err := c.Append(ctx, annotation(name), Prompt(name))
		if err != nil && !errors.Is(err, ErrPending) || receipt != nil && l.recorded()[receipt.Index] != name {
			t.Errorf("%s: got %v, %v", name, receipt, err)
		}
		if decision, _ := c.Propose(ctx, intent); decision.Allowed() && caller%2 == 0 {
			c.Report(ctx, decision, succeeded)
		}
	}
	for process := range processes {
		c := l.open()
		var group sync.WaitGroup
		for caller := range callers {
			group.Go(func() {
				for call := range calls {
					work(c, fmt.Sprint(process, caller, call), caller)
				}
			})
		}
		group.Wait()
		c.Close(ended())
	}
	l.inject(nil)
	wantError(t, l.open().Close(t.Context()), nil)

	l.mu.Lock()
	defer l.mu.Unlock()
	notes, openIntents := map[string]int{}, map[string]int{}
	for index, event := range l.events {
		switch body := event.Body.(type) {
		case *pb.Event_Annotation:
			name := body.Annotation.Value
			if notes[name]++; notes[name] > 1 || l.content[uint64(index)] != name {
				t.Errorf("%s is repeated, or lacks its content", name)
			}
		case *pb.Event_ActionIntent:
			openIntents[string(event.EventId)]++
		case *pb.Event_ActionOutcome:
			openIntents[string(body.ActionOutcome.IntentEventId)]--
		}
	}

	if len(notes) != processes*callers*calls || len(openIntents) == 0 {
		t.Errorf("the log has %d notes and %d intents", len(notes), len(openIntents))
	}
	for id, open := range openIntents {
		if open != 0 {
			t.Errorf("intent %x has %d outcomes", id, 1-open)
		}
	}
}

func TestUnansweredBatchIsNotRepeatedAfterARestart(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	must(c.Append(t.Context(), annotation("a")))

	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	l.inject(func(_ any, handle func() (any, error)) (any, error) {
		handle()
		giveUp()
		return nil, errNoLeader
	})
	wantError(t, errorOf(c.Append(ctx, annotation("b"))), ErrPending)
	wantError(t, c.Close(ctx), ErrPending)

	l.inject(nil)
	wantError(t, l.open().Close(t.Context()), nil)
	l.wantRecorded("a", "b")
}

func TestQueuedCallsShareBatchesWithinAQuota(t *testing.T) {
	l := startLedger(t)
	l.inject(outage)
	c := l.open()
	names := strings.Split("abcdefgh", "")
	for _, name := range names {
		wantError(t, errorOf(c.Append(ended(), annotation(name))), ErrPending)
	}

	var sizes []int
	l.inject(func(request any, handle func() (any, error)) (any, error) {
		if r, ok := request.(*pb.AppendRequest); ok {
			if sizes = append(sizes, len(r.Batch.Events)); len(r.Batch.Events) > 4 {
				return nil, refuse("BEYOND_QUOTA").Err()
			}
		}
		return handle()
	})
	wantError(t, c.Flush(t.Context()), nil)
	if _, err := c.AppendBatch(t.Context(), slices.Repeat([]*pb.Event{intent}, 5)); !hasReason(err, "BEYOND_QUOTA") ||
		errors.Is(err, ErrPending) {
		t.Errorf("got %v for a call beyond the quota", err)
	}
	wantError(t, c.Close(t.Context()), nil)

	l.wantRecorded(names...)
	if want := []int{8, 4, 5, 0}; !slices.Equal(slices.Compact(sizes), want) {
		t.Errorf("got batches of %v events, want %v", sizes, want)
	}
}

func TestAbandonedProposalIsDroppedOrCancelled(t *testing.T) {
	for hasArrived, want := range map[bool][]string{false: nil, true: {"intent", "OUTCOME_STATUS_CANCELLED"}} {
		t.Run(fmt.Sprint(hasArrived), func(t *testing.T) {
			l := startLedger(t)
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			hasLeft := make(chan struct{})
			l.inject(func(request any, handle func() (any, error)) (any, error) {
				if _, ok := request.(*pb.AppendRequest); !ok || ctx.Err() != nil {
					return handle()
				} else if hasArrived {
					handle()
				}
				giveUp()
				<-hasLeft
				return nil, errNoLeader
			})

			c := l.open()
			_, err := c.Propose(ctx, intent)
			close(hasLeft)
			wantError(t, err, context.Canceled)
			wantError(t, c.Close(t.Context()), nil)
			l.wantRecorded(want...)
		})
	}
}

func TestIntentGetsOneOutcomeWithItsOwners(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	decision := must(c.Propose(t.Context(), intent))
	must(c.Report(t.Context(), decision, succeeded, Result("done")))
	wantError(t, errorOf(c.Report(t.Context(), decision, succeeded)), ErrInvalidEvent)

	unreported := must(c.Propose(t.Context(), intent))
	wantError(t, c.Close(t.Context()), nil)
	wantError(t, errorOf(c.Report(t.Context(), unreported, succeeded)), ErrClosed)

	l.wantRecorded("intent", "OUTCOME_STATUS_SUCCEEDED", "intent", "OUTCOME_STATUS_UNKNOWN")
	if got := l.events[1].Payloads[0].KeyRef; got != "owners:a b%20c" {
		t.Errorf("the result has the owners %q", got)
	}
}

func TestRejectionIsReturnedOrSetAside(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	if _, ok := errors.AsType[*RejectedError](errorOf(c.Append(t.Context(), annotation("bad")))); !ok {
		t.Error("a waiting caller got no rejection")
	}

	l.inject(outage)
	wantError(t, errorOf(c.Append(ended(), annotation("bad"), Prompt("kept"))), ErrPending)
	l.inject(nil)
	wantError(t, c.Close(t.Context()), ErrSetAside)

	c = l.open()
	failures := must(c.Failures())
	if len(failures) != 1 || string(failures[0].Content[0].Content) != "kept" {
		t.Fatalf("got the failures %v", failures)
	}
	wantError(t, errors.Join(c.Dismiss(failures[0]), c.Flush(t.Context())), nil)
}

func TestRefusedContentHoldsUpNoOther(t *testing.T) {
	c := startLedger(t).open()
	upload := func(text string) error { return errorOf(c.Append(t.Context(), annotation("a"), Prompt(text))) }

	wantError(t, upload("refuse COLLECTOR_REVOKED"), ErrPending)
	wantError(t, upload("refuse PAYLOAD_ERASED"), nil)
	wantError(t, upload("accepted"), nil)
	if err := upload("refuse WRONG_PAYLOAD"); !hasReason(err, "WRONG_PAYLOAD") || errors.Is(err, ErrPending) {
		t.Errorf("got %v for content that is never accepted", err)
	}
}

func TestInvalidInputIsNotJournaled(t *testing.T) {
	l := startLedger(t)
	c, ctx := l.open(), t.Context()
	withoutID := annotation("a")
	withoutID.Deduplicate = true
	largest := Prompt(strings.Repeat("x", payloadBytesMax))

	for i, err := range []error{
		errorOf(c.Append(ctx, nil)),
		errorOf(c.Append(ctx, session.Event(nil))),
		errorOf(c.Append(ctx, session.Event(&pb.Tool{}))),
		errorOf(c.Append(ctx, withoutID)),
		errorOf(c.Append(ctx, annotation("\xff"))),
		errorOf(c.Append(ctx, annotation(strings.Repeat("x", eventBytesMax)))),
		errorOf(c.Append(ctx, intent, Prompt(strings.Repeat("x", payloadBytesMax+1)))),
		errorOf(c.Append(ctx, intent, largest, largest, largest, largest)),
		errorOf(c.AppendBatch(ctx, slices.Repeat([]*pb.Event{annotation(strings.Repeat("x", 50_000))}, 90))),
		errorOf(c.Propose(ctx, annotation("a"))),
		errorOf(c.Report(ctx, nil, succeeded)),
	} {
		if !errors.Is(err, ErrInvalidEvent) {
			t.Errorf("case %d: got %v", i, err)
		}
	}
	wantError(t, c.Close(ctx), nil)
	l.wantRecorded()
}

func TestFilesMayBeSavedOnWindows(t *testing.T) {
	for _, form := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		t.Run(fmt.Sprint(form), func(t *testing.T) {
			l := startLedger(t)
			for _, name := range []string{"profile.toml", "policy", "key"} {
				file := filepath.Join(filepath.Dir(l.profile), name)
				text := bytes.ReplaceAll(must(os.ReadFile(file)), []byte("\n"), []byte("\r\n"))
				wantError(t, os.WriteFile(file, must(form.NewEncoder().Bytes(text)), 0o600), nil)
			}

			must(l.open().Append(t.Context(), annotation("a")))
			l.wantRecorded("a")
		})
	}
}

func TestOpenRefusesForeignJournalsAndPlainConnections(t *testing.T) {
	l := startLedger(t)
	c := l.open()
	wantError(t, errorOf(Open(l.profile, nil)), ErrJournal)
	wantError(t, c.Close(t.Context()), nil)

	journals := filepath.Join(filepath.Dir(l.profile), "journals")
	wantError(t, os.Rename(filepath.Join(journals, "gateway-0.go-journal"), filepath.Join(journals, "gateway-1.go-journal")), nil)
	wantError(t, errorOf(Open(l.profile, &Options{Lane: 1})), ErrJournal)
	wantError(t, errorOf(Open(l.profile, &Options{Lane: lanesMax})), ErrConfig)

	if _, _, err := c.profile.transport("http://ledger.example:7443"); err == nil {
		t.Error("http is accepted for another machine")
	}
}

func TestUnknownFieldsExcuseNoFalseVerdict(t *testing.T) {
	at := &pb.BatchPosition{CollectorId: "gateway"}
	entry := func(verdict pb.Verdict) *pb.EntryCore {
		return &pb.EntryCore{Decision: &pb.Decision{Verdict: verdict}, Body: &pb.EntryCore_Event{Event: &pb.RecordedEvent{At: at}}}
	}
	receipt := &Receipt{Response: &pb.EventReceipt{Verdict: pb.Verdict_VERDICT_ALLOW}, at: at}
	receipt.Response.ProtoReflect().SetUnknown([]byte{0x98, 0x06, 0x01})

	wantError(t, receipt.check(entry(pb.Verdict_VERDICT_ALLOW)), nil)
	wantError(t, receipt.check(entry(pb.Verdict_VERDICT_DENY)), ErrProofWrong)
	if (&Decision{Receipt: &Receipt{Response: &pb.EventReceipt{Verdict: 99}}}).Allowed() {
		t.Error("an unknown verdict allows")
	}
}
