//! Held checkpoints of ended logs.

use std::time::Duration;

use proofline_proto::logs;
use proofline_verifier::{
    Checkpoint, ConsistencyError, ConsistencyProof, EndedLog, Policy, TlogProof, TreeSize,
    VerifiedCheckpoint, verify_consistency,
};

use super::{HeldCheckpoints, HeldError, proven_by_any};
use crate::connection::{client::Client, retry::RetryPolicy};

/// Work in the newest log, such as a containment, must not wait for an ended one.
const ONCE: RetryPolicy = RetryPolicy {
    within: Duration::ZERO,
    attempt: Duration::from_secs(3),
};

impl HeldCheckpoints {
    /// Returns the policy after the planned changes that were followed with this file. Their proofs
    /// are verified again.
    pub fn remembered(&self, policy: &Policy) -> Result<Policy, HeldError> {
        let proofs =
            self.read()?.ends.into_iter().map(|text| {
                TlogProof::parse(text.as_bytes()).map_err(|error| self.malformed(&error))
            });
        Ok(proofs
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .fold(policy.clone(), |policy, proof| {
                policy.follow(&proof).unwrap_or(policy)
            }))
    }

    /// Returns the signed notes that are held of all logs of the ledger that an origin belongs to.
    pub fn for_ledger(&self, origin: &str) -> Result<Vec<String>, HeldError> {
        let all = self.read()?.checkpoints.into_iter();
        Ok(all
            .filter(|(held, _)| logs::split(held).0 == logs::split(origin).0)
            .map(|(_, note)| note)
            .collect())
    }

    /// Returns the held checkpoints of ended logs that are not yet proven consistent with their
    /// ends. A comparison defers these while no server has the log; until then, it could have been
    /// rewritten unnoticed.
    pub fn unproven(&self, policy: &Policy, origin: &str) -> Result<Vec<Checkpoint>, HeldError> {
        let policy = self.remembered(policy)?;
        let is_open = |held: &Checkpoint| {
            policy.ended(&held.origin).is_some_and(|ended| {
                !(ended.proves(held) || (ended.end().is_loss() && held.size > ended.last().size))
            })
        };
        let held: Result<Vec<_>, _> = self
            .for_ledger(origin)?
            .iter()
            .map(|note| Checkpoint::parse_note(note.as_bytes()))
            .collect();
        Ok(held
            .map_err(|error| self.malformed(&error))?
            .into_iter()
            .filter(is_open)
            .collect())
    }

    fn malformed(&self, error: &dyn std::fmt::Display) -> HeldError {
        HeldError::Form {
            path: self.path.clone(),
            why: error.to_string(),
        }
    }

    /// Follows the planned changes of logs that the client knows. On return, their proofs are on
    /// disk.
    pub(super) async fn follow(
        &self,
        client: &Client,
        policy: &Policy,
    ) -> Result<Policy, HeldError> {
        let (policy, proofs) = client.follow_ends(self.remembered(policy)?).await;
        if !proofs.is_empty() {
            let _lock = self.lock()?;
            let mut written = self.read()?;
            let new: Vec<_> = proofs.iter().map(TlogProof::encode).collect();
            written.ends.retain(|known| !new.contains(known));
            written.ends.extend(new);
            self.write(&written).map_err(|source| HeldError::File {
                path: self.path.clone(),
                source,
            })?;
        }
        Ok(policy)
    }

    /// Refuses to take a checkpoint as the newest if its log is known to have a successor.
    pub(super) fn check_newest_log(&self, policy: &Policy, note: &[u8]) -> Result<(), HeldError> {
        let Ok(Checkpoint { origin, size, .. }) = Checkpoint::parse_note(note) else {
            return Ok(());
        };
        let held = self
            .for_ledger(origin.as_str())?
            .into_iter()
            .filter_map(|note| logs::note_size(note.as_bytes()))
            .map(logs::log_of);
        let shown = logs::log_of(size.0);
        let known = held
            .chain(policy.newest_log(origin.as_str()))
            .max()
            .unwrap_or(0);
        if shown < known {
            Err(HeldError::Superseded { shown, known })
        } else {
            Ok(())
        }
    }

    /// Checks the held checkpoints of the logs up to the one shown against their ends. Returns the
    /// largest size proven consistent.
    pub(super) async fn compare_ended(
        &self,
        client: &Client,
        policy: &Policy,
        shown: &VerifiedCheckpoint,
    ) -> Result<Option<TreeSize>, HeldError> {
        let mut continued = None;
        for note in self.for_ledger(shown.origin.as_str())? {
            let undecided = |source| HeldError::Undecided {
                path: self.path.clone(),
                source,
            };
            let held = Checkpoint::parse_note(note.as_bytes())
                .map_err(|error| undecided(ConsistencyError::OtherCheckpoint(error.into())))?;

            match policy.ended(&held.origin) {
                _ if logs::log_of(held.size.0) > shown.log() => {}
                Some(ended) if held.size > ended.last().size && ended.end().is_loss() => {
                    // It stays in the file: it is the proof that there were such entries.
                    if held.size.0 > ended.end().lost().end {
                        return Err(HeldError::Lost {
                            held: held.size,
                            last: ended.last().size,
                            path: self.path.clone(),
                        });
                    }
                }
                Some(ended) => {
                    let is_proven = self
                        .lead_to_end(&client.for_log(ended.number()), policy, ended, &held, &note)
                        .await?;
                    continued = continued.max(is_proven.then_some(held.size));
                }
                None if held.origin == shown.origin => {}
                None => {
                    return Err(undecided(ConsistencyError::OtherOrigin {
                        origin: shown.origin.clone(),
                        other: held.origin,
                    }));
                }
            }
        }
        Ok(continued)
    }

    /// Proves that a held checkpoint is a prefix of its ended log, and replaces it with the last
    /// one, so that the log is not needed again. Returns false, and changes nothing, if no server
    /// has the log.
    async fn lead_to_end(
        &self,
        log: &Client,
        policy: &Policy,
        ended: &EndedLog,
        held: &Checkpoint,
        note: &str,
    ) -> Result<bool, HeldError> {
        if ended.proves(held) {
            return Ok(true);
        }
        let Some((log, last_note, shown)) = serving(log, policy, ended).await else {
            return Ok(false);
        };

        let last = ended.last();
        let verify = |path: &[_]| {
            verify_consistency(held.head(), last.head(), path).map_err(ConsistencyError::Tree)
        };
        let proven = if held.size < last.size {
            match proven_by_any(&log, held.size, last.size, |proof: ConsistencyProof| {
                verify(&proof.path)
            })
            .await
            {
                Err(HeldError::Call(_)) => return Ok(false),
                proven => proven?,
            }
        } else {
            verify(&[])
        };

        if let Err(source) = proven {
            return Err(HeldError::Rewritten {
                held: held.size,
                shown: last.size,
                kept: self.keep(last.size, &last_note)?,
                source,
            });
        }
        self.replace(&shown, Some(note), &last_note).map(|_| true)
    }
}

/// Requests the last checkpoint of a log from each endpoint once. Returns a client that prefers the
/// first endpoint that has it.
async fn serving(
    log: &Client,
    policy: &Policy,
    ended: &EndedLog,
) -> Option<(Client, Vec<u8>, VerifiedCheckpoint)> {
    let log = log.with_retry(ONCE);
    let mut nodes: Vec<_> = log.each_node().collect();
    nodes.sort_by_key(|node| node.link().endpoint() != log.link().endpoint());
    for node in nodes {
        let Ok(note) = node.checkpoint().await else {
            continue;
        };
        if let Some(shown) = policy
            .verify_checkpoint(&note)
            .ok()
            .filter(|shown| shown.to_checkpoint() == *ended.last())
        {
            return Some((log.asking_first(node.link().endpoint()), note, shown));
        }
    }
    None
}
