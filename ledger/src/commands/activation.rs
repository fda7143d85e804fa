//! Which rules are in force: the set of the newest activation, and the newest apply version, from the entry behind it on.

use proofline_proto::v1;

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
use crate::writes::Writes;

commands! { |ledger, writes, given|
    [2 Registrar from 1] ActivateRules(it) of NoTenant, changes NoSigner =>
        activate(ledger, writes, it, given.index);
    [2 Registrar from 1] RaiseApplyVersion(it) of NoTenant, changes NoSigner =>
        raise_version(ledger, it);
}

/// Reads the set that is in force.
pub(crate) fn active(store: &impl Store) -> Result<Option<RuleSet>, StoreFault> {
    let range = KeyRange { from: &[], to: &key::behind(&[]) };
    let Some(newest) = store.scan(Table::RuleSets, range, Direction::Descending, 1)?.pop() else { return Ok(None) };
    let row: RuleSetRow = row::decode(Table::RuleSets, &newest.key, &newest.value)?;
    let damaged = || StoreFault::Damaged { table: Table::RuleSets, key: newest.key.clone() };
    let rules = RuleSet::parse(&row.rules).map_err(|_| damaged())?;
    if rules.digest().0.as_slice() == row.digest { Ok(Some(rules)) } else { Err(damaged()) }
}

/// Puts a set in force, by the command that becomes entry `index`.
fn activate<S: Store>(ledger: &mut Ledger, writes: &mut Writes<'_, S>, it: &v1::ActivateRules, index: EntryIndex) -> Result<(), Refusal> {
    if it.engine != ENGINE {
        return Err(Refusal::OtherRuleEngine { asked: it.engine.clone(), here: ENGINE });
    }
    if it.simulation_digest.len() != 32 || it.reason.is_empty() || it.reason.len() > REASON_BYTES_MAX {
        return Err(Refusal::Malformed("an activation gives the 32-byte digest of a simulation, and a reason of at most 1,024 bytes"));
    }
    let rules = RuleSet::parse(&it.rules).map_err(|problems| Refusal::BadRules {
        problems: problems.len(),
        first: problems.first().map(ToString::to_string).unwrap_or_default(),
    })?;
    if rules.rules().any(|rule| rule.with_identities) {
        versions::check_in_force(2, ledger.log.version)?;
    }
    if !it.denies_everything && rules.denies_everything() {
        return Err(Refusal::RulesDenyEverything);
    }
    let row = RuleSetRow {
        rules: it.rules.clone(),
        digest: rules.digest().0.to_vec(),
        simulation_digest: it.simulation_digest.clone(),
        activated_unix_ns: ledger.log.now().0,
    };
    writes.put(Table::RuleSets, key::entry(index), &row);
    ledger.rules = Some(rules);
    Ok(())
}

/// Raises the apply version: by the new one the next entry is judged.
fn raise_version(ledger: &mut Ledger, it: &v1::RaiseApplyVersion) -> Result<(), Refusal> {
    versions::check_raise(it, ledger.log.version)?;
    ledger.log.version = it.to;
    Ok(())
}
