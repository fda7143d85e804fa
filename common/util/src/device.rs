//! A laptop's report of its coding agents, as an annotation.
//!
//! The sessions of all such reports of a tenant have one parent, by which a query finds them.

use std::collections::BTreeMap;

use proofline_proto::v1;

/// The parent of the sessions that hold the reports. It has no entries of its own.
pub const PARENT_SESSION: &str = "proofline-devices";
const KEY: &str = "proofline.device";
const WORD_BYTES_MAX: usize = 24;
const AGENTS_MAX: usize = 24;

/// Whether the calls of an installed coding agent get verdicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guard {
    /// Its settings have the hook, and nothing that is known switches it off.
    Guarded,
    /// It may load another agent's hook, and its own settings are not read.
    Unknown,
    /// It has no working hook.
    Unguarded,
}

/// What a device says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceReport {
    /// Random.
    pub id: String,
    /// `linux`, `macos` or `windows`.
    pub system: String,
    /// The known coding agents that are installed.
    pub agents: BTreeMap<String, Guard>,
}

impl Guard {
    /// Returns its name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Guarded => "guarded",
            Self::Unknown => "unknown",
            Self::Unguarded => "unguarded",
        }
    }

    /// A name of a later release is [`Self::Unknown`].
    pub fn named(name: &str) -> Self {
        let mut known = [Self::Guarded, Self::Unguarded].into_iter();
        known
            .find(|guard| guard.name() == name)
            .unwrap_or(Self::Unknown)
    }
}

impl DeviceReport {
    /// Returns `None` unless the report has only a few short, plain names.
    pub fn to_annotation(&self) -> Option<v1::Annotation> {
        let is_word = |word: &String| {
            let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
            (1..=WORD_BYTES_MAX).contains(&word.len()) && word.bytes().all(is_plain)
        };
        let mut words = [&self.id, &self.system]
            .into_iter()
            .chain(self.agents.keys());
        if self.agents.len() > AGENTS_MAX || !words.all(is_word) {
            return None;
        }

        let agents = self.agents.iter();
        let mut words = vec![self.id.clone(), self.system.clone()];
        words.extend(agents.map(|(name, guard)| format!("{name}={}", guard.name())));
        Some(v1::Annotation {
            key: KEY.to_owned(),
            value: words.join(" "),
        })
    }

    /// Returns `None` for any other annotation.
    pub fn from_annotation(annotation: &v1::Annotation) -> Option<Self> {
        if annotation.key != KEY {
            return None;
        }

        let mut words = annotation.value.split(' ');
        let agent = |word: &str| {
            let (name, guard) = word.split_once('=').unwrap_or((word, ""));
            (name.to_owned(), Guard::named(guard))
        };
        Some(Self {
            id: words.next()?.to_owned(),
            system: words.next()?.to_owned(),
            agents: words.map(agent).collect(),
        })
    }
}
