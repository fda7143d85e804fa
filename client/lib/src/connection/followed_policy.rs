//! A profile's trust policy, after the changes of nodes that were proven under it.
//!
//! The profile's own file is never written. The result is kept in `NAME.followed.policy` beside the
//! profile, and counts only as long as the own policy stays the same.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    sync::{Mutex, PoisonError},
};

use proofline_util::durable::{IfExists, write_file};
use proofline_verifier::{Policy, escape};

use crate::connection::profile::{Profile, ProfileError};

/// Begins the first line, which continues with the digest of the own policy and the indexes of the
/// commands.
const HEADING: &str = "# followed";

/// The trust policy of one profile.
#[derive(Debug)]
pub struct FollowedPolicy {
    profile: Profile,
    /// The text of the file, if that cannot be written.
    unwritten: Mutex<Option<String>>,
    notify: fn(&str),
}

impl FollowedPolicy {
    /// `notify` gets one line whenever the trusted nodes change.
    pub fn new(profile: &Profile, notify: fn(&str)) -> Self {
        Self {
            profile: profile.clone(),
            unwritten: Mutex::default(),
            notify,
        }
    }

    /// Reads the policy as far as it was followed.
    ///
    /// # Errors
    /// Those of [`Profile::load_policy`].
    pub fn load(&self) -> Result<Policy, ProfileError> {
        Ok(self.load_with_commands()?.0)
    }

    pub(crate) fn own(&self) -> Result<Policy, ProfileError> {
        self.profile.load_policy()
    }

    /// Also returns the entries that it rests on. A file that cannot be read is derived again.
    pub(crate) fn load_with_commands(&self) -> Result<(Policy, BTreeSet<u64>), ProfileError> {
        let own = self.own()?;
        let text = self
            .unwritten
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
            .or_else(|| fs::read_to_string(self.file()).ok());
        let parse = |text: String| {
            let commands = text
                .lines()
                .next()?
                .strip_prefix(&heading(&own))?
                .split_whitespace()
                .map(|index| index.parse().ok());
            Some((
                Policy::parse(text.as_bytes()).ok()?,
                commands.collect::<Option<_>>()?,
            ))
        };
        Ok(text
            .and_then(parse)
            .unwrap_or_else(|| (own.clone(), BTreeSet::new())))
    }

    pub(crate) fn store(
        &self,
        own: &Policy,
        policy: &Policy,
        commands: &BTreeSet<u64>,
        has_other_nodes: bool,
    ) {
        let commands: String = commands.iter().map(|index| format!(" {index}")).collect();
        let text = format!("{}{commands}\n{}", heading(own), policy.encode());
        let is_written = write_file(&self.file(), text.as_bytes(), IfExists::Replaced).is_ok();
        *self
            .unwritten
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = (!is_written).then_some(text);
        if has_other_nodes {
            let names = policy
                .witnesses()
                .map(|(name, _)| name)
                .collect::<Vec<_>>()
                .join(", ");
            (self.notify)(&escape(&format!(
                "note: the registrars have changed the nodes, and this profile now trusts {names}"
            )));
        }
    }

    fn file(&self) -> PathBuf {
        self.profile.path.with_extension("followed.policy")
    }
}

fn heading(own: &Policy) -> String {
    format!(
        "{HEADING} {}",
        blake3::hash(own.encode().as_bytes()).to_hex()
    )
}
