//! The user service of systemd that starts a development cluster after a reboot.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::find_program;
use crate::{agent::home, file_change::FileChange, relay_config::RelayConfig};

const UNIT: &str = "proofline-cluster.service";

/// Plans the service, if it is wanted.
pub(super) fn plan(is_wanted: bool, config: Option<&RelayConfig>) -> Result<Vec<FileChange>> {
    if !is_wanted {
        return Ok(Vec::new());
    }

    let cluster = config.and_then(RelayConfig::cluster_directory);
    let cluster = cluster.context("--service needs the relay of a development cluster")?;
    let cluster = quoted(&std::path::absolute(cluster)?);
    let program = find_program(&["proofline-cluster"]);
    let program = quoted(&program.context("--service needs the program proofline-cluster")?);

    let service = format!(
        "[Unit]\nDescription=Proofline development cluster\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\n\
         ExecStart={program} up --dir {cluster}\n\
         ExecStop={program} down --dir {cluster}\n"
    );
    let [unit, drop_in] = files()?;
    Ok(vec![
        FileChange::new(unit, Some(service))?,
        FileChange::new(drop_in, Some(format!("[Unit]\nWants={UNIT}\n")))?,
    ])
}

pub(super) fn removal() -> Result<Vec<FileChange>> {
    files()?
        .into_iter()
        .map(|file| FileChange::new(file, None))
        .collect()
}

/// Returns a line for the user of a development cluster that has no service.
pub(super) fn offer(config: Option<&RelayConfig>) -> &'static str {
    let is_installed = files().is_ok_and(|[unit, _]| unit.exists());
    if is_installed || config.and_then(RelayConfig::cluster_directory).is_none() {
        return "";
    }
    "\nAfter a reboot, run `proofline-cluster up`. To have that done for you, connect with \
     --service."
}

/// The drop-in enables the unit, so `systemctl` is not needed.
fn files() -> Result<[PathBuf; 2]> {
    let directory = home()?.join(".config/systemd/user");
    Ok([UNIT, "default.target.d/proofline-cluster.conf"].map(|name| directory.join(name)))
}

/// Quotes an argument in a unit's command line.
fn quoted(path: &Path) -> String {
    let escapes = [
        ("\\", r"\\"),
        ("\"", "\\\""),
        ("\n", r"\n"),
        ("%", "%%"),
        ("$", "$$"),
    ];
    let escape = |text: String, (plain, escaped)| text.replace(plain, escaped);
    format!(
        "\"{}\"",
        escapes.into_iter().fold(path.display().to_string(), escape)
    )
}
