"""A stand-in for `kubectl`, with the commands that the pages use. It asks the tests over the socket in TEST_CLUSTER.

With REAL_KUBECTL, that program gets all commands but those about pods, so `exec` and `cp` fail.
"""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any


def ask(*request: object) -> Any:
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as cluster:
        cluster.connect(os.environ["TEST_CLUSTER"])
        cluster.send(json.dumps(request).encode())
        return json.loads(cluster.recv(1 << 16))


def create(kind: str, namespace: str, name: str, source: str) -> None:
    flag, key, value = source.split("=", 2)
    assert flag in ("--from-file", "--from-literal"), flag
    text = Path(value).read_text() if flag == "--from-file" else value
    ask("create", {"kind": kind, "metadata": {"namespace": namespace, "name": name}, "data": {key: text}})


def copy(namespace: str, container: str, source: str, target: str) -> None:
    """Needs `tar` in the container, like the real command."""
    pod, remote = (source if ":" in source else target).split(":")
    tar = [*ask("inside", namespace, pod, container), "tar"]
    if ":" in source:
        archive = subprocess.check_output([*tar, "-cf", "-", remote])
        Path(target).write_bytes(subprocess.check_output(["tar", "-xOf", "-"], input=archive))
    else:
        archive = subprocess.check_output(["tar", "-cf", "-", f"--transform=s|.*|{Path(remote).name}|", source])
        subprocess.run([*tar, "-xmf", "-", "-C", str(Path(remote).parent)], input=archive, check=True)


def main(words: list[str]) -> None:
    namespace, words = (words[1], words[2:]) if words[0] == "-n" else ("default", words)
    match words:
        case ["delete", "pod", *names]:
            for name in names:
                ask("delete", "Pod", namespace, name)
        case ["delete", "pvc", name, "--wait=false"]:
            ask("delete", "PersistentVolumeClaim", namespace, name)
        case ["get", "pods", "-l", selector, "--field-selector=status.phase=Pending", "-o", "name"]:
            for key in ask("pending", namespace, *selector.split("=")):
                print(f"pod/{key.split('/')[1]}")
        case ["logs", pod, "-c", container]:
            print(Path(ask("log", namespace, pod.removeprefix("pod/"), container)).read_text(), end="")
        case ["create", "job", name, source]:
            subprocess.run([os.environ["REAL_KUBECTL"], *sys.argv[1:]], check=True)
            ask("job", namespace, name, source.removeprefix("--from=cronjob/"))
        case _ if real := os.environ.get("REAL_KUBECTL"):
            os.execv(real, [real, *sys.argv[1:]])
        case ["apply", *files] if set(files[::2]) == {"-f"}:
            for file in files[1::2]:
                ask("apply", os.path.abspath(file))
        case ["create", "secret", "generic", name, source]:
            create("Secret", namespace, name, source)
        case ["create", "configmap", name, source]:
            create("ConfigMap", namespace, name, source)
        case ["delete", "configmap", name]:
            ask("delete", "ConfigMap", namespace, name)
        case ["cp", "-c", container, source, target]:
            copy(namespace, container, source, target)
        case ["exec", "-it", pod, "-c", container, "--", *command]:
            sys.exit(subprocess.call(ask("inside", namespace, pod, container) + command))
        case ["exec", pod, "-c", container, "--", *command]:
            sys.exit(subprocess.call(ask("inside", namespace, pod, container) + command, stdin=subprocess.DEVNULL))
        case _:
            sys.exit(f"the tests do not imitate kubectl {words}")


if __name__ == "__main__":
    main(sys.argv[1:])
