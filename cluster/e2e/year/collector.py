"""A collector that runs all year, with the input and output of collector.go."""

import sys

from proofline.collector import Collector, CollectorError, Session
from proofline.v1 import event_pb2 as pb


def call(collector, session_id, tool):
    session = Session(session_id, agent="billing", subject="u1")
    intent = pb.ActionIntent(verb=pb.ACTION_VERB_TOOL_CALL, tool=pb.Tool(name=tool))
    decision = collector.propose(session.event(intent), f'"{session_id}"')
    if not decision:
        return "deny"
    collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED)
    return "allow"


with Collector(sys.argv[1], timeout_s=60) as collector:
    for line in sys.stdin:
        try:
            print(call(collector, *line.split()[1:]), flush=True)
        except CollectorError as error:
            print(repr(error), flush=True)
