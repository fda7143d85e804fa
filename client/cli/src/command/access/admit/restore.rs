//! Admission of the first node after all were lost. The recovery order registers it, so nothing is
//! signed here.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use proofline_backup::Address;
use proofline_client::policy_of;
use proofline_joining::{JoinResponse, KeyFiles, Member};
use proofline_proto::{logs, v1};
use proofline_verifier::escape;
use proofline_views::{Connection, error::in_one_line};

use super::{RequestFile, addresses, answer, placement};
use crate::{
    backup_address,
    command::{
        access::join::{node, node_directory::GENESIS},
        recovery_order::PLAN,
    },
    exit::UsageError,
};

/// Where the report of `recover plan` turns to the next steps, which are others here.
const NEXT_STEPS: &str = "The log has not changed.";

/// What a backup says of its ledger without a replay.
pub(super) struct LostLedger {
    pub(super) genesis: v1::Genesis,
    /// Every node that was ever registered.
    pub(super) nodes: Vec<v1::NodeKey>,
    last_id: u64,
}

impl LostLedger {
    pub(super) fn read(address: &Path) -> Result<Self> {
        let backup = backup_address::open(address)?;
        let genesis = backup.genesis()?;
        let nodes = backup.nodes()?;

        let found = genesis.zip(nodes.iter().map(|node| node.node_id).max());
        let Some((genesis, last_id)) = found else {
            bail!(Address::parse(address)?.not_a_backup());
        };
        Ok(Self {
            genesis,
            nodes,
            last_id,
        })
    }

    /// Returns the newest checkpoint of this ledger that the profile holds. A restore needs no
    /// profile, so an unreadable one only warns.
    pub(super) fn held_checkpoint(&self, profile: &Result<Connection>) -> Option<Vec<u8>> {
        let warn = |error: &anyhow::Error| {
            errln!(
                "warning: the backup is not compared with the profile's checkpoint: {}",
                escape(&in_one_line(error))
            );
        };
        let connection = match profile {
            Ok(connection) => connection,
            Err(error) if error.is::<UsageError>() => return None,
            Err(error) => {
                warn(error);
                return None;
            }
        };
        if logs::split(&connection.profile.origin).0 != logs::split(&self.genesis.origin).0 {
            return None;
        }

        let held = connection.held_checkpoints().inspect_err(warn).ok()?;
        held.into_iter().max_by_key(|note| logs::note_size(note))
    }

    pub(super) fn admit(
        &self,
        files: &[RequestFile],
        node_id: Option<u64>,
    ) -> Result<JoinResponse> {
        let [file] = files else {
            bail!("one node restores a backup: admit the others once it runs")
        };
        let (peer_address, client_address) =
            addresses(&file.request.wants).context("the request is not from a node")?;
        let node_id = node_id.unwrap_or(self.last_id.saturating_add(1));

        let mut answer = answer(
            file,
            &self.genesis.origin,
            &policy_of(&self.genesis)?.encode(),
            &[format!("https://{client_address}")],
        )?;
        let own = Member {
            node_id,
            name: file.request.name.clone(),
            peer_address,
            client_address,
        };
        answer.place = Some(placement(node_id, &self.genesis, vec![own]));
        Ok(answer)
    }
}

/// The options that are passed on to `proofline-node recover plan`.
#[derive(Debug, Args)]
#[command(next_help_heading = "With --nodes and --restores")]
#[group(requires_all = ["nodes", "restores"], conflicts_with_all = ["new_log", "recovers"])]
pub(super) struct ReplayArguments {
    /// Restore the payloads too, with the keys that `proofline cluster backup --keys` wrote
    #[arg(long, value_name = "DIR")]
    payload_keys: Option<PathBuf>,
    /// Where the payloads are, if they were backed up with --payloads-to
    #[arg(long, value_name = "ADDRESS", requires = "payload_keys")]
    payloads_from: Option<PathBuf>,
    /// Replay only the last log. The nodes serve the others from their shared directory, if they have one
    #[arg(long)]
    last_log: bool,
    /// The shared directory of ended logs, which saves reading them in the backup
    #[arg(long, value_name = "DIR", requires = "last_log")]
    shared_logs: Option<PathBuf>,
    /// Checkpoint that may show entries after the backup, repeatable; the one that the profile
    /// holds counts too
    #[arg(long, value_name = "FILE")]
    checkpoint: Vec<PathBuf>,
    /// What happened; the new log records it
    #[arg(long, value_name = "TEXT", default_value = "restored")]
    reason: String,
}

impl ReplayArguments {
    /// Replays a backup into a node's directory, and leaves the plan there. Returns an error to
    /// report at the end if the plan can be used although something is missing.
    pub(super) fn run(
        &self,
        backup: &Path,
        held_checkpoint: Option<&[u8]>,
        answer: &JoinResponse,
        directory: &Path,
    ) -> Result<Option<anyhow::Error>> {
        let place = answer
            .place
            .as_ref()
            .context("the answer is not for a node")?;
        let config = node::write_files(
            answer,
            place,
            &KeyFiles {
                directory,
                name: &answer.name,
            },
        )?;
        let plan = directory.join(PLAN);

        let mut command = node::program();
        command.args(["recover", "plan", &format!("--reason={}", self.reason)]);
        command.arg("--config").arg(&config);
        command.arg("--data-dir").arg(directory.join("data"));
        command.arg("--backup").arg(backup).arg("--out").arg(&plan);
        command.args(self.last_log.then_some("--last-log"));
        for (flag, paths) in [
            ("--payload-keys", self.payload_keys.as_slice()),
            ("--shared-logs", self.shared_logs.as_slice()),
            ("--payloads-from", self.payloads_from.as_slice()),
            ("--checkpoint", self.checkpoint.as_slice()),
        ] {
            for path in paths {
                command.arg(flag).arg(path);
            }
        }

        let scratch = tempfile::tempdir_in(directory)?;
        if let Some(note) = held_checkpoint {
            let path = scratch.path().join("held-by-profile.checkpoint");
            fs::write(&path, note).with_context(|| path.display().to_string())?;
            command.arg("--checkpoint").arg(path);
        }

        let output = command
            .stderr(Stdio::inherit())
            .output()
            .context("cannot run proofline-node, which replays the backup: install it")?;
        let printed = String::from_utf8_lossy(&output.stdout);
        err!(
            "{}",
            printed
                .split_once(NEXT_STEPS)
                .map_or(&*printed, |(report, _)| report)
        );
        ensure!(
            plan.join("order").try_exists()?,
            "the backup was not restored: proofline-node ended with {}",
            output.status
        );

        // Only an installed node has these.
        fs::remove_file(config)?;
        fs::remove_file(directory.join(GENESIS))?;
        Ok((!output.status.success()).then(|| {
            anyhow!(
                "the restore is incomplete, as reported above: continue only if you accept that"
            )
        }))
    }
}
