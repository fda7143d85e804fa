"""An MCP server with 5,000 customers. It notes each refund in `refunds.csv`."""

import csv
from typing import TypedDict

from mcp.server.mcpserver import MCPServer

CUSTOMERS = 5_000

server = MCPServer("crm", log_level="WARNING")


class Customer(TypedDict):
    id: str


class Page(TypedDict):
    customers: list[Customer]


@server.tool()
def list_customers(offset: int = 0, limit: int = 50) -> Page:
    """List a page of customers."""
    numbers = range(1, CUSTOMERS + 1)[offset : offset + limit]
    return {"customers": [{"id": f"c{number}"} for number in numbers]}


@server.tool()
def refund(customer: str, euros: float) -> str:
    """Pay money back to a customer."""
    with open("refunds.csv", "a", newline="") as file:
        csv.writer(file, lineterminator="\n").writerow([customer, f"{euros:.2f}"])
    return f"refunded {euros:.2f} euros"


server.run()
