"""Streams that outlive their block, and calls that have lost theirs."""

import asyncio
import contextlib
import contextvars
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from proofline import Guard, carry, session
from proofline.testing import Relay


@pytest.fixture
def relay():
    with Relay() as relay:
        yield relay


@pytest.fixture
def search(relay):
    """Make a call as an adapter does, which knows only its framework's id."""

    def search(id, **options):
        guard = Guard(relay=relay.client(), **options)
        guard.call("search", {}, list, conversation=id)

    return search


@pytest.fixture
def id():
    return str(uuid.uuid4())


def persons(relay):
    return [(it["session"], it.get("subject")) for it in relay.questions]


def read_as_a_server(stream):
    """Take each item in a new context."""
    while contextvars.copy_context().run(next, stream, None):
        pass


def enter(block, context):
    context.run(block.__enter__)


@contextlib.contextmanager
def open_elsewhere(id, **members):
    block, context = session(id, **members), contextvars.Context()
    enter(block, context)
    try:
        yield
    finally:
        context.run(block.__exit__)


def test_carried_streams_keep_their_sessions_between_items(relay, search):
    def answer():
        search("unused")
        yield 1
        with session("helper", parent=""):
            yield 2
            search("unused")
        search("unused")

    with session("of-ada", subject="ada"):
        one = carry(answer())
    with session("of-bob", subject="bob"):
        other = carry(answer())

    assert (next(one), next(other), next(other)) == (1, 1, 2)
    search("own", subject="cy")
    read_as_a_server(one)

    assert persons(relay) == [
        ("of-ada", "ada"),
        ("of-bob", "bob"),
        ("own", "cy"),
        ("helper", None),
        ("of-ada", "ada"),
    ]
    other.close()


def test_task_of_a_carried_stream_may_outlive_its_step(relay, search):
    async def answer():
        is_read = asyncio.Event()

        async def later():
            await is_read.wait()
            search("unused")

        task = asyncio.create_task(later())
        yield 1
        is_read.set()
        await task

    async def serve():
        with session("of-ada", subject="ada"):
            stream = carry(answer())
        return [item async for item in stream]

    assert asyncio.run(serve()) == [1]
    assert persons(relay) == [("of-ada", "ada")]


def test_call_after_its_unused_block_is_refused(relay, search, id):
    with session(id, subject="ada"):
        pass

    with pytest.raises(ValueError, match="ended before this call"):
        search(id)
    assert not relay.questions


def test_call_that_may_have_lost_a_block_warns(search, id, caplog):
    with session(id, subject="ada"):
        pass

    search("other", subject="bob")
    search(None, session="named")
    assert not caplog.records

    search("other")
    search(None, session=id)
    assert ["default person" in it.message for it in caplog.records] == [True, True]


def test_block_within_a_servers_generator_is_found_by_its_id(relay, search, id):
    def answer(conversation):
        with session(id, subject="ada"):
            yield 1
            search(conversation)

    read_as_a_server(answer(id))
    with pytest.raises(ValueError, match="no session"):
        read_as_a_server(answer("other"))

    assert persons(relay) == [(id, "ada")]


def test_open_block_stops_only_runs_that_may_have_left_it(relay, search, id):
    with open_elsewhere(id, subject="ada"), ThreadPoolExecutor(1) as pool:
        search("request")
        pool.submit(search, "of-bob", subject="bob").result()
        for options in ({}, {"subject": "ada"}):
            with pytest.raises(ValueError, match="no session"):
                pool.submit(search, "job", **options).result()

    assert persons(relay) == [("request", None), ("of-bob", "bob")]


def test_carry_refuses_what_it_cannot_carry():
    with session("run"), pytest.raises(TypeError, match="not list"):
        carry(["a", "list"])
