//! Exceptions: each waives the approval of one named risk, in one tenant, until a date.
//!
//! An exception is a `permit` without conditions, whose annotations say what it covers. If every
//! risk of a call is covered, the rules that hold it are evaluated again without the tags of those
//! risks. A rule that still fires has another reason, and stays.
//!
//! Invariant: an exception lifts no denial, and covers no call of which a part is unknown.

use std::collections::BTreeMap;
use std::ops::Range;

use cedar_policy::{ActionConstraint, Policy, PrincipalConstraint, ResourceConstraint};
use proofline_proto::risk::{EXCEPTION_PREFIX, ROUTINE_STEP, Risk, TAG_PREFIX};
use proofline_proto::{feature::Feature, units::DAY_NS, v1};

use super::annotations::{APPROVER, annotation, is_rule_id};
use super::input::RuleInput;
use super::{Consequence, FireReason, FiredRule, Mode, Rule, RuleFault, RuleProblem, RuleSet};
use crate::ids::UnixNanos;

const ANNOTATIONS: [&str; 9] = [
    APPROVER,
    "description",
    "expires",
    "id",
    "person",
    "repository",
    "risk",
    "tenant",
    "waives",
];

/// The tags that say no more of a call than its named risks do.
const WAIVED_TAGS: [&str; 8] = [
    "ask-first",
    "confirm",
    "discards",
    "no-scope",
    "own-work",
    "rewrites",
    "secrets",
    "topic-branch",
];
const UNREAD_TAGS: [&str; 2] = ["not-understood", "unreadable"];

/// What an exception covers. Its id and its effect are those of its [`Rule`].
#[derive(Debug)]
pub(super) struct Exception {
    pub(super) id: String,
    /// Without a repository it covers the risk anywhere.
    risk: Risk,
    tenant: String,
    /// `SUBJECT`, or `ISSUER SUBJECT`.
    person: Option<String>,
    expires: UnixNanos,
    /// The group whose approval it also waives.
    waives: Option<String>,
}

impl Exception {
    /// Reads a `permit`. Its rule alerts if the call may pass, and holds it for the developer
    /// otherwise.
    pub(super) fn read(policy: &Policy, version: u32) -> Result<(Rule, Self), RuleFault> {
        let mut names = policy.annotations().map(|(name, _)| name);
        let is_known = |name: &&str| {
            ANNOTATIONS.contains(name)
                && (*name != "waives" || Feature::ApproverGroups.is_in(version))
        };
        if let Some(name) = names.find(|name| !is_known(name)) {
            return Err(RuleFault::Schema(format!(
                "`@{name}` is not an annotation of exceptions; these are {}",
                ANNOTATIONS.join(", ")
            )));
        }
        if !is_unconditional(policy) {
            return Err(RuleFault::Schema(
                "an exception has no conditions: write `permit(principal, action, resource);`"
                    .to_owned(),
            ));
        }

        let optional = |name| annotation(policy, name).map(str::to_owned);
        let required = |name| {
            let value = optional(name).filter(|value| !value.is_empty());
            value.ok_or(RuleFault::MissingAnnotation(name))
        };
        let bad_value = |name, allowed: &str| RuleFault::BadValue {
            name,
            value: optional(name).unwrap_or_default(),
            allowed: allowed.to_owned(),
        };

        let id = required("id")?;
        let name = id.strip_prefix(EXCEPTION_PREFIX);
        if !name.is_some_and(is_rule_id) || id.len() > 64 {
            return Err(bad_value("id", "exception/NAME, of at most 64 bytes"));
        }
        let consequence = match annotation(policy, APPROVER) {
            None => Consequence::Alert,
            Some("initiator") => Consequence::RequireApproval,
            Some(_) => return Err(bad_value(APPROVER, "initiator")),
        };

        let exception = Self {
            id: id.clone(),
            risk: Risk {
                name: required("risk")?,
                repository: optional("repository"),
            },
            tenant: required("tenant")?,
            person: optional("person"),
            waives: optional("waives"),
            expires: start_of_day(&required("expires")?)
                .ok_or_else(|| bad_value("expires", "a date such as 2030-01-31"))?,
        };
        let rule = Rule {
            id,
            consequence,
            severity: v1::Severity::Info,
            stated_on_error: Some(consequence),
            mode: Mode::Enforce,
            asi: String::new(),
            description: exception.describe(consequence, policy),
            with_identities: false,
            quorum: None,
        };
        Ok((rule, exception))
    }

    /// The second signer reads this, so it comes from the terms and not from the author.
    fn describe(&self, consequence: Consequence, policy: &Policy) -> String {
        let effect = match consequence {
            Consequence::Alert => "needs no approval",
            _ => "needs only the developer's confirmation",
        };
        let optional = |before: &str, name| {
            annotation(policy, name).map_or_else(String::new, |value| format!("{before}{value}"))
        };
        format!(
            "{} {effect} in tenant {}{}{}{}{}",
            self.risk,
            self.tenant,
            optional(" for ", "person"),
            optional(" before ", "expires"),
            self.waives.as_ref().map_or_else(
                || ", unless a rule names a group".to_owned(),
                |group| format!(", even where a rule names the group {group}")
            ),
            optional(". ", "description"),
        )
    }

    fn covers(&self, risk: &Risk, facts: &v1::Facts, now: UnixNanos) -> bool {
        let is_person = |named: &String| {
            facts.person_verified
                && (*named == facts.person
                    || *named == format!("{} {}", facts.person_issuer, facts.person))
        };

        self.risk.name == risk.name
            && (self.risk.repository.is_none() || self.risk.repository == risk.repository)
            && self.tenant == facts.tenant
            && self.person.as_ref().is_none_or(is_person)
            && now.0 < self.expires.0
    }
}

impl Rule {
    /// Returns whether this stands for an exception.
    pub fn is_exception(&self) -> bool {
        self.id.starts_with(EXCEPTION_PREFIX)
    }
}

impl RuleSet {
    /// Returns the shared rules followed by these exceptions of tenants. The digest stays.
    ///
    /// # Errors
    /// If an id is used twice, or they take the set over a limit.
    pub fn with_exceptions(&self, own: &[v1::TenantExceptions]) -> Result<Self, Vec<RuleProblem>> {
        let shared = self.text.get(..self.shared_bytes).unwrap_or(&self.text);
        let texts = own.iter().map(|it| it.exceptions.as_str());
        let text = Vec::from_iter([shared].into_iter().chain(texts)).join("\n\n");

        // The problems of the newest version are the ones to fix.
        let parsed = Self::parse(&text)
            .or_else(|problems| Self::parse_activated(&text).map_err(|_| problems))?;
        Ok(Self {
            shared_bytes: self.shared_bytes,
            digest: self.digest,
            ..parsed
        })
    }

    /// Like [`Self::with_exceptions`], but parses nothing if there are none to add.
    ///
    /// # Errors
    /// As there.
    pub fn adding(self, own: &[v1::TenantExceptions]) -> Result<Self, Vec<RuleProblem>> {
        if own.is_empty() {
            Ok(self)
        } else {
            self.with_exceptions(own)
        }
    }

    /// Returns the text without its exceptions, and the exceptions of each tenant. Each takes along
    /// the comments directly above it and after it, which may say what it is for.
    pub fn split_exceptions(&self) -> (String, BTreeMap<String, String>) {
        let mut shared = String::new();
        let mut tenants = BTreeMap::<String, String>::new();
        let mut copied = 0;

        for (id, span) in self.spans() {
            let Some(tenant) = self.tenant_of(id) else {
                continue;
            };
            let span = with_comments(&self.text, span);
            let start = span.start.max(copied);
            shared.extend(self.text.get(copied..start));
            copied = span.end;

            let own = tenants.entry(tenant.to_owned()).or_default();
            own.extend(self.text.get(start..span.end).map(str::trim));
            own.push('\n');
        }

        shared.extend(self.text.get(copied..));
        if !tenants.is_empty() {
            shared = format!("{}\n", shared.trim_end());
        }
        (shared, tenants)
    }

    /// Returns a sentence for each exception that no call can match at this time or later.
    pub fn dead_exceptions(&self, now: UnixNanos) -> Vec<String> {
        let is_url =
            |name: &str| name.contains("://") || name.contains('@') || name.ends_with(".git");
        let problem = |it: &Exception| match it.risk.repository.as_deref() {
            _ if it.expires <= now => Some(format!("{} has expired: remove or renew it", it.id)),
            Some(name) if is_url(name) => Some(format!(
                "{} never matches: write the repository {name:?} as HOST/PATH, such as \
                 github.com/acme/shop",
                it.id
            )),
            Some(_) | None => None,
        };
        self.exceptions.iter().filter_map(problem).collect()
    }

    /// Returns the id and the expiry of each exception.
    pub fn exception_expiries(&self) -> impl Iterator<Item = (&str, UnixNanos)> {
        self.exceptions
            .iter()
            .map(|it| (it.id.as_str(), it.expires))
    }

    /// Returns the ids of the exceptions that have expired by a time.
    pub fn expired_exceptions(&self, now_unix_ns: u64) -> impl Iterator<Item = &str> {
        let expired = self
            .exceptions
            .iter()
            .filter(move |it| it.expires.0 <= now_unix_ns);
        expired.map(|it| it.id.as_str())
    }

    /// Returns the tenant of an exception; `None` for a rule.
    pub fn tenant_of(&self, id: &str) -> Option<&str> {
        let exception = self.exceptions.iter().find(|it| it.id == id)?;
        Some(&exception.tenant)
    }

    /// Returns the rules that fire at a time. Exceptions take the place of those that they waive.
    pub(crate) fn fired_at(&self, input: RuleInput<'_>, now: UnixNanos) -> Vec<FiredRule<'_>> {
        let mut fired = self.fired(input);
        if self.exceptions.is_empty() || fired.iter().any(FiredRule::denies) {
            return fired;
        }
        let Some(exceptions) = self.covering(input.facts, now) else {
            return fired;
        };

        let facts = &without_risks(input.facts);
        let remaining = self.fired(RuleInput { facts, ..input });
        let count = fired.len();
        let is_waived = |quorum: &v1::ApproverQuorum| {
            exceptions
                .iter()
                .all(|(it, _)| it.waives.as_ref() == Some(&quorum.group))
        };
        fired.retain(|it| {
            it.rule.mode == Mode::Observe
                || !it.rule.quorum.as_ref().is_none_or(is_waived)
                || it.because != FireReason::Matched
                || it.consequence != Consequence::RequireApproval
                || remaining.iter().any(|other| other.rule.id == it.rule.id)
        });

        if fired.len() < count {
            let matched = |(_, rule)| FiredRule::new(rule, FireReason::Matched, input);
            fired.extend(exceptions.into_iter().map(matched));
            fired.sort_by_key(|it| it.rule.id.as_str());
            fired.dedup_by_key(|it| it.rule.id.as_str());
        }
        fired
    }

    /// Returns the mildest exception for each risk of a call, or `None` if one has none.
    fn covering(&self, facts: &v1::Facts, now: UnixNanos) -> Option<Vec<(&Exception, &Rule)>> {
        let mildest = |risk: Risk| {
            let matching = self.exceptions.iter();
            let matching = matching.filter(|it| it.covers(&risk, facts, now));
            let rules = matching.filter_map(|it| Some((it, self.rule(&it.id)?)));
            rules.min_by_key(|(it, rule)| (it.waives.is_none(), rule.consequence))
        };

        let risks = facts.tags.iter().filter_map(|tag| Risk::from_tag(tag));
        let covering: Vec<_> = risks.map(mildest).collect::<Option<_>>()?;
        (!covering.is_empty() && is_coverable(facts)).then_some(covering)
    }
}

/// Extends a statement over the comment lines directly above it, and a comment in its last line.
fn with_comments(text: &str, statement: Range<usize>) -> Range<usize> {
    let (before, _) = text.split_at(statement.start);
    let (_, after) = text.split_at(statement.end);
    let is_comment = |line: &&str| line.trim_start().starts_with("//");

    let before = before.trim_end_matches([' ', '\t']);
    let above = before.split_inclusive('\n').rev().take_while(is_comment);
    let rest_of_line = after.lines().next().filter(is_comment);
    before.len() - above.map(str::len).sum::<usize>()
        ..statement.end + rest_of_line.map_or(0, str::len)
}

/// Returns whether a call was read whole, and untrusted text cannot have chosen its targets.
fn is_coverable(facts: &v1::Facts) -> bool {
    let is_whole =
        |outline: &String| !outline.starts_with("(unparsed)") && !outline.starts_with("(cut)");
    let is_unread = |tag: &String| UNREAD_TAGS.contains(&tag.as_str());
    let has_untrusted_target =
        facts.untrusted_target() && (facts.tainted || facts.read_free_text());

    facts.outline.as_ref().is_some_and(is_whole)
        && !facts.tags.iter().any(is_unread)
        && !has_untrusted_target
}

/// Returns the facts that a call would have with only its routine and harmless steps.
fn without_risks(facts: &v1::Facts) -> v1::Facts {
    let mut facts = facts.clone();
    facts
        .tags
        .retain(|tag| !WAIVED_TAGS.contains(&tag.as_str()) && !tag.starts_with(TAG_PREFIX));
    if facts.tags.iter().any(|tag| tag == ROUTINE_STEP) {
        facts.tags.extend(["ask-first", "routine"].map(Into::into));
        facts.tags.sort_unstable();
    }
    facts
}

fn is_unconditional(policy: &Policy) -> bool {
    let has_no_clause = |json: serde_json::Value| {
        let clauses = json.get("conditions").and_then(|it| it.as_array());
        clauses.is_some_and(Vec::is_empty)
    };
    matches!(policy.principal_constraint(), PrincipalConstraint::Any)
        && matches!(policy.action_constraint(), ActionConstraint::Any)
        && matches!(policy.resource_constraint(), ResourceConstraint::Any)
        && policy.to_json().is_ok_and(has_no_clause)
}

/// Returns when a date such as `2030-01-31` begins in UTC.
fn start_of_day(date: &str) -> Option<UnixNanos> {
    let numbers = date.split('-').map(|part| part.parse::<u64>().ok());
    let [year @ 1970..2500, month @ 1..=12, day] = numbers.collect::<Option<Vec<_>>>()?[..] else {
        return None;
    };

    let is_leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let days_in = |month| match month {
        2 => 28 + u64::from(is_leap(year)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let years = (1970..year).map(|year| 365 + u64::from(is_leap(year)));
    let days_before: u64 = years.chain((1..month).map(days_in)).sum();

    (1..=days_in(month))
        .contains(&day)
        .then(|| UnixNanos((days_before + day - 1) * DAY_NS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_begins_at_midnight_utc() {
        let seconds = |date| start_of_day(date).map(|time| time.0 / 1_000_000_000);
        assert_eq!(seconds("1970-01-01"), Some(0));
        assert_eq!(seconds("2028-02-29"), Some(1_835_395_200));
        assert_eq!(seconds("2028-03-01"), Some(1_835_481_600));
        for date in ["2027-02-29", "2027-13-01", "2027-01-00", "2027-01", "soon"] {
            assert_eq!(seconds(date), None, "{date}");
        }
    }
}
