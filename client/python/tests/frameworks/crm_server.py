"""An MCP server whose tools note that they ran, and with what."""

import script
from mcp.server.mcpserver import MCPServer

server = MCPServer("crm")


@server.tool()
def export(table: str) -> str:
    return script.note(f"crm/export:{table}")


@server.tool()
def purge(table: str) -> str:
    return script.note(f"crm/purge:{table}")


server.run()
