//! Cursor's own `hooks.json`. Cursor does not load the managed settings of Claude Code.
//!
//! Its hooks run the command of Claude Code: the relay tells the two apart by their input.

use std::{env, path::PathBuf};

use anyhow::Result;
use serde_json::{Map, Value, json};

use crate::{
    agent::{home, program_data},
    hook::TIMEOUT_S,
    shell::Shell,
};

pub(crate) const NAME: &str = "cursor";
pub(crate) const BEFORE_CALL: &str = "preToolUse";
const EVENTS: [&str; 4] = [
    "beforeSubmitPrompt",
    BEFORE_CALL,
    "postToolUse",
    "postToolUseFailure",
];

/// Returns the administrator's file and the user's. Cursor runs the hooks of both.
pub(crate) fn files() -> Result<[PathBuf; 2]> {
    let managed = match env::consts::OS {
        "macos" => "/Library/Application Support/Cursor".into(),
        "windows" => program_data().join("Cursor"),
        _ => "/etc/cursor".into(),
    };
    Ok([managed, home()?.join(".cursor")].map(|directory| directory.join("hooks.json")))
}

/// Returns a whole file whose hooks run a command.
pub(crate) fn settings(command: &str) -> Value {
    // `failClosed` blocks on any failure, but PowerShell would not pass one on.
    let end = match Shell::from_syntax(command) {
        Shell::Posix => "",
        shell @ Shell::PowerShell => shell.or_block(),
    };

    let handlers = |event| match event {
        BEFORE_CALL => json!([{
            "command": format!("{command}{end}"), "timeout": TIMEOUT_S, "failClosed": true,
        }]),
        _ => json!([{ "command": command, "timeout": TIMEOUT_S }]),
    };
    let hooks: Map<_, _> = EVENTS
        .into_iter()
        .map(|event| (event.to_owned(), handlers(event)))
        .collect();
    json!({ "version": 1, "hooks": hooks })
}
