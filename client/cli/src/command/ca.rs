//! `proofline ca`: the certificate authority of a ledger.

use anyhow::Result;
use proofline_joining::CaCommand;
use proofline_verifier::escape;
use proofline_views::{Connection, report::admin::CaReport};

use crate::output::CommandOutput;

pub(super) async fn run(
    command: CaCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    let mut steps = Vec::new();
    let result = command
        .run(|| Ok(connect()?.client.clone()), |step| steps.push(step))
        .await;

    let text = steps
        .iter()
        .map(|step| format!("{}\n", escape(&step.to_string())))
        .collect();
    let has_steps = !steps.is_empty();
    let output = CommandOutput::new(text, CaReport { steps });
    match result {
        Ok(()) => Ok(output),
        Err(error) if !has_steps => Err(error),
        Err(error) => Ok(output.with_error(error)),
    }
}
