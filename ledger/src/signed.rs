//! The fixed layouts that keys sign, and signature verification: strict, as by `verify_strict`, and
//! batched where a strict check was already made.

mod combined;
pub(crate) mod note;

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::LazyLock;

use curve25519_dalek::constants::EIGHT_TORSION;
use ed25519_dalek::{Signature, Verifier as _, VerifyingKey};
use proofline_proto::v1;

use crate::crypto::hash::Hash;

const BATCH_LABEL: &str = "proofline/batch/v1";
const OPEN_LANE_LABEL: &str = "proofline/open-lane/v1";
const COMMAND_LABEL: &str = "proofline/command/v1";
const OUTLET_DELIVERY_LABEL: &str = "proofline/outlet-delivery/v1";
const ACCESS_LABEL: &str = "proofline/access/v1";

/// A signed layout under construction: strings length-prefixed, integers big-endian.
struct Layout(Vec<u8>);

impl Layout {
    fn new(label: &str, origin: &str) -> Self {
        Self(Vec::with_capacity(256)).text(label).text(origin)
    }

    fn text(self, text: &str) -> Self {
        let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
        self.bytes(&length.to_be_bytes()).bytes(text.as_bytes())
    }

    fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }
}

/// What a collector signs about a batch.
#[derive(Clone, Debug)]
pub struct StatementFields<'a> {
    /// Ed25519 key of the collector.
    pub public_key: &'a [u8],
    /// Registered id.
    pub collector_id: &'a str,
    /// Chain of the collector.
    pub lane: u32,
    /// Opening of the lane.
    pub epoch: u64,
    /// Sequence number in the epoch.
    pub sequence: u64,
    /// Digest of the batch before it in the lane.
    pub previous: &'a [u8],
    /// Number of events.
    pub event_count: u32,
    /// Root of the tree over the exact event bytes.
    pub events_root: Hash,
}

/// Returns the bytes that a batch signature covers.
pub fn batch(origin: &str, fields: &StatementFields<'_>) -> Vec<u8> {
    Layout::new(BATCH_LABEL, origin)
        .bytes(fields.public_key)
        .text(fields.collector_id)
        .bytes(&fields.lane.to_be_bytes())
        .bytes(&fields.epoch.to_be_bytes())
        .bytes(&fields.sequence.to_be_bytes())
        .bytes(fields.previous)
        .bytes(&fields.event_count.to_be_bytes())
        .bytes(&fields.events_root.0)
        .0
}

/// Returns the bytes that an `OpenLane` signature covers.
pub fn open_lane(origin: &str, request: &v1::SignedOpenLane) -> Vec<u8> {
    Layout::new(OPEN_LANE_LABEL, origin)
        .bytes(&request.public_key)
        .text(&request.collector_id)
        .bytes(&request.lane.to_be_bytes())
        .bytes(&request.nonce)
        .0
}

/// Returns the bytes that each signature of a command covers.
pub fn command(signed_command: &v1::SignedCommand) -> Vec<u8> {
    let length = u32::try_from(signed_command.command.len()).unwrap_or(u32::MAX);
    Layout::new(COMMAND_LABEL, &signed_command.origin)
        .bytes(&signed_command.nonce)
        .bytes(&signed_command.expires_unix_ns.to_be_bytes())
        .bytes(&length.to_be_bytes())
        .bytes(&signed_command.command)
        .0
}

/// Returns the bytes that a node's signature of a delivery covers.
pub fn outlet_delivery(origin: &str, delivery: &v1::OutletDelivery) -> Vec<u8> {
    Layout::new(OUTLET_DELIVERY_LABEL, origin)
        .bytes(&delivery.public_key)
        .text(&delivery.outlet_id)
        .bytes(&delivery.containment_id.to_be_bytes())
        .bytes(&delivery.entry_index.to_be_bytes())
        .bytes(&delivery.ordinal.to_be_bytes())
        .text(&delivery.jti)
        .bytes(&delivery.result.to_be_bytes())
        .bytes(&delivery.http_status.to_be_bytes())
        .text(&delivery.error)
        .bytes(&delivery.attempts.to_be_bytes())
        .bytes(&delivery.first_attempt_unix_ns.to_be_bytes())
        .bytes(&delivery.answered_unix_ns.to_be_bytes())
        .bytes(&delivery.node_id.to_be_bytes())
        .0
}

/// Returns the bytes that a node's signature of an access covers.
pub fn access(origin: &str, record: &v1::AccessRecorded) -> Vec<u8> {
    let length = u32::try_from(record.question.len()).unwrap_or(u32::MAX);
    Layout::new(ACCESS_LABEL, origin)
        .bytes(&record.public_key)
        .bytes(&record.kind.to_be_bytes())
        .text(&record.reader)
        .bytes(&length.to_be_bytes())
        .bytes(&record.question)
        .text(&record.purpose)
        .bytes(&record.node_id.to_be_bytes())
        .0
}

/// The result of a signature check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureCheck {
    /// The key signed these bytes.
    Authentic,
    /// It did not, or the key or the signature is malformed or weak.
    Forged,
}

/// A claim that the holder of a key signed a message.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    /// Ed25519 key.
    pub public_key: &'a [u8],
    /// What was signed.
    pub message: &'a [u8],
    /// The signature.
    pub signature: &'a [u8],
}

impl Claim<'_> {
    /// Checks the signature as `verify_strict` does. A pure function of the claim.
    pub fn check(&self) -> SignatureCheck {
        // `verify` passes only the canonical encoding of R, so its bytes tell whether it has small
        // order. `verify_strict` takes a square root for that: a fifth of the check.
        let holds = |(key, signature): &(VerifyingKey, Signature)| {
            key.verify(self.message, signature).is_ok()
        };
        match self.parse().filter(holds) {
            Some((_, signature)) if !OF_SMALL_ORDER.contains(signature.r_bytes()) => {
                SignatureCheck::Authentic
            }
            _ => SignatureCheck::Forged,
        }
    }

    /// `None` for a weak key too.
    fn parse(&self) -> Option<(VerifyingKey, Signature)> {
        Some((
            decompressed(self.public_key.try_into().ok()?)?,
            Signature::from_slice(self.signature).ok()?,
        ))
    }
}

static OF_SMALL_ORDER: LazyLock<[[u8; 32]; 8]> =
    LazyLock::new(|| EIGHT_TORSION.map(|point| point.compress().0));

/// Maximum cached key points; past this they are recomputed.
const KEYS_MAX: usize = 1_024;

thread_local! {
    static KEYS: RefCell<HashMap<[u8; 32], VerifyingKey>> = RefCell::default();
}

/// Returns the point that a key encodes, unless it is weak. Cached, because this costs a fifth of a
/// check and is the same for each batch of a collector.
fn decompressed(bytes: &[u8; 32]) -> Option<VerifyingKey> {
    KEYS.with_borrow_mut(|keys| {
        if let Some(key) = keys.get(bytes) {
            return Some(*key);
        }

        let key = VerifyingKey::from_bytes(bytes)
            .ok()
            .filter(|key| !key.is_weak())?;
        if keys.len() >= KEYS_MAX {
            keys.clear();
        }
        keys.insert(*bytes, key);
        Some(key)
    })
}

/// Checks one Ed25519 signature as `verify_strict` does. A pure function of its arguments.
pub fn check(public_key: &[u8], message: &[u8], signature: &[u8]) -> SignatureCheck {
    Claim {
        public_key,
        message,
        signature,
    }
    .check()
}

/// Below this many claims, individual checks are as fast.
const TOGETHER_MIN: usize = 4;

/// Batch-verifies the claims with one random linear combination of their equations, at less than
/// half the cost of individual checks. The coefficients are derived from the claims, so this is a
/// pure function of them.
///
/// `Forged` means that the batch check failed or there are too few claims: check each individually.
/// Individually valid claims can fail if a key has a small-order component. A passing batch implies
/// that each claim is valid, with one exception that only the key holder can create: a signature
/// that differs from a valid one by a small-order point. So this may repeat a strict check, but not
/// replace it.
pub fn check_together(claims: &[Claim<'_>]) -> SignatureCheck {
    if claims.len() < TOGETHER_MIN {
        return SignatureCheck::Forged;
    }

    let parsed = claims.iter().map(Claim::parse);
    let Some((keys, signatures)) = parsed.collect::<Option<(Vec<_>, Vec<_>)>>() else {
        return SignatureCheck::Forged;
    };

    let messages: Vec<&[u8]> = claims.iter().map(|claim| claim.message).collect();
    if combined::holds(&messages, &signatures, &keys) {
        SignatureCheck::Authentic
    } else {
        SignatureCheck::Forged
    }
}

/// Returns whether a key may be registered: a canonical point that is not of small order.
pub fn is_strong_key(public_key: &[u8]) -> bool {
    public_key
        .try_into()
        .ok()
        .and_then(|bytes| VerifyingKey::from_bytes(bytes).ok())
        .is_some_and(|key| !key.is_weak() && key.to_edwards().compress().as_bytes() == public_key)
}

/// Returns whether a checkpoint has the cosignature of a node.
pub fn is_cosigned_by(checkpoint: &[u8], node: &v1::NodeKey) -> bool {
    note::Note::parse(checkpoint).is_some_and(|note| note.is_cosigned_by(node))
}

// The name in earlier releases.

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]
    use super::*;
    use ed25519_dalek::{Signer as _, SigningKey};

    /// A key that signs anything: the point of order 1.
    const WEAK_KEY: [u8; 32] = {
        let mut key = [0; 32];
        key[0] = 1;
        key
    };

    struct Made {
        public_key: [u8; 32],
        message: Vec<u8>,
        signature: [u8; 64],
    }

    fn made(count: u8) -> Vec<Made> {
        let make = |n: u8| {
            let (key, message) = (SigningKey::from_bytes(&[n + 1; 32]), vec![n; 200]);
            Made {
                public_key: key.verifying_key().to_bytes(),
                signature: key.sign(&message).to_bytes(),
                message,
            }
        };
        (0..count).map(make).collect()
    }

    fn together(made: &[Made]) -> SignatureCheck {
        let claims = made.iter().map(|of| Claim {
            public_key: &of.public_key,
            message: &of.message,
            signature: &of.signature,
        });
        check_together(&claims.collect::<Vec<_>>())
    }

    #[test]
    fn small_order_points_match_strict_library() {
        use curve25519_dalek::{EdwardsPoint, Scalar};
        use sha2::{Digest as _, Sha512};
        let point = |of: u8, torsion: usize| {
            (EdwardsPoint::mul_base(&of.into()) + EIGHT_TORSION[torsion])
                .compress()
                .0
        };
        let (mut passed, mut only_lax) = (0, std::collections::BTreeSet::new());
        // A secret or a nonce of zero leaves a point of small order.
        for (secret, nonce) in [(7, 9), (7, 0), (0, 9)] {
            for (of_key, of_r, message) in (0..8).flat_map(|key| {
                (0..8).flat_map(move |r| (0..8).map(move |message| (key, r, [message])))
            }) {
                let (public_key, r) = (point(secret, of_key), point(nonce, of_r));
                let k = Scalar::from_bytes_mod_order_wide(
                    &Sha512::digest([&r[..], &public_key, &message].concat()).into(),
                );
                let signature = Signature::from_components(
                    r,
                    (Scalar::from(nonce) + k * Scalar::from(secret)).to_bytes(),
                );
                let key = VerifyingKey::from_bytes(&public_key).unwrap();
                let is_strict = key.verify_strict(&message, &signature).is_ok();
                assert_eq!(
                    check(&public_key, &message, &signature.to_bytes())
                        == SignatureCheck::Authentic,
                    is_strict,
                    "{key:?} {signature:?}"
                );
                passed += usize::from(is_strict);
                only_lax
                    .extend((nonce == 0 && key.verify(&message, &signature).is_ok()).then_some(r));
            }
        }
        assert!(passed > 8);
        assert_eq!(
            only_lax.len(),
            8,
            "each point of small order was the R of a signature that `verify` passes"
        );
    }

    #[test]
    fn valid_signatures_pass_batch_verification() {
        for count in 4..=70 {
            assert_eq!(together(&made(count)), SignatureCheck::Authentic, "{count}");
        }
    }

    #[test]
    fn one_bad_signature_fails_at_any_position() {
        for place in 0..9 {
            for byte in [0, 31, 32, 63] {
                let mut claims = made(9);
                claims[place].signature[byte] ^= 1;
                assert_eq!(
                    together(&claims),
                    SignatureCheck::Forged,
                    "signature {place}, byte {byte}"
                );
            }
            let mut claims = made(9);
            claims[place].message[7] ^= 1;
            assert_eq!(together(&claims), SignatureCheck::Forged, "message {place}");
            let mut claims = made(9);
            claims[place].public_key = claims[(place + 1) % 9].public_key;
            assert_eq!(together(&claims), SignatureCheck::Forged, "key {place}");
        }
    }

    #[test]
    fn weak_key_fails_batch_verification() {
        let mut claims = made(9);
        // Under a key of small order this signature, the identity and zero, fits every message.
        let mut signature = [0; 64];
        signature[0] = 1;
        claims[4] = Made {
            public_key: WEAK_KEY,
            message: b"anything".to_vec(),
            signature,
        };
        assert_eq!(together(&claims), SignatureCheck::Forged);
    }
}
