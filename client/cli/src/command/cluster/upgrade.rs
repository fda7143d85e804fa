//! `proofline cluster upgrade`

mod preflight;

use anyhow::Result;
use clap::Args;
use proofline_ledger::limits::{APPLY_VERSION, APPLY_VERSION_FINAL};
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::escape;
use proofline_views::Connection;

use crate::{
    arguments::SigningArguments,
    command::{older_clients, signing::submit},
    exit::UsageError,
    output::CommandOutput,
};

#[derive(Debug, Args)]
#[command(after_help = "\
This cannot be undone: older releases cannot open the log afterwards. `proofline cluster status` shows the version in force.

It first warns of health problems, an old backup, shipped packs and tool maps that are out of date, and facts whose meaning changes. \
Warnings do not stop it. To read them before anything changes, give --sign-to. \
It also names the clients that may not read the new version, and then asks in a terminal.

Example:
  proofline cluster upgrade --reason 'new release' --signer alice=alice.key.pem --signer bob=bob.key.pem")]
pub(crate) struct UpgradeArguments {
    /// Apply version to switch to [default: the newest final one]
    #[arg(long, value_name = "VERSION")]
    to: Option<u32>,
    /// Reason, recorded in the log
    #[arg(long, default_value = "")]
    reason: String,
    /// Allow a version that may still change: only for a log that you will delete
    #[arg(long)]
    draft: bool,
    /// Upgrade even if clients may not read the new version. Without it, a terminal asks and a
    /// script fails
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    signing: SigningArguments,
}

pub(super) async fn run(
    arguments: UpgradeArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let to = arguments.to.unwrap_or(APPLY_VERSION_FINAL);
    if to > APPLY_VERSION_FINAL && !arguments.draft {
        let problem = if to > APPLY_VERSION {
            "this release does not know that apply version: upgrade `proofline` first"
        } else {
            "this apply version may still change, and later releases may not open a log that uses \
             it. For a log that you will delete, give --draft"
        };
        return Err(UsageError(problem).into());
    }

    for warning in Box::pin(preflight::warnings(to, connection)).await {
        errln!("warning: {}", escape(&warning));
    }
    let clients = older_clients::read(connection).await;
    let risk = format!("may not read apply version {to}");
    let in_force = connection.with_short_timeout().apply_version().await;
    let is_raised = !in_force.is_ok_and(|version| version >= to);
    let has_older =
        is_raised && older_clients::warn(&clients, &risk, |it| it.apply_version_known < to);
    errln!("note: not checked: the auditors' verifiers, and the other steps in CHANGELOG.md");
    if has_older && !arguments.yes {
        older_clients::confirm()?;
    }

    let action = Action::RaiseApplyVersion(v1::RaiseApplyVersion {
        to,
        reason: arguments.reason,
    });
    submit(action, &arguments.signing, connection).await
}
