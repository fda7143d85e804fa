//! The client's cache of a ledger's logs: where to send requests, and which origin to sign for.
//!
//! A successor is accepted from a single node, because after a loss only one node is left. It is
//! dropped if two or more nodes contradict it and fewer confirm it. Once a majority of the
//! profile's nodes confirms it, it is settled. Lost machines that come back do not list the
//! successor, but still confirm it: they know the registrars who signed its order.
//!
//! A settled log gives way only to a restore of a backup from before it began: a successor after a
//! loss, with a later order, which a majority confirms. None of this makes a checkpoint trusted; only
//! a policy does.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, PoisonError, RwLock},
};

use proofline_proto::{logs, v1};
use proofline_util::durable::{IfExists, write_file};
use proofline_verifier::verify_command_signature;
use prost::Message as _;

/// The logs of a ledger, in order.
#[derive(Clone, Debug, PartialEq)]
pub struct KnownLogs {
    ledger: String,
    list: LogList,
}

/// The content of the cache file next to the profile.
#[derive(Clone, PartialEq, prost::Message)]
struct LogList {
    /// Empty while there is one log.
    #[prost(message, repeated, tag = "1")]
    logs: Vec<v1::LogSummary>,
    /// Number of the newest log that is settled.
    #[prost(uint32, tag = "2")]
    settled: u32,
}

impl KnownLogs {
    /// Returns the number of the newest log.
    pub fn newest(&self) -> u32 {
        u32::try_from(self.list.logs.len().saturating_sub(1)).unwrap_or(u32::MAX)
    }

    /// Returns the origin for which batches and commands are signed.
    pub fn newest_origin(&self) -> &str {
        self.list
            .logs
            .last()
            .map_or(&self.ledger, |log| &log.origin)
    }

    /// Returns the origin of a log.
    pub fn origin(&self, log: u32) -> Option<&str> {
        if log == 0 {
            Some(&self.ledger)
        } else {
            self.list
                .logs
                .get(log as usize)
                .map(|log| log.origin.as_str())
        }
    }

    /// Returns whether one of the logs has this origin.
    pub fn has(&self, origin: &str) -> bool {
        self.origin(logs::number(origin)) == Some(origin)
    }

    /// Returns how a log ended; `None` for the newest.
    pub fn end(&self, log: u32) -> Option<&v1::Predecessor> {
        self.list.logs.get(log as usize)?.end.as_ref()
    }

    /// Returns which entries of a log are misdated, according to the nodes.
    pub(crate) fn misdated(&self, log: u32) -> Option<v1::MisdatedStretch> {
        v1::MisdatedStretch::for_log(log, self.repairs())
    }

    /// Returns every repair of the ledger's time, oldest first.
    pub fn repairs(&self) -> Vec<v1::MisdatedStretch> {
        self.list
            .logs
            .iter()
            .filter_map(|summary| summary.end.as_ref()?.misdated)
            .collect()
    }

    /// Returns whether any log ended with the loss of a majority.
    pub fn has_loss(&self) -> bool {
        (0..self.newest()).any(|log| self.end(log).is_some_and(|end| end.loss().is_some()))
    }

    /// Returns whether an index is beyond the end of its log. Such an entry was lost, or lost
    /// machines wrote it after they came back.
    pub fn is_beyond_end(&self, index: u64) -> bool {
        self.end(logs::log_of(index))
            .is_some_and(|end| index >= end.size)
    }

    /// Returns a node's unverified description of every log; empty while there is only one.
    pub fn summaries(&self) -> &[v1::LogSummary] {
        &self.list.logs
    }

    /// Returns the origin of the newest log, unless that is the first.
    pub fn successor(&self) -> Option<&str> {
        (self.newest() > 0).then(|| self.newest_origin())
    }

    /// Writes a copy for [`KnownLogsCache::merge_file`].
    pub(crate) fn write(&self, file: &Path) -> std::io::Result<()> {
        write_file(file, &self.list.encode_to_vec(), IfExists::Replaced)
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.list.settled == self.newest()
    }

    /// Returns the known logs after tallying these responses, for a profile with `nodes` nodes.
    pub(crate) fn weigh(&self, answers: &[v1::ListLogsResponse], nodes: usize) -> Self {
        let mut voters: Vec<_> = answers
            .iter()
            .filter(|answer| is_chain(&self.ledger, &answer.logs))
            .collect();
        let mut chosen: &[v1::LogSummary] = &[];
        let mut settled = self.list.settled;

        for log in 1..=logs::NUMBER_MAX {
            let ours = self.list.logs.get(..=log as usize);
            let ours = ours.filter(|ours| begins_with(ours, chosen));
            let theirs = voters
                .iter()
                .filter_map(|answer| answer.logs.get(..=log as usize));
            // Ours comes last, so it wins a tie.
            let claims = theirs
                .chain(ours)
                .filter(|claim| begins_with(claim, chosen))
                .map(|claim| (claim, votes(claim, &voters)));
            let best = claims
                .filter(|(_, (yes, no))| *no < 2 || yes >= no)
                .max_by_key(|(_, (yes, _))| *yes);

            let is_majority = |yes: usize| yes >= 2 && yes > nodes / 2;
            chosen = match (ours.filter(|_| log <= self.list.settled), best) {
                (Some(ours), Some((claim, (yes, _))))
                    if is_majority(yes)
                        && !begins_with(claim, ours)
                        && self.is_undone_by(claim) =>
                {
                    settled = log;
                    claim
                }
                (Some(ours), _) => ours,
                (None, Some((claim, (yes, _)))) => {
                    if is_majority(yes) {
                        settled = log;
                    }
                    claim
                }
                (None, None) => break,
            };

            // Lost machines get no vote on later logs.
            if last_end(chosen).is_some_and(|end| end.loss().is_some()) {
                voters.retain(|answer| begins_with(&answer.logs, chosen));
            }
        }

        Self {
            ledger: self.ledger.clone(),
            list: LogList::new(chosen, settled),
        }
    }

    /// Returns whether the newest log of a claim follows a loss that was ordered after every known end.
    fn is_undone_by(&self, claim: &[v1::LogSummary]) -> bool {
        // An order has no other time than its expiry, at most a day after it was signed.
        let expiry = |end: &v1::Predecessor| end.order.as_ref().map(|it| it.expires_unix_ns);
        let known = self
            .list
            .logs
            .iter()
            .filter_map(|log| expiry(log.end.as_ref()?));
        last_end(claim).is_some_and(|end| end.loss().is_some() && expiry(end) > known.max())
    }

    /// Returns the sizes at which logs ended in a loss, from the log with this origin on. If a restore
    /// has undone that log, it is the newest loss.
    pub fn losses_since(&self, successor: Option<&str>) -> Vec<u64> {
        let since =
            |first| (first..self.newest()).filter_map(|log| Some(self.end(log)?.loss()?.size));
        match successor {
            Some(origin) if !self.has(origin) => Vec::from_iter(since(0).next_back()),
            _ => since(successor.map_or(0, logs::number)).collect(),
        }
    }
}

impl LogList {
    fn new(logs: &[v1::LogSummary], settled: u32) -> Self {
        let mut logs: Vec<_> = logs
            .iter()
            .map(|log| v1::LogSummary {
                here: false,
                ..log.clone()
            })
            .collect();
        if let Some(newest) = logs.last_mut() {
            newest.end = None;
            newest.last = None;
        }
        Self { logs, settled }
    }

    fn read(file: &Path, ledger: &str) -> Option<Self> {
        let kept = Self::decode(fs::read(file).ok()?.as_slice()).ok()?;
        (is_chain(ledger, &kept.logs) && (kept.settled as usize) < kept.logs.len()).then_some(kept)
    }
}

/// Returns whether each log is the successor that its predecessor's order names.
fn is_chain(ledger: &str, all: &[v1::LogSummary]) -> bool {
    let follows = |(old, new): (&v1::LogSummary, &v1::LogSummary)| {
        let Some((end, order)) = old.end.as_ref().and_then(|end| Some((end, end.end_log()?)))
        else {
            return false;
        };
        new.origin == logs::successor(&old.origin, &new.log_public_key)
            && (&order.successor_origin, &order.log_public_key)
                == (&new.origin, &new.log_public_key)
            && end
                .order
                .as_ref()
                .is_some_and(|order| order.origin == old.origin)
            && logs::log_of(end.size) == logs::number(&old.origin)
            && order
                .loss
                .is_none_or(|loss| (loss.size, &loss.root) == (end.size, &end.root))
    };
    all.first().is_none_or(|first| first.origin == ledger)
        && all.iter().zip(all.iter().skip(1)).all(follows)
}

/// Compares keys and ends. Cosignatures and proofs may differ from node to node.
fn begins_with(all: &[v1::LogSummary], first: &[v1::LogSummary]) -> bool {
    fn end(log: &v1::LogSummary) -> Option<(u64, &[u8], Option<&v1::SignedCommand>)> {
        log.end
            .as_ref()
            .map(|end| (end.size, end.root.as_slice(), end.order.as_ref()))
    }
    let mut ended = all.iter().zip(first).take(first.len().saturating_sub(1));
    all.len() >= first.len()
        && ended.all(|(one, other)| {
            one.log_public_key == other.log_public_key && end(one) == end(other)
        })
}

fn last_end(claim: &[v1::LogSummary]) -> Option<&v1::Predecessor> {
    claim.iter().nth_back(1)?.end.as_ref()
}

/// Counts the nodes that confirm the newest log of a claim, and those that contradict it.
fn votes(claim: &[v1::LogSummary], voters: &[&v1::ListLogsResponse]) -> (usize, usize) {
    let order_after_loss = last_end(claim)
        .filter(|end| end.loss().is_some())
        .and_then(|end| end.order.as_ref());
    let vote = |answer: &&v1::ListLogsResponse| match order_after_loss
        .filter(|_| answer.logs.len() < claim.len())
    {
        // A node of the first release cannot tell.
        Some(_) if answer.registrar_keys.is_empty() => None,
        Some(order) => Some(is_signed_by_two(order, &answer.registrar_keys)),
        None => Some(begins_with(&answer.logs, claim)),
    };
    voters.iter().filter_map(vote).fold(
        (0, 0),
        |(yes, no), agrees| if agrees { (yes + 1, no) } else { (yes, no + 1) },
    )
}

fn is_signed_by_two(order: &v1::SignedCommand, keys: &[Vec<u8>]) -> bool {
    let valid = order
        .signatures
        .iter()
        .filter(|by| keys.contains(&by.public_key) && verify_command_signature(order, by).is_ok());
    valid
        .map(|by| &by.public_key)
        .collect::<BTreeSet<_>>()
        .len()
        >= 2
}

/// The known logs, shared by all clients of one profile, and cached in a file for the next process.
#[derive(Debug)]
pub(crate) struct KnownLogsCache {
    known: RwLock<Arc<KnownLogs>>,
    /// `None` if the profile is not a file.
    file: Option<PathBuf>,
    /// The newest log that the profile's policy names.
    pub(crate) of_policy: u32,
}

impl KnownLogsCache {
    pub(crate) fn open(origin: &str, profile: &Path) -> Self {
        let ledger = logs::split(origin).0.to_owned();
        let file = profile.is_file().then(|| profile.with_extension("logs"));
        let kept = file
            .as_ref()
            .and_then(|file| LogList::read(file, &ledger))
            .unwrap_or_default();
        Self {
            known: RwLock::new(Arc::new(KnownLogs { ledger, list: kept })),
            file,
            of_policy: 0,
        }
    }

    pub(crate) fn get(&self) -> Arc<KnownLogs> {
        Arc::clone(&self.known.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns whether a response lists the known logs. If so, its proofs replace the cached ones,
    /// so that one node's bad proofs do not persist.
    pub(crate) fn refresh(&self, answer: &v1::ListLogsResponse) -> bool {
        let mut is_same = false;
        self.change(|known| {
            let ours = &known.list.logs;
            let theirs = &answer.logs;
            is_same = theirs.len().max(1) == ours.len().max(1)
                && begins_with(theirs, ours)
                && is_chain(&known.ledger, theirs);
            let logs = if is_same && !ours.is_empty() {
                theirs
            } else {
                ours
            };
            KnownLogs {
                ledger: known.ledger.clone(),
                list: LogList::new(logs, known.list.settled),
            }
        });
        is_same
    }

    /// Merges a copy of the cache, if it lists more logs.
    pub(crate) fn merge_file(&self, copy: &Path) {
        self.change(|known| match LogList::read(copy, &known.ledger) {
            Some(kept)
                if kept.logs.len() > known.list.logs.len()
                    && begins_with(&kept.logs, &known.list.logs) =>
            {
                KnownLogs {
                    ledger: known.ledger.clone(),
                    list: LogList {
                        settled: kept.settled.max(known.list.settled),
                        ..kept
                    },
                }
            }
            _ => known.clone(),
        });
    }

    pub(crate) fn learn(&self, answers: &[v1::ListLogsResponse], nodes: usize) {
        self.change(|known| known.weigh(answers, nodes));
    }

    fn change(&self, change: impl FnOnce(&KnownLogs) -> KnownLogs) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let new = change(&known);
        if new == **known {
            return;
        }
        // Another process with the same profile may know more.
        let file = self.file.as_ref().filter(|file| {
            LogList::read(file, &new.ledger).is_none_or(|kept| {
                kept.settled <= new.list.settled
                    || (new.is_settled() && !begins_with(&kept.logs, &new.list.logs))
            })
        });
        if let Some(Err(error)) = file.map(|file| new.write(file)) {
            tracing::debug!(%error, "cannot cache the list of logs next to the profile: each process will fetch it");
        }
        *known = Arc::new(new);
    }
}

#[cfg(test)]
mod tests;
