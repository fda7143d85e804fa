//! Checks whether a membership change would leave an acknowledged payload on too few disks.
//!
//! An acknowledged payload is on a majority of the voters of that time. So a node has all of them,
//! whichever voter is down, once it has scanned the lists of enough voters to intersect every
//! majority.
//!
//! Under steady uploads no node has ever scanned the very end of a list. So a change usually waits
//! for what the lists held a little earlier, and the rest is fetched after it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use proofline_proto::{Reason, v1::PayloadProgress};
use tokio::time::Instant;
use tonic::Status;

use super::{NodeContext, status::refused};

/// Timeout for a member's repair progress.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval between surveys.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long before its end a wait may stop following new uploads.
pub(super) const UPLOAD_GRACE: Duration = Duration::from_secs(10);

/// The members' repair progress. Unreachable members are absent.
#[derive(Clone, Debug, Default)]
pub(super) struct RepairSurvey(BTreeMap<u64, PayloadProgress>);

impl RepairSurvey {
    /// Returns whether `node` has scanned everything that `source` had stored when it was polled.
    fn has_seen(&self, node: u64, source: u64) -> bool {
        let (Some(own), Some(other)) = (self.0.get(&node), self.0.get(&source)) else {
            return false;
        };

        let reached = own.reached.iter().find(|cursor| cursor.node_id == source);
        node == source
            || reached.is_some_and(|cursor| {
                cursor.incarnation == other.incarnation && cursor.number >= other.last
            })
    }

    /// Tells whether `node` has whatever was acknowledged while `voters` were the voters.
    fn is_complete(&self, node: u64, voters: &BTreeSet<u64>) -> bool {
        let seen = voters
            .iter()
            .filter(|voter| self.has_seen(node, **voter))
            .count();
        seen >= voters.len() - voters.len() / 2
    }

    /// Tells whether all of `nodes` are complete.
    pub(super) fn are_complete(&self, nodes: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> bool {
        nodes.iter().all(|node| self.is_complete(*node, voters))
    }

    /// Tells whether a majority of `staying` is complete.
    pub(super) fn majority_is_complete(
        &self,
        staying: &BTreeSet<u64>,
        voters: &BTreeSet<u64>,
    ) -> bool {
        let complete = staying
            .iter()
            .filter(|node| self.is_complete(**node, voters))
            .count();
        complete * 2 > staying.len()
    }

    /// Returns whether a majority of `staying` has scanned each reachable node of `leaving`.
    pub(super) fn have_nothing_left(
        &self,
        leaving: &BTreeSet<u64>,
        staying: &BTreeSet<u64>,
    ) -> bool {
        let is_seen = |source: u64| {
            let seen_by = staying
                .iter()
                .filter(|node| self.has_seen(**node, source))
                .count();
            seen_by * 2 > staying.len()
        };
        leaving
            .iter()
            .filter(|node| self.0.contains_key(node))
            .all(|node| is_seen(*node))
    }
}

/// The surveys of one wait, as far back as its grace period.
#[derive(Debug)]
struct RecentSurveys {
    grace: Duration,
    surveys: VecDeque<(Instant, RepairSurvey)>,
}

impl RecentSurveys {
    fn new(grace: Duration) -> Self {
        Self {
            grace,
            surveys: VecDeque::new(),
        }
    }

    /// Returns `survey` with each list ending where it did when the grace period began.
    fn add(&mut self, now: Instant, mut survey: RepairSurvey) -> RepairSurvey {
        self.surveys.retain(|(at, _)| now - *at < self.grace);
        self.surveys.push_back((now, survey.clone()));

        for (node, progress) in &mut survey.0 {
            let oldest = self
                .surveys
                .iter()
                .filter_map(|(_, earlier)| earlier.0.get(node))
                .find(|earlier| earlier.incarnation == progress.incarnation);
            progress.last = oldest.map_or(progress.last, |oldest| oldest.last);
        }
        survey
    }
}

impl NodeContext {
    /// Waits until the members' payloads are where a change needs them, but for those that arrived
    /// during the wait and within `grace` of its end.
    ///
    /// # Errors
    /// `PAYLOADS_NOT_REPAIRED` on timeout; `meanwhile` describes the membership at that point.
    pub(super) async fn wait_repaired(
        &self,
        until: Instant,
        grace: Duration,
        meanwhile: &str,
        enough: impl Fn(&RepairSurvey) -> bool,
    ) -> Result<(), Status> {
        let mut recent = RecentSurveys::new(grace);
        loop {
            let (survey, silent) = self.survey().await;
            if enough(&recent.add(Instant::now(), survey)) {
                return Ok(());
            }

            if Instant::now() >= until {
                let silent = if silent.is_empty() {
                    String::new()
                } else {
                    format!(", not node {silent:?}, which does not answer")
                };
                let message = format!(
                    "acknowledged payloads would be on too few voters. They are being copied from \
                     every member{silent}; {meanwhile}. Retry later, or set lose_payloads"
                );
                return Err(refused(Reason::PayloadsNotRepaired, message));
            }
            tokio::time::sleep_until(until.min(Instant::now() + POLL_INTERVAL)).await;
        }
    }

    async fn survey(&self) -> (RepairSurvey, BTreeSet<u64>) {
        let members: BTreeSet<u64> = self.peers.members().into_keys().collect();
        let calls = members.iter().map(|node| async move {
            if *node == self.peers.node_id() {
                return Some((*node, self.payloads.progress()));
            }
            let response = tokio::time::timeout(PEER_TIMEOUT, self.peers.status(*node))
                .await
                .ok()?
                .ok()?;
            Some((*node, response.status?.payloads?))
        });
        let reported: BTreeMap<u64, PayloadProgress> = futures::future::join_all(calls)
            .await
            .into_iter()
            .flatten()
            .collect();

        let silent = members
            .into_iter()
            .filter(|node| !reported.contains_key(node))
            .collect();
        (RepairSurvey(reported), silent)
    }
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1::PayloadReached;

    use super::*;

    fn says(last: u64, reached: &[(u64, u64)]) -> PayloadProgress {
        let cursor = |(node_id, number): &(u64, u64)| PayloadReached {
            node_id: *node_id,
            incarnation: node_id.to_be_bytes().to_vec(),
            number: *number,
        };
        PayloadProgress {
            incarnation: Vec::new(),
            last,
            reached: reached.iter().map(cursor).collect(),
        }
    }

    fn survey(progress: &[(u64, PayloadProgress)]) -> RepairSurvey {
        RepairSurvey(
            progress
                .iter()
                .map(|(node, it)| {
                    (
                        *node,
                        PayloadProgress {
                            incarnation: node.to_be_bytes().to_vec(),
                            ..it.clone()
                        },
                    )
                })
                .collect(),
        )
    }

    fn set(ids: &[u64]) -> BTreeSet<u64> {
        ids.iter().copied().collect()
    }

    #[test]
    fn node_synced_with_half_the_voters_is_complete() {
        let voters = set(&[1, 2, 3]);
        let all = [
            (1, says(9, &[(2, 9)])),
            (2, says(9, &[(1, 9)])),
            (3, says(0, &[(1, 8), (2, 9)])),
            (4, says(0, &[(1, 9), (2, 9)])),
        ];
        let all = survey(&all);
        assert!(
            all.are_complete(&set(&[1, 2, 3, 4]), &voters),
            "each saw two of three"
        );
        assert!(
            !all.are_complete(&set(&[5]), &voters),
            "who does not answer is not known to have anything"
        );
        assert!(
            !survey(&[(1, says(9, &[])), (4, says(0, &[(1, 9), (2, 9)]))])
                .are_complete(&set(&[4]), &voters),
            "one is silent"
        );
    }

    #[test]
    fn dead_voter_leaves_only_after_others_sync() {
        let (voters, staying) = (set(&[1, 2, 3]), set(&[1, 2]));
        let met = survey(&[(1, says(5, &[(2, 7)])), (2, says(7, &[(1, 5)]))]);
        assert!(
            met.majority_is_complete(&staying, &voters)
                && met.have_nothing_left(&set(&[3]), &staying)
        );
        let behind = survey(&[(1, says(5, &[(2, 6)])), (2, says(7, &[(1, 5)]))]);
        assert!(
            !behind.majority_is_complete(&staying, &voters),
            "one of two is no majority"
        );
        assert!(!behind.have_nothing_left(&set(&[2]), &set(&[1])));
    }

    /// Returns the first second at which node 2 counts as complete, if it is `lag` seconds behind
    /// node 1, which stores a payload each second.
    fn completes_at(lag: u64, grace: Duration) -> Option<u64> {
        let (began, mut recent) = (Instant::now(), RecentSurveys::new(grace));
        (0..60).find(|second| {
            let last = 100 + second;
            let now = survey(&[(1, says(last, &[])), (2, says(0, &[(1, last - lag)]))]);
            let survey = recent.add(began + Duration::from_secs(*second), now);
            survey.are_complete(&set(&[2]), &set(&[1]))
        })
    }

    #[test]
    fn steady_uploads_do_not_block_a_change() {
        assert_eq!(completes_at(3, UPLOAD_GRACE), Some(3));
        assert_eq!(completes_at(11, UPLOAD_GRACE), None, "too far behind");
        assert_eq!(completes_at(1, Duration::ZERO), None);
        assert_eq!(completes_at(0, Duration::ZERO), Some(0));
    }

    #[test]
    fn cursors_of_an_old_incarnation_are_ignored() {
        let mut renewed = survey(&[(1, says(5, &[])), (2, says(0, &[(1, 5)]))]);
        assert!(renewed.are_complete(&set(&[2]), &set(&[1])));
        renewed.0.get_mut(&1).unwrap().incarnation = vec![99];
        assert!(!renewed.are_complete(&set(&[2]), &set(&[1])));
    }
}
