"""A Kubernetes cluster of one machine, which has Proofline's image. Pods are named "namespace/name".

The storage driver has no thread. It acts whenever a test waits, and so does the check that no container has crashed.
"""

from collections.abc import Callable
from pathlib import Path

import control_plane
import images
import storage
from machine import Machine
from manifests import Object
from waiting import until

REPOSITORY = "registry.example/proofline"


class Cluster:
    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.api = control_plane.start(machine)
        self.on_step: list[Callable[[], None]] = [machine.assert_servers_run, storage.Storage(machine, self.api).step]
        self._pods: dict[str, Object] = {}
        # Pods whose containers a test expects to fail.
        self.may_crash: set[str] = set()

        for archive in (images.stand_ins(), images.package("proofline-*-image.tar").read_bytes()):
            self._ctr("images", "import", "-", given=archive)
        [self._image] = [name for name in self._ctr("images", "list", "--quiet").split() if "/proofline:" in name]
        self.tag = self._image.rpartition(":")[2]
        self.tag_image(self.tag)
        self.until("the machine takes pods", lambda: any("taints" not in node["spec"] for node in self.api.items("/api/v1/nodes")))

    def tag_image(self, tag: str) -> None:
        """Takes the place of a push to the registry."""
        self._ctr("images", "tag", self._image, f"{REPOSITORY}:{tag}")

    def kubectl(self, line: str) -> str:
        return self.machine.run("kubectl", *line.split())

    def pod(self, key: str) -> Object:
        return self.until(f"{key} exists", lambda: self._pods.get(key))

    def uids(self, *keys: str) -> list[str]:
        return [self.pod(key)["metadata"]["uid"] for key in keys]

    def claim(self, namespace: str, name: str) -> Path:
        [claim] = self.api.items(f"/api/v1/namespaces/{namespace}/persistentvolumeclaims?fieldSelector=metadata.name={name}")
        return self.machine.path(storage.directory(claim))

    def status(self, key: str, container: str) -> Object:
        """Returns a container's status at the last step, or nothing."""
        return next((it for it in _statuses(self._pods.get(key, {})) if it["name"] == container), {})

    def is_ready(self, key: str) -> bool:
        pod = self._pods.get(key)
        if pod is None or "deletionTimestamp" in pod["metadata"]:
            return False
        return any(it["type"] == "Ready" and it["status"] == "True" for it in pod["status"].get("conditions", []))

    def log(self, key: str, container: str) -> str:
        if key not in self._pods:
            return ""
        folder = self.machine.path(f"/var/log/pods/{key.replace('/', '_')}_{self._pods[key]['metadata']['uid']}/{container}")
        return "".join(file.read_text() for file in sorted(folder.glob("*.log")))

    def until[T](self, what: str, condition: Callable[[], T | None]) -> T:
        def stepped() -> T | None:
            self._step()
            return condition()

        try:
            return until(what, stepped)
        except TimeoutError as error:
            error.add_note(self._describe())
            raise

    def until_ready(self, *keys: str) -> None:
        self.until(f"{keys} are ready", lambda: all(map(self.is_ready, keys)))

    def until_logged(self, key: str, container: str, text: str) -> None:
        """Also waits until the kubelet has reported the container, which `kubectl` needs."""

        def is_logged() -> bool:
            return "containerID" in self.status(key, container) and text in self.log(key, container)

        self.until(f"{container} of {key} logs {text!r}", is_logged)

    def _step(self) -> None:
        for act in self.on_step:
            act()

        self._pods = {f"{it['metadata']['namespace']}/{it['metadata']['name']}": it for it in self.api.items("/api/v1/pods")}
        for key, pod in self._pods.items():
            for status in _statuses(pod):
                if status["restartCount"] and key not in self.may_crash:
                    raise ChildProcessError(f"{status['name']} of {key} was restarted:\n{self.log(key, status['name'])[-3000:]}")

    def _describe(self) -> str:
        warnings = self.kubectl("get events --all-namespaces --field-selector=type=Warning")[-4000:]
        logs = (f"== {key} {it['name']}\n{self.log(key, it['name'])[-1500:]}" for key, pod in self._pods.items() for it in _statuses(pod))
        return "\n".join([self.kubectl("get pods --all-namespaces"), warnings, *logs])

    def _ctr(self, *arguments: str, given: bytes = b"") -> str:
        return self.machine.run("ctr", "--namespace=k8s.io", *arguments, given=given)


def _statuses(pod: Object) -> list[Object]:
    status = pod.get("status", {})
    return [*status.get("initContainerStatuses", []), *status.get("containerStatuses", [])]
