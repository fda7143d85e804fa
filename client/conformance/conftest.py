import uuid
from contextlib import ExitStack
from pathlib import Path

import pytest
from local_cluster import Cluster

from driver import Driver

RULES = Path(__file__).parents[1] / "python/tests/cluster/rules.cedar"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes, whose rules deny `drop`, and want an approval for `payout`."""
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    try:
        cluster.start(3)
        signers = [cluster.alice, cluster.bob]
        cluster.admin("rules", "activate", RULES, "--reason=test", *signers)
        yield cluster
    finally:
        cluster.stop()


@pytest.fixture
def start(cluster, tmp_path):
    """Starts drivers, which end with the test. Each has a new session by default."""
    with ExitStack() as cleanup:

        def start(**opening):
            defaults = {
                "profile": str(cluster.profile),
                "journals": str(tmp_path / "journals"),
                "lane": 0,
                "session": str(uuid.uuid4()),
            }
            driver = Driver(**defaults | opening)
            cleanup.callback(driver.kill)
            return driver

        yield start
