"""People at their terminals. Each has a home; they exchange files in one working directory, and answer every question with yes."""

import itertools
import json
import os
import shlex
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import images
from cluster import Cluster
from machine import ADDRESS, tools
from page import Block


@dataclass
class Typed:
    line: str
    process: subprocess.Popen[bytes]
    output: Path
    errors: Path
    keyboard: int
    answers: int = 0

    def answer(self) -> None:
        """Typing ahead would not do: the first `kubectl exec -it` of a loop takes all input."""
        if (self.output.read_bytes() + self.errors.read_bytes()).count(b"[y/N]") > self.answers:
            os.write(self.keyboard, b"y\n")
            self.answers += 1


class People:
    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self._cluster, self._directory = cluster, directory
        self._numbers = itertools.count()
        self._running: list[Typed] = []
        cluster.on_step.append(self._answer_questions)
        self.files = directory / "files"
        self.files.mkdir(parents=True)

        tarball = images.package("proofline-[0-9]*.tar.gz")
        subprocess.run(["tar", "--extract", "--file", tarball, "--directory", directory, "--strip-components=1"], check=True)
        (directory / "tools").mkdir()
        for name in ("helm", "kubectl"):
            (directory / "tools" / name).symlink_to(tools() / name)
        self.variables = {
            "PATH": f"{directory}/bin:{directory}/tools:/usr/bin:/bin",
            "KUBECONFIG": str(cluster.machine.directory / "config"),
        }

        # As with a VPN, they resolve the cluster's names.
        self._etc = {directory / "resolv.conf": f"nameserver {ADDRESS}\n", directory / "nsswitch.conf": "hosts: files dns\n"}
        for file, text in self._etc.items():
            file.write_text(text)

    def follow(self, block: Block) -> str:
        return "".join(self.run(who, line) for who, line in block)

    def run(self, who: str, line: str) -> str:
        return self.finish(self.begin(who, line))

    def delete_pods(self, *keys: str) -> None:
        """One at a time: `kubectl delete` of several can wait for ever, if a StatefulSet makes a pod again under its name."""
        for namespace, name in (key.split("/") for key in keys):
            self.run("alice", f"kubectl -n {namespace} delete pod {name}")

    def proofline(self, arguments: str) -> Any:
        """Returns what `proofline` tells Alice, or nothing if it fails."""
        typed = self.begin("alice", f"proofline --output json {arguments}")
        return json.loads(typed.output.read_text()) if self.wait(typed) == 0 else {}

    def begin(self, who: str, line: str) -> Typed:
        number = next(self._numbers)
        names = [shlex.join(["mount", "-n", "--bind", str(file), f"/etc/{file.name}"]) for file in self._etc]
        enter = [*self._cluster.machine.on_network(), "unshare", "--mount", "--mount-proc"]
        variables = self.variables | {"HOME": str(self._directory / who)}
        keyboard, terminal = os.openpty()
        output, errors = self._directory / f"{number}.out", self._directory / f"{number}.err"
        with open(terminal) as stdin, output.open("w") as stdout, errors.open("w") as stderr:
            shell = [*enter, "bash", "-e", "-o", "pipefail", "-c", "\n".join([*names, line])]
            process = subprocess.Popen(shell, cwd=self.files, env=variables, stdin=stdin, stdout=stdout, stderr=stderr, process_group=0)
        self._running.append(Typed(line, process, output, errors, keyboard))
        return self._running[-1]

    def wait(self, typed: Typed) -> int:
        self._cluster.until(f"{typed.line!r} ends", lambda: typed.process.poll() is not None)
        print(f"$ {typed.line.strip()}\n{typed.errors.read_text()}{typed.output.read_text()}")
        return typed.process.returncode

    def finish(self, typed: Typed) -> str:
        assert self.wait(typed) == 0, f"{typed.line}\n{typed.errors.read_text()}"
        return typed.output.read_text()

    def stop(self, typed: Typed) -> str:
        """Ends a command that would run for ever, and returns its output."""
        assert typed.process.poll() is None, f"{typed.line}\n{typed.errors.read_text()}"
        os.killpg(typed.process.pid, signal.SIGTERM)
        typed.process.wait()
        return typed.output.read_text()

    def close(self) -> None:
        for typed in self._running:
            os.close(typed.keyboard)

    def _answer_questions(self) -> None:
        for typed in list(self._running):
            if typed.process.poll() is None:
                typed.answer()
            else:
                os.close(typed.keyboard)
                self._running.remove(typed)
