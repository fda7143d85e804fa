"""The real coding agents use kubectl with no credential but their calls' tokens. `make shell-tokens` runs this in a sandbox."""

from __future__ import annotations

import json
import os
import re
import socket
import statistics
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import ledger
from agents import HOME, PROJECT, Agent, ClaudeCodeWithBackgroundTasks, Codex, CodexWithScripts, GeminiCli
from kubernetes import ADMIN, CONFIG_MAPS, LAB, Client, Lab, proofline
from ledger import run, wait_until
from model import Call, Model, Script, Turn


class CodexInSandbox(CodexWithScripts):
    def own_settings(self, model: str) -> str:
        settings = super().own_settings(model).replace("danger-full-access", "workspace-write")
        return settings + "\n[sandbox_workspace_write]\nnetwork_access = true\n"


AGENTS = [ClaudeCodeWithBackgroundTasks(), CodexWithScripts(), CodexInSandbox(), GeminiCli()]
MODEL = Model()
READ = "kubectl get configmap prices -o name"
NO_CALL = "belongs to no shell call"
lab: Lab


def setUpModule() -> None:
    global lab
    assert socket.if_nameindex() == [(1, "lo")] and Path("/home/dana") == HOME, "run this with run.sh"
    PROJECT.mkdir()
    run("git", "init")
    # Codex starts a login shell.
    (HOME / ".profile").write_text(f"PATH={os.environ['PATH']}")
    (PROJECT / "report.sh").write_text(READ)
    (PROJECT / "tidy.sh").write_text("kubectl delete configmap prices")
    (PROJECT / "hold.sh").write_text("proofline-guard credential k8s --format plain > held\nuntil test -e finished; do sleep 0.2; done\n")

    lab = Lab([type(it).__name__ for it in AGENTS])
    os.environ["KUBECONFIG"] = str(LAB / "kubeconfig")


@contextmanager
def connected(agent: Agent) -> Iterator[None]:
    agent.settings.parent.mkdir(exist_ok=True)
    agent.settings.write_text(agent.own_settings(MODEL.address))
    run("proofline", "connect", agent.name, "--yes", "--name", type(agent).__name__)
    try:
        yield
    finally:
        run("proofline", "connect", agent.name, "--undo", "--yes")


def approved(call: Call) -> list[Turn]:
    def approve_and_retry() -> Call:
        ledger.approve(re.findall(r"needs approval (\d+)", MODEL.script.received())[-1])
        return call

    return [call, approve_and_retry]


def in_background(agent: Agent, command: str) -> Call:
    if isinstance(agent, Codex):
        return agent.tool("exec_command", {"cmd": command, "yield_time_ms": 300})
    if isinstance(agent, GeminiCli):
        return Call("run_shell_command", {"command": command, "is_background": True})
    return Call("Bash", {"command": command, "run_in_background": True})


def output(name: str) -> str:
    file = PROJECT / f"{name}.out"
    return file.read_text() if file.exists() else ""


def until_written(name: str) -> str:
    """Returns a command that waits for an output, for a minute at most."""
    return f"for turn in $(seq 300); do test -s {name}.out && break; sleep 0.2; done"


@contextmanager
def writing_token() -> Iterator[tuple[Client, str]]:
    """Yields the token of an approved call of Claude Code, which runs meanwhile, and its session."""
    agent = AGENTS[0]
    for name in ("held", "finished"):
        (PROJECT / name).unlink(missing_ok=True)

    with connected(agent):
        MODEL.script = Script(approved(agent.shell("kubectl label --overwrite configmap prices a=b; sh hold.sh")))
        running = threading.Thread(target=agent.run, args=[MODEL.address])
        running.start()
        try:
            held = PROJECT / "held"
            wait_until(lambda: held.exists() and held.read_text().endswith("\n"))
            sessions = ledger.sessions_of(type(agent).__name__)
            yield Client(held.read_text().strip()), max(sessions, key=lambda it: int(it["last_index"]))["session_id"]
        finally:
            (PROJECT / "finished").touch()
            running.join()


def read(client: Client) -> int:
    return client.send("GET", f"{CONFIG_MAPS}/prices")


def write(client: Client) -> int:
    return client.send("POST", CONFIG_MAPS, {"metadata": {"generateName": "note-"}})


def report_times(setup: str, client: Client) -> None:
    def median_ms(request: Callable[[Client], int]) -> float:
        times = []
        for _ in range(100):
            began = time.perf_counter()
            assert request(client) < 300, client.body
            times.append(time.perf_counter() - began)
        return 1000 * statistics.median(times)

    print(f"\n{setup}: a read takes {median_ms(read):.1f} ms, and a write {median_ms(write):.1f} ms")


class ShellTokens(unittest.TestCase):
    """The tests run in the order of their names, because the later ones add the webhooks."""

    maxDiff = None

    def test_1_each_command_gets_the_access_that_the_rules_saw(self) -> None:
        for agent in AGENTS:
            with self.subTest(type(agent).__name__), connected(agent):
                self.check_commands(agent)

    def check_commands(self, agent: Agent) -> None:
        for file in PROJECT.glob("*.out"):
            file.unlink()
        shell = agent.shell
        turns: list[Turn] = [
            shell(f'{READ} 2>&1 | sed "s/^/it\'s /" > pipeline.out'),
            shell("sh report.sh > script.out 2>&1"),
            shell("sh tidy.sh > hidden.out 2>&1"),
            *approved(shell(f"kubectl label --overwrite configmap prices by={type(agent).__name__} > approved.out 2>&1")),
            shell(f"setsid -f sh -c '{until_written('parallel')}; {READ} > detached.out 2>&1' > /dev/null 2>&1"),
            in_background(agent, f"{until_written('parallel')}; {READ} > background.out 2>&1"),
            shell(f"{READ} > parallel.out 2>&1; {until_written('background')}"),
            *agent.delegate(),
            shell(f"{until_written('sub-agent')}; {until_written('detached')}"),
        ]
        MODEL.script = script = Script(turns, [shell(f"{READ} > sub-agent.out 2>&1"), *agent.finish_sub_agent()])
        agent.run(MODEL.address)

        served = {name: output(name).strip() for name in ("script", "parallel", "background", "sub-agent", "pipeline", "approved")}
        expected = dict.fromkeys(served, "configmap/prices")
        self.assertEqual(served, expected | {"pipeline": "it's configmap/prices", "approved": "configmap/prices labeled"})
        self.assertIn("cannot delete", output("hidden"))
        if isinstance(agent, CodexInSandbox):
            self.assertEqual(output("detached"), "", "the sandbox ends it")
        else:
            self.assertIn(NO_CALL, output("detached"))

        tickets = [json.loads(it.read_text())["secret"] for it in (HOME / ".local/state/proofline/tickets").iterdir()]
        self.assertGreaterEqual(len(tickets), len(served))
        self.assertEqual([it for it in tickets if it in script.received()], [])
        self.assertNotRegex(script.received(), r"eyJ[\w-]+\.eyJ")

    def test_2_audit_records_lead_to_their_calls(self) -> None:
        key = LAB / "targets.key.pem"
        proofline(f"access keys generate {key}")
        terms = "--spiffe-id spiffe://proofline.local/admin --vantage target-observed --tenant acme"
        proofline(f"access collector register targets --key {key} {terms}")
        proofline(f"event import audit {LAB}/audit.log --system lab --collector targets --key {key} --tenant acme")

        accesses = ledger.admin("review", "unasked", "--class", "all")["accesses"]
        refused = [it["verb"] for it in accesses if it["class"] != "confirmed"]
        self.assertEqual(refused, ["resource_delete"] * len(AGENTS))
        self.assertEqual({it["class"] for it in accesses}, {"confirmed", "refused"})

        # Each agent has seven calls that reach Kubernetes.
        self.assertEqual(len({it["call_index"] for it in accesses}), 7 * len(AGENTS))

    def test_3_nothing_is_left_outside_a_call(self) -> None:
        self.assertIn(NO_CALL, run("sh", "-c", f"{READ} 2>&1", exit_code=1))

        with connected(AGENTS[0]):
            self.assertIn("no standing credential", run("proofline-guard", "doctor", "claude-code"))
            (HOME / ".kube").mkdir(exist_ok=True)
            (HOME / ".kube/config").write_text("users:\n- name: dana\n  user:\n    token: standing\n")
            self.assertRegex(run("proofline-guard", "doctor", "claude-code"), r"warning .*/\.kube/config")

    def test_3_previews_work_at_once_or_after_an_approval(self) -> None:
        agent = AGENTS[0]
        lab.install_chart(PROJECT / "chart")
        (PROJECT / "cm.yaml").write_text("{ apiVersion: v1, kind: ConfigMap, metadata: { name: preview } }")

        # The lab has no kubelet, so a stream that is authorized then finds no host.
        expected = {
            "kubectl diff -f cm.yaml": "name: preview",
            "kubectl apply --dry-run=server -f cm.yaml": "server dry run",
            "kubectl port-forward pod/web 18080:80": "does not have a host assigned",
            "kubectl attach web": "does not have a host assigned",
            "helm list": "deployed",
            "helm status shop": "STATUS: deployed",
            "helm history shop": "Install complete",
            "helm test shop": "TEST SUITE: None",
            "helm upgrade shop ./chart --dry-run=server": "pending-upgrade",
        }
        turns: list[Turn] = [agent.shell(f"{command} > {number}.out 2>&1") for number, command in enumerate(expected)]
        with connected(agent):
            MODEL.script = Script([*turns, *approved(agent.shell("kubectl get secret db -o yaml > secret.out 2>&1"))])
            agent.run(MODEL.address)

        self.assertIn("kind: Secret", output("secret"))
        for number, (command, words) in enumerate(expected.items()):
            with self.subTest(command):
                self.assertIn(words, output(str(number)))

    def test_3_script_beside_an_exception_gets_no_writing_token(self) -> None:
        agent = AGENTS[0]
        ledger.admin("rules", "activate", "--except", "kubectl annotate", "--days", "1", "--reason", "test")
        annotate = "kubectl annotate --overwrite configmap prices t=2"
        with connected(agent):
            MODEL.script = Script([agent.shell(f"{annotate} > alone.out 2>&1"), agent.shell(f"{annotate}; sh tidy.sh > beside.out 2>&1")])
            agent.run(MODEL.address)

        self.assertIn("annotated", output("alone"))
        self.assertIn("cannot delete", output("beside"))

    def test_4_admission_webhook_serves_no_write_after_a_containment(self) -> None:
        with writing_token() as (client, session):
            report_times("no webhook", client)
            lab.add_admission_webhook()
            self.check_outage(client, write)
            report_times("admission webhook", client)

            ledger.admin("contain", "suspend", session, "--reason", "test")
            self.assertEqual({write(client) for _ in range(25)}, {403})
            self.assertIn("contained", client.body)

    def test_5_authorization_webhook_serves_nothing_after_a_containment_a_withdrawal_or_the_call(self) -> None:
        lab.replace_it_with_authorization_webhook()
        with writing_token() as (client, session):
            self.assertEqual(client.send("GET", "/api/v1/namespaces/default/secrets"), 403, "RBAC still decides")
            self.check_outage(client, read)
            report_times("authorization webhook", client)

            ledger.admin("contain", "suspend", session, "--reason", "test")
            self.assertEqual({request(client) for request in [read, write] * 25}, {403})

        with writing_token() as (client, _):
            self.assertEqual(write(client), 201)
            ledger.admin("approval", "withdraw", re.findall(r"needs approval (\d+)", MODEL.script.received())[-1], "--reason", "test")
            self.assertEqual(write(client), 403)
            self.assertIn("withdrawn", client.body)

        with writing_token() as (client, _):
            self.assertEqual(read(client), 200)
        self.assertEqual(read(client), 403)
        self.assertIn("has ended", client.body)

    def check_outage(self, client: Client, request: Callable[[Client], int]) -> None:
        lab.relay.kill()
        lab.relay.wait()
        wait_until(lambda: request(client) >= 400)
        self.assertGreaterEqual(request(client), 403)
        self.assertLess(request(Client(ADMIN)), 300)

        lab.relay = lab.start_relay()
        wait_until(lambda: request(client) < 300)
