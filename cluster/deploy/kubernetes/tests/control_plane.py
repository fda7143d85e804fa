"""The control plane: keeps objects, makes the pods of StatefulSets and jobs, and publishes the names of headless Services.

It has no thread. It acts whenever a test waits.
"""

import shutil
from collections.abc import Callable
from pathlib import Path

import images
import volumes
from container import Sandbox
from manifests import Object, Objects, selects
from network import Network
from pod import Pod
from waiting import T, until


class Cluster:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._images = images.build(directory / "images")
        self._objects: Objects = {}
        self._deleted_claims: set[Path] = set()
        self.network = Network(directory)
        # Checks a pod of a namespace before it is made.
        self.admit: Callable[[str, Object], None] | None = None
        # By "namespace/name".
        self.pods: dict[str, Pod] = {}

    def apply(self, given: Object) -> None:
        kind, namespace = given["kind"], given["metadata"].get("namespace", "")
        assert kind == "Namespace" or ("Namespace", "", namespace) in self._objects, f"there is no namespace {namespace!r}"
        name = given["metadata"]["name"]
        before = self._objects.get((kind, namespace, name))
        self._objects[kind, namespace, name] = given

        if kind == "Secret" and before != given:
            self._refresh_secret(namespace, name)
        if kind == "StatefulSet" and before and before["spec"]["template"] != given["spec"]["template"]:
            self._roll_out(namespace, given["spec"])

    def select(self, namespace: str, labels: dict[str, str]) -> list[str]:
        found = (key for key, pod in self.pods.items() if selects(labels, pod.sandbox.metadata["labels"]))
        return sorted(key for key in found if key.startswith(f"{namespace}/"))

    def start_job(self, namespace: str, name: str, cron_job: str) -> None:
        spec = self._objects["CronJob", namespace, cron_job]["spec"]["jobTemplate"]["spec"]
        self.pods[f"{namespace}/{name}"] = Pod(spec["template"]["spec"], "", self._sandbox(namespace, name, spec))

    def delete(self, kind: str, namespace: str, name: str) -> None:
        if kind == "Pod":
            self.pods[f"{namespace}/{name}"].stop()
            del self.pods[f"{namespace}/{name}"]
        elif kind == "PersistentVolumeClaim":
            assert self.claim(namespace, name).exists(), f"there is no claim {name}"
            self._deleted_claims.add(self.claim(namespace, name))
        else:
            del self._objects[kind, namespace, name]
        # A claim stays as long as a pod uses it.
        for claim in self._deleted_claims - {volume.path for pod in self.pods.values() for volume in pod.sandbox.volumes.values()}:
            shutil.rmtree(claim)
            self._deleted_claims.remove(claim)

    def claim(self, namespace: str, name: str) -> Path:
        return self._directory / "claims" / namespace / name

    def until(self, what: str, condition: Callable[[], T | None]) -> T:
        def stepped() -> T | None:
            self._step()
            return condition()

        try:
            return until(what, stepped)
        except TimeoutError as error:
            error.add_note(self._describe())
            raise

    def until_ready(self, *pods: str) -> None:
        self.until(f"{pods} pass every probe", lambda: all(pod in self.pods and self.pods[pod].passes_every_probe() for pod in pods))

    def until_logged(self, pod: str, container: str, text: str) -> None:
        def is_logged() -> bool:
            found = self.pods[pod].containers.get(container) if pod in self.pods else None
            return found is not None and text in found.log.read_text()

        self.until(f"{container} of {pod} logs {text!r}", is_logged)

    def _describe(self) -> str:
        return "\n".join(
            f"== {key} {name} {pod.probes[name].passing}\n{container.log.read_text()[-3000:]}"
            for key, pod in self.pods.items()
            for name, container in pod.containers.items()
        )

    def close(self) -> None:
        self.network.close()
        for pod in self.pods.values():
            pod.sandbox.namespaces.close()
            for container in pod.containers.values():
                container.process.wait()

    def _step(self) -> None:
        for (kind, namespace, name), given in self._objects.items():
            if kind == "StatefulSet":
                self._make_pods(namespace, name, given["spec"])
        self.network.publish({host: pod.sandbox.address for pod in self.pods.values() if (host := self._dns_name(pod))})
        for pod in self.pods.values():
            pod.step(self._images, self._objects)

    def _refresh_secret(self, namespace: str, name: str) -> None:
        for pod in (self.pods[key] for key in self.select(namespace, {})):
            for spec in (it for it in pod.spec["volumes"] if it.get("secret", {}).get("secretName") == name):
                volumes.of_pod(spec, self._objects, namespace, pod.sandbox.volumes[spec["name"]].path, pod.sandbox.security.get("fsGroup"))

    def _roll_out(self, namespace: str, spec: Object) -> None:
        """Replaces all pods at once, where Kubernetes would take one after the other."""
        if spec.get("updateStrategy", {}).get("type") != "OnDelete":
            for key in self.select(namespace, spec["selector"]["matchLabels"]):
                self.pods.pop(key).stop()

    def _make_pods(self, namespace: str, name: str, spec: Object) -> None:
        start = spec.get("ordinals", {}).get("start", 0)
        for ordinal in range(start, start + spec["replicas"]):
            key = f"{namespace}/{name}-{ordinal}"
            if key not in self.pods:
                self.pods[key] = Pod(spec["template"]["spec"], spec["serviceName"], self._sandbox(namespace, f"{name}-{ordinal}", spec))
            if spec.get("podManagementPolicy") != "Parallel" and not self.pods[key].is_ready():
                return

    def _sandbox(self, namespace: str, name: str, owner: Object) -> Sandbox:
        template = owner["template"]
        claims = [it["metadata"]["name"] for it in owner.get("volumeClaimTemplates", [])]
        specs = template["spec"]["volumes"] + [{"name": it, "persistentVolumeClaim": {"claimName": f"{it}-{name}"}} for it in claims]
        if self.admit:
            self.admit(namespace, template["spec"] | {"volumes": specs})

        security = template["spec"]["securityContext"]
        namespaces, address = self.network.attach()
        directory, group = self._directory / "pods" / address, security.get("fsGroup")
        mounted = {}
        for spec in specs:
            if claim := spec.get("persistentVolumeClaim"):
                mounted[spec["name"]] = volumes.claimed(self.claim(namespace, claim["claimName"]), group)
            else:
                mounted[spec["name"]] = volumes.of_pod(spec, self._objects, namespace, directory / "volumes" / spec["name"], group)

        metadata = template["metadata"] | {"name": name, "namespace": namespace}
        return Sandbox(metadata, security, directory, self.network, namespaces, address, mounted)

    def _dns_name(self, pod: Pod) -> str | None:
        metadata = pod.sandbox.metadata
        service = self._objects.get(("Service", metadata["namespace"], pod.subdomain), {}).get("spec", {})
        is_selected = service.get("clusterIP") == "None" and selects(service["selector"], metadata["labels"])
        if is_selected and (pod.is_ready() or service.get("publishNotReadyAddresses")):
            return f"{metadata['name']}.{pod.subdomain}.{metadata['namespace']}.svc.cluster.local"
        return None
