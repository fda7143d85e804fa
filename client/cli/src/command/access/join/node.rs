//! Installs the answer for a node: its files and its data directory.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::{
        fs::{MetadataExt as _, lchown},
        process::CommandExt as _,
    },
    path::Path,
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::read_key;
use proofline_joining::{JoinResponse, KeyFiles, RequestedIdentity, write_private};
use proofline_views::report::admin::JoinReport;
use serde::Serialize;

use crate::output::{CommandOutput, facts};

const PROGRAM: &str = "proofline-node";
const NOT_INSTALLED: &str =
    "cannot run proofline-node: install it, or write only the files with --no-init";
/// The configuration directory in the packages.
const ETC: &str = "/etc/proofline";

/// The part of the node's configuration that joining determines.
#[derive(Serialize)]
struct NodeConfig<'a> {
    node_id: u64,
    data_dir: String,
    genesis: String,
    log_key: String,
    node_key: String,
    peer_listen: String,
    client_listen: String,
    tiles_listen: &'a str,
    peer_tls: TlsConfig,
    client_tls: TlsConfig,
    outlets: OutletsConfig,
    members: &'a [proofline_joining::Member],
}

#[derive(Serialize)]
struct TlsConfig {
    certificate: String,
    key: String,
    roots: String,
}

#[derive(Serialize)]
struct OutletsConfig {
    keys: String,
}

/// How far to go with a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NodeStep {
    WriteFiles,
    Initialise,
    Start,
}

pub(super) fn take(
    answer: &JoinResponse,
    keys: &KeyFiles<'_>,
    step: NodeStep,
) -> Result<CommandOutput> {
    let place = answer
        .place
        .as_ref()
        .context("the answer has no entry for this node")?;
    let RequestedIdentity::Node {
        host,
        peer_port,
        client_port,
        tiles_listen,
        ..
    } = &answer.wants
    else {
        anyhow::bail!("the answer is not for a node");
    };
    let peer = answer
        .certificates
        .peer
        .as_ref()
        .zip(answer.certificates.peers_root.as_ref());
    let (peer, peers_root) =
        peer.context("the answer has no certificate for calls between nodes")?;

    let file = |name: &str| keys.directory.join(name);
    let tls = format!("{}.tls.pem", answer.name);
    let peer_tls = format!("{}.peer-tls.pem", answer.name);
    for (name, content) in [
        (tls.as_str(), &answer.certificates.client),
        (peer_tls.as_str(), peer),
        ("clients-root.pem", &answer.certificates.clients_root),
        ("peers-root.pem", peers_root),
    ] {
        write_private(&file(name), content)?;
    }
    let genesis = hex::decode(&place.genesis).context("the genesis entry is not hex")?;
    write_private(&file("genesis.bin"), genesis)?;
    drop_other_log_key(&keys.log(), &place.log_public_key)?;

    // The configuration is next to the keys, or in the packages' directory.
    let is_packaged = keys.directory == Path::new(super::NODE);
    let placed = |name: &str| {
        if is_packaged {
            file(name).display().to_string()
        } else {
            name.to_owned()
        }
    };
    let name =
        |path: std::path::PathBuf| placed(&path.file_name().unwrap_or_default().to_string_lossy());

    let any_address = any_address(host);
    let configuration = NodeConfig {
        node_id: place.node_id,
        data_dir: placed("data"),
        genesis: placed("genesis.bin"),
        log_key: name(keys.log()),
        node_key: name(keys.signing()),
        peer_listen: SocketAddr::new(any_address, *peer_port).to_string(),
        client_listen: SocketAddr::new(any_address, *client_port).to_string(),
        tiles_listen,
        peer_tls: TlsConfig {
            certificate: placed(&peer_tls),
            key: name(keys.peer_tls()),
            roots: placed("peers-root.pem"),
        },
        client_tls: TlsConfig {
            certificate: placed(&tls),
            key: name(keys.tls()),
            roots: placed("clients-root.pem"),
        },
        outlets: OutletsConfig {
            keys: placed("outlets"),
        },
        members: &place.members,
    };

    let config_directory = if is_packaged {
        Path::new(ETC)
    } else {
        keys.directory
    };
    let path = config_directory.join("node.toml");
    fs::create_dir_all(config_directory).with_context(|| path.display().to_string())?;
    write_private(&path, toml::to_string(&configuration)?)?;

    chown_to_owner_of(keys.directory, &[keys.directory, &path])?;

    // A node that neither founds nor joins a cluster restores a backup, which creates its data
    // directory.
    let restores = !place.founds && place.members.len() == 1;
    if step == NodeStep::Start && !restores {
        // `exec` replaces this process, and returns only if it fails.
        return Err(init_command(&path, place.founds).arg("--start").exec()).context(NOT_INSTALLED);
    }
    let notes = if restores {
        "copy the backup to ./backup on this machine, or give its bucket's address instead\n"
            .to_owned()
    } else if step == NodeStep::WriteFiles {
        String::new()
    } else {
        initialise(&path, place.founds)?
    };

    let command = if restores {
        "recover plan --backup backup --reason restored --out plan"
    } else {
        "run"
    };
    let run = format!(
        "{PROGRAM} {command} --config {}",
        proofline_proto::shell::quote(&path.to_string_lossy())
    );
    // Root must not run the node of the packages: its files would become root's.
    let is_service = is_packaged && !restores && fs::metadata(keys.directory)?.uid() != 0;
    let run = if is_service {
        format!(
            "systemctl enable --now {PROGRAM}, or without systemd: runuser -u proofline -- {run}"
        )
    } else {
        run
    };

    let summary = facts([
        ("ledger", answer.origin.clone()),
        ("configuration", path.display().to_string()),
    ]);
    let text = format!("{summary}{notes}\nnext: {run}\n");
    let report = JoinReport::Node {
        origin: answer.origin.clone(),
        configuration: path.display().to_string(),
    };
    Ok(CommandOutput::new(text, report))
}

/// Returns the address that listens wherever `host` leads. A name may lead to either family, now or
/// later.
fn any_address(host: &str) -> IpAddr {
    // An IPv6 socket takes IPv4 too if it occupies the same port there.
    let is_dual_stack = || {
        let socket = TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)).ok()?;
        Some(TcpListener::bind((Ipv4Addr::UNSPECIFIED, socket.local_addr().ok()?.port())).is_err())
    };

    let has_ipv6 = host.parse::<IpAddr>().map_or_else(
        |_| is_dual_stack() == Some(true),
        |address| address.is_ipv6(),
    );
    if has_ipv6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    }
}

/// Each joining node generated a log key, but the ledger has only one. Deletes any other; the node
/// fetches the right one from a member at startup.
fn drop_other_log_key(path: &Path, public_key: &str) -> Result<()> {
    if path.exists() && hex::encode(read_key(path)?.verifying_key().as_bytes()) != public_key {
        fs::remove_file(path).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

/// Changes the owner of files that root wrote to the owner of the directory, which the packages
/// create for the node.
fn chown_to_owner_of(directory: &Path, paths: &[&Path]) -> Result<()> {
    let owner = fs::metadata(directory)?;
    if owner.uid() == 0 {
        return Ok(());
    }

    let mut pending: Vec<_> = paths.iter().map(|path| path.to_path_buf()).collect();
    while let Some(path) = pending.pop() {
        lchown(&path, Some(owner.uid()), Some(owner.gid()))
            .with_context(|| path.display().to_string())?;
        if fs::symlink_metadata(&path)?.is_dir() {
            pending.extend(
                fs::read_dir(&path)?
                    .map(|entry| Ok(entry?.path()))
                    .collect::<std::io::Result<Vec<_>>>()?,
            );
        }
    }
    Ok(())
}

/// Uses the `proofline-node` next to this program, or in `PATH`.
fn init_command(configuration: &Path, founds: bool) -> Command {
    let beside = std::env::current_exe()
        .ok()
        .map(|path| path.with_file_name(PROGRAM))
        .filter(|path| path.exists());
    let mut command = Command::new(beside.unwrap_or_else(|| PROGRAM.into()));
    command
        .arg("init")
        .arg("--config")
        .arg(configuration)
        .args(founds.then_some("--bootstrap"));
    command
}

fn initialise(configuration: &Path, founds: bool) -> Result<String> {
    let output = init_command(configuration, founds)
        .output()
        .context(NOT_INSTALLED)?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(
        output.status.success(),
        "{PROGRAM} init: {}",
        printed.trim()
    );
    Ok(printed)
}
