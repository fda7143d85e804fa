"""Puts what a framework's tool gave back into the terms of the relay.

Only the relay reads a result. An adapter just renames its framework's content blocks
into MCP's. An exception gives only a status and its type.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable
from typing import Any

from ._json import encodable_result

_ABANDONED = (asyncio.CancelledError, TimeoutError)


def failed(error: BaseException) -> dict[str, Any]:
    """Return the outcome of a call that raised.

    A cancellation or a timeout ends only the wait: a thread or a server may still
    finish the work. Frameworks wrap both in exceptions of their own.
    """
    cause: BaseException | None = error
    while cause is not None and not isinstance(cause, _ABANDONED):
        cause = cause.__context__
    status = "failed" if cause is None else "unknown"
    return {"status": status, "error_type": type(error).__name__}


def mcp_result(blocks: Iterable[Any], structured: Any = None) -> dict[str, Any]:
    """Return an MCP result. Its second member tells it from a tool's own object."""
    return {"content": list(blocks), "structuredContent": structured}


def text_block(value: Any) -> dict[str, Any]:
    """Return the block of a text, or of a value that the model reads as JSON."""
    text = value if isinstance(value, str) else json.dumps(encodable_result(value))
    return {"type": "text", "text": text}


def media_block() -> dict[str, Any]:
    """Return the block of an image, a sound or a file. The relay reads no such data."""
    return {"type": "resource", "resource": {"blob": ""}}


def renamed(block: dict[str, Any]) -> dict[str, Any]:
    """Rename a block that has its text in a member `text`, or a value in `json`."""
    name = next((it for it in ("text", "json") if it in block), None)
    is_text = name is not None and block.get("type", name) == name
    return text_block(block[name]) if name and is_text else media_block()
