"""The relay for programs with an event loop."""

from __future__ import annotations

import asyncio
import contextvars
import functools
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from ._relay import Permit

Result = TypeVar("Result")


async def aside(
    function: Callable[..., Result], /, *args: Any, **kwargs: Any
) -> Result:
    """Run what waits for the relay in a thread of its own: approvals take minutes, and
    the loop has few threads.
    """
    thread = ThreadPoolExecutor(1, "proofline")
    call = functools.partial(contextvars.copy_context().run, function, *args, **kwargs)
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, call)
    finally:
        thread.shutdown(wait=False)


def succeeded(result: Any) -> dict[str, Any]:
    """Return the outcome of a call that gave a result."""
    return {"status": "succeeded", "result": result}


def failed(error: BaseException) -> dict[str, Any]:
    """Return the outcome of a call that raised."""
    status = "cancelled" if isinstance(error, asyncio.CancelledError) else "failed"
    return {"status": status, "error_type": type(error).__name__}


async def reported(
    permit: Permit,
    call: Awaitable[Result],
    *,
    on_result: Callable[[Result], dict[str, Any]] = succeeded,
    on_error: Callable[[BaseException], dict[str, Any]] = failed,
) -> Result:
    """Wait for a call that is allowed, and report what came of it."""
    try:
        result = await call
    except BaseException as error:
        await asyncio.shield(aside(permit.report, **on_error(error)))
        raise
    await aside(permit.report, **on_result(result))
    return result
