"""Gives arguments and results a JSON form, so that none is left out of the record."""

from __future__ import annotations

import dataclasses
import datetime
import enum
import math
from collections.abc import Callable, Mapping
from typing import Any

CYCLE = "<cycle>"


def encodable(
    value: Any,
    convert: Callable[[Any], Any] = str,
    on_error: Callable[[Any], Any] | None = None,
) -> Any:
    """Return a value as JSON can hold it. Models and data classes become objects.

    `convert` gives the JSON form of anything unknown, and `on_error` that of a part
    that raises when it is read.
    """
    ancestors: dict[int, Any] = {}
    # A value that contains a cycle is written once: there are too many paths through
    # objects that all refer to each other.
    cyclic: dict[int, Any] = {}

    def visit(part: Any) -> Any:
        if id(part) in ancestors or id(part) in cyclic:
            cyclic.update(ancestors)
            return CYCLE

        ancestors[id(part)] = part
        try:
            return form(_unwrapped(part))
        except Exception:
            if on_error is None:
                raise
            return on_error(part)
        finally:
            del ancestors[id(part)]

    def form(plain: Any) -> Any:
        if (
            plain is None
            or isinstance(plain, (str, int))
            or (isinstance(plain, float) and math.isfinite(plain))
        ):
            return plain
        if isinstance(plain, Mapping):
            return {_key(key): visit(item) for key, item in plain.items()}
        if isinstance(plain, (list, tuple)):
            return [visit(item) for item in plain]
        return (
            plain.isoformat()
            if isinstance(plain, (datetime.date, datetime.time))
            else convert(plain)
        )

    return visit(value)


def encodable_result(value: Any) -> Any:
    """Never raises: the tool has run, so its outcome must be reported."""
    try:
        return encodable(value)
    except Exception as error:
        return f"<{type(value).__name__} has no JSON form: {type(error).__name__}>"


def _unwrapped(value: Any) -> Any:
    if isinstance(value, enum.Enum):
        return value.value
    if _is_model(value):
        return _dumped(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        names = (field.name for field in dataclasses.fields(value))
        return {name: getattr(value, name) for name in names if hasattr(value, name)}
    # The same call must have the same form in every process.
    return sorted(value, key=repr) if isinstance(value, (set, frozenset)) else value


def _is_model(value: Any) -> bool:
    try:
        return callable(getattr(value, "model_dump", None)) and not isinstance(
            value, type
        )
    except Exception:
        # A `__getattr__` that looks names up in a dictionary raises `KeyError`.
        return False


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
