"""Encodes the arguments of a call twice: as JSON for rules and approvers, and as a digest of what JSON loses."""

from __future__ import annotations

import json
import math
import re
import uuid
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from ._arguments import Arguments
from ._digest import attributes, digest
from ._json import encodable

Encoders = Mapping[str, Callable[[Any], Any]]

# The one parameter of a call whose arguments are no dictionary of names.
WHOLE = "arguments"

# The relay reads other integers as floats, and replaces surrogates.
_EXACT_INTEGERS = range(-(2**63), 2**64)
_SURROGATE = re.compile("[\ud800-\udfff]")
_ADDRESS = re.compile(r" at 0x[0-9a-fA-F]+")
# An object that would exceed one of these is shown as its text.
_SHOWN_VALUES_MAX = 10_000
_SHOWN_CHARACTERS_MAX = 256 * 1024
_SHOWN_DEPTH_MAX = 32


@dataclass(frozen=True)
class Encoding:
    """The developer's choices: the parameters to leave out, and the functions that encode others."""

    exclude: Collection[str] = ()
    encode: Encoders = field(default_factory=dict)

    @classmethod
    def of(cls, exclude: Collection[str], encode: Encoders | None) -> Encoding:
        if isinstance(exclude, str):
            raise TypeError(f"`exclude` takes a list of names, such as [{exclude!r}]")
        return cls(tuple(exclude), dict(encode or {}))

    def apply(self, arguments: Any) -> EncodedArguments:
        has_names = type(arguments) in (dict, Arguments) and all(map(_is_plain_text, arguments))
        shown = arguments if has_names else {WHOLE: arguments}
        hidden = arguments.hidden if isinstance(arguments, Arguments) else {}

        rendered: dict[str, Any] = {}
        digests: dict[str, str | None] = {}
        for name, given in {**hidden, **shown}.items():
            if name in self.exclude:
                continue
            value = self.encode[name](given) if name in self.encode else given
            is_shown = name in shown or name in self.encode
            if not (is_shown and _is_plain(value)):
                digests[name] = digest(value)
            if is_shown:
                rendered[name] = _render(value) if digests.get(name) else encodable(value)

        return EncodedArguments(rendered if has_names else rendered.get(WHOLE, {}), digests)


@dataclass(frozen=True)
class EncodedArguments:
    """`digests` has the parameters that are not plain JSON, with `None` for each that cannot be encoded."""

    rendered: Any
    digests: dict[str, str | None]

    @property
    def incomplete(self) -> list[str]:
        return [name for name, found in self.digests.items() if found is None]

    def members(self) -> dict[str, Any]:
        """Return the members of an authorization request."""
        if self.incomplete:
            return {"arguments": self.rendered, "arguments_incomplete": True}
        return {"arguments": self.rendered, "arguments_digest": digest(self.digests) if self.digests else None}

    def for_older_relay(self) -> dict[str, Any]:
        """Return arguments that hold their own digest. Incomplete ones get one that no other call has."""
        named = self.rendered if isinstance(self.rendered, dict) else {WHOLE: self.rendered}
        return {**named, "$digest": uuid.uuid4().hex if self.incomplete else digest([self.digests, named])}

    def changed_in(self, later: EncodedArguments) -> list[str]:
        """Return the parameters that have another value in `later`."""
        before, after = self._by_name(), later._by_name()
        return [name for name in {**before, **after} if before.get(name) != after.get(name)]

    def _by_name(self) -> dict[str, Any]:
        named = self.rendered if isinstance(self.rendered, dict) else {WHOLE: self.rendered}
        return {**{name: json.dumps(value) for name, value in named.items()}, **self.digests}


def _is_plain(value: Any, ancestors: tuple[int, ...] = ()) -> bool:
    """Return whether the relay gets exactly this value from its JSON."""
    kind = type(value)
    if kind in (list, dict):
        if id(value) in ancestors or (kind is dict and not all(map(_is_plain_text, value))):
            return False
        within = (*ancestors, id(value))
        return all(_is_plain(item, within) for item in (value.values() if kind is dict else value))
    if kind is int:
        return value in _EXACT_INTEGERS
    if kind is float:
        return math.isfinite(value)
    return value is None or kind is bool or _is_plain_text(value)


def _is_plain_text(value: Any) -> bool:
    return type(value) is str and not _SURROGATE.search(value)


class _TooLarge(Exception):
    pass


def _render(value: Any) -> Any:
    """Return the JSON form of a value, with the cells of its tables and the public attributes of its objects."""
    count = 0

    def expand(unknown: Any, depth: int) -> Any:
        nonlocal count
        count += 1
        if count > _SHOWN_VALUES_MAX or depth > _SHOWN_DEPTH_MAX:
            raise _TooLarge
        return _cells(unknown) or _public_attributes(unknown) or _text(unknown, depth)

    try:
        rendered = encodable(value, expand)
        if not count or len(json.dumps(rendered)) <= _SHOWN_CHARACTERS_MAX:
            return rendered
    except _TooLarge:
        pass
    return encodable(value, _text)


def _cells(value: Any) -> Any:
    """The text of a long table leaves out its middle."""
    library = type(value).__module__.partition(".")[0]
    if library not in ("numpy", "pandas") or not getattr(value, "ndim", 0) or value.size > _SHOWN_VALUES_MAX:
        return None
    if hasattr(value, "columns"):
        return value.to_dict("list") if value.columns.is_unique else value.to_numpy().tolist()
    return value.tolist()


def _public_attributes(value: Any) -> dict[str, Any] | None:
    """A class with its own `__str__` has chosen its form, and tool maps may read that."""
    kind: Any = type(value)
    if kind.__str__ is not object.__str__ or callable(value) or kind.__module__.startswith(("numpy", "pandas")):
        return None

    found: dict[str, Any] = {}
    for ancestor in reversed(kind.__mro__):
        found.update((name, item) for name, item in vars(ancestor).items() if _is_plain(item))
        slots = (name for name in getattr(ancestor, "__slots__", ()) if not name.startswith("_"))
        found.update((name, getattr(value, name)) for name in slots if hasattr(value, name))
    found.update(attributes(value))
    return {name: item for name, item in found.items() if not name.startswith("_")}


def _text(value: Any, _depth: int) -> str:
    """An address in memory differs between equal values."""
    return _ADDRESS.sub("", str(value))
