"""Takes the current session along to code that runs elsewhere, or later."""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, cast

from ._call import AllowedCall, current_call
from ._context import Context
from ._session import Block, current, current_block, is_carried

Step = Callable[[], AbstractContextManager[None]]
Opener = Callable[[], AbstractContextManager[Step]]

_END = object()


def carry[Work](function: Work) -> Work:
    """Return a function or a stream that runs in the current session, in whichever
    thread or task it is used, also later.

    A stream is an iterator or an asynchronous one, such as the body of a response. It
    may open blocks of its own. Within a guarded tool, the call's guard is carried too.
    """
    context, caller = current(), current_call.get()
    opened = functools.partial(_opened, context, caller)

    if isinstance(function, AsyncIterator):
        return cast(Work, _async_stream(function, opened))
    if isinstance(function, Iterator):
        return cast(Work, _stream(function, opened))

    if context is None and caller is None:
        raise ValueError(
            "there is no session to carry: call `carry` within `proofline.session`"
        )
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(
            "a generator runs in the session of its consumer: call the function, and "
            "carry the generator that it returns"
        )
    if not callable(function):
        raise TypeError(
            f"`carry` takes a function or an iterator, not {type(function).__name__}"
        )
    return cast(Work, _function(function, opened))


def _function(function: Callable[..., Any], opened: Opener) -> Callable[..., Any]:
    @functools.wraps(function)
    async def asynchronous(*args: Any, **kwargs: Any) -> Any:
        with opened() as step, step():
            return await function(*args, **kwargs)

    @functools.wraps(function)
    def synchronous(*args: Any, **kwargs: Any) -> Any:
        with opened() as step, step():
            return function(*args, **kwargs)

    return asynchronous if inspect.iscoroutinefunction(function) else synchronous


def _stream(items: Iterator[Any], opened: Opener) -> Iterator[Any]:
    with opened() as step:
        try:
            while True:
                with step():
                    item = next(items, _END)
                if item is _END:
                    return
                yield item
        finally:
            if hasattr(items, "close"):
                with step():
                    items.close()


async def _async_stream(
    items: AsyncIterator[Any], opened: Opener
) -> AsyncIterator[Any]:
    with opened() as step:
        try:
            while True:
                with step():
                    item = await items.__anext__()
                yield item
        except StopAsyncIteration:
            return
        finally:
            if hasattr(items, "aclose"):
                with step():
                    await items.aclose()


@contextmanager
def _opened(context: Context | None, caller: AllowedCall | None) -> Iterator[Step]:
    """Open a block, and yield a function that makes it current for one step.

    The block lasts for all steps, because a task of one may outlive it. Between them,
    the consumer has its own session.
    """
    block = innermost = None if context is None else Block(lambda: context)

    @contextmanager
    def step() -> Iterator[None]:
        nonlocal innermost
        block_token = current_block.set(innermost)
        call_token = current_call.set(caller)
        carried_token = is_carried.set(True)
        try:
            yield
        finally:
            innermost = current_block.get()
            is_carried.reset(carried_token)
            current_call.reset(call_token)
            current_block.reset(block_token)

    if block is not None:
        block.open()
        block.is_used = True
    try:
        yield step
    finally:
        if block is not None:
            block.close()
