from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class FilterStep(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FILTER_STEP_UNSPECIFIED: _ClassVar[FilterStep]
    FILTER_STEP_RECORD: _ClassVar[FilterStep]
    FILTER_STEP_PROPOSE: _ClassVar[FilterStep]
    FILTER_STEP_SIGN: _ClassVar[FilterStep]
    FILTER_STEP_COMPARE: _ClassVar[FilterStep]
FILTER_STEP_UNSPECIFIED: FilterStep
FILTER_STEP_RECORD: FilterStep
FILTER_STEP_PROPOSE: FilterStep
FILTER_STEP_SIGN: FilterStep
FILTER_STEP_COMPARE: FilterStep

class FilterRequest(_message.Message):
    __slots__ = ("apply_version", "calls", "step", "items")
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    CALLS_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    apply_version: int
    calls: _containers.RepeatedCompositeFieldContainer[LedgerCall]
    step: FilterStep
    items: _containers.RepeatedCompositeFieldContainer[FilterItem]
    def __init__(self, apply_version: _Optional[int] = ..., calls: _Optional[_Iterable[_Union[LedgerCall, _Mapping]]] = ..., step: _Optional[_Union[FilterStep, str]] = ..., items: _Optional[_Iterable[_Union[FilterItem, _Mapping]]] = ...) -> None: ...

class FilterItem(_message.Message):
    __slots__ = ("event", "content", "intent", "arguments", "unreadable")
    EVENT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    UNREADABLE_FIELD_NUMBER: _ClassVar[int]
    event: bytes
    content: _containers.RepeatedCompositeFieldContainer[FilterContent]
    intent: bytes
    arguments: bytes
    unreadable: str
    def __init__(self, event: _Optional[bytes] = ..., content: _Optional[_Iterable[_Union[FilterContent, _Mapping]]] = ..., intent: _Optional[bytes] = ..., arguments: _Optional[bytes] = ..., unreadable: _Optional[str] = ...) -> None: ...

class FilterContent(_message.Message):
    __slots__ = ("name", "data")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    name: str
    data: bytes
    def __init__(self, name: _Optional[str] = ..., data: _Optional[bytes] = ...) -> None: ...

class FilterResponse(_message.Message):
    __slots__ = ("calls", "error", "invalid_item", "items", "same", "apply_version")
    CALLS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    INVALID_ITEM_FIELD_NUMBER: _ClassVar[int]
    ITEMS_FIELD_NUMBER: _ClassVar[int]
    SAME_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    calls: _containers.RepeatedCompositeFieldContainer[LedgerCall]
    error: str
    invalid_item: int
    items: _containers.RepeatedCompositeFieldContainer[FilterItem]
    same: bool
    apply_version: int
    def __init__(self, calls: _Optional[_Iterable[_Union[LedgerCall, _Mapping]]] = ..., error: _Optional[str] = ..., invalid_item: _Optional[int] = ..., items: _Optional[_Iterable[_Union[FilterItem, _Mapping]]] = ..., same: _Optional[bool] = ..., apply_version: _Optional[int] = ...) -> None: ...

class LedgerCall(_message.Message):
    __slots__ = ("method", "request", "entry_index", "entry", "may_fail", "empty_on", "response")
    METHOD_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    MAY_FAIL_FIELD_NUMBER: _ClassVar[int]
    EMPTY_ON_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_FIELD_NUMBER: _ClassVar[int]
    method: str
    request: bytes
    entry_index: int
    entry: bytes
    may_fail: bool
    empty_on: _containers.RepeatedScalarFieldContainer[str]
    response: bytes
    def __init__(self, method: _Optional[str] = ..., request: _Optional[bytes] = ..., entry_index: _Optional[int] = ..., entry: _Optional[bytes] = ..., may_fail: _Optional[bool] = ..., empty_on: _Optional[_Iterable[str]] = ..., response: _Optional[bytes] = ...) -> None: ...
