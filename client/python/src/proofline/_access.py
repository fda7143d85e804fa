"""The access token of the call that is running."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ._answer import Answer

_running: ContextVar[Answer | None] = ContextVar("proofline_call", default=None)


class NoToken(Exception):
    """The call was allowed, but has no access token. `str()` says why."""


def access_token() -> str:
    """Return the access token of the guarded call that this code runs in.

    Send it to its target. Keep it out of the call's result, which the model reads.

    Raises NoToken.
    """
    answer = _running.get()
    if answer is None:
        raise NoToken("no guarded call is running in this thread or task")
    return token_of(answer)


def token_of(answer: Answer) -> str:
    """Return the token of a response, or raise NoToken."""
    if answer.token is None:
        why = answer.token_error or "no tool map in the log gives this call one"
        raise NoToken(f"the call has no access token: {why}")
    return answer.token


@contextmanager
def running(answer: Answer) -> Iterator[None]:
    """Make a call the current one. A generator must not yield within the block."""
    previous = _running.set(answer)
    try:
        yield
    finally:
        _running.reset(previous)
