"""The prompt that an agent is working on, kept apart for each thread and task."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_current: ContextVar[str | None] = ContextVar("proofline_prompt", default=None)


@contextmanager
def using_prompt(prompt: str) -> Iterator[None]:
    """Send this prompt with every call that is asked about within the block, and within the tasks that it starts.

    A new thread does not inherit it: start the thread's function with `contextvars.copy_context().run`.
    """
    token = _current.set(checked(prompt))
    try:
        yield
    finally:
        _current.reset(token)


def current_prompt() -> str | None:
    """Return the prompt of the innermost `using_prompt`."""
    return _current.get()


def checked(prompt: object) -> str:
    """Return the prompt if it is a string."""
    if not isinstance(prompt, str):
        raise TypeError(f"the prompt must be a string, not {type(prompt).__name__}")
    return prompt
