//! Distributes renewed certificates: the CA's owner uploads them to the nodes, and each key holder
//! fetches its own.
//!
//! A certificate is public and useful only to its key holder, so this is not ledger state. Each
//! node stores uploads as files, accepts only those that chain to its own roots, and serves them
//! while their holder has a role. Certificates for the node's own keys replace its certificate files;
//! connections reload them automatically.
//!
//! This module signs nothing and never sees a private key.

mod chain;
mod store;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use proofline_proto::v1::{Certificate, EndingCertificate};
use proofline_util::durable;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

pub(crate) use self::chain::KEY_HASH_BYTES;
use self::{
    chain::{CertificateChain, ChainError, LeafCertificate},
    store::{CertificateStore, TrustRoot},
};
use crate::{
    net::tls::{CertificateUsage, Credentials, certificates},
    time::unix_ns,
};

/// Directory in the data directory.
const DIRECTORY: &str = "certificates";
/// Marks a private key in a PEM file.
const PRIVATE_KEY: &[u8] = b"PRIVATE KEY-----";
const CHECK_INTERVAL: Duration = Duration::from_mins(1);
/// Certificates that expire within this time are reported.
pub(crate) const EXPIRY_WARNING_WINDOW: Duration = Duration::from_hours(14 * 24);
/// The maximum number of expiring certificates reported.
const EXPIRY_WARNINGS_MAX: usize = 64;

/// The credentials of a node's two secured listeners.
#[derive(Clone, Debug)]
pub struct OwnCredentials {
    /// Between nodes.
    pub peers: Arc<Credentials>,
    /// For clients.
    pub clients: Arc<Credentials>,
}

/// The node's own certificates and those that it stores for others. Clones are cheap.
#[derive(Clone, Debug)]
pub struct Certificates(Arc<CertificatesInner>);

#[derive(Debug)]
struct CertificatesInner {
    directory: PathBuf,
    /// `None` without TLS: then there are no roots to verify against.
    own: Option<OwnCredentials>,
    /// Opened on first use.
    store: Mutex<Option<CertificateStore>>,
    ending: ArcSwap<Vec<EndingCertificate>>,
}

/// Why a certificate was rejected. Nothing was changed.
#[derive(Debug, Error)]
pub(crate) enum PutCertificateError {
    #[error(transparent)]
    Chain(#[from] ChainError),
    #[error("this node has no TLS, so it has no root certificates")]
    NoRoots,
    #[error("it was not signed by a root that this node trusts, or is not valid now: {0}")]
    NotUnderRoots(rustls::Error),
    #[error("this node has one for the same key that is valid at least as long")]
    NotLater,
    #[error("this node stores the maximum number of certificates")]
    Full,
    #[error("it cannot be written: {0}")]
    File(#[from] io::Error),
}

impl Certificates {
    /// Creates the store in the data directory, with the node's own credentials.
    pub fn new(data_dir: &std::path::Path, own: Option<OwnCredentials>) -> Self {
        let directory = data_dir.join(DIRECTORY);
        Self(Arc::new(CertificatesInner {
            directory,
            own,
            store: Mutex::default(),
            ending: ArcSwap::default(),
        }))
    }

    /// Renews the node's own certificates and checks expiry, at once and then every minute.
    pub async fn keep(self, shutdown: CancellationToken) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            tokio::select! {
                () = shutdown.cancelled() => return,
                _ = ticks.tick() => (),
            }
            let kept = self.clone();
            if tokio::task::spawn_blocking(move || kept.refresh())
                .await
                .is_err()
            {
                tracing::error!("could not check this node's certificates this time");
            }
        }
    }

    /// Stores the certificates that chain to the roots. Returns their count, and the position and
    /// error of each other one. Blocks on disk I/O.
    pub(crate) fn put(&self, given: &[impl AsRef<[u8]>]) -> (u32, Vec<String>) {
        let mut taken = 0;
        let mut refused = Vec::new();
        for (position, pem) in given.iter().enumerate() {
            match self.take(pem.as_ref()) {
                Ok(()) => taken += 1,
                Err(error) => refused.push(format!("certificate {}: {error}", position + 1)),
            }
        }
        if taken > 0 {
            self.refresh();
        }
        (taken, refused)
    }

    /// Returns the newest certificate for each key, under each root. Blocks on disk I/O.
    pub(crate) fn get(&self, keys: &[[u8; KEY_HASH_BYTES]]) -> io::Result<Vec<Certificate>> {
        let mut guard = self.store();
        let store = self.opened(&mut guard)?;
        let all = keys
            .iter()
            .flat_map(|key| TrustRoot::BOTH.map(|side| (side, *key)));
        let found = all.filter_map(|(side, key)| store.read(side, key));
        Ok(found.map(Certificate::from).collect())
    }

    /// Returns the expiry of the newest client certificate for a key. Blocks on disk I/O.
    pub(crate) fn client_expiry(&self, key: [u8; KEY_HASH_BYTES]) -> Option<u64> {
        let mut guard = self.store();
        self.opened(&mut guard)
            .ok()?
            .expiry(TrustRoot::Clients, key)
    }

    /// Returns the certificates that expired or expire soon, the earliest first.
    pub(crate) fn expiring(&self) -> Vec<EndingCertificate> {
        self.0.ending.load().to_vec()
    }

    /// Describes an own certificate that is outside its period of validity.
    pub(crate) fn invalid(&self) -> Option<String> {
        let own = self.0.own.as_ref()?;
        [("peer_tls", &own.peers), ("client_tls", &own.clients)]
            .into_iter()
            .find_map(|(name, credentials)| {
                Some(format!(
                    "this node's {name} certificate {}",
                    credentials.validity_problem()?
                ))
            })
    }

    /// Returns the seconds until each of the node's own certificates expires.
    pub(crate) fn own_expiry(&self) -> Vec<(&'static str, i64)> {
        let now = now_s().cast_signed();
        let end = |name, credentials: &Credentials| {
            Some((
                name,
                LeafCertificate::from_chain(&credentials.chain())
                    .ok()?
                    .not_after
                    .cast_signed()
                    - now,
            ))
        };
        self.0
            .own
            .iter()
            .flat_map(|own| [end("peer", &own.peers), end("client", &own.clients)])
            .flatten()
            .collect()
    }

    fn take(&self, pem: &[u8]) -> Result<(), PutCertificateError> {
        let chain = CertificateChain::parse(pem)?;
        if chain.leaf.identity.is_none() {
            return Err(ChainError::Nameless.into());
        }
        let own = self.0.own.as_ref().ok_or(PutCertificateError::NoRoots)?;
        let side = own
            .side_of(&chain)
            .map_err(PutCertificateError::NotUnderRoots)?;
        self.opened(&mut self.store())?.put(side, &chain)
    }

    fn store(&self) -> MutexGuard<'_, Option<CertificateStore>> {
        // A panicked thread leaves the store consistent: files are replaced, never modified.
        self.0.store.lock()
    }

    fn opened<'a>(
        &self,
        store: &'a mut Option<CertificateStore>,
    ) -> io::Result<&'a mut CertificateStore> {
        match store {
            Some(store) => Ok(store),
            none => Ok(none.insert(CertificateStore::open(&self.0.directory)?)),
        }
    }

    /// Installs renewals for the node's own keys, removes expired certificates, and records those
    /// that expire soon.
    fn refresh(&self) {
        let Some(own) = &self.0.own else { return };
        let mut guard = self.store();
        let store = match self.opened(&mut guard) {
            Ok(store) => store,
            Err(error) => {
                return tracing::warn!(%error, directory = %self.0.directory.display(), "cannot store certificates for others");
            }
        };
        store.remove_expired(now_s());

        // The peer certificate is used as both server and client; the one for clients only as
        // server.
        let uses = [
            (
                TrustRoot::Peers,
                &own.peers,
                &[CertificateUsage::Server, CertificateUsage::Client][..],
            ),
            (
                TrustRoot::Clients,
                &own.clients,
                &[CertificateUsage::Server][..],
            ),
        ];
        for (side, credentials, shown_by) in uses {
            if let Err(reason) = renew(store, side, credentials, shown_by) {
                let certificate = credentials.files().certificate.display();
                tracing::warn!(%certificate, reason, "there is a renewed certificate for this node, but it cannot be used");
            }
        }

        self.0.ending.store(Arc::new(ending(
            own,
            store,
            now_s() + EXPIRY_WARNING_WINDOW.as_secs(),
        )));
    }
}

impl OwnCredentials {
    /// Returns the root that a chain leads to. Under the clients' root it may be a client or a
    /// server certificate.
    fn side_of(&self, chain: &CertificateChain) -> Result<TrustRoot, rustls::Error> {
        let under =
            |credentials: &Credentials, shown_by| credentials.check(&chain.certificates, shown_by);
        let for_clients = under(&self.clients, CertificateUsage::Client)
            .or_else(|_| under(&self.clients, CertificateUsage::Server));
        let for_peers = || {
            under(&self.peers, CertificateUsage::Server)
                .and_then(|()| under(&self.peers, CertificateUsage::Client))
        };
        match for_clients {
            Ok(()) => Ok(TrustRoot::Clients),
            Err(error) => for_peers().map(|()| TrustRoot::Peers).map_err(|_| error),
        }
    }
}

/// Replaces the node's certificate file if a later certificate for the same key was uploaded.
fn renew(
    store: &CertificateStore,
    side: TrustRoot,
    credentials: &Credentials,
    shown_by: &[CertificateUsage],
) -> Result<(), String> {
    let Ok(present) = LeafCertificate::from_chain(&credentials.chain()) else {
        return Ok(());
    };

    let later = store
        .expiry(side, present.key)
        .is_some_and(|end| end > present.not_after);
    let newer = later.then(|| store.read(side, present.key)).flatten();
    newer.map_or(Ok(()), |newer| {
        install(credentials, &present, &newer, shown_by)
    })
}

/// Renews the certificate of an ended log's server, which has no store, with one that `fetch` gets
/// for its key. Blocks on disk I/O.
pub(crate) async fn renew_from<F>(
    credentials: &Credentials,
    fetch: impl FnOnce([u8; KEY_HASH_BYTES]) -> F,
) -> Result<(), String>
where
    F: Future<Output = Vec<Certificate>>,
{
    let present =
        LeafCertificate::from_chain(&credentials.chain()).map_err(|error| error.to_string())?;
    let fetched = fetch(present.key).await;

    let newest = fetched
        .iter()
        .filter_map(|certificate| CertificateChain::parse(&certificate.pem).ok())
        .filter(|chain| chain.leaf.key == present.key && chain.leaf.not_after > present.not_after)
        .max_by_key(|chain| chain.leaf.not_after);
    let shown_by = [CertificateUsage::Server, CertificateUsage::Client];
    newest.map_or(Ok(()), |newer| {
        install(credentials, &present, &newer, &shown_by)
    })
}

/// Writes a later certificate for the same key, if it can serve in place of the present one.
fn install(
    credentials: &Credentials,
    present: &LeafCertificate,
    newer: &CertificateChain,
    shown_by: &[CertificateUsage],
) -> Result<(), String> {
    if let Some(missing) = present.names.difference(&newer.leaf.names).next() {
        return Err(format!(
            "it lacks the name {missing}, which the current one has"
        ));
    }
    for shown_by in shown_by {
        credentials
            .check(&newer.certificates, *shown_by)
            .map_err(|error| error.to_string())?;
    }

    let certificate = &credentials.files().certificate;
    let present = std::fs::read(certificate).map_err(|error| error.to_string())?;
    if present
        .windows(PRIVATE_KEY.len())
        .any(|text| text == PRIVATE_KEY)
    {
        return Err(
            "the certificate file also has the private key, which would be lost: move the key \
             into another file"
                .to_owned(),
        );
    }

    durable::renew(certificate, &newer.encode()).map_err(|error| error.to_string())?;
    tracing::info!(certificate = %certificate.display(), not_after_unix_s = newer.leaf.not_after, "this node's certificate is renewed");
    Ok(())
}

/// Lists the certificates that expire by `until_s`: the node's own, its roots, and those stored for
/// others.
fn ending(own: &OwnCredentials, store: &CertificateStore, until_s: u64) -> Vec<EndingCertificate> {
    let expiring = |what: String, kind: &str, end| EndingCertificate {
        what,
        not_after_unix_s: end,
        kind: kind.to_owned(),
    };

    let mut used = Vec::new();
    let mut all = Vec::new();
    let sides = [
        (TrustRoot::Peers, &own.peers, "peer_tls", "peers' root"),
        (
            TrustRoot::Clients,
            &own.clients,
            "client_tls",
            "clients' root",
        ),
    ];
    for (side, credentials, kind, root) in sides {
        if let Ok(leaf) = LeafCertificate::from_chain(&credentials.chain()) {
            used.push((side, leaf.key));
            all.push(expiring(leaf.title(), kind, leaf.not_after));
        }
        let roots = certificates(&credentials.files().roots).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the root certificates: their expiry is not monitored");
            Vec::new()
        });
        let ends = roots
            .iter()
            .filter_map(|root| LeafCertificate::from_chain(std::slice::from_ref(root)).ok());
        all.extend(ends.map(|leaf| expiring(root.to_owned(), "root", leaf.not_after)));
    }

    all.retain(|certificate| certificate.not_after_unix_s <= until_s);
    let kept = store
        .all()
        .filter(|(place, certificate)| certificate.not_after <= until_s && !used.contains(place));
    let mut kept: Vec<_> = kept
        .map(|(_, certificate)| {
            expiring(certificate.identity.clone(), "kept", certificate.not_after)
        })
        .collect();

    let earliest_first = |a: &EndingCertificate, b: &EndingCertificate| {
        (a.not_after_unix_s, &a.what).cmp(&(b.not_after_unix_s, &b.what))
    };
    kept.sort_by(earliest_first);
    // The node's own are always reported, however many others expire.
    kept.truncate(EXPIRY_WARNINGS_MAX.saturating_sub(all.len()));
    all.extend(kept);
    all.sort_by(earliest_first);
    all.truncate(EXPIRY_WARNINGS_MAX);
    all
}

fn now_s() -> u64 {
    unix_ns() / 1_000_000_000
}
