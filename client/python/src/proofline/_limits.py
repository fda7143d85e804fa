"""Checks a request against the relay's limits, to name the part that exceeds one.

The relay cannot do that: it closes the connection while a large body is still arriving.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

BYTES_MAX = 24 << 20
VALUES_MAX = 500_000
DEPTH_MAX = 127


class InputError(ValueError):
    """A part of a request cannot be sent. `code` is the relay's name for the error."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


@dataclass
class Size:
    """Lower bounds for the JSON form of a value."""

    text_bytes: int = 0
    values: int = 0
    depth: int = 0


def measure(value: Any) -> Size:
    """Measure the built-in containers and strings in a value, up to `VALUES_MAX`."""
    size = Size()
    seen: set[int] = set()
    stack = [(value, 1)]
    while stack and size.values <= VALUES_MAX:
        part, depth = stack.pop()
        kind = type(part)
        if kind in (str, bytes, bytearray):
            size.text_bytes += len(part)
        elif kind in (dict, list, tuple, set, frozenset) and id(part) not in seen:
            seen.add(id(part))
            size.values += max(1, len(part))
            size.depth = max(size.depth, depth)
            if size.values <= VALUES_MAX:
                items = list(part.values() if kind is dict else part)
                stack.extend((item, depth + 1) for item in items)
    return size


def check_argument(name: str, value: Any) -> None:
    """Refuse an argument that is certain to be too large, before it is encoded."""
    size = measure(value)
    if size.text_bytes > BYTES_MAX:
        raise _too_many_bytes(f"the argument `{name}`", size.text_bytes)
    if size.values > VALUES_MAX:
        raise _too_many_values(f"the argument `{name}`")


def encode_body(body: Mapping[str, Any], parts: Mapping[str, Any]) -> bytes:
    """Return a request's body as JSON.

    `parts` has the values in it that an error may blame, by their descriptions. Raises
    InputError, or TypeError for a value of a type that JSON does not have.
    """
    size = measure(body)
    if size.values > VALUES_MAX:
        raise _too_many_values(max(parts, key=lambda name: measure(parts[name]).values))
    if size.depth > DEPTH_MAX:
        deepest = max(parts, key=lambda name: measure(parts[name]).depth)
        raise InputError(
            "too_large",
            f"{deepest} is nested too deeply: a request can have {DEPTH_MAX} levels",
        )

    try:
        encoded = to_json(body)
    except TypeError, ValueError:
        _raise_for_unencodable(parts)
        raise

    if len(encoded) > BYTES_MAX:
        lengths = {name: len(to_json(part)) for name, part in parts.items()}
        largest = max(lengths, key=lengths.__getitem__)
        raise _too_many_bytes(largest, lengths[largest])
    return encoded


def to_json(value: Any) -> bytes:
    return json.dumps(value, allow_nan=False).encode()


def _raise_for_unencodable(parts: Mapping[str, Any]) -> None:
    for name, part in parts.items():
        try:
            to_json(part)
        except (TypeError, ValueError) as error:
            message = f"{name} cannot be encoded as JSON ({error})"
            if isinstance(error, TypeError):
                raise TypeError(message) from None
            raise InputError("invalid", message) from None


def _too_many_bytes(part: str, count: int) -> InputError:
    return InputError(
        "too_large",
        f"{part} is too large: it has {count:,} bytes, and a whole request can have "
        f"{BYTES_MAX:,}",
    )


def _too_many_values(part: str) -> InputError:
    return InputError(
        "too_large",
        f"{part} is too large: a whole request can have {VALUES_MAX:,} JSON values",
    )
