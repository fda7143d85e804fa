//! What each purpose granted, at each time.

use std::collections::BTreeMap;

use proofline_proofs::{EventRun, LogEntry, Moment, action_of};
use proofline_proto::v1::{self, command::Action};

/// Whether a purpose granted something when it was used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Granted {
    /// It did.
    Yes,
    /// It did not, or it had expired, or it was not declared.
    No,
    /// The entries do not show which declaration was in force.
    Unknown,
}

/// The declarations of a tenant's purposes.
#[derive(Clone, Debug, Default)]
pub struct Grants {
    /// Each declaration with the first index that it applies to, oldest first.
    history: BTreeMap<String, Vec<(u64, v1::DeclarePurpose)>>,
    lacks_history: bool,
}

impl Grants {
    /// Begins with declarations that are not known.
    pub fn unknown() -> Self {
        Self {
            lacks_history: true,
            ..Self::default()
        }
    }

    /// Takes today's declarations as if they had always been in force.
    pub fn unchanged(declared: &[v1::DeclarePurpose]) -> Self {
        let always =
            |purpose: &v1::DeclarePurpose| (purpose.purpose_id.clone(), vec![(0, purpose.clone())]);
        Self {
            history: declared.iter().map(always).collect(),
            lacks_history: false,
        }
    }

    /// Adds the next entry. Only a declaration changes anything.
    pub fn add(&mut self, entry: &LogEntry) {
        if let Some(Action::DeclarePurpose(purpose)) = action_of(entry) {
            let history = self.history.entry(purpose.purpose_id.clone()).or_default();
            history.push((entry.index.0 + 1, purpose));
        }
    }

    /// Returns the newest declaration of a purpose at an index, also if it has expired.
    pub fn declaration(&self, purpose: &str, index: u64) -> Option<&v1::DeclarePurpose> {
        let history = self.history.get(purpose)?;
        let (_, newest) = history.iter().rfind(|(from, _)| *from <= index)?;
        Some(newest)
    }

    /// Returns the declaration that granted something at a moment.
    pub fn in_force(&self, purpose: &str, at: Moment) -> Option<&v1::DeclarePurpose> {
        self.declaration(purpose, at.index)
            .filter(|declaration| !has_expired(declaration, at))
    }

    /// Judges calls of a tool under a purpose.
    pub fn judge_tool(&self, purpose: &str, tool: &str, calls: &EventRun) -> Granted {
        self.judge(purpose, calls, |declaration| {
            let allowed = &declaration.allowed_tools;
            tool.is_empty() || allowed.is_empty() || allowed.iter().any(|name| name == tool)
        })
    }

    /// Judges the use of a resource under a purpose.
    pub fn judge_resource(&self, purpose: &str, uri: &str, at: Moment) -> Granted {
        self.judge(purpose, &EventRun::single(at), |declaration| {
            let allowed = &declaration.allowed_resources;
            allowed.is_empty() || allowed.iter().any(|pattern| matches_uri(pattern, uri))
        })
    }

    /// The answer is known if every declaration that may apply to one of the calls gives the same.
    fn judge(
        &self,
        purpose: &str,
        calls: &EventRun,
        covers: impl Fn(&v1::DeclarePurpose) -> bool,
    ) -> Granted {
        let first = self.declaration(purpose, calls.first.index);
        if first.is_none() && self.lacks_history && !purpose.is_empty() {
            return Granted::Unknown;
        }

        let later = self.history.get(purpose).into_iter().flatten();
        let later =
            later.filter(|(from, _)| calls.first.index < *from && *from <= calls.last.index);
        let mut may_be_granted = false;
        let mut may_be_ungranted = first.is_none();
        for declaration in first
            .into_iter()
            .chain(later.map(|(_, declaration)| declaration))
        {
            may_be_granted |= covers(declaration) && !has_expired(declaration, calls.first);
            may_be_ungranted |= !covers(declaration) || has_expired(declaration, calls.last);
        }

        match (may_be_granted, may_be_ungranted) {
            (true, true) => Granted::Unknown,
            (true, false) => Granted::Yes,
            (false, _) => Granted::No,
        }
    }
}

fn has_expired(declaration: &v1::DeclarePurpose, at: Moment) -> bool {
    declaration.expires_unix_ns != 0 && at.unix_ns > declaration.expires_unix_ns
}

/// Returns whether a granted URI, or a prefix that ends in `*`, matches a URI.
pub(super) fn matches_uri(pattern: &str, uri: &str) -> bool {
    pattern
        .strip_suffix('*')
        .map_or(pattern == uri, |prefix| uri.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `reports` grants `lookup` from entry 10, also `salaries` from entry 20, and expires at 30.
    fn grants() -> Grants {
        let declaration = |tools: &[&str]| v1::DeclarePurpose {
            allowed_tools: tools.iter().map(ToString::to_string).collect(),
            expires_unix_ns: 30,
            ..Default::default()
        };
        let history = vec![
            (10, declaration(&["lookup"])),
            (20, declaration(&["lookup", "salaries"])),
        ];
        Grants {
            history: [("reports".to_owned(), history)].into(),
            lacks_history: false,
        }
    }

    fn calls(first: u64, last: u64) -> EventRun {
        let at = |index| Moment {
            index,
            unix_ns: index,
        };
        EventRun {
            events: 2,
            first: at(first),
            last: at(last),
        }
    }

    #[test]
    fn calls_are_judged_by_the_grant_of_their_time() {
        let cases = [
            ("salaries", 10, 19, Granted::No),
            ("salaries", 20, 30, Granted::Yes),
            ("salaries", 19, 20, Granted::Unknown),
            ("lookup", 19, 20, Granted::Yes),
            ("lookup", 0, 9, Granted::No),
            ("lookup", 9, 10, Granted::Unknown),
            ("lookup", 30, 31, Granted::Unknown),
            ("lookup", 31, 40, Granted::No),
            ("export", 0, 40, Granted::No),
        ];
        for (tool, first, last, expected) in cases {
            let granted = grants().judge_tool("reports", tool, &calls(first, last));
            assert_eq!(granted, expected, "{tool} in {first} to {last}");
        }
    }

    #[test]
    fn missing_history_leaves_a_purpose_unknown() {
        let judge = |purpose| Grants::unknown().judge_tool(purpose, "lookup", &calls(1, 2));
        assert_eq!(
            [judge("reports"), judge("")],
            [Granted::Unknown, Granted::No]
        );
    }
}
