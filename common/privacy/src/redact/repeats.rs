//! Finds further copies of the secrets in one payload, where no name gives them away.

use std::collections::BTreeMap;

use aho_corasick::{AhoCorasick, AhoCorasickKind, MatchKind};

use super::{evidence::Evidence, rules::Secret, words};

/// A shorter secret occurs by chance. The upper limit keeps the search linear.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 8..=256;

pub(super) struct Repeats<'r> {
    searcher: AhoCorasick,
    /// The kind of each of the searcher's patterns.
    kinds: Vec<&'r str>,
}

impl<'r> Repeats<'r> {
    /// Takes secrets and their kinds. Returns `None` if none is distinctive: the password
    /// `postgres` says nothing about the same word elsewhere.
    pub(super) fn from_secrets<'t>(
        secrets: impl Iterator<Item = (&'t str, &'r str)>,
    ) -> Option<Self> {
        let secrets: BTreeMap<&str, &str> = secrets
            .filter(|(secret, _)| SECRET_BYTES.contains(&secret.len()))
            .filter(|(secret, _)| words::is_password_like(secret))
            .collect();
        if secrets.is_empty() {
            return None;
        }

        let searcher = AhoCorasick::builder()
            .match_kind(MatchKind::LeftmostLongest)
            .kind(Some(AhoCorasickKind::NoncontiguousNFA))
            .build(secrets.keys())
            .ok()?;
        Some(Self {
            searcher,
            kinds: secrets.into_values().collect(),
        })
    }

    pub(super) fn find(&self, text: &str) -> Vec<Secret<'r>> {
        self.searcher
            .find_iter(text)
            .filter_map(|found| {
                Some(Secret {
                    range: found.range(),
                    kind: self.kinds.get(found.pattern().as_usize())?,
                    evidence: Evidence::Position,
                })
            })
            .collect()
    }
}
