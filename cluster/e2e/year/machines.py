"""Three nodes and their clients on loopback, each with its own directory and release."""

import json
import os
import re
import shlex
import shutil
import socket
import struct
import subprocess
import time
from pathlib import Path

from cryptography import x509

DAY_S = 86_400
NEW, OLD = (Path(os.environ[name]) for name in ("NEW_PROGRAMS", "OLD_PROGRAMS"))
TOOLS = Path(os.environ["YEAR_TOOLS"])


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def eventually(what, attempt):
    """Repeats an attempt until it gives something true, or no longer fails."""
    deadline, failure = time.monotonic() + 120, None
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (AssertionError, OSError) as error:
            failure = error
        time.sleep(0.5)
    raise AssertionError(f"never: {what}") from failure


class Site:
    def __init__(self, root):
        self.root = root
        self.offset_s = 0
        self.releases = {}
        """By holder: its programs, unless they are today's."""
        self.running = {}
        self.ports = [(free_port(), free_port(), free_port()) for _ in range(3)]
        self.nodes = []
        (root / "clock").write_bytes(bytes(8))

    def now(self):
        return time.time() + self.offset_s

    def set_day(self, day):
        self.offset_s = day * DAY_S
        with (self.root / "clock").open("r+b") as file:
            file.write(struct.pack("q", self.offset_s))

    def command(self, who, line):
        home = self.root / who
        environment = {
            "PATH": f"{self.releases.get(who, NEW)}:{os.environ['PATH']}",
            "PYTHONPATH": os.environ["PYTHONPATH"],
            "PYTHONDONTWRITEBYTECODE": "1",
            "HOME": home,
            "PROOFLINE_DIR": home,
            "LD_PRELOAD": TOOLS / "clock.so",
            "CLOCK_FILE": self.root / "clock",
        }
        if (home / "profile.toml").exists():
            environment["PROOFLINE_TENANT"] = "acme"
            environment["PROOFLINE_PROFILE"] = home / "profile.toml"
        return {"args": shlex.split(line), "env": environment, "cwd": self.root}

    def attempt(self, who, line):
        """Runs `proofline`, and returns its exit code, its output, and all it said."""
        done = subprocess.run(
            **self.command(who, f"proofline {line}"),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        return done.returncode, done.stdout, done.stdout + done.stderr

    def run(self, who, line, code=0):
        exit_code, _, said = self.attempt(who, line)
        assert exit_code == code, f"{who}: {line}: exit code {exit_code}: {said}"
        return said

    def json(self, who, line, codes=(0,)):
        exit_code, output, said = self.attempt(who, f"{line} --output json")
        assert exit_code in codes, f"{who}: {line}: exit code {exit_code}: {said}"
        return json.loads(output)

    def sign(self, line):
        """Has Alice and Bob sign a command. Returns what Alice read."""
        (self.root / "both.command").unlink(missing_ok=True)
        said = self.run("alice", f"{line} --sign-to both.command")
        self.run("bob", "access command sign both.command --submit --yes")
        return said

    def start(self, who, line, **streams):
        with (self.root / f"{who}.log").open("a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, **streams}
            command = self.command(who, line)
            self.running[who] = subprocess.Popen(**command, stderr=log, **streams)

    def stop(self, *names):
        stopping = [self.running.pop(name) for name in names if name in self.running]
        for process in stopping:
            process.terminate()
        for process in stopping:
            process.wait(120)

    def close(self):
        for process in self.running.values():
            process.kill()
            process.wait()

    def admit(self, name, request):
        self.run(name, f"access join {request}")
        self.run("alice", f"access admit {name}.request --roots roots --yes")
        self.run(name, f"access join answer {name}.answer --yes")

    def expiry(self, who):
        """Returns when the certificate in a holder's own file ends."""
        pem = (self.root / who / f"{who}.tls.pem").read_bytes()
        return int(x509.load_pem_x509_certificate(pem).not_valid_after_utc.timestamp())

    def list_nodes(self, names):
        self.nodes = list(names)
        tables = (
            f'[[node]]\nname = "{name}"\nhost = "127.0.0.1"\npeer_port = {peer}\n'
            f'client_port = {client}\ntiles_listen = "127.0.0.1:{tiles}"\n'
            for name, (peer, client, tiles) in zip(names, self.ports, strict=True)
        )
        (self.root / "nodes.toml").write_text("".join(tables))
        shutil.rmtree(self.root / "nodes", ignore_errors=True)

    def install_node(self, name, answer):
        self.run(name, f"access join answer {answer} --yes")
        config = self.root / name / "node.toml"
        loopback = re.sub(r'"(\[::\]|0\.0\.0\.0):', '"127.0.0.1:', config.read_text())
        config.write_text(loopback)
        self.start_nodes(name)

    def share_logs(self):
        """Names the shared directory for each node's next start."""
        (self.root / "shared").mkdir(exist_ok=True)
        for name in self.nodes:
            config = self.root / name / "node.toml"
            settings = 'shared_logs = "../shared"\ndelete_own_copies = true\n'
            config.write_text(settings + config.read_text())

    def own_copies(self, log):
        copies = (self.root / name / f"data/logs/{log}" for name in self.nodes)
        return sum(map(Path.is_dir, copies))

    def start_nodes(self, *names):
        for name in names:
            self.start(name, f"proofline-node run --config {name}/node.toml")

    def await_health(self):
        def has_a_spare():
            status = self.json("alice", "cluster status --timeout 5")["status"]
            return status.get("failure_tolerance") == 1

        eventually("a node may fail", has_a_spare)

    def share_policy(self, holders):
        self.run("alice", "cluster trust-policy --install")
        for who in holders - {"alice"}:
            shutil.copy(self.root / "alice/ledger.policy", self.root / who)
