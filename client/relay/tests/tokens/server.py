"""An MCP server whose tool runs only with an access token of Proofline.

Usage: server.py PORT ISSUER TOKEN_FILE

TOKEN_FILE has the token that the proxy sends with requests that are no calls.
"""

import asyncio
import hmac
import sys
from pathlib import Path

import jwt
from mcp.server.auth.middleware.auth_context import get_access_token
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings
from mcp.server.mcpserver import MCPServer
from pydantic import AnyHttpUrl

AUDIENCE = "crm"
PORT, ISSUER, TOKEN_FILE = sys.argv[1:]


class Verifier:
    def __init__(self) -> None:
        self.keys = jwt.PyJWKClient(f"{ISSUER}/jwks.json", lifespan=60)
        self.proxy_token = Path(TOKEN_FILE).read_bytes().strip()

    async def verify_token(self, token: str) -> AccessToken | None:
        if hmac.compare_digest(token.encode(), self.proxy_token):
            return AccessToken(token=token, client_id="proxy", scopes=[])

        try:
            key = await asyncio.to_thread(self.keys.get_signing_key_from_jwt, token)
            claims = jwt.decode(token, key, algorithms=["ES256", "RS256"], issuer=ISSUER, audience=AUDIENCE)
        except jwt.PyJWTError:
            return None
        return AccessToken(token=token, client_id=claims["client_id"], scopes=claims["scope"].split(), expires_at=claims["exp"])


settings = AuthSettings(issuer_url=AnyHttpUrl(ISSUER), resource_server_url=None)
server = MCPServer("crm", token_verifier=Verifier(), auth=settings, log_level="WARNING")


@server.tool()
def find_customer(name: str) -> str:
    token = get_access_token()
    if token is None or "customers:read" not in token.scopes:
        raise PermissionError("the call has no scope customers:read")
    return f"{name} is customer 7, says the CRM to {token.client_id}"


server.run("streamable-http", port=int(PORT), stateless_http=True)
