//! Follows the structure of JSON text without parsing it.

use std::collections::BTreeMap;

use serde_json::{Value, value::RawValue};

/// Of every request: each parsed value costs some hundred bytes on its way to the log, and takes
/// two in the text.
pub(crate) const VALUES_MAX: usize = 500_000;

#[derive(Default)]
pub(crate) struct JsonScanner {
    depth: usize,
    string: Option<StringKind>,
    is_escaped: bool,
    /// The values so far, with an empty list or object counted twice. Those of a text that is JSON
    /// count too, because a result is read as that.
    pub(crate) values: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StringKind {
    Blank,
    Json,
    Other,
}

impl JsonScanner {
    pub(crate) fn step(&mut self, byte: u8) {
        let is_escaped = std::mem::take(&mut self.is_escaped);
        match (self.string, byte) {
            (Some(StringKind::Blank), byte) if is_escaped && !b"nrt".contains(&byte) => {
                self.string = Some(StringKind::Other);
            }
            (Some(_), _) if is_escaped => {}
            (Some(_), b'\\') => self.is_escaped = true,
            (Some(_), b'"') => self.string = None,
            (Some(StringKind::Blank | StringKind::Json), b'{' | b'[')
            | (Some(StringKind::Json), b',') => {
                (self.string, self.values) = (Some(StringKind::Json), self.values + 1);
            }
            (Some(StringKind::Blank), byte) if byte != b' ' => {
                self.string = Some(StringKind::Other)
            }
            (Some(_), _) => {}
            (None, b'"') => self.string = Some(StringKind::Blank),
            (None, b'{' | b'[') => (self.depth, self.values) = (self.depth + 1, self.values + 1),
            (None, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
            (None, b',') => self.values += 1,
            (None, _) => {}
        }
    }

    /// Returns whether the next byte is directly in the outermost object, and in no string.
    pub(crate) fn is_top_level(&self) -> bool {
        self.depth == 1 && self.string.is_none()
    }
}

pub(crate) fn has_too_many_values(json: &[u8]) -> bool {
    let mut scanner = JsonScanner::default();
    json.len() > VALUES_MAX
        && json.iter().any(|byte| {
            scanner.step(*byte);
            scanner.values > VALUES_MAX
        })
}

/// The members of an object, each as its text. Any other value has none.
#[derive(Debug, Default)]
pub(crate) struct RawObject<'a>(BTreeMap<String, &'a RawValue>);

impl<'a> RawObject<'a> {
    /// The text must have no half of a surrogate pair.
    pub(crate) fn new(value: &'a RawValue) -> Self {
        Self(serde_json::from_str(value.get()).unwrap_or_default())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.0.get(name).copied()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &'a RawValue)> {
        self.0.iter().map(|(name, value)| (name.as_str(), *value))
    }

    /// Returns the length of all its values.
    pub(crate) fn bytes(&self) -> usize {
        self.0.values().map(|it| it.get().len()).sum()
    }

    pub(crate) fn object(&self, name: &str) -> Option<Self> {
        self.get(name).map(Self::new)
    }

    /// Returns the items of a list.
    pub(crate) fn objects(&self, name: &str) -> impl Iterator<Item = Self> + use<'a> {
        let items = self
            .get(name)
            .and_then(|it| serde_json::from_str::<Vec<_>>(it.get()).ok());
        items.into_iter().flatten().map(Self::new)
    }

    /// Parses a member, unless it has too many values.
    pub(crate) fn parse(&self, name: &str) -> Option<Value> {
        let json = self.get(name)?.get().as_bytes();
        (!has_too_many_values(json)).then(|| proofline_tools::parse_exact(json).ok())?
    }

    /// Returns a member that is a text, and not empty.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        let text: String = serde_json::from_str(self.get(name)?.get()).ok()?;
        (!text.is_empty()).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_of_a_text_count_only_if_it_is_json() {
        let items = "0,".repeat(VALUES_MAX);
        let has_too_many = |text: String| has_too_many_values(json!([text]).to_string().as_bytes());

        assert!(has_too_many(format!("\n [{items}0]")));
        assert!(!has_too_many(format!("id,[total]\n{items}")));
    }
}
