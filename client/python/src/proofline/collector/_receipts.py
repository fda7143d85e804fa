"""Reads receipts, and checks that the log holds what they say."""

from __future__ import annotations

from proofline.v1 import entry_pb2
from proofline.v1.api_pb2 import AppendResponse, EventReceipt
from proofline.v1.entry_pb2 import Batch, BatchPosition, EntryCore
from proofline.v1.event_pb2 import Event

from ._errors import ProofWrong
from ._results import Receipt
from ._signing import event_leaf


def split_response(batch: Batch, response: AppendResponse) -> list[Receipt]:
    """Returns a receipt for each event of a batch."""
    sent = (batch.epoch, batch.sequence, len(batch.events))
    if (response.epoch, response.sequence, len(response.events)) != sent:
        raise ProofWrong("a node returned the receipt of another batch")

    receipts = []
    for offset, (event, result) in enumerate(
        zip(batch.events, response.events, strict=False)
    ):
        position = BatchPosition(
            collector_id=batch.collector_id,
            lane=batch.lane,
            epoch=batch.epoch,
            sequence=batch.sequence,
            offset=offset,
            count=len(batch.events),
        )
        is_duplicate = result.rejection == entry_pb2.REJECTION_REASON_DUPLICATE
        index = result.duplicate_of if is_duplicate else response.first_index + offset
        receipts.append(Receipt(index, result, position, event))
    return receipts


def check_entry(receipt: Receipt, core: EntryCore) -> None:
    """Raises unless a proven entry holds the receipt's event and its verdict."""
    if receipt.duplicate:
        _check_first_event(receipt, core)
        return

    if receipt.rejection:
        rejection = core.rejection
        entry = (rejection.at, rejection.event_leaf)
        sent = (receipt.position, event_leaf(receipt.signed_event))
        result = EventReceipt(rejection=rejection.reason, field=rejection.field)
    else:
        entry = (core.event.at, core.event.event)
        sent = (receipt.position, receipt.signed_event)
        result = EventReceipt(
            verdict=core.decision.verdict,
            session_position=core.session.position,
            findings=core.decision.findings,
            action_digest=core.decision.action_digest,
            token=core.decision.token if core.decision.HasField("token") else None,
        )

    if entry != sent:
        raise ProofWrong(f"entry {receipt.index} does not hold the event that was sent")
    told = EventReceipt.FromString(receipt.response.SerializeToString())
    told.DiscardUnknownFields()
    if result != told:
        raise ProofWrong(f"the receipt's verdict is not that of entry {receipt.index}")


def _check_first_event(receipt: Receipt, core: EntryCore) -> None:
    first, event = Event.FromString(core.event.event), receipt.event
    is_own = core.event.at.collector_id == receipt.position.collector_id
    has_id = (first.event_id, first.session.session_id) == (
        event.event_id,
        event.session.session_id,
    )
    if not (is_own and has_id and event.deduplicate):
        raise ProofWrong(f"the event is no duplicate of entry {receipt.index}")
