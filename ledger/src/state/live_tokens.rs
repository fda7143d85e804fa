//! The access tokens that may not have expired, in the order of their grants. A containment lists those
//! that it covers, because a target that does not ask the ledger still accepts them.

use proofline_format::limits::TOKEN_LIFETIME_MAX_S;
use proofline_proto::{units::SECOND_NS, v1};
use prost::Message;

use crate::storage::key::{self, RowKey};
use crate::storage::sets::Set;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

const QUEUE: [u8; 1] = [Set::LiveTokens as u8];
const LIFETIME_MAX_NS: u64 = TOKEN_LIFETIME_MAX_S as u64 * SECOND_NS;
/// More than one, so that the queue shrinks after a burst.
const REMOVED_PER_GRANT: usize = 4;

#[derive(Clone, PartialEq, Message)]
struct Queue {
    #[prost(uint64, tag = "1")]
    oldest: u64,
    #[prost(uint64, tag = "2")]
    next: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TokenRow {
    /// The entry that granted it.
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) expires_unix_ns: u64,
    #[prost(string, tag = "3")]
    pub(crate) tenant_id: String,
}

fn slot(number: u64) -> RowKey {
    key::join(&[&QUEUE, &number.to_be_bytes()])
}

/// Lists a new token, and removes a few that have expired.
pub(crate) fn add(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    grant: &v1::TokenGrant,
) -> Result<(), StoreFault> {
    let mut queue: Queue = writes.read(Table::Members, &QUEUE)?.unwrap_or_default();
    for number in (queue.oldest..queue.next).take(REMOVED_PER_GRANT) {
        let row = writes.read::<TokenRow>(Table::Members, &slot(number))?;

        // After a repair of time, a token from the future must not block the others.
        let remaining = row.and_then(|it| it.expires_unix_ns.checked_sub(grant.issued_unix_ns));
        if remaining.is_some_and(|it| it <= LIFETIME_MAX_NS) {
            break;
        }
        writes.remove(Table::Members, slot(number));
        queue.oldest += 1;
    }

    let row = TokenRow {
        index: grant.index,
        expires_unix_ns: grant.expires_unix_ns,
        tenant_id: tenant.to_owned(),
    };
    writes.put(Table::Members, slot(queue.next), &row);
    queue.next += 1;
    writes.put(Table::Members, QUEUE, &queue);
    Ok(())
}

/// Returns the newest `limit` rows, the newest first.
pub(crate) fn newest(writes: &WriteSet<'_>, limit: usize) -> Result<Vec<TokenRow>, StoreFault> {
    let queue: Queue = writes.read(Table::Members, &QUEUE)?.unwrap_or_default();
    let numbers = (queue.oldest..queue.next).rev().take(limit);
    let rows = numbers.map(|number| writes.read(Table::Members, &slot(number)));
    rows.filter_map(Result::transpose).collect()
}
