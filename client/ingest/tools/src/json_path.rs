//! JSON paths into a call's arguments and result, and templates that interpolate them.

use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use crate::{
    pseudonym::Pseudonyms,
    workspace::{FilePath, PATH_BYTES_MAX, Workspace},
};

/// Longest value that enters an event, in bytes: what is longer is content, not a name.
const VALUE_BYTES_MAX: usize = 256;

/// The most texts that lists in one template expand to.
const EXPANSIONS_MAX: usize = 100_000;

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

    /// Returns every value at the place.
    pub(crate) fn values<'a>(&self, call: &CallValues<'a>) -> Vec<&'a Value> {
        let root = match self.root {
            PathRoot::Arguments => Some(call.arguments),
            PathRoot::Result => call.result,
            PathRoot::Known => call.known,
            PathRoot::Match => call.matched,
        };
        let mut found: Vec<&Value> = root.into_iter().collect();
        for step in &self.steps {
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

    /// Returns the texts, numbers and flags at the place that are short enough to be names.
    pub(crate) fn names(&self, call: &CallValues<'_>) -> Vec<String> {
        self.elements(call)
            .into_iter()
            .filter_map(scalar)
            .filter(|text| is_name(text))
            .collect()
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

/// Returns a file's one name. One that is too long keeps its end, which rules may still deny.
fn path_name(path: &str, workspace: &Workspace) -> String {
    let name = workspace.spell(path).replace(char::is_control, "?");
    if name.len() <= PATH_BYTES_MAX {
        return name;
    }

    let (_, end) = name.split_at(name.ceil_char_boundary(name.len() - VALUE_BYTES_MAX));
    format!("?{end}")
}

/// Returns whether a path's name may lack its beginning, on which a rule may depend.
fn may_be_cut(path: &str, workspace: &Workspace) -> bool {
    workspace.is_too_deep(path) || workspace.spell(path).len() > PATH_BYTES_MAX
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

/// A string with JSON paths in braces. `{subject(PATH)}` expands to the subject of the user named
/// there, and `{path(PATH)}` to a normalized file path.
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

/// The texts of a template.
pub(crate) struct Expansion<'t> {
    pub(crate) texts: Vec<String>,
    /// The first place whose value cannot be a name, or is ambiguous.
    pub(crate) unreadable: Option<&'t JsonPath>,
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
        if (self.keeps)(user) {
            user.to_owned()
        } else {
            self.pseudonyms.subject(self.issuer, user)
        }
    }
}

impl TryFrom<String> for Template {
    type Error = JsonPathError;

    fn try_from(text: String) -> Result<Self, JsonPathError> {
        let mut pieces = Vec::new();
        let mut rest = text.as_str();
        while let Some((before, from)) = rest.split_once('{') {
            let (place, after) = from
                .split_once('}')
                .ok_or_else(|| JsonPathError::OpenBrace(text.clone()))?;
            pieces.push(TemplatePart::Text(before.to_owned()));
            pieces.push(
                match place
                    .split_once('(')
                    .and_then(|(how, rest)| Some((how, rest.strip_suffix(')')?)))
                {
                    Some(("subject", user)) => TemplatePart::Subject(user.to_owned().try_into()?),
                    Some(("path", path)) => TemplatePart::Path(path.to_owned().try_into()?),
                    Some(_) | None => TemplatePart::Value(place.to_owned().try_into()?),
                },
            );
            rest = after;
        }
        pieces.push(TemplatePart::Text(rest.to_owned()));
        Ok(Self { pieces })
    }
}

impl Template {
    /// Returns the text; none unless every place of it has one readable value.
    pub(crate) fn fill(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> Option<String> {
        let Expansion {
            mut texts,
            unreadable,
        } = self.fill_all(call, subjects);
        texts
            .pop()
            .filter(|_| texts.is_empty() && unreadable.is_none())
    }

    /// Returns one text for each element of the lists that it names; none if a place has no value.
    /// Lists of one length are read side by side. A value that cannot be a name becomes `?`.
    pub(crate) fn fill_all(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> Expansion<'_> {
        self.expand(call, subjects, |path| path_name(path, call.workspace))
    }

    /// Returns the files that a `file:` URI names.
    pub(crate) fn files(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> Vec<FilePath> {
        let uris = self.expand(call, subjects, str::to_owned).texts;
        let written = uris.iter().filter_map(|uri| uri.strip_prefix("file:"));
        written.map(|path| call.workspace.resolve(path)).collect()
    }

    fn expand(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
        spell: impl Fn(&str) -> String,
    ) -> Expansion<'_> {
        let mut texts = vec![String::new()];
        let mut unreadable = None;
        for piece in &self.pieces {
            let path = match piece {
                TemplatePart::Text(text) => {
                    texts.iter_mut().for_each(|so_far| so_far.push_str(text));
                    continue;
                }
                TemplatePart::Value(path)
                | TemplatePart::Subject(path)
                | TemplatePart::Path(path) => path,
            };

            let read = |value: &Value| match piece {
                TemplatePart::Path(_) => value.as_str().map(&spell),
                TemplatePart::Subject(_) => scalar(value)
                    .filter(|user| is_name(user))
                    .map(|user| subjects.subject(&user)),
                TemplatePart::Value(_) | TemplatePart::Text(_) => {
                    scalar(value).filter(|text| is_name(text))
                }
            };
            let elements = if path.is_missing(call) {
                Vec::new()
            } else {
                path.elements(call)
            };
            let mut written = elements.iter().filter_map(|value| value.as_str());
            let has_cut_path = matches!(piece, TemplatePart::Path(_))
                && written.any(|text| may_be_cut(text, call.workspace));

            // Lists of different lengths multiply, so the caller could otherwise make the expansion
            // huge.
            let is_too_many = texts.len() != elements.len()
                && texts.len().saturating_mul(elements.len()) > EXPANSIONS_MAX;
            let values: Vec<_> = if is_too_many {
                vec![None]
            } else {
                elements.into_iter().map(read).collect()
            };
            if values.contains(&None) || has_cut_path || path.is_ambiguous(call) {
                unreadable = unreadable.or(Some(path));
            }

            let join = |text: &String, value: &Option<String>| {
                format!("{text}{}", value.as_deref().unwrap_or("?"))
            };
            texts = match texts.len() == values.len() {
                true => texts
                    .iter()
                    .zip(&values)
                    .map(|(text, value)| join(text, value))
                    .collect(),
                false => texts
                    .iter()
                    .flat_map(|text| values.iter().map(move |value| join(text, value)))
                    .collect(),
            };
        }
        Expansion { texts, unreadable }
    }

    /// Returns the places in the call's arguments.
    pub(crate) fn arguments(&self) -> impl Iterator<Item = &JsonPath> {
        self.paths().filter(|path| path.root == PathRoot::Arguments)
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = &JsonPath> {
        self.pieces.iter().filter_map(|piece| match piece {
            TemplatePart::Value(path) | TemplatePart::Subject(path) | TemplatePart::Path(path) => {
                Some(path)
            }
            TemplatePart::Text(_) => None,
        })
    }

    /// Returns the text with `?` for every value.
    pub(crate) fn without_values(&self) -> String {
        self.pieces
            .iter()
            .map(|piece| {
                if let TemplatePart::Text(text) = piece {
                    text
                } else {
                    "?"
                }
            })
            .collect()
    }

    /// Returns whether some values could give a text.
    pub(crate) fn may_be(&self, text: &str) -> bool {
        proofline_format::matches_glob(&self.without_values().replace('?', "*"), text)
    }

    /// Tells whether the text can be made before there is a result.
    pub(crate) fn is_of_intent(&self) -> bool {
        self.pieces.iter().all(|piece| match piece {
            TemplatePart::Text(_) => true,
            TemplatePart::Value(path) | TemplatePart::Subject(path) | TemplatePart::Path(path) => {
                path.root != PathRoot::Result
            }
        })
    }

    /// Returns the places that name users.
    pub(crate) fn users(&self) -> impl Iterator<Item = &JsonPath> {
        self.pieces.iter().filter_map(|piece| match piece {
            TemplatePart::Subject(path) => Some(path),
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
