//! Derives a trust policy from the log, and installs it as the profile's.

use std::{fs, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use proofline_client::{HeldError, IfExists, PolicyOverTime, write_file};
use proofline_verifier::{Checkpoint, TrustError, escape};
use proofline_views::{Connection, error::in_one_line};

use crate::progress;

/// Returns the policy for the newest checkpoint, and that checkpoint. The profile's policy must
/// verify at least a prefix of the log. The new one also trusts `earlier`.
pub(super) async fn derive(
    mut earlier: Vec<Vec<u8>>,
    connection: &Connection,
) -> Result<(PolicyOverTime, Checkpoint)> {
    // A restore may have undone a log that this profile would follow from its cache.
    connection.client.learn_logs().await?;
    let present = connection.own_policy()?;
    let held = connection.held_checkpoints()?;
    let newest = newest_note(connection).await?;

    // These belong to a log that may not be served. The new policy names the same end, so they can
    // be compared later.
    let waiting = connection.unproven()?;
    earlier
        .extend(held.into_iter().filter(|note| {
            !Checkpoint::parse_note(note).is_ok_and(|held| waiting.contains(&held))
        }));

    let checkpoint = Checkpoint::parse_note(&newest)?;
    let bar = if connection.client.newest_log() == 0 {
        progress::bar(checkpoint.size.0, "entries")
    } else {
        progress::counter("entries")
    };
    let found = connection
        .client
        .policy_over_time(&present, &newest, &earlier, |entries| bar.inc(entries))
        .await;
    bar.finish_and_clear();
    Ok((found?, checkpoint))
}

/// Fetches the newest checkpoint, even if the current policy does not know its signers. The log
/// must then explain the change, and is compared with the held checkpoints.
async fn newest_note(connection: &Connection) -> Result<Vec<u8>> {
    connection.catch_up().await;
    let error = match connection.checked_checkpoint().await {
        Ok(checked) => return Ok(checked.note),
        Err(error) => error,
    };
    match error.downcast_ref() {
        Some(
            HeldError::Untrusted(
                TrustError::QuorumNotKnown { .. }
                | TrustError::QuorumNotMet { .. }
                | TrustError::UnknownSuccessor { .. },
            )
            | HeldError::Undecided { .. }
            | HeldError::Lost { .. },
        ) => Ok(connection.client.checkpoint().await?),
        _ => Err(error),
    }
}

/// Replaces the profile's policy file, and returns the file that keeps the old one.
pub(super) fn install(derived: &PolicyOverTime, connection: &Connection) -> Result<PathBuf> {
    ensure!(
        derived.external_witnesses.is_empty(),
        "the new trust policy would no longer require {}: write it with --out, and add their lines",
        derived.external_witnesses.join(", ")
    );
    let path = &connection.profile.policy;
    let mut numbered =
        (1..u32::MAX).map(|number| PathBuf::from(format!("{}.{number}", path.display())));
    let kept = numbered
        .find(|path| !path.exists())
        .context("too many old trust policies")?;
    fs::copy(path, &kept).with_context(|| kept.display().to_string())?;
    write_file(path, derived.policy.encode().as_bytes(), IfExists::Replaced)
        .with_context(|| path.display().to_string())?;
    Ok(kept)
}

/// Installs the policy for the successor of a lost log, unless the profile has it. A failure is
/// only reported: commands can still be sent.
pub(super) async fn install_after_recovery(connection: &Connection) {
    let installed = async {
        let newest = connection.client.learn_logs().await?.newest();
        if connection
            .client
            .followed(&connection.policy()?)
            .await
            .newest_log(&connection.profile.origin)
            >= Some(newest)
        {
            return Ok(None);
        }
        install(&derive(Vec::new(), connection).await?.0, connection).map(Some)
    };
    let said = match installed.await {
        Ok(None) => return,
        Ok(Some(kept)) => format!(
            "installed the trust policy that the registrars' order leads to in {}; the old one is \
             {}. Readers run `proofline cluster trust-policy --install`, or get a copy",
            connection.profile.policy.display(),
            kept.display()
        ),
        Err(error) => format!(
            "warning: this profile does not trust the new log, and its trust policy stays as it \
             is: {}",
            in_one_line(&error)
        ),
    };
    errln!("{}", escape(&said));
}
