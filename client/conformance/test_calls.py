"""A running collector, while people decide and the cluster changes."""

import signal

import pytest
from local_cluster import run

from truth import LOG_SPAN, recorded


def test_verifier_accepts_the_proof(cluster, start, tmp_path):
    file = tmp_path / "prompt.tlog-proof"
    file.write_text(start().call("append", content="a")["proof"])
    run("proofline-verify", "--policy", cluster.directory / "policy.txt", file)


def test_largest_content_is_stored(cluster, start):
    largest = "x" * (1 << 20)
    assert cluster.content(start().call("append", content=largest)["index"]) == largest


def test_repeated_id_names_the_first_entry(cluster, start):
    one = start()
    other = start(lane=1, session=one.session)
    replies = [it.call("append", content="a", id="i" * 16) for it in (one, other)]

    assert replies[0]["index"] == replies[1]["index"]
    assert recorded(cluster, one) == ["prompt"]


def test_journal_is_locked(start):
    start().run()
    assert start().attempt("append", content="a").get("error") == "journal"


def test_denied_action_is_not_allowed(start):
    assert not start().call("propose", tool="drop", content="{}")["allowed"]


@pytest.mark.parametrize("answer", ["grant", "deny"])
def test_approval_covers_the_same_arguments_once(cluster, start, answer):
    driver = start()
    held = driver.call("propose", tool="payout", content="10")
    assert not held["allowed"]
    cluster.respond("approval", answer, held["index"])

    other = start(lane=1, session=driver.session)
    assert not other.call("propose", tool="payout", content="99")["allowed"]
    assert driver.call("await_approval")["allowed"] == (answer == "grant")
    assert not driver.call("propose", tool="payout", content="10")["allowed"]


def test_fenced_collector_continues(cluster, start, tmp_path):
    one = start()
    other = start(journals=str(tmp_path / "other"), session=one.session)
    for driver in one, other, one:
        driver.call("append", content="a")

    assert recorded(cluster, one) == ["prompt"] * 3


def test_dead_leader_and_frozen_node_are_skipped(cluster, start):
    driver = start()
    driver.call("append", content="a")

    cluster.nodes[1].send_signal(signal.SIGSTOP)
    try:
        driver.call("append", content="b")
    finally:
        cluster.nodes[1].send_signal(signal.SIGCONT)

    leader = cluster.leader()
    cluster.kill_node(leader)
    try:
        driver.call("append", content="c")
    finally:
        cluster.start_node(leader)
    assert recorded(cluster, driver) == ["prompt"] * 3


@pytest.mark.parametrize("step", ["after-store_signed", "before-acknowledge"])
def test_log_ends_during_an_append(cluster, start, step):
    driver = start()
    first = driver.call("append", content="a")
    assert driver.run([{"op": "append", "content": "b"}], until=step)
    cluster.end_log()

    driver.run()
    assert "index" in driver.replies["append"], driver.replies
    assert cluster.content(driver.replies["append"]["index"]) == "b"

    last = driver.call("append", content="c")
    assert last["index"] // LOG_SPAN == first["index"] // LOG_SPAN + 1
    assert recorded(cluster, driver) == ["prompt"] * 3
