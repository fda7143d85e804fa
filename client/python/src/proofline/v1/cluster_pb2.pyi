from proofline.v1 import api_pb2 as _api_pb2
from proofline.v1 import completeness_pb2 as _completeness_pb2
from proofline.v1 import entry_pb2 as _entry_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ReadRecentFactsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RecentFactsPage(_message.Message):
    __slots__ = ("facts",)
    FACTS_FIELD_NUMBER: _ClassVar[int]
    facts: _containers.RepeatedCompositeFieldContainer[_completeness_pb2.IndexedEntry]
    def __init__(self, facts: _Optional[_Iterable[_Union[_completeness_pb2.IndexedEntry, _Mapping]]] = ...) -> None: ...

class ListMembersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListMembersResponse(_message.Message):
    __slots__ = ("voters", "version", "log_servers", "time_unix_ns")
    VOTERS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LOG_SERVERS_FIELD_NUMBER: _ClassVar[int]
    TIME_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    voters: _containers.RepeatedCompositeFieldContainer[_api_pb2.Member]
    version: int
    log_servers: _containers.RepeatedCompositeFieldContainer[_api_pb2.LogServer]
    time_unix_ns: int
    def __init__(self, voters: _Optional[_Iterable[_Union[_api_pb2.Member, _Mapping]]] = ..., version: _Optional[int] = ..., log_servers: _Optional[_Iterable[_Union[_api_pb2.LogServer, _Mapping]]] = ..., time_unix_ns: _Optional[int] = ...) -> None: ...

class AnnounceLogServerResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAdmissionInputsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetAdmissionInputsResponse(_message.Message):
    __slots__ = ("genesis", "nodes", "retired")
    GENESIS_FIELD_NUMBER: _ClassVar[int]
    NODES_FIELD_NUMBER: _ClassVar[int]
    RETIRED_FIELD_NUMBER: _ClassVar[int]
    genesis: _entry_pb2.Genesis
    nodes: _containers.RepeatedCompositeFieldContainer[_entry_pb2.NodeKey]
    retired: _containers.RepeatedCompositeFieldContainer[_entry_pb2.NodeKey]
    def __init__(self, genesis: _Optional[_Union[_entry_pb2.Genesis, _Mapping]] = ..., nodes: _Optional[_Iterable[_Union[_entry_pb2.NodeKey, _Mapping]]] = ..., retired: _Optional[_Iterable[_Union[_entry_pb2.NodeKey, _Mapping]]] = ...) -> None: ...

class ProveSignersRequest(_message.Message):
    __slots__ = ("log",)
    LOG_FIELD_NUMBER: _ClassVar[int]
    log: int
    def __init__(self, log: _Optional[int] = ...) -> None: ...

class AcceptClockRequest(_message.Message):
    __slots__ = ("unix_ns",)
    UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    unix_ns: int
    def __init__(self, unix_ns: _Optional[int] = ...) -> None: ...

class AcceptClockResponse(_message.Message):
    __slots__ = ("nodes",)
    NODES_FIELD_NUMBER: _ClassVar[int]
    nodes: _containers.RepeatedCompositeFieldContainer[NodeClock]
    def __init__(self, nodes: _Optional[_Iterable[_Union[NodeClock, _Mapping]]] = ...) -> None: ...

class NodeClock(_message.Message):
    __slots__ = ("name", "error", "step_s")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STEP_S_FIELD_NUMBER: _ClassVar[int]
    name: str
    error: str
    step_s: int
    def __init__(self, name: _Optional[str] = ..., error: _Optional[str] = ..., step_s: _Optional[int] = ...) -> None: ...

class FinishBackupRequest(_message.Message):
    __slots__ = ("record", "content")
    RECORD_FIELD_NUMBER: _ClassVar[int]
    CONTENT_FIELD_NUMBER: _ClassVar[int]
    record: _api_pb2.BackupRecord
    content: _api_pb2.BackupContent
    def __init__(self, record: _Optional[_Union[_api_pb2.BackupRecord, _Mapping]] = ..., content: _Optional[_Union[_api_pb2.BackupContent, str]] = ...) -> None: ...

class FinishBackupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListLossReportsRequest(_message.Message):
    __slots__ = ("tenant_id",)
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    def __init__(self, tenant_id: _Optional[str] = ...) -> None: ...
