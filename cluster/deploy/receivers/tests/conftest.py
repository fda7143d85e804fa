import shutil
import subprocess

import pytest
from ledger import SUITE, Ledger


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with Ledger(tmp_path_factory.mktemp("ledger") / "cluster").running() as running:
        running.govern()
        yield running


@pytest.fixture(scope="session")
def scripts(tmp_path_factory):
    """A copy of the suite, next to its npm packages."""
    copy = shutil.copytree(SUITE, tmp_path_factory.mktemp("npm") / "suite")
    tools = subprocess.check_output(["../../../.ci/npm-tools.sh"], cwd=SUITE, text=True).strip()
    (copy / "node_modules").symlink_to(f"{tools}/node_modules")
    return copy
