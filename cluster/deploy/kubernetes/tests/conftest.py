import os
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
from control_plane import Cluster
from people import People


@pytest.fixture(scope="module")
def directory():
    # The pods' users must be able to read their images.
    umask = os.umask(0o022)
    with tempfile.TemporaryDirectory(prefix="proofline-pods-") as name:
        yield Path(name)
    os.umask(umask)


@pytest.fixture(scope="module")
def cluster(directory):
    with closing(Cluster(directory)) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def people(cluster, directory):
    with closing(People(cluster, directory / "people")) as people:
        yield people
