"""Three real nodes with mutual TLS, whose processes, clocks and disk a test controls."""

import itertools
import json
import shlex
import ssl
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPSConnection
from pathlib import Path
from threading import Event, Thread

from endpoint import endpoint, forward
from machine import PATIENCE_S, program, run, running, wait_for
from shipped import shortened_s

REGISTRARS = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem"
WITNESS = "witness.example/w1"
WITNESS_PORTS = itertools.count(7900)
# Only a limit: tmpfs takes memory for what is written.
DISK_SIZE = "100g"
EVENT = {
    "session": {"session_id": "run-1"},
    "attribution": {"initiator": {"kind": "human", "issuer": "https://idp.example", "subject": "dana"}, "agent": {"agent_id": "support"}},
    "model_call": {"provider": "example", "request_model": "small"},
}


class Node:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.name = name
        self.configuration = cluster.root / f"{name}.toml"
        self.instance: str = tomllib.loads(self.configuration.read_text())["tiles_listen"]
        self._cluster = cluster
        self._log = cluster.logs / f"{name}.log"
        self._clock = cluster.root / f"{name}.clock"
        self._running = ExitStack()
        self.set_clock(0)

    def start(self, planted_bug: str | None = None) -> None:
        environment = [
            f"LD_PRELOAD={next(Path('/usr/lib').glob('*/faketime/libfaketimeMT.so.1'))}",
            f"FAKETIME_TIMESTAMP_FILE={self._clock}",
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            f"SSL_CERT_FILE={self._cluster.roots}",
            *([f"PROOFLINE_PLANTED_BUG={planted_bug}"] if planted_bug else []),
        ]
        node = program("proofline-node-planted" if planted_bug else "proofline-node")
        command = [*self._cluster.launcher, "env", *environment, str(node), "run", f"--config={self.configuration}"]
        self.process = self._running.enter_context(running(*command, log=self._log))

    def kill(self) -> None:
        self._running.close()

    def restart(self) -> None:
        self.kill()
        self.start()

    def set_clock(self, offset_s: int) -> None:
        draft = self._clock.with_suffix(".draft")
        draft.write_text(f"{offset_s:+}\n")
        draft.replace(self._clock)

    def metric(self, name: str) -> float:
        assert self.process.poll() is None, f"{self.name} ended:\n{self._log.read_text()}"
        connection = HTTPSConnection(self.instance, timeout=PATIENCE_S, context=ssl.create_default_context(cafile=self._cluster.roots))
        connection.request("GET", "/metrics", headers={"Connection": "close"})
        with connection.getresponse() as answer:
            return float(dict(line.decode().rsplit(" ", 1) for line in answer)[f"proofline_{name}"])


class Cluster:
    """Lives on a tmpfs, so that no alert depends on how full or busy the machine's disk is. Its logs outlast it."""

    def __init__(self, logs: Path, cleanup: ExitStack, launcher: tuple[str, ...] = ()) -> None:
        self.name = logs.name
        self.logs = logs
        self.launcher = launcher
        self.root = logs / "disk"
        self.roots = self.root / "tls/clients-root.pem"
        self.server_certificate = self.root / "tls/node-1-client.pem"
        self._cleanup = cleanup
        self._witness_address = f"127.0.0.1:{next(WITNESS_PORTS)}"
        self.root.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", self.root)
        cleanup.callback(run, "umount", "--lazy", self.root)
        run(program("proofline-cluster"), "up", "--dir", self.root)
        try:
            self.register_collector("gateway")
        finally:
            run(program("proofline-cluster"), "down", "--dir", self.root)
        self.nodes = [Node(self, f"node-{number}") for number in (1, 2, 3)]
        for node in self.nodes:
            cleanup.callback(node.kill)
            node.start()
        self.leader()

    def proofline(self, command: str, stdin: str = "") -> str:
        return run(program("proofline"), "--profile", "clients/admin.toml", *shlex.split(command), cwd=self.root, stdin=stdin)

    def leader(self) -> Node:
        """Waits until all nodes are ready and name one leader."""
        named: set[float] = set()

        def agree() -> bool:
            nonlocal named
            named = {node.metric("raft_leader_id") if node.metric("ready") else 0 for node in self.nodes}
            return len(named) == 1 and 0 not in named

        wait_for(f"{self.name} has a leader", agree)
        return self.nodes[int(named.pop()) - 1]

    def followers(self) -> list[Node]:
        leader = self.leader()
        return [node for node in self.nodes if node is not leader]

    def resize_disk(self, size: str) -> None:
        run("mount", "-o", f"remount,size={size}", self.root)

    def register_collector(self, name: str, options: str = "") -> None:
        self.proofline(f"access keys generate {name}.key.pem")
        scope = "--spiffe-id spiffe://proofline.local/admin --tenant acme"
        self.proofline(f"access collector register {name} --key {name}.key.pem {scope} {options} {REGISTRARS}")

    @contextmanager
    def traffic(self, collector: str = "gateway") -> Iterator[None]:
        """Sends two events in each shortened minute, whether the cluster takes them or not."""
        over = Event()

        def send() -> None:
            while not over.wait(shortened_s("30s")):
                with suppress(ChildProcessError):
                    self.proofline(f"event append - --collector {collector} --key {collector}.key.pem --tenant acme", json.dumps(EVENT))

        sender = Thread(target=send)
        sender.start()
        try:
            yield
        finally:
            over.set()
            sender.join()

    def start_witness(self) -> ExitStack:
        """Returns what stops it before the cluster ends."""
        files = [f"--policy={self.root}/policy.txt", f"--key={self.root}/witness.key.pem", f"--data={self.root}/witness"]
        options = ["--name", WITNESS, "--listen", self._witness_address, *files]
        process = self._cleanup.enter_context(ExitStack())
        process.enter_context(running(program("proofline-witness"), *options, log=self.logs / "witness.log"))
        return process

    def configure_witness(self) -> None:
        """Tells the nodes of a witness, which does not run yet."""

        def printed_keys() -> list[str]:
            return [word for word in (self.logs / "witness.log").read_text().split() if word.startswith(f"{WITNESS}+")]

        self.proofline("access keys generate witness.key.pem")
        with self.start_witness():
            wait_for("the witness prints its key", lambda: bool(printed_keys()))
        url = self._cleanup.enter_context(endpoint(self.server_certificate, partial(forward, self._witness_address)))
        for node in self.nodes:
            with node.configuration.open("a") as file:
                file.write(f'\n[[witnesses]]\nkey = "{printed_keys()[0]}"\nurl = "{url}"\n')
            node.restart()
        self.leader()
