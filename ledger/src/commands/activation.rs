//! Activation of rule sets and apply versions. Each takes effect at the entry after its command.

use crate::state::Tx;
use proofline_format::tool_maps_digest;
use proofline_proto::{feature::Feature, logs, v1};

use crate::commands::owner::Owner::NoTenant;
use crate::commands::rule_text::{bad_rules, check_signed_for, rules_text};
use crate::commands::spec::commands;
use crate::commands::{approvals::groups, erasure, exceptions};
use crate::crypto::hash::Hash;
use crate::ids::EntryIndex;
use crate::index::link_keys;
use crate::limits::{BUNDLE_PART_BYTES_MAX, BUNDLE_PARTS_MAX};
use crate::model::apply_error::ApplyError;
use crate::model::refusal::Refusal;
use crate::prepare::versions;
use crate::rules::{ENGINE, Rule, RuleSet};
use crate::state::Ledger;
use crate::storage::key;
use crate::storage::row::{self, RuleSetRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::storage::writes::WriteSet;

commands! { |tx, context|
    [2 Registrar from 1] ActivateRules(request) of NoTenant, changes NoSigner =>
        activate(tx, request, context.index);
    [1 Registrar from 3] StageRules(request) of NoTenant, changes NoSigner =>
        check_part(request);
    [2 Registrar from 1] RaiseApplyVersion(request) of NoTenant, changes NoSigner =>
        raise_version(tx, request, context.index);
}

/// Loads the active rule set, and the digest of the tool maps that were activated with it.
pub(crate) fn active(store: &impl Store) -> Result<Option<(RuleSet, Option<Hash>)>, StoreFault> {
    let range = KeyRange {
        from: &[],
        to: &key::prefix_end(&[]),
    };
    let Some(newest) = store
        .scan(Table::RuleSets, range, Direction::Descending, 1)?
        .pop()
    else {
        return Ok(None);
    };
    let row: RuleSetRow = row::decode(Table::RuleSets, &newest.key, &newest.value)?;

    let damaged = || StoreFault::Damaged {
        table: Table::RuleSets,
        key: newest.key.clone(),
    };
    let rules = RuleSet::parse_activated(&row.rules).map_err(|_| damaged())?;
    if rules.digest().0.as_slice() != row.digest {
        return Err(damaged());
    }

    let rules = rules.adding(&exceptions::exceptions_in_force(store)?);
    let tool_maps = row.bundle.as_ref().map(tool_maps_digest).map(Hash);
    Ok(Some((rules.map_err(|_| damaged())?, tool_maps)))
}

/// A part changes no state: an activation reads it from its entry.
fn check_part(part: &v1::StageRules) -> Result<(), Refusal> {
    if (1..=BUNDLE_PART_BYTES_MAX).contains(&part.deflated.len()) {
        Ok(())
    } else {
        Err(Refusal::Malformed(
            "a part of a bundle has 1 to 40,960 bytes",
        ))
    }
}

/// Joins the staged parts of a bundle with its rest. Nodes sweep earlier logs at different times,
/// so parts must be in this one.
fn assemble(
    ledger: &Ledger,
    writes: &WriteSet<'_>,
    bundle: &v1::RuleBundle,
) -> Result<v1::RuleBundle, ApplyError> {
    if bundle.part_indexes.len() > BUNDLE_PARTS_MAX {
        return Err(Refusal::Malformed("a bundle has at most 32 staged parts").into());
    }

    let next = ledger.log.next().0;
    let mut deflated = Vec::new();
    for &index in &bundle.part_indexes {
        let is_here = index < next && logs::log_of(index) == logs::log_of(next);
        let body = if is_here {
            ledger
                .log
                .core(writes, EntryIndex(index))?
                .and_then(|core| core.body)
        } else {
            None
        };

        let command = if let Some(v1::entry_core::Body::Command(signed)) = body {
            signed.decode_action().ok()
        } else {
            None
        };
        let Some(v1::command::Action::StageRules(part)) = command else {
            return Err(Refusal::UnknownSubject {
                what: "staged part of a bundle in entry",
                name: index.to_string(),
            }
            .into());
        };

        deflated.extend_from_slice(&part.deflated);
    }

    deflated.extend_from_slice(&bundle.deflated);
    Ok(v1::RuleBundle {
        files: bundle.files.clone(),
        part_indexes: Vec::new(),
        deflated,
    })
}

/// Activates a rule set. The command becomes entry `index`.
fn activate(
    tx: &mut Tx<'_, '_>,
    request: &v1::ActivateRules,
    index: EntryIndex,
) -> Result<(), ApplyError> {
    if request.engine != ENGINE {
        return Err(Refusal::OtherRuleEngine {
            asked: request.engine.clone(),
            here: ENGINE,
        }
        .into());
    }
    check_signed_for(&request.simulation_digest, &request.reason)?;

    let bundle = request
        .bundle
        .as_ref()
        .map(|bundle| assemble(tx.ledger, tx.writes, bundle))
        .transpose()?;
    let text = rules_text(&request.rules, bundle.as_ref())?;

    let rules = RuleSet::parse_under(&text, tx.ledger.log.version).map_err(|it| bad_rules(&it))?;
    if Feature::TenantExceptions.is_in(tx.ledger.log.version)
        && rules.rules().any(Rule::is_exception)
    {
        return Err(Refusal::Malformed(
            "all tenants can read these rules, so each tenant's exceptions need a command of their own",
        )
        .into());
    }
    if rules.rules().any(|rule| rule.with_identities) {
        versions::check_in_force(
            Feature::ContainmentWithIdentities.version(),
            tx.ledger.log.version,
        )?;
    }
    if !request.denies_everything && rules.denies_everything() {
        return Err(Refusal::RulesDenyEverything.into());
    }

    let rules = rules
        .adding(&exceptions::in_force(tx.writes)?)
        .map_err(|it| bad_rules(&it))?;

    groups::record_changes(tx.writes, tx.ledger.rules.as_ref(), &rules, index)?;

    let row = RuleSetRow {
        rules: text,
        bundle,
        digest: rules.digest().0.to_vec(),
        simulation_digest: request.simulation_digest.clone(),
        activated_unix_ns: tx.ledger.log.now().0,
    };
    tx.writes.put(Table::RuleSets, key::entry(index), &row);
    tx.ledger.rules = Some(rules);
    tx.ledger.tool_maps = row.bundle.as_ref().map(tool_maps_digest).map(Hash);
    Ok(())
}

/// Raises the apply version, effective from the next entry.
fn raise_version(
    tx: &mut Tx<'_, '_>,
    request: &v1::RaiseApplyVersion,
    index: EntryIndex,
) -> Result<(), Refusal> {
    versions::check_raise(request, tx.ledger.log.version)?;

    if !Feature::EntryKinds.is_in(tx.ledger.log.version) && Feature::EntryKinds.is_in(request.to) {
        erasure::record_upgrade(tx.writes, index);
    }
    if !Feature::Relations.is_in(tx.ledger.log.version) && Feature::Relations.is_in(request.to) {
        link_keys::record_upgrade(tx.writes, index);
    }
    tx.ledger.log.version = request.to;
    Ok(())
}
