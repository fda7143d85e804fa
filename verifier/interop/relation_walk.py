"""The walk over proven lists (formats.md section 17.9).

It finds the shown entries and the gaps. A step that only names a key changes neither, and is left out.
"""

import re
from collections import defaultdict, deque
from collections.abc import Iterable
from enum import Enum, auto
from typing import NamedTuple

from entry_keys import AGENT, BOTH, COLLECTOR, CREDENTIAL, DOWN, NOWHERE, PARENT_SESSION, RESOURCE, RULE, SERVER, SESSION, UP, leads, part
from event_links import IDENTITY_LINKS, EventLinks, Key, link_key, outcomes_key, readers_key
from logs import LOG_STRIDE, Message
from proven_lists import ProvenLists
from tenant_record import INFINITE, overlap
from verify_evidence import key_of

UNLIMITED_DEPTH = 32
ALL_DATA = 2
CUT_RESOURCE = re.compile(r"\[cut: .* more\]")


class Action(Enum):
    SHOW = auto()
    UP = auto()
    DOWN = auto()
    INSTANCE = auto()
    ISSUER = auto()
    USES = auto()
    LATER_READERS = auto()
    RECORD_READERS = auto()
    WRITER = auto()


START_ACTIONS = {NOWHERE: [Action.SHOW], UP: [Action.UP], DOWN: [Action.DOWN], BOTH: [Action.UP, Action.DOWN]}


class Visit(NamedTuple):
    """`index` is the event of an action that has one."""

    key: Key
    action: Action
    distance: int = 0
    index: int = 0


class Walk:
    """A finished walk. It is complete if `gaps` is empty."""

    def __init__(self, query: Message, lists: ProvenLists) -> None:
        self.question, self.data, self.horizon = query["question"], query["data"], query["horizon"]
        self.window = range(self.question["from_index"], self.question["to_index"])
        self.all_heirs, self.has_skipped_heirs = query["all_heirs"], False
        self.lists = lists
        self.shown: set[int] = set()
        self.gaps: set[str] = set()
        self.queue: deque[Visit] = deque()
        self.visited: set[tuple[Key, Action, int]] = set()
        self.earliest_write: dict[Key, int] = {}

        for start in self.question["starts"]:
            for action in START_ACTIONS[self.question["direction"]]:
                self.enqueue(Visit(key_of(start), action))
        for instance in query["instances"]:
            self.enqueue(Visit(key_of(instance), Action.INSTANCE))

        while self.queue:
            self.visit(self.queue.popleft())
        self.show_outcomes()

    def visit(self, visit: Visit) -> None:
        match visit.action:
            case Action.UP if visit.key[0] == SESSION:
                self.session_up(visit)
            case Action.DOWN if visit.key[0] == SESSION:
                self.session_down(visit)
            case Action.SHOW | Action.UP | Action.DOWN:
                self.start(visit)
            case Action.INSTANCE:
                self.instance(visit)
            case Action.ISSUER:
                self.issuer(visit)
            case Action.USES:
                self.uses(visit)
            case Action.LATER_READERS:
                self.later_readers(visit)
            case Action.RECORD_READERS:
                self.record_readers(visit)
            case Action.WRITER:
                self.writer(visit)

    def session_up(self, visit: Visit) -> None:
        for event in self.session_events(visit, [visit.key]):
            if event.session != visit.key:
                if event.next == visit.key:
                    self.step(visit, event.session, Action.UP)
                continue

            self.step(visit, event.parent, Action.UP)
            self.step(visit, event.spawned_by, Action.UP)
            for identity in [*event.identities, event.inherited]:
                if event.is_of_target and identity[0] == CREDENTIAL:
                    self.step(visit, identity, Action.ISSUER)
            if self.data and event.read_record:
                self.step(visit, event.read_record, Action.WRITER, event.index)

    def session_down(self, visit: Visit) -> None:
        for event in self.session_events(visit, [visit.key, children_key(visit.key)]):
            if event.session == visit.key:
                self.effects(visit, event)
            elif event.parent == visit.key:
                self.step(visit, event.session, Action.DOWN)

    def session_events(self, visit: Visit, own: list[Key]) -> list[EventLinks]:
        inside = self.show(index for key in own for index in self.read(visit.key, key, self.window))
        return self.events(inside + self.links_outside(visit, own, ["session", "data"] if self.data else ["session"]))

    def effects(self, visit: Visit, event: EventLinks) -> None:
        self.step(visit, event.next, Action.DOWN)
        self.step(visit, event.issued, Action.USES, event.index)
        if event.is_spawn and not event.next[2]:
            self.step(visit, event.used, Action.USES, event.index)

        if self.data:
            if event.written_record:
                self.step(visit, event.written_record, Action.RECORD_READERS, event.index)
            for key in (key for key in event.may_write if not key[2].startswith(("shell:", "tool:"))):
                self.step(visit, key, Action.LATER_READERS, event.index)
                if event.index not in self.window and CUT_RESOURCE.fullmatch(key[2]):
                    self.gaps.add(f"entry {event.index} lists only some of its resources")

    def start(self, visit: Visit) -> None:
        key, dimension, action = visit.key, visit.key[0], visit.action
        shown = self.show(self.read(key, key, self.window))
        if dimension == CREDENTIAL:
            shown += self.show(self.heirs(key))

        if (action == Action.DOWN and dimension in IDENTITY_LINKS) or (action == Action.UP and dimension == CREDENTIAL):
            names = ["issuer", "credential"] if dimension == CREDENTIAL else [IDENTITY_LINKS[dimension]]
            heirs = self.heirs_outside(key) if dimension == CREDENTIAL else []
            for event in self.events(shown + self.links_outside(visit, [key], names) + heirs):
                if key in event.acts_as or (action == Action.UP and event.issued == key):
                    self.step(visit, event.session, action)
            if dimension == AGENT and self.is_below_depth(0):
                for event in self.events(self.links(key, [], ["product"], range(self.horizon))):
                    self.step(visit, event.session, action)
        elif (action == Action.UP and leads(dimension, UP)) or (action == Action.DOWN and dimension in (COLLECTOR, RULE, SERVER)):
            for event in self.events(shown):
                self.step(visit, event.session, action)
        elif action == Action.DOWN and dimension == RESOURCE and self.data:
            if self.is_below_depth(0) and (self.data == ALL_DATA or key[2].startswith("memory:")):
                shown = self.read(key, key, range(self.horizon))
            for event in self.events(shown):
                if event.read_record or (self.data == ALL_DATA and key in event.may_read):
                    self.step(visit, event.session, Action.DOWN)

    def heirs(self, credential: Key) -> list[int]:
        found = self.read(credential, link_key("inherited", credential), overlap(self.window, self.lists.linked))

        if self.window.start in self.lists.unlinked:
            found += self.search_heirs(credential, overlap(range(self.window.stop), self.lists.unlinked))
        return found

    def heirs_outside(self, credential: Key) -> list[int]:
        if self.window == range(self.horizon) or not self.is_below_depth(0):
            return []
        if not self.all_heirs:
            self.has_skipped_heirs = True
            return []
        return [index for index in self.search_heirs(credential, range(self.horizon)) if index not in self.window]

    def search_heirs(self, credential: Key, window: range) -> list[int]:
        events = self.events(self.links(credential, [credential], ["credential"], window))
        pending = [event.session for event in events if credential in event.identities]
        pending += [event.next for event in events if event.is_spawn]

        found, seen = [], set()
        while pending:
            session = pending.pop()
            if not session[2] or session in seen:
                continue
            seen.add(session)
            own = self.links(session, [session], ["session"], window)
            children = self.links(session, [children_key(session)], ["session"], window)
            pending += [event.next for event in self.events(own) if event.is_spawn]
            pending += [event.session for event in self.events(children) if event.parent == session]
            found += own

        return [event.index for event in self.events(found) if event.inherited == credential]

    def instance(self, visit: Visit) -> None:
        _, tenant, name = visit.key
        for slash in (position for position, character in enumerate(name) if position and character == "/"):
            agent = (AGENT, tenant, name[:slash])
            for event in self.events(self.links(agent, [agent], ["agent"], range(self.horizon))):
                if agent in event.identities and event.instance_id and event.instance_id == name[slash + 1 :]:
                    self.step(visit, event.session, Action.DOWN)

    def issuer(self, visit: Visit) -> None:
        for event in self.events(self.links(visit.key, [visit.key], ["issuer"], range(self.horizon))):
            if event.issued == visit.key:
                self.step(visit, event.session, Action.UP)

    def uses(self, visit: Visit) -> None:
        start = visit.index if self.lists.events[visit.index].is_spawn else 0
        indexes = self.read(visit.key, visit.key, range(start, self.horizon))
        self.show(indexes)

        for event in self.events(indexes):
            if event.index == visit.index or visit.key not in event.acts_as:
                continue
            if event.is_of_target:
                self.effects(visit, event)
            else:
                self.step(visit, event.session, Action.DOWN)

    def later_readers(self, visit: Visit) -> None:
        later = range(visit.index + 1, self.horizon)
        window = later if self.data == ALL_DATA else overlap(later, self.window)
        for event in self.events(self.read(visit.key, visit.key, window)):
            if visit.key in event.may_read:
                self.show([event.index])
                if self.data == ALL_DATA:
                    self.step(visit, event.session, Action.DOWN)

    def record_readers(self, visit: Visit) -> None:
        later = range(visit.index + 1, self.horizon)
        if visit.index in self.lists.linked:
            accesses = self.events(self.read(visit.key, readers_key(visit.key[1], visit.index), later))
        else:
            accesses = self.record_accesses(visit, later)

        for event in accesses:
            if event.written_record:
                break
            self.show([event.index])
            self.step(visit, event.session, Action.DOWN)

    def writer(self, visit: Visit) -> None:
        read = self.lists.events[visit.index]
        if read.relations["writer_index"]:
            self.step(visit, read.key(SESSION, read.relations["writer_session_id"]), Action.UP)
            return

        accesses = self.record_accesses(visit, overlap(range(visit.index), self.lists.unlinked))
        if writes := [event for event in accesses if event.written_record]:
            self.step(visit, writes[-1].session, Action.UP)

    def record_accesses(self, visit: Visit, window: range) -> list[EventLinks]:
        events = self.events(self.read(visit.key, visit.key, window))
        # A missing part may hide a write.
        if self.lists.gaps(visit.key, window):
            return []
        history = self.lists.events[visit.index].event["history"]
        return [event for event in events if (event.read_record or event.written_record) and event.event["history"] == history]

    def show_outcomes(self) -> None:
        sessions: dict[Key, list[EventLinks]] = defaultdict(list)
        for event in self.events(self.shown):
            if event.kind == "action_intent":
                sessions[event.session].append(event)

        for session, intents in sessions.items():
            earliest = intents[0].index
            if not session[2] and earliest in self.lists.unlinked:
                self.gaps.add(f"the call in entry {earliest} has no session")
            calls = {intent.first_report for intent in intents}
            window = range(min(max(earliest - earliest % LOG_STRIDE, self.window.start), *calls), self.horizon)
            keys = {outcomes_key(session, intent.first_report, intent.relations["call_position"]) for intent in intents}
            events = self.outcome_candidates(session, keys, window)

            reports = (event for event in intents + events if event.kind == "action_intent")
            by_id = {report.event["event_id"]: report.first_report for report in reports if report.first_report in calls}
            open_calls = set(calls)
            for event in events:
                call = event.relations["call_index"] or by_id.get(part(event.event, "action_outcome", "intent_event_id"))
                if call in calls:
                    self.shown.add(event.index)
                    open_calls.discard(call)
            if open_calls:
                self.note_losses(range(min(open_calls), self.horizon))

    def outcome_candidates(self, session: Key, keys: set[Key], window: range) -> list[EventLinks]:
        found = self.lists.indexes(session, window)
        for gap in self.lists.gaps(session, window):
            linked = overlap(gap, self.lists.linked)
            for key in keys:
                found += self.read_surviving(session, key, linked)
            if session[2]:
                unmatched = self.read_surviving(session, link_key("unmatched", session), linked)
                whole = range(window.start, unmatched[-1]) if unmatched else overlap(gap, self.lists.unlinked)
                found += unmatched + self.read_surviving(session, session, whole)
        return [event for event in self.events(found) if event.session == session]

    def links_outside(self, visit: Visit, own: list[Key], names: list[str]) -> list[int]:
        if not self.is_below_depth(visit.distance):
            return []
        before, after = range(self.window.start), range(self.window.stop, self.horizon)
        return self.links(visit.key, own, names, before) + self.links(visit.key, own, names, after)

    def links(self, subject: Key, own: list[Key], names: list[str], window: range) -> list[int]:
        sources = [(key, self.lists.unlinked) for key in own] + [(link_key(name, subject), self.lists.linked) for name in names]
        return [index for key, among in sources for index in self.read(subject, key, overlap(window, among))]

    def read(self, subject: Key, key: Key, window: range) -> list[int]:
        self.note_losses(self.needed(subject, window))
        return self.read_surviving(subject, key, window)

    def read_surviving(self, subject: Key, key: Key, window: range) -> list[int]:
        for gap in self.lists.gaps(key, self.needed(subject, window)):
            self.gaps.add(f"the list {key} is missing from entry {gap.start} to {gap.stop - 1}")
        return self.lists.indexes(key, window)

    def needed(self, subject: Key, window: range) -> range:
        """Leaves out the logs before a session's first."""
        return overlap(window, range(self.lists.beginnings.get(subject, 0), INFINITE))

    def note_losses(self, window: range) -> None:
        self.gaps.update(f"entries from {index} on were lost" for index in self.lists.losses if index in window)

    def show(self, indexes: Iterable[int]) -> list[int]:
        inside = [index for index in indexes if index in self.window]
        self.shown.update(inside)
        return inside

    def events(self, indexes: Iterable[int]) -> list[EventLinks]:
        return [self.lists.events[index] for index in sorted(set(indexes)) if index in self.lists.events]

    def is_below_depth(self, distance: int) -> bool:
        depth: int = self.question["depth"]
        return depth == UNLIMITED_DEPTH or distance < depth

    def step(self, source: Visit, key: Key, action: Action, index: int = 0) -> None:
        kinds, distance = self.question["kinds"], source.distance + 1
        if not key[2] or (kinds and key[0] not in kinds) or not self.is_below_depth(distance):
            return
        self.enqueue(Visit(key, action, distance, index))
        if action == Action.UP and self.question["direction"] == BOTH:
            self.enqueue(Visit(key, Action.DOWN, distance))

    def enqueue(self, visit: Visit) -> None:
        if visit.action == Action.LATER_READERS:
            if self.earliest_write.get(visit.key, INFINITE) <= visit.index:
                return
            self.earliest_write[visit.key] = visit.index
        if (visit.key, visit.action, visit.index) not in self.visited:
            self.visited.add((visit.key, visit.action, visit.index))
            self.queue.append(visit)


def children_key(session: Key) -> Key:
    return PARENT_SESSION, session[1], session[2]
