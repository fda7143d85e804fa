//! Replays a backup on all processors. One thread applies the entries in order. Others read, parse
//! and verify the pages ahead of it, and one builds the key index behind it.

use std::{
    io,
    num::NonZeroUsize,
    ops::Range,
    sync::mpsc,
    thread::{self, Scope, ScopedJoinHandle},
    time::{Duration, Instant},
};

use proofline_ledger::{CheckedSignatures, MapCheck, RecentKeys, Replay, ReplayEntry};
use proofline_proto::logs;

use super::BackupReader;
use crate::storage::state::{ReplayTarget, SharedState};

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Pages that are prepared at once, each on a thread. More would only wait for the thread that
/// applies.
const PAGES_AHEAD_MAX: usize = 4;

/// A page of signatures, and the entries that it covers.
struct PreparedPage {
    first: u64,
    signatures: CheckedSignatures,
    entries: Vec<ReplayEntry>,
}

fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl BackupReader {
    /// Replays the first logs into an empty store, each up to one of the `sizes`, and from
    /// `first_replayed` on.
    pub(crate) fn replay<S: ReplayTarget>(
        &self,
        mut empty: S,
        sizes: &[u64],
        is_cancelled: impl Fn() -> bool,
    ) -> io::Result<S> {
        let mut shared = empty.shared();
        let keys = RecentKeys::default();
        let stored = self.sizes()?;
        let replay = if self.first_replayed == 0 {
            Replay::over(empty)
        } else {
            self.load_starting_state(&mut empty)?;
            Replay::after_ended_log(empty)
        };
        let mut replay = replay.map_err(|error| self.diverged(&error))?;
        replay.defer_map_checks(keys.clone());

        for (log, size) in (0..)
            .zip(sizes.iter().copied())
            .skip(self.first_replayed as usize)
        {
            let Some((head, stored)) = self
                .heads
                .iter()
                .zip(&stored)
                .nth(log as usize)
                .filter(|(_, stored)| **stored >= size)
            else {
                return Err(io::Error::other(format!(
                    "{} lacks the end of log {log}: update the backup",
                    self.name
                )));
            };

            self.replay_log(
                &mut replay,
                logs::first(log)..size,
                &mut shared,
                &keys,
                &is_cancelled,
            )?;
            if *stored == size {
                replay
                    .keep_checkpoints(head.checkpoint.clone(), head.former.clone())
                    .map_err(|error| self.diverged(&error))?;
            }
        }

        Ok(replay.finish().map_err(|error| self.diverged(&error))?.1)
    }

    /// On return, every map of the log is checked.
    fn replay_log<S: ReplayTarget>(
        &self,
        replay: &mut Replay<S>,
        range: Range<u64>,
        shared: &mut SharedState,
        keys: &RecentKeys,
        is_cancelled: &impl Fn() -> bool,
    ) -> io::Result<()> {
        let log = logs::log_of(range.start);
        let mut logged_at = Instant::now();

        thread::scope(|scope| {
            let (checks, due) = mpsc::sync_channel::<MapCheck>(1);
            let indexing = scope.spawn(move || {
                let mut index = None;
                due.into_iter()
                    .try_for_each(|check| check.run(shared, keys, &mut index))
            });

            let applied = self
                .prepare_pages(scope, range.clone())
                .try_for_each(|page| {
                    let PreparedPage {
                        first,
                        signatures,
                        entries,
                    } = page?;
                    if is_cancelled() {
                        return Err(io::Error::other(
                            "stopped during the replay: the next start begins again",
                        ));
                    }

                    if logged_at.elapsed() > LOG_INTERVAL {
                        tracing::info!(
                            log,
                            done = logs::within(first),
                            of = logs::within(range.end),
                            "restoring"
                        );
                        logged_at = Instant::now();
                    }

                    replay.sign_with_checked(signatures);
                    entries.into_iter().try_for_each(|entry| {
                        replay
                            .push_parsed(entry)
                            .map_err(|error| self.diverged(&error))?;
                        replay
                            .take_map_checks()
                            .into_iter()
                            .try_for_each(|check| checks.send(check))
                            .map_err(io::Error::other)
                    })
                });

            drop(checks);
            // A wrong map is at an earlier entry than anything found since.
            joined(indexing)
                .map_err(|error| self.diverged(&error))
                .and(applied)
        })
    }

    /// Returns the pages of a range in order.
    fn prepare_pages<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        mut range: Range<u64>,
    ) -> impl Iterator<Item = io::Result<PreparedPage>> {
        let ahead = thread::available_parallelism()
            .map_or(1, NonZeroUsize::get)
            .min(PAGES_AHEAD_MAX);
        let (pages, prepared) = mpsc::sync_channel(ahead - 1);
        let head = self.heads.get(logs::log_of(range.start) as usize);
        let note = String::from_utf8_lossy(head.map_or(&[], |head| &head.checkpoint));
        let origin = note.lines().next().unwrap_or_default().to_owned();

        scope.spawn(move || {
            while !range.is_empty() {
                let (first, origin) = (range.start, origin.clone());
                let found = self.segment_at(range.clone());
                range.start = found.as_ref().map_or(range.end, |(next, _)| *next);

                let preparing = scope.spawn(move || {
                    let (_, load) = found?;
                    let segment = load()?;
                    let entries = segment.entries.into_iter().map(ReplayEntry::parse);
                    Ok(PreparedPage {
                        first,
                        signatures: CheckedSignatures::check(segment.statements, &origin),
                        entries: entries.collect(),
                    })
                });
                if pages.send(preparing).is_err() {
                    return;
                }
            }
        });

        prepared.into_iter().map(joined)
    }
}
