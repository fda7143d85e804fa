import os
from pathlib import Path

import pytest
from fake_ledger import FakeLedger

from proofline.collector import Collector


@pytest.fixture(autouse=True)
def guard(monkeypatch):
    program = Path(os.environ["PROOFLINE_PROGRAMS"], "proofline-guard")
    monkeypatch.setenv("PROOFLINE_GUARD", str(program))


@pytest.fixture
def ledger(tmp_path):
    ledger = FakeLedger(tmp_path)
    yield ledger
    ledger.server.stop(grace=None).wait()

    signed_twice = [at for at, found in ledger.signatures.items() if len(found) > 1]
    assert signed_twice == []


@pytest.fixture
def collector(ledger, request):
    """A test that waits for the deadline to pass marks itself `short_deadline`."""
    is_short = request.node.get_closest_marker("short_deadline")
    collector = Collector(ledger.profile, timeout_s=1 if is_short else 30)
    yield collector
    collector._disconnect()
