"""The package against the mock relay."""

import asyncio
import dataclasses
import datetime
import json
from decimal import Decimal

import pytest

from proofline import Answer, ApprovalNeeded, Denied, NoAnswer, guarded, session
from proofline.testing import Relay as Double


def test_only_allowed_calls_run_and_report():
    ran = []
    with Double({"drop": "deny"}) as relay:

        @guarded(session="run-1", relay=relay.client())
        def refund(customer, amount=5):
            ran.append(customer)
            return {"refund": amount}

        @guarded(session=lambda: "run-2", relay=relay.client(), tool="drop")
        def remove():
            ran.append("drop")

        assert refund(7) == {"refund": 5}
        with pytest.raises(Denied, match="drop: deny"):
            remove()
    assert ran == [7]
    asked, denied = relay.questions
    assert (asked["tool"], asked["arguments"], asked["session"]) == (
        "refund",
        {"customer": 7},
        "run-1",
    )
    assert denied["session"] == "run-2"
    assert relay.outcomes[asked["id"]]["status"] == "succeeded"
    assert relay.outcomes[asked["id"]]["result"] == {"refund": 5}
    assert denied["id"] not in relay.outcomes


def test_keyword_arguments_keep_their_names():
    with Double() as relay:

        @guarded(session="run-1", relay=relay.client())
        def refund(customer, /, *notes, **options):
            return None

        refund(7, amount=1200)
        refund(7, "late", customer=8)
    plain, repeated = (question["arguments"] for question in relay.questions)
    assert plain == {"customer": 7, "amount": 1200}
    assert repeated == {"customer": 7, "notes": ["late"], "options": {"customer": 8}}


def test_failure_is_reported_and_raised():
    with Double() as relay:

        @guarded(session="run-1", relay=relay.client())
        def fail():
            raise KeyError("customer")

        @guarded(session="run-1", relay=relay.client())
        async def wait(result):
            await asyncio.sleep(0)
            return object() if result == "object" else result

        with pytest.raises(KeyError):
            fail()
        assert asyncio.run(wait("done")) == "done"
        assert isinstance(asyncio.run(wait("object")), object)
    outcomes = [relay.outcomes[question["id"]] for question in relay.questions]
    assert [it["status"] for it in outcomes] == ["failed", "succeeded", "succeeded"]
    assert outcomes[0]["error_type"] == "KeyError"
    assert "result" not in outcomes[2], "a memory address is not a result"


def test_call_waits_for_approval():
    with Double({"pay": "require_approval"}) as relay:
        client = relay.client()
        with pytest.raises(ApprovalNeeded):
            client.ask("pay", session="run-1")
        relay.verdicts["pay"] = "require_approval"
        take = relay._again

        def grant(id):
            relay.verdicts["pay"] = "allow"
            return take(id)

        relay._again = grant
        with client.ask("pay", session="run-1", wait_s=5) as permit:
            assert permit.answer.go


def test_no_relay_blocks_calls_not_recording():
    with Double() as relay:
        client, relay.reachable = relay.client(), False
        with pytest.raises(NoAnswer, match="does not answer"):
            client.ask("pay", session="run-1", timeout_s=0.1)
        assert not client.record({"model_call": {}}, session="run-1")

        relay.reachable = True
        assert client.flush(30)


def test_events_are_recorded():
    with Double() as relay:
        assert relay.client().record(
            {"model_call": {"provider": "x"}}, session="run-1", agent="billing"
        )
    assert relay.events[0]["model_call"] == {"provider": "x"}
    assert (relay.events[0]["session"], relay.events[0]["agent"]) == (
        "run-1",
        "billing",
    )


def test_non_json_arguments_and_results_are_sent():
    @dataclasses.dataclass
    class Refund:
        amount: Decimal
        rate: float

    with Double() as relay:

        @guarded(session="run-1", relay=relay.client())
        def refund(amount, day):
            return Refund(amount, float("nan"))

        refund(Decimal("12.50"), datetime.date(2026, 1, 2))
    assert relay.questions[0]["arguments"] == {"amount": "12.50", "day": "2026-01-02"}
    assert relay.outcomes[relay.questions[0]["id"]]["result"] == {
        "amount": "12.50",
        "rate": "nan",
    }


def test_data_defaults_are_sent_as_arguments(monkeypatch):
    sent, dumps = [], json.dumps
    monkeypatch.setattr(
        json,
        "dumps",
        lambda value, **more: sent.append(dumps(value, **more)) or sent[-1],
    )
    with Double() as relay:

        @guarded(session="run-1", relay=relay.client())
        def refund(
            customer, amount=Decimal(5000), *, note=None, client=relay, tags=("late",)
        ):
            return None

        refund(7)
        refund(7, 12, tags=[])
    on_the_wire = [
        body["arguments"] for body in map(json.loads, sent) if "arguments" in body
    ]
    assert on_the_wire == [
        {"customer": 7, "amount": "5000", "tags": ["late"]},
        {"customer": 7, "amount": 12, "tags": []},
    ]
    assert [question.get("defaults") for question in relay.questions] == [
        {"amount": "5000", "tags": ["late"]},
        None,
    ]


def outcomes(relay):
    reported = [relay.outcomes.get(question["id"], {}) for question in relay.questions]
    return [(outcome.get("status"), outcome.get("result")) for outcome in reported]


def test_generator_is_reported_when_it_ends():
    def rows():
        try:
            sent = yield 1
        except KeyError:
            sent = "caught"
        yield sent
        if sent is None:
            raise OSError("disk")
        return "end"

    with Double() as relay:
        read = guarded(session="run-1", relay=relay.client())(rows)
        failing = read()
        assert (next(failing), outcomes(relay)) == (1, [(None, None)])
        with pytest.raises(OSError, match="disk"):
            list(failing)
        whole = read()
        assert (next(whole), whole.send("sent")) == (1, "sent")
        with pytest.raises(StopIteration, match="end"):
            next(whole)
        stopped = read()
        assert (next(stopped), stopped.throw(KeyError())) == (1, "caught")
        stopped.close()
        read().close()
    assert outcomes(relay) == [
        ("failed", [1, None]),
        ("succeeded", [1, "sent"]),
        ("succeeded", [1, "caught"]),
        ("cancelled", None),
    ]


def test_async_generator_reports_in_its_session():
    ran = []

    async def rows(fails):
        ran.append(fails)
        yield 1
        if fails:
            raise OSError("disk")

    async def run(client):
        with session("caller"):
            whole, failing = (
                guarded(relay=client)(rows)(fails) for fails in (False, True)
            )
            denied = guarded(tool="drop", relay=client)(rows)("denied")
        with session("consumer"):
            assert [row async for row in whole] == [1]
            with pytest.raises(OSError, match="disk"):
                [row async for row in failing]
            with pytest.raises(Denied):
                [row async for row in denied]

    with Double({"drop": "deny"}) as relay:
        asyncio.run(run(relay.client()))
    assert ran == [False, True]
    assert {question["session"] for question in relay.questions} == {"caller"}
    assert outcomes(relay) == [("succeeded", [1]), ("failed", [1]), (None, None)]


def test_returned_coroutine_reports_when_done():
    async def fail():
        raise OSError("disk")

    def start():
        return fail()

    with Double() as relay, pytest.raises(OSError, match="disk"):
        asyncio.run(guarded(session="run-1", relay=relay.client())(start)())
    assert outcomes(relay) == [("failed", None)]


def test_held_call_has_one_reason_and_one_next_step() -> None:
    body = {"message": "Why again", "explanation": "Why.", "grant": "grant 7"}
    held = Answer.of("q", {"verdict": "require_approval", **body}).refusal()
    assert str(held) == (
        "Why. A responder can grant it with `grant 7`. Then repeat the call."
    )
