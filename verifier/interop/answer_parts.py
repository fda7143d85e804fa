"""An answer over several logs: which parts it must have, and whether it is complete (formats.md section 21.5)."""

from collections import deque
from collections.abc import Iterator

import entry_keys
from entry_keys import BOTH, DOWN, NOWHERE, PARENT_SESSION, SESSION
from event_links import Key
from formats import message
from logs import LOG_STRIDE, Message, widen
from protobuf import LINEAGE_PAGE
from proven_lists import FileLogs, LogAnswer
from verify_evidence import decoded
from verify_tlog_proof import Undecided, Wrong

MAX_STARTS, MAX_KEY_BYTES = 64, 8192


class AnswerParts:
    """The verified pages of `pages/`. `stretches` are the parts of step 1, one for each log."""

    def __init__(self, file: FileLogs, pages: list[bytes]) -> None:
        self.file, self.pages = file, deque(pages)
        self.parts: list[LogAnswer] = []
        self.stretches: list[LogAnswer] = []
        self.passed: list[LogAnswer] = []
        self.is_too_narrow = False
        asked = file.files.get("question.binpb")
        self.query = None if asked is None else decoded(message("LineageQuestion"), asked)

        self.has_all_parts = self.read_stretches() and self.read_follow_ups()
        if self.pages:
            raise Wrong("page-order", "a page follows the last one of the answer")
        self.window = range(self.stretches[0].window.start, self.stretches[-1].window.stop)
        self.newest = next((part for part in reversed(self.stretches) if part.ended), self.stretches[0])

    def is_complete(self, reported_logs: set[int], first_index: int = 0) -> bool:
        """`reported_logs` are those of which a collector has reported a loss. No start has an entry before `first_index`."""
        if not self.has_all_parts or self.is_too_narrow or not self.newest.covers_times():
            return False

        query, last = self.query or self.newest.question, self.newest.checkpoint
        if query["from_unix_ns"] and 0 < self.window.start == self.stretches[0].checkpoint.first:
            return False
        if query["to_unix_ns"] and last.end and (self.window.stop == last.end.size or not widen(query, last.repairs)[1]):
            return False

        logs = (part.checkpoint for part in self.passed)
        return not any((log.end.has_lost and log.first >= first_index) or (log.end.map_root and log.number in reported_logs) for log in logs)

    def read_stretches(self) -> bool:
        newest = self.file.logs[-1][0]
        first = self.query["from_index"] // LOG_STRIDE if self.query else newest.number
        last = max(first, self.query["to_index"] // LOG_STRIDE) if self.query else first

        for number in range(first, last + 1):
            if not self.pages:
                return False
            request = self.request_for(self.query, number) if self.query else None
            part = self.read_part(number, request)
            self.stretches.append(part)
            if not part.ended:
                return False

            has_end_time = part.question["to_unix_ns"]
            if has_end_time and part.window.stop < part.limit:
                break
            if part.checkpoint.end and request and not request["to_index"]:
                if part.reaches_log_end():
                    self.passed.append(part)
                elif number < last or not has_end_time:
                    raise Wrong("logs", f"log {number} is not answered to its end")
            elif number < last:
                raise Undecided("logs", f"the policy lacks the end of log {number}")
        return True

    def request_for(self, query: Message, number: int) -> Message:
        """Returns the query for one log. An index of 0 leaves that edge to the log."""
        newest = self.file.logs[-1][0]
        ends = newest.ledger_policy.ends_of(newest.ledger)
        request = dict(query)
        if query["from_unix_ns"]:
            request["from_index"] = 0
        if query["to_unix_ns"] or number < query["to_index"] // LOG_STRIDE:
            request["to_index"] = 0
        if (end := ends.get(number)) and query["to_index"] > (end.size_by_key if query["starts"] else end.size):
            request["to_index"] = 0

        # An answer from before a repair of time is honest, but incomplete.
        repairs = [end.misdated for later, end in ends.items() if later >= number and end.misdated]
        if repairs and (answered := decoded(LINEAGE_PAGE, self.pages[0])["question"]):
            times = answered["from_unix_ns"], answered["to_unix_ns"]
            self.is_too_narrow |= times != widen(query, repairs)
            request["from_unix_ns"], request["to_unix_ns"] = times
        return request

    def read_follow_ups(self) -> bool:
        if len(self.stretches) == 1:
            return True

        lists: dict[Key, list[int]] = {}
        known = {index: keys for part in self.parts for index, keys in part.known.items()}
        given = {part: dict(part.lists) for part in self.stretches if part.window}
        pending: list[tuple[Key, int, int]] = []
        for key in entry_keys.walk(self.query, lists, known, pending):
            for stretch, own in given.items():
                if key in own:
                    continue
                if not self.pages:
                    return False
                part = self.read_part(stretch.checkpoint.number, follow_up(stretch, own, pending))
                if not part.ended:
                    return False
                own.update(part.lists)
                known.update(part.known)
            lists[key] = [index for own in given.values() for index in own[key]]
        return True

    def read_part(self, number: int, request: Message | None) -> LogAnswer:
        page = decoded(LINEAGE_PAGE, self.pages.popleft())
        part = LogAnswer(*self.file.basis(page), request)
        if part.checkpoint.number != number:
            raise Wrong("logs", f"a part of log {number} is missing")

        part.push(page)
        while self.pages and not part.ended:
            part.push(decoded(LINEAGE_PAGE, self.pages.popleft()))
        self.parts.append(part)
        return part


def follow_up(stretch: LogAnswer, given: dict[Key, list[int]], pending: list[tuple[Key, int, int]]) -> Message:
    """Returns the query of step 3."""
    query = stretch.question
    direction = DOWN if query["direction"] in (DOWN, BOTH) else NOWHERE

    def lacking() -> Iterator[Key]:
        for node, way, distance in pending:
            is_read = not distance or (distance < query["depth"] and entry_keys.leads(node[0], way))
            lacks_children = direction == DOWN and node[0] == SESSION and (PARENT_SESSION, *node[1:]) not in given
            if is_read and (node not in given or lacks_children):
                yield node

    starts: list[Message] = []
    key_bytes = 0
    for dimension, tenant, value in dict.fromkeys(lacking()):
        key_bytes += len((tenant + value).encode())
        if len(starts) == MAX_STARTS or (starts and key_bytes > MAX_KEY_BYTES):
            break
        starts.append({"dimension": dimension, "tenant_id": tenant, "value": value, "one_of": None})
    return dict(query, starts=starts, direction=direction, depth=0, kinds=[], from_unix_ns=0, to_unix_ns=0)
