//! Finds secrets, and replaces each with a mark.
//!
//! [`rules`] say where a secret may be, [`names`] what a name says about its value, and [`value`]
//! whether what is there looks like a secret. [`guard`] keeps visible whatever an approver has to
//! see.

mod evidence;
mod guard;
mod json;
mod names;
mod patterns;
mod repeats;
mod rules;
mod value;
mod words;

use std::{
    borrow::Cow,
    ops::Range,
    sync::{Arc, LazyLock},
};

pub use self::patterns::PatternError;
use self::{
    guard::Guard,
    repeats::Repeats,
    rules::{RuleSet, Secret},
};
use crate::text::replace;

/// The start of the mark that replaces a secret: `[REDACTED:kind]`.
pub const REDACTION_MARK: &str = "[REDACTED:";

/// What to mask in a text, and the kind of each secret.
type Masks<'r> = Vec<(Range<usize>, &'r str)>;

static BUILT_IN: LazyLock<RuleSet> = LazyLock::new(RuleSet::built_in);

/// Masks secrets in text and JSON. Cheap to clone. The default has the built-in list of formats.
///
/// It never masks shell syntax, a command word, or data that the same text later executes, so it
/// cannot hide a command from an approver. A secret in such a position stays; [`Self::strict`]
/// masks it too.
#[derive(Clone, Debug, Default)]
pub struct Redactor {
    added: Vec<Arc<RuleSet>>,
    mode: Mode,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    KeepCommands,
    Strict,
}

impl Redactor {
    /// Adds the patterns of a TOML file: `[[rules]]` tables with `id`, `regex`, and optionally
    /// `secretGroup` and `keywords`.
    ///
    /// # Errors
    /// [`PatternError`] names the rule that cannot be used.
    pub fn with_patterns(mut self, file_text: &str) -> Result<Self, PatternError> {
        self.added.push(Arc::new(patterns::parse(file_text)?));
        Ok(self)
    }

    /// Returns a redactor for text that nobody approves, such as prompts and results. It also masks
    /// secrets that look like commands or like the name of a target, and every further copy of a
    /// secret that it found.
    pub fn strict(&self) -> Self {
        Self {
            added: self.added.clone(),
            mode: Mode::Strict,
        }
    }

    /// Replaces the secrets in a text.
    pub fn redact<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let guard = Guard::new([text]);
        let mut masks = self.masks(text, self.find(text), &guard);

        if let Some(repeats) = self.repeats(masked(text, &masks)) {
            masks.extend(self.masks(text, repeats.find(text), &guard));
        }
        with_marks(text, masks)
    }

    /// Returns whether [`Self::redact`] would change a text.
    pub fn has_secret(&self, text: &str) -> bool {
        !self.find(text).is_empty() && self.redact(text) != text
    }

    /// Replaces the secrets in all strings of a JSON value, and the values of members with names
    /// such as `password`.
    pub fn redact_json(&self, value: &mut serde_json::Value) {
        json::redact(self, value);
    }

    /// Replaces the secrets in a field of an event. Further copies stay, because rules match the
    /// rest of the field.
    pub(crate) fn redact_with<'t>(
        &self,
        text: &'t str,
        mark: impl Fn(&str, &str) -> String,
    ) -> Cow<'t, str> {
        let secrets = self.find(text);
        if secrets.is_empty() {
            return Cow::Borrowed(text);
        }
        let masks = self.masks(text, secrets, &Guard::new([text]));
        replace(
            text,
            masks
                .into_iter()
                .filter_map(|(range, kind)| Some((range.clone(), mark(kind, text.get(range)?)))),
        )
    }

    /// Returns `false` if no rule can match anywhere in these bytes.
    pub(crate) fn may_match(&self, bytes: &[u8]) -> bool {
        self.rule_sets().any(|rules| rules.may_match(bytes))
    }

    fn rule_sets(&self) -> impl Iterator<Item = &RuleSet> {
        [&*BUILT_IN]
            .into_iter()
            .chain(self.added.iter().map(|rules| &**rules))
    }

    fn find(&self, text: &str) -> Vec<Secret<'_>> {
        let mut secrets = Vec::new();
        self.rule_sets()
            .for_each(|rules| rules.find(text, &mut secrets));
        secrets
    }

    /// Returns a search for further copies of secrets. Arguments get none: an agent could hide any
    /// target from the approver by also passing it as a password.
    fn repeats<'t, 'r>(
        &self,
        secrets: impl Iterator<Item = (&'t str, &'r str)>,
    ) -> Option<Repeats<'r>> {
        match self.mode {
            Mode::Strict => Repeats::from_secrets(secrets),
            Mode::KeepCommands => None,
        }
    }

    /// Returns what to mask, in ascending order and without overlaps. Of two rules that match at
    /// one position, the earlier names the kind.
    fn masks<'r>(&self, text: &str, secrets: Vec<Secret<'r>>, guard: &Guard<'_>) -> Masks<'r> {
        if secrets.is_empty() {
            return Vec::new();
        }

        let marks: Vec<Range<usize>> = existing_marks(text).collect();
        let mut masks = Vec::new();
        for secret in secrets {
            let next_mark = marks.get(marks.partition_point(|mark| mark.end <= secret.range.start));
            if next_mark.is_some_and(|mark| mark.start < secret.range.end) {
                continue;
            }
            match self.mode {
                Mode::Strict => masks.push((secret.range, secret.kind)),
                Mode::KeepCommands => masks.extend(
                    guard
                        .maskable(text, &secret)
                        .into_iter()
                        .map(|range| (range, secret.kind)),
                ),
            }
        }
        merge(masks)
    }
}

/// Returns the secrets under the masks, and their kinds.
fn masked<'t, 'r>(text: &'t str, masks: &Masks<'r>) -> impl Iterator<Item = (&'t str, &'r str)> {
    masks
        .iter()
        .filter_map(|(range, kind)| Some((text.get(range.clone())?, *kind)))
}

fn with_marks<'t>(text: &'t str, masks: Masks<'_>) -> Cow<'t, str> {
    let marks = merge(masks)
        .into_iter()
        .map(|(range, kind)| (range, mark(kind)));
    replace(text, marks)
}

fn merge(mut masks: Masks<'_>) -> Masks<'_> {
    masks.sort_by_key(|(range, _)| range.start);
    masks.dedup_by(|(next, _), (kept, _)| {
        let overlaps = next.start < kept.end;
        if overlaps {
            kept.end = kept.end.max(next.end);
        }
        overlaps
    });
    masks
}

fn mark(kind: &str) -> String {
    format!("{REDACTION_MARK}{kind}]")
}

/// Returns the marks of an earlier redaction, which are never redacted again.
fn existing_marks(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices(REDACTION_MARK)
        .filter_map(|(start, mark)| {
            let rest = crate::text::after(text, start + mark.len());
            let kind = crate::text::leading(rest, words::is_kind_char);
            crate::text::after(rest, kind.len())
                .starts_with(']')
                .then(|| start..start + mark.len() + kind.len() + 1)
        })
}
