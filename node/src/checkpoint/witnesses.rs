//! Witnesses outside the cluster: before a checkpoint is published, each is asked to cosign it.
//! C2SP tlog-witness.
//!
//! Requests to witnesses time out after a second, and failures cause exponential backoff. A
//! checkpoint is published with whichever cosignatures arrived; the verifier's policy decides which
//! are required.

use std::{
    fmt::Write as _,
    sync::Arc,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use parking_lot::Mutex;
use proofline_ledger::{Endpoint, LogTree, Scheme, StoreFault, TreeSize, signed};
use proofline_util::backoff::Backoff;
use proofline_verifier::{
    KeyError, NoteSignature, SignatureType, SignedNote, VerifierKey, cosignature_signed_bytes,
};
use serde::Deserialize;
use thiserror::Error;

use crate::{
    metrics::Metrics,
    net::http_client::{Connections, HttpClient, HttpError, HttpRequest, HttpResponse},
    outlets::PlaintextPolicy,
    storage::{signed_tree::SignedTree, state::StateDb},
};

/// Timeout for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Backoff after the first failure; it doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// A response that takes longer is slow.
const SLOW: Duration = Duration::from_millis(500);
/// Backoff after a slow cosignature.
const BACKOFF_IF_SLOW: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_secs(64);
/// Witnesses of one node.
pub const WITNESSES_MAX: usize = 8;

/// A witness as the configuration names it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WitnessEntry {
    /// Its verifier key: name, id and public key of type cosignature/v1.
    pub key: String,
    /// Where it takes checkpoints: the URL before `add-checkpoint`.
    pub url: String,
}

/// An error in the witness configuration.
#[derive(Debug, Error)]
pub enum WitnessError {
    /// Its key is invalid.
    #[error("cannot read the key of witness {key:?}: {source}")]
    Key {
        /// The configured value.
        key: String,
        /// What is wrong with it.
        source: KeyError,
    },
    /// Its key is a log's.
    #[error("the key of witness {0} is not of type cosignature/v1")]
    KeyType(String),
    /// Its URL is invalid or insecure.
    #[error(
        "the URL of witness {name} must be https (http is for loopback, with \
         --insecure-loopback): {url:?}"
    )]
    Url {
        /// Which one.
        name: String,
        /// The configured value.
        url: String,
    },
    /// Two have one name.
    #[error("witness {0} is listed twice")]
    Twice(String),
    /// There are too many.
    #[error("there are more than {WITNESSES_MAX} witnesses")]
    TooMany,
}

/// A validated witness.
#[derive(Clone, Debug)]
pub struct Witness {
    key: VerifierKey,
    endpoint: String,
}

impl Witness {
    /// Checks what the configuration says.
    pub fn from_entries(
        entries: &[WitnessEntry],
        plaintext: PlaintextPolicy,
    ) -> Result<Vec<Self>, WitnessError> {
        if entries.len() > WITNESSES_MAX {
            return Err(WitnessError::TooMany);
        }
        let mut witnesses: Vec<Self> = Vec::with_capacity(entries.len());
        for entry in entries {
            let witness = Self::new(entry, plaintext)?;
            if witnesses
                .iter()
                .any(|known| known.key.name() == witness.key.name())
            {
                return Err(WitnessError::Twice(witness.key.name().to_string()));
            }
            witnesses.push(witness);
        }
        Ok(witnesses)
    }

    pub(crate) fn key(&self) -> &VerifierKey {
        &self.key
    }

    fn new(entry: &WitnessEntry, plaintext: PlaintextPolicy) -> Result<Self, WitnessError> {
        let key = VerifierKey::parse(&entry.key).map_err(|source| WitnessError::Key {
            key: entry.key.clone(),
            source,
        })?;
        if key.signature_type() != SignatureType::CosignatureV1 {
            return Err(WitnessError::KeyType(key.name().to_string()));
        }
        let endpoint = format!("{}/add-checkpoint", entry.url.trim_end_matches('/'));
        match (Endpoint::parse(&endpoint).map(|url| url.scheme), plaintext) {
            (Some(Scheme::Https), _) | (Some(Scheme::HttpLoopback), PlaintextPolicy::Loopback) => {
                Ok(Self { key, endpoint })
            }
            (Some(Scheme::HttpLoopback) | None, _) => Err(WitnessError::Url {
                name: key.name().to_string(),
                url: entry.url.clone(),
            }),
        }
    }
}

/// In-memory state of a witness, relearned from its responses after a restart.
#[derive(Clone, Copy, Debug)]
struct WitnessState {
    /// The tree size that it last cosigned or reported.
    size: TreeSize,
    failures: u32,
    /// No requests are sent until then.
    backoff_until: Instant,
}

impl WitnessState {
    /// A backoff ends with its log. The witness has just agreed to the successor, whose first
    /// checkpoint may stay the only one for long.
    fn is_backing_off(&self, size: TreeSize, now: Instant) -> bool {
        self.backoff_until > now && self.size.log() == size.log()
    }
}

/// The client for all witnesses.
pub struct Witnesses {
    witnesses: Vec<(Witness, Mutex<WitnessState>)>,
    post: Option<HttpClient>,
    metrics: Arc<Metrics>,
}

/// Why a witness did not cosign.
#[derive(Debug, Error)]
enum WitnessCosignError {
    #[error(transparent)]
    NoAnswer(#[from] HttpError),
    #[error(transparent)]
    Store(#[from] StoreFault),
    #[error(
        "it has cosigned {witness} entries of this log, and there are {here}: this log was set \
         back, or another log has the same name"
    )]
    Ahead { witness: TreeSize, here: TreeSize },
    #[error("it refused with HTTP status {status}: {reason}")]
    Refused { status: u16, reason: String },
    #[error("its answer has no valid cosignature of its key")]
    NotItsSignature,
    #[error("its newest size changed while it was asked")]
    Moving,
}

impl Witnesses {
    /// Takes the witnesses that a node is to ask. They are trusted for nothing but their
    /// cosignatures.
    ///
    /// # Errors
    /// When there are witnesses and no roots to check their certificates with.
    pub fn new(witnesses: Vec<Witness>, metrics: Arc<Metrics>) -> Result<Self, String> {
        let known = || WitnessState {
            size: TreeSize(0),
            failures: 0,
            backoff_until: Instant::now(),
        };
        let post = if witnesses.is_empty() {
            None
        } else {
            Some(HttpClient::new(
                None,
                REQUEST_TIMEOUT,
                Connections::KeepAlive,
            )?)
        };
        for witness in &witnesses {
            metrics.witnesses.expect(&witness.key.name().to_string());
        }
        Ok(Self {
            witnesses: witnesses
                .into_iter()
                .map(|witness| (witness, Mutex::new(known())))
                .collect(),
            post,
            metrics,
        })
    }

    /// Asks all witnesses that are not in backoff, concurrently, and returns the cosignatures that
    /// arrive and verify.
    pub async fn cosign(
        &self,
        state: &StateDb,
        tree: SignedTree,
        note: &SignedNote,
    ) -> Vec<NoteSignature> {
        let requests = self
            .witnesses
            .iter()
            .map(|(witness, known)| self.ask(witness, known, state, tree, note));
        futures::future::join_all(requests)
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Finds out whether each witness knows a log, by offering it the checkpoint of the empty tree.
    /// Returns names and problems.
    pub(crate) async fn know(&self, empty: &SignedNote) -> Vec<(String, Result<(), String>)> {
        self.each(|post, witness| async move {
            let message = HttpRequest {
                endpoint: witness.endpoint.clone(),
                headers: Vec::new(),
                body: format!("old 0\n\n{}", empty.encode()),
            };
            let answer = post.send(&message, |_| true).await?;
            match answer.status {
                200 => signature(witness, empty, answer.body.as_ref()).map(drop),
                status => Err(WitnessCosignError::Refused {
                    status,
                    reason: reason(&answer),
                }),
            }
        })
        .await
    }

    /// Asks each witness for the newest checkpoint that it cosigned of a log.
    pub(crate) async fn newest(&self, origin: &str) -> Vec<(String, Result<Vec<u8>, String>)> {
        let log = &hex::encode(ring::digest::digest(
            &ring::digest::SHA256,
            origin.as_bytes(),
        ));
        self.each(|post, witness| async move {
            let answer = post
                .get(format!(
                    "{}{log}/checkpoint",
                    witness.endpoint.trim_end_matches("add-checkpoint")
                ))
                .await?;
            match (answer.status, &answer.body) {
                (200, Some(note)) => Ok(note.to_vec()),
                (status, _) => Err(WitnessCosignError::Refused {
                    status,
                    reason: reason(&answer),
                }),
            }
        })
        .await
    }

    async fn each<'a, T, F>(
        &'a self,
        ask: impl Fn(&'a HttpClient, &'a Witness) -> F,
    ) -> Vec<(String, Result<T, String>)>
    where
        F: Future<Output = Result<T, WitnessCosignError>>,
    {
        let Some(post) = &self.post else {
            return Vec::new();
        };
        let answers =
            futures::future::join_all(self.witnesses.iter().map(|(witness, _)| ask(post, witness)))
                .await;
        let names = self
            .witnesses
            .iter()
            .map(|(witness, _)| witness.key.name().to_string());
        names
            .zip(
                answers
                    .into_iter()
                    .map(|answer| answer.map_err(|error| error.to_string())),
            )
            .collect()
    }

    async fn ask(
        &self,
        witness: &Witness,
        known: &Mutex<WitnessState>,
        state: &StateDb,
        tree: SignedTree,
        note: &SignedNote,
    ) -> Option<NoteSignature> {
        let mut status = *known.lock();
        // The last checkpoint of a log has no later one that could make up for it.
        if status.is_backing_off(tree.size, Instant::now()) && !is_last(state, tree) {
            return None;
        }

        let name = witness.key.name().to_string();
        let began = Instant::now();
        let response = self
            .cosigned_by(witness, &mut status.size, state, tree, note)
            .await;

        let cosigned = match response {
            Ok(signature) => {
                if status.failures > 0 {
                    tracing::info!(witness = name, "the witness cosigns again");
                }
                status.size = tree.size;
                status.failures = 0;
                if began.elapsed() > SLOW {
                    // A checkpoint waits for the slowest witness, so a slow one gets only some
                    // checkpoints.
                    status.backoff_until = Instant::now() + BACKOFF_IF_SLOW;
                }
                Some(signature)
            }
            Err(error) => {
                if status.failures == 0 || matches!(error, WitnessCosignError::Ahead { .. }) {
                    tracing::error!(witness = name, %error, "a witness did not cosign; checkpoints are published without it");
                }
                if matches!(error, WitnessCosignError::Ahead { .. }) {
                    // Start over next time: the size that it reported is unverified, and may be
                    // wrong.
                    status.size = tree.size.start();
                }
                status.backoff_until =
                    Instant::now() + Backoff::new(BACKOFF_MIN, BACKOFF_MAX).delay(status.failures);
                status.failures = status.failures.saturating_add(1);
                None
            }
        };

        self.metrics.witnesses.count(&name, cosigned.is_some());
        *known.lock() = status;
        cosigned
    }

    /// Requests a cosignature from the witness's assumed size. On a conflict, retries once from the
    /// size that it reports.
    async fn cosigned_by(
        &self,
        witness: &Witness,
        known: &mut TreeSize,
        state: &StateDb,
        tree: SignedTree,
        note: &SignedNote,
    ) -> Result<NoteSignature, WitnessCosignError> {
        *known = tree.size.start().max(*known);

        for _ in 0..2 {
            if *known > tree.size {
                return Err(WitnessCosignError::Ahead {
                    witness: *known,
                    here: tree.size,
                });
            }

            let message = message(witness, *known, state, tree, note)?;
            let Some(post) = &self.post else {
                return Err(WitnessCosignError::Moving);
            };
            let response = post.send(&message, |_| true).await?;
            match (response.status, size(&response)) {
                (200, _) => return signature(witness, note, response.body.as_ref()),
                (409, Some(size)) => *known = TreeSize(tree.size.start().0.saturating_add(size.0)),
                (status, _) => {
                    return Err(WitnessCosignError::Refused {
                        status,
                        reason: reason(&response),
                    });
                }
            }
        }
        Err(WitnessCosignError::Moving)
    }
}

fn is_last(state: &StateDb, tree: SignedTree) -> bool {
    let newest = proofline_ledger::outlets::core(
        state,
        proofline_ledger::EntryIndex(tree.size.0.saturating_sub(1)),
    )
    .ok()
    .flatten();
    matches!(
        newest.and_then(|core| core.body),
        Some(proofline_proto::v1::entry_core::Body::LogEnded(_))
    )
}

fn message(
    witness: &Witness,
    old: TreeSize,
    state: &StateDb,
    tree: SignedTree,
    note: &SignedNote,
) -> Result<HttpRequest, StoreFault> {
    let path = if old.leaves() == 0 || old == tree.size {
        None
    } else {
        LogTree::new(state, tree.size).consistency_path(old)?
    };
    let mut body = format!("old {}\n", old.leaves());
    for hash in path.unwrap_or_default() {
        writeln!(body, "{}", STANDARD.encode(hash.0)).unwrap_or_default();
    }
    body.push('\n');
    body.push_str(&note.encode());
    Ok(HttpRequest {
        endpoint: witness.endpoint.clone(),
        headers: vec![("content-type", "text/plain; charset=utf-8".to_owned())],
        body,
    })
}

/// Parses the witness's tree size from the body of its 409.
fn size(response: &HttpResponse) -> Option<TreeSize> {
    let text = std::str::from_utf8(response.body.as_ref()?)
        .ok()?
        .strip_suffix('\n')?;
    text.parse()
        .ok()
        .filter(|size: &u64| size.to_string() == text)
        .map(TreeSize)
}

/// Returns the witness's error text, truncated and on one line, for the process log.
fn reason(response: &HttpResponse) -> String {
    let text = String::from_utf8_lossy(response.body.as_deref().unwrap_or_default()).into_owned();
    text.chars()
        .take(200)
        .map(|character| {
            if character.is_control() {
                ' '
            } else {
                character
            }
        })
        .collect()
}

/// Extracts the witness's own signature line from its response and verifies it. Other lines are
/// ignored.
fn signature(
    witness: &Witness,
    note: &SignedNote,
    body: Option<&Bytes>,
) -> Result<NoteSignature, WitnessCosignError> {
    let none = || WitnessCosignError::NotItsSignature;
    let lines = std::str::from_utf8(body.ok_or_else(none)?).map_err(|_| none())?;
    let answered =
        SignedNote::parse(format!("{}\n{lines}", note.text()).as_bytes()).map_err(|_| none())?;

    let is_its_own = |signature: &&NoteSignature| {
        signature.id == witness.key.id() && signature.name == *witness.key.name()
    };
    let line = answered
        .signatures()
        .iter()
        .find(is_its_own)
        .ok_or_else(none)?;

    let (time, signature) = line.signature.split_first_chunk::<8>().ok_or_else(none)?;
    let message = cosignature_signed_bytes(u64::from_be_bytes(*time), note.text());
    match signed::check(witness.key.public_key(), &message, signature) {
        signed::SignatureCheck::Authentic => Ok(line.clone()),
        signed::SignatureCheck::Forged => Err(none()),
    }
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::{Signer as _, SigningKey};
    use proofline_verifier::KeyName;

    use super::*;

    const TEXT: &str = "ledger.example/agents\n1\nAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n";

    fn keys(seed: u8) -> (SigningKey, VerifierKey) {
        let key = SigningKey::from_bytes(&[seed; 32]);
        let name = KeyName::parse(&format!("witness.example/w{seed}")).unwrap();
        let public = VerifierKey::new(
            name,
            SignatureType::CosignatureV1,
            key.verifying_key().as_bytes(),
        )
        .unwrap();
        (key, public)
    }

    fn note() -> SignedNote {
        let (key, _) = keys(9);
        let log = VerifierKey::new(
            KeyName::parse("ledger.example/agents").unwrap(),
            SignatureType::Ed25519,
            key.verifying_key().as_bytes(),
        );
        let signature = NoteSignature::by_log(&log.unwrap(), &key.sign(TEXT.as_bytes()).to_bytes());
        SignedNote::new(TEXT.to_owned(), vec![signature]).unwrap()
    }

    fn line(seed: u8, text: &str) -> String {
        let (key, public) = keys(seed);
        let signature = key
            .sign(&cosignature_signed_bytes(1_700_000_000, text))
            .to_bytes();
        let of = NoteSignature::by_cosigner(&public, 1_700_000_000, &signature);
        let alone = SignedNote::new(text.to_owned(), vec![of]).unwrap().encode();
        alone.strip_prefix(&format!("{text}\n")).unwrap().to_owned()
    }

    fn witness(seed: u8) -> Witness {
        Witness {
            key: keys(seed).1,
            endpoint: "https://witness.example/add-checkpoint".to_owned(),
        }
    }

    fn taken(lines: &str) -> bool {
        signature(&witness(1), &note(), Some(&Bytes::from(lines.to_owned()))).is_ok()
    }

    #[test]
    fn successor_checkpoint_skips_witness_backoff() {
        let now = Instant::now();
        let known = WitnessState {
            size: TreeSize(7),
            failures: 1,
            backoff_until: now + BACKOFF_MIN,
        };
        assert!(
            known.is_backing_off(TreeSize(8), now)
                && !known.is_backing_off(TreeSize(8), now + BACKOFF_MIN)
        );
        assert!(!known.is_backing_off(TreeSize(proofline_proto::logs::first(1) + 1), now));
    }

    #[test]
    fn only_valid_witness_cosignature_is_accepted() {
        assert!(taken(&line(1, TEXT)));
        assert!(
            taken(&(line(2, TEXT) + &line(1, TEXT))),
            "other lines are left out"
        );
        assert!(!taken(&line(2, TEXT)), "another key");
        assert!(
            !taken(&line(1, &TEXT.replace("\n1\n", "\n2\n"))),
            "another checkpoint"
        );
        for wrong in ["", "\n", "no line\n", "— witness.example/w1 AAAA\n"] {
            assert!(!taken(wrong), "{wrong:?}");
        }
    }

    #[test]
    fn size_is_one_number_on_one_line() {
        let of = |body: &str| {
            size(&HttpResponse {
                status: 409,
                retry_after: None,
                body: Some(body.to_owned().into()),
            })
        };
        assert_eq!(of("7\n"), Some(TreeSize(7)));
        for wrong in [
            "",
            "7",
            "07\n",
            "+7\n",
            "7\n\n",
            "seven\n",
            "99999999999999999999999\n",
        ] {
            assert_eq!(of(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn witnesses_need_unique_key_and_secure_url() {
        let entry = |seed: u8, url: &str| WitnessEntry {
            key: keys(seed).1.to_string(),
            url: url.to_owned(),
        };
        let of = |entries: &[WitnessEntry], plaintext| Witness::from_entries(entries, plaintext);
        let one = of(
            &[entry(1, "https://witness.example/logs/")],
            PlaintextPolicy::Refused,
        )
        .unwrap();
        assert_eq!(
            one[0].endpoint,
            "https://witness.example/logs/add-checkpoint"
        );
        assert!(
            of(
                &[entry(1, "http://127.0.0.1:7900")],
                PlaintextPolicy::Loopback
            )
            .is_ok()
        );
        assert!(matches!(
            of(
                &[entry(1, "http://127.0.0.1:7900")],
                PlaintextPolicy::Refused
            ),
            Err(WitnessError::Url { .. })
        ));
        assert!(matches!(
            of(
                &[entry(1, "http://witness.example")],
                PlaintextPolicy::Loopback
            ),
            Err(WitnessError::Url { .. })
        ));
        let twice = [
            entry(1, "https://one.example"),
            entry(1, "https://other.example"),
        ];
        assert!(matches!(
            of(&twice, PlaintextPolicy::Refused),
            Err(WitnessError::Twice(_))
        ));
        let many: Vec<_> = (1..=9)
            .map(|seed| entry(seed, "https://witness.example"))
            .collect();
        assert!(matches!(
            of(&many, PlaintextPolicy::Refused),
            Err(WitnessError::TooMany)
        ));
        let broken = WitnessEntry {
            key: "witness.example".to_owned(),
            url: "https://witness.example".to_owned(),
        };
        assert!(matches!(
            of(&[broken], PlaintextPolicy::Refused),
            Err(WitnessError::Key { .. })
        ));
    }
}
