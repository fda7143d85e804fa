"""Vault and PostgreSQL, set up with the commands in the guide."""

from __future__ import annotations

import json
import re
import secrets
import sys
import urllib.request
from pathlib import Path
from typing import Any

import psycopg
from ledger import WITHOUT_PROXY, Ledger, free_port, responds, wait_until

GUIDE = (Path(__file__).resolve().parents[4] / "docs/guides/issue-tokens.md").read_text()


def guide_block(language: str, beginning: str) -> str:
    """Returns the block of code in the guide that begins so."""
    blocks: list[str] = re.findall(rf"```{language}\n(.*?)```", GUIDE, re.DOTALL)
    return next(block for block in blocks if block.startswith(beginning))


class Database:
    """A database with orders. Every connection needs a password."""

    def __init__(self, ledger: Ledger) -> None:
        self.address, self.password = f"127.0.0.1:{free_port()}/postgres", secrets.token_hex()
        self.url = f"postgresql://{self.address}"
        data, password_file = ledger.root / "postgres", ledger.root / "postgres.password"
        password_file.write_text(self.password)

        # PostgreSQL refuses to run as root.
        unprivileged = ["unshare", "--map-user=1000", "--map-group=1000"]
        ledger.run(
            *unprivileged, "initdb", data, "--username=vault", "--auth=scram-sha-256", "--encoding=UTF8", f"--pwfile={password_file}"
        )
        port = self.address.split(":")[1].split("/")[0]
        ledger.start("postgres", *unprivileged, "postgres", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", "")

        wait_until("PostgreSQL accepts connections", self.is_up)
        with self.connect("vault", self.password) as database:
            database.execute("CREATE TABLE orders AS VALUES (7, 'kettle'), (8, 'teapot')")
            database.execute("ALTER TABLE orders RENAME column1 TO customer; ALTER TABLE orders RENAME column2 TO item")

    def connect(self, user: str, password: str) -> psycopg.Connection[Any]:
        return psycopg.connect(self.url, user=user, password=password, autocommit=True)

    def is_up(self) -> bool:
        try:
            self.connect("vault", self.password).close()
        except psycopg.OperationalError:
            return False
        return True


class Vault:
    """Calling it sends a request to its API."""

    def __init__(self, ledger: Ledger, issuer: str, database: Database) -> None:
        address, root_token = f"127.0.0.1:{free_port()}", secrets.token_hex()
        self.ledger, self.url, self.audit_log = ledger, f"http://{address}", ledger.root / "vault-audit.log"
        self.environment = ledger.environment("vault") | {
            "VAULT_ADDR": self.url,
            "VAULT_TOKEN": root_token,
            "ISSUER": issuer,
            "DATABASE": database.address,
            "PASSWORD": database.password,
        }

        options = [f"-dev-listen-address={address}", f"-dev-root-token-id={root_token}", "-dev-no-store-token"]
        ledger.start("vault", "vault", "server", "-dev", *options)
        wait_until("Vault is unsealed", lambda: responds(f"{self.url}/v1/sys/health"))

        self.run(f"vault audit enable file file_path={self.audit_log}")
        self.run(guide_block("shell", "vault auth enable"))

    def run(self, commands: str) -> None:
        self.ledger.run("bash", "-euo", "pipefail", "-c", commands, environment=self.environment)

    def __call__(self, path: str, body: object = None, token: str = "") -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/v1/{path}", data, {"X-Vault-Token": token})
        with urllib.request.build_opener(WITHOUT_PROXY).open(request, timeout=30) as response:
            return json.load(response)


def start_mcp_server(ledger: Ledger, port: int, issuer: str, token_file: Path) -> None:
    ledger.start("crm", sys.executable, Path(__file__).with_name("server.py").resolve(), str(port), issuer, token_file)
