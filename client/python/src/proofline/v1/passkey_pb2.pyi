from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Passkey(_message.Message):
    __slots__ = ("credential_id", "public_key", "page_origin")
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    PUBLIC_KEY_FIELD_NUMBER: _ClassVar[int]
    PAGE_ORIGIN_FIELD_NUMBER: _ClassVar[int]
    credential_id: bytes
    public_key: bytes
    page_origin: str
    def __init__(self, credential_id: _Optional[bytes] = ..., public_key: _Optional[bytes] = ..., page_origin: _Optional[str] = ...) -> None: ...

class RegisterPasskey(_message.Message):
    __slots__ = ("operator_id", "passkey", "tenants", "tenant_id")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    PASSKEY_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    passkey: Passkey
    tenants: _containers.RepeatedCompositeFieldContainer[PasskeyTenant]
    tenant_id: str
    def __init__(self, operator_id: _Optional[str] = ..., passkey: _Optional[_Union[Passkey, _Mapping]] = ..., tenants: _Optional[_Iterable[_Union[PasskeyTenant, _Mapping]]] = ..., tenant_id: _Optional[str] = ...) -> None: ...

class PasskeyTenant(_message.Message):
    __slots__ = ("tenant_id", "subject", "confirms_only", "groups")
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    CONFIRMS_ONLY_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    tenant_id: str
    subject: str
    confirms_only: bool
    groups: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, tenant_id: _Optional[str] = ..., subject: _Optional[str] = ..., confirms_only: _Optional[bool] = ..., groups: _Optional[_Iterable[str]] = ...) -> None: ...

class RevokePasskey(_message.Message):
    __slots__ = ("operator_id", "credential_id", "reason", "tenant_id")
    OPERATOR_ID_FIELD_NUMBER: _ClassVar[int]
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    TENANT_ID_FIELD_NUMBER: _ClassVar[int]
    operator_id: str
    credential_id: bytes
    reason: str
    tenant_id: str
    def __init__(self, operator_id: _Optional[str] = ..., credential_id: _Optional[bytes] = ..., reason: _Optional[str] = ..., tenant_id: _Optional[str] = ...) -> None: ...

class PasskeyAssertion(_message.Message):
    __slots__ = ("credential_id", "authenticator_data", "client_data_json")
    CREDENTIAL_ID_FIELD_NUMBER: _ClassVar[int]
    AUTHENTICATOR_DATA_FIELD_NUMBER: _ClassVar[int]
    CLIENT_DATA_JSON_FIELD_NUMBER: _ClassVar[int]
    credential_id: bytes
    authenticator_data: bytes
    client_data_json: bytes
    def __init__(self, credential_id: _Optional[bytes] = ..., authenticator_data: _Optional[bytes] = ..., client_data_json: _Optional[bytes] = ...) -> None: ...
