"""A real cluster with an admitted collector.

PROOFLINE_PROGRAMS names the directory with the programs.
"""

import json
import os
import socket
import subprocess
import time
from pathlib import Path

TIMEOUT_S = 60
RESERVED_PORTS = []


def program(name):
    return Path(os.environ["PROOFLINE_PROGRAMS"], name)


# Collectors start it, also those in other processes.
os.environ["PROOFLINE_GUARD"] = str(program("proofline-guard"))


def run(name, *arguments, cwd=None):
    command = [program(name), *map(str, arguments)]
    done = subprocess.run(
        command, capture_output=True, text=True, cwd=cwd, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def wait_for(condition):
    end = time.monotonic() + TIMEOUT_S
    while not (result := condition()):
        assert time.monotonic() < end, "the condition never came true"
        time.sleep(0.05)
    return result


def reserve_ports(directory):
    """Keeps other clusters off the ports of stopped nodes, as the launcher would."""
    for node in json.loads((directory / "cluster.json").read_text())["nodes"]:
        for listener in ("peer", "client", "tiles"):
            name = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            name.bind("\0proofline-cluster/" + node[listener].rpartition(":")[2])
            RESERVED_PORTS.append(name)


def create_files(directory, nodes, *options):
    try:
        run("proofline-cluster", "up", "--dir", directory, "--nodes", nodes, *options)
        reserve_ports(directory)
    finally:
        run("proofline-cluster", "down", "--dir", directory)


class Cluster:
    """Its nodes are children of the test, so that the test may kill them."""

    def __init__(self, root):
        self.root = root
        self.directory = root / "cluster"
        self.profile = root / "gateway/profile.toml"
        self.nodes = {}
        self.alice, self.bob, self.rita = (
            f"--signer={name}={self.directory}/keys/{name}.key.pem"
            for name in ("alice", "bob", "rita")
        )

    def start(self, nodes, *options):
        create_files(self.directory, nodes, *options)
        for node_id in range(1, nodes + 1):
            self.start_node(node_id)
        self.admit_collector()

    def stop(self):
        for node_id in list(self.nodes):
            self.kill_node(node_id)

    def start_node(self, node_id):
        config = self.directory / f"node-{node_id}.toml"
        with config.with_suffix(".log").open("a") as log:
            command = [program("proofline-node"), "run", "--config", config]
            self.nodes[node_id] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill_node(self, node_id):
        node = self.nodes.pop(node_id)
        node.kill()
        node.wait()

    def leader(self):
        """Waits until the cluster can lose a node, and returns the leader's id."""

        def healthy_leader():
            profile = self.directory / "clients/admin.toml"
            command = [program("proofline"), "--profile", profile, "cluster", "status"]
            done = subprocess.run(
                [*command, "--output", "json"], capture_output=True, check=False
            )
            status = json.loads(done.stdout).get("status", {})
            return status.get("failure_tolerance") and int(status.get("leader_id", 0))

        return wait_for(healthy_leader)

    def admin(self, *arguments):
        profile = self.directory / "clients/admin.toml"
        return run("proofline", "--profile", profile, *arguments, cwd=self.root)

    def respond(self, *arguments):
        """Runs a responder's command for the tenant."""
        return self.admin(*arguments, "--tenant=acme", "--reason=test", self.rita)

    def end_log(self):
        self.admin("cluster", "logs", "end", "--reason=test", self.alice, self.bob)

    def recover_from(self, node_id):
        """Continues the ledger from one stopped node, as after a lost majority."""
        config = ["--config", self.directory / f"node-{node_id}.toml"]
        plan = self.root / "plan"
        run(
            "proofline-node", "recover", "plan", *config, "--reason=test", "--out", plan
        )
        for signer in (self.alice, self.bob):
            self.admin("cluster", "logs", "sign", plan / "order", "--yes", signer)

        # The survivor needs a new root for its peers, which another cluster has.
        create_files(self.root / "other", node_id)
        for name in ("peers-root", f"node-{node_id}-peer", f"node-{node_id}-peer.key"):
            file = f"tls/{name}.pem"
            (self.root / "other" / file).replace(self.directory / file)

        run("proofline-node", "recover", "begin", *config, "--plan", plan)
        self.start_node(node_id)

    def admit_collector(self):
        join = ["proofline", "access", "join"]
        keys = ["--dir", self.profile.parent]
        run(*join, "collector", "gateway", "--tenant=acme", *keys, cwd=self.root)

        roots = ["--roots", self.directory / "tls"]
        admitted = self.admin(
            "access", "admit", "gateway.request", *roots, "--yes", self.alice
        )
        fingerprint = admitted.partition("gateway.answer")[2].split()[0]
        answer = ["answer", "gateway.answer", "--fingerprint", fingerprint]
        run(*join, *answer, *keys, cwd=self.root)

    def entries(self, *keys):
        """Reads the log with `proofline`, which proves that no entry is missing."""
        lines = self.admin("log", "query", *keys, "--tenant=acme", "--output=json")
        documents = map(json.loads, lines.splitlines())
        return [document["core"] for document in documents if "core" in document]

    def content(self, index):
        file = self.root / f"content-{index}"
        self.admin("payload", "get", index, "--out", file)
        return file.read_text()


def event_of(entry):
    return entry["event"]["event"]
