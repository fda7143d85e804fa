"""The parts of a run that an adapter sees and cannot guard, such as hosted tools."""

from __future__ import annotations

import json
import time
from collections.abc import Collection
from typing import Any


class Unguarded(RuntimeError):
    """A part of an agent would run without a verdict, and is not listed."""


def check_listed(name: str, kind: str, listed: Collection[str]) -> None:
    """Raise `Unguarded` unless the option `unguarded` has the name."""
    if name not in listed:
        raise Unguarded(
            f"the {kind} {name!r} runs out of the adapter's sight, so it cannot be "
            f"guarded or recorded. Remove it, or accept that with unguarded=[{name!r}]"
        )


def gap_event(names: Collection[str]) -> dict[str, Any]:
    """Return the body that says that nobody watches these parts of a session."""
    watch = {
        "connector": f"unguarded: {', '.join(sorted(names))}",
        "since_unix_ns": str(time.time_ns()),
        "state": "lost",
    }
    return {"annotation": {"key": "proofline.watch", "value": json.dumps(watch)}}
