//! The byte layouts that collectors and operators sign, and their verification with Ed25519
//! `verify_strict`.
//!
//! Layouts: strings with a 16-bit length before them, integers big-endian, keys and hashes as they
//! are.

use ed25519_dalek::Signature;
use proofline_proto::v1;
use thiserror::Error;

use crate::check::{Outcome, Refusal};
use crate::hash::{BatchDigest, ContentHash, TreeHash};
use crate::key::parse_public_key;
use crate::tree::Frontier;

/// Label of the bytes that a batch signature covers.
pub const BATCH_LABEL: &str = "proofline/batch/v1";
/// Label of the bytes that the signature of a lane's opening covers.
pub const OPEN_LANE_LABEL: &str = "proofline/open-lane/v1";
/// Label of the bytes that a command signature covers.
pub const COMMAND_LABEL: &str = "proofline/command/v1";

/// Label of the bytes that a node's signature of a delivery covers.
pub const OUTLET_DELIVERY_LABEL: &str = "proofline/outlet-delivery/v1";

/// A signed message is malformed, or its signature is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SignedError {
    /// A field has another length than the layout gives it.
    #[error("{field} has {bytes} bytes, the signed layout takes {expected}")]
    FieldLength {
        /// Name of the field.
        field: &'static str,
        /// Its length.
        bytes: usize,
        /// The length that the layout requires.
        expected: &'static str,
    },
    /// The public key is no canonical point, or of small order.
    #[error("the Ed25519 key of {signer:?} is malformed or weak")]
    Key {
        /// The claimed signer.
        signer: String,
    },
    /// The key did not sign these bytes.
    #[error("the signature of {signer:?} does not verify")]
    Forged {
        /// The claimed signer.
        signer: String,
    },
}

impl Refusal for SignedError {
    fn outcome(&self) -> Outcome {
        Outcome::Failed
    }
}

/// Signed bytes under construction.
struct SignedBytesBuilder(Vec<u8>);

impl SignedBytesBuilder {
    /// Begins a message. The label keeps a signature from being reused for another kind of message,
    /// and the origin from being replayed to another log.
    fn new(label: &str, origin: &str) -> Result<Self, SignedError> {
        Self(Vec::with_capacity(256))
            .text("label", label)?
            .text("origin", origin)
    }

    fn text(mut self, field: &'static str, text: &str) -> Result<Self, SignedError> {
        let wrong = |_| SignedError::FieldLength {
            field,
            bytes: text.len(),
            expected: "at most 65535",
        };
        let length = u16::try_from(text.len()).map_err(wrong)?;
        self.0.extend_from_slice(&length.to_be_bytes());
        self.0.extend_from_slice(text.as_bytes());
        Ok(self)
    }

    fn exactly<const N: usize>(
        mut self,
        field: &'static str,
        bytes: &[u8],
    ) -> Result<Self, SignedError> {
        let expected = if N == 16 { "exactly 16" } else { "exactly 32" };
        let exact: &[u8; N] = bytes.try_into().map_err(|_| SignedError::FieldLength {
            field,
            bytes: bytes.len(),
            expected,
        })?;
        self.0.extend_from_slice(exact);
        Ok(self)
    }

    fn u32(mut self, number: u32) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    fn u64(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }
}

/// Returns the bytes that a batch signature covers.
pub fn batch_signed_bytes(
    origin: &str,
    statement: &v1::BatchStatement,
) -> Result<Vec<u8>, SignedError> {
    SignedBytesBuilder::new(BATCH_LABEL, origin)?
        .exactly::<32>("public_key", &statement.public_key)?
        .text("collector_id", &statement.collector_id)?
        .u32(statement.lane)
        .u64(statement.epoch)
        .u64(statement.sequence)
        .exactly::<32>("previous", &statement.previous)?
        .u32(statement.event_count)
        .exactly::<32>("events_root", &statement.events_root)
        .map(|layout| layout.0)
}

/// Returns the bytes that the signature of a lane's opening covers.
pub fn open_lane_signed_bytes(
    origin: &str,
    request: &v1::SignedOpenLane,
) -> Result<Vec<u8>, SignedError> {
    SignedBytesBuilder::new(OPEN_LANE_LABEL, origin)?
        .exactly::<32>("public_key", &request.public_key)?
        .text("collector_id", &request.collector_id)?
        .u32(request.lane)
        .exactly::<16>("nonce", &request.nonce)
        .map(|layout| layout.0)
}

/// Returns the bytes that each signature of a command covers; the origin is the one that the
/// command names.
pub fn command_signed_bytes(command: &v1::SignedCommand) -> Result<Vec<u8>, SignedError> {
    let wrong = |_| SignedError::FieldLength {
        field: "command",
        bytes: command.command.len(),
        expected: "at most 4294967295",
    };
    let length = u32::try_from(command.command.len()).map_err(wrong)?;

    let mut layout = SignedBytesBuilder::new(COMMAND_LABEL, &command.origin)?
        .exactly::<16>("nonce", &command.nonce)?
        .u64(command.expires_unix_ns)
        .u32(length);
    layout.0.extend_from_slice(&command.command);
    Ok(layout.0)
}

/// Returns the bytes that a node's signature of a delivery covers.
pub fn outlet_delivery_signed_bytes(
    origin: &str,
    delivery: &v1::OutletDelivery,
) -> Result<Vec<u8>, SignedError> {
    let layout = SignedBytesBuilder::new(OUTLET_DELIVERY_LABEL, origin)?
        .exactly::<32>("public_key", &delivery.public_key)?
        .text("outlet_id", &delivery.outlet_id)?
        .u64(delivery.containment_id)
        .u64(delivery.entry_index)
        .u32(delivery.ordinal)
        .text("jti", &delivery.jti)?
        .u32(delivery.result.cast_unsigned())
        .u32(delivery.http_status)
        .text("error", &delivery.error)?
        .u32(delivery.attempts)
        .u64(delivery.first_attempt_unix_ns)
        .u64(delivery.answered_unix_ns)
        .u64(delivery.node_id);
    Ok(layout.0)
}

/// Returns the root of the tree over the exact bytes of a batch's events.
pub fn events_root(events: &[impl AsRef<[u8]>]) -> ContentHash {
    let mut tree = Frontier::default();
    for event in events {
        tree.push(ContentHash::leaf(event.as_ref()));
    }
    tree.root()
}

/// Checks the signature of a batch statement and returns the digest that the next batch of the lane
/// names.
pub fn verify_statement(
    origin: &str,
    statement: &v1::BatchStatement,
) -> Result<BatchDigest, SignedError> {
    let signed = batch_signed_bytes(origin, statement)?;
    verify_signature(
        &statement.collector_id,
        &statement.public_key,
        &signed,
        &statement.signature,
    )?;
    Ok(BatchDigest::from_signed_bytes(&signed))
}

/// Checks the signature of a lane's opening.
pub fn verify_open_lane(origin: &str, request: &v1::SignedOpenLane) -> Result<(), SignedError> {
    verify_signature(
        &request.collector_id,
        &request.public_key,
        &open_lane_signed_bytes(origin, request)?,
        &request.signature,
    )
}

/// Verifies one Ed25519 signature of a command. Does not check that the signer is authorized. A
/// passkey's signature names no key, so only [`Registry::admit`](crate::Registry::admit) can verify
/// it.
pub fn verify_command_signature(
    command: &v1::SignedCommand,
    by: &v1::CommandSignature,
) -> Result<(), SignedError> {
    verify_signature(
        &by.operator_id,
        &by.public_key,
        &command_signed_bytes(command)?,
        &by.signature,
    )
}

/// Verifies the signature of a delivery. Does not check that the key is registered.
pub fn verify_outlet_delivery(
    origin: &str,
    delivery: &v1::OutletDelivery,
) -> Result<(), SignedError> {
    verify_signature(
        &format!("node {}", delivery.node_id),
        &delivery.public_key,
        &outlet_delivery_signed_bytes(origin, delivery)?,
        &delivery.signature,
    )
}

fn verify_signature(
    signer: &str,
    public_key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), SignedError> {
    let key = parse_public_key(public_key).ok_or_else(|| SignedError::Key {
        signer: signer.to_owned(),
    })?;

    let forged = || SignedError::Forged {
        signer: signer.to_owned(),
    };
    let signature = Signature::from_slice(signature).map_err(|_| forged())?;
    key.verify_strict(message, &signature).map_err(|_| forged())
}
