"""Runs the blocking client from an event loop, and passes cancellation on to it."""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from ._access import running
from ._authorization import cancellation
from ._call import AllowedCall
from ._outbox import FLUSH_TIMEOUT_S
from ._relay import Permit
from ._results import failed

# The threads that are running, each with the function that cancels its work.
_threads: dict[threading.Thread, Callable[[], None]] = {}


async def in_thread[Result](
    function: Callable[..., Result], /, *args: Any, **kwargs: Any
) -> Result:
    """Run a function to its end in a new thread, even if the task is cancelled."""
    future: Future[Result] = Future()
    _start(lambda: function(*args, **kwargs), future, lambda: None)
    return await asyncio.wrap_future(future)


async def authorized[Allowed: (Permit, AllowedCall)](
    ask: Callable[..., Allowed], /, *args: Any
) -> Allowed:
    """Request a verdict in a new thread.

    If the task is cancelled, the thread makes no further request. If the call is
    allowed anyway, its outcome is `cancelled`.
    """
    future: Future[Allowed] = Future()
    cancelled = threading.Event()

    def run() -> Allowed:
        cancellation.set(cancelled)
        return ask(*args)

    def release(done: Future[Allowed]) -> None:
        if done.exception() is None:
            done.result()._cancel()

    def cancel() -> None:
        cancelled.set()
        future.add_done_callback(release)

    try:
        _start(run, future, cancel)
        return await asyncio.wrap_future(future)
    except BaseException:
        cancel()
        raise


def succeeded(result: Any) -> dict[str, Any]:
    """Return the outcome of a call that returned a result."""
    return {"status": "succeeded", "result": result}


async def reported[Result](permit: Permit, call: Awaitable[Result]) -> Result:
    """Await an allowed call, and report its outcome."""
    try:
        with running(permit.answer):
            result = await call
    except BaseException as error:
        await in_thread(permit.report, **failed(error))
        raise

    await in_thread(permit.report, **succeeded(result))
    return result


def _start[Result](
    function: Callable[[], Result], future: Future[Result], cancel: Callable[[], None]
) -> None:
    """The loop's own pool is too small for this: an approval can take minutes."""
    context = contextvars.copy_context()

    def run() -> None:
        try:
            future.set_result(context.run(function))
        except BaseException as error:
            future.set_exception(error)
        finally:
            del _threads[thread]

    # A running future cannot be cancelled, so its result always arrives.
    future.set_running_or_notify_cancel()
    thread = threading.Thread(target=run, name="proofline", daemon=True)
    _threads[thread] = cancel
    thread.start()


# This runs before the outbox's own exit handler, which then delivers what it queues.
@atexit.register
def _finish_threads() -> None:
    threads = dict(_threads)
    for cancel in threads.values():
        cancel()

    deadline = time.monotonic() + FLUSH_TIMEOUT_S
    for thread in threads:
        if thread.is_alive():
            thread.join(max(0, deadline - time.monotonic()))
