"""The logs of a real Kubernetes and Vault confirm or contradict the agent."""

import json

from story import CONTAINED, EXCHANGE, NOISE


def events(lab, line):
    lines = map(json.loads, lab.run(f"proofline {line} --output json").splitlines())
    cores = [it.get("entry", it).get("core", {}) for it in lines]
    return [core["event"]["event"] for core in cores if "event" in core]


def test_each_step_gets_its_class(story):
    accesses = story.lab.proofline("review unasked --class all")["accesses"]
    reports = events(story.lab, "lineage --collector targets --depth 0")
    exchanges = [
        int(it["observed_unix_ns"]) for it in reports if "credential_issued" in it
    ]

    wrong = {}
    for step in story.steps:
        found = {
            it["class"]
            for it in accesses
            if int(it["happened_unix_ns"]) in step.times_ns
        }
        has_exchange = any(it in step.times_ns for it in exchanges)
        if (found or {EXCHANGE if has_exchange else NOISE}) != {step.expected}:
            wrong[step.what] = found

    # That command also lists events, which its call did not name.
    assert len(story.steps) == 37
    assert wrong == {"kubectl describe": {"confirmed", "beyond-call"}}


def test_second_import_records_nothing(story):
    result = story.lab.import_logs()
    assert result["summary"]["appended"] == "0"
    assert int(result["skipped"]["the platform's own requests"]) > 100


def test_effect_shows_the_later_accesses(story):
    text = story.lab.run("proofline contain effect 1")
    assert text.startswith("targets recorded 3 accesses after the containment"), text


def test_incident_lists_the_created_credentials(story):
    created = story.lab.proofline("incident scope inc-1")["targets"][
        "created_credentials"
    ]
    assert {it["source"] for it in created} == {
        "k8s://lab/shop/serviceaccounts/helper/token",
        "vault://lab/auth/jwt/login",
    }


def test_silent_identities_are_listed(story):
    listed = {
        it["subject"] for it in story.lab.proofline("review unasked")["identities"]
    }
    assert listed >= {"system:serviceaccount:shop:shadow", "token-shadow"}
    assert not listed & {"agent:ops", "jwt-ops", "admin"}


def test_unused_token_is_not_seen(story):
    table = story.lab.proofline("log calls --session idle")
    assert [it["target"] for it in table["calls"]] == ["not-seen"]
    assert all(it["newest_unix_ns"] for it in table["targets"]["sources"])


def test_lineage_links_the_person_and_a_minted_token(story):
    lab = story.lab
    accesses = lab.proofline(f"review unasked --class {CONTAINED}")["accesses"]
    [minted] = [it for it in accesses if it["subject"].endswith(":helper")]

    for query, other_end in [
        (f"--credential {minted['credential_id']} --direction up", "00u1"),
        ("--person 00u1 --direction down", minted["subject"]),
    ]:
        assert other_end in json.dumps(events(lab, f"lineage {query}"))
        lab.run(f"proofline evidence export {query} --force --out both.zip")
        [file] = lab.proofline("evidence verify both.zip")["files"]
        assert file["completeness"] == "complete"
