"""Today's readers on the log of a later release.

A proxy in front of a real node plays that release: each event's entry gets an invented
field, each record of an access becomes an invented kind, and it signs the tree of those.
"""

import base64
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from machines import NEW, TOOLS
from proofline.collector._profile import read_seed
from proofline.v1 import api_pb2 as api
from proofline.v1.entry_pb2 import Entry, EntryCore

# Field 99 with the value 1, and an empty message as field 98.
FIELD, KIND = b"\x98\x06\x01", b"\x92\x06\x00"
HERE = Path(__file__).parent
LATER = "written by a later release"


def as_later(exact):
    entry = Entry.FromString(exact)
    core = EntryCore.FromString(entry.core)
    if core.HasField("event"):
        entry.core += FIELD
    elif core.HasField("access_recorded"):
        core.ClearField("access_recorded")
        entry.core = core.SerializeToString() + KIND
    return entry.SerializeToString()


def split(entries):
    return 1 << (len(entries) - 1).bit_length() - 1


def root(entries):
    if len(entries) == 1:
        return hashlib.sha256(b"\x00" + entries[0]).digest()
    left, right = entries[: split(entries)], entries[split(entries) :]
    return hashlib.sha256(b"\x01" + root(left) + root(right)).digest()


def inclusion(entries, index):
    if len(entries) == 1:
        return []
    left, right = entries[: split(entries)], entries[split(entries) :]
    if index < len(left):
        return [*inclusion(left, index), root(right)]
    return [*inclusion(right, index - len(left)), root(left)]


def consistency(entries, size, is_known=True):
    """RFC 9162, section 2.1.4.1."""
    if size == len(entries):
        return [] if is_known else [root(entries)]
    left, right = entries[: split(entries)], entries[split(entries) :]
    if size <= len(left):
        return [*consistency(left, size, is_known), root(right)]
    return [*consistency(right, size - len(left), False), root(left)]


class LaterNode(grpc.GenericRpcHandler):
    def __init__(self, address, log_key):
        self.node = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
        self.key = Ed25519PrivateKey.from_private_bytes(read_seed(log_key))
        self.forges = False
        """Whether it adds to the entries that it sends, beyond what it signs."""

    def service(self, handler_call_details):
        path = handler_call_details.method
        edit = getattr(self, path.rpartition("/")[2], None)

        def forward(request, context):
            try:
                for exact in self.node.unary_stream(path)(request):
                    yield edit(exact) if edit else exact
            except grpc.RpcError as error:
                context.set_trailing_metadata(error.trailing_metadata())
                context.abort(error.code(), error.details())

        def forward_each(requests, _context):
            yield from self.node.stream_stream(path)(requests)

        if path.endswith("AppendStream"):
            return grpc.stream_stream_rpc_method_handler(forward_each)
        return grpc.unary_stream_rpc_method_handler(forward)

    def sent(self, exact):
        entry = Entry.FromString(as_later(exact))
        entry.core += FIELD if self.forges and entry.session_root else b""
        return entry.SerializeToString()

    def entries(self, size):
        read = self.node.unary_stream("/proofline.v1.Audit/ReadEntries")
        runs = read(api.ReadEntriesRequest(limit=size).SerializeToString())
        runs = map(api.ReadEntriesResponse.FromString, runs)
        return [as_later(exact) for run in runs for exact in run.entries]

    def sign(self, response):
        """Replaces a response's checkpoint, and returns the entries under it."""
        origin, size = response.checkpoint.decode().split("\n")[:2]
        entries = self.entries(int(size))
        text = f"{origin}\n{size}\n{base64.b64encode(root(entries)).decode()}\n"
        named = f"{origin}\n\x01".encode() + self.key.public_key().public_bytes_raw()
        signature = hashlib.sha256(named).digest()[:4] + self.key.sign(text.encode())
        line = f"\u2014 {origin} {base64.b64encode(signature).decode()}\n"
        response.checkpoint = f"{text}\n{line}".encode()
        return entries

    def GetCheckpoint(self, exact):
        response = api.GetCheckpointResponse.FromString(exact)
        self.sign(response)
        return response.SerializeToString()

    WatchCheckpoints = GetCheckpoint

    def GetEntry(self, exact):
        entry = self.sent(api.GetEntryResponse.FromString(exact).entry)
        return api.GetEntryResponse(entry=entry).SerializeToString()

    def ReadEntries(self, exact):
        response = api.ReadEntriesResponse.FromString(exact)
        response.entries[:] = map(self.sent, list(response.entries))
        return response.SerializeToString()

    def GetInclusionProof(self, exact):
        response = api.GetInclusionProofResponse.FromString(exact)
        entries = self.sign(response)
        response.log_path[:] = inclusion(entries, response.index)
        response.leaf_hash = root([entries[response.index]])
        return response.SerializeToString()

    def ProveOwnEntry(self, exact):
        response = api.ProveOwnEntryResponse.FromString(exact)
        proven = response.entry
        proven.log_path[:] = inclusion(self.sign(response), proven.index)
        proven.entry = self.sent(proven.entry)
        return response.SerializeToString()

    def GetConsistencyProof(self, exact):
        response = api.GetConsistencyProofResponse.FromString(exact)
        entries = self.sign(response)[: response.second_size]
        response.path[:] = consistency(entries, response.first_size)
        return response.SerializeToString()


def run(line, code, said="", profile="later"):
    command = [NEW / "proofline", "--profile", f"ledger/clients/{profile}.toml"]
    done = subprocess.run(command + line.split(), capture_output=True, text=True, check=False)
    told = done.stdout + done.stderr
    assert (done.returncode, said in told) == (code, True), (
        line,
        done.returncode,
        told,
    )
    assert code == 3 or not re.search("wrong|WRONG|DAMAGED|diverged", told), told
    print(f"{code} {line}", flush=True)
    return done.stdout


def propose(language, session):
    """Returns the verdict that a collector has verified, or its error."""
    program = {
        "go": [TOOLS / "collector"],
        "python": [sys.executable, HERE / "collector.py"],
    }
    command = [*program[language], "ledger/clients/later.toml"]
    line = f"0 {session} lookup\n"
    done = subprocess.run(command, input=line, capture_output=True, text=True, check=False)
    return done.stdout.strip() or done.stderr


def start_proxy():
    """Writes the profile `later`, which trusts the log key alone."""
    profile = Path("ledger/clients/dev.toml").read_text()
    [address] = re.findall(r"http://([\d.:]+)", profile)
    node = LaterNode(address, Path("ledger/keys/log.key.pem"))
    server = grpc.server(ThreadPoolExecutor(16), handlers=[node])
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()

    lines = Path("ledger/policy.txt").read_text().splitlines()
    log = next(line for line in lines if line.startswith("log "))
    Path("ledger/later.txt").write_text(f"{log}\nquorum none\n")
    profile = profile.replace(address, f"127.0.0.1:{port}").replace("policy.txt", "later.txt")
    Path("ledger/clients/later.toml").write_text(f"discover = false\n{profile}")
    return node, server


def check_collectors():
    for language in ("go", "python"):
        assert (verdict := propose(language, language)) == "allow", verdict
    call = "event propose --session shell --agent billing --person u1 --tool lookup"
    return json.loads(run(f"{call} --output json", 0))["index"]


def check_backup():
    back_up = "cluster backup backup --payloads --keys keys --output json"
    assert json.loads(run(back_up, 4, LATER))["payloads"]["added"] == "1"
    run("cluster backup backup --check", 4, LATER)
    run("evidence replay --archive backup", 4, LATER)

    keys = {file: file.read_bytes() for file in Path("keys").rglob("segment-*")}
    signers = "--signer alice=ledger/keys/alice.key.pem --signer bob=ledger/keys/bob.key.pem"
    erase = f"payload erase --session python --tenant acme --ground art-17 {signers}"
    run(erase, 0, profile="dev")
    run(back_up, 4, LATER)
    assert keys and all(file.read_bytes() == kept for file, kept in keys.items())


def check_feed(node):
    for form in ("ocsf", "json"):
        run(f"log tail --once --format {form} --out {form}", 4, LATER)
        [file] = Path(form).glob("*.jsonl")
        lines = [json.loads(line) for line in file.read_text().splitlines()]
        kept = {bytes.fromhex(line["raw_data"]) for line in lines if "raw_data" in line}

        entries = node.entries(int(lines[-1]["unmapped"]["entry_index"]) + 1)
        for added in (FIELD, KIND):
            later = {it for it in entries if Entry.FromString(it).core.endswith(added)}
            assert later and later <= kept


def check_readers(node):
    index = check_collectors()
    check_backup()
    check_feed(node)
    run("evidence replay", 4, LATER)
    run(f"log show {index}", 4, LATER)
    run(f"log show {index} --output json", 4, "LATER_RELEASE")
    run(f"evidence prove --index {index} --out entry.tlog-proof", 4, LATER)
    run("rules simulate proofline --from 0", 4, LATER)
    run("cluster trust-policy --out derived.txt", 4, LATER)

    node.forges = True
    run(f"log show {index}", 3, "NOT IN THE LOG")
    run("evidence replay", 3, "PROVEN WRONG")
    run("rules simulate proofline --from 0", 3, "NOT IN THE LOG")
    run("cluster backup forged", 3)
    run("log tail --once --out forged-feed", 3)
    for language in ("go", "python"):
        assert "not under its checkpoint" in propose(language, "forged")


def main():
    with tempfile.TemporaryDirectory(prefix="later-") as directory:
        os.chdir(directory)
        os.environ.update(HOME=directory, PATH=f"{NEW}:{os.environ['PATH']}")
        launcher = NEW / "proofline-cluster"
        up = [launcher, "up", "--dir", "ledger", "--nodes", "1", "--insecure-loopback"]
        subprocess.run(up, stdout=subprocess.DEVNULL, check=True)
        try:
            node, server = start_proxy()
            check_readers(node)
            server.stop(None)
        finally:
            subprocess.run([launcher, "down", "--dir", "ledger"], check=True)


if __name__ == "__main__":
    main()
