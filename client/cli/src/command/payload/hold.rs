//! `proofline payload hold`

use anyhow::Result;
use clap::{Args, Subcommand, ValueEnum};
use proofline_proto::v1::{self, command::Action};
use proofline_views::{self as views, Connection, Listing, describe, retention::WaitingErasures};

use crate::{
    arguments::SigningArguments,
    command::signing::submit,
    output::{CommandOutput, table, waiting_lines},
};

#[derive(Debug, Subcommand)]
pub(crate) enum HoldCommand {
    /// Protect payloads from erasure; each containment does so by itself
    #[command(after_help = "Example:\n  \
                      proofline payload hold place session run-42 --tenant acme --matter 'case 12' \
                      --authority 'district court' --signer rita=rita.key.pem")]
    Place(Box<HoldArguments>),
    /// Release a hold, and carry out the erasures that wait only for it; takes two responder keys
    #[command(after_help = "Example:\n  \
                      proofline payload hold release 3 --reason 'case settled' --signer \
                      rita=rita.key.pem --signer sam=sam.key.pem")]
    Release {
        /// Number of the hold
        id: u64,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// List the holds in force, and the erasures that wait
    #[command(after_help = "Example:\n  proofline payload hold list --tenant acme")]
    List {
        /// Tenant
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Also list released holds
        #[arg(long)]
        released: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct HoldArguments {
    /// What to protect
    #[arg(value_enum)]
    kind: HoldTargetKind,
    /// Id, as in events; omit it for a tenant
    #[arg(default_value = "", hide_default_value = true)]
    id: String,
    /// Tenant
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
    /// Case or matter that the hold is for
    #[arg(long)]
    matter: String,
    /// Court, authority or person that ordered the hold
    #[arg(long)]
    authority: String,
    #[command(flatten)]
    signing: SigningArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum HoldTargetKind {
    Session,
    Agent,
    Credential,
    Server,
    Tenant,
}

impl From<HoldTargetKind> for v1::TargetKind {
    fn from(kind: HoldTargetKind) -> Self {
        match kind {
            HoldTargetKind::Session => Self::Session,
            HoldTargetKind::Agent => Self::Agent,
            HoldTargetKind::Credential => Self::Credential,
            HoldTargetKind::Server => Self::Server,
            HoldTargetKind::Tenant => Self::Tenant,
        }
    }
}

pub(super) async fn run(command: HoldCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        HoldCommand::Place(arguments) => {
            let HoldArguments {
                kind,
                id,
                tenant,
                matter,
                authority,
                signing,
            } = *arguments;
            let target = v1::Target {
                kind: v1::TargetKind::from(kind).into(),
                tenant_id: tenant,
                id,
            };

            let action = |target| {
                Action::PlaceHold(v1::PlaceHold {
                    target: Some(target),
                    matter: matter.clone(),
                    authority: authority.clone(),
                })
            };
            let target = crate::command::signing::cover_older_spellings(
                &target, action, &signing, connection,
            )
            .await?;
            submit(action(target), &signing, connection).await
        }
        HoldCommand::Release {
            id,
            reason,
            signing,
        } => {
            let action = Action::ReleaseHold(v1::ReleaseHold {
                hold_id: id,
                reason,
            });
            submit(action, &signing, connection).await
        }
        HoldCommand::List { tenant, released } => holds(&tenant, released, connection).await,
    }
}

pub(crate) async fn holds(
    tenant: &str,
    released: bool,
    connection: &Connection,
) -> Result<CommandOutput> {
    let mut list = views::retention::holds(tenant, Listing::all_if(released), connection)
        .await?
        .value;
    if tenant != "*" {
        list.waiting = WaitingErasures::read(tenant, connection).await;
    }

    let rows = list.holds.iter().map(|hold| {
        let state = if hold.released_by_index == 0 {
            "in force".to_owned()
        } else {
            format!("released by entry {}", hold.released_by_index)
        };
        let target = hold
            .target
            .as_ref()
            .map_or_else(String::new, describe::target);
        [
            hold.hold_id.to_string(),
            target,
            hold.matter.clone(),
            hold.authority.clone(),
            hold.placed_index.to_string(),
            state,
        ]
    });
    Ok(CommandOutput::new(
        table(
            ["ID", "HELD", "MATTER", "AUTHORITY", "PLACED BY", "STATE"],
            rows,
        ) + &waiting_lines(&list.waiting),
        list,
    ))
}
