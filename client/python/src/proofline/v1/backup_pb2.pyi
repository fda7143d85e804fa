from proofline.v1 import payload_service_pb2 as _payload_service_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PayloadInventory(_message.Message):
    __slots__ = ("key_directory_id", "next_index", "waiting", "unavailable", "segments", "next_turn")
    KEY_DIRECTORY_ID_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    UNAVAILABLE_FIELD_NUMBER: _ClassVar[int]
    SEGMENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_TURN_FIELD_NUMBER: _ClassVar[int]
    key_directory_id: bytes
    next_index: int
    waiting: _containers.RepeatedScalarFieldContainer[int]
    unavailable: _containers.RepeatedScalarFieldContainer[int]
    segments: _containers.RepeatedCompositeFieldContainer[PayloadSegment]
    next_turn: int
    def __init__(self, key_directory_id: _Optional[bytes] = ..., next_index: _Optional[int] = ..., waiting: _Optional[_Iterable[int]] = ..., unavailable: _Optional[_Iterable[int]] = ..., segments: _Optional[_Iterable[_Union[PayloadSegment, _Mapping]]] = ..., next_turn: _Optional[int] = ...) -> None: ...

class PayloadSegment(_message.Message):
    __slots__ = ("name", "records", "size", "blake3", "checked_in_run", "tenant_id", "kept_at", "oldest_unix_ns")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    BLAKE3_FIELD_NUMBER: _ClassVar[int]
    CHECKED_IN_RUN_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    KEPT_AT_FIELD_NUMBER: _ClassVar[int]
    OLDEST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    name: str
    records: int
    size: int
    blake3: bytes
    checked_in_run: int
    tenant_id: str
    kept_at: int
    oldest_unix_ns: int
    def __init__(self, name: _Optional[str] = ..., records: _Optional[int] = ..., size: _Optional[int] = ..., blake3: _Optional[bytes] = ..., checked_in_run: _Optional[int] = ..., tenant_id: _Optional[str] = ..., kept_at: _Optional[int] = ..., oldest_unix_ns: _Optional[int] = ...) -> None: ...

class SealedPayloads(_message.Message):
    __slots__ = ("payloads",)
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    payloads: _containers.RepeatedCompositeFieldContainer[_payload_service_pb2.UploadedPayload]
    def __init__(self, payloads: _Optional[_Iterable[_Union[_payload_service_pb2.UploadedPayload, _Mapping]]] = ...) -> None: ...

class SealedIndex(_message.Message):
    __slots__ = ("tenant_id", "payloads")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    payloads: _containers.RepeatedCompositeFieldContainer[_payload_service_pb2.PayloadRef]
    def __init__(self, tenant_id: _Optional[str] = ..., payloads: _Optional[_Iterable[_Union[_payload_service_pb2.PayloadRef, _Mapping]]] = ...) -> None: ...

class PayloadBackupProgress(_message.Message):
    __slots__ = ("key_directory_id", "next_index", "waiting")
    KEY_DIRECTORY_ID_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    key_directory_id: bytes
    next_index: int
    waiting: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, key_directory_id: _Optional[bytes] = ..., next_index: _Optional[int] = ..., waiting: _Optional[_Iterable[int]] = ...) -> None: ...
