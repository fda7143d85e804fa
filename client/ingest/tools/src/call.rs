//! What the maps read.

use serde_json::Value;

/// A tool call, as an agent makes it.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The MCP server. Empty if the tool is the agent's own, or if the server's name is part of the
    /// tool's.
    pub server: &'a str,
    /// The tool, with or without a server's name in front.
    pub tool: &'a str,
    /// The tool's arguments; null if they are unknown.
    pub arguments: &'a Value,
}
