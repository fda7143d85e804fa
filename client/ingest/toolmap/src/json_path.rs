//! JSON paths into a call's arguments and result, and templates that interpolate them.

use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use crate::{path, pseudonym::Pseudonyms};

/// Longest value that enters an event, in bytes: what is longer is content, not a name.
const VALUE_BYTES_MAX: usize = 256;

/// An invalid JSON path or template.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum JsonPathError {
    #[error("{0:?} must begin with arguments, result, known or match")]
    Root(String),
    #[error("{0:?} has an empty step")]
    EmptyStep(String),
    #[error("{0:?} opens a brace that it does not close")]
    OpenBrace(String),
}

/// The value that a JSON path starts from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathRoot {
    /// What the call was given.
    Arguments,
    /// What it gave back.
    Result,
    /// What an earlier call of the trace showed of the same record.
    Known,
    /// The named groups of the pattern that a condition found.
    Match,
}

/// The JSON values of a call that paths are resolved against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallValues<'a> {
    pub(crate) arguments: &'a Value,
    /// Missing before the call, and when the result is no JSON.
    pub(crate) result: Option<&'a Value>,
    pub(crate) known: Option<&'a Value>,
    pub(crate) matched: Option<&'a Value>,
}

/// A JSON path, such as `result.payment_history.amount`.
///
/// A step into a list is a number, from the end when it is negative; any other step goes into every element.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct JsonPath {
    pub(crate) root: PathRoot,
    pub(crate) steps: Vec<String>,
}

impl TryFrom<String> for JsonPath {
    type Error = JsonPathError;

    fn try_from(text: String) -> Result<Self, JsonPathError> {
        let mut steps = text.split('.').map(str::to_owned);
        let root = match steps.next().as_deref() {
            Some("arguments") => PathRoot::Arguments,
            Some("result") => PathRoot::Result,
            Some("known") => PathRoot::Known,
            Some("match") => PathRoot::Match,
            Some(_) | None => return Err(JsonPathError::Root(text)),
        };
        let steps: Vec<String> = steps.collect();
        if steps.iter().any(String::is_empty) { Err(JsonPathError::EmptyStep(text)) } else { Ok(Self { root, steps }) }
    }
}

impl JsonPath {
    /// Returns the same place of another root.
    pub(crate) fn with_root(&self, root: PathRoot) -> Self {
        Self { root, steps: self.steps.clone() }
    }

    /// Returns every value at the place.
    pub(crate) fn values<'a>(&self, seen: &CallValues<'a>) -> Vec<&'a Value> {
        let root = match self.root {
            PathRoot::Arguments => Some(seen.arguments),
            PathRoot::Result => seen.result,
            PathRoot::Known => seen.known,
            PathRoot::Match => seen.matched,
        };
        let mut found: Vec<&Value> = root.into_iter().collect();
        for step in &self.steps {
            found = found.into_iter().flat_map(|value| inside(value, step)).collect();
        }
        found
    }

    /// Returns the single text, number or flag at the place, if it is short enough to be a name.
    pub(crate) fn text(&self, seen: &CallValues<'_>) -> Option<String> {
        self.single(seen).filter(|text| is_name(text))
    }

    /// Returns the single path at the place in its one spelling: of a long one the end, which tells most.
    fn path(&self, seen: &CallValues<'_>) -> Option<String> {
        let path = path::normalize(&self.single(seen).filter(|path| !path.is_empty())?);
        let begins = (path.len().saturating_sub(VALUE_BYTES_MAX)..path.len()).find(|at| path.is_char_boundary(*at))?;
        path.get(begins..).filter(|path| is_name(path)).map(str::to_owned)
    }

    fn single(&self, seen: &CallValues<'_>) -> Option<String> {
        match self.values(seen).as_slice() {
            [Value::String(text)] => Some(text.clone()),
            [value @ (Value::Number(_) | Value::Bool(_))] => Some(value.to_string()),
            _ => None,
        }
    }

    /// Returns every text at the place, also inside of structures.
    pub(crate) fn texts<'a>(&self, seen: &CallValues<'a>) -> Vec<&'a str> {
        let mut texts = Vec::new();
        let mut values = self.values(seen);
        values.reverse();
        while let Some(value) = values.pop() {
            match value {
                Value::String(text) => texts.push(text.as_str()),
                Value::Array(items) => values.extend(items.iter().rev()),
                Value::Object(members) => values.extend(members.values().rev()),
                Value::Null | Value::Bool(_) | Value::Number(_) => (),
            }
        }
        texts
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.len() <= VALUE_BYTES_MAX && !text.chars().any(char::is_control)
}

fn inside<'a>(value: &'a Value, step: &str) -> Vec<&'a Value> {
    match value {
        Value::Object(members) => members.get(step).into_iter().collect(),
        Value::Array(items) => match step.parse::<isize>() {
            Ok(number) => {
                let from_end = || items.len().checked_sub(number.unsigned_abs());
                let at = if number < 0 { from_end() } else { usize::try_from(number).ok() };
                at.and_then(|at| items.get(at)).into_iter().collect()
            }
            Err(_) => items.iter().flat_map(|item| inside(item, step)).collect(),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

/// A string with JSON paths in braces. `{subject(PATH)}` expands to the subject of the user named there, and `{path(PATH)}` to a normalized
/// file path.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Template {
    pieces: Vec<TemplatePart>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum TemplatePart {
    Text(String),
    Value(JsonPath),
    Subject(JsonPath),
    Path(JsonPath),
}

/// Maps the users named in a call to subjects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SubjectMapper<'a> {
    pub(crate) issuer: &'a str,
    pub(crate) pseudonyms: &'a Pseudonyms,
    pub(crate) keeps: fn(&str) -> bool,
}

impl SubjectMapper<'_> {
    pub(crate) fn subject(&self, user: &str) -> String {
        if (self.keeps)(user) { user.to_owned() } else { self.pseudonyms.subject(self.issuer, user) }
    }
}

impl TryFrom<String> for Template {
    type Error = JsonPathError;

    fn try_from(text: String) -> Result<Self, JsonPathError> {
        let mut pieces = Vec::new();
        let mut rest = text.as_str();
        while let Some((before, from)) = rest.split_once('{') {
            let (place, after) = from.split_once('}').ok_or_else(|| JsonPathError::OpenBrace(text.clone()))?;
            pieces.push(TemplatePart::Text(before.to_owned()));
            pieces.push(match place.split_once('(').and_then(|(how, rest)| Some((how, rest.strip_suffix(')')?))) {
                Some(("subject", user)) => TemplatePart::Subject(user.to_owned().try_into()?),
                Some(("path", path)) => TemplatePart::Path(path.to_owned().try_into()?),
                Some(_) | None => TemplatePart::Value(place.to_owned().try_into()?),
            });
            rest = after;
        }
        pieces.push(TemplatePart::Text(rest.to_owned()));
        Ok(Self { pieces })
    }
}

impl Template {
    /// Returns the text; none when a place of it has no value.
    pub(crate) fn fill(&self, seen: &CallValues<'_>, subjects: SubjectMapper<'_>) -> Option<String> {
        let piece = |piece: &TemplatePart| match piece {
            TemplatePart::Text(text) => Some(text.clone()),
            TemplatePart::Value(place) => place.text(seen),
            TemplatePart::Subject(place) => place.text(seen).map(|user| subjects.subject(&user)),
            TemplatePart::Path(place) => place.path(seen),
        };
        self.pieces.iter().map(piece).collect()
    }

    /// Tells whether the text can be made before there is a result.
    pub(crate) fn is_of_intent(&self) -> bool {
        self.pieces.iter().all(|piece| match piece {
            TemplatePart::Text(_) => true,
            TemplatePart::Value(place) | TemplatePart::Subject(place) | TemplatePart::Path(place) => place.root != PathRoot::Result,
        })
    }

    /// Returns the places that name users.
    pub(crate) fn users(&self) -> impl Iterator<Item = &JsonPath> {
        self.pieces.iter().filter_map(|piece| match piece {
            TemplatePart::Subject(place) => Some(place),
            TemplatePart::Text(_) | TemplatePart::Value(_) | TemplatePart::Path(_) => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn place(text: &str) -> JsonPath {
        text.to_owned().try_into().unwrap()
    }

    fn found(text: &str, arguments: &Value) -> Value {
        let seen = CallValues { arguments, result: None, known: None, matched: None };
        json!(place(text).values(&seen))
    }

    #[test]
    fn a_step_goes_into_members_into_one_element_or_into_all_of_them() {
        let given = json!({"id": "A", "legs": [{"from": "X"}, {"from": "Y"}, {"to": "Z"}]});
        assert_eq!(found("arguments.id", &given), json!(["A"]));
        assert_eq!(found("arguments.legs.from", &given), json!(["X", "Y"]));
        assert_eq!(found("arguments.legs.0.from", &given), json!(["X"]));
        assert_eq!(found("arguments.legs.-1.to", &given), json!(["Z"]));
        assert_eq!(found("arguments.legs.-4", &given), json!([]));
        assert_eq!(found("arguments.none.at.all", &given), json!([]));
        assert_eq!(found("result.id", &given), json!([]));
    }

    #[test]
    fn a_template_takes_short_single_values_only() {
        let given = json!({"id": "A", "list": ["A", "B"], "long": "x".repeat(257), "line": "a\nb", "many": 7,
                           "path": format!("/home/ada/{}/.env", "deep/".repeat(60))});
        let seen = CallValues { arguments: &given, result: None, known: None, matched: None };
        let subjects = SubjectMapper { issuer: "i", pseudonyms: &Pseudonyms::AsGiven, keeps: |_| false };
        let fill = |text: &str| Template::try_from(text.to_owned()).unwrap().fill(&seen, subjects);
        assert_eq!(fill("x://{arguments.id}/{subject(arguments.many)}").as_deref(), Some("x://A/7"));
        let path = fill("file:{path(arguments.path)}").unwrap();
        assert!(path.len() < 270 && path.ends_with("/deep/.env"), "the end of a long path tells most: {path}");
        for without in ["{arguments.list}", "{arguments.long}", "{arguments.line}", "{arguments.none}", "{result.id}"] {
            assert_eq!(fill(without), None, "{without}");
        }
    }

    #[test]
    fn what_is_no_place_is_named() {
        let refused = |text: &str| Template::try_from(text.to_owned()).unwrap_err();
        assert_eq!(refused("a{argument.id}"), JsonPathError::Root("argument.id".to_owned()));
        assert_eq!(refused("a{arguments..id}"), JsonPathError::EmptyStep("arguments..id".to_owned()));
        assert_eq!(refused("a{arguments.id"), JsonPathError::OpenBrace("a{arguments.id".to_owned()));
    }
}
