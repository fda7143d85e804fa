//! Collects all available checkpoints of the log, and compares each with the survivor.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use proofline_ledger::{
    EntryIndex, Frontier, Hash, LogHash, LogTree, TreeHash as _, TreeSize, entry, listing, signed,
};
use proofline_proto::{
    logs,
    v1::{self, command::Action},
};
use proofline_text::text_file::restore_text;
use proofline_verifier::{Checkpoint, SignedNote, TreeHash as _};
use serde_json::Value;

use super::refuse;
use crate::{
    checkpoint::witnesses::Witnesses,
    cli::arguments::RecoverPlanArgs,
    config::Config,
    error::NodeError,
    storage::{
        archive::{ArchiveReader, read},
        state::StateDb,
    },
};

/// How a checkpoint relates to the survivor's log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CheckpointRelation {
    Agrees,
    IsLonger,
    Contradicts,
}

/// A checkpoint that the log's key signed.
pub(super) struct FoundCheckpoint {
    pub(super) source: String,
    pub(super) size: TreeSize,
    pub(super) relation: CheckpointRelation,
    root: Hash,
    note: Vec<u8>,
}

#[derive(Default)]
pub(super) struct KnownCheckpoints {
    pub(super) found: Vec<FoundCheckpoint>,
    /// Sources that gave no checkpoint of this log, and why.
    pub(super) silent: Vec<(String, String)>,
    /// How far the survivor is committed, or agrees with a source.
    pub(super) agreed: TreeSize,
    /// How far it may be continued.
    pub(super) kept: TreeSize,
    /// Commands on operators that archives have beyond what the survivor committed.
    commands: BTreeMap<u64, v1::SignedCommand>,
}

impl KnownCheckpoints {
    pub(super) async fn gather(
        config: &Config,
        options: &RecoverPlanArgs,
        of_backup: Option<PathBuf>,
        state: &StateDb,
        committed: TreeSize,
    ) -> Result<Self, NodeError> {
        let mut known = Self {
            agreed: committed,
            ..Self::default()
        };

        if let Some(note) = listing::checkpoint(state)? {
            known.add(state, "this node", note)?;
        }
        for path in &options.checkpoint {
            known.add_file(state, path)?;
        }
        for profile in &options.profile {
            read(profile)?;
            match profile.with_extension("held.json") {
                held if held.try_exists()? => known.add_file(state, &held)?,
                held => known.silent.push((
                    profile.display().to_string(),
                    format!("it holds no checkpoint: copy {} too", held.display()),
                )),
            }
        }
        // An interrupted backup may have entries beyond its last signatures.
        for archive in options.archive.iter().chain(&of_backup) {
            known.add_archive(state, archive, committed)?;
        }

        let witnesses = Witnesses::new(config.witnesses.clone(), Arc::default())
            .map_err(NodeError::Witnesses)?;
        for (name, response) in witnesses.newest(&listing::origin(state)?).await {
            let source = format!("witness {name}");
            let added = response.and_then(|note| {
                known
                    .add(state, &source, note)
                    .map_err(|error| error.to_string())
            });
            if let Err(problem) = added {
                known.silent.push((source, problem));
            }
        }

        // A contradiction beyond the agreed entries only costs the rest of the journal. One within
        // them means that there are two histories.
        let contradicting = known
            .found
            .iter()
            .filter(|found| found.relation == CheckpointRelation::Contradicts)
            .min_by_key(|found| found.size);
        if let Some(found) = contradicting.filter(|found| found.size <= known.agreed) {
            return two_histories(&found.source);
        }
        known.kept = if contradicting.is_some() {
            known.agreed
        } else {
            listing::head(state)?.size
        };
        Ok(known)
    }

    /// Takes a checkpoint, or each one in a file of held checkpoints.
    fn add_file(&mut self, state: &StateDb, path: &Path) -> Result<(), NodeError> {
        let text = String::from_utf8_lossy(&restore_text(read(path)?)).replace("\r\n", "\n");
        let source = path.display().to_string();
        let Ok(held) = serde_json::from_str(&text) else {
            return self.add(state, &source, format!("{}\n", text.trim()).into_bytes());
        };

        let mut values = vec![held];
        let own = listing::origin(state)?;
        let before = self.found.len();
        let is_of_ledger = |note: &str| {
            Checkpoint::parse_note(note.as_bytes()).is_ok_and(|checkpoint| {
                logs::split(&checkpoint.origin.to_string()).0 == logs::split(&own).0
            })
        };

        while let Some(value) = values.pop() {
            match value {
                Value::String(note) if is_of_ledger(&note) => {
                    self.add(state, &source, note.into_bytes())?
                }
                Value::Array(more) => values.extend(more),
                Value::Object(more) => values.extend(more.into_values()),
                _ => (),
            }
        }

        if self.found.len() == before {
            self.silent
                .push((source, "it holds no checkpoint of this log".to_owned()));
        }
        Ok(())
    }

    fn add(&mut self, state: &StateDb, source: &str, note: Vec<u8>) -> Result<(), NodeError> {
        let (Ok(signed), Ok(checkpoint)) =
            (SignedNote::parse(&note), Checkpoint::parse_note(&note))
        else {
            return refuse(format!("{source} is not a checkpoint"));
        };
        let size = TreeSize(checkpoint.size.0);
        let root = Hash(*checkpoint.root.as_bytes());
        let origin = checkpoint.origin.to_string();

        let Some(log) = listing::genesis(state, size.log())?.filter(|log| log.origin == origin)
        else {
            return refuse(format!(
                "{source} has a checkpoint of {origin}, a log that this node does not know: it \
                 cannot continue that"
            ));
        };
        if size.log() < state.log() {
            return Ok(());
        }

        let is_of_log = |signature: &[u8]| {
            signed::check(&log.log_public_key, signed.text().as_bytes(), signature)
                == signed::SignatureCheck::Authentic
        };
        if !signed
            .signatures()
            .iter()
            .any(|line| is_of_log(&line.signature))
        {
            return refuse(format!(
                "the key of {origin} did not sign the checkpoint of {source}"
            ));
        }

        let relation = if size > listing::head(state)?.size {
            CheckpointRelation::IsLonger
        } else if LogTree::new(state, size).root()? == root {
            self.agreed = self.agreed.max(size);
            CheckpointRelation::Agrees
        } else {
            CheckpointRelation::Contradicts
        };
        self.found.push(FoundCheckpoint {
            source: source.to_owned(),
            size,
            relation,
            root,
            note,
        });
        Ok(())
    }

    /// An archive has entries, so it also shows where the survivor begins to differ, and which
    /// operators changed after its end.
    fn add_archive(
        &mut self,
        state: &StateDb,
        path: &Path,
        committed: TreeSize,
    ) -> Result<(), NodeError> {
        let source = path.display().to_string();
        match ArchiveReader::open(path, state.log() + 1) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => (),
            later => return self.add(state, &source, later?.note),
        }

        let archived = match ArchiveReader::open(path, state.log()) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    && ArchiveReader::open(path, 0).is_ok() =>
            {
                self.silent
                    .push((source, "it ends before this log".to_owned()));
                return Ok(());
            }
            opened => opened?,
        };

        self.add(state, &source, archived.note.clone())?;
        let Some(found) = self.found.last_mut().filter(|found| found.size > committed) else {
            return Ok(());
        };

        // The path of a last leaf is the frontier before it. So only the end of the archive is
        // read.
        let last = committed.0 - 1;
        let peaks = LogTree::new(state, committed)
            .inclusion_path(EntryIndex(last))?
            .unwrap_or_default()
            .into_iter()
            .rev()
            .collect();
        let mut tree = Frontier::<LogHash>::restore(logs::within(last), peaks).unwrap_or_default();

        let mut same_to = last;
        archived.each(last..archived.size, |index, exact| {
            tree.push(LogHash::leaf(&exact), |_, _| ());
            match listing::entry(state, EntryIndex(index))? {
                Some(own) if own == exact && same_to == index => same_to += 1,
                Some(_) => found.relation = CheckpointRelation::Contradicts,
                None => (),
            }
            self.commands
                .extend(operator_command(&exact).map(|command| (index, command)));
            Ok::<_, NodeError>(())
        })?;

        if tree.root() != found.root || same_to < committed.0 {
            return two_histories(&source);
        }
        self.agreed = self.agreed.max(TreeSize(same_to));
        Ok(())
    }

    pub(super) fn newest(&self) -> Vec<u8> {
        self.found
            .iter()
            .max_by_key(|found| (found.size, found.note.len()))
            .map(|found| found.note.clone())
            .unwrap_or_default()
    }

    pub(super) fn operator_commands(&self, from: TreeSize) -> Vec<v1::SignedCommand> {
        self.commands
            .range(from.0..)
            .map(|(_, command)| command.clone())
            .collect()
    }
}

fn operator_command(exact: &[u8]) -> Option<v1::SignedCommand> {
    let v1::entry_core::Body::Command(signed) = entry::parse(exact)?.1.body? else {
        return None;
    };
    let action = signed.decode_action().ok()?;
    matches!(
        action,
        Action::RegisterOperator(_)
            | Action::RevokeOperator(_)
            | Action::RegisterPasskey(_)
            | Action::RevokePasskey(_)
    )
    .then_some(signed)
}

fn two_histories<T>(source: &str) -> Result<T, NodeError> {
    refuse(format!(
        "{source} contradicts entries that were committed. Either it is damaged or forged, or \
         this node has another history and must not continue. Check it with `proofline-verify`, \
         and keep both"
    ))
}
