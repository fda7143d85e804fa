"""Calls to the nodes, with deadlines, retries and failover.

Every node forwards writes to the leader, so finding the leader means finding a node
that responds. Every request that a collector makes is idempotent.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import grpc
from google.protobuf.message import DecodeError, Message
from google.rpc import error_details_pb2, status_pb2

from proofline.v1.api_pb2 import GetCertificatesRequest, GetCertificatesResponse

from . import _renewal
from ._errors import ConfigError, Refused, Unavailable
from ._profile import Endpoint, Profile, Tls, read_profile

_log = logging.getLogger("proofline.collector")

# The nodes show it to operators, with the newest apply version that this release knows.
_USER_AGENT = "proofline-python/0.8.0-dev (apply 8)"
# How often the certificate is checked, and how often once a node calls it expired.
_RENEWAL_INTERVAL_S = 300.0
_EXPIRED_INTERVAL_S = 1.0

# The first attempts are short, so that a frozen node does not use up the deadline.
# Each timeout doubles them, so that a slow link gets the time that it needs.
_ATTEMPT_FIRST_S = 2.0
_BYTES_PER_S = 200_000
_BACKOFF_FIRST_S = 0.05
_BACKOFF_MAX_S = 1.0
# Longer than the 5 s between heartbeats. It bounds how long a frozen node is heard.
_STREAM_S = 6.0

# gRPC reports a connection that breaks during a call with any of these.
_RETRYABLE_CODES = {
    "UNAVAILABLE",
    "DEADLINE_EXCEEDED",
    "CANCELLED",
    "INTERNAL",
    "UNKNOWN",
}
# These concern one node, which may lag or have a bad disk.
_RETRYABLE_REASONS = {"STORE_FAULT", "PAYLOAD_STORE_FAULT", "BEYOND_CHECKPOINT"}
_CHANNEL_OPTIONS = [
    ("grpc.primary_user_agent", _USER_AGENT),
    ("grpc.enable_http_proxy", 0),
    # A new channel must not inherit the backoff of a broken one.
    ("grpc.use_local_subchannel_pool", 1),
    # A call's timeout leaves its connection open, so only a ping finds one that has
    # gone silent. On a slow link, a ping waits for seconds behind an upload. Which of
    # the two timeouts applies depends on gRPC's version.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 15_000),
    ("grpc.http2.ping_timeout_ms", 15_000),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.http2.max_pings_without_data", 0),
]


class Deadline:
    def __init__(self, timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self._end = time.monotonic() + timeout_s

    def remaining_s(self) -> float:
        return max(0.0, self._end - time.monotonic())

    @contextmanager
    def holding(self, lock: threading.Lock) -> Iterator[None]:
        if not lock.acquire(timeout=self.remaining_s()):
            raise Unavailable(f"other calls kept the lane for {self.timeout_s:g} s")
        try:
            yield
        finally:
            lock.release()


class Retryable(Refused):
    """A failure of one attempt."""

    delay_s = 0.0


class Nodes:
    """The connections to a profile's endpoints. Thread-safe."""

    def __init__(self, profile: Profile, newest_log: Callable[[], int]) -> None:
        self.is_closed = False
        self._profile = profile
        self._newest_log = newest_log
        self._preferred = 0
        self._channels: dict[Endpoint, grpc.Channel] = {}
        self._mutex = threading.Lock()
        self._checked_at = 0.0
        self._check_interval_s = _RENEWAL_INTERVAL_S
        self._renewal_problem = ""

    def __len__(self) -> int:
        return len(self._profile.endpoints)

    def call[M: Message](
        self,
        method: str,
        request: Message,
        response: type[M],
        deadline: Deadline,
        log: int | None = None,
    ) -> M:
        """Retries until a node responds or finally refuses. `log` selects a log."""
        long_poll_s = getattr(request, "wait_ms", 0) / 1_000
        expected_s = long_poll_s + request.ByteSize() / _BYTES_PER_S
        attempts = Attempts(self, method, deadline)
        while True:
            self._keep_certificate(min(attempts.timeout_s, deadline.remaining_s() / 2))
            timeout_s = min(expected_s + attempts.timeout_s, deadline.remaining_s())
            endpoint, channel = self._connect()

            try:
                with _retry_if_closed():
                    rpc = channel.unary_unary(*_signature(method, request, response))
                    result: M = rpc(request, timeout_s, self._metadata(log))
                return result
            except grpc.RpcError as error:
                attempts.retry(self._refusal(endpoint, channel, error))
            except Retryable as refusal:
                attempts.retry(refusal)

    def stream[M: Message](
        self, method: str, request: Message, response: type[M]
    ) -> Iterator[M]:
        """Yields a few seconds of an endless stream. Raises if the node fails."""
        self._keep_certificate(_ATTEMPT_FIRST_S)
        endpoint, channel = self._connect()
        with _retry_if_closed():
            rpc = channel.unary_stream(*_signature(method, request, response))
            responses = rpc(request, _STREAM_S, self._metadata(None))

        has_responded = False
        try:
            for message in responses:
                has_responded = True
                yield message
        except grpc.RpcError as error:
            if has_responded and error.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
                return
            raise self._refusal(endpoint, channel, error) from None
        finally:
            responses.cancel()

        self.fail_over()
        raise Retryable(f"{endpoint.address} ended the stream")

    def fail_over(self) -> None:
        """Sends the next calls to another node."""
        self._preferred += 1

    def reload(self) -> None:
        """Picks up edited endpoints and renewed certificates."""
        profile = read_profile(self._profile.path)
        with self._mutex:
            self._profile = profile
            for outdated in self._channels.keys() - profile.endpoints:
                self._channels.pop(outdated).close()

    def close(self) -> None:
        with self._mutex:
            self.is_closed = True
            for channel in self._channels.values():
                channel.close()

    def _keep_certificate(self, timeout_s: float) -> None:
        """Picks up a certificate that somebody replaced, or fetches a due renewal."""
        with self._mutex:
            # Certificates follow the wall clock, which also counts a suspension.
            now = time.time()
            if self.is_closed or abs(now - self._checked_at) < self._check_interval_s:
                return
            self._checked_at, self._check_interval_s = now, _RENEWAL_INTERVAL_S

        try:
            self.reload()
            tls = next((it.tls for it in self._profile.endpoints if it.tls), None)
            if tls and self._renew(tls, timeout_s):
                self.reload()
        except (ConfigError, Refused, *_renewal.RENEWAL_ERRORS) as error:
            if str(error) != self._renewal_problem:
                _log.warning("the certificate was not renewed: %s", error)
            self._renewal_problem = str(error)

    def _renew(self, tls: Tls, timeout_s: float) -> bool:
        """Asks all nodes at once. One that has nothing to offer is no problem yet."""
        key = _renewal.due_key(tls)
        if key is None:
            return False

        request = GetCertificatesRequest(public_keys=[key])
        method = _signature("Control/GetCertificates", request, GetCertificatesResponse)
        problem: Exception | None = None
        with ExitStack() as channels:
            calls = [
                channels.enter_context(_open_channel(endpoint))
                .unary_unary(*method)
                .future(request, timeout_s)
                for endpoint in self._profile.endpoints
            ]
            for call in calls:
                try:
                    offered = call.result().certificates
                    if any(_renewal.install(tls, it.pem) for it in offered):
                        return True
                except grpc.RpcError as error:
                    refusal = _read_refusal("a node", error)
                    if refusal.reason == "CERTIFICATE_EXPIRED":
                        problem = problem or refusal
                except _renewal.RENEWAL_ERRORS as error:
                    problem = error

        if problem:
            raise problem
        return False

    def _connect(self) -> tuple[Endpoint, grpc.Channel]:
        with self._mutex:
            if self.is_closed:
                raise Unavailable("the collector is closed")

            endpoint = self._current()
            if endpoint not in self._channels:
                self._channels[endpoint] = _open_channel(endpoint)
            return endpoint, self._channels[endpoint]

    def _current(self) -> Endpoint:
        endpoints = self._profile.endpoints
        return endpoints[self._preferred % len(endpoints)]

    def _metadata(self, log: int | None) -> tuple[tuple[str, str], ...]:
        newest = ("proofline-newest-log", str(self._newest_log()))
        return (newest,) if log is None else (newest, ("proofline-log", str(log)))

    def _refusal(
        self, endpoint: Endpoint, channel: grpc.Channel, error: grpc.RpcError
    ) -> Refused:
        refusal = _read_refusal(endpoint.address, error)

        with self._mutex:
            # gRPC can take long to revive a broken channel, so the next one is new.
            if (
                refusal.reason == "UNAVAILABLE"
                and self._channels.get(endpoint) is channel
            ):
                self._channels.pop(endpoint).close()

            if refusal.reason == "CERTIFICATE_EXPIRED":
                self._check_interval_s = _EXPIRED_INTERVAL_S

            # Threads that fail at the same node move on once, not once each.
            if isinstance(refusal, Retryable) and endpoint == self._current():
                self.fail_over()
        return refusal


class Attempts:
    """The backoff of one request. A round is one attempt at each node."""

    def __init__(self, nodes: Nodes, method: str, deadline: Deadline) -> None:
        self._nodes = nodes
        self._method = method
        self._deadline = deadline
        self._failures = 0
        self.timeout_s = _ATTEMPT_FIRST_S
        self._backoff_s = _BACKOFF_FIRST_S
        self._last_refusal: Refused | None = None

    def retry(self, refusal: Refused) -> None:
        """Waits until the next attempt is due, or raises if there is to be none."""
        if not isinstance(refusal, Retryable):
            raise refusal from None

        # A node's reason says more than a later timeout or refused connection.
        if self._last_refusal is None or refusal.reason not in _RETRYABLE_CODES:
            self._last_refusal = refusal

        if refusal.reason == "DEADLINE_EXCEEDED":
            self.timeout_s *= 2

        delay_s = refusal.delay_s
        self._failures += 1
        if self._failures % len(self._nodes) == 0:
            delay_s = max(delay_s, self._backoff_s)
            self._backoff_s = min(2 * self._backoff_s, _BACKOFF_MAX_S)
            self._nodes.reload()

        if delay_s >= self._deadline.remaining_s():
            raise Unavailable(
                f"{self._method} cannot succeed within {self._deadline.timeout_s:g} s "
                f"({self._last_refusal})",
                self._last_refusal.reason,
            ) from None
        time.sleep(delay_s)


def parse_refusal(code: str, message: str, details: bytes) -> Refused:
    """Reads a gRPC status. Without an `ErrorInfo`, the reason is the code's name."""
    info, retry = error_details_pb2.ErrorInfo(), error_details_pb2.RetryInfo()
    try:
        for detail in status_pb2.Status.FromString(details).details:
            # Each does nothing if the detail has another type.
            detail.Unpack(info)
            detail.Unpack(retry)
    except DecodeError:
        message += " (with unreadable details)"

    reason = info.reason or code
    message = f"{reason} from {message}"
    has_delay = retry.HasField("retry_delay")
    if not (has_delay or code in _RETRYABLE_CODES or reason in _RETRYABLE_REASONS):
        return Refused(message, reason, info.metadata)

    refusal = Retryable(message, reason, info.metadata)
    refusal.delay_s = max(0, retry.retry_delay.ToMilliseconds()) / 1_000
    return refusal


def _read_refusal(node: str, error: grpc.RpcError) -> Refused:
    trailers: Any = error.trailing_metadata() or ()
    return parse_refusal(
        error.code().name,
        f"{node}: {error.details()}",
        dict(trailers).get("grpc-status-details-bin", b""),
    )


@contextmanager
def _retry_if_closed() -> Iterator[None]:
    """Translates gRPC's error for a channel that another thread has just closed."""
    try:
        yield
    except ValueError as error:
        raise Retryable(str(error), "CANCELLED") from error


def _signature[M: Message](
    method: str, request: Message, response: type[M]
) -> tuple[str, Callable[[Any], bytes], Callable[[bytes], M]]:
    path = f"/proofline.v1.{method}"
    return path, type(request).SerializeToString, response.FromString


def _open_channel(endpoint: Endpoint) -> grpc.Channel:
    # The scheme keeps a host named `unix` from being read as a socket's path.
    target = f"dns:///{endpoint.address}"
    if endpoint.tls is None:
        return grpc.insecure_channel(target, _CHANNEL_OPTIONS)

    tls = endpoint.tls
    credentials = grpc.ssl_channel_credentials(tls.roots, tls.key, tls.certificate)
    return grpc.secure_channel(target, credentials, _CHANNEL_OPTIONS)
