//! `proofline-node serve-log`: one ended log, read-only and without Raft.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::{self, Either};
use proofline_backup::Address;
use proofline_ledger::{Divergence, Replay};
use proofline_proto::{logs, v1};
use proofline_text::text_file::read_text;
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    api::{
        grpc::{ArchivedLogServer, LiveClusterClient, LogRouter},
        http, listeners,
    },
    config::{CLIENT_CONNECTIONS, TlsPaths},
    error::NodeError,
    failure::Failure,
    member::Member,
    net::tls::{Credentials, Security, Transport},
    storage::{
        archive::ArchiveReader,
        backup::BackupReader,
        state::{EndedLog, SharedState},
    },
};

const RETRY_DELAY: Duration = Duration::from_secs(2);
const LOG_EVERY_ENTRIES: u64 = 1_000_000;

/// The configuration file. Paths are relative to it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ServeLogConfig {
    log: u32,
    /// A copy of `logs/N`, or of a whole data directory.
    directory: PathBuf,
    /// Tiles from which `directory` is made if it does not exist.
    archive: Option<PathBuf>,
    /// A backup, in a directory or a bucket, from which `directory` is made if it does not exist.
    /// Unlike tiles, it has the collectors' signatures.
    backup: Option<PathBuf>,
    client_listen: SocketAddr,
    /// `host:port` at which readers reach this server. The nodes tell it to them. Default:
    /// `client_listen`, if that names one address.
    client_address: Option<String>,
    tiles_listen: Option<SocketAddr>,
    client_tls: Option<TlsPaths>,
    nodes: Vec<NodeAddress>,
}

/// A node of the newest log.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeAddress {
    name: String,
    client_address: String,
}

/// Serves until `shutdown`.
///
/// # Errors
/// [`NodeError`] when the configuration cannot be used, or the copy is not the log that it names.
pub async fn run(
    config: &Path,
    insecure_loopback: bool,
    shutdown: CancellationToken,
) -> Result<(), NodeError> {
    let config_error = |problem: &dyn std::fmt::Display| {
        NodeError::Refused(format!("{}: {problem}", config.display()))
    };
    let text = read_text(config).map_err(|error| config_error(&error))?;
    let file: ServeLogConfig = toml::from_str(&text).map_err(|error| config_error(&error))?;
    let base = config.parent().unwrap_or(Path::new("."));

    let (transport, client_security, tile_security) = match (insecure_loopback, file.client_tls) {
        (true, _) => (
            Transport::Plaintext,
            Security::Plaintext,
            Security::Plaintext,
        ),
        (false, None) => {
            return Err(config_error(
                &"client_tls is missing: add it, or start with --insecure-loopback for development",
            ));
        }
        (false, Some(paths)) => {
            let own = Arc::new(Credentials::open(paths.below(base))?);
            (
                Transport::mutual(Arc::clone(&own))?,
                Security::Mutual(Arc::clone(&own)),
                Security::Optional(own),
            )
        }
    };

    let member = |node: NodeAddress| Member {
        name: node.name,
        client_address: node.client_address,
        ..Member::default()
    };
    let members = file.nodes.into_iter().map(member).collect();
    let cluster = LiveClusterClient::new(transport, members, config.with_extension("members"))
        .map_err(|error| config_error(&error))?;
    let cluster = Arc::new(cluster);

    // It runs from the start: with an expired certificate, the nodes answer nothing else.
    let renewing = Arc::clone(&cluster);
    let _renewal = AbortOnDropHandle::new(tokio::spawn(async move {
        renewing.keep_certificate().await;
    }));

    let directory = state_in(&base.join(file.directory), file.log)?;
    let Some(ends) = shutdown.run_until_cancelled(ends(&cluster, file.log)).await else {
        return Ok(());
    };
    let end = ends
        .iter()
        .find(|end| logs::log_of(end.size) == file.log)
        .ok_or_else(|| config_error(&format!("log {} has not ended", file.log)))?;

    if !directory.exists() {
        let sizes: Vec<_> = ends.iter().map(|end| end.size).collect();
        EndedLog::rebuild(&directory, end, file.backup.is_some(), |empty| {
            match (&file.backup, &file.archive) {
                (Some(backup), _) => {
                    Ok(BackupReader::open(&below(base, backup)?)?
                        .replay(empty, &sizes, || shutdown.is_cancelled())?)
                }
                (None, Some(archive)) => replay(&below(base, archive)?, &ends, empty, &shutdown),
                (None, None) => Err(config_error(&format!(
                    "{} does not exist, and no archive or backup is named",
                    directory.display()
                ))),
            }
        })?;
    }
    let archived = ArchivedLogServer::new(EndedLog::open(&directory, end)?, Arc::clone(&cluster));
    let router = LogRouter::Archive(Arc::new(archived));

    let bind = async |address| {
        TcpListener::bind(address)
            .await
            .map_err(|source| NodeError::Bind { address, source })
    };
    let tiles = match file.tiles_listen {
        Some(address) => Either::Left(listeners::serve_tiles(
            bind(address).await?,
            tile_security,
            http::routes_of(router.clone()),
            shutdown.clone(),
        )?),
        None => Either::Right(future::pending()),
    };

    let socket = bind(file.client_listen).await?;
    let connections = usize::try_from(CLIENT_CONNECTIONS).unwrap_or(usize::MAX);
    let address = socket.local_addr()?;
    let serving = listeners::serve_public(
        socket,
        client_security,
        router.services(),
        None,
        connections,
        shutdown.clone(),
    )?;
    tracing::info!(origin = end.origin, entries = logs::within(end.size), clients = %address, "serving");

    let announced = file
        .client_address
        .or_else(|| (!address.ip().is_unspecified()).then(|| address.to_string()));
    if announced.is_none() {
        tracing::warn!(
            "set client_address, so that readers find this server and the nodes count its copy"
        );
    }
    let server = announced.map(|client_address| v1::LogServer {
        log: file.log,
        client_address,
    });

    let task = tokio::select! {
        () = shutdown.cancelled() => return Ok(()),
        _ = serving => "client listener",
        _ = tiles => "tile listener",
        () = cluster.follow(server.as_ref()) => "cluster follower",
    };

    // The listeners also end on shutdown, which is not a failure.
    if shutdown.is_cancelled() {
        Ok(())
    } else {
        Err(NodeError::Failed(Failure::TaskEnded { name: task }))
    }
}

/// Resolves a path of the configuration, which may be the address of a bucket.
fn below(base: &Path, address: &Path) -> Result<PathBuf, NodeError> {
    Ok(match Address::parse(address)? {
        Address::Directory(path) => base.join(path),
        Address::Bucket(_) => address.to_owned(),
    })
}

/// Finds the log's state in a copy.
fn state_in(copy: &Path, log: u32) -> Result<PathBuf, NodeError> {
    let payloads = copy.join("payloads");
    if payloads.try_exists()? {
        let path = payloads.display();
        return Err(NodeError::Refused(format!(
            "{path} exists, and no erasure would reach it here: serve a copy of `logs/{log}` alone"
        )));
    }

    Ok(if copy.join("logs").exists() {
        copy.join(format!("logs/{log}"))
    } else {
        copy.to_owned()
    })
}

/// Waits until a node says how the logs up to `log` ended.
async fn ends(cluster: &LiveClusterClient, log: u32) -> Vec<v1::Predecessor> {
    loop {
        match cluster.logs().await {
            Ok(listed) => {
                return (0..=log)
                    .zip(listed.logs)
                    .filter_map(|(_, log)| log.end)
                    .collect();
            }
            Err(status) => tracing::warn!("waiting: {}", status.message()),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Derives the state from the first entry of the first log on: a log begins with what the one
/// before it left.
fn replay(
    archive: &Path,
    ends: &[v1::Predecessor],
    empty: SharedState,
    shutdown: &CancellationToken,
) -> Result<SharedState, NodeError> {
    let diverged =
        |divergence: Divergence| NodeError::Refused(format!("{}: {divergence}", archive.display()));
    let mut replay = Replay::over(empty).map_err(diverged)?;

    for end in ends {
        let log = logs::log_of(end.size);
        let entries = logs::within(end.size);
        ArchiveReader::open(archive, log)?.each(logs::first(log)..end.size, |index, entry| {
            if index.is_multiple_of(LOG_EVERY_ENTRIES) {
                tracing::info!(
                    log,
                    done = logs::within(index),
                    of = entries,
                    "rebuilding from tiles"
                );
            }
            if shutdown.is_cancelled() {
                return Err(NodeError::Refused(
                    "stopped while rebuilding from tiles: the next start begins again".to_owned(),
                ));
            }
            replay.push(entry).map_err(diverged)
        })?;
    }

    Ok(replay.finish().map_err(diverged)?.1)
}
