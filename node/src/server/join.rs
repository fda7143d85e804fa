//! Startup of a node without the log key: it fetches the shared keys from another member, then
//! starts as usual.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ed25519_dalek::SigningKey;
use proofline_proto::peer::{GetSharedKeysResponse, peer_client::PeerClient};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::{NodeError, NodeTls, shutdown::join_or_abort};
use crate::storage::log_keys::LogKeys;
use crate::{
    api::listeners,
    config::{Config, LogKey, MemberEntry},
    raft::{
        clock_guard::unix_ns,
        replica::Member,
        transport::{MESSAGE_BYTES_MAX, root_cause},
    },
    storage::shared_keys::{self, KeyPaths, SharedKeysError},
};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum interval between log lines with the same error.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Returns the log key, from its file or from another member, in which case the files are written.
/// `None` on shutdown.
pub(super) async fn log_key(
    config: &Config,
    secure: &NodeTls,
    shutdown: &CancellationToken,
) -> Result<Option<LogKeys>, NodeError> {
    let keys = |first| LogKeys::new(first, &config.data_dir);
    let path = match &config.log_key {
        LogKey::Here(key) => return Ok(Some(keys(Some(SigningKey::clone(key))))),
        LogKey::Ended => return Ok(Some(keys(None))),
        LogKey::Awaited(path) => path,
    };

    // Meanwhile, callers get an error that says what this node is waiting for.
    let address = config.peer_listen;
    let socket = TcpListener::bind(address)
        .await
        .map_err(|source| NodeError::Bind { address, source })?;
    let stop_listener = CancellationToken::new();
    let listener = tokio::spawn(listeners::serve_waiting(
        socket,
        secure.peers.clone(),
        stop_listener.clone(),
    )?);

    let fetched = tokio::select! {
        () = shutdown.cancelled() => None,
        fetched = fetch(config, secure, path) => Some(fetched.map(keys)),
    };

    // The real peer listener binds the same address next.
    stop_listener.cancel();
    join_or_abort(listener).await;
    fetched.transpose().map_err(NodeError::SharedKeys)
}

/// Tries the members in turn, retrying until one returns the keys.
async fn fetch(
    config: &Config,
    secure: &NodeTls,
    path: &Path,
) -> Result<Option<SigningKey>, SharedKeysError> {
    let others: Vec<&MemberEntry> = config.other_members().collect();
    let names: Vec<&str> = others.iter().map(|member| member.name.as_str()).collect();
    tracing::warn!(
        file = %path.display(),
        members = names.join(", "),
        "this node has no log key yet: waiting for one of these members to give it"
    );

    let mut logged = BTreeMap::new();
    loop {
        for member in &others {
            let reason = match request_keys(config, secure, member).await {
                Ok(keys) => match store_keys(config, path.to_owned(), member, keys).await {
                    Ok(key) => {
                        tracing::info!(from = member.name, file = %path.display(), "received the log key and the outlet keys");
                        return Ok(key);
                    }
                    // A local error: trying the next member would not fix it.
                    Err(
                        error @ (SharedKeysError::File { .. }
                        | SharedKeysError::MissingSettings { .. }),
                    ) => return Err(error),
                    Err(error) => error.to_string(),
                },
                Err(reason) => reason,
            };
            log_throttled(&mut logged, &member.name, reason);
        }

        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn request_keys(
    config: &Config,
    secure: &NodeTls,
    member: &MemberEntry,
) -> Result<GetSharedKeysResponse, String> {
    let request = shared_keys::request(
        &config.node_key,
        &config.genesis.origin,
        config.node_id,
        unix_ns(),
    );
    let channel = secure
        .transport
        .channel(&Member::from(member))
        .map_err(|error| error.to_string())?;
    let mut client = PeerClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);

    match tokio::time::timeout(REQUEST_TIMEOUT, client.get_shared_keys(request)).await {
        Ok(response) => response
            .map(tonic::Response::into_inner)
            .map_err(|status| root_cause(&status)),
        Err(_) => Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}

async fn store_keys(
    config: &Config,
    log_key: PathBuf,
    member: &MemberEntry,
    mut keys: GetSharedKeysResponse,
) -> Result<Option<SigningKey>, SharedKeysError> {
    let own = config.shared_settings();
    keys.settings.retain(|name| !own.contains(name));
    if !keys.settings.is_empty() {
        return Err(SharedKeysError::MissingSettings {
            member: member.name.clone(),
            settings: keys.settings.join(" and "),
        });
    }

    let public_key = config.genesis.log_public_key.clone();
    let outlet_keys = config.outlets.keys.clone();
    let path = log_key.clone();

    let store = move || {
        let paths = KeyPaths {
            log_key: &log_key,
            outlet_keys: outlet_keys.as_deref(),
        };
        shared_keys::keep(keys, &public_key, paths)
    };
    let stored = tokio::task::spawn_blocking(store).await;
    stored.unwrap_or_else(|error| {
        Err(SharedKeysError::File {
            path,
            source: error.into(),
        })
    })
}

/// Logs a member's error, unless the same one was logged recently.
fn log_throttled(logged: &mut BTreeMap<String, (String, Instant)>, member: &str, reason: String) {
    let is_repeat = logged
        .get(member)
        .is_some_and(|(before, at)| *before == reason && at.elapsed() < LOG_INTERVAL);
    if !is_repeat {
        tracing::warn!(member, reason, "still waiting for the log key");
        logged.insert(member.to_owned(), (reason, Instant::now()));
    }
}
