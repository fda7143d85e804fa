//! The rules that were in force, read from the commands that activated them. Only their annotations
//! are read; nothing is evaluated.

use std::collections::BTreeMap;
use std::io::Read as _;

use flate2::read::DeflateDecoder;
use proofline_proofs::{LogEntry, Placement};
use proofline_proto::v1;

use super::control::{Control, shipped_codes, shipped_description};
use super::describe::count;
use super::table::joined;

/// The most that a bundle inflates to.
const BUNDLE_BYTES_MAX: u64 = 1 << 20;
/// Rules that the description of a change names.
const NAMED_MAX: usize = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Rule {
    /// Those of its `@asi`.
    codes: Vec<String>,
    description: String,
    /// Its text, without comments and spaces between tokens.
    tokens: String,
}

#[derive(Clone, Debug, Default)]
struct RuleSet {
    /// `None` if the file lacks a part of the text.
    rules: Option<BTreeMap<String, Rule>>,
    /// The digest of each file of the tool maps.
    maps: BTreeMap<String, Vec<u8>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RuleHistory {
    staged: BTreeMap<u64, Vec<u8>>,
    /// The set in force after the entries so far.
    current: Option<RuleSet>,
    /// Every rule that was in force at some time in the period, as it was last.
    in_period: BTreeMap<String, Rule>,
    /// Whether the text of one of those sets is not in the file.
    has_unknown: bool,
    /// The stretches of the period without any rule: the start, or `None` for that of the period,
    /// and the end.
    without_rules: Vec<(Option<u64>, Option<u64>)>,
    has_begun: bool,
}

impl RuleHistory {
    /// Begins with rules that are not known.
    pub(super) fn unknown() -> Self {
        Self {
            current: Some(RuleSet::default()),
            ..Self::default()
        }
    }

    pub(super) fn stage(&mut self, entry: &LogEntry, part: v1::StageRules) {
        self.staged.insert(entry.index.0, part.deflated);
    }

    /// Applies an activation, and says what it changed.
    pub(super) fn activate(
        &mut self,
        entry: &LogEntry,
        placement: Placement,
        activation: &v1::ActivateRules,
    ) -> String {
        if placement == Placement::Within {
            self.begin_period();
        }
        let files = activation.bundle.iter().flat_map(|bundle| &bundle.files);
        let maps = files
            .filter(|file| !file.tool_maps.is_empty())
            .map(|file| (file.name.clone(), file.sha256.clone()))
            .collect();
        let set = RuleSet {
            rules: self.text(activation).map(|text| parse(&text)),
            maps,
        };
        let change = describe_change(self.current.as_ref(), &set);
        self.current = Some(set);
        if placement == Placement::Within {
            self.mark_current(Some(entry.committed_unix_ns));
        }
        change
    }

    /// Takes note of the set that is in force when the period begins. It must be called once before
    /// the period's rules are read.
    pub(super) fn begin_period(&mut self) {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.mark_current(None);
        }
    }

    fn mark_current(&mut self, since: Option<u64>) {
        let rules = self.current.as_ref().map(|set| set.rules.as_ref());
        self.has_unknown |= rules == Some(None);
        self.in_period
            .extend(rules.flatten().cloned().unwrap_or_default());
        let is_empty = rules.is_none_or(|rules| rules.is_some_and(BTreeMap::is_empty));
        match self
            .without_rules
            .last_mut()
            .filter(|(_, end)| end.is_none())
        {
            Some((_, end)) if !is_empty => *end = since,
            None if is_empty => self.without_rules.push((since, None)),
            Some(_) | None => (),
        }
    }

    fn text(&self, activation: &v1::ActivateRules) -> Option<String> {
        let Some(bundle) = activation
            .bundle
            .as_ref()
            .filter(|bundle| bundle.files.iter().any(|file| file.tool_maps.is_empty()))
        else {
            return Some(activation.rules.clone());
        };
        let parts = bundle
            .part_indexes
            .iter()
            .map(|index| self.staged.get(index).map(Vec::as_slice))
            .collect::<Option<Vec<_>>>()?;
        let (stream, mut whole) = (
            [parts.concat(), bundle.deflated.clone()].concat(),
            Vec::new(),
        );
        DeflateDecoder::new(stream.as_slice())
            .take(BUNDLE_BYTES_MAX)
            .read_to_end(&mut whole)
            .ok()?;
        let mut rest = whole.as_slice();
        for file in &bundle.files {
            let bytes = rest.split_off(..usize::try_from(file.size_bytes).ok()?)?;
            if file.tool_maps.is_empty() {
                return String::from_utf8(bytes.to_vec()).ok();
            }
        }
        None
    }

    pub(super) fn without_rules(&self) -> &[(Option<u64>, Option<u64>)] {
        &self.without_rules
    }

    /// Returns the rules for a control that were in force in the period; `None` if the text of a
    /// set is unknown.
    pub(super) fn in_force_for(&self, control: &Control) -> Option<Vec<&str>> {
        (!self.has_unknown).then(|| {
            self.in_period
                .keys()
                .map(String::as_str)
                .filter(|id| self.is_for(control, id))
                .collect()
        })
    }

    /// Returns whether a rule's findings are evidence for a control.
    pub(super) fn is_for(&self, control: &Control, id: &str) -> bool {
        control.takes(
            id,
            self.in_period
                .get(id)
                .map_or(&[], |rule| rule.codes.as_slice()),
        )
    }

    /// Returns whether nothing says which controls a rule is for.
    pub(super) fn is_unclassified(&self, id: &str) -> bool {
        self.in_period
            .get(id)
            .is_none_or(|rule| rule.codes.is_empty())
            && shipped_codes(id).is_none()
    }

    /// Returns the first sentence of a rule's description. The rest tells an agent what to do
    /// instead.
    pub(super) fn description(&self, id: &str) -> &str {
        let own = self
            .in_period
            .get(id)
            .map(|rule| rule.description.as_str())
            .filter(|text| !text.is_empty());
        own.or_else(|| shipped_description(id))
            .and_then(|text| text.split(". ").next())
            .unwrap_or_default()
    }
}

fn describe_change(before: Option<&RuleSet>, after: &RuleSet) -> String {
    let mut parts = vec![after.rules.as_ref().map_or_else(
        || "rules not in this file".to_owned(),
        |all| count(all.len() as u64, "rule", "rules"),
    )];
    let none = BTreeMap::new();
    if let Some((before, after)) = before
        .map_or(Some(&none), |set| set.rules.as_ref())
        .zip(after.rules.as_ref())
    {
        parts.extend(differences("", before, after));
    }
    parts.extend(differences(
        " tool maps",
        before.map_or(&BTreeMap::new(), |set| &set.maps),
        &after.maps,
    ));
    parts.join("; ")
}

fn differences<T: PartialEq>(
    what: &str,
    before: &BTreeMap<String, T>,
    after: &BTreeMap<String, T>,
) -> Vec<String> {
    let added: Vec<_> = after
        .keys()
        .filter(|name| !before.contains_key(*name))
        .collect();
    let removed = before
        .keys()
        .filter(|name| !after.contains_key(*name))
        .collect();
    let changed = after
        .iter()
        .filter(|(name, new)| before.get(*name).is_some_and(|old| old != *new))
        .map(|(name, _)| name)
        .collect();
    let describe = |(verb, names): (&str, Vec<&String>)| {
        // A rule that is gone or changed is what an auditor looks for, so those are all named.
        let named = if verb == "added" {
            NAMED_MAX
        } else {
            usize::MAX
        };
        let more = Some(names.len().saturating_sub(named))
            .filter(|more| *more > 0)
            .map(|more| format!(" and {more} more"));
        (!names.is_empty()).then(|| {
            format!(
                "{verb}{what}: {}{}",
                joined(names.iter().take(named)),
                more.unwrap_or_default()
            )
        })
    };
    [("removed", removed), ("changed", changed), ("added", added)]
        .into_iter()
        .filter_map(describe)
        .collect()
}

/// Splits Cedar text into its policies, and reads their annotations.
fn parse(text: &str) -> BTreeMap<String, Rule> {
    let (mut rules, mut rule, mut id) = (BTreeMap::new(), Rule::default(), String::new());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '/' if characters.peek() == Some(&'/') => drop(characters.find(|next| *next == '\n')),
            '"' => {
                let mut value = String::new();
                while let Some(next) = characters.next().filter(|next| *next != '"') {
                    value.extend(if next == '\\' {
                        characters.next()
                    } else {
                        Some(next)
                    });
                }
                if rule.tokens.ends_with("@id(") {
                    id.clone_from(&value);
                } else if rule.tokens.ends_with("@asi(") {
                    rule.codes = value
                        .split(',')
                        .map(|code| code.trim().to_owned())
                        .filter(|code| !code.is_empty())
                        .collect();
                } else if rule.tokens.ends_with("@description(") {
                    rule.description.clone_from(&value);
                }
                rule.tokens += &format!("{value:?}");
            }
            ';' => drop(rules.insert(std::mem::take(&mut id), std::mem::take(&mut rule))),
            space if space.is_whitespace() => (),
            other => rule.tokens.push(other),
        }
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_parse_amid_comments_and_strings() {
        let text = r#"// @id("commented"); forbid
            @id ( "mine" ) @asi("ASI02, ASI05") @description("No \"drop\"; ever // really")
            forbid(principal, action, resource) when { context.tool == "@id(" };
            @id("plain") forbid(principal, action, resource);"#;
        let rules = parse(text);
        let read: Vec<_> = rules
            .iter()
            .map(|(id, rule)| (id.as_str(), rule.codes.join("+"), rule.description.as_str()))
            .collect();
        assert_eq!(
            read,
            [
                (
                    "mine",
                    "ASI02+ASI05".to_owned(),
                    "No \"drop\"; ever // really"
                ),
                ("plain", String::new(), "")
            ]
        );
        assert_eq!(
            parse(&text.replace("            ", "\r\n\t")),
            rules,
            "layout is no change"
        );
    }

    #[test]
    fn shipped_pack_codes_match_the_table() {
        let rules = parse(concat!(
            include_str!("../../../client/rules/proofline.cedar"),
            include_str!("../../../client/rules/coding-agents.cedar")
        ));
        let expected: BTreeMap<_, _> = crate::shipped_rules()
            .map(|(id, codes)| (id.to_owned(), codes.join(",")))
            .collect();
        assert_eq!(
            rules
                .into_iter()
                .map(|(id, rule)| (id, rule.codes.join(",")))
                .collect::<BTreeMap<_, _>>(),
            expected
        );
    }
}
