"""A framework's tool call, and which one is running in this thread or task.

An agent that starts within a running call is a sub-agent of the agent that made it.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from ._access import running
from ._context import Context, Id
from ._json import encodable
from ._relay import Permit

current_call: ContextVar[AllowedCall | None] = ContextVar(
    "proofline_allowed_call", default=None
)
# One item for each call that is running in any thread or task.
active: set[object] = set()


@dataclass(frozen=True)
class Call:
    """A tool call in a framework.

    `native` is the framework's own object, which the application's callbacks receive.
    `adapter` tells the calls of different frameworks apart.
    """

    tool: str
    arguments: Any
    native: Any
    conversation: Id | None = None
    agent: str | None = None
    call_id: str | None = None
    server: str | None = None
    adapter: str | None = None
    # The name that the model saw, if `tool` is a server's own name for it.
    alias: str | None = None
    # Whether an unnamed agent within this call stays in the call's session.
    shares_session: bool = False
    # Whether the run can pause within this call, and resume without repeating another.
    can_pause: bool = False


@dataclass(frozen=True)
class Placement:
    """Where a call is recorded.

    `member` is the nearest named agent, or empty. `block` is the context of the block
    around the call.
    """

    conversation: Context
    session: Context
    member: str
    block: Context | None


@dataclass(frozen=True)
class AllowedCall:
    """A call with its permit, and with the guard that its sub-agents inherit."""

    call: Call
    permit: Permit
    placement: Placement
    guard: Any
    _unclaimed: threading.Lock = field(default_factory=threading.Lock)

    @property
    def has_ended(self) -> bool:
        return self.permit._reported

    @contextmanager
    def running(self) -> Iterator[None]:
        """Make this the current call. A generator must not yield within the block."""
        token = current_call.set(self)
        active.add(marker := object())
        try:
            with running(self.permit.answer):
                yield
        finally:
            active.discard(marker)
            current_call.reset(token)

    def claim(self, tool: str, arguments: Any) -> bool:
        """Return whether a second guard around the same tool has met this very call.

        It must not ask again, because an approval lets only one request pass. This is
        true once at most.
        """
        if tool != self.call.tool or self.has_ended:
            return False
        try:
            is_same = encodable(arguments) == encodable(self.call.arguments)
        except TypeError, ValueError, RecursionError:
            return False
        return bool(is_same) and self._unclaimed.acquire(blocking=False)

    def _cancel(self) -> None:
        self.permit._cancel()


def enclosing_call() -> AllowedCall | None:
    """Return the call within whose tool this code runs, unless that has ended."""
    caller = current_call.get()
    return None if caller is None or caller.has_ended else caller
