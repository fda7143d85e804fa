"""Shows rules and approvers a bounded part of a value that has no JSON form.

The digest binds the rest.

A preview is stored, and an object may be a client that holds a password. So it has only
short scalars, one level deep, under public names that do not suggest a credential.
"""

from __future__ import annotations

import datetime
import decimal
import enum
import pathlib
import re
import uuid
from typing import Any

from ._digest import attributes, class_attributes, slot_attributes
from ._json import encodable

VALUES_MAX = 1_000
CHARACTERS_MAX = 128

# The TypeScript package has the same two patterns.
_CREDENTIAL_NAME = re.compile(
    "auth|bearer|cert|conn|cookie|cred|dsn|hmac|jwt|key|otp|pass|private|pw|salt|secret|seed|session|sig|token|webhook"
    "|(^|[^a-z])(pat|pin|cvc|cvv)($|[^a-z])",
    re.IGNORECASE,
)
_CREDENTIAL_TEXT = re.compile(
    r"://[^/]*@|(key|pass|password|pwd|secret|sig|token)=|^(basic|bearer) ",
    re.IGNORECASE,
)
_SCALARS = (
    str,
    int,
    float,
    decimal.Decimal,
    datetime.date,
    datetime.time,
    uuid.UUID,
    pathlib.PurePath,
)
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")


class Preview:
    """Previews the objects of one argument, up to `VALUES_MAX` values in all."""

    def __init__(self) -> None:
        self._left = VALUES_MAX

    def of(self, value: Any) -> Any:
        kind: Any = type(value)
        if kind.__module__.partition(".")[0] in ("numpy", "pandas"):
            return self._cells(value) or text(value)
        # A class with its own text has chosen what to show, and tool maps may read
        # that.
        if kind.__str__ is not object.__str__ or kind.__repr__ is not object.__repr__:
            return text(value)

        return self._members(_attributes(value)) or text(value)

    def of_preset(self, name: str, value: Any) -> Any:
        """Preview an argument of a `functools.partial`, which is often a setting or a
        client: never by its text.
        """
        if _is_secret(name) or issubclass(type(value), (*_SCALARS, enum.Enum, type)):
            return member(name, value)
        return self._members(
            value if type(value) is dict else _attributes(value)
        ) or member(name, value)

    def _members(self, found: dict[Any, Any]) -> dict[str, Any] | None:
        public = {
            name: item
            for name, item in found.items()
            if type(name) is str and not name.startswith("_")
        }
        return (
            {name: member(name, item) for name, item in public.items()}
            if self._reserve(len(public))
            else None
        )

    def _cells(self, table: Any) -> Any:
        """The text of a long table leaves out its middle."""
        if not getattr(table, "ndim", 0) or not self._reserve(table.size):
            return None
        if hasattr(table, "columns") and table.columns.is_unique:
            return {
                str(name): _nested(str(name), cells, 1)
                for name, cells in table.to_dict("list").items()
            }
        if not hasattr(table, "tolist"):
            return None
        return _nested(str(getattr(table, "name", "")), table.tolist(), table.ndim)

    def _reserve(self, count: int) -> bool:
        if count > self._left:
            return False
        self._left -= count
        return True


def member(name: str, value: Any) -> Any:
    """Return a short scalar that does not look like a credential, and a label for
    anything else.
    """
    plain = value._value_ if issubclass(type(value), enum.Enum) else value
    if _is_secret(name) or not (plain is None or issubclass(type(plain), _SCALARS)):
        return label(value)

    shown = encodable(plain)
    return (
        label(value)
        if len(str(shown)) > CHARACTERS_MAX or _CREDENTIAL_TEXT.search(str(shown))
        else shown
    )


def text(value: Any) -> str:
    """Return `str(value)` without memory addresses, which differ for equal values."""
    return _ADDRESS.sub("", str(value))


def label(value: Any) -> str:
    return f"<{type(value).__name__}>"


def _is_secret(name: str) -> bool:
    return name.startswith("_") or bool(_CREDENTIAL_NAME.search(name))


def _attributes(value: Any) -> dict[str, Any]:
    return {
        **class_attributes(type(value)),
        **slot_attributes(value),
        **attributes(value),
    }


def _nested(name: str, cells: Any, dimensions: int) -> Any:
    return (
        [_nested(name, cell, dimensions - 1) for cell in cells]
        if dimensions
        else member(name, cells)
    )
