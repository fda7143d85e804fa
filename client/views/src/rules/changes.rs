//! What an activation changes in the rules and tool maps that are in force.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail};
use proofline_ledger::{BundleFile, Consequence, Mode, Rule, RuleSet, unpack_bundle};
use proofline_proto::{
    risk::EXCEPTION_PREFIX,
    v1::{self, command::Action},
};
use proofline_verifier::{EntryIndex, LogEntry};
use schemars::JsonSchema;
use serde::Serialize;

use super::{activated, format_problems};
use crate::{connection::Connection, entry::command_of};

/// The difference between an activation and what is in force, as one node reports that.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RuleChanges {
    pub rules: ChangedNames,
    pub tool_maps: ChangedNames,
    /// The rules that stop calls now, and would be removed, only observe, or be milder.
    pub weakened: Vec<String>,
    /// What each new or changed exception allows.
    pub exceptions_added: Vec<String>,
    /// The same for those that would be removed.
    pub exceptions_dropped: Vec<String>,
}

/// Ids of rules, or names of tool maps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChangedNames {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub removed: Vec<String>,
}

impl RuleChanges {
    pub fn between(
        old: Option<&RuleSet>,
        old_maps: &[BundleFile],
        new: &RuleSet,
        new_maps: &[BundleFile],
    ) -> Self {
        let weakened = old.into_iter().flat_map(|old| {
            let ids = old.rules().map(|rule| rule.id.clone());
            ids.filter(|id| strictness(new, id) < strictness(old, id))
        });

        let exceptions = |set: &RuleSet, is_listed: &dyn Fn(&Rule) -> bool| -> Vec<String> {
            let listed = set.rules().filter(|it| it.is_exception() && is_listed(it));
            listed.map(|it| it.description.clone()).collect()
        };
        let is_new = |rule: &Rule| old.and_then(|old| old.rule(&rule.id)) != Some(rule);
        let is_dropped = |rule: &Rule| new.rule(&rule.id).is_none();

        Self {
            exceptions_added: exceptions(new, &is_new),
            exceptions_dropped: old.map_or_else(Vec::new, |old| exceptions(old, &is_dropped)),
            rules: ChangedNames::between(&old.map(sources).unwrap_or_default(), &sources(new)),
            tool_maps: ChangedNames::between(&map_texts(old_maps), &map_texts(new_maps)),
            weakened: weakened.collect(),
        }
    }

    /// Compares a signed activation with what is in force now. The first signer's word is not needed.
    pub async fn from_command(command: &Action, connection: &Connection) -> Result<Self> {
        let active = activated(None, connection).await?.value;
        let mut own = active.own_exceptions();

        let (rules, maps) = match command {
            Action::ActivateRules(it) => {
                unpacked(&it.rules, it.bundle.as_ref(), connection).await?
            }
            Action::ActivateExceptions(it) => {
                let (exceptions, _) =
                    unpacked(&it.exceptions, it.bundle.as_ref(), connection).await?;
                own.retain(|own| own.tenant_id != it.tenant_id);
                own.push(v1::TenantExceptions {
                    exceptions,
                    ..Default::default()
                });
                (active.rules.clone(), active.bundled_maps())
            }
            _ => bail!("the command activates no rules"),
        };

        let set = RuleSet::parse_activated(&rules)
            .and_then(|set| set.adding(&own))
            .map_err(|problems| anyhow!(format_problems("the rules", &problems)))?;
        Ok(Self::between(
            active.parse()?.as_ref(),
            &active.bundled_maps(),
            &set,
            &maps,
        ))
    }

    /// Returns whether it changes exceptions, and no rule or tool map.
    pub fn is_of_exceptions_only(&self) -> bool {
        let ChangedNames {
            added,
            changed,
            removed,
        } = &self.rules;
        let mut ids = added.iter().chain(changed).chain(removed).peekable();
        self.tool_maps == ChangedNames::default()
            && ids.peek().is_some()
            && ids.all(|id| id.starts_with(EXCEPTION_PREFIX))
    }

    /// Returns whether protection is lost. Without its map, rules do not see what a call does.
    pub fn loses_protection(&self) -> bool {
        let removes_rules = self.rules.removed.len() > self.exceptions_dropped.len();
        removes_rules || !self.weakened.is_empty() || !self.tool_maps.removed.is_empty()
    }

    /// Returns a label and the names for each kind of change that occurs.
    pub fn rows(&self) -> Vec<(&'static str, String)> {
        let mut milder = self.weakened.clone();
        milder.retain(|id| self.rules.changed.contains(id));

        let lists = [
            ("rules added", &self.rules.added),
            ("rules changed", &self.rules.changed),
            ("rules weakened", &milder),
            ("rules removed", &self.rules.removed),
            ("maps added", &self.tool_maps.added),
            ("maps changed", &self.tool_maps.changed),
            ("maps removed", &self.tool_maps.removed),
        ];
        let mut rows: Vec<_> = lists
            .into_iter()
            .filter(|(_, names)| !names.is_empty())
            .map(|(label, names)| (label, format!("{}: {}", names.len(), names.join(", "))))
            .collect();

        for (label, exceptions) in [
            ("exception added", &self.exceptions_added),
            ("exception dropped", &self.exceptions_dropped),
        ] {
            rows.extend(exceptions.iter().map(|it| (label, it.clone())));
        }

        if rows.is_empty() {
            rows.push(("rules and maps", "unchanged".to_owned()));
        }
        rows
    }

    /// Says what protection and which exceptions are lost, if any are.
    pub fn warning(&self) -> Option<String> {
        let rules = match self.weakened.len() {
            0 => None,
            1 => Some("removes or weakens 1 rule that stops calls now".to_owned()),
            count => Some(format!(
                "removes or weakens {count} rules that stop calls now"
            )),
        };
        let maps = (!self.tool_maps.removed.is_empty())
            .then(|| "removes tool maps that relays may use".to_owned());

        let exceptions = match self.exceptions_dropped.len() {
            0 => None,
            1 => Some("drops 1 exception".to_owned()),
            count => Some(format!("drops {count} exceptions")),
        };

        let losses: Vec<_> = rules.into_iter().chain(maps).chain(exceptions).collect();
        (!losses.is_empty()).then(|| format!("this activation {}", losses.join(", and ")))
    }
}

impl ChangedNames {
    fn between<T: PartialEq>(old: &BTreeMap<&str, T>, new: &BTreeMap<&str, T>) -> Self {
        let mut names = Self::default();
        for (&name, content) in new {
            match old.get(name) {
                None => names.added.push(name.to_owned()),
                Some(before) if before != content => names.changed.push(name.to_owned()),
                Some(_) => (),
            }
        }

        let removed = old.keys().filter(|name| !new.contains_key(*name));
        names.removed = removed.map(|name| (*name).to_owned()).collect();
        names
    }
}

/// Returns the rules of a command, and the files of its bundle.
async fn unpacked(
    own: &str,
    bundle: Option<&v1::RuleBundle>,
    connection: &Connection,
) -> Result<(String, Vec<BundleFile>)> {
    let files = match bundle {
        Some(bundle) => bundled_files(bundle, connection).await?,
        None => Vec::new(),
    };
    let rule_file = files.iter().find(|file| file.tool_maps.is_empty());
    Ok((rule_file.map_or(own, |file| &file.text).to_owned(), files))
}

/// Returns what a rule's match does, and whether lifting that takes a second person; `None` if it
/// stops nothing.
fn strictness(set: &RuleSet, id: &str) -> Option<(Consequence, bool)> {
    let rule = set
        .rule(id)
        .filter(|rule| rule.stops() && rule.mode == Mode::Enforce && !rule.is_exception())?;
    Some((rule.consequence, !set.allows_confirmation([id])))
}

fn sources(set: &RuleSet) -> BTreeMap<&str, Option<&str>> {
    set.spans()
        .map(|(id, span)| (id, set.text().get(span)))
        .collect()
}

fn map_texts(files: &[BundleFile]) -> BTreeMap<&str, Vec<&str>> {
    let mut maps = BTreeMap::<_, Vec<_>>::new();
    for file in files {
        for name in &file.tool_maps {
            maps.entry(name.as_str())
                .or_default()
                .push(file.text.as_str());
        }
    }
    maps
}

/// The staged parts need no proof: the command has the digest of each file.
async fn bundled_files(
    bundle: &v1::RuleBundle,
    connection: &Connection,
) -> Result<Vec<BundleFile>> {
    let mut deflated = Vec::new();
    for &index in &bundle.part_indexes {
        let entry = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
        let Some(Action::StageRules(part)) = command_of(&entry) else {
            bail!("entry {index} is no staged part of a rule set");
        };
        deflated.extend(part.deflated);
    }

    deflated.extend(&bundle.deflated);
    unpack_bundle(&bundle.files, &deflated).context("the command's files cannot be unpacked")
}
