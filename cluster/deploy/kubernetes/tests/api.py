"""A client of the API server, through `kubectl proxy`. It is cheap enough for polling."""

import http.client
import json
import socket
from pathlib import Path

from manifests import Object


class Api:
    def __init__(self, proxy: Path) -> None:
        self._proxy = proxy

    def items(self, path: str) -> list[Object]:
        return list(self._call("GET", path)["items"])

    def create(self, path: str, given: Object) -> None:
        self._call("POST", path, given)

    def patch(self, path: str, given: Object) -> None:
        self._call("PATCH", path, given)

    def _call(self, method: str, path: str, given: Object | None = None) -> Object:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        with socket.socket(socket.AF_UNIX) as proxy:
            proxy.connect(str(self._proxy))
            connection = http.client.HTTPConnection("localhost")
            connection.sock = proxy
            connection.request(method, path, json.dumps(given) if given else None, {"Content-Type": kind})
            answer = connection.getresponse()
            body = answer.read()
        assert answer.status < 300, f"{method} {path}: {body.decode()}"
        return dict(json.loads(body))
