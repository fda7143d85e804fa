"""Reads the commands of docs/operating/run-on-kubernetes.md."""

import re
from pathlib import Path

PAGE = Path(__file__).parents[4] / "docs/operating/run-on-kubernetes.md"

# Who types what.
Block = list[tuple[str, str]]


def blocks(heading: str) -> list[Block]:
    section = PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [_commands(text) for text in section.split("```\n")[1::2]]


def _commands(text: str) -> Block:
    before, *parts = re.split(r"^(\w+)\$ +", text, flags=re.MULTILINE)
    assert not before, f"nobody types {before!r}"
    return list(zip(parts[::2], parts[1::2], strict=True))
