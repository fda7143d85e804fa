//! Installs the answer for a node: its files and its data directory.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
    os::unix::{
        fs::{MetadataExt as _, lchown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};
use proofline_client::read_key;
use proofline_joining::{
    Certificates, ExternalTls, JoinResponse, KeyFiles, NodePlacement, RequestedIdentity,
    TlsDirectory, write_private,
};
use proofline_views::report::admin::JoinReport;
use serde::Serialize;

use super::node_directory::GENESIS;
use crate::{
    command::recovery_order::PLAN,
    output::{CommandOutput, facts},
};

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
pub(super) struct TlsConfig {
    pub(super) certificate: String,
    pub(super) key: String,
    pub(super) roots: String,
}

impl From<&TlsDirectory> for TlsConfig {
    fn from(files: &TlsDirectory) -> Self {
        Self {
            certificate: files.certificate().display().to_string(),
            key: files.key().display().to_string(),
            roots: files.roots().display().to_string(),
        }
    }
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
    let path = write_files(answer, place, keys)?;
    let is_packaged = keys.directory == Path::new(super::NODE);

    // A node that neither founds nor joins a cluster restores a backup, which creates its data
    // directory. `access admit --nodes` has done that already, and left the plan.
    let is_alone = !place.founds && place.members.len() == 1;
    let plan = keys.directory.join(PLAN);
    let is_restored = is_alone && plan.try_exists()?;
    let restores = is_alone && !is_restored;

    let mut prepare = program();
    if is_restored {
        prepare.args(["recover", "begin", "--plan"]).arg(plan);
    } else {
        prepare
            .arg("init")
            .args(place.founds.then_some("--bootstrap"));
    }
    prepare.arg("--config").arg(&path);

    if step == NodeStep::Start && !restores {
        // `exec` replaces this process, and returns only if it fails.
        return Err(prepare.arg("--start").exec()).context(NOT_INSTALLED);
    }
    let notes = if restores {
        "copy the backup to ./backup on this machine, or give its bucket's address instead\n"
            .to_owned()
    } else if step == NodeStep::WriteFiles {
        String::new()
    } else {
        initialise(prepare)?
    };

    let command = if restores {
        "recover plan --backup backup --reason restored --out plan"
    } else {
        "run"
    };
    let run = format!(
        "{PROGRAM} {command} --config {}",
        proofline_text::shell::quote(&path.to_string_lossy())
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

/// Writes the certificates, the genesis and the configuration, and returns the path of that.
pub(crate) fn write_files(
    answer: &JoinResponse,
    place: &NodePlacement,
    keys: &KeyFiles<'_>,
) -> Result<PathBuf> {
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

    let file = |name: &str| keys.directory.join(name);
    let genesis = hex::decode(&place.genesis).context("the genesis entry is not hex")?;
    write_private(&file(GENESIS), genesis)?;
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
    let name = |path: &Path| placed(&path.file_name().unwrap_or_default().to_string_lossy());

    let (peer_tls, client_tls) = write_certificates(&answer.certificates, keys, name)?;
    let any_address = any_address(host);
    let configuration = NodeConfig {
        node_id: place.node_id,
        data_dir: placed("data"),
        genesis: placed(GENESIS),
        log_key: name(&keys.log()),
        node_key: name(&keys.signing()),
        peer_listen: SocketAddr::new(any_address, *peer_port).to_string(),
        client_listen: SocketAddr::new(any_address, *client_port).to_string(),
        tiles_listen,
        peer_tls,
        client_tls,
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

    Ok(path)
}

/// Returns the settings for peers and for clients. `placed` gives a file's name in the
/// configuration.
fn write_certificates(
    certificates: &Certificates,
    keys: &KeyFiles<'_>,
    placed: impl Fn(&Path) -> String,
) -> Result<(TlsConfig, TlsConfig)> {
    const NO_PEER: &str = "the answer has no certificate for calls between nodes";
    if let Some(ExternalTls { client, peer }) = &certificates.external {
        return Ok((peer.as_ref().context(NO_PEER)?.into(), client.into()));
    }

    let write = |name: &str, content: &String| {
        let path = keys.directory.join(name);
        write_private(&path, content).map(|()| placed(&path))
    };
    let peer = certificates.peer.as_ref().context(NO_PEER)?;
    let peers_root = certificates.peers_root.as_ref().context(NO_PEER)?;

    let peer_tls = TlsConfig {
        certificate: write(&format!("{}.peer-tls.pem", keys.name), peer)?,
        key: placed(&keys.peer_tls()),
        roots: write("peers-root.pem", peers_root)?,
    };
    let client_tls = TlsConfig {
        certificate: write(&format!("{}.tls.pem", keys.name), &certificates.client)?,
        key: placed(&keys.tls()),
        roots: write("clients-root.pem", &certificates.clients_root)?,
    };
    Ok((peer_tls, client_tls))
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
pub(crate) fn program() -> Command {
    let beside = std::env::current_exe()
        .ok()
        .map(|path| path.with_file_name(PROGRAM))
        .filter(|path| path.exists());
    Command::new(beside.unwrap_or_else(|| PROGRAM.into()))
}

fn initialise(mut command: Command) -> Result<String> {
    let output = command.output().context(NOT_INSTALLED)?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "{PROGRAM}: {}", printed.trim());
    Ok(printed)
}
