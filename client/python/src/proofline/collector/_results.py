"""What calls return, and errors carry. It imports nothing else of the collector."""

from __future__ import annotations

from dataclasses import dataclass, field

from proofline.v1 import entry_pb2, event_pb2
from proofline.v1.api_pb2 import EventReceipt
from proofline.v1.entry_pb2 import BatchPosition, EntryCore
from proofline.v1.event_pb2 import Event


@dataclass(frozen=True)
class Proof:
    """An entry that is under a checkpoint which the trust policy accepts."""

    origin: str
    tree_size: int
    core: EntryCore = field(repr=False)
    tlog_proof: bytes = field(repr=False)
    """The contents of a `.tlog-proof` file, for `proofline-verify`."""


@dataclass(frozen=True)
class Receipt:
    """What became of one event. Without `proof`, it is one node's word."""

    index: int
    """The event's entry. For a duplicate, the entry of the first event with its id."""
    response: EventReceipt
    position: BatchPosition = field(repr=False)
    signed_event: bytes = field(repr=False)
    proof: Proof | None = None

    @property
    def event(self) -> Event:
        return Event.FromString(self.signed_event)

    @property
    def duplicate(self) -> bool:
        return self.response.rejection == entry_pb2.REJECTION_REASON_DUPLICATE

    @property
    def rejection(self) -> str:
        """Why the ledger did not record the event, such as SESSION_SEALED, or ""."""
        if not self.response.rejection or self.duplicate:
            return ""

        reasons = entry_pb2.RejectionReason.DESCRIPTOR.values_by_number
        known = reasons.get(self.response.rejection)
        name = known.name if known else f"reason {self.response.rejection}"
        name = name.removeprefix("REJECTION_REASON_")
        return f"{name} ({self.response.field})" if self.response.field else name

    @property
    def verdict(self) -> event_pb2.Verdict:
        """Unspecified for a rejected event and for a duplicate."""
        if self.response.rejection:
            return event_pb2.VERDICT_UNSPECIFIED
        return self.response.verdict
