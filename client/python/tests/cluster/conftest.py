from pathlib import Path

import pytest
from local_cluster import Cluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes, with rules."""
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    rules = Path(__file__).with_name("rules.cedar")
    try:
        cluster.start(3)
        signers = [cluster.alice, cluster.bob]
        cluster.admin("rules", "activate", rules, "--reason=test", *signers)
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def own_cluster(tmp_path):
    """One that the test starts, and may change for good."""
    cluster = Cluster(tmp_path)
    yield cluster
    cluster.stop()
