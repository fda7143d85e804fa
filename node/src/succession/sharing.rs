//! Moves ended logs to the shared directory, and serves them from there.
//!
//! | an ended log is | the node |
//! |---|---|
//! | only here | copies it, unless another node is doing that |
//! | here and shared | deletes its own copy, if that is configured, a backup reaches past the log's end, and it has read all of the shared one |
//! | only shared | serves it from there |
//!
//! One task probes the directory and attaches logs, one checks whole copies, and one copies and
//! deletes. Nothing waits for them, so a mount that hangs is a health problem, and makes only its own
//! logs unavailable.
//!
//! For example, log 3 ends, and node 1 copies it. The next backup reports an entry of log 4. Each node
//! then reads the shared copy, checks it against the genesis of log 4, and deletes its own.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use proofline_ledger::listing;
use proofline_proto::{logs, v1};
use proofline_util::{backoff::Backoff, durable};
use tokio::task::spawn_blocking;

use crate::{
    config::SharedLogs,
    context::{NodeContext, SharingStatus},
    storage::state::{
        EndedLogs, StoreError,
        copy_checks::{CopyFault, PassedChecks},
        shared_dir::{MARKER, SharedDir},
    },
    time::unix_ns,
};

const INTERVAL: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_mins(2));
/// An attached log is looked at again after this time.
const RECHECK_INTERVAL: Duration = Duration::from_secs(20);
/// In the data directory: the shared directory, once this node has seen its marker.
const SEEN: &str = "shared-logs";
/// In the data directory: the [`PassedChecks`], so that a restart neither repeats nor postpones them.
const CHECKED: &str = "shared-logs-checked";

/// Whether this node must have an ended log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogRequirement {
    Required,
    Optional,
}

impl NodeContext {
    /// Returns whether anything but this node's shared directory has a log.
    fn is_kept_elsewhere(&self, log: u32) -> bool {
        let servers = self.log_servers.current();
        let has_own_copy =
            |it: &v1::NodeStatus| it.ended_logs.contains(&log) && !it.shared_logs.contains(&log);
        servers.iter().any(|it| it.log == log) || self.probed_members().iter().any(has_own_copy)
    }

    /// Adds the ends of the logs that have ended since the last call.
    async fn read_ends(&self, ends: &mut Vec<v1::Predecessor>) -> Result<(), String> {
        let state = self.state.view();

        for log in u32::try_from(ends.len()).unwrap_or(u32::MAX)..state.log() {
            let state = state.clone();
            let genesis = spawn_blocking(move || listing::genesis(&*state, log + 1)).await;
            let end = match genesis {
                Ok(Ok(genesis)) => genesis
                    .and_then(|it| it.predecessor)
                    .ok_or("missing".into()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            ends.push(*end.map_err(|reason| {
                format!("the end of log {log} cannot be read in this node's state ({reason}): replace this node")
            })?);
        }
        Ok(())
    }
}

/// What the tasks need on a blocking thread. It keeps no database of the node open.
#[derive(Clone)]
struct LogMover {
    shared: SharedDir,
    ended: EndedLogs,
    status: SharingStatus,
    seen: PathBuf,
    writer: String,
}

impl LogMover {
    fn new(context: &NodeContext, settings: &SharedLogs) -> Self {
        Self {
            shared: SharedDir(settings.directory.clone()),
            ended: context.state.ended().clone(),
            status: context.sharing.clone(),
            seen: context.data_dir.join(SEEN),
            writer: context.directories.own().to_owned(),
        }
    }

    /// Refuses a directory that is missing, or that has lost its marker, as a mount point does.
    fn check_mount(&self) -> Result<(), String> {
        let path = self.shared.0.display().to_string();
        let is_marked = self.shared.is_marked().map_err(|error| {
            format!("the shared directory {path} cannot be read ({error}): mount it")
        })?;
        let was_marked = fs::read_to_string(&self.seen).is_ok_and(|it| it == path);

        // Marking it at first sight lets a mount that fails before the first log ends be noticed.
        let is_marked = is_marked || (!was_marked && self.shared.mark().is_ok());

        match (is_marked, was_marked) {
            (false, true) => Err(format!(
                "the shared directory {path} lacks the file {MARKER}: mount it. If it is lost for \
                 good, create that file, and see docs/operating/end-a-log.md#rebuild-a-shared-log"
            )),
            (true, false) => durable::replace(&self.seen, path.as_bytes())
                .map_err(|error| format!("cannot write {}: {error}", self.seen.display())),
            _ => Ok(()),
        }
    }

    /// Attaches a log, and returns its problem. It `is_needed` if nothing else has it.
    fn attach(&self, end: &v1::Predecessor, requirement: LogRequirement) -> Option<String> {
        let (log, path) = (logs::log_of(end.size), self.shared.0.display());
        if let Err(error) = self.ended.shared().attach(&self.shared, end) {
            return Some(format!(
                "log {log} cannot be read in {path} ({error}): repair its mount"
            ));
        }

        let faults = self.ended.shared().checks().faults(end);
        let may_be_intact = faults.iter().any(|it| it.1 == CopyFault::Unreadable);
        let describe = |(copy, fault, reason): (PathBuf, CopyFault, String)| {
            let copy = copy.display();
            match fault {
                CopyFault::Unreadable => format!(
                    "{copy} cannot be read ({reason}): repair its mount. It is served again once it \
                     has passed a check"
                ),
                CopyFault::Damaged => format!(
                    "{copy} has failed a check ({reason}): keep that folder, since the mount may be \
                     at fault. The check is repeated"
                ),
                CopyFault::Replaced => format!(
                    "{copy} is damaged ({reason}), and another copy has passed a check: delete that \
                     folder"
                ),
            }
        };

        let is_lost = requirement == LogRequirement::Required
            && !may_be_intact
            && self.ended.shared().copy_of(log).is_none();
        let remedy = is_lost.then(|| {
            format!(
                "{path} has no intact copy of log {log}: run `proofline-node recover shared-log \
                 --log {log} --backup BACKUP --shared-logs {path}`"
            )
        });
        let problems: Vec<_> = faults.into_iter().map(describe).chain(remedy).collect();
        (!problems.is_empty()).then(|| problems.join(". "))
    }

    fn probe(&self, due: &[(v1::Predecessor, bool)]) {
        let attached = self.ended.shared();
        attached.set_probing(true);
        let outage = self.check_mount().err();

        if outage.is_some() {
            attached.detach_all();
        } else {
            attached.close_unused();
            for (end, is_needed) in due {
                let problem = self.attach(
                    end,
                    if *is_needed {
                        LogRequirement::Required
                    } else {
                        LogRequirement::Optional
                    },
                );
                attached.set_probing(true);

                let (log, mut found) = (logs::log_of(end.size), self.status.lock());
                found.probed = found.probed.max(log + 1);
                found.damage.remove(&log);
                found.damage.extend(problem.map(|it| (log, it)));
            }
        }

        self.status.lock().outage = outage;
        attached.set_probing(false);
    }

    /// Takes a log of which this node has a finished copy as far as it can go.
    fn advance(&self, end: &v1::Predecessor, may_delete: bool) -> Result<(), StoreError> {
        let log = logs::log_of(end.size);
        let Some(own) = self.ended.shareable(log) else {
            return Ok(());
        };
        let step = || self.status.lock().working_since = Some(Instant::now());
        let shared_copy = || {
            self.attach(end, LogRequirement::Optional);
            self.ended.shared().copy_of(log)
        };

        step();
        let is_busy = self.shared.clean(end, &self.writer)?;

        // A copy that could not be read needs no replacement until a check has found damage.
        let is_wanted = || {
            let is_served = shared_copy().is_some();
            let faults = self.ended.shared().checks().faults(end);
            !is_served && faults.iter().all(|it| it.1 != CopyFault::Unreadable)
        };
        if is_wanted() && !is_busy {
            self.shared.add(&own, end, &self.writer, is_wanted, step)?;
            tracing::info!(log, "an ended log is in the shared directory");
        }

        let Some(copy) = shared_copy().filter(|_| may_delete) else {
            return Ok(());
        };
        self.ended.shared().check(&copy, end, step)?;
        self.ended.delete_own(log)?;
        tracing::info!(log, "deleted this node's copy of a shared log");
        Ok(())
    }
}

/// Watches the shared directory, and attaches the logs in it.
pub(crate) async fn attach_logs(context: NodeContext, settings: SharedLogs) {
    let sharing = LogMover::new(&context, &settings);
    let mut ends = Vec::new();
    let mut checked_at = BTreeMap::<u32, Instant>::new();

    loop {
        // `move_logs` reports a failure.
        drop(context.read_ends(&mut ends).await);
        let ended = context.state.ended();
        let (own, attached) = (
            ended.own(context.state.view().log()),
            ended.shared().served(),
        );

        let mut due = Vec::new();
        for (log, end) in (0..).zip(&ends) {
            let is_settled =
                attached.contains(&log) && !sharing.status.lock().damage.contains_key(&log);
            if !is_settled
                || checked_at
                    .get(&log)
                    .is_none_or(|it| it.elapsed() > RECHECK_INTERVAL)
            {
                checked_at.insert(log, Instant::now());
                due.push((
                    end.clone(),
                    !own.contains(&log) && !context.is_kept_elsewhere(log),
                ));
            }
        }

        let sharing = sharing.clone();
        drop(spawn_blocking(move || sharing.probe(&due)).await);
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Reads all of each shared copy: when it is first seen, after a failed read, and monthly.
pub(crate) async fn check_logs(context: NodeContext) {
    let attached = context.state.ended().shared().clone();
    let path = context.data_dir.join(CHECKED);

    // Without that file, every copy is checked now.
    let stored = fs::read(&path).ok();
    let stored = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let mut stored: PassedChecks = stored.unwrap_or_default();
    attached.checks().restore(&stored);

    loop {
        let due = attached.checks().next_due(Instant::now(), unix_ns());
        if let Some((copy, end)) = due.filter(|_| context.sharing.lock().outage.is_none()) {
            let (attached, status) = (attached.clone(), context.sharing.clone());
            let check = move || {
                let step = || status.lock().checking_since = Some(Instant::now());
                step();
                // The probe reports a failure.
                drop(attached.check(&copy, &end, step));
                status.lock().checking_since = None;
            };
            drop(spawn_blocking(check).await);
        }

        let passed = attached.checks().passed().clone();
        if passed != stored {
            stored.clone_from(&passed);
            let path = path.clone();
            let write = move || durable::replace(&path, &serde_json::to_vec(&passed)?);
            if let Ok(Err(error)) = spawn_blocking(write).await {
                tracing::warn!(%error, "cannot record which shared logs were checked");
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Copies this node's ended logs to the shared directory, and deletes them if that is configured.
pub(crate) async fn move_logs(context: NodeContext, settings: SharedLogs) {
    let sharing = LogMover::new(&context, &settings);
    let mut ends = Vec::new();
    let mut cleaned = Vec::new();
    let mut backoff = BACKOFF;

    loop {
        // Members take turns, so that most find that another is at work.
        let members = context.peers.members();
        let rank = members.range(..context.peers.node_id()).count();
        tokio::time::sleep(INTERVAL * (1 + u32::try_from(rank).unwrap_or(0))).await;

        let mut failure = context.read_ends(&mut ends).await.err();
        let records = context.backup_records.all();
        let backed_up = records.iter().map(|it| it.size).max().unwrap_or(0);
        // A payload of an early release may still need its entry to be copied.
        let deletes = settings.deletes_own_copies && context.payloads.vault().is_backfilled();
        let attached = context.state.ended().shared().served();

        for (log, end) in (0..).zip(&ends) {
            let may_delete = deletes && backed_up > logs::first(log + 1);
            let is_done = attached.contains(&log) && cleaned.contains(&log) && !may_delete;
            if is_done || context.state.ended().shareable(log).is_none() {
                continue;
            }

            let (sharing, end) = (sharing.clone(), end.clone());
            let advance = move || {
                let advanced = sharing
                    .check_mount()
                    .map(|()| sharing.advance(&end, may_delete));
                sharing.status.lock().working_since = None;
                advanced
            };
            match spawn_blocking(advance).await {
                Ok(Ok(Ok(()))) if !cleaned.contains(&log) => cleaned.push(log),
                Ok(Ok(Err(error))) => {
                    failure = Some(format!(
                        "log {log} stays on this node ({error}): check that the shared directory is \
                         writable, and has room"
                    ));
                }
                _ => (),
            }
        }

        sharing.status.lock().failure.clone_from(&failure);
        match failure {
            Some(_) => tokio::time::sleep(backoff.next_delay()).await,
            None => backoff.reset(),
        }
    }
}
