"""Digests the whole state of a value, so that two different values never share an approval.

Equal values have the same digest in every process. Only the libraries in `_TRUSTED` are asked to describe their own
values: the pickling hooks of other classes may leave state out, or run a query.
"""

from __future__ import annotations

import copyreg
import enum
import hashlib
import struct
import sys
import types
from collections.abc import Iterator
from typing import Any

VALUES_MAX = 250_000

_SCALARS = (type(None), bool, float, complex, str)
_TRUSTED = {
    *("array", "builtins", "collections", "datetime", "decimal", "pathlib", "re", "types", "zoneinfo"),
    *("dateutil", "numpy", "pandas", "pydantic_core", "pytz"),
}
_POINTER_BYTES = struct.calcsize("P")
_PICKLE_PROTOCOL = 4


def digest(value: Any) -> str | None:
    """Return the digest of a value, or `None` if a part of it cannot be read, as of a connection or a closure."""
    try:
        return _Digester().digest(value).hex()
    except Exception:
        # Libraries refuse with errors of their own.
        return None


class _Digester:
    def __init__(self) -> None:
        self._count = 0
        self._cycles = 0
        # The depth of each value that is being digested, by its `id`.
        self._open: dict[int, int] = {}
        # Each value stays alive, so that no other gets its `id`.
        self._done: dict[int, tuple[Any, bytes]] = {}

    def digest(self, value: Any) -> bytes:
        self._count += 1
        if self._count > VALUES_MAX:
            raise ValueError("the value is too large")

        kind = type(value)
        if kind in _SCALARS:
            # `ascii` tells a surrogate pair from the character that it stands for.
            return _hash(kind.__name__, ascii(value).encode())
        if kind is int:
            return _hash("int", hex(value).encode())
        if kind in (bytes, bytearray):
            return _hash(kind.__name__, value)
        if id(value) in self._open:
            self._cycles += 1
            return _hash("cycle", str(len(self._open) - self._open[id(value)]).encode())
        if id(value) in self._done:
            return self._done[id(value)][1]

        cycles = self._cycles
        self._open[id(value)] = len(self._open)
        found = _hash(_name(kind), b"".join(self._parts(value)))
        del self._open[id(value)]

        # The digest of a part of a cycle depends on where the cycle was entered.
        if self._cycles == cycles:
            self._done[id(value)] = (value, found)
        return found

    def _parts(self, value: Any) -> list[bytes]:
        kind = type(value)
        if kind in (list, tuple):
            return [self.digest(item) for item in value]
        if kind in (set, frozenset):
            return sorted(self.digest(item) for item in value)
        if kind in (dict, types.MappingProxyType):
            return sorted(self.digest(key) + self.digest(item) for key, item in value.items())
        return [self.digest(_state(value))]


def _state(value: Any) -> Any:
    """Return all that tells an object from another of its class."""
    kind = type(value)
    if issubclass(kind, enum.Enum):
        return value._name_, value._value_
    if issubclass(kind, (type, types.FunctionType)):
        return _global_name(value)
    if kind is object:
        raise TypeError("a sentinel has only its identity")
    if _is_trusted(kind):
        return _reduced(kind, value)

    base = next(filter(_is_trusted, kind.__mro__))
    slots = list(_slots(kind))
    if kind.__basicsize__ > _size_in_python(kind, base, len(slots)):
        raise TypeError("an extension module holds a part of its state")
    return _base_state(base, value), attributes(value), [_slot_value(slot, value) for slot in slots]


def attributes(value: Any) -> dict[str, Any]:
    """Return the `__dict__` of an object without running its code."""
    return dict(object.__getattribute__(value, "__dict__")) if type(value).__dictoffset__ else {}


def _base_state(base: Any, value: Any) -> Any:
    if base is object:
        return None
    if base is dict:
        return dict(dict.items(value))
    if base in (list, tuple, set, frozenset):
        return base(base.__iter__(value))
    if base in (int, float, complex, str, bytes):
        return base.__getnewargs__(value)
    return _reduced(base, value)


def _reduced(kind: Any, value: Any) -> Any:
    """Return what `pickle` would store of a value."""
    reduced: Any
    if kind in copyreg.dispatch_table:
        reduced = copyreg.dispatch_table[kind](value)
    elif kind.__reduce_ex__ is object.__reduce_ex__ and kind.__reduce__ is not object.__reduce__:
        reduced = kind.__reduce__(value)
    else:
        reduced = kind.__reduce_ex__(value, _PICKLE_PROTOCOL)
    if isinstance(reduced, str):
        return getattr(value, "__module__", None), reduced

    constructor, arguments, *rest = reduced
    items = [list(iterator or ()) for iterator in rest[1:3]]
    # The class is known, and may be a local one.
    return _name(constructor), [part for part in arguments if part is not type(value)], rest[:1], items


def _slots(kind: type) -> Iterator[types.MemberDescriptorType]:
    for ancestor in kind.__mro__:
        if "__slots__" in vars(ancestor) and not _is_trusted(ancestor):
            yield from (slot for slot in vars(ancestor).values() if isinstance(slot, types.MemberDescriptorType))


def _slot_value(slot: types.MemberDescriptorType, value: Any) -> tuple[Any, ...]:
    try:
        return (slot.__get__(value),)
    except AttributeError:
        return ()


def _size_in_python(kind: type, base: type, slots: int) -> int:
    """Return the size of a subclass that adds only slots, a `__dict__` and weak references."""
    has_dict = kind.__dictoffset__ > 0 or bool(kind.__itemsize__ and kind.__dictoffset__)
    adds_dict = has_dict and not base.__dictoffset__
    adds_weak_references = kind.__weakrefoffset__ > 0 and not base.__weakrefoffset__
    return base.__basicsize__ + _POINTER_BYTES * (slots + adds_dict + adds_weak_references)


def _global_name(value: Any) -> str:
    found = sys.modules[value.__module__]
    for part in value.__qualname__.split("."):
        found = getattr(found, part)
    if found is not value:
        raise TypeError("its name does not identify it")
    return _name(value)


def _is_trusted(kind: type) -> bool:
    return kind.__module__.partition(".")[0] in _TRUSTED


def _name(named: Any) -> str:
    return f"{named.__module__}:{named.__qualname__}"


def _hash(label: str, content: bytes) -> bytes:
    return hashlib.sha256(ascii(label).encode() + b"\0" + content).digest()
