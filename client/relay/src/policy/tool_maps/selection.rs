//! Which maps are in use: the configured list, which may change, and the map of the agent whose
//! hook is calling.

use std::{collections::HashMap, sync::Arc};

use anyhow::Result;
use parking_lot::MutexGuard;
use proofline_connect::Agent;
use proofline_tools::{LOG_PREFIX, MapChoice};

use super::{ActiveMaps, LoggedMaps, ToolMaps, read_map};
use crate::{
    config::{RelayPaths, TenantConfig},
    identity::caller::{Caller, EDITORS},
    protocol::response::ApiError,
};

/// Which maps of the log apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MapScope {
    Configured,
    Activated,
}

impl MapScope {
    pub(super) fn from_config(config: &TenantConfig) -> Self {
        if config.activated_tool_maps {
            Self::Activated
        } else {
            Self::Configured
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Selection {
    pub(super) scope: MapScope,
    pub(super) relay_paths: RelayPaths,
    /// The entries of `tools`.
    names: Vec<String>,
    configured: Vec<MapChoice>,
    /// For each agent whose map is not configured: its map, with the configured ones on top.
    of_agents: HashMap<&'static str, Arc<ActiveMaps>>,
}

impl Selection {
    pub(super) fn read(names: &[String], scope: MapScope, relay_paths: RelayPaths) -> Result<Self> {
        let configured = names
            .iter()
            .map(|name| read_map(name))
            .collect::<Result<_>>()?;
        Ok(Self {
            scope,
            relay_paths,
            names: names.to_vec(),
            configured,
            of_agents: HashMap::new(),
        })
    }

    pub(super) fn select(&self, logged: &LoggedMaps) -> Result<ActiveMaps> {
        ActiveMaps::select(&self.configured, self, logged)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.scope == MapScope::Configured && self.names.is_empty() && self.of_agents.is_empty()
    }

    fn has(&self, name: &str) -> bool {
        self.names
            .iter()
            .any(|given| given.strip_prefix(LOG_PREFIX).unwrap_or(given) == name)
    }
}

impl ToolMaps {
    pub(crate) fn is_configured(&self, name: &str) -> bool {
        self.selection().has(name)
    }

    /// Names the maps, or their parts, that do not apply. An agent's map always applies to its hooks.
    pub(crate) fn ignored_warning(&self) -> Option<String> {
        if self.active().is_enforced() {
            return self.active().overruled_warning();
        }

        let mut ignored = self.activated.lock().clone();
        let selection = self.selection();
        ignored.retain(|name| {
            !selection.has(name)
                && Agent::named(name).is_none()
                && !EDITORS.contains(&name.as_str())
        });

        (selection.scope == MapScope::Configured && !ignored.is_empty()).then(|| {
            format!("the relay ignores these activated tool maps: {}. Set `activated_tool_maps = true`, \
                 or list each in `tools` as log:NAME", ignored.join(", "))
        })
    }

    /// Returns the maps for a caller's request. Without its agent's map, every call of a hook would
    /// look harmless.
    pub(crate) fn for_caller(&self, caller: &Caller) -> Result<Arc<ActiveMaps>, ApiError> {
        let Some(name) = caller.hook_map() else {
            return Ok(self.active());
        };

        let mut selection = self.selection();
        if selection.has(name) {
            return Ok(self.active());
        } else if let Some(maps) = selection.of_agents.get(name) {
            return Ok(Arc::clone(maps));
        }

        let select = || {
            // An editor has tools with the names of another agent's, and other arguments.
            let is_of_agent = |given: &String| {
                Agent::named(given.strip_prefix(LOG_PREFIX).unwrap_or(given)).is_some()
            };
            let last_of_agent = selection.names.iter().rposition(is_of_agent);
            let position = last_of_agent
                .filter(|_| EDITORS.contains(&name))
                .map_or(0, |last| last + 1);

            let mut configured = selection.configured.clone();
            configured.insert(position, read_map(name)?);
            ActiveMaps::select(&configured, &selection, &LoggedMaps::cached(&self.store)?)
        };
        let maps = select().map_err(|error| {
            ApiError::unreachable(format!(
                "no verdict without the tool map {name:?}: {error:#}"
            ))
        })?;

        Ok(Arc::clone(
            selection.of_agents.entry(name).or_insert(Arc::new(maps)),
        ))
    }

    /// Takes over a changed list of maps, and the token files of new callers. After an error the
    /// earlier list stays.
    pub(crate) fn reconfigure(&self, config: &TenantConfig) -> Result<()> {
        let mut selection = self.selection();
        let relay_paths = selection.relay_paths.union(&config.relay_paths);
        let new = if selection.names != config.tools {
            Selection::read(&config.tools, selection.scope, relay_paths)?
        } else if selection.relay_paths != relay_paths {
            Selection {
                relay_paths,
                of_agents: HashMap::new(),
                ..selection.clone()
            }
        } else {
            return Ok(());
        };

        self.activate(&new)?;
        *selection = new;
        Ok(())
    }

    /// Selects anew after the cached maps of the log have changed.
    pub(super) fn reselect(&self) -> Result<()> {
        let mut selection = self.selection();
        selection.of_agents.clear();
        self.activate(&selection)
    }

    fn activate(&self, selection: &Selection) -> Result<()> {
        let next = selection.select(&LoggedMaps::cached(&self.store)?)?;
        *self.active.write() = Arc::new(next);
        Ok(())
    }

    pub(super) fn selection(&self) -> MutexGuard<'_, Selection> {
        self.selection.lock()
    }
}
