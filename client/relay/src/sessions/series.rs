//! The session of an MCP client that names none. The ledger says which one is current, so it
//! outlasts a connection, and is the same on all relays.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use proofline_proto::v1;
use proofline_util::clock;
use tokio::time::timeout;

use crate::{protocol::response::ApiError, sessions::Sessions, storage::fault::Fault};

/// How long the ledger is asked if the relay knows a session whose day has not ended, and otherwise.
const KNOWN_TIMEOUT: Duration = Duration::from_secs(1);
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The last answer for each series. It serves only while the ledger is unreachable.
#[derive(Debug, Default)]
pub(super) struct KnownSeries(Mutex<HashMap<String, v1::GetSessionBindingResponse>>);

impl Sessions {
    /// Returns the current session of an owner: a caller, an agent, a person and a purpose.
    pub(crate) async fn current_of(&self, owner: [&str; 4]) -> Result<String, ApiError> {
        let tenant = self.registration.tenant_id();
        let policy = &self.storage.content.policy;
        let digest = policy
            .keyed_digest(tenant, &[&["mcp session"], &owner[..]].concat())
            .map_err(Fault::from)?;
        let series = format!("mcp-{}", hex::encode(digest.split_at(12).0));

        let now = clock::now_unix_ns();
        let is_open = |it: &v1::GetSessionBindingResponse| now < it.current_until_unix_ns;
        let known = self.series.0.lock().get(&series).cloned().filter(is_open);

        let request = v1::GetSessionBindingRequest {
            collector_id: self.registration.collector_id.clone(),
            tenant_id: tenant.to_owned(),
            series: series.clone(),
            ..Default::default()
        };
        let wait = if known.is_some() {
            KNOWN_TIMEOUT
        } else {
            UNKNOWN_TIMEOUT
        };
        let Ok(Ok(current)) = timeout(wait, self.registration.client.send(&request)).await else {
            let error =
                || ApiError::unreachable("the ledger does not say which session is current");
            return known.map(|it| it.current_session_id).ok_or_else(error);
        };
        if current.current_session_id.is_empty() {
            return Err(ApiError::unreachable(
                "a client that names no session needs nodes of release 0.7.0: upgrade them, or send \
                 the header `Proofline-Session`",
            ));
        }

        let id = current.current_session_id.clone();
        let mut all = self.series.0.lock();
        if all.insert(series, current).is_none() && all.len().is_power_of_two() {
            all.retain(|_, it| is_open(it));
        }
        Ok(id)
    }
}
