from proofline.v1 import entry_pb2 as _entry_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from proofline.v1 import completeness_pb2 as _completeness_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class EntryKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ENTRY_KIND_UNSPECIFIED: _ClassVar[EntryKind]
    ENTRY_KIND_EVENT: _ClassVar[EntryKind]
    ENTRY_KIND_ACTION: _ClassVar[EntryKind]
    ENTRY_KIND_FINDING: _ClassVar[EntryKind]
    ENTRY_KIND_REFUSAL: _ClassVar[EntryKind]
    ENTRY_KIND_APPROVAL: _ClassVar[EntryKind]
    ENTRY_KIND_CONTAINMENT: _ClassVar[EntryKind]
    ENTRY_KIND_INCIDENT: _ClassVar[EntryKind]
    ENTRY_KIND_CHANGE: _ClassVar[EntryKind]
    ENTRY_KIND_REVIEW: _ClassVar[EntryKind]
    ENTRY_KIND_GAP: _ClassVar[EntryKind]
    ENTRY_KIND_SEAL: _ClassVar[EntryKind]
    ENTRY_KIND_READ: _ClassVar[EntryKind]
    ENTRY_KIND_RAN_DESPITE_BLOCK: _ClassVar[EntryKind]
    ENTRY_KIND_ATTESTATION: _ClassVar[EntryKind]
    ENTRY_KIND_NOT_RUN: _ClassVar[EntryKind]
    ENTRY_KIND_EXCESS: _ClassVar[EntryKind]
    ENTRY_KIND_UNMATCHED_OUTCOME: _ClassVar[EntryKind]
    ENTRY_KIND_SCOPE_USE: _ClassVar[EntryKind]
    ENTRY_KIND_HOLD_LIFTED: _ClassVar[EntryKind]
ENTRY_KIND_UNSPECIFIED: EntryKind
ENTRY_KIND_EVENT: EntryKind
ENTRY_KIND_ACTION: EntryKind
ENTRY_KIND_FINDING: EntryKind
ENTRY_KIND_REFUSAL: EntryKind
ENTRY_KIND_APPROVAL: EntryKind
ENTRY_KIND_CONTAINMENT: EntryKind
ENTRY_KIND_INCIDENT: EntryKind
ENTRY_KIND_CHANGE: EntryKind
ENTRY_KIND_REVIEW: EntryKind
ENTRY_KIND_GAP: EntryKind
ENTRY_KIND_SEAL: EntryKind
ENTRY_KIND_READ: EntryKind
ENTRY_KIND_RAN_DESPITE_BLOCK: EntryKind
ENTRY_KIND_ATTESTATION: EntryKind
ENTRY_KIND_NOT_RUN: EntryKind
ENTRY_KIND_EXCESS: EntryKind
ENTRY_KIND_UNMATCHED_OUTCOME: EntryKind
ENTRY_KIND_SCOPE_USE: EntryKind
ENTRY_KIND_HOLD_LIFTED: EntryKind

class TenantQuery(_message.Message):
    __slots__ = ("tenant_id", "from_unix_ns", "to_unix_ns", "from_index", "to_index", "kinds", "activity")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    TO_INDEX_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    from_unix_ns: int
    to_unix_ns: int
    from_index: int
    to_index: int
    kinds: _containers.RepeatedScalarFieldContainer[EntryKind]
    activity: bool
    def __init__(self, tenant_id: _Optional[str] = ..., from_unix_ns: _Optional[int] = ..., to_unix_ns: _Optional[int] = ..., from_index: _Optional[int] = ..., to_index: _Optional[int] = ..., kinds: _Optional[_Iterable[_Union[EntryKind, str]]] = ..., activity: _Optional[bool] = ...) -> None: ...

class ReadTenantRecordRequest(_message.Message):
    __slots__ = ("query", "purpose", "count_only", "sample_before_index", "sample_offsets", "context", "inherited_purposes", "earlier_refusals")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    PURPOSE_FIELD_NUMBER: _ClassVar[int]
    COUNT_ONLY_FIELD_NUMBER: _ClassVar[int]
    SAMPLE_BEFORE_INDEX_FIELD_NUMBER: _ClassVar[int]
    SAMPLE_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    CONTEXT_FIELD_NUMBER: _ClassVar[int]
    INHERITED_PURPOSES_FIELD_NUMBER: _ClassVar[int]
    EARLIER_REFUSALS_FIELD_NUMBER: _ClassVar[int]
    query: TenantQuery
    purpose: str
    count_only: bool
    sample_before_index: int
    sample_offsets: _containers.RepeatedScalarFieldContainer[int]
    context: bool
    inherited_purposes: _containers.RepeatedCompositeFieldContainer[_entry_pb2.DeclarePurpose]
    earlier_refusals: bool
    def __init__(self, query: _Optional[_Union[TenantQuery, _Mapping]] = ..., purpose: _Optional[str] = ..., count_only: _Optional[bool] = ..., sample_before_index: _Optional[int] = ..., sample_offsets: _Optional[_Iterable[int]] = ..., context: _Optional[bool] = ..., inherited_purposes: _Optional[_Iterable[_Union[_entry_pb2.DeclarePurpose, _Mapping]]] = ..., earlier_refusals: _Optional[bool] = ...) -> None: ...

class TenantRecordPage(_message.Message):
    __slots__ = ("proof", "unproven_activity", "population")
    PROOF_FIELD_NUMBER: _ClassVar[int]
    UNPROVEN_ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    POPULATION_FIELD_NUMBER: _ClassVar[int]
    proof: _completeness_pb2.LineagePage
    unproven_activity: _containers.RepeatedCompositeFieldContainer[ActivityCount]
    population: Population
    def __init__(self, proof: _Optional[_Union[_completeness_pb2.LineagePage, _Mapping]] = ..., unproven_activity: _Optional[_Iterable[_Union[ActivityCount, _Mapping]]] = ..., population: _Optional[_Union[Population, _Mapping]] = ...) -> None: ...

class ActivityCount(_message.Message):
    __slots__ = ("activity", "events", "last_index", "last_unix_ns")
    ACTIVITY_FIELD_NUMBER: _ClassVar[int]
    EVENTS_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    activity: str
    events: int
    last_index: int
    last_unix_ns: int
    def __init__(self, activity: _Optional[str] = ..., events: _Optional[int] = ..., last_index: _Optional[int] = ..., last_unix_ns: _Optional[int] = ...) -> None: ...

class Population(_message.Message):
    __slots__ = ("actions", "size", "period_ended")
    ACTIONS_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    PERIOD_ENDED_FIELD_NUMBER: _ClassVar[int]
    actions: int
    size: int
    period_ended: bool
    def __init__(self, actions: _Optional[int] = ..., size: _Optional[int] = ..., period_ended: _Optional[bool] = ...) -> None: ...

class AuditScope(_message.Message):
    __slots__ = ("query", "controls", "pack", "sample", "layout", "loss_reports")
    QUERY_FIELD_NUMBER: _ClassVar[int]
    CONTROLS_FIELD_NUMBER: _ClassVar[int]
    PACK_FIELD_NUMBER: _ClassVar[int]
    SAMPLE_FIELD_NUMBER: _ClassVar[int]
    LAYOUT_FIELD_NUMBER: _ClassVar[int]
    LOSS_REPORTS_FIELD_NUMBER: _ClassVar[int]
    query: TenantQuery
    controls: _containers.RepeatedScalarFieldContainer[str]
    pack: bool
    sample: AuditSample
    layout: int
    loss_reports: _containers.RepeatedCompositeFieldContainer[_entry_pb2.RecordedLossReport]
    def __init__(self, query: _Optional[_Union[TenantQuery, _Mapping]] = ..., controls: _Optional[_Iterable[str]] = ..., pack: _Optional[bool] = ..., sample: _Optional[_Union[AuditSample, _Mapping]] = ..., layout: _Optional[int] = ..., loss_reports: _Optional[_Iterable[_Union[_entry_pb2.RecordedLossReport, _Mapping]]] = ...) -> None: ...

class AuditSample(_message.Message):
    __slots__ = ("size", "seed", "before_index")
    SIZE_FIELD_NUMBER: _ClassVar[int]
    SEED_FIELD_NUMBER: _ClassVar[int]
    BEFORE_INDEX_FIELD_NUMBER: _ClassVar[int]
    size: int
    seed: str
    before_index: int
    def __init__(self, size: _Optional[int] = ..., seed: _Optional[str] = ..., before_index: _Optional[int] = ...) -> None: ...

class ListAttestationsRequest(_message.Message):
    __slots__ = ("from_index", "tree_size")
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    TREE_SIZE_FIELD_NUMBER: _ClassVar[int]
    from_index: int
    tree_size: int
    def __init__(self, from_index: _Optional[int] = ..., tree_size: _Optional[int] = ...) -> None: ...

class ListAttestationsResponse(_message.Message):
    __slots__ = ("attestations", "next_index")
    ATTESTATIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_INDEX_FIELD_NUMBER: _ClassVar[int]
    attestations: _containers.RepeatedCompositeFieldContainer[ProvenAttestation]
    next_index: int
    def __init__(self, attestations: _Optional[_Iterable[_Union[ProvenAttestation, _Mapping]]] = ..., next_index: _Optional[int] = ...) -> None: ...

class ProvenAttestation(_message.Message):
    __slots__ = ("attestation", "path", "attester")
    ATTESTATION_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    ATTESTER_FIELD_NUMBER: _ClassVar[int]
    attestation: _entry_pb2.Attestation
    path: _containers.RepeatedScalarFieldContainer[bytes]
    attester: str
    def __init__(self, attestation: _Optional[_Union[_entry_pb2.Attestation, _Mapping]] = ..., path: _Optional[_Iterable[bytes]] = ..., attester: _Optional[str] = ...) -> None: ...

class AttestationList(_message.Message):
    __slots__ = ("attestations",)
    ATTESTATIONS_FIELD_NUMBER: _ClassVar[int]
    attestations: _containers.RepeatedCompositeFieldContainer[ProvenAttestation]
    def __init__(self, attestations: _Optional[_Iterable[_Union[ProvenAttestation, _Mapping]]] = ...) -> None: ...

class ProofDates(_message.Message):
    __slots__ = ("logs", "path")
    LOGS_FIELD_NUMBER: _ClassVar[int]
    PATH_FIELD_NUMBER: _ClassVar[int]
    logs: _containers.RepeatedCompositeFieldContainer[DatedLog]
    path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, logs: _Optional[_Iterable[_Union[DatedLog, _Mapping]]] = ..., path: _Optional[_Iterable[bytes]] = ...) -> None: ...

class DatedLog(_message.Message):
    __slots__ = ("checkpoint", "genesis", "genesis_path", "attestations")
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    GENESIS_FIELD_NUMBER: _ClassVar[int]
    GENESIS_PATH_FIELD_NUMBER: _ClassVar[int]
    ATTESTATIONS_FIELD_NUMBER: _ClassVar[int]
    checkpoint: bytes
    genesis: bytes
    genesis_path: _containers.RepeatedScalarFieldContainer[bytes]
    attestations: _containers.RepeatedCompositeFieldContainer[ProvenAttestation]
    def __init__(self, checkpoint: _Optional[bytes] = ..., genesis: _Optional[bytes] = ..., genesis_path: _Optional[_Iterable[bytes]] = ..., attestations: _Optional[_Iterable[_Union[ProvenAttestation, _Mapping]]] = ...) -> None: ...
