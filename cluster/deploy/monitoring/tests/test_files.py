"""What can be checked without a cluster."""

import re

import pytest
from machine import run
from shipped import DASHBOARD, DIRECTORY, RULES

DOCS = DIRECTORY / "../../../docs"


def test_promtool_accepts_the_files():
    run("promtool", "check", "config", "--syntax-only", DIRECTORY / "prometheus.yml")
    run("promtool", "check", "rules", "--lint-fatal", DIRECTORY / "alerts.yml")


def test_rules_pass_their_unit_tests():
    run("promtool", "test", "rules", DIRECTORY / "tests/alerts.test.yml")


def test_docs_list_alert_severity_and_delay():
    rows = re.findall(r"^\| `(Proofline\w+)` \| (\w+) \| ([^|]+) \|", (DOCS / "operating/monitor.md").read_text(), re.MULTILINE)
    shipped = [(name, rule["labels"]["severity"], rule.get("for", "at once").replace("m", " min")) for name, rule in RULES.items()]
    assert sorted(rows) == sorted(shipped)


@pytest.mark.parametrize("alert", RULES)
def test_alerts_give_next_step_and_manual_link(alert):
    annotations = RULES[alert]["annotations"]
    assert annotations.keys() == {"summary", "description", "runbook"}
    assert re.fullmatch(r"docs/(operating|guides)/[\w-]+\.md#[\w-]+", annotations["runbook"])


def test_dashboard_shows_only_the_chosen_cluster():
    queries = [target["expr"] for panel in DASHBOARD["panels"] for target in panel["targets"]]
    assert [it for it in queries if re.search(r'\b(proofline_\w+|up|ALERTS)\b(?!{cluster="\$cluster")', it)] == []
