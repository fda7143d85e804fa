//! The identity in a profile: names and keys that commands use by default.

use std::{
    env,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use proofline_text::text_file::read_text;
use proofline_views::Connection;
use serde::{Deserialize, Serialize};

use crate::arguments::VantageName;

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

impl NamedKey {
    /// Returns the vantage that the profile names, if any.
    pub(crate) fn vantage(&self) -> Result<Option<VantageName>> {
        self.vantage
            .as_deref()
            .map(VantageName::parse)
            .transpose()
            .context("[collector] of the profile")
    }
}

/// Returns the tenant that the environment or the profile names.
pub(crate) fn default_tenant(connection: &Connection) -> Option<String> {
    let of_profile = || {
        ProfileIdentity::from_profile(connection.client.profile_path())
            .ok()?
            .collector?
            .tenant
    };
    std::env::var("PROOFLINE_TENANT").ok().or_else(of_profile)
}

impl ProfileIdentity {
    /// Reads the identity of a profile.
    pub(crate) fn from_profile(profile: &Path) -> Result<Self> {
        let text = read_text(profile).with_context(|| profile.display().to_string())?;
        let read: Self = toml::from_str(&text).with_context(|| profile.display().to_string())?;
        let beside = |named: NamedKey| NamedKey {
            key: profile.parent().unwrap_or(Path::new("")).join(&named.key),
            ..named
        };
        Ok(Self {
            collector: read.collector.map(beside),
            operator: read.operator.map(beside),
        })
    }
}

/// Returns the user's configuration directory.
pub(crate) fn directory() -> PathBuf {
    let home = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".config"));
    env::var_os("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(home)
        .unwrap_or_default()
        .join("proofline")
}

/// Returns the default profile, if it exists. One in a directory that cannot be searched counts, so
/// that reading it says what is wrong.
pub(crate) fn profile() -> Option<PathBuf> {
    Some(directory().join(PROFILE))
        .filter(|path| path.try_exists().unwrap_or_else(|_| directory().is_dir()))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn identity(text: &str) -> Result<ProfileIdentity> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(file.path(), text)?;
        ProfileIdentity::from_profile(file.path())
    }

    #[test]
    fn misspelled_identity_is_an_error() {
        assert_eq!(
            identity("origin = \"o\"").unwrap(),
            ProfileIdentity::default()
        );
        assert!(
            format!("{:#}", identity("[operator]\nid = \"alice\"").unwrap_err())
                .contains("missing field `key`")
        );
        let vantage = |name| {
            identity(&format!(
                "[collector]\nid = \"c\"\nkey = \"k\"\nvantage = \"{name}\""
            ))?
            .collector
            .unwrap()
            .vantage()
        };
        assert_eq!(
            vantage("gateway-observed").unwrap(),
            Some(VantageName::GatewayObserved)
        );
        assert!(
            format!("{:#}", vantage("gateway").unwrap_err())
                .contains("\"gateway\" is not a vantage")
        );
    }
}
