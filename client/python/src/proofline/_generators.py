"""Reports the outcome of a generator when it ends, with the items that it yielded as
its result.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Generator
from typing import Any

from ._access import running
from ._json import encodable_result
from ._loop import authorized, in_thread
from ._relay import Permit
from ._results import failed

ITEMS_MAX = 10_000


class _Items:
    def __init__(self) -> None:
        self._first: list[Any] = []
        self._count = 0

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
    permit: Permit, generator: Generator[Any, Any, Any]
) -> Generator[Any, Any, Any]:
    """Return a generator that delegates to another, as `yield from` does."""

    def delegate() -> Generator[Any, Any, Any]:
        items = _Items()
        step: Callable[[Any], Any] = generator.send
        sent: Any = None
        try:
            yield
            while True:
                with running(permit.answer):
                    item = step(sent)
                items.add(item)
                try:
                    step, sent = generator.send, (yield item)
                except GeneratorExit:
                    with running(permit.answer):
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
    ask: Callable[[], Permit], start: Callable[[], AsyncGenerator[Any, Any]]
) -> AsyncGenerator[Any, Any]:
    """Like `reporting`, for an asynchronous generator.

    It requests the verdict when the first item is awaited, so as not to block the loop.
    """
    permit, items = await authorized(ask), _Items()
    try:
        generator = start()
        step: Callable[[Any], Awaitable[Any]] = generator.asend
        sent: Any = None
        while True:
            with running(permit.answer):
                item = await step(sent)
            items.add(item)
            try:
                step, sent = generator.asend, (yield item)
            except GeneratorExit:
                with running(permit.answer):
                    await generator.aclose()
                raise
            except BaseException as thrown:
                step, sent = generator.athrow, thrown
    except StopAsyncIteration:
        await in_thread(permit.report, **items.outcome())
    except BaseException as error:
        await in_thread(permit.report, **items.outcome(error))
        raise
