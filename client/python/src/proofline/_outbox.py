"""The retry queue for outcomes and events that a relay has not accepted yet.

A message ends up either delivered or counted as lost. The relay treats a repeated
message as one, so any thread may send a queued message without claiming it first.

There is one queue for the process, because several clients may serve one session.
"""

from __future__ import annotations

import atexit
import contextlib
import logging
import math
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from ._transport import Endpoint, Response, backoff

MESSAGES_MAX = 10_000
BYTES_MAX = 64 << 20
# By default, a relay records the outcome UNKNOWN after this time.
RETRY_FOR_S = 900.0
ATTEMPT_TIMEOUT_S = 5.0
# A retry also gets the time that its body takes over a link as slow as this.
SLOW_LINK_BYTES_PER_S = 32_000
FLUSH_TIMEOUT_S = 5.0

_log = logging.getLogger("proofline")


@dataclass(frozen=True)
class Message:
    """An outcome or an event. Two are equal if they make the same request."""

    endpoint: Endpoint
    kind: Literal["outcome", "event"]
    path: str
    body: bytes
    description: str = field(compare=False)
    # Its session and that session's ancestors. Empty if they are unknown.
    sessions: frozenset[str] = field(compare=False)
    on_lost: Callable[[], None] = field(compare=False)
    on_delivered: Callable[[], None] = field(compare=False, default=lambda: None)
    # It cancels a request that may never have arrived, so a refusal loses nothing.
    is_speculative: bool = field(compare=False, default=False)

    def concerns(self, endpoint: Endpoint, sessions: frozenset[str]) -> bool:
        """Return whether it may belong to the same tree of sessions."""
        return self.endpoint == endpoint and (
            not self.sessions or not self.sessions.isdisjoint(sessions)
        )


Filter = Callable[[Message], bool]


class Outbox:
    """A bounded queue, with a daemon thread that retries while it is not empty."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forget all messages. After a fork, they are the parent's to deliver."""
        self._lock = threading.RLock()
        # When each message expires, oldest first.
        self._queue: dict[Message, float] = {}
        self._bytes = 0
        self._has_worker = False
        self._is_overflowing = False

    def submit(self, message: Message) -> bool:
        """Try to deliver a message once, and queue it if a retry may succeed.

        Returns whether the relay has it.
        """

        def must_precede(other: Message) -> bool:
            return (
                message.kind == "event"
                and other != message
                and other.concerns(message.endpoint, message.sessions)
            )

        try:
            deadline = time.monotonic() + ATTEMPT_TIMEOUT_S
            response = self.drain(must_precede, deadline) or _send(
                message, ATTEMPT_TIMEOUT_S
            )
        except BaseException:
            # Interrupted, as by Ctrl-C. The flush at exit delivers it.
            self.enqueue(message)
            raise

        if response.is_retryable:
            self.enqueue(message)
        else:
            self._remove(message)
            _settle(message, response)
        return response.is_ok

    def enqueue(self, message: Message) -> None:
        """Queue a message without waiting for the relay."""
        with self._lock:
            if message in self._queue:
                return
            if not self._queue:
                self._is_overflowing = False

            self._queue[message] = time.monotonic() + RETRY_FOR_S
            self._bytes += len(message.body)
            dropped = self._trim(message)

            # One warning for each overflow: a long outage would flood the log.
            should_warn = bool(dropped) and not self._is_overflowing
            self._is_overflowing |= bool(dropped)
            self._start_worker()

        for lost in dropped:
            lost.on_lost()
        if should_warn:
            warn_lost(
                dropped[0].description,
                f"the retry queue is full ({MESSAGES_MAX:,} messages or {BYTES_MAX:,} "
                "bytes). Check that the relay is running. lost() counts further losses",
            )

    def drain(self, wanted: Filter, deadline: float) -> Response | None:
        """Try the wanted messages once, in order.

        Returns the last error, or `None` if none of them is left.
        """
        problem = None
        # An event never overtakes an earlier message. An outcome may: a relay whose own
        # queue is full refuses events, but still accepts outcomes.
        stalled: set[tuple[Endpoint, str]] = set()

        for message in self._select(wanted):
            lane = (message.endpoint, message.kind)
            if lane in stalled or message not in self._queue:
                continue
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                return problem or Response.failure(
                    "backlog", "the retry queue is still being sent", retry=True
                )

            timeout_s = ATTEMPT_TIMEOUT_S + len(message.body) / SLOW_LINK_BYTES_PER_S
            response = _send(message, min(left_s, timeout_s))
            if response.is_retryable:
                problem = response
                stalled.update({lane, (message.endpoint, "event")})
            elif self._remove(message):
                _settle(message, response)
        return problem

    def flush(self, wanted: Filter, timeout_s: float) -> bool:
        """Retry the wanted messages until the timeout. Returns whether none is left."""
        deadline, delays = time.monotonic() + timeout_s, backoff()
        while self.drain(wanted, deadline):
            left_s = deadline - time.monotonic()
            if left_s <= 0:
                break
            time.sleep(min(next(delays), left_s))
        return not self._select(wanted)

    def count(self, wanted: Filter) -> int:
        """Return how many of the wanted messages wait for a retry."""
        return len(self._select(wanted))

    def close(self) -> None:
        """Flush for a bounded time, and give up on the rest."""
        try:
            self.flush(everything, FLUSH_TIMEOUT_S)
        finally:
            self._give_up(
                everything,
                "the process is exiting, and the relay accepted no retry within "
                f"{FLUSH_TIMEOUT_S:g} s. Call flush() with a longer timeout first",
            )

    def _trim(self, newest: Message) -> list[Message]:
        """Remove messages until the queue is within its bounds, and return them.

        An outcome displaces events, because later verdicts depend on it.
        """
        dropped = []
        while len(self._queue) > MESSAGES_MAX or self._bytes > BYTES_MAX:
            victim = newest
            if newest.kind == "outcome" and len(newest.body) <= BYTES_MAX:
                events = (it for it in reversed(self._queue) if it.kind == "event")
                victim = next(events, newest)
            self._remove(victim)
            dropped.append(victim)
        return dropped

    def _start_worker(self) -> None:
        if self._has_worker:
            return
        # No thread can start during shutdown. The flush at exit does not need one.
        with contextlib.suppress(RuntimeError):
            threading.Thread(
                target=self._retry, name="proofline-outbox", daemon=True
            ).start()
            self._has_worker = True

    def _retry(self) -> None:
        for delay_s in backoff():
            time.sleep(delay_s)
            if problem := self.drain(everything, math.inf):
                self._give_up(
                    lambda message: self._queue[message] <= time.monotonic(),
                    f"retries failed for {RETRY_FOR_S:g} s: {problem.message}",
                )

            with self._lock:
                if not self._queue:
                    self._has_worker = False
                    return

    def _give_up(self, wanted: Filter, reason: str) -> None:
        lost = [message for message in self._select(wanted) if self._remove(message)]
        if not lost:
            return

        more = f" and {len(lost) - 1:,} more" if len(lost) > 1 else ""
        warn_lost(lost[0].description + more, reason)
        for message in lost:
            message.on_lost()

    def _select(self, wanted: Filter) -> list[Message]:
        with self._lock:
            return [message for message in list(self._queue) if wanted(message)]

    def _remove(self, message: Message) -> bool:
        """Return whether it was queued, so that only one thread settles it."""
        with self._lock:
            if self._queue.pop(message, None) is None:
                return False
            self._bytes -= len(message.body)
            return True


def everything(_: Message) -> bool:
    return True


def warn_lost(description: str, reason: str) -> None:
    _log.warning("Proofline lost %s: %s", description, reason)


def _send(message: Message, timeout_s: float) -> Response:
    return message.endpoint.send(message.path, message.body, timeout_s)


def _settle(message: Message, response: Response) -> None:
    if response.is_ok:
        message.on_delivered()
    elif not message.is_speculative:
        warn_lost(message.description, response.message)
        message.on_lost()


outbox = Outbox()
atexit.register(outbox.close)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=outbox.reset)
