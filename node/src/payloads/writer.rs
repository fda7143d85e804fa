//! The payload store's writer thread. It serializes puts with erasure and sweep steps, so nothing
//! is stored under a key that is being destroyed.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use arc_swap::ArcSwap;
use proofline_ledger::listing;
use proofline_proto::{content::PAYLOAD_BATCH_MAX, v1};
use proofline_util::clock;
use tokio::sync::{
    OwnedSemaphorePermit, Semaphore, mpsc, mpsc::error::TryRecvError, oneshot, watch,
};
use tokio_util::sync::CancellationToken;

use super::{
    MaintenanceStep, PayloadMaintenance, PutOutcome, VaultError, VerifiedPayload,
    approval_quota::ApprovalQuota, vault::Vault,
};
use crate::{
    failure::FailureReporter,
    raft::{clock_guard::unix_ns, replica::Progress},
    storage::state::StateStore,
    time::nanos,
};

/// Concurrency limit for client requests: each holds its content in memory.
const CLIENTS_MAX: usize = 16;
/// The same for other nodes.
const NODES_MAX: usize = 16;
/// Capacity of the writer's request queue.
const QUEUE_CAPACITY: usize = 64;
/// Interval between sweeps for expired payloads.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A write takes no further request once it has this many bytes of content.
const WRITE_BYTES_MAX: usize = 8 << 20;

/// Payloads to store, and who waits for their outcomes.
type PutRequest = (Vec<VerifiedPayload>, oneshot::Sender<Vec<PutOutcome>>);

enum WriterRequest {
    Put(PutRequest),
    CatchUp,
    Sweep,
}

/// A shared handle to the payload store.
#[derive(Clone, Debug)]
pub struct Payloads {
    vault: Arc<Vault>,
    requests: mpsc::Sender<WriterRequest>,
    clients: Arc<Semaphore>,
    nodes: Arc<Semaphore>,
    held: Arc<ArcSwap<BTreeMap<String, u64>>>,
    approval_quota: Arc<ApprovalQuota>,
    repair_cursors: Arc<ArcSwap<Vec<v1::PayloadReached>>>,
    damaged: Arc<AtomicU64>,
}

/// The store's single writer, before its thread starts.
pub struct PayloadWriter {
    vault: Arc<Vault>,
    state: StateStore,
    requests: mpsc::Receiver<WriterRequest>,
    failures: FailureReporter,
    chores: PayloadMaintenance,
    held: Arc<ArcSwap<BTreeMap<String, u64>>>,
}

impl PayloadWriter {
    /// Applies all pending erasures, and takes ownership of the store.
    ///
    /// On return: no key remains of a subject that the state lists as erased.
    pub fn open(
        vault: Vault,
        state: StateStore,
        failures: FailureReporter,
    ) -> Result<(Self, Payloads), VaultError> {
        loop {
            let erased = vault.destroy_keys(&*state.view(), unix_ns())?;
            if erased == 0 {
                break;
            }
            tracing::info!(erased, "erasures were carried out before serving");
        }
        // A store that was upgraded has deleted by the committed time so far.
        if let (None, committed @ 1..) = (
            vault.retention_clock().read(),
            listing::last_committed(&*state.view())?.0,
        ) {
            if vault.last_number() > 0 {
                vault.mark_all_expired()?;
            }
            vault.retention_clock().start_at(committed);
            vault.save_retention_clock()?;
        }

        let vault = Arc::new(vault);
        let held = Arc::<ArcSwap<_>>::default();
        let (sender, requests) = mpsc::channel(QUEUE_CAPACITY);
        let payloads = Payloads {
            vault: Arc::clone(&vault),
            requests: sender,
            clients: Arc::new(Semaphore::new(CLIENTS_MAX)),
            nodes: Arc::new(Semaphore::new(NODES_MAX)),
            held: Arc::clone(&held),
            approval_quota: Arc::default(),
            repair_cursors: Arc::default(),
            damaged: Arc::default(),
        };
        Ok((
            Self {
                vault,
                state,
                requests,
                failures,
                chores: PayloadMaintenance::default(),
                held,
            },
            payloads,
        ))
    }

    /// Starts the writer and rewriter threads. They exit when the last [`Payloads`] is dropped, or
    /// on the first error.
    ///
    /// # Errors
    /// When a thread cannot be spawned.
    pub fn start(self) -> io::Result<JoinHandle<()>> {
        let rewriter = Rewriter::start(Arc::clone(&self.vault), self.failures.clone())?;
        let inherit_clock = clock::inheritance();
        thread::Builder::new()
            .name("payloads".to_owned())
            .spawn(move || {
                inherit_clock();
                self.serve(rewriter);
            })
    }

    fn serve(mut self, rewriter: Rewriter) {
        let worked = self
            .work(&rewriter)
            .and_then(|()| self.vault.save_retention_clock());
        rewriter.stop(&self.vault);
        if let Err(error) = worked {
            error.report(&self.failures);
        }
    }

    /// Puts have priority, and all that wait share one write. After it come as many maintenance
    /// steps as it had full batches, and at least one, so that deletion keeps up. Steps continue
    /// while the queue is empty.
    fn work(&mut self, rewriter: &Rewriter) -> Result<(), VaultError> {
        // What was removed before this process began may still be in files.
        rewriter.wake();

        let mut step = MaintenanceStep::Done;
        loop {
            let mut request = match self.requests.try_recv() {
                Err(TryRecvError::Empty) if step == MaintenanceStep::Nothing => self
                    .requests
                    .blocking_recv()
                    .ok_or(TryRecvError::Disconnected),
                other => other,
            };

            let mut puts = Vec::new();
            let mut bytes = 0;
            loop {
                match request {
                    Ok(WriterRequest::Sweep) => {
                        self.vault.save_retention_clock()?;
                        self.chores.sweep(&*self.state.view())?;
                        rewriter.wake();
                    }
                    Ok(WriterRequest::CatchUp) => self.chores.erase(),
                    Ok(WriterRequest::Put(put)) => {
                        bytes += put
                            .0
                            .iter()
                            .map(|payload| payload.plain.content.len())
                            .sum::<usize>();
                        puts.push(put);
                    }
                    Err(TryRecvError::Disconnected) if puts.is_empty() => return Ok(()),
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }

                if bytes >= WRITE_BYTES_MAX || puts.len() >= QUEUE_CAPACITY {
                    break;
                }
                request = self.requests.try_recv();
            }

            for _ in 0..=self.put_all(puts)? / PAYLOAD_BATCH_MAX {
                step = self.maintain(rewriter, step)?;
            }
        }
    }

    /// Returns the number of payloads.
    fn put_all(&self, puts: Vec<PutRequest>) -> Result<usize, VaultError> {
        if puts.is_empty() {
            return Ok(0);
        }
        let outcomes = self.vault.put_all(
            &*self.state.view(),
            puts.iter().flat_map(|(payloads, _)| payloads),
        )?;
        let mut rest = outcomes.iter().copied();
        for (payloads, done) in puts {
            // The caller may be gone.
            drop(done.send(rest.by_ref().take(payloads.len()).collect()));
        }
        Ok(outcomes.len())
    }

    fn maintain(
        &mut self,
        rewriter: &Rewriter,
        before: MaintenanceStep,
    ) -> Result<MaintenanceStep, VaultError> {
        let step = self
            .chores
            .step(&self.vault, &*self.state.view(), unix_ns())?;
        if before == MaintenanceStep::RowsGone && step != MaintenanceStep::RowsGone {
            rewriter.wake();
        }
        if step == MaintenanceStep::Counted {
            self.held.store(Arc::new(self.chores.held().clone()));
        }
        let has_backfilled = self.vault.backfill(&self.state)?;
        Ok(if step == MaintenanceStep::Nothing && has_backfilled {
            MaintenanceStep::Done
        } else {
            step
        })
    }
}

/// The background thread that compacts files after erasures, and purges expired payloads.
struct Rewriter {
    wake: SyncSender<()>,
    stopping: CancellationToken,
    thread: JoinHandle<()>,
}

impl Rewriter {
    fn start(vault: Arc<Vault>, failures: FailureReporter) -> io::Result<Self> {
        let (wake, woken) = sync_channel(1);
        let stopping = CancellationToken::new();
        let is_stopping = stopping.clone();
        let inherit_clock = clock::inheritance();

        let work = move || {
            inherit_clock();
            while woken.recv().is_ok() {
                match vault.rewrite() {
                    Ok(true) => (),
                    Ok(false) => tracing::info!(
                        "files with erased or expired payloads still exist: they will be \
                         rewritten later"
                    ),
                    Err(_) if is_stopping.is_cancelled() => return,
                    Err(error) => {
                        tracing::error!(%error, "cannot rewrite files of the payload store");
                        return failures.report((&error).into());
                    }
                }
            }
        };

        let thread = thread::Builder::new()
            .name("payload-files".to_owned())
            .spawn(work)?;
        Ok(Self {
            wake,
            stopping,
            thread,
        })
    }

    /// Wakes the thread, or schedules another pass if it is busy.
    fn wake(&self) {
        // Full: a pass is already scheduled. Closed: its error was reported.
        let _ = self.wake.try_send(());
    }

    fn stop(self, vault: &Vault) {
        self.stopping.cancel();
        drop(self.wake);
        vault.stop_rewriting();
        drop(self.thread.join());
    }
}

impl Payloads {
    /// Returns the store, for reading.
    pub fn vault(&self) -> &Arc<Vault> {
        &self.vault
    }

    pub(crate) fn approval_quota(&self) -> &ApprovalQuota {
        &self.approval_quota
    }

    /// Publishes how far this node has scanned the other nodes' payload lists.
    pub(super) fn set_repair_cursors(&self, reached: Vec<v1::PayloadReached>) {
        self.repair_cursors.store(Arc::new(reached));
    }

    /// Returns this node's last sequence number, and its repair cursor for each other node.
    pub fn progress(&self) -> v1::PayloadProgress {
        let reached = self.repair_cursors.load().to_vec();
        v1::PayloadProgress {
            incarnation: self.vault.incarnation().to_vec(),
            last: self.vault.last_number(),
            reached,
        }
    }

    /// Returns how many payloads are known to be damaged here.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    pub(super) fn set_damaged(&self, count: u64) {
        self.damaged.store(count, Ordering::Relaxed);
    }

    /// Acquires a permit for a client's request; `None` at the concurrency limit.
    pub fn admit_client(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.clients).try_acquire_owned().ok()
    }

    /// Acquires a permit for another node's request.
    pub fn admit_node(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.nodes).try_acquire_owned().ok()
    }

    /// Stores payloads, and returns the outcome of each.
    ///
    /// # Errors
    /// [`VaultError::Stopped`] when the thread has ended: the node does, too.
    pub async fn put_all(
        &self,
        payloads: Vec<VerifiedPayload>,
    ) -> Result<Vec<PutOutcome>, VaultError> {
        if payloads.is_empty() {
            return Ok(Vec::new());
        }
        let (done, outcomes) = oneshot::channel();
        self.requests
            .send(WriterRequest::Put((payloads, done)))
            .await
            .map_err(|_| VaultError::Stopped)?;
        outcomes.await.map_err(|_| VaultError::Stopped)
    }

    /// Returns the number of a tenant's expired payloads kept by holds, as of the last complete
    /// sweep.
    pub fn held(&self, tenant: &str) -> u64 {
        self.held.load().get(tenant).copied().unwrap_or(0)
    }

    /// Triggers erasures as they are applied, and a sweep whenever a minute has passed, until
    /// shutdown.
    pub async fn follow(
        self,
        mut progress: watch::Receiver<Progress>,
        shutdown: CancellationToken,
    ) {
        let clock = self.vault.retention_clock();
        let mut known = None;
        let mut swept = (clock.now(), progress.borrow().last_committed.0);
        loop {
            let now = *progress.borrow_and_update();
            let seen = (now.erasures, now.restored_size);
            if known.replace(seen) != Some(seen)
                && self.requests.send(WriterRequest::CatchUp).await.is_err()
            {
                return;
            }

            // After a sleep or a quiet hour the committed time follows the clock a moment later.
            let times = (clock.now(), now.last_committed.0);
            if times.0.abs_diff(swept.0).max(times.1.abs_diff(swept.1)) >= nanos(SWEEP_INTERVAL) {
                swept = times;
                if self.requests.send(WriterRequest::Sweep).await.is_err() {
                    return;
                }
            }

            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = progress.wait_for(|now| (now.erasures, now.restored_size) != seen) => if changed.is_err() { return },
                () = tokio::time::sleep(POLL_INTERVAL) => (),
            }
        }
    }
}
