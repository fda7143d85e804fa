//! The roots of a recovery: a new peer root, which shuts out the lost nodes, and the records of
//! what the recovery certified.
//!
//! They wait in a folder `recovery-N`, and replace the store's own only once the ledger has the
//! recovery's successor log. So a recovery that never begins changes nothing for the living nodes.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use proofline_client::{Client, IfExists, write_file};
use time::{Duration, OffsetDateTime};

use super::{ISSUED, IssuanceRecord, PEERS, RootStore, read, read_root, write_root};
use crate::{authority::Authority, request::Certificates};

const PENDING: &str = "recovery-";
const FORMER: &str = "former-";
/// Holds the origin of the successor. A folder without it is unfinished, and ignored.
const SUCCESSOR: &str = "successor";

impl RootStore {
    /// Returns a store with a new peer root and no records. Nothing is written before
    /// [`Self::save_pending`].
    ///
    /// # Errors
    /// When the directory cannot be listed.
    pub fn for_recovery(&self) -> Result<Self> {
        let peers = Authority::new(&format!("{} peers", self.domain))?;
        self.with_peer_root(self.next_folder(PENDING)?, peers)
    }

    /// Writes a store of [`Self::for_recovery`], which takes effect with the log `successor`.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn save_pending(&self, successor: &str) -> Result<()> {
        self.save_peer_root()?;
        let path = self.directory.join(SUCCESSOR);
        write_file(&path, successor.as_bytes(), IfExists::Kept)
            .with_context(|| path.display().to_string())
    }

    /// Finds the record of a node. One of a pending recovery counts if it has `signing_key`.
    ///
    /// # Errors
    /// When there is none.
    pub fn survivor(&self, name: &str, signing_key: Option<&[u8]>) -> Result<IssuanceRecord> {
        let key = signing_key.map(hex::encode);
        let mut nodes = Vec::new();
        for pending in self.pending()? {
            nodes.extend(pending.issued()?);
        }
        nodes.retain(|node| node.request.keys.signing == key);
        nodes.extend(self.issued()?);
        nodes.retain(IssuanceRecord::is_node);

        let found = nodes.iter().find(|node| node.name == name);
        found.cloned().with_context(|| {
            let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
            format!(
                "these roots signed for no node {name:?}, only for: {}",
                names.join(", ")
            )
        })
    }

    /// Certifies and records a surviving node under the peer root of this recovery.
    ///
    /// # Errors
    /// When the record cannot be written.
    pub fn certify_survivor(
        &self,
        mut survivor: IssuanceRecord,
        days: u32,
    ) -> Result<Certificates> {
        // The node keeps its client certificate, so its renewal must not be postponed.
        let ends = OffsetDateTime::now_utc() + Duration::days(days.into());
        survivor.not_after_unix_s = survivor.not_after_unix_s.min(ends.unix_timestamp());

        self.write_record(&survivor)?;
        self.certify(&survivor.request, days)
    }

    /// Adopts the roots of each recovery that has begun. Calls `connect` only if one is pending.
    ///
    /// # Errors
    /// When one is pending and the ledger does not answer, or a file cannot be written.
    pub async fn follow_recoveries(
        &mut self,
        connect: impl FnOnce() -> Result<Client>,
    ) -> Result<()> {
        let Some(newest) = self.pending()?.pop() else {
            return Ok(());
        };

        let asking = async { anyhow::Ok(connect()?.learn_logs().await?) };
        let logs = asking.await.with_context(|| {
            format!(
                "cannot ask the ledger whether the recovery in {} has begun (delete that folder \
                 only if it never will)",
                newest.directory.display()
            )
        })?;
        self.adopt_begun(|successor| logs.has(successor))
    }

    /// Replaces the peer root at once, and returns the certificates of the surviving node.
    pub(crate) fn replace_peer_root(&mut self, survivor: &str, days: u32) -> Result<Certificates> {
        let survivor = self.survivor(survivor, None)?;
        let recovery = self.for_recovery()?;
        recovery.save_peer_root()?;
        let certificates = recovery.certify_survivor(survivor, days)?;

        // An earlier recovery must not replace this root later.
        for earlier in self.pending()? {
            fs::rename(&earlier.directory, self.next_folder(FORMER)?)?;
        }
        self.adopt(recovery)?;
        Ok(certificates)
    }

    /// Returns the stores of the pending recoveries, oldest first.
    pub(crate) fn pending(&self) -> Result<Vec<Self>> {
        let mut stores = Vec::new();
        for (_, folder) in self.folders(PENDING)? {
            if folder.join(SUCCESSOR).try_exists()? {
                let peers = read_root(&folder, PEERS, self.passphrase())?;
                stores.push(self.with_peer_root(folder, peers)?);
            }
        }
        Ok(stores)
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    fn adopt_begun(&mut self, has_log: impl Fn(&str) -> bool) -> Result<()> {
        for recovery in self.pending()? {
            if has_log(&read(&recovery.directory, SUCCESSOR)?) {
                self.adopt(recovery)?;
            }
        }
        Ok(())
    }

    /// Moves the old peer root and the nodes' records to a folder `former-N`, so that no renewal
    /// readmits a lost machine. After a crash the recovery is still pending, and is adopted again.
    fn adopt(&mut self, recovery: Self) -> Result<()> {
        let former = self.next_folder(FORMER)?;
        fs::create_dir(&former).with_context(|| former.display().to_string())?;

        for node in self.issued()?.iter().filter(|record| record.is_node()) {
            self.forget_renewal(&node.request)?;
            let path = self.issue_file(&node.request);
            let name = path.file_name().expect("a record has a file name");
            replace(&path, &former.join(name))?;

            // An interrupted `replace_peer_root` is repeated, and then needs the survivor's record.
            if node.removed || recovery.record_of(&node.request)?.is_none() {
                fs::remove_file(&path).with_context(|| path.display().to_string())?;
            }
        }

        for record in recovery.issued()? {
            // Somebody who was removed meanwhile stays removed.
            if self
                .record_of(&record.request)?
                .is_some_and(|known| known.removed)
            {
                continue;
            }
            self.forget_renewal(&record.request)?;
            self.write_record(&record)?;

            let renewed = |store: &Self| store.issue_file(&record.request).with_extension("pem");
            if renewed(&recovery).try_exists()? {
                replace(&renewed(&recovery), &renewed(self))?;
            }
        }

        for name in [format!("{PEERS}.key.pem"), format!("{PEERS}.pem")] {
            replace(&self.directory.join(&name), &former.join(&name))?;
            replace(&recovery.directory.join(&name), &self.directory.join(&name))?;
        }
        self.peers = recovery.peers;

        let adopted = former.join("adopted");
        fs::rename(&recovery.directory, &adopted)?;
        fs::remove_dir_all(&adopted).with_context(|| adopted.display().to_string())
    }

    fn with_peer_root(&self, directory: PathBuf, peers: Authority) -> Result<Self> {
        Ok(Self {
            directory,
            domain: self.domain.clone(),
            clients: Authority::from_pem(
                self.clients.pem().to_owned(),
                self.clients.key_pem().to_owned(),
            )?,
            peers,
            passphrase: self.passphrase.clone(),
        })
    }

    fn save_peer_root(&self) -> Result<()> {
        fs::create_dir_all(self.directory.join(ISSUED))
            .with_context(|| self.directory.display().to_string())?;
        write_root(&self.peers, &self.directory, PEERS, self.passphrase())
    }

    fn passphrase(&self) -> Option<&str> {
        self.passphrase.as_deref().map(String::as_str)
    }

    /// Returns the folders whose name is `prefix` and a number, in the order of the numbers.
    fn folders(&self, prefix: &str) -> Result<Vec<(u32, PathBuf)>> {
        let mut folders = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            let number = path
                .file_name()
                .and_then(|name| name.to_str()?.strip_prefix(prefix)?.parse().ok());
            folders.extend(number.map(|number| (number, path)));
        }
        folders.sort();
        Ok(folders)
    }

    fn next_folder(&self, prefix: &str) -> Result<PathBuf> {
        let last = self.folders(prefix)?.pop().map_or(0, |(number, _)| number);
        Ok(self
            .directory
            .join(format!("{prefix}{}", last.saturating_add(1))))
    }
}

/// Copies a file with its mode, so that `to` is never missing or half written.
fn replace(from: &Path, to: &Path) -> Result<()> {
    let fresh = to.with_extension("new");
    fs::copy(from, &fresh)
        .and_then(|_| fs::File::open(&fresh)?.sync_all())
        .and_then(|()| fs::rename(&fresh, to))
        .with_context(|| to.display().to_string())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use anyhow::bail;
    use proofline_testing::assert_error;

    use super::*;
    use crate::request::{JoinRequest, KeyFiles, RequestedIdentity};

    fn sign_node(store: &RootStore, name: &str) -> Vec<u8> {
        let wants = RequestedIdentity::Node {
            aliases: Vec::new(),
            host: "localhost".to_owned(),
            peer_port: 1,
            client_port: 2,
            tiles_listen: "127.0.0.1:3".to_owned(),
        };
        let keys = tempfile::tempdir().unwrap();
        let mut request = JoinRequest::new(
            wants,
            &KeyFiles {
                directory: keys.path(),
                name,
            },
        )
        .unwrap();
        store.sign(&mut request, 90).unwrap();
        hex::decode(request.keys.signing.unwrap()).unwrap()
    }

    fn renew(store: &RootStore) -> Vec<String> {
        let renewals = store.renew(91, 90).unwrap();
        renewals
            .iter()
            .map(|renewal| {
                renewal
                    .spiffe_id
                    .replace("spiffe://ledger.example/node/", "")
            })
            .collect()
    }

    #[test]
    fn recovery_takes_effect_only_with_its_successor() {
        let roots = tempfile::tempdir().unwrap();
        let mut store = RootStore::create(roots.path(), "ledger.example", None).unwrap();
        let saved_root = || read(roots.path(), "peers-root.pem").unwrap();
        let old = saved_root();
        sign_node(&store, "node-1");

        let [(real, key), _] = ["real", "drill"].map(|successor| {
            let recovery = store.for_recovery().unwrap();
            recovery.save_pending(successor).unwrap();
            (
                recovery.peers.pem().to_owned(),
                sign_node(&recovery, "node-4"),
            )
        });
        store.adopt_begun(|_| false).unwrap();
        assert_eq!(renew(&store), ["node-1"]);
        assert_eq!(saved_root(), old);

        let survivor = store.survivor("node-4", Some(&key)).unwrap();
        assert_eq!(survivor.request.keys.signing, Some(hex::encode(key)));

        store.adopt_begun(|log| log == "real").unwrap();
        assert_eq!(store.renewed().unwrap(), []);
        assert_eq!(renew(&store), ["node-4"]);
        assert_eq!(saved_root(), real);
    }

    #[test]
    fn interrupted_change_of_the_peer_root_can_be_repeated() {
        let roots = tempfile::tempdir().unwrap();
        let open = || RootStore::open(roots.path(), || bail!("no passphrase")).unwrap();
        let store = RootStore::create(roots.path(), "ledger.example", None).unwrap();
        sign_node(&store, "node-1");
        sign_node(&store, "node-2");

        // A directory in the place of a file stops it among the records, and then after the key.
        let lost = store.survivor("node-2", None).unwrap();
        let renewal = store.issue_file(&lost.request).with_extension("pem");
        for obstacle in [renewal, roots.path().join("peers-root.new")] {
            fs::create_dir(&obstacle).unwrap();
            assert_error(open().replace_peer_root("node-1", 90), ".pem");
            fs::remove_dir(&obstacle).unwrap();
        }
        assert_error(open().renew(91, 90), "does not match its key");

        open().replace_peer_root("node-1", 90).unwrap();
        assert_eq!(renew(&open()), ["node-1"]);
    }

    #[test]
    fn new_peer_root_renews_only_the_survivor() {
        let roots = tempfile::tempdir().unwrap();
        let mut store = RootStore::create(roots.path(), "ledger.example", None).unwrap();
        store.passphrase = Some("correct horse".to_owned().into());
        sign_node(&store, "node-1");
        sign_node(&store, "node-2");
        renew(&store);

        let old = store.peers.pem().to_owned();
        assert_error(store.replace_peer_root("node-3", 90), "signed for no node");
        let new = store
            .replace_peer_root("node-1", 90)
            .unwrap()
            .peers_root
            .unwrap();
        assert_error(
            RootStore::open(roots.path(), || bail!("no passphrase")),
            "no passphrase",
        );

        let store = RootStore::open(roots.path(), || Ok("correct horse".to_owned())).unwrap();
        assert!(new != old && store.peers.pem() == new && store.renewed().unwrap().is_empty());
        assert_eq!(renew(&store), ["node-1"]);
    }
}
