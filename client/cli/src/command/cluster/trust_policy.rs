//! `proofline cluster trust-policy`

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Args;
use proofline_client::PolicyOverTime;
use proofline_text::text_file::read_evidence;
use proofline_verifier::{Checkpoint, Policy, checkpoint_in};
use proofline_views::{
    Connection, checkpoint::EndedLogs, describe::entries_in_words, report::admin::PolicyReport,
};

use super::genesis::write_new;
use crate::{
    command::{evidence::checkpoint::ended_rows, profile_policy},
    output::{CommandOutput, facts},
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                  proofline cluster trust-policy --install\n  \
                  proofline cluster trust-policy --out ledger-2.policy --for may.checkpoint \
                  run-42.evidence.zip")]
pub(crate) struct TrustPolicyArguments {
    /// New trust policy file: it requires the log key and a majority of the nodes
    #[arg(long, value_name = "FILE", required_unless_present = "install")]
    out: Option<PathBuf>,
    /// Replace the profile's trust policy instead; the old file is kept beside it
    #[arg(long, conflicts_with = "out")]
    install: bool,
    /// Older checkpoints or evidence files that the new trust policy must verify, too
    #[arg(long = "for", value_name = "FILE", num_args = 1..)]
    older: Vec<PathBuf>,
}

/// Derives the trust policy from the log. The current policy must verify at least a prefix of it.
pub(super) async fn run(
    TrustPolicyArguments { out, older, .. }: &TrustPolicyArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let present = connection.own_policy()?;
    let earlier = older
        .iter()
        .map(|path| read_note(path).with_context(|| path.display().to_string()))
        .collect::<Result<Vec<_>>>()?;
    let (derived, checkpoint) = match profile_policy::derive(earlier.clone(), connection).await {
        Err(error)
            if proofline_views::error::kind(&error) == proofline_client::ErrorKind::Denied =>
        {
            follow(&earlier, connection)
                .await
                .ok()
                .flatten()
                .ok_or(error)?
        }
        derived => derived?,
    };

    match out {
        Some(out) => write_new(out, derived.policy.encode().as_bytes())?,
        None => errln!(
            "the old trust policy is kept in {}",
            profile_policy::install(&derived, connection)?.display()
        ),
    }

    let out = out.as_ref().unwrap_or(&connection.profile.policy);
    let PolicyOverTime {
        policy: found,
        vouched,
        ..
    } = derived;
    let nodes = names(&found, |_| true);
    let mut left_out = names(&present, |key| !holds(&found, key));
    left_out.extend(present.uncounted().map(str::to_owned));
    let ended: Vec<_> = found
        .ended_logs(checkpoint.origin.as_str())
        .cloned()
        .collect();

    let changed = if ended.is_empty() {
        "nodes"
    } else {
        "nodes and logs"
    };
    let by_registrars = format!(
        "{} by the current trust policy, later changes of {changed} by the registrars' signatures",
        entries_in_words(vouched)
    );
    let rows = [
        ("file", out.display().to_string()),
        (
            "from the log",
            format!(
                "{}, root {}",
                entries_in_words(checkpoint.size),
                checkpoint.root
            ),
        ),
        (
            "vouched for",
            if vouched == checkpoint.size {
                "by the current trust policy".to_owned()
            } else {
                by_registrars
            },
        ),
        ("nodes", nodes.join(" ")),
        (
            "needed",
            format!("{} of {}", nodes.len() / 2 + 1, nodes.len()),
        ),
        ("former sets", found.former().len().to_string()),
        ("not in it", left_out.join(" ")),
    ];
    let ended = EndedLogs::new(&ended);
    let text = facts([rows.to_vec(), ended_rows(&ended)].concat());
    let note = "retired nodes count only for their own time. If an external witness is among \
                those left out, add its lines by hand\n";

    let text = if left_out.is_empty() {
        text
    } else {
        text + note
    };
    Ok(CommandOutput::new(
        text,
        PolicyReport {
            file: out.display().to_string(),
            size: checkpoint.size.into(),
            root: checkpoint.root.to_string(),
            nodes,
            left_out,
            vouched: vouched.into(),
            former_sets: found.former().len().into(),
            ended,
        },
    ))
}

/// Follows the planned ends of logs, for a reader of one tenant, who may not read the whole log.
/// `None` if no log has ended, or the ledger has changed in a way that this does not cover.
async fn follow(
    earlier: &[Vec<u8>],
    connection: &Connection,
) -> Result<Option<(PolicyOverTime, Checkpoint)>> {
    let client = &connection.client;
    client.learn_logs().await?;
    let newest = client.checkpoint().await?;

    let mut policy = connection.policy_for(&newest).await?;
    for note in earlier {
        policy = client.policy_for(&policy, note).await;
    }
    if client.newest_log() == 0
        || earlier
            .iter()
            .chain([&newest])
            .any(|note| policy.verify_checkpoint(note).is_err())
    {
        return Ok(None);
    }

    connection.compare(&newest).await?;
    let checkpoint = Checkpoint::parse_note(&newest)?;
    Ok(Some((
        PolicyOverTime::vouched_by_present(policy, checkpoint.size),
        checkpoint,
    )))
}

fn read_note(path: &Path) -> Result<Vec<u8>> {
    checkpoint_in(&read_evidence(path)?)
        .context("neither a checkpoint nor an evidence file that contains one")
}

fn names(policy: &Policy, wanted: impl Fn(&[u8]) -> bool) -> Vec<String> {
    policy
        .witnesses()
        .filter(|(_, witness)| wanted(witness.key.public_key()))
        .map(|(name, _)| name.to_owned())
        .collect()
}

fn holds(policy: &Policy, key: &[u8]) -> bool {
    policy
        .witnesses()
        .any(|(_, witness)| witness.key.public_key() == key)
}
