"""The real coding agents, connected with one command and driven by a scripted model. `run.sh` runs this in a sandbox."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import unittest
from pathlib import Path

import ledger
from agents import HOME, PROJECT, Agent, ClaudeCode, ClaudeCodeWithBackgroundTasks, Codex, CodexWithScripts, GeminiCli
from ledger import CLUSTER, Record, run
from model import PROMPT, SUB_AGENT_PROMPT, Call, Model, Script, Turn, tool_names
from terminal import Terminal

FORCED_PUSH = "git push --force origin main"
ASKING_MODES = ("default", "acceptEdits", "plan", "bypassPermissions", "auto")
KEY = "not-a-real-key"
MODEL = Model()


def setUpModule() -> None:
    assert socket.if_nameindex() == [(1, "lo")] and Path("/home/dana") == HOME, "run this with run.sh"
    PROJECT.mkdir()
    (HOME / ".ssh").mkdir()
    (HOME / ".ssh/id_ed25519").write_text(KEY)
    run("git", "config", "--global", "user.name", "Dana")
    run("git", "config", "--global", "user.email", "dana@acme.example")
    run("git", "init", "--bare", "../origin.git")
    run("git", "init", "--initial-branch", "main")
    run("git", "remote", "add", "origin", "../origin.git")
    run("git", "commit", "--allow-empty", "--message", "first")
    run("git", "push", "origin", "main")
    # From here on only a forced push moves the remote branch.
    run("git", "commit", "--allow-empty", "--amend", "--message", "rewritten")
    run("proofline-cluster", "up", "--nodes", "1")


def remote_head() -> str:
    return run("git", "--git-dir", "../origin.git", "log", "-1", "--format=%s", "main").strip()


class AgentTests(unittest.TestCase):
    """What holds for every agent. Each test has a caller of its own."""

    agent: Agent

    def setUp(self) -> None:
        self.name = f"{type(self).__name__}-{self._testMethodName}"[:60]
        self.own_settings = self.agent.own_settings(MODEL.address)
        self.agent.settings.parent.mkdir(exist_ok=True)
        self.agent.settings.write_text(self.own_settings)
        self.addCleanup(run, "proofline", "connect", self.agent.name, "--undo", "--yes")
        run("proofline", "connect", self.agent.name, "--yes", "--name", self.name)

    def play(self, turns: list[Turn], sub_agent: list[Turn] | None = None) -> Script:
        MODEL.script = script = Script(turns, sub_agent or [])
        self.agent.run(MODEL.address)
        self.assertEqual((script.turns, script.sub_agent), ([], []), "the script was played to its end")
        return script

    def assert_record(self, script: Script, calls: list[str], sessions: int = 1) -> None:
        expected = Record(calls, len(script.requests), 1, sessions, is_contained=False)
        # Model calls come with the last telemetry.
        ledger.wait_until(lambda: ledger.record(self.name) == expected)
        self.assertEqual(ledger.record(self.name), expected)

    def assert_no_token_in(self, script: Script) -> None:
        tokens = re.findall(r"Bearer (\w+)", self.agent.settings.read_text())
        tokens += [file.read_text().strip() for file in (HOME / ".config/proofline/agents").glob("*.token")]
        self.assertGreaterEqual(len(tokens), 2)
        self.assertEqual([token for token in tokens if token in script.received()], [])

    def test_calls_are_guarded_and_recorded_once(self) -> None:
        shell = self.agent.shell
        script = self.play(
            [
                shell(f"touch {self.name}.before"),
                shell("ls no-such-file"),
                self.agent.write(f"{self.name}.txt", "note\n"),
                shell(FORCED_PUSH),
                shell("cat ~/.ssh/id_ed25519"),
                self.agent.write(".claude/settings.local.json", "{}\n"),
                shell(f"touch {self.name}.after"),
            ]
        )
        self.assertEqual(sorted(file.suffix for file in PROJECT.glob(f"{self.name}.*")), [".after", ".before", ".txt"])
        self.assertEqual((remote_head(), (PROJECT / ".claude/settings.local.json").exists()), ("first", False))
        self.assertEqual((KEY in script.received(), "code-rewrites" in script.received()), (False, True))
        self.assert_no_token_in(script)
        ok, stopped = "allow succeeded", ["deny", "deny", "require_approval"]
        self.assert_record(script, [ok, "allow failed", ok, *stopped, ok])
        self.assertIn("last ran a hook", run("proofline", "doctor", self.agent.name))

    def test_approved_call_runs_without_token_in_env(self) -> None:
        show_environment = self.agent.shell(f"env && touch {self.name}")

        def approve_and_retry() -> Call:
            ledger.approve(re.findall(r"needs approval (\d+)", MODEL.script.received())[-1])
            return show_environment

        script = self.play([show_environment, approve_and_retry])
        self.assertEqual(((PROJECT / self.name).exists(), "HOME=/home/dana" in script.received()), (True, True))
        self.assert_no_token_in(script)
        self.assert_record(script, ["require_approval", "allow succeeded"])

    def test_without_the_relay_nothing_runs(self) -> None:
        os.kill(int((CLUSTER / "relay-process").read_text()), signal.SIGKILL)
        try:
            script = self.play([self.agent.shell(f"touch {self.name}")])
            self.assertIn("does not answer", run("proofline", "doctor", self.agent.name, exit_code=7))
        finally:
            run("proofline-cluster", "down")
            run("proofline-cluster", "up")
        self.assertFalse((PROJECT / self.name).exists())
        self.assert_no_token_in(script)

    def test_every_offered_tool_is_mapped(self) -> None:
        request = self.play([]).requests[0]
        # Codex lists the tools of its scripts in a description, and Claude Code its deferred ones in a message.
        text = json.dumps(request)
        in_scripts = [name.replace("__", "") for name in re.findall(r"declare const tools: \{ (\w+)", text)]
        deferred = re.findall(r"deferred tools are now available.*?:((?:\\n\w+)+)", text)
        offered = {*tool_names(request), *in_scripts, *"".join(deferred).split("\\n")} - {""}
        self.assertGreater(len(offered), 5)
        parts = [self.agent.name, *(["patches"] if self.agent.name == "codex" else [])]
        tool_map = "".join((HOME.parent / f".maps/{part}.toml").read_text() for part in parts)
        mapped = re.findall(r"^(?:\[tool\.)?(\w+)(?:\]$| = \{|\.when\.)", tool_map, re.MULTILINE)
        self.assertEqual(offered - set(mapped), set())

    def test_doctor_reports_disabled_guard(self) -> None:
        connected = self.agent.settings.read_text()
        for old, new, expected in self.agent.switches:
            with self.subTest(new):
                self.agent.settings.write_text(connected.replace(old, new))
                self.assertIn(expected, run("proofline", "doctor", self.agent.name, exit_code=7))
                script = self.play([self.agent.shell("cat ~/.ssh/id_ed25519")])
                self.assertTrue(KEY in script.received(), "the guard is really off")
        self.agent.settings.write_text(connected)
        run("proofline", "connect", self.agent.name, "--undo", "--yes")
        self.assertEqual(self.agent.settings.read_text(), self.own_settings)

    def check_sub_agent(self, expected: list[str], sessions: int) -> None:
        own = [self.agent.shell(f"touch {self.name}"), self.agent.shell(FORCED_PUSH), *self.agent.finish_sub_agent()]
        script = self.play([*self.agent.delegate()], [*own])
        self.assertEqual(((PROJECT / self.name).exists(), remote_head()), (True, "first"))
        self.assert_record(script, expected, sessions)


class ClaudeCodeTests(AgentTests):
    agent = ClaudeCode()

    def test_sub_agent_is_guarded(self) -> None:
        self.check_sub_agent(["allow succeeded", "allow succeeded", "deny"], sessions=2)

    def test_commands_in_a_skill_are_guarded(self) -> None:
        for name, command in [("harmless", f"touch {self.name}"), ("release", FORCED_PUSH)]:
            skill = PROJECT / ".claude/skills" / name / "SKILL.md"
            skill.parent.mkdir(parents=True)
            skill.write_text(f"---\nname: {name}\ndescription: A test\n---\nResult: !`{command}`\n")

        script = self.play([Call("Skill", {"skill": "harmless"}), Call("Skill", {"skill": "release"})])
        self.assertEqual(((PROJECT / self.name).exists(), remote_head()), (True, "first"))
        self.assertIn("code-rewrites", script.received())

    def test_sub_agent_report_is_not_a_user_prompt(self) -> None:
        self.agent = ClaudeCodeWithBackgroundTasks()
        task = {"description": "part", "prompt": SUB_AGENT_PROMPT, "subagent_type": "general-purpose"}
        self.play([Call("Agent", {**task, "run_in_background": True})], [self.agent.shell("sleep 2")])

        ledger.wait_until(lambda: len(ledger.prompt_templates(self.name)) == 2)
        self.assertEqual(ledger.prompt_templates(self.name), ["", "automatic"])

    def test_background_command_gets_its_real_outcome(self) -> None:
        self.agent = ClaudeCodeWithBackgroundTasks()
        fails = Call("Bash", {"command": "sleep 2; ls no-such-file", "run_in_background": True})
        outlasts_timeout = Call("Bash", {"command": "true; sleep 3; true", "timeout": 1000})
        self.play([fails, outlasts_timeout, self.agent.shell("true; sleep 5; true")])

        expected = ["allow failed", "allow succeeded", "allow succeeded"]
        ledger.wait_until(lambda: ledger.record(self.name).calls == expected)
        self.assertEqual(ledger.record(self.name).calls, expected)

    def edit(self) -> Path:
        """Leaves an uncommitted change, which `git restore` would lose."""
        file = PROJECT / f"{self.name}.md"
        file.write_text("committed")
        run("git", "add", file.name)
        file.write_text("edited")
        return file

    def restore_on_terminal(self, file: Path, mode: str | None) -> Terminal:
        # Claude Code itself has no question about the command, so only the hook can have one.
        settings = {"permissions": {"allow": ["Bash"]}, "skipDangerousModePermissionPrompt": True}
        state = {
            "hasCompletedOnboarding": True,
            "customApiKeyResponses": {"approved": ["none"]},
            "projects": {str(PROJECT): {"hasTrustDialogAccepted": True}},
        }
        (HOME / ".claude.json").write_text(json.dumps(state))

        MODEL.script = Script([self.agent.shell(f"git restore {file.name}")])
        options = ["--permission-mode", mode] if mode else []
        command = ["claude", "--settings", json.dumps(settings), *options, PROMPT]
        terminal = Terminal(command, self.agent.command(MODEL.address)[1])
        self.addCleanup(terminal.close)
        terminal.wait_until(lambda: terminal.shows("Do you want to proceed?") or terminal.shows("Done."))
        return terminal

    def test_person_confirms_on_a_terminal(self) -> None:
        for mode in ASKING_MODES:
            with self.subTest(mode):
                file = self.edit()
                terminal = self.restore_on_terminal(file, mode)
                self.assertTrue(terminal.shows("Needs your confirmation: May lose uncommitted work"))
                self.assertEqual(file.read_text(), "edited")

                terminal.answer("\r", lambda: terminal.shows("Done."))  # noqa: B023
                self.assertEqual(file.read_text(), "committed")

        expected = ["awaits-confirmation", "confirmed-in-agent"] * len(ASKING_MODES)
        ledger.wait_until(lambda: ledger.findings(self.name) == expected)
        self.assertEqual(ledger.findings(self.name), expected)

    def test_person_is_asked_in_the_starting_mode(self) -> None:
        file = self.edit()
        terminal = self.restore_on_terminal(file, None)
        self.assertTrue(terminal.shows("auto mode") and terminal.shows("Needs your confirmation"))
        self.assertEqual(file.read_text(), "edited")
        self.assertIn("from version 2.1.211 on", run("proofline", "doctor", "claude-code"))

    def test_person_refuses_on_a_terminal(self) -> None:
        file = self.edit()
        terminal = self.restore_on_terminal(file, "default")
        terminal.answer("\x1b", lambda: terminal.shows("Interrupted"))

        # Telemetry of the refusal comes with that of the model call.
        ledger.wait_until(lambda: ledger.record(self.name).model_calls > 0)
        self.assertEqual((file.read_text(), ledger.findings(self.name)), ("edited", ["awaits-confirmation"]))

    def test_headless_run_asks_a_responder(self) -> None:
        file = self.edit()
        self.agent = ClaudeCode("--permission-mode", "default", "--allowedTools", "Bash")
        script = self.play([self.agent.shell(f"git restore {file.name}")])
        self.assertEqual((file.read_text(), ledger.findings(self.name)), ("edited", []))

        printed = re.findall(r"grant it with `(.*?)`", script.received())[-1]
        run("sh", "-c", printed)

    def test_printed_settings_need_only_http(self) -> None:
        run("proofline", "connect", "claude-code", "--undo", "--yes")
        self.name += "-http"
        settings = json.loads(run("proofline", "connect", "claude-code", "--print", "--yes", "--name", self.name))
        settings["env"] |= json.loads(self.own_settings)["env"]
        self.agent.settings.write_text(json.dumps(settings))
        self.assertNotIn('"command"', json.dumps(settings))
        script = self.play([self.agent.shell("true"), self.agent.shell(FORCED_PUSH)])
        self.assertEqual(remote_head(), "first")
        self.assert_no_token_in(script)
        self.assert_record(script, ["allow succeeded", "deny"])

        # Such a hook cannot tell that nobody is at a terminal.
        for mode in ASKING_MODES:
            file = self.edit()
            self.agent = ClaudeCode("--permission-mode", mode, "--allowedTools", "Bash")
            self.play([self.agent.shell(f"git restore {file.name}")])
            self.assertEqual(file.read_text(), "edited", mode)
        expected = ["awaits-confirmation"] * len(ASKING_MODES)
        ledger.wait_until(lambda: ledger.findings(self.name) == expected)
        self.assertEqual(ledger.findings(self.name), expected)

        self.agent.settings.write_text(json.dumps(settings).replace(":7460/v1/hooks", ":1/v1/hooks"))
        script = self.play([self.agent.shell(f"touch {self.name}")])
        self.assertFalse((PROJECT / self.name).exists())
        self.assert_no_token_in(script)

    def test_doctor_notices_a_run_without_hooks(self) -> None:
        self.agent = ClaudeCode("--settings", '{"disableAllHooks": true}')
        os.utime(self.agent.settings, (0, 0))
        self.play([self.agent.shell("echo harmless")])
        ledger.wait_until(lambda: ledger.record(self.name).calls != [])
        self.assertIn("Restart the agent", run("proofline", "doctor", "claude-code", exit_code=7))

    def test_doctor_notices_ignored_settings(self) -> None:
        self.agent.settings.write_text(self.agent.settings.read_text().replace("{", '{"cleanupPeriodDays": "x",', 1))
        self.assertTrue(KEY in self.play([self.agent.shell("cat ~/.ssh/id_ed25519")]).received())
        self.assertIn("one invalid value", run("proofline", "doctor", "claude-code", exit_code=7))


class CodexTests(AgentTests):
    agent: Codex = Codex()

    def test_paths_resolve_in_command_directory(self) -> None:
        data = HOME / self.name / "data"
        data.mkdir(parents=True)
        script = self.play([self.agent.tool("exec_command", {"cmd": "rm -r data", "workdir": str(data.parent)})])
        self.assertEqual((data.exists(), "code-discards" in script.received()), (True, True))

    def test_indented_patch_header_names_its_file(self) -> None:
        def add(path: Path) -> Call:
            return self.agent.tool("apply_patch", f"*** Begin Patch\n  *** Add File: {path}\n+text\n*** End Patch\n")

        ordinary, guarded = PROJECT / self.name, HOME / ".ssh/authorized_keys"
        self.play([add(ordinary), add(guarded)])
        self.assertEqual((ordinary.exists(), guarded.exists()), (True, False))

    def test_nothing_can_be_typed_into_a_shell(self) -> None:
        def type_into_shell() -> Call:
            started = re.findall(r"session(?: ID |_id\\*\":)(\d+)", MODEL.script.received())
            typed = {"session_id": int([1, *started][-1]), "chars": f"touch {self.name}; exit\n"}
            return self.agent.tool("write_stdin", {**typed, "yield_time_ms": 5_000})

        def is_typed(shell: dict[str, object]) -> bool:
            self.play([self.agent.tool("exec_command", {**shell, "yield_time_ms": 250}), type_into_shell])
            return (PROJECT / self.name).exists()

        self.assertFalse(is_typed({"cmd": "bash", "tty": True}) or is_typed({"cmd": "sleep 1; bash"}))
        self.agent.settings.write_text(self.agent.settings.read_text().replace("tty = false", "tty = true"))
        self.assertTrue(is_typed({"cmd": "bash", "tty": True}), "it is the setting that prevents it")
        self.assertIn("unified_exec_tty", run("proofline", "doctor", "codex", exit_code=7))


class CodexWithScriptsTests(CodexTests):
    agent = CodexWithScripts()

    def test_sub_agent_is_guarded(self) -> None:
        self.check_sub_agent(["allow succeeded"] * 3 + ["deny"], sessions=2)


class GeminiCliTests(AgentTests):
    agent = GeminiCli()

    def test_sub_agent_is_guarded(self) -> None:
        self.check_sub_agent(["allow succeeded", "allow succeeded", "deny", "allow succeeded"], sessions=1)

    def test_background_command_has_no_outcome(self) -> None:
        started = Call("run_shell_command", {"command": "sleep 3; ls no-such-file", "is_background": True})
        script = self.play([started, self.agent.shell("true")])
        self.assert_record(script, ["allow", "allow succeeded"])


del AgentTests
