"""A development cluster with rules, a gateway and a target's collector."""

import contextlib
import json
import os
import shlex
import subprocess
import time
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

SUITE = Path(__file__).parent.parent
PATIENCE_S = 120
ISSUER = "https://idp.acme.example"
ALICE = "--signer alice=keys/alice.key.pem"
REGISTRARS = f"{ALICE} --signer bob=keys/bob.key.pem"
RITA = "--signer rita=keys/rita.key.pem"
RULES = "".join(
    f'@id("{tool}") @containment("{then}") @severity("high")\n'
    f'forbid(principal, action in Action::"intent", resource) when {{ context.tool == "{tool}" }};\n'
    for tool, then in [("steal", "revoke_session"), ("transfer", "require_approval"), ("sudo", "step_up"), ("refund", "alert")]
)


def until[T](condition: Callable[[], T]) -> T:
    deadline = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.01)
    return result


def event(session: str, credential: Json | None = None, **more: Any) -> Json:
    by = {"initiator": {"kind": "human", "issuer": ISSUER, "subject": "dana"}, "agent": {"agent_id": "support"}}
    return {"session": {"session_id": session}, "attribution": by | ({"credential": credential} if credential else {}), **more}


def intent(session: str, tool: str, uri: str = "crm://7", verb: str = "tool_call", **more: Any) -> Json:
    return event(
        session,
        action_intent={"verb": verb, "tool": {"name": tool}, "resources": [{"uri": uri}], "action_digest": os.urandom(32).hex()},
        **more,
    )


class Ledger:
    def __init__(self, root: Path) -> None:
        self.root = root
        path = f"{os.environ['PROOFLINE_PROGRAMS']}:{os.environ['PATH']}:/usr/sbin"
        self.env = {"PATH": path, "HOME": str(root.parent), "PROOFLINE_PROFILE": f"{root}/clients/admin.toml", "PROOFLINE_TENANT": "acme"}

    @contextlib.contextmanager
    def running(self, options: str = "--nodes 1") -> Iterator[Ledger]:
        self.root.mkdir()
        try:
            self.run(f"proofline-cluster up --dir {self.root} --insecure-loopback {options}")
            for name in ["gateway", "target"]:
                self.json(f"access keys generate {name}.pem")
                self.json(f"access collector register {name} --key {name}.pem --spiffe-id spiffe://a/b --vantage {name}-observed {ALICE}")
            yield self
        finally:
            self.run(f"proofline-cluster down --dir {self.root}")

    def govern(self) -> None:
        (self.root / "rules.cedar").write_text(RULES)
        self.json("rules simulate rules.cedar --out simulation.json")
        self.json(f"rules activate rules.cedar --simulation simulation.json --reason test {REGISTRARS}")

    def run(self, command: str, given: str = "", code: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            shlex.split(command), input=given, text=True, capture_output=True, cwd=self.root, env=self.env, timeout=PATIENCE_S
        )
        assert done.returncode == code, done
        return done

    @contextlib.contextmanager
    def beside(self, command: str, log: Path) -> Iterator[subprocess.Popen[bytes]]:
        """Runs a command until the block ends, then kills it."""
        with log.open("w") as out, subprocess.Popen(shlex.split(command), cwd=self.root, env=self.env, stdout=out, stderr=out) as process:
            try:
                yield process
            finally:
                process.kill()
                print(log.read_text())

    def json(self, command: str, given: str = "", code: int = 0) -> Any:
        return json.loads(self.run(f"proofline --output json {command}", given, code).stdout)

    def append(self, *events: Json, code: int = 0) -> int:
        """Returns the index of the first event."""
        lines = "\n".join(map(json.dumps, events))
        append = "event append - --collector gateway --key gateway.pem --vantage gateway-observed"
        return int(self.json(append, lines, code)["summary"]["first_index"])

    def settings(self) -> Json:
        return tomllib.loads((self.root / "node-1.toml").read_text())

    def issuer(self) -> str:
        """Where receivers find the keys."""
        return f"http://{self.settings()['tiles_listen']}"
