"""Follows docs/operating/install-with-helm.md on a real cluster, under an arbitrary user id. The tests share one ledger."""

import base64
import itertools
import json
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import company
import page
import pytest
import yaml
from cluster import Cluster
from control_plane import BALANCER, OUTSIDE_NAME
from machine import ADDRESS, ARBITRARY_USER
from manifests import Object
from people import People

SOURCES = Path(__file__).parents[1]
PAGE = "docs/operating/install-with-helm.md"
# The newest release.
RELEASED = "b5f06132"
NODES = [f"ledger/proofline-{n}" for n in (1, 2, 3)]
RELAYS = [f"ledger/proofline-relay-{n}" for n in (0, 1)]
CONSOLE = "ledger/proofline-console-0"
BACKUP = f"s3://acme-backups/ledger?endpoint={company.URL}"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": company.KEY_ID, "AWS_SECRET_ACCESS_KEY": "not-a-secret"}
CERTIFICATES = f"""
new="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
$new -subj /CN=root -keyout ca.key -out ca.crt -addext keyUsage=critical,keyCertSign
$new -subj /CN=servers -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
  -addext subjectAltName=IP:{ADDRESS},DNS:relay.example.com,DNS:console.example.com,DNS:proofline-relay.ledger.svc
"""


def blocks(heading):
    return page.blocks(heading, PAGE)


def merged(first: Object, second: Object) -> Object:
    both = {key: merged(first[key], value) for key, value in second.items() if isinstance(first.get(key), dict)}
    return first | second | both


def define_kind(cluster: Cluster, group: str, kind: str) -> None:
    """Adds a kind whose content is not checked."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]}
    cluster.api.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {"metadata": {"name": f"{plural}.{group}"}, "spec": spec})


class Site:
    """The release, as Alice sees it."""

    def __init__(self, cluster, people):
        self.cluster, self.people = cluster, people
        self.follow = people.follow
        self.values = {}
        self.jobs = itertools.count()

    def write_values(self, more):
        self.values = merged(self.values, more)
        (self.people.files / "values.yaml").write_text(yaml.safe_dump(self.values).replace("https://login.example.com", company.URL))

    def run(self, line):
        return self.people.run("alice", line)

    def upgrade(self, more: Object) -> None:
        self.write_values(more)
        self.follow(blocks("Upgrade, or change settings")[0])

    def get(self, what: str) -> Object:
        return json.loads(self.cluster.kubectl(f"-n ledger get {what} -o json"))

    def address(self, pod: str) -> str:
        return self.cluster.pod(pod)["status"]["podIP"]

    def volume(self, pod: str) -> Path:
        return self.cluster.claim("ledger", f"data-{pod.removeprefix('ledger/')}")

    def until_rolled_out(self) -> None:
        self.run("kubectl -n ledger rollout status statefulset/proofline-relay statefulset/proofline-console")
        self.cluster.until_ready(*RELAYS, CONSOLE)

    def curl(self, host, address, path, more=""):
        return self.run(f"curl -sSf --cacert ca.crt --connect-to ::{address} https://{host}{path} {more}")

    def is_allowed(self, session, relay=RELAYS[0]):
        call = json.dumps({"session": session, "tool": "search", "arguments": {"for": session}, "timeout_ms": 30000})
        more = f"-H \"Authorization: Bearer $(cat billing.token)\" --json '{call}'"
        return json.loads(self.curl("relay.example.com", f"{self.address(relay)}:7460", "/v1/ask", more))["go"]

    def entries(self, session):
        shown = self.cluster.until(f"{session} is recorded", lambda: self.people.proofline(f"session show {session} --tenant acme"))
        return [entry["core"] for entry in shown["entries"]]

    def members(self):
        status = self.cluster.until("all nodes answer", lambda: self.people.proofline("cluster status"))["status"]
        return {node["node_id"]: node["name"] for node in status["nodes"]}

    def finish(self, job):
        self.run(f"kubectl -n ledger wait --for=condition=Complete job/{job} --timeout=-1s")
        assert "failed" not in self.get(f"job/{job}")["status"]
        return self.run(f"kubectl -n ledger logs job/{job} -c backup")

    def back_up(self):
        job = f"backup-{next(self.jobs)}"
        self.run(f"kubectl -n ledger create job {job} --from=cronjob/proofline-backup")
        return self.finish(job)

    def assert_waits_with_new_keys(self, pod, former):
        self.cluster.until_logged(pod, "join", "waiting: for")
        answers = self.run(f"kubectl -n ledger exec {pod.removeprefix('ledger/')} -c join -- ls /etc/proofline-answers").split()
        assert any(file.name in answers for file in self.people.files.glob("founding/*.answer"))
        assert (self.volume(pod) / "joining/name").read_text().strip() not in former.values()
        assert "waiting" in self.cluster.status(pod, "node")["state"] and not (self.volume(pod) / "node/data").exists()

    def assert_only_listeners_keys_are_stored(self):
        def has_key(given: Object) -> bool:
            values = given["data"].values()
            return any(b"PRIVATE KEY" in (base64.b64decode(it) if given["kind"] == "Secret" else it.encode()) for it in values)

        holders = {it["metadata"]["name"] for it in self.get("configmaps,secrets -l owner!=helm")["items"] if has_key(it)}
        assert holders == {"relay-tls", "console-tls"}

    def replay_founding(self):
        self.run("kubectl -n ledger create secret generic proofline-answers --from-file=founding --dry-run=client -o yaml >old.yaml")
        self.run("kubectl apply --server-side -f old.yaml")
        self.run("helm -n ledger upgrade proofline ./chart --reuse-values")


@pytest.fixture(scope="module")
def site(cluster: Cluster, people: People) -> Iterator[Site]:
    for kind in ("PodMonitor", "PrometheusRule"):
        define_kind(cluster, "monitoring.coreos.com", kind)
    cluster.kubectl("create priorityclass ledger --value=1000")

    shutil.copytree(SOURCES / "chart", people.files / "chart")
    shutil.copy(SOURCES / "pods.sh", people.files)
    (people.files / "bucket.env").write_text("".join(f"{name}={value}\n" for name, value in CREDENTIALS.items()))
    people.run("alice", CERTIFICATES + "openssl rand -hex 32 >billing.token; echo not-a-secret >client.secret")
    people.variables |= CREDENTIALS | {"BACKUP": BACKUP, "SSL_CERT_FILE": "ca.crt"}
    servers = people.begin("company", f"exec {sys.executable} -B {company.__file__}")
    yield Site(cluster, people)
    people.stop(servers)


@pytest.fixture(scope="module", autouse=True)
def ledger(site, cluster):
    for heading in ("Install", "One machine", "OpenShift", "Adapt the pods", "Share ended logs", "Reach the nodes"):
        site.write_values(page.values(heading, PAGE))
    # The ids that OpenShift would assign. Some storage drivers change the modes of all files at every mount.
    security = {"runAsUser": ARBITRARY_USER, "runAsGroup": 0, "fsGroup": ARBITRARY_USER, "fsGroupChangePolicy": "Always"}
    assigned = {"podTemplate": {"spec": {"securityContext": security}}}
    site.write_values(dict.fromkeys(("nodes", "relays", "console", "backup"), assigned))
    # The schedule names a day that hardly comes, so that the tests start every job.
    backup = {"address": BACKUP, "schedule": "0 0 29 2 *"}
    site.write_values({"backup": backup, "caConfigMap": "company", "image": {"tag": cluster.tag}})

    [[*prepare, install]] = blocks("Install")
    site.follow([*prepare, ("alice", "kubectl -n ledger create configmap company --from-file=ca.crt")])
    for name in ("payload-keys", "ended-logs"):
        spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "100Gi"}}}
        cluster.api.create("/api/v1/namespaces/ledger/persistentvolumeclaims", {"metadata": {"name": name}, "spec": spec})
    site.follow([install])

    site.follow(*blocks("Found the ledger"))
    site.run("cp -r pods/nodes founding")
    cluster.until_ready(*NODES)

    site.write_values(page.values("Add relays, the console and monitoring", PAGE))
    site.follow(*blocks("Add relays, the console and monitoring"))
    start, admit = blocks("Admit the backup and the other clients")
    site.follow(start + admit)
    cluster.until_ready(*RELAYS, CONSOLE)


def test_server_enforces_the_restricted_level(site):
    with pytest.raises(AssertionError, match='violates PodSecurity "restricted'):
        site.run("kubectl -n ledger run plain --image=registry.example/proofline")


def test_pods_have_their_templates(site: Site, cluster: Cluster) -> None:
    for pod in (key.removeprefix("ledger/") for key in [*NODES, *RELAYS, CONSOLE]):
        assert site.run(f"kubectl -n ledger exec {pod} -- id --user").strip() == str(ARBITRARY_USER)

    node = cluster.pod(NODES[0])
    assert node["metadata"]["labels"]["team"] == "security" and node["spec"]["priority"] == 1000
    site.run("kubectl -n ledger exec proofline-1 -- touch /tmp/file")
    with pytest.raises(AssertionError, match="Read-only file system"):
        site.run("kubectl -n ledger exec proofline-relay-0 -- touch /tmp/file")


def test_relays_console_and_backup_work(site, cluster):
    for number, relay in enumerate(RELAYS):
        assert site.is_allowed(f"hello-{number}", relay)
        assert site.entries(f"hello-{number}")[0]["event"]["at"]["collector_id"].startswith(f"proofline-relay-{number}-")

    assert "verified" in site.finish("first-backup")
    assert "recorded a run" in site.run('proofline cluster backup "$BACKUP" --check')
    assert company.URL in site.curl(
        "console.example.com", f"{site.get('service/proofline-console')['spec']['clusterIP']}:443", "/sign-in", "-i"
    )


def test_admission_webhook_asks_the_relays_about_agents_alone(site: Site, cluster: Cluster) -> None:
    site.follow(*blocks("Let Kubernetes ask the relays"))
    site.until_rolled_out()

    create = "kubectl -n ledger create configmap note --dry-run=server --as-group system:masters --as"
    site.run(f"{create} dana")
    with pytest.raises(AssertionError, match="denied the request: Proofline: the API server names no token"):
        site.run(f"{create} agent:billing")


def test_every_node_learns_the_backups_size(site, cluster):
    site.finish("first-backup")
    files = [site.volume(pod) / "node/data/backup-sizes" for pod in NODES]
    cluster.until("all nodes have the same record", lambda: all(map(Path.exists, files)) and len(set(map(Path.read_text, files))) == 1)


def test_no_secret_holds_a_pods_key(site):
    site.replay_founding()
    site.assert_only_listeners_keys_are_stored()


@pytest.mark.parametrize(("name", "pods"), [("proofline", NODES), ("proofline-relay", RELAYS)])
def test_monitor_leads_to_metrics(site, cluster, people, name, pods):
    monitor = site.get(f"podmonitor/{name}")["spec"]
    selector = ",".join(f"{label}={value}" for label, value in monitor["selector"]["matchLabels"].items())
    assert [f"ledger/{it['metadata']['name']}" for it in site.get(f"pods -l {selector}")["items"]] == pods

    [endpoint] = monitor["podMetricsEndpoints"]
    labels = {rule["targetLabel"]: rule["replacement"] for rule in endpoint["relabelings"]}
    address = labels["__address__"].replace("${1}", pods[-1].removeprefix("ledger/"))
    source = endpoint["tlsConfig"]["ca"]["configMap"]
    (people.files / "scrape.crt").write_text(site.get(f"configmap/{source['name']}")["data"][source["key"]])

    host = endpoint["tlsConfig"].get("serverName", address)
    assert "# TYPE proofline_" in site.curl(host, address, "/metrics", f"--cacert scrape.crt -H 'Host: {address}'")
    assert (labels["job"], labels["cluster"]) == (name, "ledger/proofline")


def test_client_outside_reaches_the_nodes(site: Site, cluster: Cluster, people: People) -> None:
    [endpoints] = re.findall(r"`(endpoints = .*?)`", (page.CHECKOUT / PAGE).read_text())
    assert OUTSIDE_NAME in endpoints
    site.run(f"cp -r ~/.config/proofline outside; sed -i 's|^endpoints = .*|{endpoints}|' outside/profile.toml")
    assert site.is_allowed("seen-outside")
    entries = site.entries("seen-outside")
    show = "session show seen-outside --tenant acme --profile outside/profile.toml --timeout 5"
    assert not people.proofline(show), "the client has another way to the nodes"

    # What a cloud's controller would report.
    status = {"loadBalancer": {"ingress": [{"ip": BALANCER}]}}
    cluster.api.patch("/api/v1/namespaces/ledger/services/proofline-clients/status", {"status": status})
    shown = cluster.until("the Service answers", lambda: people.proofline(show))
    assert [entry["core"] for entry in shown["entries"]] == entries


def test_rollout_of_relays_refuses_no_call(site: Site, cluster: Cluster, people: People) -> None:
    before = cluster.uids(*RELAYS)
    service = site.get("service/proofline-relay")["spec"]["clusterIP"]
    agent = people.begin("agent", f"exec {sys.executable} -B {Path(__file__).with_name('steady_agent.py')} {service}")
    cluster.until("the agent works", agent.output.read_text)

    site.upgrade({"relays": {"env": [{"name": "TZ", "value": "UTC"}]}})
    site.until_rolled_out()
    assert set(cluster.uids(*RELAYS)).isdisjoint(before)
    results = people.stop(agent).splitlines()
    print(f"the agent made {len(results)} calls")
    assert set(results) == {"allowed"}


def test_stuck_backup_ends_at_its_deadline(site: Site, cluster: Cluster) -> None:
    stuck = {"spec": {"containers": [{"name": "backup", "command": ["sleep", "infinity"], "args": []}], "terminationGracePeriodSeconds": 1}}
    change = json.dumps({"backup": {"deadlineSeconds": 15, "podTemplate": stuck}})
    site.run(f"echo '{change}' >stuck.json; helm -n ledger upgrade proofline ./chart --reuse-values -f stuck.json")
    site.run("kubectl -n ledger create job stuck --from=cronjob/proofline-backup; helm -n ledger rollback proofline")

    site.run("kubectl -n ledger wait --for=condition=Failed job/stuck --timeout=-1s")
    assert {it["reason"] for it in site.get("job/stuck")["status"]["conditions"]} == {"DeadlineExceeded"}
    assert "verified" in site.back_up()


def test_volumes_grow_without_a_restart(site: Site, cluster: Cluster) -> None:
    before = cluster.uids(*NODES, *RELAYS, CONSOLE)
    with pytest.raises(AssertionError, match="follow 'Grow a volume'"):
        site.run("helm -n ledger upgrade proofline ./chart --reuse-values --set nodes.storage=200Gi")

    patch, replace = blocks("Grow a volume")
    site.follow(patch)
    size = json.dumps({"spec": {"resources": {"requests": {"storage": "6Gi"}}}})
    site.run(f"kubectl -n ledger patch pvc data-proofline-relay-0 data-proofline-relay-1 -p '{size}'")
    site.run("kubectl -n ledger delete statefulset proofline-relay --cascade=orphan")
    site.write_values({"nodes": {"storage": "200Gi"}, "relays": {"storage": "6Gi"}, "backup": {"storage": "2Gi"}})
    site.follow(replace)
    site.until_rolled_out()
    cluster.until("the new StatefulSet has the pods", lambda: site.get("statefulset/proofline")["status"].get("readyReplicas") == 3)

    for n in (1, 2, 3):
        assert site.run(f"kubectl -n ledger exec proofline-{n} -- df --output=size -h /var/lib/proofline").split() == ["Size", "200G"]
    assert site.get("pvc/proofline-backup")["status"]["capacity"] == {"storage": "2Gi"}
    assert cluster.uids(*NODES, *RELAYS, CONSOLE) == before
    assert site.is_allowed("grown")


def test_upgrade_restarts_no_node_by_itself(site, cluster):
    members, before = site.members(), cluster.uids(*NODES)
    _, [(who, restart)] = blocks("Upgrade, or change settings")
    cluster.tag_image("next")
    site.upgrade({"image": {"tag": "next"}, "nodes": {"outlets": 'issuer = "https://ledger.example"'}})
    site.until_rolled_out()
    assert cluster.uids(*NODES) == before

    site.run("helm -n ledger upgrade proofline ./chart --reuse-values --set 'nodes.stopped={proofline-1}'")
    site.follow([(who, restart)])
    cluster.until_logged(NODES[0], "join", "nodes.stopped names this pod")
    site.run("helm -n ledger rollback proofline")
    for n in (1, 2, 3):
        site.follow([(who, restart.replace("proofline-1", f"proofline-{n}"))])
        cluster.until_ready(*NODES)
        assert site.is_allowed(f"upgraded-{n}")
    assert {cluster.pod(pod)["spec"]["containers"][0]["image"] for pod in [*NODES, *RELAYS, CONSOLE]} == {"registry.example/proofline:next"}

    url = "https://proofline-1.proofline.ledger.svc.cluster.local:7480/.well-known/ssf-configuration"
    assert json.loads(site.run(f"curl -sSf --cacert roots/clients-root.pem {url}"))["issuer"] == "https://ledger.example"
    assert site.members() == members


def test_ended_log_moves_to_the_shared_claim(site: Site, cluster: Cluster) -> None:
    assert site.is_allowed("ended")
    entries = site.entries("ended")
    site.follow(*page.blocks("A planned change", "docs/operating/end-a-log.md"))
    assert site.is_allowed("successor")
    site.run("proofline cluster trust-policy --install")
    site.back_up()

    def is_shared() -> bool:
        logs = site.people.proofline("cluster status").get("status", {}).get("redundancy", {}).get("ended_logs", [])
        return [len(log.get("shared_by", [])) for log in logs] == [3]

    cluster.until("all nodes have deleted their own copy", is_shared)
    assert any(cluster.claim("ledger", "ended-logs").glob("*/*/done"))
    assert site.entries("ended") == entries


def test_lost_volume_joins_as_a_new_node(site, cluster, people):
    lose, request, [admit], send, issue_policy = blocks("Replace a lost volume")
    former = site.members()
    site.replay_founding()
    site.follow(lose)
    site.assert_waits_with_new_keys(NODES[2], former)

    # Not even under the new name does the old answer count.
    site.run("./pods.sh requests; new=$(ls pods/nodes/*.request); cp founding/proofline-3-*.answer ${new%.request}.answer")
    site.run("./pods.sh send; rm pods/nodes/*.answer")
    cluster.until_logged(NODES[2], "join", "waiting: for another")

    site.follow(request)
    admitting = people.begin(*admit)
    cluster.until("Bob has written the answer", lambda: any(people.files.glob("pods/nodes/*.answer")))
    site.follow(send)
    people.finish(admitting)
    site.follow(issue_policy)

    cluster.until_ready(*NODES)
    site.until_rolled_out()
    members = site.members()
    assert members.keys() == {"1", "2", "4"}
    assert members["4"] in (cluster.claim("ledger", "data-proofline-relay-0") / "relay/ledger.policy").read_text()
    assert site.is_allowed("replaced")


@pytest.mark.parametrize("replayed", ["all-logs", "last-log"])
def test_ledger_is_restored_after_all_volumes_are_lost(site, cluster, people, replayed):
    assert site.is_allowed(f"before-{replayed}")
    entries, former = site.entries(f"before-{replayed}"), site.members()
    cluster.until("the backup has every payload", lambda: " 0 not uploaded yet" in site.back_up())

    logs = int(people.proofline('cluster backup "$BACKUP" --check')["logs"])

    site.replay_founding()
    if replayed == "last-log":
        site.run("rm confirm.command; helm -n ledger upgrade proofline ./chart --reuse-values --set restoreLastLog=true")
    lost = [key.removeprefix("ledger/") for key in [*NODES, RELAYS[1]]]
    site.run(f"kubectl -n ledger delete pvc --wait=false {' '.join(f'data-{pod}' for pod in lost)}")
    people.delete_pods(*NODES, RELAYS[1])
    for pod in NODES:
        site.assert_waits_with_new_keys(pod, former)

    prepare, plan, sign, confirm = blocks("Restore")
    report = site.follow(prepare + plan)
    assert "payloads are restored" in report
    assert ("NOT REPLAYED" in report) == ("serve them from the shared directory" in report) == (replayed == "last-log")
    site.run("./pods.sh send")
    cluster.until_logged(NODES[0], "join", "two registrars must sign first")
    site.follow(sign)
    site.assert_only_listeners_keys_are_stored()
    cluster.until_ready(*NODES)
    site.follow(confirm)
    site.follow(blocks("Admit the backup and the other clients")[1])
    site.until_rolled_out()

    members = site.members()
    assert len(members) == 3 and members.keys().isdisjoint(former)
    assert site.entries(f"before-{replayed}") == entries
    assert site.entries("ended")
    assert site.is_allowed(f"after-{replayed}-0", RELAYS[0]) and site.is_allowed(f"after-{replayed}-1", RELAYS[1])
    assert " 0 destroyed" in site.back_up()
    assert people.proofline('cluster backup "$BACKUP" --check')["logs"] == str(logs + 1)


def test_released_chart_upgrades_with_its_values(site: Site, cluster: Cluster) -> None:
    """`--reuse-values` also keeps the released defaults, so every newer value is absent."""
    site.run(f"mkdir released; git -C {page.CHECKOUT} archive {RELEASED} cluster/deploy | tar --extract --directory released")
    values = f"backup.address=s3://backups,backup.withoutPayloads=true,image.tag={cluster.tag}"
    values += ",nodes.resources.requests.cpu=10m,nodes.resources.requests.memory=64Mi"
    site.run(f"helm -n old install old released/cluster/deploy/kubernetes/chart --create-namespace --set {values}")
    site.run("helm -n old upgrade old ./chart --reuse-values")
    site.people.delete_pods(*(f"old/old-{n}" for n in (1, 2, 3)))

    def refusals() -> list[str]:
        conditions = [it for n in (1, 2, 3) for it in cluster.pod(f"old/old-{n}")["status"].get("conditions", [])]
        return [it["message"] for it in conditions if "anti-affinity" in it.get("message", "")]

    cluster.until("by default, only one node runs on a machine", lambda: len(refusals()) == 2)
    site.run("helm -n old uninstall old")
    assert len(cluster.api.items("/api/v1/namespaces/old/persistentvolumeclaims")) == 4
