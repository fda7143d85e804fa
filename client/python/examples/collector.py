"""A gateway that appends straight to the ledger: python collector.py PROFILE."""

import json
import sys

from proofline.collector import PROMPT, Collector, Session
from proofline.v1 import event_pb2 as pb

session = Session("run-42", agent="billing-01", subject="00u1")

with Collector(sys.argv[1]) as collector:
    task = session.event(pb.IntentDeclared(declared_purpose="refunds"))
    receipt = collector.append(task, {PROMPT: "Refund customer 7"})
    print(f"entry {receipt.index} is proven: {receipt.proof}")

    refund = pb.ActionIntent(verb=pb.ACTION_VERB_PAYMENT, tool=pb.Tool(name="refund"))
    arguments = json.dumps({"customer": 7, "amount": 10}, sort_keys=True)
    decision = collector.propose(session.event(refund), arguments, wait_s=600)

    if decision.allowed:
        print("refunded customer 7")
        collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED, result="refunded")
    else:
        print("not allowed:", pb.Verdict.Name(decision.receipt.verdict))
