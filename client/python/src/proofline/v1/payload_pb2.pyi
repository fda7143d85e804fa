from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class EraseSubject(_message.Message):
    __slots__ = ("tenant_id", "issuer", "subject", "ground", "standing")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ISSUER_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    GROUND_FIELD_NUMBER: _ClassVar[int]
    STANDING_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    issuer: str
    subject: str
    ground: str
    standing: bool
    def __init__(self, tenant_id: _Optional[str] = ..., issuer: _Optional[str] = ..., subject: _Optional[str] = ..., ground: _Optional[str] = ..., standing: _Optional[bool] = ...) -> None: ...

class ErasePayloads(_message.Message):
    __slots__ = ("tenant_id", "session_ids", "entry_index", "digests", "ground", "standing", "quotes")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_IDS_FIELD_NUMBER: _ClassVar[int]
    ENTRY_INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGESTS_FIELD_NUMBER: _ClassVar[int]
    GROUND_FIELD_NUMBER: _ClassVar[int]
    STANDING_FIELD_NUMBER: _ClassVar[int]
    QUOTES_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_ids: _containers.RepeatedScalarFieldContainer[str]
    entry_index: int
    digests: _containers.RepeatedScalarFieldContainer[bytes]
    ground: str
    standing: bool
    quotes: _containers.RepeatedCompositeFieldContainer[QuotingPayload]
    def __init__(self, tenant_id: _Optional[str] = ..., session_ids: _Optional[_Iterable[str]] = ..., entry_index: _Optional[int] = ..., digests: _Optional[_Iterable[bytes]] = ..., ground: _Optional[str] = ..., standing: _Optional[bool] = ..., quotes: _Optional[_Iterable[_Union[QuotingPayload, _Mapping]]] = ...) -> None: ...

class QuotingPayload(_message.Message):
    __slots__ = ("session_id", "digest")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    digest: bytes
    def __init__(self, session_id: _Optional[str] = ..., digest: _Optional[bytes] = ...) -> None: ...

class WithdrawErasure(_message.Message):
    __slots__ = ("tenant_id", "order_index", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    ORDER_INDEX_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    order_index: int
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., order_index: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class PayloadSelection(_message.Message):
    __slots__ = ("tenant_id", "session_ids", "names", "payloads", "first_index", "last_index", "index_gaps")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_IDS_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    FIRST_INDEX_FIELD_NUMBER: _ClassVar[int]
    LAST_INDEX_FIELD_NUMBER: _ClassVar[int]
    INDEX_GAPS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    session_ids: _containers.RepeatedScalarFieldContainer[str]
    names: _containers.RepeatedScalarFieldContainer[str]
    payloads: int
    first_index: int
    last_index: int
    index_gaps: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, tenant_id: _Optional[str] = ..., session_ids: _Optional[_Iterable[str]] = ..., names: _Optional[_Iterable[str]] = ..., payloads: _Optional[int] = ..., first_index: _Optional[int] = ..., last_index: _Optional[int] = ..., index_gaps: _Optional[_Iterable[int]] = ...) -> None: ...

class SearchScope(_message.Message):
    __slots__ = ("tenant_id", "names", "from_unix_ns", "to_unix_ns", "before_index")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    FROM_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    TO_UNIX_NS_FIELD_NUMBER: _ClassVar[int]
    BEFORE_INDEX_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    names: _containers.RepeatedScalarFieldContainer[str]
    from_unix_ns: int
    to_unix_ns: int
    before_index: int
    def __init__(self, tenant_id: _Optional[str] = ..., names: _Optional[_Iterable[str]] = ..., from_unix_ns: _Optional[int] = ..., to_unix_ns: _Optional[int] = ..., before_index: _Optional[int] = ...) -> None: ...

class SetRetention(_message.Message):
    __slots__ = ("tenant_id", "days", "reason")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    DAYS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    days: int
    reason: str
    def __init__(self, tenant_id: _Optional[str] = ..., days: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class PayloadList(_message.Message):
    __slots__ = ("payloads",)
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    payloads: _containers.RepeatedCompositeFieldContainer[DisclosedPayload]
    def __init__(self, payloads: _Optional[_Iterable[_Union[DisclosedPayload, _Mapping]]] = ...) -> None: ...

class DisclosedPayload(_message.Message):
    __slots__ = ("index", "digest", "salt", "erased_by")
    INDEX_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    ERASED_BY_FIELD_NUMBER: _ClassVar[int]
    index: int
    digest: bytes
    salt: bytes
    erased_by: int
    def __init__(self, index: _Optional[int] = ..., digest: _Optional[bytes] = ..., salt: _Optional[bytes] = ..., erased_by: _Optional[int] = ...) -> None: ...
