"""The collector's public operations."""

from __future__ import annotations

import math
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from urllib.parse import quote

from proofline.v1 import api_pb2, entry_pb2, event_pb2
from proofline.v1.event_pb2 import ActionOutcome, Event
from proofline.v1.filter_pb2 import FilterItem

from . import _events, _watch
from ._errors import (
    CollectorError,
    ConfigError,
    EventIdReused,
    InvalidEvent,
    Pending,
    Refused,
    Rejected,
    SetAside,
    Unavailable,
)
from ._events import ARGUMENTS, RESULT, Content, Draft
from ._filter import Filter
from ._journal import Failure, Journal, OpenIntent
from ._lane import Lane, NotAppended
from ._logs import Logs
from ._nodes import Deadline, Nodes
from ._profile import read_profile, read_seed
from ._receipts import check_entry
from ._results import Proof, Receipt
from ._signing import Signer
from ._uploads import Uploader

_LANES_MAX = 64
_DEDUPLICATION_VERSION = 4


@dataclass(frozen=True)
class Decision:
    """The ledger's answer to a proposal. It is true only if the action may run."""

    receipt: Receipt
    _draft: Draft = field(repr=False)
    approval: api_pb2.ApprovalState = api_pb2.APPROVAL_STATE_UNSPECIFIED
    """The state of the approval request when the wait for it ended."""
    unreadable: str = ""
    """Why the action is refused despite a verdict of ALLOW. It may quote arguments."""

    @property
    def allowed(self) -> bool:
        """Whether the action may run, once. Never true for a duplicate."""
        return self.receipt.verdict == event_pb2.VERDICT_ALLOW and not self.unreadable

    @property
    def needs_approval(self) -> bool:
        return self.receipt.verdict == event_pb2.VERDICT_REQUIRE_APPROVAL

    def __bool__(self) -> bool:
        return self.allowed


class Collector:
    """Appends events to one lane of a ledger.

    Events and content pass the privacy filter, and the tool maps read each call.

    Threads may share it, and take turns. Each process needs a lane of its own. The
    first call connects, and delivers what an earlier process left in the journal.
    """

    def __init__(
        self,
        profile: str | os.PathLike[str],
        *,
        lane: int = 0,
        journals: str | os.PathLike[str] | None = None,
        timeout_s: float = 30.0,
        verify: bool = True,
    ) -> None:
        """Reads a profile, locks the lane's journal, and starts `proofline-guard`.

        Args:
            profile: The file that `proofline access join answer` wrote.
            lane: 0 to 63.
            journals: The journal's directory. Default: `journals` beside the profile.
            timeout_s: The deadline of each call, including its retries.
            verify: Whether each call waits for the proof of its entries, and checks it.
        """
        if not 0 <= lane < _LANES_MAX:
            raise ConfigError(f"lane must be 0 to {_LANES_MAX - 1}, not {lane}")
        if not 0 < timeout_s < math.inf:
            raise ConfigError(f"timeout_s must be positive and finite, not {timeout_s}")
        self._timeout_s = timeout_s
        self._verifies = verify

        self._profile = read_profile(Path(profile).absolute())
        collector_id = self._profile.collector_id
        self._signer = Signer(read_seed(self._profile.key), collector_id, lane)
        self._logs = Logs(self._profile)
        self._nodes = Nodes(self._profile, self._logs.newest)

        directory = Path(journals or self._profile.path.parent / "journals").absolute()
        self._journal = Journal(
            directory / f"{quote(collector_id, safe='')}-{lane}.sqlite3",
            owner=f"lane {lane} of {collector_id} at {self._profile.origin}",
        )
        try:
            self._filter = Filter(self._profile, directory, self._nodes, self._logs)
        except BaseException:
            self._journal.close()
            raise

        self._lane = Lane(
            self._journal, self._signer, self._nodes, self._logs, self._filter
        )
        self._uploader = Uploader(self._journal, self._nodes, collector_id)
        self._abandon_intents()

    def append(
        self, event: Event, content: Content | None = None, *, deduplicate: bool = True
    ) -> Receipt:
        """Returns once the event is proven to be in the log, and its content is stored.

        If you set `event.event_id`, the ledger records the event once however often
        you append it, unless `deduplicate` is false.
        """
        deadline = Deadline(self._timeout_s)
        item = self._item(event, content or {}, deduplicate=deduplicate)
        [filtered] = self._filter.record([item], deadline)
        draft = _events.make_draft(filtered, content or {}, self._signer)
        return self._append([draft], deadline)[0]

    def append_batch(
        self,
        events: Iterable[Event | tuple[Event, Content]],
        *,
        deduplicate: bool = True,
    ) -> list[Receipt]:
        """Appends up to 4,096 events as consecutive entries, like `append`."""
        deadline = Deadline(self._timeout_s)
        pairs = [item if isinstance(item, tuple) else (item, {}) for item in events]
        items, drafts = [], []
        for offset, (event, content) in enumerate(pairs):
            with _naming(offset):
                items.append(self._item(event, content, deduplicate=deduplicate))
        for offset, filtered in enumerate(self._filter.record(items, deadline)):
            with _naming(offset):
                drafts.append(
                    _events.make_draft(filtered, pairs[offset][1], self._signer)
                )

        _events.check_batch(drafts)
        return self._append(drafts, deadline)

    def propose(
        self,
        intent: Event,
        arguments: str | bytes | None = None,
        *,
        wait_s: float = 0.0,
        deduplicate: bool = True,
    ) -> Decision:
        """Asks whether an action may run. If it is allowed, run it and `report`.

        The tool maps read `arguments` as JSON. They are stored as content, and an
        approval covers exactly them. This waits for one for up to `wait_s`.
        """
        if not intent.HasField("action_intent"):
            raise InvalidEvent("the body of a proposal must be an ActionIntent")

        decision = self._read_and_propose(intent, arguments, deduplicate=deduplicate)
        if decision.needs_approval and wait_s > 0:
            return self.wait_for_approval(decision, wait_s)
        return decision

    def wait_for_approval(self, decision: Decision, wait_s: float) -> Decision:
        """Waits for a person's answer. If they approve, proposes the action again."""
        if not decision.needs_approval:
            raise InvalidEvent(f"entry {decision.receipt.index} needs no approval")

        state = _watch.await_approval(
            self._nodes,
            self._profile.collector_id,
            decision.receipt.index,
            wait_s,
            self._timeout_s,
        )
        if state == api_pb2.APPROVAL_STATE_GRANTED:
            draft = decision._draft
            repeat = _events.repeat_intent(draft.stated or draft.event)
            decision = self._read_and_propose(
                repeat, draft.arguments, deduplicate=False
            )
        return replace(decision, approval=state)

    def report(
        self,
        decision: Decision,
        outcome: ActionOutcome | event_pb2.OutcomeStatus,
        result: str | bytes | None = None,
    ) -> Receipt:
        """Appends the outcome of an action, also of one that ran although denied."""
        if not isinstance(outcome, ActionOutcome):
            outcome = ActionOutcome(status=outcome)
        if not outcome.status:
            raise InvalidEvent("the outcome has no status")

        content = {} if result is None else {RESULT: result}
        intent = decision._draft
        item = _events.filter_item(
            _events.outcome_event(intent.event, outcome), content
        )
        item.intent = intent.event.SerializeToString()
        if intent.arguments is not None:
            item.arguments = _events.as_bytes(intent.arguments)

        deadline = Deadline(self._timeout_s)
        [filtered] = self._filter.record([item], deadline)
        draft = _events.make_draft(filtered, content, self._signer, intent.event)
        resolves = decision.receipt.index if decision.allowed else None
        return self._append([draft], deadline, resolves)[0]

    def verify(self, receipt: Receipt) -> Receipt:
        """Returns the receipt with its proof, as calls do unless `verify` is false."""
        return self._verify_batch([receipt], Deadline(self._timeout_s))[0]

    def find(self, session_id: str, event_ids: Sequence[bytes]) -> list[int | None]:
        """Returns the entry of each deduplicated event, or None. It is not verified."""
        deadline = Deadline(self._timeout_s)
        self._require_deduplication(deadline)

        # The log may have the session under a pseudonym.
        named = Event(
            tenant_id=self._profile.tenant, session={"session_id": session_id}
        )
        [spelled] = self._filter.sign([named.SerializeToString()], deadline)
        session_id = Event.FromString(spelled).session.session_id

        request = api_pb2.FindEventsRequest(collector_id=self._profile.collector_id)
        for event_id in event_ids:
            request.events.add(session_id=session_id, event_id=event_id)
        found = self._nodes.call(
            "Ingest/FindEvents", request, api_pb2.FindEventsResponse, deadline
        )
        return [index or None for index in found.indexes]

    def watch_containments(
        self, from_index: int = 0
    ) -> Iterator[api_pb2.WatchContainmentResponse]:
        """Yields each change of the tenant's containments once, until `close`.

        To resume later, pass the last `next_index`. The changes are not verified.
        """
        tenant = self._profile.tenant
        if not tenant:
            raise ConfigError(f"{self._profile.path} lacks collector.tenant")
        return _watch.watch_containments(
            self._nodes, tenant, from_index, self._timeout_s
        )

    def flush(self) -> None:
        """Delivers what is in the journal. Raises `SetAside` if there are failures."""
        deadline = Deadline(self._timeout_s)
        self._lane.flush(deadline)
        self._uploader.flush(deadline)

        if failures := self.failures():
            raise SetAside(
                f"{failures[0].reason} (failure 1 of {len(failures)} in the journal: "
                "see failures(), then dismiss() each)"
            )

    def failures(self) -> list[Failure]:
        """Lists what failed for good after its caller had left."""
        return self._journal.failures()

    def dismiss(self, failure: Failure) -> None:
        """Deletes a failure from the journal, with its events and their content."""
        self._journal.remove(failure.id)

    def close(self) -> None:
        """Reports UNKNOWN for unreported actions, flushes, and unlocks the journal."""
        if self._nodes.is_closed:
            return

        try:
            self._abandon_intents()
            self.flush()
        finally:
            self._disconnect()

    def __enter__(self) -> Collector:
        return self

    def __exit__(self, _type: object, error: object, _traceback: object) -> None:
        # Do not wait for a second timeout: the next process delivers the journal.
        if isinstance(error, (Pending, Unavailable, KeyboardInterrupt)):
            self._disconnect()
        else:
            self.close()

    def _item(self, event: Event, content: Content, *, deduplicate: bool) -> FilterItem:
        event = _events.copy_event(event)
        event.tenant_id = event.tenant_id or self._profile.tenant
        event.vantage = event.vantage or self._profile.vantage
        event.deduplicate = deduplicate and bool(event.event_id)
        return _events.filter_item(_events.complete(event), content)

    def _append(
        self, drafts: Sequence[Draft], deadline: Deadline, resolves: int | None = None
    ) -> list[Receipt]:
        if any(draft.event.deduplicate for draft in drafts):
            self._require_deduplication(deadline)

        batch_id = self._journal.enqueue(drafts, resolves=resolves)
        try:
            receipts = self._lane.deliver(batch_id, deadline)
        except NotAppended:
            raise
        except CollectorError as error:
            raise _pending("the events are", error) from error

        return self._complete(drafts, receipts, deadline)

    def _read_and_propose(
        self, intent: Event, arguments: str | bytes | None, *, deduplicate: bool
    ) -> Decision:
        """Has the tool maps read the call, and again if they change meanwhile."""
        content = {} if arguments is None else {ARGUMENTS: arguments}
        item = self._item(intent, content, deduplicate=deduplicate)
        stated = Event.FromString(item.event)
        unknown = ActionOutcome(status=event_pb2.OUTCOME_STATUS_UNKNOWN)

        deadline = Deadline(self._timeout_s)
        while True:
            filtered = self._filter.propose(item, deadline)
            draft = _events.make_draft(filtered, content, self._signer)

            # If it is abandoned, its outcome must fit into an event too.
            _events.check_limits(_events.outcome_event(draft.event, unknown))
            try:
                return self._propose(replace(draft, stated=stated), deadline)
            except Rejected as error:
                if error.receipts[0].rejection != "STALE_TOOL_MAPS":
                    raise

    def _propose(self, draft: Draft, deadline: Deadline) -> Decision:
        if draft.event.deduplicate:
            self._require_deduplication(deadline)

        batch_id = self._journal.enqueue([draft], is_proposal=True)
        [receipt] = self._lane.deliver(batch_id, deadline)
        is_allowed = receipt.verdict == event_pb2.VERDICT_ALLOW
        try:
            [receipt] = self._complete([draft], [receipt], deadline)
        except BaseException:
            if is_allowed:
                self._lane.abandon(OpenIntent(receipt.index, receipt.event, False))
            raise

        # Before apply version 7, the ledger may allow an unreadable call.
        kinds = [finding.kind for finding in receipt.response.findings]
        if (
            is_allowed
            and draft.unreadable
            and entry_pb2.FINDING_KIND_APPROVED not in kinds
        ):
            denied = ActionOutcome(
                status=event_pb2.OUTCOME_STATUS_DENIED, error_type="unreadable"
            )
            outcome = Draft(_events.outcome_event(draft.event, denied))
            self._append([outcome], deadline, receipt.index)
            return Decision(receipt, draft, unreadable=draft.unreadable)

        # A crash before this write leaves CANCELLED, and one after it UNKNOWN.
        if is_allowed:
            self._journal.permit(receipt.index)
            return Decision(receipt, draft)
        return Decision(receipt, draft, unreadable=draft.unreadable)

    def _complete(
        self, drafts: Sequence[Draft], receipts: list[Receipt], deadline: Deadline
    ) -> list[Receipt]:
        """Uploads the content of an acknowledged batch, and verifies its receipts."""
        try:
            # The upload comes first, because the checkpoint is being signed meanwhile.
            if any(draft.payloads for draft in drafts):
                self._upload(deadline)
            if self._verifies:
                receipts = self._verify_batch(receipts, deadline)

            for offset, receipt in enumerate(receipts):
                if receipt.rejection:
                    raise Rejected(
                        f"the ledger rejected event {offset + 1} of {len(receipts)} "
                        f"in entry {receipt.index}: {receipt.rejection}"
                    )
        except CollectorError as error:
            error.receipts = receipts
            raise
        return receipts

    def _upload(self, deadline: Deadline) -> None:
        try:
            self._uploader.flush(deadline)
        except (Refused, Unavailable) as error:
            raise _pending("the events are recorded; content is", error) from error

    def _verify_batch(
        self, receipts: list[Receipt], deadline: Deadline
    ) -> list[Receipt]:
        proofs: dict[int, Proof] = {}
        for offset, receipt in enumerate(receipts):
            if receipt.index not in proofs:
                # A duplicate names an entry of another batch.
                rest = 0 if receipt.duplicate else len(receipts) - offset - 1
                run = self._logs.prove(self._nodes, receipt.index, deadline, b"", rest)
                proofs.update(enumerate(run, receipt.index))
        return [self._verify(it, proofs[it.index], deadline) for it in receipts]

    def _verify(self, receipt: Receipt, proof: Proof, deadline: Deadline) -> Receipt:
        check_entry(receipt, proof.core)

        first, repeat = proof.core.event.event, receipt.signed_event
        if receipt.duplicate and not self._filter.is_repeat(first, repeat, deadline):
            raise EventIdReused(
                f"entry {receipt.index} is a different event with the id "
                f"{receipt.event.event_id.hex()}: give this one an id of its own"
            )
        return replace(receipt, proof=proof)

    def _require_deduplication(self, deadline: Deadline) -> None:
        if self._filter.apply_version >= _DEDUPLICATION_VERSION:
            return

        request = api_pb2.GetCollectorHeadRequest(
            collector_id=self._profile.collector_id, lane=self._signer.lane
        )
        head = self._nodes.call(
            "Ingest/GetCollectorHead",
            request,
            api_pb2.GetCollectorHeadResponse,
            deadline,
        )
        if head.apply_version < _DEDUPLICATION_VERSION:
            raise ConfigError(
                "deduplication by event id needs the upgrade to apply version "
                f"{_DEDUPLICATION_VERSION}. Until then, pass deduplicate=False"
            )
        self._filter.apply_version = head.apply_version

    def _abandon_intents(self) -> None:
        for intent in self._journal.open_intents():
            self._lane.abandon(intent)

    def _disconnect(self) -> None:
        self._nodes.close()
        self._filter.close()
        self._journal.close()


@contextmanager
def _naming(offset: int) -> Iterator[None]:
    try:
        yield
    except InvalidEvent as error:
        raise InvalidEvent(f"events[{offset}]: {error}") from None


def _pending(subject: str, cause: CollectorError) -> Pending:
    return Pending(
        f"{subject} in the journal for flush(), a later call or the next process. "
        f"Do not append again. Cause: {cause}"
    )
