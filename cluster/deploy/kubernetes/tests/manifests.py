"""Reads Kubernetes objects."""

from collections.abc import Set
from pathlib import Path
from typing import Any

import yaml

Object = dict[str, Any]
# By kind, namespace and name.
Objects = dict[tuple[str, str, str], Object]

FILES = sorted(Path(__file__).parent.parent.glob("*.yaml"))


def read(path: Path) -> list[Object]:
    return list(yaml.safe_load_all(path.read_text()))


def selects(selector: dict[str, str], labels: dict[str, str]) -> bool:
    return selector.items() <= labels.items()


def only(fields: Object, known: Set[str]) -> None:
    """Refuses fields that the imitation would otherwise ignore in silence."""
    if unknown := fields.keys() - known:
        raise NotImplementedError(f"the tests do not imitate {sorted(unknown)}")
