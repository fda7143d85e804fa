//! What calls of real agents' tools mean by the shipped maps, and what the shipped rules make of it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

mod commands;
mod form;
mod hostile;
mod maps;
mod session;

use std::collections::BTreeSet;

use proofline_proto::v1;
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace};
use serde_json::Value;

fn intent(map: &ToolMap, server: &str, tool: &str, arguments: &Value) -> v1::ActionIntent {
    CallClassifier::new(map, "https://idp.example", &Pseudonyms::AsGiven)
        .in_workspace(Workspace::assumed())
        .intend(&Call { server, tool, arguments })
        .intent
}

fn tags(intent: &v1::ActionIntent) -> BTreeSet<&str> {
    intent.resources.iter().flat_map(|it| it.tags.iter().map(String::as_str)).collect()
}

fn uris(intent: &v1::ActionIntent) -> Vec<&str> {
    intent.resources.iter().map(|it| it.uri.as_str()).collect()
}
