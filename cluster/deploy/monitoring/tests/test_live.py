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


def test_every_alert_has_a_trouble():
    assert {alert for trouble in TROUBLES.values() for alert in trouble.alerts} | {NOT_SCRAPED} == set(RULES)


@pytest.mark.usefixtures("drills")  # They run meanwhile.
def test_a_job_of_another_name_is_noticed(healthy, prometheus, tmp_path):
    with scraping([healthy], tmp_path, port=9091, job_name="ledger") as misconfigured:
        # Any Prometheus is without targets for its first seconds, so the alert must outlast the first scrapes.
        wait_for("ten scrapes", lambda: bool(misconfigured.values("count_over_time(up[1h]) >= 10")))
        wait_for("alerts", lambda: [alert["labels"]["alertname"] for alert in misconfigured.firing()], [NOT_SCRAPED])
    assert NOT_SCRAPED not in [alert["labels"]["alertname"] for alert in prometheus.firing()]


@pytest.mark.parametrize("trouble", TROUBLES)
def test_alerts_fire_and_end_after_the_repair(drills, trouble):
    drills[trouble].result()


def test_a_healthy_cluster_with_little_traffic_never_had_an_alert(prometheus):
    long_ago = f'proofline_events_acknowledged_total{{cluster="healthy"}} offset {math.ceil(longest_wait_s())}s'
    events_since = f"sum(proofline_events_acknowledged_total - {long_ago})"
    wait_for("traffic for longer than any alert waits", lambda: bool(prometheus.values(f"{events_since} >= 5")))
    assert prometheus.query('count_over_time(ALERTS{cluster="healthy", alertstate="firing"}[1d])') == []
    assert {rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]} == {"ok"}


@pytest.mark.parametrize("panel", DASHBOARD["panels"], ids=lambda panel: panel["title"])
def test_every_query_of_the_dashboard_returns_numbers(prometheus, panel):
    def has_data(target):
        # Grafana's rate interval is at least four scrapes.
        found = prometheus.query(target["expr"].replace("$cluster", "healthy").replace("$__rate_interval", shorten("1m")))
        # A development build has no commit.
        legend = set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) - {"commit"}
        return (found and all(math.isfinite(float(it["value"][1])) and legend <= it["metric"].keys() for it in found)) or found

    assert panel["targets"]
    for target in panel["targets"]:
        wait_for(target["expr"], lambda target=target: has_data(target))


def test_the_dashboard_offers_every_cluster(prometheus, healthy, troubled):
    (variable,) = (it for it in DASHBOARD["templating"]["list"] if it["name"] == "cluster")
    series, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
    assert prometheus.get(f"label/{label}/values", **{"match[]": series}) == [it.name for it in (healthy, *troubled)]


def test_the_page_lists_what_nodes_export_and_the_files_use_nothing_else(prometheus):
    def metrics(text):
        return {re.sub(r"_(bucket|count|sum)$", "", name) for name in re.findall(r"\bproofline_\w+", text)}

    exported = metrics(" ".join(prometheus.get("label/__name__/values")))
    assert metrics((DIRECTORY / "../../../docs/reference/metrics.md").read_text().split("## Relay")[0]) == exported
    assert metrics((DIRECTORY / "alerts.yml").read_text() + str(DASHBOARD)) <= exported
