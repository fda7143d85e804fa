"""One container: a process with its own root, mounts, process namespace, user and environment."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

from images import Image
from manifests import Object, Objects, only
from network import Namespaces, Network
from volumes import Volume
from waiting import until

PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
IMITATED = {
    "name",
    "image",
    "command",
    "args",
    "workingDir",
    "env",
    "envFrom",
    "ports",
    "volumeMounts",
    "securityContext",
    "restartPolicy",
    *PROBES,
}
IGNORED = {"resources", "terminationMessagePolicy"}


@dataclass(frozen=True)
class Sandbox:
    """What the containers of a pod share."""

    metadata: Object
    security: Object
    directory: Path
    network: Network
    namespaces: Namespaces
    address: str
    volumes: dict[str, Volume]


class Container:
    """Starts at once. Nothing restarts it, so that a crash cannot go unnoticed."""

    def __init__(self, spec: Object, image: Image, sandbox: Sandbox, objects: Objects) -> None:
        only(spec, IMITATED | IGNORED)
        self.spec, self.sandbox = spec, sandbox
        self.log = sandbox.directory / f"{spec['name']}.log"
        security = sandbox.security | spec.get("securityContext", {})
        variables = _environment(spec, sandbox.metadata, objects)
        self._as_user = [
            *("/usr/bin/setpriv", f"--reuid={security['runAsUser']}", f"--regid={security['runAsGroup']}"),
            *(f"--groups={security.get('fsGroup', security['runAsGroup'])}", "--no-new-privs", "--bounding-set=-all"),
            *("/usr/bin/env", "-i", f"--chdir={spec.get('workingDir', image.working_directory)}", "PATH=/usr/bin", "HOME=/"),
            *(f"{name}={value}" for name, value in variables.items()),
        ]
        root = sandbox.directory / spec["name"]
        command = [_expand(word, variables) for word in spec["command"] + spec.get("args", [])]
        script = [
            *map(shlex.join, self._mount(root, image, security.get("readOnlyRootFilesystem", False))),
            "ulimit -Sn 1024; ulimit -Hn 16384",
            "read pid rest </proc/self/stat; echo $pid",
            f"exec {shlex.join(['chroot', str(root), *self._as_user, *command])} >&2",
        ]
        enter = ["nsenter", sandbox.network.machine.flag("pid"), sandbox.namespaces.flag("net"), "unshare", "--mount", "--pid", "--fork"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                [*enter, "sh", "-ec", "\n".join(script)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log
            )
        assert self.process.stdout
        with self.process.stdout as output:
            self._pid = output.readline().decode().strip()
        assert self._pid, self.log.read_text()
        until("the container is in its root", lambda: not self.runs() or self._is_in(root))

    def _mount(self, root: Path, image: Image, is_read_only: bool) -> list[list[str]]:
        """Makes the mount points, and returns the commands that fill them."""
        mounts = {target: Volume(source, is_read_only=True) for target, source in image.mounts.items()}
        mounts |= {f"/etc/{file.name}": Volume(file, is_read_only=True) for file in self.sandbox.network.files}
        mounts |= {device: Volume(Path(device), is_read_only=False) for device in ("/dev/null", "/dev/urandom")}
        for mount in self.spec.get("volumeMounts", []):
            only(mount, {"name", "mountPath", "readOnly"})
            volume = self.sandbox.volumes[mount["name"]]
            mounts[mount["mountPath"]] = Volume(volume.path, volume.is_read_only or mount.get("readOnly", False))
        (root / "proc").mkdir(parents=True)
        commands = []
        for target, volume in {"/": Volume(root, is_read_only), **mounts}.items():
            point = root / target.lstrip("/")
            point.parent.mkdir(parents=True, exist_ok=True)
            if volume.path.is_dir():
                point.mkdir(exist_ok=True)
            else:
                point.touch()
            commands.append(["mount", "-n", "-o", "bind,ro" if volume.is_read_only else "bind", str(volume.path), str(point)])
        return [*commands, ["mount", "-n", "-t", "proc", "proc", str(root / "proc")]]

    def _is_in(self, root: Path) -> bool:
        try:
            return root.samefile(f"/proc/{self._pid}/root")
        except OSError:
            return False

    def runs(self) -> bool:
        return self.process.poll() is None

    def inside(self, *command: str) -> list[str]:
        """Returns a command line that runs the command in this container."""
        return ["nsenter", f"--target={self._pid}", "--mount", "--net", "--pid", "--root", *self._as_user, *command]

    def stop(self, grace_s: int) -> None:
        """Fails where a kubelet would have to kill."""
        if self.runs():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(self._pid), signal.SIGTERM)
            self.process.wait(grace_s)


def _environment(spec: Object, metadata: Object, objects: Objects) -> dict[str, str]:
    variables: dict[str, str] = {}
    for source in spec.get("envFrom", []):
        variables |= objects["Secret", metadata["namespace"], source["secretRef"]["name"]]["data"]
    for variable in spec.get("env", []):
        match variable:
            case {"value": text}:
                value = _expand(text, variables)
            case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                value = metadata[path.removeprefix("metadata.")]
            case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                value = objects["Secret", metadata["namespace"], name]["data"][key]
            case _:
                raise NotImplementedError(f"the tests do not imitate {variable}")
        variables[variable["name"]] = value
    return variables


def _expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)
