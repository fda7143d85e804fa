from proofline.v1 import api_pb2 as _api_pb2
from proofline.v1 import event_pb2 as _event_pb2
from proofline.v1 import payload_pb2 as _payload_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SearchEnd(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SEARCH_END_UNSPECIFIED: _ClassVar[SearchEnd]
    SEARCH_END_PERIOD_SEARCHED: _ClassVar[SearchEnd]
    SEARCH_END_LIMIT_REACHED: _ClassVar[SearchEnd]
    SEARCH_END_TIMED_OUT: _ClassVar[SearchEnd]
SEARCH_END_UNSPECIFIED: SearchEnd
SEARCH_END_PERIOD_SEARCHED: SearchEnd
SEARCH_END_LIMIT_REACHED: SearchEnd
SEARCH_END_TIMED_OUT: SearchEnd

class PutPayloadRequest(_message.Message):
    __slots__ = ("collector_id", "index", "digest", "salt", "content")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    index: int
    digest: bytes
    salt: bytes
    content: bytes
    def __init__(self, collector_id: _Optional[str] = ..., index: _Optional[int] = ..., digest: _Optional[bytes] = ..., salt: _Optional[bytes] = ..., content: _Optional[bytes] = ...) -> None: ...

class PutPayloadResponse(_message.Message):
    __slots__ = ("voters_holding", "voters")
    VOTERS_HOLDING_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    voters_holding: int
    voters: int
    def __init__(self, voters_holding: _Optional[int] = ..., voters: _Optional[int] = ...) -> None: ...

class PutPayloadsRequest(_message.Message):
    __slots__ = ("collector_id", "payloads")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    payloads: _containers.RepeatedCompositeFieldContainer[UploadedPayload]
    def __init__(self, collector_id: _Optional[str] = ..., payloads: _Optional[_Iterable[_Union[UploadedPayload, _Mapping]]] = ...) -> None: ...

class UploadedPayload(_message.Message):
    __slots__ = ("index", "digest", "salt", "content")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    index: int
    digest: bytes
    salt: bytes
    content: bytes
    def __init__(self, index: _Optional[int] = ..., digest: _Optional[bytes] = ..., salt: _Optional[bytes] = ..., content: _Optional[bytes] = ...) -> None: ...

class PutPayloadsResponse(_message.Message):
    __slots__ = ("statuses",)
    STATUSES_FIELD_NUMBER: _ClassVar[int]
    statuses: _containers.RepeatedCompositeFieldContainer[PayloadStatus]
    def __init__(self, statuses: _Optional[_Iterable[_Union[PayloadStatus, _Mapping]]] = ...) -> None: ...

class PayloadStatus(_message.Message):
    __slots__ = ("code", "message", "details")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    code: int
    message: str
    details: bytes
    def __init__(self, code: _Optional[int] = ..., message: _Optional[str] = ..., details: _Optional[bytes] = ...) -> None: ...

class ReadPayloadsRequest(_message.Message):
    __slots__ = ("tenant_id", "payloads", "purpose", "status_only")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    STATUS_ONLY_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    payloads: _containers.RepeatedCompositeFieldContainer[PayloadRef]
    purpose: str
    status_only: bool
    def __init__(self, tenant_id: _Optional[str] = ..., payloads: _Optional[_Iterable[_Union[PayloadRef, _Mapping]]] = ..., purpose: _Optional[str] = ..., status_only: _Optional[bool] = ...) -> None: ...

class PayloadRef(_message.Message):
    __slots__ = ("index", "digest")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    index: int
    digest: bytes
    def __init__(self, index: _Optional[int] = ..., digest: _Optional[bytes] = ...) -> None: ...

class ReadPayloadsResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[PayloadResult]
    def __init__(self, results: _Optional[_Iterable[_Union[PayloadResult, _Mapping]]] = ...) -> None: ...

class PayloadResult(_message.Message):
    __slots__ = ("status", "salt", "content", "missing_here")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    MISSING_HERE_FIELD_NUMBER: _ClassVar[int]
    status: PayloadStatus
    salt: bytes
    content: bytes
    missing_here: bool
    def __init__(self, status: _Optional[_Union[PayloadStatus, _Mapping]] = ..., salt: _Optional[bytes] = ..., content: _Optional[bytes] = ..., missing_here: _Optional[bool] = ...) -> None: ...

class SearchPayloadsRequest(_message.Message):
    __slots__ = ("scope", "text", "case_sensitive", "limit", "purpose")
    SCOPE_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    CASE_SENSITIVE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    scope: _payload_pb2.SearchScope
    text: str
    case_sensitive: bool
    limit: int
    purpose: str
    def __init__(self, scope: _Optional[_Union[_payload_pb2.SearchScope, _Mapping]] = ..., text: _Optional[str] = ..., case_sensitive: _Optional[bool] = ..., limit: _Optional[int] = ..., purpose: _Optional[str] = ...) -> None: ...

class SearchPayloadsResponse(_message.Message):
    __slots__ = ("matches", "counts", "first_index", "end_index", "reached_index", "end", "ended_logs_skipped")
    MATCHES_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    END_INDEX_FIELD_NUMBER: _ClassVar[int]
    REACHED_INDEX_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    ENDED_LOGS_SKIPPED_FIELD_NUMBER: _ClassVar[int]
    matches: _containers.RepeatedCompositeFieldContainer[SearchMatch]
    counts: SearchCounts
    first_index: int
    end_index: int
    reached_index: int
    end: SearchEnd
    ended_logs_skipped: bool
    def __init__(self, matches: _Optional[_Iterable[_Union[SearchMatch, _Mapping]]] = ..., counts: _Optional[_Union[SearchCounts, _Mapping]] = ..., first_index: _Optional[int] = ..., end_index: _Optional[int] = ..., reached_index: _Optional[int] = ..., end: _Optional[_Union[SearchEnd, str]] = ..., ended_logs_skipped: _Optional[bool] = ...) -> None: ...

class SearchMatch(_message.Message):
    __slots__ = ("index", "committed_unix_ns", "session_id", "agent_id", "tool", "verdict", "name", "excerpt")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXCERPT_FIELD_NUMBER: _ClassVar[int]
    index: int
    committed_unix_ns: int
    session_id: str
    agent_id: str
    tool: str
    verdict: _event_pb2.Verdict
    name: str
    excerpt: str
    def __init__(self, index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., tool: _Optional[str] = ..., verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., name: _Optional[str] = ..., excerpt: _Optional[str] = ...) -> None: ...

class SearchCounts(_message.Message):
    __slots__ = ("searched", "cut", "dropped", "erased", "expired", "missing")
    SEARCHED_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    ERASED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    searched: int
    cut: int
    dropped: int
    erased: int
    expired: int
    missing: int
    def __init__(self, searched: _Optional[int] = ..., cut: _Optional[int] = ..., dropped: _Optional[int] = ..., erased: _Optional[int] = ..., expired: _Optional[int] = ..., missing: _Optional[int] = ...) -> None: ...

class GetPayloadRequest(_message.Message):
    __slots__ = ("index", "digest", "purpose")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    index: int
    digest: bytes
    purpose: str
    def __init__(self, index: _Optional[int] = ..., digest: _Optional[bytes] = ..., purpose: _Optional[str] = ...) -> None: ...

class GetPayloadResponse(_message.Message):
    __slots__ = ("content", "salt", "name", "media_type")
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    MEDIA_TYPE_FIELD_NUMBER: _ClassVar[int]
    content: bytes
    salt: bytes
    name: str
    media_type: str
    def __init__(self, content: _Optional[bytes] = ..., salt: _Optional[bytes] = ..., name: _Optional[str] = ..., media_type: _Optional[str] = ...) -> None: ...

class GetErasureRequest(_message.Message):
    __slots__ = ("tenant_id", "issuer", "subject", "session_id", "entry_index", "with_command")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    WITH_COMMAND_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    issuer: str
    subject: str
    session_id: str
    entry_index: int
    with_command: bool
    def __init__(self, tenant_id: _Optional[str] = ..., issuer: _Optional[str] = ..., subject: _Optional[str] = ..., session_id: _Optional[str] = ..., entry_index: _Optional[int] = ..., with_command: _Optional[bool] = ...) -> None: ...

class GetErasureResponse(_message.Message):
    __slots__ = ("erased_by", "erased_unix_ns", "nodes", "command")
    ERASED_BY_FIELD_NUMBER: _ClassVar[int]
    ERASED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    erased_by: int
    erased_unix_ns: int
    nodes: _containers.RepeatedCompositeFieldContainer[NodeErasure]
    command: _payload_pb2.ErasePayloads
    def __init__(self, erased_by: _Optional[int] = ..., erased_unix_ns: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[NodeErasure, _Mapping]]] = ..., command: _Optional[_Union[_payload_pb2.ErasePayloads, _Mapping]] = ...) -> None: ...

class NodeErasure(_message.Message):
    __slots__ = ("node_id", "name", "error", "destroyed_by", "destroyed_unix_ns", "keys", "rewritten")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    DESTROYED_BY_FIELD_NUMBER: _ClassVar[int]
    DESTROYED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    REWRITTEN_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    name: str
    error: str
    destroyed_by: int
    destroyed_unix_ns: int
    keys: int
    rewritten: bool
    def __init__(self, node_id: _Optional[int] = ..., name: _Optional[str] = ..., error: _Optional[str] = ..., destroyed_by: _Optional[int] = ..., destroyed_unix_ns: _Optional[int] = ..., keys: _Optional[int] = ..., rewritten: _Optional[bool] = ...) -> None: ...

class GetRetentionRequest(_message.Message):
    __slots__ = ("tenant_id",)
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    def __init__(self, tenant_id: _Optional[str] = ...) -> None: ...

class RetentionReport(_message.Message):
    __slots__ = ("tenant_id", "floor_days", "days", "set_by_index", "payloads", "bytes", "oldest_index", "oldest_unix_ns", "kept_by_holds", "holds")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FLOOR_DAYS_FIELD_NUMBER: _ClassVar[int]
    DAYS_FIELD_NUMBER: _ClassVar[int]
    SET_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    OLDEST_INDEX_FIELD_NUMBER: _ClassVar[int]
    OLDEST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    KEPT_BY_HOLDS_FIELD_NUMBER: _ClassVar[int]
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    floor_days: int
    days: int
    set_by_index: int
    payloads: int
    bytes: int
    oldest_index: int
    oldest_unix_ns: int
    kept_by_holds: int
    holds: _containers.RepeatedCompositeFieldContainer[_api_pb2.HoldSummary]
    def __init__(self, tenant_id: _Optional[str] = ..., floor_days: _Optional[int] = ..., days: _Optional[int] = ..., set_by_index: _Optional[int] = ..., payloads: _Optional[int] = ..., bytes: _Optional[int] = ..., oldest_index: _Optional[int] = ..., oldest_unix_ns: _Optional[int] = ..., kept_by_holds: _Optional[int] = ..., holds: _Optional[_Iterable[_Union[_api_pb2.HoldSummary, _Mapping]]] = ...) -> None: ...

class PreviewReleaseRequest(_message.Message):
    __slots__ = ("hold_id", "containment_id")
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    hold_id: int
    containment_id: int
    def __init__(self, hold_id: _Optional[int] = ..., containment_id: _Optional[int] = ...) -> None: ...

class PreviewReleaseResponse(_message.Message):
    __slots__ = ("hold_id", "erasures", "expiring")
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    ERASURES_FIELD_NUMBER: _ClassVar[int]
    EXPIRING_FIELD_NUMBER: _ClassVar[int]
    hold_id: int
    erasures: _containers.RepeatedCompositeFieldContainer[StandingErasure]
    expiring: _containers.RepeatedCompositeFieldContainer[ExpiringPayloads]
    def __init__(self, hold_id: _Optional[int] = ..., erasures: _Optional[_Iterable[_Union[StandingErasure, _Mapping]]] = ..., expiring: _Optional[_Iterable[_Union[ExpiringPayloads, _Mapping]]] = ...) -> None: ...

class StandingErasure(_message.Message):
    __slots__ = ("order_index", "subject", "payloads")
    ORDER_INDEX_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    order_index: int
    subject: _payload_pb2.EraseSubject
    payloads: _payload_pb2.ErasePayloads
    def __init__(self, order_index: _Optional[int] = ..., subject: _Optional[_Union[_payload_pb2.EraseSubject, _Mapping]] = ..., payloads: _Optional[_Union[_payload_pb2.ErasePayloads, _Mapping]] = ...) -> None: ...

class ExpiringPayloads(_message.Message):
    __slots__ = ("tenant_id", "days", "kept_by_holds")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    DAYS_FIELD_NUMBER: _ClassVar[int]
    KEPT_BY_HOLDS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    days: int
    kept_by_holds: int
    def __init__(self, tenant_id: _Optional[str] = ..., days: _Optional[int] = ..., kept_by_holds: _Optional[int] = ...) -> None: ...
