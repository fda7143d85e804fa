"""Reads a collector's profile, as `proofline access join answer` writes it."""

from __future__ import annotations

import base64
import ipaddress
import os
import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from proofline._text import read_text
from proofline.v1 import event_pb2

from ._errors import ConfigError

_KEYS = {"origin", "endpoints", "policy", "tls", "collector"}
_UNUSED_KEYS = {"discover", "logs", "tenant_keys", "operator"}

_PEM = re.compile(
    rb"-----BEGIN PRIVATE KEY-----([A-Za-z0-9+/=\s]+)-----END PRIVATE KEY-----"
)
# An Ed25519 key in PKCS#8 version 1 or 2, as far as its seed. Releases up to 0.3.0
# wrote version 2, which `cryptography` 46 cannot read.
_PKCS8 = re.compile(
    rb"\x30.\x02\x01[\x00\x01]\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20(.{32})",
    re.DOTALL,
)


@dataclass(frozen=True)
class Tls:
    """The contents of the PEM files for mutual TLS."""

    roots: bytes
    certificate: bytes
    key: bytes = field(repr=False)
    certificate_path: Path


@dataclass(frozen=True)
class Endpoint:
    """A node's `host:port`. Without `tls`, it is on this machine."""

    address: str
    tls: Tls | None


@dataclass(frozen=True)
class Profile:
    path: Path
    origin: str
    endpoints: tuple[Endpoint, ...]
    policy: Path
    collector_id: str
    key: Path
    tenant: str
    vantage: event_pb2.Vantage


def read_profile(path: Path) -> Profile:
    try:
        table = tomllib.loads(read_file(path).decode())
        return _parse_profile(path, table)
    except ValueError as error:
        raise ConfigError(f"{path}: {error}") from error


def read_seed(path: Path) -> bytes:
    """Returns the seed of an Ed25519 key file."""
    pem = _PEM.search(read_file(path))
    if os.name == "posix" and path.stat().st_mode & 0o077:
        raise ConfigError(f"others may read the key {path}: run chmod 600 on it")

    try:
        key = _PKCS8.match(base64.b64decode(pem[1])) if pem else None
    except ValueError as error:
        raise ConfigError(f"the key {path} is damaged: {error}") from error
    if key is None:
        raise ConfigError(
            f"{path} is not an Ed25519 key in PKCS#8 PEM without a passphrase"
        )
    return key[1]


def read_file(path: Path) -> bytes:
    """Returns a text file as UTF-8."""
    try:
        return read_text(path).encode()
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {error.strerror}") from error
    except UnicodeDecodeError:
        raise ConfigError(f"{path} is not Unicode text: save it as UTF-8") from None


def _parse_profile(path: Path, table: dict[str, Any]) -> Profile:
    if unknown := sorted(table.keys() - _KEYS - _UNUSED_KEYS):
        raise ValueError(f"unknown key {unknown[0]}")
    if "collector" not in table:
        raise ValueError(
            "no [collector] table: get a collector's profile with "
            "`proofline access join collector`"
        )

    tls = None
    if "tls" in table:
        names = ("tls.roots", "tls.certificate", "tls.key")
        roots, certificate, key = (path.parent / _text(table, name) for name in names)
        tls = Tls(read_file(roots), read_file(certificate), read_file(key), certificate)

    urls = table.get("endpoints")
    if not isinstance(urls, list) or not urls:
        raise ValueError("endpoints must be a list of one or more URLs")

    return Profile(
        path=path,
        origin=_text(table, "origin"),
        endpoints=tuple(_parse_endpoint(str(url), tls) for url in urls),
        policy=path.parent / _text(table, "policy"),
        collector_id=_text(table, "collector.id"),
        key=path.parent / _text(table, "collector.key"),
        tenant=_text(table, "collector.tenant", default=""),
        vantage=_parse_vantage(_text(table, "collector.vantage", "self-reported")),
    )


def _text(table: dict[str, Any], name: str, default: str | None = None) -> str:
    value: Any = table
    for key in name.split("."):
        value = value.get(key, default) if isinstance(value, dict) else None

    if not isinstance(value, str):
        raise ValueError(f"{name} is missing, or is not a string")
    return value


def _parse_vantage(text: str) -> event_pb2.Vantage:
    name = "VANTAGE_" + text.upper().replace("-", "_")
    vantage: event_pb2.Vantage | None = getattr(event_pb2, name, None)
    if not vantage:
        raise ValueError(f"collector.vantage {text!r} is not a vantage")
    return vantage


def _parse_endpoint(text: str, tls: Tls | None) -> Endpoint:
    url = urlsplit(text)
    is_bare = url.path in ("", "/") and not url.query and url.port is not None
    if url.scheme not in ("http", "https") or not url.hostname or not is_bare:
        raise ValueError(f"endpoint {text!r} is not https://HOST:PORT")

    if url.scheme == "http":
        if not _is_loopback(url.hostname):
            raise ValueError(f"endpoint {text!r}: http:// is for loopback only")
        return Endpoint(url.netloc, None)

    if tls is None:
        raise ValueError(f"endpoint {text!r} needs a [tls] table")
    return Endpoint(url.netloc, tls)


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
