from proofline.v1 import approver_pb2 as _approver_pb2
from proofline.v1 import completeness_pb2 as _completeness_pb2
from proofline.v1 import containment_pb2 as _containment_pb2
from proofline.v1 import event_pb2 as _event_pb2
from proofline.v1 import entry_pb2 as _entry_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from proofline.v1 import outlet_pb2 as _outlet_pb2
from proofline.v1 import passkey_pb2 as _passkey_pb2
from proofline.v1 import tenant_record_pb2 as _tenant_record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ApprovalState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    APPROVAL_STATE_UNSPECIFIED: _ClassVar[ApprovalState]
    APPROVAL_STATE_WAITING: _ClassVar[ApprovalState]
    APPROVAL_STATE_GRANTED: _ClassVar[ApprovalState]
    APPROVAL_STATE_DENIED: _ClassVar[ApprovalState]
    APPROVAL_STATE_EXPIRED: _ClassVar[ApprovalState]
    APPROVAL_STATE_WITHDRAWN: _ClassVar[ApprovalState]
    APPROVAL_STATE_USED: _ClassVar[ApprovalState]

class BackupContent(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    BACKUP_CONTENT_UNSPECIFIED: _ClassVar[BackupContent]
    BACKUP_CONTENT_COMPLETE: _ClassVar[BackupContent]
    BACKUP_CONTENT_PAYLOADS_DECLINED: _ClassVar[BackupContent]
    BACKUP_CONTENT_PAYLOADS_MISSING: _ClassVar[BackupContent]

class HealthEffect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HEALTH_EFFECT_UNSPECIFIED: _ClassVar[HealthEffect]
    HEALTH_EFFECT_WARNING: _ClassVar[HealthEffect]
    HEALTH_EFFECT_DEGRADED: _ClassVar[HealthEffect]
    HEALTH_EFFECT_NOT_READY: _ClassVar[HealthEffect]

class NodeRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    NODE_ROLE_UNSPECIFIED: _ClassVar[NodeRole]
    NODE_ROLE_LEADER: _ClassVar[NodeRole]
    NODE_ROLE_FOLLOWER: _ClassVar[NodeRole]
    NODE_ROLE_CANDIDATE: _ClassVar[NodeRole]
    NODE_ROLE_LEARNER: _ClassVar[NodeRole]

class CallState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CALL_STATE_UNSPECIFIED: _ClassVar[CallState]
    CALL_STATE_OPEN: _ClassVar[CallState]
    CALL_STATE_UNDELIVERED: _ClassVar[CallState]
    CALL_STATE_UNKNOWN: _ClassVar[CallState]
    CALL_STATE_ENDED: _ClassVar[CallState]
    CALL_STATE_SUCCEEDED: _ClassVar[CallState]
APPROVAL_STATE_UNSPECIFIED: ApprovalState
APPROVAL_STATE_WAITING: ApprovalState
APPROVAL_STATE_GRANTED: ApprovalState
APPROVAL_STATE_DENIED: ApprovalState
APPROVAL_STATE_EXPIRED: ApprovalState
APPROVAL_STATE_WITHDRAWN: ApprovalState
APPROVAL_STATE_USED: ApprovalState
BACKUP_CONTENT_UNSPECIFIED: BackupContent
BACKUP_CONTENT_COMPLETE: BackupContent
BACKUP_CONTENT_PAYLOADS_DECLINED: BackupContent
BACKUP_CONTENT_PAYLOADS_MISSING: BackupContent
HEALTH_EFFECT_UNSPECIFIED: HealthEffect
HEALTH_EFFECT_WARNING: HealthEffect
HEALTH_EFFECT_DEGRADED: HealthEffect
HEALTH_EFFECT_NOT_READY: HealthEffect
NODE_ROLE_UNSPECIFIED: NodeRole
NODE_ROLE_LEADER: NodeRole
NODE_ROLE_FOLLOWER: NodeRole
NODE_ROLE_CANDIDATE: NodeRole
NODE_ROLE_LEARNER: NodeRole
CALL_STATE_UNSPECIFIED: CallState
CALL_STATE_OPEN: CallState
CALL_STATE_UNDELIVERED: CallState
CALL_STATE_UNKNOWN: CallState
CALL_STATE_ENDED: CallState
CALL_STATE_SUCCEEDED: CallState

class ListLogsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListLogsResponse(_message.Message):
    __slots__ = ("logs", "unconfirmed", "registrar_keys")
    LOGS_FIELD_NUMBER: _ClassVar[int]
    UNCONFIRMED_FIELD_NUMBER: _ClassVar[int]
    REGISTRAR_KEYS_FIELD_NUMBER: _ClassVar[int]
    logs: _containers.RepeatedCompositeFieldContainer[LogSummary]
    unconfirmed: bool
    registrar_keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, logs: _Optional[_Iterable[_Union[LogSummary, _Mapping]]] = ..., unconfirmed: _Optional[bool] = ..., registrar_keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class LogSummary(_message.Message):
    __slots__ = ("origin", "log_public_key", "nodes", "end", "last", "here")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    HERE_FIELD_NUMBER: _ClassVar[int]
    origin: str
    log_public_key: bytes
    nodes: _containers.RepeatedCompositeFieldContainer[_entry_pb2.NodeKey]
    end: _entry_pb2.Predecessor
    last: _entry_pb2.ProvenEntry
    here: bool
    def __init__(self, origin: _Optional[str] = ..., log_public_key: _Optional[bytes] = ..., nodes: _Optional[_Iterable[_Union[_entry_pb2.NodeKey, _Mapping]]] = ..., end: _Optional[_Union[_entry_pb2.Predecessor, _Mapping]] = ..., last: _Optional[_Union[_entry_pb2.ProvenEntry, _Mapping]] = ..., here: _Optional[bool] = ...) -> None: ...

class PrepareSuccessorRequest(_message.Message):
    __slots__ = ("log_public_key",)
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    log_public_key: bytes
    def __init__(self, log_public_key: _Optional[bytes] = ...) -> None: ...

class PrepareSuccessorResponse(_message.Message):
    __slots__ = ("successor_origin", "log_public_key", "voters", "witnesses", "ready")
    SUCCESSOR_ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    WITNESSES_FIELD_NUMBER: _ClassVar[int]
    READY_FIELD_NUMBER: _ClassVar[int]
    successor_origin: str
    log_public_key: bytes
    voters: _containers.RepeatedCompositeFieldContainer[Readiness]
    witnesses: _containers.RepeatedCompositeFieldContainer[Readiness]
    ready: bool
    def __init__(self, successor_origin: _Optional[str] = ..., log_public_key: _Optional[bytes] = ..., voters: _Optional[_Iterable[_Union[Readiness, _Mapping]]] = ..., witnesses: _Optional[_Iterable[_Union[Readiness, _Mapping]]] = ..., ready: _Optional[bool] = ...) -> None: ...

class Readiness(_message.Message):
    __slots__ = ("name", "problem", "working")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    WORKING_FIELD_NUMBER: _ClassVar[int]
    name: str
    problem: str
    working: bool
    def __init__(self, name: _Optional[str] = ..., problem: _Optional[str] = ..., working: _Optional[bool] = ...) -> None: ...

class AdmitReaderRequest(_message.Message):
    __slots__ = ("log", "reader", "kind", "question", "purpose", "collector_id")
    LOG_FIELD_NUMBER: _ClassVar[int]
    READER_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    log: int
    reader: str
    kind: _entry_pb2.AccessKind
    question: bytes
    purpose: str
    collector_id: str
    def __init__(self, log: _Optional[int] = ..., reader: _Optional[str] = ..., kind: _Optional[_Union[_entry_pb2.AccessKind, str]] = ..., question: _Optional[bytes] = ..., purpose: _Optional[str] = ..., collector_id: _Optional[str] = ...) -> None: ...

class AdmitReaderResponse(_message.Message):
    __slots__ = ("grants",)
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    grants: _containers.RepeatedCompositeFieldContainer[_entry_pb2.RoleGrant]
    def __init__(self, grants: _Optional[_Iterable[_Union[_entry_pb2.RoleGrant, _Mapping]]] = ...) -> None: ...

class ProveRowsRequest(_message.Message):
    __slots__ = ("log", "table", "from_key", "page_size", "starting_state")
    LOG_FIELD_NUMBER: _ClassVar[int]
    TABLE_FIELD_NUMBER: _ClassVar[int]
    FROM_KEY_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    STARTING_STATE_FIELD_NUMBER: _ClassVar[int]
    log: int
    table: str
    from_key: bytes
    page_size: int
    starting_state: bool
    def __init__(self, log: _Optional[int] = ..., table: _Optional[str] = ..., from_key: _Optional[bytes] = ..., page_size: _Optional[int] = ..., starting_state: _Optional[bool] = ...) -> None: ...

class ProveRowsResponse(_message.Message):
    __slots__ = ("rows",)
    ROWS_FIELD_NUMBER: _ClassVar[int]
    rows: _containers.RepeatedCompositeFieldContainer[_entry_pb2.InheritedRow]
    def __init__(self, rows: _Optional[_Iterable[_Union[_entry_pb2.InheritedRow, _Mapping]]] = ...) -> None: ...

class BeginBackupRequest(_message.Message):
    __slots__ = ("purpose",)
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    purpose: str
    def __init__(self, purpose: _Optional[str] = ...) -> None: ...

class BeginBackupResponse(_message.Message):
    __slots__ = ("peer_roots",)
    PEER_ROOTS_FIELD_NUMBER: _ClassVar[int]
    peer_roots: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, peer_roots: _Optional[_Iterable[bytes]] = ...) -> None: ...

class ReadSignaturesRequest(_message.Message):
    __slots__ = ("from_index", "to_index")
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    TO_INDEX_FIELD_NUMBER: _ClassVar[int]
    from_index: int
    to_index: int
    def __init__(self, from_index: _Optional[int] = ..., to_index: _Optional[int] = ...) -> None: ...

class SignaturesPage(_message.Message):
    __slots__ = ("next_index", "statements", "facts")
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    STATEMENTS_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    next_index: int
    statements: _containers.RepeatedCompositeFieldContainer[_entry_pb2.BatchStatement]
    facts: _containers.RepeatedCompositeFieldContainer[_completeness_pb2.IndexedEntry]
    def __init__(self, next_index: _Optional[int] = ..., statements: _Optional[_Iterable[_Union[_entry_pb2.BatchStatement, _Mapping]]] = ..., facts: _Optional[_Iterable[_Union[_completeness_pb2.IndexedEntry, _Mapping]]] = ...) -> None: ...

class BackupHead(_message.Message):
    __slots__ = ("checkpoint", "former", "registrations", "pages_digest", "peer_roots")
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    FORMER_FIELD_NUMBER: _ClassVar[int]
    REGISTRATIONS_FIELD_NUMBER: _ClassVar[int]
    PAGES_DIGEST_FIELD_NUMBER: _ClassVar[int]
    PEER_ROOTS_FIELD_NUMBER: _ClassVar[int]
    checkpoint: bytes
    former: _containers.RepeatedCompositeFieldContainer[FormerCheckpoint]
    registrations: _containers.RepeatedCompositeFieldContainer[_completeness_pb2.IndexedEntry]
    pages_digest: bytes
    peer_roots: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, checkpoint: _Optional[bytes] = ..., former: _Optional[_Iterable[_Union[FormerCheckpoint, _Mapping]]] = ..., registrations: _Optional[_Iterable[_Union[_completeness_pb2.IndexedEntry, _Mapping]]] = ..., pages_digest: _Optional[bytes] = ..., peer_roots: _Optional[_Iterable[bytes]] = ...) -> None: ...

class OpenLaneRequest(_message.Message):
    __slots__ = ("open",)
    OPEN_FIELD_NUMBER: _ClassVar[int]
    open: _entry_pb2.SignedOpenLane
    def __init__(self, open: _Optional[_Union[_entry_pb2.SignedOpenLane, _Mapping]] = ...) -> None: ...

class OpenLaneResponse(_message.Message):
    __slots__ = ("epoch", "last")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    last: LaneHead
    def __init__(self, epoch: _Optional[int] = ..., last: _Optional[_Union[LaneHead, _Mapping]] = ...) -> None: ...

class LaneHead(_message.Message):
    __slots__ = ("epoch", "sequence", "digest")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    sequence: int
    digest: bytes
    def __init__(self, epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., digest: _Optional[bytes] = ...) -> None: ...

class AppendRequest(_message.Message):
    __slots__ = ("batch",)
    BATCH_FIELD_NUMBER: _ClassVar[int]
    batch: _entry_pb2.Batch
    def __init__(self, batch: _Optional[_Union[_entry_pb2.Batch, _Mapping]] = ...) -> None: ...

class AppendResponse(_message.Message):
    __slots__ = ("epoch", "sequence", "first_index", "events")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    sequence: int
    first_index: int
    events: _containers.RepeatedCompositeFieldContainer[EventReceipt]
    def __init__(self, epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., first_index: _Optional[int] = ..., events: _Optional[_Iterable[_Union[EventReceipt, _Mapping]]] = ...) -> None: ...

class EventReceipt(_message.Message):
    __slots__ = ("verdict", "session_position", "rejection", "findings", "action_digest", "field", "duplicate_of", "token")
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    SESSION_POSITION_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_OF_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    verdict: _event_pb2.Verdict
    session_position: int
    rejection: _entry_pb2.RejectionReason
    findings: _containers.RepeatedCompositeFieldContainer[_entry_pb2.Finding]
    action_digest: bytes
    field: str
    duplicate_of: int
    token: _entry_pb2.TokenGrant
    def __init__(self, verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., session_position: _Optional[int] = ..., rejection: _Optional[_Union[_entry_pb2.RejectionReason, str]] = ..., findings: _Optional[_Iterable[_Union[_entry_pb2.Finding, _Mapping]]] = ..., action_digest: _Optional[bytes] = ..., field: _Optional[str] = ..., duplicate_of: _Optional[int] = ..., token: _Optional[_Union[_entry_pb2.TokenGrant, _Mapping]] = ...) -> None: ...

class ProposeRequest(_message.Message):
    __slots__ = ("batch",)
    BATCH_FIELD_NUMBER: _ClassVar[int]
    batch: _entry_pb2.Batch
    def __init__(self, batch: _Optional[_Union[_entry_pb2.Batch, _Mapping]] = ...) -> None: ...

class ProposeResponse(_message.Message):
    __slots__ = ("index", "verdict", "session_position", "rejection", "findings", "action_digest", "epoch", "sequence", "field", "duplicate_of", "token")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    SESSION_POSITION_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_OF_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    index: int
    verdict: _event_pb2.Verdict
    session_position: int
    rejection: _entry_pb2.RejectionReason
    findings: _containers.RepeatedCompositeFieldContainer[_entry_pb2.Finding]
    action_digest: bytes
    epoch: int
    sequence: int
    field: str
    duplicate_of: int
    token: _entry_pb2.TokenGrant
    def __init__(self, index: _Optional[int] = ..., verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., session_position: _Optional[int] = ..., rejection: _Optional[_Union[_entry_pb2.RejectionReason, str]] = ..., findings: _Optional[_Iterable[_Union[_entry_pb2.Finding, _Mapping]]] = ..., action_digest: _Optional[bytes] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., field: _Optional[str] = ..., duplicate_of: _Optional[int] = ..., token: _Optional[_Union[_entry_pb2.TokenGrant, _Mapping]] = ...) -> None: ...

class CheckTokenRequest(_message.Message):
    __slots__ = ("collector_id", "index", "token_id")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    index: int
    token_id: str
    def __init__(self, collector_id: _Optional[str] = ..., index: _Optional[int] = ..., token_id: _Optional[str] = ...) -> None: ...

class CheckTokenResponse(_message.Message):
    __slots__ = ("refusal",)
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    refusal: _entry_pb2.TokenRefusal
    def __init__(self, refusal: _Optional[_Union[_entry_pb2.TokenRefusal, str]] = ...) -> None: ...

class ListTokenKeysRequest(_message.Message):
    __slots__ = ("tenant_id", "collector_id")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    collector_id: str
    def __init__(self, tenant_id: _Optional[str] = ..., collector_id: _Optional[str] = ...) -> None: ...

class ListTokenKeysResponse(_message.Message):
    __slots__ = ("keys",)
    KEYS_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[RegisteredTokenKey]
    def __init__(self, keys: _Optional[_Iterable[_Union[RegisteredTokenKey, _Mapping]]] = ...) -> None: ...

class RegisteredTokenKey(_message.Message):
    __slots__ = ("registration", "index", "entry")
    REGISTRATION_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    registration: _entry_pb2.RegisterTokenKey
    index: int
    entry: bytes
    def __init__(self, registration: _Optional[_Union[_entry_pb2.RegisterTokenKey, _Mapping]] = ..., index: _Optional[int] = ..., entry: _Optional[bytes] = ...) -> None: ...

class AwaitApprovalsRequest(_message.Message):
    __slots__ = ("collector_id", "intent_indexes", "wait_ms")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_INDEXES_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    intent_indexes: _containers.RepeatedScalarFieldContainer[int]
    wait_ms: int
    def __init__(self, collector_id: _Optional[str] = ..., intent_indexes: _Optional[_Iterable[int]] = ..., wait_ms: _Optional[int] = ...) -> None: ...

class AwaitApprovalsResponse(_message.Message):
    __slots__ = ("states", "request_indexes", "denial_reasons")
    STATES_FIELD_NUMBER: _ClassVar[int]
    REQUEST_INDEXES_FIELD_NUMBER: _ClassVar[int]
    DENIAL_REASONS_FIELD_NUMBER: _ClassVar[int]
    states: _containers.RepeatedScalarFieldContainer[ApprovalState]
    request_indexes: _containers.RepeatedScalarFieldContainer[int]
    denial_reasons: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, states: _Optional[_Iterable[_Union[ApprovalState, str]]] = ..., request_indexes: _Optional[_Iterable[int]] = ..., denial_reasons: _Optional[_Iterable[str]] = ...) -> None: ...

class GetFactsRequest(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class GetFactsResponse(_message.Message):
    __slots__ = ("facts",)
    FACTS_FIELD_NUMBER: _ClassVar[int]
    facts: bytes
    def __init__(self, facts: _Optional[bytes] = ...) -> None: ...

class GetRulesRequest(_message.Message):
    __slots__ = ("activated_index", "collector_id", "known_index", "exceptions_digest")
    ACTIVATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    KNOWN_INDEX_FIELD_NUMBER: _ClassVar[int]
    EXCEPTIONS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    activated_index: int
    collector_id: str
    known_index: int
    exceptions_digest: bytes
    def __init__(self, activated_index: _Optional[int] = ..., collector_id: _Optional[str] = ..., known_index: _Optional[int] = ..., exceptions_digest: _Optional[bytes] = ...) -> None: ...

class GetRulesResponse(_message.Message):
    __slots__ = ("rule_set", "rules", "schema", "engine", "activations", "bundle", "entry", "apply_version", "exceptions")
    RULE_SET_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    ENGINE_FIELD_NUMBER: _ClassVar[int]
    ACTIVATIONS_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    EXCEPTIONS_FIELD_NUMBER: _ClassVar[int]
    rule_set: RuleSetSummary
    rules: str
    schema: str
    engine: str
    activations: _containers.RepeatedCompositeFieldContainer[RuleSetSummary]
    bundle: _entry_pb2.RuleBundle
    entry: bytes
    apply_version: int
    exceptions: _containers.RepeatedCompositeFieldContainer[TenantExceptions]
    def __init__(self, rule_set: _Optional[_Union[RuleSetSummary, _Mapping]] = ..., rules: _Optional[str] = ..., schema: _Optional[str] = ..., engine: _Optional[str] = ..., activations: _Optional[_Iterable[_Union[RuleSetSummary, _Mapping]]] = ..., bundle: _Optional[_Union[_entry_pb2.RuleBundle, _Mapping]] = ..., entry: _Optional[bytes] = ..., apply_version: _Optional[int] = ..., exceptions: _Optional[_Iterable[_Union[TenantExceptions, _Mapping]]] = ...) -> None: ...

class TenantExceptions(_message.Message):
    __slots__ = ("tenant_id", "exceptions", "activated_index", "digest")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    EXCEPTIONS_FIELD_NUMBER: _ClassVar[int]
    ACTIVATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    exceptions: str
    activated_index: int
    digest: bytes
    def __init__(self, tenant_id: _Optional[str] = ..., exceptions: _Optional[str] = ..., activated_index: _Optional[int] = ..., digest: _Optional[bytes] = ...) -> None: ...

class RuleSetSummary(_message.Message):
    __slots__ = ("activated_index", "activated_unix_ns", "digest", "simulation_digest", "activated_by")
    ACTIVATED_INDEX_FIELD_NUMBER: _ClassVar[int]
    ACTIVATED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIMULATION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    ACTIVATED_BY_FIELD_NUMBER: _ClassVar[int]
    activated_index: int
    activated_unix_ns: int
    digest: bytes
    simulation_digest: bytes
    activated_by: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, activated_index: _Optional[int] = ..., activated_unix_ns: _Optional[int] = ..., digest: _Optional[bytes] = ..., simulation_digest: _Optional[bytes] = ..., activated_by: _Optional[_Iterable[str]] = ...) -> None: ...

class ListApprovalsRequest(_message.Message):
    __slots__ = ("tenant_id", "answered", "page_size", "after_intent_index")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_INTENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    answered: bool
    page_size: int
    after_intent_index: int
    def __init__(self, tenant_id: _Optional[str] = ..., answered: _Optional[bool] = ..., page_size: _Optional[int] = ..., after_intent_index: _Optional[int] = ...) -> None: ...

class ListApprovalsResponse(_message.Message):
    __slots__ = ("approvals", "next_after")
    APPROVALS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    approvals: _containers.RepeatedCompositeFieldContainer[Approval]
    next_after: int
    def __init__(self, approvals: _Optional[_Iterable[_Union[Approval, _Mapping]]] = ..., next_after: _Optional[int] = ...) -> None: ...

class Approval(_message.Message):
    __slots__ = ("tenant_id", "session_id", "agent_id", "intent_index", "requester", "rules", "action_digest", "verdict", "asked_unix_ns", "expires_unix_ns", "resolved_index", "used_by_index", "withdrawn_index", "intent", "payloads", "observed_unix_ns", "over_by_index", "provenance", "resolution", "withdrawal", "confirmation", "scope_until_unix_ns", "approvers", "still_needed")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    REQUESTER_FIELD_NUMBER: _ClassVar[int]
    RULES_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    ASKED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    RESOLVED_INDEX_FIELD_NUMBER: _ClassVar[int]
    USED_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWN_INDEX_FIELD_NUMBER: _ClassVar[int]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    OVER_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    PROVENANCE_FIELD_NUMBER: _ClassVar[int]
    RESOLUTION_FIELD_NUMBER: _ClassVar[int]
    WITHDRAWAL_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    SCOPE_UNTIL_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    APPROVERS_FIELD_NUMBER: _ClassVar[int]
    STILL_NEEDED_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    agent_id: str
    intent_index: int
    requester: _event_pb2.Principal
    rules: _containers.RepeatedScalarFieldContainer[str]
    action_digest: bytes
    verdict: _event_pb2.Verdict
    asked_unix_ns: int
    expires_unix_ns: int
    resolved_index: int
    used_by_index: int
    withdrawn_index: int
    intent: _event_pb2.ActionIntent
    payloads: _containers.RepeatedCompositeFieldContainer[_event_pb2.Commitment]
    observed_unix_ns: int
    over_by_index: int
    provenance: _event_pb2.Provenance
    resolution: OperatorDecision
    withdrawal: OperatorDecision
    confirmation: bool
    scope_until_unix_ns: int
    approvers: _containers.RepeatedCompositeFieldContainer[_approver_pb2.Approver]
    still_needed: _containers.RepeatedCompositeFieldContainer[_approver_pb2.ApproverQuorum]
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., intent_index: _Optional[int] = ..., requester: _Optional[_Union[_event_pb2.Principal, _Mapping]] = ..., rules: _Optional[_Iterable[str]] = ..., action_digest: _Optional[bytes] = ..., verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., asked_unix_ns: _Optional[int] = ..., expires_unix_ns: _Optional[int] = ..., resolved_index: _Optional[int] = ..., used_by_index: _Optional[int] = ..., withdrawn_index: _Optional[int] = ..., intent: _Optional[_Union[_event_pb2.ActionIntent, _Mapping]] = ..., payloads: _Optional[_Iterable[_Union[_event_pb2.Commitment, _Mapping]]] = ..., observed_unix_ns: _Optional[int] = ..., over_by_index: _Optional[int] = ..., provenance: _Optional[_Union[_event_pb2.Provenance, _Mapping]] = ..., resolution: _Optional[_Union[OperatorDecision, _Mapping]] = ..., withdrawal: _Optional[_Union[OperatorDecision, _Mapping]] = ..., confirmation: _Optional[bool] = ..., scope_until_unix_ns: _Optional[int] = ..., approvers: _Optional[_Iterable[_Union[_approver_pb2.Approver, _Mapping]]] = ..., still_needed: _Optional[_Iterable[_Union[_approver_pb2.ApproverQuorum, _Mapping]]] = ...) -> None: ...

class OperatorDecision(_message.Message):
    __slots__ = ("index", "committed_unix_ns", "operator_ids", "reason")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    OPERATOR_IDS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    index: int
    committed_unix_ns: int
    operator_ids: _containers.RepeatedScalarFieldContainer[str]
    reason: str
    def __init__(self, index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., operator_ids: _Optional[_Iterable[str]] = ..., reason: _Optional[str] = ...) -> None: ...

class ListUnresolvedRequest(_message.Message):
    __slots__ = ("tenant_id", "after_index", "page_size", "before_unix_ns", "after_tenant_id", "containment_id")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_INDEX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    BEFORE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    AFTER_TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after_index: int
    page_size: int
    before_unix_ns: int
    after_tenant_id: str
    containment_id: int
    def __init__(self, tenant_id: _Optional[str] = ..., after_index: _Optional[int] = ..., page_size: _Optional[int] = ..., before_unix_ns: _Optional[int] = ..., after_tenant_id: _Optional[str] = ..., containment_id: _Optional[int] = ...) -> None: ...

class ListUnresolvedResponse(_message.Message):
    __slots__ = ("intents", "next_after", "next_after_tenant_id", "is_whole", "tokens", "are_tokens_whole")
    INTENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    IS_WHOLE_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    ARE_TOKENS_WHOLE_FIELD_NUMBER: _ClassVar[int]
    intents: _containers.RepeatedCompositeFieldContainer[UnresolvedIntent]
    next_after: int
    next_after_tenant_id: str
    is_whole: bool
    tokens: _containers.RepeatedCompositeFieldContainer[LiveToken]
    are_tokens_whole: bool
    def __init__(self, intents: _Optional[_Iterable[_Union[UnresolvedIntent, _Mapping]]] = ..., next_after: _Optional[int] = ..., next_after_tenant_id: _Optional[str] = ..., is_whole: _Optional[bool] = ..., tokens: _Optional[_Iterable[_Union[LiveToken, _Mapping]]] = ..., are_tokens_whole: _Optional[bool] = ...) -> None: ...

class LiveToken(_message.Message):
    __slots__ = ("token_id", "session_id", "audience", "scopes", "expires_unix_ns")
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    token_id: str
    session_id: str
    audience: str
    scopes: _containers.RepeatedScalarFieldContainer[str]
    expires_unix_ns: int
    def __init__(self, token_id: _Optional[str] = ..., session_id: _Optional[str] = ..., audience: _Optional[str] = ..., scopes: _Optional[_Iterable[str]] = ..., expires_unix_ns: _Optional[int] = ...) -> None: ...

class UnresolvedIntent(_message.Message):
    __slots__ = ("index", "committed_unix_ns", "tenant_id", "session_id", "agent_id", "tool", "event_id", "awaits_confirmation")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    AWAITS_CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    index: int
    committed_unix_ns: int
    tenant_id: str
    session_id: str
    agent_id: str
    tool: str
    event_id: bytes
    awaits_confirmation: bool
    def __init__(self, index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., tool: _Optional[str] = ..., event_id: _Optional[bytes] = ..., awaits_confirmation: _Optional[bool] = ...) -> None: ...

class ListIncidentsRequest(_message.Message):
    __slots__ = ("tenant_id", "closed", "after_incident_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    AFTER_INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    closed: bool
    after_incident_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., closed: _Optional[bool] = ..., after_incident_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListIncidentsResponse(_message.Message):
    __slots__ = ("incidents", "next_after")
    INCIDENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    incidents: _containers.RepeatedCompositeFieldContainer[IncidentSummary]
    next_after: str
    def __init__(self, incidents: _Optional[_Iterable[_Union[IncidentSummary, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class IncidentSummary(_message.Message):
    __slots__ = ("incident_id", "title", "severity", "steps", "cause", "next", "next_due_unix_ns", "containments")
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENTS_FIELD_NUMBER: _ClassVar[int]
    incident_id: str
    title: str
    severity: _severity_pb2.Severity
    steps: _containers.RepeatedCompositeFieldContainer[IncidentStep]
    cause: _entry_pb2.IncidentCause
    next: _entry_pb2.IncidentStage
    next_due_unix_ns: int
    containments: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, incident_id: _Optional[str] = ..., title: _Optional[str] = ..., severity: _Optional[_Union[_severity_pb2.Severity, str]] = ..., steps: _Optional[_Iterable[_Union[IncidentStep, _Mapping]]] = ..., cause: _Optional[_Union[_entry_pb2.IncidentCause, str]] = ..., next: _Optional[_Union[_entry_pb2.IncidentStage, str]] = ..., next_due_unix_ns: _Optional[int] = ..., containments: _Optional[_Iterable[int]] = ...) -> None: ...

class IncidentStep(_message.Message):
    __slots__ = ("stage", "index", "at_unix_ns", "note")
    STAGE_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    AT_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    stage: _entry_pb2.IncidentStage
    index: int
    at_unix_ns: int
    note: str
    def __init__(self, stage: _Optional[_Union[_entry_pb2.IncidentStage, str]] = ..., index: _Optional[int] = ..., at_unix_ns: _Optional[int] = ..., note: _Optional[str] = ...) -> None: ...

class ListPseudonymKeysRequest(_message.Message):
    __slots__ = ("tenant_id",)
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    def __init__(self, tenant_id: _Optional[str] = ...) -> None: ...

class PseudonymKeyList(_message.Message):
    __slots__ = ("keys", "used_before_list", "overflowed")
    KEYS_FIELD_NUMBER: _ClassVar[int]
    USED_BEFORE_LIST_FIELD_NUMBER: _ClassVar[int]
    OVERFLOWED_FIELD_NUMBER: _ClassVar[int]
    keys: _containers.RepeatedCompositeFieldContainer[ListedKey]
    used_before_list: bool
    overflowed: bool
    def __init__(self, keys: _Optional[_Iterable[_Union[ListedKey, _Mapping]]] = ..., used_before_list: _Optional[bool] = ..., overflowed: _Optional[bool] = ...) -> None: ...

class ListedKey(_message.Message):
    __slots__ = ("fingerprint", "index", "collector_id", "retired")
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    fingerprint: bytes
    index: int
    collector_id: str
    retired: bool
    def __init__(self, fingerprint: _Optional[bytes] = ..., index: _Optional[int] = ..., collector_id: _Optional[str] = ..., retired: _Optional[bool] = ...) -> None: ...

class ListHoldsRequest(_message.Message):
    __slots__ = ("tenant_id", "released", "after_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    AFTER_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    released: bool
    after_id: int
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., released: _Optional[bool] = ..., after_id: _Optional[int] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListHoldsResponse(_message.Message):
    __slots__ = ("holds", "next_after")
    HOLDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    holds: _containers.RepeatedCompositeFieldContainer[HoldSummary]
    next_after: int
    def __init__(self, holds: _Optional[_Iterable[_Union[HoldSummary, _Mapping]]] = ..., next_after: _Optional[int] = ...) -> None: ...

class HoldSummary(_message.Message):
    __slots__ = ("hold_id", "target", "matter", "authority", "placed_index", "containment_id", "released_by_index")
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    MATTER_FIELD_NUMBER: _ClassVar[int]
    AUTHORITY_FIELD_NUMBER: _ClassVar[int]
    PLACED_INDEX_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    RELEASED_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    hold_id: int
    target: _containment_pb2.Target
    matter: str
    authority: str
    placed_index: int
    containment_id: int
    released_by_index: int
    def __init__(self, hold_id: _Optional[int] = ..., target: _Optional[_Union[_containment_pb2.Target, _Mapping]] = ..., matter: _Optional[str] = ..., authority: _Optional[str] = ..., placed_index: _Optional[int] = ..., containment_id: _Optional[int] = ..., released_by_index: _Optional[int] = ...) -> None: ...

class ListPurposesRequest(_message.Message):
    __slots__ = ("tenant_id", "after_purpose_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after_purpose_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., after_purpose_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListPurposesResponse(_message.Message):
    __slots__ = ("purposes", "next_after")
    PURPOSES_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    purposes: _containers.RepeatedCompositeFieldContainer[_entry_pb2.DeclarePurpose]
    next_after: str
    def __init__(self, purposes: _Optional[_Iterable[_Union[_entry_pb2.DeclarePurpose, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class ListServersRequest(_message.Message):
    __slots__ = ("tenant_id", "after_server_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after_server_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., after_server_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListServersResponse(_message.Message):
    __slots__ = ("servers", "next_after")
    SERVERS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    servers: _containers.RepeatedCompositeFieldContainer[ServerSummary]
    next_after: str
    def __init__(self, servers: _Optional[_Iterable[_Union[ServerSummary, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class ServerSummary(_message.Message):
    __slots__ = ("server_id", "registration", "first_seen_unix_ns")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    REGISTRATION_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEEN_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    registration: _entry_pb2.RegisterServer
    first_seen_unix_ns: int
    def __init__(self, server_id: _Optional[str] = ..., registration: _Optional[_Union[_entry_pb2.RegisterServer, _Mapping]] = ..., first_seen_unix_ns: _Optional[int] = ...) -> None: ...

class ListToolsRequest(_message.Message):
    __slots__ = ("tenant_id", "after", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after: bytes
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., after: _Optional[bytes] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListToolsResponse(_message.Message):
    __slots__ = ("tools", "next_after")
    TOOLS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    tools: _containers.RepeatedCompositeFieldContainer[ToolSummary]
    next_after: bytes
    def __init__(self, tools: _Optional[_Iterable[_Union[ToolSummary, _Mapping]]] = ..., next_after: _Optional[bytes] = ...) -> None: ...

class ToolSummary(_message.Message):
    __slots__ = ("server_id", "tool_name", "first_sha256", "newest_sha256", "newest_unix_ns", "pinned_sha256", "drift", "reported_by")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_NAME_FIELD_NUMBER: _ClassVar[int]
    FIRST_SHA256_FIELD_NUMBER: _ClassVar[int]
    NEWEST_SHA256_FIELD_NUMBER: _ClassVar[int]
    NEWEST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    PINNED_SHA256_FIELD_NUMBER: _ClassVar[int]
    DRIFT_FIELD_NUMBER: _ClassVar[int]
    REPORTED_BY_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    tool_name: str
    first_sha256: bytes
    newest_sha256: bytes
    newest_unix_ns: int
    pinned_sha256: _containers.RepeatedScalarFieldContainer[bytes]
    drift: bool
    reported_by: str
    def __init__(self, server_id: _Optional[str] = ..., tool_name: _Optional[str] = ..., first_sha256: _Optional[bytes] = ..., newest_sha256: _Optional[bytes] = ..., newest_unix_ns: _Optional[int] = ..., pinned_sha256: _Optional[_Iterable[bytes]] = ..., drift: _Optional[bool] = ..., reported_by: _Optional[str] = ...) -> None: ...

class GetCollectorHeadRequest(_message.Message):
    __slots__ = ("collector_id", "lane")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    lane: int
    def __init__(self, collector_id: _Optional[str] = ..., lane: _Optional[int] = ...) -> None: ...

class GetCollectorHeadResponse(_message.Message):
    __slots__ = ("epoch", "last", "closed", "registration", "payload_bytes_used", "apply_version", "last_committed_unix_ns", "pseudonym_keys", "predates_key_list")
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    REGISTRATION_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_BYTES_USED_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    LAST_COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    PSEUDONYM_KEYS_FIELD_NUMBER: _ClassVar[int]
    PREDATES_KEY_LIST_FIELD_NUMBER: _ClassVar[int]
    epoch: int
    last: LaneHead
    closed: bool
    registration: _entry_pb2.RegisterCollector
    payload_bytes_used: int
    apply_version: int
    last_committed_unix_ns: int
    pseudonym_keys: PseudonymKeyList
    predates_key_list: bool
    def __init__(self, epoch: _Optional[int] = ..., last: _Optional[_Union[LaneHead, _Mapping]] = ..., closed: _Optional[bool] = ..., registration: _Optional[_Union[_entry_pb2.RegisterCollector, _Mapping]] = ..., payload_bytes_used: _Optional[int] = ..., apply_version: _Optional[int] = ..., last_committed_unix_ns: _Optional[int] = ..., pseudonym_keys: _Optional[_Union[PseudonymKeyList, _Mapping]] = ..., predates_key_list: _Optional[bool] = ...) -> None: ...

class FindEventsRequest(_message.Message):
    __slots__ = ("collector_id", "events")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    events: _containers.RepeatedCompositeFieldContainer[EventName]
    def __init__(self, collector_id: _Optional[str] = ..., events: _Optional[_Iterable[_Union[EventName, _Mapping]]] = ...) -> None: ...

class EventName(_message.Message):
    __slots__ = ("session_id", "event_id")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    event_id: bytes
    def __init__(self, session_id: _Optional[str] = ..., event_id: _Optional[bytes] = ...) -> None: ...

class FindEventsResponse(_message.Message):
    __slots__ = ("indexes", "apply_version", "whole_history")
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    WHOLE_HISTORY_FIELD_NUMBER: _ClassVar[int]
    indexes: _containers.RepeatedScalarFieldContainer[int]
    apply_version: int
    whole_history: bool
    def __init__(self, indexes: _Optional[_Iterable[int]] = ..., apply_version: _Optional[int] = ..., whole_history: _Optional[bool] = ...) -> None: ...

class GetSessionBindingRequest(_message.Message):
    __slots__ = ("collector_id", "tenant_id", "session_id", "vantage", "agent_id", "series", "target")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    VANTAGE_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    SERIES_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    tenant_id: str
    session_id: str
    vantage: _event_pb2.Vantage
    agent_id: str
    series: str
    target: _containment_pb2.Target
    def __init__(self, collector_id: _Optional[str] = ..., tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., vantage: _Optional[_Union[_event_pb2.Vantage, str]] = ..., agent_id: _Optional[str] = ..., series: _Optional[str] = ..., target: _Optional[_Union[_containment_pb2.Target, _Mapping]] = ...) -> None: ...

class GetSessionBindingResponse(_message.Message):
    __slots__ = ("known", "initiator", "parent_session_id", "agent_id", "has_calls", "project", "purpose_id", "project_path", "agent_known", "current_session_id", "current_until_unix_ns", "target_contained", "target_held")
    KNOWN_FIELD_NUMBER: _ClassVar[int]
    INITIATOR_FIELD_NUMBER: _ClassVar[int]
    PARENT_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    HAS_CALLS_FIELD_NUMBER: _ClassVar[int]
    PROJECT_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    PROJECT_PATH_FIELD_NUMBER: _ClassVar[int]
    AGENT_KNOWN_FIELD_NUMBER: _ClassVar[int]
    CURRENT_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CURRENT_UNTIL_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TARGET_CONTAINED_FIELD_NUMBER: _ClassVar[int]
    TARGET_HELD_FIELD_NUMBER: _ClassVar[int]
    known: bool
    initiator: _event_pb2.Principal
    parent_session_id: str
    agent_id: str
    has_calls: bool
    project: bytes
    purpose_id: str
    project_path: bytes
    agent_known: bool
    current_session_id: str
    current_until_unix_ns: int
    target_contained: bool
    target_held: bool
    def __init__(self, known: _Optional[bool] = ..., initiator: _Optional[_Union[_event_pb2.Principal, _Mapping]] = ..., parent_session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., has_calls: _Optional[bool] = ..., project: _Optional[bytes] = ..., purpose_id: _Optional[str] = ..., project_path: _Optional[bytes] = ..., agent_known: _Optional[bool] = ..., current_session_id: _Optional[str] = ..., current_until_unix_ns: _Optional[int] = ..., target_contained: _Optional[bool] = ..., target_held: _Optional[bool] = ...) -> None: ...

class ListErasuresRequest(_message.Message):
    __slots__ = ("collector_id", "after")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    after: int
    def __init__(self, collector_id: _Optional[str] = ..., after: _Optional[int] = ...) -> None: ...

class ListErasuresResponse(_message.Message):
    __slots__ = ("erasures", "next_after")
    ERASURES_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    erasures: _containers.RepeatedCompositeFieldContainer[ErasureSummary]
    next_after: int
    def __init__(self, erasures: _Optional[_Iterable[_Union[ErasureSummary, _Mapping]]] = ..., next_after: _Optional[int] = ...) -> None: ...

class ErasureSummary(_message.Message):
    __slots__ = ("committed_unix_ns", "subject", "session_ids")
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SESSION_IDS_FIELD_NUMBER: _ClassVar[int]
    committed_unix_ns: int
    subject: str
    session_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, committed_unix_ns: _Optional[int] = ..., subject: _Optional[str] = ..., session_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class GetCheckpointRequest(_message.Message):
    __slots__ = ("covering_all", "with_former")
    COVERING_ALL_FIELD_NUMBER: _ClassVar[int]
    WITH_FORMER_FIELD_NUMBER: _ClassVar[int]
    covering_all: bool
    with_former: bool
    def __init__(self, covering_all: _Optional[bool] = ..., with_former: _Optional[bool] = ...) -> None: ...

class GetCheckpointResponse(_message.Message):
    __slots__ = ("checkpoint", "log_size", "former")
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    LOG_SIZE_FIELD_NUMBER: _ClassVar[int]
    FORMER_FIELD_NUMBER: _ClassVar[int]
    checkpoint: bytes
    log_size: int
    former: _containers.RepeatedCompositeFieldContainer[FormerCheckpoint]
    def __init__(self, checkpoint: _Optional[bytes] = ..., log_size: _Optional[int] = ..., former: _Optional[_Iterable[_Union[FormerCheckpoint, _Mapping]]] = ...) -> None: ...

class FormerCheckpoint(_message.Message):
    __slots__ = ("command_index", "checkpoint")
    COMMAND_INDEX_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    command_index: int
    checkpoint: bytes
    def __init__(self, command_index: _Optional[int] = ..., checkpoint: _Optional[bytes] = ...) -> None: ...

class WatchCheckpointsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetEntryRequest(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class GetEntryResponse(_message.Message):
    __slots__ = ("entry",)
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    entry: bytes
    def __init__(self, entry: _Optional[bytes] = ...) -> None: ...

class ReadEntriesRequest(_message.Message):
    __slots__ = ("from_index", "limit", "follow")
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    FOLLOW_FIELD_NUMBER: _ClassVar[int]
    from_index: int
    limit: int
    follow: bool
    def __init__(self, from_index: _Optional[int] = ..., limit: _Optional[int] = ..., follow: _Optional[bool] = ...) -> None: ...

class ReadEntriesResponse(_message.Message):
    __slots__ = ("first_index", "entries")
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    first_index: int
    entries: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, first_index: _Optional[int] = ..., entries: _Optional[_Iterable[bytes]] = ...) -> None: ...

class ListSessionsRequest(_message.Message):
    __slots__ = ("tenant_id", "after_session_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after_session_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., after_session_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListSessionsResponse(_message.Message):
    __slots__ = ("sessions", "next_after", "checkpoint_size")
    SESSIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_SIZE_FIELD_NUMBER: _ClassVar[int]
    sessions: _containers.RepeatedCompositeFieldContainer[SessionSummary]
    next_after: str
    checkpoint_size: int
    def __init__(self, sessions: _Optional[_Iterable[_Union[SessionSummary, _Mapping]]] = ..., next_after: _Optional[str] = ..., checkpoint_size: _Optional[int] = ...) -> None: ...

class SessionSummary(_message.Message):
    __slots__ = ("tenant_id", "session_id", "parent_session_id", "agent_id", "initiator", "entries", "first_index", "last_index", "sealed")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    INITIATOR_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    SEALED_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    parent_session_id: str
    agent_id: str
    initiator: _event_pb2.Principal
    entries: int
    first_index: int
    last_index: int
    sealed: bool
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., parent_session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., initiator: _Optional[_Union[_event_pb2.Principal, _Mapping]] = ..., entries: _Optional[int] = ..., first_index: _Optional[int] = ..., last_index: _Optional[int] = ..., sealed: _Optional[bool] = ...) -> None: ...

class ListSessionRequest(_message.Message):
    __slots__ = ("tenant_id", "session_id", "from_position", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_POSITION_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    from_position: int
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., from_position: _Optional[int] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListSessionResponse(_message.Message):
    __slots__ = ("session", "checkpoint", "members", "statements", "last", "next_position", "rejected", "rejected_unknown", "unsigned")
    SESSION_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    STATEMENTS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    NEXT_POSITION_FIELD_NUMBER: _ClassVar[int]
    REJECTED_FIELD_NUMBER: _ClassVar[int]
    REJECTED_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    UNSIGNED_FIELD_NUMBER: _ClassVar[int]
    session: SessionSummary
    checkpoint: bytes
    members: _containers.RepeatedCompositeFieldContainer[_entry_pb2.SessionMember]
    statements: _containers.RepeatedCompositeFieldContainer[_entry_pb2.BatchStatement]
    last: _entry_pb2.ProvenEntry
    next_position: int
    rejected: _containers.RepeatedScalarFieldContainer[int]
    rejected_unknown: bool
    unsigned: bool
    def __init__(self, session: _Optional[_Union[SessionSummary, _Mapping]] = ..., checkpoint: _Optional[bytes] = ..., members: _Optional[_Iterable[_Union[_entry_pb2.SessionMember, _Mapping]]] = ..., statements: _Optional[_Iterable[_Union[_entry_pb2.BatchStatement, _Mapping]]] = ..., last: _Optional[_Union[_entry_pb2.ProvenEntry, _Mapping]] = ..., next_position: _Optional[int] = ..., rejected: _Optional[_Iterable[int]] = ..., rejected_unknown: _Optional[bool] = ..., unsigned: _Optional[bool] = ...) -> None: ...

class GetInclusionProofRequest(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class GetInclusionProofResponse(_message.Message):
    __slots__ = ("index", "log_path", "checkpoint", "leaf_hash")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    LOG_PATH_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    LEAF_HASH_FIELD_NUMBER: _ClassVar[int]
    index: int
    log_path: _containers.RepeatedScalarFieldContainer[bytes]
    checkpoint: bytes
    leaf_hash: bytes
    def __init__(self, index: _Optional[int] = ..., log_path: _Optional[_Iterable[bytes]] = ..., checkpoint: _Optional[bytes] = ..., leaf_hash: _Optional[bytes] = ...) -> None: ...

class ProveOwnEntryRequest(_message.Message):
    __slots__ = ("index", "collector_id", "request_key", "following")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_KEY_FIELD_NUMBER: _ClassVar[int]
    FOLLOWING_FIELD_NUMBER: _ClassVar[int]
    index: int
    collector_id: str
    request_key: bytes
    following: int
    def __init__(self, index: _Optional[int] = ..., collector_id: _Optional[str] = ..., request_key: _Optional[bytes] = ..., following: _Optional[int] = ...) -> None: ...

class ProveOwnEntryResponse(_message.Message):
    __slots__ = ("entry", "checkpoint", "following", "last_path")
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    FOLLOWING_FIELD_NUMBER: _ClassVar[int]
    LAST_PATH_FIELD_NUMBER: _ClassVar[int]
    entry: _entry_pb2.ProvenEntry
    checkpoint: bytes
    following: _containers.RepeatedScalarFieldContainer[bytes]
    last_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, entry: _Optional[_Union[_entry_pb2.ProvenEntry, _Mapping]] = ..., checkpoint: _Optional[bytes] = ..., following: _Optional[_Iterable[bytes]] = ..., last_path: _Optional[_Iterable[bytes]] = ...) -> None: ...

class GetReceiptRequest(_message.Message):
    __slots__ = ("index",)
    INDEX_FIELD_NUMBER: _ClassVar[int]
    index: int
    def __init__(self, index: _Optional[int] = ...) -> None: ...

class GetReceiptResponse(_message.Message):
    __slots__ = ("receipt", "checkpoint")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    receipt: bytes
    checkpoint: bytes
    def __init__(self, receipt: _Optional[bytes] = ..., checkpoint: _Optional[bytes] = ...) -> None: ...

class GetConsistencyProofRequest(_message.Message):
    __slots__ = ("first_size", "second_size")
    FIRST_SIZE_FIELD_NUMBER: _ClassVar[int]
    SECOND_SIZE_FIELD_NUMBER: _ClassVar[int]
    first_size: int
    second_size: int
    def __init__(self, first_size: _Optional[int] = ..., second_size: _Optional[int] = ...) -> None: ...

class GetConsistencyProofResponse(_message.Message):
    __slots__ = ("path", "checkpoint", "first_size", "second_size")
    PATH_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    FIRST_SIZE_FIELD_NUMBER: _ClassVar[int]
    SECOND_SIZE_FIELD_NUMBER: _ClassVar[int]
    path: _containers.RepeatedScalarFieldContainer[bytes]
    checkpoint: bytes
    first_size: int
    second_size: int
    def __init__(self, path: _Optional[_Iterable[bytes]] = ..., checkpoint: _Optional[bytes] = ..., first_size: _Optional[int] = ..., second_size: _Optional[int] = ...) -> None: ...

class GetSessionProofRequest(_message.Message):
    __slots__ = ("tenant_id", "session_id", "position")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    position: int
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., position: _Optional[int] = ...) -> None: ...

class GetSessionProofResponse(_message.Message):
    __slots__ = ("proof",)
    PROOF_FIELD_NUMBER: _ClassVar[int]
    proof: _entry_pb2.SessionProof
    def __init__(self, proof: _Optional[_Union[_entry_pb2.SessionProof, _Mapping]] = ...) -> None: ...

class TraceLineageRequest(_message.Message):
    __slots__ = ("question", "kind", "purpose", "page_entries")
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    PAGE_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    question: _completeness_pb2.LineageQuestion
    kind: _entry_pb2.AccessKind
    purpose: str
    page_entries: int
    def __init__(self, question: _Optional[_Union[_completeness_pb2.LineageQuestion, _Mapping]] = ..., kind: _Optional[_Union[_entry_pb2.AccessKind, str]] = ..., purpose: _Optional[str] = ..., page_entries: _Optional[int] = ...) -> None: ...

class GetRegistrationsRequest(_message.Message):
    __slots__ = ("collector_id", "tenant_id", "passkey_operator_ids")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    PASSKEY_OPERATOR_IDS_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    tenant_id: str
    passkey_operator_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, collector_id: _Optional[str] = ..., tenant_id: _Optional[str] = ..., passkey_operator_ids: _Optional[_Iterable[str]] = ...) -> None: ...

class GetRegistrationsResponse(_message.Message):
    __slots__ = ("registrations", "checkpoint")
    REGISTRATIONS_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    registrations: _containers.RepeatedCompositeFieldContainer[_entry_pb2.ProvenEntry]
    checkpoint: bytes
    def __init__(self, registrations: _Optional[_Iterable[_Union[_entry_pb2.ProvenEntry, _Mapping]]] = ..., checkpoint: _Optional[bytes] = ...) -> None: ...

class SubmitCommandRequest(_message.Message):
    __slots__ = ("command",)
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    command: _entry_pb2.SignedCommand
    def __init__(self, command: _Optional[_Union[_entry_pb2.SignedCommand, _Mapping]] = ...) -> None: ...

class SubmitCommandResponse(_message.Message):
    __slots__ = ("index", "entry")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    index: int
    entry: bytes
    def __init__(self, index: _Optional[int] = ..., entry: _Optional[bytes] = ...) -> None: ...

class ListAgentsRequest(_message.Message):
    __slots__ = ("tenant_id", "state", "after_agent_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    AFTER_AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    state: _entry_pb2.AgentState
    after_agent_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., state: _Optional[_Union[_entry_pb2.AgentState, str]] = ..., after_agent_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListAgentsResponse(_message.Message):
    __slots__ = ("agents", "next_after")
    AGENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    agents: _containers.RepeatedCompositeFieldContainer[AgentSummary]
    next_after: str
    def __init__(self, agents: _Optional[_Iterable[_Union[AgentSummary, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class AgentSummary(_message.Message):
    __slots__ = ("tenant_id", "agent_id", "state", "first_seen_index", "first_seen_unix_ns", "business_owner", "technical_owner", "revocation_paths", "deployment", "name")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEEN_INDEX_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEEN_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_OWNER_FIELD_NUMBER: _ClassVar[int]
    TECHNICAL_OWNER_FIELD_NUMBER: _ClassVar[int]
    REVOCATION_PATHS_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    agent_id: str
    state: _entry_pb2.AgentState
    first_seen_index: int
    first_seen_unix_ns: int
    business_owner: str
    technical_owner: str
    revocation_paths: _containers.RepeatedScalarFieldContainer[str]
    deployment: _event_pb2.Deployment
    name: str
    def __init__(self, tenant_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., state: _Optional[_Union[_entry_pb2.AgentState, str]] = ..., first_seen_index: _Optional[int] = ..., first_seen_unix_ns: _Optional[int] = ..., business_owner: _Optional[str] = ..., technical_owner: _Optional[str] = ..., revocation_paths: _Optional[_Iterable[str]] = ..., deployment: _Optional[_Union[_event_pb2.Deployment, _Mapping]] = ..., name: _Optional[str] = ...) -> None: ...

class ListCollectorsRequest(_message.Message):
    __slots__ = ("after_collector_id", "page_size", "tenant_id")
    AFTER_COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    after_collector_id: str
    page_size: int
    tenant_id: str
    def __init__(self, after_collector_id: _Optional[str] = ..., page_size: _Optional[int] = ..., tenant_id: _Optional[str] = ...) -> None: ...

class ListCollectorsResponse(_message.Message):
    __slots__ = ("collectors", "next_after")
    COLLECTORS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    collectors: _containers.RepeatedCompositeFieldContainer[CollectorSummary]
    next_after: str
    def __init__(self, collectors: _Optional[_Iterable[_Union[CollectorSummary, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class CollectorSummary(_message.Message):
    __slots__ = ("registration", "valid_from_index", "revoked_at_index", "privacy_check", "map_exempt")
    REGISTRATION_FIELD_NUMBER: _ClassVar[int]
    VALID_FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    REVOKED_AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    PRIVACY_CHECK_FIELD_NUMBER: _ClassVar[int]
    MAP_EXEMPT_FIELD_NUMBER: _ClassVar[int]
    registration: _entry_pb2.RegisterCollector
    valid_from_index: int
    revoked_at_index: int
    privacy_check: bool
    map_exempt: bool
    def __init__(self, registration: _Optional[_Union[_entry_pb2.RegisterCollector, _Mapping]] = ..., valid_from_index: _Optional[int] = ..., revoked_at_index: _Optional[int] = ..., privacy_check: _Optional[bool] = ..., map_exempt: _Optional[bool] = ...) -> None: ...

class ListOperatorsRequest(_message.Message):
    __slots__ = ("after_operator_id", "page_size", "approving_in_tenant")
    AFTER_OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    APPROVING_IN_TENANT_FIELD_NUMBER: _ClassVar[int]
    after_operator_id: str
    page_size: int
    approving_in_tenant: str
    def __init__(self, after_operator_id: _Optional[str] = ..., page_size: _Optional[int] = ..., approving_in_tenant: _Optional[str] = ...) -> None: ...

class ListOperatorsResponse(_message.Message):
    __slots__ = ("operators", "next_after")
    OPERATORS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    operators: _containers.RepeatedCompositeFieldContainer[OperatorSummary]
    next_after: str
    def __init__(self, operators: _Optional[_Iterable[_Union[OperatorSummary, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class OperatorSummary(_message.Message):
    __slots__ = ("operator", "revoked_at_index", "passkeys")
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    REVOKED_AT_INDEX_FIELD_NUMBER: _ClassVar[int]
    PASSKEYS_FIELD_NUMBER: _ClassVar[int]
    operator: _entry_pb2.OperatorKey
    revoked_at_index: int
    passkeys: _containers.RepeatedCompositeFieldContainer[_passkey_pb2.RegisterPasskey]
    def __init__(self, operator: _Optional[_Union[_entry_pb2.OperatorKey, _Mapping]] = ..., revoked_at_index: _Optional[int] = ..., passkeys: _Optional[_Iterable[_Union[_passkey_pb2.RegisterPasskey, _Mapping]]] = ...) -> None: ...

class ListGrantsRequest(_message.Message):
    __slots__ = ("after", "page_size")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    after: bytes
    page_size: int
    def __init__(self, after: _Optional[bytes] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListGrantsResponse(_message.Message):
    __slots__ = ("grants", "next_after")
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    grants: _containers.RepeatedCompositeFieldContainer[_entry_pb2.RoleGrant]
    next_after: bytes
    def __init__(self, grants: _Optional[_Iterable[_Union[_entry_pb2.RoleGrant, _Mapping]]] = ..., next_after: _Optional[bytes] = ...) -> None: ...

class ClusterStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ClusterStatusResponse(_message.Message):
    __slots__ = ("origin", "leader_id", "term", "failure_tolerance", "nodes", "apply_version", "tenants_without_retention", "redundancy", "clients")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    FAILURE_TOLERANCE_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    TENANTS_WITHOUT_RETENTION_FIELD_NUMBER: _ClassVar[int]
    REDUNDANCY_FIELD_NUMBER: _ClassVar[int]
    CLIENTS_FIELD_NUMBER: _ClassVar[int]
    origin: str
    leader_id: int
    term: int
    failure_tolerance: int
    nodes: _containers.RepeatedCompositeFieldContainer[NodeStatus]
    apply_version: int
    tenants_without_retention: _containers.RepeatedScalarFieldContainer[str]
    redundancy: Redundancy
    clients: _containers.RepeatedCompositeFieldContainer[ClientStatus]
    def __init__(self, origin: _Optional[str] = ..., leader_id: _Optional[int] = ..., term: _Optional[int] = ..., failure_tolerance: _Optional[int] = ..., nodes: _Optional[_Iterable[_Union[NodeStatus, _Mapping]]] = ..., apply_version: _Optional[int] = ..., tenants_without_retention: _Optional[_Iterable[str]] = ..., redundancy: _Optional[_Union[Redundancy, _Mapping]] = ..., clients: _Optional[_Iterable[_Union[ClientStatus, _Mapping]]] = ...) -> None: ...

class ClientStatus(_message.Message):
    __slots__ = ("spiffe_id", "roles", "last_call_unix_ns", "release", "apply_version_known", "reads_rules", "public_key_sha256", "not_before_unix_s", "not_after_unix_s", "renewal_not_after_unix_s", "renewal_fetched_unix_ns", "shut_out_unix_s", "at_risk")
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    LAST_CALL_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_KNOWN_FIELD_NUMBER: _ClassVar[int]
    READS_RULES_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    RENEWAL_NOT_AFTER_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    RENEWAL_FETCHED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    SHUT_OUT_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    AT_RISK_FIELD_NUMBER: _ClassVar[int]
    spiffe_id: str
    roles: _containers.RepeatedScalarFieldContainer[_entry_pb2.Role]
    last_call_unix_ns: int
    release: str
    apply_version_known: int
    reads_rules: bool
    public_key_sha256: bytes
    not_before_unix_s: int
    not_after_unix_s: int
    renewal_not_after_unix_s: int
    renewal_fetched_unix_ns: int
    shut_out_unix_s: int
    at_risk: bool
    def __init__(self, spiffe_id: _Optional[str] = ..., roles: _Optional[_Iterable[_Union[_entry_pb2.Role, str]]] = ..., last_call_unix_ns: _Optional[int] = ..., release: _Optional[str] = ..., apply_version_known: _Optional[int] = ..., reads_rules: _Optional[bool] = ..., public_key_sha256: _Optional[bytes] = ..., not_before_unix_s: _Optional[int] = ..., not_after_unix_s: _Optional[int] = ..., renewal_not_after_unix_s: _Optional[int] = ..., renewal_fetched_unix_ns: _Optional[int] = ..., shut_out_unix_s: _Optional[int] = ..., at_risk: _Optional[bool] = ...) -> None: ...

class Redundancy(_message.Message):
    __slots__ = ("registrars", "responders", "administrators", "ended_logs", "last_backup_unix_ns", "loss_reports", "last_backup_content")
    REGISTRARS_FIELD_NUMBER: _ClassVar[int]
    RESPONDERS_FIELD_NUMBER: _ClassVar[int]
    ADMINISTRATORS_FIELD_NUMBER: _ClassVar[int]
    ENDED_LOGS_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    LOSS_REPORTS_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_CONTENT_FIELD_NUMBER: _ClassVar[int]
    registrars: int
    responders: int
    administrators: int
    ended_logs: _containers.RepeatedCompositeFieldContainer[EndedLogCopies]
    last_backup_unix_ns: int
    loss_reports: int
    last_backup_content: BackupContent
    def __init__(self, registrars: _Optional[int] = ..., responders: _Optional[int] = ..., administrators: _Optional[int] = ..., ended_logs: _Optional[_Iterable[_Union[EndedLogCopies, _Mapping]]] = ..., last_backup_unix_ns: _Optional[int] = ..., loss_reports: _Optional[int] = ..., last_backup_content: _Optional[_Union[BackupContent, str]] = ...) -> None: ...

class EndedLogCopies(_message.Message):
    __slots__ = ("log", "nodes", "servers", "shared_by")
    LOG_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    SERVERS_FIELD_NUMBER: _ClassVar[int]
    SHARED_BY_FIELD_NUMBER: _ClassVar[int]
    log: int
    nodes: _containers.RepeatedScalarFieldContainer[str]
    servers: _containers.RepeatedScalarFieldContainer[str]
    shared_by: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, log: _Optional[int] = ..., nodes: _Optional[_Iterable[str]] = ..., servers: _Optional[_Iterable[str]] = ..., shared_by: _Optional[_Iterable[str]] = ...) -> None: ...

class LogServer(_message.Message):
    __slots__ = ("log", "client_address")
    LOG_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    log: int
    client_address: str
    def __init__(self, log: _Optional[int] = ..., client_address: _Optional[str] = ...) -> None: ...

class NodeStatus(_message.Message):
    __slots__ = ("node_id", "name", "peer_address", "client_address", "role", "error", "tree_size", "log_root", "state_digest", "applied_log_index", "checkpoint_size", "clock_offset_ms", "version", "commitment_size", "payloads", "answered_size", "commit", "apply_version_known", "unreached", "ending", "ended_logs", "applied_log_index_exact", "diverged", "moved_logs", "last_backup_unix_ns", "problems", "retention_unix_ns", "unchecked_entries", "backups", "shared_logs", "last_backup_content")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    TREE_SIZE_FIELD_NUMBER: _ClassVar[int]
    LOG_ROOT_FIELD_NUMBER: _ClassVar[int]
    STATE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    APPLIED_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_SIZE_FIELD_NUMBER: _ClassVar[int]
    CLOCK_OFFSET_MS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    COMMITMENT_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_SIZE_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_KNOWN_FIELD_NUMBER: _ClassVar[int]
    UNREACHED_FIELD_NUMBER: _ClassVar[int]
    ENDING_FIELD_NUMBER: _ClassVar[int]
    ENDED_LOGS_FIELD_NUMBER: _ClassVar[int]
    APPLIED_LOG_INDEX_EXACT_FIELD_NUMBER: _ClassVar[int]
    DIVERGED_FIELD_NUMBER: _ClassVar[int]
    MOVED_LOGS_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    UNCHECKED_ENTRIES_FIELD_NUMBER: _ClassVar[int]
    BACKUPS_FIELD_NUMBER: _ClassVar[int]
    SHARED_LOGS_FIELD_NUMBER: _ClassVar[int]
    LAST_BACKUP_CONTENT_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    name: str
    peer_address: str
    client_address: str
    role: NodeRole
    error: str
    tree_size: int
    log_root: bytes
    state_digest: bytes
    applied_log_index: int
    checkpoint_size: int
    clock_offset_ms: int
    version: str
    commitment_size: int
    payloads: PayloadProgress
    answered_size: int
    commit: str
    apply_version_known: int
    unreached: _containers.RepeatedCompositeFieldContainer[Unreached]
    ending: _containers.RepeatedCompositeFieldContainer[EndingCertificate]
    ended_logs: _containers.RepeatedScalarFieldContainer[int]
    applied_log_index_exact: bool
    diverged: _containers.RepeatedCompositeFieldContainer[Divergence]
    moved_logs: _containers.RepeatedScalarFieldContainer[int]
    last_backup_unix_ns: int
    problems: _containers.RepeatedCompositeFieldContainer[HealthProblem]
    retention_unix_ns: int
    unchecked_entries: int
    backups: _containers.RepeatedCompositeFieldContainer[BackupRecord]
    shared_logs: _containers.RepeatedScalarFieldContainer[int]
    last_backup_content: BackupContent
    def __init__(self, node_id: _Optional[int] = ..., name: _Optional[str] = ..., peer_address: _Optional[str] = ..., client_address: _Optional[str] = ..., role: _Optional[_Union[NodeRole, str]] = ..., error: _Optional[str] = ..., tree_size: _Optional[int] = ..., log_root: _Optional[bytes] = ..., state_digest: _Optional[bytes] = ..., applied_log_index: _Optional[int] = ..., checkpoint_size: _Optional[int] = ..., clock_offset_ms: _Optional[int] = ..., version: _Optional[str] = ..., commitment_size: _Optional[int] = ..., payloads: _Optional[_Union[PayloadProgress, _Mapping]] = ..., answered_size: _Optional[int] = ..., commit: _Optional[str] = ..., apply_version_known: _Optional[int] = ..., unreached: _Optional[_Iterable[_Union[Unreached, _Mapping]]] = ..., ending: _Optional[_Iterable[_Union[EndingCertificate, _Mapping]]] = ..., ended_logs: _Optional[_Iterable[int]] = ..., applied_log_index_exact: _Optional[bool] = ..., diverged: _Optional[_Iterable[_Union[Divergence, _Mapping]]] = ..., moved_logs: _Optional[_Iterable[int]] = ..., last_backup_unix_ns: _Optional[int] = ..., problems: _Optional[_Iterable[_Union[HealthProblem, _Mapping]]] = ..., retention_unix_ns: _Optional[int] = ..., unchecked_entries: _Optional[int] = ..., backups: _Optional[_Iterable[_Union[BackupRecord, _Mapping]]] = ..., shared_logs: _Optional[_Iterable[int]] = ..., last_backup_content: _Optional[_Union[BackupContent, str]] = ...) -> None: ...

class BackupRecord(_message.Message):
    __slots__ = ("backup_id", "size", "address_digest")
    BACKUP_ID_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ADDRESS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    backup_id: int
    size: int
    address_digest: int
    def __init__(self, backup_id: _Optional[int] = ..., size: _Optional[int] = ..., address_digest: _Optional[int] = ...) -> None: ...

class HealthProblem(_message.Message):
    __slots__ = ("kind", "effect", "message")
    KIND_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    effect: HealthEffect
    message: str
    def __init__(self, kind: _Optional[str] = ..., effect: _Optional[_Union[HealthEffect, str]] = ..., message: _Optional[str] = ...) -> None: ...

class Divergence(_message.Message):
    __slots__ = ("node_id", "applied_log_index")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    APPLIED_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    applied_log_index: int
    def __init__(self, node_id: _Optional[int] = ..., applied_log_index: _Optional[int] = ...) -> None: ...

class EndingCertificate(_message.Message):
    __slots__ = ("what", "not_after_unix_s", "kind")
    WHAT_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    what: str
    not_after_unix_s: int
    kind: str
    def __init__(self, what: _Optional[str] = ..., not_after_unix_s: _Optional[int] = ..., kind: _Optional[str] = ...) -> None: ...

class Unreached(_message.Message):
    __slots__ = ("node_id", "reason")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    reason: str
    def __init__(self, node_id: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class PayloadProgress(_message.Message):
    __slots__ = ("incarnation", "last", "reached")
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    REACHED_FIELD_NUMBER: _ClassVar[int]
    incarnation: bytes
    last: int
    reached: _containers.RepeatedCompositeFieldContainer[PayloadReached]
    def __init__(self, incarnation: _Optional[bytes] = ..., last: _Optional[int] = ..., reached: _Optional[_Iterable[_Union[PayloadReached, _Mapping]]] = ...) -> None: ...

class PayloadReached(_message.Message):
    __slots__ = ("node_id", "incarnation", "number")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    INCARNATION_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    incarnation: bytes
    number: int
    def __init__(self, node_id: _Optional[int] = ..., incarnation: _Optional[bytes] = ..., number: _Optional[int] = ...) -> None: ...

class ChangeMembershipRequest(_message.Message):
    __slots__ = ("add", "remove", "catch_up_within_s", "lose_payloads")
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    CATCH_UP_WITHIN_S_FIELD_NUMBER: _ClassVar[int]
    LOSE_PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    add: _containers.RepeatedCompositeFieldContainer[Member]
    remove: _containers.RepeatedScalarFieldContainer[int]
    catch_up_within_s: int
    lose_payloads: bool
    def __init__(self, add: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., remove: _Optional[_Iterable[int]] = ..., catch_up_within_s: _Optional[int] = ..., lose_payloads: _Optional[bool] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("node_id", "peer_address", "client_address", "name")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    peer_address: str
    client_address: str
    name: str
    def __init__(self, node_id: _Optional[int] = ..., peer_address: _Optional[str] = ..., client_address: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class ChangeMembershipResponse(_message.Message):
    __slots__ = ("voters",)
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, voters: _Optional[_Iterable[int]] = ...) -> None: ...

class PutCertificatesRequest(_message.Message):
    __slots__ = ("certificates",)
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    certificates: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, certificates: _Optional[_Iterable[bytes]] = ...) -> None: ...

class PutCertificatesResponse(_message.Message):
    __slots__ = ("taken", "refused")
    TAKEN_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    taken: int
    refused: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, taken: _Optional[int] = ..., refused: _Optional[_Iterable[str]] = ...) -> None: ...

class GetCertificatesRequest(_message.Message):
    __slots__ = ("public_keys",)
    PUBLIC_KEYS_FIELD_NUMBER: _ClassVar[int]
    public_keys: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, public_keys: _Optional[_Iterable[bytes]] = ...) -> None: ...

class GetCertificatesResponse(_message.Message):
    __slots__ = ("certificates",)
    CERTIFICATES_FIELD_NUMBER: _ClassVar[int]
    certificates: _containers.RepeatedCompositeFieldContainer[Certificate]
    def __init__(self, certificates: _Optional[_Iterable[_Union[Certificate, _Mapping]]] = ...) -> None: ...

class Certificate(_message.Message):
    __slots__ = ("public_key_sha256", "pem", "spiffe_id", "not_after_unix_s")
    PUBLIC_KEY_SHA256_FIELD_NUMBER: _ClassVar[int]
    PEM_FIELD_NUMBER: _ClassVar[int]
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_UNIX_S_FIELD_NUMBER: _ClassVar[int]
    public_key_sha256: bytes
    pem: bytes
    spiffe_id: str
    not_after_unix_s: int
    def __init__(self, public_key_sha256: _Optional[bytes] = ..., pem: _Optional[bytes] = ..., spiffe_id: _Optional[str] = ..., not_after_unix_s: _Optional[int] = ...) -> None: ...

class ListContainmentsRequest(_message.Message):
    __slots__ = ("tenant_id", "released", "after_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    RELEASED_FIELD_NUMBER: _ClassVar[int]
    AFTER_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    released: bool
    after_id: int
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., released: _Optional[bool] = ..., after_id: _Optional[int] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListContainmentsResponse(_message.Message):
    __slots__ = ("containments", "next_after")
    CONTAINMENTS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    containments: _containers.RepeatedCompositeFieldContainer[ContainmentSummary]
    next_after: int
    def __init__(self, containments: _Optional[_Iterable[_Union[ContainmentSummary, _Mapping]]] = ..., next_after: _Optional[int] = ...) -> None: ...

class ContainmentSummary(_message.Message):
    __slots__ = ("containment_id", "action", "targets", "cause_index", "began_unix_ns", "released_by_index", "reason", "incident_id", "incomplete", "in_use", "order", "release")
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_INDEX_FIELD_NUMBER: _ClassVar[int]
    BEGAN_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    RELEASED_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    IN_USE_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    containment_id: int
    action: _containment_pb2.ContainmentAction
    targets: _containers.RepeatedCompositeFieldContainer[_containment_pb2.Target]
    cause_index: int
    began_unix_ns: int
    released_by_index: int
    reason: str
    incident_id: str
    incomplete: bool
    in_use: _containers.RepeatedCompositeFieldContainer[_containment_pb2.IdentityInUse]
    order: OperatorDecision
    release: OperatorDecision
    def __init__(self, containment_id: _Optional[int] = ..., action: _Optional[_Union[_containment_pb2.ContainmentAction, str]] = ..., targets: _Optional[_Iterable[_Union[_containment_pb2.Target, _Mapping]]] = ..., cause_index: _Optional[int] = ..., began_unix_ns: _Optional[int] = ..., released_by_index: _Optional[int] = ..., reason: _Optional[str] = ..., incident_id: _Optional[str] = ..., incomplete: _Optional[bool] = ..., in_use: _Optional[_Iterable[_Union[_containment_pb2.IdentityInUse, _Mapping]]] = ..., order: _Optional[_Union[OperatorDecision, _Mapping]] = ..., release: _Optional[_Union[OperatorDecision, _Mapping]] = ...) -> None: ...

class GetContainmentStatusRequest(_message.Message):
    __slots__ = ("tenant_id", "subjects", "min_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    MIN_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    subjects: _containers.RepeatedCompositeFieldContainer[_containment_pb2.Target]
    min_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., subjects: _Optional[_Iterable[_Union[_containment_pb2.Target, _Mapping]]] = ..., min_size: _Optional[int] = ...) -> None: ...

class GetContainmentStatusResponse(_message.Message):
    __slots__ = ("statuses",)
    STATUSES_FIELD_NUMBER: _ClassVar[int]
    statuses: _containers.RepeatedCompositeFieldContainer[ContainmentStatus]
    def __init__(self, statuses: _Optional[_Iterable[_Union[ContainmentStatus, _Mapping]]] = ...) -> None: ...

class ContainmentStatus(_message.Message):
    __slots__ = ("containments", "too_wide", "ancestors", "agent_id")
    CONTAINMENTS_FIELD_NUMBER: _ClassVar[int]
    TOO_WIDE_FIELD_NUMBER: _ClassVar[int]
    ANCESTORS_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    containments: _containers.RepeatedCompositeFieldContainer[CoveringContainment]
    too_wide: bool
    ancestors: _containers.RepeatedScalarFieldContainer[str]
    agent_id: str
    def __init__(self, containments: _Optional[_Iterable[_Union[CoveringContainment, _Mapping]]] = ..., too_wide: _Optional[bool] = ..., ancestors: _Optional[_Iterable[str]] = ..., agent_id: _Optional[str] = ...) -> None: ...

class CoveringContainment(_message.Message):
    __slots__ = ("containment_id", "action")
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    containment_id: int
    action: _containment_pb2.ContainmentAction
    def __init__(self, containment_id: _Optional[int] = ..., action: _Optional[_Union[_containment_pb2.ContainmentAction, str]] = ...) -> None: ...

class WatchContainmentRequest(_message.Message):
    __slots__ = ("tenant_id", "from_index")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    from_index: int
    def __init__(self, tenant_id: _Optional[str] = ..., from_index: _Optional[int] = ...) -> None: ...

class WatchContainmentResponse(_message.Message):
    __slots__ = ("next_index", "index", "committed_unix_ns", "containment")
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_FIELD_NUMBER: _ClassVar[int]
    next_index: int
    index: int
    committed_unix_ns: int
    containment: _containment_pb2.Containment
    def __init__(self, next_index: _Optional[int] = ..., index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., containment: _Optional[_Union[_containment_pb2.Containment, _Mapping]] = ...) -> None: ...

class ListOutletsRequest(_message.Message):
    __slots__ = ("tenant_id", "after_outlet_id", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    after_outlet_id: str
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., after_outlet_id: _Optional[str] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListOutletsResponse(_message.Message):
    __slots__ = ("outlets", "next_after")
    OUTLETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    outlets: _containers.RepeatedCompositeFieldContainer[OutletStatus]
    next_after: str
    def __init__(self, outlets: _Optional[_Iterable[_Union[OutletStatus, _Mapping]]] = ..., next_after: _Optional[str] = ...) -> None: ...

class OutletStatus(_message.Message):
    __slots__ = ("outlet", "state", "state_by_index", "pending", "dropped", "not_addressable", "last_index", "last", "nodes")
    OUTLET_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    STATE_BY_INDEX_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    NOT_ADDRESSABLE_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    outlet: _outlet_pb2.Outlet
    state: _outlet_pb2.OutletState
    state_by_index: int
    pending: int
    dropped: int
    not_addressable: int
    last_index: int
    last: _outlet_pb2.OutletDelivery
    nodes: _containers.RepeatedCompositeFieldContainer[OutletReadiness]
    def __init__(self, outlet: _Optional[_Union[_outlet_pb2.Outlet, _Mapping]] = ..., state: _Optional[_Union[_outlet_pb2.OutletState, str]] = ..., state_by_index: _Optional[int] = ..., pending: _Optional[int] = ..., dropped: _Optional[int] = ..., not_addressable: _Optional[int] = ..., last_index: _Optional[int] = ..., last: _Optional[_Union[_outlet_pb2.OutletDelivery, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[OutletReadiness, _Mapping]]] = ...) -> None: ...

class OutletReadiness(_message.Message):
    __slots__ = ("node_id", "problem")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    problem: str
    def __init__(self, node_id: _Optional[int] = ..., problem: _Optional[str] = ...) -> None: ...

class ListDeliveriesRequest(_message.Message):
    __slots__ = ("tenant_id", "containment_id", "outlet_id", "after_index", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_INDEX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    containment_id: int
    outlet_id: str
    after_index: int
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., containment_id: _Optional[int] = ..., outlet_id: _Optional[str] = ..., after_index: _Optional[int] = ..., page_size: _Optional[int] = ...) -> None: ...

class ListDeliveriesResponse(_message.Message):
    __slots__ = ("deliveries", "next_after", "pending")
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    deliveries: _containers.RepeatedCompositeFieldContainer[RecordedDelivery]
    next_after: int
    pending: _containers.RepeatedCompositeFieldContainer[PendingDelivery]
    def __init__(self, deliveries: _Optional[_Iterable[_Union[RecordedDelivery, _Mapping]]] = ..., next_after: _Optional[int] = ..., pending: _Optional[_Iterable[_Union[PendingDelivery, _Mapping]]] = ...) -> None: ...

class RecordedDelivery(_message.Message):
    __slots__ = ("index", "committed_unix_ns", "change_unix_ns", "delivery", "of_event")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_FIELD_NUMBER: _ClassVar[int]
    OF_EVENT_FIELD_NUMBER: _ClassVar[int]
    index: int
    committed_unix_ns: int
    change_unix_ns: int
    delivery: _outlet_pb2.OutletDelivery
    of_event: bool
    def __init__(self, index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., change_unix_ns: _Optional[int] = ..., delivery: _Optional[_Union[_outlet_pb2.OutletDelivery, _Mapping]] = ..., of_event: _Optional[bool] = ...) -> None: ...

class PendingDelivery(_message.Message):
    __slots__ = ("entry_index", "ordinal", "jti", "change_unix_ns", "containment_id", "signal", "escalated")
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    JTI_FIELD_NUMBER: _ClassVar[int]
    CHANGE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    ESCALATED_FIELD_NUMBER: _ClassVar[int]
    entry_index: int
    ordinal: int
    jti: str
    change_unix_ns: int
    containment_id: int
    signal: _outlet_pb2.Signal
    escalated: bool
    def __init__(self, entry_index: _Optional[int] = ..., ordinal: _Optional[int] = ..., jti: _Optional[str] = ..., change_unix_ns: _Optional[int] = ..., containment_id: _Optional[int] = ..., signal: _Optional[_Union[_outlet_pb2.Signal, _Mapping]] = ..., escalated: _Optional[bool] = ...) -> None: ...

class AfterContainmentRequest(_message.Message):
    __slots__ = ("tenant_id", "containment_id", "after_index", "page_size")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    AFTER_INDEX_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    containment_id: int
    after_index: int
    page_size: int
    def __init__(self, tenant_id: _Optional[str] = ..., containment_id: _Optional[int] = ..., after_index: _Optional[int] = ..., page_size: _Optional[int] = ...) -> None: ...

class AfterContainmentResponse(_message.Message):
    __slots__ = ("containment", "entries", "next_after", "rejected_unknown")
    CONTAINMENT_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_AFTER_FIELD_NUMBER: _ClassVar[int]
    REJECTED_UNKNOWN_FIELD_NUMBER: _ClassVar[int]
    containment: ContainmentSummary
    entries: _containers.RepeatedCompositeFieldContainer[AfterEntry]
    next_after: int
    rejected_unknown: bool
    def __init__(self, containment: _Optional[_Union[ContainmentSummary, _Mapping]] = ..., entries: _Optional[_Iterable[_Union[AfterEntry, _Mapping]]] = ..., next_after: _Optional[int] = ..., rejected_unknown: _Optional[bool] = ...) -> None: ...

class AfterEntry(_message.Message):
    __slots__ = ("index", "delay_ns", "entry", "carried_out", "ended")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DELAY_NS_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    CARRIED_OUT_FIELD_NUMBER: _ClassVar[int]
    ENDED_FIELD_NUMBER: _ClassVar[int]
    index: int
    delay_ns: int
    entry: bytes
    carried_out: DeniedAction
    ended: DeniedAction
    def __init__(self, index: _Optional[int] = ..., delay_ns: _Optional[int] = ..., entry: _Optional[bytes] = ..., carried_out: _Optional[_Union[DeniedAction, _Mapping]] = ..., ended: _Optional[_Union[DeniedAction, _Mapping]] = ...) -> None: ...

class DeniedAction(_message.Message):
    __slots__ = ("intent_index", "tool", "resource")
    INTENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    TOOL_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    intent_index: int
    tool: str
    resource: str
    def __init__(self, intent_index: _Optional[int] = ..., tool: _Optional[str] = ..., resource: _Optional[str] = ...) -> None: ...

class GetCallRequest(_message.Message):
    __slots__ = ("collector_id", "vantage", "keys", "request_key", "session_id", "intent")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    VANTAGE_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_KEY_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    vantage: _event_pb2.Vantage
    keys: bytes
    request_key: bytes
    session_id: str
    intent: _event_pb2.ActionIntent
    def __init__(self, collector_id: _Optional[str] = ..., vantage: _Optional[_Union[_event_pb2.Vantage, str]] = ..., keys: _Optional[bytes] = ..., request_key: _Optional[bytes] = ..., session_id: _Optional[str] = ..., intent: _Optional[_Union[_event_pb2.ActionIntent, _Mapping]] = ...) -> None: ...

class GetCallResponse(_message.Message):
    __slots__ = ("calls", "other_keys")
    CALLS_FIELD_NUMBER: _ClassVar[int]
    OTHER_KEYS_FIELD_NUMBER: _ClassVar[int]
    calls: _containers.RepeatedCompositeFieldContainer[LoggedCall]
    other_keys: bool
    def __init__(self, calls: _Optional[_Iterable[_Union[LoggedCall, _Mapping]]] = ..., other_keys: _Optional[bool] = ...) -> None: ...

class LoggedCall(_message.Message):
    __slots__ = ("index", "entry", "state", "outcome_index", "report_digest", "stopped")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_INDEX_FIELD_NUMBER: _ClassVar[int]
    REPORT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    index: int
    entry: bytes
    state: CallState
    outcome_index: int
    report_digest: bytes
    stopped: bool
    def __init__(self, index: _Optional[int] = ..., entry: _Optional[bytes] = ..., state: _Optional[_Union[CallState, str]] = ..., outcome_index: _Optional[int] = ..., report_digest: _Optional[bytes] = ..., stopped: _Optional[bool] = ...) -> None: ...
