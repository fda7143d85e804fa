"""A real Keycloak, which KEYCLOAK_HOME names, and a person at its pages."""

from __future__ import annotations

import html
import json
import os
import re
import shutil
import urllib.request
from http.cookiejar import CookieJar, DefaultCookiePolicy
from typing import Any
from urllib.parse import urlencode, urljoin

from ledger import WITHOUT_PROXY, Ledger, free_port, responds, wait_until

PASSWORD = "a password of the tests"
TOKEN_LIFE_S = 10
PEOPLE = {"lea": "engineering", "max": "sales"}


def realm() -> dict[str, Any]:
    def mapper(kind: str, config: dict[str, str]) -> dict[str, Any]:
        return {"name": kind, "protocol": "openid-connect", "protocolMapper": kind, "config": config | {"access.token.claim": "true"}}

    def user(name: str, group: str) -> dict[str, Any]:
        person = {"id": f"id-of-{name}", "username": name, "firstName": name, "lastName": "Test", "email": f"{name}@acme.example"}
        access = {"enabled": True, "groups": [f"/{group}"], "realmRoles": ["offline_access"]}
        return person | access | {"credentials": [{"type": "password", "value": PASSWORD}]}

    client = {
        "clientId": "laptops",
        "publicClient": True,
        "attributes": {"oauth2.device.authorization.grant.enabled": "true"},
        "protocolMappers": [
            mapper("oidc-group-membership-mapper", {"claim.name": "groups", "full.path": "false"}),
            mapper("oidc-audience-mapper", {"included.custom.audience": "proofline"}),
        ],
    }
    return {
        "realm": "acme",
        "enabled": True,
        "accessTokenLifespan": TOKEN_LIFE_S,
        "oauth2DevicePollingInterval": 1,
        "revokeRefreshToken": True,
        "groups": [{"name": group} for group in PEOPLE.values()],
        "clients": [client],
        "users": [user(name, group) for name, group in PEOPLE.items()],
    }


class Keycloak:
    def __init__(self, ledger: Ledger) -> None:
        home, port = ledger.root / "keycloak", free_port()
        shutil.copytree(os.environ["KEYCLOAK_HOME"], home)
        (home / "data/import").mkdir(parents=True, exist_ok=True)
        (home / "data/import/acme-realm.json").write_text(json.dumps(realm()))

        admin = ["--bootstrap-admin-username=admin", f"--bootstrap-admin-password={PASSWORD.replace(' ', '-')}"]
        ledger.start("keycloak", home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={port}", *admin)
        self.url = f"http://127.0.0.1:{port}"
        self.issuer = f"{self.url}/realms/acme"
        wait_until("Keycloak listens", lambda: responds(self.issuer), seconds=400)

    def sign_in(self, page: str, name: str) -> None:
        """Fills in the forms of the device flow, as a browser would."""
        cookies = CookieJar(DefaultCookiePolicy(secure_protocols=("http",)))
        browser = urllib.request.build_opener(WITHOUT_PROXY, urllib.request.HTTPCookieProcessor(cookies))
        text = browser.open(page).read().decode()

        for answers in [{"username": name, "password": PASSWORD}, {"accept": "Yes"}]:
            action = re.search(r'<form[^>]* action="([^"]+)"', text)
            assert action, text
            hidden = dict(re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', text))
            text = browser.open(urljoin(page, html.unescape(action[1])), urlencode(hidden | answers).encode()).read().decode()

    def disable(self, name: str) -> None:
        client = urllib.request.build_opener(WITHOUT_PROXY)
        grant = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD.replace(" ", "-")}
        token = json.load(client.open(f"{self.url}/realms/master/protocol/openid-connect/token", urlencode(grant).encode()))

        headers = {"Authorization": f"Bearer {token['access_token']}", "Content-Type": "application/json"}
        user = f"{self.url}/admin/realms/acme/users/id-of-{name}"
        client.open(urllib.request.Request(user, b'{"enabled": false}', headers, method="PUT")).close()
