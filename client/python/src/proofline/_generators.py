"""Reports the outcome of a generator when it ends, with the items that it yielded as
its result.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from contextlib import AbstractContextManager
from typing import Any

from ._access import running
from ._call import AllowedCall
from ._json import encodable_result
from ._loop import in_thread
from ._relay import Permit
from ._results import failed

ITEMS_MAX = 10_000

_Allowed = Permit | AllowedCall


class Items:
    """Collects what a generator yields, and makes the outcome of it."""

    def __init__(self) -> None:
        self._first: list[Any] = []
        self._count = 0
        # Whether an item has decided the outcome, whatever follows.
        self.is_final = False

    def add(self, item: Any) -> None:
        self._count += 1
        if self._count <= ITEMS_MAX:
            self._first.append(encodable_result(item))

    def outcome(self, error: BaseException | None = None) -> dict[str, Any]:
        outcome: dict[str, Any] = {"status": "succeeded", "result": self._first}
        if self._count > ITEMS_MAX:
            outcome["records"] = self._count
        # A consumer that stops early has read what it got, and a cancelled call would
        # not count as a read.
        if isinstance(error, GeneratorExit):
            return outcome if self._count else {"status": "cancelled"}
        return outcome if error is None else {**outcome, **failed(error)}


def reporting(
    allowed: _Allowed, generator: Generator[Any, Any, Any]
) -> Generator[Any, Any, Any]:
    """Return a generator that delegates to another, as `yield from` does.

    Each of its steps runs within the call.
    """
    permit = _permit_of(allowed)

    def delegate() -> Generator[Any, Any, Any]:
        items = Items()
        step: Callable[[Any], Any] = generator.send
        sent: Any = None
        try:
            yield
            while True:
                with _running(allowed):
                    item = step(sent)
                items.add(item)
                try:
                    step, sent = generator.send, (yield item)
                except GeneratorExit:
                    with _running(allowed):
                        generator.close()
                    raise
                except BaseException as thrown:
                    step, sent = generator.throw, thrown
        except StopIteration as end:
            permit.report(**items.outcome())
            return end.value
        except BaseException as error:
            permit.report(**items.outcome(error))
            raise

    # Started, so that it also reports if it is closed before its first item.
    started = delegate()
    next(started)
    return started


async def reporting_async(
    ask: Callable[[], Awaitable[_Allowed]],
    start: Callable[[], AsyncGenerator[Any, Any]],
    collect: Callable[[], Items] = Items,
) -> AsyncGenerator[Any, Any]:
    """Like `reporting`, for an asynchronous generator.

    It requests the verdict when the first item is awaited, so as not to block the loop.
    """
    allowed, items = await ask(), collect()
    permit = _permit_of(allowed)
    try:
        generator = start()
        step: Callable[[Any], Awaitable[Any]] = generator.asend
        sent: Any = None
        while True:
            with _running(allowed):
                item = await step(sent)
            items.add(item)
            if items.is_final:
                await in_thread(permit.report, **items.outcome())
            try:
                step, sent = generator.asend, (yield item)
            except GeneratorExit:
                with _running(allowed):
                    await generator.aclose()
                raise
            except BaseException as thrown:
                step, sent = generator.athrow, thrown
    except StopAsyncIteration:
        await in_thread(permit.report, **items.outcome())
    except BaseException as error:
        await in_thread(permit.report, **items.outcome(error))
        raise


def streamed(
    allowed: _Allowed, result: Any, collect: Callable[[], Items] = Items
) -> Any:
    """Return a generator that stays within its call until it ends, or None."""
    if inspect.isgenerator(result):
        return reporting(allowed, result)
    if inspect.isasyncgen(result):
        ask = functools.partial(_given, allowed)
        return reporting_async(ask, lambda: result, collect)
    return None


async def _given(allowed: _Allowed) -> _Allowed:
    return allowed


def _permit_of(allowed: _Allowed) -> Permit:
    return allowed if isinstance(allowed, Permit) else allowed.permit


def _running(allowed: _Allowed) -> AbstractContextManager[Any]:
    return running(allowed.answer) if isinstance(allowed, Permit) else allowed.running()
