"""The collector with the tool maps that registrars have activated."""

import json
import shutil
import uuid

import pytest
from local_cluster import Cluster, event_of

from proofline.collector import (
    ARGUMENTS,
    Collector,
    ConfigError,
    InvalidEvent,
    Pending,
    Session,
)
from proofline.v1 import event_pb2 as pb

MAP = """
[tool.refund]
verb = "payment"
amount = { paid = "arguments.amount", minor_units = 100, currency = "EUR" }

[[tool.lookup.resource]]
uri = "crm://customers/{arguments.customer}"
owner = "result.email"
"""
RULE = """
@id("refund-limit") @containment("deny") @severity("high")
forbid(principal, action == Action::"payment", resource)
when { context.amount > 10000 };
"""


def activate(cluster, text):
    (cluster.root / "shop.toml").write_text(text)
    (cluster.root / "rules.cedar").write_text(RULE)
    arguments = ["rules.cedar", "--tools=shop.toml", "--reason=test", "--yes"]
    cluster.admin("rules", "activate", *arguments, cluster.alice, cluster.bob)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    try:
        cluster.start(1)
        activate(cluster, MAP)
        keys = cluster.directory / "clients/tenant-keys"
        shutil.copytree(keys, cluster.profile.with_name("tenant-keys"))
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def collector(cluster):
    with Collector(cluster.profile) as collector:
        yield collector


@pytest.fixture
def session():
    return Session(f"{uuid.uuid4()} of kim@acme.example", "billing", "fay@acme.example")


def call(session, tool, **options):
    return session.event(pb.ActionIntent(tool={"name": tool}), **options)


def refund(collector, session, amount):
    return collector.propose(call(session, "refund"), json.dumps({"amount": amount}))


def test_collector_without_the_keys_names_the_file(cluster, session):
    profile = cluster.profile.with_name("keyless.toml")
    profile.write_text('tenant_keys = "none"\n' + cluster.profile.read_text())

    with Collector(profile, lane=1) as collector:
        with pytest.raises(ConfigError, match=r"none/acme/pseudonym\.key is missing"):
            refund(collector, session, 1)
        assert not (profile.parent / "none").exists()


def test_limit_applies(collector, session):
    allowed = refund(collector, session, 80)
    assert allowed
    assert len(allowed.receipt.event.filtered.pseudonym_key) == 4
    assert refund(collector, session, 1_200).receipt.verdict == pb.VERDICT_DENY


def test_unreadable_amount_is_denied(collector, session):
    decision = refund(collector, session, "a lot")

    assert not decision.allowed
    assert "arguments.amount" in decision.unreadable
    assert decision.receipt.verdict == pb.VERDICT_DENY


def test_arguments_that_the_maps_cannot_parse_get_no_verdict(collector, session):
    with pytest.raises(InvalidEvent, match="not valid JSON"):
        refund(collector, session, float("inf"))


def test_owner_in_a_result_owns_it_under_a_pseudonym(collector, session):
    decision = collector.propose(call(session, "lookup"), '{"customer": 7}')
    result = '{"email": "dana@acme.example"}'
    event = collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED, result).event

    assert event.action_outcome.accesses[0].resource.uri == "crm://customers/7"
    assert event.payloads[0].key_ref.startswith("owners:p-")
    assert b"@acme" not in event.SerializeToString()


def test_new_maps_apply_at_once_and_a_repeat_stays_one(cluster, collector, session):
    event = call(session, "payout", event_id=bytes(16))
    content = {ARGUMENTS: '{"amount": 1200}'}
    first = collector.append(event, content)

    activate(cluster, MAP.replace("refund", "payout") + MAP.partition("[[")[0])
    assert not collector.propose(call(session, "payout"), content[ARGUMENTS])
    assert collector.append(event, content).duplicate
    assert collector.find(session.id, [event.event_id]) == [first.index]


def test_maps_apply_after_a_restart_in_an_outage(cluster, session):
    with Collector(cluster.profile) as collector:
        refund(collector, session, 1)
    cluster.kill_node(1)

    event = call(session, "refund", event_id=bytes(range(16)))
    with pytest.raises(Pending), Collector(cluster.profile, timeout_s=1) as collector:
        collector.append(event, {ARGUMENTS: '{"amount": 12}'}, deduplicate=False)

    cluster.start_node(1)
    with Collector(cluster.profile) as collector:
        logged = refund(collector, session, 3).receipt.event.session.session_id
    intents = [
        event_of(it).get("action_intent") for it in cluster.entries("--session", logged)
    ]
    assert [int(it["amount_minor"]) for it in intents if it] == [100, 1_200, 300]
