"""An agent without any password, against real targets."""

import asyncio
import json
import os
import secrets
import socket
import threading
import time
import unittest
import urllib.error
import urllib.request
from contextlib import ExitStack, suppress

import jwt
import proofline
import psycopg
from ledger import WITHOUT_PROXY, Ledger, free_port, responds, wait_until
from mcp.client import Client

from targets import Database, Vault, guide_block, start_mcp_server

MORE_TOOLS = """
[tool.two_scopes]
token = { audience = "vault", scopes = ["audit", "orders:read"], agents = ["billing"] }
[tool.other_scope]
token = { audience = "vault", scopes = ["orders:read-nothing"], agents = ["billing"] }
[tool.other_audience]
token = { audience = "bank", scopes = ["orders:read"], agents = ["billing"] }
"""
# The guide's two minutes, and its moment for Vault.
ACCESS_ENDS_WITHIN_S = 123


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Site:
    def __init__(self, cleanup):
        self.ledger = ledger = Ledger(cleanup)
        self.mcp_port, self.caller_token, self.proxy_token = free_port(), secrets.token_hex(), secrets.token_hex()
        for name, token in [("caller.token", self.caller_token), ("proxy.token", self.proxy_token)]:
            (ledger.root / name).touch(0o600)
            (ledger.root / name).write_text(token)

        (ledger.root / "shop.toml").write_text(guide_block("sh", "cat > shop.toml").split("END")[1].removeprefix("'") + MORE_TOOLS)
        ledger.admin(
            "rules", "activate", "proofline", "--tools", ledger.root / "shop.toml", "--yes", "--reason", "a test", signers="alice bob"
        )

        self.key = ledger.admin("access", "token-key", "generate", ledger.root / "token-key.pem")
        tables = f"""
            [[caller]]
            name = "billing"
            tenant = "acme"
            token_file = "caller.token"
            agents = ["billing"]
            subjects = ["00u1"]
            [[mcp]]
            name = "crm"
            tenant = "acme"
            url = "http://127.0.0.1:{self.mcp_port}/mcp"
            token_file = "proxy.token"
        """
        port, _ = ledger.add_relay("issuing", tables, 'tools = ["log:shop"]\ntoken_key = "token-key.pem"')
        self.relay = f"http://127.0.0.1:{port}"
        self.issuer = f"{self.relay}/issuers/acme"
        self.register(self.key)
        wait_until("the relay has its key", lambda: responds(f"{self.issuer}/.well-known/openid-configuration"))

        self.client = proofline.Relay(self.relay, self.caller_token)
        self.database = Database(ledger)
        self.vault = Vault(ledger, self.issuer, self.database)

    def register(self, key):
        options = ["--collector", "issuing", "--issuer", self.issuer]
        self.ledger.admin("access", "token-key", "register", key["public_file"], *options, signers="alice bob")

    def token(self, tool, session):
        with self.client.ask(tool, {"customer": 7}, session=session, timeout_s=20) as permit:
            return permit.access_token()

    def login(self, token):
        """Returns Vault's own token, or None if it refuses."""
        try:
            return self.vault("auth/jwt/login", {"role": "orders-read", "jwt": token})["auth"]["client_token"]
        except urllib.error.HTTPError as error:
            assert error.code in (400, 403), error
            return None


class Tokens(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.site = Site(cls.enterClassContext(ExitStack()))
        os.environ.update(PROOFLINE_RELAY=cls.site.relay, PROOFLINE_TOKEN=cls.site.caller_token)

    def test_agent_reads_and_the_target_log_leads_to_the_prompt(self):
        site = self.site
        agent = {"proofline": proofline, "psycopg": psycopg, "vault": site.vault, "DATABASE": site.database.url}
        exec(guide_block("python", "@proofline.guarded"), agent)
        with proofline.session("reading", prompt="What did customer 7 order?"):
            self.assertEqual(agent["read_orders"](7), ["kettle"])

        lines = [json.loads(line) for line in site.vault.audit_log.read_text().splitlines()]
        read = [line for line in lines if line["request"].get("path") == "database/creds/orders-read"][-1]
        jti = read["auth"]["metadata"]["jti"]

        proofline.flush()
        profile = ["--profile", site.ledger.directory / "clients/admin.toml"]
        traced = site.ledger.run("proofline", *profile, "lineage", "--credential", jti, "--direction", "up", "--tenant", "acme")
        print(traced)
        for part in ["00u1", "intent declared", "read_orders", f"token {jti[:6]}"]:
            self.assertIn(part, traced)

    def test_no_access_without_the_right_token(self):
        site = self.site
        self.assertIsNotNone(site.login(site.token("two_scopes", "probing")))

        header, claims, signature = site.token("other_scope", "probing").split(".")
        wanted_claims = site.token("read_orders", "probing").split(".")[1]
        for token in [site.caller_token, f"{header}.{claims}.{signature}", f"{header}.{wanted_claims}.{signature}"]:
            self.assertIsNone(site.login(token))
        self.assertIsNone(site.login(site.token("other_audience", "probing")))

        with self.assertRaises(urllib.error.HTTPError):
            site.vault("database/creds/orders-read")
        with self.assertRaises(psycopg.OperationalError):
            site.database.connect("vault", "")

    def test_hoarding_agent_loses_all_access_within_two_minutes(self):
        site = self.site
        permit = site.client.ask("read_orders", {"customer": 7}, session="hoarding", id="kept", timeout_s=20)
        token = permit.access_token()
        site.ledger.admin("contain", "suspend", "hoarding", "--reason", "a test", signers="rita")
        contained = time.monotonic()

        with self.assertRaises(proofline.Denied):
            site.token("read_orders", "hoarding")
        with self.assertRaises(proofline.Denied):
            site.client.ask("read_orders", {"customer": 7}, session="hoarding", id="kept")

        # It exchanges the token at the last moment.
        expiry = jwt.decode(token, options={"verify_signature": False})["exp"]
        time.sleep(expiry - 1.5 - time.time())
        vault_token = site.login(token)
        first = site.vault("database/creds/orders-read", token=vault_token)
        time.sleep(max(0, expiry + 1 - time.time()))
        self.assertIsNone(site.login(token))

        # It renews what it has, and gets another user at the last moment too.
        for _ in range(11):
            site.vault("auth/token/renew-self", {"increment": "768h"}, vault_token)
            site.vault("sys/leases/renew", {"lease_id": first["lease_id"], "increment": "768h"}, vault_token)
            time.sleep(4.8)
        last = site.vault("database/creds/orders-read", token=vault_token)

        ends = []
        holders = [threading.Thread(target=self.hold, args=(user["data"], ends)) for user in [first, last]]
        for holder in holders:
            holder.start()
        for holder in holders:
            holder.join()

        lasted_s = [round(end - contained, 1) for end in ends]
        print(f"access ended {lasted_s} s after the containment")
        self.assertEqual(len(ends), 2)
        self.assertTrue(110 < min(lasted_s) <= max(lasted_s) < ACCESS_ENDS_WITHIN_S, lasted_s)
        with self.assertRaises(urllib.error.HTTPError):
            site.vault("database/creds/orders-read", token=vault_token)

    def hold(self, user, ends):
        """Keeps a query running, reconnects when it is cut, and notes when that no longer reads."""
        deadline = time.monotonic() + 30
        while time.monotonic() < deadline:
            try:
                database = self.site.database.connect(user["username"], user["password"])
                database.execute("SELECT * FROM orders")
            except psycopg.Error:
                break
            with database, suppress(psycopg.Error):
                database.execute("SELECT pg_sleep(30) FROM orders LIMIT 1")
        ends.append(time.monotonic())

    def test_mcp_server_accepts_calls_only_through_the_proxy(self):
        site = self.site
        site.ledger.admin("agent", "server", "register", "crm", "--approved", signers="alice")
        start_mcp_server(site.ledger, site.mcp_port, site.issuer, site.ledger.root / "proxy.token")
        wait_until("the MCP server listens", lambda: is_listening(site.mcp_port))

        async def call(mode):
            async with Client(f"{site.relay}/mcp/{site.caller_token}/crm", mode=mode) as client:
                return await client.call_tool("find_customer", {"name": "Ada"})

        for mode in ["auto", "legacy"]:
            self.assertEqual(asyncio.run(call(mode)).content[0].text, "Ada is customer 7, says the CRM to billing")

        def direct(token):
            message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "find_customer", "arguments": {"name": "Ada"}}}
            headers = {
                "Content-Type": "application/json",
                "Accept": "application/json, text/event-stream",
                "Authorization": f"Bearer {token}",
            }
            request = urllib.request.Request(f"http://127.0.0.1:{site.mcp_port}/mcp", json.dumps(message).encode(), headers)
            try:
                return urllib.request.build_opener(WITHOUT_PROXY).open(request, timeout=30).read().decode()
            except urllib.error.HTTPError as error:
                return error.code

        for token in ["none", site.caller_token, site.token("read_orders", "direct")]:
            self.assertEqual(direct(token), 401)
        self.assertIn('"isError":true', direct(site.proxy_token))
        with site.client.ask("find_customer", {"name": "Ada"}, server="crm", session="direct") as permit:
            self.assertRaisesRegex(proofline.NoToken, "HTTP proxy", permit.access_token)

    def test_vault_follows_a_rotation_and_forgets_a_revoked_key_when_told(self):
        site = self.site
        old_token = site.token("read_orders", "rotating")

        new = site.ledger.admin("access", "token-key", "generate", site.ledger.root / "new.pem", "--rsa")
        site.register(new)
        os.replace(new["file"], site.key["file"])

        def is_new():
            token = site.token("read_orders", f"rotating-{time.time_ns()}")
            self.assertIsNotNone(site.login(token))
            return jwt.get_unverified_header(token)["kid"] == new["key_id"]

        wait_until("the new key signs", is_new, seconds=15)

        site.ledger.admin("access", "token-key", "revoke", site.key["key_id"], "--reason", "rotated", signers="alice")
        keys = jwt.PyJWKClient(f"{site.issuer}/jwks.json", cache_jwk_set=False)
        wait_until("the old key has left the set", lambda: len(keys.get_signing_keys()) == 1)
        self.assertIsNotNone(site.login(old_token), "the guide's warning about the cache is outdated")

        site.vault.run(guide_block("shell", "vault auth enable").splitlines()[1])
        self.assertIsNone(site.login(old_token))
        self.assertTrue(is_new())
