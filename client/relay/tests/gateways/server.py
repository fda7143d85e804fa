"""An MCP server on port 9100 that notes each refund in the file `ran`."""

from mcp.server.mcpserver import MCPServer

server = MCPServer("crm")


@server.tool()
def refund(amount: int) -> str:
    """Refund an amount in euros."""
    with open("ran", "a") as file:
        file.write(f"{amount}\n")
    return "refunded"


server.run("streamable-http", port=9100)
