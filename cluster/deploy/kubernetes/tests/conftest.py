import os
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from cluster import Cluster
from machine import Machine
from people import People


@pytest.fixture(scope="module")
def directory() -> Iterator[Path]:
    umask = os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="proofline-pods-") as name:
        # The machine's root is another user.
        os.chmod(name, 0o711)
        yield Path(name)
    os.umask(umask)


@pytest.fixture(scope="module")
def cluster(directory: Path) -> Iterator[Cluster]:
    with closing(Machine(directory / "machine")) as machine:
        yield Cluster(machine)


@pytest.fixture(scope="module")
def people(cluster: Cluster, directory: Path) -> Iterator[People]:
    with closing(People(cluster, directory / "people")) as people:
        yield people
