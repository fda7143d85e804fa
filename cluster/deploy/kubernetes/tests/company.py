"""Mocks of a company's servers on the pods' bridge: a bucket in memory, and the discovery document of an identity provider."""

import json
import ssl
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from machine import ADDRESS

URL = f"https://{ADDRESS}"
KEY_ID = "backup-key"
DISCOVERY = {"issuer": URL} | {name: f"{URL}/{name}" for name in ("jwks_uri", "authorization_endpoint", "token_endpoint")}

objects: dict[str, bytes] = {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = self._respond(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"0"')
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET

    def _respond(self, body: bytes) -> tuple[int, bytes]:
        if self.path == "/.well-known/openid-configuration":
            return 200, json.dumps(DISCOVERY).encode()
        if f"Credential={KEY_ID}/" not in self.headers.get("Authorization", ""):
            return 403, b""

        if prefix := parse_qs(urlsplit(self.path).query).get("prefix"):
            return 200, _listing(prefix[0]).encode()

        name = self.path.removeprefix("/acme-backups/")
        if self.command == "GET":
            return (200, objects[name]) if name in objects else (404, b"")
        if name in objects and "If-None-Match" in self.headers:
            return 412, b""
        objects[name] = body
        return 200, b""


def _listing(prefix: str) -> str:
    row = "<Contents><Key>{}</Key><Size>{}</Size><LastModified>2026-01-02T00:00:00Z</LastModified></Contents>"
    rows = [row.format(name, len(objects[name])) for name in sorted(objects) if name.startswith(prefix)]
    return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>"


if __name__ == "__main__":
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain("tls.crt", "tls.key")
    with ThreadingHTTPServer((ADDRESS, 443), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.serve_forever()
