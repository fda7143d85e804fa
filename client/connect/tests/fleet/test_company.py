"""A person signs in through Keycloak, works through two relays behind HAProxy, and leaves."""

from __future__ import annotations

import json
import re
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from keycloak import TOKEN_LIFE_S, Keycloak
from ledger import Ledger, free_port, responds, shell_hook, wait_until

BALANCER = """
defaults
    mode http
    timeout connect 2s
    timeout client 30s
    timeout server 30s
    option redispatch 1
listen relays
    bind 127.0.0.1:{port}
    option httpchk
    http-check send meth GET uri /v1/health ver HTTP/1.1 hdr Host localhost
    server first 127.0.0.1:{first} check inter 200ms fall 1
    server second 127.0.0.1:{second} check inter 200ms backup
"""
# The relay allows for clocks that differ by this much.
CLOCK_SKEW_S = 60


class Company(unittest.TestCase):
    def setUp(self) -> None:
        self.ledger = Ledger(self.enterContext(ExitStack()))
        self.provider = Keycloak(self.ledger)

        staff = (
            f'[[caller]]\nname = "staff"\ntenant = "acme"\nissuer = "{self.provider.issuer}"\naudience = "proofline"\n'
            'client_id = "laptops"\nclaims = { groups = "engineering" }\nagents = ["claude-code"]\n'
        )
        (first, self.first_relay), (second, _) = (self.ledger.add_relay(name, staff) for name in ["first", "second"])

        port, config = free_port(), self.ledger.root / "haproxy.cfg"
        config.write_text(BALANCER.format(port=port, first=first, second=second))
        self.ledger.start("haproxy", "/usr/sbin/haproxy", "-f", config)
        self.url = f"http://127.0.0.1:{port}"
        wait_until("HAProxy listens", lambda: responds(f"{self.url}/v1/health"))

    def signing_in(self, person: str, *command: str) -> tuple[int, str]:
        """Runs a command that shows a page, and signs in there."""
        environment = self.ledger.environment(person)
        words = ["proofline-guard", *command, "--relay", self.url]
        with subprocess.Popen(
            words, env=environment, cwd=environment["HOME"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as guard:
            assert guard.stdout
            said = ""
            for line in guard.stdout:
                said += line
                if page := re.search(r"http\S+user_code=\S+", line):
                    self.provider.sign_in(page[0], person)
        return guard.returncode, said

    def hook(self, person: str, command: str, exit_code: int = 0, session: str = "work") -> str:
        words = ["proofline-guard", "hook", "claude-code", "--relay", self.url]
        return self.ledger.run(*words, stdin=shell_hook(session, command), exit_code=exit_code, environment=self.ledger.environment(person))

    def test_person_signs_in_survives_a_failover_and_loses_access(self) -> None:
        self.assertIn("proofline-guard login", self.hook("lea", "ls", exit_code=2))
        exit_code, said = self.signing_in("max", "login")
        self.assertTrue(exit_code == 1 and "does not admit you" in said, said)

        home = Path(self.ledger.environment("lea")["HOME"])
        (home / ".aider").mkdir()
        exit_code, said = self.signing_in("lea", "connect", "claude-code", "--yes")
        self.assertEqual(exit_code, 0, said)
        self.assertNotIn("token", (home / ".claude/settings.json").read_text())
        self.assertEqual(self.hook("lea", "ls"), "{}")

        # Keycloak takes each refresh token once, so parallel hooks must renew it only once.
        time.sleep(TOKEN_LIFE_S)
        with ThreadPoolExecutor() as pool:
            self.assertEqual(set(pool.map(lambda number: self.hook("lea", "ls", session=f"parallel-{number}"), range(4))), {"{}"})

        self.first_relay.kill()
        wait_until("the second relay serves", lambda: responds(f"{self.url}/v1/health"))
        self.assertEqual(self.hook("lea", "rm -rf build"), "{}")
        self.assertIn("code-rewrites", self.hook("lea", "git push --force origin main"))

        session = self.ledger.admin("session", "show", "work", "--no-content")
        cores = [entry["core"]["event"] for entry in session["entries"]]
        self.assertEqual({core["at"]["collector_id"] for core in cores}, {"first", "second"})
        people = {json.dumps(core["event"]["attribution"]["initiator"], sort_keys=True) for core in cores}
        self.assertEqual([json.loads(it) for it in people], [{"issuer": self.provider.issuer, "kind": "human", "subject": "id-of-lea"}])

        [device] = self.ledger.admin("review", "coverage", "--tenant", "acme")["devices"]
        self.assertTrue("claude-code" in device["guarded"] and "aider" in device["unguarded"], device)

        [login] = (home / ".config/proofline/agents").glob("login-*.token")
        copied = self.ledger.environment("thief") | {"PROOFLINE_TOKEN": json.loads(login.read_text())["token"]}
        self.provider.disable("lea")
        time.sleep(TOKEN_LIFE_S)
        self.assertIn("the sign-in has ended", self.hook("lea", "ls", exit_code=2))

        time.sleep(CLOCK_SKEW_S + 1)
        words = ["proofline-guard", "hook", "claude-code", "--relay", self.url]
        self.assertIn("it has expired", self.ledger.run(*words, stdin=shell_hook("work", "ls"), environment=copied))
