//! Activation of rule sets and apply versions. Each takes effect at the entry after its command.

use proofline_proto::v1;

use crate::commands::erasure;
use crate::commands::owner::Owner::NoTenant;
use crate::commands::spec::commands;
use crate::ids::EntryIndex;
use crate::key;
use crate::limits::REASON_BYTES_MAX;
use crate::refusal::Refusal;
use crate::row::{self, RuleSetRow};
use crate::rules::{ENGINE, RuleSet};
use crate::state::Ledger;
use crate::store::{Direction, KeyRange, Store, StoreFault, Table};
use crate::versions;
use crate::writes::WriteSet;

commands! { |ledger, writes, given|
    [2 Registrar from 1] ActivateRules(it) of NoTenant, changes NoSigner =>
        activate(ledger, writes, it, given.index);
    [2 Registrar from 1] RaiseApplyVersion(it) of NoTenant, changes NoSigner =>
        raise_version(ledger, writes, it, given.index);
}

/// Loads the active rule set.
pub(crate) fn active(store: &impl Store) -> Result<Option<RuleSet>, StoreFault> {
    let range = KeyRange { from: &[], to: &key::prefix_end(&[]) };
    let Some(newest) = store.scan(Table::RuleSets, range, Direction::Descending, 1)?.pop() else { return Ok(None) };
    let row: RuleSetRow = row::decode(Table::RuleSets, &newest.key, &newest.value)?;
    let damaged = || StoreFault::Damaged { table: Table::RuleSets, key: newest.key.clone() };
    let rules = RuleSet::parse_activated(&row.rules).map_err(|_| damaged())?;
    if rules.digest().0.as_slice() == row.digest { Ok(Some(rules)) } else { Err(damaged()) }
}

/// Activates a rule set. The command becomes entry `index`.
fn activate<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    request: &v1::ActivateRules,
    index: EntryIndex,
) -> Result<(), Refusal> {
    if request.engine != ENGINE {
        return Err(Refusal::OtherRuleEngine { asked: request.engine.clone(), here: ENGINE });
    }
    if request.simulation_digest.len() != 32 || request.reason.is_empty() || request.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("an activation gives the 32-byte digest of a simulation, and a reason of at most 1,024 bytes"));
    }
    let rules = RuleSet::parse_under(&request.rules, ledger.log.version).map_err(|problems| Refusal::BadRules {
        problems: problems.len(),
        first: problems.first().map(ToString::to_string).unwrap_or_default(),
    })?;
    if rules.rules().any(|rule| rule.with_identities) {
        versions::check_in_force(2, ledger.log.version)?;
    }
    if !request.denies_everything && rules.denies_everything() {
        return Err(Refusal::RulesDenyEverything);
    }
    let row = RuleSetRow {
        rules: request.rules.clone(),
        digest: rules.digest().0.to_vec(),
        simulation_digest: request.simulation_digest.clone(),
        activated_unix_ns: ledger.log.now().0,
    };
    writes.put(Table::RuleSets, key::entry(index), &row);
    ledger.rules = Some(rules);
    Ok(())
}

/// Raises the apply version, effective from the next entry.
fn raise_version<S: Store>(
    ledger: &mut Ledger,
    writes: &mut WriteSet<'_, S>,
    request: &v1::RaiseApplyVersion,
    index: EntryIndex,
) -> Result<(), Refusal> {
    versions::check_raise(request, ledger.log.version)?;
    if ledger.log.version < 3 && request.to >= 3 {
        erasure::note_upgrade(writes, index);
    }
    ledger.log.version = request.to;
    Ok(())
}
