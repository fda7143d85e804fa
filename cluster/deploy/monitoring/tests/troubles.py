"""Real troubles. Each is caused before its `yield` and repaired after it, and yields whom its alerts must name."""

import shutil
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from http import HTTPStatus

from cluster import DISK_SIZE, REGISTRARS, WITNESS, Cluster, Node
from endpoint import Answer, endpoint
from machine import run, running, wait_for
from prometheus import Prometheus

# The labels of each culprit. An alert may carry fewer of them.
Culprits = list[dict[str, str]]
WHOLE_CLUSTER: Culprits = [{}]


@dataclass
class Trouble:
    alerts: list[str]
    caused: Callable[[Cluster, Prometheus], AbstractContextManager[Culprits]]


# They start in this order, so the slowest come first.
TROUBLES: dict[str, Trouble] = {}


def fires(*alerts: str) -> Callable[[Callable[[Cluster, Prometheus], Iterator[Culprits]]], None]:
    def register(cause: Callable[[Cluster, Prometheus], Iterator[Culprits]]) -> None:
        TROUBLES[cause.__name__] = Trouble(list(alerts), contextmanager(cause))

    return register


@fires("ProoflineAppendsSlow")
def every_fsync_is_slow(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    # A batch may wait for only one, which must exceed the alert's limit. A much longer delay would let elections time out.
    delay = ["--follow-forks", "--trace=fdatasync", "--inject=fdatasync:delay_exit=550ms"]
    nodes = [f"--attach={node.process.pid}" for node in cluster.nodes]
    with cluster.traffic(), running("strace", *delay, *nodes, log=cluster.logs / "strace.log"):
        yield WHOLE_CLUSTER


@fires("ProoflineFrequentElections")
def leaders_keep_crashing(cluster: Cluster, prometheus: Prometheus) -> Iterator[Culprits]:
    def crash_leader() -> bool:
        leader = cluster.leader()
        later_term = f'proofline_raft_term{{cluster="{cluster.name}"}} > {leader.metric("raft_term")}'
        with killed(leader):
            wait_for("nodes that Prometheus sees in a new term", lambda: len(prometheus.values(later_term)), 2)
        return bool(prometheus.values(f'ALERTS{{alertname="ProoflineFrequentElections", cluster="{cluster.name}"}}'))

    wait_for("enough elections for the alert", crash_leader)
    yield WHOLE_CLUSTER


@fires("ProoflineOutletFailed", "ProoflineOutletMessagesWait")
def a_receiver_refuses_a_containment(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    status = HTTPStatus.GONE
    with endpoint(cluster.server_certificate, lambda _path, _body: Answer(status)) as url:
        cluster.proofline(f"cluster outlet register webhook pager --tenant acme --endpoint {url} --key-id hook {REGISTRARS}")
        cluster.proofline("contain agent billing --tenant acme --reason drill --signer rita=keys/rita.key.pem")
        yield WHOLE_CLUSTER
        status = HTTPStatus.ACCEPTED
        cluster.proofline(f"cluster outlet resume pager --reason repaired {REGISTRARS}")
        wait_for("waiting messages", lambda: cluster.leader().metric("outlet_pending_messages"), 0)


@fires("ProoflineTimeIsWrong")
def a_clock_steps_ten_minutes_back(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.nodes[-1]
    node.set_clock(-600)
    yield [{"instance": node.instance}]
    node.set_clock(0)


@fires("ProoflineNodeNotReady")
def a_clock_is_half_a_minute_behind(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.nodes[-1]
    node.set_clock(-30)
    yield [{"instance": node.instance}]
    node.set_clock(0)


@fires("ProoflineNodeDoesNotCosign")
def a_follower_is_killed_under_traffic(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.followers()[0]
    with cluster.traffic():
        with killed(node):
            yield [{"cosigner": f"proofline.local/{node.name}"}]
        cosigned = f'cosignatures_total{{cosigner="proofline.local/{node.name}",result="cosigned"}}'
        before = cluster.leader().metric(cosigned)
        wait_for("the node cosigns", lambda: cluster.leader().metric(cosigned) > before)


@fires("ProoflineWitnessDoesNotCosign")
def a_witness_is_down(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    cluster.configure_witness()
    with cluster.traffic():
        yield [{"witness": WITNESS}]
    cluster.start_witness()


@fires("ProoflineCollectorsThrottled")
def a_quota_is_used_up(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    cluster.register_collector("limited", "--events-per-hour 1")
    with cluster.traffic("limited"):
        yield WHOLE_CLUSTER


@fires("ProoflineNodeDown", "ProoflineNoSpareVoter")
def the_leader_is_killed(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    leader = cluster.leader()
    with killed(leader):
        yield [{"instance": leader.instance}]


@fires("ProoflineNodeCannotCall")
def a_peer_certificate_lacks_client_usage(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.followers()[0]
    with peer_certificate(cluster, node, days=90, usage="serverAuth"):
        node.restart()
        yield [{"instance": node.instance}]


@fires("ProoflineClockDrifts")
def a_clock_is_two_seconds_ahead(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.nodes[0]
    node.set_clock(2)
    yield [{"instance": node.instance}]
    node.set_clock(0)


@fires("ProoflineDiskLow", "ProoflineDiskAlmostFull")
def the_disk_is_small(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    cluster.resize_disk("1g")
    yield [{"instance": node.instance} for node in cluster.nodes]
    cluster.resize_disk(DISK_SIZE)


@fires("ProoflineEndedLogs")
def the_shared_directory_is_not_mounted(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node, shared = cluster.followers()[0], cluster.root / "shared"
    node.configuration.write_text(f'shared_logs = "{shared}"\n{node.configuration.read_text()}')
    node.restart()
    yield [{"instance": node.instance, "kind": "shared_logs"}]
    shared.mkdir()


@fires("ProoflineNothingPublished")
def a_new_node_is_registered_and_a_dead_one_not_retired(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    cluster.proofline("access keys generate node-4.key.pem")
    cluster.proofline(f"cluster node register proofline.local/node-4 --node-id 4 --key node-4.key.pem {REGISTRARS}")
    with cluster.traffic(), killed(cluster.followers()[0]):
        yield WHOLE_CLUSTER
    cluster.proofline(f"cluster node retire 4 --reason 'never joined' {REGISTRARS}")


@fires("ProoflineNodesDiverged")
def each_node_dates_entries_by_its_own_clock(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    # Nothing repairs this, so the whole cluster goes back to a copy afterwards.
    directories = [cluster.root / node.name for node in cluster.nodes]
    # After a crash the bug would change replayed entries, and a node stops if its tree differs from a published one.
    for node in cluster.nodes:
        node.process.terminate()
        node.process.wait()
    with killed(*cluster.nodes):
        for node, directory in zip(cluster.nodes, directories, strict=True):
            shutil.copytree(directory, directory.with_suffix(".copy"))
            node.start(planted_bug="time-of-local-clock")
        with cluster.traffic():
            yield WHOLE_CLUSTER
        for node, directory in zip(cluster.nodes, directories, strict=True):
            node.kill()
            shutil.rmtree(directory)
            directory.with_suffix(".copy").rename(directory)


@fires("ProoflineWritesRefused")
def only_the_leader_is_left(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    with killed(*cluster.followers()):
        yield WHOLE_CLUSTER


@fires("ProoflineWritesRefused")
def only_a_follower_is_left(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    survivor = cluster.followers()[0]
    with killed(*(node for node in cluster.nodes if node is not survivor)):
        yield WHOLE_CLUSTER


@fires("ProoflineCertificateEndsSoon", "ProoflineCertificateEndsNow")
def a_certificate_has_a_day_left(cluster: Cluster, _: Prometheus) -> Iterator[Culprits]:
    node = cluster.nodes[0]
    with peer_certificate(cluster, node, days=1, usage="serverAuth,clientAuth"):
        yield [{"instance": node.instance, "certificate": "peer"}]


@contextmanager
def killed(*nodes: Node) -> Iterator[None]:
    with ExitStack() as repair:
        for node in nodes:
            node.kill()
            repair.callback(node.start)
        yield


@contextmanager
def peer_certificate(cluster: Cluster, node: Node, days: int, usage: str) -> Iterator[None]:
    file = cluster.root / f"tls/{node.name}-peer.pem"
    former = file.read_text()
    request = f"""req -x509 -key {node.name}-peer.key.pem -subj /CN={node.name} -days {days} -CA peers-root.pem -CAkey peers-root.key.pem
        -addext subjectAltName=URI:spiffe://proofline.local/node/{node.name}
        -addext basicConstraints=critical,CA:FALSE -addext extendedKeyUsage={usage}"""
    file.write_text(run("openssl", *request.split(), cwd=file.parent))
    yield
    file.write_text(former)
