//! Mutation tests of the checker: mutations of valid runs, each with the predicate that must catch
//! it.
//!
//! A mutation picks only among the targets at which it makes the run invalid. A real run has others
//! too: a request whose response was lost, a retry, a read of entries that no client sent.

mod containment;
mod context;
mod history;
mod log;
mod reads;
mod time;

use std::fmt::Write as _;

use super::{CheckpointForger, Judgement, Predicate, RecordedRun, judge_one};
use crate::random::Random;
use context::MutationContext;

/// One way to make a valid run invalid.
#[derive(Clone, Copy, Debug)]
pub struct Mutation {
    /// What is done.
    pub name: &'static str,
    /// The predicates that must detect it.
    pub caught_by: Predicate,
    alter: fn(&mut MutationContext<'_>) -> Option<()>,
}

const fn by(
    caught_by: Predicate,
    name: &'static str,
    alter: fn(&mut MutationContext<'_>) -> Option<()>,
) -> Mutation {
    Mutation {
        name,
        caught_by,
        alter,
    }
}

/// Every mutation, ordered by predicate.
pub const MUTATIONS: [Mutation; 65] = [
    by(
        Predicate::Agreement,
        "the end of one node's log is another",
        log::fork,
    ),
    by(
        Predicate::Agreement,
        "one node lacks the last entries",
        log::shorten,
    ),
    by(
        Predicate::Agreement,
        "one node has another state",
        log::other_state,
    ),
    by(
        Predicate::Agreement,
        "an entry is dated a second later on all nodes",
        log::other_time,
    ),
    by(
        Predicate::NothingLost,
        "an acknowledged entry is gone",
        log::drop_entry,
    ),
    by(
        Predicate::NothingLost,
        "an acknowledgement names the next index",
        history::shift_acknowledgement,
    ),
    by(
        Predicate::NothingLost,
        "an acknowledgement names the index of another session's event",
        history::other_sessions_index,
    ),
    by(
        Predicate::NothingLost,
        "an acknowledged command has another index",
        history::shift_command,
    ),
    by(
        Predicate::NothingInvented,
        "a bit of a payload is flipped",
        log::flip_payload,
    ),
    by(
        Predicate::NothingInvented,
        "nobody sent what is in the log",
        history::forget_invocation,
    ),
    by(
        Predicate::NothingInvented,
        "every try of what is in the log was refused",
        history::refuse_all,
    ),
    by(
        Predicate::NothingInvented,
        "one try of what is in the log was refused for good",
        history::refuse_for_good,
    ),
    by(
        Predicate::NothingInvented,
        "an entry was read before it was sent",
        reads::read_early,
    ),
    by(
        Predicate::NothingInvented,
        "a command that was refused is in the log",
        history::refuse_command,
    ),
    by(
        Predicate::NothingInvented,
        "an equivocation is recorded that nobody committed",
        history::forget_equivocation,
    ),
    by(
        Predicate::AtMostOnce,
        "an entry is in the log twice",
        log::double_entry,
    ),
    by(
        Predicate::AtMostOnce,
        "two events have one id",
        log::double_id,
    ),
    by(
        Predicate::AtMostOnce,
        "a retry was given another index",
        history::retry_elsewhere,
    ),
    by(
        Predicate::AtMostOnce,
        "a retry was given another verdict",
        history::retry_other_verdict,
    ),
    by(
        Predicate::AtMostOnce,
        "two batches at one place were acknowledged",
        history::acknowledge_both,
    ),
    by(
        Predicate::AtMostOnce,
        "a second batch at one place is not in the log",
        log::drop_equivocation,
    ),
    by(
        Predicate::RealTime,
        "two requests that followed each other are in the other order",
        log::swap_in_time,
    ),
    by(
        Predicate::SessionOrder,
        "a session skips a position",
        log::skip_position,
    ),
    by(
        Predicate::SessionOrder,
        "a lane skips a sequence",
        log::skip_sequence,
    ),
    by(
        Predicate::SessionOrder,
        "a session root is of another session",
        log::other_session_root,
    ),
    by(
        Predicate::SessionOrder,
        "committed time goes back",
        log::time_goes_back,
    ),
    by(
        Predicate::Linearizable,
        "an opening reported an older batch",
        history::stale_opening,
    ),
    by(
        Predicate::Linearizable,
        "an opening that is not in the log reported no batch",
        history::lost_opening,
    ),
    by(
        Predicate::Reads,
        "a read gave other entries",
        reads::other_entries,
    ),
    by(
        Predicate::Reads,
        "a read of a session lacks its last entry",
        reads::session_lacks_entry,
    ),
    by(
        Predicate::Reads,
        "a node forgot a batch that it had reported",
        reads::head_goes_back,
    ),
    by(
        Predicate::Streams,
        "a stream of entries has a hole",
        reads::hole_in_tail,
    ),
    by(
        Predicate::Streams,
        "a stream of entries repeats itself",
        reads::tail_repeats,
    ),
    by(
        Predicate::Streams,
        "a watcher missed a containment",
        reads::lose_change,
    ),
    by(
        Predicate::Streams,
        "a watcher got a containment twice",
        reads::double_change,
    ),
    by(
        Predicate::Streams,
        "a watcher got a containment that never was",
        reads::phantom_change,
    ),
    by(
        Predicate::CheckpointTruth,
        "a checkpoint with another root, well signed",
        reads::sign_other_root,
    ),
    by(
        Predicate::CheckpointTruth,
        "a checkpoint with a signature that does not verify",
        reads::break_signature,
    ),
    by(
        Predicate::CheckpointTruth,
        "a checkpoint beyond the log, well signed",
        reads::sign_beyond,
    ),
    by(
        Predicate::CheckpointTruth,
        "what a node signed last is another tree",
        log::sign_other_tree,
    ),
    by(
        Predicate::NoEquivocation,
        "two nodes show two roots of one size",
        reads::equivocate,
    ),
    by(
        Predicate::NoEquivocation,
        "a consistency proof has another hash",
        reads::break_consistency,
    ),
    by(
        Predicate::CheckpointProgress,
        "a node's checkpoint shrinks",
        reads::checkpoint_shrinks,
    ),
    by(
        Predicate::CheckpointProgress,
        "nodes serve more than any remembers to have signed",
        log::forget_signature,
    ),
    by(
        Predicate::CheckpointProgress,
        "checkpoints stand still while events are acknowledged",
        reads::checkpoints_stand_still,
    ),
    by(
        Predicate::ProofsHold,
        "an inclusion proof has another hash",
        reads::break_inclusion,
    ),
    by(
        Predicate::ProofsHold,
        "an inclusion proof is of another entry",
        reads::prove_another,
    ),
    by(
        Predicate::Containment,
        "an event below a revoked session is allowed, in log and answer",
        containment::allow_after_revoke,
    ),
    by(
        Predicate::Containment,
        "an answer allows what the log denies",
        containment::answer_allows,
    ),
    by(
        Predicate::Containment,
        "the log denies what nothing forbids",
        containment::deny_without_cause,
    ),
    by(
        Predicate::Containment,
        "an acknowledged revocation contains nothing",
        containment::drop_revoke,
    ),
    by(
        Predicate::Containment,
        "an event sent after a revocation was acknowledged comes before it and is allowed",
        containment::late_event_allowed,
    ),
    by(
        Predicate::Containment,
        "a containment ends and nobody released it",
        containment::release_unasked,
    ),
    by(
        Predicate::Containment,
        "a revocation takes too long",
        time::slow_revoke,
    ),
    by(
        Predicate::Durable,
        "an acknowledged entry is gone after a power loss",
        log::lose_power,
    ),
    by(
        Predicate::Corruption,
        "a flipped bit was served",
        log::serve_damage,
    ),
    by(
        Predicate::Recovery,
        "the nodes were the same a second too late",
        time::late_recovery,
    ),
    by(
        Predicate::Liveness,
        "nothing was acknowledged for a while",
        time::no_writes,
    ),
    by(
        Predicate::Liveness,
        "nothing was acknowledged for too long, whatever was broken",
        time::starve,
    ),
    by(
        Predicate::Liveness,
        "nothing was acknowledged for a while, and only one node was frozen",
        time::idle_beside_frozen,
    ),
    by(
        Predicate::Liveness,
        "nothing was acknowledged for a while, and one node could not call the others",
        time::idle_beside_one_that_cannot_call,
    ),
    by(
        Predicate::Overload,
        "a node held a byte too much",
        time::too_much_memory,
    ),
    by(
        Predicate::NotVacuous,
        "a scheduled fault was never seen",
        history::unseen_fault,
    ),
    by(
        Predicate::Payloads,
        "one node returns no payload and reports nothing",
        reads::lose_payload,
    ),
    by(
        Predicate::Spare,
        "nothing was acknowledged after a spare node was killed",
        time::idle_without_the_spare,
    ),
];

/// The result of one mutation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MutationResult {
    /// The predicate noticed: the first thing that it named.
    Caught(String),
    /// The predicate still holds, so it is too weak.
    Missed,
    /// The run has nothing that could be altered so.
    NotApplicable,
}

impl Mutation {
    /// Alters a copy of a run; none when it has nothing that could be altered so.
    pub fn altered(
        &self,
        case: &RecordedRun,
        forgery: &CheckpointForger,
        seed: u64,
    ) -> Option<RecordedRun> {
        let mut altered = case.clone();
        (self.alter)(&mut MutationContext {
            case: &mut altered,
            forgery,
            rng: Random::new(seed, self.name),
        })?;
        Some(altered)
    }

    /// Alters a copy of a run and asks the predicate.
    pub fn apply(
        &self,
        case: &RecordedRun,
        forgery: &CheckpointForger,
        seed: u64,
    ) -> MutationResult {
        let Some(altered) = self.altered(case, forgery, seed) else {
            return MutationResult::NotApplicable;
        };
        match judge_one(&altered, self.caught_by) {
            Judgement::True => MutationResult::Missed,
            Judgement::False { anomalies, .. } => MutationResult::Caught(
                anomalies
                    .first()
                    .map_or_else(String::new, |first| first.name.to_owned()),
            ),
            // Only a fault that was never observed may be unknown; every other mutation must give
            // false.
            Judgement::Unknown(why) if self.caught_by == Predicate::NotVacuous => {
                MutationResult::Caught(format!("unknown: {}", why.join("; ")))
            }
            Judgement::Unknown(_) => MutationResult::Missed,
        }
    }
}

/// Applies each mutation to a run.
pub fn mutate_all(
    case: &RecordedRun,
    forgery: &CheckpointForger,
    seed: u64,
) -> Vec<(&'static Mutation, MutationResult)> {
    MUTATIONS
        .iter()
        .map(|mutation| (mutation, mutation.apply(case, forgery, seed)))
        .collect()
}

/// Returns the result of every mutation, as a Markdown table.
pub fn table(mutated: &[(&'static Mutation, MutationResult)]) -> String {
    let mut text = "| alteration | must be noticed by | what it says |\n|---|---|---|\n".to_owned();
    for (mutation, became) in mutated {
        let says = match became {
            MutationResult::Caught(name) => name.as_str(),
            MutationResult::Missed => "**nothing**",
            MutationResult::NotApplicable => "(the run has nothing to alter)",
        };
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "| {} | {} | {says} |",
            mutation.name, mutation.caught_by
        );
    }
    text
}
