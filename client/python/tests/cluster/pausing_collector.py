"""A collector that pauses at a step of its journal, for a test to kill it there.

    pausing_collector.py PROFILE LANE work|recover STEP

It prints each step that it reaches, and each receipt that it gets.
"""

import signal
import sys
from collections import Counter

from proofline.collector import PROMPT, Collector, Session
from proofline.collector._journal import Journal
from proofline.v1 import event_pb2 as pb

WRITES = ["enqueue", "store_signed", "acknowledge", "remove_payloads", "permit"]

profile, lane, task, last_step = sys.argv[1:]
calls = Counter()


def reach(step):
    print("step", step, flush=True)
    if step == last_step:
        signal.pause()


def hook(name):
    write = getattr(Journal, name)

    def hooked(*arguments, **keywords):
        calls[name] += 1
        reach(f"before-{name}-{calls[name]}")
        result = write(*arguments, **keywords)
        reach(f"after-{name}-{calls[name]}")
        return result

    setattr(Journal, name, hooked)


def print_receipt(receipt):
    print("receipt", f"{receipt.index}:{receipt.event.event_id.hex()}", flush=True)


def work(collector):
    session = Session(f"lane-{lane}", agent="billing-01", subject="00u1")
    prompt = {PROMPT: f"prompt of lane {lane}"}
    print_receipt(collector.append(session.event(pb.IntentDeclared()), prompt))

    intent = session.event(pb.ActionIntent(tool=pb.Tool(name="refund")))
    decision = collector.propose(intent, "{}")
    print_receipt(decision.receipt)
    print_receipt(collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED, "done"))


for name in WRITES:
    hook(name)
with Collector(profile, lane=int(lane), timeout_s=60) as collector:
    if task == "work":
        work(collector)
