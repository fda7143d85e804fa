"""Reads Kubernetes objects."""

from pathlib import Path
from typing import Any

import yaml

Object = dict[str, Any]

FILES = sorted(Path(__file__).parent.parent.glob("*.yaml"))


def read(path: Path) -> list[Object]:
    return list(yaml.safe_load_all(path.read_text()))


def selects(selector: dict[str, str], labels: dict[str, str]) -> bool:
    return selector.items() <= labels.items()
