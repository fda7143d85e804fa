// Command driver connects the collector to the conformance suite, whose README has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"proofline.example/proofline.git/client/go/collector"
	"proofline.example/proofline.git/client/go/internal/journal"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

type request struct {
	Op, Profile, Journals, Session, Tool, Content, ID string
	Lane                                              uint32
	TimeoutS                                          int `json:"timeout_s"`
}

type reply map[string]any

type driver struct {
	collector *collector.Collector
	session   collector.Session
	timeout   time.Duration
	decision  *collector.Decision
}

func main() {
	var mu sync.Mutex
	input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	exchange := func(line reply) (next request) {
		mu.Lock()
		defer mu.Unlock()
		if err := errors.Join(output.Encode(line), input.Decode(&next)); err != nil {
			log.Fatal(err)
		}
		return next
	}
	journal.OnStep = func(step string) { exchange(reply{"step": step}) }

	var d driver
	for answer := (reply{}); ; {
		var err error
		if answer, err = d.handle(exchange(answer)); err != nil {
			answer = reply{"error": kindOf(err), "message": err.Error()}
		}
	}
}

func (d *driver) handle(r request) (_ reply, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), d.timeout)
	defer cancel()

	switch r.Op {
	case "open":
		d.session = collector.Session{ID: r.Session, Agent: "billing-01", Subject: "00u1"}
		d.timeout = time.Duration(r.TimeoutS) * time.Second
		d.collector, err = collector.Open(r.Profile, &collector.Options{Lane: r.Lane, Journals: r.Journals})
		return reply{}, err
	case "append":
		event := d.session.Event(&pb.IntentDeclared{})
		event.EventId, event.Deduplicate = []byte(r.ID), r.ID != ""
		return describe(d.collector.Append(ctx, event, collector.Prompt(r.Content)))
	case "propose":
		intent := &pb.ActionIntent{Verb: pb.ActionVerb_ACTION_VERB_TOOL_CALL, Tool: &pb.Tool{Name: r.Tool}}
		return d.remember(d.collector.Propose(ctx, d.session.Event(intent), collector.Arguments(r.Content)))
	case "await_approval":
		return d.remember(d.collector.AwaitApproval(ctx, d.decision))
	case "report":
		outcome := &pb.ActionOutcome{Status: pb.OutcomeStatus_OUTCOME_STATUS_SUCCEEDED}
		return describe(d.collector.Report(ctx, d.decision, outcome, collector.Result(r.Content)))
	case "close":
		return reply{}, d.collector.Close(ctx)
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

func (d *driver) remember(decision *collector.Decision, err error) (reply, error) {
	if err != nil {
		return nil, err
	}
	d.decision = decision
	return reply{"index": decision.Index, "allowed": decision.Allowed()}, nil
}

func describe(receipt *collector.Receipt, err error) (reply, error) {
	if err != nil {
		return nil, err
	}
	return reply{"index": receipt.Index, "proof": string(receipt.Proof.File)}, nil
}

func kindOf(err error) string {
	switch {
	case errors.Is(err, collector.ErrPending):
		return "pending"
	case errors.Is(err, collector.ErrProofWrong):
		return "proof_wrong"
	case errors.Is(err, collector.ErrJournal):
		return "journal"
	case errors.Is(err, collector.ErrSetAside):
		return "set_aside"
	}
	return "other"
}
