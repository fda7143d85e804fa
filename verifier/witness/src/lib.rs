//! A witness: cosigns the checkpoints of logs that it knows, each only when it extends what it
//! cosigned before. Speaks C2SP tlog-witness.
//!
//! The last cosigned checkpoint of a log is on disk before the cosignature is returned, so that no
//! crash makes the witness cosign two histories.

mod http;
mod store;

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use ed25519_dalek::{Signer as _, SigningKey};
use proofline_proto::logs;
use proofline_util::clock;
use proofline_verifier::{
    Checkpoint, KeyName, LogHash, NoteSignature, Policy, PolicyDraft, SignatureType, SignedNote,
    TreeHash as _, TreeHead, TreeSize, TrustError, VerifierKey, cosignature_signed_bytes,
    verify_consistency,
};
use thiserror::Error;

pub use http::serve;
use store::{CheckpointStore, StoreGuard};

/// Hashes in the longest consistency proof: RFC 6962 over 2^63 leaves.
const PROOF_HASHES_MAX: usize = 63;

/// An error starting a witness.
#[derive(Debug, Error)]
pub enum WitnessError {
    /// Its name or key is invalid.
    #[error(transparent)]
    Key(#[from] proofline_verifier::KeyError),
    /// The policy cannot be parsed.
    #[error(transparent)]
    Policy(#[from] proofline_verifier::PolicyError),
    /// A log of the policy cannot be added to the witness's own policy.
    #[error(transparent)]
    Line(#[from] proofline_verifier::PolicyLineError),
    /// The policy names no log.
    #[error("the policy has no log: a witness cosigns only for the logs in its policy")]
    NoLogs,
    /// Its directory cannot be used.
    #[error("{path}: {source}")]
    Directory {
        /// The directory.
        path: std::path::PathBuf,
        /// The I/O error.
        source: std::io::Error,
    },
}

/// Why a checkpoint is not cosigned. The variants correspond to the status codes of C2SP
/// tlog-witness.
#[derive(Debug, Error)]
pub enum CosignError {
    /// 400: the request cannot be read, or its old size is beyond the checkpoint's.
    #[error("{0}")]
    Malformed(&'static str),
    /// 403: no known key of the log signed it, or the policy says that the log has ended.
    #[error("{0}")]
    NotSigned(TrustError),
    /// 403: the log has a successor, so its key no longer speaks for new entries.
    #[error("the log {0} has ended")]
    Ended(KeyName),
    /// 404: not a log of this witness.
    #[error("this witness knows no log {0}")]
    UnknownLog(KeyName),
    /// 409: the request's old size is not that of the last cosigned checkpoint. The response gives
    /// that size.
    #[error("the newest checkpoint that was cosigned has size {newest}")]
    Conflict {
        /// Size of the last cosigned checkpoint.
        newest: u64,
    },
    /// 422: the checkpoint does not extend the last cosigned one, which indicates a split view.
    #[error("the checkpoint does not extend what was cosigned: {0}")]
    Inconsistent(#[from] proofline_verifier::TreeError),
    /// 500: the last cosigned checkpoint cannot be read or stored.
    #[error("the data directory of the witness failed: {0}")]
    Memory(#[from] std::io::Error),
}

/// A witness and its checkpoint store.
#[derive(Debug)]
pub struct Witness {
    logs: Policy,
    key: SigningKey,
    name: VerifierKey,
    store: CheckpointStore,
}

/// A parsed `add-checkpoint` request.
struct AddCheckpointRequest<'a> {
    old: u64,
    proof: Vec<LogHash>,
    note: &'a [u8],
}

impl Witness {
    /// Creates a witness for the logs of a policy. The policy's witnesses and quorum are ignored.
    pub fn open(
        policy: &[u8],
        name: &str,
        key: SigningKey,
        directory: &Path,
    ) -> Result<Self, WitnessError> {
        let mut logs = PolicyDraft::default();
        let policy = Policy::parse(policy)?;
        for log in policy.logs() {
            logs.add_log(log.key.clone(), None)?;
        }
        logs.set_quorum("none")?;

        let ended = policy
            .logs()
            .iter()
            .flat_map(|log| policy.ended_logs(log.key.name().as_str()));
        let logs = ended.cloned().fold(logs.finish()?, Policy::with_ended);
        if logs.logs().is_empty() {
            return Err(WitnessError::NoLogs);
        }

        let name = VerifierKey::new(
            KeyName::parse(name)?,
            SignatureType::CosignatureV1,
            key.verifying_key().as_bytes(),
        )?;
        let store = CheckpointStore::open(directory).map_err(|source| WitnessError::Directory {
            path: directory.to_owned(),
            source,
        })?;
        Ok(Self {
            logs,
            key,
            name,
            store,
        })
    }

    /// Returns the key that identifies this witness in a trust policy.
    pub fn verifier_key(&self) -> &VerifierKey {
        &self.name
    }

    /// Handles `add-checkpoint`: returns a signature line if the checkpoint extends the last
    /// cosigned one.
    ///
    /// # Errors
    /// [`CosignError`]; nothing was signed or stored then.
    pub async fn add_checkpoint(&self, request: &[u8]) -> Result<String, CosignError> {
        let parsed = AddCheckpointRequest::parse(request)?;
        let signed = SignedNote::parse(parsed.note)
            .map_err(|_| CosignError::Malformed("the checkpoint is not a signed note"))?;
        let checkpoint = self.check_log(&signed)?;
        if parsed.old > checkpoint.head().size.0 {
            return Err(CosignError::Malformed(
                "the old size is beyond the checkpoint's",
            ));
        }

        // The lock makes the comparison and the replacement atomic.
        let mut store = self.store.lock().await;
        let newest = store.newest(&checkpoint.origin)?;
        let older = newest.map_or(
            TreeHead {
                size: TreeSize(0),
                root: LogHash::empty(),
            },
            |newest| newest.head(),
        );

        if checkpoint.head().size > older.size {
            self.check_not_ended(&checkpoint, &store)?;
        }
        if parsed.old != older.size.0 {
            return Err(CosignError::Conflict {
                newest: older.size.0,
            });
        }

        // The proof rules out cosigning two histories of one log.
        verify_consistency(older, checkpoint.head(), &parsed.proof)?;
        if checkpoint.head().size.0 == 0 && checkpoint.root != LogHash::empty() {
            let computed = LogHash::empty().to_string();
            let expected = checkpoint.root.to_string();
            return Err(proofline_verifier::TreeError::RootMismatch { computed, expected }.into());
        }

        let text = signed.text().to_owned();
        let unix_s = clock::since_epoch().as_secs().max(1);
        let signature = self
            .key
            .sign(&cosignature_signed_bytes(unix_s, &text))
            .to_bytes();
        let line = NoteSignature::by_cosigner(&self.name, unix_s, &signature);

        // The checkpoint is saved before the cosignature is returned, so a crash cannot make the
        // witness forget it.
        let of_log = signed
            .signatures()
            .iter()
            .filter(|signature| signature.name == checkpoint.origin)
            .cloned();
        let note = SignedNote::new(text.clone(), of_log.chain([line.clone()]).collect());
        let note =
            note.map_err(|_| CosignError::Malformed("the checkpoint is not a signed note"))?;
        store.save(&checkpoint.origin, &note.encode())?;

        SignedNote::new(text, vec![line])
            .map(|alone| {
                alone
                    .encode()
                    .rsplit("\n\n")
                    .next()
                    .unwrap_or_default()
                    .to_owned()
            })
            .map_err(|_| CosignError::Malformed("the checkpoint is not a signed note"))
    }

    /// Returns the newest note that was cosigned for the log whose origin has this SHA-256, in
    /// hexadecimal digits.
    pub fn newest(&self, origin_sha256: &str) -> std::io::Result<Option<String>> {
        self.store.named(origin_sha256)
    }

    /// A log has ended once a later log of its ledger has entries. An empty checkpoint only probes
    /// whether its key is known.
    fn check_not_ended(
        &self,
        checkpoint: &Checkpoint,
        store: &StoreGuard<'_>,
    ) -> Result<(), CosignError> {
        let (ledger, number) = logs::split(checkpoint.origin.as_str());
        for other in self.logs.logs().iter().map(|log| log.key.name()) {
            let (its_ledger, its_number) = logs::split(other.as_str());
            if its_ledger == ledger
                && its_number > number
                && store
                    .newest(other)?
                    .is_some_and(|newest| newest.head().size.0 > 0)
            {
                return Err(CosignError::Ended(checkpoint.origin.clone()));
            }
        }
        Ok(())
    }

    fn check_log(&self, note: &SignedNote) -> Result<Checkpoint, CosignError> {
        match self.logs.verify_extended(note) {
            Ok(verified) => Ok(Checkpoint {
                origin: verified.origin,
                size: verified.size,
                root: verified.root,
            }),
            Err(TrustError::UnknownOrigin { origin } | TrustError::UnknownSuccessor { origin }) => {
                Err(CosignError::UnknownLog(origin))
            }
            Err(TrustError::Checkpoint(_)) => {
                Err(CosignError::Malformed("the checkpoint cannot be read"))
            }
            Err(other) => Err(CosignError::NotSigned(other)),
        }
    }
}

impl<'a> AddCheckpointRequest<'a> {
    fn parse(request: &'a [u8]) -> Result<Self, CosignError> {
        let malformed = CosignError::Malformed;
        let end = request
            .windows(2)
            .position(|window| window == b"\n\n")
            .ok_or(malformed("no empty line ends the proof"))?;
        let (head, note) = request.split_at(end);
        let head = std::str::from_utf8(head).map_err(|_| malformed("the request is not text"))?;
        let mut lines = head.split('\n');

        let old = lines
            .next()
            .and_then(|line| line.strip_prefix("old "))
            .ok_or(malformed("the request does not begin with \"old\""))?;
        let size = old
            .parse::<u64>()
            .ok()
            .filter(|size| size.to_string() == old)
            .ok_or(malformed("the old size is not a number"))?;

        let hash = |line: &str| {
            STANDARD
                .decode(line)
                .ok()?
                .try_into()
                .ok()
                .map(LogHash::from_bytes)
        };
        let proof = lines
            .map(hash)
            .collect::<Option<Vec<_>>>()
            .ok_or(malformed("a line of the proof is not a hash"))?;
        if proof.len() > PROOF_HASHES_MAX {
            return Err(malformed("the proof has more than 63 hashes"));
        }

        Ok(Self {
            old: size,
            proof,
            note: note.get(2..).unwrap_or_default(),
        })
    }
}
