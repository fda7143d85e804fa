"""The collector is killed at each step of its journal while the leader changes.

Each step has a lane and a process of its own, so that all share one leader change.
"""

import subprocess
import sys
from pathlib import Path

import pytest
from local_cluster import event_of

from proofline.collector import Collector

PROGRAM = Path(__file__).with_name("pausing_collector.py")

# After a kill, the next process is killed too: around the write that replaces a batch.
RECOVERY_STEPS = ["before-store_signed-1", "after-store_signed-1"]


class Run:
    """One process of the collector."""

    def __init__(self, cluster, lane, task, last_step):
        self.lane, self.last_step = lane, last_step
        self.steps, self.receipts = [], []
        command = [sys.executable, PROGRAM, cluster.profile, str(lane), task, last_step]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def reaches_its_step(self):
        for line in self.process.stdout:
            kind, value = line.split()
            (self.steps if kind == "step" else self.receipts).append(value)
            if value == self.last_step:
                return True

        assert self.process.wait() == 0
        return False

    def kill(self):
        self.process.kill()
        self.process.communicate()


def kill_with_leader(cluster, runs):
    """Returns the runs that were killed. The next ones start without a leader."""
    try:
        paused = [run for run in runs if run.reaches_its_step()]
        leader = cluster.leader()
        cluster.kill_node(leader)
    finally:
        for run in runs:
            run.kill()

    cluster.start_node(leader)
    return paused


@pytest.fixture(scope="module")
def runs(cluster):
    """The first process of each lane, once all lanes have recovered."""
    rehearsal = Run(cluster, 63, "work", "never")
    assert not rehearsal.reaches_its_step()
    rehearsal.kill()

    first = [
        Run(cluster, lane, "work", step) for lane, step in enumerate(rehearsal.steps)
    ]
    killed = kill_with_leader(cluster, first)
    assert killed == first

    for step in RECOVERY_STEPS:
        recoveries = [Run(cluster, run.lane, "recover", step) for run in killed]
        killed = kill_with_leader(cluster, recoveries)
        assert killed

    for run in first:
        Collector(cluster.profile, lane=run.lane, timeout_s=60).close()
    return first


@pytest.fixture(scope="module")
def entries(cluster, runs):
    return cluster.entries("--collector=gateway")


def events_of(entries, run):
    return [
        entry
        for entry in entries
        if "event" in entry and entry["event"]["at"].get("lane", 0) == run.lane
    ]


def expected_events(steps):
    """What the log must have, given the steps that the killed process had reached."""
    expected = ["intent_declared"] if "after-enqueue-1" in steps else []

    # A proposal that was never sent is dropped.
    if "before-acknowledge-2" in steps:
        status = "unknown" if "after-permit-1" in steps else "cancelled"
        status = "succeeded" if "after-enqueue-3" in steps else status
        expected += ["action_intent", status]
    return expected


def describe(event):
    if "action_outcome" in event:
        return event["action_outcome"]["status"]
    return "action_intent" if "action_intent" in event else "intent_declared"


def test_every_acknowledged_event_is_in_the_log_once(runs, entries):
    recorded = [
        f"{entry['index']}:{event_of(entry)['event_id']}"
        for entry in entries
        if "event" in entry
    ]
    event_ids = [receipt.partition(":")[2] for receipt in recorded]
    acknowledged = {receipt for run in runs for receipt in run.receipts}

    assert acknowledged
    assert acknowledged <= set(recorded)
    assert len(event_ids) == len(set(event_ids))


def test_log_has_what_was_journaled_and_one_outcome_for_each_intent(runs, entries):
    found = {
        run.last_step: [describe(event_of(it)) for it in events_of(entries, run)]
        for run in runs
    }
    assert found == {run.last_step: expected_events(run.steps) for run in runs}


def test_no_position_was_signed_twice(entries):
    assert [entry for entry in entries if "equivocation" in entry] == []


def test_content_survives(cluster, runs, entries):
    # These were killed between journaling the prompt and removing it.
    for run in runs:
        if "after-enqueue-1" in run.steps and not run.receipts:
            index = events_of(entries, run)[0]["index"]
            assert cluster.content(index) == f"prompt of lane {run.lane}"
