from proofline.v1 import api_pb2 as _api_pb2
from proofline.v1 import completeness_pb2 as _completeness_pb2
from proofline.v1 import entry_pb2 as _entry_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from proofline.v1 import event_pb2 as _event_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class NamedReader(_message.Message):
    __slots__ = ("issuer", "subject", "tenant_ids", "content_tenant_ids")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    TENANT_IDS_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TENANT_IDS_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    subject: str
    tenant_ids: _containers.RepeatedScalarFieldContainer[str]
    content_tenant_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, issuer: _Optional[str] = ..., subject: _Optional[str] = ..., tenant_ids: _Optional[_Iterable[str]] = ..., content_tenant_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class GetOwnRolesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetOwnRolesResponse(_message.Message):
    __slots__ = ("caller", "grants", "apply_version")
    CALLER_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    caller: str
    grants: _containers.RepeatedCompositeFieldContainer[_entry_pb2.RoleGrant]
    apply_version: int
    def __init__(self, caller: _Optional[str] = ..., grants: _Optional[_Iterable[_Union[_entry_pb2.RoleGrant, _Mapping]]] = ..., apply_version: _Optional[int] = ...) -> None: ...

class SessionFilter(_message.Message):
    __slots__ = ("agent_id", "subjects", "tool", "resource", "verdict", "from_unix_ns", "to_unix_ns")
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    TOOL_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    FROM_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    agent_id: str
    subjects: _containers.RepeatedScalarFieldContainer[str]
    tool: str
    resource: str
    verdict: _event_pb2.Verdict
    from_unix_ns: int
    to_unix_ns: int
    def __init__(self, agent_id: _Optional[str] = ..., subjects: _Optional[_Iterable[str]] = ..., tool: _Optional[str] = ..., resource: _Optional[str] = ..., verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., from_unix_ns: _Optional[int] = ..., to_unix_ns: _Optional[int] = ...) -> None: ...

class FindSessionsRequest(_message.Message):
    __slots__ = ("tenant_id", "filter", "before", "page_size", "summaries_only")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    SUMMARIES_ONLY_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    filter: SessionFilter
    before: int
    page_size: int
    summaries_only: bool
    def __init__(self, tenant_id: _Optional[str] = ..., filter: _Optional[_Union[SessionFilter, _Mapping]] = ..., before: _Optional[int] = ..., page_size: _Optional[int] = ..., summaries_only: _Optional[bool] = ...) -> None: ...

class FindSessionsResponse(_message.Message):
    __slots__ = ("sessions", "next_before", "size")
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_BEFORE_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    sessions: _containers.RepeatedCompositeFieldContainer[SessionOverview]
    next_before: int
    size: int
    def __init__(self, sessions: _Optional[_Iterable[_Union[SessionOverview, _Mapping]]] = ..., next_before: _Optional[int] = ..., size: _Optional[int] = ...) -> None: ...

class SessionOverview(_message.Message):
    __slots__ = ("session", "first_unix_ns", "last_unix_ns", "partial", "purpose", "outcome", "refused", "unresolved", "vantages")
    SESSION_FIELD_NUMBER: _ClassVar[int]
    FIRST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    LAST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    UNRESOLVED_FIELD_NUMBER: _ClassVar[int]
    VANTAGES_FIELD_NUMBER: _ClassVar[int]
    session: _api_pb2.SessionSummary
    first_unix_ns: int
    last_unix_ns: int
    partial: bool
    purpose: str
    outcome: _event_pb2.OutcomeStatus
    refused: int
    unresolved: int
    vantages: _containers.RepeatedScalarFieldContainer[_event_pb2.Vantage]
    def __init__(self, session: _Optional[_Union[_api_pb2.SessionSummary, _Mapping]] = ..., first_unix_ns: _Optional[int] = ..., last_unix_ns: _Optional[int] = ..., partial: _Optional[bool] = ..., purpose: _Optional[str] = ..., outcome: _Optional[_Union[_event_pb2.OutcomeStatus, str]] = ..., refused: _Optional[int] = ..., unresolved: _Optional[int] = ..., vantages: _Optional[_Iterable[_Union[_event_pb2.Vantage, str]]] = ...) -> None: ...

class CountKeysRequest(_message.Message):
    __slots__ = ("keys", "since_unix_ns", "list_rejections")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    SINCE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    LIST_REJECTIONS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[_completeness_pb2.Key]
    since_unix_ns: int
    list_rejections: bool
    def __init__(self, keys: _Optional[_Iterable[_Union[_completeness_pb2.Key, _Mapping]]] = ..., since_unix_ns: _Optional[int] = ..., list_rejections: _Optional[bool] = ...) -> None: ...

class CountKeysResponse(_message.Message):
    __slots__ = ("counts", "size", "rejections", "are_rejections_whole")
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    REJECTIONS_FIELD_NUMBER: _ClassVar[int]
    ARE_REJECTIONS_WHOLE_FIELD_NUMBER: _ClassVar[int]
    counts: _containers.RepeatedCompositeFieldContainer[KeyCount]
    size: int
    rejections: _containers.RepeatedScalarFieldContainer[bytes]
    are_rejections_whole: bool
    def __init__(self, counts: _Optional[_Iterable[_Union[KeyCount, _Mapping]]] = ..., size: _Optional[int] = ..., rejections: _Optional[_Iterable[bytes]] = ..., are_rejections_whole: _Optional[bool] = ...) -> None: ...

class KeyCount(_message.Message):
    __slots__ = ("entries", "recent", "last_index", "last_unix_ns")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    entries: int
    recent: int
    last_index: int
    last_unix_ns: int
    def __init__(self, entries: _Optional[int] = ..., recent: _Optional[int] = ..., last_index: _Optional[int] = ..., last_unix_ns: _Optional[int] = ...) -> None: ...

class FindIssuersRequest(_message.Message):
    __slots__ = ("tenant_id", "subjects", "after")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    subjects: _containers.RepeatedScalarFieldContainer[str]
    after: str
    def __init__(self, tenant_id: _Optional[str] = ..., subjects: _Optional[_Iterable[str]] = ..., after: _Optional[str] = ...) -> None: ...

class FindIssuersResponse(_message.Message):
    __slots__ = ("initiators", "next_after")
    INITIATORS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    initiators: _containers.RepeatedCompositeFieldContainer[_event_pb2.Principal]
    next_after: str
    def __init__(self, initiators: _Optional[_Iterable[_Union[_event_pb2.Principal, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class FollowTenantRequest(_message.Message):
    __slots__ = ("tenant_id", "from_index")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    from_index: int
    def __init__(self, tenant_id: _Optional[str] = ..., from_index: _Optional[int] = ...) -> None: ...

class FollowTenantResponse(_message.Message):
    __slots__ = ("entries", "next_index")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedScalarFieldContainer[bytes]
    next_index: int
    def __init__(self, entries: _Optional[_Iterable[bytes]] = ..., next_index: _Optional[int] = ...) -> None: ...

class ListLaneEventsRequest(_message.Message):
    __slots__ = ("collector_id", "lane", "after_epoch", "after_sequence")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    AFTER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    AFTER_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    lane: int
    after_epoch: int
    after_sequence: int
    def __init__(self, collector_id: _Optional[str] = ..., lane: _Optional[int] = ..., after_epoch: _Optional[int] = ..., after_sequence: _Optional[int] = ...) -> None: ...

class ListLaneEventsResponse(_message.Message):
    __slots__ = ("events", "last")
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    events: _containers.RepeatedCompositeFieldContainer[LaneEvent]
    last: _api_pb2.LaneHead
    def __init__(self, events: _Optional[_Iterable[_Union[LaneEvent, _Mapping]]] = ..., last: _Optional[_Union[_api_pb2.LaneHead, _Mapping]] = ...) -> None: ...

class LaneEvent(_message.Message):
    __slots__ = ("index", "event_id", "intent_event_id", "status")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    index: int
    event_id: bytes
    intent_event_id: bytes
    status: _event_pb2.OutcomeStatus
    def __init__(self, index: _Optional[int] = ..., event_id: _Optional[bytes] = ..., intent_event_id: _Optional[bytes] = ..., status: _Optional[_Union[_event_pb2.OutcomeStatus, str]] = ...) -> None: ...
