//! Builds the bundle of an activation: its tool maps, and its rules if they are long.

use super::pack::Selection;
use proofline_proto::feature::Feature;
use proofline_views::rules::ActivatedRules;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_ledger::{BundleFile, limits::BUNDLE_PART_BYTES_MAX, pack_bundle};
use proofline_proto::v1::{self, command::Action};
use proofline_tools::{Quantity, ToolMap};
use proofline_views::Connection;

use crate::{arguments::SigningArguments, command::signing::sign_and_submit};

const AIRLINE_MAP: &str = "airline-tools";

/// Reads and validates tool maps. A file that several shipped maps share is listed once.
pub(super) fn read_maps(given: &[PathBuf]) -> Result<Vec<BundleFile>> {
    let mut files: Vec<BundleFile> = Vec::new();
    for path in given {
        let name = path
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        ensure!(
            files.iter().all(|file| !file.tool_maps.contains(&name)),
            "two tool maps are called {name}: rename {}",
            path.display()
        );
        let parts = match path.to_str().and_then(ToolMap::shipped_files) {
            Some(shipped) => shipped
                .map(|(name, text)| (format!("{name}.toml"), text.to_owned()))
                .to_vec(),
            None => vec![(format!("{name}.toml"), read_file(path)?)],
        };
        for (file_name, text) in parts {
            match files
                .iter_mut()
                .find(|file| file.name == file_name && file.text == text)
            {
                Some(shared) => shared.tool_maps.push(name.clone()),
                None => files.push(BundleFile {
                    name: file_name,
                    tool_maps: vec![name.clone()],
                    text,
                }),
            }
        }
    }
    Ok(files)
}

/// Adds maps to those in force. One whose name exists replaces that map.
pub(super) fn extend(mut active: Vec<BundleFile>, added: Vec<BundleFile>) -> Vec<BundleFile> {
    let is_replaced = |name: &String| added.iter().any(|file| file.tool_maps.contains(name));
    for file in &mut active {
        file.tool_maps.retain(|name| !is_replaced(name));
    }

    active.retain(|file| !file.tool_maps.is_empty());

    // Equal files are shared, as long as each map's parts keep their order.
    let mut from = 0;
    for file in added {
        let mut later = active.iter_mut().enumerate().skip(from);
        match later.find(|(_, known)| known.name == file.name && known.text == file.text) {
            Some((position, shared)) => {
                shared.tool_maps.extend(file.tool_maps);
                from = position + 1;
            }
            None => {
                active.push(file);
                from = active.len();
            }
        }
    }
    active
}

/// Adds the maps that the packs need, unless a map has their name or describes the same tools.
pub(super) fn add_needed(maps: Vec<BundleFile>, packs: &[PathBuf]) -> Result<Vec<BundleFile>> {
    let has_pack = |name: &str| packs.iter().any(|pack| pack.as_os_str() == name);
    let has_map = |name: &str| {
        maps.iter()
            .any(|file| file.tool_maps.iter().any(|it| it == name))
    };

    // Where two agents have a tool of one name, the last counts outside their hooks.
    let agents = ["codex", "gemini-cli", "claude-code"].into_iter();
    let agents = agents.filter(|name| has_pack("coding-agents") && !has_map(name));
    let mut needed = read_maps(&Vec::from_iter(agents.map(PathBuf::from)))?;

    if has_pack("airline")
        && !has_map(AIRLINE_MAP)
        && !combined(&maps).gives(Some("book_reservation"), Quantity::PaidAmount)
    {
        needed.push(BundleFile {
            name: format!("{AIRLINE_MAP}.toml"),
            tool_maps: vec![AIRLINE_MAP.to_owned()],
            text: include_str!("../../../../rules/airline-tools.toml").to_owned(),
        });
    }
    Ok(extend(maps, needed))
}

fn read_file(path: &Path) -> Result<String> {
    if !path.exists() && path.extension().is_none() {
        bail!(
            "{} is neither a file nor a shipped map: {}",
            path.display(),
            ToolMap::shipped_names().collect::<Vec<_>>().join(", ")
        );
    }
    let text = proofline_client::read_text(path).with_context(|| path.display().to_string())?;
    let map: ToolMap = text
        .parse()
        .with_context(|| format!("{} is not a tool map", path.display()))?;
    if let Some(problem) = map.missing_units() {
        bail!("{}: {problem}", path.display());
    }
    map.warnings()
        .iter()
        .for_each(|warning| errln!("warning: {}: {warning}", path.display()));
    Ok(text)
}

/// Returns those of the maps that this release can read, as one.
pub(super) fn combined(maps: &[BundleFile]) -> ToolMap {
    maps.iter()
        .filter_map(|file| Some(file.text.parse::<ToolMap>().ok()?.named(&file.tool_maps)))
        .fold(ToolMap::default(), ToolMap::with)
}

/// Returns the tools that the old maps describe and the new ones do not, or no longer give a quantity.
pub(super) fn lost_tools(old: &[BundleFile], new: &[BundleFile]) -> Vec<String> {
    let (old, new) = (combined(old), combined(new));
    let is_lost = |(server, tool): &(&str, &str)| {
        let loses = |quantity| old.gives(Some(tool), quantity) && !new.gives(Some(tool), quantity);
        !new.describes(server, tool)
            || [Quantity::PaidAmount, Quantity::Amount, Quantity::Records]
                .into_iter()
                .any(loses)
    };
    old.tools()
        .filter(is_lost)
        .map(|(_, tool)| tool.to_owned())
        .collect()
}

/// Returns whether a file is a map of the user's own.
pub(super) fn is_own(file: &BundleFile) -> bool {
    file.tool_maps
        .iter()
        .any(|name| ToolMap::shipped_files(name).is_none())
}

/// Returns the maps that are in force after an activation of some rules with `given` ones.
pub(super) fn candidates(
    given: Vec<BundleFile>,
    rules: &Selection,
    active: &ActivatedRules,
) -> Result<Vec<BundleFile>> {
    let mut maps = given;
    if rules.keeps_active() || maps.is_empty() {
        maps = extend(active.bundled_maps(), maps);
    }
    if Feature::MapsInForce.is_in(active.apply_version) {
        maps = add_needed(maps, &rules.rules)?;
    }
    Ok(maps)
}

/// Refuses a map that some relay of the log may be unable to read.
pub(super) fn check_keys(maps: &[BundleFile], apply_version: u32) -> Result<()> {
    for file in maps {
        if let Ok(map) = file.text.parse::<ToolMap>() {
            let checked = map.check_keys(apply_version);
            checked.with_context(|| format!("the tool map {} cannot be activated", file.name))?;
        }
    }
    Ok(())
}

/// Returns the `rules` and the `bundle` of an activation. Rules stay readable in the command as
/// long as everything fits into one entry.
pub(super) fn pack(
    rules: &str,
    mut files: Vec<BundleFile>,
) -> Result<(String, Option<v1::RuleBundle>)> {
    let of_maps = (!files.is_empty())
        .then(|| pack_bundle(&files))
        .transpose()?;
    if rules.len() + of_maps.as_ref().map_or(0, |bundle| bundle.deflated.len())
        <= BUNDLE_PART_BYTES_MAX
    {
        return Ok((rules.to_owned(), of_maps));
    }
    files.push(BundleFile {
        name: "rules.cedar".to_owned(),
        tool_maps: Vec::new(),
        text: rules.to_owned(),
    });
    Ok((String::new(), Some(pack_bundle(&files)?)))
}

/// Submits the beginning of the stream in parts, until the rest fits into the activation. That
/// takes one registrar, and changes nothing.
pub(super) async fn stage(
    bundle: &mut v1::RuleBundle,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<()> {
    let now = SigningArguments {
        signers: signing.signers.iter().take(1).cloned().collect(),
        sign_to: None,
        valid_for: signing.valid_for,
    };
    while bundle.deflated.len() > BUNDLE_PART_BYTES_MAX {
        let part = v1::StageRules {
            deflated: bundle.deflated.drain(..BUNDLE_PART_BYTES_MAX).collect(),
        };
        let submission = sign_and_submit(Action::StageRules(part), &now, connection).await?;
        bundle.part_indexes.push(
            submission
                .committed()
                .context("a part of the bundle was not committed")?
                .index
                .0,
        );
    }
    Ok(())
}
