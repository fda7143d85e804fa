//! The paths of this relay's own data and secrets. Their names are ordinary, such as `data`, so the
//! shipped tool maps cannot know them.

use std::path::{self, Path, PathBuf};

use super::Config;

/// Absolute paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RelayPaths {
    pub(crate) files: Vec<String>,
    pub(crate) directories: Vec<String>,
}

impl RelayPaths {
    pub(super) fn from_config(config: &Config) -> Self {
        let tokens = config
            .callers
            .iter()
            .filter_map(|it| it.token_file.as_deref());
        let keys = config
            .tenants
            .iter()
            .filter_map(|it| it.token_key.as_deref());

        // `data_dir` may hold other things too, so of its content only the tenants' folders count.
        let files = tokens.chain(keys).chain([config.data_dir.as_path()]);
        let directories = config
            .tenants
            .iter()
            .map(|it| tenant_path(&config.data_dir, &it.id));

        Self {
            files: files.flat_map(spellings).collect(),
            directories: directories.flat_map(|it| spellings(&it)).collect(),
        }
    }

    /// Adds the paths of a changed configuration. The earlier ones may be in use until a restart.
    pub(crate) fn union(&self, other: &Self) -> Self {
        let union = |own: &[String], other: &[String]| {
            let new = other.iter().filter(|path| !own.contains(path));
            own.iter().chain(new).cloned().collect()
        };

        Self {
            files: union(&self.files, &other.files),
            directories: union(&self.directories, &other.directories),
        }
    }
}

pub(crate) fn tenant_path(data_dir: &Path, tenant: &str) -> PathBuf {
    data_dir.join(file_name(tenant))
}

/// Returns the name of a directory for a tenant: any two have different ones.
fn file_name(tenant: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
            char::from(byte).to_string()
        } else {
            format!("%{byte:02x}")
        }
    };
    tenant.bytes().map(escape).collect()
}

/// Returns a path as it is configured, and without symbolic links if it exists.
fn spellings(path: &Path) -> Vec<String> {
    let mut both: Vec<_> = [path::absolute(path), path.canonicalize()]
        .into_iter()
        .flatten()
        .map(|path| path.to_string_lossy().into_owned())
        .collect();
    both.dedup();
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenants_have_directories_of_their_own() {
        assert_eq!(
            (file_name("acme-1"), file_name("../acme"), file_name("%")),
            (
                "acme-1".to_owned(),
                "%2e%2e%2facme".to_owned(),
                "%25".to_owned()
            )
        );
    }
}
