"""Runs a program on a pseudo-terminal, as a person would."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Callable

from agents import PROJECT

ESCAPES = re.compile(r"\x1b(\[[0-9;?<>=]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|.)")


class Terminal:
    def __init__(self, command: list[str], environment: dict[str, str]) -> None:
        self.master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 60, 200, 0, 0))
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *command],
            cwd=PROJECT,
            env={**os.environ, **environment, "TERM": "xterm-256color"},
            stdin=slave,
            stdout=slave,
            stderr=slave,
        )
        os.close(slave)
        self.output = b""

    def shows(self, text: str) -> bool:
        """Ignores spaces, because programs move the cursor in their place."""
        printed = ESCAPES.sub("", self.output.decode(errors="replace"))
        return re.sub(r"\s", "", text) in re.sub(r"\s", "", printed)

    def wait_until(self, is_so: Callable[[], bool]) -> None:
        until = time.monotonic() + 90
        while not is_so():
            assert time.monotonic() < until, ESCAPES.sub(" ", self.output.decode(errors="replace"))[-3000:]
            if select.select([self.master], [], [], 0.2)[0]:
                self.output += os.read(self.master, 1 << 16)

    def answer(self, key: str, is_taken: Callable[[], bool]) -> None:
        """Presses a key until it has its effect: a dialog ignores keys just after it opens."""
        pressed = time.monotonic()

        def press() -> bool:
            nonlocal pressed
            if not is_taken() and time.monotonic() > pressed + 2:
                os.write(self.master, key.encode())
                pressed = time.monotonic()
            return is_taken()

        self.wait_until(press)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.master)
