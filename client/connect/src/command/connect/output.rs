//! What `connect` tells the user.

use anyhow::Result;
use proofline_text::terminal::escape_json;

use super::ConnectArguments;
use crate::{
    agent::{Agent, own_name},
    command::{ExitStatus, Outcome, doctor},
    file_change::FileChange,
    relay_config::NewCaller,
    report::{CheckResult, ConnectReport, ConnectResult, PlannedChange},
    token::Token,
};

pub(super) fn instructions(
    arguments: &ConnectArguments,
    relay: &str,
    caller: &NewCaller,
) -> Result<String> {
    let agent = arguments.agent.name();
    let next = if arguments.print {
        "The settings block every call until then, and are untested."
    } else {
        "Then run this command again."
    };
    Ok(format!(
        "The relay at {relay} does not know this caller yet. Send its administrator these steps; \
         they contain no secret.\n\n\
         1. Check the tenant and the subject, and add this to the relay's configuration. It needs \
         no restart.\n\n\
         {}\n\
         2. Add \"{agent}\" to `tools` of that tenant.\n\
         3. Have the rule pack `coding-agents` in force: `proofline rules show`.\n\n\
         {next}\n",
        caller.to_toml()?
    ))
}

pub(super) fn empty_report(agent: Agent) -> ConnectReport {
    ConnectReport {
        agent: agent.name(),
        result: ConnectResult::Planned,
        changes: Vec::new(),
        settings: None,
        instructions: None,
        checks: Vec::new(),
    }
}

pub(super) fn without_diff(summary: String) -> PlannedChange {
    PlannedChange {
        summary,
        diff: String::new(),
    }
}

pub(super) fn described(change: &FileChange, token: Option<&Token>) -> Option<PlannedChange> {
    let secrets = token
        .into_iter()
        .flat_map(|token| [token.clone(), token.for_telemetry()]);
    let diff = secrets.fold(change.diff(), |diff, token| {
        diff.replace(token.secret(), "[token]")
    });
    (!change.is_empty()).then(|| PlannedChange {
        summary: format!("Change {}", change.path.display()),
        diff,
    })
}

pub(super) fn listed(changes: &[PlannedChange]) -> String {
    let lines = |change: &PlannedChange| {
        let diff: String = change
            .diff
            .lines()
            .map(|line| format!("  {}\n", escape_json(&line.replace('\t', "    "))))
            .collect();
        format!("{}\n{diff}\n", escape_json(&change.summary))
    };
    changes.iter().map(lines).collect()
}

pub(super) fn output(
    report: ConnectReport,
    note: String,
    next_steps: &str,
) -> Outcome<ConnectReport> {
    let (program, agent) = (own_name(), report.agent);
    let checks = doctor::lines(&report.checks);
    let limits = Agent::ALL
        .into_iter()
        .filter(|known| known.name() == agent)
        .flat_map(Agent::limits);
    let limits: String = limits.map(|limit| format!("- {limit}\n")).collect();

    let next = match report.settings {
        Some(_) => "Merge the settings into ~/.claude/settings.json on the other machine. They \
                    contain the token."
            .to_owned(),
        None => format!(
            "{agent} is connected: start it anew. While the relay is down, its calls are blocked; \
             `{program} connect {agent} --undo` disconnects it.\n\
             {next_steps}"
        ),
    };

    let (text, status) = match report.result {
        ConnectResult::Planned => (
            format!("{}Nothing was changed.\n", listed(&report.changes)),
            ExitStatus::Done,
        ),
        ConnectResult::Connected => (
            format!("{checks}\n{note}{next}\n\nWhat still gets through:\n{limits}"),
            ExitStatus::Done,
        ),
        ConnectResult::CheckFailed => (
            format!(
                "{checks}\n\
                 {note}The changes were made, but a check failed. Fix it, then run `{program} \
                 doctor {agent}`.\n"
            ),
            ExitStatus::CheckFailed,
        ),
        ConnectResult::NeedsAdministrator => (
            report.instructions.clone().unwrap_or_default(),
            ExitStatus::NeedsAdministrator,
        ),
        ConnectResult::Disconnected if report.changes.is_empty() => {
            (format!("{agent} was not connected.\n"), ExitStatus::Done)
        }
        ConnectResult::Disconnected => (
            format!("{agent} is disconnected: start it anew.\n{note}"),
            ExitStatus::Done,
        ),
    };

    let (text, note) = match report.settings.clone() {
        Some(settings) => (settings, text.trim_end().to_owned()),
        None => (text, String::new()),
    };
    Outcome {
        text,
        note,
        report,
        status,
    }
}

impl ConnectReport {
    pub(super) fn conclude(&mut self, checks: Vec<CheckResult>) {
        self.result = if doctor::has_failed(&checks) {
            ConnectResult::CheckFailed
        } else {
            ConnectResult::Connected
        };
        self.checks = checks;
    }
}
