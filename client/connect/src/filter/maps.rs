//! The tool maps in force: those that registrars have activated, on top of the shipped one.
//!
//! A map from the log is used only after the collector has proven its activation, and a node that
//! lags cannot bring earlier maps back. Only a restore does, which a collector follows once it has a
//! new trust policy. A copy on disk serves until a node has responded.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context as _, Result, anyhow, ensure};
use proofline_proto::v1::{self, LedgerCall, command::Action, entry_core::Body};
use proofline_text::text_file::read_text;
use proofline_tools::{MapChoice, MapSelection};
use proofline_util::durable::{IfExists, write_file};
use prost::Message as _;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::calls::{Calls, Stop};

/// It knows the shell and the common MCP servers, which the shipped rules need a map for.
const SHIPPED_MAP: &str = "claude-code";

/// How recently the ledger must have been asked for the maps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    /// For this request, and it must have responded.
    Current,
    /// If it does not respond, the known maps serve.
    Seconds(u64),
}

pub(super) struct Maps {
    collector_id: String,
    file: PathBuf,
    profile: PathBuf,
    selection: MapSelection,
    /// `None` until a node has responded.
    activation: Option<Activation>,
    has_bundle: bool,
    apply_version: u32,
    asked_at: Option<Instant>,
}

/// The activation whose maps are in use.
struct Activation {
    /// 0 if there is none.
    index: u64,
    /// Tells it from one that a restored log has at the same index.
    unix_ns: u64,
    /// The collector's trust policy when it was read.
    policy: Vec<u8>,
}

impl Maps {
    pub(super) fn open(profile: &Path, collector_id: &str, journals: &Path) -> Result<Self> {
        let file = copy_path(collector_id, journals);
        let read = || -> Result<_> {
            let kept = match fs::read(&file) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
                encoded => v1::GetRulesResponse::decode(encoded?.as_slice())?,
            };
            Ok((select(&kept)?, kept.apply_version))
        };
        let (selection, apply_version) = read().with_context(|| {
            format!("cannot read {}, a copy that you may delete", file.display())
        })?;

        Ok(Self {
            collector_id: collector_id.to_owned(),
            file,
            profile: profile.to_owned(),
            selection,
            activation: None,
            has_bundle: false,
            apply_version,
            asked_at: None,
        })
    }

    pub(super) fn selection(&self) -> &MapSelection {
        &self.selection
    }

    pub(super) fn apply_version(&self) -> u32 {
        self.apply_version
    }

    /// Takes the version that the collector remembers, until a node has said it.
    pub(super) fn assume_apply_version(&mut self, version: u32) {
        if self.activation.is_none() {
            self.raise_apply_version(version);
        }
    }

    fn raise_apply_version(&mut self, version: u32) {
        self.apply_version = self.apply_version.max(version);
        self.selection.raise_apply_version(self.apply_version);
    }

    pub(super) fn refresh(&mut self, freshness: Freshness, calls: &Calls) -> Result<(), Stop> {
        if let (Freshness::Seconds(age_max), Some(asked_at)) = (freshness, self.asked_at)
            && asked_at.elapsed().as_secs() < age_max
        {
            return Ok(());
        }

        match self.fetch(freshness, calls) {
            // What has happened must be recorded, whatever is wrong with the newest maps.
            Err(Stop::Failed(_)) if freshness != Freshness::Current => (),
            fetched => fetched?,
        }
        self.asked_at = Some(Instant::now());
        Ok(())
    }

    fn fetch(&mut self, freshness: Freshness, calls: &Calls) -> Result<(), Stop> {
        let may_fail = freshness != Freshness::Current;
        let request = v1::GetRulesRequest {
            collector_id: self.collector_id.clone(),
            known_index: self.activation.as_ref().map_or(0, |known| known.index),
            ..Default::default()
        };
        let call = LedgerCall {
            method: "Control/GetRules".to_owned(),
            request: request.encode_to_vec(),
            may_fail,
            ..Default::default()
        };
        let Some(mut rules) = calls.response::<v1::GetRulesResponse>(&call)? else {
            return Ok(());
        };

        let index = activated_index(&rules);
        let unix_ns = rules.rule_set.as_ref().map_or(0, |it| it.activated_unix_ns);
        if let Some(known) = self.activation.as_ref().filter(|it| index <= it.index) {
            let is_behind = (index, unix_ns) != (known.index, known.unix_ns)
                || rules.apply_version < self.apply_version;
            if is_behind && read_policy(&self.profile)? != known.policy {
                self.activation = None;
                self.has_bundle = false;
                return self.fetch(freshness, calls);
            }

            self.raise_apply_version(rules.apply_version);
            return Ok(());
        }

        // A claim that the maps were removed needs a proof too.
        if self.has_bundle || rules.bundle.is_some() {
            if rules.entry.is_empty() {
                return Err(anyhow!(
                    "entry {index}, which activated the tool maps, is unavailable, because the node \
                     cannot read its ended log. Make that log available to the nodes, or activate \
                     the rules again"
                )
                .into());
            }
            let proof = LedgerCall {
                entry_index: index,
                entry: std::mem::take(&mut rules.entry),
                may_fail,
                ..Default::default()
            };
            let Some(entry) = calls.response(&proof)? else {
                return Ok(());
            };
            rules.bundle = signed_bundle(entry, rules.bundle)
                .with_context(|| format!("the activation in entry {index} is not proven"))?;
        }

        let policy = read_policy(&self.profile)?;
        self.selection = select(&rules)?;
        self.activation = Some(Activation {
            index,
            unix_ns,
            policy,
        });
        self.has_bundle = rules.bundle.is_some();
        self.apply_version = rules.apply_version;

        // Without the copy, only an event that is recorded in an outage after a restart is less
        // well described. That must not stop a verdict.
        if let Err(error) = write_file(&self.file, &rules.encode_to_vec(), IfExists::Replaced) {
            eprintln!(
                "warning: cannot keep the tool maps in {}: {error}",
                self.file.display()
            );
        }
        Ok(())
    }
}

/// Collectors of several ledgers may share the directory.
pub(super) fn copy_path(collector_id: &str, journals: &Path) -> PathBuf {
    let name = hex::encode(Sha256::digest(collector_id).split_at(8).0);
    journals.join(format!("{name}.tool-maps"))
}

/// Returns the file of the profile's trust policy. The collector has checked both.
fn read_policy(profile: &Path) -> Result<Vec<u8>> {
    #[derive(Deserialize)]
    struct Profile {
        policy: PathBuf,
    }

    let read = || -> Result<_> {
        let Profile { policy } = toml::from_str(&read_text(profile)?)?;
        Ok(fs::read(profile.with_file_name(policy))?)
    };
    read().with_context(|| format!("cannot read the trust policy of {}", profile.display()))
}

fn activated_index(rules: &v1::GetRulesResponse) -> u64 {
    rules.rule_set.as_ref().map_or(0, |set| set.activated_index)
}

fn select(rules: &v1::GetRulesResponse) -> Result<MapSelection> {
    let shipped = Vec::from_iter(MapChoice::named(SHIPPED_MAP));
    let bundle = rules.bundle.as_ref();
    let choices = MapChoice::with_activated(&shipped, bundle);
    Ok(MapSelection::in_force(
        &choices,
        bundle,
        activated_index(rules),
        rules.apply_version,
    )?)
}

/// Returns the files that a proven entry lists. The stream is the node's, and is checked against
/// them when it is inflated.
fn signed_bundle(
    entry: v1::EntryCore,
    sent: Option<v1::RuleBundle>,
) -> Result<Option<v1::RuleBundle>> {
    let Some(Body::Command(signed)) = entry.body else {
        return Err(anyhow!("it is no command"));
    };

    // An unknown field of the activation may change what its files mean.
    let command = v1::Command::decode(signed.command.as_slice())?;
    ensure!(
        command.encode_to_vec() == signed.command,
        "a later release wrote it: update proofline-guard"
    );
    let Some(Action::ActivateRules(activation)) = command.action else {
        return Err(anyhow!("it is another command"));
    };

    Ok(activation.bundle.map(|listed| v1::RuleBundle {
        files: listed.files,
        part_indexes: Vec::new(),
        deflated: sent.map(|bundle| bundle.deflated).unwrap_or_default(),
    }))
}
