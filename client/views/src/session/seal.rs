//! The limits of a seal: it stops no agent, and later events are recorded as rejections outside the
//! session.

use std::{fmt, time::Duration};

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::{
    logs,
    v1::{self, entry_core::Body},
};
use proofline_verifier::{EntryIndex, LogEntry};

use super::Session;
use crate::{
    clock::now_ns,
    connection::Connection,
    describe,
    error::{could_not_check, is_unknown_session},
};

/// Within this time of its last event a session counts as active.
const ACTIVE: Duration = Duration::from_secs(600);
/// Limit of entries that are listed individually.
const NAMED_MAX: usize = 10;
/// A node's limit of rejections listed for one session.
const KNOWN_MAX: usize = 1_000;

/// The entries that reject events of a sealed session.
#[derive(Clone, Debug, Default)]
pub struct Rejections {
    pub entries: Vec<u64>,
    /// Before apply version 2, a rejection does not name its session.
    pub is_unknown: bool,
}

impl Rejections {
    /// Fetches them from the log that has the session's last entry.
    pub async fn load(
        name: &SessionName,
        last_index: u64,
        connection: &Connection,
    ) -> Result<Self> {
        let request = v1::ListSessionRequest {
            tenant_id: name.tenant_id.clone(),
            session_id: name.session_id.clone(),
            from_position: 0,
            page_size: 1,
        };
        let page = connection
            .client
            .for_log(logs::log_of(last_index))
            .send(&request)
            .await?;

        Ok(Self {
            entries: page.rejected,
            is_unknown: page.rejected_unknown,
        })
    }
}

impl fmt::Display for Rejections {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unknown {
            return out.write_str(
                "unknown: before apply version 2 the log does not record the session of a \
                 rejected event",
            );
        }

        let named = self
            .entries
            .iter()
            .take(NAMED_MAX)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");
        let more = self.entries.len().saturating_sub(NAMED_MAX);
        let more = if more == 0 {
            String::new()
        } else {
            format!(" and {more} more")
        };

        match self.entries.len() {
            0 => out.write_str("none"),
            1 => write!(out, "1 event, entry {named}"),
            count => write!(
                out,
                "{count}{} events, entries {named}{more}",
                if count == KNOWN_MAX { " or more" } else { "" }
            ),
        }
    }
}

/// Warns if the agent of a session that is about to be sealed may continue.
pub async fn seal_warning(name: &SessionName, connection: &Connection) -> Option<String> {
    match read_seal_warning(name, connection).await {
        Ok(warning) => warning,
        // The ledger refuses that seal itself.
        Err(error) if is_unknown_session(&error) => None,
        Err(error) => Some(could_not_check(
            "whether the session's agent is stopped",
            &error,
        )),
    }
}

async fn read_seal_warning(
    name: &SessionName,
    connection: &Connection,
) -> anyhow::Result<Option<String>> {
    connection.catch_up().await;
    let summary = connection.client.session_summary(name).await?;
    if summary.sealed {
        return Ok(None);
    }

    let session = Session::load(summary, connection).await?;
    let Some(is_contained) = session.containment().is_contained() else {
        anyhow::bail!("the node did not report its containments");
    };

    // Events from before the containment do not show that the agent ignores it.
    if let Some(covering) = session.containment().main() {
        let id = covering.containment_id;
        let found = crate::containment::find(id, &name.tenant_id, &connection.client).await?;
        if found.is_some_and(|found| session.last_index <= found.value.cause_index) {
            return Ok(None);
        }
    }

    let last = LogEntry::parse(
        &connection
            .client
            .entry(EntryIndex(session.last_index))
            .await?,
    )?;
    let idle = Duration::from_nanos(now_ns().saturating_sub(last.committed_unix_ns));
    let is_event = matches!(last.body, Body::Event(_));
    Ok(warning(is_contained, is_event.then_some(idle)))
}

/// `quiet` is the time since the last entry, if that is an event.
fn warning(is_stopped: bool, quiet: Option<Duration>) -> Option<String> {
    let ago =
        |quiet: Duration| describe::delay(u64::try_from(quiet.as_nanos()).unwrap_or(u64::MAX));
    let why = match (is_stopped, quiet.filter(|quiet| *quiet < ACTIVE)) {
        (true, None) => return None,
        (true, Some(quiet)) => format!(
            "its agent is still active: the last event came {} ago",
            ago(quiet)
        ),
        (false, None) => "it is not contained".to_owned(),
        (false, Some(quiet)) => format!(
            "it is not contained, and the last event came {} ago",
            ago(quiet)
        ),
    };

    Some(format!(
        "a seal does not stop this session: {why}. The ledger rejects further events, and \
         `proofline session show` counts them"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seal_warns_if_the_agent_may_continue() {
        let (now, long_ago) = (
            Some(Duration::from_secs(12)),
            Some(Duration::from_secs(86_400)),
        );
        assert_eq!([warning(true, None), warning(true, long_ago)], [None, None]);
        assert!(
            warning(true, now)
                .unwrap()
                .contains("its agent is still active: the last event came 12 s ago")
        );
        assert!(
            warning(false, long_ago)
                .unwrap()
                .contains("it is not contained.")
        );
        assert!(
            warning(false, now)
                .unwrap()
                .contains("it is not contained, and the last event came 12 s ago.")
        );
    }

    #[test]
    fn rejections_are_counted_and_first_is_named() {
        let rejected = |entries: Vec<u64>| {
            Rejections {
                entries,
                is_unknown: false,
            }
            .to_string()
        };
        assert_eq!(
            [vec![], vec![7], vec![7, 9]].map(rejected),
            ["none", "1 event, entry 7", "2 events, entries 7, 9"]
        );
        assert_eq!(
            rejected((1..=1_000).collect()),
            "1000 or more events, entries 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 990 more"
        );
        assert!(
            Rejections {
                entries: Vec::new(),
                is_unknown: true
            }
            .to_string()
            .starts_with("unknown")
        );
    }
}
