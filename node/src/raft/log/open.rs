//! The startup checks that a Raft log must pass before the node may vote.
//!
//! The log must be contiguous from its purge point to its end, reach the high-water mark, and hold
//! exactly the marked record there. If any check fails, this node must not vote again under its
//! identity.

use std::path::Path;

use super::{
    RaftLogError, RaftLogPresence,
    extent::RecordSizes,
    mark::{HighWaterFile, HighWaterMark, LogTip},
    record,
    records::{PurgePoint, RecordDb},
    torn_tail::TornTail,
};
use crate::raft_types::{LogId, Vote};

/// A Raft log that passed all checks.
pub(super) struct VerifiedRaftLog {
    pub(super) records: RecordDb,
    pub(super) high_water: HighWaterFile,
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<PurgePoint>,
    pub(super) tip: LogTip,
    pub(super) sizes: RecordSizes,
}

/// Inspects the files without opening the database.
pub(super) fn trace(
    records_path: &Path,
    mark_path: &Path,
) -> Result<RaftLogPresence, RaftLogError> {
    if RecordDb::exist(records_path) {
        return Ok(RaftLogPresence::Used);
    }
    if !mark_path.exists() {
        return Ok(RaftLogPresence::None);
    }
    let (_, mark) = HighWaterFile::open(mark_path)?;
    Ok(if mark == HighWaterMark::EMPTY {
        RaftLogPresence::Unused
    } else {
        RaftLogPresence::Used
    })
}

/// Opens the Raft log in `records_path`, or creates an empty one.
///
/// On return: a new log's high-water file is durable. A crash inside leaves at most that file,
/// marking nothing.
pub(super) fn open(records_path: &Path, mark_path: &Path) -> Result<VerifiedRaftLog, RaftLogError> {
    if !RecordDb::exist(records_path) && !mark_path.exists() {
        HighWaterFile::create(mark_path)?;
    }

    let (mut high_water, mark) = HighWaterFile::open(mark_path)?;
    let records = open_records(records_path, &mark)?;
    let vote = records.vote()?;
    let committed = records.committed()?;
    let purged = records.purged()?;

    let (tip, sizes) = verify(&records, purged, &mark)?;
    check_vote(vote, &mark)?;

    // After a power cut the mark may lag entries that were acknowledged. Opening the database has
    // synced them.
    if tip.next_index() > mark.tip.next_index() {
        high_water.write(&HighWaterMark { vote, tip })?;
    }

    Ok(VerifiedRaftLog {
        records,
        high_water,
        vote,
        committed,
        purged,
        tip,
        sizes,
    })
}

/// Opens the database, without a torn last record if the rest holds all that the mark promises.
/// Any other damage leaves the files as they are.
fn open_records(path: &Path, mark: &HighWaterMark) -> Result<RecordDb, RaftLogError> {
    let damage = match RecordDb::open(path) {
        Err(damage @ RaftLogError::Corrupted { .. }) => damage,
        opened => return opened,
    };
    let failed = |source| RaftLogError::File {
        action: "recovering",
        path: path.to_owned(),
        source,
    };

    let Some(tail) = TornTail::find(path).map_err(failed)? else {
        return Err(damage);
    };
    match check_until_damage(path, mark) {
        Ok(()) => tail.cut().map_err(failed)?,
        Err(disk @ RaftLogError::Database { .. }) => return Err(disk),
        Err(_) => return Err(damage),
    }

    RecordDb::open(path)
}

fn check_until_damage(path: &Path, mark: &HighWaterMark) -> Result<(), RaftLogError> {
    let records = RecordDb::read_until_damage(path)?;
    verify(&records, records.purged()?, mark)?;
    check_vote(records.vote()?, mark)
}

/// Walks the whole chain and returns its end, and how large its records are.
fn verify(
    records: &RecordDb,
    purged: Option<PurgePoint>,
    mark: &HighWaterMark,
) -> Result<(LogTip, RecordSizes), RaftLogError> {
    let mut sizes = RecordSizes::default();
    let mut tip = purged.map_or(LogTip::EMPTY, |at| LogTip {
        log_id: Some(at.log_id),
        chain: at.chain,
    });
    let mut marked = covered(&tip, mark).then_some(tip);
    records.walk(tip.next_index(), |index, bytes| {
        tip = follow(&tip, index, bytes)?;
        sizes.push(bytes.len());
        if mark.tip.log_id.is_some_and(|at| at.index == index) {
            marked = Some(tip);
        }
        Ok(())
    })?;
    check_mark(marked, mark, &tip)?;
    Ok((tip, sizes))
}

/// Returns whether the mark is in the purged part: it was committed, and the state holds it.
fn covered(purged: &LogTip, mark: &HighWaterMark) -> bool {
    mark.tip
        .log_id
        .is_none_or(|at| at.index < purged.next_index())
}

fn follow(tip: &LogTip, index: u64, bytes: &[u8]) -> Result<LogTip, RaftLogError> {
    if index != tip.next_index() {
        return Err(RaftLogError::Hole {
            missing: tip.next_index(),
        });
    }
    let link = record::link(index, bytes)
        .map_err(|damage| RaftLogError::RecordDamaged { index, damage })?;
    if link.previous != tip.chain {
        return Err(RaftLogError::ChainBroken { index });
    }
    Ok(LogTip {
        log_id: Some(link.log_id),
        chain: link.hash,
    })
}

fn check_mark(
    marked: Option<LogTip>,
    mark: &HighWaterMark,
    tip: &LogTip,
) -> Result<(), RaftLogError> {
    let Some(at) = mark.tip.log_id else {
        return Ok(());
    };
    match marked {
        None => Err(RaftLogError::Regressed {
            mark: at,
            last: tip.log_id,
        }),
        Some(found) if found.log_id.is_some_and(|id| id.index == at.index) && found != mark.tip => {
            Err(RaftLogError::MarkContradicted { mark: at })
        }
        Some(_) => Ok(()),
    }
}

fn check_vote(stored: Option<Vote>, mark: &HighWaterMark) -> Result<(), RaftLogError> {
    match mark.vote {
        Some(promised) if stored.is_none_or(|stored| stored < promised) => {
            Err(RaftLogError::VoteRegressed {
                mark: promised,
                stored,
            })
        }
        _ => Ok(()),
    }
}

/// Returns the end of the log as it was right before `since`.
pub(super) fn tip_before(
    records: &RecordDb,
    purged: Option<PurgePoint>,
    since: u64,
) -> Result<LogTip, RaftLogError> {
    let Some(index) = since.checked_sub(1) else {
        return Ok(LogTip::EMPTY);
    };
    if let Some(at) = purged.filter(|at| at.log_id.index == index) {
        return Ok(LogTip {
            log_id: Some(at.log_id),
            chain: at.chain,
        });
    }
    let bytes = records
        .record(index)?
        .ok_or(RaftLogError::Hole { missing: index })?;
    let link = record::link(index, &bytes)
        .map_err(|damage| RaftLogError::RecordDamaged { index, damage })?;
    Ok(LogTip {
        log_id: Some(link.log_id),
        chain: link.hash,
    })
}
