//! Maps compliance controls to the entries that are evidence for them. Each control's rules and
//! topics decide which tables its audit file has, so they change only with the layout.
//!
//! It points a reviewer to relevant entries; it does not assert that a control is met. Control
//! names are their publishers'; the descriptions are ours.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use proofline_proofs::{LogEntry, kinds_of};
use proofline_proto::v1::{self, EntryKind, FindingKind};

/// The id prefix of the ledger's built-in findings, which no rule produces.
pub(crate) const BUILT_IN: &str = "built-in/";

/// Columns: id, source, description of the evidence, the relevant rules by `@asi` code or id (`*`
/// all, `-` every entry, `none`), the [`Topic`]s, and the framework.
const TABLE: &str = include_str!("control/table.tsv");

/// The rules that no control names in layouts 1 and 2.
const RULES_SINCE_LAYOUT_3: [&str; 2] = ["D07-unsourced-target", "code-unread-local"];

static CONTROLS: LazyLock<Vec<Control>> =
    LazyLock::new(|| TABLE.lines().filter_map(parse).collect());

/// Columns: id, name, and what the mapping leaves out.
const FRAMEWORKS: &str = include_str!("control/frameworks.tsv");

/// Each line: id of a shipped rule, and the codes in its `@asi`.
const RULES: &str = include_str!("control/rules.tsv");

/// Columns: id of a shipped rule or built-in finding, and its description.
const DESCRIPTIONS: &str = include_str!("control/descriptions.tsv");

/// Returns the rules of the shipped packs for most tenants and for coding agents, each with its
/// codes.
pub fn shipped_rules() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    RULES
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .map(|(id, codes)| (id, codes.split(',').collect()))
}

/// Returns the description of one of the ledger's built-in findings; `None` for any other id.
pub fn built_in_description(id: &str) -> Option<&'static str> {
    rule_description(id).filter(|_| id.starts_with(BUILT_IN))
}

/// Returns the description of a shipped rule or built-in finding; `None` for any other id.
///
/// A tenant's own rule may have the id of a shipped one. So describe a finding by the rules that
/// were activated, and by [`built_in_description`].
pub fn rule_description(rule_id: &str) -> Option<&'static str> {
    DESCRIPTIONS
        .lines()
        .filter_map(|line| line.split_once('\t'))
        .find(|(id, _)| *id == rule_id)
        .map(|(_, words)| words)
}

/// The findings that are evidence for a control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ControlRules {
    /// No particular findings: every entry of the period is evidence.
    EveryEntry,
    /// Those of every rule.
    EveryRule,
    /// Those of rules that have one of these as their id, or name it in `@asi`.
    Codes(Vec<&'static str>),
}

/// One control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Control {
    /// Its id in commands and reports.
    pub id: &'static str,
    /// The regulation or standard that defines it.
    pub source: &'static str,
    /// The evidence that the ledger provides.
    pub shows: &'static str,
    /// The relevant findings.
    pub rules: ControlRules,
}

/// A regulation, standard or threat model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Framework {
    /// Its id in commands.
    pub id: &'static str,
    /// Its name and version.
    pub name: &'static str,
    /// What the mapping leaves out.
    pub limit: &'static str,
}

/// A subject of the evidence for a control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    Agents,
    Access,
    Approvals,
    Refusals,
    Findings,
    Containments,
    Incidents,
    Changes,
    Gaps,
    Events,
}

impl Topic {
    const ALL: [(&str, Self); 10] = [
        ("agents", Self::Agents),
        ("access", Self::Access),
        ("approvals", Self::Approvals),
        ("refusals", Self::Refusals),
        ("findings", Self::Findings),
        ("containments", Self::Containments),
        ("incidents", Self::Incidents),
        ("changes", Self::Changes),
        ("gaps", Self::Gaps),
        ("events", Self::Events),
    ];

    /// Returns the topics of an audit pack, which counts the events instead of holding each.
    pub(crate) fn in_pack() -> impl Iterator<Item = Self> {
        let all = Self::ALL.into_iter().map(|(_, topic)| topic);
        all.filter(|topic| *topic != Self::Events)
    }

    /// Returns the kind of its entries. Agents come from the counts of the activity, and from
    /// changes.
    pub(crate) fn kind(self) -> Option<EntryKind> {
        Some(match self {
            Self::Agents => return None,
            Self::Access => EntryKind::Review,
            Self::Approvals => EntryKind::Approval,
            Self::Refusals => EntryKind::Refusal,
            Self::Findings => EntryKind::Finding,
            Self::Containments => EntryKind::Containment,
            Self::Incidents => EntryKind::Incident,
            Self::Changes => EntryKind::Change,
            Self::Gaps => EntryKind::Gap,
            Self::Events => EntryKind::Event,
        })
    }
}

/// Returns every control of the table, in its order.
pub fn controls() -> impl Iterator<Item = Control> {
    CONTROLS.iter().cloned()
}

/// Returns every framework, in the order of the controls.
pub fn frameworks() -> impl Iterator<Item = Framework> {
    FRAMEWORKS.lines().filter_map(|line| {
        let mut columns = line.split('\t');
        Some(Framework {
            id: columns.next()?,
            name: columns.next()?,
            limit: columns.next()?,
        })
    })
}

/// Returns the scope of an audit pack. `period` gives the tenant and the bounds.
pub fn pack_scope(
    period: v1::TenantQuery,
    controls: impl IntoIterator<Item = Control>,
    sample: Option<v1::AuditSample>,
) -> v1::AuditScope {
    let controls = controls
        .into_iter()
        .map(|control| control.id.to_owned())
        .collect();
    v1::AuditScope {
        query: Some(query_for(period, &Vec::from_iter(Topic::in_pack()))),
        controls,
        pack: true,
        sample,
        ..Default::default()
    }
}

/// Returns the scope of the evidence for one control. `period` gives the tenant and the bounds.
pub fn control_scope(period: v1::TenantQuery, control: &Control) -> v1::AuditScope {
    // A later report's denial changes what a call counts as.
    let mut topics = control.topics();
    topics.extend(topics.contains(&Topic::Access).then_some(Topic::Refusals));

    v1::AuditScope {
        query: Some(query_for(period, &topics)),
        controls: vec![control.id.to_owned()],
        ..Default::default()
    }
}

/// Returns the query that proves the tables of some topics.
pub(crate) fn query_for(period: v1::TenantQuery, topics: &[Topic]) -> v1::TenantQuery {
    // Changes say which rules and collectors there were, and so whether anything could have been
    // found.
    let mut kinds = BTreeSet::from([EntryKind::Change]);
    let mut activity = false;
    for topic in topics {
        kinds.extend(topic.kind());
        kinds.extend(match topic {
            Topic::Incidents => &[EntryKind::Containment][..],
            Topic::Events => &[
                EntryKind::Approval,
                EntryKind::Containment,
                EntryKind::Incident,
                EntryKind::Gap,
                EntryKind::Seal,
            ],
            _ => &[],
        });
        activity |= matches!(
            topic,
            Topic::Agents | Topic::Access | Topic::Gaps | Topic::Events
        );
    }

    v1::TenantQuery {
        kinds: kinds.into_iter().map(Into::into).collect(),
        activity,
        ..period
    }
}

impl Control {
    /// Finds a control by its id, ignoring case.
    pub fn find(id: &str) -> Option<Self> {
        let mut controls = CONTROLS.iter();
        controls.find(|it| it.id.eq_ignore_ascii_case(id)).cloned()
    }

    /// Returns the id of its framework.
    pub fn framework(&self) -> &'static str {
        self.column(5)
    }

    /// Returns its topics, the most important first.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        self.column(4)
            .split(',')
            .filter_map(|name| Topic::ALL.into_iter().find(|(known, _)| *known == name))
            .map(|(_, topic)| topic)
            .collect()
    }

    pub(crate) fn restrict_to_layout_2(&mut self) {
        if let ControlRules::Codes(codes) = &mut self.rules {
            codes.retain(|code| !RULES_SINCE_LAYOUT_3.contains(code));
        }
    }

    fn column(&self, number: usize) -> &'static str {
        TABLE
            .lines()
            .find(|line| line.split('\t').next() == Some(self.id))
            .and_then(|line| line.split('\t').nth(number))
            .unwrap_or_default()
    }

    /// Returns whether an entry is evidence for the control, as far as the entry and the shipped
    /// rules say.
    pub fn takes_entry(&self, entry: &LogEntry) -> bool {
        let mut findings = entry
            .decision
            .iter()
            .flat_map(|decision| &decision.findings)
            .filter(|finding| finding.kind() != FindingKind::BuiltIn);
        let (kinds, has_finding) = (
            kinds_of(entry),
            findings.any(|finding| {
                self.rules == ControlRules::EveryEntry || self.takes_rule(&finding.rule_id)
            }),
        );
        let is_about = |topic: Topic| {
            if topic == Topic::Findings {
                has_finding
            } else {
                topic.kind().is_some_and(|kind| kinds.contains(&kind))
            }
        };
        self.topics().into_iter().any(is_about)
    }

    /// Returns whether a rule's findings are evidence for the control. Rules that are not shipped
    /// have no codes here.
    pub fn takes_rule(&self, rule_id: &str) -> bool {
        self.takes(&[rule_id])
            || shipped_rules().any(|(id, codes)| id == rule_id && self.takes(&codes))
    }

    /// Returns whether the findings of an activated rule are evidence for the control.
    pub(crate) fn takes_coded(&self, rule_id: &str, codes: &[String]) -> bool {
        let codes: Vec<_> = codes.iter().map(String::as_str).chain([rule_id]).collect();
        self.rules == ControlRules::EveryEntry || self.takes(&codes)
    }

    /// Returns whether the findings of a rule with these codes are evidence for the control. A
    /// rule's id counts as one of its codes.
    pub fn takes(&self, codes: &[&str]) -> bool {
        match &self.rules {
            ControlRules::EveryEntry => false,
            ControlRules::EveryRule => true,
            ControlRules::Codes(wanted) => wanted.iter().any(|code| codes.contains(code)),
        }
    }
}

fn parse(line: &'static str) -> Option<Control> {
    let mut columns = line.split('\t');
    let (id, source, shows, rules) = (
        columns.next()?,
        columns.next()?,
        columns.next()?,
        columns.next()?,
    );
    let rules = match rules {
        "-" => ControlRules::EveryEntry,
        "*" => ControlRules::EveryRule,
        "none" => ControlRules::Codes(Vec::new()),
        codes => ControlRules::Codes(codes.split(',').collect()),
    };
    Some(Control {
        id,
        source,
        shows,
        rules,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_table_row_is_a_distinct_control() {
        let ids: std::collections::BTreeSet<_> = controls().map(|control| control.id).collect();
        assert_eq!(ids.len(), TABLE.lines().count());
        assert!(
            Control::find("csf-pr.aa-05")
                .is_some_and(|control| control.takes(&["ASI03"]) && !control.takes(&["ASI01"]))
        );
    }

    #[test]
    fn atlas_takes_the_milder_rules_only_after_layout_2() {
        for (id, rule) in [
            ("ATLAS-T0050", "code-unread-local"),
            ("ATLAS-T0051.001", "D07-unsourced-target"),
            ("ATLAS-T0086", "D07-unsourced-target"),
        ] {
            let mut control = Control::find(id).expect(id);
            assert!(control.takes_rule(rule), "{id}");

            control.restrict_to_layout_2();
            assert!(!control.takes_rule(rule), "{id}");
        }
    }

    #[test]
    fn control_references_exist() {
        for control in controls() {
            let (id, topics) = (control.id, control.topics());
            assert!(
                frameworks().any(|framework| framework.id == control.framework()),
                "{id}"
            );
            assert_eq!(topics.len(), control.column(4).split(',').count(), "{id}");
            assert_eq!(
                topics.contains(&Topic::Events),
                control.rules == ControlRules::EveryEntry,
                "{id}"
            );
            if let ControlRules::Codes(codes) = &control.rules {
                assert_eq!(topics.contains(&Topic::Findings), !codes.is_empty(), "{id}");
                assert!(
                    codes.iter().all(|code| shipped_rules()
                        .any(|(id, codes)| id == *code || codes.contains(code))),
                    "{id}"
                );
            }
        }
    }

    #[test]
    fn every_shipped_rule_has_a_description() {
        for (id, _) in shipped_rules() {
            assert!(
                rule_description(id).is_some_and(|words| words.len() > 10),
                "{id}"
            );
        }
        assert_eq!(rule_description("mine"), None);
    }
}
