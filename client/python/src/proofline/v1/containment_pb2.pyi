from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class TargetKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TARGET_KIND_UNSPECIFIED: _ClassVar[TargetKind]
    TARGET_KIND_SESSION: _ClassVar[TargetKind]
    TARGET_KIND_AGENT: _ClassVar[TargetKind]
    TARGET_KIND_AGENT_INSTANCE: _ClassVar[TargetKind]
    TARGET_KIND_CREDENTIAL: _ClassVar[TargetKind]
    TARGET_KIND_SERVER: _ClassVar[TargetKind]
    TARGET_KIND_TENANT: _ClassVar[TargetKind]
    TARGET_KIND_PERSON: _ClassVar[TargetKind]

class ContainmentAction(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONTAINMENT_ACTION_UNSPECIFIED: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_SUSPEND_SESSION: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_REVOKE_SESSION: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_REVOKE_CREDENTIAL: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_QUARANTINE_AGENT: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_BLOCK_SERVER: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_HALT_AGENTS: _ClassVar[ContainmentAction]
    CONTAINMENT_ACTION_SUSPEND_PERSON: _ClassVar[ContainmentAction]

class ContainmentChange(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONTAINMENT_CHANGE_UNSPECIFIED: _ClassVar[ContainmentChange]
    CONTAINMENT_CHANGE_BEGAN: _ClassVar[ContainmentChange]
    CONTAINMENT_CHANGE_EXTENDED: _ClassVar[ContainmentChange]
    CONTAINMENT_CHANGE_RELEASED: _ClassVar[ContainmentChange]
TARGET_KIND_UNSPECIFIED: TargetKind
TARGET_KIND_SESSION: TargetKind
TARGET_KIND_AGENT: TargetKind
TARGET_KIND_AGENT_INSTANCE: TargetKind
TARGET_KIND_CREDENTIAL: TargetKind
TARGET_KIND_SERVER: TargetKind
TARGET_KIND_TENANT: TargetKind
TARGET_KIND_PERSON: TargetKind
CONTAINMENT_ACTION_UNSPECIFIED: ContainmentAction
CONTAINMENT_ACTION_SUSPEND_SESSION: ContainmentAction
CONTAINMENT_ACTION_REVOKE_SESSION: ContainmentAction
CONTAINMENT_ACTION_REVOKE_CREDENTIAL: ContainmentAction
CONTAINMENT_ACTION_QUARANTINE_AGENT: ContainmentAction
CONTAINMENT_ACTION_BLOCK_SERVER: ContainmentAction
CONTAINMENT_ACTION_HALT_AGENTS: ContainmentAction
CONTAINMENT_ACTION_SUSPEND_PERSON: ContainmentAction
CONTAINMENT_CHANGE_UNSPECIFIED: ContainmentChange
CONTAINMENT_CHANGE_BEGAN: ContainmentChange
CONTAINMENT_CHANGE_EXTENDED: ContainmentChange
CONTAINMENT_CHANGE_RELEASED: ContainmentChange

class Target(_message.Message):
    __slots__ = ("kind", "tenant_id", "id")
    KIND_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    kind: TargetKind
    tenant_id: str
    id: str
    def __init__(self, kind: _Optional[_Union[TargetKind, str]] = ..., tenant_id: _Optional[str] = ..., id: _Optional[str] = ...) -> None: ...

class Contain(_message.Message):
    __slots__ = ("target", "action", "reason", "incident_id", "with_identities")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    WITH_IDENTITIES_FIELD_NUMBER: _ClassVar[int]
    target: Target
    action: ContainmentAction
    reason: str
    incident_id: str
    with_identities: bool
    def __init__(self, target: _Optional[_Union[Target, _Mapping]] = ..., action: _Optional[_Union[ContainmentAction, str]] = ..., reason: _Optional[str] = ..., incident_id: _Optional[str] = ..., with_identities: _Optional[bool] = ...) -> None: ...

class Release(_message.Message):
    __slots__ = ("containment_id", "reason", "incident_id", "ends_hold")
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    ENDS_HOLD_FIELD_NUMBER: _ClassVar[int]
    containment_id: int
    reason: str
    incident_id: str
    ends_hold: bool
    def __init__(self, containment_id: _Optional[int] = ..., reason: _Optional[str] = ..., incident_id: _Optional[str] = ..., ends_hold: _Optional[bool] = ...) -> None: ...

class Containment(_message.Message):
    __slots__ = ("change", "containment_id", "action", "targets", "cause_index", "reason", "incident_id", "incomplete", "in_use", "released_hold_id")
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    CONTAINMENT_ID_FIELD_NUMBER: _ClassVar[int]
    ACTION_FIELD_NUMBER: _ClassVar[int]
    TARGETS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_INDEX_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    INCIDENT_ID_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    IN_USE_FIELD_NUMBER: _ClassVar[int]
    RELEASED_HOLD_ID_FIELD_NUMBER: _ClassVar[int]
    change: ContainmentChange
    containment_id: int
    action: ContainmentAction
    targets: _containers.RepeatedCompositeFieldContainer[Target]
    cause_index: int
    reason: str
    incident_id: str
    incomplete: bool
    in_use: _containers.RepeatedCompositeFieldContainer[IdentityInUse]
    released_hold_id: int
    def __init__(self, change: _Optional[_Union[ContainmentChange, str]] = ..., containment_id: _Optional[int] = ..., action: _Optional[_Union[ContainmentAction, str]] = ..., targets: _Optional[_Iterable[_Union[Target, _Mapping]]] = ..., cause_index: _Optional[int] = ..., reason: _Optional[str] = ..., incident_id: _Optional[str] = ..., incomplete: _Optional[bool] = ..., in_use: _Optional[_Iterable[_Union[IdentityInUse, _Mapping]]] = ..., released_hold_id: _Optional[int] = ...) -> None: ...

class IdentityInUse(_message.Message):
    __slots__ = ("target", "other_sessions")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    OTHER_SESSIONS_FIELD_NUMBER: _ClassVar[int]
    target: Target
    other_sessions: int
    def __init__(self, target: _Optional[_Union[Target, _Mapping]] = ..., other_sessions: _Optional[int] = ...) -> None: ...
