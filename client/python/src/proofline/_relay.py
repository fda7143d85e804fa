"""The relay's JSON API: one connection for each request, over loopback or a Unix socket."""

from __future__ import annotations

import http.client
import json
import os
import socket
import threading
import time
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any
from urllib.parse import urlsplit

from ._json import encodable
from ._prompt import checked, current_prompt

ADDRESS = "http://127.0.0.1:7460"
OK = range(200, 300)
# The relay answers within the time that it is given; beyond that it hangs.
GRACE_S = 2.0
RETRIES = 3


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
        return self.explanation if self.verdict == "deny" else f"{self.explanation} {self.message}"

    def refusal(self) -> NotAllowed:
        kinds: dict[str, type[NotAllowed]] = {
            "deny": Denied,
            "require_approval": ApprovalNeeded,
            "step_up": SignInNeeded,
        }
        return kinds.get(self.verdict, NoAnswer)(self)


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

    def ask(  # noqa: PLR0913 - names of the API, all but three optional
        self,
        tool: str,
        arguments: Any = None,
        *,
        session: str,
        agent: str | None = None,
        subject: str | None = None,
        server: str | None = None,
        call_id: str | None = None,
        prompt: str | None = None,
        wait_s: float = 0,
        timeout_s: float = 3,
        id: str | None = None,
    ) -> Permit:
        """Ask whether a tool may be called. Returns only with a yes; `wait_s` waits for an approval that is needed.

        `call_id` is the id that the agent gave the call: hooks and telemetry name the same one. `prompt` is what the
        agent was asked, by default that of `using_prompt`; a relay of release 0.2 refuses a call that has one.

        Raises NotAllowed: Denied, ApprovalNeeded, SignInNeeded or NoAnswer.
        """
        id = id or str(uuid.uuid4())
        question = {
            "id": id,
            "session": session,
            "tool": tool,
            "arguments": encodable(arguments),
            "agent": agent,
            "subject": subject,
            "server": server,
            "call_id": call_id,
            "prompt": (current_prompt() if prompt is None else checked(prompt)) or None,
            "timeout_ms": max(1, round(timeout_s * 1000)),
        }
        body = {name: value for name, value in question.items() if value is not None}
        answer = self._answer(id, "POST", "/v1/ask", body, timeout_s)
        until = time.monotonic() + wait_s
        while answer.verdict == "require_approval" and (left := until - time.monotonic()) > 0:
            wait = max(1, min(round(left), 60))
            answer = self._answer(id, "GET", f"/v1/ask/{id}?wait_s={wait}", None, wait + timeout_s + GRACE_S)
        if not answer.go:
            raise answer.refusal()
        return Permit(self, answer)

    def record(self, event: Mapping[str, Any], *, session: str, **named: Any) -> bool:
        """Record what happened: one body of the contract's event, such as `{"model_call": {...}}`.

        Never raises because of the relay. Returns whether it has the event; `lost()` counts those that it has not.
        """
        one = {
            "id": str(uuid.uuid4()),
            "session": session,
            **{k: v for k, v in named.items() if v is not None},
            **event,
        }
        status, _ = self._retry("POST", "/v1/events", {"events": [one]})
        if status not in OK:
            with self._lock:
                self._lost += 1
        return status in OK

    def lost(self) -> int:
        """Events that the relay did not take."""
        return self._lost

    def report(self, id: str, outcome: Mapping[str, Any]) -> bool:
        """Say what came of a call. Returns whether the relay has it."""
        status, _ = self._retry("POST", f"/v1/ask/{id}/outcome", outcome)
        return status in OK

    def _answer(self, id: str, method: str, path: str, body: Mapping[str, Any] | None, timeout_s: float) -> Answer:
        try:
            _, said = self._call(method, path, body, timeout_s + GRACE_S)
        except (OSError, http.client.HTTPException, ValueError) as error:
            said = {"error": "relay_away", "message": f"the relay at {self._address} does not answer: {error}"}
        return Answer.of(id, said)

    def _retry(self, method: str, path: str, body: Mapping[str, Any]) -> tuple[int, dict[str, Any]]:
        """Send the same again where that may help: an id is taken once."""
        for attempt in range(RETRIES):
            if attempt:
                time.sleep(0.1 * 2**attempt)
            try:
                status, said = self._call(method, path, body, 3 + GRACE_S)
            except (OSError, http.client.HTTPException, ValueError):
                continue
            if status in OK or not said.get("retry"):
                return status, said
        return 0, {}

    def _call(
        self, method: str, path: str, body: Mapping[str, Any] | None, timeout_s: float
    ) -> tuple[int, dict[str, Any]]:
        connection = self._connection(timeout_s)
        headers = {"Content-Type": "application/json"}
        if self._token:
            headers["Authorization"] = f"Bearer {self._token}"
        try:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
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
        kinds: dict[str, type[http.client.HTTPConnection] | type[http.client.HTTPSConnection]] = {
            "http": http.client.HTTPConnection,
            "https": http.client.HTTPSConnection,
        }
        if parts.scheme not in kinds or not parts.hostname:
            raise ValueError(f"{self._address!r} is neither http://HOST:PORT nor unix:PATH")
        return kinds[parts.scheme](parts.hostname, parts.port, timeout=timeout_s)


@dataclass
class Permit:
    """A call that may run, once. Use it with `with`, or call `report`; without an outcome it becomes UNKNOWN."""

    relay: Relay
    answer: Answer
    _began: float = field(default_factory=time.monotonic)
    _reported: bool = False

    def report(self, status: str = "succeeded", result: Any = None, **outcome: Any) -> bool:
        """Say what came of the call: succeeded, failed, cancelled, timed_out or unknown. The first report counts."""
        if self._reported:
            return False
        self._reported = True
        said = {"status": status, "duration_ms": round((time.monotonic() - self._began) * 1000), **outcome}
        if result is not None and not _is_opaque(result):
            said["result"] = _result(result)
        return self.relay.report(self.answer.id, said)

    def __enter__(self) -> Permit:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is None:
            self.report()
        else:
            self.report("failed", error_type=kind.__name__)


def _is_opaque(value: Any) -> bool:
    """Whether all that could be said of a value is its address in memory."""
    kind: Any = type(value)
    return kind.__repr__ is object.__repr__ and kind.__str__ is object.__str__


def _result(value: Any) -> Any:
    """The tool has run, so its outcome is reported whatever its result does when it is read."""
    try:
        return encodable(value)
    except Exception as error:
        return f"<{type(value).__name__} has no JSON form: {type(error).__name__}>"


def _token() -> str | None:
    file = os.environ.get("PROOFLINE_TOKEN_FILE")
    return os.environ.get("PROOFLINE_TOKEN") or (Path(file).read_text().strip() if file else None)


_shared: Relay | None = None
_shared_lock = threading.Lock()


def shared() -> Relay:
    """The relay that the environment names."""
    global _shared  # noqa: PLW0603 - one for the process, made when it is needed
    with _shared_lock:
        if _shared is None:
            _shared = Relay()
        return _shared


def ask(tool: str, arguments: Any = None, *, session: str, **options: Any) -> Permit:
    """As `Relay.ask`, at the relay that the environment names."""
    return shared().ask(tool, arguments, session=session, **options)


def record(event: Mapping[str, Any], *, session: str, **named: Any) -> bool:
    """As `Relay.record`, at the relay that the environment names."""
    return shared().record(event, session=session, **named)


def lost() -> int:
    """Events that the relay did not take."""
    return shared().lost()
