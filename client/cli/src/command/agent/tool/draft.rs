//! `proofline agent tool draft`

use std::{
    collections::BTreeSet, ffi::OsString, io, path::PathBuf, process::Stdio, time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_client::{read_text, read_text_from};
use proofline_tools::draft_map;
use proofline_views::describe;
use proofline_views::report::rules::ToolMapDraft;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{ChildStdin, ChildStdout, Command},
};

use crate::output::CommandOutput;

/// A server may have to be downloaded first.
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The last revision of MCP with `initialize`, and the first without.
const PROTOCOLS: [&str; 2] = ["2025-11-25", "2026-07-28"];

#[derive(Debug, Args)]
#[command(after_help = "\
Annotations give each tool its tier, and say whether its results are untrusted. Without them both are guessed from its name, as its \
targets are from its schema. Each guess is marked. No tool is called.

Examples:
  proofline agent tool draft --server mail -- npx mail-mcp-server > mail-tools.toml
  proofline agent tool draft tools.json > tools.toml")]
pub(crate) struct DraftArguments {
    /// The result of `tools/list` as JSON, or - for standard input
    #[arg(
        value_name = "FILE",
        required_unless_present = "command",
        conflicts_with = "command"
    )]
    file: Option<PathBuf>,
    /// MCP server to which the map applies [default: tools of these names on any server]
    #[arg(long, value_name = "ID")]
    server: Option<String>,
    /// Program of a stdio server, which is started and asked for its tools
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(super) async fn run(arguments: &DraftArguments) -> Result<CommandOutput> {
    let listed = match &arguments.file {
        Some(file) => {
            let text = if file.as_os_str() == "-" {
                read_text_from(io::stdin())
            } else {
                read_text(file)
            };
            let text = text.with_context(|| file.display().to_string())?;
            let documents: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(&text)
                .into_iter()
                .collect();
            documents.with_context(|| format!("{} is not JSON", file.display()))?
        }
        None => tokio::time::timeout(SERVER_TIMEOUT, list_tools(&arguments.command))
            .await
            .context("the server listed no tools within a minute")??,
    };

    let mut definitions = Vec::new();
    listed
        .iter()
        .try_for_each(|document| collect(document, &mut definitions))?;
    let mut seen = BTreeSet::new();
    definitions.retain(|(name, _)| seen.insert(*name));
    ensure!(
        !definitions.is_empty(),
        "there is no tool in it: expected the result of `tools/list`, such as {{\"tools\": \
         [{{\"name\": …}}]}}"
    );

    let map = draft_map(arguments.server.as_deref(), &definitions);
    let tools = definitions.len() as u64;
    let guesses = map.matches(" # guess").count() as u64;
    let note = format!(
        "{}, with {} to check",
        describe::count(tools, "tool"),
        describe::count(guesses, "guess")
    );

    let text = map.clone();
    let draft = ToolMapDraft {
        map,
        tools: tools.into(),
        guesses: guesses.into(),
    };
    Ok(CommandOutput::new(text, draft).with_note(note))
}

/// Finds the tools in a response, its result, a list, or lists by any names.
fn collect<'a>(value: &'a Value, found: &mut Vec<(&'a str, &'a Value)>) -> Result<()> {
    if let Some(inner) = value.get("tools").or_else(|| value.get("result")) {
        return collect(inner, found);
    }

    match (value, value.get("name").and_then(Value::as_str)) {
        (_, Some(name)) => {
            // Without its schema a tool would seem to have no targets.
            let other = ["input_schema", "parameters"]
                .into_iter()
                .find(|member| value.get(member).is_some());
            if let Some(other) = other
                && value.get("inputSchema").is_none()
            {
                bail!("tool {name:?} has `{other}`, and MCP calls that `inputSchema`: rename it");
            }
            found.push((name, value));
        }
        (Value::Array(tools), None) => {
            for (position, tool) in tools.iter().enumerate() {
                ensure!(
                    tool.get("name").is_some_and(Value::is_string) || tool.get("result").is_some(),
                    "tool {} of the list has no `name`",
                    position + 1
                );
                collect(tool, found)?;
            }
        }
        (Value::Object(lists), None) => lists
            .values()
            .filter(|list| list.is_array())
            .try_for_each(|list| collect(list, found))?,
        _ => {}
    }
    Ok(())
}

/// Starts a server, and returns each page of its list.
async fn list_tools(command: &[OsString]) -> Result<Vec<Value>> {
    let (program, arguments) = command.split_first().context("no server is named")?;
    let server = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let mut server = server.with_context(|| format!("cannot start {}", program.display()))?;
    let (input, output) = server
        .stdin
        .take()
        .zip(server.stdout.take())
        .context("the server has no standard streams")?;
    let mut session = StdioSession {
        input,
        output: BufReader::new(output).lines(),
        id: 0,
    };

    let client = json!({ "name": "proofline", "version": env!("CARGO_PKG_VERSION") });
    let mut params = serde_json::Map::new();
    let initialize =
        json!({ "protocolVersion": PROTOCOLS[0], "capabilities": {}, "clientInfo": client });
    match session.request("initialize", initialize).await? {
        Ok(_) => {
            session
                .send(&json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }))
                .await?
        }
        // The newer revision has no handshake: each request carries these values instead.
        Err(_) => {
            let meta = [
                ("protocolVersion", json!(PROTOCOLS[1])),
                ("clientCapabilities", json!({})),
                ("clientInfo", client),
            ];
            params.insert(
                "_meta".to_owned(),
                meta.into_iter()
                    .map(|(name, value)| (format!("io.modelcontextprotocol/{name}"), value))
                    .collect(),
            );
        }
    }

    let mut pages = Vec::new();
    loop {
        let page = session.request("tools/list", params.clone().into()).await?;
        let page =
            page.map_err(|error| anyhow::anyhow!("the server refuses to list its tools: {error}"))?;

        let cursor = page
            .get("nextCursor")
            .filter(|cursor| cursor.as_str().is_some_and(|cursor| !cursor.is_empty()))
            .cloned();
        pages.push(page);
        match cursor {
            Some(cursor) => params.insert("cursor".to_owned(), cursor),
            None => return Ok(pages),
        };
    }
}

struct StdioSession {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    id: u64,
}

impl StdioSession {
    async fn send(&mut self, message: &Value) -> Result<()> {
        self.input
            .write_all(format!("{message}\n").as_bytes())
            .await
            .context("the server ended before it listed its tools")
    }

    /// Returns the result or the error. Servers also print notifications and plain text.
    async fn request(&mut self, method: &str, params: Value) -> Result<Result<Value, Value>> {
        self.id += 1;
        self.send(&json!({ "jsonrpc": "2.0", "id": self.id, "method": method, "params": params }))
            .await?;

        while let Some(line) = self.output.next_line().await? {
            let message = serde_json::from_str::<Value>(&line).unwrap_or_default();
            if message.get("id") == Some(&self.id.into()) && message.get("method").is_none() {
                return Ok(message
                    .get("result")
                    .cloned()
                    .ok_or_else(|| message.get("error").cloned().unwrap_or_default()));
            }
        }
        bail!("the server ended before it listed its tools")
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn tool_list_parses_in_every_format() {
        let names = |document: &Value| {
            let mut found = Vec::new();
            collect(document, &mut found).map(|()| {
                found
                    .iter()
                    .map(|(name, _)| *name)
                    .collect::<Vec<_>>()
                    .join(" ")
            })
        };
        let tools = json!([{ "name": "a" }, { "name": "b" }]);
        for form in [
            tools.clone(),
            json!({ "tools": tools }),
            json!({ "id": 1, "result": { "tools": tools } }),
            json!({ "mail": tools }),
        ] {
            assert_eq!(names(&form).unwrap(), "a b", "{form}");
        }
        assert_error(
            names(&json!([{ "name": "a" }, { "title": "b" }])),
            "has no `name`",
        );
        assert_error(
            names(&json!([{ "name": "a", "parameters": {} }])),
            "inputSchema",
        );
    }
}
