//! Edits a JSON or TOML file by path, and keeps its comments, order and line endings.

use std::{fmt, path::Path};

use anyhow::{Context as _, Result, anyhow, bail};
use jsonc_parser::{
    ParseOptions,
    cst::{CstInputValue, CstObject, CstRootNode},
};
use serde_json::Value;
use toml_edit::{DocumentMut, Item, Table, TableLike};

/// JSON with comments and trailing commas, and nothing looser.
const JSON: ParseOptions = ParseOptions {
    allow_comments: true,
    allow_trailing_commas: true,
    allow_loose_object_property_names: false,
    allow_missing_commas: false,
    allow_single_quoted_strings: false,
    allow_hexadecimal_numbers: false,
    allow_unary_plus_numbers: false,
    allow_bare_decimal_point_numbers: false,
    allow_non_finite_numbers: false,
    allow_extended_string_escapes: false,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Toml,
}

pub(crate) struct Document {
    tree: Tree,
    has_crlf: bool,
}

enum Tree {
    Json(CstRootNode),
    Toml(DocumentMut),
}

/// Returns the value at a path of member names.
pub(crate) fn lookup<'a>(value: &'a Value, path: &[impl AsRef<str>]) -> Option<&'a Value> {
    path.iter()
        .try_fold(value, |value, name| value.get(name.as_ref()))
}

impl Document {
    /// Parses the text of a file, which may be missing. A byte-order mark is dropped.
    pub(crate) fn from_file(format: Format, file: &Path, text: Option<&str>) -> Result<Self> {
        Self::parse(format, text.unwrap_or(""))
            .with_context(|| format!("{} is not valid, so correct it first", file.display()))
    }

    pub(crate) fn parse(format: Format, text: &str) -> Result<Self> {
        let has_crlf = text.contains("\r\n");
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let tree = match format {
            Format::Json => {
                let root = CstRootNode::parse(&text, &JSON).map_err(|error| anyhow!("{error}"))?;
                root.object_value_or_create()
                    .context("expected an object")?;
                Tree::Json(root)
            }
            Format::Toml => Tree::Toml(text.parse().map_err(|error: toml_edit::TomlError| {
                // The error would quote the line, which may hold a secret.
                let line = error
                    .span()
                    .and_then(|span| text.get(..span.start))
                    .map_or(1, |before| before.matches('\n').count() + 1);
                anyhow!("{} on line {line}", error.message())
            })?),
        };
        Ok(Self { tree, has_crlf })
    }

    pub(crate) fn value(&self) -> Result<Value> {
        match &self.tree {
            Tree::Json(root) => root.to_serde_value().context("expected an object"),
            Tree::Toml(document) => Ok(serde_json::to_value(toml::from_str::<toml::Table>(
                &document.to_string(),
            )?)?),
        }
    }

    pub(crate) fn set(&mut self, path: &[impl AsRef<str>], value: &Value) -> Result<()> {
        let (parents, name) = split(path)?;
        match &mut self.tree {
            Tree::Json(root) => {
                let object = json_object(root, &parents)?;
                match object.get(name) {
                    Some(member) => member.set_value(json_input(value)),
                    None => drop(object.append(name, json_input(value))),
                }
            }
            Tree::Toml(document) => {
                let table = toml_table(document, &parents)?;
                let mut value = toml_value(value)?;
                match table.get_mut(name).and_then(Item::as_value_mut) {
                    Some(old) => {
                        *value.decor_mut() = old.decor().clone();
                        *old = value;
                    }
                    None => drop(table.insert(name, Item::Value(value))),
                }
            }
        }
        Ok(())
    }

    /// Removes a member, and the objects around it that have nothing else.
    pub(crate) fn remove(&mut self, path: &[impl AsRef<str>]) -> Result<()> {
        if lookup(&self.value()?, path).is_none() {
            return Ok(());
        }
        let (parents, name) = split(path)?;
        let is_empty = match &mut self.tree {
            Tree::Json(root) => {
                let object = json_object(root, &parents)?;
                object
                    .get(name)
                    .into_iter()
                    .for_each(|member| member.remove());
                object.properties().is_empty()
            }
            Tree::Toml(document) => {
                let table = toml_table(document, &parents)?;
                table.remove(name);
                table.is_empty()
            }
        };
        if is_empty && !parents.is_empty() {
            self.remove(parents.as_slice())
        } else {
            Ok(())
        }
    }

    /// Appends an object to a list.
    pub(crate) fn push(&mut self, path: &[&str], value: &Value) -> Result<()> {
        let (parents, name) = split(path)?;
        let not_a_list = || anyhow!("`{}` must be a list", path.join("."));
        match &mut self.tree {
            Tree::Json(root) => {
                json_object(root, &parents)?
                    .array_value_or_create(name)
                    .ok_or_else(not_a_list)?
                    .append(json_input(value));
            }
            Tree::Toml(document) => {
                let table = toml_table(document, &parents)?;
                if !table.contains_key(name) {
                    table.insert(name, Item::ArrayOfTables(toml_edit::ArrayOfTables::new()));
                }
                match (table.get_mut(name), toml_value(value)?) {
                    (Some(Item::ArrayOfTables(list)), toml_edit::Value::InlineTable(element)) => {
                        list.push(expanded(element))
                    }
                    (Some(Item::Value(toml_edit::Value::Array(list))), element) => {
                        list.push(element)
                    }
                    _ => return Err(not_a_list()),
                }
            }
        }
        Ok(())
    }

    /// Removes an element of a list, and the list with its last element.
    pub(crate) fn remove_element(&mut self, path: &[&str], position: usize) -> Result<()> {
        let length = lookup(&self.value()?, path)
            .and_then(Value::as_array)
            .map_or(0, Vec::len);
        if position >= length {
            bail!("`{}` has no element {position}", path.join("."));
        } else if length == 1 {
            return self.remove(path);
        }
        let (parents, name) = split(path)?;
        match &mut self.tree {
            Tree::Json(root) => {
                let elements = json_object(root, &parents)?
                    .array_value_or_set(name)
                    .elements();
                elements
                    .into_iter()
                    .nth(position)
                    .into_iter()
                    .for_each(|element| element.remove());
            }
            Tree::Toml(document) => match toml_table(document, &parents)?.get_mut(name) {
                Some(Item::ArrayOfTables(list)) => drop(list.remove(position)),
                Some(Item::Value(toml_edit::Value::Array(list))) => drop(list.remove(position)),
                _ => bail!("`{}` must be a list", path.join(".")),
            },
        }
        Ok(())
    }
}

impl fmt::Display for Document {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match &self.tree {
            Tree::Json(root) => root.to_string(),
            Tree::Toml(document) => document.to_string(),
        };
        out.write_str(&if self.has_crlf {
            text.replace('\n', "\r\n")
        } else {
            text
        })
    }
}

fn split(path: &[impl AsRef<str>]) -> Result<(Vec<&str>, &str)> {
    let (name, parents) = path.split_last().context("a path is empty")?;
    Ok((parents.iter().map(AsRef::as_ref).collect(), name.as_ref()))
}

fn json_object(root: &CstRootNode, path: &[&str]) -> Result<CstObject> {
    let inner = |object: CstObject, name: &&str| {
        object
            .object_value_or_create(name)
            .with_context(|| format!("`{name}` must be an object"))
    };
    path.iter().try_fold(root.object_value_or_set(), inner)
}

fn json_input(value: &Value) -> CstInputValue {
    match value {
        Value::Null => CstInputValue::Null,
        Value::Bool(flag) => CstInputValue::Bool(*flag),
        Value::Number(number) => CstInputValue::Number(number.to_string()),
        Value::String(text) => CstInputValue::String(text.clone()),
        Value::Array(elements) => CstInputValue::Array(elements.iter().map(json_input).collect()),
        Value::Object(members) => CstInputValue::Object(
            members
                .iter()
                .map(|(name, value)| (name.clone(), json_input(value)))
                .collect(),
        ),
    }
}

fn toml_table<'a>(document: &'a mut DocumentMut, path: &[&str]) -> Result<&'a mut dyn TableLike> {
    let mut table: &mut dyn TableLike = document.as_table_mut();
    for name in path {
        if !table.contains_key(name) {
            let mut new = Table::new();
            new.set_implicit(true);
            table.insert(name, Item::Table(new));
        }
        table = table
            .get_mut(name)
            .and_then(Item::as_table_like_mut)
            .with_context(|| format!("`{name}` must be a table"))?;
    }
    Ok(table)
}

pub(crate) fn toml_value(value: &Value) -> Result<toml_edit::Value> {
    Ok(toml::Value::try_from(value)?.to_string().parse()?)
}

/// Gives a table a header, as it does to the tables in its lists.
fn expanded(inline: toml_edit::InlineTable) -> Table {
    let mut table = inline.into_table();
    for (_, item) in table.iter_mut() {
        *item = std::mem::take(item)
            .into_array_of_tables()
            .map_or_else(|other| other, Item::ArrayOfTables);
    }
    table.fmt();
    table
}
