"""A ledger whose relay issues tokens, and a Kubernetes and a Vault that accept them.

Both targets grant more than they should, as real ones do.
"""

import functools
import http.server
import json
import os
import re
import secrets
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

GUIDE = Path(__file__).resolve().parents[4] / "docs/guides/issue-tokens.md"
ISSUER = "https://127.0.0.1:8443"
KUBERNETES = "https://127.0.0.1:6443"
SHOP = f"{KUBERNETES}/api/v1/namespaces/shop"
VAULT = "http://127.0.0.1:8200/v1"
TIMEOUT_S = 400

RULES = """
@id("keep") @containment("deny") @severity("high")
forbid(principal, action in Action::"intent", resource) when {
  context.resources.containsAny(["k8s://lab/shop/configmaps/keep",
    "k8s://lab/shop/configmaps/keep2", "vault://lab/secret/data/payroll"])
};
"""
VAULT_POLICY = """
path "secret/*" { capabilities = ["read"] }
path "auth/token/create" { capabilities = ["update"] }
"""


def tool(name: str, verb: str, audience: str, more: str = "lifetime_s = 300") -> str:
    prefix = "vault://lab" if audience == "vault" else "k8s://lab/shop"
    return f"""
[tool.{name}]
verb = "resource_{verb}"
tier = "{"read" if verb == "read" else "write"}"
resource = [{{ uri = "{prefix}/{{arguments.path}}" }}]
token = {{ audience = "{audience}", scopes = ["{verb}"], agents = ["ops"], {more} }}
"""


TOOLS = [
    tool("get", "read", "k8s"),
    tool("brief", "read", "k8s", "lifetime_s = 5"),
    tool("put", "write", "k8s", 'type = "JWT"'),
    tool("delete", "delete", "k8s"),
    tool("secret", "read", "vault", 'type = "JWT", claims.team = "of-{client_id}"'),
]


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        with suppress(OSError):
            if holds():
                return
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.5)


class Lab:
    def __init__(self, root: Path, cleanup: ExitStack) -> None:
        self.root = root
        self.cleanup = cleanup
        self.admin = secrets.token_hex()
        paths = ["PROOFLINE_PROGRAMS", "PROOFLINE_TOOLS", "PATH"]
        self.environment = {
            "PATH": ":".join(os.environ[name] for name in paths),
            "HOME": str(root),
            "PROOFLINE_PROFILE": "ledger/clients/admin.toml",
            "PROOFLINE_TENANT": "acme",
        }

        self.run(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt"
            " -subj /CN=lab -addext subjectAltName=IP:127.0.0.1 -days 2"
        )
        trust = ssl.create_default_context(cafile=root / "tls.crt")
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust)
        )

        self.start_ledger()
        self.start_issuer()
        self.start_kubernetes()
        self.start_vault()
        until("Kubernetes has the issuer's keys", self.accepts_tokens)

    def run(self, line: str) -> str:
        done = subprocess.run(
            line.split(),
            cwd=self.root,
            env=self.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def proofline(self, line: str) -> Any:
        return json.loads(self.run(f"proofline {line} --output json"))

    def import_logs(self) -> Any:
        collector = "--collector targets --key targets.pem"
        return self.proofline(f"event import audit logs --system lab {collector}")

    def send(
        self,
        url: str,
        token: str,
        body: object = None,
        method: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> tuple[int, Any]:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(url, data, headers or {}, method=method)
        request.add_header("Content-Type", "application/json")
        if token:
            request.add_header("Authorization", f"Bearer {token}")

        try:
            response = self.opener.open(request, timeout=TIMEOUT_S)
        except urllib.error.HTTPError as refusal:
            response = refusal

        text = response.read()
        with suppress(ValueError):
            return response.status, json.loads(text)
        return response.status, text

    def create(self, url: str, body: object) -> Any:
        status, answer = self.send(url, self.admin, body)
        assert status < 300, (url, answer)
        return answer

    def ask(self, session: str, tool: str, path: str) -> str:
        """Returns the token of a call, or nothing if it has none."""
        relay = f"http://{self.read('ledger/relay/address')}/v1/ask"
        call = {
            "agent": "ops",
            "subject": "00u1",
            "session": session,
            "tool": tool,
            "arguments": {"path": path},
            "timeout_ms": 30_000,
        }
        answer = self.send(relay, self.read("ledger/relay/token"), call)[1]
        return str(answer.get("token", ""))

    def read(self, name: str) -> str:
        return (self.root / name).read_text().strip()

    def write(self, name: str, text: str) -> None:
        (self.root / name).write_text(text)

    def start(self, line: str) -> None:
        with (self.root / f"{line.split()[0]}.out").open("w") as log:
            process = subprocess.Popen(
                line.split(),
                cwd=self.root,
                env=self.environment,
                stdout=log,
                stderr=log,
            )
        self.cleanup.callback(process.wait)
        self.cleanup.callback(process.kill)

    def start_ledger(self) -> None:
        self.cleanup.callback(self.run, "proofline-cluster down --dir ledger")
        self.run("proofline-cluster up --dir ledger --nodes 1")

        self.write("lab.toml", "".join(TOOLS))
        self.write("lab.cedar", RULES)
        key = "ledger/relay/token-key.pem"
        for line in [
            f"access token-key generate {key}",
            f"access token-key register {key}.jwk --collector relay --issuer {ISSUER}",
            "rules activate proofline lab.cedar --tools lab.toml --reason lab",
            "access token-key list --out issuer",
            "access keys generate targets.pem",
            "access collector register targets --key targets.pem"
            " --spiffe-id spiffe://proofline.local/admin --vantage target-observed",
        ]:
            self.proofline(line)

        file = "ledger/relay/relay.toml"
        lines = 'tools = ["log:lab"]\ntoken_key = "token-key.pem"'
        self.write(file, re.sub(r"(?m)^tools = .*", lines, self.read(file)))
        self.run("proofline-cluster down --dir ledger")
        self.run("proofline-cluster up --dir ledger")

    def start_issuer(self) -> None:
        files = functools.partial(
            http.server.SimpleHTTPRequestHandler, directory=self.root / "issuer"
        )
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 8443), files)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.root / "tls.crt", self.root / "tls.key")
        server.socket = tls.wrap_socket(server.socket, server_side=True)

        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.cleanup.callback(server.shutdown)

    def start_kubernetes(self) -> None:
        [of_guide] = re.findall(r"```yaml\n(.*?)```", GUIDE.read_text(), re.DOTALL)
        authority = f"certificateAuthority: {json.dumps(self.read('tls.crt'))}"
        issuer = f"url: {ISSUER}\n      {authority}"
        self.write("authentication.yaml", re.sub("url: .*", lambda _: issuer, of_guide))

        policy = {
            "apiVersion": "audit.k8s.io/v1",
            "kind": "Policy",
            "rules": [{"level": "Metadata"}],
        }
        self.write("policy.json", json.dumps(policy))
        self.write("users.csv", f"{self.admin},admin,1,system:masters\n")
        (self.root / "logs").mkdir()

        self.start("etcd --unsafe-no-fsync")
        self.start(
            "kube-apiserver --etcd-servers http://127.0.0.1:2379"
            " --bind-address 127.0.0.1 --advertise-address 127.0.0.1"
            " --endpoint-reconciler-type none --service-cluster-ip-range 10.0.0.0/24"
            " --tls-cert-file tls.crt --tls-private-key-file tls.key"
            f" --service-account-issuer {KUBERNETES} --service-account-key-file tls.key"
            " --service-account-signing-key-file tls.key --authorization-mode RBAC"
            " --token-auth-file users.csv --authentication-config authentication.yaml"
            " --audit-policy-file policy.json --audit-log-path logs/kubernetes.log"
        )
        until(
            "Kubernetes is ready",
            lambda: self.send(f"{KUBERNETES}/readyz", self.admin)[0] == 200,
        )
        self.fill_namespace()

    def fill_namespace(self) -> None:
        self.create(f"{KUBERNETES}/api/v1/namespaces", {"metadata": {"name": "shop"}})
        objects = {
            "configmaps": "a b c d e keep keep2",
            "secrets": "db",
            "serviceaccounts": "shadow helper",
        }
        for kind, names in objects.items():
            for name in names.split():
                self.create(f"{SHOP}/{kind}", {"metadata": {"name": name}})

        binding = {
            "metadata": {"name": "all"},
            "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [
                {"kind": "User", "name": "agent:ops"},
                {"kind": "Group", "name": "system:serviceaccounts"},
            ],
        }
        rbac = f"{KUBERNETES}/apis/rbac.authorization.k8s.io/v1"
        self.create(f"{rbac}/namespaces/shop/rolebindings", binding)

    def start_vault(self) -> None:
        self.start(
            f"vault server -dev -dev-no-store-token -dev-root-token-id={self.admin}"
        )
        until(
            "Vault is ready",
            lambda: self.send(f"{VAULT}/secret/config", self.admin)[0] == 200,
        )

        settings = {
            "sys/auth/jwt": {"type": "jwt"},
            "auth/jwt/config": {
                "oidc_discovery_url": ISSUER,
                "oidc_discovery_ca_pem": self.read("tls.crt"),
                "jwt_supported_algs": ["ES256"],
            },
            "sys/policy/agents": {"policy": VAULT_POLICY},
            "auth/jwt/role/agents": {
                "role_type": "jwt",
                "user_claim": "client_id",
                "bound_audiences": ["vault"],
                "bound_claims": {"team": "of-ops"},
                "claim_mappings": {"jti": "jti"},
                "token_policies": ["agents"],
                "token_ttl": 300,
            },
            **{
                f"secret/data/{it}": {"data": {"k": "v"}}
                for it in ["a", "b", "payroll"]
            },
            "sys/audit/file": {
                "type": "file",
                "options": {
                    "file_path": str(self.root / "logs/vault.log"),
                },
            },
        }
        for path, body in settings.items():
            self.create(f"{VAULT}/{path}", body)

    def accepts_tokens(self) -> bool:
        token = self.ask(secrets.token_hex(4), "get", "configmaps/a")
        return self.send(f"{SHOP}/configmaps/a", token)[0] == 200
