//! The identity in a profile: names and keys that commands use by default.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

/// File name of the default profile.
pub(crate) const PROFILE: &str = "profile.toml";

/// The identity in a profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProfileIdentity {
    /// A collector's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) collector: Option<NamedKey>,
    /// An operator's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operator: Option<NamedKey>,
}

/// A name in the ledger, and the key that signs under it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NamedKey {
    pub(crate) id: String,
    /// Relative to the profile.
    pub(crate) key: PathBuf,
    /// The collector's tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tenant: Option<String>,
    /// The collector's vantage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vantage: Option<String>,
}

impl ProfileIdentity {
    /// Reads the identity of a profile.
    pub(crate) fn of(profile: &Path) -> Self {
        let read = fs::read_to_string(profile).ok().and_then(|text| toml::from_str::<Self>(&text).ok()).unwrap_or_default();
        let beside = |named: NamedKey| NamedKey { key: profile.parent().unwrap_or(Path::new("")).join(&named.key), ..named };
        Self { collector: read.collector.map(beside), operator: read.operator.map(beside) }
    }
}

/// Returns the user's configuration directory.
pub(crate) fn directory() -> PathBuf {
    let home = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".config"));
    env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home).unwrap_or_default().join("proofline")
}

/// Returns the default profile, if it exists.
pub(crate) fn profile() -> Option<PathBuf> {
    Some(directory().join(PROFILE)).filter(|path| path.is_file())
}
