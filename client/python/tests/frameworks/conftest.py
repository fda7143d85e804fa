"""Agents of the real frameworks, whose models are scripts.

Nothing of them leaves the machine.
"""

import os
import sys

import pytest

from proofline.testing import Relay

LOOPBACK = "127.0.0.1"

os.environ["LANGSMITH_TRACING"] = "false"


def stay_here(event, arguments):
    if event == "socket.connect" and arguments[1][0] != LOOPBACK:
        raise PermissionError(f"a test may not connect to {arguments[1]}")


sys.addaudithook(stay_here)


@pytest.fixture
def relay():
    with Relay({"drop": "deny"}) as relay:
        yield relay
