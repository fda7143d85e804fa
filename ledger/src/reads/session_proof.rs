//! Reads session trees: paths by `rs_merkle`, inside one stored chunk and over the
//! chunk roots.
//!
//! Of `rs_merkle` only the building is used. Its `verify` accepts forged proofs; verification is
//! the verifier's own.

use proofline_proto::v1;
use rs_merkle::{Hasher, MerkleTree};

use crate::crypto::hash::{ContentHash, Hash, TreeHash};
use crate::ids::{EntryIndex, Position, SessionOrdinal, TreeSize};
use crate::limits::SESSION_CHUNK_LEAVES;
use crate::storage::key;
use crate::storage::row::{self, SessionHeadRow, SessionRow};
use crate::storage::store::{Direction, KeyRange, Store, StoreFault, Table};

/// Adapts our hashes to `rs_merkle`.
#[derive(Clone)]
struct Content;

impl Hasher for Content {
    type Hash = [u8; 32];

    fn hash(data: &[u8]) -> [u8; 32] {
        ContentHash::leaf(data).0
    }

    fn concat_and_hash(left: &[u8; 32], right: Option<&[u8; 32]>) -> [u8; 32] {
        // A lone last node is promoted, as in RFC 6962.
        right.map_or(*left, |right| {
            ContentHash::node(&Hash(*left), &Hash(*right)).0
        })
    }
}

fn tree(leaves: &[Hash]) -> MerkleTree<Content> {
    MerkleTree::from_leaves(&leaves.iter().map(|leaf| leaf.0).collect::<Vec<_>>())
}

fn root(leaves: &[Hash]) -> Hash {
    tree(leaves).root().map_or_else(ContentHash::empty, Hash)
}

/// Returns the path of one leaf, leaf side first, or `None` beyond the leaves.
pub(super) fn path(leaves: &[Hash], index: usize) -> Option<Vec<Hash>> {
    (index < leaves.len()).then(|| {
        tree(leaves)
            .proof(&[index])
            .proof_hashes()
            .iter()
            .map(|hash| Hash(*hash))
            .collect()
    })
}

/// A session as far as one tree size covers it.
#[derive(Clone, Debug)]
pub struct SessionAt {
    /// Tenant and id of the session.
    pub tenant_id: String,
    /// Id within the tenant.
    pub session_id: String,
    /// Number of its entries below the tree size; never 0.
    pub size: u64,
    /// Its last entry below the tree size.
    pub last: EntryIndex,
    /// Whether that last entry seals it.
    pub sealed: bool,
    pub(crate) binding: SessionRow,
}

impl SessionAt {
    /// Describes the session for a listing.
    pub fn summary(&self) -> v1::SessionSummary {
        v1::SessionSummary {
            tenant_id: self.tenant_id.clone(),
            session_id: self.session_id.clone(),
            parent_session_id: self.binding.parent.clone(),
            agent_id: self.binding.agent_id.clone(),
            initiator: self.binding.initiator.clone(),
            entries: self.size,
            first_index: self.binding.first_index,
            last_index: self.last.0,
            sealed: self.sealed,
        }
    }

    fn ordinal(&self) -> SessionOrdinal {
        SessionOrdinal(self.binding.ordinal)
    }
}

/// Finds a session as of `size`, or `None` when it has no entry below it.
pub fn session_at(
    store: &impl Store,
    tenant: &str,
    session: &str,
    size: TreeSize,
) -> Result<Option<SessionAt>, StoreFault> {
    let key = key::scoped(tenant, session);
    let Some(binding) = row::read::<SessionRow>(store, Table::Sessions, &key)? else {
        return Ok(None);
    };
    covered(store, binding, tenant, session, size)
}

pub(crate) fn covered(
    store: &impl Store,
    binding: SessionRow,
    tenant: &str,
    session: &str,
    size: TreeSize,
) -> Result<Option<SessionAt>, StoreFault> {
    let ordinal = SessionOrdinal(binding.ordinal);
    let head: SessionHeadRow =
        row::read(store, Table::SessionHeads, &key::session_head(ordinal))?.unwrap_or_default();

    // Without a first leaf, all of its entries are in earlier logs.
    if size.log() > 0
        && store
            .get(
                Table::SessionLeaves,
                &key::session_leaf(ordinal, Position(0)),
            )?
            .is_none()
    {
        return Ok(None);
    }

    let entries = if head.last_index < size.0 {
        head.size
    } else {
        entries_below(store, ordinal, head.size, size)?
    };
    let Some(last) = entries.checked_sub(1) else {
        return Ok(None);
    };
    let (last, _) = leaf(store, ordinal, Position(last))?;

    Ok(Some(SessionAt {
        tenant_id: tenant.to_owned(),
        session_id: session.to_owned(),
        size: entries,
        last,
        sealed: head.sealed_at.is_some_and(|at| at < size.0),
        binding,
    }))
}

/// Counts the session's entries below `size`, by bisection over their indexes.
fn entries_below(
    store: &impl Store,
    ordinal: SessionOrdinal,
    entries: u64,
    size: TreeSize,
) -> Result<u64, StoreFault> {
    let mut low = 0;
    let mut high = entries;
    while low < high {
        let middle = low + (high - low) / 2;
        if leaf(store, ordinal, Position(middle))?.0.0 < size.0 {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

fn leaf(
    store: &impl Store,
    ordinal: SessionOrdinal,
    position: Position,
) -> Result<(EntryIndex, Hash), StoreFault> {
    let key = key::session_leaf(ordinal, position);
    let value = store.get(Table::SessionLeaves, &key)?.unwrap_or_default();
    parse_leaf(&value).ok_or_else(|| Table::SessionLeaves.damaged(&key))
}

fn parse_leaf(value: &[u8]) -> Option<(EntryIndex, Hash)> {
    let (index, leaf) = value.split_first_chunk::<8>()?;
    Some((
        EntryIndex(u64::from_be_bytes(*index)),
        Hash::from_slice(leaf)?,
    ))
}

/// Returns index and leaf of the session's entries from position `from`, at most `limit` of them.
pub fn session_entries(
    store: &impl Store,
    session: &SessionAt,
    from: Position,
    limit: usize,
) -> Result<Vec<(EntryIndex, Hash)>, StoreFault> {
    leaves(store, session.ordinal(), from.0, session.size, limit)
}

fn leaves(
    store: &impl Store,
    ordinal: SessionOrdinal,
    from: u64,
    to: u64,
    limit: usize,
) -> Result<Vec<(EntryIndex, Hash)>, StoreFault> {
    let start = key::session_leaf(ordinal, Position(from));
    let end = key::session_leaf(ordinal, Position(to));
    let rows = store.scan(
        Table::SessionLeaves,
        KeyRange {
            from: &start,
            to: &end,
        },
        Direction::Ascending,
        limit,
    )?;

    let damaged = |key: &[u8]| Table::SessionLeaves.damaged(key);
    rows.iter()
        .map(|row| parse_leaf(&row.value).ok_or_else(|| damaged(&row.key)))
        .collect()
}

/// Returns the path of one position to the session's root, leaf side first, or `None` beyond the
/// session.
///
/// Reads one chunk of leaves and the chunk roots: 2,000 hashes for a session of a million entries.
pub fn session_path(
    store: &impl Store,
    session: &SessionAt,
    position: Position,
) -> Result<Option<Vec<Hash>>, StoreFault> {
    if position.0 >= session.size {
        return Ok(None);
    }

    let chunk = position.0 / SESSION_CHUNK_LEAVES;
    let mut joined = chunk_path(store, session, chunk, position.0 % SESSION_CHUNK_LEAVES)?;
    if session.size > SESSION_CHUNK_LEAVES {
        let roots = chunk_roots(store, session)?;
        let upper = usize::try_from(chunk)
            .ok()
            .and_then(|chunk| path(&roots, chunk));
        joined.extend(upper.unwrap_or_default());
    }

    Ok(Some(joined))
}

fn chunk_path(
    store: &impl Store,
    session: &SessionAt,
    chunk: u64,
    offset: u64,
) -> Result<Vec<Hash>, StoreFault> {
    let leaves = chunk_leaves(store, session, chunk)?;
    Ok(usize::try_from(offset)
        .ok()
        .and_then(|offset| path(&leaves, offset))
        .unwrap_or_default())
}

fn chunk_leaves(
    store: &impl Store,
    session: &SessionAt,
    chunk: u64,
) -> Result<Vec<Hash>, StoreFault> {
    let from = chunk * SESSION_CHUNK_LEAVES;
    let to = session.size.min(from + SESSION_CHUNK_LEAVES);
    let rows = leaves(store, session.ordinal(), from, to, usize::MAX)?;
    if rows.len() as u64 != to.saturating_sub(from) {
        let key = key::session_leaf(session.ordinal(), Position(from)).to_vec();
        return Err(Table::SessionLeaves.damaged(&key));
    }
    Ok(rows.into_iter().map(|(_, leaf)| leaf).collect())
}

fn chunk_roots(store: &impl Store, session: &SessionAt) -> Result<Vec<Hash>, StoreFault> {
    let full = session.size / SESSION_CHUNK_LEAVES;
    let from = key::session_chunk(session.ordinal(), 0);
    let to = key::session_chunk(session.ordinal(), full);
    let rows = store.scan(
        Table::SessionChunks,
        KeyRange {
            from: &from,
            to: &to,
        },
        Direction::Ascending,
        usize::MAX,
    )?;

    let mut roots: Vec<Hash> = rows
        .iter()
        .filter_map(|row| Hash::from_slice(&row.value))
        .collect();
    if roots.len() as u64 != full {
        return Err(Table::SessionChunks.damaged(&from));
    }

    if !session.size.is_multiple_of(SESSION_CHUNK_LEAVES) {
        roots.push(root(&chunk_leaves(store, session, full)?));
    }
    Ok(roots)
}
