"""A sign-in outlasts its tokens, and the temporary failures of its provider."""

from __future__ import annotations

import json
import time
import unittest
from contextlib import ExitStack
from pathlib import Path

from ledger import Ledger, shell_hook
from provider import LIFE_S, REQUEST_TOKEN, Provider

TABLES = {
    "contractors": 'audience = "guard"\nclient_id = "guard"\nclaims = { groups = "contractors" }',
    "everybody": 'audience = "guard"\nclient_id = "guard"\nclaims = { org = "acme" }',
    "ci": 'audience = "https://relay.example"\nclaims = { org = "acme" }',
}
TEMPORARY: list[tuple[int, object]] = [
    (429, {"error": "too_many_requests"}),
    (400, {"error": "temporarily_unavailable"}),
    (403, "blocked by a firewall"),
    (408, {}),
    (503, {}),
]


class SignIn(unittest.TestCase):
    ledger: Ledger
    provider: Provider
    relay: str

    @classmethod
    def setUpClass(cls) -> None:
        cleanup = cls.enterClassContext(ExitStack())
        cls.ledger = Ledger(cleanup)
        cls.provider = Provider(cleanup, cls.ledger.root)

        shared = f'tenant = "acme"\nissuer = "{cls.provider.issuer}"\nagents = ["claude-code", "gemini-cli"]'
        callers = "".join(f'[[caller]]\nname = "{name}"\n{shared}\n{table}\n' for name, table in TABLES.items())
        port, _ = cls.ledger.add_relay("shared", callers)
        cls.relay = f"http://127.0.0.1:{port}"

    def setUp(self) -> None:
        self.provider.failures.clear()
        self.environment = self.ledger.environment(self.id()) | {"CI": "1"}

    def guard(self, *words: str, stdin: str = "", exit_code: int = 0, variables: dict[str, str] | None = None) -> str:
        environment = self.environment | (variables or {})
        return self.ledger.run("proofline-guard", *words, "--relay", self.relay, stdin=stdin, exit_code=exit_code, environment=environment)

    def status(self, exit_code: int = 0, token: str = "") -> str:
        return self.guard("hook", "claude-code", "--status", exit_code=exit_code, variables={"PROOFLINE_TOKEN": token})

    def login_file(self) -> Path:
        [file] = Path(self.environment["HOME"]).glob(".config/proofline/agents/login-*.token")
        return file

    def change_login(self, **members: object) -> None:
        file = self.login_file()
        file.write_text(json.dumps(json.loads(file.read_text()) | members))

    def test_token_is_renewed_in_time_and_whenever_the_relay_calls_it_expired(self) -> None:
        self.guard("login")
        self.assertLess(json.loads(self.login_file().read_text())["renew_at_s"], time.time() + LIFE_S - 30)

        call = json.loads(shell_hook("work", "ls")) | {"prompt": "List the files"}
        for agent, event in [("claude-code", "PreToolUse"), ("claude-code", "UserPromptSubmit"), ("gemini-cli", "BeforeTool")]:
            self.change_login(token=self.provider.token(left_s=-120))
            issued = self.provider.issued
            self.assertNotIn("expired", self.guard("hook", agent, stdin=json.dumps(call | {"hook_event_name": event})))
            self.assertEqual(self.provider.issued, issued + 1)

    def test_only_a_refusal_ends_a_sign_in(self) -> None:
        self.provider.failures = {"/userinfo": (429, {})}
        self.assertIn("you are signed in", self.guard("login", exit_code=1))

        for failure in TEMPORARY:
            self.provider.failures = {"/token": failure}
            self.change_login(renew_at_s=0, expires_at_s=0)
            self.assertIn("cannot renew", self.status(exit_code=2))
            self.change_login(expires_at_s=int(time.time()) + LIFE_S)
            self.assertIn('"caller":"contractors', self.status())

        self.provider.failures = {"/token": (400, {"error": "invalid_grant"})}
        self.change_login(renew_at_s=0)
        self.assertIn("the sign-in has ended", self.status(exit_code=2))

    def test_temporary_failure_never_leads_to_a_later_table(self) -> None:
        for failure in TEMPORARY:
            self.provider.failures = {"/userinfo": failure}
            self.assertIn("issuer_away", self.status(token=self.provider.token()))

        # The relay still accepts a token that the provider already refuses.
        self.provider.failures = {"/userinfo": (401, {})}
        self.assertIn("it has expired", self.status(token=self.provider.token(left_s=-1)))
        self.assertIn('"caller":"everybody', self.status(token=self.provider.token()))

    def test_job_renews_its_token_without_its_variables(self) -> None:
        login = ["login", "--github-actions", "https://relay.example"]
        self.assertIn("id-token: write", self.guard(*login, exit_code=1))

        url = f"{self.provider.issuer}/job?api-version=2.0"
        self.guard(*login, variables={"ACTIONS_ID_TOKEN_REQUEST_URL": url, "ACTIONS_ID_TOKEN_REQUEST_TOKEN": REQUEST_TOKEN})
        self.assertLess(json.loads(self.login_file().read_text())["renew_at_s"], time.time() + 270)

        self.change_login(token="outdated", renew_at_s=0)
        self.assertIn('"caller":"ci', self.status())
