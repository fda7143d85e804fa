"""The sessions of a conversation's named agents.

They form one tree, so that what one agent has read counts for the agents that it works
with.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from dataclasses import replace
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
        self._parents: dict[str, str | None] = {}
        self._latest: str | None = None
        self._openings = Openings()
        # Agents whose sessions the ledger already had, with another parent or none.
        self.bound_elsewhere: set[str] = set()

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

    def join(self, conversation: Context, agent: str, caller: str | None) -> Context:
        """Return the context of an agent that acts now.

        A new one is the child of its caller, or of the latest one.
        """
        with _lock:
            self._parents.setdefault(
                agent, caller if caller in self._parents else self._latest
            )
            self._latest = agent
        return self._context(conversation, agent)

    def _context(self, conversation: Context, agent: str) -> Context:
        # A session has one agent. Telemetry of a named agent uses the same session
        # name.
        id, parent = f"{conversation.id}/{agent}", self._parents[agent]
        if parent is not None:
            context = self._context(conversation, parent).child(id, {"agent": agent})
        elif is_open(conversation.id):
            context = conversation.child(id, {"agent": agent})
        else:
            context = replace(conversation, id=id, agent=agent)
        return replace(
            context,
            parent=None if agent in self.bound_elsewhere else context.parent,
            openings=self._openings,
        )
