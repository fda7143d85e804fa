"""Programs, namespaces and waiting."""

import ctypes
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event

PATIENCE_S = 240
POLL_S = 0.5
# For Prometheus and the healthy cluster: nodes that wait long for a processor are not healthy.
FAVOURED = ("nice", "-n", "-10")
CLONE_NEWNS = 0x00020000
CLONE_NEWNET = 0x40000000
# Ends the waiting of all threads when the tests are interrupted.
GIVEN_UP = Event()


def run(*command: str | Path, cwd: Path | None = None, stdin: str = "") -> str:
    done = subprocess.run(command, cwd=cwd, input=stdin, capture_output=True, text=True, timeout=PATIENCE_S)
    if done.returncode != 0:
        raise ChildProcessError(f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


@contextmanager
def running(*command: str | Path, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("ab") as output, subprocess.Popen(command, cwd=log.parent, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


def program(name: str) -> Path:
    return Path(os.environ["PROOFLINE_PROGRAMS"], name)


def isolate() -> None:
    """Gives this thread, and all that it starts, ports and mounts that no other test sees and that end with the process."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "these tests need root, to make namespaces")
    run("mount", "--make-rprivate", "/")
    # libfaketime leaves files there when its process is killed.
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    run("ip", "link", "set", "lo", "up")


def wait_for(what: str, look: Callable[[], object], expected: object = True) -> None:
    """Polls until `look` returns what is expected. A server or a command that fails is tried again."""
    deadline = time.monotonic() + PATIENCE_S
    while not GIVEN_UP.is_set():
        try:
            seen = look()
        except OSError as error:
            seen = error
        if seen == expected:
            return
        assert time.monotonic() < deadline, f"{what}: expected {expected}, saw {seen}"
        time.sleep(POLL_S)
    raise KeyboardInterrupt
