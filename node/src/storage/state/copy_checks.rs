//! What is known of each copy of a log in the shared directory, and which one to check next.
//!
//! The rule: a failed read proves nothing about a copy, because a mount can fail in any way. It only
//! takes the copy out of service until a whole check has passed. Such a check is repeated for ever.
//!
//! This module does no I/O.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use proofline_proto::v1;

use super::StoreError;
use crate::{failure::damage::REPLACE, time::nanos};

/// A copy that has passed is checked again after this time.
const CHECK_INTERVAL: Duration = Duration::from_hours(30 * 24);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
/// A check that keeps failing waits for this multiple of its duration, which bounds the mount's load.
const RETRY_FACTOR: u32 = 20;

/// By copy: when it last passed a whole check, in nanoseconds since the Unix epoch.
pub(crate) type PassedChecks = BTreeMap<PathBuf, u64>;

#[derive(Debug, Default)]
pub(crate) struct CopyChecks {
    /// The finished copies, each with the end of its log.
    listed: BTreeMap<PathBuf, v1::Predecessor>,
    /// None of these has a failure.
    passed: PassedChecks,
    failures: BTreeMap<PathBuf, Failure>,
}

#[derive(Debug)]
struct Failure {
    reason: String,
    /// A whole check has found wrong or missing bytes.
    is_damage: bool,
    retry_at: Instant,
}

/// Why a copy is out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyFault {
    /// It could not be read, and may be intact.
    Unreadable,
    /// It failed a whole check, and no other copy has passed one since.
    Damaged,
    /// It failed a whole check, and another copy has passed one since.
    Replaced,
}

impl CopyChecks {
    pub(crate) fn passed(&self) -> &PassedChecks {
        &self.passed
    }

    /// Adds the passes from before a restart.
    pub(crate) fn restore(&mut self, stored: &PassedChecks) {
        self.passed.clone_from(stored);
        self.passed.retain(|it, _| !self.failures.contains_key(it));
    }

    /// Sets the copies of a log.
    pub(super) fn list(&mut self, end: &v1::Predecessor, copies: &[PathBuf]) {
        let is_gone = |copy: &PathBuf, of_log: &mut v1::Predecessor| {
            of_log.size == end.size && !copies.contains(copy)
        };
        for (copy, _) in self.listed.extract_if(.., is_gone) {
            self.passed.remove(&copy);
            self.failures.remove(&copy);
        }
        let listed = copies.iter().map(|copy| (copy.clone(), end.clone()));
        self.listed.extend(listed);
    }

    pub(super) fn has_failed(&self, copy: &Path) -> bool {
        self.failures.contains_key(copy)
    }

    /// Takes a copy out of service until it passes a whole check.
    pub(super) fn record_failed_read(&mut self, copy: &Path, reason: &str, now: Instant) {
        if !self.has_failed(copy) {
            self.fail(copy, reason, now);
        }
    }

    pub(super) fn record_pass(&mut self, copy: &Path, unix_ns: u64) {
        self.failures.remove(copy);
        self.passed.insert(copy.to_owned(), unix_ns);
    }

    pub(super) fn record_failed_check(
        &mut self,
        copy: &Path,
        error: &StoreError,
        took: Duration,
        now: Instant,
    ) {
        let is_missing = matches!(error, StoreError::File { source, .. } if source.kind() == io::ErrorKind::NotFound);
        let is_damage = is_missing || matches!(error, StoreError::Corrupted { .. });

        // Earlier passes of the log's other copies do not justify deleting this one.
        if is_damage && !self.failures.get(copy).is_some_and(|it| it.is_damage) {
            self.passed.retain(|it, _| it.parent() != copy.parent());
        }

        let retry_at = now + RETRY_DELAY_MIN.max(took * RETRY_FACTOR);
        self.fail(copy, &error.to_string(), retry_at).is_damage = is_damage;
    }

    fn fail(&mut self, copy: &Path, reason: &str, retry_at: Instant) -> &mut Failure {
        let failure = Failure {
            // The advice for a node's own state does not apply.
            reason: reason.replace(&format!("; {REPLACE}"), ""),
            is_damage: false,
            retry_at,
        };
        self.passed.remove(copy);
        let entry = self.failures.entry(copy.to_owned());
        entry.insert_entry(failure).into_mut()
    }

    /// Returns a copy whose whole check is due: the one that has waited longest, so that a copy that
    /// keeps failing starves no other. A regular check yields to one after a failed read.
    pub(crate) fn next_due(
        &self,
        now: Instant,
        unix_ns: u64,
    ) -> Option<(PathBuf, v1::Predecessor)> {
        let is_due = |copy: &PathBuf| match (self.failures.get(copy), self.passed.get(copy)) {
            (Some(failure), _) => failure.retry_at <= now,
            (None, Some(passed)) => passed.abs_diff(unix_ns) > nanos(CHECK_INTERVAL),
            (None, None) => true,
        };

        let due = self.listed.iter().filter(|(copy, _)| is_due(copy));
        let waiting_since = |copy: &PathBuf| match self.failures.get(copy) {
            Some(failure) => failure.retry_at,
            None => now.checked_sub(RETRY_DELAY_MIN).unwrap_or(now),
        };
        let (copy, end) = due.min_by_key(|(copy, _)| waiting_since(copy))?;
        Some((copy.clone(), end.clone()))
    }

    /// Returns the copies of a log that are out of service, each with the reason.
    pub(crate) fn faults(&self, end: &v1::Predecessor) -> Vec<(PathBuf, CopyFault, String)> {
        let of_log = self.listed.iter().filter(|(_, it)| it.size == end.size);
        let copies: Vec<_> = of_log.map(|(copy, _)| copy).collect();
        let has_intact = copies.iter().any(|copy| self.passed.contains_key(*copy));

        let fault = |copy: &PathBuf| {
            let failure = self.failures.get(copy)?;
            let fault = match (failure.is_damage, has_intact) {
                (false, _) => CopyFault::Unreadable,
                (true, false) => CopyFault::Damaged,
                (true, true) => CopyFault::Replaced,
            };
            Some((copy.clone(), fault, failure.reason.clone()))
        };
        copies.into_iter().filter_map(fault).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_passed_copies() -> (CopyChecks, v1::Predecessor, [PathBuf; 2]) {
        let (mut checks, end) = (CopyChecks::default(), v1::Predecessor::default());
        let copies = ["log/a", "log/b"].map(PathBuf::from);
        checks.list(&end, &copies);
        for copy in &copies {
            checks.record_pass(copy, 0);
        }
        (checks, end, copies)
    }

    #[test]
    fn damaged_copy_is_replaced_only_by_a_later_pass() {
        let (mut checks, end, [a, b]) = two_passed_copies();
        let now = Instant::now();
        let damage = StoreError::Corrupted {
            reason: "checksum".to_owned(),
        };

        checks.record_failed_check(&a, &damage, Duration::ZERO, now);
        assert_eq!(checks.faults(&end)[0].1, CopyFault::Damaged);
        assert_eq!(checks.next_due(now, 0), Some((b.clone(), end.clone())));

        checks.record_pass(&b, 0);
        checks.record_failed_check(&a, &damage, Duration::ZERO, now);
        assert_eq!(checks.faults(&end)[0].1, CopyFault::Replaced);
    }

    #[test]
    fn refused_read_is_no_damage() {
        let (mut checks, end, [a, _]) = two_passed_copies();
        let refused = StoreError::file("using", &a)(io::ErrorKind::PermissionDenied.into());

        checks.record_failed_check(&a, &refused, Duration::ZERO, Instant::now());
        assert_eq!(checks.faults(&end)[0].1, CopyFault::Unreadable);
    }
}
