"""The arguments that a tool really runs with: those of the call, and the defaults of those that it omits."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import inspect
import pathlib
import uuid
from collections.abc import Mapping
from typing import Any

# Names the arguments that are defaults. A relay judges them like any other, and only the mock reads this header.
DEFAULTS_HEADER = "Proofline-Defaults"

_DATA = (str, int, float, decimal.Decimal, enum.Enum, datetime.date, datetime.time, uuid.UUID, pathlib.PurePath)
# What frameworks pass to a tool beside the model's arguments. It holds the whole conversation, and often secrets.
_INJECTED = {("langgraph", "ToolRuntime"), ("langgraph", "Runtime"), ("agents", "RunContextWrapper")}


class Arguments(dict[str, Any]):
    """A call's arguments with their defaults. `defaults` names those that the caller omitted.

    `hidden` has what an approval binds, and rules do not see: the object of a method.
    """

    def __init__(
        self, given: Mapping[str, Any], defaults: Mapping[str, Any], hidden: Mapping[str, Any] | None = None
    ) -> None:
        applied = {name: value for name, value in defaults.items() if name not in given and _is_data(value)}
        super().__init__({**given, **applied})
        self.defaults = list(applied)
        self.hidden = dict(hidden or {})


def bound_arguments(bound: inspect.BoundArguments) -> Arguments:
    """Return the arguments of a function call, with `**kwargs` under their own names."""
    named: dict[str, Any] = {}
    keywords: dict[str, Any] = {}
    defaults: dict[str, Any] = {}
    hidden: dict[str, Any] = {}
    for name, parameter in bound.signature.parameters.items():
        if name not in bound.arguments:
            defaults[name] = parameter.default
            continue
        value = bound.arguments[name]
        if parameter.kind is inspect.Parameter.VAR_POSITIONAL:
            named[name] = list(value)
        elif parameter.kind is inspect.Parameter.VAR_KEYWORD:
            keywords = value
            # A keyword may repeat the name of a positional-only parameter, and must not hide it.
            if not value.keys().isdisjoint([*named, *defaults, *hidden]):
                keywords = {name: value}
                # This tells the call from one with a keyword of that name.
                hidden[f"**{name}"] = True
        elif name in ("self", "cls"):
            hidden[name] = value
        elif not _is_injected(parameter, value):
            named[name] = value
    return Arguments({**named, **keywords}, defaults, hidden)


def with_schema_defaults(arguments: Any, properties: Mapping[str, Any]) -> Any:
    """Return a model's arguments with the defaults in the `properties` of a JSON Schema."""
    if not isinstance(arguments, Mapping):
        return arguments
    schemas = {name: schema for name, schema in properties.items() if isinstance(schema, Mapping)}
    return Arguments(arguments, {name: schema.get("default") for name, schema in schemas.items()})


def _is_data(default: Any) -> bool:
    """`None`, a sentinel or a client object is no value to judge, and its text may differ in each process."""
    if isinstance(default, Mapping):
        return all(item is None or _is_data(item) for item in default.values())
    if isinstance(default, (list, tuple, set, frozenset)):
        return all(item is None or _is_data(item) for item in default)
    if isinstance(default, type):
        return False
    if dataclasses.is_dataclass(default):
        return _is_data([getattr(default, field.name) for field in dataclasses.fields(default)])
    return isinstance(default, _DATA) or hasattr(default, "model_dump")


def _is_injected(parameter: inspect.Parameter, value: Any) -> bool:
    if getattr(parameter.annotation, "__name__", parameter.annotation) == "RunnableConfig":
        return True
    return any((kind.__module__.partition(".")[0], kind.__name__) in _INJECTED for kind in type(value).__mro__)
