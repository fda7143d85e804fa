//! Follows the configuration file while the relay runs: its callers, their token files, and the
//! lists of tool maps.
//!
//! Invariants: a caller has access only while the file has its table, and its credentials can be
//! read, whatever else is wrong. While the rest of the file has an error, no new caller is
//! admitted. Every other key needs a restart.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};

use crate::{
    config::{self, CallerTables, Config, RelayPaths},
    identity::registry::USERS_FILE,
    ingress::Relay,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a writer gets to finish after a change was seen. Half a file would disable callers for
/// a moment.
const SETTLE_DELAY: Duration = Duration::from_millis(100);

/// Differs once a file has been written, replaced, removed, or given another mode.
type FileVersion = Option<(u64, i64, i64)>;

struct Reloader {
    relay: Arc<Relay>,
    started: Config,
    /// The names of the callers in the last configuration whose tool maps were in force.
    admitted: BTreeSet<String>,
    token_files: Vec<PathBuf>,
}

/// Never returns.
pub(crate) async fn follow(relay: Arc<Relay>, started: Config) {
    let admitted = started
        .callers
        .iter()
        .map(|caller| caller.name.clone())
        .collect();
    let mut reloader = Reloader {
        relay,
        started,
        admitted,
        token_files: Vec::new(),
    };

    // The first round reads the file again: it may have changed while the relay started.
    let mut seen = Vec::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // A fault may end without a change of these files, as when the process had too many open
        // ones.
        if reloader.versions() == seen && reloader.relay.configuration_warnings().is_empty() {
            continue;
        }

        tokio::time::sleep(SETTLE_DELAY).await;
        seen = reloader.versions();
        tokio::task::block_in_place(|| reloader.reload());
    }
}

impl Reloader {
    fn versions(&self) -> Vec<FileVersion> {
        let files = self
            .token_files
            .iter()
            .map(PathBuf::as_path)
            .chain([self.started.path.as_path(), Path::new(USERS_FILE)]);
        files
            .map(|file| {
                fs::metadata(file)
                    .ok()
                    .map(|file| (file.ino(), file.ctime(), file.ctime_nsec()))
            })
            .collect()
    }

    fn reload(&mut self) {
        let path = &self.started.path;
        let text = config::read(path);
        // A file that cannot be read has no callers.
        let tables = text.as_ref().map_or_else(
            |_| CallerTables::default(),
            |text| CallerTables::split(path, text),
        );

        // Before the callers, so that no new one is judged without its map.
        let latest = text
            .map_err(anyhow::Error::from)
            .and_then(|_| self.reload_maps(&tables.rest));
        if latest.is_ok() {
            self.admitted = tables
                .callers
                .iter()
                .map(|caller| caller.name.clone())
                .collect();
        }

        let (callers, new): (Vec<_>, Vec<_>) = tables
            .callers
            .into_iter()
            .partition(|caller| self.admitted.contains(&caller.name));
        let mut faults = tables.unreadable;
        faults.extend(new.iter().map(|caller| {
            format!(
                "caller {:?} is disabled: it is new, and the configuration has an error",
                caller.name
            )
        }));

        self.token_files = callers
            .iter()
            .filter_map(|caller| caller.token_file.clone())
            .collect();
        self.relay.callers.update(&self.started, &callers, faults);

        self.set_error(match latest {
            Ok(latest) if fixed_part(&latest) == fixed_part(&self.started) => None,
            Ok(_) => Some(format!(
                "only callers and `tools` are reloaded, and the other changes in {} need a restart",
                path.display()
            )),
            Err(error) => Some(format!("{error:#}")),
        });
    }

    fn reload_maps(&self, text: &str) -> Result<Config> {
        let latest = Config::parse(&self.started.path, text)?;
        for config in &latest.tenants {
            if let Some(tenant) = self.relay.tenants.get(&config.id) {
                tenant
                    .policy
                    .maps
                    .reconfigure(config)
                    .with_context(|| format!("tenant {:?}", config.id))?;
            }
        }
        Ok(latest)
    }

    fn set_error(&self, error: Option<String>) {
        // Anybody can read it, and the further lines of a syntax error quote the file.
        let first_line = error
            .as_deref()
            .and_then(|error| error.lines().next())
            .map(str::to_owned);

        if let Some(error) = error
            && first_line != self.relay.callers.reload_error()
        {
            tracing::error!("the changed configuration is not in force: {error}");
        }
        self.relay.callers.set_reload_error(first_line);
    }
}

/// Describes what only a restart can change.
fn fixed_part(config: &Config) -> String {
    let mut config = Config {
        callers: Vec::new(),
        unreadable_callers: Vec::new(),
        ..config.clone()
    };
    for tenant in &mut config.tenants {
        tenant.tools.clear();
        tenant.relay_paths = RelayPaths::default();
    }
    format!("{config:?}")
}
