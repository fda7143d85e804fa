//! `proofline access role`

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection};

use crate::{
    arguments::SigningArguments,
    command::signing::submit,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum RoleCommand {
    /// Grant a role to a client certificate; it decides what the holder may call
    #[command(after_help = "Example:\n  \
                            proofline access role grant spiffe://acme.example/auditor auditor \
                            --tenant acme --signer alice=a.pem")]
    Grant(RoleArguments),
    /// Revoke a role of a client certificate
    #[command(after_help = "Example:\n  \
                            proofline access role revoke spiffe://acme.example/auditor auditor \
                            --tenant acme --signer alice=a.pem")]
    Revoke(RoleArguments),
    /// List the roles of client certificates. `access collector list` shows the collectors
    #[command(after_help = "Example:\n  proofline access role list")]
    List,
}

#[derive(Debug, Args)]
pub(crate) struct RoleArguments {
    /// SPIFFE id in the client certificate
    spiffe_id: String,
    /// Role of the certificate
    #[arg(value_enum)]
    role: RoleName,
    /// Tenant whose data the role covers, or '*' for all
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    #[command(flatten)]
    pub(crate) signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum RoleName {
    Collector,
    Auditor,
    Responder,
    Operator,
    Console,
}

impl From<RoleName> for v1::Role {
    fn from(name: RoleName) -> Self {
        match name {
            RoleName::Collector => Self::Collector,
            RoleName::Auditor => Self::Auditor,
            RoleName::Responder => Self::Responder,
            RoleName::Operator => Self::Operator,
            RoleName::Console => Self::Console,
        }
    }
}

pub(super) async fn run(command: RoleCommand, connection: &Connection) -> Result<CommandOutput> {
    let (action, signing) = match command {
        RoleCommand::Grant(arguments) => (
            Action::GrantRole(v1::GrantRole {
                grant: Some(grant(&arguments)),
            }),
            arguments.signing,
        ),
        RoleCommand::Revoke(arguments) => (
            Action::RevokeRole(v1::RevokeRole {
                grant: Some(grant(&arguments)),
            }),
            arguments.signing,
        ),
        RoleCommand::List => return list(connection).await,
    };
    submit(action, &signing, connection).await
}

pub(crate) async fn list(connection: &Connection) -> Result<CommandOutput> {
    let list = views::registry::roles(connection).await?.value;
    let rows = list.grants.iter().map(|grant| {
        [
            grant.spiffe_id.clone(),
            grant.role().label().to_ascii_lowercase(),
            grant.tenant_id.clone(),
        ]
    });
    Ok(CommandOutput::new(
        table(["IDENTITY", "ROLE", "TENANT"], rows),
        list,
    ))
}

fn grant(arguments: &RoleArguments) -> v1::RoleGrant {
    v1::RoleGrant {
        spiffe_id: arguments.spiffe_id.clone(),
        role: v1::Role::from(arguments.role).into(),
        tenant_id: arguments.tenant.clone(),
    }
}
