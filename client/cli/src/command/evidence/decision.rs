//! `proofline evidence decision`: exports one decision to a file, and re-evaluates it offline.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use clap::Subcommand;
use proofline_client::{IfExists, write_file};
use proofline_ledger::RuleSet;
use proofline_proto::v1;
use proofline_text::text_file::read_lines;
use proofline_verifier::{EntryIndex, Integrity, Policy, TlogProof, verify_tlog_proof};
use proofline_views::{self as views, Connection, describe, report::evidence::DecisionCheck};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use super::verify::exit_of;
use crate::{
    exit::Exit,
    output::{CommandOutput, facts as rows},
};

const SCHEMA: &str = "proofline.decision/v1";

/// All inputs of a decision.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DecisionFile {
    schema: String,
    /// The entry and its proof: the exact text of a `.tlog-proof`.
    proof: String,
    /// Exact bytes of the facts, in hex.
    facts: String,
    /// Exact text of the rules that were in force.
    rules: String,
    /// Exact text of the tenant's own exceptions, if one of them applied.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    exceptions: String,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DecisionCommand {
    /// Write one decision to a file: the proven entry, its facts, and the rules then in force
    #[command(
        after_help = "Example:\n  proofline evidence decision export 4711 --out 4711.decision"
    )]
    Export {
        /// Entry index of an event with a finding
        index: u64,
        /// File to write
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
    },
    /// Recompute a decision from its file, offline, and compare
    #[command(after_help = "Example:\n  \
                      proofline evidence decision check 4711.decision --policy ledger.policy")]
    Check {
        /// File that `evidence decision export` wrote
        file: PathBuf,
        /// Trust policy file
        #[arg(long, value_name = "FILE")]
        policy: PathBuf,
    },
}

pub(super) async fn run(
    command: DecisionCommand,
    connect: impl FnOnce() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        DecisionCommand::Export { index, out } => export(index, &out, &connect()?).await,
        DecisionCommand::Check { file, policy } => check(&file, &policy),
    }
}

async fn export(index: u64, out: &Path, connection: &Connection) -> Result<CommandOutput> {
    let proof = connection.client.tlog_proof(EntryIndex(index)).await?;
    let log = connection.client.for_entry(proof.index).await?;
    let facts = log.send(&v1::GetFactsRequest { index }).await?;

    let decision_file = DecisionFile {
        schema: SCHEMA.to_owned(),
        proof: proof.encode(),
        facts: hex::encode(facts.facts),
        rules: rules_at(index, connection).await?,
        exceptions: exceptions_of(proof.entry.as_deref(), connection).await?,
    };
    let text = format!("{}\n", serde_json::to_string_pretty(&decision_file)?);
    write_file(out, text.as_bytes(), IfExists::Replaced)
        .with_context(|| out.display().to_string())?;

    let mut output = reevaluate(
        &decision_file,
        &connection.policy_for(proof.checkpoint.as_bytes()).await?,
    )?;
    output.text.insert_str(
        0,
        &format!(
            "{}: entry {index}, its facts, and the rules that were in force\n",
            out.display()
        ),
    );
    Ok(output)
}

/// Returns the rules that were in force when an entry was made.
async fn rules_at(index: u64, connection: &Connection) -> Result<String> {
    let newest = views::rules::activated(None, connection).await?;
    let then = newest
        .activations
        .iter()
        .find(|activation| activation.activated_index.0 < index);
    match then {
        Some(then) => Ok(
            views::rules::activated(Some(then.activated_index.0), connection)
                .await?
                .value
                .rules,
        ),
        None => bail!("no rules were in force at entry {index}"),
    }
}

/// Returns the exceptions that the decision in an entry names.
async fn exceptions_of(entry: Option<&[u8]>, connection: &Connection) -> Result<String> {
    let core = entry.map(v1::EntryCore::from_entry).transpose()?;
    let decision = core.and_then(|core| core.decision).unwrap_or_default();
    if decision.exceptions_digest.is_empty() {
        return Ok(String::new());
    }

    let request = v1::GetRulesRequest {
        exceptions_digest: decision.exceptions_digest,
        ..Default::default()
    };
    let found = connection.client.send(&request).await?.exceptions.pop();
    Ok(found
        .context("the node lacks the exceptions that the decision names")?
        .exceptions)
}

fn check(file: &Path, policy: &Path) -> Result<CommandOutput> {
    let read = |path: &Path| read_lines(path).with_context(|| path.display().to_string());
    let decision_file: DecisionFile = serde_json::from_slice(&read(file)?)
        .with_context(|| format!("{} is not a decision file", file.display()))?;
    if decision_file.schema != SCHEMA {
        bail!(
            "{} is not a decision file: its schema is {:?}",
            file.display(),
            decision_file.schema
        );
    }
    reevaluate(
        &decision_file,
        &Policy::parse(&read(policy)?).with_context(|| policy.display().to_string())?,
    )
}

/// The recorded decision next to the re-evaluated one.
struct DecisionComparison {
    index: u64,
    verdict: v1::Verdict,
    recorded: BTreeSet<String>,
    again: BTreeSet<String>,
    mistakes: Vec<String>,
    /// The first report of the call, if the findings may be taken from it.
    depends_on: Option<u64>,
}

fn reevaluate(decision_file: &DecisionFile, policy: &Policy) -> Result<CommandOutput> {
    let report = verify_tlog_proof(decision_file.proof.as_bytes(), policy, None);
    if report.integrity() != Integrity::Verified {
        let text = format!("the proof of the entry does not verify\n{report}");
        let check = DecisionCheck::Unverified {
            integrity: "not verified",
        };
        return Ok(CommandOutput::new(text, check).with_exit(exit_of(report.integrity())));
    }

    let compared = compare(decision_file)?;
    let (exit, conclusion) = match compared.depends_on {
        _ if !compared.mistakes.is_empty() => (Exit::ProvenWrong, "PROVEN WRONG".to_owned()),
        Some(first) => (
            Exit::Undecided,
            format!("undecided: it repeats the call of entry {first}, and may have its findings"),
        ),
        None => (
            Exit::Done,
            "the decision follows from its facts and rules".to_owned(),
        ),
    };

    let listed = |rules: &BTreeSet<String>| rules.iter().cloned().collect::<Vec<_>>().join(" ");
    let mut text = rows([
        ("entry", compared.index.to_string()),
        ("integrity", "verified".to_owned()),
        ("verdict", describe::verdict(compared.verdict).to_owned()),
        ("findings", listed(&compared.recorded)),
        ("recomputed", listed(&compared.again)),
    ]);
    text.push_str(&format!("{conclusion}\n"));
    for mistake in &compared.mistakes {
        text.push_str(&format!("  {mistake}\n"));
    }

    let DecisionComparison {
        index,
        verdict,
        recorded,
        again,
        mistakes,
        ..
    } = compared;
    let check = DecisionCheck::Compared {
        index: index.into(),
        integrity: "verified",
        verdict: describe::verdict(verdict),
        recorded,
        again,
        mistakes,
    };
    Ok(CommandOutput::new(text, check).with_exit(exit))
}

fn compare(decision_file: &DecisionFile) -> Result<DecisionComparison> {
    let proof = TlogProof::parse(decision_file.proof.as_bytes())?;
    let entry = proof
        .entry
        .as_deref()
        .context("the proof carries no entry")?;
    let core = v1::EntryCore::from_entry(entry)?;
    let (Some(decision), Some(v1::entry_core::Body::Event(recorded))) = (core.decision, core.body)
    else {
        anyhow::bail!("the entry is not an event, so it has no decision");
    };

    let exact = hex::decode(&decision_file.facts).context("the facts are not hex")?;
    let invalid = |problems: Vec<_>| anyhow::anyhow!("the rules have {} problems", problems.len());
    let mut rules = RuleSet::parse_activated(&decision_file.rules).map_err(invalid)?;
    let mut exceptions_digest = Vec::new();
    if !decision_file.exceptions.is_empty() {
        let own = v1::TenantExceptions {
            exceptions: decision_file.exceptions.clone(),
            ..Default::default()
        };
        exceptions_digest.extend(RuleSet::parse(&own.exceptions).map_err(invalid)?.digest().0);
        rules = rules.adding(&[own]).map_err(invalid)?;
    }

    let mut mistakes = Vec::new();
    if proofline_ledger::facts_digest(&exact).0.as_slice() != decision.facts_digest {
        mistakes.push("the entry commits to other facts".to_owned());
    }
    if rules.digest().0.as_slice() != decision.rule_set_digest {
        mistakes.push("the entry commits to other rules".to_owned());
    }
    if exceptions_digest != decision.exceptions_digest {
        mistakes.push("the entry commits to other exceptions".to_owned());
    }

    let facts = v1::Facts::decode(exact.as_slice())?;
    let committed = proofline_ledger::UnixNanos(core.committed_unix_ns);
    let (again, denies) = rules.evaluate_at(&facts, Some(&recorded.decode_event()?), committed);
    let is_from_rules = |finding: &&v1::Finding| finding.kind() != v1::FindingKind::BuiltIn;
    let recorded: BTreeSet<String> = decision
        .findings
        .iter()
        .filter(is_from_rules)
        .map(|finding| finding.rule_id.clone())
        .collect();

    // An entry with too many findings keeps the most severe ones, and a marker.
    let has_more = decision
        .findings
        .iter()
        .any(|finding| finding.rule_id == "built-in/more-findings");
    let agree = if has_more {
        recorded.is_subset(&again)
    } else {
        recorded == again
    };

    // A further report of a call may have the findings of the first, whose facts are not in the file.
    let depends_on = Some(decision.same_call_as).filter(|first| *first != 0 && !agree);
    if !agree && depends_on.is_none() {
        mistakes
            .push("these facts and rules give other findings than the entry records".to_owned());
    }
    if denies && decision.verdict() != v1::Verdict::Deny {
        mistakes.push("a rule denies the event, but the entry does not".to_owned());
    }

    Ok(DecisionComparison {
        index: core.index,
        verdict: decision.verdict(),
        recorded,
        again,
        mistakes,
        depends_on,
    })
}
