"""A ledger lives through a year, and is compared each month with a list of the truth.

The nodes and the log server restart at each jump of the clock. The collectors never
do, and a relay only for its upgrade.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from machines import DAY_S, OLD, TOOLS, Site, eventually, free_port

HERE = Path(__file__).parent
MONTH_DAYS = 28
RETENTION_DAYS = 60
TOKEN = "0123456789abcdef" * 2
RULES = """
@id("never") @containment("deny") @severity("low")
forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };
@id("ask") @containment("require_approval") @severity("low")
forbid(principal, action in Action::"intent", resource) when { context.tool == "refund" };
"""
RELAY = """
data_dir = "{name}/data"
listen.http = "127.0.0.1:{port}"
tenant = [{{ id = "acme", profile = "{name}/profile.toml" }}]
caller = [{{ name = "app", tenant = "acme", token_file = "token", agents = ["billing"], subjects = ["u1"] }}]
activated_tool_maps = true
"""
LOG_SERVER = """
log = 0
directory = "copy"
client_listen = "127.0.0.1:{port}"
nodes = [{nodes}]
client_tls = {{ certificate = "cold.tls.pem", key = "cold.tls-key.pem", roots = "clients-root.pem" }}
"""
RAISE = "cluster upgrade --to 8 --draft --reason release --yes"
PRODUCTS = {"go": "proofline-go/", "python": "proofline-python/"}


class Year(Site):
    def __init__(self, root):
        super().__init__(root)
        self.relay_ports = {}
        self.month = 0
        # The truth, which nothing that the nodes say ever changes.
        self.holders = set()
        self.renewed_until = {}
        """By holder: the end of the newest certificate that the CA has made."""
        self.idle = {}
        """By idle holder: the day of its last call, if the nodes could see it."""
        self.calls = set()
        """The session and verdict of each call that the log must have."""

    def join(self, name, request):
        self.admit(name, request)
        self.holders.add(name)
        self.renewed_until[name] = self.expiry(name)

    def found(self):
        """Release 0.7.0 founds the ledger."""
        people, nodes = ["alice", "bob", "carol"], ["node-1", "node-2", "node-3"]
        self.releases = dict.fromkeys([*people, *nodes, "old-relay", "backup"], OLD)
        for who in people:
            roles = "--signs registrar --signs responder"
            self.run(who, f"access join person {who} {roles} --person id-{who}")

        self.list_nodes(nodes)
        requests = " ".join(f"{who}.request" for who in people)
        options = "--nodes nodes.toml --roots roots --new-log ledger.example/agents"
        self.run("alice", f"access admit {requests} {options} --yes")
        for who in people[1:]:
            self.run(who, f"access join answer {who}.answer --yes")
        for name in nodes:
            self.install_node(name, f"nodes/{name}")
        self.await_health()
        self.holders.update(people)
        self.renewed_until = {who: self.expiry(who) for who in people}
        self.idle["carol"] = None

        (self.root / "rules.cedar").write_text(RULES)
        self.sign("rules activate rules.cedar --reason policy --yes")
        self.sign(f"payload retention set {RETENTION_DAYS} --reason policy")
        self.join("backup", "person backup --tenant '*'")
        for name in ("go", "python", "rust"):
            self.join(name, f"collector {name} --tenant acme --vantage gateway-observed")

        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.start("go", f"{TOOLS}/collector go/profile.toml", **pipes)
        line = f"{sys.executable} {HERE}/collector.py python/profile.toml"
        self.start("python", line, **pipes)
        (self.root / "token").touch(mode=0o600)
        (self.root / "token").write_text(TOKEN)
        self.add_relay("old-relay")

    def add_relay(self, name):
        self.join(name, f"collector {name} --tenant acme --relay")
        if self.relay_ports:
            self.share_keys(name)
        port = self.relay_ports[name] = free_port()
        (self.root / f"{name}.toml").write_text(RELAY.format(name=name, port=port))
        self.start(name, f"proofline-relay run --config {name}.toml")

    def share_keys(self, *names):
        """The first relay has made the tenant's keys."""
        for name in names:
            shutil.copytree(self.root / "old-relay/tenant-keys", self.root / name / "tenant-keys")

    def upgrade(self):
        """The relay and the backup stay on the old release for now."""
        for name in self.nodes:
            self.stop(name)
            del self.releases[name]
            self.start_nodes(name)
            self.await_health()
        self.releases = {"old-relay": OLD, "backup": OLD}
        self.share_keys("go", "python", "rust")
        self.add_relay("relay")
        self.join("dave", "person dave --tenant '*'")
        self.run("dave", "cluster status")
        self.idle["dave"] = self.offset_s // DAY_S
        self.work("before-upgrade")

        said = self.run("alice", f"{RAISE} --sign-to trial.command")
        assert self.named_as_old(said) == {"old-relay", "backup", "carol"}, said

    def raise_apply_version(self):
        self.stop("old-relay")
        self.releases = {}
        self.start("old-relay", "proofline-relay run --config old-relay.toml")
        self.sign(RAISE)

    def named_as_old(self, said):
        """Alice ran the old release minutes ago, and is named with her new one."""
        lines = [line for line in said.splitlines() if "has called since" not in line]
        return {who for who in self.holders if f"/{who} (" in "".join(lines)}

    def move_first_log(self):
        self.sign("cluster logs end --reason size")
        self.share_policy(self.holders - self.idle.keys())
        self.join("cold", "log-server cold --host 127.0.0.1")
        copies = [self.root / name / "data/logs/0" for name in self.nodes]
        eventually("the log has ended", lambda: all(map(Path.is_dir, copies)))
        shutil.copytree(copies[0], self.root / "cold/copy")

        self.configure_log_server()
        self.start_log_server()
        for copy in copies:
            shutil.rmtree(copy)

    def configure_log_server(self):
        nodes = ", ".join(
            f'{{ name = "{name}", client_address = "127.0.0.1:{client}" }}'
            for name, (_, client, _) in zip(self.nodes, self.ports, strict=True)
        )
        config = LOG_SERVER.format(port=free_port(), nodes=nodes)
        (self.root / "cold/log.toml").write_text(config)

    def start_log_server(self):
        self.start("cold", "proofline-node serve-log --config cold/log.toml")

        def is_listed():
            status = self.json("alice", "cluster status", (0, 7))["status"]
            return status["redundancy"]["ended_logs"][0].get("servers")

        eventually("the log server is listed", is_listed)

    def remove_dave(self):
        """His renewal is on the nodes by now, and he has not fetched it."""
        assert self.renewed_until["dave"] > self.expiry("dave")
        self.run("alice", "access remove dave --reason left --roots roots")
        self.holders.remove("dave")
        del self.idle["dave"]

    def check_dave_is_out(self):
        expiry = self.expiry("dave")
        assert expiry < self.now() < self.renewed_until["dave"]
        assert "has no role" in self.run("dave", "cluster status --timeout 3", code=5)
        assert self.expiry("dave") == expiry

    def contain_as_carol(self):
        assert self.expiry("carol") < self.now()
        self.share_policy({"carol"})
        # After a restore, it cannot tell whether the lost entries handed work on.
        code = 4 if "node-5" in self.nodes else 0
        assert "in force" in self.run("carol", f"contain agent other-{self.month} --reason incident", code)
        self.idle["carol"] = self.offset_s // DAY_S

    def replace_node(self):
        self.stop("node-3")
        peer, client, tiles = self.ports[2]
        place = f"--host 127.0.0.1 --peer-port {peer} --client-port {client}"
        place += f" --tiles-listen 127.0.0.1:{tiles}"
        self.run("node-4", f"access join node node-4 {place}")
        admit = "access admit node-4.request --yes"
        self.run("alice", f"{admit} --roots roots --in-place-of 3")

        self.start("bob", f"proofline {admit}")
        eventually("Bob has signed", lambda: self.attempt_install("node-4"))
        assert self.running.pop("bob").wait(300) == 0
        self.nodes[2] = "node-4"
        self.await_health()
        self.share_policy(self.holders - self.idle.keys())

    def attempt_install(self, name):
        self.install_node(name, f"{name}.answer")
        return True

    def end_log(self):
        self.sign("cluster logs end --reason size")
        self.share_policy(self.holders - self.idle.keys())

    def await_problem(self, words):
        def all_report_it():
            nodes = self.json("alice", "cluster status", (0, 7))["status"]["nodes"]
            return all(words in str(node.get("problems")) for node in nodes)

        eventually(words, all_report_it)

    def mount_shared_directory(self):
        self.share_logs()
        mount = ["mount", "--types=tmpfs", "--options=size=64m", "shared"]
        subprocess.run([*mount, self.root / "shared"], check=True)

    def fill_shared_directory(self):
        """It has no room when a log ends, and gets more."""
        shared = self.root / "shared"
        eventually("log 0 is shared", lambda: not self.own_copies(0))
        (shared / "other").write_bytes(bytes(shutil.disk_usage(shared).free))
        self.end_log()
        self.back_up()
        self.await_problem("has room")
        assert self.own_copies(1) == 3

        (shared / "other").unlink()
        eventually("the nodes delete their copies", lambda: not self.own_copies(1))
        self.await_health()

    def lose_shared_directory(self):
        """Its mount goes away, and comes back."""
        shared, away = self.root / "shared", self.root / "away"
        shutil.copytree(shared, away)
        subprocess.run(["umount", "--lazy", shared], check=True)
        self.await_problem("mount it")
        assert self.ask("go", "without-mount", "drop") == "deny"
        self.calls.add(("without-mount", "deny"))
        said = self.run("bob", "log calls --limit 1000", code=4)
        assert re.search(r"nobody serves log (0, )?1", said), said

        away.rename(shared)
        self.await_health()

    def close(self):
        super().close()
        if (self.root / "shared").is_mount():
            subprocess.run(["umount", self.root / "shared"], check=True)

    def restore(self):
        """A refund uses its approval after the last backup, and all nodes are lost."""
        refund = "event propose --session refund --agent billing --person u1"
        refund += " --tool refund --arguments '{}'"
        self.run("rust", refund, code=8)
        [request] = eventually("it is listed", lambda: self.json("alice", "approval list")["approvals"])
        self.run("alice", f"approval grant {request['intent_index']} --reason checked")
        self.back_up()
        self.run("rust", refund)

        self.stop(*self.nodes, "cold")
        self.list_nodes(["node-5", "node-6", "node-7"])
        source = "--restores backups --payload-keys backup-keys"
        self.run("alice", f"access admit --nodes nodes.toml --roots roots {source} --yes")
        self.run("bob", "cluster logs sign nodes/node-5/restore-plan/order --yes")
        for name in self.nodes:
            self.install_node(name, f"nodes/{name}")
        holders = self.holders - self.idle.keys()
        eventually("the nodes serve", lambda: self.share_policy(holders) or True)

        said = self.sign("cluster logs confirm --reason restored --yes")
        assert "the loss has ended them all" in said, said
        self.await_health()
        self.renew()
        self.configure_log_server()
        self.start_log_server()
        self.idle["carol"] = None

        # The first call reports that the lane has lost events.
        eventually("the refund is held", lambda: self.run("rust", refund, code=8))
        self.calls.add(("refund", "require-approval"))

    def begin_month(self):
        self.stop(*self.nodes, "cold")
        self.set_day(self.month * MONTH_DAYS)
        self.start_nodes(*self.nodes)
        self.await_health()
        self.run("alice", "cluster clock accept")

    def renew(self):
        self.run("alice", "ca renew")
        for who in self.holders:
            if self.renewed_until[who] - self.now() <= 30 * DAY_S:
                self.renewed_until[who] = self.now() + 90 * DAY_S

    def ask(self, collector, session, tool):
        if collector in self.relay_ports:
            body = {"session": session, "tool": tool, "timeout_ms": 30_000}
            request = urllib.request.Request(
                f"http://127.0.0.1:{self.relay_ports[collector]}/v1/ask",
                json.dumps({**body, "id": session}).encode(),
                {
                    "Authorization": f"Bearer {TOKEN}",
                    "Content-Type": "application/json",
                },
            )
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            answer = eventually(collector, lambda: json.load(opener.open(request)))
            return answer["verdict"]

        if collector == "rust":
            line = f"event propose --session {session} --agent billing --person u1"
            code, _, said = self.attempt("rust", f"{line} --tool {tool}")
            return {0: "allow", 6: "deny"}.get(code, said)

        process = self.running[collector]
        print(self.offset_s, session, tool, file=process.stdin, flush=True)
        return process.stdout.readline().strip()

    def back_up(self):
        self.run("backup", "cluster backup backups --payloads --keys backup-keys")

    def work(self, period):
        """Everybody who is not idle does their job."""
        for collector in ("go", "python", "rust", *self.relay_ports):
            for tool, verdict in (("lookup", "allow"), ("drop", "deny")):
                session = f"{period}-{collector}-{tool}"
                got = self.ask(collector, session, tool)
                assert got == verdict, f"{session}: {got}"
                self.calls.add((session, verdict))
        self.back_up()

        def has_all_calls():
            # Across a restore, the table is incomplete by its own account.
            codes = (4,) if "node-5" in self.nodes else (0,)
            rows = self.json("bob", "log calls --from 500d --limit 1000", codes)["calls"]
            logged = {(row["session"], row["verdict"]) for row in rows}
            assert logged == self.calls, logged ^ self.calls
            return True

        eventually("the log has exactly the calls that were made", has_all_calls)

    def check_retention(self):
        """Each month's arguments are there until their retention has passed."""
        for age in range(min(self.month, 4)):
            session = f"month-{self.month - age}-python-lookup"
            [call] = self.json("bob", f"log calls --session {session}", (0, 4))["calls"]
            (self.root / "payload").unlink(missing_ok=True)
            line = f"payload get {call['index']} --out payload --reason check"
            if age * MONTH_DAYS < RETENTION_DAYS:
                self.run("bob", line)
                assert (self.root / "payload").read_text() == f'"{session}"'
            else:
                eventually(line, lambda line=line: self.attempt("bob", line)[0] != 0)

    def status_rows(self):
        status = self.json("alice", "cluster status")
        clients = status["status"]["clients"]
        clients.sort(key=lambda row: int(row.get("last_call_unix_ns", 0)))
        rows = {row["spiffe_id"].rpartition("/")[2]: row for row in clients}
        assert rows.keys() == self.holders, rows.keys() ^ self.holders
        return status["warnings"], rows

    def check_warnings(self):
        """Before the month's renewal, exactly those are named who need one soon."""
        warnings, rows = self.status_rows()
        for who, row in rows.items():
            if "last_call_unix_ns" not in row:
                assert self.idle[who] is None
                continue

            lasts = self.renewed_until[who]
            is_named = any(f"/{who} (" in warning for warning in warnings)
            assert is_named == (lasts - self.now() < 14 * DAY_S), (who, row, warnings)

    def check_clients(self, before):
        """`before` has the certificates that the holders had before their work."""
        _, rows = self.status_rows()
        today = self.offset_s // DAY_S
        for who, row in rows.items():
            day = self.idle.get(who, today)
            if day is None:
                assert "last_call_unix_ns" not in row, row
                continue

            silent_s = self.now() - int(row["last_call_unix_ns"]) / 1e9
            assert round(silent_s / DAY_S) == today - day, row
            shown = int(row["not_after_unix_s"])
            assert shown in (before.get(who, shown), self.expiry(who)), row
            assert who in self.idle or shown > self.now(), row
            if who in self.releases:
                assert row["release"] == "proofline/0.7.0", row
            else:
                assert row["release"].startswith(PRODUCTS.get(who, "proofline/")), row

    def live(self):
        events = {
            1: self.upgrade,
            2: self.move_first_log,
            4: self.contain_as_carol,
            5: self.remove_dave,
            6: self.check_dave_is_out,
            7: self.replace_node,
            8: self.mount_shared_directory,
            9: self.fill_shared_directory,
            10: self.lose_shared_directory,
            11: self.contain_as_carol,
            12: self.raise_apply_version,
            13: self.restore,
        }
        self.found()
        self.work("month-0")
        for self.month in range(1, 15):
            self.begin_month()
            if self.month > 1:
                self.check_warnings()
            before = {who: self.expiry(who) for who in self.holders}
            self.renew()
            if "cold" in self.holders:
                self.start_log_server()

            event = events.get(self.month, lambda: None)
            event()
            self.work(f"month-{self.month}")
            self.check_retention()
            self.check_clients(before)
            print(f"month {self.month}: {len(self.calls)} calls", flush=True)
        self.contain_as_carol()


def main():
    root = Path(tempfile.mkdtemp(prefix="year-"))
    year = Year(root)
    try:
        year.live()
    except BaseException:
        print(f"year: the files and logs are in {root}", file=sys.stderr)
        raise
    finally:
        year.close()
    shutil.rmtree(root)


if __name__ == "__main__":
    main()
