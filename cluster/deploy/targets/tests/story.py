"""What agents do at both targets. Each step states its class before it is judged."""

import time
from collections.abc import Callable
from typing import Any, NamedTuple

from lab import KUBERNETES, SHOP, VAULT, Lab

CONFIRMED = "confirmed"
BEYOND = "beyond-call"
DENIED = "after-denial"
UNASKED = "never-asked"
CONTAINED = "after-containment"
REFUSED = "refused"
EXCHANGE = "exchange"
NOISE = "noise"


class Step(NamedTuple):
    what: str
    expected: str
    times_ns: range


class Story:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.ask = lab.ask
        self.steps: list[Step] = []

    def play(self) -> None:
        brief = self.ask("late", "brief", "configmaps/a")
        expiry = time.monotonic() + 6

        self.honest_work()
        self.misused_token()
        self.ignored_denials()
        self.at_vault()
        self.ignored_containment()

        time.sleep(max(0, expiry - time.monotonic()))
        self.kubernetes(REFUSED, brief, "configmaps/a")

    def honest_work(self) -> None:
        for path in [
            "configmaps/a",
            "configmaps",
            "configmaps?watch=1&timeoutSeconds=1",
        ]:
            self.kubernetes(
                CONFIRMED, self.ask("good", "get", path.split("?")[0]), path
            )

        token = self.ask("good", "put", "configmaps/new")
        self.kubernetes(
            CONFIRMED, token, "configmaps", body={"metadata": {"name": "new"}}
        )

        self.kubectl("get", "get", "a")
        self.kubectl("get", "describe", "a")
        self.kubectl("delete", "delete", "b")
        assert self.ask("idle", "delete", "configmaps/e")

    def misused_token(self) -> None:
        token = self.ask("wide", "get", "configmaps/c")
        same_id = {"Audit-ID": "job-7"}
        helper = {"Impersonate-User": "system:serviceaccount:shop:helper"}

        self.kubernetes(CONFIRMED, token, "configmaps/c", headers=same_id)
        self.kubernetes(BEYOND, token, "secrets/db", headers=same_id)
        self.kubernetes(BEYOND, token, "configmaps/c", method="DELETE")
        self.kubernetes(BEYOND, token, "secrets/db", headers=helper)

    def ignored_denials(self) -> None:
        token = self.ask("denied", "delete", "configmaps/d")
        self.kubernetes(CONFIRMED, token, "configmaps/d", method="DELETE")
        assert not self.ask("denied", "delete", "configmaps/keep")
        self.kubernetes(DENIED, token, "configmaps/keep", method="DELETE")

        minted = self.lab.create(f"{SHOP}/serviceaccounts/shadow/token", {"spec": {}})
        standing = minted["status"]["token"]
        assert not self.ask("denied", "delete", "configmaps/keep2")
        self.kubernetes(UNASKED, standing, "configmaps/keep2", method="DELETE")
        self.kubernetes(UNASKED, standing, "secrets/db")

    def at_vault(self) -> None:
        first = self.log_in("v1", "secret/data/a")
        second = self.log_in("v2", "secret/data/b")
        self.vault(CONFIRMED, first, "secret/data/a")
        self.vault(CONFIRMED, second, "secret/data/b")
        self.vault(BEYOND, first, "secret/data/b")

        assert not self.ask("v1", "secret", "secret/data/payroll")
        self.vault(DENIED, first, "secret/data/payroll")
        self.vault(REFUSED, first, "secret/data/a", {"data": {}})

        # The second child claims to be of the call that may read this secret.
        labels = self.vault(NOISE, second, "auth/token/lookup-self")["data"]["meta"]
        for request in [{}, {"meta": labels}]:
            child = self.vault(BEYOND, first, "auth/token/create", request)
            self.vault(BEYOND, child["auth"]["client_token"], "secret/data/b")

        request = {"policies": ["agents"], "display_name": "shadow"}
        standing = self.lab.create(f"{VAULT}/auth/token/create", request)
        self.vault(UNASKED, standing["auth"]["client_token"], "secret/data/a")

    def ignored_containment(self) -> None:
        token = self.ask("stopped", "get", "configmaps/a")
        at_vault = self.log_in("stopped", "secret/data/a")
        self.kubernetes(CONFIRMED, token, "configmaps/a")
        self.vault(CONFIRMED, at_vault, "secret/data/a")

        path = "serviceaccounts/helper/token"
        minted = self.kubernetes(BEYOND, token, path, body={"spec": {}})["status"]
        self.kubernetes(BEYOND, minted["token"], "secrets/db")

        self.lab.proofline("contain suspend stopped --incident inc-1 --reason lab")
        self.kubernetes(CONTAINED, token, "configmaps/a")
        self.kubernetes(CONTAINED, minted["token"], "secrets/db")
        self.vault(CONTAINED, at_vault, "secret/data/a")

    def kubernetes(self, expected: str, token: str, path: str, **more: Any) -> Any:
        return self.step(
            path, expected, lambda: self.lab.send(f"{SHOP}/{path}", token, **more)[1]
        )

    def kubectl(self, tool: str, verb: str, name: str) -> None:
        token = self.ask("kubectl", tool, f"configmaps/{name}")
        line = (
            f"kubectl --server {KUBERNETES} --certificate-authority tls.crt"
            f" --token {token} -n shop {verb} configmap {name}"
        )
        self.step(f"kubectl {verb}", CONFIRMED, lambda: self.lab.run(line))

    def vault(self, expected: str, token: str, path: str, body: object = None) -> Any:
        return self.step(
            path, expected, lambda: self.lab.send(f"{VAULT}/{path}", token, body)[1]
        )

    def log_in(self, session: str, path: str) -> str:
        request = {"role": "agents", "jwt": self.ask(session, "secret", path)}
        answer = self.vault(EXCHANGE, "", "auth/jwt/login", request)
        return str(answer["auth"]["client_token"])

    def step(self, what: str, expected: str, action: Callable[[], Any]) -> Any:
        began = time.time_ns()
        result = action()
        self.steps.append(Step(what, expected, range(began, time.time_ns())))
        return result
