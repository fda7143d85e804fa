"""One Prometheus watches several real clusters. One stays healthy; the others go through the troubles, side by side."""

import math
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from queue import SimpleQueue

import pytest
from cluster import Cluster
from machine import FAVOURED, GIVEN_UP, isolate, wait_for
from prometheus import scraping
from shipped import DASHBOARD, DIRECTORY, RULES, longest_wait_s, shorten
from troubles import TROUBLES

TROUBLED_CLUSTERS = 5
NOT_SCRAPED = "ProoflineNotScraped"
BACKUP_OVERDUE = "ProoflineBackupOverdue"
# A development cluster has two registrars and one administrator.
NO_SPARE_KEYS = {"ProoflineNoSpareAdministrator", "ProoflineNoSpareRegistrar"}
# No trouble causes these. They have only their unit tests.
NOT_DRILLED = {
    "ProoflineAttestationsFail",
    "ProoflineBackupLacksPayloads",
    "ProoflineClientsAtRisk",
    "ProoflineEndedLogLacksCopies",
    "ProoflineEventsLost",
    "ProoflinePayloadsDamaged",
    "ProoflineRelayCertificateEndsSoon",
    "ProoflineRelayRecordsDamaged",
    "ProoflineReleasesBlocked",
    "ProoflineRetentionPaused",
}
# It has a series for each ended log, and these clusters have none.
ENDED_LOG_COPIES = "proofline_ended_log_copies"


@pytest.fixture(scope="module")
def cleanup():
    isolate()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as stack:
        yield stack


@pytest.fixture(scope="module")
def healthy(cleanup, tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("healthy", numbered=False), cleanup, FAVOURED)
    cluster.configure_witness()
    cluster.start_witness()
    cleanup.enter_context(cluster.traffic())
    return cluster


@pytest.fixture(scope="module")
def selected(request):
    """The troubles whose tests will run."""
    return [item.callspec.params["trouble"] for item in request.session.items if "trouble" in item.fixturenames]


@pytest.fixture(scope="module")
def troubled(cleanup, tmp_path_factory, selected):
    return [Cluster(tmp_path_factory.mktemp("troubled"), cleanup) for _ in selected[:TROUBLED_CLUSTERS]]


@pytest.fixture(scope="module")
def prometheus(cleanup, tmp_path_factory, healthy, troubled):
    return cleanup.enter_context(scraping([healthy, *troubled], tmp_path_factory.mktemp("prometheus"), port=9090))


@pytest.fixture(scope="module")
def backed_up(healthy, prometheus):
    """Makes the healthy cluster's first backup, once its alert fires."""
    wait_for(BACKUP_OVERDUE, lambda: BACKUP_OVERDUE in firing_in(healthy, prometheus))
    healthy.proofline("cluster backup backup --purpose drill --without-payloads")


@pytest.fixture(scope="module")
def drills(prometheus, troubled, selected):
    free = SimpleQueue()
    for cluster in troubled:
        free.put(cluster)

    def on_a_free_cluster(trouble):
        cluster = free.get()
        try:
            drill(trouble, cluster, prometheus)
        finally:
            free.put(cluster)

    with ThreadPoolExecutor(TROUBLED_CLUSTERS) as pool:
        yield {name: pool.submit(on_a_free_cluster, TROUBLES[name]) for name in selected}
        GIVEN_UP.set()


def drill(trouble, cluster, prometheus):
    def firing(*names):
        return [it for it in prometheus.firing() if it["labels"].get("cluster") == cluster.name and it["labels"]["alertname"] in names]

    def accuses(name, culprits):
        """Returns True, or for the failure's message what fires instead."""
        alerts = firing(name)
        for alert in alerts:
            assert alert["annotations"]["summary"].startswith(f"{cluster.name}: "), alert
            assert all(value in alert["annotations"]["summary"] for _, value in accused(alert)), alert
        are_right = all(any(accused(alert) <= culprit.items() for culprit in culprits) for alert in alerts)
        return (are_right and len(alerts) == len(culprits)) or alerts

    cluster.leader()
    wait_for(f"alerts of {cluster.name} before the trouble", lambda: firing(*trouble.alerts), [])
    with trouble.caused(cluster, prometheus) as culprits:
        for name in trouble.alerts:
            wait_for(f"{name} fires in {cluster.name} for {culprits}", lambda name=name: accuses(name, culprits))
    wait_for(f"alerts of {cluster.name} after the repair", lambda: firing(*trouble.alerts), [])


def accused(alert):
    return {(label, value) for label, value in alert["labels"].items() if label not in ("alertname", "cluster", "job", "severity")}


def firing_in(cluster, prometheus):
    return {alert["labels"]["alertname"] for alert in prometheus.firing() if alert["labels"].get("cluster") == cluster.name}


def test_every_alert_is_drilled_or_exempt():
    drilled = {alert for trouble in TROUBLES.values() for alert in trouble.alerts}
    assert drilled | {NOT_SCRAPED, BACKUP_OVERDUE} | NO_SPARE_KEYS | NOT_DRILLED == set(RULES)


@pytest.mark.usefixtures("drills")  # They run meanwhile.
def test_misnamed_job_is_detected(healthy, prometheus, tmp_path):
    with scraping([healthy], tmp_path, port=9091, job_name="ledger") as misconfigured:
        # Any Prometheus is without targets for its first seconds, so the alert must outlast the first scrapes.
        wait_for("ten scrapes", lambda: bool(misconfigured.values("count_over_time(up[1h]) >= 10")))
        expected = {BACKUP_OVERDUE, *NO_SPARE_KEYS}
        wait_for("alerts", lambda: {alert["labels"]["alertname"] for alert in misconfigured.firing()} - expected, {NOT_SCRAPED})
    assert NOT_SCRAPED not in [alert["labels"]["alertname"] for alert in prometheus.firing()]


@pytest.mark.parametrize("trouble", TROUBLES)
def test_alerts_fire_and_end_after_the_repair(drills, trouble):
    drills[trouble].result()


@pytest.mark.usefixtures("backed_up")
def test_backup_clears_only_its_own_alert(healthy, prometheus):
    wait_for("alerts", lambda: firing_in(healthy, prometheus), NO_SPARE_KEYS)


def test_healthy_cluster_fires_no_other_alert(prometheus):
    # The rule for lost events looks back for days, but does not wait.
    wait_s = longest_wait_s(RULES.keys() - {"ProoflineEventsLost"})
    long_ago = f'proofline_events_acknowledged_total{{cluster="healthy"}} offset {math.ceil(wait_s)}s'
    events_since = f"sum(proofline_events_acknowledged_total - {long_ago})"
    wait_for("traffic for longer than any alert waits", lambda: bool(prometheus.values(f"{events_since} >= 5")))
    fired = prometheus.query('count_over_time(ALERTS{cluster="healthy", alertstate="firing"}[1d])')
    assert {series["metric"]["alertname"] for series in fired} <= {BACKUP_OVERDUE, *NO_SPARE_KEYS}
    assert {rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]} == {"ok"}


@pytest.mark.usefixtures("backed_up")
@pytest.mark.parametrize("panel", DASHBOARD["panels"], ids=lambda panel: panel["title"])
def test_dashboard_queries_return_numbers(prometheus, panel):
    def has_data(target):
        # Grafana's rate interval is at least four scrapes.
        found = prometheus.query(target["expr"].replace("$cluster", "healthy").replace("$__rate_interval", shorten("1m")))
        if ENDED_LOG_COPIES in target["expr"]:
            return found == [] or found
        # A development build has no commit.
        legend = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) - {"commit"}
        return (found and all(math.isfinite(float(it["value"][1])) and legend <= it["metric"].keys() for it in found)) or found

    assert panel["targets"]
    for target in panel["targets"]:
        wait_for(target["expr"], lambda target=target: has_data(target))


def test_dashboard_offers_every_cluster(prometheus, healthy, troubled):
    (variable,) = (it for it in DASHBOARD["templating"]["list"] if it["name"] == "cluster")
    series, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
    assert prometheus.get(f"label/{label}/values", **{"match[]": series}) == [it.name for it in (healthy, *troubled)]


def test_docs_and_files_match_exported_metrics(prometheus):
    def metrics(text):
        return {re.sub(r"_(bucket|count|sum)$", "", name) for name in re.findall(r"\bproofline_\w+", text)}

    exported = metrics(" ".join(prometheus.get("label/__name__/values"))) | {ENDED_LOG_COPIES}
    of_nodes, of_relays = map(metrics, (DIRECTORY / "../../../docs/reference/metrics.md").read_text().split("## Relay"))
    assert of_nodes == exported
    assert metrics((DIRECTORY / "alerts.yml").read_text() + str(DASHBOARD)) <= exported | of_relays
