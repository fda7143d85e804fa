"""A firewall in front of the collector's only endpoint, which loses its state."""

import re
import socket
import threading
import tomllib
from contextlib import suppress
from urllib.parse import urlsplit

import pytest

from truth import recorded


class Firewall:
    """Forwards TCP to one node, so that failover cannot hide a silent connection."""

    def __init__(self, profile):
        text = profile.read_text()
        node = urlsplit(tomllib.loads(text)["endpoints"][0])

        self._connections, self._forgotten = [], set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        in_background(self._accept, (node.hostname, node.port))

        port = self._listener.getsockname()[1]
        endpoints = f'endpoints = ["https://{node.hostname}:{port}"]'
        self.profile = profile.with_name("firewall.toml")
        self.profile.write_text(re.sub(r"endpoints *= *\[[^]]*\]", endpoints, text))

    def forget(self):
        """Silences the open connections without closing them. New ones work."""
        self._forgotten = set(self._connections)

    def close(self):
        for end in [self._listener, *self._connections]:
            with end, suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def _accept(self, node):
        while True:
            ends = self._listener.accept()[0], socket.create_connection(node)
            self._connections += ends
            in_background(self._copy, *ends)
            in_background(self._copy, *reversed(ends))

    def _copy(self, source, sink):
        while data := source.recv(1 << 16):
            if source not in self._forgotten:
                sink.sendall(data)


def in_background(function, *arguments):
    def until_closed():
        with suppress(OSError):
            function(*arguments)

    threading.Thread(target=until_closed, daemon=True).start()


@pytest.fixture
def firewall(cluster):
    firewall = Firewall(cluster.profile)
    yield firewall
    firewall.close()


def test_silent_connection_is_replaced(cluster, firewall, start):
    driver = start(profile=str(firewall.profile))
    driver.call("append", content="a")

    firewall.forget()
    assert driver.call("propose", tool="refund", content="{}")["allowed"]
    assert recorded(cluster, driver) == ["prompt", "intent"]
