"""`proofline log tail --out`, as a validating pipeline and rsyslog read it."""

import base64
import functools
import hashlib
import json
import os
import time

import jsonschema
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from ledger import REGISTRARS, RITA, SUITE, Ledger, event, intent, until
from ocsf_json_schema import OcsfJsonSchemaEmbedded, get_ocsf_schema

HAPPENED_MS = 1_750_000_000_123


@functools.cache
def validator(version, class_uid, *profiles):
    schemas = OcsfJsonSchemaEmbedded(get_ocsf_schema(version=version))
    return jsonschema.Draft202012Validator(schemas.get_class_schema(schemas.lookup_class_name_from_uid(class_uid), list(profiles)))


def valid(text):
    lines = [json.loads(line) for line in text.splitlines()]
    for line in lines:
        validator(line["metadata"]["version"], line["class_uid"], *line["metadata"].get("profiles", [])).validate(line)
    assert len({line["metadata"]["uid"] for line in lines}) == len(lines) > 0
    return lines


def written(directory):
    return b"".join(path.read_bytes() for path in sorted(directory.glob("*.jsonl")))


def has(directory, index):
    return f'"entry_index":"{index}"'.encode() in written(directory)


def vkey(name, key):
    return f"{name}+{hashlib.sha256(name.encode() + bytes([10]) + key).hexdigest()[:8]}+{base64.b64encode(key).decode()}"


def test_every_entry_validates_with_its_verdict(ledger, tmp_path):
    first = ledger.append(
        intent("a", "read", event_id="01" * 16, observed_unix_ns=HAPPENED_MS * 10**6),
        event("a", action_outcome={"intent_event_id": "01" * 16, "status": "failed"}),
        intent("a", "transfer"),
        intent("a", "sudo"),
        intent("b", "steal"),
        {"attribution": {"unattributed": "system_internal"}, "heartbeat": {}},
    )
    ledger.json(f"approval deny {first + 2} --reason no {RITA}")
    ledger.json(f"contain release 1 --reason over {RITA} --signer sam=keys/sam.key.pem")
    ledger.json(f"session seal b --reason over {RITA}")
    rejected = ledger.append(intent("b", "read"), code=1)
    of_lineage = valid(ledger.run("proofline lineage --session a --format ocsf").stdout)
    end = int(ledger.json(f"log tail --once --out {tmp_path} --format ocsf")["next_index"])

    lines = valid(written(tmp_path))
    entries = [line for line in lines if line["class_uid"] != 2004]
    assert [line["metadata"]["sequence"] for line in entries] == list(range(end))
    assert all(line in lines for line in of_lineage)
    assert [(it["action_id"], it["action"], it["status_id"]) for it in entries[first : first + 5]] == [
        (1, "Allowed", 0),
        (1, "Allowed", 2),
        (99, "REQUIRE_APPROVAL", 0),
        (99, "STEP_UP", 0),
        (2, "Denied", 2),
    ]
    assert (entries[first]["time"], entries[first]["actor"]["app_uid"]) == (HAPPENED_MS, "support")
    assert abs(entries[first]["metadata"]["logged_time"] / 1000 - time.time()) < 600
    assert [it["activity_name"] for it in lines if it["class_uid"] == 7001] == ["Isolate", "Restore"]
    assert {"transfer", "sudo", "steal"} <= {it["finding_info"]["title"] for it in lines if it["class_uid"] == 2004}
    [answer] = [it for it in entries if it.get("api", {}).get("operation") == "resolve approval"]
    assert (answer["action"], answer["actor"]["user"]["uid"], answer["unmapped"]["intent_index"]) == ("Denied", "rita", str(first + 2))
    assert (entries[rejected]["status_id"], entries[rejected]["status_code"]) == (2, "SESSION_SEALED")
    assert "other format" in ledger.run(f"proofline log tail --once --out {tmp_path} --format json", code=2).stderr


def test_rsyslog_gets_lines_once_despite_kills(ledger, tmp_path):
    out, siem = tmp_path / "proofline", tmp_path / "siem.jsonl"
    out.mkdir()
    siem.touch()
    settings = (SUITE / "rsyslog.conf").read_text().replace("/var/log", str(tmp_path)).replace("/var/spool/rsyslog", str(tmp_path))
    (tmp_path / "rsyslog.conf").write_text(settings)
    tail = f"proofline log tail --out {out} --file-size 200K"
    with ledger.beside(f"rsyslogd -n -iNONE -f {tmp_path}/rsyslog.conf", tmp_path / "rsyslog.log"):
        for turn in range(6):
            ledger.append(*[intent(f"k{turn}", "refund", "crm://" + "é" * (5000 if n == 0 else n)) for n in range(200)])
            before = len(written(out))
            with ledger.beside(tail, tmp_path / "log"):
                until(lambda before=before: len(written(out)) > before)
        with ledger.beside(tail, tmp_path / "log"):
            last = ledger.append(intent("live", "read"))
            until(lambda: has(out, last))
            assert "another `proofline log tail`" in ledger.run(tail, code=1).stderr
        ledger.run(f"{tail} --once")
        until(lambda: siem.stat().st_size >= len(written(out)))
    ledger.run(f"proofline log tail --once --out {tmp_path}/undisturbed")
    assert written(tmp_path / "undisturbed").startswith(written(out))
    assert len(list(out.iterdir())) > 5
    assert sorted(siem.read_bytes().splitlines()) == sorted(written(out).splitlines())


def test_feed_waits_for_a_trusted_checkpoint(ledger, tmp_path):
    policy, out, log = ledger.root / "policy.txt", tmp_path / "out", tmp_path / "log"
    trusting = policy.read_text()

    def require(how_many, key):
        lines = f"witness far {vkey('far.example', key)}\ngroup both {how_many} nodes far\nquorum both"
        policy.with_suffix(".new").write_text(trusting.replace("quorum nodes", lines))
        os.replace(policy.with_suffix(".new"), policy)

    index = ledger.append(intent("p", "read"))
    require("all", b"\4" + Ed25519PrivateKey.generate().public_key().public_bytes_raw())
    ledger.run(f"proofline log tail --once --out {out}", code=3)
    with ledger.beside(f"proofline log tail --out {out} --from {index}", log):
        until(lambda: "waiting at entry" in log.read_text())
        assert written(out) == b""
        require("any", b"\6" + bytes(1312))
        until(lambda: has(out, index))
    assert "ML-DSA-44" in ledger.run("proofline evidence checkpoint").stderr
    require("all", b"\6" + bytes(1312))
    ledger.run("proofline evidence checkpoint", code=3)
    policy.write_text(trusting)


def test_feed_continues_over_outage_and_new_log(ledger, tmp_path):
    out, log = tmp_path / "out", tmp_path / "log"
    with Ledger(tmp_path / "cluster").running("--nodes 3") as other:
        with other.beside(f"proofline --timeout 1 log tail --out {out} --format json", log):
            until(lambda: has(out, 1))
            other.run(f"proofline-cluster down --dir {other.root}")
            until(lambda: "waiting at entry" in log.read_text())
            other.run(f"proofline-cluster up --dir {other.root} --insecure-loopback")
            other.json(f"cluster logs end --reason year {REGISTRARS}")
            last = other.append(intent("next", "read"))
            until(lambda: has(out, last))
        other.run(f"proofline log tail --once --out {out}")
        other.run(f"proofline log tail --once --out {tmp_path}/ocsf")
        entries = [json.loads(line)["core"] for line in other.run("proofline log tail --once --from 0 --output json").stdout.splitlines()]
    in_files = [json.loads(line)["core"] for line in written(out).splitlines()]
    assert in_files == entries[: len(in_files)]
    assert len({it["metadata"]["log_name"] for it in valid(written(tmp_path / "ocsf"))}) == 2
    assert "from this ledger" in ledger.run(f"proofline log tail --once --out {out}", code=1).stderr
