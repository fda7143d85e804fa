//! Texts with JSON paths in braces, such as the URIs and tags of a map.

use serde::Deserialize;
use serde_json::Value;

use super::{
    CallValues, Join, JsonPath, JsonPathError, PathRoot, Row, VALUE_BYTES_MAX, is_name, scalar,
};
use crate::{
    pseudonym::Pseudonyms,
    workspace::{FilePath, PATH_BYTES_MAX, Workspace},
};

/// The most texts that lists in one template expand to.
const EXPANSIONS_MAX: usize = 100_000;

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

/// The same with the elements that each text comes from, and with those that give none.
pub(crate) struct RowExpansion<'t> {
    pub(crate) rows: Vec<Row>,
    pub(crate) unreadable: Option<&'t JsonPath>,
    /// Its lists are too long, so one `?` stands for all of their values.
    pub(crate) is_cut: bool,
}

impl<'t> From<RowExpansion<'t>> for Expansion<'t> {
    fn from(expansion: RowExpansion<'t>) -> Self {
        let rows = expansion.rows.into_iter().filter(|row| !row.is_blank());
        Self {
            texts: rows.map(|row| row.text).collect(),
            unreadable: expansion.unreadable,
        }
    }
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
    /// A value that cannot be a name becomes `?`.
    pub(crate) fn fill_all(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> Expansion<'_> {
        self.fill_rows(call, subjects).into()
    }

    /// Like [`Self::fill_all`], for texts that are joined with others.
    pub(crate) fn fill_rows(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> RowExpansion<'_> {
        self.expand(call, subjects, |path| path_name(path, call.workspace))
    }

    /// Returns the files that a `file:` URI names.
    pub(crate) fn files(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
    ) -> Vec<FilePath> {
        let uris = Expansion::from(self.expand(call, subjects, str::to_owned)).texts;
        let written = uris.iter().filter_map(|uri| uri.strip_prefix("file:"));
        written.map(|path| call.workspace.resolve(path)).collect()
    }

    fn expand(
        &self,
        call: &CallValues<'_>,
        subjects: SubjectMapper<'_>,
        spell: impl Fn(&str) -> String,
    ) -> RowExpansion<'_> {
        let mut rows = vec![Row::default()];
        let mut unreadable = None;
        let mut is_cut = false;
        for piece in &self.pieces {
            let path = match piece {
                TemplatePart::Text(text) => {
                    rows.iter_mut().for_each(|row| row.text.push_str(text));
                    continue;
                }
                TemplatePart::Value(path)
                | TemplatePart::Subject(path)
                | TemplatePart::Path(path) => path,
            };

            let mut is_readable = !path.is_ambiguous(call);
            let values = path.rows(call, |value: &Value| {
                let text = match piece {
                    TemplatePart::Path(_) => value.as_str().map(|written| {
                        is_readable &= !may_be_cut(written, call.workspace);
                        spell(written)
                    }),
                    TemplatePart::Subject(_) => scalar(value)
                        .filter(|user| is_name(user))
                        .map(|user| subjects.subject(&user)),
                    TemplatePart::Value(_) | TemplatePart::Text(_) => {
                        scalar(value).filter(|text| is_name(text))
                    }
                };
                is_readable &= text.is_some();
                text
            });

            // Separate lists multiply, so the caller could otherwise make the expansion huge.
            let join = Join::new(&rows, values);
            let pairs = || {
                rows.iter().enumerate().flat_map(|(position, row)| {
                    join.partners(position, row).map(move |value| (row, value))
                })
            };
            if pairs().nth(EXPANSIONS_MAX).is_some() {
                (is_cut, is_readable) = (true, false);
                rows.iter_mut().for_each(|row| row.text.push('?'));
            } else {
                let joined = pairs().map(|(row, value)| row.followed_by(value));
                rows = joined.collect();
            }

            if !is_readable {
                unreadable = unreadable.or(Some(path));
            }
        }
        RowExpansion {
            rows,
            unreadable,
            is_cut,
        }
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
