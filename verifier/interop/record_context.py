"""What a record proves beyond its query (formats.md section 22.6). Nothing here refuses a file."""

from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from entry_kinds import ALL_TENANTS, Kind, kinds_of, raised_version
from logs import LOG_STRIDE, Message
from tenant_pages import KIND
from tenant_record import CoveredLog, Record, overlap
from verify_tlog_proof import Wrong

DAY_NS = 24 * 3600 * 10**9
BLOCKED_RUNS_APPLY_VERSION = 4


class Moment(NamedTuple):
    entry: int
    unix_ns: int


class Context:
    def __init__(self, record: Record) -> None:
        self.record = record
        self.moments = [Moment(index, entry.core["committed_unix_ns"]) for index, entry in record.entries.items()]
        present = {log.pages.checkpoint.number for log in record.logs}
        absent = sorted(set(range(max(present))) - present)
        self.missing_logs = [range(number * LOG_STRIDE, (number + 1) * LOG_STRIDE) for number in absent]
        self.start = Moment(record.period.start, self.start_unix_ns())
        self.end = Moment(record.period.stop, self.end_unix_ns())

    def facts(self) -> Message:
        period, entries = self.record.period, self.record.entries
        return {
            "start_unix_ns": self.start.unix_ns,
            "end_unix_ns": self.end.unix_ns,
            "has_earlier_containments": self.has_earlier(Kind.CONTAINMENT, 0),
            "has_earlier_approvals": self.has_earlier(Kind.APPROVAL, self.approval_horizon()),
            "has_blocked_calls_that_ran": self.has_blocked_calls_that_ran(),
            "has_every_silence": self.has_every_silence() if self.record.query["activity"] else False,
            "outcomes_despite_block": [
                index for index in entries if index in period and Kind.RAN_DESPITE_BLOCK in kinds_of(entries[index])
            ],
        }

    def start_unix_ns(self) -> int:
        query = self.record.query
        first = next((at.unix_ns for at in self.moments if at.entry >= query["from_index"]), self.covered_unix_ns())
        lacks_beginning = self.record.logs[0].pages.checkpoint.number != 0 and not query["from_index"]
        return max(int(query["from_unix_ns"]), 0 if lacks_beginning else first)

    def end_unix_ns(self) -> int:
        query, stop = self.record.query, self.record.period.stop
        if stop > self.record.logs[-1].end:
            return self.covered_unix_ns()
        if query["to_index"] and stop == query["to_index"]:
            return next((at.unix_ns for at in reversed(self.moments) if at.entry < stop), 0)
        return int(query["to_unix_ns"])

    def covered_unix_ns(self) -> int:
        for log in reversed(self.record.logs):
            for at in reversed(self.moments):
                if at.entry in covered(log):
                    repairs = self.record.repairs_of(log)
                    is_misdated = any(at.unix_ns > after for after, _ in repairs)
                    return min(until for _, until in repairs) if is_misdated else at.unix_ns
        return 0

    def approval_horizon(self) -> int:
        """Returns `H`."""
        oldest_ns = self.start.unix_ns - 2 * DAY_NS
        too_old = list(takewhile(lambda at: at.entry < self.start.entry and at.unix_ns < oldest_ns, self.moments))
        return too_old[-1].entry + 1 if too_old else 0

    def has_earlier(self, kind: Kind, first: int) -> bool:
        if any(first < log.stop <= self.start.entry for log in self.missing_logs):
            return False
        window = range(first, self.start.entry)
        return all(self.has_all(log, kind, window, log.pages.first_keyed) for log in self.record.logs)

    def has_blocked_calls_that_ran(self) -> bool:
        period = self.record.period
        if any(overlap(log, period) for log in self.missing_logs):
            return False
        return all(self.has_all(log, Kind.RAN_DESPITE_BLOCK, period, first_judged(log)) for log in self.record.logs)

    def has_all(self, log: CoveredLog, kind: Kind, window: range, listed_from: int | None) -> bool:
        window = overlap(window, covered(log))
        listed_from = log.end if listed_from is None else listed_from
        if not all(index in log.pages.entries for index in overlap(window, range(listed_from))):
            return False

        try:
            for tenant in (self.record.tenant, ALL_TENANTS):
                key = (KIND, tenant, kind.name)
                for position in log.span(key, range(max(window.start, listed_from), window.stop)):
                    log.require(key, position)
        except Wrong:
            return False
        return True

    def has_every_silence(self) -> bool:
        return all(duration_ns <= DAY_NS for log in self.record.logs for duration_ns in self.run_durations(log))

    def run_durations(self, log: CoveredLog) -> Iterator[int]:
        """Yields how long each run lasts that lies between two events of the file."""
        key = (KIND, self.record.tenant, Kind.EVENT.name)
        span = log.span(key, self.record.period)
        if not span:
            return

        previous = None
        for position, index in log.pages.known_lists[key].indexes.items():
            if position in span and index in log.pages.entries:
                unix_ns = log.pages.entries[index].core["committed_unix_ns"]
                if previous and position > previous[0] + 1:
                    yield unix_ns - previous[1]
                previous = position, unix_ns


def covered(log: CoveredLog) -> range:
    return range(log.pages.checkpoint.first, log.end)


def first_judged(log: CoveredLog) -> int | None:
    """Returns where the lists of RAN_DESPITE_BLOCK begin."""
    entries = log.pages.entries.items()
    return next((index for index, entry in entries if raised_version(entry) >= BLOCKED_RUNS_APPLY_VERSION), None)
