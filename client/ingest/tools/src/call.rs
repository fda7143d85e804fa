//! What the maps read.

use proofline_proto::v1;
use serde_json::Value;

/// In the log, the `type` of an inner tool is this and its dispatcher's name.
pub(crate) const DISPATCHED_PREFIX: &str = "dispatched:";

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

impl<'a> Call<'a> {
    /// Returns a recorded call as its agent made it, given its stored arguments.
    pub fn from_recorded(tool: &'a v1::Tool, arguments: &'a Value) -> Self {
        Self {
            server: &tool.server_id,
            tool: dispatcher_of(tool).unwrap_or(&tool.name),
            arguments,
        }
    }
}

/// Returns the dispatcher through which a recorded tool was called.
pub(crate) fn dispatcher_of(tool: &v1::Tool) -> Option<&str> {
    tool.r#type.strip_prefix(DISPATCHED_PREFIX)
}
