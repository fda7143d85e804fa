//! JSON paths into a call's arguments and result.

mod rows;
mod template;

use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

pub(crate) use self::{
    rows::{Join, Row},
    template::{SubjectMapper, Template},
};
use crate::{result, workspace::Workspace};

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
    /// What paths are resolved against.
    pub(crate) workspace: &'a Workspace,
}

/// A JSON path, such as `result.payment_history.amount`.
///
/// A step into a list is a number, from the end when it is negative; any other step goes into every
/// element.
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
        if steps.iter().any(String::is_empty) {
            Err(JsonPathError::EmptyStep(text))
        } else {
            Ok(Self { root, steps })
        }
    }
}

impl std::fmt::Display for JsonPath {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self.root {
            PathRoot::Arguments => "arguments",
            PathRoot::Result => "result",
            PathRoot::Known => "known",
            PathRoot::Match => "match",
        })?;
        self.steps
            .iter()
            .try_for_each(|step| write!(out, ".{step}"))
    }
}

impl JsonPath {
    /// Returns the same place of another root.
    pub(crate) fn with_root(&self, root: PathRoot) -> Self {
        Self {
            root,
            steps: self.steps.clone(),
        }
    }

    /// Returns the path of its first steps.
    pub(crate) fn parent(&self, depth: usize) -> Self {
        Self {
            root: self.root,
            steps: self.steps.split_at(depth).0.to_vec(),
        }
    }

    /// Returns the value that the path begins at, and the steps from there.
    ///
    /// Some servers and frameworks wrap a result as `{"result": ...}`, and others do not. So a path
    /// finds its values with that step or without it.
    fn start<'a>(&self, call: &CallValues<'a>) -> Option<(&'a Value, &[String])> {
        let steps = self.steps.as_slice();
        let root = match self.root {
            PathRoot::Arguments => return Some((call.arguments, steps)),
            PathRoot::Match => return Some((call.matched?, steps)),
            PathRoot::Result => call.result?,
            PathRoot::Known => call.known?,
        };

        let inner_steps = result::steps_in_wrapper(steps);
        if let Some(inner) = result::unwrapped(root) {
            return Some((inner, inner_steps.unwrap_or(steps)));
        }

        // `result.result` may also mean a member that this record lacks.
        let lacks_wrapper = |rest: &&[String]| {
            (root.is_array() || !rest.is_empty()) && !has_first_step(root, steps)
        };
        Some((root, inner_steps.filter(lacks_wrapper).unwrap_or(steps)))
    }

    /// Returns every value at the place.
    pub(crate) fn values<'a>(&self, call: &CallValues<'a>) -> Vec<&'a Value> {
        let Some((root, steps)) = self.start(call) else {
            return Vec::new();
        };

        let mut found = vec![root];
        for step in steps {
            found = found
                .into_iter()
                .flat_map(|value| inside(value, step))
                .collect();
        }
        found
    }

    /// Returns the values at the place, with the elements of lists in place of the lists. Null
    /// counts as missing.
    pub(crate) fn elements<'a>(&self, call: &CallValues<'a>) -> Vec<&'a Value> {
        let values = self
            .values(call)
            .into_iter()
            .filter(|value| !value.is_null());
        values
            .flat_map(|value| {
                value
                    .as_array()
                    .map_or(std::slice::from_ref(value), Vec::as_slice)
            })
            .collect()
    }

    /// Returns whether the call has no value at the place. An empty list is a value.
    pub(crate) fn is_missing(&self, call: &CallValues<'_>) -> bool {
        self.values(call)
            .iter()
            .all(|value| value.is_null() || value.as_str() == Some(""))
    }

    /// Returns whether the place is in the elements of a list that has none.
    pub(crate) fn is_in_empty_list(&self, call: &CallValues<'_>) -> bool {
        (1..self.steps.len()).any(|depth| {
            self.parent(depth)
                .values(call)
                .iter()
                .any(|value| value.as_array().is_some_and(Vec::is_empty))
        })
    }

    /// Returns whether some element of a list on the way has no value at the place.
    pub(crate) fn has_gap(&self, call: &CallValues<'_>) -> bool {
        let is_absent = |value: &&Value| value.is_null() || value.as_str() == Some("");
        self.steps.iter().enumerate().any(|(depth, step)| {
            let holders = self.parent(depth).elements(call);
            let lacks_step = |holder: &&Value| inside(holder, step).iter().all(is_absent);
            step.parse::<isize>().is_err() && holders.len() > 1 && holders.iter().any(lacks_step)
        })
    }

    /// Returns whether a member on the way has a twin that differs only in case. Some tools would
    /// read the other.
    pub(crate) fn is_ambiguous(&self, call: &CallValues<'_>) -> bool {
        self.steps.iter().enumerate().any(|(depth, step)| {
            let mut objects = self
                .parent(depth)
                .elements(call)
                .into_iter()
                .filter_map(Value::as_object);
            objects.any(|members| members.keys().any(|name| differs_only_in_case(name, step)))
        })
    }

    /// Returns whether its first step leads anywhere.
    pub(crate) fn has_first_step(&self, call: &CallValues<'_>) -> bool {
        self.start(call)
            .is_some_and(|(root, steps)| has_first_step(root, steps))
    }

    /// Returns whether a list or an object on the way has data, and none that the path can read.
    pub(crate) fn misses_data(&self, call: &CallValues<'_>) -> bool {
        self.start(call)
            .is_some_and(|(root, steps)| misses_data(root, steps))
    }

    /// Returns a row for each value at the place, with `?` unless it is short enough to be a name.
    pub(crate) fn names(&self, call: &CallValues<'_>) -> Vec<Row> {
        self.rows(call, |value| scalar(value).filter(|text| is_name(text)))
    }

    /// Returns every text at the place, also inside of structures.
    pub(crate) fn texts<'a>(&self, call: &CallValues<'a>) -> Vec<&'a str> {
        let mut texts = Vec::new();
        let mut values = self.values(call);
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

/// Returns whether a parser that ignores case would take one name for another. Go's also takes the
/// Kelvin sign for a k, and the long s for an s.
pub fn differs_only_in_case(name: &str, other: &str) -> bool {
    fn folded(text: &str) -> impl Iterator<Item = char> {
        text.chars()
            .flat_map(char::to_lowercase)
            .flat_map(char::to_uppercase)
    }
    name != other && folded(name).eq(folded(other))
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.len() <= VALUE_BYTES_MAX && !text.chars().any(char::is_control)
}

fn has_first_step(root: &Value, steps: &[String]) -> bool {
    steps
        .first()
        .is_some_and(|step| !inside(root, step).is_empty())
}

fn misses_data(value: &Value, steps: &[String]) -> bool {
    let is_structure = |value: &Value| value.is_array() || value.is_object();
    match (value, steps) {
        (Value::Array(items), []) => items
            .iter()
            .any(|item| is_structure(item) && !result::is_empty(item)),
        // Single elements may lack a member, so one that can be read is enough.
        (Value::Array(items), [step, ..]) if step.parse::<isize>().is_err() => {
            let mut filled = items.iter().filter(|it| !result::is_empty(it)).peekable();
            filled.peek().is_some() && filled.all(|it| !is_structure(it) || misses_data(it, steps))
        }
        (Value::Array(_) | Value::Object(_), [step, rest @ ..]) => {
            match inside(value, step).first() {
                Some(member) => misses_data(member, rest),
                None => value.is_object() && !result::is_empty(value),
            }
        }
        (Value::Object(_), []) => !result::is_empty(value),
        // JSON that was cut off, or encoded once more.
        (Value::String(text), _) => result::looks_like_json(text),
        (Value::Null | Value::Bool(_) | Value::Number(_), _) => false,
    }
}

fn inside<'a>(value: &'a Value, step: &str) -> Vec<&'a Value> {
    match value {
        Value::Object(members) => members.get(step).into_iter().collect(),
        Value::Array(items) => match step.parse::<isize>() {
            Ok(number) => {
                let from_end = || items.len().checked_sub(number.unsigned_abs());
                let at = if number < 0 {
                    from_end()
                } else {
                    usize::try_from(number).ok()
                };
                at.and_then(|at| items.get(at)).into_iter().collect()
            }
            Err(_) => items.iter().flat_map(|item| inside(item, step)).collect(),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pseudonym::Pseudonyms;

    fn place(text: &str) -> JsonPath {
        text.to_owned().try_into().unwrap()
    }

    fn found(text: &str, arguments: &Value) -> Value {
        let seen = CallValues {
            arguments,
            result: None,
            known: None,
            matched: None,
            workspace: &Workspace::default(),
        };
        json!(place(text).values(&seen))
    }

    #[test]
    fn path_selects_members_elements_or_all() {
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
    fn template_takes_short_single_values_only() {
        let given = json!({"id": "A", "list": ["A", "B"], "long": "x".repeat(257), "line": "a\nb", "many": 7,
                           "path": format!("/srv/{}/.env", "deep/".repeat(60))});
        let seen = CallValues {
            arguments: &given,
            result: None,
            known: None,
            matched: None,
            workspace: &Workspace::default(),
        };
        let subjects = SubjectMapper {
            issuer: "i",
            pseudonyms: &Pseudonyms::AsGiven,
            keeps: |_| false,
        };
        let fill = |text: &str| {
            Template::try_from(text.to_owned())
                .unwrap()
                .fill(&seen, subjects)
        };
        assert_eq!(
            fill("x://{arguments.id}/{subject(arguments.many)}").as_deref(),
            Some("x://A/7")
        );
        assert_eq!(
            fill("file:{path(arguments.path)}"),
            Some(format!("file:/srv/{}.env", "deep/".repeat(60)))
        );
        for without in [
            "{arguments.list}",
            "{arguments.long}",
            "{arguments.line}",
            "{arguments.none}",
            "{result.id}",
        ] {
            assert_eq!(fill(without), None, "{without}");
        }
    }

    #[test]
    fn invalid_path_error_names_the_fault() {
        let refused = |text: &str| Template::try_from(text.to_owned()).unwrap_err();
        assert_eq!(
            refused("a{argument.id}"),
            JsonPathError::Root("argument.id".to_owned())
        );
        assert_eq!(
            refused("a{arguments..id}"),
            JsonPathError::EmptyStep("arguments..id".to_owned())
        );
        assert_eq!(
            refused("a{arguments.id"),
            JsonPathError::OpenBrace("a{arguments.id".to_owned())
        );
    }
}
