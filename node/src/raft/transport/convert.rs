//! Converts between Raft's types and the messages of the `Peer` service. Nothing else knows both.

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use proofline_proto::peer::{self, append_entries_response::Result as Answer, log_entry::Payload};

use super::PeerError;
use crate::{
    raft::replica::{Group, TypeConfig},
    raft_types::{Entry, EntryPayload, LogId, SnapshotMeta, Vote, leader_id},
};

/// The entries that an append covers, which its response refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendRange {
    previous: Option<LogId>,
    /// Its last entry, or `previous` if it has none.
    pub last: Option<LogId>,
}

impl From<&AppendEntriesRequest<TypeConfig>> for AppendRange {
    fn from(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            previous: request.prev_log_id,
            last: request.last_log_id(),
        }
    }
}

pub(super) fn vote(vote: Vote) -> peer::Vote {
    peer::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub(super) fn parse_vote(vote: Option<peer::Vote>) -> Result<Vote, PeerError> {
    let vote = vote.ok_or(PeerError::Malformed("vote is missing"))?;
    Ok(match vote.committed {
        true => Vote::new_committed(vote.term, vote.node_id),
        false => Vote::new(vote.term, vote.node_id),
    })
}

fn log_id(log_id: LogId) -> peer::LogId {
    peer::LogId {
        term: log_id.leader_id.term,
        node_id: log_id.leader_id.node_id,
        index: log_id.index,
    }
}

fn parse_log_id(log_id: peer::LogId) -> LogId {
    LogId::new(leader_id(log_id.term, log_id.node_id), log_id.index)
}

fn log_entry(entry: Entry) -> Result<peer::LogEntry, PeerError> {
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank(peer::log_entry::Blank {}),
        EntryPayload::Normal(group) => Payload::Group(group.bytes().clone()),
        EntryPayload::Membership(membership) => {
            Payload::Membership(serde_json::to_vec(&membership)?)
        }
    };
    Ok(peer::LogEntry {
        log_id: Some(log_id(entry.log_id)),
        payload: Some(payload),
    })
}

fn parse_log_entry(entry: peer::LogEntry) -> Result<Entry, PeerError> {
    let log_id = parse_log_id(
        entry
            .log_id
            .ok_or(PeerError::Malformed("an entry has no log id"))?,
    );
    let payload = match entry.payload {
        // A kind that this build does not know must not pass for an empty entry.
        None => return Err(PeerError::Malformed("an entry has no payload")),
        Some(Payload::Blank(_)) => EntryPayload::Blank,
        Some(Payload::Group(bytes)) => EntryPayload::Normal(Group::new(bytes)),
        Some(Payload::Membership(bytes)) => {
            EntryPayload::Membership(serde_json::from_slice(&bytes)?)
        }
    };
    Ok(Entry { log_id, payload })
}

/// Encodes an append request.
///
/// # Errors
/// [`PeerError`] when a membership cannot be written.
pub fn append_request(
    request: AppendEntriesRequest<TypeConfig>,
) -> Result<peer::AppendEntriesRequest, PeerError> {
    Ok(peer::AppendEntriesRequest {
        vote: Some(vote(request.vote)),
        previous: request.prev_log_id.map(log_id),
        leader_commit: request.leader_commit.map(log_id),
        entries: request
            .entries
            .into_iter()
            .map(log_entry)
            .collect::<Result<_, _>>()?,
    })
}

/// Parses an append request.
///
/// # Errors
/// [`PeerError`] when it is malformed.
pub fn parse_append_request(
    request: peer::AppendEntriesRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, PeerError> {
    Ok(AppendEntriesRequest {
        vote: parse_vote(request.vote)?,
        prev_log_id: request.previous.map(parse_log_id),
        leader_commit: request.leader_commit.map(parse_log_id),
        entries: request
            .entries
            .into_iter()
            .map(parse_log_entry)
            .collect::<Result<_, _>>()?,
    })
}

/// Encodes the response to an append.
///
/// # Errors
/// [`PeerError`] when the wire format cannot represent it.
pub fn append_response(
    result: AppendResult<TypeConfig>,
    range: AppendRange,
) -> Result<peer::AppendEntriesResponse, PeerError> {
    use peer::append_entries_response::{Conflict, Success};

    let result = match result {
        Ok(matched) if matched >= range.last => Answer::Success(Success {}),
        Ok(Some(matched)) => Answer::Partial(log_id(matched)),
        Ok(None) => return Err(PeerError::Malformed("a partial success over nothing")),
        Err(AppendError::Conflict { .. }) => Answer::Conflict(Conflict {}),
        Err(AppendError::HigherVote(higher)) => Answer::HigherVote(vote(higher)),
    };
    Ok(peer::AppendEntriesResponse {
        result: Some(result),
        commit_may_wait: false,
    })
}

/// Parses the response to an append.
///
/// # Errors
/// [`PeerError`] when it is malformed, or cannot be for that append.
pub fn parse_append_response(
    response: peer::AppendEntriesResponse,
    range: AppendRange,
) -> Result<AppendResult<TypeConfig>, PeerError> {
    let answer = response
        .result
        .ok_or(PeerError::Malformed("the result is missing"))?;

    match answer {
        Answer::Success(_) => Ok(Ok(range.last)),
        Answer::Partial(matched) => match Some(parse_log_id(matched)) {
            matched if (range.previous..=range.last).contains(&matched) => Ok(Ok(matched)),
            _ => Err(PeerError::Malformed("a partial success outside the append")),
        },
        Answer::Conflict(_) => match range.previous {
            Some(log_id) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            None => Err(PeerError::Malformed("a conflict before the first entry")),
        },
        Answer::HigherVote(higher) => Ok(Err(AppendError::HigherVote(parse_vote(Some(higher))?))),
    }
}

pub(super) fn take_over_request(
    request: &TransferLeaderRequest<TypeConfig>,
) -> peer::TakeOverRequest {
    peer::TakeOverRequest {
        vote: Some(vote(*request.from_leader())),
        last: request.last_log_id().copied().map(log_id),
    }
}

pub(super) fn parse_take_over_request(
    request: peer::TakeOverRequest,
    receiver: u64,
) -> Result<TransferLeaderRequest<TypeConfig>, PeerError> {
    let last = request.last.map(parse_log_id);
    Ok(TransferLeaderRequest::new(
        parse_vote(request.vote)?,
        receiver,
        last,
    ))
}

/// Encodes a vote request.
pub fn vote_request(request: &VoteRequest<TypeConfig>) -> peer::VoteRequest {
    peer::VoteRequest {
        vote: Some(vote(request.vote)),
        last: request.last_log_id.map(log_id),
        only_asks: false,
        taken_over_from: request.leadership_transfer_from.map(vote),
    }
}

pub(super) fn parse_vote_request(
    request: peer::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, PeerError> {
    let predecessor = request.taken_over_from.map(|vote| parse_vote(Some(vote)));
    Ok(VoteRequest {
        vote: parse_vote(request.vote)?,
        leadership_transfer_from: predecessor.transpose()?,
        last_log_id: request.last.map(parse_log_id),
    })
}

pub(super) fn vote_response(response: &VoteResponse<TypeConfig>) -> peer::VoteResponse {
    let VoteResponse {
        vote: of,
        vote_granted,
        last_log_id,
    } = response;
    peer::VoteResponse {
        vote: Some(vote(*of)),
        granted: *vote_granted,
        last: last_log_id.map(log_id),
    }
}

/// Parses a vote response.
///
/// # Errors
/// [`PeerError`] when it is malformed.
pub fn parse_vote_response(
    response: peer::VoteResponse,
) -> Result<VoteResponse<TypeConfig>, PeerError> {
    let vote = parse_vote(response.vote)?;
    Ok(VoteResponse {
        vote,
        vote_granted: response.granted,
        last_log_id: response.last.map(parse_log_id),
    })
}

pub(super) fn snapshot_header(
    leader_vote: Vote,
    meta: &SnapshotMeta,
    files: u32,
) -> Result<peer::SnapshotHeader, PeerError> {
    Ok(peer::SnapshotHeader {
        vote: Some(vote(leader_vote)),
        meta: serde_json::to_vec(meta)?,
        files,
        size_bytes: 0,
    })
}

pub(super) fn parse_snapshot_meta(
    header: &peer::SnapshotHeader,
) -> Result<SnapshotMeta, PeerError> {
    Ok(serde_json::from_slice(&header.meta)?)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use bytes::Bytes;

    use super::*;
    use crate::{member::Member, raft_types::Membership};

    fn id(index: u64) -> LogId {
        LogId::new(leader_id(4, 2), index)
    }

    fn membership() -> Membership {
        let member = |name: &str| Member {
            name: name.to_owned(),
            peer_address: "h:1".to_owned(),
            client_address: "h:2".to_owned(),
        };
        Membership::new(
            vec![BTreeSet::from([1, 2])],
            BTreeMap::from([(1, member("a")), (2, member("b"))]),
        )
        .unwrap()
    }

    #[test]
    fn append_request_round_trips() {
        let request = || AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(4, 2),
            prev_log_id: Some(id(6)),
            leader_commit: None,
            entries: vec![
                Entry {
                    log_id: id(7),
                    payload: EntryPayload::Blank,
                },
                Entry {
                    log_id: id(8),
                    payload: EntryPayload::Normal(Group::new(Bytes::from_static(b"group"))),
                },
                Entry {
                    log_id: id(9),
                    payload: EntryPayload::Membership(membership()),
                },
            ],
        };
        let arrived = parse_append_request(append_request(request()).unwrap()).unwrap();
        assert_eq!(arrived.entries, request().entries);
        assert_eq!(
            (arrived.vote, arrived.prev_log_id, arrived.leader_commit),
            (Vote::new_committed(4, 2), Some(id(6)), None)
        );
    }

    #[test]
    fn append_responses_round_trip() {
        let range = AppendRange {
            previous: Some(id(2)),
            last: Some(id(5)),
        };
        let round_trip =
            |result| parse_append_response(append_response(result, range).unwrap(), range);

        for result in [
            Ok(Some(id(5))),
            Ok(Some(id(2))),
            Err(AppendError::Conflict {
                log_id: id(2),
                hint: None,
            }),
            Err(AppendError::HigherVote(Vote::new(9, 1))),
        ] {
            assert_eq!(round_trip(result.clone()).unwrap(), result);
        }
        assert!(matches!(
            round_trip(Ok(Some(id(1)))),
            Err(PeerError::Malformed(_))
        ));
    }

    /// The literals are what release 0.3.0 writes and sends.
    #[test]
    fn membership_and_snapshot_keep_their_released_json() {
        let node = r#"{"name":"NAME","peer_address":"h:1","client_address":"h:2"}"#;
        let (one, two) = (node.replace("NAME", "a"), node.replace("NAME", "b"));
        let members = format!(r#"{{"configs":[[1,2]],"nodes":{{"1":{one},"2":{two}}}}}"#);
        assert_eq!(serde_json::to_string(&membership()).unwrap(), members);

        let at = r#"{"leader_id":{"term":4,"node_id":2},"index":9}"#;
        let released = format!(
            r#"{{"last_log_id":{at},"last_membership":{{"log_id":{at},"membership":{members}}},"snapshot_id":"T4-N2-9"}}"#
        );
        let meta: SnapshotMeta = serde_json::from_str(&released).unwrap();
        assert_eq!(
            serde_json::to_string(&meta).unwrap(),
            released.replace("T4-N2-9", "")
        );
    }

    #[test]
    fn votes_round_trip() {
        let request = VoteRequest {
            leadership_transfer_from: Some(Vote::new_committed(3, 1)),
            ..VoteRequest::new(Vote::new(4, 2), Some(id(9)))
        };
        assert_eq!(parse_vote_request(vote_request(&request)).unwrap(), request);
        let response = VoteResponse::new(Vote::new(4, 2), None, true);
        assert_eq!(
            parse_vote_response(vote_response(&response)).unwrap(),
            response
        );
    }

    #[test]
    fn message_without_its_vote_is_malformed() {
        assert!(matches!(
            parse_vote_request(peer::VoteRequest::default()),
            Err(PeerError::Malformed(_))
        ));
        assert!(matches!(
            parse_append_request(peer::AppendEntriesRequest::default()),
            Err(PeerError::Malformed(_))
        ));
    }
}
