import ctypes
import subprocess
from contextlib import ExitStack

import pytest
from lab import Lab
from story import Story

CLONE_NEWNET = 0x40000000


@pytest.fixture(scope="session")
def story(tmp_path_factory):
    # The servers have fixed ports, and must reach nothing else.
    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "the suite needs root"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)

    with ExitStack() as cleanup:
        played = Story(Lab(tmp_path_factory.mktemp("lab"), cleanup))
        played.play()
        played.lab.import_logs()
        yield played
