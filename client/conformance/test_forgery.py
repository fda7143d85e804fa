"""A node that lies: a proxy in front of a real one, which changes its responses."""

import re
import tomllib
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from proofline.v1 import api_pb2, event_pb2

from truth import recorded


class LyingNode(grpc.GenericRpcHandler):
    def __init__(self, profile):
        self.lies = {}
        """By method: a function that changes its response."""

        text = profile.read_text()
        table = tomllib.loads(text)
        files = [table["tls"][name] for name in ("roots", "key", "certificate")]
        pems = [(profile.parent / file).read_bytes() for file in files]
        self.channel = grpc.secure_channel(
            table["endpoints"][0].removeprefix("https://"),
            grpc.ssl_channel_credentials(*pems),
            [("grpc.enable_http_proxy", 0)],
        )

        self.server = grpc.server(ThreadPoolExecutor(8), handlers=[self])
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.server.start()

        endpoints = f'endpoints = ["http://127.0.0.1:{port}"]'
        self.profile = profile.with_name("lying.toml")
        self.profile.write_text(re.sub(r"endpoints *= *\[[^]]*\]", endpoints, text))

    def service(self, call):
        name = call.method.rpartition("/")[2]
        metadata = [it for it in call.invocation_metadata if "proofline" in it.key]

        def forward(request, context):
            try:
                encoded = self.channel.unary_unary(call.method)(request, 30, metadata)
            except grpc.RpcError as error:
                context.set_trailing_metadata(error.trailing_metadata())
                context.abort(error.code(), error.details())
            if name not in self.lies:
                return encoded

            response = getattr(api_pb2, f"{name}Response").FromString(encoded)
            self.lies[name](response)
            return response.SerializeToString()

        return grpc.unary_unary_rpc_method_handler(forward)


@pytest.fixture
def node(cluster):
    node = LyingNode(cluster.profile)
    yield node
    node.server.stop(grace=None).wait()
    node.channel.close()


@pytest.fixture
def driver(node, start):
    """One whose first append through the proxy has succeeded."""
    driver = start(profile=str(node.profile))
    driver.call("append", content="a")
    return driver


def change_path(response):
    response.entry.log_path[0] = bytes(32)


def change_entry(response):
    response.entry.entry = response.entry.entry.replace(b"billing-01", b"billing-02")


def change_signatures(response):
    text, _, lines = response.checkpoint.partition(b"\n\n")
    forged = re.sub(rb"(?m).{20}(.{8})$", b"A" * 20 + rb"\1", lines)
    response.checkpoint = text + b"\n\n" + forged


def drop_cosignatures(response):
    text, _, lines = response.checkpoint.partition(b"\n\n")
    own = [it for it in lines.splitlines(True) if it.split()[1] == text.split()[0]]
    response.checkpoint = text + b"\n\n" + b"".join(own)


@pytest.mark.parametrize(
    "lie", [change_path, change_entry, change_signatures, drop_cosignatures]
)
def test_forged_proof_permits_nothing(cluster, node, driver, lie):
    node.lies["ProveOwnEntry"] = lie
    reply = driver.attempt("propose", tool="refund", content="{}")
    assert reply.get("error") == "proof_wrong", reply

    driver.call("close")
    assert recorded(cluster, driver) == ["prompt", "intent", "cancelled"]


def test_forged_verdict_is_detected(node, driver):
    def allow(response):
        response.events[0].verdict = event_pb2.VERDICT_ALLOW

    node.lies["Append"] = allow
    node.lies["Propose"] = lambda it: setattr(it, "verdict", event_pb2.VERDICT_ALLOW)
    reply = driver.attempt("propose", tool="drop", content="{}")
    assert reply.get("error") == "proof_wrong", reply


def test_true_proof_of_another_entry_is_detected(node, driver):
    earlier = driver.replies["append"]["index"]
    node.lies["Append"] = lambda it: setattr(it, "first_index", earlier)
    reply = driver.attempt("append", content="b")
    assert reply.get("error") == "proof_wrong", reply


def test_successor_is_not_followed_without_a_proof(cluster, node, driver):
    def forge_end(response):
        response.logs[-2].last.log_path[0] = bytes(32)

    node.lies["ListLogs"] = forge_end
    cluster.end_log()
    assert driver.attempt("append", content="b").get("error") == "pending"

    node.lies.clear()
    driver.call("close")
    assert recorded(cluster, driver) == ["prompt"] * 2
