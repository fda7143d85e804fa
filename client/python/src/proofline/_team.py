"""The sessions of a conversation's agents.

They form one tree below the conversation's own session. So containing that stops them
all, and what one agent has read counts for the agents that it works with.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import replace
from typing import Any
from weakref import WeakKeyDictionary

from ._context import Context, Openings
from ._relay import Relay
from ._session import is_open

# For each client of a relay. A conversation that was forgotten continues as it would in
# another process.
TEAMS_MAX = 4_096

_teams: WeakKeyDictionary[Relay, OrderedDict[str, Team]] = WeakKeyDictionary()
_lock = threading.Lock()


class Team:
    """Which agent of a conversation is whose parent.

    It holds names only: the context is that of each call.
    """

    def __init__(self) -> None:
        # An empty name is the conversation.
        self._parents: dict[str, str] = {}
        self._latest = ""
        self._openings = Openings()
        # Sessions that the ledger already had, with another parent or none.
        self.bound_elsewhere: set[str] = set()
        # Whether the relay has the conversation's session, and for which agent.
        self.has_opened = False
        self.owner: str | None = None
        # The lists of unguarded parts whose gap is recorded.
        self.gaps: set[frozenset[str]] = set()

    @staticmethod
    def of(relay: Relay, conversation: str) -> Team:
        """Return the team of a conversation."""
        with _lock:
            teams = _teams.setdefault(relay, OrderedDict())
            team = teams.setdefault(conversation, Team())
            teams.move_to_end(conversation)
            if len(teams) > TEAMS_MAX:
                teams.popitem(last=False)
            return team

    def join(self, agent: str, caller: str | None) -> bool:
        """Note that an agent acts now. Returns whether the conversation is its parent.

        A new one is the child of its caller, or of the latest one.
        """
        with _lock:
            is_known = caller == "" or caller in self._parents
            parent = caller if caller is not None and is_known else self._latest
            self._latest = agent
            return not self._parents.setdefault(agent, parent)

    def root(self, conversation: Context) -> Context:
        """Return the conversation with the opening events that it has had.

        A block remembers its own.
        """
        if is_open(conversation.id):
            return conversation
        return replace(conversation, openings=self._openings)

    def context(self, conversation: Context, agent: str) -> Context:
        """Return the context of an agent that has joined."""
        # A session has one agent. Telemetry of a named agent uses the same session
        # name.
        id, parent = f"{conversation.id}/{agent}", self._parents[agent]
        if parent:
            return self.child(self.context(conversation, parent), id, {"agent": agent})

        # The first agent's calls are linked to the prompt, unless a block has it.
        prompt = None if is_open(conversation.id) else conversation.prompt
        return self.child(conversation, id, {"agent": agent, "prompt": prompt})

    def child(self, parent: Context, id: str, given: Mapping[str, Any]) -> Context:
        """Return the context of a sub-agent, whose spawn is recorded once."""
        return replace(
            parent.child(id, given),
            parent=None if id in self.bound_elsewhere else parent.id,
            openings=self._openings,
        )
