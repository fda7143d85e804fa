//! Redacts JSON values. Only strings and numbers change, so the structure stays.

use std::ops::Range;

use serde_json::Value;

use super::{Guard, Mode, REDACTION_MARK, Redactor, mark, value};
use crate::text::replace;

type Masks<'r> = Vec<(Range<usize>, &'r str)>;

pub(super) fn redact(redactor: &Redactor, value: &mut Value) {
    let mut texts = Vec::new();
    collect_strings(value, &mut texts);
    let mut walk = Walk {
        redactor,
        guard: Guard::new(texts),
        leaves: 0,
        replacements: Vec::new(),
    };
    walk.value(value, None, Vec::new());

    let mut replacements = walk.replacements;
    replacements.reverse();
    apply(value, &mut 0, &mut replacements);
}

/// Computes the replacements while the guard borrows the whole value.
struct Walk<'r, 'v> {
    redactor: &'r Redactor,
    guard: Guard<'v>,
    /// The number of strings and numbers so far.
    leaves: usize,
    /// The ordinal of a leaf, and its new text.
    replacements: Vec<(usize, String)>,
}

impl<'r> Walk<'r, '_> {
    /// `masks` are those that the neighbors of a string imply.
    fn value(&mut self, value: &Value, name: Option<&str>, masks: Masks<'r>) {
        match value {
            Value::String(text) => self.leaf(text, name, masks),
            Value::Number(number) if name.and_then(value::kind_of_name) == Some("password") => {
                self.leaf(&number.to_string(), name, masks)
            }
            Value::Number(_) => self.leaves += 1,
            Value::Array(items) => {
                let mut masks = self.command_line(items).into_iter();
                items
                    .iter()
                    .for_each(|item| self.value(item, None, masks.next().unwrap_or_default()));
            }
            Value::Object(members) => {
                // `{"name": "DB_PASSWORD", "value": "…"}`
                let label = ["name", "key", "Name", "Key"]
                    .iter()
                    .find_map(|label| members.get(*label)?.as_str());
                for (name, member) in members {
                    let is_labelled = name.eq_ignore_ascii_case("value");
                    let name = match label {
                        Some(label) if is_labelled => label,
                        _ => name.as_str(),
                    };
                    self.value(member, Some(name), Vec::new());
                }
            }
            Value::Null | Value::Bool(_) => (),
        }
    }

    fn leaf(&mut self, text: &str, name: Option<&str>, mut masks: Masks<'r>) {
        let secrets = self.redactor.find(text);
        masks.extend(self.redactor.masks(text, secrets, &self.guard));

        if let Some(name) = name
            && let Some(kind) = value::kind_of_name(name)
            && !text.contains(REDACTION_MARK)
        {
            // The scheme of a value such as `Bearer …` is not secret, and stays visible.
            let scheme = text
                .split_once(' ')
                .filter(|(scheme, _)| crate::text::is_listed("basic bearer bot token", scheme));
            let secret = scheme.map_or(text, |(_, secret)| secret);
            if value::is_secret(kind, secret) {
                let start = text.len() - secret.len();
                let ranges = match self.redactor.mode {
                    Mode::Strict => Vec::from_iter(Some(0..secret.len())),
                    Mode::KeepCommands => self.guard.maskable_member(name, secret),
                };
                masks.extend(
                    ranges
                        .into_iter()
                        .map(|range| (start + range.start..start + range.end, kind)),
                );
            }
        }

        if !masks.is_empty() {
            let marks = super::merge(masks)
                .into_iter()
                .map(|(range, kind)| (range, mark(kind)));
            self.replacements
                .push((self.leaves, replace(text, marks).into_owned()));
        }
        self.leaves += 1;
    }

    /// Reads an array of strings as a command line, as in `["mysql", "--password", "…"]`, and
    /// returns the masks of each item.
    fn command_line(&self, items: &[Value]) -> Vec<Masks<'r>> {
        let words: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
        let Some(words) = words.filter(|words| words.iter().any(|word| word.starts_with('-')))
        else {
            return Vec::new();
        };

        let line = words.join(" ");
        let mut masks = self
            .redactor
            .masks(&line, self.redactor.find(&line), &self.guard)
            .into_iter()
            .peekable();

        let mut next = 0;
        let masks_of_word = |word: &&str| {
            let start = next;
            let end = start + word.len();
            next = end + 1;

            let own = std::iter::from_fn(|| masks.next_if(|(range, _)| range.start <= end));
            own.filter(|(range, _)| range.start < end)
                .map(|(range, kind)| (range.start - start..range.end.min(end) - start, kind))
                .collect()
        };
        words.iter().map(masks_of_word).collect()
    }
}

fn collect_strings<'v>(value: &'v Value, texts: &mut Vec<&'v str>) {
    match value {
        Value::String(text) => texts.push(text),
        Value::Array(items) => items.iter().for_each(|item| collect_strings(item, texts)),
        Value::Object(members) => members
            .values()
            .for_each(|member| collect_strings(member, texts)),
        Value::Null | Value::Bool(_) | Value::Number(_) => (),
    }
}

/// `replacements` are in descending order.
fn apply(value: &mut Value, leaves: &mut usize, replacements: &mut Vec<(usize, String)>) {
    match value {
        _ if replacements.is_empty() => (),
        Value::String(_) | Value::Number(_) => {
            if let Some((_, text)) = replacements.pop_if(|(leaf, _)| leaf == leaves) {
                *value = Value::String(text);
            }
            *leaves += 1;
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| apply(item, leaves, replacements)),
        Value::Object(members) => members
            .values_mut()
            .for_each(|member| apply(member, leaves, replacements)),
        Value::Null | Value::Bool(_) => (),
    }
}
