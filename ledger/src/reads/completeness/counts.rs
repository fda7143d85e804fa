//! How many entries carry a key, without a proof.

use proofline_proto::v1;

use super::{
    KeyIndex, KeyList,
    reach::{committed, first_at},
};
use crate::crypto::hash::map_key;
use crate::entry;
use crate::ids::EntryIndex;
use crate::index::entry_keys::ParsedEntry;
use crate::storage::store::{Store, StoreFault};

const REJECTIONS_MAX: usize = 10_000;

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
    let mut response = v1::CountKeysResponse {
        size: size.0,
        are_rejections_whole: request.list_rejections,
        ..Default::default()
    };

    let mut budget = REJECTIONS_MAX;
    for key in &request.keys {
        let mut list = KeyList::open(store, map_key(key.dimension(), &key.tenant_id, &key.value))?;
        let entries = list.position_of(size.0)?;
        let Some(last) = entries.checked_sub(1) else {
            response.counts.push(v1::KeyCount::default());
            continue;
        };

        let (last_index, first_recent) = (list.index(last)?, list.position_of(since)?);
        response.counts.push(v1::KeyCount {
            entries,
            recent: entries - first_recent,
            last_index,
            last_unix_ns: committed(store, last_index)?,
        });

        for position in (first_recent..entries).filter(|_| request.list_rejections) {
            let Some(left) = budget.checked_sub(1) else {
                response.are_rejections_whole = false;
                break;
            };
            budget = left;
            let exact = entry::entry(store, EntryIndex(list.index(position)?))?;
            response
                .rejections
                .extend(exact.filter(|it| is_rejection(it)));
        }
    }
    Ok(response)
}

fn is_rejection(exact: &[u8]) -> bool {
    ParsedEntry::parse(exact.to_vec().into())
        .is_some_and(|it| matches!(it.core.body, Some(v1::entry_core::Body::Rejection(_))))
}
