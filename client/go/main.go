// Command collector appends the tool calls in a file to a Proofline ledger, each of them once.
//
// It keeps no state. Every event asks the ledger to deduplicate it, so after a crash the program
// simply reads its file again.
//
//	collector PROFILE FILE
//
// FILE has one JSON object for each call:
//
//	{"id": "call-1", "session": "run-42", "agent": "billing-01", "subject": "00u1", "tool": "refund"}
//
// There is no privacy filter: whatever these fields hold stays in the log for ever.
package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"time"

	pb "example.com/collector/proofline/v1"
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
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(profilePath, inputPath string) error {
	ledger, err := connect(profilePath)
	if err != nil {
		return err
	}
	events, err := readEvents(inputPath, ledger.tenant)
	if err != nil {
		return err
	}

	lane := &lane{ledger: ledger}
	for batch := range slices.Chunk(events, batchEvents) {
		added, err := lane.appendOnce(batch)
		if err != nil {
			return err
		}
		fmt.Printf("%d appended, %d known before\n", added, len(batch)-added)
	}
	return lane.close()
}

func readEvents(path, tenant string) ([]*pb.Event, error) {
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
		events = append(events, next.event(tenant))
	}
}

func (c call) event(tenant string) *pb.Event {
	// The id derives from the source, so it is the same in every run.
	id := sha256.Sum256([]byte(c.ID))

	return &pb.Event{
		EventId:        id[:16],
		Deduplicate:    true,
		TenantId:       tenant,
		ObservedUnixNs: uint64(time.Now().UnixNano()),
		Vantage:        pb.Vantage_VANTAGE_GATEWAY_OBSERVED,
		Session:        &pb.SessionRef{SessionId: c.Session},
		Attribution: &pb.Attribution{
			Initiator: &pb.Principal{Kind: pb.PrincipalKind_PRINCIPAL_KIND_HUMAN, Subject: c.Subject},
			Agent:     &pb.Agent{AgentId: c.Agent},
		},
		Body: &pb.Event_ActionIntent{ActionIntent: &pb.ActionIntent{
			Verb: pb.ActionVerb_ACTION_VERB_TOOL_CALL,
			Tool: &pb.Tool{Name: c.Tool, CallId: c.ID},
		}},
	}
}
