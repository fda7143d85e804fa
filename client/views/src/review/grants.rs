//! What a tenant's purposes granted over time, for judging an agent's calls.

use std::time::Duration;

use anyhow::Result;
use proofline_verifier::model::Grants;

use crate::{basis::WithBasis, connection::Connection, registry};

/// A log from before apply version 3 is read whole, which may take far longer.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(30);

/// The grants of a tenant, as a node reports them.
#[derive(Clone, Debug)]
pub struct TenantGrants {
    pub grants: Grants,
    /// Whether they have their history. Without it, today's stand for all time.
    pub has_history: bool,
}

/// What a review must say if its grants have no history.
pub const WITHOUT_HISTORY: &str = "that each call had its grant when it was made: the earlier grants could not be read, which takes the role auditor, so all calls are judged by today's";

impl TenantGrants {
    /// Reads the history of the grants, or else today's. The log records the first as a read, with
    /// `purpose`.
    pub async fn load(
        tenant: &str,
        purpose: &str,
        connection: &Connection,
    ) -> Result<WithBasis<Self>> {
        let today = registry::purposes(tenant, connection).await?;
        let history = tokio::time::timeout(
            HISTORY_TIMEOUT,
            connection.client.grant_history(tenant, purpose),
        );

        let history = history.await.ok().and_then(Result::ok);
        Ok(today.map(|today| Self {
            has_history: history.is_some(),
            grants: history.unwrap_or_else(|| Grants::unchanged(&today.declarations())),
        }))
    }
}
