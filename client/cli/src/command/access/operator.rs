//! `proofline access operator`

use anyhow::Result;
use clap::{Subcommand, ValueEnum};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection};

use crate::{
    arguments::{PublicKeyArguments, SigningArguments},
    command::signing::submit,
    output::{CommandOutput, table},
};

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
        /// This person's subject in events, or their e-mail address; operators cannot approve their own requests
        #[arg(long, default_value = "")]
        subject: String,
        /// Tenant whose key gives the pseudonym of an address
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: Option<String>,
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
        OperatorCommand::Register { id, public_key, roles, subject, tenant, signing } => {
            let subject = views::names::operator_subject(tenant.as_deref(), &subject, connection)?;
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
    let list = views::registry::operators(connection).await?.value;
    let active = list.operators.iter().filter(|it| it.revoked_at_index == 0).filter_map(|it| it.operator.as_ref());
    let note = active.filter_map(clear_subject_warning).collect::<Vec<_>>().join("\n");
    Ok(CommandOutput::new(table(HEADINGS, list.operators.iter().map(|operator| row(operator))), list).with_note(note))
}

/// Warns of an operator whose subject is an address, which the ledger cannot match with the pseudonym in events.
pub(crate) fn clear_subject_warning(operator: &v1::OperatorKey) -> Option<String> {
    proofline_client::has_address(&operator.subject).then(|| {
        format!(
            "warning: the log has the address of operator {} in clear, while events have its pseudonym, so the ledger cannot stop them from \
             approving their own calls. Register them again with `proofline access operator register --subject ADDRESS --tenant TENANT`",
            proofline_verifier::escape(&operator.operator_id)
        )
    })
}

const HEADINGS: [&str; 5] = ["OPERATOR", "ROLES", "SUBJECT", "PUBLIC KEY", "STATE"];

fn row(summary: &v1::OperatorSummary) -> [String; 5] {
    let operator = summary.operator.clone().unwrap_or_default();
    let roles: Vec<_> = operator.roles().map(|role| role.label().to_ascii_lowercase()).collect();
    let key: String = hex::encode(&operator.public_key).chars().take(16).collect();
    let state = match summary.revoked_at_index {
        0 => "registered".to_owned(),
        at => format!("revoked at {at}"),
    };
    [operator.operator_id, roles.join(" "), operator.subject, key, state]
}
