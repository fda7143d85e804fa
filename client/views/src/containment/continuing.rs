//! The sessions that a containment's target has led to, and that the ledger does not stop.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use proofline_proto::v1::{self, Dimension, TargetKind, event::Body};
use proofline_verifier::{DEPTH_MAX, internal::walk_of_subjects, model::targets::is_report};

use super::ContainmentState;
use crate::{
    action::event_body,
    connection::Connection,
    entry::session_of,
    lineage::{self, Completeness, ResultPage, Window},
};

/// Returns the sessions that may still act although the target of the containment in entry `cause` has
/// started them, handed off to them, or is a credential that they used.
pub async fn continuing_sessions(
    target: &v1::Target,
    cause: u64,
    connection: &Connection,
) -> Result<Vec<String>> {
    let mut ids = Box::pin(reached_sessions(target, cause, connection)).await?;
    if target.kind() == TargetKind::Credential {
        ids.extend(users_of(target, connection).await?);
    }

    let sessions = Vec::from_iter(ids.into_iter().map(|id| session(target, id)));
    let states =
        ContainmentState::fetch(&sessions, &target.tenant_id, cause + 1, connection).await?;
    Ok(sessions
        .into_iter()
        .zip(states)
        .filter(|(_, state)| state.is_contained() != Some(true))
        .map(|(session, _)| session.id)
        .collect())
}

fn session(of: &v1::Target, id: String) -> v1::Target {
    v1::Target {
        kind: TargetKind::Session.into(),
        tenant_id: of.tenant_id.clone(),
        id,
    }
}

/// Follows spawns and hand-offs from the target's own sessions, to any depth.
async fn reached_sessions(
    target: &v1::Target,
    cause: u64,
    connection: &Connection,
) -> Result<BTreeSet<String>> {
    // A session is its own first step, and any other target is one step from its sessions.
    let mut own_distance = u32::from(target.kind() != TargetKind::Session);
    let mut found = BTreeSet::new();
    let mut starts = vec![target.clone()];

    while let Some(mut walk) = walk_of_subjects(&std::mem::take(&mut starts)) {
        // A walk reads the links of all times, and nothing else is needed.
        let question = walk.question.get_or_insert_default();
        (question.kinds, question.from_index) = (vec![Dimension::Session.into()], cause);

        let add = |page: &ResultPage<'_>| {
            let nodes = page.verified.nodes.iter();
            for node in nodes.filter(|it| it.key.dimension == Dimension::Session) {
                let id = &node.key.value;
                if node.distance > own_distance
                    && found.insert(id.clone())
                    && node.distance == DEPTH_MAX
                {
                    starts.push(session(target, id.clone()));
                }
            }
            Ok(())
        };
        let purpose = "the sessions that a contained target has led to".to_owned();
        let result = lineage::trace_links(walk, purpose, connection, add).await?;

        let is_whole = !starts.is_empty() || result.completeness() == Completeness::Complete;
        ensure!(is_whole, "{}", result.detail());
        own_distance = 0;
    }
    Ok(found)
}

/// Returns the sessions that named a credential, and have not ended. Before apply version 3 a use
/// that only the agent reported binds nothing, and from then on only a session's newest 64 do.
async fn users_of(credential: &v1::Target, connection: &Connection) -> Result<Vec<String>> {
    let window = Window {
        from: None,
        to: None,
        purpose: "the sessions of a contained credential".to_owned(),
    };
    let key = lineage::key(&credential.tenant_id, Dimension::Credential, &credential.id);
    let (entries, _) = lineage::entries(vec![key], &window, connection).await?;

    let uses = entries.iter().filter(|entry| {
        let is_use = !matches!(event_body(entry), Some(Body::CredentialRevoked(_)));
        is_use
            && entry
                .event
                .as_ref()
                .is_some_and(|event| !event.history && !is_report(event))
            && !session_of(entry).is_empty()
    });
    // Later entries overwrite earlier ones, so each session's last use decides.
    let has_ended: BTreeMap<_, _> = uses
        .map(|entry| {
            (
                session_of(entry),
                matches!(event_body(entry), Some(Body::RunEnded(_))),
            )
        })
        .collect();

    let running = has_ended.into_iter().filter(|(_, has_ended)| !has_ended);
    Ok(running.map(|(id, _)| id.to_owned()).collect())
}
