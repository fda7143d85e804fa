//! `proofline agent server`

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection, describe};

use crate::{
    arguments::SigningArguments,
    command::signing::submit,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum ServerCommand {
    /// Register an MCP server; rules may still object to one without --approved
    #[command(after_help = "Example:\n  \
                      proofline agent server register mcp-files --tenant acme --approved \
                      --business-owner ops --technical-owner it --signer alice=alice.key.pem")]
    Register(Box<ServerArguments>),
    /// List MCP servers, also unregistered ones that events name
    #[command(after_help = "Example:\n  proofline agent server list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ServerArguments {
    /// Id, as in events
    id: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Display name
    #[arg(long, default_value = "")]
    name: String,
    /// Who is responsible for its use
    #[arg(long, default_value = "")]
    business_owner: String,
    /// Who operates it
    #[arg(long, default_value = "")]
    technical_owner: String,
    /// Approve it for use by agents
    #[arg(long)]
    approved: bool,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(command: ServerCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        ServerCommand::Register(arguments) => register(*arguments, connection).await,
        ServerCommand::List { tenant } => list(&tenant, connection).await,
    }
}

async fn register(arguments: ServerArguments, connection: &Connection) -> Result<CommandOutput> {
    let server = v1::RegisterServer {
        tenant_id: arguments.tenant,
        server_id: arguments.id,
        name: arguments.name,
        business_owner: arguments.business_owner,
        technical_owner: arguments.technical_owner,
        approved: arguments.approved,
    };
    let action = Action::RegisterServer(server);
    submit(action, &arguments.signing, connection).await
}

async fn list(tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let list = views::registry::servers(tenant, connection).await?.value;
    let headings = [
        "SERVER",
        "STATE",
        "FIRST SEEN",
        "BUSINESS OWNER",
        "TECHNICAL OWNER",
    ];
    Ok(CommandOutput::new(
        table(
            headings,
            list.servers.iter().map(|server| row(server.0.clone())),
        ),
        list,
    ))
}

fn row(summary: v1::ServerSummary) -> [String; 5] {
    let state = match &summary.registration {
        None => "unregistered",
        Some(registration) if registration.approved => "approved",
        Some(_) => "registered",
    };
    let seen = describe::time(summary.first_seen_unix_ns);
    let registration = summary.registration.unwrap_or_default();
    [
        summary.server_id,
        state.to_owned(),
        seen,
        registration.business_owner,
        registration.technical_owner,
    ]
}
