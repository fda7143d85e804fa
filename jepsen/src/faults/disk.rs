//! Disk faults: power loss, full disk, refused writes, slowness and hangs.

use std::{
    fs::{self, File},
    io::Write as _,
    path::Path,
    time::Duration,
};

use anyhow::Result;
use tokio::time::Instant;

use super::{FaultOutcome, NodeLane};
use crate::{
    nodes::{Disk, Place, PowerLoss},
    random::Random,
    schedule::Planned,
};

/// What a node says that could not write: docs/operating/runbook.md.
const DISK_FAILED: i32 = 13;
/// How long after its disk has free space again a node may still exit because of a failed write.
const NOTICED_LATE: Duration = Duration::from_secs(1);
/// Writes in a second of a slow disk.
const SLOW_WRITES: (u64, u64) = (5, 40);
/// A write that takes longer than this was slowed down.
const SLOW_FROM: Duration = Duration::from_millis(20);

impl NodeLane<'_> {
    /// All are killed before the first one loses its disk, as when one power supply feeds them all.
    pub(super) async fn lose_power(
        &mut self,
        planned: &Planned,
        targets: &[Place],
    ) -> Result<FaultOutcome> {
        for slot in targets {
            self.fleet.kill(*slot).await?;
        }
        let mut lost = PowerLoss::default();
        for slot in targets {
            let loss = self.fleet.at(*slot)?.disk.lose_power()?;
            lost.bytes_lost += loss.bytes_lost;
            lost.files_lost += loss.files_lost;
            lost.files_older += loss.files_older;
        }
        self.fleet.hold(planned.duration).await?;
        for slot in targets {
            self.fleet.start(*slot).await?;
        }
        for slot in targets {
            self.fleet.ready(*slot).await?;
        }
        let counts = [
            ("bytes_lost", lost.bytes_lost),
            ("files_lost", lost.files_lost),
            ("files_older", lost.files_older),
        ];
        Ok(FaultOutcome::counted(counts, ""))
    }

    pub(super) async fn fill_disk(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        self.fleet.at(slot)?.expected.push(DISK_FAILED);
        let taken = self.fleet.at(slot)?.disk.fill()?;
        let left = self.fleet.at(slot)?.disk.free_bytes()?;
        let ended = self.ended_within(slot, planned.duration).await?;
        self.fleet.at(slot)?.disk.release()?;
        // A write that failed just before may end the node just after.
        self.fleet.hold(NOTICED_LATE).await?;
        let mut ended = ended || !self.fleet.runs(slot);
        if ended {
            self.fleet.start(slot).await?;
        }
        let ready = self.fleet.ready(slot).await;
        if ready.is_err() && !ended && self.fleet.at(slot)?.last_code == Some(DISK_FAILED) {
            // It exited only after the space was freed.
            ended = true;
            self.fleet.start(slot).await?;
            self.fleet.ready(slot).await?;
        } else {
            ready?;
        }
        let is_full = left < 4_096 && taken > 0;
        let story = if ended {
            "the node ended with exit code 13"
        } else {
            "the node went on"
        };
        Ok(FaultOutcome::counted(
            [
                ("full", u64::from(is_full)),
                ("exit_code_13", u64::from(ended)),
            ],
            story,
        ))
    }

    pub(super) async fn refuse_writes(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        self.fleet.at(slot)?.expected.push(DISK_FAILED);
        let root = self.fleet.at(slot)?.disk.path().to_owned();
        self.fleet.at(slot)?.disk.refuse_writes()?;
        let refused = u64::from(File::create(root.join("refused")).is_err());
        let ended = self.ended_within(slot, planned.duration).await?;
        if !ended {
            self.fleet.kill(slot).await?;
        }
        self.fleet.at(slot)?.disk.mount_again()?;
        self.fleet.start(slot).await?;
        self.fleet.ready(slot).await?;
        let story = if ended {
            "the node ended with exit code 13"
        } else {
            "the node had nothing to write"
        };
        Ok(FaultOutcome::counted(
            [
                ("writes_refused", refused),
                ("exit_code_13", u64::from(ended)),
            ],
            story,
        ))
    }

    pub(super) async fn slow_disk(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        if !Disk::can_be_slow() {
            return Ok(FaultOutcome::skipped(
                "this machine has no blkio controller",
            ));
        }
        let per_second =
            Random::new(planned.lot, "slow disk").between(SLOW_WRITES.0, SLOW_WRITES.1);
        let root = self.fleet.at(slot)?.disk.path().to_owned();
        self.fleet.at(slot)?.disk.limit_writes(per_second)?;
        let until = Instant::now() + planned.duration;
        let (mut slow_writes, mut slowest) = (0, Duration::ZERO);
        while Instant::now() < until {
            let took = tokio::task::spawn_blocking({
                let root = root.clone();
                move || write_durably(&root)
            });
            let took = took.await??;
            slow_writes += u64::from(took > SLOW_FROM);
            slowest = slowest.max(took);
            self.fleet.look().await?;
        }
        self.fleet.at(slot)?.disk.limit_writes(0)?;
        let story = format!(
            "{per_second} writes a second, slowest fsync {} ms",
            slowest.as_millis()
        );
        Ok(FaultOutcome::counted([("slow_writes", slow_writes)], story))
    }

    pub(super) async fn stick_disk(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        self.fleet.at(slot)?.disk.freeze()?;
        let journal = self.fleet.at(slot)?.disk.path().join("journal");
        let before = length_of(&journal);
        self.fleet.hold(planned.duration).await?;
        let has_stopped = length_of(&journal) == before;
        self.fleet.at(slot)?.disk.thaw()?;
        self.fleet.ready(slot).await?;
        Ok(FaultOutcome::counted(
            [("stood_still", u64::from(has_stopped))],
            "",
        ))
    }

    /// Waits until the node in a slot exits, with a timeout.
    async fn ended_within(&mut self, slot: Place, within: Duration) -> Result<bool> {
        let until = Instant::now() + within;
        while self.fleet.runs(slot) && Instant::now() < until {
            self.fleet.hold(Duration::from_millis(100)).await?;
        }
        Ok(!self.fleet.runs(slot))
    }
}

/// Writes a block and fsyncs it, and returns how long that took.
fn write_durably(root: &Path) -> std::io::Result<Duration> {
    let began = std::time::Instant::now();
    let path = root.join("measured");
    let mut file = File::create(&path)?;
    file.write_all(&[0; 4_096])?;
    file.sync_all()?;
    let took = began.elapsed();
    fs::remove_file(path)?;
    Ok(took)
}

fn length_of(directory: &Path) -> u64 {
    let files = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .filter_map(Result::ok);
    files
        .filter_map(|entry| Some(entry.metadata().ok()?.len()))
        .sum()
}
