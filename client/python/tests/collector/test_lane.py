"""The journal and the lane, when nodes fail or refuse."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from fake_ledger import Refusal

from proofline.collector import (
    PROMPT,
    Collector,
    InvalidEvent,
    JournalError,
    Pending,
    Refused,
    Rejected,
    Session,
    SetAside,
    Unavailable,
)
from proofline.collector._nodes import Attempts, Deadline, Retryable
from proofline.v1 import api_pb2, entry_pb2
from proofline.v1 import event_pb2 as pb
from proofline.v1 import payload_service_pb2 as payloads

SESSION = Session("run-42", agent="billing-01", subject="00u1")
INTENT = SESSION.event(pb.ActionIntent(tool=pb.Tool(name="refund")))
SECRET = "a prompt that must not linger"


def note(value):
    return SESSION.event(pb.Annotation(key="note", value=value))


def end_fault(ledger, collector):
    """Only a call that is meant to time out may have a short deadline."""
    ledger.hooks.clear()
    collector._timeout_s = 30


def recorded(ledger):
    """Names each event: its note, `intent`, or the status of an outcome."""
    names = {
        "annotation": lambda it: it.annotation.value,
        "action_intent": lambda _: "intent",
        "action_outcome": lambda it: pb.OutcomeStatus.Name(it.action_outcome.status),
    }
    return [
        names[event.WhichOneof("body")](event).removeprefix("OUTCOME_STATUS_")
        for event in ledger.events()
    ]


def leave_pending(ledger, collector, event, content=None):
    ledger.drop_requests("Append")
    with pytest.raises(Pending):
        collector.append(event, content)
    end_fault(ledger, collector)


def crash(collector):
    collector._disconnect()


def is_on_disk(ledger, text):
    files = (ledger.profile.parent / "journals").iterdir()
    return any(text.encode() in file.read_bytes() for file in files)


def test_fenced_batch_is_resent_and_returns_its_receipt(ledger, collector):
    collector.append(note("a"))
    ledger.epoch += 1

    assert collector.append(note("b")).proof
    assert recorded(ledger) == ["a", "b"]


def test_contested_lane_is_not_reopened_for_ever(ledger, collector):
    ledger.refuse("Append", "EPOCH_FENCED")
    with pytest.raises(Pending, match="another process"):
        collector.append(note("a"))
    assert ledger.epoch == 3


@pytest.mark.parametrize("fault", ["drop_requests", "drop_responses"])
@pytest.mark.short_deadline
def test_unanswered_batch_is_recorded_once_by_the_next_call(ledger, collector, fault):
    getattr(ledger, fault)("Append")
    with pytest.raises(Pending):
        collector.append(note("a"))
    end_fault(ledger, collector)

    collector.append(note("b"))
    assert (recorded(ledger), ledger.epoch) == (["a", "b"], 1)


@pytest.mark.parametrize("fault", ["drop_requests", "drop_responses"])
@pytest.mark.short_deadline
def test_unanswered_batch_is_recorded_once_after_a_crash(ledger, collector, fault):
    getattr(ledger, fault)("Append")
    with pytest.raises(Pending):
        collector.append(note("a"))
    crash(collector)
    ledger.hooks.clear()

    Collector(ledger.profile).close()
    assert recorded(ledger) == ["a"]


def test_batch_waits_for_an_operator_in_the_same_epoch(ledger, collector):
    ledger.refuse("Append", "COLLECTOR_REVOKED")
    with pytest.raises(Pending, match="COLLECTOR_REVOKED"):
        collector.append(note("a"))
    ledger.hooks.clear()

    collector.flush()
    assert (recorded(ledger), ledger.epoch) == (["a"], 1)


def test_unacceptable_batch_is_refused_to_its_caller_and_dropped(ledger, collector):
    ledger.refuse("Append", "BEYOND_QUOTA")
    with pytest.raises(Refused, match="BEYOND_QUOTA"):
        collector.append(note("a"))
    ledger.hooks.clear()

    collector.close()
    assert recorded(ledger) == []


@pytest.mark.short_deadline
def test_unacceptable_batch_without_a_caller_is_set_aside(ledger, collector):
    def refuse_first(request, handle):
        if b"first" in request.batch.events[0]:
            raise Refusal("TOO_LARGE", grpc.StatusCode.INVALID_ARGUMENT)
        return handle(request)

    leave_pending(ledger, collector, note("first"), {PROMPT: SECRET})
    ledger.hooks["Append"] = refuse_first
    collector.append(note("second"))

    with pytest.raises(SetAside, match="TOO_LARGE"):
        collector.flush()
    [failure] = collector.failures()
    assert failure.events[0].annotation.value == "first"
    assert list(failure.content.values()) == [SECRET.encode()]

    collector.dismiss(failure)
    collector.close()
    assert (recorded(ledger), is_on_disk(ledger, SECRET)) == (["second"], False)


def test_rejection_is_raised_with_its_proof(ledger, collector):
    ledger.rejection = entry_pb2.REJECTION_REASON_SESSION_SEALED
    with pytest.raises(Rejected, match="SESSION_SEALED") as raised:
        collector.propose(INTENT)
    assert raised.value.receipts[0].proof


@pytest.mark.short_deadline
def test_rejection_without_a_caller_is_set_aside(ledger, collector):
    leave_pending(ledger, collector, note("a"))
    ledger.rejection = entry_pb2.REJECTION_REASON_SESSION_SEALED
    with pytest.raises(SetAside, match="SESSION_SEALED"):
        collector.close()


@pytest.mark.short_deadline
def test_batch_in_a_log_that_no_node_keeps_is_not_resent(ledger, collector):
    ledger.drop_responses("Append")
    with pytest.raises(Pending):
        collector.append(note("a"))
    crash(collector)

    ledger.refuse("Append", "LOG_NOT_HERE", grpc.StatusCode.UNAVAILABLE)
    with pytest.raises(SetAside, match="Do not append"):
        Collector(ledger.profile, timeout_s=1).close()


def test_loss_of_acknowledged_batches_is_reported(ledger, collector):
    collector.append(note("a"))
    ledger.head = api_pb2.LaneHead(digest=bytes(32))
    ledger.epoch += 1

    collector.append(note("b"))
    with pytest.raises(SetAside, match="has lost"):
        collector.close()


@pytest.mark.parametrize(
    ("fault", "expected"),
    [("drop_requests", []), ("drop_responses", ["intent", "CANCELLED"])],
)
@pytest.mark.short_deadline
def test_abandoned_proposal_is_never_appended_late(ledger, collector, fault, expected):
    getattr(ledger, fault)("Append")
    with pytest.raises(Unavailable):
        collector.propose(INTENT)
    end_fault(ledger, collector)

    collector.close()
    assert recorded(ledger) == expected


def test_allowed_action_is_unknown_after_a_crash(ledger, collector):
    assert collector.propose(INTENT)
    crash(collector)

    Collector(ledger.profile).close()
    assert recorded(ledger) == ["intent", "UNKNOWN"]


def test_denied_action_is_false_and_gets_no_outcome(ledger, collector):
    ledger.verdict = pb.VERDICT_DENY
    assert not collector.propose(INTENT)

    collector.close()
    assert recorded(ledger) == ["intent"]


def test_allowed_action_gets_one_outcome(ledger, collector):
    decision = collector.propose(INTENT)
    collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED)
    with pytest.raises(InvalidEvent, match="has an outcome"):
        collector.report(decision, pb.OUTCOME_STATUS_FAILED)

    collector.close()
    assert recorded(ledger) == ["intent", "SUCCEEDED"]


@pytest.mark.short_deadline
def test_content_stays_on_disk_until_it_is_uploaded(ledger, collector):
    ledger.drop_requests("PutPayloads")
    with pytest.raises(Pending) as raised:
        collector.append(note("a"), {PROMPT: SECRET})
    assert is_on_disk(ledger, SECRET)

    end_fault(ledger, collector)
    collector.flush()
    assert ledger.content == {raised.value.receipts[0].index: SECRET.encode()}
    assert not is_on_disk(ledger, SECRET)


@pytest.mark.parametrize(
    ("reason", "failures"), [("PAYLOAD_ERASED", 0), ("WRONG_PAYLOAD", 1)]
)
def test_content_that_is_refused_for_good_is_removed(
    ledger, collector, reason, failures
):
    status = payloads.PayloadStatus(code=5, details=Refusal(reason).details())
    response = payloads.PutPayloadsResponse(statuses=[status])
    ledger.hooks["PutPayloads"] = lambda *_: response

    collector.append(note("a"), {PROMPT: SECRET})
    assert (len(collector.failures()), is_on_disk(ledger, SECRET)) == (failures, False)


def test_threads_get_their_own_receipts(ledger):
    values = [str(number) for number in range(24)]
    with Collector(ledger.profile) as collector, ThreadPoolExecutor(8) as threads:
        receipts = list(threads.map(collector.append, map(note, values)))

    assert [it.event.annotation.value for it in receipts] == values
    assert sorted(recorded(ledger)) == sorted(values)


def test_journal_has_one_user(ledger, collector):
    with pytest.raises(JournalError, match="its own lane"):
        Collector(ledger.profile)


def test_forked_child_cannot_sign(collector, monkeypatch):
    monkeypatch.setattr("os.getpid", lambda: -1)
    with pytest.raises(JournalError, match="fork"):
        collector.append(note("a"))


def test_attempts_grow_to_the_deadline_only_after_timeouts(collector, monkeypatch):
    monkeypatch.setattr("time.sleep", lambda _: None)
    attempts = Attempts(collector._nodes, "Ingest/Append", Deadline(70))

    def timeout_after(reason):
        for _ in range(6):
            attempts.retry(Retryable("failed", reason))
        return attempts.timeout_s

    assert timeout_after("UNAVAILABLE") < 10
    assert timeout_after("DEADLINE_EXCEEDED") > 70


def test_receipt_with_a_token_grant_is_verified(ledger, collector):
    def grant(request, handle):
        response = handle(request)
        response.events[0].token.SetInParent()
        ledger.cores[-1].decision.token.SetInParent()
        return response

    ledger.hooks["Append"] = grant
    assert collector.append(INTENT).proof.core.decision.HasField("token")
