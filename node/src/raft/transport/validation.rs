//! Rejects appends and snapshots that no leader can have taken from its own log.
//!
//! Releases up to 0.2.0 do not check their vote before they send: once deposed, they may send their successor's
//! entries under their old vote. A receiver can tell when those entries are newer than the vote, or
//! older than the entry before them. It cannot tell when they are from a term in between, so this
//! narrows the fault of an old sender, and only the sender's check rules it out.

use openraft::{LogIdOptionExt as _, raft::AppendEntriesRequest};
use thiserror::Error;

use crate::raft_types::{LogId, TypeConfig, Vote};

/// Why a message is not a part of the log of the leader that it names.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum InvalidLog {
    #[error("entry {entry} is from a later leader than the sender's vote {vote}")]
    LaterLeader {
        /// The entry.
        entry: LogId,
        /// The vote that it was sent under.
        vote: Vote,
    },
    /// In a log, indexes are consecutive and leaders never go back.
    #[error("entry {entry} cannot follow {}", previous.map_or_else(|| "the start of the log".to_owned(), |id| format!("entry {id}")))]
    OutOfOrder {
        /// The entry.
        entry: LogId,
        /// The entry before it in the message.
        previous: Option<LogId>,
    },
}

pub(super) fn validate_append(
    request: &AppendEntriesRequest<TypeConfig>,
) -> Result<(), InvalidLog> {
    let mut previous = request.prev_log_id;
    for entry in request.entries.iter().map(|entry| entry.log_id) {
        if entry.index != previous.next_index() || Some(entry) <= previous {
            return Err(InvalidLog::OutOfOrder { entry, previous });
        }
        previous = Some(entry);
    }
    validate_last_entry(request.vote, previous)
}

/// Checks the newest entry of an append or a snapshot.
pub(super) fn validate_last_entry(vote: Vote, last: Option<LogId>) -> Result<(), InvalidLog> {
    match last {
        Some(entry) if entry.leader_id > vote.leader_id => {
            Err(InvalidLog::LaterLeader { entry, vote })
        }
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::raft_types::{Entry, EntryPayload, leader_id};

    /// Term, node, index.
    type Id = (u64, u64, u64);

    fn id((term, node, index): Id) -> LogId {
        LogId::new(leader_id(term, node), index)
    }

    /// Validates an append of node 2 as the leader of term 5.
    fn validate(previous: Option<Id>, entries: &[Id]) -> Result<(), InvalidLog> {
        let entries = entries
            .iter()
            .map(|entry| Entry {
                log_id: id(*entry),
                payload: EntryPayload::Blank,
            })
            .collect();
        validate_append(&AppendEntriesRequest {
            vote: Vote::new_committed(5, 2),
            prev_log_id: previous.map(id),
            entries,
            leader_commit: None,
        })
    }

    #[test]
    fn current_and_earlier_leader_entries_pass() {
        assert_eq!(validate(None, &[]), Ok(()));
        assert_eq!(validate(Some((5, 2, 9)), &[]), Ok(()));
        assert_eq!(
            validate(
                None,
                &[(0, 0, 0), (1, 3, 1), (5, 1, 2), (5, 2, 3), (5, 2, 4)]
            ),
            Ok(())
        );
    }

    #[test]
    fn later_leader_entries_are_rejected() {
        for later in [(6, 1, 11), (5, 3, 11)] {
            let expected = InvalidLog::LaterLeader {
                entry: id(later),
                vote: Vote::new_committed(5, 2),
            };
            assert_eq!(
                validate(Some((5, 2, 9)), &[(5, 2, 10), later]),
                Err(expected)
            );
        }
    }

    #[test]
    fn leader_regressions_and_gaps_are_rejected() {
        for (previous, entry) in [
            (Some((5, 2, 9)), (4, 3, 10)),
            (Some((5, 2, 9)), (5, 2, 11)),
            (None, (5, 2, 1)),
        ] {
            assert_eq!(
                validate(previous, &[entry]),
                Err(InvalidLog::OutOfOrder {
                    entry: id(entry),
                    previous: previous.map(id)
                })
            );
        }
    }
}
