"""The programs that `cross/build.sh` has put into PROOFLINE_CROSS."""

from __future__ import annotations

import json
import os
import shutil
import struct
import unittest
from contextlib import ExitStack
from pathlib import Path

from ledger import Ledger, shell_hook

PROGRAMS = Path(os.environ["PROOFLINE_CROSS"])
# The first words of a Mach-O file: 64 bits, ARM64, any subtype, an executable.
MACH_O_PROGRAM = (0xFEEDFACF, 0x0100000C, 0, 2)


class OtherSystems(unittest.TestCase):
    def test_programs_for_macos_are_linked(self) -> None:
        for name in ["proofline-guard", "proofline-verify"]:
            program = (PROGRAMS / "macos" / name).read_bytes()
            self.assertEqual(struct.unpack("<4I", program[:16]), MACH_O_PROGRAM)
            self.assertTrue(b"/usr/lib/libSystem" in program, name)

    def test_programs_for_windows_connect_block_and_verify(self) -> None:
        cleanup = self.enterContext(ExitStack())
        ledger = Ledger(cleanup)
        drive = ledger.root / "wine/drive_c"
        environment = ledger.environment("lea") | {"WINEPREFIX": str(drive.parent), "WINEDEBUG": "-all", "USER": "lea"}

        def wine(*words: str | Path, stdin: str = "", exit_code: int = 0) -> str:
            return ledger.run("wine", *words, stdin=stdin, exit_code=exit_code, environment=environment)

        cleanup.callback(ledger.run, "sh", "-c", "wineserver --kill || true", environment=environment)
        wine("wineboot", "--init")
        ledger.run("x86_64-w64-mingw32-gcc", "-shared", "-o", drive / "windows/system32/bcryptprimitives.dll", Path("prng.c").resolve())
        shutil.copytree(PROGRAMS / "windows", drive / "Program Files/Proofline")
        guard, verify = (rf"C:\Program Files\Proofline\proofline-{name}.exe" for name in ["guard", "verify"])

        shutil.copy(ledger.directory / "relay/token", drive / "own.token")
        relay = ["--relay", ledger.relay, "--token-file", r"C:\own.token"]

        # Wine has no PowerShell, so the checks after the installation fail. test_powershell.py runs such lines.
        wine(guard, "connect", "claude-code", "--yes", *relay, exit_code=7)
        [settings] = drive.glob("users/*/.claude/settings.json")
        command = json.loads(settings.read_text())["hooks"]["PreToolUse"][0]["hooks"][0]["command"]
        self.assertIn(f"& '{guard}' hook claude-code", command)

        hook = [guard, "hook", "claude-code", *relay]
        self.assertEqual(wine(*hook, stdin=shell_hook("work", "ls")), "{}")
        self.assertIn("code-rewrites", wine(*hook, stdin=shell_hook("work", "git push --force origin main")))
        wine(*hook, "--report-device")

        evidence = drive / "work.evidence.zip"
        ledger.admin("evidence", "export", "--session", "work", "--out", evidence)
        shutil.copy(ledger.directory / "policy.txt", drive)
        self.assertIn("VERIFIED", wine(verify, "--policy", r"C:\policy.txt", r"C:\work.evidence.zip"))
        self.assertEqual([it["system"] for it in ledger.admin("review", "coverage", "--tenant", "acme")["devices"]], ["windows"])
