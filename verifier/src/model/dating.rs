//! How far outsiders confirm the commit times, which are otherwise the operator's claim.

use std::collections::BTreeSet;

use proofline_proofs::{Attestation, Attester, EventRun, Moment};

use super::{HOUR_NS, SECOND_NS};

/// An entry is stamped late if its first attestation is more than this after its commit time.
pub const LATE_NS: u64 = 24 * HOUR_NS;
/// How far the ledger's clock may be ahead of an attester's.
const SKEW_NS: u64 = 300 * SECOND_NS;

/// What is wrong with the times of some entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatingFault {
    /// They may have been written long after their commit times.
    StampedLate,
    /// They existed before their commit times, so those are false.
    DatedAfterStamp,
    /// No attestation covers them.
    NotStamped,
}

/// Consecutive entries with the same fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SuspectStretch {
    /// The fault.
    pub fault: DatingFault,
    /// The first of them.
    pub first: Moment,
    /// The last of them.
    pub last: Moment,
    /// The time by which all of them existed.
    pub stamped_unix_ns: Option<u64>,
    /// The largest distance between a commit time and its attestation.
    pub distance_ns: u64,
}

/// What attestations say about some entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Dating {
    /// Those whose attestations are the earliest for some entry.
    pub attesters: BTreeSet<Attester>,
    /// No attested entry came to exist later than this after its commit time.
    pub delay_max_ns: u64,
    /// The stretches that need a closer look, in log order.
    pub suspect: Vec<SuspectStretch>,
}

impl Dating {
    /// Dates entries by the earliest attestation that covers each.
    pub fn new(mut entries: Vec<EventRun>, attestations: &[Attestation]) -> Self {
        entries.sort_by_key(|run| (run.last, run.first));
        let mut by_time: Vec<_> = attestations.iter().collect();
        by_time.sort_by_key(|attestation| attestation.unix_ns);

        let mut dating = Self::default();
        let mut follows_suspect = false;
        let mut candidates = by_time.as_slice();
        for run in entries {
            // The entries ascend, so an attestation that ends before one is of no further use.
            let ended = candidates
                .iter()
                .take_while(|known| known.checkpoint.size.0 <= run.last.index);
            candidates = candidates.split_at(ended.count()).1;
            let stamp = candidates.iter().find(|known| {
                known.first_index <= run.first.index && run.last.index < known.checkpoint.size.0
            });

            follows_suspect = dating.add(&run, stamp.copied(), follows_suspect);
        }
        dating
    }

    /// Returns whether some entry has no attestation.
    pub fn has_unstamped(&self) -> bool {
        self.suspect
            .iter()
            .any(|stretch| stretch.fault == DatingFault::NotStamped)
    }

    /// Returns whether the entries are suspect.
    fn add(&mut self, run: &EventRun, stamp: Option<&Attestation>, follows_suspect: bool) -> bool {
        let stamped_unix_ns = stamp.map(|stamp| stamp.unix_ns);
        let delay_ns =
            stamped_unix_ns.map_or(0, |unix_ns| unix_ns.saturating_sub(run.first.unix_ns));
        let lead_ns = stamped_unix_ns.map_or(0, |unix_ns| run.last.unix_ns.saturating_sub(unix_ns));
        self.attesters
            .extend(stamp.map(|stamp| stamp.attester.clone()));
        self.delay_max_ns = self.delay_max_ns.max(delay_ns);

        let (fault, distance_ns) = match stamp {
            None => (DatingFault::NotStamped, 0),
            Some(_) if delay_ns > LATE_NS => (DatingFault::StampedLate, delay_ns),
            Some(_) if lead_ns > SKEW_NS => (DatingFault::DatedAfterStamp, lead_ns),
            Some(_) => return false,
        };

        match self
            .suspect
            .last_mut()
            .filter(|last| follows_suspect && last.fault == fault)
        {
            Some(stretch) => {
                stretch.first = stretch.first.min(run.first);
                stretch.last = run.last;
                stretch.stamped_unix_ns = stretch.stamped_unix_ns.max(stamped_unix_ns);
                stretch.distance_ns = stretch.distance_ns.max(distance_ns);
            }
            None => self.suspect.push(SuspectStretch {
                fault,
                first: run.first,
                last: run.last,
                stamped_unix_ns,
                distance_ns,
            }),
        }
        true
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proofline_proofs::{Checkpoint, KeyName, LogHash, TreeHash as _, TreeSize};

    use super::*;

    fn stamp(size: u64, hour: u64) -> Attestation {
        Attestation {
            attester: Attester::Witness(format!("at {hour}")),
            first_index: 0,
            checkpoint: Checkpoint {
                origin: KeyName::parse("example.com/log").unwrap(),
                size: TreeSize(size),
                root: LogHash::leaf(b""),
            },
            unix_ns: hour * HOUR_NS,
            token: Vec::new(),
        }
    }

    #[test]
    fn each_entry_is_dated_by_its_earliest_stamp() {
        let hours = [10, 11, 12, 13, 50, 90, 91];
        let entries = hours.into_iter().zip(0..).map(|(hour, index)| {
            EventRun::single(Moment {
                index,
                unix_ns: hour * HOUR_NS,
            })
        });
        let stamps = [stamp(6, 80), stamp(2, 12), stamp(1, 40), stamp(5, 51)];

        let dating = Dating::new(entries.collect(), &stamps);
        let suspect: Vec<_> = dating
            .suspect
            .iter()
            .map(|stretch| {
                (
                    stretch.fault,
                    stretch.first.index,
                    stretch.last.index,
                    stretch.distance_ns / HOUR_NS,
                )
            })
            .collect();
        assert_eq!(
            suspect,
            [
                (DatingFault::StampedLate, 2, 3, 39),
                (DatingFault::DatedAfterStamp, 5, 5, 10),
                (DatingFault::NotStamped, 6, 6, 0)
            ]
        );
        assert_eq!(dating.delay_max_ns, 39 * HOUR_NS);
        assert!(
            !dating
                .attesters
                .contains(&Attester::Witness("at 40".to_owned()))
        );
    }
}
