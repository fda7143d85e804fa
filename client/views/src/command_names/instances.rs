//! Finds the names of an agent's instance. It has no key of its own in the log's index.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use proofline_proto::v1;
use proofline_verifier::internal::walk_of_subjects;

use crate::{
    connection::Connection,
    lineage::{self, Completeness},
    names,
};

const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether no event has named any of some instances. It walks the sessions of their agents.
pub async fn are_new_instances(instances: &[v1::Target], connection: &Connection) -> Result<bool> {
    let mut walk = walk_of_subjects(instances).context("an instance has a walk")?;
    walk.question.get_or_insert_default().depth = 1;

    // An earlier gap says nothing about this search.
    let connection = &connection.for_new_result();
    let mut is_found = false;
    let purpose = "the sessions of a contained instance".to_owned();
    let lookup = lineage::trace(walk, purpose, connection, |page| {
        is_found |= !page.verified.edges.is_empty();
        Ok(())
    });
    let result = tokio::time::timeout(SEARCH_TIMEOUT, Box::pin(lookup))
        .await
        .context("the search for its sessions took too long")??;

    ensure!(
        is_found || result.completeness() == Completeness::Complete,
        "{}",
        result.detail()
    );
    Ok(!is_found)
}

/// Returns those of a target's other ids that an event has named.
pub(super) async fn in_log(
    typed: &v1::Target,
    ids: Vec<String>,
    connection: &Connection,
) -> Vec<String> {
    let mut found = Vec::new();
    for id in ids {
        let instance = v1::Target {
            id,
            ..typed.clone()
        };
        match are_new_instances(std::slice::from_ref(&instance), connection).await {
            Ok(true) => (),
            Ok(false) => found.push(instance.id),
            Err(error) => {
                names::mark_unsearched(&error, connection);
                break;
            }
        }
    }
    found
}
