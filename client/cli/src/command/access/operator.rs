//! `proofline access operator`

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use proofline_client::Link;
use proofline_proto::v1::{self, command::Action};
use serde_json::json;

use crate::{
    arguments::{PublicKeyArguments, SigningArguments},
    command::signing::submit,
    connection::Connection,
    form,
    output::{CommandOutput, table},
};

const PAGE_SIZE: u32 = 500;

#[derive(Debug, Subcommand)]
pub(crate) enum OperatorCommand {
    /// Register an operator's signing key, or replace the key and its roles
    #[command(after_help = "Example:\n  proofline access operator register carol --public-key 3d40... --role registrar \
        --signer alice=alice.key.pem --signer bob=bob.key.pem")]
    Register {
        /// Operator id
        id: String,
        #[command(flatten)]
        public_key: PublicKeyArguments,
        /// Role of the signing key, which decides what it may sign, repeatable
        #[arg(long = "role", value_enum, required = true)]
        roles: Vec<OperatorRoleName>,
        /// This person's subject in events; operators cannot approve their own requests
        #[arg(long, default_value = "")]
        subject: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Revoke an operator's signing key
    #[command(after_help = "Example:\n  proofline access operator revoke carol --reason left --signer alice=a.pem --signer bob=b.pem")]
    Revoke {
        /// Operator id
        id: String,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// List the operators with the roles of their signing keys
    #[command(after_help = "Example:\n  proofline access operator list")]
    List,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OperatorRoleName {
    Registrar,
    Responder,
}

impl From<OperatorRoleName> for v1::OperatorRole {
    fn from(name: OperatorRoleName) -> Self {
        match name {
            OperatorRoleName::Registrar => Self::Registrar,
            OperatorRoleName::Responder => Self::Responder,
        }
    }
}

pub(super) async fn run(command: OperatorCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        OperatorCommand::Register { id, public_key, roles, subject, signing } => {
            let roles = roles.into_iter().map(|name| v1::OperatorRole::from(name).into()).collect();
            let operator = v1::OperatorKey { operator_id: id, public_key: public_key.load()?, roles, subject };
            submit(Action::RegisterOperator(v1::RegisterOperator { operator: Some(operator) }), &signing, connection).await
        }
        OperatorCommand::Revoke { id, reason, signing } => {
            submit(Action::RevokeOperator(v1::RevokeOperator { operator_id: id, reason }), &signing, connection).await
        }
        OperatorCommand::List => list(connection).await,
    }
}

pub(crate) async fn list(connection: &Connection) -> Result<CommandOutput> {
    let ask = |link: Link, after_operator_id| {
        let request = v1::ListOperatorsRequest { after_operator_id, page_size: PAGE_SIZE };
        async move { link.control_api().list_operators(request).await }
    };
    let found = connection.all_pages(ask, |page| (page.operators, page.next_after)).await?;
    let json = found.iter().map(|it| form::to_json("OperatorSummary", it)).collect::<Result<Vec<_>, _>>()?;
    Ok(CommandOutput::new("proofline.operators/v1", json!({ "operators": json }), table(HEADINGS, found.iter().map(row))))
}

const HEADINGS: [&str; 5] = ["OPERATOR", "ROLES", "SUBJECT", "PUBLIC KEY", "STATE"];

fn row(summary: &v1::OperatorSummary) -> [String; 5] {
    let operator = summary.operator.clone().unwrap_or_default();
    let roles: Vec<_> = operator.roles().map(|role| role.as_str_name().trim_start_matches("OPERATOR_ROLE_").to_ascii_lowercase()).collect();
    let key: String = hex::encode(&operator.public_key).chars().take(16).collect();
    let state = match summary.revoked_at_index {
        0 => "registered".to_owned(),
        at => format!("revoked at {at}"),
    };
    [operator.operator_id, roles.join(" "), operator.subject, key, state]
}
