//! `proofline evidence controls`

use proofline_verifier::controls;
use serde_json::json;

use crate::output::{CommandOutput, table};

pub(super) fn run() -> CommandOutput {
    let rows = controls().map(|it| [it.id.to_owned(), it.source.to_owned(), it.shows.to_owned()]);
    let json: Vec<_> = controls().map(|it| json!({ "id": it.id, "source": it.source, "shows": it.shows })).collect();
    CommandOutput::new("proofline.controls/v1", json!({ "controls": json }), table(["CONTROL", "SOURCE", "WHAT THE LEDGER SHOWS"], rows))
}
