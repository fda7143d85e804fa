//! Parses tool names: each agent prefixes the name of the MCP server in its own way.

/// Returns server and tool of a name as Claude Code and Codex write it: `mcp__SERVER__TOOL`.
pub fn without_server(tool: &str) -> Option<(&str, &str)> {
    tool.strip_prefix("mcp__")?.split_once("__")
}

/// Returns server and tool, whatever is written where. Gemini CLI writes `mcp_SERVER_TOOL`.
pub(crate) fn split<'a>(server: &'a str, tool: &'a str) -> (&'a str, &'a str) {
    let behind = |server: &str| {
        tool.strip_prefix("mcp_")?
            .strip_prefix(server)?
            .strip_prefix('_')
    };
    let found = match server {
        "" => without_server(tool).or_else(|| tool.strip_prefix("mcp_")?.split_once('_')),
        server => without_server(tool)
            .map(|(_, tool)| tool)
            .or_else(|| behind(server))
            .map(|tool| (server, tool)),
    };
    found
        .filter(|(server, tool)| !server.is_empty() && !tool.is_empty())
        .unwrap_or((server, tool))
}

/// Returns the name of a server as it is compared: agents replace signs in it, and people
/// capitalise it as they like.
pub(crate) fn normalize(server: &str) -> String {
    server
        .chars()
        .filter(|character| character.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{normalize, split};

    #[test]
    fn server_and_tool_parse_for_every_agent() {
        for (server, tool) in [
            ("", "mcp__github__create_issue"),
            ("github", "mcp__github__create_issue"),
            ("", "mcp_github_create_issue"),
            ("github", "mcp_github_create_issue"),
            ("github", "create_issue"),
        ] {
            assert_eq!(
                split(server, tool),
                ("github", "create_issue"),
                "{server:?} {tool}"
            );
        }
        assert_eq!(
            split("my_files", "mcp_my_files_read"),
            ("my_files", "read"),
            "a server that is known may have any name"
        );
        for tool in ["Bash", "mcp_", "mcp__x", "read_file"] {
            assert_eq!(split("", tool), ("", tool));
        }
        assert_eq!(
            normalize("Sequential-Thinking"),
            normalize("sequential_thinking")
        );
    }
}
