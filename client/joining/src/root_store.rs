//! The root store: a directory with both root certificate authorities, and a record of the
//! certificates that they issued.
//!
//! Invariant: the roots sign only keys that a request proves possession of, and the peer root signs
//! only for nodes.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{IfExists, lock_key, unlock_key, write_file, write_pem};
use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};

use crate::{
    authority::{Authority, CertificateUsage, Validity},
    request::{Certificates, JoinRequest, RequestedIdentity},
};

const DOMAIN: &str = "domain";
const CLIENTS: &str = "clients-root";
const PEERS: &str = "peers-root";
const ISSUED: &str = "issued";

/// The record of an issued certificate: enough to renew it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IssuanceRecord {
    /// Name of the key holder.
    pub name: String,
    /// Name in the certificates.
    pub spiffe_id: String,
    /// Expiry time, in seconds since 1970.
    pub not_after_unix_s: i64,
    /// The holder has left, so its certificates are not renewed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    request: JoinRequest,
}

/// Certificates that were renewed for the same keys.
#[derive(Clone, Debug)]
pub struct CertificateRenewal {
    /// SPIFFE id of the holder.
    pub spiffe_id: String,
    /// The certificates.
    pub pem: Vec<String>,
}

/// The client root and the peer root.
pub struct RootStore {
    directory: PathBuf,
    domain: String,
    clients: Authority,
    peers: Authority,
}

impl RootStore {
    /// Generates both roots in a new directory, encrypting their keys if a passphrase is given.
    ///
    /// # Errors
    /// When the directory already has roots, or cannot be written.
    pub fn create(directory: &Path, domain: &str, passphrase: Option<&str>) -> Result<Self> {
        let is_domain = !domain.is_empty()
            && domain.bytes().all(|byte| {
                byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte)
            });
        ensure!(
            is_domain,
            "{domain:?} is not a trust domain: use lower case letters, digits, dots, - and _, \
             such as ledger.example"
        );

        fs::create_dir_all(directory.join(ISSUED))
            .with_context(|| directory.display().to_string())?;
        ensure!(
            !directory.join(DOMAIN).exists(),
            "{} has root keys already",
            directory.display()
        );

        let clients = Authority::new(&format!("{domain} clients"))?;
        let peers = Authority::new(&format!("{domain} peers"))?;
        for (root, name) in [(&clients, CLIENTS), (&peers, PEERS)] {
            write_file(
                &directory.join(format!("{name}.pem")),
                root.pem().as_bytes(),
                IfExists::Kept,
            )?;
            let key = passphrase
                .map(|passphrase| lock_key(root.key_pem(), passphrase))
                .transpose()?;
            write_pem(
                &directory.join(format!("{name}.key.pem")),
                key.as_deref().map_or(root.key_pem(), |key| key),
            )?;
        }

        // This file is written last, because `open` takes it as the sign that the store exists.
        write_file(&directory.join(DOMAIN), domain.as_bytes(), IfExists::Kept)?;
        Ok(Self {
            directory: directory.to_owned(),
            domain: domain.to_owned(),
            clients,
            peers,
        })
    }

    /// Opens the roots in a directory. Calls `passphrase` if their keys are encrypted.
    ///
    /// # Errors
    /// When the roots are missing, or the passphrase is wrong.
    pub fn open(directory: &Path, mut passphrase: impl FnMut() -> Result<String>) -> Result<Self> {
        let read = |name: &str| {
            fs::read_to_string(directory.join(name))
                .with_context(|| format!("{} has no {name}", directory.display()))
        };
        let domain = read(DOMAIN).context("`proofline ca init` makes the root keys")?;

        // Both keys have the same passphrase, so it is asked for only once.
        let mut known = None;
        let mut root = |name: &str| -> Result<Authority> {
            let mut key = read(&format!("{name}.key.pem"))?;
            if proofline_client::is_locked(&key) {
                let passphrase = match &known {
                    Some(known) => known,
                    None => known.insert(passphrase()?),
                };
                key = unlock_key(&key, passphrase)?.to_string();
            }
            Authority::from_pem(read(&format!("{name}.pem"))?, key)
        };
        let clients = root(CLIENTS)?;
        let peers = root(PEERS)?;

        Ok(Self {
            directory: directory.to_owned(),
            domain: domain.trim().to_owned(),
            clients,
            peers,
        })
    }

    /// Adds certificates to a request, and records their issuance.
    ///
    /// # Errors
    /// When the name is taken by other keys, or the request does not prove possession of its keys.
    pub fn sign(&self, request: &mut JoinRequest, days: u32) -> Result<()> {
        self.sign_unrecorded(request, days)?;
        self.record_issuance(request, days)
    }

    /// Like [`Self::sign`], but writes nothing. Call [`Self::record_issuance`] before the
    /// certificates leave this process.
    ///
    /// # Errors
    /// Those of [`Self::sign`].
    pub fn sign_unrecorded(&self, request: &mut JoinRequest, days: u32) -> Result<()> {
        self.check_name(request)?;
        request.certificates = Some(self.certify(request, days)?);
        Ok(())
    }

    /// Checks that no other key holds the request's name. Roles go with the name, so an old
    /// certificate would get the new holder's.
    ///
    /// # Errors
    /// When it is taken, or the record cannot be read.
    pub fn check_name(&self, request: &JoinRequest) -> Result<()> {
        let known = self.issue_file(request);
        if known
            .try_exists()
            .with_context(|| known.display().to_string())?
        {
            let bytes = fs::read(&known).with_context(|| known.display().to_string())?;
            let issue: IssuanceRecord =
                serde_json::from_slice(&bytes).with_context(|| known.display().to_string())?;
            let is_free = issue.removed
                && issue.not_after_unix_s < OffsetDateTime::now_utc().unix_timestamp();
            ensure!(
                is_free || issue.request.tls_keys()? == request.tls_keys()?,
                "{} has certificates for other keys: request another name. This one is free once \
                 it is removed, and they have expired",
                issue.spiffe_id
            );
        }
        Ok(())
    }

    /// Stops the renewals of a holder, given by name or SPIFFE id, and returns its record. `None`
    /// if these roots never signed for it.
    ///
    /// # Errors
    /// When several holders have that name, or a file cannot be written.
    pub fn remove(&self, name: &str) -> Result<Option<IssuanceRecord>> {
        let mut found = self
            .issued()?
            .into_iter()
            .filter(|issue| issue.name == name || issue.spiffe_id == name);
        let Some(issue) = found.next() else {
            return Ok(None);
        };
        if let Some(other) = found.next() {
            bail!(
                "{} and {} have this name: give one of these ids",
                issue.spiffe_id,
                other.spiffe_id
            );
        }

        let issue = IssuanceRecord {
            removed: true,
            ..issue
        };
        let renewed = self.issue_file(&issue.request).with_extension("pem");
        if renewed.try_exists()? {
            fs::remove_file(&renewed).with_context(|| renewed.display().to_string())?;
        }
        self.write_record(&issue).map(|()| Some(issue))
    }

    fn spiffe_id(&self, request: &JoinRequest) -> String {
        let kind = match request.wants {
            RequestedIdentity::Person {
                serves_at: Some(_), ..
            } => "log-server",
            RequestedIdentity::Person { .. } => "person",
            RequestedIdentity::Collector { .. } => "collector",
            RequestedIdentity::Node { .. } => "node",
        };
        format!("spiffe://{}/{kind}/{}", self.domain, request.name)
    }

    fn certify(&self, request: &JoinRequest, days: u32) -> Result<Certificates> {
        let spiffe_id = self.spiffe_id(request);
        let validity = Validity::days(days);
        let (hosts, uses) = match &request.wants {
            RequestedIdentity::Node { host, aliases, .. } => (
                [std::slice::from_ref(host), aliases].concat(),
                CertificateUsage::Both,
            ),
            RequestedIdentity::Person {
                serves_at: Some(host),
                ..
            } => (vec![host.clone()], CertificateUsage::Both),
            RequestedIdentity::Person { .. } | RequestedIdentity::Collector { .. } => {
                (Vec::new(), CertificateUsage::Client)
            }
        };

        let peer = match (&request.wants, &request.keys.peer) {
            (RequestedIdentity::Node { .. }, Some(peer)) => {
                Some(
                    self.peers
                        .sign(peer, &spiffe_id, &hosts, CertificateUsage::Both, validity)?,
                )
            }
            (RequestedIdentity::Node { .. }, None) => bail!(
                "the request of node {} has no key for calls between nodes",
                request.name
            ),
            _ => None,
        };

        Ok(Certificates {
            domain: self.domain.clone(),
            client: self
                .clients
                .sign(&request.keys.client, &spiffe_id, &hosts, uses, validity)?,
            clients_root: self.clients.pem().to_owned(),
            peers_root: peer.as_ref().map(|_| self.peers.pem().to_owned()),
            peer,
            spiffe_id,
        })
    }

    fn issue_file(&self, request: &JoinRequest) -> PathBuf {
        self.directory.join(ISSUED).join(format!(
            "{}.json",
            self.spiffe_id(request)
                .trim_start_matches("spiffe://")
                .replace('/', "+")
        ))
    }

    /// Reserves the request's name for its keys, and has its certificates renewed from now on.
    ///
    /// # Errors
    /// When the record cannot be written.
    pub fn record_issuance(&self, request: &JoinRequest, days: u32) -> Result<()> {
        let ends = OffsetDateTime::now_utc() + Duration::days(days.into());
        let issue = IssuanceRecord {
            name: request.name.clone(),
            spiffe_id: self.spiffe_id(request),
            not_after_unix_s: ends.unix_timestamp(),
            removed: false,
            request: request.original(),
        };
        self.write_record(&issue)
    }

    fn write_record(&self, issue: &IssuanceRecord) -> Result<()> {
        let path = self.issue_file(&issue.request);
        write_file(
            &path,
            &serde_json::to_vec_pretty(issue)?,
            IfExists::Replaced,
        )
        .with_context(|| path.display().to_string())
    }

    /// Returns the current issuance records, ordered by expiry.
    ///
    /// # Errors
    /// When a record cannot be read.
    pub fn issued(&self) -> Result<Vec<IssuanceRecord>> {
        let files = fs::read_dir(self.directory.join(ISSUED))?
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<Vec<_>>>()?;
        let read = |path: &PathBuf| {
            serde_json::from_slice(&fs::read(path)?).with_context(|| path.display().to_string())
        };
        let mut issued: Vec<IssuanceRecord> = files
            .iter()
            .filter(|path| {
                path.extension()
                    .is_some_and(|extension| extension == "json")
            })
            .map(read)
            .collect::<Result<_>>()?;
        issued.sort_by_key(|issue| (issue.not_after_unix_s, issue.spiffe_id.clone()));
        Ok(issued)
    }

    /// Renews the certificates that expire within the given number of days, for the same keys.
    ///
    /// # Errors
    /// When a record cannot be read or written.
    pub fn renew(&self, ending_within_days: u32, days: u32) -> Result<Vec<CertificateRenewal>> {
        let until = (OffsetDateTime::now_utc() + Duration::days(ending_within_days.into()))
            .unix_timestamp();
        let ending = self
            .issued()?
            .into_iter()
            .filter(|issue| !issue.removed && issue.not_after_unix_s <= until);
        ending.map(|issue| self.reissue(issue, days)).collect()
    }

    /// Issues a node's certificates again, with one more host name or address. Later renewals keep
    /// it.
    ///
    /// # Errors
    /// When these roots signed for no such node, or a record cannot be read or written.
    pub fn add_alias(&self, node: &str, alias: &str, days: u32) -> Result<CertificateRenewal> {
        for mut issue in self
            .issued()?
            .into_iter()
            .filter(|issue| !issue.removed && issue.name == node)
        {
            let RequestedIdentity::Node { aliases, .. } = &mut issue.request.wants else {
                continue;
            };
            if aliases.iter().all(|known| known != alias) {
                aliases.push(alias.to_owned());
            }
            return self.reissue(issue, days);
        }
        bail!("these roots signed for no node named {node:?}: see `proofline ca list`")
    }

    fn reissue(&self, issue: IssuanceRecord, days: u32) -> Result<CertificateRenewal> {
        let certificates = self.certify(&issue.request, days)?;
        self.record_issuance(&issue.request, days)?;

        let pem: Vec<String> = [Some(certificates.client), certificates.peer]
            .into_iter()
            .flatten()
            .collect();
        let path = self.issue_file(&issue.request).with_extension("pem");
        write_file(&path, pem.concat().as_bytes(), IfExists::Replaced)
            .with_context(|| path.display().to_string())?;
        Ok(CertificateRenewal {
            spiffe_id: issue.spiffe_id,
            pem,
        })
    }

    /// Replaces the peer root after the loss of a majority, and returns the certificates of the
    /// surviving node. The old root and the records of all other nodes move to a folder `former-*`,
    /// so that a renewal cannot readmit a lost machine.
    ///
    /// # Errors
    /// When no node of that name has a certificate, or a file cannot be written.
    pub fn replace_peer_root(
        &mut self,
        survivor: &str,
        days: u32,
        passphrase: Option<&str>,
    ) -> Result<Certificates> {
        let nodes: Vec<_> = self
            .issued()?
            .into_iter()
            .filter(|issue| matches!(issue.request.wants, RequestedIdentity::Node { .. }))
            .collect();
        let names = || {
            nodes
                .iter()
                .map(|node| node.name.as_str())
                .collect::<Vec<_>>()
                .join(", ")
        };
        let kept = nodes.iter().find(|node| node.name == survivor);
        let kept = kept.with_context(|| {
            format!(
                "these roots signed for no node {survivor:?}, only for: {}",
                names()
            )
        })?;

        let former = (1..u32::MAX)
            .map(|number| self.directory.join(format!("former-{number}")))
            .find(|path| !path.exists());
        let former = former.context("too many former roots")?;
        fs::create_dir(&former).with_context(|| former.display().to_string())?;

        // The survivor keeps its record, but not its renewed certificates, which the old root
        // signed.
        let records = nodes
            .iter()
            .filter(|node| node.name != survivor)
            .map(|node| self.issue_file(&node.request));
        let renewed = nodes
            .iter()
            .map(|node| self.issue_file(&node.request).with_extension("pem"));
        for path in records.chain(renewed).filter(|path| path.exists()) {
            fs::rename(&path, former.join(path.file_name().unwrap_or_default()))
                .with_context(|| path.display().to_string())?;
        }

        self.peers = Authority::new(&format!("{} peers", self.domain))?;
        let locked = passphrase
            .map(|passphrase| lock_key(self.peers.key_pem(), passphrase))
            .transpose()?;
        let key = locked.as_deref().map_or(self.peers.key_pem(), |key| key);
        for (name, pem) in [
            (format!("{PEERS}.key.pem"), key),
            (format!("{PEERS}.pem"), self.peers.pem()),
        ] {
            // The old file is copied and then replaced by a rename, so the path is never missing or
            // half written.
            let path = self.directory.join(&name);
            let fresh = former.join("fresh");
            fs::copy(&path, former.join(&name)).with_context(|| path.display().to_string())?;
            write_pem(&fresh, pem)?;
            fs::rename(&fresh, &path).with_context(|| path.display().to_string())?;
        }

        // Not recorded: the node keeps its client certificate, so its renewal date does not change.
        self.certify(&kept.request, days)
    }

    /// Returns the newest renewed certificates, each with the name of the file in which its holder
    /// keeps it.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn renewed(&self) -> Result<Vec<(String, String)>> {
        const END: &str = "-----END CERTIFICATE-----\n";
        let mut renewed = Vec::new();
        for issue in self.issued()? {
            let path = self.issue_file(&issue.request).with_extension("pem");
            if path.try_exists()? {
                let names = ["tls", "peer-tls"].map(|kind| format!("{}.{kind}.pem", issue.name));
                let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
                renewed.extend(
                    names
                        .into_iter()
                        .zip(text.split_inclusive(END).map(str::to_owned)),
                );
            }
        }
        Ok(renewed)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;
    use crate::request::KeyFiles;

    fn request(directory: &Path, name: &str) -> JoinRequest {
        let wants = RequestedIdentity::Collector {
            tenant: "acme".to_owned(),
            vantages: Vec::new(),
            agents: vec!["*".to_owned()],
            relay: false,
        };
        JoinRequest::new(wants, &KeyFiles { directory, name }).unwrap()
    }

    #[test]
    fn new_peer_root_renews_only_the_survivor() {
        let root = tempfile::tempdir().unwrap();
        let roots = root.path().join("roots");
        let mut keeper = RootStore::create(&roots, "ledger.example", None).unwrap();
        for name in ["node-1", "node-2"] {
            let wants = RequestedIdentity::Node {
                aliases: Vec::new(),
                host: "localhost".to_owned(),
                peer_port: 1,
                client_port: 2,
                tiles_listen: "127.0.0.1:3".to_owned(),
            };
            let directory = tempfile::tempdir().unwrap();
            keeper
                .sign(
                    &mut JoinRequest::new(
                        wants,
                        &KeyFiles {
                            directory: directory.path(),
                            name,
                        },
                    )
                    .unwrap(),
                    90,
                )
                .unwrap();
        }
        keeper.renew(91, 90).unwrap();
        let old = keeper.peers.pem().to_owned();
        assert_error(
            keeper.replace_peer_root("node-3", 90, None),
            "signed for no node",
        );
        let new = keeper
            .replace_peer_root("node-1", 90, Some("correct horse"))
            .unwrap()
            .peers_root
            .unwrap();
        assert_error(
            RootStore::open(&roots, || bail!("no passphrase")),
            "no passphrase",
        );
        let keeper = RootStore::open(&roots, || Ok("correct horse".to_owned())).unwrap();
        assert!(new != old && keeper.peers.pem() == new && keeper.renewed().unwrap().is_empty());
        let renewed: Vec<_> = keeper
            .renew(91, 90)
            .unwrap()
            .into_iter()
            .map(|it| it.spiffe_id)
            .collect();
        assert_eq!(renewed, ["spiffe://ledger.example/node/node-1"]);
    }

    #[test]
    fn renewal_keeps_key_and_name_stays_taken() {
        let root = tempfile::tempdir().unwrap();
        let roots = root.path().join("roots");
        RootStore::create(&roots, "ledger.example", Some("correct horse")).unwrap();
        assert_error(
            RootStore::open(&roots, || Ok("battery".to_owned())),
            "passphrase is wrong",
        );
        let keeper = RootStore::open(&roots, || Ok("correct horse".to_owned())).unwrap();
        // Roots are made once.
        assert_error(
            RootStore::create(&roots, "ledger.example", None),
            "has root keys already",
        );

        let mut asked = request(root.path(), "gateway");
        let fingerprint = asked.fingerprint();
        keeper.sign(&mut asked, 90).unwrap();
        assert_eq!(
            asked.fingerprint(),
            fingerprint,
            "what the keeper adds is not what was asked"
        );
        assert_eq!(
            asked.certificates.as_ref().unwrap().spiffe_id,
            "spiffe://ledger.example/collector/gateway"
        );
        let other = root.path().join("other");
        fs::create_dir(&other).unwrap();
        // Another key under the same name.
        assert_error(
            keeper.sign(&mut request(&other, "gateway"), 90),
            "for other keys",
        );

        assert!(
            keeper.renew(30, 90).unwrap().is_empty(),
            "it holds for 90 days"
        );
        let renewed = keeper.renew(91, 90).unwrap();
        assert_eq!(
            (renewed.len(), keeper.renewed().unwrap()),
            (
                1,
                vec![(
                    "gateway.tls.pem".to_owned(),
                    renewed.first().unwrap().pem.concat()
                )]
            )
        );
        assert_ne!(
            renewed.first().unwrap().pem.first(),
            asked.certificates.map(|it| it.client).as_ref()
        );

        assert!(keeper.remove("nobody").unwrap().is_none());
        assert!(keeper.remove("gateway").unwrap().unwrap().removed);
        assert!(keeper.renew(91, 90).unwrap().is_empty() && keeper.renewed().unwrap().is_empty());
        let third = tempfile::tempdir().unwrap();
        // The old certificate is still valid.
        assert_error(
            keeper.sign(&mut request(third.path(), "gateway"), 90),
            "for other keys",
        );
    }
}
