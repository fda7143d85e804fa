//! Puts the settings into the user's file, and takes them out again.
//!
//! A record beside the token says what the file was before. A file that nobody has changed since
//! gets its old bytes back; from any other, only what was added is removed.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    agent::{Agent, Locations},
    codex_trust,
    document::{Document, lookup},
    file_change::{FileChange, read},
    hook::Hook,
    settings::Settings,
};

/// The changes that connect an agent, or disconnect it.
#[derive(Debug)]
pub struct Installation {
    pub settings: FileChange,
    /// Written before the settings when connecting, and removed after them, so that an interrupted
    /// command can be undone or repeated.
    pub record: FileChange,
    /// The caller that the earlier installation added to a relay's configuration.
    pub earlier_caller: Option<RegisteredCaller>,
    /// The setting by which the agent's telemetry goes elsewhere, and which was left alone.
    pub other_telemetry: Option<String>,
}

/// A caller in a relay's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisteredCaller {
    pub config: PathBuf,
    pub name: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    original: Option<String>,
    written_sha256: String,
    replaced: Vec<ReplacedValue>,
    caller: Option<RegisteredCaller>,
}

#[derive(Serialize, Deserialize)]
struct ReplacedValue {
    path: Vec<String>,
    before: Option<Value>,
    after: Value,
}

impl Installation {
    /// Plans to install the settings, in place of any that were installed or pasted earlier.
    ///
    /// # Errors
    /// A file cannot be read, or does not have the form that the agent expects.
    pub fn connect(
        locations: &Locations,
        settings: &Settings,
        caller: Option<RegisteredCaller>,
    ) -> Result<Self> {
        let file = &locations.settings;
        let earlier = Record::read(locations)?;
        let current = read(file)?;

        // An earlier installation is reverted first, so that `--undo` restores the user's own file.
        let original = match &earlier {
            Some(record) => record.revert(locations, current.as_deref())?,
            None => current.clone(),
        };
        let mut document =
            Document::from_file(locations.agent.format(), file, original.as_deref())?;

        // Telemetry that already goes elsewhere is left alone.
        let other_telemetry = settings.other_destination(&document.value()?);
        let mut settings = settings.clone();
        if other_telemetry.is_some() {
            settings.telemetry = None;
        }

        let replaced = install(&mut document, file, &settings)
            .with_context(|| format!("cannot change {}", file.display()))?;
        let written = document.to_string();
        let record = Record {
            original,
            written_sha256: sha256(&written),
            replaced,
            caller,
        };

        Ok(Self {
            settings: FileChange {
                path: file.clone(),
                before: current,
                after: Some(written),
            },
            record: FileChange::new(
                Record::path(locations),
                Some(serde_json::to_string_pretty(&record)?),
            )?,
            earlier_caller: earlier.and_then(|record| record.caller),
            other_telemetry,
        })
    }

    /// Plans to remove what [`Self::connect`] installed. Without a record, it removes the hooks.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub fn undo(locations: &Locations) -> Result<Self> {
        let record = Record::read(locations)?.unwrap_or_default();
        let current = read(&locations.settings)?;
        let after = record.revert(locations, current.as_deref())?;

        Ok(Self {
            settings: FileChange {
                path: locations.settings.clone(),
                before: current,
                after,
            },
            record: FileChange::new(Record::path(locations), None)?,
            earlier_caller: record.caller,
            other_telemetry: None,
        })
    }
}

impl Record {
    fn path(locations: &Locations) -> PathBuf {
        locations
            .state
            .join(format!("{}.json", locations.agent.name()))
    }

    fn read(locations: &Locations) -> Result<Option<Self>> {
        let path = Self::path(locations);
        let damaged = || {
            format!(
                "{} is damaged. Without it, `--undo` removes only the hooks",
                path.display()
            )
        };
        read(&path)?
            .map(|text| serde_json::from_str(&text).with_context(damaged))
            .transpose()
    }

    fn revert(&self, locations: &Locations, current: Option<&str>) -> Result<Option<String>> {
        let Some(current) = current else {
            return Ok(None);
        };
        if sha256(current) == self.written_sha256 {
            return Ok(self.original.clone());
        }

        let mut document =
            Document::from_file(locations.agent.format(), &locations.settings, Some(current))?;
        let unchanged = document.value()?;
        remove_hooks(&mut document, locations.agent, &locations.settings)?;

        // A value that the user has changed since is theirs.
        for ReplacedValue { path, before, .. } in self
            .replaced
            .iter()
            .filter(|value| lookup(&unchanged, &value.path) == Some(&value.after))
        {
            match before {
                Some(before) => document.set(path, before)?,
                None => document.remove(path)?,
            }
        }

        Ok(Some(if document.value()? == unchanged {
            current.to_owned()
        } else {
            document.to_string()
        }))
    }
}

fn install(
    document: &mut Document,
    file: &Path,
    settings: &Settings,
) -> Result<Vec<ReplacedValue>> {
    let agent = settings.agent;
    remove_hooks(document, agent, file)?;
    let before = document.value()?;

    for event in agent.events() {
        document.push(&["hooks", event], &settings.group(event))?;
    }
    if agent == Agent::Codex {
        for event in agent.events() {
            let [hooks, state, key] =
                codex_trust::state_path(file, event, groups(&before, event).len(), 0);
            // An earlier hook in this position may have been disabled.
            document.remove(&[&hooks, &state, &key])?;
            let digest = codex_trust::digest(event, &settings.hook.handler(agent, event));
            document.set(&[&*hooks, &state, &key, "trusted_hash"], &digest.into())?;
        }
    }

    let mut replaced = Vec::new();
    for (path, after) in settings.values() {
        document.set(path, &after)?;
        replaced.push(ReplacedValue {
            path: path.iter().map(|&name| name.to_owned()).collect(),
            before: lookup(&before, path).cloned(),
            after,
        });
    }
    Ok(replaced)
}

pub(crate) fn groups<'a>(settings: &'a Value, event: &str) -> &'a [Value] {
    lookup(settings, &["hooks", event])
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

pub(crate) fn handlers(group: &Value) -> &[Value] {
    group
        .get("hooks")
        .and_then(Value::as_array)
        .map_or(&[], Vec::as_slice)
}

/// Removes the groups that have only Proofline's hooks.
fn remove_hooks(document: &mut Document, agent: Agent, file: &Path) -> Result<()> {
    let is_ours = |group: &Value| {
        !handlers(group).is_empty()
            && handlers(group)
                .iter()
                .all(|handler| Hook::from_handler(agent, handler).is_some())
    };

    for event in agent.events() {
        loop {
            let settings = document.value()?;
            let groups = groups(&settings, event);
            let Some(position) = groups.iter().position(is_ours) else {
                break;
            };
            document.remove_element(&["hooks", event], position)?;
            if agent != Agent::Codex {
                continue;
            }

            // Codex trusts a hook by its position, and the later ones have moved up.
            for (old, group) in groups.iter().enumerate().skip(position) {
                for handler in 0..handlers(group).len() {
                    let path = codex_trust::state_path(file, event, old, handler);
                    document.remove(&path)?;
                    if old > position
                        && let Some(state) = lookup(&settings, &path)
                    {
                        document.set(
                            &codex_trust::state_path(file, event, old - 1, handler),
                            state,
                        )?;
                    }
                }
            }
        }
    }
    Ok(())
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

#[cfg(test)]
mod tests;
