//! The rows of the payload store, and their keys. Integers are big-endian.

use proofline_ledger::{CommittedPayload, EntryIndex, Subject};
use prost::Message;

/// Encrypted payloads, grouped by subject.
pub(super) const PAYLOADS: &str = "payloads";
/// Index of stored payloads, by tenant, entry and digest.
pub(super) const PLACES: &str = "places";
/// Index of stored payloads in arrival order.
pub(super) const ARRIVALS: &str = "arrivals";
/// Erasures that were carried out, by subject.
pub(super) const ERASED: &str = "erased";
/// Per-tenant totals.
pub(super) const TOTALS: &str = "totals";
/// Pending erasure work: rows to delete, then files to compact.
pub(super) const REWRITES: &str = "rewrites";
pub(super) const FAMILIES: [&str; 6] = [PAYLOADS, PLACES, ARRIVALS, ERASED, TOTALS, REWRITES];
/// Under this key [`ERASED`] has the ordinal through which every erasure was carried out.
pub(super) const THROUGH: &[u8] = b"through";

/// The plaintext. It includes the salt, so that destroying the key destroys the salt too.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PlainRow {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) content: Vec<u8>,
}

/// A row of [`PLACES`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct LocationRow {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) subject: Vec<u8>,
    /// The erasure since which its key is in use.
    #[prost(uint64, tag = "2")]
    pub(super) since: u64,
    #[prost(uint64, tag = "3")]
    pub(super) number: u64,
    #[prost(uint64, tag = "4")]
    pub(super) bytes: u64,
    /// Fingerprint of the encryption key. Reveals nothing about the key.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) key_mark: Vec<u8>,
}

/// A row of [`ARRIVALS`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct ArrivalRow {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) digest: Vec<u8>,
}

/// A row of [`ERASED`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct ErasedRow {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    /// 0 while it is being carried out.
    #[prost(uint64, tag = "2")]
    pub(super) destroyed_unix_ns: u64,
}

/// A row of [`REWRITES`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct RewriteRow {
    #[prost(string, tag = "1")]
    pub(super) tenant: String,
    /// The erasure: keys from before it are destroyed.
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
}

/// The pending stage of an erasure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ErasureStage {
    /// The subject's rows must be deleted. One row of [`REWRITES`] per subject.
    DeleteRows = 0,
    /// The files that contained them must be compacted. One row per erasure, so the rewriter deletes only the rows it has seen.
    RewriteFiles = 1,
}

/// A row of [`TOTALS`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct TotalsRow {
    #[prost(uint64, tag = "1")]
    pub(super) payloads: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
}

/// Derives a subject's on-disk id, so that file names do not reveal pseudonyms.
pub(super) fn subject_id(subject: &Subject) -> [u8; 32] {
    blake3::derive_key("proofline/v1 payload subject", &subject.key())
}

pub(super) fn rewrite_key(waiting: ErasureStage, subject: &[u8; 32], index: u64) -> Vec<u8> {
    [&[waiting as u8], &subject[..], &index.to_be_bytes()].concat()
}

pub(super) fn subject_of_rewrite(key: &[u8]) -> Option<[u8; 32]> {
    key.split_first()?.1.first_chunk().copied()
}

pub(super) fn tenant_prefix(tenant: &str) -> Vec<u8> {
    let mut key = u16::try_from(tenant.len()).unwrap_or(u16::MAX).to_be_bytes().to_vec();
    key.extend_from_slice(tenant.as_bytes());
    key
}

pub(super) fn location_key(tenant: &str, index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [&tenant_prefix(tenant)[..], &index.0.to_be_bytes(), digest].concat()
}

pub(super) fn payload_key(subject: &[u8], since: u64, index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [&generation(subject, since)[..], &index.0.to_be_bytes(), digest].concat()
}

/// Returns the row key prefix of a subject's payloads under one encryption key.
pub(super) fn generation(subject: &[u8], since: u64) -> Vec<u8> {
    [subject, &since.to_be_bytes()].concat()
}

/// Reads entry and digest off the end of a key.
pub(super) fn entry_of(key: &[u8]) -> Option<(EntryIndex, [u8; 32])> {
    let (rest, digest) = key.split_last_chunk::<32>()?;
    let index = rest.last_chunk::<8>()?;
    Some((EntryIndex(u64::from_be_bytes(*index)), *digest))
}

/// Returns the associated data of an encrypted payload: it cannot be decrypted at another location.
pub(super) fn seal_context(payload: &CommittedPayload, subject: &[u8; 32]) -> Vec<u8> {
    [&b"proofline/v1 sealed payload"[..], subject, &location_key(&payload.tenant, payload.index, &payload.commitment.digest)].concat()
}
