"""The block around an agent's run, and which context a call has.

Each thread and task has its own current block.
"""

from __future__ import annotations

import contextvars
import functools
import inspect
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar, Token
from typing import Any, TypeVar, cast

from ._context import Context, Credential, Id, parse_id, parse_members

Function = TypeVar("Function", bound=Callable[..., Any])

CARRY = (
    "To continue a session in another thread, or after its block, wrap the function "
    "in `proofline.carry`"
)

_current: ContextVar[Block | None] = ContextVar("proofline_session", default=None)
# The prompt of a `using_prompt` that is outside any block.
_prompt: ContextVar[str | None] = ContextVar("proofline_prompt", default=None)
_probe: ContextVar[object] = ContextVar("proofline_probe")
# The open blocks of all threads and tasks, by session.
_open: dict[str, list[Block]] = {}
_open_lock = threading.Lock()


def session(  # noqa: PLR0913 - all but the id optional
    id: Id,
    *,
    subject: Id | None = None,
    agent: str | None = None,
    purpose: str | None = None,
    credential: Credential | None = None,
    parent: Id | None = None,
    prompt: str | None = None,
) -> Block:
    """Set the context of every call and event within a `with` or `async with` block,
    and within its tasks.

    `subject` is the person for whom the agent acts, and `prompt` what it was asked.
    `credential` is an id, or a mapping such as
    `{"credential_id": "tok-1", "scopes": ["read"]}`.

    A nested block is a sub-agent: its parent is the outer session, from which it
    inherits all but the prompt. `parent` names another parent, and `parent=""` none.
    """
    own_id = parse_id("session", id)
    given = parse_members(
        subject=subject,
        agent=agent,
        purpose=purpose,
        credential=credential,
        parent=parent,
        prompt=prompt,
    )

    for name, value in {"id": own_id, **given}.items():
        if not value and name not in ("parent", "prompt"):
            raise ValueError(f"the session's {name} is empty")
    if given.get("parent") == own_id:
        raise ValueError(f"the session {own_id!r} cannot be its own parent")

    return Block(lambda: with_default_prompt(_derive(own_id, given)))


@contextmanager
def using_prompt(prompt: str) -> Iterator[None]:
    """Set only the prompt: of the current session, or else of the calls and sessions
    within the block and its tasks.

    A new thread does not inherit it: start the thread's function with
    `contextvars.copy_context().run`.
    """
    if not isinstance(prompt, str):
        raise TypeError(f"the prompt must be a string, not {type(prompt).__name__}")
    if (context := current()) is not None:
        with session(context.id, prompt=prompt):
            yield
        return
    token = _prompt.set(prompt)
    try:
        yield
    finally:
        _prompt.reset(token)


def carry(function: Function) -> Function:
    """Return a function that runs in the current session, in whichever thread or task
    it is called, also later.
    """
    context = current()
    if context is None:
        raise ValueError(
            "there is no session to carry: call `carry` within `proofline.session`"
        )
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(
            "a generator runs in the session of its consumer: carry the function that "
            "iterates over it"
        )

    @functools.wraps(function)
    async def asynchronous(*args: Any, **kwargs: Any) -> Any:
        with Block(lambda: context):
            return await function(*args, **kwargs)

    @functools.wraps(function)
    def synchronous(*args: Any, **kwargs: Any) -> Any:
        with Block(lambda: context):
            return function(*args, **kwargs)

    return cast(
        Function, asynchronous if inspect.iscoroutinefunction(function) else synchronous
    )


class Block:
    """Makes a context the current one, once. `session` returns it."""

    context: Context
    thread: threading.Thread
    _token: Token[Block | None]

    def __init__(self, make_context: Callable[[], Context]) -> None:
        self._make_context = make_context
        self._unused = threading.Lock()
        self.has_ended = False

    def __enter__(self) -> None:
        if not self._unused.acquire(blocking=False):
            raise RuntimeError(
                "a block can be entered once: call `proofline.session` again"
            )
        self.context = self._make_context()
        self.thread = threading.current_thread()
        self._token = _current.set(self)
        with _open_lock:
            _open.setdefault(self.context.id, []).append(self)

    def __exit__(self, *_: object) -> None:
        self.has_ended = True
        with _open_lock:
            _open[self.context.id].remove(self)
            if not _open[self.context.id]:
                del _open[self.context.id]
        _current.reset(self._token)

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()


def current() -> Context | None:
    """Return the context of the innermost block."""
    block = _innermost()
    if block is not None and block.has_ended:
        # A worker that one run started may be serving another by now.
        raise ValueError(
            f"this task or thread has outlived the block of the session "
            f"{block.context.id!r}. {CARRY}"
        )
    return None if block is None else block.context


def with_default_prompt(context: Context) -> Context:
    """Give a context without a prompt that of `using_prompt`.

    Within a block, the outermost session has taken it.
    """
    if context.prompt is not None or _innermost() is not None:
        return context
    return context.updated({"prompt": _prompt.get()})


def is_open(id: str) -> bool:
    """Return whether a thread or task is within a block of this session."""
    return id in _open


def resolve(
    id: Id | None, given: Mapping[str, Any], fallback: Id | None = None
) -> Context:
    """Return the context of a request.

    `id` and `given` come from its options. `fallback` is a framework's own id.
    """
    if id is None:
        context = current()
        if context is not None:
            return context.updated(given)
        # While a block is open elsewhere, this may be a thread of its run, which must
        # not escape its context.
        if fallback is None or _open:
            raise ValueError(
                f"this call has no session: make it within `proofline.session`, or "
                f"pass `session`. {CARRY}"
            )
        return Context(parse_id("session", fallback), **given)

    id = parse_id("session", id)
    if _innermost() is None:
        with _open_lock:
            blocks = list(_open.get(id, ()))
        return blocks[-1].context.updated(given) if blocks else Context(id, **given)

    if (
        "parent" not in given
        and (context := current()) is not None
        and context.find(id) is None
    ):
        raise ValueError(
            f"this call names the session {id!r} within the block of {context.id!r}: "
            "leave `session` out, or open a nested block"
        )
    return _derive(id, given)


def _innermost() -> Block | None:
    """Return the current block, unless this thread has it only because it was started
    within it.

    Python 3.14 can copy a context into new threads. A pool's worker would then keep its
    first run's session.
    """
    block, thread = _current.get(), threading.current_thread()
    initial = getattr(thread, "_context", None)
    if (
        block is None
        or block.thread is thread
        or not isinstance(initial, contextvars.Context)
    ):
        return block
    token = _probe.set(marker := object())
    is_initial = initial.get(_probe) is marker
    _probe.reset(token)
    return None if is_initial else block


def _derive(id: str, given: Mapping[str, Any]) -> Context:
    """Return the context of a session that is named within the current block, if there
    is one.
    """
    block = _innermost()
    # Code that names a parent has said where it belongs, so it may also use a block
    # that has ended.
    enclosing = block.context if block is not None and "parent" in given else current()
    if enclosing is None:
        return Context(id, **given)
    if (same := enclosing.find(id)) is not None:
        return same.updated(given)
    outer = enclosing.find(given.get("parent", enclosing.id))
    return Context(id, **given) if outer is None else outer.child(id, given)
