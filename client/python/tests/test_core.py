"""The guard that adapters use, and the sessions of the agents within its calls."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from proofline import Denied, Guard, access_token, carry, guarded
from proofline.testing import Relay


@pytest.fixture
def relay():
    with Relay({"drop": "deny"}) as relay:
        yield relay


def placed(relay):
    return [
        (it["tool"], it["session"], it.get("parent_session"), it.get("subject"))
        for it in relay.questions
    ]


def blocking(guard, *args, **options):
    return guard.call(*args, **options)


def awaited(guard, *args, **options):
    return asyncio.run(guard.acall(*args, **options))


@pytest.mark.parametrize("call", [blocking, awaited])
def test_guard_returns_the_result_or_the_refusal(relay, call):
    guard = Guard(session="run", subject=str.lower, relay=relay.client())
    relay.tokens["search"] = "a-token"

    def drop():
        pytest.fail("the tool ran")

    assert call(guard, "search", {"a": 1}, access_token, context="ADA") == "a-token"
    assert call(guard, "drop", {}, drop, context="ADA") == "drop: deny"
    assert call(guard, "drop", {}, drop, context="ADA", on_refusal=type) is Denied

    asked = relay.questions[0]
    assert (asked["arguments"], asked["subject"]) == ({"a": 1}, "ada")
    assert [it["status"] for it in relay.outcomes.values()] == ["succeeded"]


@pytest.mark.parametrize("call", [blocking, awaited])
def test_exception_of_the_handler_is_reported_and_raised(relay, call):
    with pytest.raises(ZeroDivisionError):
        call(Guard(session="run", relay=relay.client()), "share", {}, lambda: 1 / 0)

    [outcome] = relay.outcomes.values()
    assert (outcome["status"], outcome["error_type"]) == ("failed", "ZeroDivisionError")


def test_wrong_handler_is_refused_and_never_reported_as_a_success(relay):
    guard = Guard(session="run", relay=relay.client())

    with pytest.raises(TypeError, match="a function that runs it"):
        guard.call("search", {}, "found")
    with pytest.raises(TypeError, match="acall"):
        guard.call("search", {}, asyncio.sleep)
    assert not relay.questions

    with pytest.raises(TypeError, match="acall"):
        guard.call("search", {}, lambda: asyncio.sleep(0))
    assert [it["status"] for it in relay.outcomes.values()] == ["failed"]


def test_call_within_a_handler_is_a_sub_agents(relay):
    guard = Guard(relay=relay.client())

    def helper():
        guard.call("search", {}, list, agent="helper")
        with ThreadPoolExecutor(1) as pool:
            pool.submit(carry(guard.call), "read", {}, list).result()

    lead = Guard(subject="ada", relay=relay.client())
    for _ in range(2):
        lead.call("task", {}, helper, conversation="talk")

    assert placed(relay) == 2 * [
        ("task", "talk", None, "ada"),
        ("search", "talk/helper", "talk", "ada"),
        ("read", "talk/task", "talk", "ada"),
    ]
    assert sum("sub_agent_spawned" in event for event in relay.events) == 2


def test_sub_agent_with_its_own_conversation_keeps_it_below_its_parent(relay):
    guard = Guard(subject="ada", relay=relay.client())

    def helper():
        guard.call("search", {}, list, conversation="side")

    guard.call("task", {}, helper, conversation="talk")

    assert placed(relay)[1] == ("search", "side", "talk", "ada")


def test_conversation_is_the_parent_and_has_the_persons_prompt(relay):
    guard = Guard(name_agents=True, prompt=str, relay=relay.client())

    def helper():
        guard.call("search", {}, list, agent="helper", context="By the lead.")

    guard.call("task", {}, helper, conversation="talk", agent="lead", context="Mine.")

    assert [it[:3] for it in placed(relay)] == [
        ("task", "talk/lead", "talk"),
        ("search", "talk/helper", "talk/lead"),
    ]
    own = [event for event in relay.events if event["session"] == "talk"]
    assert [event["prompt"] for event in own if "prompt" in event] == ["Mine."]
    assert not any("agent" in event for event in own)


def test_prompt_of_an_unnamed_agents_helper_is_not_the_persons(relay):
    guard = Guard(name_agents=True, prompt=str, relay=relay.client())

    def helpers():
        for name in ("one", "two"):
            guard.call("search", {}, list, agent=name, context="By the lead.")

    guard.call("task", {}, helpers, conversation="talk", context="Mine.")

    assert [it[2] for it in placed(relay)] == [None, "talk", "talk"]
    own = [it for it in relay.events + relay.questions if it["session"] == "talk"]
    assert {it["prompt"] for it in own if "prompt" in it} == {"Mine."}


def test_decorator_does_not_ask_again_for_the_adapters_call(relay):
    guard = Guard(session="run", relay=relay.client())
    pay = guarded(tool="pay", session="run", relay=relay.client())(lambda amount: None)

    guard.call("pay", {"amount": 5}, lambda: pay(5))
    assert len(relay.questions) == len(relay.outcomes) == 1

    guard.call("pay", {"amount": 6}, lambda: [pay(600), pay(6), pay(6)])
    amounts = [it["arguments"]["amount"] for it in relay.questions]
    assert amounts == [5, 6, 600, 6]
