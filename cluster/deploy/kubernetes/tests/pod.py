"""A pod: starts its init containers, sidecars and containers in a kubelet's order, and stops them in reverse."""

from container import Container, Sandbox
from images import Image
from manifests import Object, Objects, only
from probes import Probes

IMITATED = {"initContainers", "containers", "volumes", "securityContext", "terminationGracePeriodSeconds", "restartPolicy"}
IGNORED = {"affinity", "topologySpreadConstraints", "automountServiceAccountToken", "enableServiceLinks"}


class Pod:
    def __init__(self, spec: Object, subdomain: str, sandbox: Sandbox) -> None:
        only(spec, IMITATED | IGNORED)
        self.spec, self.subdomain, self.sandbox = spec, subdomain, sandbox
        self.containers: dict[str, Container] = {}
        self.probes: dict[str, Probes] = {}

    def step(self, images: dict[str, Image], objects: Objects) -> None:
        """Starts what may start, and probes what runs."""
        first = self.spec.get("initContainers", [])
        for spec in first + self.spec["containers"]:
            name = spec["name"]
            if name not in self.containers:
                self.containers[name] = Container(spec, images[spec["image"].rpartition(":")[0]], self.sandbox, objects)
                self.probes[name] = Probes(self.containers[name])
            container = self.containers[name]
            must_complete = spec.get("restartPolicy") != "Always" if spec in first else self.spec.get("restartPolicy") == "Never"
            code = container.process.poll()
            if must_complete and code == 0:
                continue
            if code is not None:
                raise ChildProcessError(f"{name} of {self.sandbox.metadata['name']} ended with {code}: {container.log.read_text()}")
            self.probes[name].step()
            if must_complete or (spec in first and not self.probes[name].has_started()):
                return

    def is_pending(self) -> bool:
        return any(spec["name"] not in self.containers for spec in self.spec["containers"])

    def has_succeeded(self) -> bool:
        return not self.is_pending() and all(container.process.poll() == 0 for container in self.containers.values())

    def is_ready(self) -> bool:
        return not self.is_pending() and all(probes.is_ready() for probes in self.probes.values())

    def passes_every_probe(self) -> bool:
        return self.is_ready() and all(all(probes.passing.values()) for probes in self.probes.values())

    def stop(self) -> None:
        for container in reversed(self.containers.values()):
            container.stop(self.spec.get("terminationGracePeriodSeconds", 30))
        self.sandbox.namespaces.close()
