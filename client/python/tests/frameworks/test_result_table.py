"""One table of results through all ten ways in, with a real MCP server and relay."""

import asyncio
import json
import socket
import subprocess
import sys
import uuid
from collections.abc import Iterator
from typing import Any

import ledger
import pytest
from ways_in import SERVER, WAYS, Calls, Shop

import proofline

# The path of the list in each tool's map.
LISTS = {
    "typed": "result",
    "untyped": "result",
    "typed_in_wrapper": "result.result",
    "untyped_in_wrapper": "result.result",
    "page": "result.orders",
}
MAP = """
[server.shop.tool.{tool}]
verb = "resource_read"
{records}
resource = [{{ uri = "shop://{{{path}.id}}", owner = "{path}.customer" }}]
"""
# A long text makes a session untrusted unless its tool only reads. So does any image.
OTHER_MAPS = """
[server.shop.tool]
link = { verb = "resource_write" }
blob = { verb = "resource_write" }
image = { verb = "resource_read" }

[tool.mail]
targets = ["arguments.to"]
"""
RULE = """
@id("untrusted") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource)
when { context.tool == "mail" && context has read_free_text && context.read_free_text };
"""

ORDERS = ["shop://o0 owner:c0", "shop://o1", "shop://o2 owner:c2"]
GAP = ["unreadable:records uncounted", "[cut: ? more]"]
# A tool with its arguments, and the records and resources that the log must have.
TABLE = [
    *((tool, {"count": n}, n, ORDERS[:n]) for tool in LISTS for n in (0, 1, 3)),
    ("sentence", {}, 0, []),
    ("other_form", {"count": 0}, 0, []),
    ("other_form", {"count": 3}, 0, GAP),
]


def maps() -> str:
    counted = [
        MAP.format(tool=tool, path=path, records=f'records = "{path}"')
        for tool, path in LISTS.items()
    ]
    others = [
        MAP.format(tool=tool, path="result.orders", records="")
        for tool in ("sentence", "other_form")
    ]
    return "".join([OTHER_MAPS, *counted, *others])


@pytest.fixture(scope="module")
def server_url() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = probe.getsockname()

    def is_listening() -> bool:
        with socket.socket() as client:
            return client.connect_ex(address) == 0

    with subprocess.Popen([sys.executable, SERVER, str(address[1])]) as server:
        try:
            ledger.wait_for(is_listening)
            yield f"http://127.0.0.1:{address[1]}/mcp"
        finally:
            server.kill()


@pytest.fixture(scope="module")
def shop(server_url: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    root, files = tmp_path_factory.mktemp("shop"), tmp_path_factory.mktemp("files")
    (rules := files / "rules.cedar").write_text(RULE)
    (tools := files / "tools.toml").write_text(maps())

    with pytest.MonkeyPatch.context() as patch:
        with ledger.cluster(root) as environment:
            for name in ("PROOFLINE_PROFILE", "PROOFLINE_TENANT"):
                patch.setenv(name, environment[name])
            options = ["--tools", tools, "--reason", "tests"]
            ledger.run("proofline", "rules", "activate", rules, *options)

        # A relay reads its servers only when it starts.
        with (root / "relay/relay.toml").open("a") as config:
            config.write(
                f'[[mcp]]\nname = "shop"\ntenant = "acme"\nurl = "{server_url}"'
            )
        with ledger.cluster(root) as environment:
            yield Shop(server_url, environment)


def play(shop: Shop, way: str, calls: Calls) -> tuple[str, list[dict[str, Any]]]:
    """Return the session of some calls, and their outcomes in the log."""
    session = f"talk-{uuid.uuid4().hex[:12]}"
    asyncio.run(WAYS[way](shop, session, calls))

    def published() -> list[dict[str, Any]] | None:
        query = ["log", "query", "--session", session, "--output", "json"]
        found = list(members(ledger.run("proofline", *query), "action_outcome"))
        return found if len(found) == len(calls) else None

    return session, ledger.wait_for(published)


def members(lines: str, name: str) -> Iterator[dict[str, Any]]:
    for line in lines.splitlines():
        event = json.loads(line).get("core", {}).get("event", {}).get("event", {})
        if name in event:
            yield event[name]


def is_untrusted(shop: Shop, session: str) -> bool:
    try:
        mail = {"to": "eve@outside.example"}
        shop.relay.ask("mail", mail, session=session, timeout_s=30).report(
            result="sent"
        )
    except proofline.Denied as denied:
        assert "untrusted" in str(denied)
        return True
    return False


def described(access: dict[str, Any]) -> str:
    resource = access["resource"]
    return " ".join([resource["uri"], *resource.get("tags", [])])


@pytest.mark.parametrize("way", WAYS)
def test_result_means_the_same_in_every_way(shop: Shop, way: str) -> None:
    calls = [(tool, arguments) for tool, arguments, *_ in TABLE]
    session, outcomes = play(shop, way, calls)

    logged = [
        (*call, int(it.get("records", 0)), list(map(described, it.get("accesses", []))))
        for call, it in zip(calls, outcomes, strict=True)
    ]
    assert logged == TABLE
    assert not is_untrusted(shop, session)


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("tool", ["link", "blob", "image"])
def test_block_may_hold_an_instruction(shop: Shop, way: str, tool: str) -> None:
    session, _ = play(shop, way, [(tool, {})])

    is_shown_to_model = (way, tool) != ("strands", "link")
    assert is_untrusted(shop, session) == is_shown_to_model
