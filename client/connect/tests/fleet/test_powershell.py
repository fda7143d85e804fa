"""The hooks for Windows, in a real PowerShell. The program behind them is that of this system."""

from __future__ import annotations

import json
import shutil
import tomllib
import unittest
from contextlib import ExitStack
from pathlib import Path

from ledger import Ledger, shell_hook

PROGRAM = ".\\O'Neil\u2019s $tools (x86) & `more\\proofline-guard.exe"
# The user's file, the event before a call, and the tool for commands.
PRODUCTS = {
    "claude-code": (".claude/settings.json", "PreToolUse", "Bash"),
    "codex": (".codex/config.toml", "PreToolUse", "Bash"),
    "gemini-cli": (".gemini/settings.json", "BeforeTool", "run_shell_command"),
    "cursor": (".cursor/hooks.json", "preToolUse", "Shell"),
}
OFFLINE = {"POWERSHELL_TELEMETRY_OPTOUT": "1", "POWERSHELL_UPDATECHECK": "Off", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1"}


class PowerShell(unittest.TestCase):
    ledger: Ledger

    @classmethod
    def setUpClass(cls) -> None:
        cls.ledger = Ledger(cls.enterClassContext(ExitStack()))

    def setUp(self) -> None:
        token = {"PROOFLINE_TOKEN_FILE": f"{self.ledger.directory}/relay/token"}
        self.environment = self.ledger.environment(self.id()) | OFFLINE | token
        self.home = Path(self.environment["HOME"])

        self.program = self.home / PROGRAM.replace("\\", "/")
        self.program.parent.mkdir()
        self.program.symlink_to(str(shutil.which("proofline-guard")))

    def settings(self, product: str) -> str:
        return self.ledger.run("proofline-guard", "settings", product, "--relay", self.ledger.relay, "--program", PROGRAM)

    def hook(self, product: str, command: str, exit_code: int = 0) -> str:
        _, event, tool = PRODUCTS[product]
        text = self.settings(product)
        [entry] = (tomllib.loads(text) if product == "codex" else json.loads(text))["hooks"][event]
        call = json.dumps(json.loads(shell_hook(product, command, event)) | {"tool_name": tool}, ensure_ascii=False)

        if product == "cursor":
            # It pipes a file into the line, and that can add two byte order marks.
            (self.home / "call.json").write_text("\ufeff" * 3 + call)
            line, call = f"Get-Content call.json -Raw | & {{ $input | {entry['command']} }}", ""
        else:
            line = entry["hooks"][0]["command"]
        return self.ledger.run("pwsh", "-NoProfile", "-Command", line, stdin=call, exit_code=exit_code, environment=self.environment)

    def test_verdicts_arrive(self) -> None:
        for product in PRODUCTS:
            with self.subTest(product):
                self.assertEqual(json.loads(self.hook(product, "echo Grüße")), {})
                self.assertIn("code-rewrites", self.hook(product, "git push --force origin main"))

    def test_failing_program_blocks(self) -> None:
        self.environment["PROOFLINE_TOKEN_FILE"] = "lost.token"
        for product in PRODUCTS:
            self.assertIn("lost.token", self.hook(product, "ls", exit_code=2))

    def test_missing_program_blocks(self) -> None:
        self.program.unlink()
        for product in PRODUCTS:
            self.hook(product, "ls", exit_code=2)

    def test_doctor_runs_the_hook_in_powershell(self) -> None:
        for product, (name, _, _) in PRODUCTS.items():
            with self.subTest(product):
                file = self.home / name
                file.parent.mkdir()
                file.write_text(self.settings(product))

                # Codex does not trust a pasted hook, which is a check of its own.
                doctor = ["proofline-guard", "doctor", product]
                report = self.ledger.run(*doctor, exit_code=7 if product == "codex" else 0, environment=self.environment)
                self.assertRegex(report, "ok +Self-test")

                file.write_text(file.read_text().replace("; if ($LASTEXITCODE -ne 0) { exit 2 }", ""))
                self.assertIn("loses its exit code", self.ledger.run(*doctor, exit_code=7, environment=self.environment))
