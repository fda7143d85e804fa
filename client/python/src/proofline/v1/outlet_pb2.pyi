from proofline.v1 import approver_pb2 as _approver_pb2
from proofline.v1 import containment_pb2 as _containment_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SigningAlgorithm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIGNING_ALGORITHM_UNSPECIFIED: _ClassVar[SigningAlgorithm]
    SIGNING_ALGORITHM_RS256: _ClassVar[SigningAlgorithm]
    SIGNING_ALGORITHM_EDDSA: _ClassVar[SigningAlgorithm]

class SubjectForm(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SUBJECT_FORM_UNSPECIFIED: _ClassVar[SubjectForm]
    SUBJECT_FORM_SIMPLE: _ClassVar[SubjectForm]
    SUBJECT_FORM_COMPLEX: _ClassVar[SubjectForm]

class ReceiverAuthorization(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECEIVER_AUTHORIZATION_UNSPECIFIED: _ClassVar[ReceiverAuthorization]
    RECEIVER_AUTHORIZATION_NONE: _ClassVar[ReceiverAuthorization]
    RECEIVER_AUTHORIZATION_BEARER_TOKEN: _ClassVar[ReceiverAuthorization]

class WebhookFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WEBHOOK_FORMAT_UNSPECIFIED: _ClassVar[WebhookFormat]
    WEBHOOK_FORMAT_SLACK: _ClassVar[WebhookFormat]

class OutletState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTLET_STATE_UNSPECIFIED: _ClassVar[OutletState]
    OUTLET_STATE_ACTIVE: _ClassVar[OutletState]
    OUTLET_STATE_PAUSED: _ClassVar[OutletState]
    OUTLET_STATE_DISABLED: _ClassVar[OutletState]

class SignalKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SIGNAL_KIND_UNSPECIFIED: _ClassVar[SignalKind]
    SIGNAL_KIND_SESSION_REVOKED: _ClassVar[SignalKind]
    SIGNAL_KIND_TOKEN_CLAIMS_CHANGE: _ClassVar[SignalKind]
    SIGNAL_KIND_CREDENTIAL_CHANGE: _ClassVar[SignalKind]
    SIGNAL_KIND_CONTAINMENT_CHANGE: _ClassVar[SignalKind]
    SIGNAL_KIND_VERIFICATION: _ClassVar[SignalKind]
    SIGNAL_KIND_APPROVAL_WAITS: _ClassVar[SignalKind]
    SIGNAL_KIND_FINDING: _ClassVar[SignalKind]
    SIGNAL_KIND_STREAM_ENABLED: _ClassVar[SignalKind]
    SIGNAL_KIND_PASSKEY_COMMAND: _ClassVar[SignalKind]

class DeliveryResult(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DELIVERY_RESULT_UNSPECIFIED: _ClassVar[DeliveryResult]
    DELIVERY_RESULT_DELIVERED: _ClassVar[DeliveryResult]
    DELIVERY_RESULT_DEAD_LETTER: _ClassVar[DeliveryResult]
    DELIVERY_RESULT_PAUSED: _ClassVar[DeliveryResult]
    DELIVERY_RESULT_DISABLED: _ClassVar[DeliveryResult]
    DELIVERY_RESULT_ESCALATED: _ClassVar[DeliveryResult]
SIGNING_ALGORITHM_UNSPECIFIED: SigningAlgorithm
SIGNING_ALGORITHM_RS256: SigningAlgorithm
SIGNING_ALGORITHM_EDDSA: SigningAlgorithm
SUBJECT_FORM_UNSPECIFIED: SubjectForm
SUBJECT_FORM_SIMPLE: SubjectForm
SUBJECT_FORM_COMPLEX: SubjectForm
RECEIVER_AUTHORIZATION_UNSPECIFIED: ReceiverAuthorization
RECEIVER_AUTHORIZATION_NONE: ReceiverAuthorization
RECEIVER_AUTHORIZATION_BEARER_TOKEN: ReceiverAuthorization
WEBHOOK_FORMAT_UNSPECIFIED: WebhookFormat
WEBHOOK_FORMAT_SLACK: WebhookFormat
OUTLET_STATE_UNSPECIFIED: OutletState
OUTLET_STATE_ACTIVE: OutletState
OUTLET_STATE_PAUSED: OutletState
OUTLET_STATE_DISABLED: OutletState
SIGNAL_KIND_UNSPECIFIED: SignalKind
SIGNAL_KIND_SESSION_REVOKED: SignalKind
SIGNAL_KIND_TOKEN_CLAIMS_CHANGE: SignalKind
SIGNAL_KIND_CREDENTIAL_CHANGE: SignalKind
SIGNAL_KIND_CONTAINMENT_CHANGE: SignalKind
SIGNAL_KIND_VERIFICATION: SignalKind
SIGNAL_KIND_APPROVAL_WAITS: SignalKind
SIGNAL_KIND_FINDING: SignalKind
SIGNAL_KIND_STREAM_ENABLED: SignalKind
SIGNAL_KIND_PASSKEY_COMMAND: SignalKind
DELIVERY_RESULT_UNSPECIFIED: DeliveryResult
DELIVERY_RESULT_DELIVERED: DeliveryResult
DELIVERY_RESULT_DEAD_LETTER: DeliveryResult
DELIVERY_RESULT_PAUSED: DeliveryResult
DELIVERY_RESULT_DISABLED: DeliveryResult
DELIVERY_RESULT_ESCALATED: DeliveryResult

class Outlet(_message.Message):
    __slots__ = ("outlet_id", "tenant_id", "shared_signals", "webhook", "escalate_to", "escalate_after_s", "escalations_only", "approvals", "findings_from", "console_url")
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SHARED_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    WEBHOOK_FIELD_NUMBER: _ClassVar[int]
    ESCALATE_TO_FIELD_NUMBER: _ClassVar[int]
    ESCALATE_AFTER_S_FIELD_NUMBER: _ClassVar[int]
    ESCALATIONS_ONLY_FIELD_NUMBER: _ClassVar[int]
    APPROVALS_FIELD_NUMBER: _ClassVar[int]
    FINDINGS_FROM_FIELD_NUMBER: _ClassVar[int]
    CONSOLE_URL_FIELD_NUMBER: _ClassVar[int]
    outlet_id: str
    tenant_id: str
    shared_signals: SharedSignals
    webhook: Webhook
    escalate_to: str
    escalate_after_s: int
    escalations_only: bool
    approvals: bool
    findings_from: _severity_pb2.Severity
    console_url: str
    def __init__(self, outlet_id: _Optional[str] = ..., tenant_id: _Optional[str] = ..., shared_signals: _Optional[_Union[SharedSignals, _Mapping]] = ..., webhook: _Optional[_Union[Webhook, _Mapping]] = ..., escalate_to: _Optional[str] = ..., escalate_after_s: _Optional[int] = ..., escalations_only: _Optional[bool] = ..., approvals: _Optional[bool] = ..., findings_from: _Optional[_Union[_severity_pb2.Severity, str]] = ..., console_url: _Optional[str] = ...) -> None: ...

class SharedSignals(_message.Message):
    __slots__ = ("issuer", "audience", "endpoint", "algorithm", "key_id", "subject_form", "authorization")
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    AUDIENCE_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    ALGORITHM_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FORM_FIELD_NUMBER: _ClassVar[int]
    AUTHORIZATION_FIELD_NUMBER: _ClassVar[int]
    issuer: str
    audience: str
    endpoint: str
    algorithm: SigningAlgorithm
    key_id: str
    subject_form: SubjectForm
    authorization: ReceiverAuthorization
    def __init__(self, issuer: _Optional[str] = ..., audience: _Optional[str] = ..., endpoint: _Optional[str] = ..., algorithm: _Optional[_Union[SigningAlgorithm, str]] = ..., key_id: _Optional[str] = ..., subject_form: _Optional[_Union[SubjectForm, str]] = ..., authorization: _Optional[_Union[ReceiverAuthorization, str]] = ...) -> None: ...

class Webhook(_message.Message):
    __slots__ = ("endpoint", "key_id", "format")
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    KEY_ID_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    endpoint: str
    key_id: str
    format: WebhookFormat
    def __init__(self, endpoint: _Optional[str] = ..., key_id: _Optional[str] = ..., format: _Optional[_Union[WebhookFormat, str]] = ...) -> None: ...

class RegisterOutlet(_message.Message):
    __slots__ = ("outlet",)
    OUTLET_FIELD_NUMBER: _ClassVar[int]
    outlet: Outlet
    def __init__(self, outlet: _Optional[_Union[Outlet, _Mapping]] = ...) -> None: ...

class RemoveOutlet(_message.Message):
    __slots__ = ("outlet_id", "reason")
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    outlet_id: str
    reason: str
    def __init__(self, outlet_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class ResumeOutlet(_message.Message):
    __slots__ = ("outlet_id", "reason")
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    outlet_id: str
    reason: str
    def __init__(self, outlet_id: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class VerifyOutlet(_message.Message):
    __slots__ = ("outlet_id", "state", "reason")
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    outlet_id: str
    state: str
    reason: str
    def __init__(self, outlet_id: _Optional[str] = ..., state: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class Signal(_message.Message):
    __slots__ = ("kind", "target", "principal_issuer", "principal_subject", "session_id", "agent_id", "rule_id", "severity", "rule_description", "token_issuer", "still_needed")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_ISSUER_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    AGENT_ID_FIELD_NUMBER: _ClassVar[int]
    RULE_ID_FIELD_NUMBER: _ClassVar[int]
    SEVERITY_FIELD_NUMBER: _ClassVar[int]
    RULE_DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    TOKEN_ISSUER_FIELD_NUMBER: _ClassVar[int]
    STILL_NEEDED_FIELD_NUMBER: _ClassVar[int]
    kind: SignalKind
    target: _containment_pb2.Target
    principal_issuer: str
    principal_subject: str
    session_id: str
    agent_id: str
    rule_id: str
    severity: _severity_pb2.Severity
    rule_description: str
    token_issuer: str
    still_needed: _containers.RepeatedCompositeFieldContainer[_approver_pb2.ApproverQuorum]
    def __init__(self, kind: _Optional[_Union[SignalKind, str]] = ..., target: _Optional[_Union[_containment_pb2.Target, _Mapping]] = ..., principal_issuer: _Optional[str] = ..., principal_subject: _Optional[str] = ..., session_id: _Optional[str] = ..., agent_id: _Optional[str] = ..., rule_id: _Optional[str] = ..., severity: _Optional[_Union[_severity_pb2.Severity, str]] = ..., rule_description: _Optional[str] = ..., token_issuer: _Optional[str] = ..., still_needed: _Optional[_Iterable[_Union[_approver_pb2.ApproverQuorum, _Mapping]]] = ...) -> None: ...

class OutletDelivery(_message.Message):
    __slots__ = ("outlet_id", "containment_id", "entry_index", "ordinal", "jti", "result", "http_status", "error", "attempts", "first_attempt_unix_ns", "answered_unix_ns", "node_id", "public_key", "signature")
    OUTLET_ID_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    ORDINAL_FIELD_NUMBER: _ClassVar[int]
    JTI_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    HTTP_STATUS_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    FIRST_ATTEMPT_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    ANSWERED_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    SIGNATURE_FIELD_NUMBER: _ClassVar[int]
    outlet_id: str
    containment_id: int
    entry_index: int
    ordinal: int
    jti: str
    result: DeliveryResult
    http_status: int
    error: str
    attempts: int
    first_attempt_unix_ns: int
    answered_unix_ns: int
    node_id: int
    public_key: bytes
    signature: bytes
    def __init__(self, outlet_id: _Optional[str] = ..., containment_id: _Optional[int] = ..., entry_index: _Optional[int] = ..., ordinal: _Optional[int] = ..., jti: _Optional[str] = ..., result: _Optional[_Union[DeliveryResult, str]] = ..., http_status: _Optional[int] = ..., error: _Optional[str] = ..., attempts: _Optional[int] = ..., first_attempt_unix_ns: _Optional[int] = ..., answered_unix_ns: _Optional[int] = ..., node_id: _Optional[int] = ..., public_key: _Optional[bytes] = ..., signature: _Optional[bytes] = ...) -> None: ...
