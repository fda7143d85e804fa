"""The arguments that a tool really runs with: those of the call, and the defaults of
those that it omits.
"""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import functools
import inspect
import pathlib
import types
import uuid
from annotationlib import Format, ForwardRef
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ._json import encodable

# Names the arguments that are defaults. A relay judges them like any other, and only
# the mock reads this header.
DEFAULTS_HEADER = "Proofline-Defaults"

CARRIED_PREFIX = "bound."

_RECEIVERS = ("self", "cls")
_BY_KEYWORD = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
_DATA = (
    str,
    int,
    float,
    decimal.Decimal,
    enum.Enum,
    datetime.date,
    datetime.time,
    uuid.UUID,
    pathlib.PurePath,
)
# What frameworks pass to a tool beside the model's arguments. It holds the whole
# conversation, and often secrets.
_INJECTED = {
    ("langgraph", "ToolRuntime"),
    ("langgraph", "Runtime"),
    ("agents", "RunContextWrapper"),
    ("pydantic_ai", "RunContext"),
    ("google", "ReadonlyContext"),
    ("strands", "ToolContext"),
}


class Arguments(dict[str, Any]):
    """A call's arguments with their defaults.

    `defaults` names those that the caller omitted.

    An approval also binds `hidden`, which rules do not see: the object of a method, and
    defaults that are not data. And it binds `preset`, of which they see a preview: the
    arguments of a `functools.partial`.
    """

    def __init__(
        self,
        given: Mapping[str, Any],
        defaults: Mapping[str, Any],
        hidden: Mapping[str, Any] | None = None,
    ) -> None:
        omitted = {
            name: value
            for name, value in defaults.items()
            if name not in given and _has_state(value)
        }
        applied = {
            name: value for name, value in omitted.items() if _is_readable_data(value)
        }
        super().__init__({**given, **applied})
        self.defaults = list(applied)
        self.hidden = {
            **{name: value for name, value in omitted.items() if name not in applied},
            **(hidden or {}),
        }
        self.preset: dict[str, Any] = {}

    def add_carried(self, function: Callable[..., Any]) -> None:
        """Add the values that a callable brings to each call.

        One whose name is taken gets a prefix.
        """
        for own_name, value in carried(function):
            name = own_name
            while name in self or name in self.hidden or name in self.preset:
                name = CARRIED_PREFIX + name
            (self.hidden if own_name in _RECEIVERS else self.preset)[name] = value


def signature_of(function: Any) -> inspect.Signature:
    """Return a signature, also if only a type checker knows a name in it."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def carried(function: Any) -> Iterator[tuple[str, Any]]:
    """Yield the values that a callable passes beside those of its signature, through
    any decorators.
    """
    if isinstance(function, functools.partial):
        inner = signature_of(function.func)
        for name, value in inner.bind_partial(
            *function.args, **function.keywords
        ).arguments.items():
            parameter = inner.parameters[name]
            # The signature has these, as defaults.
            is_default = name in function.keywords and parameter.kind in _BY_KEYWORD
            if parameter.kind is inspect.Parameter.VAR_KEYWORD:
                yield from value.items()
            elif not is_default and not _is_injected(parameter, value):
                yield name, value
        yield from carried(function.func)
    elif isinstance(
        function, (types.MethodType, types.BuiltinMethodType, types.MethodWrapperType)
    ):
        if not isinstance(function.__self__, (types.ModuleType, type(None))):
            yield "self", function.__self__
    elif isinstance(function, (types.FunctionType, functools._lru_cache_wrapper)):
        if hasattr(function, "__wrapped__"):
            yield from carried(function.__wrapped__)
    elif not isinstance(function, type):
        yield "self", function


def bound_arguments(bound: inspect.BoundArguments) -> Arguments:
    """Return a call's arguments, with `**kwargs` under their own names."""
    named: dict[str, Any] = {}
    keywords: dict[str, Any] = {}
    defaults: dict[str, Any] = {}
    hidden: dict[str, Any] = {}

    for name, parameter in bound.signature.parameters.items():
        if name not in bound.arguments:
            defaults[name] = (
                None
                if _is_injected(parameter, parameter.default)
                else parameter.default
            )
            continue

        value = bound.arguments[name]
        if parameter.kind is inspect.Parameter.VAR_POSITIONAL:
            named[name] = list(value)
        elif parameter.kind is inspect.Parameter.VAR_KEYWORD:
            keywords = value
            # A keyword may repeat the name of a positional-only parameter, and must not
            # hide it.
            if not value.keys().isdisjoint([*named, *defaults, *hidden]):
                keywords = {name: value}
                # This distinguishes the call from one with a keyword of that name.
                hidden[f"**{name}"] = True
        elif name in _RECEIVERS:
            hidden[name] = value
        elif not _is_injected(parameter, value):
            named[name] = value

    return Arguments({**named, **keywords}, defaults, hidden)


def with_schema_defaults(arguments: Any, properties: Mapping[str, Any]) -> Any:
    """Return a model's arguments with the defaults in the `properties` of a JSON
    Schema.
    """
    if not isinstance(arguments, Mapping):
        return arguments
    schemas = {
        name: schema
        for name, schema in properties.items()
        if isinstance(schema, Mapping)
    }
    return Arguments(
        arguments, {name: schema.get("default") for name, schema in schemas.items()}
    )


def as_received(
    sent: Any, received: Mapping[str, Any], properties: Mapping[str, Any]
) -> Any:
    """Return a model's arguments as validation and hooks have left them.

    A value that is the same keeps the model's spelling, which telemetry reports too.
    """
    expected = with_schema_defaults(sent, properties)
    if not isinstance(expected, Arguments):
        return received

    values = {}
    for name, value in received.items():
        if name not in expected and value is None:
            continue
        if name not in expected or not _is_same(value, expected[name]):
            values[name] = value
        elif name in sent:
            values[name] = sent[name]

    # A parameter that has an alias is sent under that.
    has_aliases = not values.keys() <= properties.keys() | sent.keys()
    return with_schema_defaults(
        {**sent, **values} if has_aliases else values, properties
    )


def _is_same(one: Any, other: Any) -> bool:
    try:
        return bool(encodable(one) == encodable(other))
    except TypeError, ValueError, RecursionError:
        return False


def _has_state(default: Any) -> bool:
    """A bare sentinel, like `None`, only says that the argument is omitted."""
    return (
        default is not None
        and default is not inspect.Parameter.empty
        and type(default) is not object
    )


def _is_readable_data(default: Any) -> bool:
    try:
        return _is_data(default)
    except Exception:
        return False


def _is_data(default: Any) -> bool:
    """`None`, a sentinel or a client object is not a value to judge, and its text may
    differ in each process.
    """
    if isinstance(default, Mapping):
        return all(item is None or _is_data(item) for item in default.values())
    if isinstance(default, (list, tuple, set, frozenset)):
        return all(item is None or _is_data(item) for item in default)
    if isinstance(default, type):
        return False
    if dataclasses.is_dataclass(default):
        return _is_data(
            [getattr(default, field.name) for field in dataclasses.fields(default)]
        )
    return isinstance(default, _DATA) or hasattr(default, "model_dump")


def _is_injected(parameter: inspect.Parameter, value: Any) -> bool:
    annotation = parameter.annotation
    if isinstance(annotation, ForwardRef):
        annotation = annotation.__forward_arg__
    if getattr(annotation, "__name__", annotation) == "RunnableConfig":
        return True
    return any(
        (str(kind.__module__).partition(".")[0], kind.__name__) in _INJECTED
        for kind in type(value).__mro__
    )
