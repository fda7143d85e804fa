from proofline.v1 import approver_pb2 as _approver_pb2
from proofline.v1 import containment_pb2 as _containment_pb2
from proofline.v1 import event_pb2 as _event_pb2
from proofline.v1 import outlet_pb2 as _outlet_pb2
from proofline.v1 import passkey_pb2 as _passkey_pb2
from proofline.v1 import payload_pb2 as _payload_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union
from proofline.v1.severity_pb2 import Severity as Severity

DESCRIPTOR: _descriptor.FileDescriptor
SEVERITY_UNSPECIFIED: _severity_pb2.Severity
SEVERITY_INFO: _severity_pb2.Severity
SEVERITY_LOW: _severity_pb2.Severity
SEVERITY_MEDIUM: _severity_pb2.Severity
SEVERITY_HIGH: _severity_pb2.Severity
SEVERITY_CRITICAL: _severity_pb2.Severity

class AccessKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACCESS_KIND_UNSPECIFIED: _ClassVar[AccessKind]
    ACCESS_KIND_LINEAGE: _ClassVar[AccessKind]
    ACCESS_KIND_EVIDENCE_EXPORT: _ClassVar[AccessKind]
    ACCESS_KIND_PAYLOAD_READ: _ClassVar[AccessKind]
    ACCESS_KIND_LOG_READ: _ClassVar[AccessKind]
    ACCESS_KIND_MEMBERSHIP: _ClassVar[AccessKind]
    ACCESS_KIND_PAYLOAD_BATCH_READ: _ClassVar[AccessKind]
    ACCESS_KIND_PAYLOAD_SEARCH: _ClassVar[AccessKind]
    ACCESS_KIND_TENANT_RECORD: _ClassVar[AccessKind]
    ACCESS_KIND_ATTESTATION: _ClassVar[AccessKind]

class CallResult(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CALL_RESULT_UNSPECIFIED: _ClassVar[CallResult]
    CALL_RESULT_RAN: _ClassVar[CallResult]
    CALL_RESULT_NOT_RUN: _ClassVar[CallResult]

class ExceededLimit(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EXCEEDED_LIMIT_UNSPECIFIED: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_TOOL: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_RESOURCE: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_CLASSIFICATION: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_REGION: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_AMOUNT: _ClassVar[ExceededLimit]
    EXCEEDED_LIMIT_EXPIRY: _ClassVar[ExceededLimit]

class TokenRefusal(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TOKEN_REFUSAL_UNSPECIFIED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_NOT_ENFORCED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_WOULD_BE_STOPPED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_OTHER_TOOL_MAPS: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_UNKNOWN_KEY: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_EXPIRED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_OTHER_ACCESS: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_CONTAINED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_ENDED: _ClassVar[TokenRefusal]
    TOKEN_REFUSAL_WITHDRAWN: _ClassVar[TokenRefusal]

class FindingKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    FINDING_KIND_UNSPECIFIED: _ClassVar[FindingKind]
    FINDING_KIND_MATCH: _ClassVar[FindingKind]
    FINDING_KIND_RULE_ERROR: _ClassVar[FindingKind]
    FINDING_KIND_OBSERVE_ONLY: _ClassVar[FindingKind]
    FINDING_KIND_BUILT_IN: _ClassVar[FindingKind]
    FINDING_KIND_APPROVED: _ClassVar[FindingKind]

class OperatorRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OPERATOR_ROLE_UNSPECIFIED: _ClassVar[OperatorRole]
    OPERATOR_ROLE_REGISTRAR: _ClassVar[OperatorRole]
    OPERATOR_ROLE_RESPONDER: _ClassVar[OperatorRole]

class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLE_UNSPECIFIED: _ClassVar[Role]
    ROLE_COLLECTOR: _ClassVar[Role]
    ROLE_AUDITOR: _ClassVar[Role]
    ROLE_RESPONDER: _ClassVar[Role]
    ROLE_OPERATOR: _ClassVar[Role]
    ROLE_CONSOLE: _ClassVar[Role]

class RejectionReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REJECTION_REASON_UNSPECIFIED: _ClassVar[RejectionReason]
    REJECTION_REASON_MALFORMED: _ClassVar[RejectionReason]
    REJECTION_REASON_OVERSIZE: _ClassVar[RejectionReason]
    REJECTION_REASON_UNATTRIBUTED: _ClassVar[RejectionReason]
    REJECTION_REASON_TENANT_OUT_OF_SCOPE: _ClassVar[RejectionReason]
    REJECTION_REASON_AGENT_OUT_OF_SCOPE: _ClassVar[RejectionReason]
    REJECTION_REASON_VANTAGE_OUT_OF_SCOPE: _ClassVar[RejectionReason]
    REJECTION_REASON_SESSION_MISMATCH: _ClassVar[RejectionReason]
    REJECTION_REASON_SESSION_SEALED: _ClassVar[RejectionReason]
    REJECTION_REASON_SESSION_CYCLE: _ClassVar[RejectionReason]
    REJECTION_REASON_SESSION_TOO_DEEP: _ClassVar[RejectionReason]
    REJECTION_REASON_TOO_MANY_VALUES: _ClassVar[RejectionReason]
    REJECTION_REASON_HISTORY_OUT_OF_SCOPE: _ClassVar[RejectionReason]
    REJECTION_REASON_DUPLICATE: _ClassVar[RejectionReason]
    REJECTION_REASON_STALE_MEMORY: _ClassVar[RejectionReason]
    REJECTION_REASON_ID_REUSED: _ClassVar[RejectionReason]
    REJECTION_REASON_PRIVATE_DATA: _ClassVar[RejectionReason]
    REJECTION_REASON_STALE_TOOL_MAPS: _ClassVar[RejectionReason]

class TokenAlgorithm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TOKEN_ALGORITHM_UNSPECIFIED: _ClassVar[TokenAlgorithm]
    TOKEN_ALGORITHM_ES256: _ClassVar[TokenAlgorithm]
    TOKEN_ALGORITHM_RS256: _ClassVar[TokenAlgorithm]

class AgentState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    AGENT_STATE_UNSPECIFIED: _ClassVar[AgentState]
    AGENT_STATE_UNREGISTERED: _ClassVar[AgentState]
    AGENT_STATE_REGISTERED: _ClassVar[AgentState]
    AGENT_STATE_DECOMMISSIONED: _ClassVar[AgentState]
    AGENT_STATE_APPROVED: _ClassVar[AgentState]
    AGENT_STATE_PRODUCTION: _ClassVar[AgentState]
    AGENT_STATE_SUSPENDED: _ClassVar[AgentState]

class ReviewDecision(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REVIEW_DECISION_UNSPECIFIED: _ClassVar[ReviewDecision]
    REVIEW_DECISION_KEEP: _ClassVar[ReviewDecision]
    REVIEW_DECISION_REDUCE: _ClassVar[ReviewDecision]
    REVIEW_DECISION_REVOKE: _ClassVar[ReviewDecision]

class IncidentStage(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INCIDENT_STAGE_UNSPECIFIED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_OPENED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_CONTAINED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_PRESERVED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_SCOPED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_CLASSIFIED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_CREDENTIALS_REVOKED: _ClassVar[IncidentStage]
    INCIDENT_STAGE_POLICY_REBUILT: _ClassVar[IncidentStage]
    INCIDENT_STAGE_CLOSED: _ClassVar[IncidentStage]

class IncidentCause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    INCIDENT_CAUSE_UNSPECIFIED: _ClassVar[IncidentCause]
    INCIDENT_CAUSE_OVER_PRIVILEGE: _ClassVar[IncidentCause]
    INCIDENT_CAUSE_UNSAFE_TOOL_USE: _ClassVar[IncidentCause]
    INCIDENT_CAUSE_MIS_SCOPED_DEPLOYMENT: _ClassVar[IncidentCause]
    INCIDENT_CAUSE_COMPROMISE: _ClassVar[IncidentCause]
ACCESS_KIND_UNSPECIFIED: AccessKind
ACCESS_KIND_LINEAGE: AccessKind
ACCESS_KIND_EVIDENCE_EXPORT: AccessKind
ACCESS_KIND_PAYLOAD_READ: AccessKind
ACCESS_KIND_LOG_READ: AccessKind
ACCESS_KIND_MEMBERSHIP: AccessKind
ACCESS_KIND_PAYLOAD_BATCH_READ: AccessKind
ACCESS_KIND_PAYLOAD_SEARCH: AccessKind
ACCESS_KIND_TENANT_RECORD: AccessKind
ACCESS_KIND_ATTESTATION: AccessKind
CALL_RESULT_UNSPECIFIED: CallResult
CALL_RESULT_RAN: CallResult
CALL_RESULT_NOT_RUN: CallResult
EXCEEDED_LIMIT_UNSPECIFIED: ExceededLimit
EXCEEDED_LIMIT_TOOL: ExceededLimit
EXCEEDED_LIMIT_RESOURCE: ExceededLimit
EXCEEDED_LIMIT_CLASSIFICATION: ExceededLimit
EXCEEDED_LIMIT_REGION: ExceededLimit
EXCEEDED_LIMIT_AMOUNT: ExceededLimit
EXCEEDED_LIMIT_EXPIRY: ExceededLimit
TOKEN_REFUSAL_UNSPECIFIED: TokenRefusal
TOKEN_REFUSAL_NOT_ENFORCED: TokenRefusal
TOKEN_REFUSAL_WOULD_BE_STOPPED: TokenRefusal
TOKEN_REFUSAL_OTHER_TOOL_MAPS: TokenRefusal
TOKEN_REFUSAL_UNKNOWN_KEY: TokenRefusal
TOKEN_REFUSAL_EXPIRED: TokenRefusal
TOKEN_REFUSAL_OTHER_ACCESS: TokenRefusal
TOKEN_REFUSAL_CONTAINED: TokenRefusal
TOKEN_REFUSAL_ENDED: TokenRefusal
TOKEN_REFUSAL_WITHDRAWN: TokenRefusal
FINDING_KIND_UNSPECIFIED: FindingKind
FINDING_KIND_MATCH: FindingKind
FINDING_KIND_RULE_ERROR: FindingKind
FINDING_KIND_OBSERVE_ONLY: FindingKind
FINDING_KIND_BUILT_IN: FindingKind
FINDING_KIND_APPROVED: FindingKind
OPERATOR_ROLE_UNSPECIFIED: OperatorRole
OPERATOR_ROLE_REGISTRAR: OperatorRole
OPERATOR_ROLE_RESPONDER: OperatorRole
ROLE_UNSPECIFIED: Role
ROLE_COLLECTOR: Role
ROLE_AUDITOR: Role
ROLE_RESPONDER: Role
ROLE_OPERATOR: Role
ROLE_CONSOLE: Role
REJECTION_REASON_UNSPECIFIED: RejectionReason
REJECTION_REASON_MALFORMED: RejectionReason
REJECTION_REASON_OVERSIZE: RejectionReason
REJECTION_REASON_UNATTRIBUTED: RejectionReason
REJECTION_REASON_TENANT_OUT_OF_SCOPE: RejectionReason
REJECTION_REASON_AGENT_OUT_OF_SCOPE: RejectionReason
REJECTION_REASON_VANTAGE_OUT_OF_SCOPE: RejectionReason
REJECTION_REASON_SESSION_MISMATCH: RejectionReason
REJECTION_REASON_SESSION_SEALED: RejectionReason
REJECTION_REASON_SESSION_CYCLE: RejectionReason
REJECTION_REASON_SESSION_TOO_DEEP: RejectionReason
REJECTION_REASON_TOO_MANY_VALUES: RejectionReason
REJECTION_REASON_HISTORY_OUT_OF_SCOPE: RejectionReason
REJECTION_REASON_DUPLICATE: RejectionReason
REJECTION_REASON_STALE_MEMORY: RejectionReason
REJECTION_REASON_ID_REUSED: RejectionReason
REJECTION_REASON_PRIVATE_DATA: RejectionReason
REJECTION_REASON_STALE_TOOL_MAPS: RejectionReason
TOKEN_ALGORITHM_UNSPECIFIED: TokenAlgorithm
TOKEN_ALGORITHM_ES256: TokenAlgorithm
TOKEN_ALGORITHM_RS256: TokenAlgorithm
AGENT_STATE_UNSPECIFIED: AgentState
AGENT_STATE_UNREGISTERED: AgentState
AGENT_STATE_REGISTERED: AgentState
AGENT_STATE_DECOMMISSIONED: AgentState
AGENT_STATE_APPROVED: AgentState
AGENT_STATE_PRODUCTION: AgentState
AGENT_STATE_SUSPENDED: AgentState
REVIEW_DECISION_UNSPECIFIED: ReviewDecision
REVIEW_DECISION_KEEP: ReviewDecision
REVIEW_DECISION_REDUCE: ReviewDecision
REVIEW_DECISION_REVOKE: ReviewDecision
INCIDENT_STAGE_UNSPECIFIED: IncidentStage
INCIDENT_STAGE_OPENED: IncidentStage
INCIDENT_STAGE_CONTAINED: IncidentStage
INCIDENT_STAGE_PRESERVED: IncidentStage
INCIDENT_STAGE_SCOPED: IncidentStage
INCIDENT_STAGE_CLASSIFIED: IncidentStage
INCIDENT_STAGE_CREDENTIALS_REVOKED: IncidentStage
INCIDENT_STAGE_POLICY_REBUILT: IncidentStage
INCIDENT_STAGE_CLOSED: IncidentStage
INCIDENT_CAUSE_UNSPECIFIED: IncidentCause
INCIDENT_CAUSE_OVER_PRIVILEGE: IncidentCause
INCIDENT_CAUSE_UNSAFE_TOOL_USE: IncidentCause
INCIDENT_CAUSE_MIS_SCOPED_DEPLOYMENT: IncidentCause
INCIDENT_CAUSE_COMPROMISE: IncidentCause

class Entry(_message.Message):
    __slots__ = ("core", "session_root")
    CORE_FIELD_NUMBER: _ClassVar[int]
    SESSION_ROOT_FIELD_NUMBER: _ClassVar[int]
    core: bytes
    session_root: bytes
    def __init__(self, core: _Optional[bytes] = ..., session_root: _Optional[bytes] = ...) -> None: ...

class EntryCore(_message.Message):
    __slots__ = ("index", "committed_unix_ns", "session", "decision", "tenant_id", "event", "genesis", "command", "rejection", "equivocation", "lane_opened", "lane_closed", "containment", "outlet_delivery", "state_commitment", "access_recorded", "erasure_deferred", "log_ended", "inherited_collector", "inherited_passkey", "erasure_carried_out")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    GENESIS_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    REJECTION_FIELD_NUMBER: _ClassVar[int]
    EQUIVOCATION_FIELD_NUMBER: _ClassVar[int]
    LANE_OPENED_FIELD_NUMBER: _ClassVar[int]
    LANE_CLOSED_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_FIELD_NUMBER: _ClassVar[int]
    OUTLET_DELIVERY_FIELD_NUMBER: _ClassVar[int]
    STATE_COMMITMENT_FIELD_NUMBER: _ClassVar[int]
    ACCESS_RECORDED_FIELD_NUMBER: _ClassVar[int]
    ERASURE_DEFERRED_FIELD_NUMBER: _ClassVar[int]
    LOG_ENDED_FIELD_NUMBER: _ClassVar[int]
    INHERITED_COLLECTOR_FIELD_NUMBER: _ClassVar[int]
    INHERITED_PASSKEY_FIELD_NUMBER: _ClassVar[int]
    ERASURE_CARRIED_OUT_FIELD_NUMBER: _ClassVar[int]
    index: int
    committed_unix_ns: int
    session: SessionPosition
    decision: Decision
    tenant_id: str
    event: RecordedEvent
    genesis: Genesis
    command: SignedCommand
    rejection: Rejection
    equivocation: Equivocation
    lane_opened: LaneOpened
    lane_closed: LaneClosed
    containment: _containment_pb2.Containment
    outlet_delivery: _outlet_pb2.OutletDelivery
    state_commitment: StateCommitment
    access_recorded: AccessRecorded
    erasure_deferred: ErasureDeferred
    log_ended: LogEnded
    inherited_collector: RegisterCollector
    inherited_passkey: _passkey_pb2.RegisterPasskey
    erasure_carried_out: ErasureCarriedOut
    def __init__(self, index: _Optional[int] = ..., committed_unix_ns: _Optional[int] = ..., session: _Optional[_Union[SessionPosition, _Mapping]] = ..., decision: _Optional[_Union[Decision, _Mapping]] = ..., tenant_id: _Optional[str] = ..., event: _Optional[_Union[RecordedEvent, _Mapping]] = ..., genesis: _Optional[_Union[Genesis, _Mapping]] = ..., command: _Optional[_Union[SignedCommand, _Mapping]] = ..., rejection: _Optional[_Union[Rejection, _Mapping]] = ..., equivocation: _Optional[_Union[Equivocation, _Mapping]] = ..., lane_opened: _Optional[_Union[LaneOpened, _Mapping]] = ..., lane_closed: _Optional[_Union[LaneClosed, _Mapping]] = ..., containment: _Optional[_Union[_containment_pb2.Containment, _Mapping]] = ..., outlet_delivery: _Optional[_Union[_outlet_pb2.OutletDelivery, _Mapping]] = ..., state_commitment: _Optional[_Union[StateCommitment, _Mapping]] = ..., access_recorded: _Optional[_Union[AccessRecorded, _Mapping]] = ..., erasure_deferred: _Optional[_Union[ErasureDeferred, _Mapping]] = ..., log_ended: _Optional[_Union[LogEnded, _Mapping]] = ..., inherited_collector: _Optional[_Union[RegisterCollector, _Mapping]] = ..., inherited_passkey: _Optional[_Union[_passkey_pb2.RegisterPasskey, _Mapping]] = ..., erasure_carried_out: _Optional[_Union[ErasureCarriedOut, _Mapping]] = ...) -> None: ...

class LogEnded(_message.Message):
    __slots__ = ("successor_origin", "log_public_key", "order_index", "misdated")
    SUCCESSOR_ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ORDER_INDEX_FIELD_NUMBER: _ClassVar[int]
    MISDATED_FIELD_NUMBER: _ClassVar[int]
    successor_origin: str
    log_public_key: bytes
    order_index: int
    misdated: MisdatedStretch
    def __init__(self, successor_origin: _Optional[str] = ..., log_public_key: _Optional[bytes] = ..., order_index: _Optional[int] = ..., misdated: _Optional[_Union[MisdatedStretch, _Mapping]] = ...) -> None: ...

class MisdatedStretch(_message.Message):
    __slots__ = ("log", "after_unix_ns", "until_unix_ns")
    LOG_FIELD_NUMBER: _ClassVar[int]
    AFTER_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    log: int
    after_unix_ns: int
    until_unix_ns: int
    def __init__(self, log: _Optional[int] = ..., after_unix_ns: _Optional[int] = ..., until_unix_ns: _Optional[int] = ...) -> None: ...

class Predecessor(_message.Message):
    __slots__ = ("origin", "log_public_key", "size", "root", "checkpoint", "rows_root", "rows", "order", "misdated")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    ROWS_ROOT_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    MISDATED_FIELD_NUMBER: _ClassVar[int]
    origin: str
    log_public_key: bytes
    size: int
    root: bytes
    checkpoint: bytes
    rows_root: bytes
    rows: int
    order: SignedCommand
    misdated: MisdatedStretch
    def __init__(self, origin: _Optional[str] = ..., log_public_key: _Optional[bytes] = ..., size: _Optional[int] = ..., root: _Optional[bytes] = ..., checkpoint: _Optional[bytes] = ..., rows_root: _Optional[bytes] = ..., rows: _Optional[int] = ..., order: _Optional[_Union[SignedCommand, _Mapping]] = ..., misdated: _Optional[_Union[MisdatedStretch, _Mapping]] = ...) -> None: ...

class EndLog(_message.Message):
    __slots__ = ("successor_origin", "log_public_key", "reason", "loss", "time_repair")
    SUCCESSOR_ORIGIN_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    LOSS_FIELD_NUMBER: _ClassVar[int]
    TIME_REPAIR_FIELD_NUMBER: _ClassVar[int]
    successor_origin: str
    log_public_key: bytes
    reason: str
    loss: Loss
    time_repair: TimeRepair
    def __init__(self, successor_origin: _Optional[str] = ..., log_public_key: _Optional[bytes] = ..., reason: _Optional[str] = ..., loss: _Optional[_Union[Loss, _Mapping]] = ..., time_repair: _Optional[_Union[TimeRepair, _Mapping]] = ...) -> None: ...

class TimeRepair(_message.Message):
    __slots__ = ("at_unix_ns", "wrong_since_unix_ns")
    AT_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    WRONG_SINCE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    at_unix_ns: int
    wrong_since_unix_ns: int
    def __init__(self, at_unix_ns: _Optional[int] = ..., wrong_since_unix_ns: _Optional[int] = ...) -> None: ...

class Loss(_message.Message):
    __slots__ = ("size", "root", "map_root", "known_checkpoint", "set_aside", "lost_nodes", "nodes", "later_commands", "at_unix_ns", "from_backup")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    MAP_ROOT_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    SET_ASIDE_FIELD_NUMBER: _ClassVar[int]
    LOST_NODES_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    LATER_COMMANDS_FIELD_NUMBER: _ClassVar[int]
    AT_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    FROM_BACKUP_FIELD_NUMBER: _ClassVar[int]
    size: int
    root: bytes
    map_root: bytes
    known_checkpoint: bytes
    set_aside: int
    lost_nodes: _containers.RepeatedScalarFieldContainer[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeKey]
    later_commands: _containers.RepeatedCompositeFieldContainer[SignedCommand]
    at_unix_ns: int
    from_backup: bool
    def __init__(self, size: _Optional[int] = ..., root: _Optional[bytes] = ..., map_root: _Optional[bytes] = ..., known_checkpoint: _Optional[bytes] = ..., set_aside: _Optional[int] = ..., lost_nodes: _Optional[_Iterable[int]] = ..., nodes: _Optional[_Iterable[_Union[NodeKey, _Mapping]]] = ..., later_commands: _Optional[_Iterable[_Union[SignedCommand, _Mapping]]] = ..., at_unix_ns: _Optional[int] = ..., from_backup: _Optional[bool] = ...) -> None: ...

class RecordedLossReport(_message.Message):
    __slots__ = ("log", "tenant_id", "collector_id", "index")
    LOG_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    log: int
    tenant_id: str
    collector_id: str
    index: int
    def __init__(self, log: _Optional[int] = ..., tenant_id: _Optional[str] = ..., collector_id: _Optional[str] = ..., index: _Optional[int] = ...) -> None: ...

class LossReportList(_message.Message):
    __slots__ = ("reports",)
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[RecordedLossReport]
    def __init__(self, reports: _Optional[_Iterable[_Union[RecordedLossReport, _Mapping]]] = ...) -> None: ...

class ConfirmRecovery(_message.Message):
    __slots__ = ("reason",)
    REASON_FIELD_NUMBER: _ClassVar[int]
    reason: str
    def __init__(self, reason: _Optional[str] = ...) -> None: ...

class InheritedRow(_message.Message):
    __slots__ = ("table", "key", "value", "path", "left")
    TABLE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    LEFT_FIELD_NUMBER: _ClassVar[int]
    table: str
    key: bytes
    value: bytes
    path: _containers.RepeatedScalarFieldContainer[bytes]
    left: int
    def __init__(self, table: _Optional[str] = ..., key: _Optional[bytes] = ..., value: _Optional[bytes] = ..., path: _Optional[_Iterable[bytes]] = ..., left: _Optional[int] = ...) -> None: ...

class StateCommitment(_message.Message):
    __slots__ = ("size", "map_root", "state_digest", "clock_unix_ns", "links_from")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    MAP_ROOT_FIELD_NUMBER: _ClassVar[int]
    STATE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    CLOCK_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    LINKS_FROM_FIELD_NUMBER: _ClassVar[int]
    size: int
    map_root: bytes
    state_digest: bytes
    clock_unix_ns: int
    links_from: int
    def __init__(self, size: _Optional[int] = ..., map_root: _Optional[bytes] = ..., state_digest: _Optional[bytes] = ..., clock_unix_ns: _Optional[int] = ..., links_from: _Optional[int] = ...) -> None: ...

class ErasureDeferred(_message.Message):
    __slots__ = ("command", "hold_id")
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    command: SignedCommand
    hold_id: int
    def __init__(self, command: _Optional[_Union[SignedCommand, _Mapping]] = ..., hold_id: _Optional[int] = ...) -> None: ...

class ErasureCarriedOut(_message.Message):
    __slots__ = ("order_index", "hold_id")
    ORDER_INDEX_FIELD_NUMBER: _ClassVar[int]
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    order_index: int
    hold_id: int
    def __init__(self, order_index: _Optional[int] = ..., hold_id: _Optional[int] = ...) -> None: ...

class AccessRecorded(_message.Message):
    __slots__ = ("kind", "reader", "question", "purpose", "node_id", "public_key", "signature")
    KIND_FIELD_NUMBER: _ClassVar[int]
    READER_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    kind: AccessKind
    reader: str
    question: bytes
    purpose: str
    node_id: int
    public_key: bytes
    signature: bytes
    def __init__(self, kind: _Optional[_Union[AccessKind, str]] = ..., reader: _Optional[str] = ..., question: _Optional[bytes] = ..., purpose: _Optional[str] = ..., node_id: _Optional[int] = ..., public_key: _Optional[bytes] = ..., signature: _Optional[bytes] = ...) -> None: ...

class Attestation(_message.Message):
    __slots__ = ("checkpoint", "timestamp_token")
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_TOKEN_FIELD_NUMBER: _ClassVar[int]
    checkpoint: bytes
    timestamp_token: bytes
    def __init__(self, checkpoint: _Optional[bytes] = ..., timestamp_token: _Optional[bytes] = ...) -> None: ...

class SessionPosition(_message.Message):
    __slots__ = ("tenant_id", "session_id", "position", "continues")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    position: int
    continues: EarlierSession
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., position: _Optional[int] = ..., continues: _Optional[_Union[EarlierSession, _Mapping]] = ...) -> None: ...

class EarlierSession(_message.Message):
    __slots__ = ("last_index", "entries", "root")
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    last_index: int
    entries: int
    root: bytes
    def __init__(self, last_index: _Optional[int] = ..., entries: _Optional[int] = ..., root: _Optional[bytes] = ...) -> None: ...

class RecordedEvent(_message.Message):
    __slots__ = ("at", "event")
    AT_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    at: BatchPosition
    event: bytes
    def __init__(self, at: _Optional[_Union[BatchPosition, _Mapping]] = ..., event: _Optional[bytes] = ...) -> None: ...

class BatchPosition(_message.Message):
    __slots__ = ("collector_id", "lane", "epoch", "sequence", "offset", "count")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    lane: int
    epoch: int
    sequence: int
    offset: int
    count: int
    def __init__(self, collector_id: _Optional[str] = ..., lane: _Optional[int] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., offset: _Optional[int] = ..., count: _Optional[int] = ...) -> None: ...

class Decision(_message.Message):
    __slots__ = ("verdict", "findings", "facts_digest", "rule_set_digest", "action_digest", "same_call_as", "purpose_id", "credential_id", "token", "relations", "exceptions_digest")
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FIELD_NUMBER: _ClassVar[int]
    FACTS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    RULE_SET_DIGEST_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    SAME_CALL_AS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    RELATIONS_FIELD_NUMBER: _ClassVar[int]
    EXCEPTIONS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    verdict: _event_pb2.Verdict
    findings: _containers.RepeatedCompositeFieldContainer[Finding]
    facts_digest: bytes
    rule_set_digest: bytes
    action_digest: bytes
    same_call_as: int
    purpose_id: str
    credential_id: str
    token: TokenGrant
    relations: Relations
    exceptions_digest: bytes
    def __init__(self, verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., findings: _Optional[_Iterable[_Union[Finding, _Mapping]]] = ..., facts_digest: _Optional[bytes] = ..., rule_set_digest: _Optional[bytes] = ..., action_digest: _Optional[bytes] = ..., same_call_as: _Optional[int] = ..., purpose_id: _Optional[str] = ..., credential_id: _Optional[str] = ..., token: _Optional[_Union[TokenGrant, _Mapping]] = ..., relations: _Optional[_Union[Relations, _Mapping]] = ..., exceptions_digest: _Optional[bytes] = ...) -> None: ...

class Relations(_message.Message):
    __slots__ = ("new_identity", "spawned_by", "call_index", "result", "approval_index", "by_scope", "exceeded", "exceeded_purpose_id", "writer_index", "writer_session_id", "lifts_hold", "handed_off_by", "call_position")
    NEW_IDENTITY_FIELD_NUMBER: _ClassVar[int]
    SPAWNED_BY_FIELD_NUMBER: _ClassVar[int]
    CALL_INDEX_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_INDEX_FIELD_NUMBER: _ClassVar[int]
    BY_SCOPE_FIELD_NUMBER: _ClassVar[int]
    EXCEEDED_FIELD_NUMBER: _ClassVar[int]
    EXCEEDED_PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    WRITER_INDEX_FIELD_NUMBER: _ClassVar[int]
    WRITER_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    LIFTS_HOLD_FIELD_NUMBER: _ClassVar[int]
    HANDED_OFF_BY_FIELD_NUMBER: _ClassVar[int]
    CALL_POSITION_FIELD_NUMBER: _ClassVar[int]
    new_identity: bool
    spawned_by: str
    call_index: int
    result: CallResult
    approval_index: int
    by_scope: bool
    exceeded: ExceededLimit
    exceeded_purpose_id: str
    writer_index: int
    writer_session_id: str
    lifts_hold: bool
    handed_off_by: str
    call_position: int
    def __init__(self, new_identity: _Optional[bool] = ..., spawned_by: _Optional[str] = ..., call_index: _Optional[int] = ..., result: _Optional[_Union[CallResult, str]] = ..., approval_index: _Optional[int] = ..., by_scope: _Optional[bool] = ..., exceeded: _Optional[_Union[ExceededLimit, str]] = ..., exceeded_purpose_id: _Optional[str] = ..., writer_index: _Optional[int] = ..., writer_session_id: _Optional[str] = ..., lifts_hold: _Optional[bool] = ..., handed_off_by: _Optional[str] = ..., call_position: _Optional[int] = ...) -> None: ...

class TokenGrant(_message.Message):
    __slots__ = ("refusal", "token_id", "index", "issued_unix_ns", "expires_unix_ns", "purpose_id")
    REFUSAL_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ID_FIELD_NUMBER: _ClassVar[int]
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ISSUED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    refusal: TokenRefusal
    token_id: str
    index: int
    issued_unix_ns: int
    expires_unix_ns: int
    purpose_id: str
    def __init__(self, refusal: _Optional[_Union[TokenRefusal, str]] = ..., token_id: _Optional[str] = ..., index: _Optional[int] = ..., issued_unix_ns: _Optional[int] = ..., expires_unix_ns: _Optional[int] = ..., purpose_id: _Optional[str] = ...) -> None: ...

class Finding(_message.Message):
    __slots__ = ("rule_id", "severity", "kind", "containment_id")
    RULE_ID_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    rule_id: str
    severity: _severity_pb2.Severity
    kind: FindingKind
    containment_id: int
    def __init__(self, rule_id: _Optional[str] = ..., severity: _Optional[_Union[_severity_pb2.Severity, str]] = ..., kind: _Optional[_Union[FindingKind, str]] = ..., containment_id: _Optional[int] = ...) -> None: ...

class Genesis(_message.Message):
    __slots__ = ("origin", "apply_version", "log_public_key", "operators", "nodes", "grants", "predecessor")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    OPERATORS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    GRANTS_FIELD_NUMBER: _ClassVar[int]
    PREDECESSOR_FIELD_NUMBER: _ClassVar[int]
    origin: str
    apply_version: int
    log_public_key: bytes
    operators: _containers.RepeatedCompositeFieldContainer[OperatorKey]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeKey]
    grants: _containers.RepeatedCompositeFieldContainer[RoleGrant]
    predecessor: Predecessor
    def __init__(self, origin: _Optional[str] = ..., apply_version: _Optional[int] = ..., log_public_key: _Optional[bytes] = ..., operators: _Optional[_Iterable[_Union[OperatorKey, _Mapping]]] = ..., nodes: _Optional[_Iterable[_Union[NodeKey, _Mapping]]] = ..., grants: _Optional[_Iterable[_Union[RoleGrant, _Mapping]]] = ..., predecessor: _Optional[_Union[Predecessor, _Mapping]] = ...) -> None: ...

class OperatorKey(_message.Message):
    __slots__ = ("operator_id", "public_key", "roles", "subject", "groups")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    public_key: bytes
    roles: _containers.RepeatedScalarFieldContainer[OperatorRole]
    subject: str
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, operator_id: _Optional[str] = ..., public_key: _Optional[bytes] = ..., roles: _Optional[_Iterable[_Union[OperatorRole, str]]] = ..., subject: _Optional[str] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...

class NodeKey(_message.Message):
    __slots__ = ("node_id", "name", "public_key")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    name: str
    public_key: bytes
    def __init__(self, node_id: _Optional[int] = ..., name: _Optional[str] = ..., public_key: _Optional[bytes] = ...) -> None: ...

class RoleGrant(_message.Message):
    __slots__ = ("spiffe_id", "role", "tenant_id")
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    spiffe_id: str
    role: Role
    tenant_id: str
    def __init__(self, spiffe_id: _Optional[str] = ..., role: _Optional[_Union[Role, str]] = ..., tenant_id: _Optional[str] = ...) -> None: ...

class Rejection(_message.Message):
    __slots__ = ("at", "event_leaf", "event_bytes", "reason", "field", "tenant_id", "session_id", "duplicate_of", "parent_session_id")
    AT_FIELD_NUMBER: _ClassVar[int]
    EVENT_LEAF_FIELD_NUMBER: _ClassVar[int]
    EVENT_BYTES_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_OF_FIELD_NUMBER: _ClassVar[int]
    PARENT_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    at: BatchPosition
    event_leaf: bytes
    event_bytes: int
    reason: RejectionReason
    field: str
    tenant_id: str
    session_id: str
    duplicate_of: int
    parent_session_id: str
    def __init__(self, at: _Optional[_Union[BatchPosition, _Mapping]] = ..., event_leaf: _Optional[bytes] = ..., event_bytes: _Optional[int] = ..., reason: _Optional[_Union[RejectionReason, str]] = ..., field: _Optional[str] = ..., tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., duplicate_of: _Optional[int] = ..., parent_session_id: _Optional[str] = ...) -> None: ...

class Equivocation(_message.Message):
    __slots__ = ("second", "first_digest")
    SECOND_FIELD_NUMBER: _ClassVar[int]
    FIRST_DIGEST_FIELD_NUMBER: _ClassVar[int]
    second: BatchStatement
    first_digest: bytes
    def __init__(self, second: _Optional[_Union[BatchStatement, _Mapping]] = ..., first_digest: _Optional[bytes] = ...) -> None: ...

class LaneOpened(_message.Message):
    __slots__ = ("request", "epoch")
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    request: SignedOpenLane
    epoch: int
    def __init__(self, request: _Optional[_Union[SignedOpenLane, _Mapping]] = ..., epoch: _Optional[int] = ...) -> None: ...

class SignedOpenLane(_message.Message):
    __slots__ = ("public_key", "collector_id", "lane", "nonce", "signature", "pseudonym_key")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    PSEUDONYM_KEY_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    collector_id: str
    lane: int
    nonce: bytes
    signature: bytes
    pseudonym_key: bytes
    def __init__(self, public_key: _Optional[bytes] = ..., collector_id: _Optional[str] = ..., lane: _Optional[int] = ..., nonce: _Optional[bytes] = ..., signature: _Optional[bytes] = ..., pseudonym_key: _Optional[bytes] = ...) -> None: ...

class LaneClosed(_message.Message):
    __slots__ = ("at",)
    AT_FIELD_NUMBER: _ClassVar[int]
    at: BatchPosition
    def __init__(self, at: _Optional[_Union[BatchPosition, _Mapping]] = ...) -> None: ...

class Batch(_message.Message):
    __slots__ = ("public_key", "collector_id", "lane", "epoch", "sequence", "previous", "events", "signature")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    collector_id: str
    lane: int
    epoch: int
    sequence: int
    previous: bytes
    events: _containers.RepeatedScalarFieldContainer[bytes]
    signature: bytes
    def __init__(self, public_key: _Optional[bytes] = ..., collector_id: _Optional[str] = ..., lane: _Optional[int] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., previous: _Optional[bytes] = ..., events: _Optional[_Iterable[bytes]] = ..., signature: _Optional[bytes] = ...) -> None: ...

class BatchStatement(_message.Message):
    __slots__ = ("public_key", "collector_id", "lane", "epoch", "sequence", "previous", "event_count", "events_root", "signature")
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    LANE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    PREVIOUS_FIELD_NUMBER: _ClassVar[int]
    EVENT_COUNT_FIELD_NUMBER: _ClassVar[int]
    EVENTS_ROOT_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    public_key: bytes
    collector_id: str
    lane: int
    epoch: int
    sequence: int
    previous: bytes
    event_count: int
    events_root: bytes
    signature: bytes
    def __init__(self, public_key: _Optional[bytes] = ..., collector_id: _Optional[str] = ..., lane: _Optional[int] = ..., epoch: _Optional[int] = ..., sequence: _Optional[int] = ..., previous: _Optional[bytes] = ..., event_count: _Optional[int] = ..., events_root: _Optional[bytes] = ..., signature: _Optional[bytes] = ...) -> None: ...

class SignedCommand(_message.Message):
    __slots__ = ("origin", "nonce", "expires_unix_ns", "command", "signatures")
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    COMMAND_FIELD_NUMBER: _ClassVar[int]
    SIGNATURES_FIELD_NUMBER: _ClassVar[int]
    origin: str
    nonce: bytes
    expires_unix_ns: int
    command: bytes
    signatures: _containers.RepeatedCompositeFieldContainer[CommandSignature]
    def __init__(self, origin: _Optional[str] = ..., nonce: _Optional[bytes] = ..., expires_unix_ns: _Optional[int] = ..., command: _Optional[bytes] = ..., signatures: _Optional[_Iterable[_Union[CommandSignature, _Mapping]]] = ...) -> None: ...

class CommandSignature(_message.Message):
    __slots__ = ("operator_id", "public_key", "signature", "passkey")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    PASSKEY_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    public_key: bytes
    signature: bytes
    passkey: _passkey_pb2.PasskeyAssertion
    def __init__(self, operator_id: _Optional[str] = ..., public_key: _Optional[bytes] = ..., signature: _Optional[bytes] = ..., passkey: _Optional[_Union[_passkey_pb2.PasskeyAssertion, _Mapping]] = ...) -> None: ...

class Command(_message.Message):
    __slots__ = ("register_collector", "revoke_collector", "register_agent", "revoke_agent", "register_operator", "revoke_operator", "grant_role", "revoke_role", "register_node", "retire_node", "seal_session", "contain", "release", "register_outlet", "remove_outlet", "resume_outlet", "verify_outlet", "register_passkey", "revoke_passkey", "activate_rules", "declare_purpose", "resolve_approval", "withdraw_approval", "pin_tool", "stage_rules", "activate_exceptions", "register_server", "change_agent_state", "open_incident", "advance_incident", "place_hold", "release_hold", "sign_off_review", "register_token_key", "revoke_token_key", "change_pseudonym_keys", "set_privacy_check", "set_map_exemption", "erase_subject", "set_retention", "erase_payloads", "withdraw_erasure", "raise_apply_version", "end_log", "confirm_recovery")
    REGISTER_COLLECTOR_FIELD_NUMBER: _ClassVar[int]
    REVOKE_COLLECTOR_FIELD_NUMBER: _ClassVar[int]
    REGISTER_AGENT_FIELD_NUMBER: _ClassVar[int]
    REVOKE_AGENT_FIELD_NUMBER: _ClassVar[int]
    REGISTER_OPERATOR_FIELD_NUMBER: _ClassVar[int]
    REVOKE_OPERATOR_FIELD_NUMBER: _ClassVar[int]
    GRANT_ROLE_FIELD_NUMBER: _ClassVar[int]
    REVOKE_ROLE_FIELD_NUMBER: _ClassVar[int]
    REGISTER_NODE_FIELD_NUMBER: _ClassVar[int]
    RETIRE_NODE_FIELD_NUMBER: _ClassVar[int]
    SEAL_SESSION_FIELD_NUMBER: _ClassVar[int]
    CONTAIN_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    REGISTER_OUTLET_FIELD_NUMBER: _ClassVar[int]
    REMOVE_OUTLET_FIELD_NUMBER: _ClassVar[int]
    RESUME_OUTLET_FIELD_NUMBER: _ClassVar[int]
    VERIFY_OUTLET_FIELD_NUMBER: _ClassVar[int]
    REGISTER_PASSKEY_FIELD_NUMBER: _ClassVar[int]
    REVOKE_PASSKEY_FIELD_NUMBER: _ClassVar[int]
    ACTIVATE_RULES_FIELD_NUMBER: _ClassVar[int]
    DECLARE_PURPOSE_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    WITHDRAW_APPROVAL_FIELD_NUMBER: _ClassVar[int]
    PIN_TOOL_FIELD_NUMBER: _ClassVar[int]
    STAGE_RULES_FIELD_NUMBER: _ClassVar[int]
    ACTIVATE_EXCEPTIONS_FIELD_NUMBER: _ClassVar[int]
    REGISTER_SERVER_FIELD_NUMBER: _ClassVar[int]
    CHANGE_AGENT_STATE_FIELD_NUMBER: _ClassVar[int]
    OPEN_INCIDENT_FIELD_NUMBER: _ClassVar[int]
    ADVANCE_INCIDENT_FIELD_NUMBER: _ClassVar[int]
    PLACE_HOLD_FIELD_NUMBER: _ClassVar[int]
    RELEASE_HOLD_FIELD_NUMBER: _ClassVar[int]
    SIGN_OFF_REVIEW_FIELD_NUMBER: _ClassVar[int]
    REGISTER_TOKEN_KEY_FIELD_NUMBER: _ClassVar[int]
    REVOKE_TOKEN_KEY_FIELD_NUMBER: _ClassVar[int]
    CHANGE_PSEUDONYM_KEYS_FIELD_NUMBER: _ClassVar[int]
    SET_PRIVACY_CHECK_FIELD_NUMBER: _ClassVar[int]
    SET_MAP_EXEMPTION_FIELD_NUMBER: _ClassVar[int]
    ERASE_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SET_RETENTION_FIELD_NUMBER: _ClassVar[int]
    ERASE_PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    WITHDRAW_ERASURE_FIELD_NUMBER: _ClassVar[int]
    RAISE_APPLY_VERSION_FIELD_NUMBER: _ClassVar[int]
    END_LOG_FIELD_NUMBER: _ClassVar[int]
    CONFIRM_RECOVERY_FIELD_NUMBER: _ClassVar[int]
    register_collector: RegisterCollector
    revoke_collector: RevokeCollector
    register_agent: RegisterAgent
    revoke_agent: RevokeAgent
    register_operator: RegisterOperator
    revoke_operator: RevokeOperator
    grant_role: GrantRole
    revoke_role: RevokeRole
    register_node: RegisterNode
    retire_node: RetireNode
    seal_session: SealSession
    contain: _containment_pb2.Contain
    release: _containment_pb2.Release
    register_outlet: _outlet_pb2.RegisterOutlet
    remove_outlet: _outlet_pb2.RemoveOutlet
    resume_outlet: _outlet_pb2.ResumeOutlet
    verify_outlet: _outlet_pb2.VerifyOutlet
    register_passkey: _passkey_pb2.RegisterPasskey
    revoke_passkey: _passkey_pb2.RevokePasskey
    activate_rules: ActivateRules
    declare_purpose: DeclarePurpose
    resolve_approval: ResolveApproval
    withdraw_approval: WithdrawApproval
    pin_tool: PinTool
    stage_rules: StageRules
    activate_exceptions: ActivateExceptions
    register_server: RegisterServer
    change_agent_state: ChangeAgentState
    open_incident: OpenIncident
    advance_incident: AdvanceIncident
    place_hold: PlaceHold
    release_hold: ReleaseHold
    sign_off_review: SignOffReview
    register_token_key: RegisterTokenKey
    revoke_token_key: RevokeTokenKey
    change_pseudonym_keys: ChangePseudonymKeys
    set_privacy_check: SetPrivacyCheck
    set_map_exemption: SetMapExemption
    erase_subject: _payload_pb2.EraseSubject
    set_retention: _payload_pb2.SetRetention
    erase_payloads: _payload_pb2.ErasePayloads
    withdraw_erasure: _payload_pb2.WithdrawErasure
    raise_apply_version: RaiseApplyVersion
    end_log: EndLog
    confirm_recovery: ConfirmRecovery
    def __init__(self, register_collector: _Optional[_Union[RegisterCollector, _Mapping]] = ..., revoke_collector: _Optional[_Union[RevokeCollector, _Mapping]] = ..., register_agent: _Optional[_Union[RegisterAgent, _Mapping]] = ..., revoke_agent: _Optional[_Union[RevokeAgent, _Mapping]] = ..., register_operator: _Optional[_Union[RegisterOperator, _Mapping]] = ..., revoke_operator: _Optional[_Union[RevokeOperator, _Mapping]] = ..., grant_role: _Optional[_Union[GrantRole, _Mapping]] = ..., revoke_role: _Optional[_Union[RevokeRole, _Mapping]] = ..., register_node: _Optional[_Union[RegisterNode, _Mapping]] = ..., retire_node: _Optional[_Union[RetireNode, _Mapping]] = ..., seal_session: _Optional[_Union[SealSession, _Mapping]] = ..., contain: _Optional[_Union[_containment_pb2.Contain, _Mapping]] = ..., release: _Optional[_Union[_containment_pb2.Release, _Mapping]] = ..., register_outlet: _Optional[_Union[_outlet_pb2.RegisterOutlet, _Mapping]] = ..., remove_outlet: _Optional[_Union[_outlet_pb2.RemoveOutlet, _Mapping]] = ..., resume_outlet: _Optional[_Union[_outlet_pb2.ResumeOutlet, _Mapping]] = ..., verify_outlet: _Optional[_Union[_outlet_pb2.VerifyOutlet, _Mapping]] = ..., register_passkey: _Optional[_Union[_passkey_pb2.RegisterPasskey, _Mapping]] = ..., revoke_passkey: _Optional[_Union[_passkey_pb2.RevokePasskey, _Mapping]] = ..., activate_rules: _Optional[_Union[ActivateRules, _Mapping]] = ..., declare_purpose: _Optional[_Union[DeclarePurpose, _Mapping]] = ..., resolve_approval: _Optional[_Union[ResolveApproval, _Mapping]] = ..., withdraw_approval: _Optional[_Union[WithdrawApproval, _Mapping]] = ..., pin_tool: _Optional[_Union[PinTool, _Mapping]] = ..., stage_rules: _Optional[_Union[StageRules, _Mapping]] = ..., activate_exceptions: _Optional[_Union[ActivateExceptions, _Mapping]] = ..., register_server: _Optional[_Union[RegisterServer, _Mapping]] = ..., change_agent_state: _Optional[_Union[ChangeAgentState, _Mapping]] = ..., open_incident: _Optional[_Union[OpenIncident, _Mapping]] = ..., advance_incident: _Optional[_Union[AdvanceIncident, _Mapping]] = ..., place_hold: _Optional[_Union[PlaceHold, _Mapping]] = ..., release_hold: _Optional[_Union[ReleaseHold, _Mapping]] = ..., sign_off_review: _Optional[_Union[SignOffReview, _Mapping]] = ..., register_token_key: _Optional[_Union[RegisterTokenKey, _Mapping]] = ..., revoke_token_key: _Optional[_Union[RevokeTokenKey, _Mapping]] = ..., change_pseudonym_keys: _Optional[_Union[ChangePseudonymKeys, _Mapping]] = ..., set_privacy_check: _Optional[_Union[SetPrivacyCheck, _Mapping]] = ..., set_map_exemption: _Optional[_Union[SetMapExemption, _Mapping]] = ..., erase_subject: _Optional[_Union[_payload_pb2.EraseSubject, _Mapping]] = ..., set_retention: _Optional[_Union[_payload_pb2.SetRetention, _Mapping]] = ..., erase_payloads: _Optional[_Union[_payload_pb2.ErasePayloads, _Mapping]] = ..., withdraw_erasure: _Optional[_Union[_payload_pb2.WithdrawErasure, _Mapping]] = ..., raise_apply_version: _Optional[_Union[RaiseApplyVersion, _Mapping]] = ..., end_log: _Optional[_Union[EndLog, _Mapping]] = ..., confirm_recovery: _Optional[_Union[ConfirmRecovery, _Mapping]] = ...) -> None: ...

class RaiseApplyVersion(_message.Message):
    __slots__ = ("to", "reason")
    TO_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    to: int
    reason: str
    def __init__(self, to: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class RegisterCollector(_message.Message):
    __slots__ = ("collector_id", "public_key", "spiffe_id", "tenant_id", "agents", "vantages", "events_per_hour", "sessions_per_hour", "payload_bytes_per_hour", "no_history")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENTS_FIELD_NUMBER: _ClassVar[int]
    VANTAGES_FIELD_NUMBER: _ClassVar[int]
    EVENTS_PER_HOUR_FIELD_NUMBER: _ClassVar[int]
    SESSIONS_PER_HOUR_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_BYTES_PER_HOUR_FIELD_NUMBER: _ClassVar[int]
    NO_HISTORY_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    public_key: bytes
    spiffe_id: str
    tenant_id: str
    agents: _containers.RepeatedScalarFieldContainer[str]
    vantages: _containers.RepeatedScalarFieldContainer[_event_pb2.Vantage]
    events_per_hour: int
    sessions_per_hour: int
    payload_bytes_per_hour: int
    no_history: bool
    def __init__(self, collector_id: _Optional[str] = ..., public_key: _Optional[bytes] = ..., spiffe_id: _Optional[str] = ..., tenant_id: _Optional[str] = ..., agents: _Optional[_Iterable[str]] = ..., vantages: _Optional[_Iterable[_Union[_event_pb2.Vantage, str]]] = ..., events_per_hour: _Optional[int] = ..., sessions_per_hour: _Optional[int] = ..., payload_bytes_per_hour: _Optional[int] = ..., no_history: _Optional[bool] = ...) -> None: ...

class SetPrivacyCheck(_message.Message):
    __slots__ = ("tenant_id", "collector_id", "enabled", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    ENABLED_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    collector_id: str
    enabled: bool
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., collector_id: _Optional[str] = ..., enabled: _Optional[bool] = ..., reason: _Optional[str] = ...) -> None: ...

class SetMapExemption(_message.Message):
    __slots__ = ("tenant_id", "collector_id", "exempt", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    EXEMPT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    collector_id: str
    exempt: bool
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., collector_id: _Optional[str] = ..., exempt: _Optional[bool] = ..., reason: _Optional[str] = ...) -> None: ...

class ChangePseudonymKeys(_message.Message):
    __slots__ = ("tenant_id", "add", "retire", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    RETIRE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    add: _containers.RepeatedScalarFieldContainer[bytes]
    retire: _containers.RepeatedScalarFieldContainer[bytes]
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., add: _Optional[_Iterable[bytes]] = ..., retire: _Optional[_Iterable[bytes]] = ..., reason: _Optional[str] = ...) -> None: ...

class RevokeCollector(_message.Message):
    __slots__ = ("collector_id", "reason")
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    collector_id: str
    reason: str
    def __init__(self, collector_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class RegisterTokenKey(_message.Message):
    __slots__ = ("tenant_id", "collector_id", "issuer", "key")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    collector_id: str
    issuer: str
    key: TokenKey
    def __init__(self, tenant_id: _Optional[str] = ..., collector_id: _Optional[str] = ..., issuer: _Optional[str] = ..., key: _Optional[_Union[TokenKey, _Mapping]] = ...) -> None: ...

class TokenKey(_message.Message):
    __slots__ = ("key_id", "algorithm", "public_key")
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    key_id: str
    algorithm: TokenAlgorithm
    public_key: bytes
    def __init__(self, key_id: _Optional[str] = ..., algorithm: _Optional[_Union[TokenAlgorithm, str]] = ..., public_key: _Optional[bytes] = ...) -> None: ...

class RevokeTokenKey(_message.Message):
    __slots__ = ("tenant_id", "key_id", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    key_id: str
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., key_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class RegisterAgent(_message.Message):
    __slots__ = ("tenant_id", "agent_id", "name", "business_owner", "technical_owner", "revocation_paths", "deployment")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_OWNER_FIELD_NUMBER: _ClassVar[int]
    TECHNICAL_OWNER_FIELD_NUMBER: _ClassVar[int]
    REVOCATION_PATHS_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    agent_id: str
    name: str
    business_owner: str
    technical_owner: str
    revocation_paths: _containers.RepeatedScalarFieldContainer[str]
    deployment: _event_pb2.Deployment
    def __init__(self, tenant_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., name: _Optional[str] = ..., business_owner: _Optional[str] = ..., technical_owner: _Optional[str] = ..., revocation_paths: _Optional[_Iterable[str]] = ..., deployment: _Optional[_Union[_event_pb2.Deployment, _Mapping]] = ...) -> None: ...

class RevokeAgent(_message.Message):
    __slots__ = ("tenant_id", "agent_id", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    agent_id: str
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class RegisterOperator(_message.Message):
    __slots__ = ("operator", "other_subjects")
    OPERATOR_FIELD_NUMBER: _ClassVar[int]
    OTHER_SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    operator: OperatorKey
    other_subjects: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, operator: _Optional[_Union[OperatorKey, _Mapping]] = ..., other_subjects: _Optional[_Iterable[str]] = ...) -> None: ...

class RevokeOperator(_message.Message):
    __slots__ = ("operator_id", "reason")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    reason: str
    def __init__(self, operator_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class GrantRole(_message.Message):
    __slots__ = ("grant",)
    GRANT_FIELD_NUMBER: _ClassVar[int]
    grant: RoleGrant
    def __init__(self, grant: _Optional[_Union[RoleGrant, _Mapping]] = ...) -> None: ...

class RevokeRole(_message.Message):
    __slots__ = ("grant",)
    GRANT_FIELD_NUMBER: _ClassVar[int]
    grant: RoleGrant
    def __init__(self, grant: _Optional[_Union[RoleGrant, _Mapping]] = ...) -> None: ...

class RegisterNode(_message.Message):
    __slots__ = ("node",)
    NODE_FIELD_NUMBER: _ClassVar[int]
    node: NodeKey
    def __init__(self, node: _Optional[_Union[NodeKey, _Mapping]] = ...) -> None: ...

class RetireNode(_message.Message):
    __slots__ = ("node_id", "reason")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    reason: str
    def __init__(self, node_id: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class SealSession(_message.Message):
    __slots__ = ("tenant_id", "session_id", "reason", "force")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    reason: str
    force: bool
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., reason: _Optional[str] = ..., force: _Optional[bool] = ...) -> None: ...

class ActivateRules(_message.Message):
    __slots__ = ("rules", "engine", "simulation_digest", "denies_everything", "reason", "bundle")
    RULES_FIELD_NUMBER: _ClassVar[int]
    ENGINE_FIELD_NUMBER: _ClassVar[int]
    SIMULATION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    DENIES_EVERYTHING_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    rules: str
    engine: str
    simulation_digest: bytes
    denies_everything: bool
    reason: str
    bundle: RuleBundle
    def __init__(self, rules: _Optional[str] = ..., engine: _Optional[str] = ..., simulation_digest: _Optional[bytes] = ..., denies_everything: _Optional[bool] = ..., reason: _Optional[str] = ..., bundle: _Optional[_Union[RuleBundle, _Mapping]] = ...) -> None: ...

class ActivateExceptions(_message.Message):
    __slots__ = ("tenant_id", "exceptions", "simulation_digest", "reason", "bundle")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    EXCEPTIONS_FIELD_NUMBER: _ClassVar[int]
    SIMULATION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    BUNDLE_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    exceptions: str
    simulation_digest: bytes
    reason: str
    bundle: RuleBundle
    def __init__(self, tenant_id: _Optional[str] = ..., exceptions: _Optional[str] = ..., simulation_digest: _Optional[bytes] = ..., reason: _Optional[str] = ..., bundle: _Optional[_Union[RuleBundle, _Mapping]] = ...) -> None: ...

class RuleBundle(_message.Message):
    __slots__ = ("files", "part_indexes", "deflated")
    FILES_FIELD_NUMBER: _ClassVar[int]
    PART_INDEXES_FIELD_NUMBER: _ClassVar[int]
    DEFLATED_FIELD_NUMBER: _ClassVar[int]
    files: _containers.RepeatedCompositeFieldContainer[BundledFile]
    part_indexes: _containers.RepeatedScalarFieldContainer[int]
    deflated: bytes
    def __init__(self, files: _Optional[_Iterable[_Union[BundledFile, _Mapping]]] = ..., part_indexes: _Optional[_Iterable[int]] = ..., deflated: _Optional[bytes] = ...) -> None: ...

class BundledFile(_message.Message):
    __slots__ = ("name", "tool_maps", "size_bytes", "sha256")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOOL_MAPS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    name: str
    tool_maps: _containers.RepeatedScalarFieldContainer[str]
    size_bytes: int
    sha256: bytes
    def __init__(self, name: _Optional[str] = ..., tool_maps: _Optional[_Iterable[str]] = ..., size_bytes: _Optional[int] = ..., sha256: _Optional[bytes] = ...) -> None: ...

class StageRules(_message.Message):
    __slots__ = ("deflated",)
    DEFLATED_FIELD_NUMBER: _ClassVar[int]
    deflated: bytes
    def __init__(self, deflated: _Optional[bytes] = ...) -> None: ...

class DeclarePurpose(_message.Message):
    __slots__ = ("tenant_id", "purpose_id", "allowed_tools", "allowed_resources", "classification_max", "regions", "expires_unix_ns", "description", "amount_max_minor")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_TOOLS_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_RESOURCES_FIELD_NUMBER: _ClassVar[int]
    CLASSIFICATION_MAX_FIELD_NUMBER: _ClassVar[int]
    REGIONS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_MAX_MINOR_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    purpose_id: str
    allowed_tools: _containers.RepeatedScalarFieldContainer[str]
    allowed_resources: _containers.RepeatedScalarFieldContainer[str]
    classification_max: _event_pb2.Classification
    regions: _containers.RepeatedScalarFieldContainer[str]
    expires_unix_ns: int
    description: str
    amount_max_minor: int
    def __init__(self, tenant_id: _Optional[str] = ..., purpose_id: _Optional[str] = ..., allowed_tools: _Optional[_Iterable[str]] = ..., allowed_resources: _Optional[_Iterable[str]] = ..., classification_max: _Optional[_Union[_event_pb2.Classification, str]] = ..., regions: _Optional[_Iterable[str]] = ..., expires_unix_ns: _Optional[int] = ..., description: _Optional[str] = ..., amount_max_minor: _Optional[int] = ...) -> None: ...

class ResolveApproval(_message.Message):
    __slots__ = ("tenant_id", "session_id", "intent_index", "action_digest", "verdict", "expires_unix_ns", "reason", "confirmation", "scope_until_unix_ns", "approvers", "partial")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_FIELD_NUMBER: _ClassVar[int]
    SCOPE_UNTIL_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    APPROVERS_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    intent_index: int
    action_digest: bytes
    verdict: _event_pb2.Verdict
    expires_unix_ns: int
    reason: str
    confirmation: bool
    scope_until_unix_ns: int
    approvers: _containers.RepeatedCompositeFieldContainer[_approver_pb2.Approver]
    partial: bool
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., intent_index: _Optional[int] = ..., action_digest: _Optional[bytes] = ..., verdict: _Optional[_Union[_event_pb2.Verdict, str]] = ..., expires_unix_ns: _Optional[int] = ..., reason: _Optional[str] = ..., confirmation: _Optional[bool] = ..., scope_until_unix_ns: _Optional[int] = ..., approvers: _Optional[_Iterable[_Union[_approver_pb2.Approver, _Mapping]]] = ..., partial: _Optional[bool] = ...) -> None: ...

class WithdrawApproval(_message.Message):
    __slots__ = ("tenant_id", "session_id", "intent_index", "action_digest", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    INTENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_id: str
    intent_index: int
    action_digest: bytes
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., intent_index: _Optional[int] = ..., action_digest: _Optional[bytes] = ..., reason: _Optional[str] = ...) -> None: ...

class PinTool(_message.Message):
    __slots__ = ("tenant_id", "server_id", "tool_name", "definition_sha256", "beside_others", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_NAME_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_SHA256_FIELD_NUMBER: _ClassVar[int]
    BESIDE_OTHERS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    server_id: str
    tool_name: str
    definition_sha256: bytes
    beside_others: bool
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., server_id: _Optional[str] = ..., tool_name: _Optional[str] = ..., definition_sha256: _Optional[bytes] = ..., beside_others: _Optional[bool] = ..., reason: _Optional[str] = ...) -> None: ...

class RegisterServer(_message.Message):
    __slots__ = ("tenant_id", "server_id", "name", "business_owner", "technical_owner", "approved")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BUSINESS_OWNER_FIELD_NUMBER: _ClassVar[int]
    TECHNICAL_OWNER_FIELD_NUMBER: _ClassVar[int]
    APPROVED_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    server_id: str
    name: str
    business_owner: str
    technical_owner: str
    approved: bool
    def __init__(self, tenant_id: _Optional[str] = ..., server_id: _Optional[str] = ..., name: _Optional[str] = ..., business_owner: _Optional[str] = ..., technical_owner: _Optional[str] = ..., approved: _Optional[bool] = ...) -> None: ...

class ChangeAgentState(_message.Message):
    __slots__ = ("tenant_id", "agent_id", "state", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    agent_id: str
    state: AgentState
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., state: _Optional[_Union[AgentState, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class SignOffReview(_message.Message):
    __slots__ = ("tenant_id", "agent_id", "from_unix_ns", "to_unix_ns", "decision", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    DECISION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    agent_id: str
    from_unix_ns: int
    to_unix_ns: int
    decision: ReviewDecision
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., from_unix_ns: _Optional[int] = ..., to_unix_ns: _Optional[int] = ..., decision: _Optional[_Union[ReviewDecision, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class OpenIncident(_message.Message):
    __slots__ = ("tenant_id", "incident_id", "title", "severity", "containment_ids")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    TITLE_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_IDS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    incident_id: str
    title: str
    severity: _severity_pb2.Severity
    containment_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, tenant_id: _Optional[str] = ..., incident_id: _Optional[str] = ..., title: _Optional[str] = ..., severity: _Optional[_Union[_severity_pb2.Severity, str]] = ..., containment_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class AdvanceIncident(_message.Message):
    __slots__ = ("tenant_id", "incident_id", "stage", "cause", "note", "containment_ids")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_IDS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    incident_id: str
    stage: IncidentStage
    cause: IncidentCause
    note: str
    containment_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, tenant_id: _Optional[str] = ..., incident_id: _Optional[str] = ..., stage: _Optional[_Union[IncidentStage, str]] = ..., cause: _Optional[_Union[IncidentCause, str]] = ..., note: _Optional[str] = ..., containment_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class PlaceHold(_message.Message):
    __slots__ = ("target", "matter", "authority")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    MATTER_FIELD_NUMBER: _ClassVar[int]
    AUTHORITY_FIELD_NUMBER: _ClassVar[int]
    target: _containment_pb2.Target
    matter: str
    authority: str
    def __init__(self, target: _Optional[_Union[_containment_pb2.Target, _Mapping]] = ..., matter: _Optional[str] = ..., authority: _Optional[str] = ...) -> None: ...

class ReleaseHold(_message.Message):
    __slots__ = ("hold_id", "reason")
    HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    hold_id: int
    reason: str
    def __init__(self, hold_id: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ProvenEntry(_message.Message):
    __slots__ = ("index", "entry", "log_path")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    LOG_PATH_FIELD_NUMBER: _ClassVar[int]
    index: int
    entry: bytes
    log_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, index: _Optional[int] = ..., entry: _Optional[bytes] = ..., log_path: _Optional[_Iterable[bytes]] = ...) -> None: ...

class SessionProof(_message.Message):
    __slots__ = ("checkpoint", "position", "session_size", "entry", "session_path", "last")
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    SESSION_SIZE_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    SESSION_PATH_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    checkpoint: bytes
    position: int
    session_size: int
    entry: bytes
    session_path: _containers.RepeatedScalarFieldContainer[bytes]
    last: ProvenEntry
    def __init__(self, checkpoint: _Optional[bytes] = ..., position: _Optional[int] = ..., session_size: _Optional[int] = ..., entry: _Optional[bytes] = ..., session_path: _Optional[_Iterable[bytes]] = ..., last: _Optional[_Union[ProvenEntry, _Mapping]] = ...) -> None: ...

class SessionEvidence(_message.Message):
    __slots__ = ("format", "origin", "tenant_id", "session_id", "checkpoint", "members", "statements", "last", "registrations", "unsigned", "earlier", "loss_reports")
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    STATEMENTS_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    REGISTRATIONS_FIELD_NUMBER: _ClassVar[int]
    UNSIGNED_FIELD_NUMBER: _ClassVar[int]
    EARLIER_FIELD_NUMBER: _ClassVar[int]
    LOSS_REPORTS_FIELD_NUMBER: _ClassVar[int]
    format: str
    origin: str
    tenant_id: str
    session_id: str
    checkpoint: bytes
    members: _containers.RepeatedCompositeFieldContainer[SessionMember]
    statements: _containers.RepeatedCompositeFieldContainer[BatchStatement]
    last: ProvenEntry
    registrations: _containers.RepeatedCompositeFieldContainer[ProvenEntry]
    unsigned: bool
    earlier: _containers.RepeatedCompositeFieldContainer[SessionEvidence]
    loss_reports: _containers.RepeatedCompositeFieldContainer[RecordedLossReport]
    def __init__(self, format: _Optional[str] = ..., origin: _Optional[str] = ..., tenant_id: _Optional[str] = ..., session_id: _Optional[str] = ..., checkpoint: _Optional[bytes] = ..., members: _Optional[_Iterable[_Union[SessionMember, _Mapping]]] = ..., statements: _Optional[_Iterable[_Union[BatchStatement, _Mapping]]] = ..., last: _Optional[_Union[ProvenEntry, _Mapping]] = ..., registrations: _Optional[_Iterable[_Union[ProvenEntry, _Mapping]]] = ..., unsigned: _Optional[bool] = ..., earlier: _Optional[_Iterable[_Union[SessionEvidence, _Mapping]]] = ..., loss_reports: _Optional[_Iterable[_Union[RecordedLossReport, _Mapping]]] = ...) -> None: ...

class SessionMember(_message.Message):
    __slots__ = ("entry", "statement", "batch_path")
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    STATEMENT_FIELD_NUMBER: _ClassVar[int]
    BATCH_PATH_FIELD_NUMBER: _ClassVar[int]
    entry: bytes
    statement: int
    batch_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, entry: _Optional[bytes] = ..., statement: _Optional[int] = ..., batch_path: _Optional[_Iterable[bytes]] = ...) -> None: ...
