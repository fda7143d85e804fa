"""A real kube-apiserver that is configured as the manual says, and the relay that it asks."""

from __future__ import annotations

import base64
import hashlib
import http.client
import json
import re
import secrets
import shutil
import ssl
import subprocess
from contextlib import closing, suppress
from pathlib import Path

from agents import HOME
from ledger import CLUSTER, run, wait_until
from model import Json

LAB = HOME / "lab"
CERTIFICATE, KEY = LAB / "tls.crt", LAB / "tls.key"
RELAY = "https://127.0.0.1:8443"
ADMIN, REVIEWER = secrets.token_hex(), secrets.token_hex()
CONFIG_MAPS = "/api/v1/namespaces/shop/configmaps"
WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"


def from_manual(words: str) -> str:
    """Returns the guide's example that has these words."""
    blocks: list[str] = re.findall(r"(?s)```\w*\n(.*?)```", Path("/home/.guides/shell-tokens.md").read_text())
    [block] = [it for it in blocks if words in it]
    block = block.replace("/usr/local/bin", "/home/.programs")
    return block.replace("https://relay.acme.example", RELAY).replace("/etc/kubernetes", str(LAB))


def proofline(line: str) -> str:
    return run("proofline", "--profile", str(CLUSTER / "clients/admin.toml"), *line.split())


def start(line: str) -> subprocess.Popen[bytes]:
    with (LAB / f"{line.split()[0]}.log").open("a") as log:
        return subprocess.Popen(line.split(), cwd=LAB, stdout=log, stderr=log)


def connect(port: int) -> http.client.HTTPSConnection:
    return http.client.HTTPSConnection("127.0.0.1", port, timeout=60, context=ssl.create_default_context(cafile=CERTIFICATE))


def answers(port: int, path: str, token: str = ADMIN) -> bool:
    client = Client(token, port)
    with closing(client.connection), suppress(OSError):
        return client.send("GET", path) == 200
    return False


class Client:
    def __init__(self, token: str, port: int = 6443) -> None:
        self.token, self.connection, self.body = token, connect(port), ""

    def send(self, method: str, path: str, body: Json | str | None = None) -> int:
        kind = "application/yaml" if isinstance(body, str) else "application/json"
        text = json.dumps(body) if isinstance(body, dict) else body
        self.connection.request(method, path, text, {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
        response = self.connection.getresponse()
        self.body = response.read().decode()
        return response.status

    def create(self, path: str, body: Json | str) -> None:
        assert self.send("POST", path, body) == 201, self.body


def kubeconfig(server: str, users: str) -> str:
    return f"""\
apiVersion: v1
kind: Config
current-context: lab
clusters: [{{ name: lab, cluster: {{ server: "{server}", certificate-authority: {CERTIFICATE} }} }}]
contexts: [{{ name: lab, context: {{ cluster: lab, user: agent, namespace: shop }} }}]
{users}"""


class Lab:
    """The development cluster's relay issues the tokens. A second one serves the keys, and answers the webhooks."""

    def __init__(self, agents: list[str]) -> None:
        LAB.mkdir()
        subject = "-subj /CN=lab -addext subjectAltName=IP:127.0.0.1"
        run(*f"openssl req -x509 -newkey rsa:2048 -nodes -keyout {KEY} -out {CERTIFICATE} {subject}".split())
        run("proofline-cluster", "up", "--nodes", "1")
        self.issue_tokens(agents)
        self.admit_second_relay()
        self.relay = self.start_relay()

        start("etcd --data-dir etcd")
        self.configure_api_server()
        self.api_server = self.start_api_server("--authorization-mode RBAC")
        self.fill()

    def issue_tokens(self, agents: list[str]) -> None:
        key = CLUSTER / "relay/token-key.pem"
        proofline(f"access token-key generate {key}")
        proofline(f"access token-key register {key}.jwk --collector relay --tenant acme --issuer {RELAY}/issuers/acme")

        # Nobody signs in here, so the agents' names have no suffix.
        (LAB / "shells.toml").write_text(re.sub(r"(?m)^agents = .*", f"agents = {json.dumps(agents)}", from_manual("[shell_token")))
        proofline(f"rules activate proofline coding-agents --tools {LAB}/shells.toml --reason test")

        config = CLUSTER / "relay/relay.toml"
        config.write_text(config.read_text().replace("\ntools = [", f'\ntoken_key = "{key}"\ntools = ["log:shells", ', 1))
        run("proofline-cluster", "down")
        run("proofline-cluster", "up")

    def admit_second_relay(self) -> None:
        directory, request = LAB / "second", LAB / "second.request"
        run(*f"proofline access join collector second --tenant acme --relay --dir {directory} --out {request}".split())
        proofline(f"access admit {request} --roots {CLUSTER}/tls --yes")
        run(*f"proofline access join answer {LAB}/second.answer --dir {directory} --yes".split())
        shutil.copytree(CLUSTER / "clients/tenant-keys", directory / "tenant-keys")

        proofline(f"access token-key generate {directory}/token-key.pem")
        terms = f"--collector second --tenant acme --issuer {RELAY}/issuers/acme"
        proofline(f"access token-key register {directory}/token-key.pem.jwk {terms}")
        (LAB / "relay.toml").write_text(f"""\
data_dir = "{directory}/data"
[listen]
# A listener on loopback has no TLS. The sandbox has no other address.
http = "0.0.0.0:8443"
hosts = ["127.0.0.1"]
tls = {{ certificate = "{CERTIFICATE}", key = "{KEY}" }}
[[tenant]]
id = "acme"
profile = "{directory}/profile.toml"
token_key = "{directory}/token-key.pem"
review_token_sha256 = "{hashlib.sha256(REVIEWER.encode()).hexdigest()}"
""")

    def start_relay(self) -> subprocess.Popen[bytes]:
        relay = start("proofline-relay run --config relay.toml")
        wait_until(lambda: answers(8443, "/issuers/acme/jwks.json") or relay.poll() is not None)
        assert answers(8443, "/issuers/acme/jwks.json"), (LAB / "proofline-relay.log").read_text()
        return relay

    def configure_api_server(self) -> None:
        root = f"      certificateAuthority: {json.dumps(CERTIFICATE.read_text())}\n      audiences"
        reviewer = f"users: [{{ name: agent, user: {{ token: '{REVIEWER}' }} }}]"
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"]}
        files = {
            "authentication.yaml": from_manual("AuthenticationConfiguration").replace("      audiences", root),
            "authorization.yaml": from_manual("AuthorizationConfiguration"),
            "review.kubeconfig": kubeconfig(f"{RELAY}/issuers/acme/review", reviewer),
            "kubeconfig": kubeconfig("https://127.0.0.1:6443", from_manual("interactiveMode")),
            "audit.json": json.dumps(policy | {"rules": [{"level": "Metadata", "userGroups": ["proofline:k8s:read"]}]}),
            "users.csv": f"{ADMIN},admin,1,system:masters\n",
        }
        for name, text in files.items():
            (LAB / name).write_text(text)

    def start_api_server(self, authorization: str) -> subprocess.Popen[bytes]:
        server = start(f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1
            --endpoint-reconciler-type none --tls-cert-file {CERTIFICATE} --tls-private-key-file {KEY} --token-auth-file users.csv
            --service-account-key-file {KEY} --service-account-signing-key-file {KEY} --service-account-issuer https://127.0.0.1:6443
            --service-cluster-ip-range 10.0.0.0/24 --authentication-config authentication.yaml {authorization}
            --audit-policy-file audit.json --audit-log-path audit.log""")
        for _ in range(5):
            wait_until(lambda: answers(6443, "/readyz") or server.poll() is not None)
        assert answers(6443, "/readyz"), (LAB / "kube-apiserver.log").read_text()[-3000:]
        return server

    def fill(self) -> None:
        admin = Client(ADMIN)
        admin.create("/api/v1/namespaces", {"metadata": {"name": "shop"}})
        admin.create(CONFIG_MAPS, {"metadata": {"name": "prices"}})

        # No controller aggregates the roles `view` and `edit` here.
        rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop"
        for scope, role in {"read": "view", "write": "edit"}.items():
            group = {"kind": "Group", "name": f"proofline:k8s:{scope}"}
            reference = {"kind": "ClusterRole", "name": f"system:aggregate-to-{role}"}
            admin.create(f"{rbac}/rolebindings", {"metadata": {"name": scope}, "roleRef": reference, "subjects": [group]})

        shop = "/api/v1/namespaces/shop"
        admin.create(f"{shop}/secrets", {"metadata": {"name": "db"}})
        admin.create(f"{shop}/serviceaccounts", {"metadata": {"name": "default"}})
        pod = {"metadata": {"name": "web"}, "spec": {"containers": [{"name": "web", "image": "web"}]}}
        admin.create(f"{shop}/pods", pod)
        assert admin.send("PUT", f"{shop}/pods/web/status", pod | {"status": {"phase": "Running"}}) == 200, admin.body

    def install_chart(self, chart: Path) -> None:
        chart.mkdir()
        (chart / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n")
        (LAB / "admin").write_text(kubeconfig("https://127.0.0.1:6443", f"users: [{{ name: agent, user: {{ token: '{ADMIN}' }} }}]"))
        run("helm", "install", "shop", str(chart), "--kubeconfig", str(LAB / "admin"))

    def add_admission_webhook(self) -> None:
        root = base64.b64encode(CERTIFICATE.read_bytes()).decode()
        webhook = from_manual("ValidatingWebhookConfiguration").replace('/admit"', f'/admit", caBundle: {root}')
        Client(ADMIN).create(WEBHOOKS, webhook)

    def replace_it_with_authorization_webhook(self) -> None:
        assert Client(ADMIN).send("DELETE", f"{WEBHOOKS}/proofline") == 200
        self.api_server.kill()
        self.api_server.wait()
        self.api_server = self.start_api_server("--authorization-config authorization.yaml")
