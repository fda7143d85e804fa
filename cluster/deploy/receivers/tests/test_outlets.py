"""What outlets send, as the official libraries and a real identity provider read it."""

import collections
import http.client
import json
import queue
import re
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from ledger import ALICE, ISSUER, PATIENCE_S, REGISTRARS, RITA, SUITE, Ledger, intent, until
from okta.models.security_event_token_request_jwt_body import SecurityEventTokenRequestJwtBody
from standardwebhooks import Webhook, WebhookAsymmetric, WebhookVerificationError


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        status, answer = self.server.answer
        self.server.got[self.path[1:]].put({"body": body, "headers": dict(self.headers)})
        self.send_response(status)
        self.end_headers()
        self.wfile.write(answer)


class Receiver(ThreadingHTTPServer):
    def __init__(self, scripts):
        super().__init__(("127.0.0.1", 0), Handler)
        self.scripts, self.got, self.answer = scripts, {}, (202, b"")

    def register(self, ledger, kind, name, options):
        self.got[name] = queue.Queue()
        if kind == "stream":
            options += f" --issuer {ledger.issuer()} --audience {ISSUER}"
        ledger.json(f"cluster outlet register {kind} {name} --endpoint http://127.0.0.1:{self.server_port}/{name} {options} {REGISTRARS}")

    def next(self, name):
        return self.got[name].get(timeout=PATIENCE_S)

    def by_npm(self, message, **trusted):
        return json.loads(
            subprocess.check_output(["node", "tests/check.js"], cwd=self.scripts, input=json.dumps(message | trusted), text=True)
        )

    def signal(self, ledger, name):
        claims = self.by_npm(self.next(name), issuer=ledger.issuer(), audience=ISSUER)
        [(kind, members)] = claims["events"].items()
        return Signal(kind.rsplit("/", 1)[1], claims["sub_id"], members)


Signal = collections.namedtuple("Signal", "kind subject members")


@pytest.fixture
def receiver(scripts, ledger):
    with Receiver(scripts) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()
    # Another test may get the same port.
    for it in ledger.json("cluster outlet list")["outlets"]:
        ledger.json(f"cluster outlet remove {it['outlet']['outlet_id']} --reason done {REGISTRARS}")


def last_delivery(ledger, name):
    deliveries = ledger.json(f"cluster outlet deliveries {name}")["deliveries"]
    return deliveries[-1]["delivery"] if deliveries else {}


def test_documented_receiver_is_short():
    assert len((SUITE / "revoke-tokens.js").read_text().splitlines()) <= 50


def test_official_libraries_verify_webhooks(ledger, receiver):
    keys = ledger.root / ledger.settings()["outlets"]["keys"]
    public = ledger.json(f"cluster outlet key {keys}/new.key.pem --kind ed25519")["public_key"]
    ledger.json(f"cluster outlet key {keys}/old.secret --kind secret")
    secret = (keys / "old.secret").read_text().strip()
    receiver.register(ledger, "webhook", "pager.eu", "--key-id new")
    receiver.register(ledger, "webhook", "legacy", "--key-id old")
    ledger.json(f"contain revoke hooked --reason Übung {RITA}")

    signed, shared = receiver.next("pager.eu"), receiver.next("legacy")
    assert [re.findall(r"(\w+),", it["headers"]["webhook-signature"]) for it in [signed, shared]] == [["v1a", "v2a"], ["v1"]]
    payloads = [
        WebhookAsymmetric("pager~eu", [public]).verify(signed["body"], signed["headers"]),
        Webhook(secret).verify(shared["body"], shared["headers"]),
        receiver.by_npm(signed, endpoint="pager~eu", key=public),
        receiver.by_npm(shared, secret=secret),
    ]
    assert [it["data"]["reason"] for it in payloads] == ["Übung"] * 4
    with pytest.raises(WebhookVerificationError):
        WebhookAsymmetric("another", [public]).verify(signed["body"], signed["headers"])
    (keys / "old.secret").write_text("whsec_c2hvcnQ=")
    assert "24 to 64 bytes" in ledger.run("proofline cluster outlet list").stdout


@pytest.mark.parametrize("options", ["--key-id ssf", "--key-id hook --algorithm eddsa --subject complex"])
def test_suspension_narrows_or_revokes_tokens(ledger, receiver, options):
    session = options.split()[1]
    receiver.register(ledger, "stream", "idp", options)
    credentials = [{"issuer": ISSUER}, {}, {"issuer": ISSUER, "kind": "api_key"}]
    ledger.append(*[intent(session, "read", credential={"credential_id": f"{session}-{n}", **it}) for n, it in enumerate(credentials)])
    ledger.json(f"contain suspend {session} --with-identities --reason test {RITA}")
    child = intent("", "read", credential={"credential_id": f"{session}-child", "issuer": "https://other.example"})
    ledger.append(child | {"session": {"session_id": f"{session}/child", "parent_session_id": session}})

    ended, token, unknown, key, of_child = [receiver.signal(ledger, "idp") for _ in range(5)]
    assert ended.kind == "session-revoked"
    assert (token.kind, token.members["claims"]) == ("token-claims-change", {"scope": ""})
    assert token.subject == {"format": "jwt_id", "iss": ISSUER, "jti": f"{session}-0"}
    assert of_child.subject == {"format": "jwt_id", "iss": "https://other.example", "jti": f"{session}-child"}
    assert [(it.kind, it.members["friendly_name"]) for it in [unknown, key]] == [("credential-change", f"{session}-{n}") for n in [1, 2]]
    ledger.json("evidence replay")


@pytest.mark.parametrize("subject", ["simple", "complex"])
def test_oktas_sdk_reads_whose_session_is_revoked(ledger, receiver, subject):
    session = f"okta-{subject}"
    receiver.register(ledger, "stream", "okta", f"--key-id ssf --subject {subject}")
    ledger.append(intent(session, "read"))
    ledger.json(f"contain revoke {session} --reason test {RITA}")

    claims = receiver.by_npm(receiver.next("okta"), issuer=ledger.issuer(), audience=ISSUER)
    events = SecurityEventTokenRequestJwtBody.from_dict(claims).events
    revoked = events.https__schemas_openid_net_secevent_caep_event_type_session_revoked
    assert revoked.subject.user == claims["sub_id"].get("user", claims["sub_id"])
    assert revoked.subject.user["format"] == "iss_sub"


def test_stream_verifies_and_signals_resume_first(ledger, receiver):
    itself = {"format": "opaque", "id": "strict"}
    receiver.register(ledger, "stream", "strict", "--key-id ssf --subject complex")
    ledger.json(f"cluster outlet verify strict --reason test {ALICE}")
    assert receiver.signal(ledger, "strict") == ("verification", itself, {})
    receiver.answer = (400, b'{"err":"invalid_state"}')
    ledger.json(f"cluster outlet verify strict --state mine --reason test {ALICE}")
    assert receiver.signal(ledger, "strict").members == {"state": "mine"}
    until(lambda: last_delivery(ledger, "strict").get("error") == "invalid_state")

    receiver.answer = (401, b"")
    ledger.json(f"contain revoke tried --reason test {RITA}")
    receiver.next("strict")
    until(lambda: last_delivery(ledger, "strict").get("result") == "paused")
    ledger.json(f"contain revoke untried --reason test {RITA}")
    receiver.answer = (202, b"")
    ledger.json(f"cluster outlet resume strict --reason test {ALICE}")
    assert receiver.signal(ledger, "strict") == ("stream-updated", itself, {"status": "enabled"})
    assert {receiver.signal(ledger, "strict").subject["session"]["id"] for _ in range(2)} == {"tried", "untried"}


def test_version_1_verifies_without_old_claims(tmp_path, receiver):
    with Ledger(tmp_path / "cluster").running("--nodes 1 --apply-version 1") as ledger:
        receiver.register(ledger, "stream", "idp", "--key-id ssf")
        ledger.json(f"cluster outlet verify idp --reason test {ALICE}")
        assert len(receiver.signal(ledger, "idp").members["state"]) == 32
        ledger.append(intent("s", "read", credential={"credential_id": "token", "issuer": ISSUER}))
        ledger.json(f"contain suspend s --reason test {RITA}")
        assert [receiver.signal(ledger, "idp").kind for _ in range(2)] == ["session-revoked", "credential-change"]


def test_rule_revokes_token_at_the_provider(ledger, scripts, tmp_path):
    issuer, log = ledger.issuer(), tmp_path / "log"
    with ledger.beside(f"node {scripts}/tests/provider.js {issuer} {ISSUER} thief honest", log):
        provider = json.loads(until(lambda: re.search(r'\{"url.*\n', log.read_text()))[0])

        def status(method, path, **request):
            connection = http.client.HTTPConnection(provider["url"].removeprefix("http://"), timeout=PATIENCE_S)
            connection.request(method, path, **request)
            return connection.getresponse().status

        def call(session):
            return status("GET", "/me", headers={"authorization": f"Bearer {provider['tokens'][session]}"})

        stream = f"--endpoint {provider['url']}/ssf --issuer {issuer} --audience {ISSUER} --key-id ssf --subject complex"
        ledger.json(f"cluster outlet register stream provider {stream} {REGISTRARS}")
        assert (call("thief"), status("POST", "/ssf", body="not a token")) == (200, 400)
        index = ledger.append(intent("thief", "steal"))
        until(lambda: call("thief") == 401)
        refused = time.time()
        assert call("honest") == 200, "the same person's other session"
    committed = int(ledger.json(f"log show {index}")["core"]["committed_unix_ns"]) / 1e9
    print(f"refused {refused - committed:.3f} s after the commit")
    assert refused - committed < 2
