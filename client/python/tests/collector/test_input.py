"""Bad events, profiles and keys are refused early, by name."""

import base64
import subprocess
import sys

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from fake_ledger import SEED

from proofline.collector import (
    PROMPT,
    Collector,
    ConfigError,
    InvalidEvent,
    JournalError,
    Session,
)
from proofline.collector._profile import read_seed
from proofline.v1 import event_pb2 as pb

SESSION = Session("run-42", agent="billing-01", subject="00u1")
NOTE = SESSION.event(pb.Annotation(key="note"))
UNKNOWN_FIELD = b"\xf8\x7f\x01"


def intent(*resources):
    return SESSION.event(pb.ActionIntent(resources=resources))


@pytest.mark.parametrize(
    ("event", "content", "message"),
    [
        (intent({"uri": "x" * 60_000}), {}, r"action_intent\.resources\[0\]\.uri"),
        (intent({"tags": ["x"] * 65}), {}, r"resources\[0\]\.tags has 65 values"),
        (SESSION.event(pb.Annotation(), event_id=b"short"), {}, "event_id"),
        (Session("a\nb", "c", "d").event(pb.Annotation()), {}, "session.session_id"),
        (pb.Event(), {}, "no body"),
        (pb.Annotation(), {}, "expected an Event"),
        (pb.Event.FromString(NOTE.SerializeToString() + UNKNOWN_FIELD), {}, "not know"),
        (NOTE, {PROMPT: bytes((1 << 20) + 1)}, "'prompt' has 1,048,577 bytes"),
        (NOTE, {PROMPT: "\ud800"}, "'prompt' is not valid Unicode"),
        (NOTE, {PROMPT: {"a": 1}}, "'prompt' must be text, not dict"),
        (pb.Event(annotation={}), {PROMPT: "a"}, "could never be erased"),
    ],
)
def test_bad_event_is_refused_before_signing(
    ledger, collector, event, content, message
):
    with pytest.raises(InvalidEvent, match=message):
        collector.append(event, content)

    collector.close()
    assert ledger.epoch == 0


@pytest.mark.parametrize(
    ("events", "message"),
    [
        ([], "not 0"),
        ([NOTE] * 4_097, "not 4,097"),
        ([intent({"uri": "x" * 50_000})] * 100, "split it"),
        ([NOTE, pb.Event()], r"events\[1\]"),
    ],
)
def test_bad_batch_is_refused_before_signing(ledger, collector, events, message):
    with pytest.raises(InvalidEvent, match=message):
        collector.append_batch(events)

    collector.close()
    assert ledger.epoch == 0


def test_event_id_needs_apply_version_4(ledger, collector):
    ledger.apply_version = 3
    event = SESSION.event(pb.Annotation(), event_id=bytes(16))
    with pytest.raises(ConfigError, match="needs the upgrade to apply version 4"):
        collector.append(event)

    assert not collector.append(event, deduplicate=False).event.deduplicate


def test_action_digest_depends_on_the_arguments_alone(collector):
    digests = [
        collector.propose(intent(), arguments).receipt.event.action_intent.action_digest
        for arguments in ("10", "10", "99000")
    ]
    assert digests[0] == digests[1] != digests[2]


def test_owners_of_a_resource_own_arguments_and_result(collector):
    decision = collector.propose(intent({"tags": ["owner:Dana S"]}), "{}")
    outcome = collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED, "done")

    events = (decision.receipt.event, outcome.event)
    assert [it.payloads[0].key_ref for it in events] == ["owners:Dana%20S"] * 2


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("origin =", "orgin =", "unknown key orgin"),
        ("[collector]", "[operator]", "access join collector"),
        ("127.0.0.1", "ledger.example", "loopback only"),
        ("http:", "https:", r"needs a \[tls\] table"),
        ('"key.pem"', '"absent.pem"', "cannot read .*absent.pem"),
        ('"key.pem"', "7", "collector.key"),
        ("example/agents", "example/other", "no log key for ledger.example/other"),
        ('tenant = "acme"', 'vantage = "above"', "'above' is not a vantage"),
    ],
)
def test_bad_profile_is_refused(ledger, old, new, message):
    ledger.profile.write_text(ledger.profile.read_text().replace(old, new))
    with pytest.raises(ConfigError, match=message):
        Collector(ledger.profile)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_that_windows_saved_are_read(ledger, encoding):
    for name in ("profile.toml", "key.pem", "ledger.policy"):
        file = ledger.profile.with_name(name)
        file.write_bytes(file.read_text().replace("\n", "\r\n").encode(encoding))

    with Collector(ledger.profile) as collector:
        assert collector.append(intent({"uri": "mailto:fay@acme.example"})).proof


def test_key_that_others_may_read_is_refused(ledger):
    ledger.profile.with_name("key.pem").chmod(0o644)
    with pytest.raises(ConfigError, match="chmod 600"):
        Collector(ledger.profile)


def test_key_in_pkcs8_version_2_is_read(tmp_path):
    public = Ed25519PrivateKey.from_private_bytes(SEED).public_key().public_bytes_raw()
    der = bytes.fromhex(f"3051020101300506032b657004220420{SEED.hex()}812100") + public
    key = tmp_path / "key.pem"
    key.touch(mode=0o600)
    key.write_bytes(
        b"-----BEGIN PRIVATE KEY-----\n%s-----END PRIVATE KEY-----\n"
        % base64.encodebytes(der)
    )

    assert read_seed(key) == SEED


def test_damaged_journal_is_refused(ledger):
    Collector(ledger.profile).close()
    (ledger.profile.parent / "journals/gateway-0.sqlite3").write_text("not a database")
    with pytest.raises(JournalError, match=r"gateway-0\.sqlite3"):
        Collector(ledger.profile)


def test_import_without_the_extra_says_how_to_install_it():
    # Without `site`, no installed package can be imported.
    code = "import proofline; print('imported'); import proofline.collector"
    run = subprocess.run(
        [sys.executable, "-S", "-c", code], capture_output=True, text=True, check=False
    )
    assert run.stdout == "imported\n"
    assert "pip install 'proofline[collector]'" in run.stderr
