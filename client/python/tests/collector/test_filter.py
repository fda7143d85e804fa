"""Nothing is sent unfiltered, whatever happens to the ledger or the filter."""

import os
import signal

import pytest

from proofline.collector import (
    PROMPT,
    Collector,
    ConfigError,
    Pending,
    ProofWrong,
    Session,
    _filter,
)
from proofline.collector._events import Draft, complete
from proofline.v1 import api_pb2, entry_pb2
from proofline.v1 import event_pb2 as pb

ADDRESS = "fay@acme.example"
PASSWORD = "Xk7secret9z"
SESSION = Session("run-42", agent="billing-01", subject=ADDRESS)
EVENT = SESSION.event(
    pb.DataAccess(resource={"uri": f"postgres://app:{PASSWORD}@db/shop"})
)
CONTENT = {PROMPT: f"run PGPASSWORD={PASSWORD} psql"}


def assert_filtered(ledger):
    [event] = ledger.events()
    assert event.attribution.initiator.subject.startswith("p-")
    assert (
        event.data_access.resource.uri == "postgres://app:[REDACTED:password]@db/shop"
    )


def child(collector):
    return collector._filter._process._popen


@pytest.mark.short_deadline
def test_outage_leaves_no_secret_in_the_journal(ledger, collector):
    keys = ledger.profile.parent / "tenant-keys/acme"
    keys.mkdir(parents=True)
    for name in ("pseudonym.key", "digest.key"):
        (keys / name).write_text("7" * 64)
    for method in ("GetCollectorHead", "GetRules", "GetSessionBinding", "OpenLane"):
        ledger.drop_requests(method)
    with pytest.raises(Pending):
        collector.append(EVENT, CONTENT)

    files = (ledger.profile.parent / "journals").glob("*.sqlite3*")
    journal = b"".join(file.read_bytes() for file in files)
    assert b"PGPASSWORD" in journal
    assert PASSWORD.encode() not in journal

    ledger.hooks.clear()
    collector.flush()
    assert_filtered(ledger)
    assert ledger.content == {1: b"run PGPASSWORD=[REDACTED:password] psql"}


def test_event_that_an_earlier_release_journaled_is_filtered(ledger, collector):
    event = pb.Event(tenant_id="acme")
    event.MergeFrom(EVENT)
    journal = collector._journal
    journal.release(journal.enqueue([Draft(complete(event))]))

    collector.flush()
    assert_filtered(ledger)


def test_running_session_keeps_its_person(ledger, collector):
    ledger.bindings[SESSION.id] = api_pb2.GetSessionBindingResponse(
        known=True, initiator=EVENT.attribution.initiator
    )
    assert collector.append(EVENT).event.attribution.initiator.subject == ADDRESS


def test_event_of_another_tenant_does_not_block_the_lane(ledger, collector):
    ledger.refuse("GetSessionBinding", "LACKS_ROLE")
    collector.append(EVENT)
    assert_filtered(ledger)


def test_approval_does_not_cover_another_password(collector):
    intent = SESSION.event(pb.ActionIntent(tool={"name": "login"}))
    first, second = (
        collector.propose(intent, f'{{"password": "{PASSWORD}{number}"}}').receipt.event
        for number in (1, 2)
    )
    assert first.action_intent.action_digest != second.action_intent.action_digest


def test_maps_need_a_proof_of_their_activation(ledger, collector):
    ledger.rules = api_pb2.GetRulesResponse(
        rule_set={"activated_index": 1},
        bundle={"files": [{"name": "forged"}]},
        entry=entry_pb2.Entry(core=b"forged").SerializeToString(),
    )
    ledger.cores.append(entry_pb2.EntryCore(index=1))

    with pytest.raises(ProofWrong, match="entry 1 is not under its checkpoint"):
        collector.propose(SESSION.event(pb.ActionIntent()))
    assert ledger.events() == []


def test_dead_filter_is_started_again(ledger, collector):
    child(collector).kill()
    collector.append(EVENT)
    assert_filtered(ledger)


def test_frozen_filter_is_replaced(ledger, collector, monkeypatch):
    monkeypatch.setattr(_filter, "_FROZEN_S", 1.0)
    os.kill(child(collector).pid, signal.SIGSTOP)
    collector.append(EVENT)
    assert_filtered(ledger)


def test_call_fails_if_the_filter_cannot_start_again(ledger, collector):
    collector._filter._command[0] = "false"
    child(collector).kill()

    with pytest.raises(ConfigError, match="does not run"):
        collector.append(EVENT)
    collector.close()
    assert ledger.epoch == 0


def test_close_ends_the_filter(collector):
    process = child(collector)
    collector.close()
    assert process.poll() is not None


@pytest.mark.parametrize("program", ["proofline-absent", "false"])
def test_start_without_the_filter_says_what_to_install(ledger, monkeypatch, program):
    with monkeypatch.context() as patch:
        patch.setenv("PROOFLINE_GUARD", program)
        with pytest.raises(ConfigError, match="Install proofline-guard"):
            Collector(ledger.profile)

    # The journal is not left locked.
    Collector(ledger.profile).close()
