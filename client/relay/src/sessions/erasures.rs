//! Follows the ledger's erasures, and destroys what they cover in the memory of sessions.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use proofline_client::CallError;

use super::Sessions;
use crate::storage::store::NEVER_EXPIRES_S;

const ERASURE_POLL_INTERVAL: Duration = Duration::from_secs(2);
const ERASURE_CURSOR_KEY: &str = "erasures";

impl Sessions {
    /// Applies the ledger's erasures to the memory and expires it. Never returns.
    pub(crate) async fn follow_erasures(self: Arc<Self>) {
        let mut last_error = String::new();
        loop {
            self.memory.expire();

            let error = self
                .apply_erasures()
                .await
                .err()
                .map_or_else(String::new, |error| format!("{error:#}"));
            if !error.is_empty() && error != last_error {
                tracing::warn!(
                    tenant = self.registration.tenant_id(),
                    "erasures do not reach the memory of sessions: {error}"
                );
            }
            last_error = error;

            tokio::time::sleep(ERASURE_POLL_INTERVAL).await;
        }
    }

    async fn apply_erasures(&self) -> Result<()> {
        loop {
            let cursor = self.storage.store.idempotency_record(ERASURE_CURSOR_KEY)?;
            let after = cursor
                .and_then(|cursor| cursor.try_into().ok())
                .map_or(0, u64::from_be_bytes);

            let client = &self.registration.client;
            let collector_id = &self.registration.collector_id;
            let page = match client.erasures_after(collector_id, after).await {
                Ok(page) if page.next_after > after => page,
                // Health checks report an outage.
                Ok(_) | Err(CallError::GaveUp { .. }) => return Ok(()),
                Err(error) => return Err(error.into()),
            };

            // The cursor moves only once the erasures are durable, so a crash repeats them.
            self.memory.erase(&page.erasures).await?;
            self.storage
                .store
                .put_idempotency_record(
                    ERASURE_CURSOR_KEY.to_owned(),
                    page.next_after.to_be_bytes().into(),
                    NEVER_EXPIRES_S,
                )
                .await?;
        }
    }
}
