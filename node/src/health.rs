//! Decides what is wrong with a node. `status`, `/readyz`, gRPC health, the metrics and the log all
//! show this one result.
//!
//! A node is healthy if it makes progress: it stores, applies and cosigns, and checkpoints advance.
//! No problem stops it from serving verified reads of the past.

mod disk_probe;
mod history;

use std::{collections::BTreeSet, time::Duration};

use proofline_ledger::TreeSize;
use proofline_proto::v1::{HealthEffect, HealthProblem, NodeStatus};

pub use self::{disk_probe::DiskProbe, history::ProgressHistory};
pub(crate) use self::{disk_probe::DiskState, history::ProgressSample};
use crate::{
    payloads::RetentionPause,
    raft::{clock_guard::ClockVerdict, leadership::Leadership},
    time::{STEP_MAX_NS, in_words},
};

/// How long a sync may take.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);
/// How long after the cluster a node may apply an entry.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long after applying an entry a node must be able to cosign it.
pub(crate) const COSIGN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an entry may wait for a checkpoint. Slow witnesses and an election together take less.
pub(crate) const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(30);

/// The kinds of problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProblemKind {
    ClockSkew,
    CertificateInvalid,
    NotAMember,
    NoLeader,
    NoQuorum,
    CutOff,
    NoGenesis,
    DiskStalled,
    Lagging,
    NotCosigning,
    CheckpointsStalled,
    ClockStep,
    TimeAhead,
    PayloadsDamaged,
    PayloadStoreFull,
    SharedLogs,
    RetentionPaused,
    ClientsAtRisk,
    LogEndDue,
}

impl ProblemKind {
    pub(crate) const ALL: [Self; 19] = [
        Self::ClockSkew,
        Self::CertificateInvalid,
        Self::NotAMember,
        Self::NoLeader,
        Self::NoQuorum,
        Self::CutOff,
        Self::NoGenesis,
        Self::DiskStalled,
        Self::Lagging,
        Self::NotCosigning,
        Self::CheckpointsStalled,
        Self::ClockStep,
        Self::TimeAhead,
        Self::PayloadsDamaged,
        Self::PayloadStoreFull,
        Self::SharedLogs,
        Self::RetentionPaused,
        Self::ClientsAtRisk,
        Self::LogEndDue,
    ];

    pub(crate) const fn name(self) -> &'static str {
        self.row().0
    }

    const fn row(self) -> (&'static str, HealthEffect) {
        use HealthEffect::{Degraded, NotReady, Warning};
        match self {
            Self::ClockSkew => ("clock_skew", NotReady),
            Self::CertificateInvalid => ("certificate_invalid", NotReady),
            Self::NotAMember => ("not_a_member", NotReady),
            Self::NoLeader => ("no_leader", NotReady),
            Self::NoQuorum => ("no_quorum", NotReady),
            Self::CutOff => ("cut_off", NotReady),
            Self::NoGenesis => ("no_genesis", NotReady),
            Self::DiskStalled => ("disk_stalled", NotReady),
            Self::Lagging => ("lagging", NotReady),
            Self::NotCosigning => ("not_cosigning", NotReady),
            Self::CheckpointsStalled => ("checkpoints_stalled", NotReady),
            Self::ClockStep => ("clock_step", Degraded),
            Self::TimeAhead => ("time_ahead", Degraded),
            Self::PayloadsDamaged => ("payloads_damaged", Degraded),
            Self::PayloadStoreFull => ("payload_store_full", Degraded),
            Self::SharedLogs => ("shared_logs", Degraded),
            Self::RetentionPaused => ("retention_paused", Warning),
            Self::ClientsAtRisk => ("clients_at_risk", Warning),
            Self::LogEndDue => ("log_end_due", Warning),
        }
    }
}

/// What a node knows of itself at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Vitals {
    pub(crate) has_begun: bool,
    /// It knows a membership, and is not in it.
    pub(crate) is_removed: bool,
    pub(crate) leadership: Leadership,
    /// A majority has lately confirmed the leader to this node.
    pub(crate) is_leader_confirmed: bool,
    pub(crate) clock: ClockVerdict,
    /// Which of its own certificates a new connection would refuse for its dates.
    pub(crate) invalid_certificate: Option<String>,
    pub(crate) disk: DiskState,
    /// Raft entries that the cluster had applied [`APPLY_TIMEOUT`] ago, and this node has not.
    pub(crate) overdue_entries: u64,
    /// Why it cannot cosign what it had applied [`COSIGN_TIMEOUT`] ago.
    pub(crate) cosign_obstacle: Option<String>,
    pub(crate) published: TreeSize,
    /// The size of the log [`CHECKPOINT_TIMEOUT`] ago.
    pub(crate) due_size: TreeSize,
    pub(crate) held_step_ns: Option<i128>,
    /// By how much the committed time is ahead of the node's clock.
    pub(crate) committed_ahead_ns: i128,
    pub(crate) damaged_payloads: u64,
    pub(crate) has_payload_room: bool,
    pub(crate) sharing_problem: Option<String>,
    pub(crate) retention_pause: Option<RetentionPause>,
    pub(crate) clients_at_risk: usize,
    /// The entries of the newest log, if it should be ended.
    pub(crate) overlong_log: Option<u64>,
}

/// Returns a node's problems, causes before their consequences.
pub(crate) fn assess(vitals: &Vitals) -> Vec<HealthProblem> {
    let problem = |kind: ProblemKind| {
        let (name, effect) = kind.row();
        Some(HealthProblem {
            kind: name.to_owned(),
            effect: effect.into(),
            message: describe(kind, vitals)?,
        })
    };
    ProblemKind::ALL.into_iter().filter_map(problem).collect()
}

/// Returns the first problem that makes a node not ready.
pub(crate) fn obstacle(problems: &[HealthProblem]) -> Option<&HealthProblem> {
    problems
        .iter()
        .find(|problem| problem.effect() == HealthEffect::NotReady)
}

/// Returns how many more nodes may fail before writes or checkpoints stop.
///
/// A node counts if it responds and is ready. A voter must also be able to call the other voters
/// that respond: otherwise it could not take the lead. A learner only cosigns, so each of those
/// voters must be able to call it.
pub(crate) fn failure_tolerance(
    nodes: &[NodeStatus],
    voters: &BTreeSet<u64>,
    cosigners: &BTreeSet<u64>,
) -> u32 {
    let responding = || nodes.iter().filter(|node| node.error.is_empty());
    // Nobody can call a node whose certificate has expired, and that says nothing about the caller.
    let has_certificates = |node: &&NodeStatus| {
        node.problems
            .iter()
            .all(|problem| problem.kind != ProblemKind::CertificateInvalid.name())
    };
    let responding_voters = || {
        responding()
            .filter(has_certificates)
            .filter(|node| voters.contains(&node.node_id))
    };
    let can_call = |caller: &NodeStatus, callee: &NodeStatus| {
        caller
            .unreached
            .iter()
            .all(|unreached| unreached.node_id != callee.node_id)
    };
    let is_connected = |node: &NodeStatus| {
        if voters.contains(&node.node_id) {
            responding_voters().all(|voter| can_call(node, voter))
        } else {
            responding_voters().all(|voter| can_call(voter, node))
        }
    };
    let healthy: BTreeSet<u64> = responding()
        .filter(|node| obstacle(&node.problems).is_none() && is_connected(node))
        .map(|node| node.node_id)
        .collect();

    // Writes need a majority of the first group, and checkpoints one of each of the others.
    let spare = |group: &BTreeSet<u64>| {
        healthy
            .intersection(group)
            .count()
            .saturating_sub(group.len() / 2 + 1)
    };
    let least = spare(voters)
        .min(spare(cosigners))
        .min(spare(&(voters & cosigners)));
    u32::try_from(least).unwrap_or(u32::MAX)
}

/// Returns the message of a problem, if the node has it.
fn describe(kind: ProblemKind, vitals: &Vitals) -> Option<String> {
    let when = |holds: bool, message: &str| holds.then(|| message.to_owned());
    match kind {
        ProblemKind::ClockSkew => when(
            vitals.clock == ClockVerdict::Disagrees,
            "this node's clock differs from the other voters'",
        ),
        ProblemKind::CertificateInvalid => vitals.invalid_certificate.as_ref().map(|problem| {
            format!("{problem}, so new connections fail: see docs/operating/rotate-keys.md")
        }),
        ProblemKind::NotAMember => when(
            vitals.is_removed,
            "this node is not a member of the cluster: stop it if it was removed",
        ),
        ProblemKind::NoLeader => when(
            matches!(
                vitals.leadership,
                Leadership::NoLeader | Leadership::Elected
            ),
            "no leader is known",
        ),
        ProblemKind::NoQuorum => when(
            vitals.leadership == Leadership::NoQuorum,
            "this node is the leader, but no majority answers it: writes are refused",
        ),
        ProblemKind::CutOff => when(
            matches!(vitals.leadership, Leadership::Other(_)) && !vitals.is_leader_confirmed,
            "this node hears a leader, but cannot confirm that a majority follows it: its state \
             may be stale",
        ),
        ProblemKind::NoGenesis => when(
            !vitals.has_begun,
            "the ledger has no genesis entry here yet",
        ),
        ProblemKind::DiskStalled => match &vitals.disk {
            DiskState::Syncing(time) => (*time > DISK_TIMEOUT)
                .then(|| format!("the disk has not finished a write for {} s", time.as_secs())),
            DiskState::Failed(error) => Some(format!("the disk cannot be written: {error}")),
            DiskState::Idle => None,
        },
        ProblemKind::Lagging => (vitals.overdue_entries > 0).then(|| {
            format!(
                "this node lacks {} Raft entries that the cluster applied over {} s ago. If that \
                 does not shrink, its disk is slow or an old image: replace the node",
                vitals.overdue_entries,
                APPLY_TIMEOUT.as_secs()
            )
        }),
        ProblemKind::NotCosigning => vitals
            .cosign_obstacle
            .as_ref()
            .map(|reason| format!("this node cannot cosign: {reason}")),
        ProblemKind::CheckpointsStalled => (vitals.published < vitals.due_size).then(|| {
            format!(
                "entries have had no checkpoint for over {} s: the leader's log says who does not \
                 cosign",
                CHECKPOINT_TIMEOUT.as_secs()
            )
        }),
        ProblemKind::ClockStep => vitals.held_step_ns.map(|step| {
            format!(
                "the system clock was set {} {}, and this node keeps the time that it had. \
                 Correct the clock, or run `proofline cluster clock accept` if it is right",
                if step > 0 { "ahead by" } else { "back by" },
                in_words(step)
            )
        }),
        ProblemKind::TimeAhead => (vitals.committed_ahead_ns > 2 * STEP_MAX_NS).then(|| {
            format!(
                "the ledger's time is {} ahead of this node's clock, and stands still until then: \
                 see docs/operating/runbook.md#clocks",
                in_words(vitals.committed_ahead_ns)
            )
        }),
        ProblemKind::PayloadsDamaged => (vitals.damaged_payloads > 0).then(|| {
            format!(
                "{} payloads are damaged on this node, and no other node has given them yet",
                vitals.damaged_payloads
            )
        }),
        ProblemKind::PayloadStoreFull => when(
            !vitals.has_payload_room,
            "the disk has no room for payloads beyond its reserve",
        ),
        ProblemKind::ClientsAtRisk => (vitals.clients_at_risk > 0).then(|| {
            format!(
                "clients that are shut out by their certificates, or soon will be: {}. `proofline \
                 cluster status` names them",
                vitals.clients_at_risk
            )
        }),
        ProblemKind::SharedLogs => vitals.sharing_problem.clone(),
        ProblemKind::LogEndDue => vitals.overlong_log.map(|entries| {
            format!(
                "the log has {entries} entries, and only an ended one can leave this disk: have two \
                 registrars run `proofline cluster logs end`"
            )
        }),
        ProblemKind::RetentionPaused => {
            vitals
                .retention_pause
                .map(|RetentionPause { jump_ns, left_ns }| {
                    format!(
                        "the clock moved ahead by {} that this node did not see pass. Retention \
                         counts them in {}: correct the clock before then if it is wrong, or run \
                         `proofline cluster clock accept`",
                        in_words(jump_ns.into()),
                        in_words(left_ns.into())
                    )
                })
        }
    }
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1::Unreached;

    use super::*;
    use crate::time::SECOND_NS;

    fn healthy() -> Vitals {
        Vitals {
            has_begun: true,
            is_removed: false,
            leadership: Leadership::Other(2),
            is_leader_confirmed: true,
            clock: ClockVerdict::Agrees,
            invalid_certificate: None,
            disk: DiskState::Syncing(Duration::from_secs(1)),
            overdue_entries: 0,
            cosign_obstacle: None,
            published: TreeSize(7),
            due_size: TreeSize(7),
            held_step_ns: None,
            committed_ahead_ns: 5 * SECOND_NS,
            damaged_payloads: 0,
            has_payload_room: true,
            sharing_problem: None,
            retention_pause: None,
            clients_at_risk: 0,
            overlong_log: None,
        }
    }

    #[test]
    fn each_fault_is_one_problem() {
        assert_eq!(assess(&healthy()), []);
        for (vitals, kind, is_ready) in [
            (
                Vitals {
                    is_leader_confirmed: false,
                    ..healthy()
                },
                "cut_off",
                false,
            ),
            (
                Vitals {
                    is_removed: true,
                    ..healthy()
                },
                "not_a_member",
                false,
            ),
            (
                Vitals {
                    leadership: Leadership::NoQuorum,
                    ..healthy()
                },
                "no_quorum",
                false,
            ),
            (
                Vitals {
                    disk: DiskState::Syncing(Duration::from_secs(6)),
                    ..healthy()
                },
                "disk_stalled",
                false,
            ),
            (
                Vitals {
                    disk: DiskState::Failed("read-only".to_owned()),
                    ..healthy()
                },
                "disk_stalled",
                false,
            ),
            (
                Vitals {
                    overdue_entries: 1,
                    ..healthy()
                },
                "lagging",
                false,
            ),
            (
                Vitals {
                    cosign_obstacle: Some("checking".to_owned()),
                    ..healthy()
                },
                "not_cosigning",
                false,
            ),
            (
                Vitals {
                    due_size: TreeSize(8),
                    ..healthy()
                },
                "checkpoints_stalled",
                false,
            ),
            (
                Vitals {
                    held_step_ns: Some(-600 * SECOND_NS),
                    ..healthy()
                },
                "clock_step",
                true,
            ),
            (
                Vitals {
                    committed_ahead_ns: 600 * SECOND_NS,
                    ..healthy()
                },
                "time_ahead",
                true,
            ),
            (
                Vitals {
                    damaged_payloads: 3,
                    ..healthy()
                },
                "payloads_damaged",
                true,
            ),
            (
                Vitals {
                    has_payload_room: false,
                    ..healthy()
                },
                "payload_store_full",
                true,
            ),
        ] {
            let problems = assess(&vitals);
            assert!(
                matches!(&problems[..], [only] if only.kind == kind),
                "{kind}: {problems:?}"
            );
            assert_eq!(obstacle(&problems).is_none(), is_ready, "{kind}");
        }
    }

    #[test]
    fn only_a_capable_voter_is_a_spare() {
        let three = BTreeSet::from([1, 2, 3]);
        let tolerance = |third: NodeStatus, cosigners: &BTreeSet<u64>| {
            let nodes = [1, 2].map(|node_id| NodeStatus {
                node_id,
                ..NodeStatus::default()
            });
            failure_tolerance(
                &[
                    &nodes[..],
                    &[NodeStatus {
                        node_id: 3,
                        ..third
                    }],
                ]
                .concat(),
                &three,
                cosigners,
            )
        };
        let with = |vitals| NodeStatus {
            problems: assess(&vitals),
            ..NodeStatus::default()
        };
        let cannot_call = |node_id| NodeStatus {
            unreached: vec![Unreached {
                node_id,
                reason: String::new(),
            }],
            ..NodeStatus::default()
        };

        assert_eq!(tolerance(with(healthy()), &three), 1);
        assert_eq!(
            tolerance(
                with(Vitals {
                    held_step_ns: Some(600 * SECOND_NS),
                    ..healthy()
                }),
                &three
            ),
            1
        );
        assert_eq!(
            tolerance(
                with(Vitals {
                    overdue_entries: 9,
                    ..healthy()
                }),
                &three
            ),
            0
        );
        assert_eq!(
            tolerance(
                NodeStatus {
                    error: "no answer".to_owned(),
                    ..NodeStatus::default()
                },
                &three
            ),
            0
        );
        assert_eq!(
            (
                tolerance(cannot_call(2), &three),
                tolerance(cannot_call(4), &three)
            ),
            (0, 1)
        );
        assert_eq!(
            tolerance(with(healthy()), &BTreeSet::from([1, 2, 3, 4])),
            0,
            "a checkpoint needs three of four registered nodes"
        );
    }

    #[test]
    fn a_learner_counts_as_a_cosigner_only() {
        let tolerance = |cosigners: &[u64], change: fn(&mut [NodeStatus; 5])| {
            let mut nodes = [1, 2, 3, 4, 5].map(|node_id| NodeStatus {
                node_id,
                ..NodeStatus::default()
            });
            change(&mut nodes);
            let cosigners = cosigners.iter().copied().collect();
            failure_tolerance(&nodes, &BTreeSet::from([1, 2, 3]), &cosigners)
        };
        let four = [1, 2, 3, 4];

        assert_eq!(tolerance(&four, |_| ()), 1);
        assert_eq!(
            tolerance(&[1, 2, 3, 4, 5], |_| ()),
            1,
            "writes need two of three voters"
        );
        assert_eq!(
            tolerance(&[1, 2, 4, 5], |_| ()),
            0,
            "a checkpoint needs both registered voters"
        );
        assert_eq!(
            tolerance(&four, |[_, _, _, learner, _]| {
                learner.problems = assess(&Vitals {
                    overdue_entries: 9,
                    ..healthy()
                });
            }),
            0,
            "the learner lags"
        );
        assert_eq!(
            tolerance(&four, |[voter, ..]| {
                voter.unreached = vec![Unreached {
                    node_id: 4,
                    reason: String::new(),
                }];
            }),
            0,
            "as the leader, this voter would lack the learner's cosignature"
        );
    }
}
