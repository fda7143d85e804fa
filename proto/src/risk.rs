//! The names of a call's risks, which a collector gives as tags, and which exceptions name.
//!
//! A call has either a name for each of its risks, or none at all.

use std::fmt;

/// The beginning of an exception's id, and so of its finding. No rule's id has a slash.
pub const EXCEPTION_PREFIX: &str = "exception/";
/// The beginning of a tag that names a risk.
pub const TAG_PREFIX: &str = "named-risk:";
/// The tag of a routine step in a call that also has named risks.
pub const ROUTINE_STEP: &str = "routine-step";

/// No name has an `@`.
const SEPARATOR: &str = " @ ";

/// Returns whether a tag only serves to name a call's risks.
pub fn is_naming_tag(tag: &str) -> bool {
    tag.starts_with(TAG_PREFIX) || tag == ROUTINE_STEP
}

/// One thing that a call does and that needs an approval, such as `gh pr merge`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Risk {
    /// A step of an outline, or a tool and a resource.
    pub name: String,
    /// The host and path of the repository's `origin`, if that is known.
    pub repository: Option<String>,
}

impl Risk {
    /// Returns `None` for any other tag.
    pub fn from_tag(tag: &str) -> Option<Self> {
        let text = tag.strip_prefix(TAG_PREFIX)?;
        let parts = text.split_once(SEPARATOR);
        Some(Self {
            name: parts.map_or(text, |(name, _)| name).to_owned(),
            repository: parts.map(|(_, repository)| repository.to_owned()),
        })
    }

    /// Returns its tag.
    pub fn to_tag(&self) -> String {
        match &self.repository {
            Some(repository) => format!("{TAG_PREFIX}{}{SEPARATOR}{repository}", self.name),
            None => format!("{TAG_PREFIX}{}", self.name),
        }
    }
}

impl fmt::Display for Risk {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "`{}`", self.name)?;
        self.repository
            .iter()
            .try_for_each(|repository| write!(out, " in {repository}"))
    }
}
