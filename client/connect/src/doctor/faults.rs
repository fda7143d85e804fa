//! Finds what keeps a hook from blocking a call, in the hook's own entry of a settings file.

use serde_json::Value;

use crate::{agent::Agent, shell::Shell};

const FAILS_OPEN: &str = "lets a call run when it fails";

/// Each fault completes the sentence "The hook ...".
pub(super) fn agent_faults(agent: Agent, group: &Value, handler: &Value) -> Vec<String> {
    let mut faults = Vec::from_iter(matcher_fault(group));
    if let Some(condition) = handler.get("if") {
        faults.push(format!("runs only if {condition}"));
    }
    if has(handler, "async", true) {
        faults.push("is `async`, so it cannot block a call".to_owned());
    }

    faults.extend(syntax_fault(handler));
    let is_for_powershell = command(handler).map(Shell::from_syntax) == Some(Shell::PowerShell);
    if agent == Agent::ClaudeCode && is_for_powershell != has(handler, "shell", "powershell") {
        faults.push("is written for another shell than its member `shell` selects".to_owned());
    }

    let blocks = match agent {
        Agent::ClaudeCode | Agent::Codex => has(handler, "onFailure", "block"),
        Agent::GeminiCli => {
            command(handler).is_some_and(|line| line.ends_with(Shell::from_syntax(line).or_block()))
        }
    };
    if !blocks {
        faults.push(FAILS_OPEN.to_owned());
    }
    faults
}

/// Returns the first fault of a handler in Cursor's form.
pub(super) fn cursor_fault(handler: &Value) -> Option<String> {
    matcher_fault(handler)
        .or_else(|| syntax_fault(handler))
        .or_else(|| (!has(handler, "failClosed", true)).then(|| FAILS_OPEN.to_owned()))
}

/// Returns the remedy for a file that `connect` does not write.
pub(super) fn reprint(product: &str) -> String {
    format!("Install what `proofline-guard settings {product}` prints")
}

fn matcher_fault(entry: &Value) -> Option<String> {
    let matcher = entry.get("matcher")?;
    let matches_all = matches!(matcher.as_str(), Some("" | "*" | ".*"));
    (!matches_all).then(|| format!("runs only for the tools {matcher}"))
}

fn syntax_fault(handler: &Value) -> Option<String> {
    let line = command(handler)?;
    let shell = Shell::running(line);
    let fits = Shell::from_syntax(line) == shell && line.ends_with(shell.or_block());

    (shell == Shell::PowerShell && !fits).then(|| {
        "is not written for PowerShell, where it does not start or loses its exit code".to_owned()
    })
}

fn command(handler: &Value) -> Option<&str> {
    handler.get("command")?.as_str()
}

fn has(handler: &Value, member: &str, expected: impl Into<Value>) -> bool {
    handler.get(member) == Some(&expected.into())
}
