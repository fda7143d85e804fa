"""A guarded function gets the access token of its own call, and nothing else does."""

import asyncio

import pytest

from proofline import NoToken, access_token, guarded
from proofline.testing import Relay


@pytest.fixture
def relay():
    with Relay() as double:
        double.tokens.update(read="token-of-read", write="token-of-write")
        yield double


def guard(relay, tool):
    return guarded(session="s", tool=tool, relay=relay.client())


def test_every_kind_of_function_gets_its_token(relay):
    @guard(relay, "read")
    def plain():
        return access_token()

    @guard(relay, "read")
    async def coroutine():
        await asyncio.sleep(0)
        return access_token()

    @guard(relay, "read")
    def generator():
        yield access_token()
        yield access_token()

    @guard(relay, "read")
    async def stream():
        yield access_token()
        yield access_token()

    async def consume():
        return [await coroutine(), *[item async for item in stream()]]

    seen = [plain(), *generator(), *asyncio.run(consume())]
    assert seen == ["token-of-read"] * 6


def test_token_stays_within_its_call(relay):
    @guard(relay, "other")
    def without_token():
        with pytest.raises(NoToken, match="no tool map"):
            access_token()

    @guard(relay, "write")
    def inner():
        return access_token()

    @guard(relay, "read")
    def outer():
        without_token()
        yield inner()
        yield access_token()

    items = outer()
    assert next(items) == "token-of-write"
    with pytest.raises(NoToken, match="no guarded call"):
        access_token()
    assert list(items) == ["token-of-read"]


def test_concurrent_calls_have_their_own_tokens(relay):
    async def slow():
        await asyncio.sleep(0.01)
        return access_token()

    async def both():
        return await asyncio.gather(
            guard(relay, "read")(slow)(), guard(relay, "write")(slow)()
        )

    assert asyncio.run(both()) == ["token-of-read", "token-of-write"]


def test_permit_has_the_token_and_does_not_print_it(relay):
    with relay.client().ask("read", session="s") as permit:
        assert permit.access_token() == "token-of-read"
        assert "token-of-read" not in repr(permit)
