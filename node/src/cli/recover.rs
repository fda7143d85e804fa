//! `proofline-node recover`: a survivor continues in a new log after the loss of a majority.
//!
//! Both steps apply the survivor's whole Raft log to a copy of its state. `plan` describes the
//! result in an order. `begin` derives the successor from it, and installs that like a snapshot:
//! until that one rename, the directory is still the old node's. A backup is first replayed into
//! the directory of a new node, which is then a survivor with an empty Raft log.

mod backup;
mod checkpoints;
mod new_members;
mod payloads;
mod report;
mod survivor;

use std::{collections::BTreeSet, fs, io, path::Path, time::Duration};

use proofline_ledger::{Hash, LogEnd, TreeSize, cosigners, limits::REASON_BYTES_MAX, listing};
use proofline_proto::{logs, v1};
use prost::Message as _;
use serde::{Deserialize, Serialize};

pub use self::backup::{rebuild_shared_log, rehearse};
use self::{checkpoints::KnownCheckpoints, new_members::write, survivor::Survivor};
use crate::{
    cli::arguments::RecoverPlanArgs,
    config::{Config, LogKey, TransportSecurity},
    error::NodeError,
    raft::clock_guard::unix_ns,
    storage::{
        archive::read,
        backup::BackupReader,
        data_dir::DataDir,
        log_keys::{LogKeyFiles, signed_alone},
        pending_members,
        signed_tree::SignedTree,
    },
};

const ORDER: &str = "order";
const NOTES: &str = "plan.json";
const ORDER_TTL: Duration = Duration::from_hours(24);

/// What `begin` needs beside the order.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PlanMetadata {
    /// Term and index of the Raft log's last record.
    journal_end: (u64, u64),
    /// The first Raft entry that is not continued.
    continued_to: u64,
    /// Digests of the roots that the lost nodes have certificates under.
    peer_roots: BTreeSet<String>,
}

fn refuse<T>(message: impl Into<String>) -> Result<T, NodeError> {
    Err(NodeError::Refused(message.into()))
}

/// Compares the survivor with every checkpoint that can be found, writes the order, and says what
/// would be lost.
///
/// # Errors
/// [`NodeError`] when the node runs, is damaged, is not the newest survivor, or contradicts a
/// checkpoint with what it committed.
pub async fn plan(config: &Config, options: &RecoverPlanArgs) -> Result<String, NodeError> {
    if options.reason.is_empty() || options.reason.len() > REASON_BYTES_MAX {
        return refuse(format!(
            "the reason must have 1 to {REASON_BYTES_MAX} bytes"
        ));
    }
    if options.out.join(ORDER).exists() {
        return refuse(format!(
            "{} has an order already: give another --out",
            options.out.display()
        ));
    }

    let mut backup = options
        .backup
        .as_deref()
        .map(|address| backup::open(address, &options.restore))
        .transpose()?;
    if let Some((backup, shared)) = backup.as_mut().zip(config.shared_logs.as_ref()) {
        let configured = crate::storage::state::shared_dir::SharedDir(shared.directory.clone());
        backup.shared.get_or_insert(configured);
    }
    let restored = backup
        .as_ref()
        .map(|reader| backup::new_node(reader, config))
        .transpose()?;
    let payloads = backup
        .as_ref()
        .map(|reader| backup::restore(reader, config, options.restore.payload_keys.as_deref()))
        .transpose()?;

    let mut survivor = Survivor::from_config(config).await?;
    check_newest(&survivor, config, options).await?;
    let whole = survivor.rebuild(u64::MAX).await?;
    let known = KnownCheckpoints::gather(
        config,
        options,
        backup.as_ref().and_then(BackupReader::archive),
        &whole.state(),
        whole.committed,
    )
    .await?;

    // If a checkpoint contradicts uncommitted entries, the state is rebuilt without them.
    let (continued_to, size) = whole.end_within(known.kept);
    let set_aside = whole.entries_from(size)?;
    let kept = if set_aside.is_empty() {
        whole
    } else {
        survivor.rebuild_instead(whole, continued_to).await?
    };

    let state = kept.state();
    let (own, lost): (Vec<_>, Vec<_>) = cosigners(&*state)?
        .into_iter()
        .chain(restored)
        .partition(|node| node.node_id == config.node_id);
    if !own
        .iter()
        .any(|node| node.public_key == config.node_key.verifying_key().as_bytes())
    {
        return refuse(format!(
            "the key of node {} is not registered in its log, so it cannot begin the next one",
            config.node_id
        ));
    }

    let loss = v1::Loss {
        size: size.0,
        root: listing::head(&*state)?.root.0.to_vec(),
        map_root: kept.map_root()?.0.to_vec(),
        known_checkpoint: known.newest(),
        set_aside: set_aside.len() as u64,
        lost_nodes: lost.iter().map(|node| node.node_id).collect(),
        nodes: own,
        later_commands: known.operator_commands(size),
        at_unix_ns: unix_ns(),
        from_backup: backup.is_some(),
    };
    let order = order(config, &listing::origin(&*state)?, &options.reason, &loss)?;

    let peer_roots = backup.as_ref().map_or_else(
        || peer_roots(config),
        |reader| {
            Ok(reader
                .heads
                .iter()
                .flat_map(|head| &head.peer_roots)
                .map(hex::encode)
                .collect())
        },
    )?;
    let notes = PlanMetadata {
        journal_end: survivor.raft_log_end(),
        continued_to,
        peer_roots,
    };
    let notes = serde_json::to_vec_pretty(&notes).map_err(io::Error::from)?;

    // The order is written last: until it exists, a plan may be repeated in the same directory.
    write(&options.out, NOTES, &notes)?;
    if !set_aside.is_empty() {
        let entries = v1::ReadEntriesResponse {
            first_index: size.0,
            entries: set_aside,
        };
        write(&options.out, "set-aside", &entries.encode_to_vec())?;
    }
    new_members::write_inputs(&options.out, config, &state)?;
    write(&options.out, ORDER, &order.encode_to_vec())?;

    let report = report::planned(
        &order.origin,
        &loss,
        &known,
        kept.committed,
        (backup.as_ref().zip(payloads.as_ref()))
            .map(|(from, payloads)| backup::describe(from, payloads)),
        &options.out,
    );
    match payloads {
        Some(payloads) => payloads.conclude(report),
        None => Ok(report),
    }
}

/// Raft's own order: the survivor with the highest term, then the highest index, has everything
/// that the others committed.
async fn check_newest(
    survivor: &Survivor,
    config: &Config,
    options: &RecoverPlanArgs,
) -> Result<(), NodeError> {
    let own = fs::canonicalize(&config.data_dir).ok();
    for path in options
        .survivor
        .iter()
        .filter(|path| fs::canonicalize(path).ok() != own)
    {
        let other = Survivor::open(DataDir::open_any(path, &config.genesis.origin)?).await?;
        let (term, index) = other.raft_log_end();
        let (own_term, own_index) = survivor.raft_log_end();
        if (term, index) > (own_term, own_index) {
            return refuse(format!(
                "{} is newer: its journal ends in term {term} at {index}, and this one in term \
                 {own_term} at {own_index}. Plan with the configuration of that node",
                path.display()
            ));
        }
    }
    Ok(())
}

/// Makes the key of the next log, and the order without signatures.
fn order(
    config: &Config,
    origin: &str,
    reason: &str,
    loss: &v1::Loss,
) -> io::Result<v1::SignedCommand> {
    let log_public_key = LogKeyFiles::in_directory(&config.data_dir)
        .generate()?
        .verifying_key()
        .to_bytes()
        .to_vec();
    // The key is random, and is used once.
    let nonce = log_public_key.iter().take(16).copied().collect();

    let successor_origin = logs::successor(origin, &log_public_key);
    let end = v1::EndLog {
        successor_origin,
        log_public_key,
        reason: proofline_privacy::filter_free_text(reason, None, REASON_BYTES_MAX),
        loss: Some(Box::new(loss.clone())),
        time_repair: None,
    };
    Ok(v1::SignedCommand {
        origin: origin.to_owned(),
        nonce,
        expires_unix_ns: loss
            .at_unix_ns
            .saturating_add(u64::try_from(ORDER_TTL.as_nanos()).unwrap_or(u64::MAX)),
        command: v1::Command {
            action: Some(v1::command::Action::EndLog(end)),
        }
        .encode_to_vec(),
        signatures: Vec::new(),
    })
}

fn peer_roots(config: &Config) -> Result<BTreeSet<String>, NodeError> {
    let TransportSecurity::Mutual { peers, .. } = &config.security else {
        return Ok(BTreeSet::new());
    };
    Ok(peers.root_digests()?.iter().map(hex::encode).collect())
}

/// Makes the survivor the only member of the next log, and says what to do next. After a crash,
/// call it again.
///
/// # Errors
/// [`NodeError`] when the order lacks signatures, the node has run since the plan, or its peers'
/// root is the old one.
pub async fn begin(config: &Config, plan: &Path) -> Result<String, NodeError> {
    let unreadable = |name: &str| {
        NodeError::Refused(format!(
            "{} is not what `recover plan` wrote",
            plan.join(name).display()
        ))
    };
    let notes: PlanMetadata =
        serde_json::from_slice(&read(&plan.join(NOTES))?).map_err(|_| unreadable(NOTES))?;
    let order =
        v1::SignedCommand::decode(&read(&plan.join(ORDER))?[..]).map_err(|_| unreadable(ORDER))?;
    let ordered = v1::Predecessor {
        order: Some(order.clone()),
        ..Default::default()
    };
    let (end, loss) = ordered
        .end_log()
        .zip(ordered.loss())
        .ok_or_else(|| unreadable(ORDER))?;

    // An earlier call may have installed the successor already.
    let mut survivor = Survivor::from_config(config).await?;
    if survivor.origin()? == end.successor_origin {
        return Ok(report::begun(&end.successor_origin, &loss, plan));
    }

    let Some(key) = LogKeyFiles::in_directory(&config.data_dir).read(&end.log_public_key) else {
        return refuse(
            "this plan was made with another data directory, which has the key of the new log",
        );
    };
    if survivor.raft_log_end() != notes.journal_end || order.expires_unix_ns <= unix_ns() {
        return refuse(
            "the journal has changed since this plan was made, or the plan is older than 24 \
             hours: plan again",
        );
    }
    if order.signatures.len() < 2 {
        return refuse(format!(
            "two registrars must sign first: `proofline cluster logs sign {}`",
            plan.join(ORDER).display()
        ));
    }

    let members = new_members::read(plan, &loss, config.node_id)?;
    new_members::install_peer_root(plan, config)?;
    if !peer_roots(config)?.is_disjoint(&notes.peer_roots) {
        return refuse(
            "peer_tls still trusts a root of the old nodes, so the lost machines could come back \
             as peers. Give this node a new root and a certificate under it: `proofline access \
             admit --recovers`, or `proofline ca new-peer-root`",
        );
    }

    let tree = SignedTree {
        size: TreeSize(loss.size),
        root: Hash::from_slice(&loss.root).ok_or_else(|| unreadable(ORDER))?,
    };
    // Not with the old keys: a reader who trusts only those must not mistake a shorter history for
    // the newest.
    let note = signed_alone(&order.origin, tree, &end.successor_origin, &key)
        .ok_or_else(|| unreadable(ORDER))?;

    if matches!(config.log_key, LogKey::Ended) {
        LogKeyFiles::in_directory(&config.data_dir).mark_first_ended()?;
    }
    let kept = survivor.rebuild(notes.continued_to).await?;
    pending_members::write(&config.data_dir, &members)?;

    let ending = LogEnd {
        order,
        checkpoint: note.encode().into_bytes(),
    };
    survivor.continue_with(kept, ending, config).await?;
    Ok(report::begun(&end.successor_origin, &loss, plan))
}
