"""Which tables and report an audit file must have (formats.md section 22.5, and audit-tables.md)."""

import pathlib
import re

from logs import Message
from verify_tlog_proof import Undecided, Wrong

CHECKOUT = pathlib.Path(__file__).resolve().parents[2]
RELEASED_LAYOUT, TABLES_LAYOUT, RELATIONS_LAYOUT = 1, 2, 3
FOLD_LAYOUT = 5
NEWEST_LAYOUT = WHOLE_CALLS_LAYOUT = 6
EVENT_KIND = 1


def check_layout(scope: Message, derived: set[str]) -> None:
    """Checks the names of the tables and the report. Those of layout 1 are not specified."""
    layout = scope["layout"]
    if layout > NEWEST_LAYOUT:
        raise Undecided("manifest", f"the layout {layout} is unknown")
    if layout == RELEASED_LAYOUT:
        return

    expected = table_members(scope) if layout >= TABLES_LAYOUT else set()
    if layout >= WHOLE_CALLS_LAYOUT:
        for name in ("calls", "call-resources"):
            number = 2
            while f"tables/{name}.csv" in expected and f"tables/{name}-{number}.csv" in derived:
                expected.add(f"tables/{name}-{number}.csv")
                number += 1
    if stray := derived - expected:
        raise Wrong("manifest", f"{min(stray)} does not belong in this file of layout {layout}")
    if missing := expected - derived:
        raise Wrong("manifest", f"{min(missing)} is missing")


def table_members(scope: Message) -> set[str]:
    tables = tables_by_topic()
    if scope["layout"] >= RELATIONS_LAYOUT:
        for name, topic in added_tables():
            tables[topic].append(name)
        tables["pack"] = ["target-sources", "target-accesses"]
    topics = tables if scope["pack"] else topics_of(scope["controls"])
    names = {name for topic in topics for name in tables[topic]} | ({"sample"} if scope["sample"] else set())
    if scope["layout"] >= FOLD_LAYOUT:
        names |= {"settings", "erasure-requests"} if scope["pack"] else set()
        names |= {"calls"} if EVENT_KIND in scope["query"]["kinds"] else set()
    if scope["layout"] >= WHOLE_CALLS_LAYOUT and "calls" in names:
        names.add("call-resources")
    if scope["layout"] >= WHOLE_CALLS_LAYOUT and "approvals" in names:
        names.add("approvers")
    return {f"tables/{name}.csv" for name in names}


def tables_by_topic() -> dict[str, list[str]]:
    page = (CHECKOUT / "docs/reference/audit-tables.md").read_text(encoding="utf-8")
    section = page.split("\n## Which tables a file has\n")[1].split("\n## ")[0]
    rows = re.findall(r"^\| `(\w+)` \|([^|]*)\|", section, re.MULTILINE)
    return {topic: re.findall(r"`([\w-]+)`", tables) for topic, tables in rows}


def added_tables() -> list[tuple[str, str]]:
    """Returns the tables that layout 3 adds, each with its topic."""
    page = (CHECKOUT / "docs/reference/audit-tables.md").read_text(encoding="utf-8")
    rows = page.split("\n## Layout 3\n")[1].split("\n| table | topic |")[1].split("\n\n")[0]
    return re.findall(r"^\| `([\w-]+)` \| (\w+) \|", rows, re.MULTILINE)


def topics_of(controls: list[str]) -> set[str]:
    named = {control.encode().lower() for control in controls}
    lines = (CHECKOUT / "verifier/src/control/table.tsv").read_text(encoding="utf-8").splitlines()
    rows = (line.split("\t") for line in lines)
    return {topic for row in rows if row[0].encode().lower() in named for topic in row[4].split(",")}
