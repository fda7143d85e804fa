"""People at their terminals. Each has a home; they exchange files in one working directory, and answer every question with yes."""

import contextlib
import itertools
import json
import os
import select
import shlex
import shutil
import socket
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import manifests
from control_plane import Cluster
from images import programs
from page import Block


@dataclass(frozen=True)
class Typed:
    line: str
    process: subprocess.Popen[bytes]
    output: Path
    errors: Path


class People:
    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self._cluster, self._directory = cluster, directory
        self._numbers = itertools.count()
        self._open = contextlib.ExitStack()
        self.files = directory / "files"
        self.files.mkdir(parents=True)
        for file in manifests.FILES:
            shutil.copy(file, self.files)
        kubectl = directory / "kubectl"
        kubectl.write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("kubectl.py"))])} "$@"\n')
        kubectl.chmod(0o755)
        self._socket = self._open.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        self._socket.bind(str(directory / "socket"))
        self._socket.listen()
        self.variables = {"PATH": f"{directory}:{programs()}:/usr/bin:/bin", "TEST_CLUSTER": self._socket.getsockname()}

    def follow(self, block: Block) -> str:
        return "".join(self.run(who, line) for who, line in block)

    def run(self, who: str, line: str) -> str:
        return self.finish(self.begin(who, line))

    def proofline(self, arguments: str) -> Any:
        """Returns what `proofline` tells Alice, or nothing if it fails."""
        typed = self.begin("alice", f"proofline --output json {arguments}")
        return json.loads(typed.output.read_text()) if self.wait(typed) == 0 else {}

    def begin(self, who: str, line: str) -> Typed:
        network, number = self._cluster.network, next(self._numbers)
        names = [shlex.join(["mount", "-n", "--bind", str(file), f"/etc/{file.name}"]) for file in network.files]
        enter = ["nsenter", network.machine.flag("net"), network.machine.flag("pid"), "unshare", "--mount"]
        variables = self.variables | {"HOME": str(self._directory / who)}
        keyboard, terminal = os.openpty()
        self._open.callback(os.close, keyboard)
        os.write(keyboard, b"y\n" * 10)
        output, errors = self._directory / f"{number}.out", self._directory / f"{number}.err"
        with open(terminal) as stdin, output.open("w") as stdout, errors.open("w") as stderr:
            shell = [*enter, "bash", "-e", "-o", "pipefail", "-c", "\n".join([*names, line])]
            process = subprocess.Popen(shell, cwd=self.files, env=variables, stdin=stdin, stdout=stdout, stderr=stderr)
        return Typed(line, process, output, errors)

    def wait(self, typed: Typed) -> int:
        def has_ended() -> bool:
            self._serve_kubectl()
            return typed.process.poll() is not None

        self._cluster.until(f"{typed.line!r} ends", has_ended)
        print(f"$ {typed.line.strip()}\n{typed.errors.read_text()}{typed.output.read_text()}")
        return typed.process.returncode

    def finish(self, typed: Typed) -> str:
        assert self.wait(typed) == 0, f"{typed.line}\n{typed.errors.read_text()}"
        return typed.output.read_text()

    def close(self) -> None:
        self._open.close()

    def _serve_kubectl(self) -> None:
        if not select.select([self._socket], [], [], 0)[0]:
            return
        with self._socket.accept()[0] as kubectl:
            answer: object = None
            match json.loads(kubectl.recv(1 << 16)):
                case ["apply", file]:
                    for given in manifests.read(Path(file)):
                        self._cluster.apply(given)
                case ["create", given]:
                    self._cluster.apply(given)
                case ["delete", kind, namespace, name]:
                    self._cluster.delete(kind, namespace, name)
                case ["job", namespace, name, cron_job]:
                    self._cluster.start_job(namespace, name, cron_job)
                case ["pending", namespace, label, value]:
                    answer = [key for key in self._cluster.select(namespace, {label: value}) if self._cluster.pods[key].is_pending()]
                case ["log", namespace, pod, name]:
                    answer = str(self._cluster.pods[f"{namespace}/{pod}"].containers[name].log)
                case ["inside", namespace, pod, name]:
                    container = self._cluster.pods[f"{namespace}/{pod}"].containers[name]
                    assert container.runs(), f"{name} of {pod} does not run"
                    answer = container.inside()
            kubectl.send(json.dumps(answer).encode())
