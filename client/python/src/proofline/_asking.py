"""Where the tool calls of a framework's agents belong in the ledger."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._relay import Permit, Relay, shared


@dataclass(frozen=True)
class Call:
    """A tool call as a framework tells of it. `told` is the framework's own object, for functions of the program."""

    tool: str
    arguments: Any
    told: Any
    conversation: str | None = None
    agent: str | None = None
    call_id: str | None = None
    server: str | None = None


@dataclass(frozen=True)
class Asking:
    """Asks about the tool calls of a framework's agents."""

    session: str | Callable[[Any], str] | None = None
    subject: str | Callable[[Any], str] | None = None
    name_agents: bool = False
    wait_s: float = 0
    timeout_s: float = 3
    relay: Relay | None = None
    prompt: str | Callable[[Any], str] | None = None

    def ask(self, call: Call) -> Permit:
        """Ask about a call, as `Relay.ask` does."""
        session = _of(self.session, call) or call.conversation
        if not session:
            raise ValueError("this run has no session: give `session`, or the framework's own conversation")
        agent = call.agent if self.name_agents else None
        return (self.relay or shared()).ask(
            call.tool,
            call.arguments,
            # A session has one agent. What telemetry tells of a named agent is in the session of this name, too.
            session=f"{session}/{agent}" if agent else session,
            agent=agent,
            subject=_of(self.subject, call),
            server=call.server,
            call_id=call.call_id,
            prompt=_of(self.prompt, call),
            wait_s=self.wait_s,
            timeout_s=self.timeout_s,
        )


def _of(given: str | Callable[[Any], str] | None, call: Call) -> str | None:
    return given(call.told) if callable(given) else given


def parsed(text: Any) -> Any:
    """Return the object or list that a text has as JSON; anything else stays as it is."""
    if not isinstance(text, str):
        return text
    try:
        value = json.loads(text)
    except ValueError:
        return text
    return value if isinstance(value, (dict, list)) else text
