//! `proofline agent purpose`

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use proofline_proto::{
    units::DAY_NS,
    v1::{self, command::Action},
};
use proofline_util::clock;
use proofline_verifier::{LogEntry, escape, format_rfc3339, model::call::session_id};
use proofline_views::{
    self as views, Connection,
    error::could_not_check,
    lineage::{self, Window, WindowBound},
    review::{PurposeProposal, StoppedCall},
};

use crate::{
    arguments::{SigningArguments, WindowArguments},
    command::{query_result, signing::submit},
    output::{CommandOutput, facts, table},
};

const STOPPED_SHOWN: usize = 50;
const RECENT_DAYS: u64 = 30;
const DAY: Duration = Duration::from_secs(24 * 3_600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClassificationName {
    Public,
    Internal,
    Confidential,
    Restricted,
}

#[derive(Debug, Subcommand)]
pub(crate) enum PurposeCommand {
    /// Declare what agents may do under this purpose, or replace the declaration
    #[command(after_help = "Example:\n  \
                      proofline agent purpose declare refunds --tenant acme --tool lookup --tool \
                      refund --resource 'crm://orders/*' \\\n      \
                      --classification-max confidential --valid-days 90 --signer \
                      alice=alice.key.pem")]
    Declare(Box<PurposeArguments>),
    /// Propose a purpose from what an agent was allowed to do, and show what it would have stopped
    #[command(after_help = "\
The purpose has room for the allowed calls of the agent and its sub-agents between --from and --to. It is tried on all their calls from \
--from until now, so an earlier --to shows how it would have held up. Nothing is declared: the last line is the command for that.

Example:
  proofline agent purpose propose billing-01 --tenant acme --from 2026-03-01 --to 2026-03-24")]
    Propose {
        /// Agent id
        agent: String,
        /// Tenant of the agent
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Id of the purpose [default: the agent's]
        #[arg(long)]
        id: Option<String>,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// List the declared purposes
    #[command(after_help = "Example:\n  proofline agent purpose list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct PurposeArguments {
    /// Id, as in events
    id: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Allowed tool, repeatable [default: any]
    #[arg(long = "tool", value_name = "NAME")]
    tools: Vec<String>,
    /// Allowed resource, repeatable: a URI, or a prefix and a star [default: any]
    #[arg(long = "resource", value_name = "URI")]
    resources: Vec<String>,
    /// Highest allowed classification of resources
    #[arg(long, value_enum)]
    classification_max: Option<ClassificationName>,
    /// Allowed region of data, repeatable [default: any]
    #[arg(long = "region", value_name = "NAME")]
    regions: Vec<String>,
    /// Highest amount of one call, in minor units [default: any]
    #[arg(long, value_name = "MINOR_UNITS", value_parser = clap::value_parser!(u64).range(1..))]
    amount_max: Option<u64>,
    /// Days until the purpose expires [default: never]
    #[arg(long, value_name = "DAYS")]
    valid_days: Option<u32>,
    /// Description for people
    #[arg(long, default_value = "")]
    description: String,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(command: PurposeCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        PurposeCommand::Declare(arguments) => declare(*arguments, connection).await,
        PurposeCommand::Propose {
            agent,
            tenant,
            id,
            window,
        } => {
            let proposal = views::review::propose_purpose(
                id.as_ref().unwrap_or(&agent),
                &agent,
                &tenant,
                &window.into(),
                connection,
            )
            .await?
            .value;
            let exit = query_result::exit_of(proposal.summary.completeness());
            Ok(CommandOutput::new(proposal_text(&proposal), proposal).with_exit(exit))
        }
        PurposeCommand::List { tenant } => purposes(&tenant, connection).await,
    }
}

fn any(names: &[String]) -> String {
    if names.is_empty() {
        "any".to_owned()
    } else {
        names.join(" ")
    }
}

fn amount(purpose: &v1::DeclarePurpose) -> String {
    if purpose.amount_max_minor == 0 {
        "any".to_owned()
    } else {
        format!("{} minor units", purpose.amount_max_minor)
    }
}

fn proposal_text(proposal: &PurposeProposal) -> String {
    let purpose = &proposal.purpose.0;
    let stopped = &proposal.stopped;

    let classification = purpose
        .classification_max()
        .label()
        .to_ascii_lowercase()
        .replace("unspecified", "any");
    let mut text = facts([
        ("from", format!("{} allowed calls", proposal.calls_allowed)),
        ("tools", any(&purpose.allowed_tools)),
        ("resources", any(&purpose.allowed_resources)),
        ("classification", classification),
        ("regions", any(&purpose.regions)),
        ("amount", amount(purpose)),
        (
            "would have stopped",
            format!("{} of {} calls", stopped.len(), proposal.calls_checked),
        ),
    ]);

    if !stopped.is_empty() {
        let row = |call: &StoppedCall| {
            [
                call.index.to_string(),
                call.session_id.clone(),
                call.tool.clone(),
                call.verdict.to_owned(),
                call.limits.join(", "),
            ]
        };
        let headings = ["ENTRY", "SESSION", "TOOL", "VERDICT THEN", "OUTSIDE BY"];
        let rows = stopped.iter().take(STOPPED_SHOWN).map(row);
        text += &format!("\n{}", table(headings, rows));
    }
    if stopped.len() > STOPPED_SHOWN {
        text += &format!(
            "and {} more, which --output json lists\n",
            stopped.len() - STOPPED_SHOWN
        );
    }

    format!(
        "{text}\n{}\n{}\n",
        query_result::summary(&proposal.summary),
        proposal.command
    )
}

async fn purposes(tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let list = views::registry::purposes(tenant, connection).await?.value;
    let rows = list.purposes.iter().map(|purpose| {
        let ends = if purpose.expires_unix_ns == 0 {
            "never".to_owned()
        } else {
            format_rfc3339(purpose.expires_unix_ns)
        };
        [
            purpose.purpose_id.clone(),
            any(&purpose.allowed_tools),
            any(&purpose.allowed_resources),
            any(&purpose.regions),
            amount(purpose),
            ends,
            purpose.description.clone(),
        ]
    });

    let headings = [
        "PURPOSE",
        "TOOLS",
        "RESOURCES",
        "REGIONS",
        "AMOUNT",
        "ENDS",
        "DESCRIPTION",
    ];
    Ok(CommandOutput::new(table(headings, rows), list))
}

async fn declare(arguments: PurposeArguments, connection: &Connection) -> Result<CommandOutput> {
    let expires_unix_ns = match arguments.valid_days {
        Some(days) => clock::unix_ns_after(DAY * days),
        None => 0,
    };
    let classification = match arguments.classification_max {
        None => v1::Classification::Unspecified,
        Some(ClassificationName::Public) => v1::Classification::Public,
        Some(ClassificationName::Internal) => v1::Classification::Internal,
        Some(ClassificationName::Confidential) => v1::Classification::Confidential,
        Some(ClassificationName::Restricted) => v1::Classification::Restricted,
    };

    let declared = v1::DeclarePurpose {
        tenant_id: arguments.tenant,
        purpose_id: arguments.id,
        allowed_tools: arguments.tools,
        allowed_resources: arguments.resources,
        classification_max: classification.into(),
        regions: arguments.regions,
        expires_unix_ns,
        description: arguments.description,
        amount_max_minor: arguments.amount_max.unwrap_or(0),
    };
    // Signing into a file also works offline.
    match undeclared_in_use(&declared, &connection.with_short_timeout()).await {
        Ok(undeclared) => undeclared.iter().for_each(|(purpose, sessions)| {
            errln!(
                "warning: once the tenant has declared a purpose, the pack denies all others. That \
                 stops {}, which {} named in the last {RECENT_DAYS} days. Declare it too",
                escape(purpose),
                views::describe::count(sessions.len(), "session")
            );
        }),
        Err(error) => errln!(
            "warning: {}",
            could_not_check("which other purposes are in use", &error)
        ),
    }

    let action = Action::DeclarePurpose(declared);
    submit(action, &arguments.signing, connection).await
}

/// Before a tenant's first declaration, finds the recent sessions of each other purpose.
async fn undeclared_in_use(
    declared: &v1::DeclarePurpose,
    connection: &Connection,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let tenant = &declared.tenant_id;
    let mut sessions = BTreeMap::<_, BTreeSet<_>>::new();
    if !views::registry::purposes(tenant, connection)
        .await?
        .value
        .purposes
        .is_empty()
    {
        return Ok(sessions);
    }

    // The pack marks the first call of each such session.
    let keys = [lineage::key(
        tenant,
        v1::Dimension::Rule,
        "ASI01-purpose-undeclared",
    )];
    let window = Window {
        from: Some(WindowBound::UnixNs(
            clock::now_unix_ns() - RECENT_DAYS * DAY_NS,
        )),
        to: None,
        purpose: "first declaration of a purpose".to_owned(),
    };
    let count = |entry: &LogEntry| {
        if let Some(purpose) = entry
            .purpose_ids()
            .find(|id| !id.is_empty() && *id != declared.purpose_id)
        {
            let of_purpose = sessions.entry(purpose.to_owned()).or_default();
            of_purpose.insert(session_id(entry).to_owned());
        }
    };
    lineage::each_entry(&keys, &window, connection, count).await?;
    Ok(sessions)
}
