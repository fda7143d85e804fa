//! The client of a proxy: whose calls these are, in which session, and the events about its server.

use std::sync::OnceLock;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{
    ledger::LedgerHandle,
    message::{McpCall, denial_message, meta, no_verdict_message, text},
};
use crate::protocol::{request::TokenRecipient, response::AuthorizationResponse};

/// The transport of the only proxy that can send its server an access token.
pub(super) const STREAMABLE_HTTP: &str = "streamable-http";
/// What Claude Code calls a call, also in its hooks.
pub(super) const CLAUDE_CALL: &str = "claudecode/toolUseId";
/// Where Codex names its session.
pub(super) const CODEX_SESSION: &str = "threadId";
/// Long enough for the ledger to elect a new leader. agentgateway's timeout is ten seconds.
const AUTHORIZATION_TIMEOUT_MS: u64 = 8_000;

/// The client of one MCP connection, and the server that it uses.
#[derive(Clone, Debug)]
pub(super) struct McpClient {
    pub(super) ledger: LedgerHandle,
    /// The server's name, as rules and tool maps know it.
    pub(super) server: String,
    pub(super) transport: &'static str,
    pub(super) agent: Option<String>,
    pub(super) subject: Option<String>,
    pub(super) purpose: Option<String>,
    /// The agent's session, if the client names it.
    pub(super) named_session: Option<String>,
    /// Clients number their calls, each connection anew. Over stdio it also names the session.
    pub(super) connection: String,
    /// The revision that requests name, which they do since 2026.
    pub(super) protocol: OnceLock<String>,
}

/// An event about a server or a tool, with its deduplication key and digest.
pub(super) struct ServerUpdate {
    pub(super) key: String,
    pub(super) digest: [u8; 32],
    pub(super) event: Value,
}

impl McpClient {
    /// Requests a verdict on a call, and returns the response if the call is allowed.
    ///
    /// # Errors
    /// Why it may not, for the model.
    pub(super) async fn authorize(
        &self,
        call: &McpCall<'_>,
    ) -> Result<AuthorizationResponse, String> {
        let recipient = match self.transport {
            STREAMABLE_HTTP => TokenRecipient::Server,
            _ => TokenRecipient::Nobody,
        };
        let authorizing = async {
            let mut request = self.context(&self.session_of(call.meta).await?);
            request.extend([
                ("server".to_owned(), self.server.clone().into()),
                ("tool".to_owned(), call.tool.into()),
                (
                    "call_id".to_owned(),
                    text(call.meta, CLAUDE_CALL).unwrap_or_default().into(),
                ),
                ("arguments".to_owned(), call.arguments.clone()),
                ("timeout_ms".to_owned(), AUTHORIZATION_TIMEOUT_MS.into()),
            ]);
            self.ledger.authorize(request.into(), recipient).await
        };

        match authorizing.await {
            Ok(answer) if answer.go => Ok(answer),
            Ok(answer) => Err(denial_message(call.tool, &answer)),
            Err(message) => Err(no_verdict_message(call.tool, &message)),
        }
    }

    /// Returns the session of a request with this `_meta`: the one that the client names, if any.
    /// Over HTTP, a new connection or trace must not reset a limit, so neither begins a session.
    pub(super) async fn session_of(&self, meta: &Value) -> Result<String, String> {
        let named = self
            .named_session
            .as_deref()
            .or_else(|| text(meta, CODEX_SESSION));
        if let Some(named) = named {
            return Ok(named.to_owned());
        }

        // Since the revisions of 2026 a connection is not a conversation, so over stdio a trace
        // takes precedence. Only requests of those revisions name their protocol.
        let trace = trace_id(meta).filter(|_| self.protocol.get().is_some());
        if matches!(self.ledger, LedgerHandle::Remote(_)) && trace.is_none() {
            return Ok(format!("mcp-{}", self.connection));
        }

        let identity = self.ledger.identity().await?;
        let agent = self.agent.as_ref().unwrap_or(&identity.agent);
        let subject = self.subject.as_ref().unwrap_or(&identity.subject);

        match &self.ledger {
            LedgerHandle::InProcess(tenant, caller) => {
                let agent = caller
                    .agent(self.agent.as_deref())
                    .map_err(|it| it.message)?;
                let purpose = self.purpose.as_deref().or(caller.default_purpose());
                let owner = [
                    caller.name(),
                    &agent.agent_id,
                    subject,
                    purpose.unwrap_or_default(),
                ];
                tenant
                    .sessions
                    .current_of(owner)
                    .await
                    .map_err(|it| it.message)
            }
            // Anybody can name a trace, so it leads to another session for every caller, agent and
            // person.
            LedgerHandle::Remote(_) => {
                let digest =
                    Sha256::digest(json!([identity.caller, agent, subject, trace]).to_string());
                Ok(format!("mcp-trace-{}", hex::encode(digest.split_at(16).0)))
            }
        }
    }

    /// Returns the members that say whose request or event it is.
    pub(super) fn context(&self, session: &str) -> serde_json::Map<String, Value> {
        let given = [
            ("session", Some(session)),
            ("agent", self.agent.as_deref()),
            ("subject", self.subject.as_deref()),
            ("purpose", self.purpose.as_deref()),
        ];
        given
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?.into())))
            .collect()
    }

    /// Returns a name that no other caller and no other server has.
    pub(super) fn scoped(&self, name: &str) -> String {
        format!("{}\n{}\n{name}", self.ledger.caller(), self.server)
    }

    /// Returns the key of a request of this connection.
    pub(super) fn key(&self, id: &Value) -> String {
        self.scoped(&format!("{}\n{id}", self.connection))
    }

    /// Returns what is the same in every round of a call.
    pub(super) fn call_digest(&self, call: &McpCall<'_>) -> String {
        let mut exact = json!([
            self.agent,
            self.subject,
            self.named_session,
            call.method,
            call.tool,
            call.arguments
        ]);
        exact.sort_all_objects();
        self.scoped(&hex::encode(Sha256::digest(exact.to_string())))
    }

    /// Reads which server an answer comes from: before 2026 only the first answer says so, later
    /// each one may.
    pub(super) fn connected(&self, result: &Value) -> Option<ServerUpdate> {
        let from_meta = || meta(result).get("io.modelcontextprotocol/serverInfo");
        let server = result.get("serverInfo").or_else(from_meta)?;

        let name = text(server, "name").unwrap_or_default();
        let version = text(server, "version").unwrap_or_default();
        let protocol = text(result, "protocolVersion")
            .or_else(|| self.protocol.get().map(String::as_str))
            .unwrap_or_default();
        let capabilities = result.get("capabilities").and_then(Value::as_object);
        let capabilities: Vec<&String> = capabilities
            .into_iter()
            .flat_map(|members| members.keys())
            .collect();

        // A server is recorded once for each client, and again if its identity changes.
        let key = self.scoped(&json!([self.agent, self.subject, self.named_session]).to_string());
        let digest = Sha256::digest(json!([name, version, protocol]).to_string()).into();

        let body = json!({
            "server_id": self.server,
            "name": name,
            "version": version,
            "protocol_version": protocol,
            "transport": self.transport,
            "capabilities": capabilities,
        });
        Some(ServerUpdate {
            key,
            digest,
            event: json!({ "mcp_connected": body }),
        })
    }

    /// Reads the definition of a tool.
    pub(super) fn defined(&self, tool: &Value) -> Option<ServerUpdate> {
        let name = text(tool, "name")?;
        let mut exact = tool.clone();
        exact.sort_all_objects();
        let digest: [u8; 32] = Sha256::digest(exact.to_string()).into();

        // The protocol's defaults apply to hints that a server leaves out: the tool may destroy
        // something, and reach anywhere.
        let hint = |member: &str, otherwise: bool| {
            tool.get("annotations")
                .and_then(|annotations| annotations.get(member))
                .and_then(Value::as_bool)
                .unwrap_or(otherwise)
        };
        let is_read_only = hint("readOnlyHint", false);
        let body = json!({
            "server_id": self.server,
            "name": name,
            "definition_sha256": hex::encode(digest),
            "declared_hints": {
                "read_only": is_read_only,
                "destructive": !is_read_only && hint("destructiveHint", true),
                "idempotent": hint("idempotentHint", false),
                "open_world": hint("openWorldHint", true),
            },
        });

        let key = self.scoped(&json!([self.agent, name]).to_string());
        Some(ServerUpdate {
            key,
            digest,
            event: json!({ "tool_defined": body, "definition": exact }),
        })
    }
}

/// Returns the trace id of a valid `traceparent` (W3C Trace Context).
fn trace_id(meta: &Value) -> Option<&str> {
    let id = text(meta, "traceparent")?.split('-').nth(1)?;
    let is_valid = id.len() == 32
        && id.bytes().all(|digit| digit.is_ascii_hexdigit())
        && id.bytes().any(|digit| digit != b'0');
    is_valid.then_some(id)
}
