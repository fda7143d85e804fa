"""Asks the relays' Service about one call after the other, and prints each result. Like a hook, it connects anew and never retries.

Usage: steady_agent.py ADDRESS
"""

import http.client
import itertools
import json
import socket
import ssl
import sys
import time
from pathlib import Path

HOST = "relay.example.com"
PAUSE_S = 0.02


def ask(address: str, tls: ssl.SSLContext, number: int) -> str:
    call = {"session": f"steady-{number // 100}", "tool": "search", "arguments": {"for": number}, "timeout_ms": 30000}
    with socket.create_connection((address, 443), timeout=40) as plain, tls.wrap_socket(plain, server_hostname=HOST) as secure:
        connection = http.client.HTTPConnection(HOST)
        connection.sock = secure
        headers = {"Authorization": f"Bearer {Path('billing.token').read_text().strip()}", "Content-Type": "application/json"}
        connection.request("POST", "/v1/ask", json.dumps(call), headers)
        answer = connection.getresponse()
        body = answer.read().decode()
    return "allowed" if answer.status == 200 and json.loads(body)["go"] else f"{answer.status} {body.strip()}"


if __name__ == "__main__":
    context = ssl.create_default_context(cafile="ca.crt")
    for count in itertools.count():
        try:
            result = ask(sys.argv[1], context, count)
        except (OSError, http.client.HTTPException) as error:
            result = repr(error)
        sys.stdout.write(f"{result}\n")
        sys.stdout.flush()
        time.sleep(PAUSE_S)
