//! Reads an agent's settings files, and finds the values and the hooks that are in force.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;

use super::sources::{Environment, Owner, Source, sources};
use crate::{
    agent::{Agent, Locations},
    document::{Document, lookup},
    file_change::read,
    hook::Hook,
    install::{groups, handlers},
};

/// The settings files that exist. Later ones take precedence.
pub(super) struct Layers {
    pub(super) agent: Agent,
    pub(super) layers: Vec<Layer>,
    pub(super) environment: Environment,
    /// The file in which the user has told Gemini CLI not to trust the project.
    pub(super) distrusted_in: Option<PathBuf>,
}

pub(super) struct Layer {
    pub(super) file: PathBuf,
    pub(super) owner: Owner,
    pub(super) value: Value,
    /// Why the agent may skip the file.
    pub(super) doubt: Option<String>,
}

/// One of Proofline's hooks in a file.
pub(super) struct InstalledHook<'a> {
    pub(super) layer: &'a Layer,
    pub(super) group: &'a Value,
    pub(super) handler: &'a Value,
    /// Of the group and the handler.
    pub(super) position: (usize, usize),
    pub(super) hook: Hook,
}

impl Layers {
    pub(super) fn read(locations: &Locations, environment: Environment) -> Result<Self> {
        let agent = locations.agent;
        let mut layers = Vec::new();
        for Source { file, owner, doubt } in sources(locations, &environment)? {
            let Some(text) = read(&file)? else { continue };
            let value = Document::from_file(agent.format(), &file, Some(&text))?.value()?;

            let json_error = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'))
                .err()
                .filter(|_| agent == Agent::ClaudeCode);
            let doubt = json_error
                .map(|error| format!("it is not plain JSON: {error}"))
                .or(doubt);
            layers.push(Layer {
                file,
                owner,
                value,
                doubt,
            });
        }

        let distrusted_in = distrusted_in(locations, &environment)?;
        Ok(Self {
            agent,
            layers,
            environment,
            distrusted_in,
        })
    }

    /// Looks only in the user's and the administrator's files: the hook is going to be run, and
    /// anybody can write a project's.
    pub(super) fn find(&self, event: &str) -> Option<InstalledHook<'_>> {
        let mut layers: Vec<_> = self
            .layers
            .iter()
            .rev()
            .filter(|layer| layer.owner != Owner::Project)
            .collect();
        layers.sort_by_key(|layer| layer.doubt.is_some());

        layers.into_iter().find_map(|layer| {
            groups(&layer.value, event)
                .iter()
                .enumerate()
                .rev()
                .find_map(|(group_index, group)| {
                    handlers(group)
                        .iter()
                        .enumerate()
                        .find_map(|(handler_index, handler)| {
                            Some(InstalledHook {
                                layer,
                                group,
                                handler,
                                position: (group_index, handler_index),
                                hook: Hook::from_handler(self.agent, handler)?,
                            })
                        })
                })
        })
    }

    /// Returns the value in force.
    pub(super) fn setting(&self, path: &[impl AsRef<str>]) -> Option<(&Value, &Layer)> {
        self.layers
            .iter()
            .rev()
            .find_map(|layer| Some((lookup(&layer.value, path)?, layer)))
    }

    /// Returns the values that may be in force: those of files that the agent may skip, down to the
    /// first of one that it reads.
    pub(super) fn possible_values(&self, path: &[&str]) -> Vec<(&Value, &Layer)> {
        let mut values = Vec::new();
        for layer in self.layers.iter().rev() {
            let Some(value) = lookup(&layer.value, path) else {
                continue;
            };
            values.push((value, layer));
            if layer.doubt.is_none() {
                break;
            }
        }
        values
    }
}

/// Of the folders in Gemini CLI's list that contain the project, the one with the longest path
/// decides.
fn distrusted_in(locations: &Locations, environment: &Environment) -> Result<Option<PathBuf>> {
    if locations.agent != Agent::GeminiCli {
        return Ok(None);
    }
    let file = environment
        .path("GEMINI_CLI_TRUSTED_FOLDERS_PATH")
        .unwrap_or_else(|| locations.settings.with_file_name("trustedFolders.json"));
    let folders =
        Document::from_file(locations.agent.format(), &file, read(&file)?.as_deref())?.value()?;

    let applies = |(folder, level): &(&String, &Value)| {
        let folder = Path::new(folder);
        locations.project.starts_with(
            folder
                .parent()
                .filter(|_| *level == "TRUST_PARENT")
                .unwrap_or(folder),
        )
    };
    let deciding = folders
        .as_object()
        .into_iter()
        .flatten()
        .filter(applies)
        .max_by_key(|(folder, _)| folder.len());
    Ok(deciding
        .is_some_and(|(_, level)| level == "DO_NOT_TRUST")
        .then_some(file))
}
