//! `doctor`: checks the hooks, the relay and the rules that guard the user's coding
//! agents.

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum as _};
use proofline_text::terminal::escape;

use super::{ExitStatus, Outcome};
use crate::{
    agent::{Locations, Product, own_name},
    cursor,
    doctor::{Check, CheckState, cursor_guard, diagnose, diagnose_cursor},
    report::{CheckResult, CheckStatus, DoctorReport},
};

const NOT_CHECKED: &str = "Not checked: the options and variables with which an agent is started \
                           elsewhere, settings from a server, and switches that this release does \
                           not know.";

#[derive(Debug, Args)]
#[command(
    after_help = "Run it in the directory in which you start the agent, whose settings may differ.\n\
    Exit code 7: a check failed.\n\n\
    Examples:\n  proofline doctor\n  proofline doctor codex"
)]
pub struct DoctorArguments {
    /// Coding agent to check [default: each one that has a settings directory]
    #[arg(value_enum, value_name = "AGENT")]
    agent: Option<Product>,
}

/// # Errors
/// There is no agent to check.
pub async fn run(arguments: DoctorArguments) -> Result<Outcome<DoctorReport>> {
    let mut text = String::new();
    let mut checks = Vec::new();
    let is_named = arguments.agent.is_some();
    let products = arguments
        .agent
        .as_ref()
        .map_or(Product::value_variants(), std::slice::from_ref);

    for &product in products {
        let locations = Locations::from_environment(product.agent())?;
        let (name, found) = match product {
            Product::Cursor if is_named || cursor_guard().is_some() => {
                (cursor::NAME, diagnose_cursor().await)
            }
            Product::Cursor => continue,
            _ if is_named || locations.is_in_use() => {
                (locations.agent.name(), diagnose(&locations).await)
            }
            _ => continue,
        };

        let own = results(name, found);
        let summary = if has_failed(&own) {
            "check failed"
        } else {
            "checks passed"
        };
        text += &format!("{name}: {summary}\n{}\n", lines(&own));
        checks.extend(own);
    }
    ensure!(
        !checks.is_empty(),
        "no coding agent has settings in this home: run `{} connect AGENT` first",
        own_name()
    );

    Ok(Outcome {
        text: text + NOT_CHECKED,
        note: String::new(),
        status: if has_failed(&checks) {
            ExitStatus::CheckFailed
        } else {
            ExitStatus::Done
        },
        report: DoctorReport { checks },
    })
}

pub(super) fn results(agent: &'static str, checks: Vec<Check>) -> Vec<CheckResult> {
    let result = |Check {
                      name,
                      state,
                      detail,
                  }| {
        let status = match state {
            CheckState::Passed => CheckStatus::Ok,
            CheckState::Warning => CheckStatus::Warning,
            CheckState::Failed => CheckStatus::Failed,
        };
        CheckResult {
            agent,
            name,
            status,
            detail,
        }
    };
    checks.into_iter().map(result).collect()
}

pub(super) fn has_failed(checks: &[CheckResult]) -> bool {
    checks
        .iter()
        .any(|check| check.status == CheckStatus::Failed)
}

pub(super) fn lines(checks: &[CheckResult]) -> String {
    let line = |check: &CheckResult| {
        let status = match check.status {
            CheckStatus::Ok => "ok",
            CheckStatus::Warning => "warning",
            CheckStatus::Failed => "FAILED",
        };
        format!("  {status:<9}{:<11}{}\n", check.name, escape(&check.detail))
    };
    checks.iter().map(line).collect()
}
