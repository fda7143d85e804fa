"""A session's context: what is sent, in which order, and from which thread or task."""

import asyncio
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from proofline import NoAnswer, carry, guarded, session, using_prompt
from proofline.testing import Relay as Double

DANA = {
    "subject": "dana",
    "agent": "lead",
    "purpose": "invoices",
    "credential": {"credential_id": "tok-1"},
}
INTENT = {"intent_declared": {"declared_purpose": "invoices"}}


@pytest.fixture
def relay():
    with Double() as relay:
        yield relay


def brief(requests):
    return [
        {
            k: v
            for k, v in it.items()
            if k not in ("id", "tool", "arguments", "timeout_ms")
        }
        for it in requests
    ]


def test_calls_and_events_carry_block_context(relay):
    client = relay.client()
    with session("run", prompt="Sum up.", **DANA):
        guarded(relay=client)(lambda: None)()
        client.record({"model_call": {}})
        with session("run", prompt="Go on."):
            client.ask("ls")
        guarded(prompt=lambda: "Computed.", relay=client)(lambda: None)()
    client.ask("ls", session="after")
    client.ask("ls", session="direct", parent_session="run", **DANA)
    assert brief(relay.questions) == [
        *(
            {"session": "run", "prompt": prompt, **DANA}
            for prompt in ("Sum up.", "Go on.", "Computed.")
        ),
        {"session": "after"},
        {"session": "direct", "parent_session": "run", **DANA},
    ]
    assert brief(relay.events) == [{"session": "run", "model_call": {}, **DANA}]


def test_prompts_and_spawns_precede_calls_once(relay):
    client = relay.client()
    child = {"session": "child", "parent_session": "run", **DANA, "agent": "helper"}
    leaf = {**child, "session": "leaf", "parent_session": "child"}
    opening = [
        {"session": "run", **DANA, "prompt": "Sum up.", **INTENT},
        {
            "session": "run",
            **DANA,
            "sub_agent_spawned": {
                "child_session_id": "child",
                "child_agent_id": "helper",
            },
        },
        {**child, "prompt": "Read.", **INTENT},
        {
            **DANA,
            "session": "child",
            "agent": "helper",
            "sub_agent_spawned": {
                "child_session_id": "leaf",
                "child_agent_id": "helper",
            },
        },
        {**leaf, **INTENT},
    ]
    with (
        session("run", prompt="Sum up.", **DANA),
        session("child", agent="helper", prompt="Read."),
    ):
        for _ in range(2):
            with session("leaf"):
                client.ask("ls")
            assert brief(relay.events) == opening
    assert brief(relay.questions) == [leaf, leaf]


def test_unrecorded_spawn_blocks_and_is_retried(
    relay,
):
    take, refused = relay._take, []

    def refuse(path, body):
        refused.extend(body["events"])
        return 507, {"error": "queue_full", "message": "the queue is full"}

    with session("run"), session("child"):
        relay._take = refuse
        with pytest.raises(
            NoAnswer, match="'child' was not recorded: the queue is full"
        ):
            relay.client().ask("ls")
        relay._take = take
        relay.client().ask("ls")
    assert len(relay.questions) == 1
    assert relay.events == refused


def test_threads_and_tasks_keep_own_sessions(relay):
    client, both_open = relay.client(), threading.Barrier(2)

    def in_thread(name):
        with session(name, subject=name):
            both_open.wait()
            client.ask(name)

    async def in_task(name):
        async with session(name, subject=name):
            await asyncio.sleep(0)
            await asyncio.create_task(
                guarded(tool=name, relay=client)(asyncio.sleep)(0)
            )

    async def tasks():
        await asyncio.gather(in_task("c"), in_task("d"))

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(in_thread, "ab"))
    asyncio.run(tasks())
    assert sorted(
        it["tool"] + it["session"] + it["subject"] for it in relay.questions
    ) == ["aaa", "bbb", "ccc", "ddd"]
    assert not relay.events


def test_pool_job_needs_an_explicit_session(relay):
    client = relay.client()
    with ThreadPoolExecutor(1) as pool:
        with session("run", subject="dana"):
            later = carry(client.ask)
            pool.submit(later, "ls").result()
            with pytest.raises(ValueError, match=r"no session.*proofline\.carry"):
                pool.submit(client.ask, "ls").result()
            pool.submit(client.ask, "ls", session="run").result()
        with session("other"):
            pool.submit(later, "ls").result()
    assert brief(relay.questions) == [{"session": "run", "subject": "dana"}] * 3


def test_task_outliving_its_block_must_carry_it(relay):
    call = guarded(relay=relay.client())(asyncio.sleep)

    async def start(**options):
        with session("next", **options):
            await call(0)

    async def run():
        with session("run"):
            tasks = [
                asyncio.create_task(it)
                for it in (call(0), start(), carry(call)(0), start(parent=""))
            ]
        return await asyncio.gather(*tasks, return_exceptions=True)

    assert ["outlived" in str(result) for result in asyncio.run(run())] == [
        True,
        True,
        False,
        False,
    ]
    assert sorted(brief(relay.questions), key=str) == [
        {"session": "next"},
        {"session": "run"},
    ]


def test_call_cannot_contradict_its_block(relay):
    client = relay.client()
    with session("run", **DANA):
        with pytest.raises(ValueError, match="'other' within the block of 'run'"):
            client.ask("ls", session="other")
        with pytest.raises(ValueError, match="has the agent 'lead', not 'helper'"):
            client.record({"model_call": {}}, agent="helper")
        with (
            pytest.raises(ValueError, match="has the subject 'dana', not 'bob'"),
            session("child", subject="bob"),
        ):
            pass
        with session("own", subject="bob", parent=""):
            client.ask("ls")
    assert brief(relay.questions) == [{"session": "own", "subject": "bob"}]


def test_integers_and_uuids_are_ids(relay):
    id = uuid.uuid4()
    with session(id, subject=7):
        relay.client().ask("ls")
    relay.client().ask("ls", session=1)
    assert brief(relay.questions) == [
        {"session": str(id), "subject": "7"},
        {"session": "1"},
    ]


@pytest.mark.parametrize(
    ("id", "options", "message"),
    [
        (None, {}, "not NoneType"),
        ("", {}, "id is empty"),
        ("run", {"purpose": ""}, "purpose is empty"),
        ("run", {"prompt": ["a message"]}, "prompt must be a string, not list"),
        ("run", {"credential": 7}, "its id or a mapping"),
        ("run", {"parent": "run"}, "its own parent"),
    ],
)
def test_bad_input_is_refused_at_once(id, options, message):
    with pytest.raises((TypeError, ValueError), match=message):
        session(id, **options)


def test_using_prompt_covers_calls_and_sessions(relay):
    client = relay.client()
    with using_prompt("outer"):
        client.ask("ls", session="named")
        client.ask("ls", session="given", prompt="own")
        with session("lead"):
            with using_prompt("next"):
                client.ask("ls")
            client.ask("ls")
            with session("child"):
                client.ask("ls")
    client.ask("ls", session="after")
    assert [(it["session"], it.get("prompt")) for it in relay.questions] == [
        ("named", "outer"),
        ("given", "own"),
        ("lead", "next"),
        ("lead", "outer"),
        ("child", None),
        ("after", None),
    ]
