//! Damage to a node's payload store.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::Result;

use super::{Damage, FaultOutcome, NodeLane, corruption::NOTICED};
use crate::{nodes::Place, random::Random, schedule::Planned};

impl NodeLane<'_> {
    /// A node that serves keeps its damaged disk until it finds the damage, or until the end of the
    /// run, when it must return every payload.
    pub(super) async fn damage_payloads(
        &mut self,
        planned: &Planned,
        slot: Place,
    ) -> Result<FaultOutcome> {
        let root = self.fleet.at(slot)?.disk.path().join("payloads");
        self.fleet.kill(slot).await?;

        let mut random = Random::new(planned.lot, "payloads");
        let mut files = files_under(&root.join(if random.below(2) == 0 { "keys" } else { "db" }))?;
        files.retain(|file| {
            file.starts_with(root.join("keys"))
                || file
                    .extension()
                    .is_some_and(|kind| kind == "sst" || kind == "log")
        });
        files.sort_by_key(|file| file.metadata().map_or(0, |found| found.len()));
        let Some(largest) = files
            .last()
            .filter(|file| file.metadata().is_ok_and(|found| found.len() > 0))
        else {
            self.fleet.start(slot).await?;
            return Ok(FaultOutcome::skipped("the node has no payloads"));
        };
        let bytes = Damage::BitFlip.apply(largest, &mut random)?;

        self.fleet.at(slot)?.expected.extend(NOTICED);
        self.fleet.at(slot)?.has_damaged_payloads = true;
        self.fleet.start(slot).await?;
        self.fleet.hold(planned.duration).await?;
        if !self.fleet.runs(slot) {
            self.fleet.fetch_payloads_again(slot).await?;
        }
        let has_stopped = !self.fleet.at(slot)?.has_damaged_payloads;

        let name = largest.strip_prefix(&root)?.display();
        Ok(FaultOutcome::counted(
            [
                ("bytes_damaged", bytes),
                ("stopped", u64::from(has_stopped)),
            ],
            name.to_string(),
        ))
    }
}

pub(super) fn files_under(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        files.extend(if path.is_dir() {
            files_under(&path)?
        } else {
            vec![path]
        });
    }
    Ok(files)
}
