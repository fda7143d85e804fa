//! `proofline evidence replay`: all logs through the state machine, on this machine.
//!
//! Two things are compared with the verified checkpoint. The tree over the bytes that were read
//! shows that they are the log. The state machine's output for the same submissions shows that the
//! log is correct.

use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use clap::Args;
use indicatif::ProgressBar;
use proofline_backup_engine::TileArchive;
use proofline_client::{EntryReader, ReadMode};
use proofline_ledger::{Divergence, Replay};
use proofline_proto::{logs, v1};
use proofline_verifier::{
    Checkpoint, EndedLog, EntryIndex, Frontier, LogEntry, LogHash, Policy, TreeHash as _, TreeHead,
    TreeSize, parse_path, verify_consistency,
};
use proofline_views::{
    Connection,
    checkpoint::EndedLogs,
    report::evidence::{CheckpointHead, ReplayReport},
    temporary_store::TemporaryStore,
};

use super::{archive, checkpoint::ended_rows, verify};
use crate::{
    arguments::GlobalOptions,
    backup_address::open_archive,
    exit::Exit,
    output::{CommandOutput, facts},
    progress,
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
                  proofline evidence replay --to 10000\n  \
                  proofline evidence replay --archive /srv/ledger --policy ledger.policy")]
pub(crate) struct ReplayArguments {
    /// Stop before this entry index [default: the newest checkpoint]
    #[arg(long, value_name = "N", conflicts_with = "archive")]
    pub(crate) to: Option<u64>,
    /// Read this archive or backup instead of the ledger; works offline
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) archive: Option<PathBuf>,
    /// Trust policy file for the archive's checkpoint [default: the profile's]
    #[arg(long, value_name = "FILE", requires = "archive")]
    pub(crate) policy: Option<PathBuf>,
}

pub(super) async fn run(
    arguments: &ReplayArguments,
    global: &GlobalOptions,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match &arguments.archive {
        Some(path) => {
            let policy = verify::policy(arguments.policy.as_deref(), global)?;
            replay_archive(&open_archive(path)?.tiles, &policy)
        }
        None => replay_ledger(arguments, &connect()?).await,
    }
}

fn replay_archive(archive: &TileArchive, policy: &Policy) -> Result<CommandOutput> {
    let all = archive::checkpoints(archive, policy, None)?;
    let checkpoint = all
        .last()
        .context("the archive has no log")?
        .to_checkpoint();

    let mut replaying = ReplayProgress::new(
        policy
            .ended_logs(checkpoint.origin.as_str())
            .cloned()
            .collect(),
        checkpoint.size,
    )?;
    for log in &all {
        for entries in archive.for_log(log.log()).entries(log.size) {
            replaying.take(log.log(), entries?)?;
        }
    }

    let run = replaying.finish();
    let tree = if head(&run.tree) == checkpoint.head() {
        TreeMatch::Matches
    } else {
        TreeMatch::Differs
    };
    Ok(answer(run, &checkpoint, tree))
}

async fn replay_ledger(
    arguments: &ReplayArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let newest = connection
        .checked_checkpoint()
        .await?
        .checkpoint
        .to_checkpoint();
    let to = TreeSize(arguments.to.unwrap_or(newest.size.0));
    if to > newest.size {
        bail!("the checkpoint covers {} entries, not {to}", newest.size);
    }

    let ended = connection.ended_logs()?;
    let last = ended
        .iter()
        .find(|log| log.number() == logs::log_of(to.0.saturating_sub(1)));
    let checkpoint = last.map_or(newest, |log| log.last().clone());

    let run = read(ended, to.min(checkpoint.size), connection).await?;
    let tree = compare_root(&run, &checkpoint, connection).await?;
    Ok(answer(run, &checkpoint, tree))
}

fn head(tree: &Frontier<LogHash>) -> TreeHead<LogHash> {
    TreeHead {
        size: tree.size(),
        root: tree.root(),
    }
}

/// The result of a replay.
struct ReplayResult {
    /// The logs before the last one, and the trees computed from their entries.
    ended: Vec<EndedLog>,
    earlier: Vec<TreeHead<LogHash>>,
    tree: Frontier<LogHash>,
    divergence: Option<Divergence>,
    /// The index of the entry of a later release at which the replay stopped.
    later: Option<u64>,
    state: Option<DerivedState>,
}

struct DerivedState {
    log_root: String,
    state_digest: String,
}

/// Whether the bytes that were read are the log of the checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TreeMatch {
    Matches,
    Differs,
}

async fn read(ended: Vec<EndedLog>, to: TreeSize, connection: &Connection) -> Result<ReplayResult> {
    let mut entries = EntryReader::new(
        connection.client.clone(),
        EntryIndex(0),
        ReadMode::Until(EntryIndex(to.0)),
    );
    let mut replaying = ReplayProgress::new(ended, to)?;
    while let Some(run) = entries.next().await? {
        replaying.take(logs::log_of(run.first.0), run.entries)?;
    }
    Ok(replaying.finish())
}

/// A replay in progress.
struct ReplayProgress {
    bar: ProgressBar,
    ended: Vec<EndedLog>,
    earlier: Vec<TreeHead<LogHash>>,
    tree: Frontier<LogHash>,
    replay: Option<Replay<TemporaryStore>>,
    divergence: Option<Divergence>,
    later: Option<u64>,
}

impl ReplayProgress {
    fn new(mut ended: Vec<EndedLog>, size: TreeSize) -> Result<Self> {
        ended.retain(|log| log.number() < logs::log_of(size.0));
        ensure!(
            ended.len() == logs::log_of(size.0) as usize,
            archive::EVERY_END
        );

        let sizes = ended.iter().map(|log| log.last().size).chain([size]);
        let total = sizes.map(|size| size.within_log().0).sum();
        let bar = progress::bar(total, "entries");
        Ok(Self {
            bar,
            ended,
            earlier: Vec::new(),
            tree: Frontier::default(),
            replay: Some(Replay::over(TemporaryStore::new()?)?),
            divergence: None,
            later: None,
        })
    }

    /// Fails only if the temporary store does, which says nothing about the log.
    fn take(&mut self, log: u32, entries: Vec<Bytes>) -> Result<()> {
        if log as usize > self.earlier.len() {
            self.earlier.push(head(&std::mem::take(&mut self.tree)));
        }

        self.bar.inc(entries.len() as u64);
        for entry in entries {
            let is_later = || LogEntry::parse(&entry).is_err_and(|it| it.is_later_release());
            if self.replay.is_some() && is_later() {
                self.later = Some(logs::first(log) + self.tree.size().0);
                self.replay = None;
            }

            self.tree.push(LogHash::leaf(&entry));
            match push(&mut self.replay, entry) {
                Some(Divergence::Store(fault)) => return Err(fault.into()),
                found => self.divergence = found.or(self.divergence.take()),
            }
        }
        Ok(())
    }

    fn finish(self) -> ReplayResult {
        self.bar.finish_and_clear();
        let (state, unfinished) = finish(self.replay);
        ReplayResult {
            ended: self.ended,
            earlier: self.earlier,
            tree: self.tree,
            divergence: self.divergence.or(unfinished),
            later: self.later,
            state,
        }
    }
}

/// After the first divergence there is no state to continue from; only the tree is still computed.
fn push(replay: &mut Option<Replay<TemporaryStore>>, entry: Bytes) -> Option<Divergence> {
    let divergence = replay.as_mut()?.push(entry).err()?;
    *replay = None;
    Some(divergence)
}

fn finish(replay: Option<Replay<TemporaryStore>>) -> (Option<DerivedState>, Option<Divergence>) {
    match replay.map(Replay::finish) {
        None => (None, None),
        Some(Err(divergence)) => (None, Some(divergence)),
        Some(Ok((ledger, _))) => {
            let state = DerivedState {
                log_root: hex::encode(ledger.log_root().0),
                state_digest: hex::encode(ledger.state_digest().0),
            };
            (Some(state), None)
        }
    }
}

async fn compare_root(
    run: &ReplayResult,
    checkpoint: &Checkpoint,
    connection: &Connection,
) -> Result<TreeMatch> {
    let read = head(&run.tree);
    let path = if read.size == checkpoint.head().size {
        Vec::new()
    } else {
        let request = v1::GetConsistencyProofRequest {
            first_size: logs::start(checkpoint.size.0) + read.size.0,
            second_size: checkpoint.size.0,
        };
        let log = connection.client.for_log(logs::log_of(checkpoint.size.0));
        let proof = log.send(&request).await?;
        parse_path::<LogHash>(&proof.path)?
    };

    let is_same = verify_consistency(read, checkpoint.head(), &path).is_ok();
    Ok(if is_same {
        TreeMatch::Matches
    } else {
        TreeMatch::Differs
    })
}

fn answer(run: ReplayResult, checkpoint: &Checkpoint, tree: TreeMatch) -> CommandOutput {
    let earlier_logs_match = run
        .ended
        .iter()
        .map(|log| log.last().head())
        .eq(run.earlier.iter().copied());
    let tree = if earlier_logs_match {
        tree
    } else {
        TreeMatch::Differs
    };
    let entries = run.earlier.iter().map(|tree| tree.size.0).sum::<u64>() + run.tree.size().0;

    let later = run.later.map(|index| {
        format!(
            "UNDECIDED: entry {index} was written by a later release, so the replay stopped there. \
             Upgrade this program"
        )
    });
    let (verdict, exit) = match (&run.divergence, tree) {
        (None, TreeMatch::Matches) if let Some(later) = &later => (later.as_str(), Exit::Undecided),
        (None, TreeMatch::Matches) => ("the log is what its submissions produce", Exit::Done),
        // Only --to ends inside a batch: nothing is wrong with what was replayed.
        (Some(Divergence::Incomplete(_)), TreeMatch::Matches) => (
            "replayed up to a batch that continues after --to",
            Exit::Done,
        ),
        (Some(_), _) => (
            "PROVEN WRONG: the log is not what its submissions produce",
            Exit::ProvenWrong,
        ),
        (None, TreeMatch::Differs) => (
            "PROVEN WRONG: the entries that were read are not those of the checkpoint",
            Exit::ProvenWrong,
        ),
    };
    let divergence = if exit == Exit::ProvenWrong {
        run.divergence.as_ref().map(ToString::to_string)
    } else {
        None
    };

    let (log_root, state_digest) = run
        .state
        .map(|state| (state.log_root, state.state_digest))
        .unwrap_or_default();
    let rows = [
        ("verdict", verdict.to_owned()),
        ("entries", entries.to_string()),
        ("root of what was read", run.tree.root().to_string()),
        ("root that was derived", log_root.clone()),
        (
            "checkpoint",
            format!("{} {}", checkpoint.size, checkpoint.root),
        ),
        ("state digest", state_digest.clone()),
        (
            "first divergence",
            divergence.clone().unwrap_or_else(|| "none".to_owned()),
        ),
    ];
    let ended = EndedLogs::new(&run.ended);
    let text = facts([rows.to_vec(), ended_rows(&ended)].concat());

    let report = ReplayReport {
        exit_code: exit.number(),
        entries: entries.into(),
        read_root: run.tree.root().to_string(),
        derived_root: log_root,
        state_digest,
        checkpoint: CheckpointHead {
            size: checkpoint.size.into(),
            root: checkpoint.root.to_string(),
        },
        divergence,
        ended,
    };
    CommandOutput::new(text, report).with_exit(exit)
}
