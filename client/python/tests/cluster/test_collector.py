"""The collector against real nodes."""

import re
import shutil
import signal
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from local_cluster import event_of, run

from proofline.collector import (
    PROMPT,
    Collector,
    ConfigError,
    EventIdReused,
    Pending,
    Rejected,
    Session,
)
from proofline.v1 import api_pb2, containment_pb2
from proofline.v1 import event_pb2 as pb

ROOT = Path(__file__).parents[4]
EVENT_ID = bytes(range(16))


@pytest.fixture
def session():
    return Session(str(uuid.uuid4()), agent="billing-01", subject="00u1")


@pytest.fixture
def collector(cluster):
    with Collector(cluster.profile) as collector:
        yield collector


def note(session, value, **options):
    return session.event(pb.Annotation(key="note", value=value), **options)


def call(session, tool, **options):
    intent = pb.ActionIntent(verb=pb.ACTION_VERB_TOOL_CALL, tool=pb.Tool(name=tool))
    return session.event(intent, **options)


def notes(cluster, session):
    events = map(event_of, cluster.entries("--session", session.id))
    return [event["annotation"]["value"] for event in events]


def python(*arguments, cwd=None):
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, text=True, cwd=cwd)


def test_first_program_of_the_manual_makes_a_verified_append(cluster):
    page = (ROOT / "docs/guides/write-a-collector.md").read_text()
    program = re.search(r"```python\n(.*?)```", page, re.DOTALL)[1]
    program = program.replace("profile.toml", str(cluster.profile))

    assert len(program.splitlines()) <= 10
    assert "proofline.local/agents" in python("-c", program)


def test_program_of_the_readme_prints_what_it_shows(cluster):
    page = (ROOT / "README.md").read_text()
    blocks = re.search(r"```python\n(.*?)```\n```text\n(.*?)```", page, re.DOTALL)
    program = blocks[1].replace("ledger/", f"{cluster.directory}/")

    printed = python("-c", program)
    assert re.sub(r"\d+", "N", printed) == re.sub(r"\d+", "N", blocks[2])


def test_example_runs(cluster):
    example = ROOT / "client/python/examples/collector.py"
    assert "refunded customer 7" in python(example, cluster.profile)


def test_verifier_accepts_the_proof(cluster, collector, session, tmp_path):
    file = tmp_path / "note.tlog-proof"
    file.write_bytes(collector.append(note(session, "a")).proof.tlog_proof)
    run("proofline-verify", "--policy", cluster.directory / "policy.txt", file)


def test_batch_is_recorded_in_order_with_its_content(cluster, collector, session):
    largest = "x" * (1 << 20)
    events = [(note(session, str(it)), {PROMPT: largest}) for it in range(5)]
    receipts = collector.append_batch(events)

    assert notes(cluster, session) == ["0", "1", "2", "3", "4"]
    assert cluster.content(receipts[4].index) == largest


def test_rejection_names_the_field(collector, session):
    event = note(session, "a")
    event.attribution.initiator.ClearField("kind")
    with pytest.raises(Rejected, match=r"MALFORMED \(attribution.initiator.kind\)"):
        collector.append(event)


def test_fenced_collector_continues(cluster, collector, session, tmp_path):
    collector.append(note(session, "a"))
    with Collector(cluster.profile, journals=tmp_path) as other:
        other.append(note(session, "b"))
    collector.append(note(session, "c"))

    assert notes(cluster, session) == ["a", "b", "c"]


def test_repeated_id_points_to_the_first_entry(cluster, collector, session, tmp_path):
    event = note(session, "a", event_id=EVENT_ID)
    first = collector.append(event, {PROMPT: "hello"})
    with Collector(cluster.profile, lane=7, journals=tmp_path) as other:
        second = other.append(event, {PROMPT: "hello"})

    assert (first.duplicate, second.duplicate) == (False, True)
    assert second.index == second.proof.core.index == first.index
    assert collector.find(session.id, [EVENT_ID, bytes(16)]) == [first.index, None]
    assert notes(cluster, session) == ["a"]


def test_id_of_another_event_is_an_error(collector, session):
    collector.append(note(session, "a", event_id=EVENT_ID))
    with pytest.raises(EventIdReused):
        collector.append(note(session, "b", event_id=EVENT_ID))


def test_repeated_proposal_is_no_new_permission(collector, session):
    intent = call(session, "refund", event_id=EVENT_ID)
    assert collector.propose(intent, "{}").allowed

    repeat = collector.propose(intent, "{}")
    assert (repeat.allowed, repeat.receipt.duplicate) == (False, True)


def test_denied_action_names_its_rule(collector, session):
    decision = collector.propose(call(session, "drop"))
    assert not decision.allowed
    assert "no-drop" in [it.rule_id for it in decision.receipt.response.findings]


def test_approval_allows_the_same_arguments_once(cluster, collector, session):
    payout = call(session, "payout")
    held = collector.propose(payout, '{"amount": 10}', wait_s=0.1)
    assert held.approval == api_pb2.APPROVAL_STATE_WAITING
    cluster.respond("approval", "grant", held.receipt.index)

    assert collector.propose(payout, '{"amount": 99000}').needs_approval
    assert collector.wait_for_approval(held, wait_s=30).allowed
    assert not collector.wait_for_approval(held, wait_s=30).allowed


def test_denial_ends_the_wait(cluster, collector, session):
    held = collector.propose(call(session, "payout"), "{}")
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(collector.wait_for_approval, held, wait_s=60)
        cluster.respond("approval", "deny", held.receipt.index)

    assert waiting.result().approval == api_pb2.APPROVAL_STATE_DENIED
    assert not waiting.result().allowed


def test_frozen_node_is_skipped(cluster, collector, session):
    collector.append(note(session, "a"))
    cluster.nodes[1].send_signal(signal.SIGSTOP)
    try:
        assert collector.append(note(session, "b")).proof
    finally:
        cluster.nodes[1].send_signal(signal.SIGCONT)

    assert notes(cluster, session) == ["a", "b"]


def test_watch_yields_each_change_once_when_its_node_dies(cluster, collector, session):
    start = collector.append(note(session, "a")).index
    changes = collector.watch_containments(start)
    cluster.respond("contain", "suspend", session.id)
    first = next(changes).containment

    cluster.kill_node(1)
    cluster.respond("contain", "revoke", session.id)
    second = next(changes).containment
    cluster.start_node(1)

    collector.close()
    assert [first.action, second.action, *changes] == [
        containment_pb2.CONTAINMENT_ACTION_SUSPEND_SESSION,
        containment_pb2.CONTAINMENT_ACTION_REVOKE_SESSION,
    ]


def test_collector_follows_successor_logs(own_cluster, session):
    cluster = own_cluster
    cluster.start(1)
    first_event = note(session, "a", event_id=EVENT_ID)

    with Collector(cluster.profile) as collector:
        first = collector.append(first_event)
        cluster.end_log()
        second = collector.append(note(session, "b"), {PROMPT: "hello"})
        cluster.end_log()
        assert collector.verify(second).proof.origin == second.proof.origin

    # This one starts from the first log's policy again.
    with Collector(cluster.profile) as collector:
        third = collector.append(note(session, "c"))
        assert collector.append(first_event).index == first.index

        cluster.respond("contain", "suspend", session.id)
        assert next(collector.watch_containments()).index > third.index

    assert [it.index // 10**12 for it in (first, second, third)] == [0, 1, 2]


@pytest.mark.parametrize("was_appended", [False, True])
def test_unanswered_batch_is_recorded_once_after_its_log_ends(
    own_cluster, session, monkeypatch, was_appended
):
    cluster = own_cluster
    cluster.start(1)

    def interrupt(*_arguments):
        raise Pending("interrupted")

    step = "_journal.Journal.acknowledge" if was_appended else "_lane.Lane._send"
    with monkeypatch.context() as patch:
        patch.setattr(f"proofline.collector.{step}", interrupt)
        with pytest.raises(Pending), Collector(cluster.profile) as collector:
            collector.append(note(session, "a"), {PROMPT: "hello"})

    cluster.end_log()
    Collector(cluster.profile).close()

    [entry] = cluster.entries("--session", session.id)
    assert int(entry["index"]) // 10**12 == (0 if was_appended else 1)
    assert cluster.content(entry["index"]) == "hello"


def test_lost_majority_needs_a_new_policy_and_is_reported(own_cluster, session):
    cluster = own_cluster
    cluster.start(3)

    with Collector(cluster.profile) as collector:
        collector.append(note(session, "kept"))
        cluster.kill_node(1)
        collector.append(note(session, "lost"))
        cluster.stop()
        cluster.recover_from(1)

        with pytest.raises(Pending, match="cluster trust-policy"):
            collector.append(note(session, "delayed"))

        cluster.admin("cluster", "trust-policy", "--out", "new.policy")
        policy = cluster.profile.with_name("ledger.policy")
        (cluster.root / "new.policy").replace(policy)
        assert collector.append(note(session, "new")).proof.core.index > 10**12

        [failure] = collector.failures()
        assert "has lost the batches" in failure.reason
        collector.dismiss(failure)


def test_older_ledger_asks_for_its_upgrade(own_cluster, session):
    own_cluster.start(1, "--apply-version=3")
    event = note(session, "a", event_id=EVENT_ID)

    with Collector(own_cluster.profile) as collector:
        with pytest.raises(ConfigError, match="apply version 4"):
            collector.append(event)
        assert collector.append(event, deduplicate=False).proof


def call_through(credential="", server="", instance="", agent="billing"):
    session = Session(str(uuid.uuid4()), agent=agent, subject="00u1")
    event = call(session, "read")
    event.action_intent.tool.server_id = server
    event.attribution.agent.instance_id = instance
    if credential:
        event.attribution.credential.credential_id = credential
    return event


def test_what_was_contained_before_it_had_a_pseudonym_stays_contained(own_cluster):
    cluster = own_cluster
    cluster.start(1, "--apply-version=6")
    key_id = "AKIA" + "Q7" * 8
    earlier = cluster.root / "earlier.json"
    earlier.write_text(f"""{{
        "session": {{"session_id": "earlier"}},
        "attribution": {{
            "initiator": {{"kind": "human", "subject": "00u1"}},
            "agent": {{"agent_id": "billing", "instance_id": "dana@pc.example"}},
            "credential": {{"credential_id": "{key_id}"}}
        }},
        "action_intent": {{
            "verb": "tool_call",
            "tool": {{"name": "read", "server_id": "/home/dana/crm"}}
        }}
    }}""")
    append = ["event", "append", earlier, "--no-privacy-filter", "--lane=9"]
    run("proofline", "--profile", cluster.profile, *append)
    cluster.respond("contain", "credential", key_id)
    cluster.respond("contain", "instance", "billing/dana@pc.example")
    cluster.respond("contain", "server", "/home/dana/crm")

    # The collector makes a key of its own, so only the clear ids can match.
    shutil.rmtree(cluster.directory / "clients/tenant-keys", ignore_errors=True)
    signers = [cluster.alice, cluster.bob]
    cluster.admin("cluster", "upgrade", "--yes", "--reason=test", *signers)

    def is_allowed(agent="billing", **ids):
        event = call_through(agent=agent, **ids)
        decision = collector.propose(event)
        logged = str(cluster.entries("--session", event.session.session_id))
        assert all(it in logged for it in ids.values()) != decision.allowed
        return decision.allowed

    with Collector(cluster.profile) as collector:
        assert not is_allowed(credential=key_id)
        assert not is_allowed(server="/home/dana/crm")
        assert not is_allowed(instance="dana@pc.example")
        assert not is_allowed(instance="dana@pc.example", agent="billing~1f")

        assert is_allowed(credential="AKIA" + "Z3" * 8)
        assert is_allowed(server="/home/kim/crm")
        assert is_allowed(instance="dana@pc.example", agent="support")
