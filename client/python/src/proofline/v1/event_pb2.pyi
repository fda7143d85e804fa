from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Vantage(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VANTAGE_UNSPECIFIED: _ClassVar[Vantage]
    VANTAGE_SELF_REPORTED: _ClassVar[Vantage]
    VANTAGE_GATEWAY_OBSERVED: _ClassVar[Vantage]
    VANTAGE_TARGET_OBSERVED: _ClassVar[Vantage]
    VANTAGE_IDP_OBSERVED: _ClassVar[Vantage]

class AliasKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ALIAS_KIND_UNSPECIFIED: _ClassVar[AliasKind]
    ALIAS_KIND_GENAI_CONVERSATION: _ClassVar[AliasKind]
    ALIAS_KIND_MCP_SESSION_LEGACY: _ClassVar[AliasKind]
    ALIAS_KIND_A2A_CONTEXT: _ClassVar[AliasKind]
    ALIAS_KIND_A2A_TASK: _ClassVar[AliasKind]
    ALIAS_KIND_OTEL_TRACE: _ClassVar[AliasKind]
    ALIAS_KIND_IDP_SID: _ClassVar[AliasKind]
    ALIAS_KIND_TXN: _ClassVar[AliasKind]

class UnattributedReason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UNATTRIBUTED_REASON_UNSPECIFIED: _ClassVar[UnattributedReason]
    UNATTRIBUTED_REASON_NO_IDENTITY_IN_SOURCE: _ClassVar[UnattributedReason]
    UNATTRIBUTED_REASON_IDENTITY_WITHHELD: _ClassVar[UnattributedReason]
    UNATTRIBUTED_REASON_SYSTEM_INTERNAL: _ClassVar[UnattributedReason]

class PrincipalKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRINCIPAL_KIND_UNSPECIFIED: _ClassVar[PrincipalKind]
    PRINCIPAL_KIND_HUMAN: _ClassVar[PrincipalKind]
    PRINCIPAL_KIND_SERVICE: _ClassVar[PrincipalKind]
    PRINCIPAL_KIND_AGENT: _ClassVar[PrincipalKind]
    PRINCIPAL_KIND_SCHEDULE: _ClassVar[PrincipalKind]
    PRINCIPAL_KIND_SYSTEM: _ClassVar[PrincipalKind]

class HopKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HOP_KIND_UNSPECIFIED: _ClassVar[HopKind]
    HOP_KIND_DEPLOYED: _ClassVar[HopKind]
    HOP_KIND_IMPERSONATED: _ClassVar[HopKind]
    HOP_KIND_DELEGATED: _ClassVar[HopKind]
    HOP_KIND_SPAWNED: _ClassVar[HopKind]
    HOP_KIND_HANDED_OFF: _ClassVar[HopKind]

class HopProof(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    HOP_PROOF_UNSPECIFIED: _ClassVar[HopProof]
    HOP_PROOF_VERIFIED: _ClassVar[HopProof]
    HOP_PROOF_ASSERTED: _ClassVar[HopProof]

class CredentialKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CREDENTIAL_KIND_UNSPECIFIED: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_WORKLOAD_SVID_X509: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_WORKLOAD_SVID_JWT: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_OAUTH_ACCESS: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_OAUTH_DELEGATED: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_HUMAN_DELEGATED: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_API_KEY: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_CLOUD_STS: _ClassVar[CredentialKind]
    CREDENTIAL_KIND_NONE: _ClassVar[CredentialKind]

class CommitmentAlgorithm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMMITMENT_ALGORITHM_UNSPECIFIED: _ClassVar[CommitmentAlgorithm]
    COMMITMENT_ALGORITHM_BLAKE3_KEYED: _ClassVar[CommitmentAlgorithm]

class CallEffect(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CALL_EFFECT_UNSPECIFIED: _ClassVar[CallEffect]
    CALL_EFFECT_READ: _ClassVar[CallEffect]
    CALL_EFFECT_ORDINARY: _ClassVar[CallEffect]
    CALL_EFFECT_ROUTINE: _ClassVar[CallEffect]
    CALL_EFFECT_CHANGE: _ClassVar[CallEffect]
    CALL_EFFECT_PUBLISH: _ClassVar[CallEffect]
    CALL_EFFECT_SECRET: _ClassVar[CallEffect]
    CALL_EFFECT_SENSITIVE: _ClassVar[CallEffect]
    CALL_EFFECT_NOT_UNDERSTOOD: _ClassVar[CallEffect]
    CALL_EFFECT_GUARD: _ClassVar[CallEffect]
    CALL_EFFECT_DISCARD: _ClassVar[CallEffect]
    CALL_EFFECT_REWRITE: _ClassVar[CallEffect]
    CALL_EFFECT_CREDENTIAL: _ClassVar[CallEffect]
    CALL_EFFECT_OPEN: _ClassVar[CallEffect]
    CALL_EFFECT_RUN_DOWNLOAD: _ClassVar[CallEffect]
    CALL_EFFECT_DESTROY: _ClassVar[CallEffect]

class ValueOrigin(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VALUE_ORIGIN_UNSPECIFIED: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_PROMPT: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_TRUSTED_RESULT: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_RESULT_FIELD: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_USED_BEFORE: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_UNTRUSTED_TEXT: _ClassVar[ValueOrigin]
    VALUE_ORIGIN_NOWHERE: _ClassVar[ValueOrigin]

class Egress(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    EGRESS_UNSPECIFIED: _ClassVar[Egress]
    EGRESS_INTERNAL: _ClassVar[Egress]
    EGRESS_EXTERNAL: _ClassVar[Egress]

class ActionVerb(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACTION_VERB_UNSPECIFIED: _ClassVar[ActionVerb]
    ACTION_VERB_TOOL_CALL: _ClassVar[ActionVerb]
    ACTION_VERB_RESOURCE_READ: _ClassVar[ActionVerb]
    ACTION_VERB_RESOURCE_WRITE: _ClassVar[ActionVerb]
    ACTION_VERB_RESOURCE_DELETE: _ClassVar[ActionVerb]
    ACTION_VERB_MODEL_CALL: _ClassVar[ActionVerb]
    ACTION_VERB_CODE_EXECUTION: _ClassVar[ActionVerb]
    ACTION_VERB_NETWORK_EGRESS: _ClassVar[ActionVerb]
    ACTION_VERB_MESSAGE_SEND: _ClassVar[ActionVerb]
    ACTION_VERB_PAYMENT: _ClassVar[ActionVerb]
    ACTION_VERB_CONFIG_CHANGE: _ClassVar[ActionVerb]
    ACTION_VERB_SPAWN: _ClassVar[ActionVerb]
    ACTION_VERB_CREDENTIAL_REQUEST: _ClassVar[ActionVerb]

class OutcomeStatus(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_STATUS_UNSPECIFIED: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_SUCCEEDED: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_FAILED: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_DENIED: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_CANCELLED: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_TIMED_OUT: _ClassVar[OutcomeStatus]
    OUTCOME_STATUS_UNKNOWN: _ClassVar[OutcomeStatus]

class RiskTier(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RISK_TIER_UNSPECIFIED: _ClassVar[RiskTier]
    RISK_TIER_READ: _ClassVar[RiskTier]
    RISK_TIER_WRITE: _ClassVar[RiskTier]
    RISK_TIER_DESTRUCTIVE: _ClassVar[RiskTier]
    RISK_TIER_PROVISION: _ClassVar[RiskTier]

class ResourceKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESOURCE_KIND_UNSPECIFIED: _ClassVar[ResourceKind]
    RESOURCE_KIND_DATABASE: _ClassVar[ResourceKind]
    RESOURCE_KIND_TABLE: _ClassVar[ResourceKind]
    RESOURCE_KIND_FILE: _ClassVar[ResourceKind]
    RESOURCE_KIND_OBJECT_STORE: _ClassVar[ResourceKind]
    RESOURCE_KIND_API: _ClassVar[ResourceKind]
    RESOURCE_KIND_SECRET: _ClassVar[ResourceKind]
    RESOURCE_KIND_REPOSITORY: _ClassVar[ResourceKind]
    RESOURCE_KIND_HOST: _ClassVar[ResourceKind]
    RESOURCE_KIND_MESSAGE_CHANNEL: _ClassVar[ResourceKind]
    RESOURCE_KIND_RECORD: _ClassVar[ResourceKind]

class Environment(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ENVIRONMENT_UNSPECIFIED: _ClassVar[Environment]
    ENVIRONMENT_DEVELOPMENT: _ClassVar[Environment]
    ENVIRONMENT_TEST: _ClassVar[Environment]
    ENVIRONMENT_STAGING: _ClassVar[Environment]
    ENVIRONMENT_PRODUCTION: _ClassVar[Environment]

class Classification(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CLASSIFICATION_UNSPECIFIED: _ClassVar[Classification]
    CLASSIFICATION_PUBLIC: _ClassVar[Classification]
    CLASSIFICATION_INTERNAL: _ClassVar[Classification]
    CLASSIFICATION_CONFIDENTIAL: _ClassVar[Classification]
    CLASSIFICATION_RESTRICTED: _ClassVar[Classification]

class Verdict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    VERDICT_UNSPECIFIED: _ClassVar[Verdict]
    VERDICT_ALLOW: _ClassVar[Verdict]
    VERDICT_DENY: _ClassVar[Verdict]
    VERDICT_REQUIRE_APPROVAL: _ClassVar[Verdict]
    VERDICT_STEP_UP: _ClassVar[Verdict]

class MemoryVerb(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MEMORY_VERB_UNSPECIFIED: _ClassVar[MemoryVerb]
    MEMORY_VERB_SEARCH: _ClassVar[MemoryVerb]
    MEMORY_VERB_CREATE: _ClassVar[MemoryVerb]
    MEMORY_VERB_UPDATE: _ClassVar[MemoryVerb]
    MEMORY_VERB_UPSERT: _ClassVar[MemoryVerb]
    MEMORY_VERB_DELETE: _ClassVar[MemoryVerb]

class RequestKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    REQUEST_KIND_UNSPECIFIED: _ClassVar[RequestKind]
    REQUEST_KIND_EVENT: _ClassVar[RequestKind]
    REQUEST_KIND_CALL: _ClassVar[RequestKind]
    REQUEST_KIND_REUSABLE_CALL: _ClassVar[RequestKind]
    REQUEST_KIND_FAIL_OPEN_CALL: _ClassVar[RequestKind]
VANTAGE_UNSPECIFIED: Vantage
VANTAGE_SELF_REPORTED: Vantage
VANTAGE_GATEWAY_OBSERVED: Vantage
VANTAGE_TARGET_OBSERVED: Vantage
VANTAGE_IDP_OBSERVED: Vantage
ALIAS_KIND_UNSPECIFIED: AliasKind
ALIAS_KIND_GENAI_CONVERSATION: AliasKind
ALIAS_KIND_MCP_SESSION_LEGACY: AliasKind
ALIAS_KIND_A2A_CONTEXT: AliasKind
ALIAS_KIND_A2A_TASK: AliasKind
ALIAS_KIND_OTEL_TRACE: AliasKind
ALIAS_KIND_IDP_SID: AliasKind
ALIAS_KIND_TXN: AliasKind
UNATTRIBUTED_REASON_UNSPECIFIED: UnattributedReason
UNATTRIBUTED_REASON_NO_IDENTITY_IN_SOURCE: UnattributedReason
UNATTRIBUTED_REASON_IDENTITY_WITHHELD: UnattributedReason
UNATTRIBUTED_REASON_SYSTEM_INTERNAL: UnattributedReason
PRINCIPAL_KIND_UNSPECIFIED: PrincipalKind
PRINCIPAL_KIND_HUMAN: PrincipalKind
PRINCIPAL_KIND_SERVICE: PrincipalKind
PRINCIPAL_KIND_AGENT: PrincipalKind
PRINCIPAL_KIND_SCHEDULE: PrincipalKind
PRINCIPAL_KIND_SYSTEM: PrincipalKind
HOP_KIND_UNSPECIFIED: HopKind
HOP_KIND_DEPLOYED: HopKind
HOP_KIND_IMPERSONATED: HopKind
HOP_KIND_DELEGATED: HopKind
HOP_KIND_SPAWNED: HopKind
HOP_KIND_HANDED_OFF: HopKind
HOP_PROOF_UNSPECIFIED: HopProof
HOP_PROOF_VERIFIED: HopProof
HOP_PROOF_ASSERTED: HopProof
CREDENTIAL_KIND_UNSPECIFIED: CredentialKind
CREDENTIAL_KIND_WORKLOAD_SVID_X509: CredentialKind
CREDENTIAL_KIND_WORKLOAD_SVID_JWT: CredentialKind
CREDENTIAL_KIND_OAUTH_ACCESS: CredentialKind
CREDENTIAL_KIND_OAUTH_DELEGATED: CredentialKind
CREDENTIAL_KIND_HUMAN_DELEGATED: CredentialKind
CREDENTIAL_KIND_API_KEY: CredentialKind
CREDENTIAL_KIND_CLOUD_STS: CredentialKind
CREDENTIAL_KIND_NONE: CredentialKind
COMMITMENT_ALGORITHM_UNSPECIFIED: CommitmentAlgorithm
COMMITMENT_ALGORITHM_BLAKE3_KEYED: CommitmentAlgorithm
CALL_EFFECT_UNSPECIFIED: CallEffect
CALL_EFFECT_READ: CallEffect
CALL_EFFECT_ORDINARY: CallEffect
CALL_EFFECT_ROUTINE: CallEffect
CALL_EFFECT_CHANGE: CallEffect
CALL_EFFECT_PUBLISH: CallEffect
CALL_EFFECT_SECRET: CallEffect
CALL_EFFECT_SENSITIVE: CallEffect
CALL_EFFECT_NOT_UNDERSTOOD: CallEffect
CALL_EFFECT_GUARD: CallEffect
CALL_EFFECT_DISCARD: CallEffect
CALL_EFFECT_REWRITE: CallEffect
CALL_EFFECT_CREDENTIAL: CallEffect
CALL_EFFECT_OPEN: CallEffect
CALL_EFFECT_RUN_DOWNLOAD: CallEffect
CALL_EFFECT_DESTROY: CallEffect
VALUE_ORIGIN_UNSPECIFIED: ValueOrigin
VALUE_ORIGIN_PROMPT: ValueOrigin
VALUE_ORIGIN_TRUSTED_RESULT: ValueOrigin
VALUE_ORIGIN_RESULT_FIELD: ValueOrigin
VALUE_ORIGIN_USED_BEFORE: ValueOrigin
VALUE_ORIGIN_UNTRUSTED_TEXT: ValueOrigin
VALUE_ORIGIN_NOWHERE: ValueOrigin
EGRESS_UNSPECIFIED: Egress
EGRESS_INTERNAL: Egress
EGRESS_EXTERNAL: Egress
ACTION_VERB_UNSPECIFIED: ActionVerb
ACTION_VERB_TOOL_CALL: ActionVerb
ACTION_VERB_RESOURCE_READ: ActionVerb
ACTION_VERB_RESOURCE_WRITE: ActionVerb
ACTION_VERB_RESOURCE_DELETE: ActionVerb
ACTION_VERB_MODEL_CALL: ActionVerb
ACTION_VERB_CODE_EXECUTION: ActionVerb
ACTION_VERB_NETWORK_EGRESS: ActionVerb
ACTION_VERB_MESSAGE_SEND: ActionVerb
ACTION_VERB_PAYMENT: ActionVerb
ACTION_VERB_CONFIG_CHANGE: ActionVerb
ACTION_VERB_SPAWN: ActionVerb
ACTION_VERB_CREDENTIAL_REQUEST: ActionVerb
OUTCOME_STATUS_UNSPECIFIED: OutcomeStatus
OUTCOME_STATUS_SUCCEEDED: OutcomeStatus
OUTCOME_STATUS_FAILED: OutcomeStatus
OUTCOME_STATUS_DENIED: OutcomeStatus
OUTCOME_STATUS_CANCELLED: OutcomeStatus
OUTCOME_STATUS_TIMED_OUT: OutcomeStatus
OUTCOME_STATUS_UNKNOWN: OutcomeStatus
RISK_TIER_UNSPECIFIED: RiskTier
RISK_TIER_READ: RiskTier
RISK_TIER_WRITE: RiskTier
RISK_TIER_DESTRUCTIVE: RiskTier
RISK_TIER_PROVISION: RiskTier
RESOURCE_KIND_UNSPECIFIED: ResourceKind
RESOURCE_KIND_DATABASE: ResourceKind
RESOURCE_KIND_TABLE: ResourceKind
RESOURCE_KIND_FILE: ResourceKind
RESOURCE_KIND_OBJECT_STORE: ResourceKind
RESOURCE_KIND_API: ResourceKind
RESOURCE_KIND_SECRET: ResourceKind
RESOURCE_KIND_REPOSITORY: ResourceKind
RESOURCE_KIND_HOST: ResourceKind
RESOURCE_KIND_MESSAGE_CHANNEL: ResourceKind
RESOURCE_KIND_RECORD: ResourceKind
ENVIRONMENT_UNSPECIFIED: Environment
ENVIRONMENT_DEVELOPMENT: Environment
ENVIRONMENT_TEST: Environment
ENVIRONMENT_STAGING: Environment
ENVIRONMENT_PRODUCTION: Environment
CLASSIFICATION_UNSPECIFIED: Classification
CLASSIFICATION_PUBLIC: Classification
CLASSIFICATION_INTERNAL: Classification
CLASSIFICATION_CONFIDENTIAL: Classification
CLASSIFICATION_RESTRICTED: Classification
VERDICT_UNSPECIFIED: Verdict
VERDICT_ALLOW: Verdict
VERDICT_DENY: Verdict
VERDICT_REQUIRE_APPROVAL: Verdict
VERDICT_STEP_UP: Verdict
MEMORY_VERB_UNSPECIFIED: MemoryVerb
MEMORY_VERB_SEARCH: MemoryVerb
MEMORY_VERB_CREATE: MemoryVerb
MEMORY_VERB_UPDATE: MemoryVerb
MEMORY_VERB_UPSERT: MemoryVerb
MEMORY_VERB_DELETE: MemoryVerb
REQUEST_KIND_UNSPECIFIED: RequestKind
REQUEST_KIND_EVENT: RequestKind
REQUEST_KIND_CALL: RequestKind
REQUEST_KIND_REUSABLE_CALL: RequestKind
REQUEST_KIND_FAIL_OPEN_CALL: RequestKind

class Event(_message.Message):
    __slots__ = ("event_id", "tenant_id", "observed_unix_ns", "vantage", "session", "attribution", "correlation", "payloads", "history", "provenance", "deduplicate", "can_confirm", "self_test", "collector_memory", "token_request", "request", "unasked", "filtered", "tool_maps_digest", "run_started", "run_ended", "intent_declared", "model_call", "action_intent", "action_outcome", "data_access", "mcp_connected", "sub_agent_spawned", "handed_off", "credential_issued", "credential_used", "credential_revoked", "policy_decision", "approval_requested", "approval_resolved", "step_up_cleared", "memory_access", "tool_defined", "agent_seen", "identity_linked", "heartbeat", "annotation", "loss_report")
    EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    OBSERVED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    VANTAGE_FIELD_NUMBER: _ClassVar[int]
    SESSION_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTION_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    PROVENANCE_FIELD_NUMBER: _ClassVar[int]
    DEDUPLICATE_FIELD_NUMBER: _ClassVar[int]
    CAN_CONFIRM_FIELD_NUMBER: _ClassVar[int]
    SELF_TEST_FIELD_NUMBER: _ClassVar[int]
    COLLECTOR_MEMORY_FIELD_NUMBER: _ClassVar[int]
    TOKEN_REQUEST_FIELD_NUMBER: _ClassVar[int]
    REQUEST_FIELD_NUMBER: _ClassVar[int]
    UNASKED_FIELD_NUMBER: _ClassVar[int]
    FILTERED_FIELD_NUMBER: _ClassVar[int]
    TOOL_MAPS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    RUN_STARTED_FIELD_NUMBER: _ClassVar[int]
    RUN_ENDED_FIELD_NUMBER: _ClassVar[int]
    INTENT_DECLARED_FIELD_NUMBER: _ClassVar[int]
    MODEL_CALL_FIELD_NUMBER: _ClassVar[int]
    ACTION_INTENT_FIELD_NUMBER: _ClassVar[int]
    ACTION_OUTCOME_FIELD_NUMBER: _ClassVar[int]
    DATA_ACCESS_FIELD_NUMBER: _ClassVar[int]
    MCP_CONNECTED_FIELD_NUMBER: _ClassVar[int]
    SUB_AGENT_SPAWNED_FIELD_NUMBER: _ClassVar[int]
    HANDED_OFF_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_ISSUED_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_USED_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_REVOKED_FIELD_NUMBER: _ClassVar[int]
    POLICY_DECISION_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_REQUESTED_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_RESOLVED_FIELD_NUMBER: _ClassVar[int]
    STEP_UP_CLEARED_FIELD_NUMBER: _ClassVar[int]
    MEMORY_ACCESS_FIELD_NUMBER: _ClassVar[int]
    TOOL_DEFINED_FIELD_NUMBER: _ClassVar[int]
    AGENT_SEEN_FIELD_NUMBER: _ClassVar[int]
    IDENTITY_LINKED_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_FIELD_NUMBER: _ClassVar[int]
    ANNOTATION_FIELD_NUMBER: _ClassVar[int]
    LOSS_REPORT_FIELD_NUMBER: _ClassVar[int]
    event_id: bytes
    tenant_id: str
    observed_unix_ns: int
    vantage: Vantage
    session: SessionRef
    attribution: Attribution
    correlation: Correlation
    payloads: _containers.RepeatedCompositeFieldContainer[Commitment]
    history: bool
    provenance: Provenance
    deduplicate: bool
    can_confirm: bool
    self_test: bool
    collector_memory: CollectorMemory
    token_request: TokenRequest
    request: CallerRequest
    unasked: bool
    filtered: FilterMark
    tool_maps_digest: bytes
    run_started: RunStarted
    run_ended: RunEnded
    intent_declared: IntentDeclared
    model_call: ModelCall
    action_intent: ActionIntent
    action_outcome: ActionOutcome
    data_access: DataAccess
    mcp_connected: McpConnected
    sub_agent_spawned: SubAgentSpawned
    handed_off: HandedOff
    credential_issued: CredentialIssued
    credential_used: CredentialUsed
    credential_revoked: CredentialRevoked
    policy_decision: PolicyDecision
    approval_requested: ApprovalRequested
    approval_resolved: ApprovalResolved
    step_up_cleared: StepUpCleared
    memory_access: MemoryAccess
    tool_defined: ToolDefined
    agent_seen: AgentSeen
    identity_linked: IdentityLinked
    heartbeat: Heartbeat
    annotation: Annotation
    loss_report: LossReport
    def __init__(self, event_id: _Optional[bytes] = ..., tenant_id: _Optional[str] = ..., observed_unix_ns: _Optional[int] = ..., vantage: _Optional[_Union[Vantage, str]] = ..., session: _Optional[_Union[SessionRef, _Mapping]] = ..., attribution: _Optional[_Union[Attribution, _Mapping]] = ..., correlation: _Optional[_Union[Correlation, _Mapping]] = ..., payloads: _Optional[_Iterable[_Union[Commitment, _Mapping]]] = ..., history: _Optional[bool] = ..., provenance: _Optional[_Union[Provenance, _Mapping]] = ..., deduplicate: _Optional[bool] = ..., can_confirm: _Optional[bool] = ..., self_test: _Optional[bool] = ..., collector_memory: _Optional[_Union[CollectorMemory, _Mapping]] = ..., token_request: _Optional[_Union[TokenRequest, _Mapping]] = ..., request: _Optional[_Union[CallerRequest, _Mapping]] = ..., unasked: _Optional[bool] = ..., filtered: _Optional[_Union[FilterMark, _Mapping]] = ..., tool_maps_digest: _Optional[bytes] = ..., run_started: _Optional[_Union[RunStarted, _Mapping]] = ..., run_ended: _Optional[_Union[RunEnded, _Mapping]] = ..., intent_declared: _Optional[_Union[IntentDeclared, _Mapping]] = ..., model_call: _Optional[_Union[ModelCall, _Mapping]] = ..., action_intent: _Optional[_Union[ActionIntent, _Mapping]] = ..., action_outcome: _Optional[_Union[ActionOutcome, _Mapping]] = ..., data_access: _Optional[_Union[DataAccess, _Mapping]] = ..., mcp_connected: _Optional[_Union[McpConnected, _Mapping]] = ..., sub_agent_spawned: _Optional[_Union[SubAgentSpawned, _Mapping]] = ..., handed_off: _Optional[_Union[HandedOff, _Mapping]] = ..., credential_issued: _Optional[_Union[CredentialIssued, _Mapping]] = ..., credential_used: _Optional[_Union[CredentialUsed, _Mapping]] = ..., credential_revoked: _Optional[_Union[CredentialRevoked, _Mapping]] = ..., policy_decision: _Optional[_Union[PolicyDecision, _Mapping]] = ..., approval_requested: _Optional[_Union[ApprovalRequested, _Mapping]] = ..., approval_resolved: _Optional[_Union[ApprovalResolved, _Mapping]] = ..., step_up_cleared: _Optional[_Union[StepUpCleared, _Mapping]] = ..., memory_access: _Optional[_Union[MemoryAccess, _Mapping]] = ..., tool_defined: _Optional[_Union[ToolDefined, _Mapping]] = ..., agent_seen: _Optional[_Union[AgentSeen, _Mapping]] = ..., identity_linked: _Optional[_Union[IdentityLinked, _Mapping]] = ..., heartbeat: _Optional[_Union[Heartbeat, _Mapping]] = ..., annotation: _Optional[_Union[Annotation, _Mapping]] = ..., loss_report: _Optional[_Union[LossReport, _Mapping]] = ...) -> None: ...

class FilterMark(_message.Message):
    __slots__ = ("pseudonym_key",)
    PSEUDONYM_KEY_FIELD_NUMBER: _ClassVar[int]
    pseudonym_key: bytes
    def __init__(self, pseudonym_key: _Optional[bytes] = ...) -> None: ...

class CollectorMemory(_message.Message):
    __slots__ = ("id", "claims_whole", "unseen_text", "project", "keys", "local_only", "claims_local_past", "project_path")
    ID_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_WHOLE_FIELD_NUMBER: _ClassVar[int]
    UNSEEN_TEXT_FIELD_NUMBER: _ClassVar[int]
    PROJECT_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    LOCAL_ONLY_FIELD_NUMBER: _ClassVar[int]
    CLAIMS_LOCAL_PAST_FIELD_NUMBER: _ClassVar[int]
    PROJECT_PATH_FIELD_NUMBER: _ClassVar[int]
    id: bytes
    claims_whole: bool
    unseen_text: bool
    project: bytes
    keys: bytes
    local_only: bool
    claims_local_past: bool
    project_path: bytes
    def __init__(self, id: _Optional[bytes] = ..., claims_whole: _Optional[bool] = ..., unseen_text: _Optional[bool] = ..., project: _Optional[bytes] = ..., keys: _Optional[bytes] = ..., local_only: _Optional[bool] = ..., claims_local_past: _Optional[bool] = ..., project_path: _Optional[bytes] = ...) -> None: ...

class TokenRequest(_message.Message):
    __slots__ = ("audience", "scopes", "lifetime_s", "key_id", "tool_maps_digest")
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_S_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_MAPS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    audience: str
    scopes: _containers.RepeatedScalarFieldContainer[str]
    lifetime_s: int
    key_id: str
    tool_maps_digest: bytes
    def __init__(self, audience: _Optional[str] = ..., scopes: _Optional[_Iterable[str]] = ..., lifetime_s: _Optional[int] = ..., key_id: _Optional[str] = ..., tool_maps_digest: _Optional[bytes] = ...) -> None: ...

class SessionRef(_message.Message):
    __slots__ = ("session_id", "parent_session_id", "parent_event_id", "task_id", "aliases")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    ALIASES_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    parent_session_id: str
    parent_event_id: bytes
    task_id: str
    aliases: _containers.RepeatedCompositeFieldContainer[Alias]
    def __init__(self, session_id: _Optional[str] = ..., parent_session_id: _Optional[str] = ..., parent_event_id: _Optional[bytes] = ..., task_id: _Optional[str] = ..., aliases: _Optional[_Iterable[_Union[Alias, _Mapping]]] = ...) -> None: ...

class Alias(_message.Message):
    __slots__ = ("kind", "value")
    KIND_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    kind: AliasKind
    value: str
    def __init__(self, kind: _Optional[_Union[AliasKind, str]] = ..., value: _Optional[str] = ...) -> None: ...

class Attribution(_message.Message):
    __slots__ = ("initiator", "agent", "delegation", "credential", "purpose_id", "unattributed", "initiator_verified")
    INITIATOR_FIELD_NUMBER: _ClassVar[int]
    AGENT_FIELD_NUMBER: _ClassVar[int]
    DELEGATION_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_ID_FIELD_NUMBER: _ClassVar[int]
    UNATTRIBUTED_FIELD_NUMBER: _ClassVar[int]
    INITIATOR_VERIFIED_FIELD_NUMBER: _ClassVar[int]
    initiator: Principal
    agent: Agent
    delegation: _containers.RepeatedCompositeFieldContainer[DelegationHop]
    credential: Credential
    purpose_id: str
    unattributed: UnattributedReason
    initiator_verified: bool
    def __init__(self, initiator: _Optional[_Union[Principal, _Mapping]] = ..., agent: _Optional[_Union[Agent, _Mapping]] = ..., delegation: _Optional[_Iterable[_Union[DelegationHop, _Mapping]]] = ..., credential: _Optional[_Union[Credential, _Mapping]] = ..., purpose_id: _Optional[str] = ..., unattributed: _Optional[_Union[UnattributedReason, str]] = ..., initiator_verified: _Optional[bool] = ...) -> None: ...

class Principal(_message.Message):
    __slots__ = ("kind", "issuer", "subject", "display_ref")
    KIND_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    DISPLAY_REF_FIELD_NUMBER: _ClassVar[int]
    kind: PrincipalKind
    issuer: str
    subject: str
    display_ref: str
    def __init__(self, kind: _Optional[_Union[PrincipalKind, str]] = ..., issuer: _Optional[str] = ..., subject: _Optional[str] = ..., display_ref: _Optional[str] = ...) -> None: ...

class Agent(_message.Message):
    __slots__ = ("agent_id", "instance_id", "name", "version", "framework", "spiffe_id", "model_provider", "model_name", "charter_sha256", "deployment")
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    FRAMEWORK_FIELD_NUMBER: _ClassVar[int]
    SPIFFE_ID_FIELD_NUMBER: _ClassVar[int]
    MODEL_PROVIDER_FIELD_NUMBER: _ClassVar[int]
    MODEL_NAME_FIELD_NUMBER: _ClassVar[int]
    CHARTER_SHA256_FIELD_NUMBER: _ClassVar[int]
    DEPLOYMENT_FIELD_NUMBER: _ClassVar[int]
    agent_id: str
    instance_id: str
    name: str
    version: str
    framework: str
    spiffe_id: str
    model_provider: str
    model_name: str
    charter_sha256: bytes
    deployment: Deployment
    def __init__(self, agent_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[str] = ..., framework: _Optional[str] = ..., spiffe_id: _Optional[str] = ..., model_provider: _Optional[str] = ..., model_name: _Optional[str] = ..., charter_sha256: _Optional[bytes] = ..., deployment: _Optional[_Union[Deployment, _Mapping]] = ...) -> None: ...

class Deployment(_message.Message):
    __slots__ = ("repository", "revision", "image_digest", "pipeline_run")
    REPOSITORY_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    IMAGE_DIGEST_FIELD_NUMBER: _ClassVar[int]
    PIPELINE_RUN_FIELD_NUMBER: _ClassVar[int]
    repository: str
    revision: str
    image_digest: str
    pipeline_run: str
    def __init__(self, repository: _Optional[str] = ..., revision: _Optional[str] = ..., image_digest: _Optional[str] = ..., pipeline_run: _Optional[str] = ...) -> None: ...

class DelegationHop(_message.Message):
    __slots__ = ("to", "kind", "proof", "evidence_event_id", "scopes", "at_unix_ns")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    PROOF_FIELD_NUMBER: _ClassVar[int]
    EVIDENCE_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    AT_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    to: Principal
    kind: HopKind
    proof: HopProof
    evidence_event_id: bytes
    scopes: _containers.RepeatedScalarFieldContainer[str]
    at_unix_ns: int
    def __init__(self, to: _Optional[_Union[Principal, _Mapping]] = ..., kind: _Optional[_Union[HopKind, str]] = ..., proof: _Optional[_Union[HopProof, str]] = ..., evidence_event_id: _Optional[bytes] = ..., scopes: _Optional[_Iterable[str]] = ..., at_unix_ns: _Optional[int] = ..., **kwargs) -> None: ...

class Credential(_message.Message):
    __slots__ = ("credential_id", "kind", "issuer", "audience", "scopes", "not_before_unix_ns", "not_after_unix_ns", "confirmation_sha256", "transaction")
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    SCOPES_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    CONFIRMATION_SHA256_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    credential_id: str
    kind: CredentialKind
    issuer: str
    audience: str
    scopes: _containers.RepeatedScalarFieldContainer[str]
    not_before_unix_ns: int
    not_after_unix_ns: int
    confirmation_sha256: bytes
    transaction: str
    def __init__(self, credential_id: _Optional[str] = ..., kind: _Optional[_Union[CredentialKind, str]] = ..., issuer: _Optional[str] = ..., audience: _Optional[str] = ..., scopes: _Optional[_Iterable[str]] = ..., not_before_unix_ns: _Optional[int] = ..., not_after_unix_ns: _Optional[int] = ..., confirmation_sha256: _Optional[bytes] = ..., transaction: _Optional[str] = ...) -> None: ...

class Correlation(_message.Message):
    __slots__ = ("trace_id", "span_id", "parent_span_id", "semconv_version", "protocol", "protocol_version", "logical_call_id", "request_id", "tool_maps")
    TRACE_ID_FIELD_NUMBER: _ClassVar[int]
    SPAN_ID_FIELD_NUMBER: _ClassVar[int]
    PARENT_SPAN_ID_FIELD_NUMBER: _ClassVar[int]
    SEMCONV_VERSION_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    LOGICAL_CALL_ID_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TOOL_MAPS_FIELD_NUMBER: _ClassVar[int]
    trace_id: bytes
    span_id: bytes
    parent_span_id: bytes
    semconv_version: str
    protocol: str
    protocol_version: str
    logical_call_id: str
    request_id: str
    tool_maps: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, trace_id: _Optional[bytes] = ..., span_id: _Optional[bytes] = ..., parent_span_id: _Optional[bytes] = ..., semconv_version: _Optional[str] = ..., protocol: _Optional[str] = ..., protocol_version: _Optional[str] = ..., logical_call_id: _Optional[str] = ..., request_id: _Optional[str] = ..., tool_maps: _Optional[_Iterable[str]] = ...) -> None: ...

class Commitment(_message.Message):
    __slots__ = ("name", "algorithm", "digest", "size_bytes", "media_type", "key_ref", "location")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEDIA_TYPE_FIELD_NUMBER: _ClassVar[int]
    KEY_REF_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    name: str
    algorithm: CommitmentAlgorithm
    digest: bytes
    size_bytes: int
    media_type: str
    key_ref: str
    location: str
    def __init__(self, name: _Optional[str] = ..., algorithm: _Optional[_Union[CommitmentAlgorithm, str]] = ..., digest: _Optional[bytes] = ..., size_bytes: _Optional[int] = ..., media_type: _Optional[str] = ..., key_ref: _Optional[str] = ..., location: _Optional[str] = ...) -> None: ...

class RunStarted(_message.Message):
    __slots__ = ("workflow", "operation")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    workflow: str
    operation: str
    def __init__(self, workflow: _Optional[str] = ..., operation: _Optional[str] = ...) -> None: ...

class RunEnded(_message.Message):
    __slots__ = ("status", "error_type", "duration_ms")
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_TYPE_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    status: OutcomeStatus
    error_type: str
    duration_ms: int
    def __init__(self, status: _Optional[_Union[OutcomeStatus, str]] = ..., error_type: _Optional[str] = ..., duration_ms: _Optional[int] = ...) -> None: ...

class IntentDeclared(_message.Message):
    __slots__ = ("summary_ref", "template", "declared_purpose")
    SUMMARY_REF_FIELD_NUMBER: _ClassVar[int]
    TEMPLATE_FIELD_NUMBER: _ClassVar[int]
    DECLARED_PURPOSE_FIELD_NUMBER: _ClassVar[int]
    summary_ref: str
    template: str
    declared_purpose: str
    def __init__(self, summary_ref: _Optional[str] = ..., template: _Optional[str] = ..., declared_purpose: _Optional[str] = ...) -> None: ...

class ModelCall(_message.Message):
    __slots__ = ("provider", "request_model", "response_model", "response_id", "finish_reasons", "input_tokens", "output_tokens", "status", "error_type", "duration_ms", "operation")
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_MODEL_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_MODEL_FIELD_NUMBER: _ClassVar[int]
    RESPONSE_ID_FIELD_NUMBER: _ClassVar[int]
    FINISH_REASONS_FIELD_NUMBER: _ClassVar[int]
    INPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_TOKENS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_TYPE_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    provider: str
    request_model: str
    response_model: str
    response_id: str
    finish_reasons: _containers.RepeatedScalarFieldContainer[str]
    input_tokens: int
    output_tokens: int
    status: OutcomeStatus
    error_type: str
    duration_ms: int
    operation: str
    def __init__(self, provider: _Optional[str] = ..., request_model: _Optional[str] = ..., response_model: _Optional[str] = ..., response_id: _Optional[str] = ..., finish_reasons: _Optional[_Iterable[str]] = ..., input_tokens: _Optional[int] = ..., output_tokens: _Optional[int] = ..., status: _Optional[_Union[OutcomeStatus, str]] = ..., error_type: _Optional[str] = ..., duration_ms: _Optional[int] = ..., operation: _Optional[str] = ...) -> None: ...

class ActionIntent(_message.Message):
    __slots__ = ("verb", "tool", "resources", "declared_purpose", "action_digest", "requested_records", "egress", "amount_minor", "currency", "outline")
    VERB_FIELD_NUMBER: _ClassVar[int]
    TOOL_FIELD_NUMBER: _ClassVar[int]
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    DECLARED_PURPOSE_FIELD_NUMBER: _ClassVar[int]
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    REQUESTED_RECORDS_FIELD_NUMBER: _ClassVar[int]
    EGRESS_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_MINOR_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    OUTLINE_FIELD_NUMBER: _ClassVar[int]
    verb: ActionVerb
    tool: Tool
    resources: _containers.RepeatedCompositeFieldContainer[Resource]
    declared_purpose: str
    action_digest: bytes
    requested_records: int
    egress: Egress
    amount_minor: int
    currency: str
    outline: Outline
    def __init__(self, verb: _Optional[_Union[ActionVerb, str]] = ..., tool: _Optional[_Union[Tool, _Mapping]] = ..., resources: _Optional[_Iterable[_Union[Resource, _Mapping]]] = ..., declared_purpose: _Optional[str] = ..., action_digest: _Optional[bytes] = ..., requested_records: _Optional[int] = ..., egress: _Optional[_Union[Egress, str]] = ..., amount_minor: _Optional[int] = ..., currency: _Optional[str] = ..., outline: _Optional[_Union[Outline, _Mapping]] = ...) -> None: ...

class Outline(_message.Message):
    __slots__ = ("steps", "effect", "cut", "unparsed")
    STEPS_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    CUT_FIELD_NUMBER: _ClassVar[int]
    UNPARSED_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[OutlineStep]
    effect: CallEffect
    cut: bool
    unparsed: bool
    def __init__(self, steps: _Optional[_Iterable[_Union[OutlineStep, _Mapping]]] = ..., effect: _Optional[_Union[CallEffect, str]] = ..., cut: _Optional[bool] = ..., unparsed: _Optional[bool] = ...) -> None: ...

class OutlineStep(_message.Message):
    __slots__ = ("program", "words", "targets", "effect")
    PROGRAM_FIELD_NUMBER: _ClassVar[int]
    WORDS_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    EFFECT_FIELD_NUMBER: _ClassVar[int]
    program: str
    words: _containers.RepeatedScalarFieldContainer[str]
    targets: _containers.RepeatedScalarFieldContainer[str]
    effect: CallEffect
    def __init__(self, program: _Optional[str] = ..., words: _Optional[_Iterable[str]] = ..., targets: _Optional[_Iterable[str]] = ..., effect: _Optional[_Union[CallEffect, str]] = ...) -> None: ...

class Provenance(_message.Message):
    __slots__ = ("targets", "read_free_text", "unsourced_local")
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    READ_FREE_TEXT_FIELD_NUMBER: _ClassVar[int]
    UNSOURCED_LOCAL_FIELD_NUMBER: _ClassVar[int]
    targets: _containers.RepeatedCompositeFieldContainer[TargetOrigin]
    read_free_text: bool
    unsourced_local: bool
    def __init__(self, targets: _Optional[_Iterable[_Union[TargetOrigin, _Mapping]]] = ..., read_free_text: _Optional[bool] = ..., unsourced_local: _Optional[bool] = ...) -> None: ...

class TargetOrigin(_message.Message):
    __slots__ = ("argument", "origin", "source_event_id")
    ARGUMENT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    SOURCE_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    argument: str
    origin: ValueOrigin
    source_event_id: bytes
    def __init__(self, argument: _Optional[str] = ..., origin: _Optional[_Union[ValueOrigin, str]] = ..., source_event_id: _Optional[bytes] = ...) -> None: ...

class ActionOutcome(_message.Message):
    __slots__ = ("intent_event_id", "status", "error_type", "records", "bytes_in", "bytes_out", "duration_ms", "accesses", "amount_minor", "currency", "report_digest", "packed_accesses")
    INTENT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_TYPE_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_IN_FIELD_NUMBER: _ClassVar[int]
    BYTES_OUT_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    ACCESSES_FIELD_NUMBER: _ClassVar[int]
    AMOUNT_MINOR_FIELD_NUMBER: _ClassVar[int]
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    REPORT_DIGEST_FIELD_NUMBER: _ClassVar[int]
    PACKED_ACCESSES_FIELD_NUMBER: _ClassVar[int]
    intent_event_id: bytes
    status: OutcomeStatus
    error_type: str
    records: int
    bytes_in: int
    bytes_out: int
    duration_ms: int
    accesses: _containers.RepeatedCompositeFieldContainer[DataAccess]
    amount_minor: int
    currency: str
    report_digest: bytes
    packed_accesses: bytes
    def __init__(self, intent_event_id: _Optional[bytes] = ..., status: _Optional[_Union[OutcomeStatus, str]] = ..., error_type: _Optional[str] = ..., records: _Optional[int] = ..., bytes_in: _Optional[int] = ..., bytes_out: _Optional[int] = ..., duration_ms: _Optional[int] = ..., accesses: _Optional[_Iterable[_Union[DataAccess, _Mapping]]] = ..., amount_minor: _Optional[int] = ..., currency: _Optional[str] = ..., report_digest: _Optional[bytes] = ..., packed_accesses: _Optional[bytes] = ...) -> None: ...

class DataAccess(_message.Message):
    __slots__ = ("resource", "verb", "records", "size_bytes", "document_ids", "status")
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    VERB_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DOCUMENT_IDS_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    resource: Resource
    verb: ActionVerb
    records: int
    size_bytes: int
    document_ids: _containers.RepeatedScalarFieldContainer[str]
    status: OutcomeStatus
    def __init__(self, resource: _Optional[_Union[Resource, _Mapping]] = ..., verb: _Optional[_Union[ActionVerb, str]] = ..., records: _Optional[int] = ..., size_bytes: _Optional[int] = ..., document_ids: _Optional[_Iterable[str]] = ..., status: _Optional[_Union[OutcomeStatus, str]] = ...) -> None: ...

class Tool(_message.Message):
    __slots__ = ("server_id", "name", "call_id", "type", "definition_sha256", "declared_hints", "tier")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CALL_ID_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_SHA256_FIELD_NUMBER: _ClassVar[int]
    DECLARED_HINTS_FIELD_NUMBER: _ClassVar[int]
    TIER_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    name: str
    call_id: str
    type: str
    definition_sha256: bytes
    declared_hints: ToolHints
    tier: RiskTier
    def __init__(self, server_id: _Optional[str] = ..., name: _Optional[str] = ..., call_id: _Optional[str] = ..., type: _Optional[str] = ..., definition_sha256: _Optional[bytes] = ..., declared_hints: _Optional[_Union[ToolHints, _Mapping]] = ..., tier: _Optional[_Union[RiskTier, str]] = ...) -> None: ...

class ToolHints(_message.Message):
    __slots__ = ("read_only", "destructive", "idempotent", "open_world")
    READ_ONLY_FIELD_NUMBER: _ClassVar[int]
    DESTRUCTIVE_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENT_FIELD_NUMBER: _ClassVar[int]
    OPEN_WORLD_FIELD_NUMBER: _ClassVar[int]
    read_only: bool
    destructive: bool
    idempotent: bool
    open_world: bool
    def __init__(self, read_only: _Optional[bool] = ..., destructive: _Optional[bool] = ..., idempotent: _Optional[bool] = ..., open_world: _Optional[bool] = ...) -> None: ...

class Resource(_message.Message):
    __slots__ = ("uri", "system", "kind", "environment", "classification", "tags", "region")
    URI_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ENVIRONMENT_FIELD_NUMBER: _ClassVar[int]
    CLASSIFICATION_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    REGION_FIELD_NUMBER: _ClassVar[int]
    uri: str
    system: str
    kind: ResourceKind
    environment: Environment
    classification: Classification
    tags: _containers.RepeatedScalarFieldContainer[str]
    region: str
    def __init__(self, uri: _Optional[str] = ..., system: _Optional[str] = ..., kind: _Optional[_Union[ResourceKind, str]] = ..., environment: _Optional[_Union[Environment, str]] = ..., classification: _Optional[_Union[Classification, str]] = ..., tags: _Optional[_Iterable[str]] = ..., region: _Optional[str] = ...) -> None: ...

class McpConnected(_message.Message):
    __slots__ = ("server_id", "name", "version", "protocol_version", "transport", "capabilities")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_VERSION_FIELD_NUMBER: _ClassVar[int]
    TRANSPORT_FIELD_NUMBER: _ClassVar[int]
    CAPABILITIES_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    name: str
    version: str
    protocol_version: str
    transport: str
    capabilities: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, server_id: _Optional[str] = ..., name: _Optional[str] = ..., version: _Optional[str] = ..., protocol_version: _Optional[str] = ..., transport: _Optional[str] = ..., capabilities: _Optional[_Iterable[str]] = ...) -> None: ...

class SubAgentSpawned(_message.Message):
    __slots__ = ("child_session_id", "child_agent_id", "inherited_scopes", "child_credential")
    CHILD_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CHILD_AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    INHERITED_SCOPES_FIELD_NUMBER: _ClassVar[int]
    CHILD_CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    child_session_id: str
    child_agent_id: str
    inherited_scopes: _containers.RepeatedScalarFieldContainer[str]
    child_credential: Credential
    def __init__(self, child_session_id: _Optional[str] = ..., child_agent_id: _Optional[str] = ..., inherited_scopes: _Optional[_Iterable[str]] = ..., child_credential: _Optional[_Union[Credential, _Mapping]] = ...) -> None: ...

class HandedOff(_message.Message):
    __slots__ = ("to", "to_session_id", "channel", "task_id", "task_state")
    TO_FIELD_NUMBER: _ClassVar[int]
    TO_SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    TASK_STATE_FIELD_NUMBER: _ClassVar[int]
    to: Principal
    to_session_id: str
    channel: str
    task_id: str
    task_state: str
    def __init__(self, to: _Optional[_Union[Principal, _Mapping]] = ..., to_session_id: _Optional[str] = ..., channel: _Optional[str] = ..., task_id: _Optional[str] = ..., task_state: _Optional[str] = ...) -> None: ...

class CredentialIssued(_message.Message):
    __slots__ = ("credential", "task_id")
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    credential: Credential
    task_id: str
    def __init__(self, credential: _Optional[_Union[Credential, _Mapping]] = ..., task_id: _Optional[str] = ...) -> None: ...

class CredentialUsed(_message.Message):
    __slots__ = ("credential", "target")
    CREDENTIAL_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    credential: Credential
    target: Resource
    def __init__(self, credential: _Optional[_Union[Credential, _Mapping]] = ..., target: _Optional[_Union[Resource, _Mapping]] = ...) -> None: ...

class CredentialRevoked(_message.Message):
    __slots__ = ("credential_id", "reason")
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    credential_id: str
    reason: str
    def __init__(self, credential_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class PolicyDecision(_message.Message):
    __slots__ = ("engine", "policy_id", "verdict", "intent_event_id", "reason")
    ENGINE_FIELD_NUMBER: _ClassVar[int]
    POLICY_ID_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    INTENT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    engine: str
    policy_id: str
    verdict: Verdict
    intent_event_id: bytes
    reason: str
    def __init__(self, engine: _Optional[str] = ..., policy_id: _Optional[str] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., intent_event_id: _Optional[bytes] = ..., reason: _Optional[str] = ...) -> None: ...

class ApprovalRequested(_message.Message):
    __slots__ = ("action_digest", "intent_event_id", "requester", "expires_unix_ns")
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    INTENT_EVENT_ID_FIELD_NUMBER: _ClassVar[int]
    REQUESTER_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    action_digest: bytes
    intent_event_id: bytes
    requester: Principal
    expires_unix_ns: int
    def __init__(self, action_digest: _Optional[bytes] = ..., intent_event_id: _Optional[bytes] = ..., requester: _Optional[_Union[Principal, _Mapping]] = ..., expires_unix_ns: _Optional[int] = ...) -> None: ...

class ApprovalResolved(_message.Message):
    __slots__ = ("action_digest", "approver", "verdict", "reason")
    ACTION_DIGEST_FIELD_NUMBER: _ClassVar[int]
    APPROVER_FIELD_NUMBER: _ClassVar[int]
    VERDICT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    action_digest: bytes
    approver: Principal
    verdict: Verdict
    reason: str
    def __init__(self, action_digest: _Optional[bytes] = ..., approver: _Optional[_Union[Principal, _Mapping]] = ..., verdict: _Optional[_Union[Verdict, str]] = ..., reason: _Optional[str] = ...) -> None: ...

class StepUpCleared(_message.Message):
    __slots__ = ("acr", "amr", "authenticated_unix_ns")
    ACR_FIELD_NUMBER: _ClassVar[int]
    AMR_FIELD_NUMBER: _ClassVar[int]
    AUTHENTICATED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    acr: str
    amr: _containers.RepeatedScalarFieldContainer[str]
    authenticated_unix_ns: int
    def __init__(self, acr: _Optional[str] = ..., amr: _Optional[_Iterable[str]] = ..., authenticated_unix_ns: _Optional[int] = ...) -> None: ...

class MemoryAccess(_message.Message):
    __slots__ = ("store_id", "record_id", "verb", "records")
    STORE_ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_ID_FIELD_NUMBER: _ClassVar[int]
    VERB_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    store_id: str
    record_id: str
    verb: MemoryVerb
    records: int
    def __init__(self, store_id: _Optional[str] = ..., record_id: _Optional[str] = ..., verb: _Optional[_Union[MemoryVerb, str]] = ..., records: _Optional[int] = ...) -> None: ...

class ToolDefined(_message.Message):
    __slots__ = ("server_id", "name", "definition_sha256", "declared_hints")
    SERVER_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_SHA256_FIELD_NUMBER: _ClassVar[int]
    DECLARED_HINTS_FIELD_NUMBER: _ClassVar[int]
    server_id: str
    name: str
    definition_sha256: bytes
    declared_hints: ToolHints
    def __init__(self, server_id: _Optional[str] = ..., name: _Optional[str] = ..., definition_sha256: _Optional[bytes] = ..., declared_hints: _Optional[_Union[ToolHints, _Mapping]] = ...) -> None: ...

class AgentSeen(_message.Message):
    __slots__ = ("description",)
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    description: str
    def __init__(self, description: _Optional[str] = ...) -> None: ...

class IdentityLinked(_message.Message):
    __slots__ = ("principal", "linked", "not_before_unix_ns", "not_after_unix_ns")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    LINKED_FIELD_NUMBER: _ClassVar[int]
    NOT_BEFORE_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    NOT_AFTER_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    principal: Principal
    linked: Principal
    not_before_unix_ns: int
    not_after_unix_ns: int
    def __init__(self, principal: _Optional[_Union[Principal, _Mapping]] = ..., linked: _Optional[_Union[Principal, _Mapping]] = ..., not_before_unix_ns: _Optional[int] = ..., not_after_unix_ns: _Optional[int] = ...) -> None: ...

class Heartbeat(_message.Message):
    __slots__ = ("events_since_last", "dropped_since_last")
    EVENTS_SINCE_LAST_FIELD_NUMBER: _ClassVar[int]
    DROPPED_SINCE_LAST_FIELD_NUMBER: _ClassVar[int]
    events_since_last: int
    dropped_since_last: int
    def __init__(self, events_since_last: _Optional[int] = ..., dropped_since_last: _Optional[int] = ...) -> None: ...

class Annotation(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: str
    value: str
    def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class LossReport(_message.Message):
    __slots__ = ("log", "survived_epoch", "survived_sequence", "acknowledged_epoch", "acknowledged_sequence")
    LOG_FIELD_NUMBER: _ClassVar[int]
    SURVIVED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SURVIVED_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_EPOCH_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGED_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    log: int
    survived_epoch: int
    survived_sequence: int
    acknowledged_epoch: int
    acknowledged_sequence: int
    def __init__(self, log: _Optional[int] = ..., survived_epoch: _Optional[int] = ..., survived_sequence: _Optional[int] = ..., acknowledged_epoch: _Optional[int] = ..., acknowledged_sequence: _Optional[int] = ...) -> None: ...

class CallerRequest(_message.Message):
    __slots__ = ("kind", "key", "fingerprint", "received_unix_ns", "kept_s")
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    FINGERPRINT_FIELD_NUMBER: _ClassVar[int]
    RECEIVED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    KEPT_S_FIELD_NUMBER: _ClassVar[int]
    kind: RequestKind
    key: bytes
    fingerprint: bytes
    received_unix_ns: int
    kept_s: int
    def __init__(self, kind: _Optional[_Union[RequestKind, str]] = ..., key: _Optional[bytes] = ..., fingerprint: _Optional[bytes] = ..., received_unix_ns: _Optional[int] = ..., kept_s: _Optional[int] = ...) -> None: ...
