"""A one-node ledger in memory, which a test can make fail or lie.

It checks positions as a node does, and verifies no signature of a collector.
"""

import base64
import hashlib
import struct
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import grpc
from blake3 import blake3
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from google.rpc import error_details_pb2, status_pb2

from proofline.collector._signing import Position, Signer
from proofline.v1 import api_pb2 as api
from proofline.v1 import entry_pb2, event_pb2
from proofline.v1 import payload_service_pb2 as payloads

ORIGIN = "ledger.example/agents"
SEED = bytes(range(32))


def b64(data):
    return base64.b64encode(data).decode()


class Refusal(Exception):
    def __init__(self, reason, code=grpc.StatusCode.FAILED_PRECONDITION):
        self.reason, self.code = reason, code

    def details(self):
        status = status_pb2.Status()
        status.details.add().Pack(error_details_pb2.ErrorInfo(reason=self.reason))
        return status.SerializeToString()


class NoteKey:
    def __init__(self, name, kind, seed):
        self.name, self.kind = name, kind
        self.key = Ed25519PrivateKey.from_private_bytes(bytes([seed]) * 32)
        self.public = self.key.public_key().public_bytes_raw()
        typed = bytes([kind]) + self.public
        self.id = hashlib.sha256(name.encode() + b"\n" + typed).digest()[:4]
        self.vkey = f"{name}+{self.id.hex()}+{b64(typed)}"

    def sign(self, text):
        signature = self.key.sign(text.encode())
        if self.kind == 4:
            cosigned = f"cosignature/v1\ntime 7\n{text}".encode()
            signature = struct.pack(">Q", 7) + self.key.sign(cosigned)
        return f"— {self.name} {b64(self.id + signature)}\n"


LOG_KEY = NoteKey(ORIGIN, 1, seed=1)
NODE_KEY = NoteKey("node-1", 4, seed=2)


def policy_text(node=NODE_KEY):
    return f"log {LOG_KEY.vkey}\nwitness node {node.vkey}\nquorum node\n"


def split(entries):
    return 1 << ((len(entries) - 1).bit_length() - 1)


def root(entries):
    if len(entries) == 1:
        return hashlib.sha256(b"\x00" + entries[0]).digest()
    left, right = entries[: split(entries)], entries[split(entries) :]
    return hashlib.sha256(b"\x01" + root(left) + root(right)).digest()


def path(entries, index):
    if len(entries) == 1:
        return []
    left, right = entries[: split(entries)], entries[split(entries) :]
    if index < len(left):
        return [*path(left, index), root(right)]
    return [*path(right, index - len(left)), root(left)]


def prove(cores, index, signers=(LOG_KEY, NODE_KEY)):
    entries = [
        entry_pb2.Entry(core=core.SerializeToString()).SerializeToString()
        for core in cores
    ]
    text = f"{ORIGIN}\n{len(entries)}\n{b64(root(entries))}\n"
    note = text + "\n" + "".join(key.sign(text) for key in signers)
    proven = entry_pb2.ProvenEntry(
        index=index, entry=entries[index], log_path=path(entries, index)
    )
    return api.ProveOwnEntryResponse(entry=proven, checkpoint=note.encode())


class FakeLedger(grpc.GenericRpcHandler):
    def __init__(self, directory):
        self.cores = [entry_pb2.EntryCore(genesis=entry_pb2.Genesis(origin=ORIGIN))]
        self.epoch = 0
        self.head = api.LaneHead(digest=bytes(32))
        self.receipts = {}
        self.signatures = defaultdict(set)
        """Of every batch that arrived, by position."""
        self.content = {}

        self.apply_version = 4
        self.verdict = event_pb2.VERDICT_ALLOW
        self.rejection = 0
        self.signers = [LOG_KEY, NODE_KEY]
        self.logs = []
        self.rules = api.GetRulesResponse()
        self.bindings = {}
        """By session id."""
        self.hooks = {}
        """By method: a function of the request and the normal handler."""

        self.server = grpc.server(ThreadPoolExecutor(1), handlers=[self])
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.server.start()
        self.profile = write_profile(directory, port)

    def events(self):
        recorded = [core.event for core in self.cores if core.HasField("event")]
        return [event_pb2.Event.FromString(it.event) for it in recorded]

    def refuse(self, method, reason, code=grpc.StatusCode.FAILED_PRECONDITION):
        def hook(_request, _handle):
            raise Refusal(reason, code)

        self.hooks[method] = hook

    def drop_requests(self, method):
        self.refuse(method, "NO_LEADER", grpc.StatusCode.UNAVAILABLE)

    def drop_responses(self, method):
        def hook(request, handle):
            handle(request)
            raise Refusal("FATE_UNKNOWN", grpc.StatusCode.DEADLINE_EXCEEDED)

        self.hooks[method] = hook

    def service(self, handler_call_details):
        method = handler_call_details.method.rpartition("/")[2]
        kind = getattr(payloads if method == "PutPayloads" else api, method + "Request")

        def respond(encoded, context):
            request = kind.FromString(encoded)
            if method == "Append":
                batch = request.batch
                self.signatures[batch.epoch, batch.sequence].add(batch.signature)

            hook = self.hooks.get(method, lambda request, handle: handle(request))
            try:
                return hook(request, getattr(self, method)).SerializeToString()
            except Refusal as refusal:
                trailer = ("grpc-status-details-bin", refusal.details())
                context.set_trailing_metadata([trailer])
                return context.abort(refusal.code, "refused")

        return grpc.unary_unary_rpc_method_handler(respond)

    def OpenLane(self, _request):
        self.epoch += 1
        return api.OpenLaneResponse(epoch=self.epoch, last=self.head)

    def Append(self, request):
        batch = request.batch
        if batch.signature in self.receipts:
            return self.receipts[batch.signature]
        if batch.epoch != self.epoch:
            raise Refusal("EPOCH_FENCED")

        sequence = self.head.sequence if self.head.epoch == self.epoch else 0
        assert (batch.sequence, batch.previous) == (sequence + 1, self.head.digest)
        position = Position(ORIGIN, batch.epoch, batch.sequence, batch.previous)
        digest = Signer(SEED, "gateway", 0).sign_batch(position, batch.events).digest
        self.head = api.LaneHead(epoch=self.epoch, sequence=sequence + 1, digest=digest)

        self.receipts[batch.signature] = api.AppendResponse(
            epoch=batch.epoch,
            sequence=batch.sequence,
            first_index=len(self.cores),
            events=[self.record(batch, offset) for offset in range(len(batch.events))],
        )
        return self.receipts[batch.signature]

    def record(self, batch, offset):
        event = batch.events[offset]
        at = entry_pb2.BatchPosition(
            collector_id=batch.collector_id,
            epoch=batch.epoch,
            sequence=batch.sequence,
            offset=offset,
            count=len(batch.events),
        )
        core = entry_pb2.EntryCore(index=len(self.cores))
        self.cores.append(core)

        if self.rejection:
            leaf = blake3(event, derive_key_context="proofline/v1 tree leaf").digest()
            core.rejection.CopyFrom(
                entry_pb2.Rejection(at=at, event_leaf=leaf, reason=self.rejection)
            )
            return api.EventReceipt(rejection=self.rejection)

        core.event.CopyFrom(entry_pb2.RecordedEvent(at=at, event=event))
        core.decision.verdict = self.verdict
        return api.EventReceipt(verdict=self.verdict)

    def ProveOwnEntry(self, request):
        return prove(self.cores, request.index, self.signers)

    def PutPayloads(self, request):
        self.content.update({it.index: it.content for it in request.payloads})
        statuses = [payloads.PayloadStatus() for _ in request.payloads]
        return payloads.PutPayloadsResponse(statuses=statuses)

    def GetCollectorHead(self, _request):
        return api.GetCollectorHeadResponse(apply_version=self.apply_version)

    def GetRules(self, _request):
        self.rules.apply_version = self.apply_version
        return self.rules

    def GetInclusionProof(self, request):
        proof = prove(self.cores, request.index, self.signers)
        return api.GetInclusionProofResponse(
            log_path=proof.entry.log_path, checkpoint=proof.checkpoint
        )

    def GetSessionBinding(self, request):
        return self.bindings.get(request.session_id, api.GetSessionBindingResponse())

    def ListLogs(self, _request):
        return api.ListLogsResponse(logs=self.logs)


def write_profile(directory, port):
    key = directory / "key.pem"
    key.touch(mode=0o600)
    key.write_bytes(
        Ed25519PrivateKey.from_private_bytes(SEED).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    (directory / "ledger.policy").write_text(policy_text())

    profile = directory / "profile.toml"
    profile.write_text(
        f'origin = "{ORIGIN}"\n'
        f'endpoints = ["http://127.0.0.1:{port}"]\n'
        'policy = "ledger.policy"\n'
        '[collector]\nid = "gateway"\nkey = "key.pem"\ntenant = "acme"\n'
    )
    return profile
