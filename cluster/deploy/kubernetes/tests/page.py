"""Reads the commands and values of a page, by its path in the checkout."""

import re
from pathlib import Path

import yaml
from manifests import Object

CHECKOUT = Path(__file__).parents[4]

# Who types what.
Block = list[tuple[str, str]]


def blocks(heading: str, page: str = "cluster/deploy/kubernetes/README.md") -> list[Block]:
    return [_commands(text) for text in _fenced(heading, page, "")]


def values(heading: str, page: str) -> Object:
    [text] = _fenced(heading, page, "yaml")
    return dict(yaml.safe_load(text))


def _fenced(heading: str, page: str, language: str) -> list[str]:
    section = re.split(r"\n##+ ", re.split(rf"\n##+ {re.escape(heading)}\n", (CHECKOUT / page).read_text())[1])[0]
    return [text for found, text in re.findall(r"```(\w*)\n(.*?)```", section, flags=re.DOTALL) if found == language]


def _commands(text: str) -> Block:
    before, *parts = re.split(r"^(\w+)\$ +", text, flags=re.MULTILINE)
    assert not before, f"nobody types {before!r}"
    return list(zip(parts[::2], parts[1::2], strict=True))
