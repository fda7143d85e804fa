"""Claude Code's map and hooks, compared with the types that its makers publish."""

from __future__ import annotations

import json
import re
import subprocess
import unittest
from pathlib import Path

SDK = Path("/home/.agents/node_modules/@anthropic-ai/claude-agent-sdk")
TOOL_MAP = Path("/home/.maps/claude-code.toml")
# The tools whose name in hooks is not that of their type. `Mcp` stands for the tools of servers.
HOOK_NAMES = {
    "FileEdit": "Edit",
    "FileRead": "Read",
    "FileWrite": "Write",
    "ListMcpResources": "ListMcpResourcesTool",
    "ReadMcpResource": "ReadMcpResourceTool",
    "ReadMcpResourceDir": "ReadMcpResourceDirTool",
}
# Arguments that are named like a file and lead to none being read or changed.
NO_FILES = {("EnterWorktree", "path"), ("Projects", "path")}


def declarations(file: str, pattern: str) -> dict[str, str]:
    """Returns the members of each declaration whose first line matches, by its name."""
    text = re.sub(r"/\*\*.*?\*/", "", (SDK / file).read_text(), flags=re.DOTALL)
    found = dict(re.findall(pattern + r" \{(\}|.*?\n\})", text, re.DOTALL))
    assert len(found) > 10, f"the form of {file} has changed"
    return found


def tools() -> dict[str, str]:
    inputs = declarations("sdk-tools.d.ts", r"export interface (\w+)Input")
    return {HOOK_NAMES.get(name, name): members for name, members in inputs.items() if name != "Mcp"}


def map_entry(tool: str) -> str:
    """Returns the lines of the map that describe a tool."""
    entries = re.findall(rf"^(?:{tool} = .*|\[tool\.{tool}[.\]].*(?:\n.+)*)", TOOL_MAP.read_text(), re.MULTILINE)
    return "\n".join(entries)


class PublishedTypesTests(unittest.TestCase):
    def test_every_tool_is_mapped(self) -> None:
        self.assertEqual([tool for tool in tools() if not map_entry(tool)], [])

    def test_commands_paths_and_flags_are_mapped(self) -> None:
        pattern = r"^  (command|force|discard\w*|\w*(?:[pP]aths?|_dir))\??:"
        arguments = {(tool, name) for tool, members in tools().items() for name in re.findall(pattern, members, re.MULTILINE)}
        self.assertIn(("Bash", "command"), arguments)

        unread = {(tool, name) for tool, name in arguments if not re.search(rf"arguments\.{name}\b", map_entry(tool))}
        self.assertEqual(unread, NO_FILES)

    def test_every_pre_tool_event_has_a_blocking_hook(self) -> None:
        events = declarations("sdk.d.ts", r"type (\w+)HookInput = BaseHookInput &")
        before_tools = [event for event, members in events.items() if event.startswith("Pre") and "tool_input" in members]
        self.assertIn("PreToolUse", before_tools)

        setup = ["proofline-relay", "setup", "claude-code", "--relay", "unix:/tmp/relay.sock"]
        settings = json.loads(subprocess.run(setup, capture_output=True, check=True).stdout)
        for event in before_tools:
            self.assertEqual(settings["hooks"][event][0]["hooks"][0]["onFailure"], "block", event)
