//! The fingerprints of each tenant's pseudonym keys.
//!
//! Invariant: a key that an event names is listed and not retired afterwards, or the list says that
//! it has overflowed. So whoever has every listed key can compute every pseudonym of an address.

use proofline_proto::{feature::Feature, v1};

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::{check_reason, commands};
use crate::ids::EntryIndex;
use crate::limits::PSEUDONYM_KEYS_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::state::Ledger;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{row, sets};

commands! { |tx, context|
    [1 Registrar from 7]
    ChangePseudonymKeys(request) of Tenant(&request.tenant_id), changes NoSigner =>
        change(tx.writes, request, context.index);
}

/// Returns what the ledger knows of a tenant's pseudonym keys.
pub fn pseudonym_keys(
    store: &impl Store,
    tenant: &str,
) -> Result<v1::PseudonymKeyList, StoreFault> {
    match row::read(store, Table::Members, &sets::pseudonym_keys(tenant))? {
        Some(list) => Ok(list),
        None => Ok(v1::PseudonymKeyList {
            used_before_list: store
                .get(Table::Members, &sets::tenant_keys(tenant))?
                .is_some(),
            ..Default::default()
        }),
    }
}

/// Lists the key that a collector names in entry `index`, if it names one. Returns whether that adds
/// a key beside others, which no registrar has announced.
pub(crate) fn record_use(
    writes: &mut WriteSet<'_>,
    collector: &v1::RegisterCollector,
    fingerprint: &[u8],
    index: EntryIndex,
) -> Result<bool, StoreFault> {
    if fingerprint.is_empty() {
        return Ok(false);
    }

    let key = sets::pseudonym_keys(&collector.tenant_id);
    let mut list: v1::PseudonymKeyList = writes.read(Table::Members, &key)?.unwrap_or_default();
    if list.in_use().any(|it| it.fingerprint == fingerprint) {
        return Ok(false);
    }

    let has_others = list.in_use().next().is_some();
    list.overflowed |= !add(&mut list, fingerprint, &collector.collector_id, index);
    writes.put(Table::Members, key, &list);
    Ok(has_others)
}

/// Returns what to remember of an approver's registration in entry `index`, for [`is_rotated_since`].
pub(crate) fn registered_at(ledger: &Ledger, index: EntryIndex) -> u64 {
    if Feature::ApproverPseudonyms.is_in(ledger.log.version) {
        index.0
    } else {
        0
    }
}

/// Returns whether a person may have a pseudonym that nobody could compute at that entry.
pub(crate) fn is_rotated_since(
    writes: &WriteSet<'_>,
    tenant: &str,
    index: u64,
) -> Result<bool, StoreFault> {
    let key = sets::pseudonym_keys(tenant);
    let list: v1::PseudonymKeyList = writes.read(Table::Members, &key)?.unwrap_or_default();
    Ok(list.keys.len() > 1 && list.in_use().any(|it| it.index > index))
}

fn change(
    writes: &mut WriteSet<'_>,
    request: &v1::ChangePseudonymKeys,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    check_reason(&request.reason)?;
    let named = || request.add.iter().chain(&request.retire);
    if !is_identifier(&request.tenant_id)
        || request.tenant_id == "*"
        || named().next().is_none()
        || named().any(|fingerprint| fingerprint.len() != 4)
    {
        return Err(Refusal::Malformed(
            "a change of pseudonym keys names one tenant, and fingerprints of 4 bytes",
        )
        .into());
    }

    let key = sets::pseudonym_keys(&request.tenant_id);
    let mut list: v1::PseudonymKeyList = writes.read(Table::Members, &key)?.unwrap_or_default();
    for fingerprint in &request.retire {
        let listed = list
            .keys
            .iter_mut()
            .find(|it| it.fingerprint == *fingerprint);
        let unknown = || Refusal::UnknownSubject {
            what: "pseudonym key",
            name: fingerprint.iter().map(|it| format!("{it:02x}")).collect(),
        };
        listed.ok_or_else(unknown)?.retired = true;
    }
    for fingerprint in &request.add {
        if !add(&mut list, fingerprint, "", index) {
            return Err(Refusal::TooLarge {
                what: "pseudonym keys of a tenant",
                actual: list.keys.len() as u64 + 1,
                limit: PSEUDONYM_KEYS_MAX as u64,
            }
            .into());
        }
    }

    // The registrar has seen the list, and vouches for it.
    list.overflowed = false;
    writes.put(Table::Members, key, &list);
    Ok(())
}

/// Lists a key anew. A full list drops its oldest retired key; returns `false` if it has none.
fn add(
    list: &mut v1::PseudonymKeyList,
    fingerprint: &[u8],
    collector_id: &str,
    index: EntryIndex,
) -> bool {
    list.keys.retain(|it| it.fingerprint != fingerprint);
    if list.keys.len() >= PSEUDONYM_KEYS_MAX {
        let Some(oldest) = list.keys.iter().position(|it| it.retired) else {
            return false;
        };
        list.keys.remove(oldest);
    }

    list.keys.push(v1::ListedKey {
        fingerprint: fingerprint.to_vec(),
        index: index.0,
        collector_id: collector_id.to_owned(),
        retired: false,
    });
    true
}
