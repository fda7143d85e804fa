"""The suite's side of the protocol in the README."""

import json
import os
import resource
import shlex
import subprocess
import threading
from collections import Counter

TIMEOUT_S = 90


class Driver:
    """One process of the collector under test."""

    def __init__(self, **opening):
        self.opening = {"op": "open", "timeout_s": TIMEOUT_S, **opening}
        self.session = opening["session"]
        self.steps = []
        """Those that it has reached, such as `propose/after-enqueue/1`."""
        self.replies = {}
        """The last one to each operation."""

        self._requests, self._op, self._counts = [self.opening], "start", Counter()
        self._is_waiting = self._is_paused = False
        self._process = subprocess.Popen(
            shlex.split(os.environ["PROOFLINE_DRIVER"]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def run(self, requests=(), until=None):
        """Returns True if it pauses at a step that has `until` in its name.

        Otherwise it makes all remaining requests, up to the first that fails.
        """
        self._requests += requests
        while True:
            if self._is_paused:
                self._write({})
            elif self._is_waiting:
                if not self._requests:
                    return False
                self._op = self._requests[0]["op"]
                self._write(self._requests.pop(0))

            self._take(self._read())
            if self._is_paused and until and until in self.steps[-1]:
                return True

    def attempt(self, op, **members):
        self.run([{"op": op, **members}])
        return self.replies[self._op]

    def call(self, op, **members):
        reply = self.attempt(op, **members)
        assert "error" not in reply, reply
        return reply

    def limit_files(self, size):
        """With 0, every write to a file fails, as on a full disk."""
        limits = (size, resource.RLIM_INFINITY)
        resource.prlimit(self._process.pid, resource.RLIMIT_FSIZE, limits)

    def kill(self):
        if self._process.returncode is None:
            self._process.kill()
            self._process.communicate()

    def _take(self, line):
        self._is_waiting, self._is_paused = True, "step" in line
        if self._is_paused:
            name = f"{self._op}/{line['step']}"
            self._counts[name] += 1
            self.steps.append(f"{name}/{self._counts[name]}")
            return

        self.replies[self._op] = line
        if "error" in line:
            self._requests = []

    def _write(self, line):
        print(json.dumps(line), file=self._process.stdin, flush=True)

    def _read(self):
        watchdog = threading.Timer(2 * TIMEOUT_S, self._process.kill)
        watchdog.start()
        try:
            line = self._process.stdout.readline()
        finally:
            watchdog.cancel()

        assert line, f"the driver ended or hung in {self._op}, after {self.steps}"
        return json.loads(line)
