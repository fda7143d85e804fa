"""Adds to the spans of the OpenAI Agents SDK what their instrumentations leave out."""

from __future__ import annotations

from typing import Any

from agents import get_current_span

from ._answer import NotAllowed
from ._spans import current_span


class CallSpans:
    """A call's context with its spans, in the SDK and in OpenTelemetry.

    Create it when the call starts: a guardrail runs within a span of its own.
    """

    def __init__(self, context: Any) -> None:
        self.context = context
        self._own = get_current_span()
        self.exported = current_span(context.tool_name)

    def add_call_id(self) -> None:
        """Let the ledger count the span and the guard's report as one call."""
        if self.exported is not None and self.context.tool_call_id:
            call_id = self.context.tool_call_id
            self.exported.set_attribute("gen_ai.tool.call.id", call_id)

    def mark_refused(self, refused: NotAllowed) -> None:
        """Mark the call as failed.

        The SDK traces it as a success, which the ledger would read as an ignored
        denial.
        """
        if self._own is not None and self._own.span_data.type == "function":
            data = {"tool_name": self.context.tool_name}
            self._own.set_error({"message": str(refused), "data": data})

        # Not every instrumentation passes that error on.
        if self.exported is not None:
            self.exported.set_attribute("error.type", type(refused).__name__)
