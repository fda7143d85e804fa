"""Waits for conditions."""

import time
from collections.abc import Callable

DEADLINE_S = 240
POLL_S = 0.5


def until[T](what: str, condition: Callable[[], T | None]) -> T:
    """Returns the first true result of the condition."""
    deadline = time.monotonic() + DEADLINE_S
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {DEADLINE_S} s until {what}")
        time.sleep(POLL_S)
    return result
