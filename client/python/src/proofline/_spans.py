"""Finds a call's span in OpenTelemetry, if the program uses that."""

from __future__ import annotations

import sys
from typing import Any


def current_span(tool: str) -> Any:
    """Return the current span, unless it is one of the program's own."""
    tracing = sys.modules.get("opentelemetry.trace")
    span = None if tracing is None else tracing.get_current_span()
    names = (tool, f"execute_tool {tool}", f"{tool}.tool")
    return span if getattr(span, "name", None) in names else None


def mark_paused(span: Any) -> None:
    """Keep the ledger from reading the span of a paused call as its run."""
    if span is not None:
        span.set_attribute("proofline.decision", "paused")
