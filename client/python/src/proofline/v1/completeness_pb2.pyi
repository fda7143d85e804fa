from proofline.v1 import entry_pb2 as _entry_pb2
from proofline.v1 import severity_pb2 as _severity_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Dimension(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DIMENSION_UNSPECIFIED: _ClassVar[Dimension]
    DIMENSION_SESSION: _ClassVar[Dimension]
    DIMENSION_PARENT_SESSION: _ClassVar[Dimension]
    DIMENSION_AGENT: _ClassVar[Dimension]
    DIMENSION_PRINCIPAL: _ClassVar[Dimension]
    DIMENSION_RESOURCE: _ClassVar[Dimension]
    DIMENSION_TOOL: _ClassVar[Dimension]
    DIMENSION_SERVER: _ClassVar[Dimension]
    DIMENSION_SYSTEM: _ClassVar[Dimension]
    DIMENSION_CREDENTIAL: _ClassVar[Dimension]
    DIMENSION_COLLECTOR: _ClassVar[Dimension]
    DIMENSION_RULE: _ClassVar[Dimension]
    DIMENSION_KIND: _ClassVar[Dimension]
    DIMENSION_ACTIVITY: _ClassVar[Dimension]
    DIMENSION_LINK: _ClassVar[Dimension]

class LineageDirection(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LINEAGE_DIRECTION_UNSPECIFIED: _ClassVar[LineageDirection]
    LINEAGE_DIRECTION_UP: _ClassVar[LineageDirection]
    LINEAGE_DIRECTION_DOWN: _ClassVar[LineageDirection]
    LINEAGE_DIRECTION_BOTH: _ClassVar[LineageDirection]

class DataLinks(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    DATA_LINKS_UNSPECIFIED: _ClassVar[DataLinks]
    DATA_LINKS_MEMORY: _ClassVar[DataLinks]
    DATA_LINKS_ALL: _ClassVar[DataLinks]
DIMENSION_UNSPECIFIED: Dimension
DIMENSION_SESSION: Dimension
DIMENSION_PARENT_SESSION: Dimension
DIMENSION_AGENT: Dimension
DIMENSION_PRINCIPAL: Dimension
DIMENSION_RESOURCE: Dimension
DIMENSION_TOOL: Dimension
DIMENSION_SERVER: Dimension
DIMENSION_SYSTEM: Dimension
DIMENSION_CREDENTIAL: Dimension
DIMENSION_COLLECTOR: Dimension
DIMENSION_RULE: Dimension
DIMENSION_KIND: Dimension
DIMENSION_ACTIVITY: Dimension
DIMENSION_LINK: Dimension
LINEAGE_DIRECTION_UNSPECIFIED: LineageDirection
LINEAGE_DIRECTION_UP: LineageDirection
LINEAGE_DIRECTION_DOWN: LineageDirection
LINEAGE_DIRECTION_BOTH: LineageDirection
DATA_LINKS_UNSPECIFIED: DataLinks
DATA_LINKS_MEMORY: DataLinks
DATA_LINKS_ALL: DataLinks

class Key(_message.Message):
    __slots__ = ("dimension", "tenant_id", "value")
    DIMENSION_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    dimension: Dimension
    tenant_id: str
    value: str
    def __init__(self, dimension: _Optional[_Union[Dimension, str]] = ..., tenant_id: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class KeyRange(_message.Message):
    __slots__ = ("key", "count", "root", "map_path", "other_key", "other_value", "indexes", "range_path")
    KEY_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    ROOT_FIELD_NUMBER: _ClassVar[int]
    MAP_PATH_FIELD_NUMBER: _ClassVar[int]
    OTHER_KEY_FIELD_NUMBER: _ClassVar[int]
    OTHER_VALUE_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    INDEXES_FIELD_NUMBER: _ClassVar[int]
    RANGE_PATH_FIELD_NUMBER: _ClassVar[int]
    key: Key
    count: int
    root: bytes
    map_path: _containers.RepeatedScalarFieldContainer[bytes]
    other_key: bytes
    other_value: bytes
    indexes: _containers.RepeatedScalarFieldContainer[int]
    range_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, key: _Optional[_Union[Key, _Mapping]] = ..., count: _Optional[int] = ..., root: _Optional[bytes] = ..., map_path: _Optional[_Iterable[bytes]] = ..., other_key: _Optional[bytes] = ..., other_value: _Optional[bytes] = ..., indexes: _Optional[_Iterable[int]] = ..., range_path: _Optional[_Iterable[bytes]] = ..., **kwargs) -> None: ...

class IndexedEntry(_message.Message):
    __slots__ = ("index", "entry")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    ENTRY_FIELD_NUMBER: _ClassVar[int]
    index: int
    entry: bytes
    def __init__(self, index: _Optional[int] = ..., entry: _Optional[bytes] = ...) -> None: ...

class StatementPart(_message.Message):
    __slots__ = ("statement", "batch_path")
    STATEMENT_FIELD_NUMBER: _ClassVar[int]
    BATCH_PATH_FIELD_NUMBER: _ClassVar[int]
    statement: _entry_pb2.BatchStatement
    batch_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, statement: _Optional[_Union[_entry_pb2.BatchStatement, _Mapping]] = ..., batch_path: _Optional[_Iterable[bytes]] = ...) -> None: ...

class LineageQuestion(_message.Message):
    __slots__ = ("starts", "direction", "depth", "kinds", "from_index", "to_index", "from_unix_ns", "to_unix_ns")
    STARTS_FIELD_NUMBER: _ClassVar[int]
    DIRECTION_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    FROM_INDEX_FIELD_NUMBER: _ClassVar[int]
    TO_INDEX_FIELD_NUMBER: _ClassVar[int]
    FROM_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    starts: _containers.RepeatedCompositeFieldContainer[Key]
    direction: LineageDirection
    depth: int
    kinds: _containers.RepeatedScalarFieldContainer[Dimension]
    from_index: int
    to_index: int
    from_unix_ns: int
    to_unix_ns: int
    def __init__(self, starts: _Optional[_Iterable[_Union[Key, _Mapping]]] = ..., direction: _Optional[_Union[LineageDirection, str]] = ..., depth: _Optional[int] = ..., kinds: _Optional[_Iterable[_Union[Dimension, str]]] = ..., from_index: _Optional[int] = ..., to_index: _Optional[int] = ..., from_unix_ns: _Optional[int] = ..., to_unix_ns: _Optional[int] = ...) -> None: ...

class LineagePage(_message.Message):
    __slots__ = ("number", "last", "question", "checkpoint", "commitment_index", "ranges", "entries", "log_path", "statements", "unsigned")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    LAST_FIELD_NUMBER: _ClassVar[int]
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    COMMITMENT_INDEX_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    LOG_PATH_FIELD_NUMBER: _ClassVar[int]
    STATEMENTS_FIELD_NUMBER: _ClassVar[int]
    UNSIGNED_FIELD_NUMBER: _ClassVar[int]
    number: int
    last: bool
    question: LineageQuestion
    checkpoint: bytes
    commitment_index: int
    ranges: _containers.RepeatedCompositeFieldContainer[KeyRange]
    entries: _containers.RepeatedCompositeFieldContainer[IndexedEntry]
    log_path: _containers.RepeatedScalarFieldContainer[bytes]
    statements: _containers.RepeatedCompositeFieldContainer[StatementPart]
    unsigned: bool
    def __init__(self, number: _Optional[int] = ..., last: _Optional[bool] = ..., question: _Optional[_Union[LineageQuestion, _Mapping]] = ..., checkpoint: _Optional[bytes] = ..., commitment_index: _Optional[int] = ..., ranges: _Optional[_Iterable[_Union[KeyRange, _Mapping]]] = ..., entries: _Optional[_Iterable[_Union[IndexedEntry, _Mapping]]] = ..., log_path: _Optional[_Iterable[bytes]] = ..., statements: _Optional[_Iterable[_Union[StatementPart, _Mapping]]] = ..., unsigned: _Optional[bool] = ...) -> None: ...

class Registrations(_message.Message):
    __slots__ = ("entries", "log_path")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    LOG_PATH_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedCompositeFieldContainer[IndexedEntry]
    log_path: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, entries: _Optional[_Iterable[_Union[IndexedEntry, _Mapping]]] = ..., log_path: _Optional[_Iterable[bytes]] = ...) -> None: ...

class WalkQuery(_message.Message):
    __slots__ = ("question", "data", "instances", "horizon", "all_heirs")
    QUESTION_FIELD_NUMBER: _ClassVar[int]
    DATA_FIELD_NUMBER: _ClassVar[int]
    INSTANCES_FIELD_NUMBER: _ClassVar[int]
    HORIZON_FIELD_NUMBER: _ClassVar[int]
    ALL_HEIRS_FIELD_NUMBER: _ClassVar[int]
    question: LineageQuestion
    data: DataLinks
    instances: _containers.RepeatedCompositeFieldContainer[Key]
    horizon: int
    all_heirs: bool
    def __init__(self, question: _Optional[_Union[LineageQuestion, _Mapping]] = ..., data: _Optional[_Union[DataLinks, str]] = ..., instances: _Optional[_Iterable[_Union[Key, _Mapping]]] = ..., horizon: _Optional[int] = ..., all_heirs: _Optional[bool] = ...) -> None: ...
