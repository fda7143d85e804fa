"""The pods' network: a bridge without a way out, and the names that resolve on it."""

import itertools
import subprocess
from pathlib import Path

HOSTS_BYTES = 2048


class Namespaces:
    """Linux namespaces that last until they are closed, or until the tests die."""

    def __init__(self, *flags: str) -> None:
        hold = "read pid rest </proc/self/stat; echo $pid; read end"
        # As process 1 of a namespace, bash reaps orphans.
        self._holder = subprocess.Popen(["unshare", *flags, "bash", "-c", hold], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self._holder.stdout
        self.pid = self._holder.stdout.readline().decode().strip()
        assert self.pid, "these tests need root, to make namespaces"

    def flag(self, kind: str) -> str:
        """Returns the flag with which `nsenter` enters one of them."""
        return f"--{kind}=/proc/{self.pid}/ns/{kind}"

    def ip(self, *commands: str) -> None:
        subprocess.run(["nsenter", self.flag("net"), "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)

    def close(self) -> None:
        self._holder.communicate()


class Network:
    """Containers and people run below the process namespace of `machine`, so all of them end with it."""

    def __init__(self, directory: Path) -> None:
        self.machine = Namespaces("--net", "--pid", "--fork")
        self.machine.ip(
            "link set lo up",
            # Otherwise the bridge takes the address of a port, and changes it when pods come and go.
            "link add name pods address 02:00:00:00:00:01 type bridge",
            "address add 192.0.2.1/24 dev pods",
            "link set pods up",
        )
        self._servers: list[subprocess.Popen[bytes]] = []
        self._numbers = itertools.count(2)
        # These go into everybody's /etc.
        self.files = [directory / "hosts", directory / "nsswitch.conf"]
        self._hosts, switch = self.files
        self._hosts.touch()
        switch.write_text("hosts: files\n")

    def serve(self, directory: Path, program: Path, *arguments: str) -> None:
        """Runs a server on the machine, with its log in the directory."""
        command = ["nsenter", self.machine.flag("net"), self.machine.flag("pid"), str(program), *arguments]
        with (directory / f"{program.name}.log").open("w") as log:
            self._servers.append(subprocess.Popen(command, cwd=directory, env={}, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def close(self) -> None:
        self.machine.close()
        for server in self._servers:
            server.wait()

    def attach(self) -> tuple[Namespaces, str]:
        """Returns a network namespace, and its address, which no pod had before."""
        pod, number = Namespaces("--net"), next(self._numbers)
        self.machine.ip(f"link add name pod{number} type veth peer name eth0 netns {pod.pid}", f"link set pod{number} master pods up")
        pod.ip("link set lo up", f"address add 192.0.2.{number}/24 dev eth0", "link set eth0 up")
        return pod, f"192.0.2.{number}"

    def publish(self, addresses: dict[str, str]) -> None:
        lines = "".join(f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **addresses}.items())
        # The file is mounted, so it cannot be replaced. It is not truncated either, so that no reader finds it empty.
        with self._hosts.open("r+") as hosts:
            hosts.write(lines.ljust(HOSTS_BYTES, "\n"))
