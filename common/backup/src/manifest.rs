//! What a backup holds after one run.

use std::io;

use proofline_proto::{logs, v1};
use prost::Message;

use crate::{Objects, PartRef};

const FOLDER: &str = "manifests";

/// An object has this message, and then its BLAKE3 hash.
#[derive(Clone, PartialEq, Message)]
pub struct Manifest {
    /// The number of the run, from 1.
    #[prost(uint64, tag = "1")]
    pub run: u64,
    /// Every log, from the first on.
    #[prost(message, repeated, tag = "2")]
    pub logs: Vec<BackedUpLog>,
    /// Where the payloads are, if they are backed up apart from the entries. Only for messages.
    #[prost(string, tag = "3")]
    pub payloads_address: String,
    /// A random number, under which the nodes record how far this backup has reached. Release 0.4.0
    /// leaves it at 0.
    #[prost(fixed64, tag = "4")]
    pub backup_id: u64,
}

/// One log, up to a checkpoint.
#[derive(Clone, PartialEq, Message)]
pub struct BackedUpLog {
    /// The checkpoint, and the registrations under it.
    #[prost(message, required, tag = "1")]
    pub head: v1::BackupHead,
    /// The peaks of the checkpoint's tree, the largest first. The next run continues from them.
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub peaks: Vec<Vec<u8>>,
    /// Its entries, in order.
    #[prost(message, repeated, tag = "3")]
    pub segments: Vec<PartRef>,
    /// The rows from which it begins. Empty for the first log, and if no node gave them.
    #[prost(message, repeated, tag = "4")]
    pub state: Vec<PartRef>,
    /// What the backup had beyond the end of the log, if the ledger lost entries.
    #[prost(message, optional, tag = "5")]
    pub lost: Option<LostEntries>,
}

/// A log as it was backed up before the ledger lost its end.
#[derive(Clone, PartialEq, Message)]
pub struct LostEntries {
    /// The checkpoint over all of them.
    #[prost(bytes = "vec", tag = "1")]
    pub checkpoint: Vec<u8>,
    /// From the first segment with a lost entry on. Those before it are the log's own.
    #[prost(message, repeated, tag = "2")]
    pub segments: Vec<PartRef>,
}

impl BackedUpLog {
    /// Returns the index after its last entry.
    pub fn size(&self) -> Option<u64> {
        logs::note_size(&self.head.checkpoint)
    }

    /// Returns the genesis, which is the first of the registrations.
    pub fn genesis(&self) -> Option<v1::Genesis> {
        self.head.genesis()
    }

    /// Returns the objects that a restore may need.
    pub fn parts(&self) -> impl Iterator<Item = &PartRef> {
        self.segments.iter().chain(&self.state)
    }
}

/// The newest manifests of a backup.
#[derive(Clone, Debug, Default)]
pub struct Manifests {
    /// The newest that is intact; empty if there is none.
    pub intact: Manifest,
    /// The names of those after it, which are damaged.
    pub damaged: Vec<String>,
    /// The highest number of a run.
    pub last_run: u64,
}

impl Manifests {
    /// Reads back from the highest number until a manifest is intact.
    pub fn read(objects: &dyn Objects) -> io::Result<Self> {
        let names = objects.list(FOLDER)?.into_keys();
        let runs: Vec<u64> = names.filter_map(|name| run_of(&name)).collect();
        let mut found = Self {
            last_run: runs.last().copied().unwrap_or(0),
            ..Self::default()
        };

        for run in runs.into_iter().rev() {
            let name = Manifest::name(run);
            let manifest = objects.get(&name)?.and_then(|object| decode(&object));
            match manifest.filter(|manifest| manifest.run == run) {
                Some(intact) => return Ok(Self { intact, ..found }),
                None => found.damaged.push(name),
            }
        }
        Ok(found)
    }

    /// Returns the manifest of the last run; `None` if no run has finished.
    ///
    /// # Errors
    /// When it is damaged: an earlier one would silently restore less.
    pub fn newest(self, objects: &dyn Objects) -> io::Result<Option<Manifest>> {
        if let Some(name) = self.damaged.first() {
            return Err(io::Error::other(format!(
                "{name} of {objects} is damaged. The next backup repairs that; without a cluster, \
                 delete it to use the run before"
            )));
        }
        Ok(Some(self.intact).filter(|manifest| !manifest.logs.is_empty()))
    }
}

impl Manifest {
    /// Returns the name of a run's manifest.
    pub fn name(run: u64) -> String {
        format!("{FOLDER}/{run:010}")
    }

    /// Returns the first segment that begins where this manifest ends. An interrupted run leaves
    /// one, and so does a run whose manifest was deleted.
    pub fn continuation(&self, objects: &dyn Objects) -> io::Result<Option<String>> {
        let Some(end) = self.logs.last().and_then(BackedUpLog::size) else {
            return Ok(None);
        };

        let stems = [end, logs::first(logs::log_of(end) + 1)].map(PartRef::segment_stem);
        let mut names = objects.list("segments")?.into_keys();
        Ok(names.find(|name| stems.iter().any(|stem| name.starts_with(stem))))
    }

    /// Ends a run. Returns `false` if another run has taken its number.
    pub fn create(&self, objects: &dyn Objects) -> io::Result<bool> {
        let mut object = self.encode_to_vec();
        object.extend(blake3::hash(&object).as_bytes());

        // A request that is repeated after a lost response finds its own object.
        let name = Self::name(self.run);
        Ok(objects.create(&name, object.clone().into())?
            || objects.get(&name)?.is_some_and(|found| found == object))
    }
}

/// Explains a [`Manifest::continuation`] to an operator.
pub fn continuation_warning(segment: &str) -> String {
    format!(
        "WARNING: {segment} has later entries, which no manifest names and no restore uses. A run \
         was interrupted or is under way, or the last manifest was deleted."
    )
}

fn run_of(name: &str) -> Option<u64> {
    let run = name.strip_prefix(FOLDER)?.strip_prefix('/')?.parse().ok();
    run.filter(|run| Manifest::name(*run) == name)
}

fn decode(object: &[u8]) -> Option<Manifest> {
    let (content, checksum) = object.split_last_chunk::<32>()?;
    let manifest = Manifest::decode(content).ok();
    manifest.filter(|_| blake3::hash(content) == *checksum)
}
