"""A fake relay for tests, which returns scripted responses and records the requests."""

from __future__ import annotations

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import TracebackType
from typing import Any

from ._arguments import DEFAULTS_HEADER
from ._relay import Relay as Client


class Relay:
    """Responds with the verdict that `verdicts` has for a tool, or else allows it.

    `questions` holds the authorization requests that it received, `outcomes` the
    outcomes by request id, and `events` the events. A request has the caller's
    arguments in `arguments`, and the defaults of any omitted ones in `defaults`.

    An allowed call gets the access token that `tokens` has for its tool.

    While `reachable` is false, it closes each connection without a response.
    """

    def __init__(self, verdicts: dict[str, str] | None = None) -> None:
        self.verdicts = dict(verdicts or {})
        self.tokens: dict[str, str] = {}
        self.questions: list[dict[str, Any]] = []
        self.outcomes: dict[str, dict[str, Any]] = {}
        self.events: list[dict[str, Any]] = []
        self.reachable = True
        double = self

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                # A client that was interrupted disconnects before its response.
                with contextlib.suppress(ConnectionError):
                    if double.reachable:
                        super().handle()

            def do_POST(self) -> None:
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                if defaults := json.loads(self.headers.get(DEFAULTS_HEADER, "[]")):
                    body["defaults"] = {
                        name: body["arguments"].pop(name) for name in defaults
                    }
                self._respond(*double._take(self.path, body))

            def do_GET(self) -> None:
                self._respond(*double._again(self.path.split("?")[0].rsplit("/", 1)[1]))

            def _respond(self, status: int, body: dict[str, Any]) -> None:
                text = json.dumps(body).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, format: str, *args: Any) -> None:
                """Keep the output of tests clean."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self._server.server_port}"

    def client(self) -> Client:
        """Return a client of this relay."""
        return Client(self.address)

    def _take(self, path: str, body: dict[str, Any]) -> tuple[int, dict[str, Any]]:
        if path == "/v1/ask":
            self.questions.append(body)
            return 200, self._verdict(body["id"], body["tool"])
        if path == "/v1/events":
            self.events.extend(body["events"])
            return 202, {"ids": [event["id"] for event in body["events"]]}
        self.outcomes[path.split("/")[3]] = body
        return 202, {"id": path.split("/")[3]}

    def _again(self, id: str) -> tuple[int, dict[str, Any]]:
        tools = [
            question["tool"] for question in self.questions if question["id"] == id
        ]
        if not tools:
            return 404, {
                "go": False,
                "error": "unknown_id",
                "message": f"no authorization request has the id {id!r}",
                "retry": False,
            }
        return 200, self._verdict(id, tools[0])

    def _verdict(self, id: str, tool: str) -> dict[str, Any]:
        verdict = self.verdicts.get(tool, "allow")
        has_token = verdict == "allow" and tool in self.tokens
        return {
            "id": id,
            "go": verdict == "allow",
            "verdict": verdict,
            "message": f"{tool}: {verdict}",
            **({"token": self.tokens[tool]} if has_token else {}),
        }

    def __enter__(self) -> Relay:
        # The argument is how often it checks for shutdown, in seconds.
        threading.Thread(
            target=self._server.serve_forever, args=(0.01,), daemon=True
        ).start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._server.shutdown()
        self._server.server_close()
