"""The client of a relay, and the permit that it returns for an allowed call."""

from __future__ import annotations

import os
import threading
import time
import uuid
from collections import OrderedDict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import TracebackType
from typing import Any

from ._access import token_of
from ._answer import Answer
from ._authorization import Authorization, Request
from ._context import Context, Credential, Id, parse_members
from ._encoding import Encoders, Encoding
from ._json import encodable_result
from ._limits import DEPTH_MAX, InputError, encode_body, measure, to_json
from ._outbox import FLUSH_TIMEOUT_S, Message, everything, outbox, warn_lost
from ._results import failed
from ._session import resolve, with_default_prompt
from ._transport import Endpoint

ADDRESS = "http://127.0.0.1:7460"
# A client remembers the sessions of this many calls. A queued outcome of an older call
# delays the verdicts of every session.
CALLS_MAX = 10_000


class Relay:
    """A client of a relay. `address` is `http://HOST:PORT` or `unix:PATH`."""

    def __init__(self, address: str | None = None, token: str | None = None) -> None:
        self._endpoint = Endpoint(
            address or os.environ.get("PROOFLINE_RELAY", ADDRESS), token or _token()
        )
        self._lock = threading.RLock()
        self._lost = 0
        self._sessions_by_call: OrderedDict[str, frozenset[str]] = OrderedDict()

    def ask(  # noqa: PLR0913 - names of the API, all but the tool optional
        self,
        tool: str,
        arguments: Any = None,
        *,
        session: Id | None = None,
        agent: str | None = None,
        subject: Id | None = None,
        purpose: str | None = None,
        credential: Credential | None = None,
        parent_session: Id | None = None,
        server: str | None = None,
        call_id: str | None = None,
        prompt: str | None = None,
        wait_s: float = 0,
        timeout_s: float = 3,
        id: str | None = None,
        exclude: Collection[str] = (),
        encode: Encoders | None = None,
    ) -> Permit:
        """Request authorization for a tool call, and return a permit if it is allowed.

        The request is retried for `timeout_s`. If the call needs an approval, it waits
        up to `wait_s` for that, also through a restart of the relay.

        The session and its context default to those of the enclosing
        `proofline.session`. `call_id` is the agent's own id for the call, which hooks
        and telemetry also report.

        An approval binds the whole value of each argument. A call with one that cannot
        be encoded, such as a connection, never runs on an approval: name it in
        `exclude`, or give `encode` a function under its name.

        Raises NotAllowed: Denied, ApprovalNeeded, SignInNeeded or NoAnswer.
        """
        given = parse_members(
            subject=subject,
            agent=agent,
            purpose=purpose,
            credential=credential,
            parent=parent_session,
            prompt=prompt,
        )
        request = Request(
            tool,
            arguments,
            server,
            call_id,
            wait_s,
            timeout_s,
            id,
            Encoding.of(exclude, encode),
        )
        return self._authorize(with_default_prompt(resolve(session, given)), request)

    def record(  # noqa: PLR0913 - names of the API, all but the event optional
        self,
        event: Mapping[str, Any],
        *,
        session: Id | None = None,
        agent: str | None = None,
        subject: Id | None = None,
        purpose: str | None = None,
        credential: Credential | None = None,
        parent_session: Id | None = None,
        **named: Any,
    ) -> bool:
        """Record an event: one body of the contract, such as `{"model_call": {...}}`.

        The session and its context are as for `ask`. Never raises because of the relay.
        Returns whether the relay has the event now. If the relay is unreachable, the
        event is retried in the background, so do not record it again.
        """
        given = parse_members(
            subject=subject,
            agent=agent,
            purpose=purpose,
            credential=credential,
            parent=parent_session,
        )
        context = resolve(session, given)
        members = {name: value for name, value in named.items() if value is not None}
        return self._record_event(context, {**context.members(), **members, **event})

    def report(self, id: str, outcome: Mapping[str, Any]) -> bool:
        """Report the outcome of a call, also of a refused one that ran anyway.

        Returns whether the relay has it now. If the relay is unreachable, the outcome
        is retried in the background.
        """
        return outbox.submit(self._outcome(id, outcome))

    def flush(self, timeout_s: float = FLUSH_TIMEOUT_S) -> bool:
        """Retry the outcomes and events that are queued for this relay.

        Returns whether none is left. After the timeout, the rest stays queued.
        """
        return outbox.flush(lambda it: it.endpoint == self._endpoint, timeout_s)

    def lost(self) -> int:
        """Return how many of this client's outcomes and events the relay lacks.

        A queued one counts until a retry delivers it.
        """
        queued = outbox.count(
            lambda it: it.on_lost == self._count_lost and not it.is_speculative
        )
        return queued + self._lost

    def _authorize(self, context: Context, request: Request) -> Permit:
        authorization = Authorization(self._endpoint, context, request)
        id = authorization.id
        with self._lock:
            self._sessions_by_call[id] = context.related_sessions()
            if len(self._sessions_by_call) > CALLS_MAX:
                self._sessions_by_call.popitem(last=False)

        try:
            answer = authorization.run()
        except BaseException:
            # Cancelled or interrupted: the call will not run, whatever its verdict is.
            if authorization.may_be_allowed:
                cancelled = self._outcome(id, {"status": "cancelled"})
                outbox.enqueue(replace(cancelled, is_speculative=True))
            raise

        if authorization.changed:
            self.report(id, {"status": "cancelled"})
        if not answer.go:
            raise answer.refusal()
        return Permit(self, answer)

    def _record_event(self, context: Context, event: Mapping[str, Any]) -> bool:
        description = f"an event of the session {context.id!r}"
        openings = context.pending_openings(self._endpoint.address)
        events = [*openings.values(), {"id": str(uuid.uuid4()), **event}]

        parts = {f"`{name}`": value for name, value in event.items()}
        parts["the session's prompt"] = list(openings.values())
        try:
            body = encode_body({"events": events}, parts)
        except InputError as error:
            warn_lost(description, f"{error}. Change or omit that value")
            self._count_lost()
            return False

        return outbox.submit(
            Message(
                self._endpoint,
                "event",
                "/v1/events",
                body,
                description,
                context.related_sessions(),
                on_lost=self._count_lost,
                on_delivered=lambda: context.note_accepted(set(openings)),
            )
        )

    def _outcome(self, id: str, outcome: Mapping[str, Any]) -> Message:
        return Message(
            self._endpoint,
            "outcome",
            f"/v1/ask/{id}/outcome",
            _encode_outcome(outcome),
            f"the outcome of the call {id!r}",
            self._sessions_by_call.get(id, frozenset()),
            on_lost=self._count_lost,
        )

    def _count_lost(self) -> None:
        with self._lock:
            self._lost += 1


@dataclass
class Permit:
    """Permission to run a call once.

    Use it in a `with` block, or call `report`. Otherwise its outcome becomes UNKNOWN.
    """

    relay: Relay
    answer: Answer
    _began: float = field(default_factory=time.monotonic)
    _reported: bool = False

    def access_token(self) -> str:
        """Return the call's access token. Raises NoToken."""
        return token_of(self.answer)

    def report(
        self, status: str = "succeeded", result: Any = None, **outcome: Any
    ) -> bool:
        """Report the call's outcome, as `Relay.report` does. The first report counts.

        `status` is succeeded, failed, cancelled, timed_out or unknown.
        """
        if self._reported:
            return False
        self._reported = True

        duration_ms = round((time.monotonic() - self._began) * 1000)
        members = {"status": status, "duration_ms": duration_ms, **outcome}
        if result is not None and not _is_opaque(result):
            members["result"] = encodable_result(result)
        return self.relay.report(self.answer.id, members)

    def _cancel(self) -> None:
        """Report that the call will not run, without waiting for the relay."""
        if not self._reported:
            self._reported = True
            outbox.enqueue(self.relay._outcome(self.answer.id, {"status": "cancelled"}))

    def __enter__(self) -> Permit:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if error is None:
            self.report()
        else:
            self.report(**failed(error))


def _encode_outcome(outcome: Mapping[str, Any]) -> bytes:
    """The call has run, so no result may keep its status from being recorded.

    The relay itself truncates a result that is too large.
    """
    members = dict(outcome)
    try:
        if measure(members).depth > DEPTH_MAX:
            members["result"] = to_json(members.get("result")).decode()
        return to_json(members)
    except TypeError, ValueError, RecursionError:
        result = outcome.get("result")

    try:
        return to_json({**members, "result": encodable_result(result)})
    except (ValueError, RecursionError) as error:
        label = f"<{type(result).__name__} has no JSON form: {type(error).__name__}>"
        return to_json({**members, "result": label})


def _is_opaque(value: Any) -> bool:
    """Return whether a value's text would show only its memory address."""
    kind: Any = type(value)
    return kind.__repr__ is object.__repr__ and kind.__str__ is object.__str__


def _token() -> str | Path | None:
    token = os.environ.get("PROOFLINE_TOKEN")
    file = os.environ.get("PROOFLINE_TOKEN_FILE")
    if token or not file:
        return token

    # A file that cannot be read is an error at the start.
    path = Path(file).absolute()
    path.read_bytes()
    return path


_shared: Relay | None = None
_shared_lock = threading.Lock()


def shared() -> Relay:
    """Return the default client, which the environment configures."""
    global _shared  # noqa: PLW0603 - one per process, created on first use
    with _shared_lock:
        if _shared is None:
            _shared = Relay()
        return _shared


def ask(
    tool: str, arguments: Any = None, *, session: Id | None = None, **options: Any
) -> Permit:
    """Call `Relay.ask` on the default client."""
    return shared().ask(tool, arguments, session=session, **options)


def record(
    event: Mapping[str, Any], *, session: Id | None = None, **named: Any
) -> bool:
    """Call `Relay.record` on the default client."""
    return shared().record(event, session=session, **named)


def flush(timeout_s: float = FLUSH_TIMEOUT_S) -> bool:
    """Like `Relay.flush`, for every client in this process."""
    return outbox.flush(everything, timeout_s)


def lost() -> int:
    """Return how many outcomes and events of the default client the relay lacks."""
    return shared().lost()
