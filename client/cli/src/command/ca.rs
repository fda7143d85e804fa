//! `proofline ca`: the certificate authority of a ledger.

use anyhow::Result;
use proofline_joining::CaCommand;
use proofline_verifier::escape;
use serde_json::json;

use crate::{connection::Connection, output::CommandOutput};

pub(super) async fn run(command: CaCommand, connect: impl FnOnce() -> Result<Connection>) -> Result<CommandOutput> {
    let mut steps = Vec::new();
    let result = command.run(|| Ok(connect()?.client.clone()), |step| steps.push(step)).await;
    let text = steps.iter().map(|step| format!("{}\n", escape(&step.to_string()))).collect();
    let output = CommandOutput::new("proofline.ca/v1", json!({ "steps": steps }), text);
    match result {
        Ok(()) => Ok(output),
        Err(error) if steps.is_empty() => Err(error),
        Err(error) => Ok(output.with_error(error)),
    }
}
