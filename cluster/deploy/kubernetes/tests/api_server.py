"""A real kube-apiserver with its etcd, on the loopback of the simulated machine. No controller and no kubelet use it."""

import base64
import json
import os
import secrets
import subprocess
from pathlib import Path

import yaml
from manifests import Object
from network import Network
from waiting import until


def tools() -> Path:
    return Path(os.environ["PROOFLINE_TOOLS"])


class ApiServer:
    def __init__(self, network: Network, directory: Path) -> None:
        directory.mkdir()
        self._network = network
        self.config = directory / "config"

        token = secrets.token_hex()
        (directory / "tokens").write_text(f"{token},admin,admin,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", directory / "accounts.key"], check=True, capture_output=True)
        config = {
            "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "apiserver.crt"}}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self.config.touch(0o600)
        self.config.write_text(yaml.safe_dump(config))

        network.serve(directory, tools() / "etcd", "--unsafe-no-fsync")
        network.serve(
            directory,
            tools() / "kube-apiserver",
            *("--etcd-servers=http://127.0.0.1:2379", "--bind-address=127.0.0.1", "--advertise-address=192.0.2.1", "--cert-dir=."),
            *("--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-cluster-ip-range=198.51.100.0/24"),
            *("--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key"),
            # No controller creates the default accounts.
            *("--service-account-issuer=https://cluster.example", "--disable-admission-plugins=ServiceAccount"),
        )
        until("the API server has its certificate", (directory / "apiserver.crt").exists)
        until("the API server is ready", lambda: self._call("kubectl get --raw /readyz").returncode == 0)

    def run(self, line: str, given: Object | None = None) -> str:
        done = self._call(line, given)
        assert done.returncode == 0, f"{line}: {done.stderr}"
        return done.stdout

    def admit(self, namespace: str, spec: Object) -> None:
        """Fails unless the server would create this pod."""
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "trial"}, "spec": spec}
        self.run(f"kubectl -n {namespace} create --dry-run=server -f -", pod)

    def define(self, group: str, kind: str) -> None:
        """Adds a kind whose content is not checked."""
        plural = f"{kind.lower()}s"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        version = {"name": "v1", "served": True, "storage": True, "schema": schema}
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}"},
            "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural}, "versions": [version]},
        }
        self.run("kubectl create -f -", definition)

    def release(self, namespace: str, name: str) -> list[Object]:
        """Returns what Helm has applied, without the server's defaults."""
        return [it for it in yaml.safe_load_all(self.run(f"helm -n {namespace} get manifest {name}")) if it]

    def files(self, namespace: str) -> list[Object]:
        """Returns the ConfigMaps, and the Secrets with their values decoded."""
        found: list[Object] = json.loads(self.run(f"kubectl -n {namespace} get configmaps,secrets -l owner!=helm -o json"))["items"]
        for secret in (it for it in found if it["kind"] == "Secret"):
            secret["data"] = {name: os.fsdecode(base64.b64decode(value)) for name, value in secret["data"].items()}
        return found

    def _call(self, line: str, given: Object | None = None) -> subprocess.CompletedProcess[str]:
        variables = {"PATH": f"{tools()}:/usr/bin", "HOME": str(self.config.parent), "KUBECONFIG": str(self.config)}
        command = ["nsenter", self._network.machine.flag("net"), *line.split()]
        return subprocess.run(command, env=variables, input=json.dumps(given), capture_output=True, text=True)
