"""Decides when the profile's certificate is due, and installs its renewal."""

from __future__ import annotations

import hashlib
import os
import re
import tempfile
import time
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ._profile import Tls

_WINDOW_S = 30 * 86_400
_OTHER_PEM = re.compile(rb"-----BEGIN (?!CERTIFICATE-----)")

# What reading, checking and writing a certificate can raise.
RENEWAL_ERRORS = (
    OSError,
    ValueError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.ExtensionNotFound,
    x509.InvalidVersion,
)


def due_key(tls: Tls) -> bytes | None:
    """Returns the key's hash, if 30 days or a third of the certificate are left."""
    own = x509.load_pem_x509_certificates(tls.certificate)[0]
    end = own.not_valid_after_utc.timestamp()
    life_s = end - own.not_valid_before_utc.timestamp()
    is_due = end - time.time() < max(_WINDOW_S, life_s / 3)
    return _key_hash(own) if is_due else None


def install(tls: Tls, pem: bytes) -> bool:
    """Writes a chain that a node sent, and returns whether it ends later."""
    own = x509.load_pem_x509_certificates(tls.certificate)[0]
    chain = x509.load_pem_x509_certificates(pem)
    renewed = chain[0]
    if renewed.not_valid_after_utc <= own.not_valid_after_utc:
        return False

    if _key_hash(renewed) != _key_hash(own) or not _names(own) <= _names(renewed):
        raise ValueError("a node sent one for another key or name")
    if renewed.not_valid_before_utc.timestamp() > time.time():
        raise ValueError("a node sent one that is not valid yet")
    roots = x509.load_pem_x509_certificates(tls.roots)
    is_linked = all(map(_is_issued_by, chain, chain[1:], strict=False))
    if not (is_linked and any(_is_issued_by(chain[-1], root) for root in roots)):
        raise ValueError("a node sent one that the profile's roots did not sign")
    if _OTHER_PEM.search(tls.certificate):
        raise ValueError("its file also holds a key: move that into another file")

    content = b"".join(link.public_bytes(Encoding.PEM) for link in chain)
    _replace(tls.certificate_path.resolve(), content)
    return True


def _key_hash(certificate: x509.Certificate) -> bytes:
    key = certificate.public_key()
    encoded = key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(encoded).digest()


def _names(certificate: x509.Certificate) -> set[x509.GeneralName]:
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return set(names.value)


def _is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
        return issuer.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except InvalidSignature, TypeError, ValueError, x509.ExtensionNotFound:
        return False


def _replace(path: Path, content: bytes) -> None:
    """A crash leaves the old certificate or the new one."""
    descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with open(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        os.chmod(temporary, path.stat().st_mode)
        os.replace(temporary, path)
    finally:
        Path(temporary).unlink(missing_ok=True)
