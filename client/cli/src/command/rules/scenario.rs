//! `proofline rules test`: scenarios against a ledger in memory.

use std::{collections::BTreeSet, path::PathBuf, str::FromStr as _};

use anyhow::{Context as _, Result, bail};
use jiff::Timestamp;
use proofline_forms as form;
use proofline_ledger::UnixNanos;
use proofline_proto::v1;
use proofline_verifier::escape;
use proofline_views::{
    describe,
    report::rules::{RuleTest, ScenarioResult},
};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::rehearsal::CallRehearsal;
use crate::{exit::Exit, output::CommandOutput};
use proofline_tools::{Call, ToolMap};

/// Default start time of a scenario: a Monday, at noon.
const NOON: &str = "2026-03-02T12:00:00Z";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Scenario {
    scenario: String,
    at: Option<String>,
    #[serde(default)]
    defaults: Map<String, Value>,
    steps: Vec<ScenarioStep>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScenarioStep {
    wait_s: Option<u64>,
    command: Option<Value>,
    event: Option<Map<String, Value>>,
    call: Option<ScenarioCall>,
    /// Name of the event, for `@name` in later ones.
    #[serde(rename = "as")]
    name: Option<String>,
    repeat: Option<u32>,
    verdict: Option<String>,
    #[serde(default)]
    findings: BTreeSet<String>,
}

/// A call as its agent makes it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScenarioCall {
    #[serde(default)]
    server: String,
    tool: String,
    arguments: Value,
    result: Option<Value>,
}

pub(super) fn run(rules: &str, maps: &ToolMap, files: &[PathBuf]) -> Result<CommandOutput> {
    let mut played = Vec::new();
    for path in files {
        let text = proofline_client::read_text(path).with_context(|| path.display().to_string())?;
        let json = proofline_tools::quote_long_numbers(text.as_bytes());
        let scenarios: serde_json::Result<Vec<Scenario>> = if text.trim_start().starts_with('[') {
            serde_json::from_slice(&json)
        } else {
            serde_json::from_slice(&json).map(|one| vec![one])
        };
        let scenarios =
            scenarios.with_context(|| format!("{} has no scenarios", path.display()))?;
        for scenario in scenarios {
            let name = format!("{}: {}", path.display(), scenario.scenario);
            let mistakes = scenario.play(rules, maps).with_context(|| name.clone())?;
            played.push(ScenarioResult { name, mistakes });
        }
    }
    Ok(answer(played))
}

fn answer(played: Vec<ScenarioResult>) -> CommandOutput {
    let failed = played
        .iter()
        .filter(|result| !result.mistakes.is_empty())
        .count();
    let mut text = String::new();
    for result in &played {
        let mark = if result.mistakes.is_empty() {
            "ok  "
        } else {
            "FAIL"
        };
        text.push_str(&format!("{mark}  {}\n", escape(&result.name)));
        result
            .mistakes
            .iter()
            .for_each(|mistake| text.push_str(&format!("      {}\n", escape(mistake))));
    }
    text.push_str(&format!("{} scenarios, {failed} failed\n", played.len()));

    let exit = if failed == 0 {
        Exit::Done
    } else {
        Exit::ProvenWrong
    };
    CommandOutput::new(
        text,
        RuleTest {
            scenarios: played,
            failed,
        },
    )
    .with_exit(exit)
}

impl Scenario {
    fn play(self, rules: &str, maps: &ToolMap) -> Result<Vec<String>> {
        let at = Timestamp::from_str(self.at.as_deref().unwrap_or(NOON))
            .context("\"at\" is not a time, such as 2026-03-02T02:00:00Z")?;
        let mut ledger = CallRehearsal::new(u64::try_from(at.as_nanosecond())?, rules, maps)?;

        let mut mistakes = Vec::new();
        for (number, step) in self.steps.into_iter().enumerate() {
            let number = number + 1;
            let step_mistakes = step
                .play(&mut ledger, &self.defaults, number)
                .with_context(|| format!("step {number}"))?;
            mistakes.extend(
                step_mistakes
                    .into_iter()
                    .map(|mistake| format!("step {number}: {mistake}")),
            );
        }
        Ok(mistakes)
    }
}

impl ScenarioStep {
    fn play(
        self,
        rehearsal: &mut CallRehearsal<'_>,
        defaults: &Map<String, Value>,
        number: usize,
    ) -> Result<Vec<String>> {
        if let Some(seconds) = self.wait_s {
            rehearsal.ledger.wait(seconds.saturating_mul(1_000_000_000));
        }
        if let Some(command) = &self.command {
            let command: v1::Command = form::from_json("Command", command)?;
            rehearsal
                .ledger
                .govern(command.action.context("the command names no action")?)?;
        }

        if self.event.is_none() && self.call.is_none() {
            if self.wait_s.is_none() && self.command.is_none() {
                bail!("a step is a call, an event, a command or a wait");
            }
            return Ok(Vec::new());
        }

        let mut json = self.call.as_ref().map_or(Value::Null, |_| call_defaults());
        for members in [defaults].into_iter().chain(&self.event) {
            merge(&mut json, &Value::Object(members.clone()));
        }

        let times = self.repeat.unwrap_or(1).max(1);
        let mut mistakes = Vec::new();
        for time in 1..=times {
            let name = self
                .name
                .clone()
                .unwrap_or_else(|| format!("step {number}, {time}"));
            let mut event = read(json.clone(), &name, rehearsal.ledger.now())?;
            let receipt = match &self.call {
                Some(ScenarioCall {
                    server,
                    tool,
                    arguments,
                    result,
                }) => {
                    let call = Call {
                        server,
                        tool,
                        arguments,
                    };
                    event.body = Some(v1::event::Body::ActionIntent(rehearsal.intent(&call)));
                    let outcome = result.as_ref().map(|it| rehearsal.outcome(&call, it));
                    rehearsal.register(&event)?;
                    rehearsal.call(event, outcome)?
                }
                None => rehearsal.ledger.append(&event)?.1,
            };

            let nothing = BTreeSet::new();
            let (verdict, findings) = if time == times {
                (self.verdict.as_deref().unwrap_or("allow"), &self.findings)
            } else {
                ("allow", &nothing)
            };
            for mistake in compare(&receipt, verdict, findings) {
                mistakes.push(if times == 1 {
                    mistake
                } else {
                    format!("time {time}: {mistake}")
                });
            }
        }
        Ok(mistakes)
    }
}

/// Returns the event of a call whose scenario says no more.
fn call_defaults() -> Value {
    serde_json::json!({
        "tenant_id": "example",
        "vantage": "gateway_observed",
        "session": { "session_id": "example" },
        "attribution": {
            "initiator": { "kind": "human", "issuer": "https://idp.example", "subject": "example" },
            "agent": { "agent_id": "example" },
        },
    })
}

/// Builds an event, with an id derived from its name, and the current time.
fn read(mut json: Value, name: &str, now: UnixNanos) -> Result<v1::Event> {
    resolve(&mut json);
    let mut event: v1::Event = form::from_json("Event", &json)?;
    if event.event_id.is_empty() {
        event.event_id = hex::decode(id_of(name))?;
    }
    if event.observed_unix_ns == 0 {
        event.observed_unix_ns = now.0;
    }
    Ok(event)
}

fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (name, value) in from {
                merge(into.entry(name.clone()).or_insert(Value::Null), value);
            }
        }
        (into, from) => into.clone_from(from),
    }
}

/// Replaces event names by their ids.
fn resolve(json: &mut Value) {
    match json {
        Value::String(text) => {
            if let Some(name) = text.strip_prefix('@') {
                *text = id_of(name);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(resolve),
        Value::Object(members) => members.values_mut().for_each(resolve),
        Value::Null | Value::Bool(_) | Value::Number(_) => (),
    }
}

fn id_of(name: &str) -> String {
    let digest = blake3::hash(name.as_bytes()).to_hex();
    digest.chars().take(32).collect()
}

fn compare(receipt: &v1::EventReceipt, verdict: &str, findings: &BTreeSet<String>) -> Vec<String> {
    if receipt.rejection() != v1::RejectionReason::Unspecified {
        return vec![format!(
            "the ledger rejects the event: {}",
            receipt.rejection().as_str_name()
        )];
    }

    let mut mistakes = Vec::new();
    let got = describe::decision(receipt.verdict()).to_ascii_lowercase();
    if got != verdict {
        mistakes.push(format!("verdict {got}, expected {verdict}"));
    }

    let is_from_rules = |finding: &&v1::Finding| finding.kind() != v1::FindingKind::BuiltIn;
    let found: BTreeSet<String> = receipt
        .findings
        .iter()
        .filter(is_from_rules)
        .map(|finding| finding.rule_id.clone())
        .collect();
    let listed = |ids: BTreeSet<&String>| ids.into_iter().cloned().collect::<Vec<_>>().join(", ");
    let missing = listed(findings.difference(&found).collect());
    let extra = listed(found.difference(findings).collect());
    if !missing.is_empty() {
        mistakes.push(format!("not found: {missing}"));
    }
    if !extra.is_empty() {
        mistakes.push(format!("found, and not expected: {extra}"));
    }
    mistakes
}
