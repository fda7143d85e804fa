"""A container's probes, made as a kubelet makes them: from outside the pod, and without a certificate."""

import subprocess
import time

from container import PROBES, Container
from manifests import Object, only


class Probes:
    def __init__(self, container: Container) -> None:
        self._container = container
        self._specs: dict[str, Object] = {kind: container.spec[kind] for kind in PROBES if kind in container.spec}
        self._due = dict.fromkeys(self._specs, 0.0)
        self._failures = dict.fromkeys(self._specs, 0)
        self.passing = dict.fromkeys(self._specs, False)

    def has_started(self) -> bool:
        return self.passing.get("startupProbe", True)

    def is_ready(self) -> bool:
        return self.has_started() and self.passing.get("readinessProbe", True)

    def step(self) -> None:
        """Makes the probes that are due. Fails where a kubelet would restart the container."""
        for kind, spec in self._specs.items():
            only(spec, {"httpGet", "tcpSocket", "exec", "periodSeconds", "timeoutSeconds", "failureThreshold"})
            is_active = not self.has_started() if kind == "startupProbe" else self.has_started()
            if not is_active or time.monotonic() < self._due[kind]:
                continue
            self._due[kind] = time.monotonic() + spec.get("periodSeconds", 10)
            if self._succeeds(spec):
                self._failures[kind], self.passing[kind] = 0, True
                continue
            self._failures[kind] += 1
            if self._failures[kind] >= spec.get("failureThreshold", 3):
                self.passing[kind] = False
                assert kind == "readinessProbe", f"the {kind} of {self._container.spec['name']} failed too often"

    def _succeeds(self, spec: Object) -> bool:
        sandbox = self._container.sandbox
        outside = ["nsenter", sandbox.network.machine.flag("net")]
        if "exec" in spec:
            command = self._container.inside(*spec["exec"]["command"])
        elif "tcpSocket" in spec:
            command = [*outside, "bash", "-c", f": </dev/tcp/{sandbox.address}/{self._port(spec['tcpSocket'])}"]
        else:
            command = outside + self._get(spec["httpGet"])

        try:
            done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=spec.get("timeoutSeconds", 1))
        except subprocess.TimeoutExpired:
            return False
        return done.returncode == 0

    def _get(self, spec: Object) -> list[str]:
        only(spec, {"scheme", "port", "path", "httpHeaders"})
        url = f"{spec.get('scheme', 'HTTP').lower()}://{self._container.sandbox.address}:{self._port(spec)}{spec['path']}"
        headers = [f"-H{header['name']}: {header['value']}" for header in spec.get("httpHeaders", [])]
        return ["curl", "--disable", "--noproxy", "*", "--insecure", "--fail", *headers, url]

    def _port(self, spec: Object) -> int:
        named: dict[str, int] = {port["name"]: port["containerPort"] for port in self._container.spec.get("ports", [])}
        return spec["port"] if isinstance(spec["port"], int) else named[spec["port"]]
