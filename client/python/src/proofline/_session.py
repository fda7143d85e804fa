"""The block around an agent's run, and which context a call has.

Each thread and task has its own current block. A call can lose it: in a plain thread,
or in a stream that is read after the block. It must then not pass as a call of the
relay's default person, so `resolve` finds the block again, refuses, or warns.
"""

from __future__ import annotations

import contextvars
import inspect
import logging
import sys
import threading
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar, Token
from typing import Any

from ._context import Context, Credential, Id, parse_id, parse_members

CARRY = (
    "To continue a session in another thread, or after its block, wrap the function "
    "or the stream in `proofline.carry`"
)
UNUSED_MAX = 4_096

current_block: ContextVar[Block | None] = ContextVar("proofline_session", default=None)
# Whether `carry` keeps this code's blocks from one step of a stream to the next.
is_carried: ContextVar[bool] = ContextVar("proofline_carried", default=False)
# The prompt of a `using_prompt` that is outside any block.
_prompt: ContextVar[str | None] = ContextVar("proofline_prompt", default=None)
_probe: ContextVar[object] = ContextVar("proofline_probe")
# The open blocks of all threads and tasks, by session.
_open: dict[str, list[Block]] = {}
# The person and purpose of the latest blocks that ended without a call, by session.
_unused: OrderedDict[str, dict[str, Any]] = OrderedDict()
# Reentrant, because the garbage collector may close a generator's block at any time.
_open_lock = threading.RLock()
# Set once any block has named a person or a purpose.
_has_named = threading.Event()

# Tasks, and the threads of asyncio and of web frameworks, inherit this from the code
# that imported the package. A plain thread inherits nothing.
_inherits: ContextVar[bool] = ContextVar("proofline_inherits", default=False)
_inherits.set(True)

_log = logging.getLogger("proofline")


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


class Block:
    """Makes a context the current one, once. `session` returns it."""

    context: Context
    thread: threading.Thread
    _previous: Block | None
    _token: Token[Block | None]

    def __init__(self, make_context: Callable[[], Context]) -> None:
        self._make_context = make_context
        self._unused = threading.Lock()
        self.has_ended = False
        self.is_used = False
        self.may_be_left = False

    def open(self) -> None:
        """Begin the block, without making it current."""
        if not self._unused.acquire(blocking=False):
            raise RuntimeError(
                "a block can be entered once: call `proofline.session` again"
            )
        self.context = self._make_context()
        self.thread = threading.current_thread()

        if _named_by(self.context):
            _has_named.set()
        with _open_lock:
            _open.setdefault(self.context.id, []).append(self)

    def close(self) -> None:
        """End the block."""
        self.has_ended = True
        id = self.context.id
        with _open_lock:
            _open[id].remove(self)
            if not _open[id]:
                del _open[id]

            _unused.pop(id, None)
            if not self.is_used and (named := _named_by(self.context)):
                _unused[id] = named
            if len(_unused) > UNUSED_MAX:
                _unused.popitem(last=False)

    def __enter__(self) -> None:
        self.open()

        # A generator's next step may run in another context.
        flags = sys._getframe(1).f_code.co_flags
        self.may_be_left = bool(flags & inspect.CO_GENERATOR) and not is_carried.get()

        self._previous = current_block.get()
        self._token = current_block.set(self)

    def __exit__(self, *_: object) -> None:
        self.close()
        try:
            current_block.reset(self._token)
        except ValueError:
            # A server runs each step of a generator in a new context.
            if current_block.get() is self:
                current_block.set(self._previous)

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.__exit__()


def current() -> Context | None:
    """Return the context of the innermost block."""
    block = _innermost()
    if block is None:
        return None
    if block.has_ended:
        # A worker that one run started may be serving another by now.
        raise ValueError(
            f"this task or thread has outlived the block of the session "
            f"{block.context.id!r}. {CARRY}"
        )
    block.is_used = True
    return block.context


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


def is_in_plain_thread() -> bool:
    """Return whether this code may have left its context behind in another thread."""
    return not _inherits.get() or current_block.get() is not _innermost()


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
        if fallback is None:
            raise _no_session()
        return _by_framework_id(parse_id("session", fallback), given)

    id = parse_id("session", id)
    if _innermost() is None:
        if (context := _open_elsewhere(id)) is not None:
            return context.updated(given)
        if _has_lost_block(id, given):
            _warn_outside_block(id)
        return Context(id, **given)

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


def _by_framework_id(id: str, given: Mapping[str, Any]) -> Context:
    """Return the context of a call that has no block, and no `session` option."""
    if (context := _open_elsewhere(id)) is not None:
        return context.updated(given)
    if _has_lost_block(id, given):
        raise ValueError(
            f"the block of the session {id!r} ended before this call. {CARRY}"
        )

    # This may be a thread or a later step of an open block's run, which must not
    # escape its context. Another person's block is not its own.
    with _open_lock:
        blocks = [block for blocks in list(_open.values()) for block in blocks]
    for block in blocks:
        subject = block.context.subject
        if (is_in_plain_thread() or block.may_be_left) and (
            subject is None or subject == given.get("subject", subject)
        ):
            raise _no_session()

    if _has_named.is_set() and "subject" not in given:
        _warn_outside_block(id)
    return Context(id, **given)


def _open_elsewhere(id: str) -> Context | None:
    with _open_lock:
        if id not in _open:
            return None
        _open[id][-1].is_used = True
        return _open[id][-1].context


def _has_lost_block(id: str, given: Mapping[str, Any]) -> bool:
    """Return whether a block said more of this session, which no relay has heard."""
    return any(given.get(name) != value for name, value in _unused.get(id, {}).items())


def _named_by(context: Context) -> dict[str, Any]:
    return parse_members(subject=context.subject, purpose=context.purpose)


def _no_session() -> ValueError:
    return ValueError(
        "this call has no session: make it within `proofline.session`, or pass "
        f"`session`. {CARRY}"
    )


def _warn_outside_block(id: str) -> None:
    _log.warning(
        "Proofline: a call of the session %r is outside any block, so it may be "
        "recorded for the relay's default person, and without a purpose. %s",
        id,
        CARRY,
    )


def _innermost() -> Block | None:
    """Return the current block, unless this thread has it only because it was started
    within it.

    Python can copy a context into new threads. A pool's worker would then keep its
    first run's session.
    """
    block, thread = current_block.get(), threading.current_thread()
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
