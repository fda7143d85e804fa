"""The privacy filter and the tool maps, which `proofline-guard filter` runs.

It is one child process, which is started again if it dies. It has no connection: it
lists the requests that it needs, and they are sent from here.
"""

from __future__ import annotations

import contextlib
import math
import os
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError

from proofline.v1 import filter_pb2
from proofline.v1.filter_pb2 import FilterItem, FilterRequest, FilterResponse

from ._errors import CollectorError, ConfigError, InvalidEvent, JournalError, Refused
from ._logs import Logs
from ._nodes import Deadline, Nodes
from ._profile import Profile

_OPTIONAL_CALL_S = 2.0
# The filter takes milliseconds. A process that takes this long is frozen.
_FROZEN_S = 30.0
_WATCHDOG_INTERVAL_S = 1.0


class Filter:
    """Thread-safe: requests take turns at the process."""

    def __init__(
        self, profile: Profile, journals: Path, nodes: Nodes, logs: Logs
    ) -> None:
        self.apply_version = 0
        """Of the ledger, as far as it is known."""
        self._nodes = nodes
        self._logs = logs
        self._command = [
            os.environ.get("PROOFLINE_GUARD") or "proofline-guard",
            "filter",
            f"--profile={profile.path}",
            f"--collector={profile.collector_id}",
            f"--journals={journals}",
        ]
        self._lock = threading.Lock()
        self._pid = os.getpid()
        self._is_closed = False
        self._process: _Process | None = None
        self._exchange(FilterRequest())

    def record(
        self, items: Sequence[FilterItem], deadline: Deadline
    ) -> Sequence[FilterItem]:
        """Filters events and their content for the journal, also in an outage."""
        return self._run(filter_pb2.FILTER_STEP_RECORD, items, deadline).items

    def propose(self, item: FilterItem, deadline: Deadline) -> FilterItem:
        """Like `record`, with the tool maps that are in force now."""
        return self._run(filter_pb2.FILTER_STEP_PROPOSE, [item], deadline).items[0]

    def sign(self, events: Sequence[bytes], deadline: Deadline) -> list[bytes]:
        """Returns the bytes to sign, with the names as the ledger spells them."""
        items = [FilterItem(event=event) for event in events]
        response = self._run(filter_pb2.FILTER_STEP_SIGN, items, deadline)
        return [item.event for item in response.items]

    def is_repeat(self, first: bytes, event: bytes, deadline: Deadline) -> bool:
        """Compares events apart from what differs between attempts."""
        items = [FilterItem(event=first), FilterItem(event=event)]
        return self._run(filter_pb2.FILTER_STEP_COMPARE, items, deadline).same

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._stop()

    def _run(
        self,
        step: filter_pb2.FilterStep,
        items: Sequence[FilterItem],
        deadline: Deadline,
    ) -> FilterResponse:
        request = FilterRequest(step=step, items=items)
        while True:
            request.apply_version = self.apply_version
            response = self._exchange(request)
            self.apply_version = response.apply_version
            if not response.calls:
                break
            for call in response.calls:
                self._make(call, deadline)
                request.calls.append(call)

        if response.HasField("invalid_item"):
            position = f"events[{response.invalid_item}]: " if len(items) > 1 else ""
            raise InvalidEvent(position + response.error)
        if response.error or len(response.items) != len(items):
            raise ConfigError(f"the privacy filter failed: {response.error}")
        return response

    def _make(self, call: filter_pb2.LedgerCall, deadline: Deadline) -> None:
        if call.may_fail:
            deadline = Deadline(min(_OPTIONAL_CALL_S, deadline.remaining_s() / 2))

        try:
            call.response = self._send(call, deadline)
        except CollectorError as error:
            if isinstance(error, Refused) and error.reason in call.empty_on:
                call.response = b""
            elif not call.may_fail:
                raise

    def _send(self, call: filter_pb2.LedgerCall, deadline: Deadline) -> bytes:
        if call.entry:
            [proof] = self._logs.prove(
                self._nodes, call.entry_index, deadline, entry=call.entry
            )
            return proof.core.SerializeToString()

        # A message keeps the fields that it does not know, so `Empty` carries any.
        request = Empty.FromString(call.request)
        while True:
            origin = self._logs.origin
            try:
                response = self._nodes.call(call.method, request, Empty, deadline)
                return response.SerializeToString()
            except Refused as refusal:
                if refusal.reason != "LOG_ENDED":
                    raise
                self._logs.follow(self._nodes, origin, deadline)

    def _exchange(self, request: FilterRequest) -> FilterResponse:
        if os.getpid() != self._pid:
            raise JournalError("a collector cannot be used after a fork")

        with self._lock:
            if self._is_closed:
                raise JournalError("the collector is closed")

            # The process may have died since the last request, so a new one gets a try.
            with contextlib.suppress(OSError, EOFError, DecodeError):
                if self._process is not None:
                    return self._try(request)
            try:
                return self._try(request)
            except (OSError, EOFError, DecodeError) as error:
                raise ConfigError(
                    f"the privacy filter, `{self._command[0]} filter`, does not run "
                    f"({error}). Install proofline-guard 0.7 or later, and put it on "
                    "PATH or name it in PROOFLINE_GUARD"
                ) from error

    def _try(self, request: FilterRequest) -> FilterResponse:
        try:
            self._process = self._process or _Process(self._command)
            encoded = self._process.exchange(request.SerializeToString())
            return FilterResponse.FromString(encoded)
        except BaseException:
            # After an interrupt too: the next request must not get this response.
            self._stop()
            raise

    def _stop(self) -> None:
        if self._process is not None:
            self._process.stop()
        self._process = None


class _Process:
    def __init__(self, command: list[str]) -> None:
        self._popen = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert self._popen.stdin and self._popen.stdout
        self._input, self._output = self._popen.stdin, self._popen.stdout
        self._frozen_at = math.inf
        self._stopped = threading.Event()
        threading.Thread(
            target=self._watch, name="proofline-filter", daemon=True
        ).start()

    def exchange(self, request: bytes) -> bytes:
        self._frozen_at = time.monotonic() + _FROZEN_S
        self._input.write(len(request).to_bytes(4, "big") + request)
        self._input.flush()
        response = self._read(int.from_bytes(self._read(4), "big"))
        self._frozen_at = math.inf
        return response

    def stop(self) -> None:
        self._stopped.set()
        self._popen.kill()
        self._popen.wait()
        self._output.close()
        with contextlib.suppress(OSError):
            self._input.close()

    def _read(self, length: int) -> bytes:
        data = self._output.read(length)
        if len(data) < length:
            raise EOFError("it ended without a response")
        return data

    def _watch(self) -> None:
        """Pipes have no timeout on every system, so this ends a wait by a kill."""
        while not self._stopped.wait(_WATCHDOG_INTERVAL_S):
            if time.monotonic() > self._frozen_at:
                self._popen.kill()
