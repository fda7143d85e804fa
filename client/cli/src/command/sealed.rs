//! Warnings about seals: a seal stops no agent, and later events are recorded as rejections outside the session.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proofline_client::SessionName;
use proofline_ledger::entry;
use proofline_proto::v1::entry_core::Body;
use proofline_verifier::EntryIndex;

use super::session_state::ContainmentState;
use crate::{connection::Connection, describe};

/// Within this time of its last event a session counts as active.
const ACTIVE: Duration = Duration::from_secs(600);
/// Limit of entries that are listed individually.
const NAMED_MAX: usize = 10;
/// A node's limit of rejections listed for one session.
const KNOWN_MAX: usize = 1_000;

/// Says how many events came for a sealed session and were rejected, and in which entries.
pub(super) fn rejected(entries: &[u64], is_unknown: bool) -> String {
    if is_unknown {
        return "unknown: before apply version 2 the log does not record the session of a rejected event".to_owned();
    }
    let named: Vec<_> = entries.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = entries.len().saturating_sub(NAMED_MAX);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    match entries.len() {
        0 => "none".to_owned(),
        1 => format!("1 event, entry {}", named.join("")),
        count => format!("{count}{} events, entries {}{more}", if count == KNOWN_MAX { " or more" } else { "" }, named.join(", ")),
    }
}

/// Warns if the agent of a session that is about to be sealed may still run; `None` if unknown.
pub(super) async fn seal_warning(session: &SessionName, connection: &Connection) -> Option<String> {
    connection.catch_up().await;
    let summary = connection.client.session_summary(session).await.ok().filter(|it| !it.sealed)?;
    let is_stopped = match ContainmentState::of_session(&summary, connection).await.ok()? {
        ContainmentState::NotContained => false,
        ContainmentState::Contained(_) | ContainmentState::TooWide => true,
        ContainmentState::Unknown => return None,
    };
    let (_, last) = entry::parse(&connection.client.entry(EntryIndex(summary.last_index)).await.ok()?)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    let quiet = now.saturating_sub(Duration::from_nanos(last.committed_unix_ns));
    warning(is_stopped, Some(quiet).filter(|_| matches!(last.body, Some(Body::Event(_)))))
}

/// `quiet` is the time since the last entry, if that is an event.
fn warning(is_stopped: bool, quiet: Option<Duration>) -> Option<String> {
    let ago = |quiet: Duration| describe::delay(u64::try_from(quiet.as_nanos()).unwrap_or(u64::MAX));
    let why = match (is_stopped, quiet.filter(|quiet| *quiet < ACTIVE)) {
        (true, None) => return None,
        (true, Some(quiet)) => format!("its agent is still active: the last event came {} ago", ago(quiet)),
        (false, None) => "it is not contained".to_owned(),
        (false, Some(quiet)) => format!("it is not contained, and the last event came {} ago", ago(quiet)),
    };
    Some(format!("a seal does not stop this session: {why}. The ledger rejects further events, and `proofline session show` counts them"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seal_is_doubted_where_the_agent_may_go_on() {
        let (now, long_ago) = (Some(Duration::from_secs(12)), Some(Duration::from_secs(86_400)));
        assert_eq!([warning(true, None), warning(true, long_ago)], [None, None]);
        assert!(warning(true, now).unwrap().contains("its agent is still active: the last event came 12 s ago"));
        assert!(warning(false, long_ago).unwrap().contains("it is not contained."));
        assert!(warning(false, now).unwrap().contains("it is not contained, and the last event came 12 s ago."));
    }

    #[test]
    fn rejected_events_are_counted_and_the_first_named() {
        assert_eq!([rejected(&[], false), rejected(&[7], false)], ["none", "1 event, entry 7"]);
        assert_eq!(rejected(&[7, 9], false), "2 events, entries 7, 9");
        let many: Vec<u64> = (1..=1_000).collect();
        assert_eq!(rejected(&many, false), "1000 or more events, entries 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 990 more");
        assert!(rejected(&[], true).starts_with("unknown"));
    }
}
