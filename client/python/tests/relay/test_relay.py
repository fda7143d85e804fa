"""The package against a real relay and node.

PROOFLINE_PROGRAMS names the directory with the programs.
"""

import asyncio
import contextlib
import datetime
import decimal
import json
import os
import subprocess
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from proofline import ApprovalNeeded, Denied, Guard, NoAnswer, Relay, guarded

HERE = Path(__file__).parent
TIMEOUT_S = 30

# A caller that must name each agent, because it has no default.
NAMED_TOKEN = "a-token-of-the-caller-that-names-its-agents"
NAMED_CALLER = """
[[caller]]
name = "named"
tenant = "acme"
token_file = "named-token"
agents = ["*"]
subjects = ["you"]
"""


def run(program, *arguments):
    command = [Path(os.environ["PROOFLINE_PROGRAMS"], program), *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture(scope="module", autouse=True)
def cluster(tmp_path_factory):
    root = tmp_path_factory.mktemp("cluster")
    alice, bob = (
        f"--signer={name}={root}/keys/{name}.key.pem" for name in ("alice", "bob")
    )
    try:
        run("proofline-cluster", "up", "--dir", root, "--nodes", "1")
        run("proofline-cluster", "down", "--dir", root)
        config = root / "relay/relay.toml"
        config.write_text(
            config.read_text().replace(
                "tools = [", f'tools = ["{HERE / "tools.toml"}", '
            )
            + NAMED_CALLER
        )
        (root / "relay/named-token").touch(0o600)
        (root / "relay/named-token").write_text(NAMED_TOKEN)
        run("proofline-cluster", "up", "--dir", root, "--nodes", "1")
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("PROOFLINE_PROFILE", f"{root}/clients/admin.toml")
            patch.setenv("PROOFLINE_TENANT", "acme")
            patch.setenv(
                "PROOFLINE_RELAY",
                f"http://{(root / 'relay/address').read_text().strip()}",
            )
            patch.setenv("PROOFLINE_TOKEN", (root / "relay/token").read_text().strip())
            run(
                "proofline",
                "rules",
                "activate",
                "proofline",
                HERE / "rules.cedar",
                "--reason",
                "tests",
                alice,
                bob,
            )
            scope = ["--tool", "read_invoices", "--resource", "erp://invoices/*"]
            run(
                "proofline",
                "agent",
                "purpose",
                "declare",
                "monthly-invoices",
                *scope,
                alice,
            )
            yield root
    finally:
        run("proofline-cluster", "down", "--dir", root)


@pytest.fixture
def session():
    return str(uuid.uuid4())


@pytest.fixture
def guard(session):
    return lambda tool, function: guarded(
        tool=tool, session=session, timeout_s=TIMEOUT_S, relay=Relay()
    )(function)


def wait_for(condition):
    deadline = time.monotonic() + TIMEOUT_S
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {TIMEOUT_S} s"
        time.sleep(0.1)
    return value


def outcomes(session):
    entries = json.loads(run("proofline", "session", "show", session, "-o", "json"))[
        "entries"
    ]
    events = [entry["core"].get("event", {}).get("event", {}) for entry in entries]
    return [
        event["action_outcome"]["status"]
        for event in events
        if "action_outcome" in event
    ]


@pytest.mark.parametrize(
    ("refund", "arguments"),
    [
        pytest.param(lambda amount: None, {"amount": 5000}, id="named"),
        pytest.param(lambda customer, amount=5000: None, {"customer": 7}, id="default"),
        pytest.param(lambda **given: None, {"amount": 5000}, id="keywords"),
        pytest.param(
            lambda amount: None, {"amount": decimal.Decimal("5000.00")}, id="decimal"
        ),
    ],
)
def test_rules_see_the_amount(guard, refund, arguments):
    guard("refund", refund)(**{**arguments, "amount": 5})
    with pytest.raises(Denied, match="payment-limit"):
        guard("refund", refund)(**arguments)


@pytest.mark.parametrize(
    ("tool", "result"),
    [
        pytest.param("get_customer", {"id": 7}, id="plain"),
        pytest.param(
            "get_customer", {"id": 7, "since": datetime.date(2020, 1, 1)}, id="date"
        ),
        pytest.param("read_inbox", {"score": float("nan")}, id="nan"),
    ],
)
def test_result_counts_as_a_read(guard, tool, result):
    send = guard("send_mail", lambda: None)
    send()
    guard(tool, lambda: result)()
    with pytest.raises(Denied, match="no-egress-after-read"):
        send()


def failing_function():
    raise OSError("disk")


def failing_generator():
    yield 1
    raise OSError("disk")


@pytest.mark.parametrize("rows", [failing_function, failing_generator])
def test_failure_is_recorded(guard, session, rows):
    with pytest.raises(OSError, match="disk"):
        list(guard("rows", rows)())
    assert wait_for(lambda: outcomes(session)) == ["failed"]


class Order:
    def __init__(self, amount):
        self._amount = amount


def test_approval_binds_values_hidden_from_json(cluster, guard):
    pay = guard("held_pay", lambda order, db=None: "paid")
    with pytest.raises(ApprovalNeeded) as held:
        pay(Order(10))
    signer = f"--signer=rita={cluster}/keys/rita.key.pem"
    run(
        "proofline",
        "approval",
        "grant",
        held.value.answer.index,
        "--reason",
        "a test",
        signer,
    )

    with pytest.raises(ApprovalNeeded):
        pay(Order(99000))
    with pytest.raises(ApprovalNeeded, match="`db` cannot be encoded"):
        pay(Order(10), threading.Lock())
    assert pay(Order(10)) == "paid"


def test_example_is_held_to_its_purpose():
    story = subprocess.run(
        [sys.executable, HERE / "../../examples/story.py"],
        check=True,
        stdout=subprocess.PIPE,
    )
    printed = dict(line.split(" ", 1) for line in story.stdout.decode().splitlines())
    assert printed["read_invoices"].startswith("allowed")
    assert "D04-child-outside-purpose" in printed["fetch_records"]
    for tool in ("sql_query", "upload", "delete_user"):
        assert "ASI01-outside-purpose" in printed[tool]


def grant_pending(cluster, session):
    def pending():
        listed = json.loads(run("proofline", "approval", "list", "-o", "json"))
        return [it for it in listed["approvals"] if it["session_id"] == session]

    index = wait_for(pending)[0]["intent_index"]
    signer = f"--signer=rita={cluster}/keys/rita.key.pem"
    run("proofline", "approval", "grant", index, "--reason", "a test", signer)


@contextlib.contextmanager
def stopped(cluster):
    run("proofline-cluster", "down", "--dir", cluster)
    try:
        yield
    finally:
        run("proofline-cluster", "up", "--dir", cluster, "--nodes", "1")


def test_outcome_survives_a_restart_and_precedes_the_next_verdict(cluster, session):
    relay = Relay()
    permit = relay.ask("read_inbox", {}, session=session, timeout_s=TIMEOUT_S)

    with stopped(cluster):
        assert not permit.report("succeeded", {"subject": "Hello"})

    with pytest.raises(Denied, match="no-egress-after-read"):
        relay.ask("send_mail", {}, session=session, timeout_s=TIMEOUT_S)
    assert wait_for(lambda: outcomes(session)) == ["succeeded"]
    assert (relay.flush(), relay.lost()) == (True, 0)


def test_wait_survives_a_restart(cluster, session):
    pay = guarded(tool="held_pay", session=session, timeout_s=TIMEOUT_S, wait_s=120)

    with ThreadPoolExecutor(1) as pool:
        paid = pool.submit(pay(lambda: "paid"))
        wait_for(lambda: session in run("proofline", "approval", "list", "-o", "json"))
        with stopped(cluster):
            assert not paid.done()

        grant_pending(cluster, session)
        assert paid.result(TIMEOUT_S) == "paid"


def test_cancelled_wait_leaves_its_approval_for_a_retry(cluster, session):
    async def held_pay():
        return "paid"

    async def cancel(call):
        task = asyncio.ensure_future(call)
        await asyncio.to_thread(
            wait_for,
            lambda: session in run("proofline", "approval", "list", "-o", "json"),
        )
        task.cancel()

    options = {"session": session, "timeout_s": TIMEOUT_S}
    asyncio.run(cancel(guarded(wait_s=120, **options)(held_pay)()))
    grant_pending(cluster, session)

    assert asyncio.run(guarded(**options)(held_pay)()) == "paid"


def test_client_and_relay_agree_on_the_nesting_limit(guard):
    save, deepest = guard("save", lambda rows: None), json.loads("[" * 125 + "]" * 125)

    save(deepest)
    with pytest.raises(NoAnswer, match="`rows` is nested too deeply"):
        save([deepest])


def call_as_lead(conversation, relay=None):
    guard = Guard(name_agents=True, timeout_s=TIMEOUT_S, relay=relay or Relay())
    return guard.call("ls", {}, lambda: "ran", conversation=conversation, agent="lead")


def contain(cluster, session):
    signer = f"--signer=rita={cluster}/keys/rita.key.pem"
    run("proofline", "contain", "revoke", session, "--reason", "a test", signer)


@pytest.mark.parametrize("token", [None, NAMED_TOKEN], ids=["default", "no default"])
def test_containing_a_conversation_stops_its_agent(cluster, session, token):
    assert call_as_lead(session, Relay(token=token)) == "ran"
    contain(cluster, session)
    assert "contain" in call_as_lead(session, Relay(token=token))


def test_agent_whose_session_has_no_parent_continues(cluster, session):
    # As releases up to 0.5.0 began a thread's first agent.
    own = f"{session}/lead"
    Relay().ask("ls", {}, session=own, agent="lead", timeout_s=TIMEOUT_S).report()

    relay = Relay()
    assert [call_as_lead(session, relay) for _ in range(2)] == ["ran", "ran"]
    contain(cluster, own)
    assert "contain" in call_as_lead(session, relay)


def test_sub_agents_own_conversation_without_a_parent_continues(session):
    guard, side = Guard(timeout_s=TIMEOUT_S, relay=Relay()), f"{session}-side"

    def search():
        return guard.call("ls", {}, lambda: "ran", conversation=side)

    assert search() == "ran"
    assert guard.call("task", {}, search, conversation=session) == "ran"
