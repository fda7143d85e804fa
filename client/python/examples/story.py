"""An agent with a declared purpose leaves it, and so does its sub-agent.

Prints the verdict on each call.
"""

from __future__ import annotations

from typing import Any

from proofline import NotAllowed, ask, record, session

DANA = "00u-dana"
TOKEN = {
    "credential_id": "tok-dana-1",
    "kind": "human_delegated",
    "scopes": ["invoices.read", "hr.read"],
}


def call(
    tool: str, arguments: dict[str, Any], result: Any = None, server: str | None = None
) -> None:
    try:
        with ask(tool, arguments, server=server, timeout_s=20) as permit:
            permit.report("succeeded", result)
            print(tool, "allowed, entry", permit.answer.index)
    except NotAllowed as refused:
        print(tool, refused)


with session(
    "night-7",
    subject=DANA,
    agent="invoice-bot",
    purpose="monthly-invoices",
    credential=TOKEN,
    prompt="Summarise the November invoices.",
):
    record({"credential_issued": {"credential": TOKEN}})
    record({"credential_used": {"credential": TOKEN}})
    call("read_invoices", {"month": "11"})
    call("sql_query", {"table": "customers"})
    call("upload", {"text": "x"}, server="paste-mcp")
    with session("night-7-helper", agent="helper"):
        call("fetch_records", {"scope": "salaries"}, {"rows": list(range(4200))})
    call("delete_user", {"id": 7})

with session("pay-0", subject=DANA, agent="invoice-bot"):
    call("refund", {"customer": 7, "amount": 1200})

with session("run-42", subject=DANA, agent="invoice-bot"):
    call("drop", {"table": "customers"})
