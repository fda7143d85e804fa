//! Adds a caller and a tool map to a relay's configuration, and removes the caller again.

use std::{
    net::SocketAddr,
    path::{self, Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::{Value, json};
use toml_edit::{Array, DocumentMut, Item};

use crate::{
    agent::Agent,
    document::{Document, Format, lookup, toml_value},
    file_change::{FileChange, read},
    token::Token,
};

const DEFAULT_ADDRESS: &str = "127.0.0.1:7460";

/// A relay's configuration file.
#[derive(Debug)]
pub struct RelayConfig {
    pub path: PathBuf,
    text: String,
    value: Value,
}

/// The caller of one agent of one person. The relay gets only digests of its tokens.
#[derive(Clone, Debug)]
pub struct NewCaller {
    /// Also the id of its agent.
    pub name: String,
    pub tenant: String,
    pub subject: String,
    /// The identity provider that issues the subject.
    pub issuer: Option<String>,
    pub token: Token,
}

impl NewCaller {
    /// Returns its `[[caller]]` table.
    ///
    /// # Errors
    /// A name cannot be written as TOML.
    pub fn to_toml(&self) -> Result<String> {
        let line = |(key, value): (&str, Value)| Ok(format!("{key} = {}\n", toml_value(&value)?));
        Ok(format!(
            "[[caller]]\n{}",
            self.keys()
                .into_iter()
                .map(line)
                .collect::<Result<String>>()?
        ))
    }

    fn keys(&self) -> Vec<(&'static str, Value)> {
        let mut keys = vec![
            ("name", json!(self.name)),
            ("tenant", json!(self.tenant)),
            ("agents", json!([self.name])),
            ("subjects", json!([self.subject])),
            ("token_sha256", json!(hex::encode(self.token.sha256()))),
            (
                "telemetry_token_sha256",
                json!(hex::encode(self.token.for_telemetry().sha256())),
            ),
        ];
        keys.extend(self.issuer.as_ref().map(|issuer| ("issuer", json!(issuer))));
        keys
    }
}

impl RelayConfig {
    /// Returns the directory of the development cluster that the relay belongs to.
    pub fn cluster_directory(&self) -> Option<&Path> {
        let root = self.path.ancestors().nth(2)?;
        root.join("cluster.json").is_file().then_some(root)
    }

    /// # Errors
    /// The file cannot be read, or is not TOML.
    pub fn read(path: &Path) -> Result<Self> {
        let text = read(path)?
            .with_context(|| format!("there is no relay configuration {}", path.display()))?;
        let value = Document::from_file(Format::Toml, path, Some(&text))?.value()?;
        Ok(Self {
            path: path::absolute(path)?,
            text,
            value,
        })
    }

    /// Returns the URL of the relay; `None` if it serves other machines, which need one of its host
    /// names.
    ///
    /// # Errors
    /// `listen.http` is not an address.
    pub fn address(&self) -> Result<Option<String>> {
        let given =
            lookup(&self.value, &["listen", "http"]).map_or(Some(DEFAULT_ADDRESS), Value::as_str);
        let address: Option<SocketAddr> = given.and_then(|address| address.parse().ok());
        let address = address.with_context(|| {
            format!(
                "{}: `listen.http` must be an address like {DEFAULT_ADDRESS}",
                self.path.display()
            )
        })?;
        Ok(address
            .ip()
            .is_loopback()
            .then(|| format!("http://{address}")))
    }

    /// Returns the given tenant, or the only one.
    ///
    /// # Errors
    /// The relay does not serve that tenant, or serves several.
    pub fn tenant(&self, given: Option<&str>) -> Result<String> {
        let ids: Vec<_> = self
            .tables("tenant")
            .iter()
            .filter_map(|tenant| tenant.get("id")?.as_str())
            .collect();
        match (given, ids.as_slice()) {
            (Some(given), _) if ids.contains(&given) => Ok(given.to_owned()),
            (None, [only]) => Ok((*only).to_owned()),
            _ => bail!(
                "{} has the tenants {ids:?}: choose one with --tenant",
                self.path.display()
            ),
        }
    }

    /// Plans to add the agent's tool map and the caller. `replaced` is a caller of an earlier
    /// installation.
    ///
    /// # Errors
    /// A caller of that name has another token.
    pub fn with_caller(
        &self,
        agent: Agent,
        caller: &NewCaller,
        replaced: Option<&str>,
    ) -> Result<FileChange> {
        let digest = hex::encode(caller.token.sha256());
        let has_token = |table: &Value| {
            table
                .get("token_sha256")
                .is_some_and(|known| *known == digest)
        };
        let is_ours =
            |table: &Value| has_token(table) || replaced.is_some_and(|name| has_name(table, name));
        ensure!(
            self.tables("caller")
                .iter()
                .all(|table| is_ours(table) || !has_name(table, &caller.name)),
            "{} has a caller {:?} with another token: remove it, choose another --name, or give \
             its --token-file",
            self.path.display(),
            caller.name
        );

        let mut document = self.parse()?;
        let tenants = self.tables_mut(&mut document, "tenant")?;
        let tenant = tenants
            .iter_mut()
            .find(|tenant| tenant.get("id").and_then(Item::as_str) == Some(&caller.tenant));
        let tools = tenant
            .context("the tenant is missing")?
            .entry("tools")
            .or_insert(toml_edit::value(Array::new()));
        let tools = tools
            .as_array_mut()
            .with_context(|| format!("{}: `tools` must be a list", self.path.display()))?;

        let has_map = tools.iter().any(|name| {
            name.as_str()
                .is_some_and(|name| name.trim_start_matches("log:") == agent.name())
        });
        if !has_map {
            // Later maps override earlier ones, and the user's own must stay in force.
            let is_one_line = !tools.to_string().contains('\n');
            tools.insert(0, agent.name());
            if is_one_line {
                tools.fmt();
            }
        }

        let Some(position) = self.tables("caller").iter().position(is_ours) else {
            return Ok(self.change(&format!(
                "{}\n\n{}",
                document.to_string().trim_end(),
                caller.to_toml()?
            )));
        };

        // Keys that somebody has added stay.
        let table = self
            .tables_mut(&mut document, "caller")?
            .get_mut(position)
            .context("the caller is missing")?;
        for (key, value) in caller.keys() {
            table.insert(key, toml_edit::value(toml_value(&value)?));
        }
        Ok(self.change(&document.to_string()))
    }

    /// Plans to remove a caller. The tool map stays, because others may need it by now.
    ///
    /// # Errors
    /// The callers are not `[[caller]]` tables.
    pub fn without_caller(&self, name: &str) -> Result<FileChange> {
        let mut document = Document::parse(Format::Toml, &self.text)?;
        let after = match self
            .tables("caller")
            .iter()
            .position(|table| has_name(table, name))
        {
            Some(position) => document
                .remove_element(&["caller"], position)
                .map(|()| document.to_string())?,
            None => self.text.clone(),
        };
        Ok(FileChange {
            path: self.path.clone(),
            before: Some(self.text.clone()),
            after: Some(after),
        })
    }

    fn parse(&self) -> Result<DocumentMut> {
        let mut document: DocumentMut = self
            .text
            .trim_start_matches('\u{feff}')
            .replace("\r\n", "\n")
            .parse()?;
        // A header cannot add to a list that is written inline.
        if document.contains_key("caller") {
            self.tables_mut(&mut document, "caller")?;
        }
        Ok(document)
    }

    fn change(&self, after: &str) -> FileChange {
        let after = if self.text.contains("\r\n") {
            after.replace('\n', "\r\n")
        } else {
            after.to_owned()
        };
        FileChange {
            path: self.path.clone(),
            before: Some(self.text.clone()),
            after: Some(after),
        }
    }

    fn tables(&self, name: &str) -> &[Value] {
        self.value
            .get(name)
            .and_then(Value::as_array)
            .map_or(&[], Vec::as_slice)
    }

    fn tables_mut<'a>(
        &self,
        document: &'a mut DocumentMut,
        name: &str,
    ) -> Result<&'a mut toml_edit::ArrayOfTables> {
        let tables = document
            .get_mut(name)
            .and_then(Item::as_array_of_tables_mut);
        tables.with_context(|| {
            format!(
                "{}: write each {name} as a table with the header [[{name}]]",
                self.path.display()
            )
        })
    }
}

fn has_name(table: &Value, name: &str) -> bool {
    table.get("name").is_some_and(|known| known == name)
}
