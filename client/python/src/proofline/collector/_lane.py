"""Delivers the journal's batches to the ledger, each exactly once.

Always true:

- At most one batch is signed and unanswered, and it is on disk before it is sent.
- No position is signed twice. Positions live in memory only, and come from an opening
  with a fresh nonce, so a restarted process begins a new epoch.
- Events are signed again only once an opening has fenced their batch, and the ledger
  has shown that it lacks it.
"""

from __future__ import annotations

import logging
import os
import threading
from dataclasses import replace

from proofline.v1 import api_pb2
from proofline.v1.event_pb2 import (
    OUTCOME_STATUS_CANCELLED,
    OUTCOME_STATUS_UNKNOWN,
    VERDICT_ALLOW,
    ActionOutcome,
)

from ._checkpoint import LOG_SPAN
from ._errors import ProofWrong, Refused, Unavailable
from ._events import Draft, outcome_event
from ._filter import Filter
from ._journal import Journal, OpenIntent, QueuedBatch
from ._logs import Logs
from ._nodes import Deadline, Nodes
from ._receipts import split_response
from ._results import Receipt
from ._signing import Position, SignedBatch, Signer

_log = logging.getLogger("proofline.collector")

# Each opening is a permanent entry, so one batch may cause only a few.
_SIGNINGS_MAX = 3

# The epoch is over, and the events may go into the next one.
_EPOCH_OVER = {
    "EPOCH_FENCED",
    "EPOCH_CLOSED",
    "LANE_NOT_OPEN",
    "LOG_ENDED",
    "WRONG_SEQUENCE",
    "WRONG_PREVIOUS",
    "EQUIVOCATION",
}
# These events would be refused at any position. The last two are gRPC's own codes.
_UNACCEPTABLE = {
    "MALFORMED",
    "TOO_LARGE",
    "WEAK_KEY",
    "SIGNATURE_DOES_NOT_VERIFY",
    "BEYOND_QUOTA",
    "OUT_OF_RANGE",
    "INVALID_ARGUMENT",
}
# The ledger looks for a batch before it checks key and position. So these refusals of a
# fenced batch show that it lacks it; others concern the collector.
_NOT_IN_LOG = _EPOCH_OVER | _UNACCEPTABLE | {"KEY_NOT_REGISTERED"}


class NotAppended(Refused):
    """The batch is not in the log, and has left the queue."""


class Lane:
    """Thread-safe: calls take turns."""

    def __init__(
        self, journal: Journal, signer: Signer, nodes: Nodes, logs: Logs, filter: Filter
    ) -> None:
        self._journal = journal
        self._signer = signer
        self._nodes = nodes
        self._logs = logs
        self._filter = filter
        self._lock = threading.Lock()

        self._next: Position | None = None
        """None until the lane is opened, and after its epoch is over."""
        self._head = api_pb2.LaneHead()
        """The last batch before this epoch."""
        self._nonce = b""
        """Of an unanswered opening, which could arrive late and fence a new one."""

    def deliver(self, own_id: int, deadline: Deadline) -> list[Receipt]:
        """Delivers the caller's batch, after those that earlier callers left."""
        try:
            with deadline.holding(self._lock):
                try:
                    own = self._deliver_backlog(own_id, deadline)
                    assert own is not None, "only its caller removes an awaited batch"
                    return self._deliver_own(own, deadline)
                finally:
                    # Before the next call's turn, which must see it if it is signed.
                    self._journal.release(own_id)
        finally:
            self._journal.release(own_id)

    def flush(self, deadline: Deadline) -> None:
        with deadline.holding(self._lock):
            self._deliver_backlog(None, deadline)

    def abandon(self, intent: OpenIntent) -> None:
        """Queues the outcome of an allowed intent on which no caller will report."""
        # Only a caller that got the verdict can have run the action.
        status = (
            OUTCOME_STATUS_UNKNOWN if intent.is_permitted else OUTCOME_STATUS_CANCELLED
        )
        draft = Draft(outcome_event(intent.event, ActionOutcome(status=status)))
        self._journal.release(self._journal.enqueue([draft], resolves=intent.index))

    def _deliver_own(self, queued: QueuedBatch, deadline: Deadline) -> list[Receipt]:
        try:
            receipts = self._append(queued, deadline)
        except NotAppended:
            self._journal.remove(queued.id)
            raise

        self._journal.acknowledge(queued, receipts)
        return receipts

    def _deliver_backlog(
        self, own_id: int | None, deadline: Deadline
    ) -> QueuedBatch | None:
        """Delivers batches without a caller, up to the batch `own_id`."""
        while (queued := self._journal.next_batch(own_id)) and queued.id != own_id:
            try:
                if queued.is_proposal:
                    self._resolve_proposal(queued, deadline)
                else:
                    self._acknowledge_late(queued, self._append(queued, deadline))
            except NotAppended as refusal:
                _log.error("a batch was set aside: %s", refusal)
                self._journal.set_aside(queued.id, str(refusal))
        return queued

    def _resolve_proposal(self, queued: QueuedBatch, deadline: Deadline) -> None:
        """Finds out whether the ledger has a proposal whose caller gave up.

        It is fenced first. Appended now, it could use up an approval for nothing.
        """
        receipts = None
        if queued.signed is not None:
            if self._is_in_open_epoch(queued.signed):
                self._next = None
            receipts = self._look_up(queued.signed, deadline)

        if receipts is None:
            self._journal.remove(queued.id)
            return

        self._acknowledge_late(queued, receipts)
        if receipts[0].verdict == VERDICT_ALLOW:
            self.abandon(OpenIntent(receipts[0].index, receipts[0].event, False))

    def _acknowledge_late(self, queued: QueuedBatch, receipts: list[Receipt]) -> None:
        rejections = sorted({receipt.rejection for receipt in receipts} - {""})
        failure = ""
        if rejections:
            failure = f"the ledger rejected events: {', '.join(rejections)}"
            _log.error("events were set aside: %s", failure)
        self._journal.acknowledge(queued, receipts, failure)

    def _append(self, queued: QueuedBatch, deadline: Deadline) -> list[Receipt]:
        """Gets a batch into the log, in a new epoch or a new log if necessary."""
        signed, signings = queued.signed, 0
        refusal: Refused | None = None
        while True:
            if signed is not None and not self._is_in_open_epoch(signed):
                if receipts := self._look_up(signed, deadline):
                    return receipts
                signed = None

            if refusal is not None and refusal.reason in _UNACCEPTABLE:
                raise NotAppended(str(refusal), refusal.reason, refusal.metadata)
            if signed is None:
                signed = self._sign(queued, deadline)
                signings += 1

            try:
                return self._send(signed, deadline)
            except Refused as error:
                # Any other refusal awaits an operator; the same bytes may then succeed.
                if error.reason not in _EPOCH_OVER | _UNACCEPTABLE:
                    raise
                refusal, self._next = error, None

            if signings == _SIGNINGS_MAX:
                raise Refused(
                    f"{refusal}. Does another process use lane {self._signer.lane}?",
                    refusal.reason,
                    refusal.metadata,
                )

    def _sign(self, queued: QueuedBatch, deadline: Deadline) -> SignedBatch:
        events = self._filter.sign(queued.events, deadline)
        position = self._open(deadline)

        # If the write fails or is interrupted, the position is never used again.
        self._next = None
        signed = self._signer.sign_batch(position, events)
        self._journal.store_signed(queued.id, signed)
        self._next = replace(
            position, sequence=position.sequence + 1, previous=signed.digest
        )
        return signed

    def _is_in_open_epoch(self, signed: SignedBatch) -> bool:
        position = self._next
        return (
            position is not None
            and position.origin == self._logs.origin
            and position.epoch == signed.batch.epoch
            and position.previous == signed.digest
        )

    def _look_up(self, signed: SignedBatch, deadline: Deadline) -> list[Receipt] | None:
        """Fences a batch, and returns its receipts if the ledger has it."""
        self._open(deadline)
        head, batch = self._head, signed.batch
        if (batch.epoch, batch.sequence) > (head.epoch, head.sequence):
            return None

        try:
            return self._send(signed, deadline)
        except Refused as refusal:
            if refusal.reason in _NOT_IN_LOG and head.digest != signed.digest:
                return None
            raise
        except Unavailable as error:
            if error.reason == "LOG_NOT_HERE" and head.digest == signed.digest:
                raise NotAppended(
                    "the batch is in an ended log that no node keeps, so it has no "
                    "receipt. Do not append its events again",
                    error.reason,
                ) from error
            raise

    def _send(self, signed: SignedBatch, deadline: Deadline) -> list[Receipt]:
        # `Append` returns verdicts too, so proposals need no call of their own.
        request = api_pb2.AppendRequest(batch=signed.batch)
        response = self._nodes.call(
            "Ingest/Append", request, api_pb2.AppendResponse, deadline
        )

        if response.first_index // LOG_SPAN > self._logs.newest():
            raise ProofWrong("a node returned a receipt from an unknown log")
        return split_response(signed.batch, response)

    def _open(self, deadline: Deadline) -> Position:
        """Returns the next position, after opening the lane in the newest log."""
        while self._next is None or self._next.origin != self._logs.origin:
            origin = self._logs.origin
            try:
                self._open_in(origin, deadline)
            except Refused as refusal:
                if refusal.reason != "LOG_ENDED":
                    raise
                self._nonce = b""
                self._logs.follow(self._nodes, origin, deadline)
        return self._next

    def _open_in(self, origin: str, deadline: Deadline) -> None:
        self._nonce = self._nonce or os.urandom(16)
        opening = self._signer.sign_opening(origin, self._nonce)
        request = api_pb2.OpenLaneRequest(open=opening)
        opened = self._nodes.call(
            "Ingest/OpenLane", request, api_pb2.OpenLaneResponse, deadline
        )
        self._nonce = b""

        head, acknowledged = opened.last, self._journal.last_acknowledged()
        if (head.epoch, head.sequence) < acknowledged:
            failure = (
                f"the ledger has lost the batches of lane {self._signer.lane} after "
                f"epoch {head.epoch}, sequence {head.sequence}, up to epoch "
                f"{acknowledged[0]}, sequence {acknowledged[1]}: append their events "
                "again from your source"
            )
            _log.error("%s", failure)
            self._journal.rewind(head, failure)

        self._head = head
        self._next = Position(origin, opened.epoch, 1, head.digest)
