"""One authorization request, from its first attempt to its verdict.

Every attempt has the same id, so the relay decides the call once. No attempt overtakes
a queued outcome or event of its session, because the verdict may depend on it.

A wait for an approval polls, and does not use the relay's long poll. The relay finishes
a long poll even after its client has disconnected, which would use up the approval of a
call that has been cancelled.
"""

from __future__ import annotations

import json
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import CancelledError
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import Any

from ._answer import REFUSALS, Answer, NoAnswer
from ._arguments import DEFAULTS_HEADER, Arguments
from ._context import Context
from ._encoding import WHOLE, EncodedArguments, Encoding
from ._limits import InputError, encode_body
from ._outbox import ATTEMPT_TIMEOUT_S, outbox
from ._transport import GRACE_S, Endpoint, Response, backoff

# How long the relay may take for the verdict on a call that has just been approved.
POLL_TIMEOUT_S = 10

# In a thread that requests a verdict for a task: set when that task is cancelled.
cancellation: ContextVar[threading.Event | None] = ContextVar(
    "proofline_cancellation", default=None
)


@dataclass(frozen=True)
class Request:
    """An authorization request, without its session's context."""

    tool: str
    arguments: Any
    server: str | None
    call_id: str | None
    wait_s: float
    timeout_s: float
    id: str | None = None
    encoding: Encoding = field(default_factory=Encoding)
    alias: str | None = None


class Authorization:
    """Gets the verdict for one call."""

    def __init__(self, endpoint: Endpoint, context: Context, request: Request) -> None:
        self.id = request.id or str(uuid.uuid4())
        # True from the start of an attempt until a response shows that the call was
        # stopped.
        self.may_be_allowed = False
        # The arguments that changed while the call waited for its approval.
        self.changed: list[str] = []

        self._endpoint = endpoint
        self._context = context
        self._request = request
        self._cancelled = cancellation.get() or threading.Event()

    def run(self) -> Answer:
        """Return the last response. Raises NoAnswer for input that cannot be sent."""
        try:
            return self._run()
        except InputError as error:
            advice = "Pass a smaller value"
            if str(error).startswith("the argument"):
                advice += ", or name the argument in the option `exclude` or `encode`"
            answer = Answer(self.id, False, error.code, f"{error}. {advice}")
            raise NoAnswer(answer) from None

    def _run(self) -> Answer:
        request = self._request
        arguments = request.encoding.apply(request.arguments)
        body = self._body(arguments.members())

        deadline = time.monotonic() + request.timeout_s
        response = self._retry(lambda: self._post(body), deadline)

        answer = Answer.of(self.id, response.body)
        if answer.go or answer.verdict in REFUSALS:
            prompt_key = self._context.prompt_key(self._endpoint.address)
            self._context.note_accepted({prompt_key})
        if answer.verdict != "require_approval":
            return answer
        if arguments.incomplete:
            return _unapprovable(answer, arguments)

        answer = self._await_approval(answer, body)
        if answer.go:
            now = request.encoding.apply(request.arguments)
            self.changed = arguments.changed_in(now)
        return _outdated(answer, self.changed) if self.changed else answer

    def _await_approval(self, answer: Answer, body: bytes) -> Answer:
        deadline, delays = time.monotonic() + self._request.wait_s, backoff()
        while answer.verdict == "require_approval" and time.monotonic() < deadline:
            self._pause(next(delays), deadline)
            response = self._retry(lambda: self._poll(body), deadline)
            answer = Answer.of(self.id, response.body)
        return answer

    def _retry(self, attempt: Callable[[], Response], deadline: float) -> Response:
        """Repeat an attempt until its response is final, or the deadline has passed."""
        delays = backoff()
        while True:
            response = (
                send_backlog(self._endpoint, self._context, self._request.timeout_s)
                or attempt()
            )
            if not response.is_retryable or time.monotonic() >= deadline:
                return response
            self._pause(next(delays), deadline)

    def _pause(self, delay_s: float, deadline: float) -> None:
        if self._cancelled.wait(max(0, min(delay_s, deadline - time.monotonic()))):
            raise CancelledError

    def _poll(self, body: bytes) -> Response:
        response = self._send(f"/v1/ask/{self.id}?wait_s=0", None, POLL_TIMEOUT_S)
        # The relay has lost its state, or another one has replaced it.
        return self._post(body) if response.error == "unknown_id" else response

    def _post(self, body: bytes) -> Response:
        # A retry gets the whole timeout too. With only the remainder, the relay could
        # take a healthy ledger for unreachable, and let a fail-open tool run.
        return self._send("/v1/ask", body, self._request.timeout_s)

    def _send(self, path: str, body: bytes | None, timeout_s: float) -> Response:
        if self._cancelled.is_set():
            raise CancelledError

        self.may_be_allowed = True
        response = self._endpoint.send(path, body, timeout_s + GRACE_S, self._headers())
        if response.body.get("verdict") in REFUSALS:
            self.may_be_allowed = False
        return response

    def _body(self, argument_members: dict[str, Any]) -> bytes:
        request = self._request
        members = {
            "id": self.id,
            **self._context.members(),
            "tool": request.tool,
            "tool_alias": None if request.alias == request.tool else request.alias,
            **argument_members,
            "server": request.server,
            "call_id": request.call_id,
            "prompt": self._context.prompt or None,
            "timeout_ms": max(1, round(request.timeout_s * 1000)),
        }
        body = {name: value for name, value in members.items() if value is not None}

        arguments = body.get("arguments")
        named = arguments if isinstance(arguments, dict) else {WHOLE: arguments}
        parts = {f"the argument `{name}`": value for name, value in named.items()}
        parts.update({f"`{name}`": body[name] for name in body if name != "arguments"})
        return encode_body(body, parts)

    def _headers(self) -> dict[str, str]:
        arguments, excluded = self._request.arguments, self._request.encoding.exclude
        defaults = arguments.defaults if isinstance(arguments, Arguments) else []
        sent = [name for name in defaults if name not in excluded]
        return {DEFAULTS_HEADER: json.dumps(sent)} if sent else {}


def send_backlog(
    endpoint: Endpoint, context: Context, timeout_s: float
) -> Response | None:
    """Send what must precede a verdict. Returns the error if that fails."""
    sessions = context.related_sessions()
    problem = outbox.drain(
        lambda message: message.concerns(endpoint, sessions),
        time.monotonic() + timeout_s + GRACE_S,
    )
    if problem:
        return problem.explained(
            f"an earlier outcome or event of the session {context.id!r} is not "
            "delivered yet"
        )

    # A session without a parent needs no opening event: the request has its prompt.
    openings = context.outer and context.pending_openings(endpoint.address)
    if not openings:
        return None

    events = list(openings.values())
    body = encode_body({"events": events}, {"the session's prompt": events})
    response = endpoint.send("/v1/events", body, ATTEMPT_TIMEOUT_S)
    if not response.is_ok:
        return response.explained(
            f"the start of the session {context.id!r} was not recorded"
        )
    context.note_accepted(set(openings))
    return None


def _unapprovable(answer: Answer, arguments: EncodedArguments) -> Answer:
    message = (
        f"{', '.join(answer.rules) or 'the ledger'} requires an approval, which cannot "
        f"cover this call: the value of {_listed(arguments.incomplete)} cannot be "
        "encoded. Name it in the option `exclude`, or give the option `encode` a "
        "function for it"
    )
    return replace(answer, message=message, grant=None)


def _outdated(answer: Answer, changed: list[str]) -> Answer:
    message = (
        f"the value of {_listed(changed)} changed while the call waited for its "
        "approval. Retry the call to request a new approval"
    )
    return replace(
        answer, go=False, verdict="require_approval", message=message, token=None
    )


def _listed(names: list[str]) -> str:
    return " and ".join(f"`{name}`" for name in names)
