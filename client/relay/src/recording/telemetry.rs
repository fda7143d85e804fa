//! Spools received telemetry on disk, and turns it into queued events.
//!
//! Invariants: a document stays on disk until everything in it is recorded. Events are written
//! atomically with the markers that say they were emitted.

mod content;
mod reconcile;
mod session_monitor;

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use bytes::Bytes;
use proofline_proto::v1::{self, event::Body};
use proofline_traces::{
    EmitMarker, EventContent, ExporterId, FlushOutput, InputPosition, KnownIdentity, Pseudonyms,
    Span, SpanBuffer, SpanTimeouts, TraceSource, read_json, read_senders,
};
use tokio::sync::mpsc;

use self::session_monitor::{CoverageReport, SessionMonitor, StateUpdate};
use crate::{
    clock::now_s,
    config::TenantConfig,
    delivery::progress::DeliveryProgress,
    identity::caller::Caller,
    policy::tool_maps::{ActiveMaps, ToolMaps},
    protocol::response::ApiError,
    sessions::judged_calls::CallerRecords,
    storage::{
        TenantStorage,
        fault::Fault,
        queued_event::{PROTOCOL, QueuedEvent},
        spool::{DocumentKeys, OtlpEncoding, RejectedRecords, SpooledDocument},
        store::{self, RelayStore, WriteOp},
    },
};

/// The capacity of the recorder's input queue.
const QUEUE_CAPACITY: usize = 256;
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Exporters send every five seconds, so by then other records of the same call are there.
const DUPLICATE_WAIT_S: u64 = 10;
/// A run may end hours after the calls in it.
const LINK_WAIT_S: u64 = 86_400;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// One message from the receiver to the recorder.
struct Arrival {
    caller: String,
    at_s: u64,
    /// The processes that sent it.
    from: BTreeSet<ExporterId>,
    input: TelemetryInput,
}

enum TelemetryInput {
    /// A document's number on the disk, the document without its body, and its spans.
    Spans(u64, Box<SpooledDocument>, Vec<Span>),
    /// A hook or a proxy requested a verdict on a call.
    AuthorizationRequest(Box<v1::Event>),
    /// Only shows that the processes are alive.
    Heartbeat,
}

/// Counters for the metrics and the health check.
#[derive(Debug, Default)]
pub(crate) struct TelemetryCounters {
    /// Calls that wait for their agent.
    pub(crate) unnamed: AtomicUsize,
    /// Sessions that are being monitored.
    pub(crate) watched: AtomicUsize,
    /// Messages of metrics, which are dropped.
    pub(crate) metrics: AtomicU64,
}

/// Validates and spools telemetry, and passes it to the recorder.
#[derive(Debug)]
pub(crate) struct TelemetryReceiver {
    next: AtomicU64,
    arrived: mpsc::Sender<Arrival>,
    keys: Arc<DocumentKeys>,
    pub(crate) counts: Arc<TelemetryCounters>,
}

/// The task that turns spooled telemetry into queued events.
pub(crate) struct TelemetryRecorder {
    arrived: mpsc::Receiver<Arrival>,
    counts: Arc<TelemetryCounters>,
    callers: HashMap<String, CallerTelemetry>,
    /// By caller, too.
    monitors: HashMap<String, SessionMonitor>,
    config: TenantConfig,
    maps: Arc<ToolMaps>,
    /// The maps that the callers' sources have.
    active: Arc<ActiveMaps>,
    /// Documents that cannot be decrypted, and are still on disk.
    lost: Vec<u64>,
    storage: TenantStorage,
}

/// Reconciles a caller's events with what its hooks and proxies have reported: moves them to the
/// hooks' sessions, and drops the calls that add nothing. Returns the writes to commit with the
/// remaining events.
fn reconcile(
    storage: &TenantStorage,
    caller: &str,
    taken: &mut FlushOutput,
    maps: &ActiveMaps,
) -> Vec<WriteOp> {
    let records = CallerRecords {
        store: &storage.store,
        caller,
    };
    reconcile::reconcile(
        &mut taken.events,
        records,
        &storage.content,
        maps.apply_version,
    )
}

/// One caller's mapping settings and buffered spans.
struct CallerTelemetry {
    source: TraceSource,
    live: SpanBuffer,
    agent_suffix: String,
    is_workload: bool,
}

impl CallerTelemetry {
    /// Returns the events that are due, attributed as the caller's other requests are.
    fn take(&mut self, now_s: u64, timeouts: SpanTimeouts, is_tight: bool) -> FlushOutput {
        let mut taken = self.live.take(&self.source, now_s, timeouts, is_tight);

        let events = taken.events.iter_mut();
        for attribution in events.filter_map(|mapped| mapped.event.attribution.as_mut()) {
            if let Some(agent) = &mut attribution.agent {
                agent.agent_id.push_str(&self.agent_suffix);
            }
            if let Some(initiator) = attribution.initiator.as_mut().filter(|_| self.is_workload) {
                initiator.set_kind(v1::PrincipalKind::Service);
            }
        }
        taken
    }
}

impl TelemetryReceiver {
    /// Resumes from the state on disk.
    pub(crate) fn open(
        config: &TenantConfig,
        maps: &Arc<ToolMaps>,
        storage: TenantStorage,
    ) -> Result<(Self, TelemetryRecorder)> {
        let keys = Arc::clone(&storage.document_keys);
        let records = Arc::clone(&storage.store);
        let (sender, arrived) = mpsc::channel(QUEUE_CAPACITY);
        let counts = Arc::new(TelemetryCounters::default());
        let mut recorder = TelemetryRecorder {
            arrived,
            counts: Arc::clone(&counts),
            callers: HashMap::new(),
            monitors: HashMap::new(),
            config: config.clone(),
            maps: Arc::clone(maps),
            active: maps.active(),
            lost: Vec::new(),
            storage,
        };

        let store::StoredTelemetry {
            documents,
            marks,
            watches,
        } = records.telemetry()?;
        let next = documents.last().map_or(1, |(number, _)| number + 1);

        keys.retain(&documents.iter().map(|(number, _)| *number).collect());
        for (number, sealed) in documents {
            let Some(document) = keys.unseal(number, &sealed)? else {
                tracing::error!(
                    number,
                    "a document of telemetry is lost: its key is missing from `telemetry-keys`"
                );
                recorder.lost.push(number);
                continue;
            };

            let (spans, from, _) = document.read()?;
            recorder.ingest(Arrival {
                caller: document.caller.clone(),
                at_s: document.received_s,
                from,
                input: TelemetryInput::Spans(number, document.into(), spans),
            });
        }

        // Markers are restored after the documents, which create the callers' buffers.
        for (key, value) in marks {
            let Some((caller, key)) = split_key(&key) else {
                continue;
            };
            let telemetry = std::str::from_utf8(caller)
                .ok()
                .and_then(|caller| recorder.callers.get_mut(caller));
            if let Some((telemetry, mark)) = telemetry.zip(EmitMarker::from_bytes(key, &value)) {
                telemetry.live.restore(mark);
            }
        }

        for (key, value) in watches {
            let Some((caller, key)) = split_key(&key) else {
                continue;
            };
            recorder
                .monitors
                .entry(String::from_utf8_lossy(caller).into_owned())
                .or_default()
                .restore(key, &value);
        }

        let receiver = Self {
            next: AtomicU64::new(next),
            arrived: sender,
            keys,
            counts,
        };
        Ok((receiver, recorder))
    }

    /// Takes note of the processes that send metrics. What they measure is dropped.
    pub(crate) async fn receive_metrics(
        &self,
        caller: &Caller,
        form: OtlpEncoding,
        body: &[u8],
    ) -> Result<(), ApiError> {
        let from = match form {
            OtlpEncoding::Json => {
                read_json(&String::from_utf8_lossy(body), InputPosition::default())
                    .map(|document| document.instances)
            }
            OtlpEncoding::Protobuf => read_senders(body),
        };
        let from = from.map_err(|error| ApiError::invalid("body", error.to_string()))?;

        self.counts.metrics.fetch_add(1, Ordering::Relaxed);
        self.record_input(caller, from, TelemetryInput::Heartbeat)
            .await;
        Ok(())
    }

    /// Notes an authorization request from a hook or a proxy, which thereby covers the session.
    pub(crate) async fn record_authorization(
        &self,
        caller: &Caller,
        via: &'static str,
        event: v1::Event,
    ) {
        let from = BTreeSet::from([session_monitor::gate_instance(via)]);
        let input = TelemetryInput::AuthorizationRequest(Box::new(event));
        self.record_input(caller, from, input).await;
    }

    async fn record_input(
        &self,
        caller: &Caller,
        from: BTreeSet<ExporterId>,
        input: TelemetryInput,
    ) {
        let arrival = Arrival {
            caller: caller.name().to_owned(),
            at_s: now_s(),
            from,
            input,
        };

        // This fails only at shutdown, and the next start reads what is on the disk.
        let _ = self.arrived.send(arrival).await;
    }

    /// Receives a document. On return it is on disk.
    pub(crate) async fn receive(
        &self,
        caller: &Caller,
        form: OtlpEncoding,
        body: Bytes,
        records: &RelayStore,
    ) -> Result<RejectedRecords, ApiError> {
        let document = SpooledDocument::new(caller, form, body);
        let (spans, from, refused) = document
            .read()
            .map_err(|error| ApiError::invalid("body", error.to_string()))?;
        if spans.is_empty() {
            self.record_input(caller, from, TelemetryInput::Heartbeat)
                .await;
            return Ok(refused);
        }

        records.check_disk(document.body.len())?;
        // One document may be larger than a small queue.
        records.check_queue(1)?;

        // The key is synced first: a document whose key is lost cannot be read.
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let spooling = async {
            let disk_fault =
                |error: std::io::Error| Fault::from_disk_error(&error, Some(error.kind()));
            let row = self.keys.seal(number, &document).map_err(disk_fault)?;
            self.keys.sync_key(number).await.map_err(disk_fault)?;
            records.write(vec![WriteOp::Document(number, row)]).await
        };
        spooling.await.inspect_err(|_| self.keys.destroy(number))?;

        let without_body = SpooledDocument {
            body: Bytes::new(),
            ..document
        };
        let input = TelemetryInput::Spans(number, without_body.into(), spans);
        self.record_input(caller, from, input).await;
        Ok(refused)
    }
}

/// Queues the events of all telemetry on the disk now, without waiting for further spans.
pub(crate) async fn drain(config: &TenantConfig, storage: TenantStorage) -> Result<()> {
    let (_, mut recorder) =
        TelemetryReceiver::open(config, &ToolMaps::open(config, &storage.store)?, storage)?;

    for (caller, telemetry) in &mut recorder.callers {
        let mut has_more = true;
        while has_more {
            let no_waiting = SpanTimeouts {
                others_s: 0,
                agent_s: 0,
                link_s: 0,
            };
            let mut taken = telemetry.take(now_s(), no_waiting, true);
            has_more = taken.has_more;

            let matches = reconcile(&recorder.storage, caller, &mut taken, &recorder.active);
            TelemetryBatch::new(caller, taken, Vec::new(), Vec::new(), matches)
                .write(&recorder.storage, &recorder.active)
                .await?;
        }
    }
    Ok(())
}

impl TelemetryRecorder {
    /// Queues events as they become due, passes them to `queued`, and never returns. The next start
    /// records what is left.
    pub(crate) async fn run(
        mut self,
        progress: Arc<DeliveryProgress>,
        queued: impl Fn(&[v1::Event]),
    ) {
        self.storage
            .store
            .write_best_effort(self.lost.drain(..).map(WriteOp::RemoveDocument).collect())
            .await;

        let mut ticks = tokio::time::interval(FLUSH_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(arrived) = self.arrived.recv() => self.ingest(arrived),
                _ = ticks.tick() => if self.flush(&progress, &queued).await { ticks.reset_immediately() },
            }
        }
    }

    fn ingest(&mut self, arrival: Arrival) {
        let Arrival {
            caller,
            at_s,
            from,
            input,
        } = arrival;

        let monitor = self.monitors.entry(caller).or_default();
        let is_heartbeat = matches!(input, TelemetryInput::Heartbeat);
        for process in &from {
            monitor.record_message(*process, at_s, is_heartbeat);
        }

        let (number, document, spans) = match input {
            TelemetryInput::Spans(number, document, spans) => (number, *document, spans),
            TelemetryInput::AuthorizationRequest(event) => {
                for process in &from {
                    monitor.record_event(&event, *process, at_s);
                }
                return;
            }
            TelemetryInput::Heartbeat => return,
        };

        let config = &self.config;
        let telemetry = self
            .callers
            .entry(document.caller.clone())
            .or_insert_with(|| CallerTelemetry {
                source: TraceSource {
                    tenant_id: config.id.clone(),
                    issuer: String::new(),
                    vantage: config.vantage,
                    pseudonyms: Pseudonyms::AsGiven,
                    tools: self.active.tools.clone(),
                    own: KnownIdentity::default(),
                },
                live: SpanBuffer::default(),
                agent_suffix: document.agent_suffix,
                is_workload: false,
            });

        // The newest document sets the identity: older ones may have come under another
        // configuration.
        telemetry.source.own = KnownIdentity {
            person: document.person,
            agent: document.agent,
        };
        telemetry.source.issuer = document.issuer;
        telemetry.is_workload = document.is_workload;
        telemetry.live.push(number, spans, document.received_s);
    }

    /// Queues the events that are due, and returns whether more are due.
    async fn flush(&mut self, progress: &DeliveryProgress, queued: &impl Fn(&[v1::Event])) -> bool {
        let is_known = self.maps.is_known();
        let active = self.maps.active();
        if !Arc::ptr_eq(&active, &self.active) {
            for telemetry in self.callers.values_mut() {
                telemetry.source.tools = active.tools.clone();
            }
            self.active = active;
        }

        let timeouts = SpanTimeouts {
            others_s: DUPLICATE_WAIT_S.min(self.config.agent_within_s),
            agent_s: self.config.agent_within_s,
            link_s: LINK_WAIT_S,
        };
        let now = now_s();
        // Half of the queue's capacity is reserved for events.
        let is_tight = self.storage.store.is_half_full();

        let mut unnamed = 0;
        let mut watched = 0;
        let mut has_more = false;
        for (caller, monitor) in &mut self.monitors {
            let mut taken = FlushOutput::default();
            if let Some(telemetry) = self.callers.get_mut(caller) {
                // Without a configured map calls would look harmless, so spans wait for it.
                if is_known && self.active.missing.is_none() {
                    taken = tokio::task::block_in_place(|| telemetry.take(now, timeouts, is_tight));
                }
                unnamed += telemetry.live.waiting();
            }
            has_more |= taken.has_more;

            // Reconcile first, so that the monitor sees the sessions that the log will have.
            let matches = tokio::task::block_in_place(|| {
                reconcile(&self.storage, caller, &mut taken, &self.active)
            });
            for mapped in &taken.events {
                monitor.record_event(&mapped.event, mapped.instance, now);
            }

            let is_refused =
                |session: &str| progress.rejected(&watch_id(caller, session)).is_some();
            let (reports, state_updates) =
                monitor.due_reports(caller, now, self.config.silent_after_s, is_refused);
            watched += monitor.len();
            let coverage = reports
                .into_iter()
                .map(|report| coverage_event(report, caller, &self.config))
                .collect();

            let mut batch = TelemetryBatch::new(caller, taken, coverage, state_updates, matches);
            while let Err(fault) = batch.write(&self.storage, &self.active).await {
                tracing::warn!(caller, "telemetry waits for the disk: {fault}");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            queued(&batch.events);
        }

        self.counts.unnamed.store(unnamed, Ordering::Relaxed);
        self.counts.watched.store(watched, Ordering::Relaxed);
        has_more
    }
}

/// The request id under which the ledger's rejection of a coverage event is looked up.
fn watch_id(caller: &str, session: &str) -> String {
    format!("{caller}/watch/{session}")
}

/// Builds the annotation event of a coverage report.
fn coverage_event(report: CoverageReport, caller: &str, config: &TenantConfig) -> v1::Event {
    let request_id = watch_id(caller, &report.session.session_id);
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        tenant_id: config.id.clone(),
        observed_unix_ns: report.at_unix_ns,
        vantage: config.vantage.into(),
        session: Some(report.session),
        attribution: report.attribution,
        correlation: Some(v1::Correlation {
            protocol: PROTOCOL.to_owned(),
            request_id,
            ..Default::default()
        }),
        body: Some(Body::Annotation(report.watch.to_annotation())),
        ..Default::default()
    }
}

/// Events of one caller's telemetry, with the markers that say they were emitted.
struct TelemetryBatch<'a> {
    caller: &'a str,
    /// The events that are still to be filtered, with their content.
    mapped: VecDeque<(v1::Event, Vec<EventContent>)>,
    events: Vec<v1::Event>,
    output: FlushOutput,
    state_updates: Vec<StateUpdate>,
    /// Which calls of hooks these events are reports of.
    matches: Vec<WriteOp>,
}

impl<'a> TelemetryBatch<'a> {
    fn new(
        caller: &'a str,
        mut taken: FlushOutput,
        coverage: Vec<v1::Event>,
        state_updates: Vec<StateUpdate>,
        matches: Vec<WriteOp>,
    ) -> Self {
        for trouble in &taken.troubles {
            tracing::warn!(
                caller,
                span = trouble.span,
                "cannot record telemetry: {}",
                trouble.fault
            );
        }

        let mapped = std::mem::take(&mut taken.events)
            .into_iter()
            .map(|mapped| (mapped.event, mapped.content));
        let coverage = coverage.into_iter().map(|event| (event, Vec::new()));
        let mapped = mapped.chain(coverage).collect();

        Self {
            caller,
            mapped,
            events: Vec::new(),
            output: taken,
            state_updates,
            matches,
        }
    }

    /// After a failure, a retry continues where this call stopped.
    async fn write(&mut self, storage: &TenantStorage, maps: &ActiveMaps) -> Result<(), Fault> {
        while let Some((event, parts)) = self.mapped.front() {
            let mut event = event.clone();
            content::resolve_paths(&mut event, parts, self.caller, &maps.tools, &storage.store)?;
            maps.name_in(&mut event);
            self.events.extend(content::prepare(
                event,
                parts,
                self.caller,
                &storage.content,
                &storage.store,
            )?);
            self.mapped.pop_front();
        }

        // The content is synced first, so that a crash leaves no event without it.
        let Self {
            caller,
            events,
            output: taken,
            state_updates,
            ..
        } = &*self;
        if events.iter().any(|event| !event.payloads.is_empty()) {
            storage
                .content
                .queue
                .sync()
                .await
                .map_err(|error| Fault::from_disk_error(&error, Some(error.kind())))?;
        }

        let marks = taken.marks.iter().map(|mark| {
            let (key, value) = mark.to_bytes();
            WriteOp::Mark(prefixed_key(caller, &key), value)
        });
        let unmark = |trace: &proofline_traces::TraceId| {
            let [from, to] =
                [0, u8::MAX].map(|fill| prefixed_key(caller, &[&trace.0[..], &[fill; 9]].concat()));
            WriteOp::Unmark(from, to)
        };
        let events = events
            .iter()
            .map(|event| WriteOp::event(&QueuedEvent::new(event)));
        let done = taken.traces.iter().map(unmark).chain(
            taken
                .documents
                .iter()
                .map(|number| WriteOp::RemoveDocument(*number)),
        );
        let watches = state_updates
            .iter()
            .map(|(key, value)| WriteOp::Watch(prefixed_key(caller, key), value.clone()));

        let writes: Vec<_> = events
            .chain(marks)
            .chain(watches)
            .chain(self.matches.iter().cloned())
            .chain(done)
            .collect();
        if !writes.is_empty() {
            storage.store.write(writes).await?;
        }

        // Until that write, a restart needs the keys to read the documents again.
        for number in &taken.documents {
            storage.document_keys.destroy(*number);
        }
        Ok(())
    }
}

/// Puts a caller in front of a key.
fn prefixed_key(caller: &str, key: &[u8]) -> Vec<u8> {
    [caller.as_bytes(), &[0], key].concat()
}

fn split_key(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = key.iter().position(|byte| *byte == 0)?;
    let (caller, rest) = key.split_at(at);
    Some((caller, rest.split_first()?.1))
}
