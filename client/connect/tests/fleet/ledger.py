"""A development cluster with relays, in a temporary directory."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

WITHOUT_PROXY = urllib.request.ProxyHandler({})


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def wait_until(what: str, is_so: Callable[[], object], seconds: int = 60) -> None:
    deadline = time.monotonic() + seconds
    while not is_so():
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.2)


def responds(url: str) -> bool:
    try:
        urllib.request.build_opener(WITHOUT_PROXY).open(url, timeout=5).close()
    except OSError:
        return False
    return True


def shell_hook(session: str, command: str, event: str = "PreToolUse") -> str:
    call = {"tool_name": "Bash", "tool_use_id": str(time.time_ns()), "tool_input": {"command": command}}
    return json.dumps({"hook_event_name": event, "session_id": session, "cwd": "/home/lea/shop", **call})


class Ledger:
    """One node with the shipped rules. Everything that it starts ends with `cleanup`."""

    def __init__(self, cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.root = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.directory = self.root / "ledger"

        cleanup.callback(self.run, "proofline-cluster", "down", "--dir", self.directory)
        self.run("proofline-cluster", "up", "--dir", self.directory, "--nodes", "1")
        self.relay = "http://" + (self.directory / "relay/address").read_text().strip()
        self.admin("rules", "activate", "proofline", "coding-agents", "--reason", "a test", signers="alice bob")

    def environment(self, user: str) -> dict[str, str]:
        home = self.root / "homes" / user
        home.mkdir(parents=True, exist_ok=True)
        return {"PATH": os.environ["PATH"], "HOME": str(home)}

    def run(self, *words: str | Path, stdin: str = "", exit_code: int = 0, environment: dict[str, str] | None = None) -> str:
        """Returns what a program prints on both streams."""
        environment = environment or self.environment("admin")
        ended = subprocess.run(words, env=environment, cwd=environment["HOME"], input=stdin, capture_output=True, text=True, timeout=180)
        assert ended.returncode == exit_code, f"{words} ended with {ended.returncode}:\n{ended.stdout}{ended.stderr}"
        return ended.stdout + ended.stderr

    def admin(self, *words: str | Path, signers: str = "") -> Any:
        profile = {"PROOFLINE_PROFILE": f"{self.directory}/clients/admin.toml", "PROOFLINE_TENANT": "acme"}
        keys = [f"--signer={name}={self.directory}/keys/{name}.key.pem" for name in signers.split()]
        printed = self.run("proofline", "--output", "json", *words, *keys, environment=self.environment("admin") | profile)
        return json.JSONDecoder().raw_decode(printed)[0]

    def start(self, name: str, *words: str | Path) -> subprocess.Popen[bytes]:
        log = self.cleanup.enter_context((self.root / f"{name}.log").open("w"))
        process = subprocess.Popen(words, env=self.environment(name), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.terminate)
        return process

    def add_relay(self, name: str, callers: str, settings: str = 'tools = ["claude-code"]') -> tuple[int, subprocess.Popen[bytes]]:
        """Starts a relay with a registration of its own, and returns its port."""
        key, profile = (self.directory / f"clients/{name}.{ending}" for ending in ["signing-key.pem", "toml"])
        self.admin("access", "keys", "generate", key)
        self.admin("access", "collector", "register", name, "--key", key, "--spiffe-id", "spiffe://proofline.local/relay", signers="alice")
        first = (self.directory / "clients/relay.toml").read_text()
        profile.write_text(first.replace('id = "relay"', f'id = "{name}"').replace("relay.signing-key.pem", key.name))

        port, config = free_port(), self.root / f"{name}.toml"
        tenant = f'id = "acme"\nprofile = "{profile}"\n{settings}\ncontent = "all"'
        config.write_text(f'data_dir = "{name}"\nlisten.http = "127.0.0.1:{port}"\n[[tenant]]\n{tenant}\n{callers}')
        process = self.start(name, "proofline-relay", "run", "--config", config)
        wait_until(f"{name} listens", lambda: responds(f"http://127.0.0.1:{port}/v1/health"))
        return port, process
