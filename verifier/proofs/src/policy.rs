//! C2SP tlog-policy: the trust policy, which lists the signatures that a checkpoint needs.
//!
//! A policy round-trips through its text form. Stricter than the C2SP specification in one point:
//! it must be UTF-8.

mod ended;
mod former;
mod prefixes;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use sha2::{Digest as _, Sha256};
use thiserror::Error;

use self::ended::{ENDED, RESTORED};
pub use self::ended::{EndedLog, LogEnd};
use self::former::FORMER;
pub use self::former::FormerSet;
use self::prefixes::PREFIX;
use crate::check::{Outcome, Refusal};
use crate::checkpoint::parse_decimal;
use crate::key::{KeyError, SignatureType, VerifierKey};
use crate::timestamp::TimestampRoots;

/// Longest policy that is parsed.
pub const POLICY_BYTES_MAX: usize = 256 * 1024;

const NO_QUORUM: &str = "none";

/// An error parsing a policy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PolicyError {
    /// Longer than [`POLICY_BYTES_MAX`].
    #[error("the policy has {bytes} bytes, at most {POLICY_BYTES_MAX} are read")]
    TooLong {
        /// Its length.
        bytes: usize,
    },
    /// Not UTF-8, or with a control character other than tab and newline, or without a newline at
    /// the end.
    #[error(
        "the policy is not UTF-8 text of lines that end with a newline: save it without a \
         byte-order mark, with LF instead of CRLF, also after its last line"
    )]
    NotText,
    /// A line is wrong.
    #[error("policy line {line}: {source}")]
    Line {
        /// Counted from 1.
        line: usize,
        /// The cause.
        source: PolicyLineError,
    },
    /// No line says which cosignatures are needed.
    #[error("the policy has no quorum line")]
    NoQuorum,
}

impl Refusal for PolicyError {
    fn outcome(&self) -> Outcome {
        Outcome::NotChecked
    }
}

/// An error in one line of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PolicyLineError {
    /// Not one of `log`, `witness`, `group`, `quorum`, or with the wrong number of items.
    #[error(
        "expected: log VKEY [URL] | witness NAME VKEY [URL] | group NAME all|any|K MEMBER... | \
         quorum NAME|none"
    )]
    Form,
    /// The key is malformed.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The key's signature type does not match its role as log or witness.
    #[error("key {key} makes another kind of signature than a {role} needs")]
    KeyRole {
        /// The key.
        key: String,
        /// `log` or `witness`.
        role: &'static str,
    },
    #[error("the key of {0} is already in the policy")]
    DuplicateKey(String),
    /// The name is taken, or the reserved `none`.
    #[error("the name {0:?} is taken")]
    NameTaken(String),
    /// No line before this one defines the name.
    #[error("{0:?} is not defined before this line")]
    Undefined(String),
    #[error("{0:?} is a member of a group already")]
    MemberTwice(String),
    /// The threshold is not between 1 and the number of members.
    #[error("a threshold of {threshold:?} does not fit {members} members")]
    Threshold {
        /// As written.
        threshold: String,
        /// Members of the group.
        members: usize,
    },
    #[error("the policy has a quorum line already")]
    QuorumTwice,
    /// A URL, a name or a member has white space or control characters, or is empty.
    #[error("{0:?} is not one word")]
    NotAWord(String),
    /// A line about a former set of nodes is malformed.
    #[error(
        "expected: {FORMER} ORIGIN SIZE ROOT VKEY... | below it, once for each smaller size: \
         {PREFIX} SIZE HASH..."
    )]
    FormerForm,
    /// A line about an ended log is malformed, repeated, or stands above a former set.
    #[error(
        "expected below all former sets, once for each log: {ENDED} VKEY SIZE ROOT [lost ENTRIES \
         MAP_ROOT | misdated AFTER_UNIX_NS UNTIL_UNIX_NS]"
    )]
    EndedForm,
}

/// How many members of a group must have cosigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threshold {
    /// One of them.
    Any,
    /// Every one.
    All,
    /// This many.
    Of(usize),
}

impl fmt::Display for Threshold {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => out.write_str("any"),
            Self::All => out.write_str("all"),
            Self::Of(count) => count.fmt(out),
        }
    }
}

/// A key with the address that the policy may name for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyKey {
    /// The key.
    pub key: VerifierKey,
    /// The key holder's URL. Never used here.
    pub url: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Group {
    name: String,
    threshold: Threshold,
    members: Vec<String>,
}

impl Group {
    fn needed(&self) -> usize {
        match self.threshold {
            Threshold::Any => 1,
            Threshold::All => self.members.len(),
            Threshold::Of(count) => count,
        }
    }
}

/// The cosignatures that a checkpoint needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// None at all: the log's own signature is enough.
    NotAsked,
    /// Those of this witness or group.
    Of(String),
}

/// A policy under construction, line by line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolicyDraft {
    logs: Vec<PolicyKey>,
    witnesses: BTreeMap<String, PolicyKey>,
    /// Witness names in the order of their lines.
    witness_order: Vec<String>,
    /// By name, the lines of witnesses whose cosignatures this version cannot check.
    uncounted: BTreeMap<String, String>,
    groups: Vec<Group>,
    quorum: Option<Quorum>,
    former: Vec<FormerSet>,
    ended: Vec<EndedLog>,
    /// Not part of the text: the ledger's operator usually writes that, and must not choose these.
    timestamp_roots: TimestampRoots,
}

impl PolicyDraft {
    /// Adds a log that is trusted to sign checkpoints of the origin that its key names.
    pub fn add_log(&mut self, key: VerifierKey, url: Option<&str>) -> Result<(), PolicyLineError> {
        if key.signature_type() != SignatureType::Ed25519 {
            return Err(PolicyLineError::KeyRole {
                key: key.to_string(),
                role: "log",
            });
        }
        if self
            .logs
            .iter()
            .any(|log| log.key.public_key() == key.public_key())
        {
            return Err(PolicyLineError::DuplicateKey(key.name().to_string()));
        }

        self.logs.push(PolicyKey {
            key,
            url: url.map(word).transpose()?,
        });
        Ok(())
    }

    /// Adds a witness: a node, or an external party.
    pub fn add_witness(
        &mut self,
        name: &str,
        key: VerifierKey,
        url: Option<&str>,
    ) -> Result<(), PolicyLineError> {
        if key.signature_type() != SignatureType::CosignatureV1 {
            return Err(PolicyLineError::KeyRole {
                key: key.to_string(),
                role: "witness",
            });
        }
        // One key under two names would count twice towards a quorum.
        if self
            .witnesses
            .values()
            .any(|witness| witness.key.public_key() == key.public_key())
        {
            return Err(PolicyLineError::DuplicateKey(key.name().to_string()));
        }

        let name = self.new_name(name)?;
        self.witnesses.insert(
            name.clone(),
            PolicyKey {
                key,
                url: url.map(word).transpose()?,
            },
        );
        self.witness_order.push(name);
        Ok(())
    }

    /// Adds a group of witnesses and of groups that were added before.
    pub fn add_group(
        &mut self,
        name: &str,
        threshold: Threshold,
        members: &[&str],
    ) -> Result<(), PolicyLineError> {
        let name = self.new_name(name)?;

        let mut taken: BTreeSet<&str> = self
            .groups
            .iter()
            .flat_map(|group| &group.members)
            .map(String::as_str)
            .collect();
        for &member in members {
            if !self.is_defined(member) {
                return Err(PolicyLineError::Undefined(member.to_owned()));
            }
            // A witness in two groups could count twice towards one quorum.
            if !taken.insert(member) {
                return Err(PolicyLineError::MemberTwice(member.to_owned()));
            }
        }

        let group = Group {
            name,
            threshold,
            members: members.iter().map(|&member| member.to_owned()).collect(),
        };
        if !(1..=members.len()).contains(&group.needed()) {
            return Err(PolicyLineError::Threshold {
                threshold: threshold.to_string(),
                members: members.len(),
            });
        }
        self.groups.push(group);
        Ok(())
    }

    /// Sets the witness or group that forms the quorum; `none` requires no cosignature.
    pub fn set_quorum(&mut self, name: &str) -> Result<(), PolicyLineError> {
        if self.quorum.is_some() {
            return Err(PolicyLineError::QuorumTwice);
        }
        if name != NO_QUORUM && !self.is_defined(name) {
            return Err(PolicyLineError::Undefined(name.to_owned()));
        }
        self.quorum = Some(if name == NO_QUORUM {
            Quorum::NotAsked
        } else {
            Quorum::Of(name.to_owned())
        });
        Ok(())
    }

    /// Completes the policy.
    pub fn finish(mut self) -> Result<Policy, PolicyError> {
        let quorum = self.quorum.take().ok_or(PolicyError::NoQuorum)?;
        Ok(Policy {
            lines: self,
            quorum,
        })
    }

    fn new_name(&self, name: &str) -> Result<String, PolicyLineError> {
        if name == NO_QUORUM || self.is_defined(name) {
            Err(PolicyLineError::NameTaken(name.to_owned()))
        } else {
            word(name)
        }
    }

    fn is_defined(&self, name: &str) -> bool {
        self.witnesses.contains_key(name)
            || self.uncounted.contains_key(name)
            || self.groups.iter().any(|group| group.name == name)
    }

    fn add_ended(&mut self, ended: EndedLog) -> Result<(), PolicyLineError> {
        if self
            .ended
            .iter()
            .any(|known| known.last().origin == ended.last().origin)
        {
            return Err(PolicyLineError::EndedForm);
        }
        self.ended.push(ended);
        Ok(())
    }

    fn add_line(&mut self, line: &str) -> Result<(), PolicyLineError> {
        let items: Vec<&str> = line
            .split([' ', '\t'])
            .filter(|item| !item.is_empty())
            .collect();

        match items.as_slice() {
            [] => Ok(()),
            [FORMER, ..] if !self.ended.is_empty() => Err(PolicyLineError::EndedForm),
            [FORMER, items @ ..] => FormerSet::parse(items).map(|set| self.former.push(set)),
            [ENDED, items @ ..] => self.add_ended(EndedLog::parse(items)?),
            [RESTORED, items @ ..] => self
                .ended
                .last_mut()
                .filter(|log| log.end().is_loss() && items.is_empty())
                .map(EndedLog::mark_restored)
                .ok_or(PolicyLineError::EndedForm),
            [PREFIX, items @ ..] => {
                // A prefix line belongs to the ended log or former set above it.
                let above = self
                    .ended
                    .last_mut()
                    .map(|log| &mut log.proven)
                    .or(self.former.last_mut().map(|set| &mut set.proven));
                above
                    .and_then(|proven| proven.parse_line(items))
                    .ok_or(PolicyLineError::FormerForm)
            }
            [first, ..] if first.starts_with('#') => Ok(()),
            ["log", key] => self.add_log(VerifierKey::parse(key)?, None),
            ["log", key, url] => self.add_log(VerifierKey::parse(key)?, Some(url)),
            ["witness", name, key] | ["witness", name, key, _] if crate::key::is_ml_dsa(key)? => {
                self.uncounted.insert(self.new_name(name)?, items.join(" "));
                Ok(())
            }
            ["witness", name, key] => self.add_witness(name, VerifierKey::parse(key)?, None),
            ["witness", name, key, url] => {
                self.add_witness(name, VerifierKey::parse(key)?, Some(url))
            }
            ["group", name, threshold, members @ ..] => {
                self.add_group(name, parse_threshold(threshold, members.len())?, members)
            }
            ["quorum", name] => self.set_quorum(name),
            _ => Err(PolicyLineError::Form),
        }
    }
}

/// A complete policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    lines: PolicyDraft,
    quorum: Quorum,
}

impl Policy {
    /// Parses the text of a policy file.
    ///
    /// # Errors
    /// [`PolicyError`], with the number of the line.
    pub fn parse(bytes: &[u8]) -> Result<Self, PolicyError> {
        if bytes.len() > POLICY_BYTES_MAX {
            return Err(PolicyError::TooLong { bytes: bytes.len() });
        }

        let text = std::str::from_utf8(bytes).map_err(|_| PolicyError::NotText)?;
        let is_forbidden = |character: char| {
            character.is_ascii_control() && character != '\n' && character != '\t'
        };
        let lines = text
            .strip_suffix('\n')
            .filter(|lines| !lines.contains(is_forbidden) && !lines.starts_with('\u{feff}'))
            .ok_or(PolicyError::NotText)?;

        let mut draft = PolicyDraft::default();
        for (text, line) in lines.split('\n').zip(1..) {
            draft
                .add_line(text)
                .map_err(|source| PolicyError::Line { line, source })?;
        }
        draft.finish()
    }

    /// Makes the usual policy of a cluster: its log key, and cosignatures of `threshold` of its
    /// nodes.
    pub fn for_cluster(
        log: VerifierKey,
        nodes: Vec<VerifierKey>,
        threshold: Threshold,
    ) -> Result<Self, PolicyLineError> {
        let mut lines = PolicyDraft::default();
        lines.add_log(log, None)?;
        let names: Vec<String> = nodes.iter().map(|node| node.name().to_string()).collect();
        for (name, node) in names.iter().zip(nodes) {
            lines.add_witness(name, node, None)?;
        }
        let members: Vec<&str> = names.iter().map(String::as_str).collect();
        lines.add_group("nodes", threshold, &members)?;
        Ok(Self {
            lines,
            quorum: Quorum::Of("nodes".to_owned()),
        })
    }

    /// Returns the policy with these former sets of nodes, oldest first.
    pub fn with_former(mut self, former: Vec<FormerSet>) -> Self {
        self.lines.former = former;
        self
    }

    /// Returns the policy with the root certificates of the timestamp authorities that the reader
    /// trusts.
    pub fn with_timestamp_roots(mut self, roots: TimestampRoots) -> Self {
        self.lines.timestamp_roots = roots;
        self
    }

    /// Returns those root certificates; by default there are none.
    pub fn timestamp_roots(&self) -> &TimestampRoots {
        &self.lines.timestamp_roots
    }

    /// Returns the SHA-256 of the policy's text without its comments, in hexadecimal.
    pub fn fingerprint(&self) -> String {
        let digest = Sha256::digest(self.encode());
        digest.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Returns how many members of a group must have cosigned, and the members.
    pub fn group(&self, name: &str) -> Option<(usize, &[String])> {
        let group = self.lines.groups.iter().find(|group| group.name == name)?;
        Some((group.needed(), &group.members))
    }

    /// Returns the sets of nodes that were replaced.
    pub fn former(&self) -> &[FormerSet] {
        &self.lines.former
    }

    /// Returns the text of the policy file. Its only comments are the former sets of nodes and the
    /// ended logs.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        for log in &self.lines.logs {
            text.push_str(&format!("log {}{}\n", log.key, tail(log.url.as_deref())));
        }
        for (name, witness) in self.witnesses() {
            text.push_str(&format!(
                "witness {name} {}{}\n",
                witness.key,
                tail(witness.url.as_deref())
            ));
        }
        text.extend(
            self.lines
                .uncounted
                .values()
                .map(|line| format!("{line}\n")),
        );

        for group in &self.lines.groups {
            text.push_str(&format!(
                "group {} {} {}\n",
                group.name,
                group.threshold,
                group.members.join(" ")
            ));
        }

        let quorum = match &self.quorum {
            Quorum::NotAsked => NO_QUORUM,
            Quorum::Of(name) => name,
        };
        text.push_str(&format!("quorum {quorum}\n"));
        text.extend(self.former().iter().map(FormerSet::encode));
        text.extend(self.lines.ended.iter().map(EndedLog::encode));
        text
    }

    /// Returns the trusted logs.
    pub fn logs(&self) -> &[PolicyKey] {
        &self.lines.logs
    }

    /// Returns the witnesses by the names that they have in the policy, in the order of their
    /// lines.
    pub fn witnesses(&self) -> impl Iterator<Item = (&str, &PolicyKey)> {
        self.lines
            .witness_order
            .iter()
            .filter_map(|name| Some((name.as_str(), self.lines.witnesses.get(name)?)))
    }

    /// Returns the names of the witnesses with ML-DSA-44 keys. This version cannot check them, so
    /// they never count for the quorum.
    pub fn uncounted(&self) -> impl Iterator<Item = &str> {
        self.lines.uncounted.keys().map(String::as_str)
    }

    /// Returns warnings about this policy, one sentence each.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.uncounted().map(|name| {
            format!("witness {name:?} never counts: this release cannot check its ML-DSA-44 key")
        })
    }

    /// Returns which cosignatures a checkpoint needs.
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// Returns whether cosignatures of these witnesses, by their names in the policy, are enough.
    pub fn is_met_by(&self, cosigned: &BTreeSet<&str>) -> bool {
        let Quorum::Of(quorum) = &self.quorum else {
            return true;
        };
        // A group refers only to earlier lines, so one pass in order is enough.
        let mut satisfied = cosigned.clone();
        for group in &self.lines.groups {
            if group
                .members
                .iter()
                .filter(|member| satisfied.contains(member.as_str()))
                .count()
                >= group.needed()
            {
                satisfied.insert(&group.name);
            }
        }
        satisfied.contains(quorum.as_str())
    }
}

fn tail(url: Option<&str>) -> String {
    url.map_or_else(String::new, |url| format!(" {url}"))
}

fn word(text: &str) -> Result<String, PolicyLineError> {
    let is_word = !text.is_empty()
        && !text.contains(|character: char| character == ' ' || character.is_ascii_control())
        && !text.starts_with('#');
    if is_word {
        Ok(text.to_owned())
    } else {
        Err(PolicyLineError::NotAWord(text.to_owned()))
    }
}

fn parse_threshold(text: &str, members: usize) -> Result<Threshold, PolicyLineError> {
    match text {
        "all" => Ok(Threshold::All),
        "any" => Ok(Threshold::Any),
        _ => parse_decimal(text)
            .and_then(|count| usize::try_from(count).ok())
            .map(Threshold::Of)
            .ok_or_else(|| PolicyLineError::Threshold {
                threshold: text.to_owned(),
                members,
            }),
    }
}
