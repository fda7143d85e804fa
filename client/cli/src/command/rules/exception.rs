//! Writes the exception that a command line describes, and sorts exceptions by their tenants.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use proofline_ledger::RuleSet;
use proofline_proto::{risk::EXCEPTION_PREFIX, units::DAY_NS};
use proofline_views::{
    clock::now_ns,
    describe,
    rules::{ActivatedRules, simulation::SimulationReport},
};

const HEADING: &str = "Exception";
/// Leaves room in an id for its prefix and its digest.
const NAME_CHARACTERS_MAX: usize = 40;
const DAYS_MAX: u64 = 366;

#[derive(Debug, Args)]
pub(super) struct ExceptionArguments {
    /// Add an exception for this risk, as `log calls --by-risk` names it. Implies --add
    #[arg(long, value_name = "RISK", requires_all = ["tenant", "days"], help_heading = HEADING)]
    pub(super) except: Option<String>,
    /// Tenant in which it applies
    #[arg(long, env = "PROOFLINE_TENANT", help_heading = HEADING)]
    tenant: Option<String>,
    /// Days after today for which it lasts, in UTC
    #[arg(long, requires = "except", value_parser = clap::value_parser!(u64).range(0..=DAYS_MAX), help_heading = HEADING)]
    days: Option<u64>,
    /// Only in this repository: the host and path of its origin [default: anywhere]
    #[arg(long, value_name = "ORIGIN", requires = "except", help_heading = HEADING)]
    repository: Option<String>,
    /// Only for this person, if a token has verified them: SUBJECT, or "ISSUER SUBJECT"
    #[arg(long, requires = "except", help_heading = HEADING)]
    person: Option<String>,
    /// Have the developer confirm the call, instead of letting it pass
    #[arg(long, requires = "except", help_heading = HEADING)]
    ask_developer: bool,
}

impl ExceptionArguments {
    /// Returns its Cedar text. The same terms give the same id, so repeating the command renews it.
    pub(super) fn to_cedar(&self) -> Result<Option<String>> {
        let Some(risk) = &self.except else {
            return Ok(None);
        };
        ensure!(
            !self
                .person
                .as_deref()
                .is_some_and(proofline_client::has_address),
            "rules see the pseudonym of an address: give the result of `proofline access keys \
             tenant --pseudonym-of ADDRESS`"
        );

        let terms = annotations([
            ("risk", Some(risk.as_str())),
            ("repository", self.repository.as_deref()),
            ("tenant", self.tenant.as_deref()),
            ("person", self.person.as_deref()),
        ]);
        let words = risk.split(|letter: char| !letter.is_ascii_alphanumeric());
        let mut name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
        name.truncate(NAME_CHARACTERS_MAX);
        let id = format!(
            "{EXCEPTION_PREFIX}{name}-{:.8}",
            blake3::hash(terms.as_bytes()).to_hex()
        );

        let days = self.days.context("give --days")?;
        let end = describe::time(now_ns() + (days + 1) * DAY_NS);
        let effect = annotations([
            ("expires", end.split('T').next()),
            ("approver", self.ask_developer.then_some("initiator")),
        ]);
        Ok(Some(format!(
            "@id({id:?})\n{terms}\n{effect}\npermit(principal, action, resource);\n"
        )))
    }
}

/// Refuses an exception that lasts longer than `--days` allows, unless it is in force with that expiry.
pub(super) fn check_expiries(set: &RuleSet, active: Option<&RuleSet>) -> Result<()> {
    let latest = now_ns() + (DAYS_MAX + 1) * DAY_NS;
    for (id, expires) in set.exception_expiries() {
        let mut in_force = active.into_iter().flat_map(RuleSet::exception_expiries);
        ensure!(
            expires.0 <= latest || in_force.any(|it| it == (id, expires)),
            "{id} lasts more than {DAYS_MAX} days: give it an earlier `@expires`, and renew it then"
        );
    }
    Ok(())
}

/// Returns the rules of a set that all tenants share, and the exceptions of each tenant in which they
/// differ from those in force.
pub(super) fn split(set: &RuleSet, active: &ActivatedRules) -> (String, BTreeMap<String, String>) {
    let (shared, mut tenants) = set.split_exceptions();
    for own in &active.exceptions {
        if *tenants.entry(own.tenant_id.clone()).or_default() == own.exceptions {
            tenants.remove(&own.tenant_id);
        }
    }
    (shared, tenants)
}

/// Warns if the simulation applied no exception whose text this is.
pub(super) fn warn_if_unused(cedar: &str, simulation: &SimulationReport) {
    let mut rules = simulation.rules.iter();
    let own = rules.find(|(id, _)| cedar.starts_with(&format!("@id({id:?})")));
    if own.is_none_or(|(_, rule)| rule.kept == "0" && rule.added == "0") {
        errln!(
            "warning: this exception covers none of the simulated calls, and may have no effect. \
             `proofline log calls --verdict held --by-risk` names the risks that one can cover"
        );
    }
}

/// Cedar has Rust's escapes.
fn annotations<const N: usize>(values: [(&str, Option<&str>); N]) -> String {
    let given = values.into_iter();
    let given = given.filter_map(|(name, value)| Some(format!("@{name}({:?})", value?)));
    Vec::from_iter(given).join(" ")
}
