//! Chooses the tool maps of a collector: each from the log, from this release, or from a file.

use std::path::Path;

use proofline_format::{NO_TOOL_MAPS, tool_maps_digest, unpack_bundle};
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
    pub fn from_file(path: &Path, text: &str) -> Result<Self, toml::de::Error> {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        let source = format!("{name} file:{}", digest(text));
        Ok(Self {
            log_name: None,
            local: Some((text.parse::<ToolMap>()?.named(&[name]), source)),
        })
    }

    /// Returns the names of a bundle's maps that none of the choices selects, in their order.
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

    /// Puts the choices on top of a bundle's maps, as if they had been activated too: a file takes
    /// the place of the map with its name.
    pub fn over_activated(choices: &[Self], bundle: Option<&v1::RuleBundle>) -> Vec<Self> {
        let is_replaced = |name: &str| {
            let mut sources = choices.iter().filter_map(|it| it.local.as_ref());
            sources.any(|(_, source)| source.rsplit_once(' ').is_some_and(|it| it.0 == name))
        };
        let mut all = Self::with_activated(&[], bundle);
        all.retain(|it| !it.log_name.as_deref().is_some_and(is_replaced));
        all.extend_from_slice(choices);
        all
    }

    /// Returns what is wrong with the amounts of the local map.
    pub fn missing_units(&self) -> Option<String> {
        self.local.as_ref()?.0.missing_units()
    }

    /// Returns whether the local map gives any tool an access token, which only the log can.
    pub fn has_local_tokens(&self) -> bool {
        self.local.as_ref().is_some_and(|(map, _)| map.has_tokens())
    }

    /// Returns a sentence for each name in the local map that no call can have.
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

/// Which description counts if a local file and the log both have one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Precedence {
    Later,
    Log,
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
    /// What a proposal names in `tool_maps_digest`. Empty below apply version 7.
    pub digest: Vec<u8>,
    /// The tools and conditions of local files that are left out, because the log describes them.
    pub overruled: Vec<String>,
    /// That digest, if all maps of the log are among these.
    bundle_digest: Option<[u8; 32]>,
}

impl MapSelection {
    /// Combines the chosen maps, given the bundle that entry `index` activated.
    pub fn new(
        choices: &[MapChoice],
        bundle: Option<&v1::RuleBundle>,
        index: u64,
    ) -> Result<Self, SelectionError> {
        Self::combine(choices, bundle, index, Precedence::Later)
    }

    /// Returns the maps that read a collector's calls. From apply version 7 these are all activated
    /// ones, and the chosen ones for the other tools.
    pub fn in_force(
        choices: &[MapChoice],
        bundle: Option<&v1::RuleBundle>,
        index: u64,
        apply_version: u32,
    ) -> Result<Self, SelectionError> {
        let mut selection = if Feature::MapsInForce.is_in(apply_version) {
            let choices = MapChoice::with_activated(choices, bundle);
            Self::combine(&choices, bundle, index, Precedence::Log)?
        } else {
            Self::new(choices, bundle, index)?
        };
        selection.raise_apply_version(apply_version);
        Ok(selection)
    }

    /// Reads calls as a log of this apply version requires, with the same maps.
    pub fn raise_apply_version(&mut self, version: u32) {
        if Feature::MapsInForce.is_in(version) {
            self.tools.requires_units = true;
            self.tools.has_whole_lists = Feature::WholeLists.is_in(version);
            self.digest = self.bundle_digest.map_or_else(Vec::new, Vec::from);
        }
    }

    fn combine(
        choices: &[MapChoice],
        bundle: Option<&v1::RuleBundle>,
        index: u64,
        precedence: Precedence,
    ) -> Result<Self, SelectionError> {
        let error = |cause: String| SelectionError { index, cause };
        let files = bundle
            .map(|bundle| unpack_bundle(&bundle.files, &bundle.deflated))
            .transpose()
            .map_err(|cause| error(cause.to_string()))?;
        let is_chosen = |name: &String| choices.iter().any(|it| it.log_name.as_ref() == Some(name));

        // Shipped maps share files, which are parsed and applied once.
        let mut logged = Vec::new();
        for file in files
            .iter()
            .flatten()
            .filter(|it| it.tool_maps.iter().any(is_chosen))
        {
            let map: ToolMap = file
                .text
                .parse()
                .map_err(|cause| error(format!("{}: {cause}", file.name)))?;
            logged.push((&file.tool_maps, map.named(&file.tool_maps).logged(), false));
        }

        let protocol: ToolMap = PROTOCOL
            .parse()
            .map_err(|cause: toml::de::Error| error(cause.to_string()))?;
        let has_all = MapChoice::unchosen(choices, bundle).is_empty();
        let mut selection = Self {
            tools: protocol.with_outlines(),
            bundle_digest: has_all.then(|| bundle.map_or(NO_TOOL_MAPS, tool_maps_digest)),
            ..Self::default()
        };

        for choice in choices {
            let name = choice.log_name.clone().unwrap_or_default();

            // A map in the log takes precedence over the local one of the same name.
            if logged.iter().any(|(names, ..)| names.contains(&name)) {
                for (names, map, is_applied) in &mut logged {
                    if names.contains(&name) && !std::mem::replace(is_applied, true) {
                        selection.tools = selection.tools.with(map.clone());
                    }
                }
                selection.sources.push(format!("{name} entry:{index}"));
            } else if let Some((local, source)) = &choice.local {
                let mut local = local.clone();
                if precedence == Precedence::Log && choice.log_name.is_none() {
                    let overruled = logged.iter().flat_map(|(_, map, _)| local.yield_to(map));
                    selection.overruled.extend(overruled);
                }
                selection.tools = selection.tools.with(local);
                selection.sources.push(source.clone());
            } else {
                selection.missing = Some(name);
            }
        }
        Ok(selection)
    }

    /// Says which parts of the local files are left out.
    pub fn overruled_warning(&self) -> Option<String> {
        (!self.overruled.is_empty()).then(|| {
            format!(
                "the activated tool maps describe {}, so the local files do not. Registrars change \
                 that with `proofline rules activate --add --tools FILE`",
                self.overruled.join(", ")
            )
        })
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
