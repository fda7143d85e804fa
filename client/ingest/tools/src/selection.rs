//! Chooses the tool maps of a collector: each from the log, from this release, or from a file.

use std::path::Path;

use proofline_format::unpack_bundle;
use proofline_proto::{
    feature::Feature,
    v1::{self, event::Body},
};
use sha2::{Digest as _, Sha256};
use thiserror::Error;

use crate::map::ToolMap;

/// Marks the name of a map that only the log has.
pub const LOG_PREFIX: &str = "log:";

const PROTOCOL: &str = include_str!("../../../rules/tools/protocol.toml");

/// A map that a configuration or a command line names.
#[derive(Clone, Debug)]
pub struct MapChoice {
    /// The map of the log that takes its place.
    log_name: Option<String>,
    /// The map and its source otherwise.
    local: Option<(ToolMap, String)>,
}

impl MapChoice {
    /// Reads `log:NAME`, or the name of a shipped map, which a map of that name in the log
    /// replaces. Returns `None` for anything else.
    #[must_use]
    pub fn named(given: &str) -> Option<Self> {
        if let Some(name) = given.strip_prefix(LOG_PREFIX) {
            return Some(Self {
                log_name: Some(name.to_owned()),
                local: None,
            });
        }
        let source = format!(
            "{given} shipped:{}",
            digest(
                &ToolMap::shipped_files(given)?
                    .map(|(_, text)| text)
                    .concat()
            )
        );
        Some(Self {
            log_name: Some(given.to_owned()),
            local: Some((ToolMap::shipped(given)?, source)),
        })
    }

    /// Reads the text of a file.
    ///
    /// # Errors
    /// If it is not a tool map.
    pub fn of_file(path: &Path, text: &str) -> Result<Self, toml::de::Error> {
        let source = format!(
            "{} file:{}",
            path.file_stem().unwrap_or_default().display(),
            digest(text)
        );
        Ok(Self {
            log_name: None,
            local: Some((text.parse()?, source)),
        })
    }

    /// Returns the names of a bundle's maps that none of the choices selects, in their order.
    #[doc(hidden)]
    #[must_use]
    pub fn unchosen(choices: &[Self], bundle: Option<&v1::RuleBundle>) -> Vec<String> {
        let mut names = Vec::new();
        for name in bundle
            .iter()
            .flat_map(|it| &it.files)
            .flat_map(|file| &file.tool_maps)
        {
            let is_chosen = choices.iter().any(|it| it.log_name.as_ref() == Some(name));
            if !is_chosen && !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }

    /// Adds the other maps of a bundle. The shipped ones go first, because others refine them. The
    /// registrars' own go last, so that no local map overrides them.
    #[doc(hidden)]
    #[must_use]
    pub fn with_activated(choices: &[Self], bundle: Option<&v1::RuleBundle>) -> Vec<Self> {
        let (shipped, own): (Vec<_>, Vec<_>) = Self::unchosen(choices, bundle)
            .into_iter()
            .partition(|name| ToolMap::shipped_files(name).is_some());
        let of_log = |name| Self {
            log_name: Some(name),
            local: None,
        };

        shipped
            .into_iter()
            .map(of_log)
            .chain(choices.iter().cloned())
            .chain(own.into_iter().map(of_log))
            .collect()
    }

    /// Returns whether the local map gives any tool an access token, which only the log can.
    #[must_use]
    pub fn has_local_tokens(&self) -> bool {
        self.local.as_ref().is_some_and(|(map, _)| map.has_tokens())
    }

    /// Returns a sentence for each name in the local map that no call can have.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        self.local.as_ref().map_or(&[], |(map, _)| map.warnings())
    }
}

fn digest(text: &str) -> String {
    hex::encode(Sha256::digest(text).split_at(8).0)
}

/// The maps of an activation cannot be read.
#[derive(Debug, Error)]
#[error("the tool maps of entry {index} cannot be read: {cause}")]
pub struct SelectionError {
    index: u64,
    cause: String,
}

/// The maps in use at one time.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MapSelection {
    /// All of them as one.
    pub tools: ToolMap,
    /// The name and the source of each.
    pub sources: Vec<String>,
    /// A chosen map that the log does not have. Without it, calls would look harmless.
    pub missing: Option<String>,
}

impl MapSelection {
    /// Combines the chosen maps, given the bundle that entry `index` activated.
    ///
    /// # Errors
    /// [`SelectionError`].
    pub fn new(
        choices: &[MapChoice],
        bundle: Option<&v1::RuleBundle>,
        index: u64,
    ) -> Result<Self, SelectionError> {
        let error = |cause: String| SelectionError { index, cause };
        let files = bundle
            .map(|bundle| unpack_bundle(&bundle.files, &bundle.deflated))
            .transpose()
            .map_err(|cause| error(cause.to_string()))?;
        let protocol: ToolMap = PROTOCOL
            .parse()
            .map_err(|cause: toml::de::Error| error(cause.to_string()))?;
        let mut selection = Self {
            tools: protocol.with_outlines(),
            ..Self::default()
        };

        for choice in choices {
            let name = choice.log_name.clone().unwrap_or_default();
            let parts: Vec<_> = files
                .iter()
                .flatten()
                .filter(|file| file.tool_maps.contains(&name))
                .collect();

            // A map in the log takes precedence over the local one of the same name.
            if !parts.is_empty() {
                for file in parts {
                    let map: ToolMap = file
                        .text
                        .parse()
                        .map_err(|cause| error(format!("{}: {cause}", file.name)))?;
                    selection.tools = selection.tools.with(map.logged());
                }
                selection.sources.push(format!("{name} entry:{index}"));
            } else if let Some((local, source)) = &choice.local {
                selection.tools = selection.tools.with(local.clone());
                selection.sources.push(source.clone());
            } else {
                selection.missing = Some(name);
            }
        }
        Ok(selection)
    }

    /// Names the maps in an intent or an outcome, and removes the currency, the outline and the
    /// names of risks that they gave it, as far as the log's apply version requires.
    pub fn name_in(&self, event: &mut v1::Event, apply_version: u32) {
        match &mut event.body {
            _ if Feature::Currencies.is_in(apply_version) => (),
            Some(Body::ActionIntent(intent)) => intent.currency.clear(),
            Some(Body::ActionOutcome(outcome)) => outcome.currency.clear(),
            _ => (),
        }

        if let Some(Body::ActionIntent(intent)) = &mut event.body
            && !Feature::Outlines.is_in(apply_version)
        {
            intent.outline = None;
        }

        if let Some(Body::ActionIntent(intent)) = &mut event.body
            && !Feature::Exceptions.is_in(apply_version)
        {
            crate::risks::remove_names(intent);
        }

        if Feature::RuleBundles.is_in(apply_version)
            && !self.sources.is_empty()
            && matches!(
                event.body,
                Some(Body::ActionIntent(_) | Body::ActionOutcome(_))
            )
        {
            event
                .correlation
                .get_or_insert_default()
                .tool_maps
                .clone_from(&self.sources);
        }
    }
}
