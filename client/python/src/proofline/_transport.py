"""HTTP requests to a relay: one connection each, over TCP or a Unix socket."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from ._text import read_text

# Added to the time that the relay may take, before a request counts as timed out.
GRACE_S = 2.0
# The error code of a request that got no valid response.
UNREACHABLE = "relay_away"


def backoff() -> Iterator[float]:
    """Yield the delays between attempts, in seconds."""
    delay_s = 0.05
    while True:
        yield delay_s
        delay_s = min(2 * delay_s, 1)


@dataclass(frozen=True)
class Response:
    """A relay's response, or an error in the same form if there was none."""

    status: int
    body: dict[str, Any]

    @classmethod
    def failure(cls, error: str, message: str, *, retry: bool) -> Response:
        return cls(0, {"error": error, "message": message, "retry": retry})

    @property
    def is_ok(self) -> bool:
        return HTTPStatus.OK <= self.status < HTTPStatus.MULTIPLE_CHOICES

    @property
    def is_retryable(self) -> bool:
        return not self.is_ok and self.body.get("retry") is True

    @property
    def error(self) -> str:
        return str(self.body.get("error", ""))

    @property
    def message(self) -> str:
        return str(self.body.get("message", f"HTTP status {self.status}"))

    def explained(self, prefix: str) -> Response:
        """Return this error with a prefix that says what it prevented."""
        message = f"{prefix}: {self.message}"
        return Response.failure(self.error, message, retry=self.is_retryable)


@dataclass(frozen=True)
class Endpoint:
    """A relay's address, and the caller's token.

    A file is read for each request, because its token may be renewed.
    """

    address: str
    token: str | Path | None = field(repr=False)

    def send(
        self,
        path: str,
        body: bytes | None,
        timeout_s: float,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Make one request: a POST, or a GET if there is no body."""
        headers = {"Content-Type": "application/json", **(headers or {})}
        token = self.token
        if isinstance(token, Path):
            try:
                token = read_text(token).strip()
            except (OSError, UnicodeDecodeError) as error:
                message = f"the token in {self.token} cannot be read ({error})"
                return Response.failure(UNREACHABLE, message, retry=True)
        if token:
            headers["Authorization"] = f"Bearer {token}"

        try:
            connection = self._connection(timeout_s)
        except ValueError, http.client.InvalidURL:
            return _misconfigured(
                f"the relay address {self.address!r} is neither http://HOST:PORT nor "
                "unix:PATH. Check PROOFLINE_RELAY"
            )

        try:
            connection.request("GET" if body is None else "POST", path, body, headers)
            response = connection.getresponse()
            return self._parse(response.status, response.read())
        except ssl.SSLCertVerificationError as error:
            return _misconfigured(
                f"the certificate of {self.address} is not trusted: {error}"
            )
        except ValueError, http.client.InvalidURL:
            # The exception's own text would show the token.
            return _misconfigured(
                f"the token or the path {path!r} has a character that HTTP does not "
                "allow. Check PROOFLINE_TOKEN and the request's id"
            )
        except (OSError, http.client.HTTPException) as error:
            message = (
                f"the relay at {self.address} does not answer ({error}). "
                "Check that it is running"
            )
            return Response.failure(UNREACHABLE, message, retry=True)
        finally:
            connection.close()

    def _parse(self, status: int, text: bytes) -> Response:
        try:
            body = json.loads(text)
        except ValueError:
            body = None
        if isinstance(body, dict):
            return Response(status, body)
        if not text and Response(status, {}).is_ok:
            return Response(status, {})

        # A proxy responds like this while the relay behind it restarts.
        message = (
            f"the response of {self.address} (HTTP status {status}) is not a JSON "
            "object. Check that a relay listens at that address"
        )
        is_temporary = status >= HTTPStatus.INTERNAL_SERVER_ERROR
        return Response.failure(UNREACHABLE, message, retry=is_temporary)

    def _connection(self, timeout_s: float) -> http.client.HTTPConnection:
        if self.address.startswith("unix:"):
            return _UnixConnection(self.address.removeprefix("unix:"), timeout_s)

        url = urlsplit(self.address)
        if url.hostname and url.scheme == "http":
            return http.client.HTTPConnection(url.hostname, url.port, timeout_s)
        if url.hostname and url.scheme == "https":
            return http.client.HTTPSConnection(
                url.hostname, url.port, timeout=timeout_s
            )
        raise ValueError("unsupported address")


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def _misconfigured(message: str) -> Response:
    return Response.failure(UNREACHABLE, message, retry=False)
