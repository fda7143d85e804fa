"""Records what the clients of a release keep, for `e2e/tests/released/clients.rs`.

    PYTHONPATH=client/python/src:client/conformance record_clients.py DIRECTORY VERSION-clients.tar.gz

DIRECTORY has the release's `programs/` and `client/`. Run it with the Python of
`.ci/python-tools.sh`. All data is invented, and the keys are made for the archive alone.
"""

import base64
import hashlib
import http.client
import http.server
import json
import os
import re
import shlex
import shutil
import struct
import subprocess
import sys
import threading
import time
import tomllib
from pathlib import Path

import grpc
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from driver import Driver
from proofline.v1 import api_pb2, api_pb2_grpc, entry_pb2, passkey_pb2

RELEASE, ARCHIVE = (Path(argument).resolve() for argument in sys.argv[1:3])
# Settings name absolute paths. The test replaces this one.
ROOT = Path("/tmp/proofline-recording")
HOME = ROOT / "home"
ADMIN = ROOT / "clients/admin.toml"
REGISTRARS = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem"
SIGNING_HOST = "sign.example.com"
P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
ENVIRONMENT = {
    "PATH": str(HOME),
    "HOME": str(HOME),
    "USER": "dana",
    "PROOFLINE_PROFILE": str(ADMIN),
    "PROOFLINE_TENANT": "acme",
}

# Ends the process once the third batch is signed, before any node has it.
PYTHON_AGENT = """
import os, sys
from proofline.collector import PROMPT, Collector, Session
from proofline.collector._journal import Journal
from proofline.v1 import event_pb2 as pb
session = Session("python", "billing-01", "00u1")
collector = Collector(sys.argv[1], lane=0, journals="journals")
collector.append(session.event(pb.IntentDeclared()), {PROMPT: "a"})
intent = pb.ActionIntent(verb=pb.ACTION_VERB_TOOL_CALL, tool=pb.Tool(name="refund"))
decision = collector.propose(session.event(intent), "{}")
store = Journal.store_signed
Journal.store_signed = lambda *arguments: (store(*arguments), os._exit(0))
collector.report(decision, pb.OUTCOME_STATUS_SUCCEEDED, "b")
sys.exit("no batch was signed")
"""


def run(line: str, **variables: str) -> str:
    environment = ENVIRONMENT | variables
    return subprocess.check_output(shlex.split(line), cwd=ROOT, env=environment, text=True)


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def use_passkey() -> None:
    """Enrols one, and opens an incident with its signature alone."""
    key = ec.derive_private_key(int.from_bytes(bytes([7] * 32)), ec.SECP256R1())
    point = serialization.PublicFormat.CompressedPoint
    passkey = passkey_pb2.Passkey(
        credential_id=bytes([1] * 16),
        public_key=key.public_key().public_bytes(serialization.Encoding.X962, point),
        page_origin=f"https://{SIGNING_HOST}",
    )
    enrolment = passkey_pb2.RegisterPasskey(operator_id="dana", passkey=passkey)
    fingerprint = hashlib.sha256(passkey.SerializeToString()).hexdigest()[:24]
    run(
        f"proofline access operator register dana --person 00u7 {REGISTRARS}"
        f" --passkey passkey:{base64url(enrolment.SerializeToString())}"
        f" --fingerprint {fingerprint} --page {passkey.page_origin}"
    )

    profile = tomllib.loads(ADMIN.read_text())
    incident = entry_pb2.OpenIncident(tenant_id="acme", incident_id="before", title="Signed", severity="SEVERITY_LOW")
    command = entry_pb2.SignedCommand(
        origin=profile["origin"],
        nonce=os.urandom(16),
        expires_unix_ns=time.time_ns() + 120 * 10**9,
        command=entry_pb2.Command(open_incident=incident).SerializeToString(),
    )
    texts = (b"proofline/command/v1", command.origin.encode())
    signed = b"".join(struct.pack(">H", len(text)) + text for text in texts)
    signed += struct.pack(">16sQI", command.nonce, command.expires_unix_ns, len(command.command))

    challenge = base64url(hashlib.sha256(signed + command.command).digest())
    client_data = json.dumps(
        {"type": "webauthn.get", "challenge": challenge, "origin": passkey.page_origin},
        separators=(",", ":"),
    ).encode()
    # The flags say that the person is present and verified.
    device_data = hashlib.sha256(SIGNING_HOST.encode()).digest() + b"\5\0\0\0\0"
    message = device_data + hashlib.sha256(client_data).digest()
    r, s = utils.decode_dss_signature(key.sign(message, ec.ECDSA(hashes.SHA256())))
    command.signatures.add(
        operator_id="dana",
        signature=r.to_bytes(32) + min(s, P256_ORDER - s).to_bytes(32),
        passkey=passkey_pb2.PasskeyAssertion(
            credential_id=passkey.credential_id,
            authenticator_data=device_data,
            client_data_json=client_data,
        ),
    )

    files = (profile["tls"][name] for name in ("roots", "key", "certificate"))
    tls = grpc.ssl_channel_credentials(*((ADMIN.parent / f).read_bytes() for f in files))
    address = profile["endpoints"][0].removeprefix("https://")
    with grpc.secure_channel(address, tls, [("grpc.enable_http_proxy", 0)]) as channel:
        submission = api_pb2.SubmitCommandRequest(command=command)
        api_pb2_grpc.ControlStub(channel).SubmitCommand(submission, timeout=30)


def request(address: str, line: str, headers: dict[str, str], body: str | None = None) -> http.client.HTTPResponse:
    connection = http.client.HTTPConnection(address)
    method, path = line.split()
    connection.request(method, path, body, headers)
    return connection.getresponse()


def build_index() -> None:
    """Runs the console until its index lists a session."""
    relay, token = ((ROOT / "relay" / name).read_text() for name in ("address", "token"))
    call = {
        "session": "before-upgrade",
        "tool": "Read",
        "arguments": {"file_path": "/a"},
    }
    request(relay, "POST /v1/ask", {"Authorization": f"Bearer {token}"}, json.dumps(call))

    line = "proofline console --no-browser --port 0 --open-dir . --index-dir console-index"
    with subprocess.Popen(line.split(), cwd=ROOT, env=ENVIRONMENT) as console:
        try:
            time.sleep(5)
            form = next(ROOT.glob("console-*.html")).read_text()
            [address] = re.findall(r'action="http://(.*?)/open"', form)
            [token] = re.findall(r'name="token" value="(.*?)"', form)
            kind = {"Content-Type": "application/x-www-form-urlencoded"}
            opened = request(address, "POST /open", kind | {"Origin": "null"}, f"token={token}")
            cookie = {"Cookie": opened.headers["set-cookie"].split(";")[0]}
            while b"before-upgrade" not in request(address, "GET /sessions", cookie).read():
                time.sleep(1)
            time.sleep(3)
        finally:
            console.terminate()


def sign_in() -> None:
    """Signs a job in, at one server that plays the provider and the relay."""
    claims = {"sub": "job", "exp": 4_102_444_800}
    parts = [base64url(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims)]
    answer = {"value": ".".join([*parts, "c2ln"]), "caller": "job"}

    class Provider(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

    with http.server.HTTPServer(("127.0.0.1", 0), Provider) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}"
        run(
            f"proofline-guard login --relay {address} --github-actions relay",
            ACTIONS_ID_TOKEN_REQUEST_URL=address,
            ACTIONS_ID_TOKEN_REQUEST_TOKEN="request",
            HOME=str(ROOT / "job"),
        )


def leave_journals() -> None:
    """Kills each collector with a signed outcome in its journal."""
    run("proofline access keys generate gateway.key.pem")
    run(
        "proofline access collector register gateway --key gateway.key.pem --agent '*'"
        " --vantage gateway-observed --vantage self-reported --spiffe-id spiffe://proofline.local/admin"
        " --signer alice=keys/alice.key.pem"
    )
    profile = ADMIN.with_name("gateway.toml")
    own = '[collector]\nid = "gateway"\nkey = "../gateway.key.pem"\ntenant = "acme"\n'
    profile.write_text(ADMIN.read_text() + own)

    agent = shlex.join([sys.executable, "-c", PYTHON_AGENT, str(profile)])
    run(agent, PYTHONPATH=str(RELEASE / "client/python/src"))

    if (RELEASE / "client/go/collector").exists():
        os.environ["PROOFLINE_DRIVER"] = driver = str(ROOT / "driver")
        os.environ["PROOFLINE_GUARD"] = str(HOME / "proofline-guard")
        build = ["go", "build", "-o", driver, "./internal/driver"]
        subprocess.run(build, cwd=RELEASE / "client/go", check=True)
        journals = str(ROOT / "journals")
        go = Driver(profile=str(profile), journals=journals, lane=1, session="go")
        go.call("append", content="a")
        go.call("propose", tool="refund", content="{}")
        assert go.run([{"op": "report", "content": "b"}], until="after-store_signed")
        go.kill()


def main() -> None:
    programs = RELEASE / "programs"
    cluster = [programs / "proofline-cluster"]
    subprocess.run([*cluster, "up", "--dir", ROOT, "--nodes", "1"], check=True)
    try:
        shutil.copytree(programs, HOME, copy_function=os.link)
        use_passkey()
        run(f"proofline rules activate coding-agents --reason test {REGISTRARS}")
        for agent in ("claude-code", "codex", "gemini-cli"):
            run(f"proofline connect {agent} --yes --no-rules")
        build_index()
        if (programs / "proofline-guard").exists():
            sign_in()
        if (RELEASE / "client/python/src/proofline/collector").exists():
            leave_journals()
    finally:
        subprocess.run([*cluster, "down", "--dir", ROOT], check=True)

    kept = """node-1 keys genesis.bin policy.txt home job console-index journals
        gateway.key.pem relay clients/relay.signing-key.pem clients/tenant-keys"""
    options = """--create --gzip --owner 0 --group 0 --numeric-owner --exclude LOG*
        --exclude home/proofline* --exclude relay.log --exclude relay.sock --file"""
    names = [name for name in kept.split() if (ROOT / name).exists()]
    subprocess.run(["tar", *options.split(), ARCHIVE, *names], cwd=ROOT, check=True)
    shutil.rmtree(ROOT)


main()
