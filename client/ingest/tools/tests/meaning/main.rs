//! What calls of real agents' tools mean by the shipped maps, and what the shipped rules make of
//! it.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

mod addresses;
mod approvers;
mod commands;
mod dispatchers;
mod exceptions;
mod form;
mod guesses;
mod hostile;
mod long_commands;
mod maps;
mod mistakes;
mod namesakes;
mod nesting;
mod operands;
mod other_ways;
mod outlines;
mod places;
mod pushes;
mod results;
mod risks;
mod session;

use std::collections::BTreeSet;

use proofline_proto::v1;
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolMap, Workspace};
use serde_json::Value;

fn intent(map: &ToolMap, server: &str, tool: &str, arguments: &Value) -> v1::ActionIntent {
    CallClassifier::new(map, "https://idp.example", &Pseudonyms::AsGiven)
        .in_workspace(Workspace::assumed())
        .intend(&Call {
            server,
            tool,
            arguments,
        })
        .intent
}

/// Classifies a call as a hook does, in a project.
fn hook_intent(map: &ToolMap, tool: &str, arguments: &Value) -> v1::ActionIntent {
    let workspace = Workspace::new("/home/ada/shop", "/home/ada/shop");
    let classifier = CallClassifier::new(map, "", &Pseudonyms::AsGiven)
        .in_workspace(workspace)
        .holding_unmapped();
    classifier
        .read(&Call {
            server: "",
            tool,
            arguments,
        })
        .meaning
        .intent
}

/// Checks the shipped rules' verdict on each call, given as a tool and its arguments.
#[track_caller]
fn assert_verdict(map: &ToolMap, expected: v1::Verdict, calls: &[(&str, Value)]) {
    let intents: Vec<_> = calls
        .iter()
        .map(|(tool, arguments)| hook_intent(map, tool, arguments))
        .collect();
    let judged = calls.iter().zip(session::verdicts(&intents));
    let wrong: Vec<_> = judged
        .filter(|(_, verdict)| *verdict != expected)
        .map(|((tool, arguments), verdict)| format!("{tool} {arguments}: {verdict:?}"))
        .collect();
    assert!(
        wrong.is_empty(),
        "expected {expected:?}:\n{}",
        wrong.join("\n")
    );
}

fn tags(intent: &v1::ActionIntent) -> BTreeSet<&str> {
    intent
        .resources
        .iter()
        .flat_map(|it| it.tags.iter().map(String::as_str))
        .collect()
}

fn uris(intent: &v1::ActionIntent) -> Vec<&str> {
    intent.resources.iter().map(|it| it.uri.as_str()).collect()
}
