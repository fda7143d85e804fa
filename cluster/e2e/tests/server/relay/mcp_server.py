"""An MCP server over its standard streams. Each tool notes in a file that it ran.

Usage: mcp_server.py FILE
"""

import json
import sys

TOOLS = [{"name": name, "inputSchema": {"type": "object"}} for name in ("search", "drop", "leave")]


def result(method: str, params: dict) -> dict:
    if method == "initialize":
        return {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}, "serverInfo": {"name": "counting", "version": "1"}}
    if method == "tools/list":
        return {"tools": TOOLS}
    with open(sys.argv[1], "a", encoding="utf-8") as ran:
        ran.write(params["name"] + "\n")
    return {"content": [{"type": "text", "text": "done"}]}


print("the server starts", file=sys.stderr)
for line in sys.stdin:
    message = json.loads(line)
    if "id" in message:
        said = result(message["method"], message.get("params", {}))
        print(json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": said}), flush=True)
    if message.get("params", {}).get("name") == "leave":
        break
sys.exit(7)
