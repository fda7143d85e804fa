//! The root store: a directory with both root certificate authorities, and a record of the
//! certificates that they issued.
//!
//! Invariant: the roots sign only keys that a request proves possession of, and the peer root signs
//! only for nodes.

mod recovery;

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use proofline_client::{IfExists, lock_key, unlock_key, write_file, write_pem};
use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};
use zeroize::Zeroizing;

use crate::{
    authority::{Authority, CertificateUsage, Validity},
    request::{Certificates, JoinRequest, RequestedIdentity, is_trust_domain},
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

impl IssuanceRecord {
    pub(crate) fn has_signing_key(&self, key: &[u8]) -> bool {
        self.request.keys.signing == Some(hex::encode(key))
    }

    pub(crate) fn is_node(&self) -> bool {
        matches!(self.request.wants, RequestedIdentity::Node { .. })
    }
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
    /// It also encrypts the root of a recovery.
    passphrase: Option<Zeroizing<String>>,
}

impl RootStore {
    /// Generates both roots in a new directory, encrypting their keys if a passphrase is given.
    ///
    /// # Errors
    /// When the directory already has roots, or cannot be written.
    pub fn create(directory: &Path, domain: &str, passphrase: Option<&str>) -> Result<Self> {
        ensure!(
            is_trust_domain(domain),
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
        write_root(&clients, directory, CLIENTS, passphrase)?;
        write_root(&peers, directory, PEERS, passphrase)?;

        // This file is written last, because `open` takes it as the sign that the store exists.
        write_file(&directory.join(DOMAIN), domain.as_bytes(), IfExists::Kept)?;
        Ok(Self {
            directory: directory.to_owned(),
            domain: domain.to_owned(),
            passphrase: passphrase.map(|text| Zeroizing::new(text.to_owned())),
            clients,
            peers,
        })
    }

    /// Opens the roots in a directory. Calls `passphrase` if their keys are encrypted.
    ///
    /// # Errors
    /// When the roots are missing, or the passphrase is wrong.
    pub fn open(directory: &Path, passphrase: impl FnOnce() -> Result<String>) -> Result<Self> {
        let domain = read(directory, DOMAIN).context("`proofline ca init` makes the root keys")?;

        // Both keys have the same passphrase, so it is asked for only once.
        let is_locked = |name| {
            read(directory, &format!("{name}.key.pem")).map(|key| proofline_client::is_locked(&key))
        };
        let passphrase = (is_locked(CLIENTS)? || is_locked(PEERS)?)
            .then(passphrase)
            .transpose()?;
        let clients = read_root(directory, CLIENTS, passphrase.as_deref())?;
        let peers = read_root(directory, PEERS, passphrase.as_deref())?;

        Ok(Self {
            directory: directory.to_owned(),
            domain: domain.trim().to_owned(),
            passphrase: passphrase.map(Zeroizing::new),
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
        ensure!(
            request.external().is_none(),
            "{} has certificates of another CA: a registrar admits it as it is",
            request.name
        );
        self.check_name(request)?;
        request.certificates = Some(self.certify(request, days)?);
        Ok(())
    }

    /// Like [`Self::sign_unrecorded`], for a holder who keeps the name but has lost its TLS key.
    ///
    /// # Errors
    /// When the holder is a node, or was removed.
    pub fn rekey_unrecorded(&self, request: &mut JoinRequest, days: u32) -> Result<()> {
        ensure!(
            !matches!(request.wants, RequestedIdentity::Node { .. }),
            "a node keeps its keys for life: replace {} by a node with another name",
            request.name
        );
        ensure!(
            !self
                .record_of(request)?
                .is_some_and(|record| record.removed),
            "{} was removed, so it gets no new key",
            self.spiffe_id(request)
        );
        request.certificates = Some(self.certify(request, days)?);
        Ok(())
    }

    /// Checks that no other key holds the request's name. Roles go with the name, so an old
    /// certificate would get the new holder's.
    ///
    /// # Errors
    /// When it is taken, or the record cannot be read.
    pub fn check_name(&self, request: &JoinRequest) -> Result<()> {
        if let Some(issue) = self.record_of(request)? {
            let is_free = issue.removed
                && issue.not_after_unix_s < OffsetDateTime::now_utc().unix_timestamp();
            ensure!(
                is_free || issue.request.tls_keys()? == request.tls_keys()?,
                "{} has certificates for other keys: request another name. This one is free once \
                 it is removed, and they have expired. If its holder lost the keys, give --rekey \
                 to `proofline access admit`",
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
        self.forget_renewal(&issue.request)?;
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
        let hosts = request.wants.hosts();
        let uses = if hosts.is_empty() {
            CertificateUsage::Client
        } else {
            CertificateUsage::Both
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
            external: None,
        })
    }

    fn record_of(&self, request: &JoinRequest) -> Result<Option<IssuanceRecord>> {
        let path = self.issue_file(request);
        let shown = || path.display().to_string();
        if !path.try_exists().with_context(shown)? {
            return Ok(None);
        }
        serde_json::from_slice(&fs::read(&path).with_context(shown)?)
            .map(Some)
            .with_context(shown)
    }

    /// Deletes a holder's renewed certificates, so that they are no longer passed on.
    fn forget_renewal(&self, request: &JoinRequest) -> Result<()> {
        let renewed = self.issue_file(request).with_extension("pem");
        if renewed.try_exists()? {
            fs::remove_file(&renewed).with_context(|| renewed.display().to_string())?;
        }
        Ok(())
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

        // An earlier renewal may be for a lost key.
        self.forget_renewal(request)?;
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

fn read(directory: &Path, name: &str) -> Result<String> {
    proofline_client::read_text(directory.join(name))
        .with_context(|| format!("{} has no {name}", directory.display()))
}

fn read_root(directory: &Path, name: &str, passphrase: Option<&str>) -> Result<Authority> {
    let mut key = read(directory, &format!("{name}.key.pem"))?;
    if proofline_client::is_locked(&key) {
        let passphrase = passphrase
            .with_context(|| format!("only the root in {} is encrypted", directory.display()))?;
        key = unlock_key(&key, passphrase)?.to_string();
    }
    Authority::from_pem(read(directory, &format!("{name}.pem"))?, key)
}

fn write_root(
    root: &Authority,
    directory: &Path,
    name: &str,
    passphrase: Option<&str>,
) -> Result<()> {
    write_file(
        &directory.join(format!("{name}.pem")),
        root.pem().as_bytes(),
        IfExists::Kept,
    )?;

    let locked = passphrase
        .map(|passphrase| lock_key(root.key_pem(), passphrase))
        .transpose()?;
    let key = locked.as_deref().map_or(root.key_pem(), |key| key);
    Ok(write_pem(&directory.join(format!("{name}.key.pem")), key)?)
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
        let fourth = tempfile::tempdir().unwrap();
        assert_error(
            keeper.rekey_unrecorded(&mut request(fourth.path(), "gateway"), 90),
            "was removed",
        );
    }
}
