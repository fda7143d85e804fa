//! The tool maps that a command reads.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proofline_client::Client;
use proofline_proto::{feature::Feature, v1};
use proofline_tools::{LOG_PREFIX, MapChoice, MapSelection, ToolMap};
use proofline_views::{Connection, error::could_not_check};

use crate::exit::UsageError;

#[derive(Debug, Default, Args)]
pub(crate) struct ToolMapArguments {
    /// Tool map, which says what each tool does: a file, log:NAME, or one of claude-code, codex,
    /// cursor, gemini-cli, mcp-servers, vscode. Repeatable: the last wins
    #[arg(long, value_name = "MAP")]
    pub(crate) tools: Vec<PathBuf>,
}

/// The maps of a command, and the apply version of the log that they are for.
#[derive(Default)]
pub(crate) struct LoadedMaps {
    pub(crate) selection: MapSelection,
    /// 0 if no node was asked.
    pub(crate) apply_version: u32,
}

impl LoadedMaps {
    pub(crate) fn name_in(&self, event: &mut v1::Event) {
        self.selection.name_in(event, self.apply_version);
    }
}

impl ToolMapArguments {
    /// Reads the maps as this release ships them.
    pub(crate) fn load(&self) -> Result<LoadedMaps> {
        Ok(LoadedMaps {
            selection: complete(MapSelection::new(&self.choices()?, None, 0)?)?,
            apply_version: 0,
        })
    }

    /// Reads a collector's maps. A map of the log replaces the shipped one of its name, and from
    /// apply version 7 all activated ones apply.
    pub(crate) async fn load_from_log(
        &self,
        connection: &Connection,
        client: &Client,
        collector_id: &str,
    ) -> Result<LoadedMaps> {
        self.load_choosing(connection, client, collector_id, |given, _| given.to_vec())
            .await
    }

    /// `choose` gets the given maps and the activated ones.
    pub(crate) async fn load_choosing(
        &self,
        connection: &Connection,
        client: &Client,
        collector_id: &str,
        choose: fn(&[MapChoice], Option<&v1::RuleBundle>) -> Vec<MapChoice>,
    ) -> Result<LoadedMaps> {
        let choices = self.choices()?;
        let Some(rules) = client.active_rules(collector_id, 0).await? else {
            return self.load();
        };

        let apply_version = rules.apply_version;
        let index = rules.rule_set.as_ref().map_or(0, |set| set.activated_index);
        let choices = choose(&choices, rules.bundle.as_ref());
        let is_chosen = !choices.is_empty() || Feature::MapsInForce.is_in(apply_version);
        let bundle = if rules.bundle.is_some() && is_chosen {
            client.proven_bundle(&connection.policy()?, rules).await?
        } else {
            None
        };

        let selection = MapSelection::in_force(&choices, bundle.as_ref(), index, apply_version)?;
        if let Some(warning) = selection.overruled_warning() {
            errln!("warning: {warning}");
        }
        Ok(LoadedMaps {
            selection: complete(selection)?,
            apply_version,
        })
    }

    /// Reads the activated maps as they would be with these on top. Nothing is recorded with them,
    /// so they need no proof.
    pub(crate) async fn load_with_activated(&self, connection: &Connection) -> Result<LoadedMaps> {
        let choices = self.choices()?;
        let rules = connection
            .client
            .active_rules("", 0)
            .await?
            .unwrap_or_default();

        let bundle = rules.bundle.as_ref();
        let index = rules.rule_set.as_ref().map_or(0, |set| set.activated_index);
        let mut selection =
            MapSelection::new(&MapChoice::over_activated(&choices, bundle), bundle, index)?;
        selection.raise_apply_version(rules.apply_version);
        Ok(LoadedMaps {
            selection: complete(selection)?,
            apply_version: rules.apply_version,
        })
    }

    /// Like [`Self::load_with_activated`], for a command that also works without a ledger.
    pub(crate) async fn load_if_connected(
        &self,
        connection: Result<Connection>,
    ) -> Result<LoadedMaps> {
        let loaded = async {
            self.load_with_activated(&connection?.with_short_timeout())
                .await
        };
        match loaded.await {
            Err(error) if !self.needs_log() => {
                let local = self.load()?;
                if !error.is::<UsageError>() {
                    errln!(
                        "note: {}",
                        could_not_check("which tool maps are activated", &error)
                    );
                }
                Ok(local)
            }
            loaded => loaded,
        }
    }

    pub(crate) fn needs_log(&self) -> bool {
        self.tools
            .iter()
            .any(|given| given.to_string_lossy().starts_with(LOG_PREFIX))
    }

    fn choices(&self) -> Result<Vec<MapChoice>> {
        self.tools.iter().map(|given| read(given)).collect()
    }
}

fn complete(selection: MapSelection) -> Result<MapSelection> {
    if let Some(name) = &selection.missing {
        bail!(
            "the log has no tool map {name:?}: registrars add it with `proofline rules activate \
             --tools`"
        );
    }
    Ok(selection)
}

fn read(given: &Path) -> Result<MapChoice> {
    if let Some(named) = given.to_str().and_then(MapChoice::named) {
        return Ok(named);
    }
    if !given.exists() && given.extension().is_none() {
        let names: Vec<_> = ToolMap::shipped_names().collect();
        bail!(
            "{} is neither a file nor a shipped map: {}",
            given.display(),
            names.join(", ")
        );
    }
    let text = proofline_client::read_text(given).with_context(|| given.display().to_string())?;
    let map = MapChoice::from_file(given, &text)
        .with_context(|| format!("{} is not a tool map", given.display()))?;
    map.warnings()
        .iter()
        .chain(&map.missing_units())
        .for_each(|warning| errln!("warning: {}: {warning}", given.display()));
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_is_a_shipped_name_or_a_file() {
        let load = |tools: &[&str]| {
            ToolMapArguments {
                tools: tools.iter().map(PathBuf::from).collect(),
            }
            .load()
            .map(drop)
        };
        assert!(load(&["claude-code", "codex"]).is_ok());
        let error = load(&["claude"]).unwrap_err().to_string();
        assert!(error.contains("claude-code, codex, cursor"), "{error}");
        assert!(
            load(&["claude-code", "nowhere.toml"])
                .unwrap_err()
                .to_string()
                .contains("nowhere.toml")
        );
        assert!(
            load(&["log:crm"])
                .unwrap_err()
                .to_string()
                .contains("the log has no tool map \"crm\"")
        );
        let manifest =
            PathBuf::from(std::env::var("CARGO_MANIFEST_DIR").unwrap()).join("Cargo.toml");
        assert!(
            format!("{:#}", load(&[manifest.to_str().unwrap()]).unwrap_err())
                .contains("is not a tool map")
        );
    }
}
