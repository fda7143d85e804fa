"""The machine of the tests: a set of Linux namespaces, whose network has no way out.

Its root is an unprivileged user of the host. So a kubelet there cannot change the host's network, mounts, cgroups or kernel
settings. Every process is below the first one of its process namespace, and ends with it, also if the tests die.
"""

import os
import shlex
import subprocess
from pathlib import Path

ADDRESS = "192.0.2.1"
PODS = "192.0.2.0/24"
SERVICES = "198.51.100.0/24"
# Of the range that OpenShift gives a namespace.
ARBITRARY_USER = 1_000_680_000

HOST_ROOT = 300_000
IDS = f"0 {HOST_ROOT} 65536\n{ARBITRARY_USER} {HOST_ROOT + 65536} 1\n"
HOLD = "read pid rest </proc/self/stat; echo $pid"

SETUP = f"""
hostname worker
ip link set lo up
# Otherwise the bridge takes the address of a port, and changes it when pods come and go.
ip link add name pods address 02:00:00:00:00:01 type bridge
ip address add {ADDRESS}/24 dev pods
ip link set pods up
ip route add {SERVICES} dev pods
for path in /opt /run /usr/libexec /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $path; done
mount --make-rshared /
"""


def tools() -> Path:
    return Path(os.environ["PROOFLINE_TOOLS"])


class Machine:
    def __init__(self, directory: Path) -> None:
        assert os.geteuid() == 0, "these tests need root, to map the users of a namespace"
        self.directory = directory
        self._servers: dict[str, subprocess.Popen[bytes]] = {}

        # Its users may not enter the home in which the tools are.
        self.conda, self.debian = directory / "conda", directory / "debian"
        mounts = []
        for source, target in ((tools().parent, self.conda), (os.environ["PROOFLINE_UNPACKED"], self.debian)):
            target.mkdir(parents=True)
            mounts.append(shlex.join(["mount", "-n", "-o", "bind,ro", str(source), str(target)]))
        os.chown(directory, HOST_ROOT, HOST_ROOT)
        path = f"{self.conda}/bin:{self.debian}/usr/bin:{self.debian}/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
        self._variables = {"PATH": path, "HOME": str(directory), "KUBECONFIG": str(directory / "config")}

        users = "\n".join([*mounts, f"exec unshare --user sh -c '{HOLD}; read end'"])
        self._users, owner = _hold("unshare", "--mount", "sh", "-ec", users)
        for kind in ("uid", "gid"):
            Path(f"/proc/{owner}/{kind}_map").write_text(IDS)

        # As the first process, bash reaps orphans.
        unshare = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child"]
        first = f"{HOLD}; mount -t proc proc /proc; read end"
        self._first, self._pid = _hold("nsenter", f"--target={owner}", "--user", "--mount", *unshare, "bash", "-ec", first)
        self.run("sh", "-ec", SETUP)

    def run(self, *command: str, given: bytes = b"") -> str:
        """Runs a command as the machine's root."""
        done = subprocess.run(self._inside(*command), env=self._variables, input=given, capture_output=True)
        assert done.returncode == 0, f"{shlex.join(command)}: {done.stderr.decode()}"
        return done.stdout.decode()

    def serve(self, program: str, *arguments: str) -> None:
        """Starts a server as the machine's root. Like some container runtimes, it begins with few open files."""
        command = self._inside("prlimit", "--nofile=1024:", program, *arguments)
        with (self.directory / f"{program}.log").open("w") as log:
            self._servers[program] = subprocess.Popen(command, env=self._variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def assert_servers_run(self) -> None:
        for name, server in self._servers.items():
            assert server.poll() is None, f"{name} has ended:\n{(self.directory / f'{name}.log').read_text()[-3000:]}"

    def on_network(self) -> list[str]:
        """Returns the start of a command that has the host's user and files, and the machine's network and lifetime."""
        return ["nsenter", f"--target={self._pid}", "--net", "--pid"]

    def path(self, inside: str) -> Path:
        return Path(f"/proc/{self._pid}/root{inside}")

    def close(self) -> None:
        self._first.communicate()
        self._users.communicate()
        for server in self._servers.values():
            server.wait()

    def _inside(self, *command: str) -> list[str]:
        namespaces = ("--user", "--net", "--mount", "--uts", "--ipc", "--pid")
        return ["nsenter", f"--target={self._pid}", *namespaces, "env", f"--chdir={self.directory}", *command]


def _hold(*command: str) -> tuple[subprocess.Popen[bytes], int]:
    """Starts a command that prints its id on the host, and lasts until its input ends."""
    process = subprocess.Popen(command, cwd="/", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert process.stdout
    pid = process.stdout.readline()
    assert pid, f"{shlex.join(command)} failed: these tests need user namespaces"
    return process, int(pid)
