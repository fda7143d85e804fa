//! Hands a node over to its service after an administrator has worked on its files.

use std::{
    env, fs, io,
    os::unix::{
        fs::{MetadataExt as _, lchown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    config::{Config, ConfigSource, PACKAGED_CONFIG, TransportSecurity},
    error::NodeError,
};

const UNIT: &str = "proofline-node.service";

/// Replaces this process by the node, or by `systemctl` if the packaged service runs this
/// configuration. Returns only the error.
///
/// Root runs the node as the owner of its data directory, so that the service can still write there
/// later.
pub fn start(source: &ConfigSource, data_dir: &Path) -> NodeError {
    let has_unit = ["/etc", "/usr/lib", "/lib"]
        .iter()
        .any(|root| Path::new(root).join("systemd/system").join(UNIT).exists());
    let is_packaged = source.config == Path::new(PACKAGED_CONFIG) && source.data_dir.is_none();

    let error = if has_unit && is_packaged && Path::new("/run/systemd/system").exists() {
        Command::new("systemctl")
            .args(["enable", "--now", UNIT])
            .exec()
    } else {
        let mut run = Command::new(env::current_exe().unwrap_or_else(|_| "proofline-node".into()));
        run.arg("run")
            .arg("--config")
            .arg(&source.config)
            .args(source.insecure_loopback.then_some("--insecure-loopback"));
        for (flag, path) in [
            ("--data-dir", &source.data_dir),
            ("--outlet-keys", &source.outlet_keys),
        ] {
            run.args(
                path.iter()
                    .flat_map(|path| [flag.as_ref(), path.as_os_str()]),
            );
        }

        match fs::metadata(data_dir) {
            Ok(owner) if rustix::process::geteuid().is_root() && owner.uid() != 0 => {
                run.uid(owner.uid()).gid(owner.gid()).exec()
            }
            Ok(_) => run.exec(),
            Err(error) => error,
        }
    };

    NodeError::Refused(format!(
        "the node is prepared, but cannot be started: {error}"
    ))
}

/// If root has written to the node's files, gives them back to the owner of the directory that
/// holds them.
///
/// # Errors
/// When a file's owner cannot be changed.
pub fn restore_owner(config: &Config) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }

    let mut paths = vec![config.data_dir.clone()];
    if let TransportSecurity::Mutual { peers, .. } = &config.security {
        paths.extend([peers.certificate.clone(), peers.roots.clone()]);
    }

    for path in paths.into_iter().filter(|path| path.exists()) {
        let path = fs::canonicalize(path)?;
        let owners = [
            fs::metadata(&path)?,
            fs::metadata(path.parent().unwrap_or(&path))?,
        ];
        if let Some(owner) = owners.iter().find(|owner| owner.uid() != 0) {
            chown_all(path, owner)?;
        }
    }
    Ok(())
}

fn chown_all(path: PathBuf, owner: &fs::Metadata) -> io::Result<()> {
    lchown(&path, Some(owner.uid()), Some(owner.gid()))?;
    if fs::symlink_metadata(&path)?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| chown_all(entry?.path(), owner))
    } else {
        Ok(())
    }
}
