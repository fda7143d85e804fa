// A collector that runs all year. Each line of its input has the clock's offset in seconds, a session
// and a tool, and each line of its output the verdict, or an error.
//
// Go reads its clock without the C library, so run.sh builds this with a `time.Offset`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"proofline.example/proofline.git/client/go/collector"
	pb "proofline.example/proofline.git/client/go/proofline/v1"
)

func main() {
	ledger, err := collector.Open(os.Args[1], nil)
	if err != nil {
		log.Fatal(err)
	}

	for {
		var session, tool string
		if _, err := fmt.Scanln(&time.Offset, &session, &tool); err != nil {
			return
		}
		verdict, err := call(ledger, session, tool)
		if err != nil {
			verdict = fmt.Sprintf("%q", err)
		}
		fmt.Println(verdict)
	}
}

func call(ledger *collector.Collector, id, tool string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	session := collector.Session{ID: id, Agent: "billing", Subject: "u1"}
	intent := &pb.ActionIntent{Verb: pb.ActionVerb_ACTION_VERB_TOOL_CALL, Tool: &pb.Tool{Name: tool}}
	decision, err := ledger.Propose(ctx, session.Event(intent))
	if !decision.Allowed() {
		return "deny", err
	}
	_, err = ledger.Report(ctx, decision, &pb.ActionOutcome{Status: pb.OutcomeStatus_OUTCOME_STATUS_SUCCEEDED})
	return "allow", err
}
