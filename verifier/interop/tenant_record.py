"""What the pages of a tenant's record prove: period, kinds, counts and sample (formats.md sections 22.3 and 22.4).

A window of indexes is a `range`, and so are the positions that it spans in a list.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import count

from entry_kinds import ALL_TENANTS, Kind, activity_of, kinds_of, tenant_of
from logs import Message, widen
from tenant_pages import ACTIVITY, KIND, ListKey, LogPages
from verify_tlog_proof import Undecided, Wrong, derive

INFINITE = 1 << 64


@dataclass
class Counts:
    events: int = 0
    actions: int = 0
    activities: Counter[str] = field(default_factory=Counter)


@dataclass
class CoveredLog:
    """The pages of a log, and `E`: the index at which what they cover ends."""

    pages: LogPages
    end: int

    @property
    def keyed(self) -> range:
        return range(self.end if self.pages.first_keyed is None else min(self.pages.first_keyed, self.end), self.end)

    @property
    def unkeyed(self) -> range:
        return range(self.pages.checkpoint.first, self.keyed.start)

    def span(self, key: ListKey, window: range) -> range:
        """Returns the positions that the keyed part of a window spans in a list."""
        window = overlap(window, self.keyed)
        if not window:
            return range(0)
        return range(self.position(key, window.start), self.position(key, window.stop))

    def position(self, key: ListKey, index: int) -> int:
        known = self.pages.known_lists.get(key)
        if known is None:
            raise Wrong("key-ranges", f"the list {key} of {self.pages.checkpoint.origin} is missing")
        position = next((position for position, listed in known.indexes.items() if listed >= index), known.count)
        if position and position - 1 not in known.indexes:
            raise Wrong("key-ranges", f"the position of index {index} in {key} is not proven")
        return position

    def require(self, key: ListKey, position: int) -> int:
        """Returns the index at a position, whose entry must be in the file and carry the key."""
        index = self.pages.known_lists[key].indexes.get(position)
        if index is None:
            raise Wrong("key-ranges", f"position {position} of {key} is not known")
        entry = self.pages.entries.get(index)
        if entry is None:
            raise Wrong("page-entries", f"entry {index} of {key} is missing")
        dimension, tenant, value = key
        carried = Kind[value] in kinds_of(entry) if dimension == KIND else activity_of(entry) == value
        if not carried or tenant_of(entry) != tenant:
            raise Wrong("keys-carried", f"entry {index} does not carry {key}")
        return index

    def has_unkeyed_whole(self, window: range) -> bool:
        return all(index in self.pages.entries for index in overlap(window, self.unkeyed))

    def unkeyed_of_kind(self, kind: Kind, window: range) -> list[int]:
        """Returns the indexes of a kind in the unkeyed part of a window, if the file has that part whole."""
        if not self.has_unkeyed_whole(window):
            return []
        return [index for index in overlap(window, self.unkeyed) if kind in kinds_of(self.pages.entries[index])]


class Record:
    """A tenant's record that has passed the checks of section 22.3."""

    def __init__(self, query: Message, logs: list[LogPages]) -> None:
        self.query, self.tenant = query, query["tenant_id"]
        self.logs = [*(CoveredLog(log, ended_at(log)) for log in logs[:-1]), CoveredLog(logs[-1], logs[-1].reach())]
        self.entries = {index: entry for log in logs for index, entry in log.entries.items()}
        self.period = self.find_period()
        self.counts = Counts()
        for log in self.logs:
            for kind in query["kinds"]:
                self.check_kind(log, Kind(kind))
            if query["activity"]:
                self.count_keyed(log)
                self.count_unkeyed(log)

    def times_of(self, log: CoveredLog) -> tuple[int, int]:
        """Returns the query's times for a log, widened by the repairs that the file shows."""
        return widen(self.query, self.repairs_of(log))

    def repairs_of(self, log: CoveredLog) -> list[tuple[int, int]]:
        later = (it.pages for it in self.logs if it.pages.checkpoint.number > log.pages.checkpoint.number)
        stretches = (pages.registry.genesis["predecessor"]["misdated"] for pages in later)
        return [(it["after_unix_ns"], it["until_unix_ns"]) for it in stretches if it]

    def find_period(self) -> range:
        """Returns `L .. U-1`."""
        query = self.query
        low, high = query["from_index"], query["to_index"] or INFINITE
        for log in self.logs:
            from_unix_ns, to_unix_ns = self.times_of(log)
            for index, entry in log.pages.entries.items():
                time = entry.core["committed_unix_ns"]
                if index < query["from_index"] or time < from_unix_ns:
                    low = max(low, index + 1)
                elif 0 < to_unix_ns <= time:
                    high = min(high, index)
        return range(low, max(low, high))

    def kind_window(self, kind: Kind) -> range:
        start = 0 if kind in (Kind.CHANGE, Kind.INCIDENT) else self.period.start
        return range(start, INFINITE if kind == Kind.REVIEW else self.period.stop)

    def check_kind(self, log: CoveredLog, kind: Kind) -> None:
        for tenant in (self.tenant, ALL_TENANTS):
            key = (KIND, tenant, kind.name)
            for position in log.span(key, self.kind_window(kind)):
                log.require(key, position)

    def count_keyed(self, log: CoveredLog) -> None:
        event_key = (KIND, self.tenant, Kind.EVENT.name)
        events = log.span(event_key, self.period)
        actions = log.span((KIND, self.tenant, Kind.ACTION.name), self.period)
        if events:
            log.require(event_key, events[0])
            log.require(event_key, events[-1])
        activities: Counter[str] = Counter()
        for key in log.pages.known_lists:
            if key[0] == ACTIVITY and (positions := log.span(key, self.period)):
                log.require(key, positions[-1])
                activities[key[2]] = len(positions)
        if activities.total() > len(events):
            raise Wrong("key-ranges", f"the activities count {activities.total()} of {len(events)} events")
        self.counts.events += len(events)
        self.counts.actions += len(actions)
        self.counts.activities += activities

    def count_unkeyed(self, log: CoveredLog) -> None:
        events = log.unkeyed_of_kind(Kind.EVENT, self.period)
        self.counts.events += len(events)
        self.counts.actions += len(log.unkeyed_of_kind(Kind.ACTION, self.period))
        self.counts.activities.update(str(activity_of(self.entries[index])) for index in events)

    def check_sample(self, sample: Message) -> tuple[int, list[int]]:
        """Returns the size of the population and the indexes of the sampled actions, which are all in the file."""
        key = (KIND, self.tenant, Kind.ACTION.name)
        window = overlap(self.period, range(sample["before_index"] or INFINITE))
        parts = [
            (log, [i for i in log.unkeyed_of_kind(Kind.ACTION, self.period) if i in window], log.span(key, window))
            for log in self.logs
        ]
        population = sum(len(unkeyed) + len(listed) for _, unkeyed, listed in parts)

        def action_at(position: int) -> int:
            for log, unkeyed, listed in parts:
                if position < len(unkeyed):
                    return unkeyed[position]
                position -= len(unkeyed)
                if position < len(listed):
                    return log.require(key, listed[position])
                position -= len(listed)
            raise AssertionError("a position beyond the population")

        return population, [action_at(position) for position in draw(self.tenant, sample, population)]


def draw(tenant: str, sample: Message, population: int) -> range | list[int]:
    """Returns the sampled positions in rising order."""
    if population <= sample["size"]:
        return range(population)
    prefix = b"".join(u64(len(text.encode())) + text.encode() for text in (tenant, sample["seed"])) + u64(population)
    positions: set[int] = set()
    counter = count()
    while len(positions) < sample["size"]:
        digest = derive("proofline/v1 audit sample", prefix + u64(next(counter)))
        positions.add(int.from_bytes(digest[:16], "big") % population)
    return sorted(positions)


def ended_at(log: LogPages) -> int:
    """Returns `E` of a log that is not the newest in the file."""
    checkpoint = log.checkpoint
    if checkpoint.end is None:
        raise Undecided("logs", f"the policy lacks the end of {checkpoint.origin}")
    if not checkpoint.is_last or log.reach() < checkpoint.end.size_by_key:
        raise Wrong("logs", f"{checkpoint.origin} is not covered to its end")
    return int(checkpoint.end.size_by_key)


def overlap(left: range, right: range) -> range:
    return range(max(left.start, right.start), min(left.stop, right.stop))


def u64(number: int) -> bytes:
    return number.to_bytes(8, "big")
