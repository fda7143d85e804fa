"""Which certificates of a node replace the profile's."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from proofline.collector._profile import Tls
from proofline.collector._renewal import due_key, install

ROOT, OWN, STRANGER = (Ed25519PrivateKey.generate() for _ in range(3))


def certificate(days, key=OWN, signer=ROOT, name="gateway"):
    """Returns one that lasts 90 days, and ends in `days`."""
    end = datetime.now(UTC) + timedelta(days=days)
    uri = x509.UniformResourceIdentifier(f"spiffe://example.org/{name}")
    root = x509.Name.from_rfc4514_string("CN=root")
    builder = x509.CertificateBuilder(
        root, root, key.public_key(), 1, end - timedelta(days=90), end
    )
    builder = builder.add_extension(x509.SubjectAlternativeName([uri]), False)
    builder = builder.add_extension(x509.BasicConstraints(key is ROOT, None), True)
    return builder.sign(signer, None).public_bytes(Encoding.PEM)


def files(directory, own):
    path = directory / "tls.pem"
    path.write_bytes(own)
    return Tls(certificate(80, key=ROOT), own, b"", path)


@pytest.mark.parametrize(("days", "is_due"), [(31, False), (29, True), (-200, True)])
def test_certificate_is_due_in_its_last_month(tmp_path, days, is_due):
    assert (due_key(files(tmp_path, certificate(days))) is not None) == is_due


def test_only_a_later_certificate_is_installed(tmp_path):
    tls, renewed = files(tmp_path, certificate(-1)), certificate(80)
    assert not install(tls, certificate(-2))
    assert install(tls, renewed)
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [renewed]


@pytest.mark.parametrize(
    ("offered", "reason"),
    [
        (certificate(80, key=STRANGER), "another key or name"),
        (certificate(80, name="admin"), "another key or name"),
        (certificate(100), "not valid yet"),
        (certificate(80, signer=STRANGER), "did not sign"),
        (certificate(80, signer=STRANGER) + certificate(80, STRANGER), "did not sign"),
    ],
    ids=["key", "name", "future", "root", "signed by a leaf"],
)
def test_unusable_certificate_changes_nothing(tmp_path, offered, reason):
    tls = files(tmp_path, certificate(5))
    with pytest.raises(ValueError, match=reason):
        install(tls, offered)
    assert tls.certificate_path.read_bytes() == tls.certificate


def test_file_with_a_key_is_not_overwritten(tmp_path):
    key = b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
    with pytest.raises(ValueError, match="also holds a key"):
        install(files(tmp_path, certificate(5) + key), certificate(80))
