"""Digests the whole state of a value, so that two different values never share an
approval.

Equal values have the same digest in every process. Only the libraries in `_TRUSTED` are
asked to describe their own values: the pickling hooks of other classes may leave state
out, or run a query.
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

# The work that one digest may take. A larger value cannot be encoded.
VALUES_MAX = 50_000
BYTES_MAX = 64 * 1024 * 1024

_SCALARS = (type(None), bool, float, complex)
_TRUSTED = {
    *(
        "array",
        "builtins",
        "collections",
        "_collections",
        "datetime",
        "decimal",
        "pathlib",
        "re",
        "types",
        "zoneinfo",
    ),
    *("dateutil", "numpy", "pandas", "pydantic_core", "pytz"),
}
_POINTER_BYTES = struct.calcsize("P")
_PICKLE_PROTOCOL = 4


def digest(value: Any) -> str | None:
    """Return the digest of a value, or `None` if a part of it cannot be read, as of a
    connection or a closure.
    """
    try:
        return _Digester().digest(value).hex()
    except Exception:
        # Libraries refuse with errors of their own.
        return None


class _Digester:
    """Reads each object once, however many others refer to it."""

    def __init__(self) -> None:
        self._values = 0
        self._bytes = 0
        self._open: set[int] = set()
        # A number for each value that one of its own parts refers to, by its `id`.
        self._anchors: dict[int, int] = {}
        # Each value stays alive, so that no other gets its `id`.
        self._done: dict[int, tuple[Any, bytes]] = {}

    def digest(self, value: Any) -> bytes:
        kind = type(value)
        if kind in _SCALARS:
            return _hash(kind.__name__, repr(value).encode())
        if kind is int:
            return _hash("int", hex(value).encode())
        if id(value) in self._done:
            return self._done[id(value)][1]
        if id(value) in self._open:
            return _hash(
                "cycle", b"%d" % self._anchors.setdefault(id(value), len(self._anchors))
            )

        self._open.add(id(value))
        found = _hash(_name(kind), self._content(value))
        self._open.remove(id(value))

        if id(value) in self._anchors:
            found = _hash(f"anchor {self._anchors[id(value)]}", found)
        # Whether equal texts are one object is up to the interpreter, and must not
        # decide what is too large.
        if kind is not str:
            self._done[id(value)] = (value, found)
        return found

    def _content(self, value: Any) -> bytes:
        kind = type(value)
        if kind in (str, bytes, bytearray):
            self._spend(size=len(value))
            # This distinguishes a surrogate pair from the character that it encodes.
            return bytes(
                value.encode("utf-8", "surrogatepass") if kind is str else value
            )
        if kind in (list, tuple, set, frozenset):
            self._spend(values=len(value))
            items = [self.digest(item) for item in value]
            return b"".join(items if kind in (list, tuple) else sorted(items))
        if kind in (dict, types.MappingProxyType):
            self._spend(values=len(value))
            return b"".join(
                sorted(
                    self.digest(key) + self.digest(item) for key, item in value.items()
                )
            )

        # Reading the state of an array copies it.
        if _name(kind) == "numpy:ndarray" and value.nbytes > BYTES_MAX:
            raise ValueError("the array is too large")
        return self.digest(_state(value))

    def _spend(self, values: int = 0, size: int = 0) -> None:
        """Count the parts of a value before reading them, so that a long list is
        refused at once.
        """
        self._values += values
        self._bytes += size
        if self._values > VALUES_MAX or self._bytes > BYTES_MAX:
            raise ValueError("the value is too large")


def _state(value: Any) -> Any:
    """Return the state that distinguishes an object from others of its class."""
    kind = type(value)
    if issubclass(kind, enum.Enum):
        return value._name_, value._value_
    if issubclass(kind, type):
        return _global_name(value), class_attributes(value)
    if kind is types.FunctionType:
        return _global_name(value)
    if kind is object:
        raise TypeError("a sentinel has only its identity")
    if _is_trusted(kind):
        return _reduced(kind, value)

    base = next(filter(_is_trusted, kind.__mro__))
    slots = list(_slots(kind))
    if kind.__basicsize__ > _size_in_python(kind, base, len(slots)):
        raise TypeError("an extension module holds a part of its state")
    own = [_slot_value(slot, value) for slot in slots]
    return _base_state(base, value), class_attributes(kind), attributes(value), *own


def attributes(value: Any) -> dict[str, Any]:
    """Return the `__dict__` of an object without running its code."""
    return (
        dict(object.__getattribute__(value, "__dict__"))
        if type(value).__dictoffset__
        else {}
    )


def slot_attributes(value: Any) -> dict[str, Any]:
    """Return the slots of an object that are set, without running its code."""
    return {
        slot.__name__: item
        for slot in _slots(type(value))
        for item in _slot_value(slot, value)
    }


def class_attributes(kind: type) -> dict[str, Any]:
    """Return the data that a class and its ancestors hold, without their code and the
    interpreter's bookkeeping.
    """
    if issubclass(kind, enum.Enum):
        return {}
    return {
        name: item
        for ancestor in reversed(kind.__mro__)
        if not _is_trusted(ancestor)
        for name, item in vars(ancestor).items()
        if not (name.startswith("__") and name.endswith("__"))
        and name != "_abc_impl"
        and not _is_code(type(item))
    }


def _is_code(kind: type) -> bool:
    """A descriptor that can be set may keep the values of its instances, unless it is
    one of Python's own.
    """
    return hasattr(kind, "__get__") and (
        _is_trusted(kind) or not hasattr(kind, "__set__")
    )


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
    elif (
        kind.__reduce_ex__ is object.__reduce_ex__
        and kind.__reduce__ is not object.__reduce__
    ):
        reduced = kind.__reduce__(value)
    else:
        reduced = kind.__reduce_ex__(value, _PICKLE_PROTOCOL)
    if isinstance(reduced, str):
        return getattr(value, "__module__", None), reduced

    constructor, arguments, *rest = reduced
    items = [list(iterator or ()) for iterator in rest[1:3]]
    # The class is known, and may be a local one.
    return (
        _name(constructor),
        [part for part in arguments if part is not type(value)],
        rest[:1],
        items,
    )


def _slots(kind: type) -> Iterator[types.MemberDescriptorType]:
    for ancestor in kind.__mro__:
        if "__slots__" in vars(ancestor) and not _is_trusted(ancestor):
            yield from (
                slot
                for slot in vars(ancestor).values()
                if isinstance(slot, types.MemberDescriptorType)
            )


def _slot_value(slot: types.MemberDescriptorType, value: Any) -> tuple[Any, ...]:
    try:
        return (slot.__get__(value),)
    except AttributeError:
        return ()


def _size_in_python(kind: type, base: type, slots: int) -> int:
    """Return the size of a subclass that adds only slots, a `__dict__` and weak
    references.
    """
    has_dict = kind.__dictoffset__ > 0 or bool(
        kind.__itemsize__ and kind.__dictoffset__
    )
    adds_dict = has_dict and not base.__dictoffset__
    adds_weak_references = kind.__weakrefoffset__ > 0 and not base.__weakrefoffset__
    return base.__basicsize__ + _POINTER_BYTES * (
        slots + adds_dict + adds_weak_references
    )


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
