// This example appends the tool calls in a file to a Proofline ledger, each of them once.
//
// Every event asks the ledger to deduplicate it, so after a crash the program
// simply reads its file again.
//
//	go run . PROFILE FILE
//
// FILE has one JSON object for each call:
//
//	{"id": "call-1", "session": "run-42", "agent": "billing-01", "subject": "00u1", "tool": "refund"}
//
// Apart from addresses and known kinds of secrets, what these fields hold stays in the log for ever.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"

	"proofline.example/proofline.git/client/go/collector"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

const batchEvents = 100

// call is one line of the input.
type call struct {
	ID, Session, Agent, Subject, Tool string
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: collector PROFILE FILE")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, profilePath, inputPath string) (err error) {
	events, err := readEvents(inputPath)
	if err != nil {
		return err
	}
	ledger, err := collector.Open(profilePath, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ledger.Close(ctx)) }()

	// What a crash left in the journal is not missing.
	if err := ledger.Flush(ctx); err != nil {
		return err
	}
	for batch := range slices.Chunk(events, batchEvents) {
		missing, err := ledger.Missing(ctx, batch)
		if err != nil {
			return err
		}
		receipts, err := ledger.AppendBatch(ctx, missing)
		if err != nil {
			return err
		}

		added := len(slices.DeleteFunc(receipts, (*collector.Receipt).Duplicate))
		fmt.Printf("%d appended, %d known before\n", added, len(batch)-added)
	}
	return nil
}

func readEvents(path string) ([]*pb.Event, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	var events []*pb.Event
	for decoder := json.NewDecoder(file); ; {
		var next call
		if err := decoder.Decode(&next); errors.Is(err, io.EOF) {
			return events, nil
		} else if err != nil {
			return nil, fmt.Errorf("%s, call %d: %w", path, len(events)+1, err)
		}
		if slices.Contains([]string{next.ID, next.Session, next.Agent, next.Subject, next.Tool}, "") {
			return nil, fmt.Errorf("%s, call %d: give id, session, agent, subject and tool", path, len(events)+1)
		}
		events = append(events, next.event())
	}
}

func (c call) event() *pb.Event {
	session := collector.Session{ID: c.Session, Agent: c.Agent, Subject: c.Subject}
	event := session.Event(&pb.ActionIntent{
		Verb: pb.ActionVerb_ACTION_VERB_TOOL_CALL,
		Tool: &pb.Tool{Name: c.Tool, CallId: c.ID},
	})

	// The id derives from the source, so it is the same in every run.
	id := sha256.Sum256([]byte(c.ID))
	event.EventId, event.Deduplicate = id[:16], true
	return event
}
