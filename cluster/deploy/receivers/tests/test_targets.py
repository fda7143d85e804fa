"""`proofline event import audit` and `proofline review unasked`."""

import gzip
import json

import pytest
from ledger import ALICE, ISSUER, intent
from test_feed import HAPPENED_MS, valid, written

IMPORT = f"event import audit --collector target --key target.pem --issuer {ISSUER} --rename arn:aws:s3:::=s3://"


def record(name, agent="support", after_s=1, activity=2, **session):
    return {
        "class_uid": 6003,
        "category_uid": 6,
        "activity_id": activity,
        "type_uid": 600300 + activity,
        "severity_id": 1,
        "status_id": 1,
        "time": HAPPENED_MS + after_s * 1000,
        "metadata": {"version": "1.8.0", "uid": name, "product": {"name": "Storage"}},
        "api": {"operation": "GetObject", "service": {"name": "s3"}},
        "actor": {"user": {"uid": "dana@acme.example"}, "session": session} | ({"app_uid": agent} if agent else {}),
        "src_endpoint": {"name": "not-an-agent"},
        "resources": [{"uid": "arn:aws:s3:::files"}, {"uid": f"arn:aws:s3:::files/{name}"}],
    }


def lines(*records):
    return "\n".join(map(json.dumps, records))


def asks(name, session="run", tool="get"):
    credential = {"credential_id": "key"}
    return intent(session, tool, f"s3://files/{name}", "resource_read", credential=credential, observed_unix_ns=HAPPENED_MS * 10**6)


def test_only_allowed_intent_explains_an_access(ledger):
    ledger.json(f"agent register support --business-owner a --technical-owner b --revocation-path {ISSUER} {ALICE}")
    ledger.append(*map(asks, ["by-key", "by-session", "late", "early", "deleted", "other-key", "refused"]))
    refused = ledger.append(asks("refused", "second", "transfer"))
    records = lines(
        record("by-key", credential_uid="key"),
        record("by-session", uid="run"),
        record("told-later", uid="run"),
        record("early", after_s=-61, uid="run"),
        record("deleted", activity=4, uid="run"),
        record("other-key", credential_uid="stolen"),
        record("other-resource", uid="run"),
        record("refused", credential_uid="key"),
        record("late", after_s=301, uid="run"),
        record("nameless", agent=None, after_s=400, uid="run"),
        record("shadow", agent="shadow", after_s=500, uid="run"),
    )
    valid(records)
    assert ledger.json(f"{IMPORT} -", f"{records}\n{records}")["summary"]["appended"] == "11"
    assert ledger.json(f"{IMPORT} -", records)["summary"]["appended"] == "0"
    ledger.append(asks("told-later"))

    def unasked(options=""):
        return {it["resource"].removeprefix("s3://files/"): it for it in ledger.json(f"review unasked {options}")["accesses"]}

    found = unasked()
    assert list(found) == ["shadow", "nameless", "early", "deleted", "other-key", "other-resource", "refused", "late"]
    assert found["refused"]["refused_intent"] == {"index": str(refused), "verdict": "REQUIRE_APPROVAL", "tool": "transfer"}
    assert found["nameless"]["agent_id"] == "" and found["shadow"]["subject"].startswith("p-")
    assert found.keys() - unasked("--within 400").keys() == {"late"}
    assert "shadow (UNREGISTERED)" in ledger.run("proofline review unasked").stdout.splitlines()[1]

    # With more credentials than one query takes, the walk needs several.
    ledger.json(f"{IMPORT} -", lines(*[record(f"many-{n}", after_s=900, credential_uid=f"key-{n}") for n in range(70)]))
    assert list(unasked()) == [*found, *[f"many-{n}" for n in range(70)]]


def flattened(value, prefix=""):
    if not isinstance(value, dict):
        return {prefix[:-1]: value}
    return {name: leaf for key, member in value.items() for name, leaf in flattened(member, f"{prefix}{key}.").items()}


def test_file_formats_give_the_same_events(ledger, tmp_path):
    def dry_run(content, options=""):
        (tmp_path / "file").write_bytes(content)
        return ledger.run(f"proofline event import audit {tmp_path}/file --dry-run --subjects as-given {options}").stdout

    one = record("ü", uid="run")
    clean = dry_run(lines(one).encode())
    assert json.loads(clean)["data_access"]["resource"]["uri"] == "arn:aws:s3:::files/ü"
    pretty = json.dumps([one], indent=2, sort_keys=True, ensure_ascii=False).replace("\n", "\r\n")
    others = [
        flattened(one),
        flattened(one | {"resources": dict(enumerate(one["resources"]))}),
        flattened(one | {"resources": {"uid": ["arn:aws:s3:::files/", "arn:aws:s3:::files/ü"], "name": ["a", "b"]}}),
        one | {"class_uid": "6003", "time": "2025-06-15T17:06:41.123+02:00", "ai_agent": None, "enrichments": [{"a": 1}]},
    ]
    for content in [pretty.encode("utf-8-sig"), pretty.encode("utf-16"), gzip.compress(lines(one, one, {"class_uid": 3002}).encode())]:
        assert dry_run(content) == clean
    assert [dry_run(lines(it).encode()) for it in others] == [clean] * 4
    without_ids = [one | {"metadata": {}, "action_id": action, "by": agent} for action, agent in [(1, "a"), (2, "a"), (1, "b")]]
    assert len(dry_run(lines(*without_ids).encode(), "--agent-from by").splitlines()) == 2, "no option tells records apart"
    assert '"agent_id":"not-an-agent"' in dry_run(lines(one).encode(), "--agent-from src_endpoint.name")
    by_url = one | {"resources": [], "http_request": {"url": {"url_string": "https://dana:secret@crm.example/a@b?token=secret"}}}
    assert '"uri":"https://crm.example/a@b"' in dry_run(lines(by_url).encode())


@pytest.mark.parametrize(
    ("change", "reason", "gaps"),
    [
        ({"time": 1_750_000_000}, "milliseconds", 1),
        ({"actor": {"app_uid": "x" * 257}}, "256 bytes", 1),
        # Without its class, it is no audit record at all.
        ({"class_uid": None}, "no class_uid", 0),
    ],
)
def test_bad_record_loses_only_itself(ledger, change, reason, gaps):
    records = lines(record("bad") | change, record(reason))
    answer = ledger.json(f"{IMPORT} -", records, code=1)
    [problem] = answer["problems"]
    assert (problem["line"], reason in problem["reason"], answer["summary"]["appended"]) == ("1", True, str(1 + gaps))

    events = ledger.run("proofline event import audit - --dry-run --subjects as-given", records, code=1).stdout
    assert (events.count('"data_access"'), events.count('"heartbeat"')) == (1, gaps)


@pytest.mark.parametrize("form", ["ocsf", "json"])
def test_proofline_export_is_refused(ledger, tmp_path, form):
    ledger.json(f"log tail --once --out {tmp_path} --format {form}")
    answer = ledger.json(f"{IMPORT} -", written(tmp_path).decode(), code=1)
    assert answer["summary"]["appended"] == "0"
    assert ["Proofline exported" in it["reason"] for it in answer["problems"]] == [True] * written(tmp_path).count(b"\n")


def test_non_target_collector_imports_nothing(ledger):
    refused = ledger.run(f"proofline {IMPORT.replace('target', 'gateway')} -", lines(record("x")), code=1)
    assert "--vantage target-observed" in refused.stderr


def test_rejected_report_makes_review_incomplete(ledger):
    scope = f"--spiffe-id spiffe://a/b --vantage target-observed --agent support {ALICE}"
    ledger.json(f"access collector register narrow --key target.pem {scope}")
    ledger.run(f"proofline {IMPORT.replace('target ', 'narrow ')} -", lines(record("hidden", agent="shadow")), code=1)
    assert "rejected 1 of the targets' events" in ledger.run("proofline review unasked", code=4).stdout
