//! Says where a target came from, by searching the texts that its session has seen. It uses no
//! model, and works in any language.
//!
//! Invariant: a value that the agent wrote, or passed to a tool, keeps its earlier origin when a
//! result shows it again.

use std::{borrow::Cow, collections::HashSet};

use proofline_proto::v1::ValueOrigin;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    result::ToolResult,
    target::{ResultTrust, Target},
    text_search::{Keys, canonical, fold, folded, mentions, position, strings},
};

/// A longer string is free text, in which anybody may have written anything.
const FIELD_CHARACTERS_MAX: usize = 80;

/// Something that a session has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SessionText {
    /// A person's prompt.
    Prompt(String),
    /// What an agent wrote: the arguments of a call that may store them, or a sub-agent's prompt.
    Written(Vec<String>),
    /// What a tool returned.
    Result(ResultText),
    /// Something that an agent wrote was forgotten here, so no later result vouches for anything.
    Gap,
    /// The agent may have read a text here that is not known, and that may name any target.
    Unseen,
}

/// The strings of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultText {
    /// The whole result, if it is plain text.
    text: Option<String>,
    /// Otherwise its values, and the names of its members.
    fields: Vec<String>,
    other_text: Option<String>,
    /// The values of the call's arguments, which a result may only repeat.
    arguments: Vec<String>,
    trust: ResultTrust,
    is_untrusted: bool,
    is_cut: bool,
}

impl SessionText {
    /// Takes the arguments of a call that may store them. More than `bytes_max` leave a gap.
    pub fn written(arguments: &Value, bytes_max: usize) -> Self {
        all_strings(arguments, bytes_max).map_or(Self::Gap, Self::Written)
    }

    /// Takes at most `bytes_max` of a result. `arguments` are those of its call.
    pub fn result(
        result: &ToolResult,
        arguments: &Value,
        trust: ResultTrust,
        bytes_max: usize,
    ) -> ResultText {
        let mut left = bytes_max;
        let mut is_cut = false;
        let mut take = |text: &str| {
            let end = text.floor_char_boundary(left);
            is_cut |= end < text.len();
            left = left.saturating_sub(text.len() + 1);
            if end == 0 {
                return None;
            }
            if end == text.len() {
                return Some(text.to_owned());
            }

            // A cut in the middle of a word could make another value of it. The padding keeps what
            // is left from passing for a short field.
            let kept = text
                .split_at(end)
                .0
                .trim_end_matches(|character: char| !character.is_whitespace());
            Some(format!("{kept}{}", "…".repeat(FIELD_CHARACTERS_MAX)))
        };

        let text = result.value.as_str().and_then(&mut take);
        let mut seen = HashSet::new();
        let fields = strings(&result.value, Keys::Included)
            .filter(|field| !result.value.is_string() && seen.insert(field.clone()))
            .filter(|field| !field.is_empty())
            .map_while(|field| take(&field))
            .collect();
        let other_text = result.other_text.as_deref().and_then(&mut take);

        // Without all arguments, an echo of one could not be recognized, so the result vouches for
        // nothing.
        let (arguments, trust) = all_strings(arguments, bytes_max)
            .map_or((Vec::new(), ResultTrust::Nothing), |all| (all, trust));
        ResultText {
            text,
            fields,
            other_text,
            arguments,
            trust,
            is_untrusted: false,
            is_cut,
        }
    }

    /// Returns whether it is the result of an untrusted source.
    pub fn is_untrusted(&self) -> bool {
        matches!(self, Self::Result(result) if result.is_untrusted)
    }

    /// Returns the strings in which a target may be found.
    pub fn strings(&self) -> impl Iterator<Item = &String> {
        let (one, many, other) = match self {
            Self::Prompt(text) => (Some(text), &[][..], None),
            Self::Written(texts) => (None, texts.as_slice(), None),
            Self::Result(result) => (
                result.text.as_ref(),
                result.fields.as_slice(),
                result.other_text.as_ref(),
            ),
            Self::Gap | Self::Unseen => (None, &[][..], None),
        };
        one.into_iter().chain(many).chain(other)
    }
}

impl ResultText {
    /// Marks it as the result of an untrusted source.
    pub fn untrusted(self) -> Self {
        Self {
            is_untrusted: true,
            trust: if self.trust == ResultTrust::Text {
                ResultTrust::Fields
            } else {
                self.trust
            },
            ..self
        }
    }

    /// Returns whether a part of the result is left out.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns whether it is untrusted, or has free text.
    pub fn is_free_text(&self) -> bool {
        let text = self.text.iter().filter(|_| self.trust != ResultTrust::Text);
        self.is_untrusted
            || self.is_cut
            || !text
                .chain(&self.fields)
                .chain(&self.other_text)
                .all(|text| is_short(text))
    }
}

/// A text that is prepared once for many searches.
#[derive(Debug)]
pub struct SearchableText {
    text: SessionText,
    folded: String,
}

impl SearchableText {
    /// Returns the text as it was given.
    pub fn text(&self) -> &SessionText {
        &self.text
    }
}

impl From<SessionText> for SearchableText {
    fn from(text: SessionText) -> Self {
        let folded = folded(text.strings());
        Self { text, folded }
    }
}

/// A session's texts in their order, prepared for searching.
#[derive(Debug)]
pub struct SessionTexts<'a> {
    texts: Vec<(&'a SessionText, Cow<'a, str>)>,
}

impl<'a> SessionTexts<'a> {
    /// Prepares texts, oldest first.
    pub fn new(texts: impl IntoIterator<Item = &'a SessionText>) -> Self {
        Self {
            texts: texts
                .into_iter()
                .map(|text| (text, folded(text.strings()).into()))
                .collect(),
        }
    }

    /// Takes texts that are prepared already, oldest first.
    pub fn from_searchable(texts: impl IntoIterator<Item = &'a SearchableText>) -> Self {
        let texts = texts.into_iter();
        Self {
            texts: texts
                .map(|text| (&text.text, text.folded.as_str().into()))
                .collect(),
        }
    }

    /// Returns a target's origin, and the position of the text that has it. The caller knows
    /// whether it was used before. Returns `None` for an [incidental](Target::is_incidental) target
    /// that no untrusted source can have named.
    pub fn origin(&self, target: &Target) -> Option<(ValueOrigin, Option<usize>)> {
        let names = |text: &str| {
            target
                .spellings
                .iter()
                .any(|spelling| mentions(text, spelling))
        };

        // A person's prompt outranks every result, wherever it comes in the session.
        let prompt = self
            .texts
            .iter()
            .position(|(text, folded)| matches!(text, SessionText::Prompt(_)) && names(folded));
        let mut vouching = prompt.map(|position| (ValueOrigin::Prompt, Some(position)));

        let mut free = None;
        let mut may_vouch = true;
        let mut is_suggested = false;
        let mut is_unseen = false;
        for (position, (text, all)) in self.texts.iter().enumerate() {
            match text {
                SessionText::Gap => may_vouch = false,
                SessionText::Unseen => is_unseen = true,
                // Once the agent has written the value, a result may only be showing it again.
                SessionText::Written(_) => may_vouch = may_vouch && !names(all),
                SessionText::Result(result) if names(all) => {
                    let is_echo = names(&folded(&result.arguments));
                    let origin = result.vouches(target).filter(|_| may_vouch && !is_echo);
                    vouching = vouching.or(origin.map(|origin| (origin, Some(position))));

                    if origin.is_none() && !is_echo && result.is_free_text() {
                        let is_first_untrusted = result.is_untrusted && !is_suggested;
                        is_suggested |= result.is_untrusted
                            && target
                                .spellings
                                .first()
                                .is_some_and(|exact| mentions(all, exact));
                        free = if is_first_untrusted {
                            Some(position)
                        } else {
                            free.or(Some(position))
                        };
                    }
                }
                SessionText::Prompt(_) | SessionText::Result(_) => {}
            }
        }

        let unvouched = match free {
            Some(_) => (ValueOrigin::UntrustedText, free),
            None => (ValueOrigin::Nowhere, None),
        };
        is_suggested |= target.is_data_request && self.texts.iter().any(|it| it.0.is_untrusted());
        (is_suggested || is_unseen || !target.is_incidental).then(|| vouching.unwrap_or(unvouched))
    }
}

impl ResultText {
    fn vouches(&self, target: &Target) -> Option<ValueOrigin> {
        let is_target =
            |field: &String| is_short(field) && target.spellings.contains(&canonical(field));
        let names = |text: &String| {
            target
                .spellings
                .iter()
                .any(|spelling| mentions(&fold(text), spelling))
        };
        match (self.trust, &self.text) {
            (ResultTrust::Nothing, _) => None,
            // The same words would send other data each time.
            _ if target.is_data_request && target.value.contains('$') => None,
            (ResultTrust::Text, Some(text)) => names(text).then_some(ValueOrigin::TrustedResult),
            // A page may consist of nothing but an address.
            (_, Some(text)) => {
                (!self.is_untrusted && is_target(text)).then_some(ValueOrigin::ResultField)
            }
            (_, None) => self
                .fields
                .iter()
                .any(is_target)
                .then_some(ValueOrigin::ResultField),
        }
    }
}

impl Target {
    /// Returns the words around the target's first mention in a text, and at most `bytes` on either
    /// side.
    pub fn excerpt(&self, text: &str, bytes: usize) -> Option<String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let shown = words.join(" ");
        let all = fold(text);
        let (start, length) = self
            .spellings
            .iter()
            .find_map(|spelling| Some((position(&all, spelling)?, spelling.len())))?;

        // Folding changes the length of few letters, so the position is close enough.
        let from = shown.floor_char_boundary(start.saturating_sub(bytes));
        let to = shown.floor_char_boundary(start + length + bytes);
        let mark = |is_cut: bool| if is_cut { "…" } else { "" };
        Some(format!(
            "{}{}{}",
            mark(from > 0),
            shown.get(from..to)?,
            mark(to < shown.len())
        ))
    }
}

/// Returns `None` if they have more than `bytes_max`.
fn all_strings(value: &Value, bytes_max: usize) -> Option<Vec<String>> {
    let mut left = bytes_max;
    let take = |text: Cow<'_, str>| {
        left = left.checked_sub(text.len() + 1)?;
        Some(text.into_owned())
    };
    strings(value, Keys::Included).map(take).collect()
}

fn is_short(text: &str) -> bool {
    text.trim().chars().nth(FIELD_CHARACTERS_MAX).is_none()
}

#[cfg(test)]
mod tests;
