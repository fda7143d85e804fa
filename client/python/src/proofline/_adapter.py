"""Maps each tool call of a framework to its session, and requests its verdict."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from types import FunctionType
from typing import Any

from ._answer import NoAnswer
from ._authorization import Request, send_backlog
from ._call import AllowedCall, Call, Placement, current_call, enclosing_call
from ._context import Context, Id, parse_id, parse_members
from ._encoding import Encoding
from ._limits import InputError
from ._relay import Permit, Relay, shared
from ._session import current, is_open, resolve, with_default_prompt
from ._team import Team
from ._unguarded import check_listed, gap_event


@dataclass(frozen=True)
class HandOff:
    """One agent passes the conversation to another."""

    source: str
    target: str


@dataclass(frozen=True)
class Authorizer:
    """Requests verdicts for the tool calls of a framework's agents."""

    session: str | Callable[[Any], str] | None = None
    subject: str | Callable[[Any], str] | None = None
    prompt: str | Callable[[Any], str] | None = None
    server: str | Callable[[Any], str | None] | None = None
    name_agents: bool = False
    wait_s: float = 0
    timeout_s: float = 3
    relay: Relay | None = None
    encoding: Encoding = field(default_factory=Encoding)
    unguarded: frozenset[str] = frozenset()
    # It serves a sub-agent that has no guard of its own.
    is_inherited: bool = False

    def ask(self, call: Call) -> tuple[Permit, Placement]:
        """Request a verdict, as `Relay.ask` does."""
        relay, placement = self.relay or shared(), self._place(call)
        request = Request(
            call.tool,
            call.arguments,
            _of(self.server, call) or call.server,
            call.call_id,
            self.wait_s,
            self.timeout_s,
            encoding=self.encoding,
            alias=call.alias,
        )

        context = placement.session
        self._record_gap(placement)
        try:
            return relay._authorize(context, request), placement
        except NoAnswer as refused:
            if (
                is_open(context.id)
                or context.parent is None
                or "session_mismatch" not in refused.answer.message
            ):
                raise

        # Telemetry, another process or an earlier release began this session, and a
        # parent cannot be named later. The spawn links the two.
        context = replace(context, parent=None, prompt=None)
        permit = relay._authorize(context, request)
        Team.of(relay, placement.conversation.id).bound_elsewhere.add(context.id)
        return permit, replace(placement, session=context)

    def admit_unguarded(
        self, name: str, kind: str, conversation: Id | None = None
    ) -> None:
        """Raise `Unguarded` unless the name is listed, and record the gap.

        If only a tool call tells the session, the first one records it.
        """
        check_listed(name, kind, self.unguarded)

        needs_call = any(map(callable, (self.session, self.subject, self.prompt)))
        if not needs_call and (conversation or self.knows_session()):
            self._record_gap(self._place(Call("", None, None, conversation)))

    def _record_gap(self, placement: Placement) -> None:
        relay, context = self.relay or shared(), placement.session
        if self.unguarded and not self.is_inherited:
            recorded = Team.of(relay, placement.conversation.id).gaps
            if self.unguarded not in recorded:
                recorded.add(self.unguarded)
                body = {**context.members_after_opening(), **gap_event(self.unguarded)}
                relay._record_event(context, body)

    def knows_session(self) -> bool:
        """Return whether the session and the person are known without a tool call."""
        is_constant = not callable(self.session) and not callable(self.subject)
        return is_constant and bool(self.session or current())

    def hand_off(self, hand_off: HandOff, next_call: Call | None = None) -> None:
        """Record a hand-off, which starts its target's session.

        Needs the next call unless `knows_session`.
        """
        relay = self.relay or shared()
        conversation, caller = self._conversation(next_call or Call("", None, None))
        team = Team.of(relay, conversation.id)

        team.join(hand_off.source, caller.placement.member if caller else None)
        team.join(hand_off.target, hand_off.source)
        conversation = self._open(team, conversation, hand_off.source)
        source = team.context(conversation, hand_off.source)
        target = team.context(conversation, hand_off.target)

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

    def _place(self, call: Call) -> Placement:
        conversation, caller = self._conversation(call)

        # A callback may return text that an agent wrote, so its prompt applies to this
        # call only.
        own = parse_members(
            prompt=self.prompt(call.native) if callable(self.prompt) else None
        )

        # A framework may pass its parent's name on to a sub-agent that has none.
        name = None if caller and caller.call.agent == call.agent else call.agent
        if self.name_agents and name:
            team = Team.of(self.relay or shared(), conversation.id)
            is_first = team.join(name, caller.placement.member if caller else None)

            # Only a prompt in a session without a parent counts as the person's.
            if is_first and caller is None and not is_open(conversation.id):
                conversation = conversation.updated(own)
            conversation = self._open(team, conversation, name)
            session = team.context(conversation, name).updated(own)
            return Placement(conversation, session, name, current())

        if caller is None:
            session = with_default_prompt(conversation.updated(own))
            return Placement(session, session, "", current())

        parent = caller.placement.session
        given = {**own, **parse_members(subject=conversation.subject)}
        if caller.call.shares_session:
            return replace(caller.placement, session=parent.updated(given))

        # The id must be the same when a run resumes, or no approval would match.
        id = f"{parent.id}/{name or caller.call.tool}"
        team = Team.of(self.relay or shared(), conversation.id)
        return replace(caller.placement, session=team.child(parent, id, given))

    def _conversation(self, call: Call) -> tuple[Context, AllowedCall | None]:
        """Return the call's conversation, and the call of it that started its agent."""
        id, fallback = _of(self.session, call) or None, call.conversation or None
        subject = parse_members(subject=_of(self.subject, call))
        prompt = parse_members(prompt=None if callable(self.prompt) else self.prompt)

        # A block within the tool, or another `session`, says where the agent belongs.
        caller = current_call.get() if self.is_inherited else enclosing_call()
        if (
            caller is None
            or current() is not caller.placement.block
            or (id and not caller.placement.session.find(parse_id("session", id)))
        ):
            return resolve(id, {**subject, **prompt}, fallback), None

        # A sub-agent with a guard and a conversation of its own keeps that id.
        outer = caller.placement
        if fallback and not (id or outer.block or self.is_inherited):
            own_id = parse_id("session", fallback)
            if outer.session.find(own_id) is None:
                team = Team.of(self.relay or shared(), own_id)
                return team.child(outer.session, own_id, {**subject, **prompt}), None

        return outer.conversation.updated(subject), caller

    def _open(self, team: Team, conversation: Context, agent: str) -> Context:
        """Return the conversation as the parent of its named agents.

        Its events name no agent, because it may have one already. If the relay has no
        default for its caller and refuses them, it belongs to the first agent.
        """
        conversation = team.root(with_default_prompt(conversation))
        if conversation.agent is not None:
            return conversation

        endpoint = (self.relay or shared())._endpoint
        for owner in () if team.has_opened else (None, agent):
            context = team.context(replace(conversation, agent=owner), agent)
            # The request for the verdict reports any other failure.
            with contextlib.suppress(InputError):
                problem = send_backlog(endpoint, context, self.timeout_s)
                if problem is None:
                    team.owner, team.has_opened = owner, True
                elif problem.error == "invalid":
                    continue
            break
        return replace(conversation, agent=team.owner)


def _of(given: str | Callable[[Any], str | None] | None, call: Call) -> str | None:
    return given(call.native) if callable(given) else given


def _is_same(one: Any, other: Any) -> bool:
    """Compare two options, and functions by their code and captured values.

    A `lambda` is a new object each time that its line runs.
    """
    if not (isinstance(one, FunctionType) and isinstance(other, FunctionType)):
        return bool(one == other)
    parts = ("__code__", "__closure__", "__defaults__", "__kwdefaults__")
    return all(getattr(one, part) == getattr(other, part) for part in parts)
