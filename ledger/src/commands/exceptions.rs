//! The exceptions of each tenant, which are activated apart from the rules that all tenants share.
//!
//! The ledger evaluates one set: the shared rules, followed by every tenant's exceptions. So ids are
//! unique across tenants, and the limits of a rule set cover all of them.

use crate::state::Tx;
use proofline_proto::{risk::EXCEPTION_PREFIX, v1};

use crate::commands::owner::Owner::Tenant;
use crate::commands::rule_text::{bad_rules, check_signed_for, rules_text};
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::limits::BUNDLE_RULES_MAX;
use crate::model::apply_error::ApplyError;
use crate::model::event::is_identifier;
use crate::model::refusal::Refusal;
use crate::rules::RuleSet;
use crate::storage::prefixes::Set;
use crate::storage::store::{Store, StoreFault, Table};
use crate::storage::writes::{RowCache, WriteSet};
use crate::storage::{row, sets};

commands! { |tx, context|
    [2 Registrar from 7]
    ActivateExceptions(request) of Tenant(&request.tenant_id), changes NoSigner =>
        activate(tx, request, context.index);
}

/// Returns the exceptions of every tenant that has some.
pub fn exceptions_in_force(store: &impl Store) -> Result<Vec<v1::TenantExceptions>, StoreFault> {
    in_force(&WriteSet::new(store, &mut RowCache::default()))
}

/// Returns the exceptions in force of one tenant.
pub fn exceptions_of(
    store: &impl Store,
    tenant: &str,
) -> Result<Option<v1::TenantExceptions>, StoreFault> {
    row::read(store, Table::Members, &sets::exceptions(tenant))
}

/// Returns the exceptions that a decision names.
pub fn exceptions_by_digest(
    store: &impl Store,
    digest: &[u8],
) -> Result<Option<v1::TenantExceptions>, StoreFault> {
    row::read(store, Table::Members, &sets::exceptions_by_digest(digest))
}

pub(crate) fn in_force(writes: &WriteSet<'_>) -> Result<Vec<v1::TenantExceptions>, StoreFault> {
    // Each row has at least one rule of the set.
    let limit = BUNDLE_RULES_MAX + writes.removed(Table::Members).len();
    let rows = writes.scan_prefix(Table::Members, &[Set::Exceptions as u8], limit)?;
    rows.iter()
        .map(|(key, value)| row::decode(Table::Members, key, value))
        .collect()
}

/// Returns the digest of a tenant's own exceptions if a finding is an exception, or else nothing.
pub(crate) fn digest_for(
    writes: &WriteSet<'_>,
    tenant: &str,
    findings: &[v1::Finding],
) -> Result<Vec<u8>, StoreFault> {
    if !findings
        .iter()
        .any(|it| it.rule_id.starts_with(EXCEPTION_PREFIX))
    {
        return Ok(Vec::new());
    }
    let own = writes.read::<v1::TenantExceptions>(Table::Members, &sets::exceptions(tenant))?;
    Ok(own.map_or_else(Vec::new, |own| own.digest))
}

fn activate(
    tx: &mut Tx<'_, '_>,
    request: &v1::ActivateExceptions,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    check_signed_for(&request.simulation_digest, &request.reason)?;
    let tenant = request.tenant_id.as_str();
    if !is_identifier(tenant) || tenant == "*" {
        return Err(Refusal::Malformed("exceptions belong to one tenant").into());
    }
    let Some(rules) = &tx.ledger.rules else {
        return Err(Refusal::Malformed("no rules are in force, so they have no exceptions").into());
    };

    // Every tenant's record holds the staged parts of a bundle.
    let bundle = request.bundle.as_ref();
    if bundle.is_some_and(|it| !it.part_indexes.is_empty() || it.files.len() != 1) {
        return Err(Refusal::Malformed("a bundle of exceptions has one file and no parts").into());
    }
    let text = rules_text(&request.exceptions, bundle)?;
    let own = RuleSet::parse_under(&text, tx.ledger.log.version).map_err(|it| bad_rules(&it))?;
    if !own.rules().all(|it| own.tenant_of(&it.id) == Some(tenant)) {
        return Err(Refusal::Malformed("each policy must be an exception for this tenant").into());
    }

    let row = v1::TenantExceptions {
        tenant_id: tenant.to_owned(),
        exceptions: text,
        activated_index: index.0,
        digest: own.digest().0.to_vec(),
    };
    let is_empty = own.rules().next().is_none();
    let mut all = in_force(tx.writes)?;
    all.retain(|it| it.tenant_id != tenant);
    all.extend((!is_empty).then(|| row.clone()));
    tx.ledger.rules = Some(rules.with_exceptions(&all).map_err(|it| bad_rules(&it))?);

    if is_empty {
        tx.writes.remove(Table::Members, sets::exceptions(tenant));
    } else {
        tx.writes
            .put(Table::Members, sets::exceptions(tenant), &row);
        tx.writes.put(
            Table::Members,
            sets::exceptions_by_digest(&row.digest),
            &row,
        );
    }
    Ok(())
}
