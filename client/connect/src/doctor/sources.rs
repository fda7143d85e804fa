//! Finds the settings files of an agent, and those that its environment names.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};

use crate::agent::{Agent, Locations};

const CLAUDE_MANAGED_PATH: &str = "CLAUDE_CODE_MANAGED_SETTINGS_PATH";

/// The variables with which the agent would be started.
pub(super) struct Environment(pub(super) BTreeMap<OsString, OsString>);

/// A settings file, which need not exist.
pub(super) struct Source {
    pub(super) file: PathBuf,
    pub(super) owner: Owner,
    /// Why the agent may skip the file. It can then still switch a hook off, but neither install
    /// one nor switch one on.
    pub(super) doubt: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    User,
    Project,
    Administrator,
}

impl Environment {
    /// An empty variable counts as unset, as it does for the agents.
    pub(super) fn get(&self, name: &str) -> Option<&OsStr> {
        self.0
            .get(OsStr::new(name))
            .map(OsString::as_os_str)
            .filter(|value| !value.is_empty())
    }

    pub(super) fn path(&self, name: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from)
    }
}

/// Lists the files. Later ones take precedence.
pub(super) fn sources(locations: &Locations, environment: &Environment) -> Result<Vec<Source>> {
    let certain = |file, owner| Source {
        file,
        owner,
        doubt: None,
    };
    let mut sources = vec![certain(locations.settings.clone(), Owner::User)];

    let project: &[&str] = match locations.agent {
        Agent::ClaudeCode => &[".claude/settings.json", ".claude/settings.local.json"],
        Agent::Codex => &[".codex/config.toml"],
        Agent::GeminiCli => &[".gemini/settings.json"],
    };
    let project = project
        .iter()
        .map(|name| locations.project.join(name))
        .filter(|file| *file != locations.settings);
    sources.extend(project.map(|file| certain(file, Owner::Project)));

    match locations.agent {
        Agent::ClaudeCode => {
            // The variable is not documented, so either directory may be the one that is read.
            let other = environment
                .path(CLAUDE_MANAGED_PATH)
                .filter(|directory| *directory != locations.managed);
            let doubt = other
                .as_ref()
                .map(|_| format!("{CLAUDE_MANAGED_PATH} is set"));
            for directory in [&locations.managed].into_iter().chain(&other) {
                let files = claude_managed_files(directory)?.into_iter();
                sources.extend(files.map(|file| Source {
                    file,
                    owner: Owner::Administrator,
                    doubt: doubt.clone(),
                }));
            }
        }
        Agent::Codex => {
            let files = ["managed_config.toml", "requirements.toml"]
                .map(|name| locations.managed.join(name));
            sources.extend(files.map(|file| certain(file, Owner::Administrator)));
        }
        Agent::GeminiCli => {
            let system = environment
                .path("GEMINI_CLI_SYSTEM_SETTINGS_PATH")
                .unwrap_or_else(|| locations.managed.join("settings.json"));
            let defaults = environment
                .path("GEMINI_CLI_SYSTEM_DEFAULTS_PATH")
                .unwrap_or_else(|| system.with_file_name("system-defaults.json"));
            sources.insert(0, gemini_system_file(&locations.project.join(defaults))?);
            sources.push(gemini_system_file(&locations.project.join(system))?);
        }
    }
    Ok(sources)
}

/// Returns the main file, and then the drop-ins in the order of their names.
fn claude_managed_files(directory: &Path) -> Result<Vec<PathBuf>> {
    let drop_in_directory = directory.join("managed-settings.d");
    let listed = fs::read_dir(&drop_in_directory)
        .and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<PathBuf> = match listed {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
            ) =>
        {
            Vec::new()
        }
        other => other.with_context(|| format!("cannot list {}", drop_in_directory.display()))?,
    };

    let is_hidden = |file: &Path| {
        file.file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    files.retain(|file| {
        file.extension()
            .is_some_and(|extension| extension == "json")
            && !is_hidden(file)
            && !file.is_dir()
    });
    files.sort();

    files.insert(0, directory.join("managed-settings.json"));
    Ok(files)
}

/// Newer versions of Gemini CLI skip a system file unless only root can change it and the
/// directories above it.
fn gemini_system_file(file: &Path) -> Result<Source> {
    let mut source = Source {
        file: file.to_owned(),
        owner: Owner::Administrator,
        doubt: None,
    };
    let target = match fs::canonicalize(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(source),
        other => other.with_context(|| format!("cannot read {}", file.display()))?,
    };

    for path in file.ancestors().chain(target.ancestors()) {
        let metadata =
            fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
        if !is_only_for_root(&metadata) {
            source.doubt = Some(format!("others than root can change {}", path.display()));
            break;
        }
    }
    Ok(source)
}

#[cfg(unix)]
fn is_only_for_root(metadata: &fs::Metadata) -> bool {
    use std::os::unix::fs::MetadataExt as _;

    const WRITABLE_BY_OTHERS: u32 = 0o022;
    metadata.uid() == 0 && metadata.mode() & WRITABLE_BY_OTHERS == 0
}

/// Access lists are not read, so the doubt stays.
#[cfg(not(unix))]
fn is_only_for_root(_: &fs::Metadata) -> bool {
    false
}
