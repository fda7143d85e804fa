//! `proofline agent purpose`

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use proofline_proto::{
    clock,
    v1::{self, command::Action},
};
use proofline_verifier::rfc3339_of_nanoseconds;
use proofline_views::{self as views, Connection};

use crate::{
    arguments::SigningArguments,
    command::signing::submit,
    output::{CommandOutput, table},
};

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
    #[command(
        after_help = "Example:\n  proofline agent purpose declare refunds --tenant acme --tool lookup --tool refund --resource 'crm://orders/*' \\\n      --classification-max confidential --valid-days 90 --signer alice=alice.key.pem"
    )]
    Declare(Box<PurposeArguments>),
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
        PurposeCommand::Declare(it) => declare(*it, connection).await,
        PurposeCommand::List { tenant } => purposes(&tenant, connection).await,
    }
}

async fn purposes(tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let list = views::registry::purposes(tenant, connection).await?.value;
    let any = |names: &[String]| if names.is_empty() { "any".to_owned() } else { names.join(" ") };
    let rows = list.purposes.iter().map(|it| {
        let ends = if it.expires_unix_ns == 0 { "never".to_owned() } else { rfc3339_of_nanoseconds(it.expires_unix_ns) };
        [it.purpose_id.clone(), any(&it.allowed_tools), any(&it.allowed_resources), any(&it.regions), ends, it.description.clone()]
    });
    let headings = ["PURPOSE", "TOOLS", "RESOURCES", "REGIONS", "ENDS", "DESCRIPTION"];
    Ok(CommandOutput::new(table(headings, rows), list))
}

async fn declare(arguments: PurposeArguments, connection: &Connection) -> Result<CommandOutput> {
    let PurposeArguments { id, tenant, tools, resources, classification_max, regions, valid_days, description, signing } = arguments;
    let expires_unix_ns = match valid_days {
        Some(days) => clock::unix_ns_after(DAY * days),
        None => 0,
    };
    let classification = classification_max.map_or(v1::Classification::Unspecified, |name| match name {
        ClassificationName::Public => v1::Classification::Public,
        ClassificationName::Internal => v1::Classification::Internal,
        ClassificationName::Confidential => v1::Classification::Confidential,
        ClassificationName::Restricted => v1::Classification::Restricted,
    });
    let declared = v1::DeclarePurpose {
        tenant_id: tenant,
        purpose_id: id,
        allowed_tools: tools,
        allowed_resources: resources,
        classification_max: classification.into(),
        regions,
        expires_unix_ns,
        description,
    };
    submit(Action::DeclarePurpose(declared), &signing, connection).await
}
