//! The rows of the payload store, and their keys. Integers are big-endian.

use proofline_ledger::{CommittedPayload, EntryIndex, ErasureScope, Subject};
use prost::Message;

/// Encrypted payloads, grouped by subject.
pub(super) const PAYLOADS: &str = "payloads";
/// Index of stored payloads, by tenant, entry and digest.
pub(super) const PLACES: &str = "places";
/// Index of stored payloads in arrival order.
pub(super) const ARRIVALS: &str = "arrivals";
/// Erasures that were carried out, by scope.
pub(super) const ERASED: &str = "erased";
/// Per-tenant totals.
pub(super) const TOTALS: &str = "totals";
/// Pending erasure work: rows to delete, then files to compact.
pub(super) const REWRITES: &str = "rewrites";
pub(super) const FAMILIES: [&str; 6] = [PAYLOADS, PLACES, ARRIVALS, ERASED, TOTALS, REWRITES];
/// Under this key [`ERASED`] has the ordinal through which every erasure was carried out.
pub(super) const THROUGH: &[u8] = b"through";

// More rows of [`PLACES`], under prefixes that no tenant has: release 0.1.0 could not open a store
// with another column family.
/// Begins the keys of entry copies.
pub(super) const COPY_PREFIX: [u8; 2] = [0xff, 0xff];
/// Begins the keys of links.
const LINK_PREFIX: [u8; 2] = [0xff, 0xfe];
/// The key of the [`StoreRow`].
pub(super) const STORE: &[u8] = &[0xff, 0xfd, 0];
/// The key of the [`RepairRow`].
pub(super) const REPAIR: &[u8] = &[0xff, 0xfd, 1];
/// The key of the retention clock's row.
pub(super) const CLOCK: &[u8] = &[0xff, 0xfd, 2];

const ID_CONTEXT: &str = "proofline/v1 payload subject";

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
    /// The key prefixes of its links.
    #[prost(bytes = "vec", repeated, tag = "6")]
    pub(super) links: Vec<Vec<u8>>,
}

/// The store's numbering.
#[derive(Clone, PartialEq, Message)]
pub(super) struct StoreRow {
    /// Distinguishes this store's sequence numbers from those of any other.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) incarnation: Vec<u8>,
    /// No number up to this one is used again.
    #[prost(uint64, tag = "2")]
    pub(super) last_number: u64,
    /// The payloads up to this number have their entry copies and links.
    #[prost(uint64, tag = "3")]
    pub(super) backfilled: u64,
}

/// How far repair has come.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RepairRow {
    #[prost(message, repeated, tag = "1")]
    pub(super) cursors: Vec<proofline_proto::v1::PayloadReached>,
    /// The number of key files at the time.
    #[prost(uint64, tag = "2")]
    pub(super) keys: u64,
}

/// A row of [`ARRIVALS`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct ArrivalRow {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) digest: Vec<u8>,
    /// It has its entry copy and links. Releases 0.1.0 and 0.2.0 do not set it.
    #[prost(bool, tag = "3")]
    pub(super) is_indexed: bool,
}

/// A row of [`ERASED`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct ErasedRow {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    /// 0 while it is being carried out.
    #[prost(uint64, tag = "2")]
    pub(super) destroyed_unix_ns: u64,
    /// The first entry that it covers.
    #[prost(uint64, tag = "3")]
    pub(super) from_index: u64,
    /// The entry after the last one that it covers, if that is later than `index`.
    #[prost(uint64, tag = "4")]
    pub(super) to_index: u64,
}

impl ErasedRow {
    pub(super) fn covers(&self, entry: EntryIndex) -> bool {
        (self.from_index..self.to_index.max(self.index)).contains(&entry.0)
    }
}

/// A row of [`REWRITES`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct RewriteRow {
    #[prost(string, tag = "1")]
    pub(super) tenant: String,
    /// The erasure: keys from before it are destroyed.
    #[prost(uint64, tag = "2")]
    pub(super) index: u64,
    /// For [`ErasureStage::DeleteLinked`], the keys of [`PLACES`] that are left to visit; for the
    /// later stages, the keys of [`PAYLOADS`] to compact.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) from: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub(super) to: Vec<u8>,
    /// If set, only payloads with this digest are deleted.
    #[prost(bytes = "vec", tag = "5")]
    pub(super) digest: Vec<u8>,
}

/// The pending stage of an erasure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ErasureStage {
    /// The subject's rows must be deleted. One row of [`REWRITES`] per subject.
    DeleteRows = 0,
    /// The files that contained them must be compacted. One row per erasure, so the rewriter
    /// deletes only the rows it has seen.
    RewriteFiles = 1,
    /// The rows of a scope other than a subject must be deleted. One row per scope.
    DeleteLinked = 2,
    /// The files that contained such rows must be compacted. One row per key range.
    RewriteRange = 3,
    /// Expired rows that files may still contain, until a purge or an erasure compacts them. One
    /// row per day, link prefix and encryption key.
    Expired = 4,
}

/// A row of [`TOTALS`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct TotalsRow {
    #[prost(uint64, tag = "1")]
    pub(super) payloads: u64,
    #[prost(uint64, tag = "2")]
    pub(super) bytes: u64,
}

/// Derives a scope's on-disk id, so that file names do not reveal pseudonyms.
pub(super) fn scope_id(scope: &ErasureScope) -> [u8; 32] {
    blake3::derive_key(ID_CONTEXT, &scope.key())
}

/// The same for [`ErasureScope::Subject`].
pub(super) fn subject_id(subject: &Subject) -> [u8; 32] {
    blake3::derive_key(ID_CONTEXT, &subject.key())
}

/// Returns the key prefix of the links from a session or an owner to its payloads.
pub(super) fn link_prefix(scope: &ErasureScope) -> Vec<u8> {
    LINK_PREFIX
        .into_iter()
        .chain(scope_id(scope).into_iter().take(16))
        .collect()
}

pub(super) fn link_key(prefix: &[u8], index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [prefix, &index.0.to_be_bytes(), digest].concat()
}

pub(super) fn rewrite_key(waiting: ErasureStage, subject: &[u8; 32], index: u64) -> Vec<u8> {
    [&[waiting as u8], &subject[..], &index.to_be_bytes()].concat()
}

pub(super) fn subject_of_rewrite(key: &[u8]) -> Option<[u8; 32]> {
    key.split_first()?.1.first_chunk().copied()
}

pub(super) fn tenant_prefix(tenant: &str) -> Vec<u8> {
    let mut key = u16::try_from(tenant.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes()
        .to_vec();
    key.extend_from_slice(tenant.as_bytes());
    key
}

pub(super) fn location_key(tenant: &str, index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [&tenant_prefix(tenant)[..], &index.0.to_be_bytes(), digest].concat()
}

pub(super) fn payload_key(subject: &[u8], since: u64, index: EntryIndex, digest: &[u8]) -> Vec<u8> {
    [
        &generation(subject, since)[..],
        &index.0.to_be_bytes(),
        digest,
    ]
    .concat()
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
    [
        &b"proofline/v1 sealed payload"[..],
        subject,
        &location_key(&payload.tenant, payload.index, &payload.commitment.digest),
    ]
    .concat()
}
