"""The relay's JSON API: one connection for each request, over loopback or a Unix
socket.
"""

from __future__ import annotations

import http.client
import json
import os
import socket
import threading
import time
import uuid
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import TracebackType
from typing import Any
from urllib.parse import urlsplit

from ._arguments import DEFAULTS_HEADER, Arguments
from ._context import Context, Credential, Id, parse_members
from ._encoding import EncodedArguments, Encoders, Encoding
from ._json import encodable_result
from ._session import resolve, with_default_prompt

ADDRESS = "http://127.0.0.1:7460"
OK = range(200, 300)
# The relay answers within the time that it is given; beyond that it hangs.
GRACE_S = 2.0
RETRIES = 3
# Relays before release 0.4 refuse these members of a request.
NEW_MEMBERS = ("arguments_digest", "arguments_incomplete")


class NotAllowed(Exception):
    """The call must not run. `str()` says why, in words for an agent."""

    def __init__(self, answer: Answer) -> None:
        super().__init__(answer.for_model())
        self.answer = answer

    @property
    def why(self) -> list[str]:
        """The rules that spoke against the call."""
        return self.answer.rules


class Denied(NotAllowed):
    """A rule forbids the call, or the session or the agent is contained."""


class ApprovalNeeded(NotAllowed):
    """This exact call needs an approval first; then retry."""


class SignInNeeded(NotAllowed):
    """The person has to sign in again first, at `answer.sign_in`; then ask again."""


class NoAnswer(NotAllowed):
    """There is no verdict: the relay or the ledger is away, or the question was wrong."""


REFUSALS: dict[str, type[NotAllowed]] = {
    "deny": Denied,
    "require_approval": ApprovalNeeded,
    "step_up": SignInNeeded,
}


@dataclass(frozen=True)
class Answer:
    """What the relay said to a question."""

    id: str
    go: bool
    verdict: str
    message: str
    rules: list[str] = field(default_factory=list)
    index: str | None = None
    sign_in: str | None = None
    explanation: str | None = None

    @classmethod
    def of(cls, id: str, said: Mapping[str, Any]) -> Answer:
        rules = [str(finding.get("rule")) for finding in said.get("why", [])]
        verdict = str(said.get("verdict", said.get("error", "")))
        # Only a plain true lets a call run.
        go = said.get("go") is True
        return cls(
            id,
            go,
            verdict,
            str(said.get("message", "")),
            rules,
            said.get("index"),
            said.get("sign_in"),
            said.get("explanation"),
        )

    def for_model(self) -> str:
        """Says why the call was stopped, and what to do instead."""
        if not self.explanation:
            return self.message
        return (
            self.explanation
            if self.verdict == "deny"
            else f"{self.explanation} {self.message}"
        )

    def refusal(self) -> NotAllowed:
        return REFUSALS.get(self.verdict, NoAnswer)(self)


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


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


class Relay:
    """A relay. `address` is `http://HOST:PORT` or `unix:PATH`."""

    def __init__(self, address: str | None = None, token: str | None = None) -> None:
        self._address = address or os.environ.get("PROOFLINE_RELAY", ADDRESS)
        self._token = token or _token()
        self._lost = 0
        self._lock = threading.Lock()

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
        """Ask whether a tool may be called.

        Returns only with a yes; `wait_s` waits for an approval that is needed.

        The session and its context are those of the enclosing `proofline.session`,
        unless they are given. `call_id` is the id that the agent gave the call: hooks
        and telemetry name the same one.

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

    def _authorize(self, context: Context, request: Request) -> Permit:
        id, timeout_s = request.id or str(uuid.uuid4()), request.timeout_s
        arguments = request.encoding.apply(request.arguments)
        question = {
            "id": id,
            **context.members(),
            "tool": request.tool,
            **arguments.members(),
            "server": request.server,
            "call_id": request.call_id,
            "prompt": context.prompt or None,
            "timeout_ms": max(1, round(timeout_s * 1000)),
        }
        body = {name: value for name, value in question.items() if value is not None}
        # A session without a parent needs no event first: the request has its prompt.
        if (
            context.outer is not None
            and (problem := self._record(context, [])) is not None
        ):
            message = f"the start of the session {context.id!r} was not recorded: {problem.get('message')}"
            raise NoAnswer(Answer(id, False, str(problem.get("error", "")), message))
        defaults = (
            request.arguments.defaults
            if isinstance(request.arguments, Arguments)
            else []
        )
        defaults = [name for name in defaults if name not in request.encoding.exclude]
        headers = {DEFAULTS_HEADER: json.dumps(defaults)} if defaults else {}
        answer = self._answer(id, "/v1/ask", body, timeout_s, headers)
        if answer.verdict == "invalid" and any(
            f"unknown field `{name}`" in answer.message for name in NEW_MEMBERS
        ):
            body = {
                name: value for name, value in body.items() if name not in NEW_MEMBERS
            }
            answer = self._answer(
                id,
                "/v1/ask",
                {**body, "arguments": arguments.for_older_relay()},
                timeout_s,
                headers,
            )

        if answer.go or answer.verdict in REFUSALS:
            context.note_accepted({context.prompt_key(self._address)})
        if answer.verdict == "require_approval":
            answer = self._await_approval(answer, request, arguments)
        if not answer.go:
            raise answer.refusal()
        return Permit(self, answer)

    def _await_approval(
        self, answer: Answer, request: Request, arguments: EncodedArguments
    ) -> Answer:
        if arguments.incomplete:
            message = (
                f"{', '.join(answer.rules) or 'the ledger'} requires an approval, which cannot cover this call: the "
                f"value of {_listed(arguments.incomplete)} cannot be encoded. Name it in the option `exclude`, or give "
                "the option `encode` a function for it"
            )
            return replace(answer, message=message)

        id, until = answer.id, time.monotonic() + request.wait_s
        while (
            answer.verdict == "require_approval"
            and (left := until - time.monotonic()) > 0
        ):
            wait = max(1, min(round(left), 60))
            answer = self._answer(
                id,
                f"/v1/ask/{id}?wait_s={wait}",
                None,
                wait + request.timeout_s + GRACE_S,
                {},
            )

        if answer.go and (
            changed := arguments.changed_in(request.encoding.apply(request.arguments))
        ):
            self.report(id, {"status": "cancelled"})
            message = f"the value of {_listed(changed)} changed while the call waited for its approval: ask again"
            return replace(
                answer, go=False, verdict="require_approval", message=message
            )
        return answer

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
        """Record what happened: one body of the contract's event, such as
        `{"model_call": {...}}`.

        The session and its context are as for `ask`. Never raises because of the relay.
        Returns whether it has the event; `lost()` counts those that it has not.
        """
        given = parse_members(
            subject=subject,
            agent=agent,
            purpose=purpose,
            credential=credential,
            parent=parent_session,
        )
        context = resolve(session, given)
        return self._record_event(
            context,
            {
                **context.members(),
                **{k: v for k, v in named.items() if v is not None},
                **event,
            },
        )

    def _record_event(self, context: Context, event: Mapping[str, Any]) -> bool:
        if self._record(context, [{"id": str(uuid.uuid4()), **event}]) is None:
            return True
        with self._lock:
            self._lost += 1
        return False

    def lost(self) -> int:
        """Events that the relay did not take."""
        return self._lost

    def report(self, id: str, outcome: Mapping[str, Any]) -> bool:
        """Say what came of a call, also of a refused one that ran anyway.

        Returns whether the relay has it.
        """
        status, _ = self._retry("POST", f"/v1/ask/{id}/outcome", outcome)
        return status in OK

    def _record(
        self, context: Context, events: list[dict[str, Any]]
    ) -> dict[str, Any] | None:
        """Send events after the session's pending opening events.

        Returns the relay's error, if there is one.
        """
        openings = context.pending_openings(self._address)
        if openings or events:
            status, said = self._retry(
                "POST", "/v1/events", {"events": [*openings.values(), *events]}
            )
            if status not in OK:
                return said
            context.note_accepted(set(openings))
        return None

    def _answer(
        self,
        id: str,
        path: str,
        body: Mapping[str, Any] | None,
        timeout_s: float,
        headers: Mapping[str, str],
    ) -> Answer:
        try:
            _, said = self._call(
                "GET" if body is None else "POST",
                path,
                body,
                timeout_s + GRACE_S,
                headers,
            )
        except (OSError, http.client.HTTPException, ValueError) as error:
            said = self._unreachable(error)
        return Answer.of(id, said)

    def _unreachable(self, error: Exception) -> dict[str, Any]:
        return {
            "error": "relay_away",
            "message": f"the relay at {self._address} does not answer: {error}",
        }

    def _retry(
        self, method: str, path: str, body: Mapping[str, Any]
    ) -> tuple[int, dict[str, Any]]:
        """Send the same again where that may help: an id is taken once."""
        for attempt in range(RETRIES):
            if attempt:
                time.sleep(0.1 * 2**attempt)
            try:
                status, said = self._call(method, path, body, 3 + GRACE_S, {})
            except (OSError, http.client.HTTPException, ValueError) as error:
                status, said = 0, self._unreachable(error)
                continue
            if status in OK or not said.get("retry"):
                break
        return status, said

    def _call(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any] | None,
        timeout_s: float,
        extra: Mapping[str, str],
    ) -> tuple[int, dict[str, Any]]:
        connection = self._connection(timeout_s)
        headers = {"Content-Type": "application/json", **extra}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        try:
            connection.request(
                method,
                path,
                None if body is None else json.dumps(body).encode(),
                headers,
            )
            response = connection.getresponse()
            said = json.loads(response.read() or b"{}")
        finally:
            connection.close()
        if not isinstance(said, dict):
            raise ValueError("no answer of a relay")
        return response.status, said

    def _connection(self, timeout_s: float) -> http.client.HTTPConnection:
        if self._address.startswith("unix:"):
            return _UnixConnection(self._address[len("unix:") :], timeout_s)
        parts = urlsplit(self._address)
        kinds: dict[
            str, type[http.client.HTTPConnection] | type[http.client.HTTPSConnection]
        ] = {
            "http": http.client.HTTPConnection,
            "https": http.client.HTTPSConnection,
        }
        if parts.scheme not in kinds or not parts.hostname:
            raise ValueError(
                f"{self._address!r} is neither http://HOST:PORT nor unix:PATH"
            )
        return kinds[parts.scheme](parts.hostname, parts.port, timeout=timeout_s)


@dataclass
class Permit:
    """A call that may run, once.

    Use it with `with`, or call `report`; without an outcome it becomes UNKNOWN.
    """

    relay: Relay
    answer: Answer
    _began: float = field(default_factory=time.monotonic)
    _reported: bool = False

    def report(
        self, status: str = "succeeded", result: Any = None, **outcome: Any
    ) -> bool:
        """Say what came of the call: succeeded, failed, cancelled, timed_out or
        unknown. The first report counts.
        """
        if self._reported:
            return False
        self._reported = True
        said = {
            "status": status,
            "duration_ms": round((time.monotonic() - self._began) * 1000),
            **outcome,
        }
        if result is not None and not _is_opaque(result):
            said["result"] = encodable_result(result)
        return self.relay.report(self.answer.id, said)

    def __enter__(self) -> Permit:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if kind is None:
            self.report()
        else:
            self.report("failed", error_type=kind.__name__)


def _listed(names: list[str]) -> str:
    return " and ".join(f"`{name}`" for name in names)


def _is_opaque(value: Any) -> bool:
    """Whether all that could be said of a value is its address in memory."""
    kind: Any = type(value)
    return kind.__repr__ is object.__repr__ and kind.__str__ is object.__str__


def _token() -> str | None:
    file = os.environ.get("PROOFLINE_TOKEN_FILE")
    return os.environ.get("PROOFLINE_TOKEN") or (
        Path(file).read_text().strip() if file else None
    )


_shared: Relay | None = None
_shared_lock = threading.Lock()


def shared() -> Relay:
    """The relay that the environment names."""
    global _shared  # noqa: PLW0603 - one for the process, made when it is needed
    with _shared_lock:
        if _shared is None:
            _shared = Relay()
        return _shared


def ask(
    tool: str, arguments: Any = None, *, session: Id | None = None, **options: Any
) -> Permit:
    """As `Relay.ask`, at the relay that the environment names."""
    return shared().ask(tool, arguments, session=session, **options)


def record(
    event: Mapping[str, Any], *, session: Id | None = None, **named: Any
) -> bool:
    """As `Relay.record`, at the relay that the environment names."""
    return shared().record(event, session=session, **named)


def lost() -> int:
    """Events that the relay did not take."""
    return shared().lost()
