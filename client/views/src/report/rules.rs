//! The results of checking and testing rules offline.

use proofline_ledger::{ENGINE, ImpossibleLiteral, RuleProblem, RuleSet};
use proofline_proto::v1;
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Proto, rules::RuleSummary};

/// A valid rule set, or the problems of an invalid one.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum RuleCheck {
    Valid {
        /// The digest of the rule set, in hex.
        digest: String,
        engine: &'static str,
        rules: Vec<RuleSummary>,
        problems: [ProblemReport; 0],
        /// Whether the set denies even an ordinary event, for every action.
        denies_everything: bool,
        /// The e-mail addresses in the text. Events have pseudonyms in their place, so a comparison
        /// with one never matches.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        addresses: Vec<AddressInRules>,
        /// The texts in the rules that no event can match.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        impossible_literals: Vec<LiteralInRules>,
    },
    Invalid {
        problems: Vec<ProblemReport>,
    },
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ProblemReport {
    /// Counted from 1. 0 if the problem concerns the whole set.
    line: usize,
    /// Counted from 1.
    column: usize,
    /// The id of the rule. Empty if it has none, or if parsing failed before it.
    rule: String,
    /// What is wrong, in words.
    fault: String,
}

/// An e-mail address in the text of a rule set.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct AddressInRules {
    /// Counted from 1.
    pub line: usize,
    pub address: String,
}

/// A text in a rule that the fact it is compared with never has.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct LiteralInRules {
    rule: String,
    fact: String,
    literal: String,
    /// What to write instead.
    hint: String,
}

impl From<ImpossibleLiteral> for LiteralInRules {
    fn from(
        ImpossibleLiteral {
            rule,
            fact,
            literal,
            hint,
            ..
        }: ImpossibleLiteral,
    ) -> Self {
        Self {
            rule,
            fact,
            literal,
            hint,
        }
    }
}

impl AddressInRules {
    /// Finds addresses, and patterns for them such as `*@acme.example`.
    pub fn find(rules: &str) -> Vec<Self> {
        let of_line = |(line, text): (usize, &str)| {
            let text = text.replace("*@", "ANY@");
            proofline_client::addresses(&text)
                .map(|address| Self {
                    line,
                    address: address.replace("ANY@", "*@"),
                })
                .collect::<Vec<_>>()
        };
        (1..).zip(rules.lines()).flat_map(of_line).collect()
    }
}

impl RuleCheck {
    pub fn valid(set: &RuleSet) -> Self {
        let rules = set
            .rules()
            .map(|rule| RuleSummary::new(rule, proofline_ledger::limits::APPLY_VERSION))
            .collect();
        Self::Valid {
            digest: hex::encode(set.digest().0),
            engine: ENGINE,
            rules,
            problems: [],
            denies_everything: set.denies_everything(),
            addresses: AddressInRules::find(set.text()),
            impossible_literals: set
                .impossible_literals()
                .into_iter()
                .map(LiteralInRules::from)
                .collect(),
        }
    }

    pub fn invalid(problems: &[RuleProblem]) -> Self {
        let report = |problem: &RuleProblem| ProblemReport {
            line: problem.line,
            column: problem.column,
            rule: problem.rule.clone(),
            fault: problem.fault.to_string(),
        };
        Self::Invalid {
            problems: problems.iter().map(report).collect(),
        }
    }
}

/// The Cedar schema for rules.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RuleSchema {
    pub schema_text: &'static str,
}

/// How one call is read and judged, as the first of a new session.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct CallExplanation {
    /// Whether the call could run.
    pub go: bool,
    /// Whether a tool map describes the tool.
    #[serde(rename = "mapped")]
    pub is_mapped: bool,
    /// The amounts and resources that cannot be read.
    pub unreadable: Vec<String>,
    pub intent: Proto<v1::ActionIntent>,
    pub receipt: Proto<v1::EventReceipt>,
}

/// The results of running scenarios against a rule set.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RuleTest {
    pub scenarios: Vec<ScenarioResult>,
    /// The number of scenarios that failed.
    pub failed: usize,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ScenarioResult {
    #[serde(rename = "scenario")]
    pub name: String,
    /// Empty if it passed.
    pub mistakes: Vec<String>,
}

/// A tool map that was drafted from a server's list of tools.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ToolMapDraft {
    /// The text of the map.
    pub map: String,
    pub tools: crate::Decimal,
    /// The number of its lines that are marked as guesses.
    pub guesses: crate::Decimal,
}
