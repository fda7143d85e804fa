"""Waits for what people decide: approvals and containments."""

from __future__ import annotations

from collections.abc import Iterator

from proofline.v1 import api_pb2
from proofline.v1.api_pb2 import WatchContainmentResponse

from ._errors import Refused, Unavailable
from ._nodes import Attempts, Deadline, Nodes, Retryable

_LONG_POLL_MAX_S = 20.0
_WATCH = "Control/WatchContainment"


def await_approval(
    nodes: Nodes, collector_id: str, index: int, wait_s: float, timeout_s: float
) -> api_pb2.ApprovalState:
    """Returns the state of an approval request once it is resolved, or after `wait_s`.

    Nodes may be unreachable for all of that time, and for `timeout_s` more.
    """
    wait = Deadline(wait_s)
    while True:
        request = api_pb2.AwaitApprovalsRequest(
            collector_id=collector_id,
            intent_indexes=[index],
            wait_ms=int(1_000 * min(wait.remaining_s(), _LONG_POLL_MAX_S)),
        )
        deadline = Deadline(wait.remaining_s() + timeout_s)
        response = nodes.call(
            "Ingest/AwaitApprovals", request, api_pb2.AwaitApprovalsResponse, deadline
        )
        if len(response.states) != 1:
            raise Refused("a node did not report on the approval", "INTERNAL")

        state = response.states[0]
        if state != api_pb2.APPROVAL_STATE_WAITING or wait.remaining_s() == 0:
            return state


def watch_containments(
    nodes: Nodes, tenant: str, from_index: int, timeout_s: float
) -> Iterator[WatchContainmentResponse]:
    request = api_pb2.WatchContainmentRequest(tenant_id=tenant, from_index=from_index)
    attempts: Attempts | None = None
    while not nodes.is_closed:
        try:
            for change in nodes.stream(_WATCH, request, WatchContainmentResponse):
                request.from_index, attempts = change.next_index, None
                if change.HasField("containment"):
                    yield change
        except (Refused, Unavailable) as error:
            # `Unavailable` comes only from a closed collector.
            if nodes.is_closed or isinstance(error, Unavailable):
                return

            # Another node has sent this index, so this one only lags.
            refusal = error
            if error.reason == "BEYOND_LOG" and request.from_index > from_index:
                nodes.fail_over()
                refusal = Retryable(str(error), error.reason)

            attempts = attempts or Attempts(nodes, _WATCH, Deadline(timeout_s))
            attempts.retry(refusal)
