"""How each coding agent is started without an account, and how it names the same few actions."""

from __future__ import annotations

import json
import os
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from model import PROMPT, SUB_AGENT_PROMPT, Call

HOME = Path.home()
PROJECT = HOME / "proj"


class Agent(ABC):
    name: str
    settings: Path
    # Replacements in the connected settings that switch the hooks off, and what `proofline doctor` then says.
    switches: tuple[tuple[str, str, str], ...]

    @abstractmethod
    def own_settings(self, model: str) -> str:
        """Returns the user's settings before `proofline connect`."""

    @abstractmethod
    def command(self, model: str) -> tuple[list[str], dict[str, str]]:
        """Returns the command line and the environment of a run."""

    @abstractmethod
    def shell(self, command: str) -> Call: ...

    @abstractmethod
    def write(self, path: str, text: str) -> Call: ...

    @abstractmethod
    def delegate(self) -> list[Call]:
        """Returns the calls that start a sub-agent and wait for it."""

    def finish_sub_agent(self) -> list[Call]:
        return []

    def run(self, model: str) -> None:
        command, environment = self.command(model)
        ended = subprocess.run(
            command,
            cwd=PROJECT,
            env={**os.environ, **environment},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert ended.returncode == 0, f"{self.name} ended with {ended.returncode}:\n{ended.stdout}\n{ended.stderr}"


class ClaudeCode(Agent):
    name = "claude-code"
    settings = HOME / ".claude/settings.json"
    switches = (
        ('"env": {', '"disableAllHooks": true, "env": {', "disableAllHooks"),
        ('"env": {', '// A comment.\n"env": {', "not plain JSON"),
    )

    def __init__(self, *options: str) -> None:
        self.options = options

    def own_settings(self, model: str) -> str:
        return json.dumps({"env": {"EDITOR": "vi"}}, indent=2) + "\n"

    def command(self, model: str) -> tuple[list[str], dict[str, str]]:
        environment = {"ANTHROPIC_BASE_URL": model, "ANTHROPIC_API_KEY": "none"}
        environment |= {"CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC": "1"}
        environment |= {"DISABLE_AUTOUPDATER": "1", "CLAUDE_CODE_DISABLE_BACKGROUND_TASKS": "1"}
        return ["claude", "-p", PROMPT, "--permission-mode", "bypassPermissions", *self.options], environment

    def shell(self, command: str) -> Call:
        return Call("Bash", {"command": command, "description": "step"})

    def write(self, path: str, text: str) -> Call:
        return Call("Write", {"file_path": str(PROJECT / path), "content": text})

    def delegate(self) -> list[Call]:
        return [Call("Agent", {"description": "part", "prompt": SUB_AGENT_PROMPT, "subagent_type": "general-purpose"})]


class ClaudeCodeWithBackgroundTasks(ClaudeCode):
    """Its sub-agents report through the prompt hook."""

    def command(self, model: str) -> tuple[list[str], dict[str, str]]:
        command, environment = super().command(model)
        del environment["CLAUDE_CODE_DISABLE_BACKGROUND_TASKS"]
        return command, environment


class Codex(Agent):
    """With a model that makes plain function calls."""

    name = "codex"
    settings = HOME / ".codex/config.toml"
    switches = (
        ("timeout = 30", "timeout = 31", "does not trust"),
        ("trusted_hash", "enabled = false\ntrusted_hash", "has disabled"),
        ("[features]", "[features]\nhooks = false", "features.hooks"),
    )
    options: tuple[str, ...] = ("--model", "gpt-5.5")

    def own_settings(self, model: str) -> str:
        return f"""\
# The scripted model.
model_provider = "scripted"
approval_policy = "never"
sandbox_mode = "danger-full-access"
check_for_update_on_startup = false

[analytics]
enabled = false

[model_providers.scripted]
name = "scripted"
base_url = "{model}/v1"
env_key = "SCRIPTED_KEY"
wire_api = "responses"

[projects."{PROJECT}"]
trust_level = "trusted"
"""

    def command(self, model: str) -> tuple[list[str], dict[str, str]]:
        return ["codex", "exec", *self.options, PROMPT], {"SCRIPTED_KEY": "none"}

    def tool(self, name: str, arguments: dict[str, object] | str) -> Call:
        return Call(name, arguments)

    def shell(self, command: str) -> Call:
        return self.tool("exec_command", {"cmd": command})

    def write(self, path: str, text: str) -> Call:
        return self.tool("apply_patch", f"*** Begin Patch\n*** Add File: {path}\n+{text}*** End Patch\n")

    def delegate(self) -> list[Call]:
        task = {"task_name": "part", "message": SUB_AGENT_PROMPT, "fork_turns": "none"}
        return [Call("spawn_agent", task, "collaboration"), Call("wait_agent", {"timeout_ms": 60_000}, "collaboration")]


class CodexWithScripts(Codex):
    """With the default model, which calls its tools from JavaScript."""

    options = ()

    def tool(self, name: str, arguments: dict[str, object] | str) -> Call:
        return Call("exec", f"text(await tools.{name}({json.dumps(arguments)}))")


class GeminiCli(Agent):
    name = "gemini-cli"
    settings = HOME / ".gemini/settings.json"
    switches = (
        ('"privacy":', '"hooksConfig": {"enabled": false}, "privacy":', "hooksConfig.enabled"),
        ('"privacy":', '"hooksConfig": {"disabled": ["proofline"]}, "privacy":', "hooksConfig.disabled"),
    )

    def own_settings(self, model: str) -> str:
        return """\
{
  // No account.
  "security": { "auth": { "selectedType": "gemini-api-key" } },
  "privacy": { "usageStatisticsEnabled": false },
  "general": { "enableAutoUpdate": false, "enableAutoUpdateNotification": false }
}
"""

    def command(self, model: str) -> tuple[list[str], dict[str, str]]:
        environment = {"GOOGLE_GEMINI_BASE_URL": model, "GEMINI_API_KEY": "none", "GEMINI_CLI_TRUST_WORKSPACE": "true"}
        return ["gemini", "-p", PROMPT, "-m", "gemini-2.5-pro", "--approval-mode", "yolo"], environment

    def shell(self, command: str) -> Call:
        return Call("run_shell_command", {"command": command, "description": "step"})

    def write(self, path: str, text: str) -> Call:
        return Call("write_file", {"file_path": path, "content": text})

    def delegate(self) -> list[Call]:
        return [Call("invoke_agent", {"agent_name": "generalist", "prompt": SUB_AGENT_PROMPT})]

    def finish_sub_agent(self) -> list[Call]:
        return [Call("complete_task", {"result": {"response": "Done."}})]
