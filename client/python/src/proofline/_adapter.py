"""What the framework adapters share: they map each tool call to its session."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from types import FunctionType
from typing import Any

from ._answer import NoAnswer
from ._authorization import Request
from ._context import Context, parse_members
from ._encoding import Encoding
from ._relay import Permit, Relay, shared
from ._session import current, resolve, with_default_prompt
from ._team import Team

# The agent whose tool is running. An agent that starts within that tool is its
# sub-agent.
calling_agent: ContextVar[str | None] = ContextVar(
    "proofline_calling_agent", default=None
)


@dataclass(frozen=True)
class HandOff:
    """One agent passes the conversation to another.

    `caller` is the agent within whose tool that happens.
    """

    source: str
    target: str
    caller: str | None


@dataclass(frozen=True)
class Call:
    """A tool call in a framework.

    `native` is the framework's own object, which the application's callbacks receive.
    """

    tool: str
    arguments: Any
    native: Any
    conversation: str | None = None
    agent: str | None = None
    call_id: str | None = None
    server: str | None = None


@dataclass(frozen=True)
class Authorizer:
    """Requests verdicts for the tool calls of a framework's agents."""

    session: str | Callable[[Any], str] | None = None
    subject: str | Callable[[Any], str] | None = None
    name_agents: bool = False
    wait_s: float = 0
    timeout_s: float = 3
    relay: Relay | None = None
    prompt: str | Callable[[Any], str] | None = None
    encoding: Encoding = field(default_factory=Encoding)

    def ask(self, call: Call) -> Permit:
        """Request a verdict, as `Relay.ask` does."""
        relay, context = self.relay or shared(), self._conversation(call)
        request = Request(
            call.tool,
            call.arguments,
            call.server,
            call.call_id,
            self.wait_s,
            self.timeout_s,
            encoding=self.encoding,
        )

        # A callback may return text that an agent wrote, so its prompt applies to this
        # call only.
        own = parse_members(
            prompt=self.prompt(call.native) if callable(self.prompt) else None
        )
        if not (self.name_agents and call.agent):
            return relay._authorize(with_default_prompt(context.updated(own)), request)

        team = Team.of(relay, context.id)
        context = with_default_prompt(
            team.join(context, call.agent, calling_agent.get()).updated(own)
        )
        try:
            return relay._authorize(context, request)
        except NoAnswer as refused:
            if (
                context.outer is None
                or context.parent is None
                or "session_mismatch" not in refused.answer.message
            ):
                raise

        # Telemetry or another process began this session, and a parent cannot be named
        # later. The spawn links the two.
        permit = relay._authorize(replace(context, parent=None, prompt=None), request)
        team.bound_elsewhere.add(call.agent)
        return permit

    def knows_session(self) -> bool:
        """Return whether the session and the person are known without a tool call."""
        is_constant = not callable(self.session) and not callable(self.subject)
        return is_constant and bool(self.session or current())

    def hand_off(self, hand_off: HandOff, next_call: Call | None = None) -> None:
        """Record a hand-off, which starts its target's session.

        Needs the next call unless `knows_session`.
        """
        relay, conversation = (
            self.relay or shared(),
            self._conversation(next_call or Call("", None, None)),
        )
        team = Team.of(relay, conversation.id)
        source = team.join(conversation, hand_off.source, hand_off.caller)
        target = team.join(conversation, hand_off.target, hand_off.source)

        body = {
            "to": {"kind": "agent", "subject": hand_off.target},
            "to_session_id": target.id,
        }
        # After a hand-back the target is not below the source, and has had its opening
        # events.
        deepest = target if target.find(source.id) else source
        relay._record_event(
            deepest, {**source.members_after_opening(), "handed_off": body}
        )

    def differences(self, other: Authorizer) -> list[str]:
        """Return the options by which two guards would record a call differently."""
        names = ("session", "subject", "prompt", "name_agents")
        found = [
            name
            for name in names
            if not _is_same(getattr(self, name), getattr(other, name))
        ]
        relays = {relay and relay._endpoint for relay in (self.relay, other.relay)}
        return found if len(relays) == 1 else [*found, "relay"]

    def _conversation(self, call: Call) -> Context:
        given = parse_members(
            subject=_of(self.subject, call),
            prompt=None if callable(self.prompt) else self.prompt,
        )
        return resolve(
            _of(self.session, call) or None, given, call.conversation or None
        )


def _of(given: str | Callable[[Any], str] | None, call: Call) -> str | None:
    return given(call.native) if callable(given) else given


def _is_same(one: Any, other: Any) -> bool:
    """Compare two options, and functions by their code and captured values.

    A `lambda` is a new object each time that its line runs.
    """
    if not (isinstance(one, FunctionType) and isinstance(other, FunctionType)):
        return bool(one == other)
    parts = ("__code__", "__closure__", "__defaults__", "__kwdefaults__")
    return all(getattr(one, part) == getattr(other, part) for part in parts)
