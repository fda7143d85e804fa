//! `proofline access collector`

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection};

use crate::{
    arguments::{PublicKeyArguments, SigningArguments, VantageName},
    command::signing::submit,
    output::{CommandOutput, facts, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum CollectorCommand {
    /// Register a collector, or replace its key and scope
    #[command(
        after_help = "Example:\n  proofline access collector register gateway --key gateway.key.pem \
        --spiffe-id spiffe://acme.example/collector/gateway --tenant acme --vantage gateway-observed --signer alice=alice.key.pem"
    )]
    Register(Box<CollectorRegistration>),
    /// Revoke a collector: the ledger then rejects everything that it signs
    #[command(after_help = "Example:\n  \
                      proofline access collector revoke gateway --reason 'host compromised' \
                      --signer alice=alice.key.pem")]
    Revoke {
        /// Collector id
        id: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Switch the leader's check of a collector's events for secrets and e-mail addresses
    #[command(after_help = "\
The leader rejects each such event of a collector that does not run Proofline's privacy filter. The check is on for new collectors. \
Let a collector deliver its journal before you switch it on: events that are signed cannot be corrected.

Example:
  proofline access collector privacy-check gateway on --tenant acme --reason 'journal drained'")]
    PrivacyCheck {
        /// Collector id
        id: String,
        /// Whether to check
        #[arg(value_parser = ["on", "off"])]
        state: String,
        /// Tenant of the collector
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Exempt a gateway that states its intents itself from the tool maps, or end that
    #[command(after_help = "\
While tool maps are active, the ledger allows only calls that they have read. For an exempt collector, the rules see \
only what the collector states.

Example:
  proofline access collector map-exemption gateway on --tenant acme --reason 'states verbs and resources itself'")]
    MapExemption {
        /// Collector id
        id: String,
        /// Whether it is exempt
        #[arg(value_parser = ["on", "off"])]
        state: String,
        /// Tenant of the collector
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// List collectors
    #[command(after_help = "Examples:\n  \
                      proofline access collector list\n  \
                      proofline access collector list --tenant acme")]
    List {
        /// List only collectors of this tenant [default: all, which needs a role for all tenants]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
    },
    /// Show the newest batch of a lane; needs the collector's own certificate
    #[command(after_help = "Example:\n  proofline access collector head gateway --lane 0")]
    Head {
        /// Collector id
        id: String,
        /// Lane
        #[arg(long, default_value_t = 0)]
        lane: u32,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CollectorRegistration {
    /// Collector id
    id: String,
    #[command(flatten)]
    public_key: PublicKeyArguments,
    /// SPIFFE id in the collector's client certificate
    #[arg(long, value_name = "URI")]
    spiffe_id: String,
    /// Tenant whose events it may send
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Agent whose events it may send, repeatable
    #[arg(long = "agent", value_name = "AGENT_ID", default_value = "*")]
    agents: Vec<String>,
    /// Where it observes events, repeatable
    #[arg(long = "vantage", value_enum, default_value = "self-reported")]
    vantages: Vec<VantageName>,
    /// Limit of events per hour; 0 means the ledger's default
    #[arg(long, default_value_t = 0)]
    events_per_hour: u64,
    /// Limit of new sessions per hour; 0 means the ledger's default
    #[arg(long, default_value_t = 0)]
    sessions_per_hour: u64,
    /// Limit of payload bytes per hour that events commit to; 0 means the ledger's default
    #[arg(long, default_value_t = 0)]
    payload_bytes_per_hour: u64,
    /// Forbid it to mark events as history, which no rule stops
    #[arg(long)]
    no_history: bool,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(
    command: CollectorCommand,
    connection: &Connection,
) -> Result<CommandOutput> {
    match command {
        CollectorCommand::Register(arguments) => register(*arguments, connection).await,
        CollectorCommand::Revoke {
            id,
            reason,
            signing,
        } => {
            let action = Action::RevokeCollector(v1::RevokeCollector {
                collector_id: id,
                reason,
            });
            submit(action, &signing, connection).await
        }
        CollectorCommand::PrivacyCheck {
            id,
            state,
            tenant,
            reason,
            signing,
        } => {
            let action = Action::SetPrivacyCheck(v1::SetPrivacyCheck {
                tenant_id: tenant,
                collector_id: id,
                enabled: state == "on",
                reason,
            });
            submit(action, &signing, connection).await
        }
        CollectorCommand::MapExemption {
            id,
            state,
            tenant,
            reason,
            signing,
        } => {
            let action = Action::SetMapExemption(v1::SetMapExemption {
                tenant_id: tenant,
                collector_id: id,
                exempt: state == "on",
                reason,
            });
            submit(action, &signing, connection).await
        }
        CollectorCommand::List { tenant } => list(tenant.as_deref(), connection).await,
        CollectorCommand::Head { id, lane } => head(id, lane, connection).await,
    }
}

async fn register(
    arguments: CollectorRegistration,
    connection: &Connection,
) -> Result<CommandOutput> {
    let action = Action::RegisterCollector(v1::RegisterCollector {
        public_key: arguments.public_key.load()?,
        collector_id: arguments.id,
        spiffe_id: arguments.spiffe_id,
        tenant_id: arguments.tenant,
        agents: arguments.agents,
        vantages: arguments
            .vantages
            .into_iter()
            .map(|name| v1::Vantage::from(name).into())
            .collect(),
        events_per_hour: arguments.events_per_hour,
        sessions_per_hour: arguments.sessions_per_hour,
        payload_bytes_per_hour: arguments.payload_bytes_per_hour,
        no_history: arguments.no_history,
    });
    submit(action, &arguments.signing, connection).await
}

pub(crate) async fn list(tenant: Option<&str>, connection: &Connection) -> Result<CommandOutput> {
    let list = views::collector::list(tenant, connection).await?.value;
    Ok(CommandOutput::new(
        table(
            HEADINGS,
            list.collectors.iter().map(|collector| row(collector)),
        ),
        list,
    ))
}

const HEADINGS: [&str; 6] = [
    "COLLECTOR",
    "TENANT",
    "IDENTITY",
    "AGENTS",
    "PUBLIC KEY",
    "STATE",
];

fn row(collector: &v1::CollectorSummary) -> [String; 6] {
    let registration = collector.registration.clone().unwrap_or_default();
    let key: String = hex::encode(&registration.public_key)
        .chars()
        .take(16)
        .collect();
    let state = match collector.revoked_at_index {
        0 => {
            let settings = [
                (registration.no_history, ", no history"),
                (collector.privacy_check, ", privacy check"),
                (collector.map_exempt, ", exempt from tool maps"),
            ];
            let settings = settings.into_iter().filter(|(is_set, _)| *is_set);
            let settings: String = settings.map(|(_, text)| text).collect();
            format!("registered at {}{settings}", collector.valid_from_index)
        }
        at => format!("revoked at {at}"),
    };
    [
        registration.collector_id,
        registration.tenant_id,
        registration.spiffe_id,
        registration.agents.join(" "),
        key,
        state,
    ]
}

async fn head(id: String, lane: u32, connection: &Connection) -> Result<CommandOutput> {
    let lane = views::collector::head(&id, lane, connection).await?.value;
    let last = lane.head.last.clone().unwrap_or_default();
    let text = facts([
        ("lane", lane.state.to_owned()),
        ("epoch", lane.head.epoch.to_string()),
        (
            "last batch",
            format!("{} of epoch {}", last.sequence, last.epoch),
        ),
        ("digest", hex::encode(&last.digest)),
    ]);
    Ok(CommandOutput::new(text, lane))
}
