"""Unwraps the results of frameworks' tools where that loses nothing: the tool maps of
older relays need it.

Any other result is sent whole, and the relay reads it. An exception gives only a status
and its type.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from typing import Any

MCP_RESULT_MEMBERS = {"content", "structuredContent", "isError", "resultType", "_meta"}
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


def parsed(text: Any) -> Any:
    """Parse a text that holds a JSON object or list. Return anything else as it is."""
    value = _loaded(text)
    return (
        value
        if isinstance(value, (dict, list)) and not _resembles_mcp_result(value)
        else text
    )


def unwrapped(result: Mapping[str, Any]) -> Any:
    """Return an MCP result's structured content or texts, or all of it if it has more
    than these.
    """
    texts, structured = texts_of(result["content"]), result.get("structuredContent")
    if result.get("isError") or texts is None or _resembles_mcp_result(structured):
        return result
    if structured:
        return structured if not texts or repeats(texts, structured) else result
    return parsed(texts[0]) if len(texts) == 1 else [parsed(text) for text in texts]


def texts_of(blocks: Any) -> list[str] | None:
    """Return the texts of a list of content blocks, unless it has anything else."""
    if isinstance(blocks, list) and all(
        isinstance(it, dict) and it.get("type") == "text" for it in blocks
    ):
        return [block.get("text", "") for block in blocks]
    return None


def repeats(texts: list[str], structured: Any) -> bool:
    """Return whether the texts only repeat the structured content.

    Servers wrap a value that is not an object as `{"result": ...}`.
    """
    forms = [[structured]]
    if isinstance(structured, dict) and list(structured) == ["result"]:
        value = structured["result"]
        forms += [[value], value] if isinstance(value, list) else [[value]]
    return any(
        len(items) == len(texts)
        and all(
            item in (text, _loaded(text))
            for item, text in zip(items, texts, strict=False)
        )
        for items in forms
    )


def _loaded(text: Any) -> Any:
    try:
        return json.loads(text) if isinstance(text, str) else text
    except ValueError, RecursionError:
        return text


def _resembles_mcp_result(value: Any) -> bool:
    """The relay would unwrap such a value again, so whoever wrote it could have a read
    recorded as failed.
    """
    if not isinstance(value, dict) or not value.keys() <= MCP_RESULT_MEMBERS:
        return False
    return "structuredContent" in value or isinstance(value.get("content"), list)
