//! `proofline connect` and `proofline doctor`, which `proofline-guard` has too. Here they also know
//! development clusters.

mod local_relay;

use anyhow::{Result, bail};
use proofline_connect::command::{ExitStatus, Outcome, connect, doctor};
pub(crate) use proofline_connect::command::{connect::ConnectArguments, doctor::DoctorArguments};
use proofline_views::Document;

use self::local_relay::OwnRelay;
use crate::{
    arguments::GlobalOptions,
    exit::{Exit, UsageError},
    output::CommandOutput,
};

pub(super) async fn run(
    arguments: ConnectArguments,
    global: &GlobalOptions,
) -> Result<CommandOutput> {
    if let Some(error) = arguments.usage_error() {
        bail!(UsageError(error));
    }
    connect::run(arguments, OwnRelay::new(global))
        .await
        .map(output)
}

pub(super) async fn doctor(arguments: DoctorArguments) -> Result<CommandOutput> {
    doctor::run(arguments).await.map(output)
}

fn output(outcome: Outcome<impl Document + Send + Sync + 'static>) -> CommandOutput {
    let exit = match outcome.status {
        ExitStatus::Done => Exit::Done,
        ExitStatus::NeedsAdministrator => Exit::Denied,
        ExitStatus::CheckFailed => Exit::Degraded,
    };
    CommandOutput::new(outcome.text, outcome.report)
        .with_note(outcome.note)
        .with_exit(exit)
}
