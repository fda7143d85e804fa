from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Optional as _Optional

DESCRIPTOR: _descriptor.FileDescriptor

class ApproverQuorum(_message.Message):
    __slots__ = ("group", "count")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    group: str
    count: int
    def __init__(self, group: _Optional[str] = ..., count: _Optional[int] = ...) -> None: ...

class Approver(_message.Message):
    __slots__ = ("operator_id", "subject", "group", "entry_index", "expires_unix_ns")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    subject: str
    group: str
    entry_index: int
    expires_unix_ns: int
    def __init__(self, operator_id: _Optional[str] = ..., subject: _Optional[str] = ..., group: _Optional[str] = ..., entry_index: _Optional[int] = ..., expires_unix_ns: _Optional[int] = ...) -> None: ...
