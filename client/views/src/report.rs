//! The documents of commands that change the ledger or work on local files. The CLI fills them in;
//! they are here so that one list has every schema.

pub mod admin;
pub use proofline_connect::report as agents;
pub mod evidence;
pub mod ingest;
pub mod rules;

use schemars::JsonSchema;
use serde::Serialize;

/// The error that ended a command. It is printed on one line, after any lines of a stream.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ErrorReport {
    /// The ledger's reason code, or else the name of the exit code.
    pub code: &'static str,
    pub message: String,
    /// What to do next.
    pub hint: Option<String>,
}

/// A shell completion script.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CompletionScript {
    pub script: String,
}
