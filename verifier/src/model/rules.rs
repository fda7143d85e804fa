//! The rules that were in force, read from the commands that activated them.

mod annotations;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use flate2::read::DeflateDecoder;
use proofline_proofs::{LogEntry, action_of};
use proofline_proto::v1::{self, command::Action};

pub use self::annotations::Rule;

/// The most that a bundle inflates to.
const BUNDLE_BYTES_MAX: u64 = 1 << 20;
/// The schema that the digest of a rule set covers: docs/reference/formats.md, section 2.
const SCHEMA: &str = include_str!("rules/schema.txt");

#[derive(Clone, Debug, Default)]
struct RuleSet {
    /// As it was activated.
    text: Option<String>,
    /// `None` if a part of the text was not added.
    rules: Option<BTreeMap<String, Rule>>,
    /// The digest that its decisions carry.
    digest: Option<[u8; 32]>,
    /// The digest of each file of the tool maps.
    maps: BTreeMap<String, Vec<u8>>,
}

/// What an activation changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleChange {
    /// The number of its rules; `None` if their text is not known.
    pub rules: Option<usize>,
    /// The ids of the rules that are gone, that differ, and that are new.
    pub ids: [Vec<String>; 3],
    /// The same for the files of tool maps.
    pub maps: [Vec<String>; 3],
}

/// The rule sets of a ledger, in the order of their activation.
#[derive(Clone, Debug, Default)]
pub struct RuleHistory {
    staged: BTreeMap<u64, Vec<u8>>,
    /// Each set with the entry that activated it.
    sets: Vec<(u64, RuleSet)>,
    /// The tenants' own exceptions, each as it was last activated.
    exceptions: BTreeMap<String, Rule>,
}

impl RuleHistory {
    /// Begins with rules that are not known.
    pub fn unknown() -> Self {
        Self {
            sets: vec![(0, RuleSet::default())],
            ..Self::default()
        }
    }

    /// Adds the next entry. Says what it changed, if it is an activation.
    pub fn add(&mut self, entry: &LogEntry) -> Option<RuleChange> {
        let activation = match action_of(entry)? {
            Action::ActivateRules(activation) => activation,
            Action::StageRules(part) => {
                self.staged.insert(entry.index.0, part.deflated);
                return None;
            }
            Action::ActivateExceptions(own) => {
                let text = self.text(&own.exceptions, own.bundle.as_ref())?;
                self.exceptions.extend(annotations::parse(&text));
                return None;
            }
            _ => return None,
        };

        let text = self.text(&activation.rules, activation.bundle.as_ref());
        let files = activation.bundle.iter().flat_map(|bundle| &bundle.files);
        let set = RuleSet {
            rules: text.as_deref().map(annotations::parse),
            digest: text.as_ref().map(|text| digest(&activation.engine, text)),
            text,
            maps: files
                .filter(|file| !file.tool_maps.is_empty())
                .map(|file| (file.name.clone(), file.sha256.clone()))
                .collect(),
        };

        let change = set.change_from(self.sets.last().map(|(_, before)| before));
        self.sets.push((entry.index.0, set));
        Some(change)
    }

    /// Returns whether no rule is in force after the entries so far.
    pub fn has_no_rules(&self) -> bool {
        let newest = self.sets.last().map(|(_, set)| set.rules.as_ref());
        newest.is_none_or(|rules| rules.is_some_and(BTreeMap::is_empty))
    }

    /// Returns a rule as it was when it decided: in the set whose digest the decision carries.
    pub fn rule_of(&self, rule_set_digest: &[u8], id: &str) -> Option<&Rule> {
        let has_digest =
            |set: &&RuleSet| set.digest.is_some_and(|digest| digest == rule_set_digest);
        let set = self.sets.iter().map(|(_, set)| set).find(has_digest)?;
        let shared = set.rules.as_ref().and_then(|rules| rules.get(id));
        shared.or_else(|| self.exceptions.get(id))
    }

    /// Returns a rule as it was in force at an index, if its text is known.
    pub fn rule_at(&self, index: u64, id: &str) -> Option<&Rule> {
        self.in_force_since(index).next()??.get(id)
    }

    /// Returns every rule that was in force at an index or later, as it was last, and whether the
    /// text of every such set is known.
    pub fn since(&self, index: u64) -> (BTreeMap<&str, &Rule>, bool) {
        let rules = self.in_force_since(index);
        let is_known = rules.clone().all(|rules| rules.is_some());
        let by_id = rules
            .flatten()
            .flatten()
            .map(|(id, rule)| (id.as_str(), rule));
        (by_id.collect(), is_known)
    }

    /// Returns the ids of the rules that only observed, at an index or at some time after it.
    pub fn observing_since(&self, index: u64) -> BTreeSet<&str> {
        let rules = self.in_force_since(index).flatten().flatten();
        rules
            .filter(|(_, rule)| rule.only_observes())
            .map(|(id, _)| id.as_str())
            .collect()
    }

    /// Returns the known text of each set that was in force at an index or later, with the entry
    /// that activated it.
    pub fn texts_since(&self, index: u64) -> impl Iterator<Item = (u64, &str)> {
        self.sets_since(index)
            .filter_map(|(activated, set)| Some((*activated, set.text.as_deref()?)))
    }

    /// Returns the entries that activated shared rules with an exception for another tenant.
    pub fn with_exceptions_of_others(&self, tenant: &str) -> Vec<u64> {
        let has_one = |(_, set): &&(u64, RuleSet)| {
            let mut rules = set.rules.iter().flat_map(BTreeMap::values);
            rules.any(|rule| rule.tenant.as_ref().is_some_and(|it| it != tenant))
        };
        self.sets
            .iter()
            .filter(has_one)
            .map(|(entry, _)| *entry)
            .collect()
    }

    fn in_force_since(
        &self,
        index: u64,
    ) -> impl Iterator<Item = Option<&BTreeMap<String, Rule>>> + Clone {
        self.sets_since(index).map(|(_, set)| set.rules.as_ref())
    }

    fn sets_since(&self, index: u64) -> impl Iterator<Item = &(u64, RuleSet)> + Clone {
        let earlier = self
            .sets
            .partition_point(|(activated, _)| *activated < index);
        self.sets.iter().skip(earlier.saturating_sub(1))
    }

    /// Returns the rules of an activation: its own text, or else the one file of its bundle that is
    /// no tool map.
    fn text(&self, own: &str, bundle: Option<&v1::RuleBundle>) -> Option<String> {
        let is_rules = |file: &v1::BundledFile| file.tool_maps.is_empty();
        let Some(bundle) = bundle.filter(|bundle| bundle.files.iter().any(is_rules)) else {
            return Some(own.to_owned());
        };

        let mut stream = Vec::new();
        for index in &bundle.part_indexes {
            stream.extend(self.staged.get(index)?);
        }
        stream.extend(&bundle.deflated);

        let mut inflated = Vec::new();
        let mut decoder = DeflateDecoder::new(stream.as_slice()).take(BUNDLE_BYTES_MAX);
        decoder.read_to_end(&mut inflated).ok()?;

        let mut rest = inflated.as_slice();
        for file in &bundle.files {
            let bytes = rest.split_off(..usize::try_from(file.size_bytes).ok()?)?;
            if is_rules(file) {
                return String::from_utf8(bytes.to_vec()).ok();
            }
        }
        None
    }
}

impl RuleSet {
    fn change_from(&self, before: Option<&Self>) -> RuleChange {
        let none = Self {
            rules: Some(BTreeMap::new()),
            ..Self::default()
        };
        let before = before.unwrap_or(&none);

        let rules = before.rules.as_ref().zip(self.rules.as_ref());
        RuleChange {
            rules: self.rules.as_ref().map(BTreeMap::len),
            ids: rules
                .map(|(before, after)| differences(before, after))
                .unwrap_or_default(),
            maps: differences(&before.maps, &self.maps),
        }
    }
}

/// Returns the names that are gone, that differ, and that are new.
fn differences<T: PartialEq>(
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
) -> [Vec<String>; 3] {
    let only_in = |one: &BTreeMap<String, T>, other: &BTreeMap<String, T>| {
        one.keys()
            .filter(|name| !other.contains_key(*name))
            .cloned()
            .collect()
    };
    let changed = after
        .iter()
        .filter(|(name, new)| before.get(*name).is_some_and(|old| old != *new))
        .map(|(name, _)| name.clone());
    [
        only_in(before, after),
        changed.collect(),
        only_in(after, before),
    ]
}

fn digest(engine: &str, rules: &str) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key("proofline/v1 rule set");
    for text in [engine, SCHEMA, rules] {
        hasher.update(&(text.len() as u64).to_be_bytes());
        hasher.update(text.as_bytes());
    }
    hasher.finalize().into()
}
