"""Each gateway, set up as the guide says, blocks a call through the MCP proxy."""

import asyncio
import contextlib
import csv
import json
import os
import re
import secrets
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import pytest
from fastmcp import Client
from fastmcp.client.transports import StreamableHttpTransport

HERE = Path(__file__).parent
GUIDE = (HERE / "../../../../docs/guides/connect-a-gateway.md").read_text()
TOKEN, KEY = secrets.token_hex(32), f"sk-{secrets.token_hex(32)}"
TIMEOUT_S = 180

MAP = """[server.crm.tool.refund]
verb = "payment"
amount = { paid = "arguments.amount", minor_units = 100, currency = "EUR" }
"""
RULE = """@id("small-refunds") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when { context.amount > 10000 };
"""


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.5)
    return value


def from_guide(language, relay=""):
    [block] = re.findall(rf"```{language}\n(.*?)```", GUIDE, re.DOTALL)
    return block.replace("127.0.0.1:7460", relay).replace("TOKEN", TOKEN)


@contextlib.contextmanager
def serving(port, *command, **environment):
    def is_listening():
        assert process.poll() is None, f"{command} has ended"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command, env={**os.environ, **environment}) as process:
        try:
            wait_for(is_listening)
            yield
        finally:
            process.kill()


@pytest.fixture(scope="module")
def relay():
    """The address of a relay with the guide's settings, before a real server."""
    cluster = ("--dir", "ledger", "--nodes", "1")
    run("proofline-cluster", "up", *cluster)
    run("proofline-cluster", "down", *cluster[:2])
    Path("ledger/relay/gateway.token").touch(0o600)
    Path("ledger/relay/gateway.token").write_text(TOKEN)
    with Path("ledger/relay/relay.toml").open("a") as config:
        config.write("\n" + from_guide("toml", "127.0.0.1:7460"))
    run("proofline-cluster", "up", *cluster)

    profile = Path("ledger/clients/admin.toml").resolve()
    os.environ.update(PROOFLINE_PROFILE=str(profile), PROOFLINE_TENANT="acme")
    Path("crm.toml").write_text(MAP)
    Path("rule.cedar").write_text(RULE)
    activation = ("rule.cedar", "--tools", "crm.toml", "--reason", "tests")
    run("proofline", "rules", "activate", *activation)

    with serving(9100, sys.executable, HERE / "server.py"):
        yield Path("ledger/relay/address").read_text().strip()


def check(url, headers, session):
    """Make a small and a large refund, and compare the server with the ledger."""

    async def refund_both():
        async with Client(StreamableHttpTransport(url, headers=headers)) as client:
            [tool] = await client.list_tools()
            return [await client.call_tool(tool.name, {"amount": it}, raise_on_error=False) for it in (12, 1200)]

    def calls():
        table = run("proofline", "log", "calls", "--format", "csv")
        rows = csv.DictReader(table.splitlines())
        own = [row for row in rows if row["session"] == session][::-1]
        return len(own) > 1 and own[0]["outcome"] != "none" and own

    Path("ran").write_text("")
    small, large = asyncio.run(refund_both())

    assert not small.is_error, small
    assert large.is_error
    assert "small-refunds" in large.content[0].text
    assert Path("ran").read_text().split() == ["12"]
    columns = ("person", "agent", "tool", "verdict")
    assert [[row[it] for it in columns] for row in wait_for(calls)] == [
        ["ada", "billing", "crm/refund", verdict] for verdict in ("allow", "deny")
    ]


def test_litellm(relay):
    Path("litellm.yaml").write_text(from_guide("yaml", relay))
    program = Path(os.environ["LITELLM"], "litellm")
    command = (program, "--config", "litellm.yaml", "--host", "127.0.0.1")
    headers = {
        "Authorization": f"Bearer {KEY}",
        "x-litellm-agent-id": "billing",
        "x-litellm-end-user-id": "ada",
        "x-litellm-session-id": "run-1",
    }

    with serving(4000, *command, LITELLM_MASTER_KEY=KEY, LITELLM_LOCAL_MODEL_COST_MAP="True"):
        check("http://127.0.0.1:4000/mcp/", headers, "run-1")


def test_contextforge(relay):
    programs = Path(os.environ["CONTEXTFORGE"])
    settings = {
        "ENABLE_HEADER_PASSTHROUGH": "true",
        "SSRF_ALLOW_LOCALHOST": "true",
        "JWT_SECRET_KEY": secrets.token_hex(32),
        "AUTH_ENCRYPTION_SECRET": secrets.token_hex(32),
        "BASIC_AUTH_PASSWORD": f"Aa1!{secrets.token_hex(16)}",
        "PLATFORM_ADMIN_PASSWORD": f"Aa1!{secrets.token_hex(16)}",
        "DEFAULT_USER_PASSWORD": f"Aa1!{secrets.token_hex(16)}",
    }
    token = run(
        *("env", *(f"{name}={value}" for name, value in settings.items())),
        *(programs / "python", "-m", "mcpgateway.utils.create_jwt_token"),
        *("--username", "admin@example.com", "--admin", "--exp", "60"),
    ).split()[-1]
    headers = {
        "Authorization": f"Bearer {token}",
        "Proofline-Agent": "billing",
        "Proofline-Subject": "ada",
        "Proofline-Session": "run-2",
    }

    with serving(4444, programs / "mcpgateway", "--port", "4444", **settings):
        request = urllib.request.Request(
            "http://127.0.0.1:4444/gateways",
            from_guide("json", relay).encode(),
            {**headers, "Content-Type": "application/json"},
        )
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            assert json.load(response)["reachable"]
        check("http://127.0.0.1:4444/mcp/", headers, "run-2")
