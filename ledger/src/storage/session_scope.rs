//! The key prefix under which a session keeps its sets, calls and intents.
//!
//! It is the entry at which the session got its first row, so new rows sort after old ones and
//! compactions leave those alone. A session from before
//! [`proofline_proto::feature::Feature::OrderedSessionRows`] keeps its tenant and id as the prefix.

use prost::Message;

use crate::storage::key::{self, RowKey};
use crate::storage::row;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The one field of [`super::fact_rows::SessionCounts`] that is needed here.
#[derive(Clone, PartialEq, Message)]
struct StoredScope {
    #[prost(bytes = "vec", tag = "28")]
    scope: Vec<u8>,
}

/// Returns the prefix of the session with the key `session`, given what its counters have stored.
pub(crate) fn scope_key(session: &[u8], stored: &[u8]) -> RowKey {
    RowKey::from(if stored.is_empty() { session } else { stored })
}

/// Returns the prefix of a session, during an apply.
pub(crate) fn find(writes: &WriteSet<'_>, session: &[u8]) -> Result<RowKey, StoreFault> {
    let row: Option<StoredScope> = writes.read(Table::SessionCounts, session)?;
    Ok(scope_key(session, &row.unwrap_or_default().scope))
}

/// Returns the prefix of a session.
pub(crate) fn read(store: &impl Store, tenant: &str, id: &str) -> Result<RowKey, StoreFault> {
    let session = key::scoped(tenant, id);
    let row: Option<StoredScope> = row::read(store, Table::SessionCounts, &session)?;
    Ok(scope_key(&session, &row.unwrap_or_default().scope))
}
