//! The faults of a rule set, each with its position in the text.

use thiserror::Error;

use crate::limits::{
    BUNDLE_BYTES_MAX, BUNDLE_RULES_MAX, RULE_BYTES_MAX, RULE_DEPTH_MAX, RULES_BYTES_MAX, RULES_MAX,
};

/// What is wrong with a rule set, and where.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub struct RuleProblem {
    /// Line of the text, from 1; 0 if the fault concerns the whole set.
    pub line: usize,
    /// Column of the line, from 1.
    pub column: usize,
    /// Id of the rule; empty if it has none, or parsing failed before it.
    pub rule: String,
    /// What is wrong.
    pub fault: RuleFault,
}

impl std::fmt::Display for RuleProblem {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.line != 0 {
            write!(out, "{}:{}: ", self.line, self.column)?;
        }
        if !self.rule.is_empty() {
            write!(out, "rule {}: ", self.rule)?;
        }
        write!(out, "{}", self.fault)
    }
}

/// What can be wrong with a rule set.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RuleFault {
    /// The text is not valid Cedar.
    #[error("{0}")]
    Syntax(String),
    /// It violates the schema: an unknown name, a type mismatch, or an unknown action.
    #[error("{0}")]
    Schema(String),
    /// The policy is a `permit`, and no exception.
    #[error("a rule must be a `forbid`: what no rule forbids is allowed")]
    Permit,
    /// Templates are not supported, because nothing supplies their values.
    #[error("templates (`?principal`, `?resource`) are not supported")]
    Template,
    /// Two rules have the same id.
    #[error("another rule has this id")]
    DuplicateId,
    /// The id is missing or not usable.
    #[error("`@id` must be 1 to 64 letters, digits, `-`, `_` or `.`, and is {0:?}")]
    BadId(String),
    /// A required annotation is missing.
    #[error("`@{0}` is missing")]
    MissingAnnotation(&'static str),
    /// An unknown annotation.
    #[error(
        "`@{0}` is not an annotation of rules; these are id, containment, severity, on_error, \
         asi, mode, description, with_identities, approver"
    )]
    UnknownAnnotation(String),
    /// An annotation has an invalid value.
    #[error("`@{name}({value:?})` must be one of: {allowed}")]
    BadValue {
        /// Name of the annotation.
        name: &'static str,
        /// The actual value.
        value: String,
        /// The allowed values.
        allowed: String,
    },
    /// The conditions nest too deep.
    #[error("the conditions are nested {depth} levels deep, and the limit is {RULE_DEPTH_MAX}")]
    TooDeep {
        /// How deep they nest.
        depth: usize,
    },
    /// One rule is too long.
    #[error("the rule has {0} bytes, and the limit is {RULE_BYTES_MAX}")]
    RuleTooLong(usize),
    /// There are too many rules.
    #[error(
        "the set has {0} rules, and the limit is {RULES_MAX}, or {BUNDLE_RULES_MAX} from apply \
         version 3 on"
    )]
    TooMany(usize),
    /// The text is too long.
    #[error(
        "the set has {0} bytes, and the limit is {RULES_BYTES_MAX}, or {BUNDLE_BYTES_MAX} from \
         apply version 3 on"
    )]
    TooLong(usize),
}

pub(super) fn line_and_column(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let line_start = before.rfind('\n').map_or(0, |at| at + 1);
    (
        before.matches('\n').count() + 1,
        before.len() - line_start + 1,
    )
}
