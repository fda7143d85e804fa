"""Connects the collector to the conformance suite, whose README has the protocol."""

import json
from types import SimpleNamespace

from proofline import collector as library
from proofline.collector._journal import Journal
from proofline.v1 import event_pb2 as pb

WRITES = ["enqueue", "store_signed", "acknowledge", "remove_payloads", "permit"]
ERRORS = {
    library.Pending: "pending",
    library.ProofWrong: "proof_wrong",
    library.JournalError: "journal",
    library.SetAside: "set_aside",
}


def exchange(line):
    print(json.dumps(line), flush=True)
    return SimpleNamespace(**json.loads(input()))


def announce(name):
    write = getattr(Journal, name)

    def announced(*arguments, **keywords):
        exchange({"step": f"before-{name}"})
        result = write(*arguments, **keywords)
        exchange({"step": f"after-{name}"})
        return result

    setattr(Journal, name, announced)


def describe(receipt):
    return {"index": receipt.index, "proof": receipt.proof.tlog_proof.decode()}


class Driver:
    def open(self, request):
        self.session = library.Session(request.session, "billing-01", "00u1")
        self.timeout_s = request.timeout_s
        self.collector = library.Collector(
            request.profile,
            lane=request.lane,
            journals=request.journals,
            timeout_s=request.timeout_s,
        )
        return {}

    def append(self, request):
        event_id = getattr(request, "id", "").encode()
        event = self.session.event(pb.IntentDeclared(), event_id=event_id)
        return describe(self.collector.append(event, {library.PROMPT: request.content}))

    def propose(self, request):
        tool = pb.Tool(name=request.tool)
        intent = pb.ActionIntent(verb=pb.ACTION_VERB_TOOL_CALL, tool=tool)
        event = self.session.event(intent)
        return self.remember(self.collector.propose(event, request.content))

    def await_approval(self, _request):
        decision = self.collector.wait_for_approval(self.decision, self.timeout_s)
        return self.remember(decision)

    def report(self, request):
        status = pb.OUTCOME_STATUS_SUCCEEDED
        return describe(self.collector.report(self.decision, status, request.content))

    def close(self, _request):
        self.collector.close()
        return {}

    def remember(self, decision):
        self.decision = decision
        return {"index": decision.receipt.index, "allowed": decision.allowed}


for name in WRITES:
    announce(name)

driver, reply = Driver(), {}
while request := exchange(reply):
    try:
        reply = getattr(driver, request.op)(request)
    except library.CollectorError as error:
        kind = ERRORS.get(type(error), "other")
        if kind == "journal" and error.receipts and request.op != "propose":
            kind = "pending"
        reply = {"error": kind, "message": str(error)}
