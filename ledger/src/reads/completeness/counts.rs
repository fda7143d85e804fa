//! How many entries carry a key, without a proof.

use proofline_proto::v1;

use super::{
    KeyIndex, KeyList,
    reach::{committed, first_at},
};
use crate::crypto::hash::map_key;
use crate::storage::store::{Store, StoreFault};

/// Counts the entries of each key, as far as they are indexed.
///
/// # Errors
/// [`StoreFault`] when the store fails or holds damaged rows.
pub fn count_keys(
    store: &impl Store,
    request: &v1::CountKeysRequest,
) -> Result<v1::CountKeysResponse, StoreFault> {
    let size = KeyIndex::open(store)?.size();
    let since = first_at(store, request.since_unix_ns, size)?;
    let count = |key: &v1::Key| {
        let mut list = KeyList::open(store, map_key(key.dimension(), &key.tenant_id, &key.value))?;
        let entries = list.position_of(size.0)?;
        let Some(last) = entries.checked_sub(1) else {
            return Ok(v1::KeyCount::default());
        };
        let last_index = list.index(last)?;
        Ok(v1::KeyCount {
            entries,
            recent: entries - list.position_of(since)?,
            last_index,
            last_unix_ns: committed(store, last_index)?,
        })
    };
    Ok(v1::CountKeysResponse {
        counts: request
            .keys
            .iter()
            .map(count)
            .collect::<Result<_, StoreFault>>()?,
        size: size.0,
    })
}
