"""An HTTPS server on loopback that nodes post to."""

import ssl
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

from machine import PATIENCE_S


@dataclass
class Answer:
    status: int
    body: bytes = b""
    content_type: str = "text/plain"


@contextmanager
def endpoint(certificate: Path, respond: Callable[[str, bytes], Answer]) -> Iterator[str]:
    """Yields its URL. `respond` gets the path and the body of each request."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            answer = respond(self.path, self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(answer.status)
            self.send_header("Content-Type", answer.content_type)
            self.send_header("Content-Length", str(len(answer.body)))
            self.end_headers()
            self.wfile.write(answer.body)

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, certificate.with_suffix(".key.pem"))
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


def forward(address: str, path: str, body: bytes) -> Answer:
    """Responds as a TLS proxy in front of `address` does."""
    try:
        with closing(HTTPConnection(address, timeout=PATIENCE_S)) as connection:
            connection.request("POST", path, body)
            answer = connection.getresponse()
            return Answer(answer.status, answer.read(), answer.getheader("Content-Type", "text/plain"))
    except OSError:
        return Answer(HTTPStatus.BAD_GATEWAY)
