//! The controls, frameworks and shipped rules as layout 1 knows them. Later rules are known by the
//! annotations in the file.

use proofline_proto::v1::EntryKind;

/// Columns: id, source, description of the evidence, the relevant rules by `@asi` code or id (`*`
/// all, `-` every entry, `none`), the [`Topic`]s, and the framework.
const CONTROLS: &str = include_str!("control/table.tsv");
/// Columns: id, name, and what the mapping leaves out.
const FRAMEWORKS: &str = include_str!("control/frameworks.tsv");
/// Columns: id of a rule, and the codes in its `@asi`.
const RULES: &str = include_str!("control/rules.tsv");
/// Columns: id of a rule or built-in finding, and its description.
const DESCRIPTIONS: &str = include_str!("control/descriptions.tsv");

#[derive(Clone, Debug)]
pub(super) struct Control {
    pub(super) id: &'static str,
    pub(super) source: &'static str,
    /// The evidence that the ledger provides.
    pub(super) shows: &'static str,
    pub(super) rules: ControlRules,
    /// The most important first.
    pub(super) topics: Vec<Topic>,
    pub(super) framework: &'static str,
}

/// The findings that are evidence for a control.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ControlRules {
    /// No particular findings: every entry of the period is evidence.
    EveryEntry,
    EveryRule,
    /// Those of rules that have one of these as their id, or name it in `@asi`.
    Codes(Vec<&'static str>),
}

pub(super) struct Framework {
    pub(super) id: &'static str,
    pub(super) name: &'static str,
    /// What the mapping leaves out.
    pub(super) limit: &'static str,
}

/// A subject of the evidence for a control.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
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

impl Control {
    /// Finds a control by its id, ignoring case.
    pub(super) fn find(id: &str) -> Option<Self> {
        CONTROLS
            .lines()
            .filter_map(Self::parse)
            .find(|control| control.id.eq_ignore_ascii_case(id))
    }

    /// Returns whether a rule's findings are evidence for the control. `codes` are those in the
    /// rule's own text.
    pub(super) fn takes(&self, rule_id: &str, codes: &[String]) -> bool {
        let ControlRules::Codes(wanted) = &self.rules else {
            return true;
        };

        let shipped = shipped_codes(rule_id)
            .into_iter()
            .flat_map(|codes| codes.split(','));
        wanted.contains(&rule_id)
            || codes
                .iter()
                .map(String::as_str)
                .chain(shipped)
                .any(|code| wanted.contains(&code))
    }

    fn parse(line: &'static str) -> Option<Self> {
        let [id, source, shows, rules, topics, framework] = columns(line)?;
        let rules = match rules {
            "-" => ControlRules::EveryEntry,
            "*" => ControlRules::EveryRule,
            "none" => ControlRules::Codes(Vec::new()),
            codes => ControlRules::Codes(codes.split(',').collect()),
        };
        let topics = topics.split(',').map(Topic::parse).collect::<Option<_>>()?;
        Some(Self {
            id,
            source,
            shows,
            rules,
            topics,
            framework,
        })
    }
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
    pub(super) fn in_pack() -> impl Iterator<Item = Self> {
        Self::ALL
            .into_iter()
            .map(|(_, topic)| topic)
            .filter(|topic| *topic != Self::Events)
    }

    /// Returns the kind of its entries. Agents come from the counts of the activity, and from
    /// changes.
    pub(super) fn kind(self) -> Option<EntryKind> {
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

    fn parse(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|(known, _)| *known == name)
            .map(|(_, topic)| topic)
    }
}

/// Returns every framework, in the order of the report.
pub(super) fn frameworks() -> impl Iterator<Item = Framework> {
    FRAMEWORKS
        .lines()
        .filter_map(columns)
        .map(|[id, name, limit]| Framework { id, name, limit })
}

/// Returns the codes of a shipped rule, separated by commas.
pub(super) fn shipped_codes(rule_id: &str) -> Option<&'static str> {
    lookup(RULES, rule_id)
}

/// Returns the description of a shipped rule or built-in finding.
pub(super) fn shipped_description(rule_id: &str) -> Option<&'static str> {
    lookup(DESCRIPTIONS, rule_id)
}

fn lookup(table: &'static str, rule_id: &str) -> Option<&'static str> {
    table
        .lines()
        .filter_map(columns)
        .find(|[id, _]| *id == rule_id)
        .map(|[_, value]| value)
}

fn columns<const N: usize>(line: &'static str) -> Option<[&'static str; N]> {
    line.split('\t').collect::<Vec<_>>().try_into().ok()
}
