"""Encodes the arguments of a call twice: as JSON for rules and approvers, and as a
digest of what JSON loses.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from ._arguments import Arguments
from ._digest import digest
from ._json import encodable
from ._limits import check_argument
from ._preview import Preview, label, text

Encoders = Mapping[str, Callable[[Any], Any]]

# The one parameter of a call whose arguments are not a dictionary.
WHOLE = "arguments"

# The relay reads other integers as floats, and replaces surrogates.
_EXACT_INTEGERS = range(-(2**63), 2**64)
_SURROGATE = re.compile("[\ud800-\udfff]")


@dataclass(frozen=True)
class Encoding:
    """The developer's choices: the parameters to leave out, and the functions that
    encode others.
    """

    exclude: Collection[str] = ()
    encode: Encoders = field(default_factory=dict)

    @classmethod
    def of(cls, exclude: Collection[str], encode: Encoders | None) -> Encoding:
        if isinstance(exclude, str):
            raise TypeError(f"`exclude` takes a list of names, such as [{exclude!r}]")
        return cls(tuple(exclude), dict(encode or {}))

    def apply(self, arguments: Any) -> EncodedArguments:
        has_names = type(arguments) in (dict, Arguments) and all(
            map(_is_plain_text, arguments)
        )
        shown = arguments if has_names else {WHOLE: arguments}
        hidden = arguments.hidden if type(arguments) is Arguments else {}
        preset = arguments.preset if type(arguments) is Arguments else {}

        rendered: dict[str, Any] = {}
        digests: dict[str, str | None] = {}
        for name, given in {**hidden, **preset, **shown}.items():
            if name in self.exclude:
                continue
            value = self.encode[name](given) if name in self.encode else given
            if name not in shown and name not in self.encode:
                digests[name] = digest(value)
                if name in preset:
                    rendered[name], digests[name] = _render_preset(
                        name, value, digests[name]
                    )
                continue

            check_argument(name, value)
            if _is_plain_json(value):
                rendered[name] = encodable(value)
            else:
                rendered[name], digests[name] = _render(value, digest(value))

        return EncodedArguments(
            rendered if has_names else rendered.get(WHOLE, {}), digests
        )


@dataclass(frozen=True)
class EncodedArguments:
    """`digests` has the parameters that are not plain JSON, with `None` for each that
    cannot be encoded.
    """

    rendered: Any
    digests: dict[str, str | None]

    @property
    def incomplete(self) -> list[str]:
        return [name for name, found in self.digests.items() if found is None]

    def members(self) -> dict[str, Any]:
        """Return the members of an authorization request."""
        if self.incomplete:
            return {"arguments": self.rendered, "arguments_incomplete": True}
        return {
            "arguments": self.rendered,
            "arguments_digest": digest(self.digests) if self.digests else None,
        }

    def changed_in(self, later: EncodedArguments) -> list[str]:
        """Return the parameters that have another value in `later`."""
        before, after = self._by_name(), later._by_name()
        return [
            name for name in {**before, **after} if before.get(name) != after.get(name)
        ]

    def _by_name(self) -> dict[str, Any]:
        named = (
            self.rendered if isinstance(self.rendered, dict) else {WHOLE: self.rendered}
        )
        return {
            **{name: json.dumps(value) for name, value in named.items()},
            **self.digests,
        }


def _is_plain_json(value: Any) -> bool:
    """Return whether the relay gets exactly this value from its JSON."""
    try:
        return _is_plain(value, ())
    except Exception:
        # It is nested too deeply, or another thread is changing it.
        return False


def _is_plain(value: Any, ancestors: tuple[int, ...]) -> bool:
    kind = type(value)
    if kind in (list, dict):
        if id(value) in ancestors or (
            kind is dict and not all(map(_is_plain_text, value))
        ):
            return False
        within = (*ancestors, id(value))
        return all(
            _is_plain(item, within)
            for item in (value.values() if kind is dict else value)
        )
    if kind is int:
        return value in _EXACT_INTEGERS
    if kind is float:
        return math.isfinite(value)
    return value is None or kind is bool or _is_plain_text(value)


def _is_plain_text(value: Any) -> bool:
    return type(value) is str and not _SURROGATE.search(value)


def _render(value: Any, found: str | None) -> tuple[Any, str | None]:
    """Return the JSON form of a value, and its digest unless a part of it raises when
    it is read.
    """
    unreadable = []

    def on_error(part: Any) -> str:
        unreadable.append(part)
        return label(part)

    # What cannot be encoded is often a client, and no approver gets to see it.
    rendered = encodable(value, Preview().of if found else text, on_error)
    return rendered, None if unreadable else found


def _render_preset(name: str, value: Any, found: str | None) -> tuple[Any, str | None]:
    try:
        return Preview().of_preset(name, value) if found else label(value), found
    except Exception:
        return label(value), None
