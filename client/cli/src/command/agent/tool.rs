//! `proofline agent tool`

mod draft;

use crate::{
    arguments::{ToolMapArguments, unix_ns},
    command::query_result,
};
use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::model::fold::Fate;
use proofline_views::{self as views, Connection, describe};
use proofline_views::{
    Decimal,
    calls::{CallFilter, CallOutcome, CallQuery, RowLimit},
    rules::trial::UnmappedTools,
};
use std::collections::BTreeMap;

use crate::{
    arguments::SigningArguments,
    command::signing::submit,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum ToolCommand {
    /// List tools and their definitions; marks those whose newest definition is not approved
    #[command(after_help = "Example:\n  proofline agent tool list --tenant acme --drifted")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// List only tools whose newest definition is not approved
        #[arg(long)]
        drifted: bool,
        /// List the tools that ran although no activated or shipped map describes them
        #[arg(long, conflicts_with = "drifted")]
        unmapped: bool,
        /// With --unmapped: count the calls from this time on (RFC 3339, a date, yesterday, 24h)
        #[arg(long, value_name = "TIME", default_value = "30d", value_parser = unix_ns, requires = "unmapped")]
        from: u64,
    },
    /// Draft a tool map from an MCP server's list of tools; works offline
    Draft(draft::DraftArguments),
    /// Approve one definition of a tool, and no other
    #[command(after_help = "Example:\n  \
                      proofline agent tool pin query 3d40...9f --server crm --tenant acme --reason \
                      'release 4 reviewed' --signer alice=alice.key.pem")]
    Pin(PinArguments),
    /// Approve one more definition of a tool
    #[command(after_help = "Example:\n  \
                      proofline agent tool accept query 71ac...02 --server crm --tenant acme \
                      --reason 'canary of release 5' --signer alice=alice.key.pem")]
    Accept(PinArguments),
}

#[derive(Debug, Args)]
pub(crate) struct PinArguments {
    /// Name of the tool
    tool: String,
    /// SHA-256 of the definition, as in `agent tool list`: 64 hex digits
    #[arg(value_parser = digest)]
    definition: [u8; 32],
    /// MCP server of the tool [default: none]
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    server: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Reason, recorded in the log
    #[arg(long)]
    reason: String,
    #[command(flatten)]
    signing: SigningArguments,
}

fn digest(text: &str) -> Result<[u8; 32], String> {
    let mut digest = [0; 32];
    hex::decode_to_slice(text, &mut digest)
        .map_err(|_| "expected a SHA-256 digest: 64 hex digits".to_owned())?;
    Ok(digest)
}

pub(super) async fn run(
    command: ToolCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        ToolCommand::List {
            tenant,
            unmapped: true,
            from,
            ..
        } => list_unmapped(&tenant, from, &connect()?).await,
        ToolCommand::List {
            tenant, drifted, ..
        } => list(&tenant, drifted, &connect()?).await,
        ToolCommand::Draft(arguments) => draft::run(&arguments).await,
        ToolCommand::Pin(arguments) => {
            submit(
                Action::PinTool(pin(&arguments, false)),
                &arguments.signing,
                &connect()?,
            )
            .await
        }
        ToolCommand::Accept(arguments) => {
            submit(
                Action::PinTool(pin(&arguments, true)),
                &arguments.signing,
                &connect()?,
            )
            .await
        }
    }
}

fn pin(arguments: &PinArguments, beside_others: bool) -> v1::PinTool {
    v1::PinTool {
        tenant_id: arguments.tenant.clone(),
        server_id: arguments.server.clone(),
        tool_name: arguments.tool.clone(),
        definition_sha256: arguments.definition.to_vec(),
        beside_others,
        reason: arguments.reason.clone(),
    }
}

async fn list(tenant: &str, drifted: bool, connection: &Connection) -> Result<CommandOutput> {
    let mut list = views::registry::tools(tenant, connection).await?.value;
    list.tools.retain(|tool| tool.drift || !drifted);
    let headings = [
        "SERVER",
        "TOOL",
        "STATE",
        "NEWEST DEFINITION",
        "SINCE",
        "GOOD",
    ];
    Ok(CommandOutput::new(
        table(headings, list.tools.iter().map(|tool| row(tool.0.clone()))),
        list,
    ))
}

fn server_and_name(tool: &str) -> (&str, &str) {
    tool.rsplit_once('/').unwrap_or(("", tool))
}

async fn list_unmapped(
    tenant: &str,
    from_unix_ns: u64,
    connection: &Connection,
) -> Result<CommandOutput> {
    let maps = ToolMapArguments::default()
        .load_with_activated(connection)
        .await?;
    let maps = maps.selection.tools.over_shipped();
    let filter = CallFilter {
        from_unix_ns: Some(from_unix_ns),
        ..CallFilter::default()
    };
    let found = CallQuery {
        tenant,
        filter: &filter,
        limit: RowLimit::All,
        purpose: "tools without a map",
        connection,
    }
    .run(|| ())
    .await?;

    let mut tools = BTreeMap::<_, Decimal>::new();
    for row in found.calls.iter() {
        let row = row?;
        let (server, name) = server_and_name(&row.tool);
        let has_run = row.call.fate() == Fate::Ran || row.outcome == CallOutcome::RanDespiteBlock;
        if has_run && !maps.describes(server, name) {
            tools.entry(row.tool.clone()).or_default().0 += 1;
        }
    }

    let (note, exit) = query_result::basis_of_scan(found.summary.as_ref(), &found.unserved_logs);
    let text = table(
        ["SERVER", "TOOL", "CALLS"],
        tools.iter().map(|(tool, calls)| {
            let (server, name) = server_and_name(tool);
            [server.to_owned(), name.to_owned(), calls.to_string()]
        }),
    );
    let summary = found.summary;
    Ok(CommandOutput::new(text, UnmappedTools { tools, summary })
        .with_note(note)
        .with_exit(exit))
}

fn row(tool: v1::ToolSummary) -> [String; 6] {
    let state = match (tool.drift, tool.pinned_sha256.is_empty()) {
        (true, _) => "drift",
        (false, true) => "as first seen",
        (false, false) => "pinned",
    };
    let good = if tool.pinned_sha256.is_empty() {
        vec![tool.first_sha256]
    } else {
        tool.pinned_sha256
    };
    let good: Vec<String> = good.iter().map(hex::encode).collect();
    let since = if tool.newest_unix_ns == 0 {
        String::new()
    } else {
        describe::time(tool.newest_unix_ns)
    };
    let state = if tool.reported_by.is_empty() {
        state.to_owned()
    } else {
        format!("{state}, as {} reports", tool.reported_by)
    };
    [
        tool.server_id,
        tool.tool_name,
        state,
        hex::encode(&tool.newest_sha256),
        since,
        good.join(" "),
    ]
}
