//! Refuses rules with an e-mail address. Events have a pseudonym in its place, so such a rule never
//! matches, and its activation would put the address into the log.

use anyhow::{Result, ensure};
use proofline_ledger::RuleSet;
use proofline_verifier::escape;
use proofline_views::{Connection, command_names, report::rules::AddressInRules};

use crate::identity::default_tenant;

/// An address that the rules in force have is in the log already, and must not stop other changes.
pub(super) fn refuse(
    set: &RuleSet,
    active: Option<&RuleSet>,
    connection: Option<&Connection>,
) -> Result<()> {
    let logged = AddressInRules::find(active.map_or("", RuleSet::text));
    let mut found = AddressInRules::find(set.text());
    found.retain(|new| logged.iter().all(|old| old.address != new.address));

    let pseudonym = |address: &str| {
        let connection = connection.filter(|_| !address.starts_with('*'))?;
        let tenant = default_tenant(connection)?;
        let subject = command_names::operator_subject(Some(&tenant), address, connection).ok()?;
        Some(format!("In tenant {tenant}, write {subject}"))
    };
    let lines = found.iter().map(|AddressInRules { line, address }| {
        let remedy = pseudonym(address).unwrap_or_else(|| {
            "Write the result of `proofline access keys tenant --pseudonym-of ADDRESS`".to_owned()
        });
        escape(&format!(
            "line {line} has the e-mail address {address}, and events have a pseudonym in its \
             place. {remedy}"
        ))
    });
    ensure!(found.is_empty(), Vec::from_iter(lines).join("\n"));
    Ok(())
}
