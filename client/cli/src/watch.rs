//! Who watched a session, for people and scripts.

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::{LogEntry, WatchCoverage, WatchState, WatchedSession};
use serde_json::{Value, json};

use crate::describe::time;

/// Returns lines for people, each a name and a value, and the same for scripts.
pub(crate) fn of_session(session: &WatchedSession, members: &[v1::SessionMember]) -> Result<(Vec<(&'static str, String)>, Value)> {
    let mut watched = WatchCoverage::default();
    for member in members {
        watched.add(&LogEntry::parse(&member.entry)?);
    }
    watched.read_at(u64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or_default());
    let stretches: Vec<_> = watched.sessions().flat_map(|(_, stretches)| stretches).collect();
    let gaps = watched.gaps(session);
    let by = stretches.iter().map(|it| {
        let how = match it.state {
            WatchState::Watching { .. } => "at least",
            WatchState::Ended => "when it stopped watching",
            WatchState::Lost => "then silent",
        };
        ("watched by", format!("{} ({}), {} to {}, {how}", it.connector.1, it.connector.0, time(it.from_unix_ns), time(it.to_unix_ns)))
    });
    let unseen = gaps.iter().map(|gap| {
        let until = gap.to_unix_ns.map_or_else(|| "on".to_owned(), |to| format!("to {}", time(to)));
        ("NOBODY WATCHED", format!("from {} {until}", time(gap.from_unix_ns)))
    });
    let lines = by.chain(unseen).collect();
    let by = stretches.iter().map(|it| {
        let state = match it.state {
            WatchState::Watching { .. } => "watching",
            WatchState::Ended => "ended",
            WatchState::Lost => "lost",
        };
        let (from, to) = (it.from_unix_ns.to_string(), it.to_unix_ns.to_string());
        json!({ "collector_id": it.connector.0, "connector": it.connector.1, "from_unix_ns": from, "to_unix_ns": to, "state": state })
    });
    let gaps =
        gaps.iter().map(|it| json!({ "from_unix_ns": it.from_unix_ns.to_string(), "to_unix_ns": it.to_unix_ns.map(|to| to.to_string()) }));
    Ok((lines, json!({ "by": by.collect::<Vec<_>>(), "gaps": gaps.collect::<Vec<_>>() })))
}
