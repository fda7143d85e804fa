"""Measures what grows with the number of ended logs, when the nodes share them.

Each log has the same number of events, in the same sessions. Times are processor time. A log
of at most 20,000 entries is inherited whole, so give each more.
"""

import json
import os
import resource
import shutil
import subprocess
import tempfile
from pathlib import Path

from machines import Site, eventually

LOGS = 10
EVENTS = int(os.environ.get("EVENTS", "100000"))
SESSIONS = 50
COLUMNS = "ended logs|state MiB|Raft log MiB|memory MiB|start ms|write µs|backup ms|restore ms|query ms"


def cost_ms(run):
    """Returns the processor time of the programs that `run` waits for."""

    def used():
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime

    before = used()
    run()
    return round(1000 * (used() - before))


def mebibytes(*directories):
    sizes = {file.stat().st_ino: file.stat().st_blocks * 512 for directory in directories for file in directory.rglob("*")}
    return round(sum(sizes.values()) / 2**20, 1)


class Logs(Site):
    def found(self):
        for who in ("alice", "bob"):
            roles = "--signs registrar --signs responder"
            self.run(who, f"access join person {who} {roles} --person id-{who}")
        self.list_nodes(["node-1", "node-2", "node-3"])
        options = "--nodes nodes.toml --roots roots --new-log ledger.example/agents"
        self.run("alice", f"access admit alice.request bob.request {options} --yes")
        self.run("bob", "access join answer bob.answer --yes")
        for name in self.nodes:
            self.install_node(name, f"nodes/{name}")
        self.await_health()

        self.admit("load", "collector load --tenant acme --vantage gateway-observed")
        self.share_logs()
        self.restart()

    def restart(self):
        self.stop(*self.nodes)
        self.start_nodes(*self.nodes)
        self.await_health()

    def node_ms(self):
        fields = Path(f"/proc/{self.running['node-1'].pid}/stat").read_text().split()
        return 1000 * (int(fields[13]) + int(fields[14])) // os.sysconf("SC_CLK_TCK")

    def node_mebibytes(self):
        fields = Path(f"/proc/{self.running['node-1'].pid}/statm").read_text().split()
        return int(fields[1]) * resource.getpagesize() // 2**20

    def write(self, log, count):
        def event(number):
            return {
                "tenant_id": "acme",
                "vantage": "gateway_observed",
                "session": {"session_id": f"run-{number % SESSIONS}"},
                "attribution": {
                    "initiator": {"kind": "human", "subject": "u1"},
                    "agent": {"agent_id": "billing"},
                },
                "annotation": {"key": f"{log}-{number}", "value": os.urandom(99).hex()},
            }

        file = self.root / f"events-{log}-{count}.jsonl"
        file.write_text("".join(f"{json.dumps(event(it))}\n" for it in range(count)))
        self.run("load", f"event append {file}")

    def back_up(self):
        self.run("alice", "cluster backup backups --reread 0")

    def restore(self):
        line = "recover rehearse --backup backups --last-log --shared-logs shared"
        command = self.command("alice", f"proofline-node {line} --temp-dir .")
        subprocess.run(**command, check=True, capture_output=True)

    def add_log(self, log):
        """Fills a log and ends it. Returns the figures after that."""
        before = self.node_ms()
        self.write(log, EVENTS)
        write_us = 1000 * (self.node_ms() - before) // EVENTS

        self.sign("cluster logs end --reason size")
        self.share_policy({"bob", "load"})
        self.back_up()
        eventually("the nodes delete their copies", lambda: not self.own_copies(log))
        self.write(log, EVENTS // 100)

        self.restart()
        start_ms, memory = self.node_ms(), self.node_mebibytes()
        query = f"log query --session run-1 --from {log * 10**12} --to {log * 10**12 + 999}"
        data = self.root / "node-1/data"
        return [
            log + 1,
            mebibytes(data / "state", data / "logs"),
            mebibytes(data / "journal"),
            memory,
            start_ms,
            write_us,
            cost_ms(self.back_up),
            cost_ms(self.restore),
            cost_ms(lambda: self.run("bob", query)),
        ]


def main():
    root = Path(tempfile.mkdtemp(prefix="logs-"))
    site = Logs(root)
    try:
        site.found()
        print(COLUMNS)
        for log in range(LOGS):
            print(*site.add_log(log), sep="|", flush=True)
    finally:
        site.close()
        shutil.rmtree(root)


if __name__ == "__main__":
    main()
