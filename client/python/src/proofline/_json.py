"""Gives arguments and results a JSON form, so that none is left out of the record."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import math
from collections.abc import Callable, Mapping
from typing import Any

CYCLE = "<cycle>"


def encodable(value: Any, convert: Callable[[Any, int], Any] | None = None, ancestors: tuple[int, ...] = ()) -> Any:
    """Return a value as JSON can hold it. Models and data classes become objects.

    Anything unknown becomes its `str()`, or what `convert` returns for it and its depth.
    """
    if id(value) in ancestors:
        return CYCLE

    plain = _unwrapped(value)
    if plain is None or isinstance(plain, (str, int)) or (isinstance(plain, float) and math.isfinite(plain)):
        return plain

    within = (*ancestors, id(value))
    if isinstance(plain, Mapping):
        return {_key(key): encodable(item, convert, within) for key, item in plain.items()}
    if isinstance(plain, (list, tuple)):
        return [encodable(item, convert, within) for item in plain]
    if isinstance(plain, (datetime.date, datetime.time)):
        return plain.isoformat()
    return str(plain) if convert is None else encodable(convert(plain, len(ancestors)), convert, within)


def encodable_result(value: Any) -> Any:
    """The tool has run, so its outcome is reported whatever its result does when it is read."""
    try:
        return encodable(value)
    except Exception as error:
        return f"<{type(value).__name__} has no JSON form: {type(error).__name__}>"


def _unwrapped(value: Any) -> Any:
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(value, "model_dump") and not isinstance(value, type):
        return _dumped(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    # The same call must have the same form in every process.
    return sorted(value, key=repr) if isinstance(value, (set, frozenset)) else value


def _key(key: Any) -> str | int:
    return key if isinstance(key, (str, int)) else str(key)


def _dumped(model: Any) -> Any:
    # The relay knows MCP's messages by their names on the wire, such as `isError`.
    is_mcp = type(model).__module__.partition(".")[0] in ("mcp", "mcp_types")
    options = {"by_alias": True, "exclude_none": True} if is_mcp else {}
    try:
        return model.model_dump(mode="json", **options)
    except ValueError:
        # One field of a type that pydantic does not know must not hide the others.
        return model.model_dump(**options)
