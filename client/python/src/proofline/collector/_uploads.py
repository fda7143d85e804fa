"""Uploads the content of recorded events, and removes it from the journal."""

from __future__ import annotations

import logging
import threading

import grpc

from proofline.v1.payload_service_pb2 import (
    PayloadStatus,
    PutPayloadsRequest,
    PutPayloadsResponse,
    UploadedPayload,
)

from ._errors import Refused
from ._journal import Journal
from ._nodes import Attempts, Deadline, Nodes, parse_refusal

_log = logging.getLogger("proofline.collector")

_METHOD = "Payloads/PutPayloads"
_BATCH_MAX = 256
_BATCH_BYTES_MAX = 3 << 20
_CODE_NAMES = {code.value[0]: code.name for code in grpc.StatusCode}

# The ledger has decided that this content must not exist, so neither may our copy.
_UNWANTED = {"PAYLOAD_ERASED", "PAYLOAD_EXPIRED"}
_UNACCEPTABLE = {
    "MALFORMED",
    "NO_SUBJECT",
    "PAYLOAD_DROPPED",
    "TOO_LARGE",
    "UNKNOWN_COMMITMENT",
    "WRONG_PAYLOAD",
}


class Uploader:
    def __init__(self, journal: Journal, nodes: Nodes, collector_id: str) -> None:
        self._journal = journal
        self._nodes = nodes
        self._collector_id = collector_id
        self._lock = threading.Lock()

    def flush(self, deadline: Deadline) -> None:
        """Uploads all content whose events are in the log. A crash only repeats it."""
        attempts = Attempts(self._nodes, _METHOD, deadline)
        with deadline.holding(self._lock):
            while batch := self._journal.next_payloads(_BATCH_MAX, _BATCH_BYTES_MAX):
                if refusal := self._upload(batch, deadline):
                    self._nodes.fail_over()
                    attempts.retry(refusal)

    def _upload(
        self, batch: dict[int, UploadedPayload], deadline: Deadline
    ) -> Refused | None:
        """Returns the refusal of a payload that stays in the journal, if any does."""
        request = PutPayloadsRequest(
            collector_id=self._collector_id, payloads=batch.values()
        )
        response = self._nodes.call(_METHOD, request, PutPayloadsResponse, deadline)
        if len(response.statuses) != len(batch):
            raise Refused("a node did not report on every payload", "INTERNAL")

        done, failures, kept = [], [], None
        for (payload_id, payload), status in zip(
            batch.items(), response.statuses, strict=False
        ):
            refusal = _refusal(payload, status)
            if refusal is None or refusal.reason in _UNWANTED:
                done.append(payload_id)
            elif refusal.reason in _UNACCEPTABLE:
                _log.error("content was not stored: %s", refusal)
                done.append(payload_id)
                failures.append(str(refusal))
            else:
                kept = refusal

        self._journal.remove_payloads(done, failures)
        return kept


def _refusal(payload: UploadedPayload, status: PayloadStatus) -> Refused | None:
    if status.code == 0:
        return None

    message = f"the upload for entry {payload.index}: {status.message}"
    code = _CODE_NAMES.get(status.code, "UNKNOWN")
    return parse_refusal(code, message, status.details)
