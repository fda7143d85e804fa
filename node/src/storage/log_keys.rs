//! The keys that sign checkpoints. The configuration names that of the first log; those of
//! successors are in the data directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwapOption;
use ed25519_dalek::{
    Signer as _, SigningKey,
    pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _, KeypairBytes},
};
use proofline_util::durable;
use proofline_verifier::{
    Checkpoint, KeyName, LogHash, NoteSignature, SignatureType, SignedNote, TreeHash as _,
    TreeSize, VerifierKey,
};
use zeroize::Zeroizing;

use crate::storage::{signed_tree::SignedTree, state::StateDb};

const FIRST_ENDED: &str = "first-log-ended";

/// The keys of all logs that this node has. Clones share them.
#[derive(Clone)]
pub struct LogKeys {
    /// Not needed once the first log has ended.
    first: Option<Arc<SigningKey>>,
    /// The keys of successors.
    pub(crate) files: LogKeyFiles,
    used_last: Arc<ArcSwapOption<SigningKey>>,
}

impl LogKeys {
    pub(crate) fn new(first: Option<SigningKey>, data_dir: &Path) -> Self {
        Self {
            first: first.map(Arc::new),
            files: LogKeyFiles::in_directory(data_dir),
            used_last: Arc::default(),
        }
    }

    pub(crate) fn first(&self) -> Option<&SigningKey> {
        self.first.as_deref()
    }

    /// Returns the key of the log that a state belongs to.
    pub(crate) fn for_state(&self, state: &StateDb) -> Option<Arc<SigningKey>> {
        let Some(log) = state.successor() else {
            return self.first.clone();
        };
        let known = self
            .used_last
            .load_full()
            .filter(|key| log.log_public_key == key.verifying_key().as_bytes());
        let key = known.or_else(|| self.files.read(&log.log_public_key).map(Arc::new));
        self.used_last.store(key.clone());
        key
    }
}

/// `log-keys/`: a file for each key, named after its public half.
#[derive(Clone, Debug)]
pub(crate) struct LogKeyFiles(PathBuf);

impl LogKeyFiles {
    pub(crate) fn in_directory(data_dir: &Path) -> Self {
        Self(data_dir.join("log-keys"))
    }

    fn path(&self, public_key: &[u8]) -> PathBuf {
        self.0.join(format!("{}.key.pem", hex::encode(public_key)))
    }

    /// Returns `None` for a damaged file too: the other members have the key.
    pub(crate) fn read(&self, public_key: &[u8]) -> Option<SigningKey> {
        let pem = Zeroizing::new(fs::read_to_string(self.path(public_key)).ok()?);
        SigningKey::from_pkcs8_pem(&pem)
            .ok()
            .filter(|key| key.verifying_key().as_bytes() == public_key)
    }

    /// On return: the key is durable.
    pub(crate) fn store(&self, key: &SigningKey) -> io::Result<()> {
        let pem = key_pem(key);
        durable::create_directory(&self.0)?;
        durable::write_secret(&self.path(key.verifying_key().as_bytes()), pem.as_bytes())?;
        tracing::info!("the key of the next log is stored");
        Ok(())
    }

    /// Returns whether this node may start without the key of the first log.
    pub(crate) fn has_first_ended(&self) -> bool {
        self.0.join(FIRST_ENDED).exists()
    }

    pub(crate) fn mark_first_ended(&self) -> io::Result<()> {
        if self.has_first_ended() {
            return Ok(());
        }
        durable::create_directory(&self.0)?;
        durable::replace(
            &self.0.join(FIRST_ENDED),
            b"this node does not need the key of the first log\n",
        )
    }

    /// Generates and stores a new key.
    pub(crate) fn generate(&self) -> io::Result<SigningKey> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *seed).map_err(|error| io::Error::other(error.to_string()))?;
        let key = SigningKey::from_bytes(&seed);
        self.store(&key).map(|()| key)
    }
}

/// Makes a checkpoint of the log `origin` that only the key of the log `signer` signs. `None` if
/// either is not a valid key name.
pub(crate) fn signed_alone(
    origin: &str,
    tree: SignedTree,
    signer: &str,
    key: &SigningKey,
) -> Option<SignedNote> {
    let size = TreeSize(tree.size.0);
    let root = LogHash::from_bytes(tree.root.0);
    let text = Checkpoint {
        origin: KeyName::parse(origin).ok()?,
        size,
        root,
    }
    .note_text();
    let public = VerifierKey::new(
        KeyName::parse(signer).ok()?,
        SignatureType::Ed25519,
        key.verifying_key().as_bytes(),
    )
    .ok()?;
    let signature = NoteSignature::by_log(&public, &key.sign(text.as_bytes()).to_bytes());
    SignedNote::new(text, vec![signature]).ok()
}

/// Encodes a key in version 1 of PKCS#8, like the key files of the command line.
pub(super) fn key_pem(key: &SigningKey) -> Zeroizing<String> {
    let secret_only = KeypairBytes {
        secret_key: key.to_bytes(),
        public_key: None,
    };
    secret_only
        .to_pkcs8_pem(Default::default())
        .expect("a key of fixed length can be encoded")
}
