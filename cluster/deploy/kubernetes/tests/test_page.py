"""Follows cluster/deploy/kubernetes/README.md. The tests share one ledger, and each leaves it with three ready nodes."""

import json
import re

import pytest
from manifests import FILES
from page import blocks

NODES = [f"ledger/proofline-{n}" for n in (1, 2, 3)]
AGENT = "agents/billing-0"


def host(ordinal):
    return f"proofline-{ordinal}.proofline.ledger.svc.cluster.local"


@pytest.fixture(scope="module", autouse=True)
def ledger(cluster, people):
    for file in FILES:
        # The cluster has one small machine.
        text = file.read_text().replace("topologyKey: kubernetes.io/hostname", "topologyKey: none").replace('cpu: "1"', "cpu: 100m")
        (people.files / file.name).write_text(re.sub(r"(registry.example/proofline):\S+", rf"\1:{cluster.tag}", text))

    apply, request, answer = blocks("Start a ledger")
    people.follow(apply)
    for pod in NODES:
        cluster.until_logged(pod, "join", "holds no node")
    people.follow(request + answer)
    cluster.until_ready(*NODES)

    apply, join, _ = blocks("Add an agent")
    people.follow(apply)
    cluster.until_logged(AGENT, "join", "holds no collector")
    people.follow(join)
    until_greeted(cluster, people, 1)


def greetings(people):
    return len(people.proofline("session show hello --tenant acme").get("entries", []))


def until_greeted(cluster, people, times):
    cluster.until_ready(AGENT)
    cluster.until(f"the ledger has the events of {times} starts of the agent", lambda: greetings(people) == times)


def in_agent(people, script):
    return people.run("alice", f"kubectl -n agents exec billing-0 -c agent -- sh -ec '{script}'")


def until_cosigned(cluster, people, count):
    """Records events until so many nodes cosign a newer checkpoint, and returns their names."""
    before = int(cluster.until("there is a checkpoint", lambda: people.proofline("evidence checkpoint"))["size"])
    events = json.dumps({"events": [{"session": "news", "model_call": {"provider": "example", "request_model": "small"}}]})

    def cosigners():
        in_agent(people, f'curl -sSf -H "Authorization: Bearer $PROOFLINE_TOKEN" $PROOFLINE_RELAY/v1/events -d {json.dumps(events)}')
        newest = people.proofline("evidence checkpoint")
        return newest and int(newest["size"]) > before and len(newest["cosigners"]) == count and newest["cosigners"]

    return sorted(name.removeprefix("ledger.example/") for name in cluster.until(f"{count} nodes cosign", cosigners))


def test_agents_event_reaches_the_ledger(people):
    *_, show = blocks("Add an agent")
    assert "billing-01" in people.follow(show)
    first = people.proofline("session show hello --tenant acme")["entries"][0]
    assert first["core"]["event"]["at"]["collector_id"] == "billing-0"


def test_relay_takes_telemetry_at_env_address(people):
    post = 'curl -s -o /dev/null -w "%{http_code}" -H "Content-Type: application/x-protobuf" -d "" $OTEL_EXPORTER_OTLP_ENDPOINT/v1/traces'
    assert in_agent(people, post) == "200"


def test_container_sees_only_its_own_signing_keys(people):
    def keys(pod, container):
        namespace, name = pod.split("/")
        # It may not enter some directories of the image.
        find = "find / -path /proc -prune -o -name '*.signing-key.pem' -printf '%f\\n' -o -type d ! -readable -prune"
        found = people.run("alice", f"kubectl -n {namespace} exec {name} -c {container} -- {find}")
        return {name.removesuffix(".signing-key.pem") for name in found.split()}

    assert keys(NODES[0], "node") == {"log", "node-1"}
    assert keys(NODES[1], "node") == {"log", "node-2"}
    assert keys(AGENT, "relay") == {"billing-0"}
    assert keys(AGENT, "agent") == set()


def test_node_may_open_enough_files(people):
    limit = people.run("alice", "kubectl -n ledger exec proofline-1 -c node -- grep 'open files' /proc/1/limits")
    assert int(limit.split()[3]) >= 16384


def test_lost_volume_stays_empty_until_replaced(cluster, people):
    lose, request, [admit], answer, issue_policy = blocks("Replace a lost volume")
    greeted = greetings(people)
    people.follow(lose)
    cluster.until_logged(NODES[2], "join", "replace it under a new node id")
    assert until_cosigned(cluster, people, 2) == ["node-1", "node-2"]
    assert "waiting" in cluster.status(NODES[2], "node")["state"]
    assert [path.name for path in cluster.claim("ledger", "data-proofline-3").iterdir()] == ["lost+found"]

    people.follow(request)
    admitting = people.begin(*admit)
    cluster.until("Bob has written the answer", (people.files / "node-4.answer").exists)
    people.follow(answer)
    people.finish(admitting)
    people.follow(issue_policy)

    cluster.until_ready(*NODES)
    until_greeted(cluster, people, greeted + 1)
    nodes = cluster.until("all nodes answer", lambda: people.proofline("cluster status"))["status"]["nodes"]
    assert {node["node_id"]: node["peer_address"].split(":")[0] for node in nodes} == {"1": host(1), "2": host(2), "4": host(3)}
    assert until_cosigned(cluster, people, 3) == ["node-1", "node-2", "node-4"]
    assert "node-4" in (cluster.claim("agents", "relay-billing-0") / "collector/ledger.policy").read_text()


def test_node_without_its_data_refuses_to_start(cluster, people):
    stop, start = blocks("Stop one node")

    def move(source: str, target: str) -> None:
        people.follow(stop)
        cluster.until_logged(NODES[1], "join", "does not start")
        people.run("alice", f"kubectl -n ledger exec proofline-2 -c join -- mv --no-target-directory {source} {target}")

    move("node/data", "node/aside")
    cluster.may_crash.add(NODES[1])
    people.follow(start)
    ended = cluster.until("the node has ended", lambda: cluster.status(NODES[1], "node").get("lastState", {}).get("terminated"))
    assert ended["exitCode"] == 1 and "not initialised" in ended["message"]
    assert not (cluster.claim("ledger", "data-proofline-2") / "node/data").exists()

    move("node/aside", "node/data")
    cluster.may_crash.clear()
    people.follow(start)
    cluster.until_ready(*NODES)


def test_restarted_pod_has_the_new_settings(cluster, people):
    apply, restart = blocks("Upgrade, or change settings")
    manifest = people.files / "nodes.yaml"
    manifest.write_text(manifest.read_text().replace("# issuer =", "issuer =").replace("interval_ms = 1000", "interval_ms = 500"))
    people.follow(apply + restart)
    cluster.until_ready(*NODES)
    until_cosigned(cluster, people, 3)

    served = people.run(
        "alice", f"curl -sSf --cacert ~/.config/proofline/clients-root.pem https://{host(1)}:7480/.well-known/ssf-configuration"
    )
    assert json.loads(served)["issuer"] == "https://ledger.example"
    assert "commitment_interval_ms = 500" in (cluster.claim("ledger", "data-proofline-1") / "node/running.toml").read_text()


def test_running_nodes_serve_renewed_certificates(cluster, people):
    def ends():
        return {
            people.run("alice", f"openssl s_client -connect {host(n)}:7480 </dev/null | openssl x509 -noout -enddate") for n in (1, 2, 3)
        }

    before = ends()
    [renew] = blocks("Renew certificates")
    people.follow(renew)
    cluster.until("no node serves its old certificate", lambda: ends().isdisjoint(before))


def test_stopped_node_waits_with_its_volume(cluster, people):
    stop, start = blocks("Stop one node")
    people.follow(stop)
    cluster.until_logged(NODES[1], "join", "does not start")
    assert "node-2" not in until_cosigned(cluster, people, 2)
    people.run("alice", "kubectl -n ledger exec proofline-2 -c join -- ls node/data/payloads node/running.toml")
    people.follow(start)
    cluster.until_ready(*NODES)
    assert "node-2" in until_cosigned(cluster, people, 3)


def test_pods_change_addresses_without_loss(cluster, people):
    greeted = greetings(people)
    people.run("alice", "kubectl -n ledger create configmap stopped --from-literal=proofline-1=yes --from-literal=proofline-2=yes")
    people.delete_pods(*NODES, AGENT)

    cluster.until("the lone node is live", lambda: cluster.status(NODES[2], "node").get("started"))
    cluster.until_logged(AGENT, "agent", '"ids"')
    assert not cluster.is_ready(NODES[2])
    people.delete_pods(AGENT)

    people.run("alice", "kubectl -n ledger delete configmap stopped")
    people.delete_pods(*NODES[:2])
    cluster.until_ready(*NODES)
    until_greeted(cluster, people, greeted + 2)
