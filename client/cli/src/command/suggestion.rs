//! Explains empty results, and suggests names for misspelled ones.

use std::time::Duration;

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{EntryKey, escape};
use proofline_views::{self as views, Connection, error::is_unknown_session};

use crate::exit::NotFoundError;

/// Timeout for listing the known names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Explains why a query has no results, if a cause can be found.
pub(super) async fn reason(
    question: &v1::LineageQuestion,
    purpose: &str,
    connection: &Connection,
) -> Result<Option<String>> {
    if question.starts.is_empty() {
        return Ok(None);
    }
    if question.from_unix_ns != 0 || question.to_unix_ns != 0 {
        let whole = v1::LineageQuestion {
            depth: 0,
            from_index: 0,
            to_index: 0,
            from_unix_ns: 0,
            to_unix_ns: 0,
            ..question.clone()
        };
        let outside = views::lineage::trace(
            views::lineage::walk_of(whole),
            purpose.to_owned(),
            connection,
            |_| Ok(()),
        )
        .await?
        .summary
        .entries;
        if outside > 0 {
            let entries = match outside {
                1 => "1 entry of the same query was".to_owned(),
                _ => format!("{outside} entries of the same query were"),
            };
            return Ok(Some(format!(
                "the window counts by time of commit; {entries} committed outside it."
            )));
        }
    }
    for key in question.starts.iter().filter_map(EntryKey::parse) {
        if let Some(meant) = suggestion(&key, connection).await {
            return Ok(Some(meant));
        }
    }

    let person = question
        .starts
        .iter()
        .find(|it| it.dimension() == Dimension::Principal);
    Ok(person.map(|it| format!(
        "this finds the calls made for a person. For what the ledger has of them as the owner of \
         records: proofline payload status --list --person {}",
        escape(&proofline_text::shell::quote(&it.value).to_string())
    )))
}

/// Warns if a tenant never had a collector. Call it for an empty result, which a misspelled tenant
/// also gives. A failed lookup is ignored, because the result does not depend on it.
pub(super) async fn warn_of_unknown_tenant(tenant: &str, connection: &Connection) {
    if matches!(tenant, "" | "*") {
        return;
    }

    let lookup = views::collector::list(Some(tenant), connection);
    if let Ok(Ok(list)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await
        && list.value.collectors.is_empty()
    {
        errln!(
            "warning: tenant \"{}\" has no collector. Check that it is spelled right",
            escape(tenant)
        );
    }
}

/// Adds a spelling suggestion to an unknown-session error.
pub(super) async fn with_suggestion<T>(
    found: Result<T, impl Into<anyhow::Error>>,
    session: &SessionName,
    connection: &Connection,
) -> Result<T> {
    let error = match found {
        Ok(found) => return Ok(found),
        Err(error) => error.into(),
    };
    if !is_unknown_session(&error) {
        return Err(error);
    }
    let SessionName {
        tenant_id,
        session_id: value,
    } = session.clone();
    Err(
        match suggestion(
            &EntryKey {
                dimension: Dimension::Session,
                tenant_id,
                value,
            },
            connection,
        )
        .await
        {
            Some(hint) => {
                let what = error.to_string();
                error.context(NotFoundError { what, hint })
            }
            None => error,
        },
    )
}

/// Suggests the known name that is closest to the key's.
async fn suggestion(key: &EntryKey, connection: &Connection) -> Option<String> {
    let known = tokio::time::timeout(LOOKUP_TIMEOUT, known(key, connection))
        .await
        .ok()?
        .ok()?;
    let is_unknown_agent = key.dimension == Dimension::Agent && !known.contains(&key.value);

    match nearest(&key.value, known) {
        Some(id) => Some(format!("did you mean \"{}\"?", escape(&id))),
        None => is_unknown_agent.then(|| {
            let id = escape(&key.value);
            format!("`proofline agent list` has no agent with the whole id \"{id}\"")
        }),
    }
}

pub(super) fn is_of_thread(session: &str, thread: &str) -> bool {
    session
        .strip_prefix(thread)
        .is_some_and(|rest| rest.starts_with('/'))
}

/// Lists the known names of the key's kind. Only sessions and agents can be listed.
async fn known(key: &EntryKey, connection: &Connection) -> Result<Vec<String>> {
    match key.dimension {
        Dimension::Session => sessions(&key.tenant_id, connection).await,
        Dimension::Agent => {
            let agents = views::agent::list(&key.tenant_id, None, connection)
                .await?
                .value
                .agents;
            Ok(agents.iter().map(|agent| agent.agent_id.clone()).collect())
        }
        _ => Ok(Vec::new()),
    }
}

async fn sessions(tenant: &str, connection: &Connection) -> Result<Vec<String>> {
    let (sessions, _) = connection.client.sessions(tenant, usize::MAX).await?;
    Ok(sessions
        .into_iter()
        .map(|session| session.session_id)
        .collect())
}

/// Returns a session of the thread with this name, or else the closest known name; `None` if there is
/// neither, or if the name itself is known.
pub(super) fn nearest(typed: &str, known: Vec<String>) -> Option<String> {
    let of_thread = known.iter().find(|it| is_of_thread(it, typed)).cloned();
    let (edits, name) = known
        .into_iter()
        .map(|name| (strsim::levenshtein(typed, &name), name))
        .min()
        .filter(|(edits, _)| *edits > 0)?;
    of_thread.or((edits * 3 <= typed.chars().count()).then_some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_other_names_are_suggested() {
        let known = || {
            ["run-42", "ticket-88", "ticket-99", "ticket-7/billing"]
                .map(str::to_owned)
                .to_vec()
        };
        assert_eq!(nearest("tickt-88", known()).as_deref(), Some("ticket-88"));
        assert_eq!(nearest("run42", known()).as_deref(), Some("run-42"));
        let of_thread = nearest("ticket-7", known());
        assert_eq!(of_thread.as_deref(), Some("ticket-7/billing"));
        assert_eq!(nearest("ticket-99", known()), None, "it is there");
        assert_eq!(nearest("something-else", known()), None);
        assert_eq!(nearest("run42", Vec::new()), None);
    }
}
