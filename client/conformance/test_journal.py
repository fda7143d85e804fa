"""A fault at each step of the journal.

Each step has a lane and a process of its own, so that all share one change of the
cluster.
"""

import resource
from pathlib import Path

import pytest

from truth import read_sessions

CONTENT = {
    "prompt": "erasable prompt",
    "intent": "erasable arguments",
    "succeeded": "erasable result",
}
WORK = [
    {"op": "append", "content": CONTENT["prompt"]},
    {"op": "propose", "content": CONTENT["intent"], "tool": "refund"},
    {"op": "report", "content": CONTENT["succeeded"]},
]


@pytest.fixture
def steps(start):
    rehearsal = start(lane=63)
    rehearsal.run(WORK)
    assert expected_events(rehearsal) == list(CONTENT), rehearsal.replies
    rehearsal.kill()
    return rehearsal.steps


def pause_at_each(steps, start):
    drivers = [start(lane=lane) for lane in range(len(steps))]
    for driver, step in zip(drivers, steps, strict=True):
        assert driver.run(WORK, until=step), (step, driver.replies)
    return drivers


def expected_events(driver):
    """What the log must have, given the steps that a process has reached."""

    def has_reached(step):
        return f"{step}/1" in driver.steps

    expected = ["prompt"] if has_reached("append/after-enqueue") else []

    # A proposal that was never sent is dropped.
    if has_reached("propose/before-acknowledge"):
        status = "unknown" if has_reached("propose/after-permit") else "cancelled"
        status = "succeeded" if has_reached("report/after-enqueue") else status
        expected += ["intent", status]
    return expected


def check_log(cluster, steps, drivers):
    sessions = read_sessions(cluster)
    for step, driver in zip(steps, drivers, strict=True):
        events = sessions.get(driver.session, {})
        assert list(events.values()) == expected_events(driver), step

        receipts = {it["index"] for it in driver.replies.values() if "index" in it}
        assert receipts <= events.keys(), step
        for index, kind in events.items():
            assert kind not in CONTENT or cluster.content(index) == CONTENT[kind], step

    for file in Path(drivers[0].opening["journals"]).rglob("*"):
        assert file.is_dir() or b"erasable" not in file.read_bytes(), file


def change_leader(cluster):
    leader = cluster.leader()
    cluster.kill_node(leader)
    cluster.start_node(leader)


def end_log(cluster):
    cluster.end_log()


def test_full_disk_is_reported_and_loses_nothing(cluster, start, steps):
    steps = [step for step in steps if "/before-" in step and "open/" not in step]
    drivers = pause_at_each(steps, start)

    for step, driver in zip(steps, drivers, strict=True):
        driver.limit_files(0)
        driver.run()

        # The error tells the caller whether to append again.
        op = step.partition("/")[0]
        is_kept = op != "propose" and f"{op}/after-enqueue/1" in driver.steps
        expected = "pending" if is_kept else "journal"
        assert driver.replies[op].get("error") == expected, (step, driver.replies)

        driver.limit_files(resource.RLIM_INFINITY)
        driver.call("close")
    check_log(cluster, steps, drivers)


@pytest.mark.parametrize("change", [change_leader, end_log])
def test_kill_loses_and_repeats_nothing(cluster, start, steps, change):
    drivers = pause_at_each(steps, start)
    for driver in drivers:
        driver.kill()
    change(cluster)

    # The next processes are killed too, around the write that replaces a batch.
    unfinished = drivers
    for step in ["before-store_signed", "after-store_signed", None]:
        assert unfinished, f"no recovery was left for {step}"
        recoveries, unfinished = [start(**it.opening) for it in unfinished], []
        for recovery in recoveries:
            if recovery.run([{"op": "close"}], until=step):
                unfinished.append(recovery)
            else:
                assert recovery.replies.get("close") == {}, recovery.steps
            recovery.kill()
        if step:
            change_leader(cluster)
    check_log(cluster, steps, drivers)
