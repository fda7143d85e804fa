"""A session's context: its agent, subject, purpose, credential and parent."""

from __future__ import annotations

import hashlib
import json
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from ._json import encodable

Id = str | int | uuid.UUID
Credential = str | Mapping[str, Any]
# The relay's address, the kind of event, the session that it is about, and its parent
# or its prompt's digest.
OpeningKey = tuple[str, str, str, str]


@dataclass(frozen=True)
class Openings:
    """Which opening events of a session and its descendants a relay has accepted."""

    accepted: set[OpeningKey] = field(default_factory=set)
    namespace: uuid.UUID = field(default_factory=uuid.uuid4)

    def with_id(self, event: dict[str, Any]) -> dict[str, Any]:
        """Give equal events the same id, so that the relay records one if parallel
        calls each send it.
        """
        return {
            "id": str(uuid.uuid5(self.namespace, json.dumps(event, sort_keys=True))),
            **event,
        }


@dataclass(frozen=True)
class Context:
    """What is sent with each request of a session.

    `outer` is the parent's context, if this process has it.
    """

    id: str
    subject: str | None = None
    agent: str | None = None
    purpose: str | None = None
    credential: Credential | None = None
    parent: str | None = None
    prompt: str | None = None
    outer: Context | None = None
    openings: Openings = field(default_factory=Openings)

    def members(self) -> dict[str, Any]:
        """Return the members that are set, by their names in the relay's API.

        Older relays refuse unknown ones.
        """
        members = {
            "session": self.id,
            "parent_session": self.parent or None,
            "subject": self.subject,
            "agent": self.agent,
            "purpose": self.purpose,
            "credential": self.credential,
        }
        return {name: value for name, value in members.items() if value is not None}

    def related_sessions(self) -> frozenset[str]:
        """Return the ids of this session and of its known ancestors."""
        return frozenset(
            id
            for context in self.lineage()
            for id in (context.id, context.parent)
            if id
        )

    def members_after_opening(self) -> dict[str, Any]:
        """Return members that are valid even if the session has another parent."""
        return (self if self.outer is None else replace(self, parent=None)).members()

    def lineage(self) -> Iterator[Context]:
        """Yield this context, and then those of its ancestors."""
        context: Context | None = self
        while context is not None:
            yield context
            context = context.outer

    def find(self, id: str) -> Context | None:
        """Return the context of this session or of an ancestor, by its id."""
        return next((context for context in self.lineage() if context.id == id), None)

    def child(self, id: str, given: Mapping[str, Any]) -> Context:
        """Return the context of a sub-agent, which inherits all that is not given,
        except the prompt.
        """
        self._check_same(
            "subject", given, 'For another person\'s run, open a session with parent=""'
        )
        return replace(
            replace(self, id=id, parent=self.id, prompt=None, outer=self), **given
        )

    def updated(self, given: Mapping[str, Any]) -> Context:
        """Return the same session with another prompt, purpose or credential."""
        for name in ("subject", "agent", "parent"):
            self._check_same(name, given, "Open another session")
        return replace(self, **given)

    def prompt_key(self, relay: str) -> OpeningKey:
        """Return the key of the event that declares this session's prompt."""
        digest = hashlib.sha256(json.dumps(self.prompt or "").encode()).hexdigest()
        return (relay, "intent_declared", self.id, digest)

    def pending_openings(self, relay: str) -> dict[OpeningKey, dict[str, Any]]:
        """Return the prompts and spawns that a relay needs before a request of this
        session, from the root down.
        """
        events: dict[OpeningKey, dict[str, Any]] = {}
        for context in reversed(list(self.lineage())):
            due: dict[OpeningKey, dict[str, Any]] = {}
            if context.outer is not None:
                # A child's reads count for its parent only if the parent has recorded
                # the spawn.
                spawn = {
                    "child_session_id": context.id,
                    "child_agent_id": context.agent or "",
                }
                key = (relay, "sub_agent_spawned", context.id, context.outer.id)
                due[key] = {
                    **context.outer.members_after_opening(),
                    "sub_agent_spawned": spawn,
                }

            # The relay delays a verdict until its session's events are logged. This
            # event extends that to all that are queued before it.
            if context.outer is not None or context.prompt:
                intent = (
                    {"declared_purpose": context.purpose} if context.purpose else {}
                )
                prompt = {"prompt": context.prompt} if context.prompt else {}
                due[context.prompt_key(relay)] = {
                    **context.members(),
                    **prompt,
                    "intent_declared": intent,
                }

            openings = context.openings
            events.update(
                {
                    key: openings.with_id(event)
                    for key, event in due.items()
                    if key not in openings.accepted
                }
            )
        return events

    def note_accepted(self, keys: set[OpeningKey]) -> None:
        """Remember that a relay has these opening events."""
        for context in self.lineage():
            context.openings.accepted.update(
                key for key in keys if key[2] == context.id
            )

    def _check_same(self, name: str, given: Mapping[str, Any], advice: str) -> None:
        own = getattr(self, name)
        if own is not None and given.get(name, own) != own:
            raise ValueError(
                f"the session {self.id!r} has the {name} {own!r}, "
                f"not {given[name]!r}. {advice}"
            )


def parse_id(name: str, value: object) -> str:
    """Return an id as a string. Applications also use integers and UUIDs."""
    if isinstance(value, str):
        return value
    if isinstance(value, bool) or not isinstance(value, (int, uuid.UUID)):
        raise TypeError(
            f"the {name} must be a string, an integer or a UUID, "
            f"not {type(value).__name__}"
        )
    return str(value)


def parse_members(**given: object) -> dict[str, Any]:
    """Check the members of a context, and return those that are set."""
    members: dict[str, Any] = {}
    for name, value in given.items():
        if value is None:
            continue
        if name in ("subject", "parent"):
            members[name] = parse_id(name, value)
        elif isinstance(value, str):
            members[name] = value
        elif name == "credential" and isinstance(value, Mapping):
            members[name] = encodable(value)
        else:
            expected = "its id or a mapping" if name == "credential" else "a string"
            raise TypeError(
                f"the {name} must be {expected}, not {type(value).__name__}"
            )
    return members
