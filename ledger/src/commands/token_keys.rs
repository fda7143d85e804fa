//! The keys with which collectors sign access tokens.
//!
//! Invariants: a tenant's keys have one issuer, an issuer belongs to one tenant for good, and a key
//! is registered only once. So no token passes for another tenant's, and no revoked key comes back.

use proofline_proto::v1::{self, TokenAlgorithm};
use prost::Message;

use crate::commands::owner::Owner::Tenant;
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::limits::{REASON_BYTES_MAX, TOKEN_KEYS_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::endpoint::Endpoint;
use crate::model::event::is_identifier;
use crate::model::refusal::{Refusal, already, unknown};
use crate::storage::row::CollectorRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{key, sets};

commands! { |tx, context|
    // Whoever holds such a key has all the access that targets give to its issuer.
    [2 Registrar from 4]
    RegisterTokenKey(request) of Tenant(&request.tenant_id), changes TokenKeys =>
        register(tx.writes, request, context.index);
    [1 Registrar from 4] RevokeTokenKey(request) of Tenant(&request.tenant_id), changes NoSigner =>
        revoke(tx.writes, request);
}

/// The row of [`sets::Set::TokenKeys`]. Its keys have no `entry`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TokenKeysRow {
    #[prost(message, repeated, tag = "1")]
    pub(crate) keys: Vec<v1::RegisteredTokenKey>,
}

impl TokenKeysRow {
    fn read(writes: &WriteSet<'_>, tenant: &str) -> Result<Self, StoreFault> {
        let row = writes.read(Table::Members, &sets::token_keys(tenant))?;
        Ok(row.unwrap_or_default())
    }

    fn registrations(&self) -> impl Iterator<Item = &v1::RegisterTokenKey> {
        self.keys.iter().flat_map(|key| &key.registration)
    }
}

/// Returns whether a collector may sign its tenant's tokens with a key.
pub(crate) fn is_registered(
    writes: &WriteSet<'_>,
    tenant: &str,
    collector_id: &str,
    id: &str,
) -> Result<bool, StoreFault> {
    let row = TokenKeysRow::read(writes, tenant)?;
    let mut known = row.registrations();
    Ok(known.any(|known| known.collector_id == collector_id && key_id(known) == id))
}

/// Revokes the keys of a collector that is being revoked.
pub(super) fn revoke_all_of(
    writes: &mut WriteSet<'_>,
    collector: &v1::RegisterCollector,
) -> Result<(), StoreFault> {
    remove(writes, &collector.tenant_id, |known| {
        known.collector_id == collector.collector_id
    })
    .map(drop)
}

fn register(
    writes: &mut WriteSet<'_>,
    request: &v1::RegisterTokenKey,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    let public_key = check_form(request)?;
    check_collector(writes, request)?;

    let tenant = request.tenant_id.as_str();
    let mut row = TokenKeysRow::read(writes, tenant)?;
    if row.keys.len() >= TOKEN_KEYS_MAX {
        return Err(Refusal::Malformed("a tenant has at most 32 token keys: revoke one").into());
    }
    if let Some(other) = row
        .registrations()
        .find(|known| known.issuer != request.issuer)
    {
        let state = "that of the tenant's other token keys";
        return Err(already("issuer", &other.issuer, state).into());
    }

    let issuer_row = sets::token_name(request.issuer.as_bytes());
    let owner = writes.bytes(Table::Members, &issuer_row)?;
    if owner.is_some_and(|owner| owner != tenant.as_bytes()) {
        return Err(already("issuer", &request.issuer, "another tenant's").into());
    }

    let key_row = sets::token_name(public_key);
    if writes.has(Table::Members, &key_row)?
        || row
            .registrations()
            .any(|known| key_id(known) == key_id(request))
    {
        return Err(already("token key", key_id(request), "registered, or was once").into());
    }

    row.keys.push(v1::RegisteredTokenKey {
        registration: Some(request.clone()),
        index: index.0,
        entry: Vec::new(),
    });
    writes.put(Table::Members, sets::token_keys(tenant), &row);
    writes.put_bytes(Table::Members, issuer_row, tenant.as_bytes());
    writes.put_bytes(Table::Members, key_row, tenant.as_bytes());
    Ok(())
}

/// Returns the public key.
fn check_form(request: &v1::RegisterTokenKey) -> Result<&[u8], Refusal> {
    // Discovery appends its path to the issuer.
    let issuer = &request.issuer;
    if !is_identifier(issuer)
        || Endpoint::parse(issuer).is_none()
        || issuer.ends_with('/')
        || issuer.contains(['?', '#'])
    {
        return Err(Refusal::Malformed(
            "an issuer is an https URL, or http on loopback, without a query or a final slash",
        ));
    }

    let key = request.key.as_ref().filter(|key| is_valid_key(key));
    key.map(|key| key.public_key.as_slice())
        .ok_or(Refusal::Malformed(
            "a token key has an id, and is a point of P-256 or an RSA key of 2048 to 4096 bits",
        ))
}

fn is_valid_key(key: &v1::TokenKey) -> bool {
    let bytes = key.public_key.as_slice();
    let has_form = match key.algorithm() {
        TokenAlgorithm::Es256 => {
            bytes.len() == 65 && p256::ecdsa::VerifyingKey::from_sec1_bytes(bytes).is_ok()
        }
        TokenAlgorithm::Rs256 => {
            (256..=512).contains(&bytes.len()) && bytes.first().is_some_and(|top| *top >= 0x80)
        }
        TokenAlgorithm::Unspecified => false,
    };
    has_form && is_identifier(&key.key_id)
}

fn check_collector(
    writes: &WriteSet<'_>,
    request: &v1::RegisterTokenKey,
) -> Result<(), ApplyError> {
    let id = &request.collector_id;
    let row = writes.read::<CollectorRow>(Table::Collectors, &key::text(id))?;
    let is_of_tenant = |row: &CollectorRow| {
        let registration = row.registration.as_ref();
        registration.is_some_and(|known| known.tenant_id == request.tenant_id)
    };

    match row.filter(is_of_tenant) {
        None => Err(unknown("collector of the tenant", id).into()),
        Some(row) if row.revoked_at.is_some() => Err(already("collector", id, "revoked").into()),
        Some(_) => Ok(()),
    }
}

fn revoke(writes: &mut WriteSet<'_>, request: &v1::RevokeTokenKey) -> Result<(), ApplyError> {
    if !is_identifier(&request.tenant_id) || request.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("it names no tenant, or the reason is too long").into());
    }

    if remove(writes, &request.tenant_id, |known| {
        key_id(known) == request.key_id
    })? {
        Ok(())
    } else {
        Err(unknown("token key", &request.key_id).into())
    }
}

/// Removes the keys that `is_meant` accepts, and returns whether there were any.
fn remove(
    writes: &mut WriteSet<'_>,
    tenant: &str,
    is_meant: impl Fn(&v1::RegisterTokenKey) -> bool,
) -> Result<bool, StoreFault> {
    let mut row = TokenKeysRow::read(writes, tenant)?;
    let has_any = row.registrations().any(&is_meant);

    if has_any {
        row.keys
            .retain(|key| !key.registration.as_ref().is_some_and(&is_meant));
        writes.put(Table::Members, sets::token_keys(tenant), &row);
    }
    Ok(has_any)
}

fn key_id(registration: &v1::RegisterTokenKey) -> &str {
    registration.key.as_ref().map_or("", |key| &key.key_id)
}
