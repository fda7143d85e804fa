//! `proofline evidence controls`

use proofline_verifier::controls;
use proofline_views::report::evidence::{ControlList, ControlSummary};

use crate::output::{CommandOutput, table};

pub(super) fn run() -> CommandOutput {
    let rows = controls().map(|it| [it.id.to_owned(), it.source.to_owned(), it.shows.to_owned()]);
    let controls = controls().map(|it| ControlSummary { id: it.id, source: it.source, shows: it.shows }).collect();
    CommandOutput::new(table(["CONTROL", "SOURCE", "WHAT THE LEDGER SHOWS"], rows), ControlList { controls })
}
