//! A containment of a credential, server or instance by its clear id does not cover the pseudonym.

use anyhow::Result;
use proofline_proto::v1::{self, TargetKind};

use super::{list::Containment, state::ContainmentState};
use crate::{command_names, connection::Connection, error::could_not_check};

/// Marks the connection's results as incomplete if events can escape a containment by a pseudonym.
pub async fn check_pseudonyms(containment: &Containment, connection: &Connection) {
    if !containment.is_in_force() {
        return;
    }

    let shared = containment.targets.iter().filter(|target| {
        matches!(
            target.kind(),
            TargetKind::Credential | TargetKind::Server | TargetKind::AgentInstance
        )
    });
    for target in shared {
        match uncovered_spelling(target, connection).await {
            Ok(None) => (),
            Ok(Some(other)) => connection.mark_incomplete(&format!(
                "events may name a contained id by its pseudonym {}, which is not contained. \
                 Repeat the containment, which then covers both",
                other.id
            )),
            Err(error) => connection.mark_incomplete(&could_not_check(
                "whether the containment covers pseudonyms",
                &error,
            )),
        }
    }
}

async fn uncovered_spelling(
    target: &v1::Target,
    connection: &Connection,
) -> Result<Option<v1::Target>> {
    let mut others = command_names::targets(target, connection).await?;
    others.retain(|it| it != target);
    if others.is_empty() {
        return Ok(None);
    }

    let states = ContainmentState::fetch(&others, &target.tenant_id, 0, connection).await?;
    let mut spellings = others.into_iter().zip(states);
    Ok(spellings.find_map(|(other, state)| (state.is_contained() != Some(true)).then_some(other)))
}
