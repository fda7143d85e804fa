"""An identity provider with the device flow, which also issues tokens as GitHub Actions does."""

from __future__ import annotations

import base64
import json
import subprocess
import threading
import time
import uuid
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

REQUEST_TOKEN = "token-of-the-job"
LIFE_S = 3600


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def openssl(*words: str | Path, stdin: str = "") -> bytes:
    return subprocess.run(["openssl", *words], input=stdin.encode(), capture_output=True, check=True).stdout


class Provider:
    """Its one person is a contractor, which only UserInfo says. Like Entra ID, it dates `iat` five minutes early."""

    def __init__(self, cleanup: ExitStack, directory: Path) -> None:
        self.key = directory / "provider.pem"
        openssl("genrsa", "-out", self.key, "2048")
        self.failures: dict[str, tuple[int, object]] = {}
        self.issued = 0
        provider = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("Content-Length", 0)))
                status, body = provider.answer(self.path, self.headers.get("Authorization", ""))
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(json.dumps(body).encode())

            do_POST = do_GET

        server = cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cleanup.callback(server.shutdown)
        self.issuer = f"http://127.0.0.1:{server.server_port}"

    def token(self, audience: str = "guard", left_s: int = LIFE_S) -> str:
        self.issued += 1
        expiry = int(time.time()) + left_s
        claims = {"iss": self.issuer, "aud": audience, "sub": "u-1", "org": "acme", "jti": uuid.uuid4().hex}
        parts = [{"alg": "RS256", "kid": "k"}, {**claims, "iat": expiry - LIFE_S - 300, "exp": expiry}]

        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return signed + "." + encoded(openssl("dgst", "-sha256", "-sign", self.key, stdin=signed))

    def answer(self, target: str, authorization: str) -> tuple[int, object]:
        url = urlsplit(target)
        match url.path:
            case path if path in self.failures:
                return self.failures[path]
            case "/.well-known/openid-configuration":
                endpoints = {f"{name}_endpoint": f"{self.issuer}/{name}" for name in ["device_authorization", "token", "userinfo"]}
                return 200, {"issuer": self.issuer, "jwks_uri": f"{self.issuer}/keys", **endpoints}
            case "/keys":
                modulus = openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().removeprefix("Modulus=")
                return 200, {"keys": [{"kty": "RSA", "kid": "k", "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}]}
            case "/device_authorization":
                return 200, {"device_code": "d", "user_code": "U", "verification_uri": self.issuer, "expires_in": 60, "interval": 1}
            case "/token":
                return 200, {"access_token": self.token(), "refresh_token": "r", "expires_in": str(LIFE_S)}
            case "/userinfo":
                return 200, {"sub": "u-1", "groups": ["contractors"]}
            case "/job" if authorization == f"Bearer {REQUEST_TOKEN}":
                return 200, {"value": self.token(parse_qs(url.query)["audience"][0], left_s=300)}
        return 401, {}
