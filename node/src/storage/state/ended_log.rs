//! The final state of one log, in a read-only directory.

use std::{fs, io, path::Path, sync::Arc};

use parking_lot::Mutex;
use proofline_ledger::{
    ChunkHasher, EntryIndex, Inheritance, LogTree, StartingState, StoreFault, TreeSize, close_log,
    listing,
};
use proofline_proto::{logs, v1};
use proofline_util::durable;
use proofline_verifier::{self as verifier, TreeHash as _};

use super::{
    SharedState, StoreError,
    database::{Caches, StateDb},
    directory::Directory,
};

pub(super) const CLOSING: &str = "closing";
/// A file that marks a state which was rebuilt from tiles.
pub(super) const UNSIGNED: &str = "unsigned";

/// An ended log, open for reading.
#[derive(Debug)]
pub struct EndedLog {
    /// Its last state.
    pub state: Arc<StateDb>,
    /// Its last checkpoint.
    pub note: Vec<u8>,
    /// Where it ends.
    pub size: TreeSize,
    /// Whether it lacks the signatures of collectors.
    pub is_unsigned: bool,
    inheritance: Mutex<Option<Arc<Inheritance>>>,
    starting_state: Mutex<Option<Arc<StartingState>>>,
}

impl EndedLog {
    /// Opens a finished directory, and checks that it is the log which ended as `end` says.
    pub(crate) fn open(path: &Path, end: &v1::Predecessor) -> Result<Self, StoreError> {
        Self::open_with(path, end, &Caches::new())
    }

    pub(super) fn open_with(
        path: &Path,
        end: &v1::Predecessor,
        caches: &Caches,
    ) -> Result<Self, StoreError> {
        let state =
            StateDb::open_to_read(Arc::new(Directory::persistent(path.to_owned())), caches)?;
        let size = check_end(&state, path, end)?;
        let is_unsigned = path.join(UNSIGNED).exists();
        Ok(Self {
            state: Arc::new(state),
            note: end.checkpoint.clone(),
            size,
            is_unsigned,
            inheritance: Mutex::default(),
            starting_state: Mutex::default(),
        })
    }

    /// Makes the finished directory `path` out of what `fill` writes into an empty database, with
    /// the collectors' signatures if `is_signed`. A crash inside leaves no `path`.
    pub(crate) fn rebuild<E: From<StoreError>>(
        path: &Path,
        end: &v1::Predecessor,
        is_signed: bool,
        fill: impl FnOnce(SharedState) -> Result<SharedState, E>,
    ) -> Result<(), E> {
        let closing = path.with_extension(CLOSING);
        let emptied = remove(&closing).and_then(|()| fs::create_dir_all(&closing));
        let mark = |()| {
            if is_signed {
                Ok(())
            } else {
                durable::replace(&closing.join(UNSIGNED), b"rebuilt from tiles\n")
            }
        };
        emptied.and_then(mark).map_err(failed(path))?;
        let SharedState(filled) = fill(SharedState(Arc::new(StateDb::open(
            Arc::new(Directory::persistent(closing)),
            &Caches::new(),
        )?)))?;
        let state = Arc::into_inner(filled)
            .ok_or_else(|| failed(path)(io::Error::other("the database is still in use")))?;
        Ok(finish(state, path, end)?)
    }

    /// Returns a reader of the entries that the stored hashes prove under a root.
    pub(crate) fn prover(&self, root: &[u8]) -> impl FnMut(u64) -> Option<Vec<u8>> {
        let mut tree = LogTree::new(&*self.state, self.size);
        move |index| self.proven_entry(&mut tree, index, root)
    }

    fn proven_entry(
        &self,
        tree: &mut LogTree<'_, StateDb>,
        index: u64,
        root: &[u8],
    ) -> Option<Vec<u8>> {
        let entry = listing::entry(&*self.state, EntryIndex(index)).ok()??;
        let path = tree.inclusion_path(EntryIndex(index));
        let path = path
            .ok()??
            .into_iter()
            .map(|it| verifier::LogHash::from_bytes(it.0));

        let proven = verifier::verify_inclusion(
            verifier::LogHash::leaf(&entry),
            verifier::LeafIndex(logs::within(index)),
            verifier::TreeSize(self.size.leaves()),
            verifier::parse_hash(root).ok()?,
            &Vec::from_iter(path),
        );
        proven.is_ok().then_some(entry)
    }

    /// Returns the rows that the log left to its successor. The first call reads all of them.
    pub(crate) fn inheritance(&self) -> Result<Arc<Inheritance>, StoreFault> {
        cached(&self.inheritance, || {
            Inheritance::load(&*self.state, ChunkHasher::default())
        })
    }

    /// Returns the selection of rows from which its successor can be derived.
    pub(crate) fn starting_state(&self) -> Result<Arc<StartingState>, StoreFault> {
        cached(&self.starting_state, || {
            StartingState::from_ended(&*self.state)
        })
    }
}

fn cached<T>(
    slot: &Mutex<Option<Arc<T>>>,
    compute: impl FnOnce() -> Result<T, StoreFault>,
) -> Result<Arc<T>, StoreFault> {
    let mut known = slot.lock();
    match &*known {
        Some(known) => Ok(Arc::clone(known)),
        None => Ok(Arc::clone(known.insert(Arc::new(compute()?)))),
    }
}

fn check_end(state: &StateDb, path: &Path, end: &v1::Predecessor) -> Result<TreeSize, StoreError> {
    let head = listing::head(state)?;
    if (head.size.0, &head.root.0[..]) == (end.size, &end.root[..]) {
        return Ok(head.size);
    }
    let found = head.size;
    let named = &end.origin;
    let reason = format!(
        "it is not the log {named}, which ends at {}: it ends at {found}, with another root",
        end.size
    );
    Err(StoreError::File {
        action: "opening",
        path: path.to_owned(),
        source: io::Error::other(reason),
    })
}

pub(super) fn finish(
    mut state: StateDb,
    path: &Path,
    end: &v1::Predecessor,
) -> Result<(), StoreError> {
    check_end(&state, path, end)?;
    state.forget_received()?;
    close_log(&mut state, end.checkpoint.clone(), end.loss().is_some())?;
    state.flush_durably()?;
    drop(state);
    durable::rename(&path.with_extension(CLOSING), path).map_err(failed(path))
}

pub(super) fn remove(directory: &Path) -> io::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)
    } else {
        Ok(())
    }
}

pub(super) fn failed(path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    StoreError::file("keeping an ended log in", path)
}
