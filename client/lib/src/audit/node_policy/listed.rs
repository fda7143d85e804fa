//! Replays the registry of a long log from its list of changes, which a state commitment proves to
//! be complete.
//!
//! That proof counts only under a checkpoint that the present policy trusts: other nodes could
//! commit to a list without a command. Entries from before apply version 3 are in no such list, and
//! are read whole.

use std::{error::Error, time::Duration};

use proofline_proto::{
    logs,
    v1::{self, entry_core::Body},
};
use proofline_verifier::{ChangeList, Checkpoint, TreeSize};

use super::{
    RegistryReplay,
    over_time::{PolicyInputs, parse, proven_head},
};
use crate::connection::{
    client::{Client, with_timeout},
    retry::RetryPolicy,
};

/// A shorter log is read faster than a node commits to its lists.
const LONG_LOG_ENTRIES: u64 = 10_000;
/// A node first looks through the entries from before apply version 3.
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);

type Unavailable = Box<dyn Error + Send + Sync>;

impl Client {
    /// Returns the registry at the newest checkpoint, or `None` if the log must be read whole. That
    /// also decides what went wrong here.
    pub(super) async fn replay_listed(
        &self,
        given: &PolicyInputs<'_>,
        read: &impl Fn(u64),
    ) -> Option<RegistryReplay> {
        let newest = parse(given.newest)
            .ok()
            .filter(|newest| newest.size.within_log().0 > LONG_LOG_ENTRIES)?;
        given.present.verify_checkpoint(given.newest).ok()?;
        let replayed = Box::pin(self.replay_changes(given, &newest, read)).await;
        replayed
            .inspect_err(
                |error| tracing::warn!(%error, "no proven list of changes: reading the whole log"),
            )
            .ok()
    }

    async fn replay_changes(
        &self,
        given: &PolicyInputs<'_>,
        newest: &Checkpoint,
        read: &impl Fn(u64),
    ) -> Result<RegistryReplay, Unavailable> {
        let log = logs::log_of(newest.size.0);
        let changes = self.for_log(log).list_changes(given, newest).await?;
        let signers = self.for_log(log).prove_signers(log).await?;
        let of_signers = parse(&signers.checkpoint)?;
        self.require_prefix(newest, &of_signers).await?;

        let mut replay = RegistryReplay {
            log,
            ..given.before_reading()
        };
        let listed = changes
            .complete
            .start
            .clamp(logs::first(log) + 1, newest.size.0)..newest.size.0;
        replay.read(self, TreeSize(listed.start), read).await?;
        self.require_prefix(
            &Checkpoint {
                size: replay.size(),
                root: replay.head().root,
                ..newest.clone()
            },
            newest,
        )
        .await?;

        for entry in changes.entries.iter().filter(|entry| {
            listed.contains(&entry.index.0) && matches!(entry.body, Body::Command(_))
        }) {
            // A command that replaces a set of nodes needs the root of the tree that ends with it.
            let proven = signers
                .registrations
                .iter()
                .find(|proven| proven.index == entry.index.0);
            let sets = replay.replaced.len();
            replay.proven = proven
                .map(|proven| proven_head(proven, &of_signers))
                .transpose()?;
            replay.apply(entry)?;
            if proven.is_none() && replay.replaced.len() > sets {
                return Err(format!(
                    "entry {} changes the nodes, and the list of signers lacks it",
                    entry.index
                )
                .into());
            }
        }

        replay.proven = Some(newest.head());
        for older in given
            .checkpoints()
            .iter()
            .filter(|older| older.origin == newest.origin && older.size <= newest.size)
        {
            self.require_prefix(older, newest).await?;
            replay.roots.insert(older.size, Some(older.root));
        }
        Ok(replay)
    }

    /// Returns a list that reaches to `newest`.
    async fn list_changes(
        &self,
        given: &PolicyInputs<'_>,
        newest: &Checkpoint,
    ) -> Result<ChangeList, Unavailable> {
        let query = Some(ChangeList::query(logs::log_of(newest.size.0)));
        let request = v1::ReadTenantRecordRequest {
            query,
            purpose: "derive a trust policy".to_owned(),
            ..Default::default()
        };

        let brief = self.with_retry(RetryPolicy {
            within: self.retry().attempt,
            ..self.retry()
        });
        let mut stream = brief.send(&request).await?;
        let mut pages = Vec::new();
        while let Some(page) = with_timeout(PAGE_TIMEOUT, stream.message()).await? {
            pages.extend(page.proof);
        }

        let note = pages.first().map_or(&[][..], |page| &page.checkpoint);
        let changes = ChangeList::verify(&pages, &given.present.verify_checkpoint(note)?, note)?;
        self.require_prefix(newest, &parse(note)?).await?;
        if changes.complete.end < newest.size.0 {
            return Err(format!(
                "the list ends at {}, before the checkpoint",
                changes.complete.end
            )
            .into());
        }
        Ok(changes)
    }

    async fn require_prefix(
        &self,
        older: &Checkpoint,
        newer: &Checkpoint,
    ) -> Result<(), Unavailable> {
        if older.origin == newer.origin && self.is_prefix(older, newer).await {
            return Ok(());
        }
        Err(format!(
            "the tree of size {} is not proven to be a prefix of that of size {}",
            older.size, newer.size
        )
        .into())
    }
}
