//! Spools received telemetry on disk, and turns it into queued events.
//!
//! Invariants: a document stays on disk until everything in it is recorded. Events are written atomically with the markers that say they
//! were emitted.

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use proofline_proto::v1::{self, event::Body};
use proofline_traces::{
    Document, Instance, Live, Mark, Own, Patience, Place, Pseudonyms, Source, Span, Taken, ToolMap, Unreadable, read_json, read_protobuf,
    read_senders,
};
use prost::Message as _;
use tokio::sync::mpsc;

use crate::{
    addresses::Addresses,
    answer::Problem,
    caller::{Caller, has},
    config::{TenantConfig, tools},
    event::{PROTOCOL, Prepared, now_s},
    fault::Fault,
    progress::Progress,
    records::{self, Records, Write},
    watching::{self, Kept, Said, Watching},
};

/// The capacity of the recorder's input queue.
const QUEUE: usize = 256;
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Exporters send every five seconds, so by then other records of the same call are there.
const OTHERS_S: u64 = 10;
/// A run may end hours after the calls in it.
const LINK_S: u64 = 86_400;
const PAUSE: Duration = Duration::from_secs(1);

/// The encoding of an OTLP document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Json,
    Protobuf,
}

/// A telemetry document on disk, with its caller's configuration at the time.
#[derive(Clone, PartialEq, prost::Message)]
struct Heard {
    #[prost(string, tag = "1")]
    caller: String,
    #[prost(string, optional, tag = "2")]
    person: Option<String>,
    #[prost(string, tag = "3")]
    issuer: String,
    #[prost(string, optional, tag = "4")]
    agent: Option<String>,
    /// The agents that it may name.
    #[prost(string, repeated, tag = "5")]
    agents: Vec<String>,
    #[prost(bool, tag = "6")]
    is_json: bool,
    #[prost(uint64, tag = "7")]
    received_s: u64,
    #[prost(bytes = "bytes", tag = "8")]
    body: Bytes,
}

/// How many records of a document were rejected, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) count: u64,
    pub(crate) why: String,
}

/// One message from the receiver to the recorder.
struct Arrived {
    caller: String,
    at_s: u64,
    /// The processes that sent it.
    from: BTreeSet<Instance>,
    told: Told,
}

enum Told {
    /// Its number on the disk, without its text, and the spans in it.
    Spans(u64, Heard, Vec<Span>),
    /// A hook or a proxy requested a verdict on a call.
    Asked(Box<v1::Event>),
    /// Only shows that the processes are alive.
    Nothing,
}

/// Counters for the metrics and the health check.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Calls that wait for their agent.
    pub(crate) unnamed: AtomicUsize,
    /// Sessions that are being monitored.
    pub(crate) watched: AtomicUsize,
    /// Messages of metrics, which are dropped.
    pub(crate) metrics: AtomicU64,
}

/// Validates and spools telemetry, and passes it to the recorder.
#[derive(Debug)]
pub(crate) struct Telemetry {
    next: AtomicU64,
    arrived: mpsc::Sender<Arrived>,
    pub(crate) counts: Arc<Counts>,
}

/// The task that turns spooled telemetry into queued events.
pub(crate) struct Teller {
    arrived: mpsc::Receiver<Arrived>,
    counts: Arc<Counts>,
    speakers: HashMap<String, Speaker>,
    /// By caller, too.
    watching: HashMap<String, Watching>,
    config: TenantConfig,
    tools: ToolMap,
    addresses: Addresses,
    records: Arc<Records>,
}

/// One caller's mapping settings and buffered spans.
struct Speaker {
    source: Source,
    live: Live,
}

impl Heard {
    fn new(caller: &Caller, form: Form, body: Bytes) -> Self {
        Self {
            caller: caller.name().to_owned(),
            person: caller.own_person().map(str::to_owned),
            issuer: caller.issuer().to_owned(),
            agent: caller.only_agent().map(str::to_owned),
            agents: caller.agents().to_vec(),
            is_json: form == Form::Json,
            received_s: now_s(),
            body,
        }
    }

    /// Reads the spans whose agents the caller may name, and who sent them.
    fn read(&self) -> Result<(Vec<Span>, BTreeSet<Instance>, Refused), Unreadable> {
        let Document { spans, troubles, instances, .. } = match self.is_json {
            true => read_json(&String::from_utf8_lossy(&self.body), Place::default())?,
            false => read_protobuf(&self.body, Place::default())?,
        };
        let why = troubles.first().map(|it| format!("{}: {}", it.span, it.fault)).unwrap_or_default();
        let mut refused = Refused { count: troubles.len() as u64, why };
        let is_own = |mut span: Span| {
            if self.agent.is_some() {
                span.forget_service();
            }
            span
        };
        let may_say = |span: &Span| {
            let acts_as_own = self.agent.is_some() && span.sub_agent().is_some();
            let foreign = span.agent().filter(|agent| !acts_as_own && !has(&self.agents, agent));
            if let Some(agent) = &foreign {
                refused.count += 1;
                refused.why = format!("caller {:?} may not name the agent {agent:?}: `agents` in the relay's configuration", self.caller);
            }
            foreign.is_none()
        };
        let spans = spans.into_iter().map(is_own).filter(may_say).collect();
        Ok((spans, instances, refused))
    }
}

impl Telemetry {
    /// Resumes from the state on disk.
    pub(crate) fn open(config: &TenantConfig, directory: &Path, records: &Arc<Records>) -> Result<(Self, Teller)> {
        let (sender, arrived) = mpsc::channel(QUEUE);
        let counts = Arc::new(Counts::default());
        let mut recorder = Teller {
            arrived,
            counts: Arc::clone(&counts),
            speakers: HashMap::new(),
            watching: HashMap::new(),
            config: config.clone(),
            tools: tools(config)?,
            addresses: Addresses::open(&directory.join("pseudonym.key"))?,
            records: Arc::clone(records),
        };
        let records::Telemetry { documents, marks, watches } = records.telemetry()?;
        let next = documents.last().map_or(1, |(number, _)| number + 1);
        for (number, document) in documents {
            let heard = Heard::decode(document.as_slice()).context("a document of telemetry is damaged")?;
            let (spans, from, _) = heard.read()?;
            recorder.take(Arrived { caller: heard.caller.clone(), at_s: heard.received_s, from, told: Told::Spans(number, heard, spans) });
        }
        for (key, value) in marks {
            let Some((caller, key)) = parted(&key) else { continue };
            let speaker = std::str::from_utf8(caller).ok().and_then(|caller| recorder.speakers.get_mut(caller));
            if let Some((speaker, mark)) = speaker.zip(Mark::from_bytes(key, &value)) {
                speaker.live.restore(mark);
            }
        }
        for (key, value) in watches {
            let Some((caller, key)) = parted(&key) else { continue };
            recorder.watching.entry(String::from_utf8_lossy(caller).into_owned()).or_default().restore(key, &value);
        }
        Ok((Self { next: AtomicU64::new(next), arrived: sender, counts }, recorder))
    }

    /// Takes note of the processes that send metrics. What they measure is dropped.
    pub(crate) async fn hear_metrics(&self, caller: &Caller, form: Form, body: &[u8]) -> Result<(), Problem> {
        let from = match form {
            Form::Json => read_json(&String::from_utf8_lossy(body), Place::default()).map(|it| it.instances),
            Form::Protobuf => read_senders(body),
        };
        let from = from.map_err(|error| Problem::invalid("body", error.to_string()))?;
        self.counts.metrics.fetch_add(1, Ordering::Relaxed);
        self.note(caller, from, Told::Nothing).await;
        Ok(())
    }

    /// Notes an authorization request from a hook or a proxy, which thereby covers the session.
    pub(crate) async fn hear_question(&self, caller: &Caller, via: &'static str, event: v1::Event) {
        self.note(caller, BTreeSet::from([watching::asking(via)]), Told::Asked(Box::new(event))).await;
    }

    async fn note(&self, caller: &Caller, from: BTreeSet<Instance>, input: Told) {
        // The relay ends: the next start reads what is on the disk.
        let _ = self.arrived.send(Arrived { caller: caller.name().to_owned(), at_s: now_s(), from, told: input }).await;
    }

    /// Receives a document. On return it is on disk.
    pub(crate) async fn hear(&self, caller: &Caller, form: Form, body: Bytes, records: &Records) -> Result<Refused, Problem> {
        let heard = Heard::new(caller, form, body);
        let (spans, from, refused) = heard.read().map_err(|error| Problem::invalid("body", error.to_string()))?;
        if spans.is_empty() {
            self.note(caller, from, Told::Nothing).await;
            return Ok(refused);
        }
        records.check_disk(heard.body.len())?;
        // One document may be larger than a small queue.
        records.check_queue(1)?;
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        records.write(vec![Write::Document(number, heard.encode_to_vec())]).await?;
        self.note(caller, from, Told::Spans(number, Heard { body: Bytes::new(), ..heard }, spans)).await;
        Ok(refused)
    }
}

/// Queues the events of all telemetry on the disk now, without waiting for further spans.
pub(crate) async fn drain(config: &TenantConfig, directory: &Path, records: &Arc<Records>) -> Result<()> {
    let (_, mut recorder) = Telemetry::open(config, directory, records)?;
    for (caller, speaker) in &mut recorder.speakers {
        let mut has_more = true;
        while has_more {
            let taken = speaker.live.take(&speaker.source, now_s(), Patience { others_s: 0, agent_s: 0, link_s: 0 }, true);
            has_more = taken.has_more;
            Batch::new(caller, taken, Vec::new(), Vec::new(), &recorder.addresses).write(records).await?;
        }
    }
    Ok(())
}

impl Teller {
    /// Queues events as they become due, passes them to `queued`, and never returns. The next start records what is left.
    pub(crate) async fn run(mut self, progress: Arc<Progress>, queued: impl Fn(&[v1::Event])) {
        let mut ticks = tokio::time::interval(LOOK_EVERY);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(arrived) = self.arrived.recv() => self.take(arrived),
                _ = ticks.tick() => if self.tell(&progress, &queued).await { ticks.reset_immediately() },
            }
        }
    }

    fn take(&mut self, Arrived { caller, at_s, from, told }: Arrived) {
        let watching = self.watching.entry(caller).or_default();
        from.iter().for_each(|process| watching.hear(*process, at_s, matches!(told, Told::Nothing)));
        let (number, heard, spans) = match told {
            Told::Spans(number, heard, spans) => (number, heard, spans),
            Told::Asked(event) => return from.iter().for_each(|process| watching.see(&event, *process, at_s)),
            Told::Nothing => return,
        };
        let config = &self.config;
        let speaker = self.speakers.entry(heard.caller.clone()).or_insert_with(|| Speaker {
            source: Source {
                tenant_id: config.id.clone(),
                issuer: String::new(),
                vantage: config.vantage,
                pseudonyms: Pseudonyms::AsGiven,
                tools: self.tools.clone(),
                own: Own::default(),
            },
            live: Live::default(),
        });
        // As the configuration says now: what is on the disk may have come under another.
        speaker.source.own = Own { person: heard.person, agent: heard.agent };
        speaker.source.issuer = heard.issuer;
        speaker.live.push(number, spans, heard.received_s);
    }

    /// Queues the events that are due, and returns whether more are due.
    async fn tell(&mut self, progress: &Progress, queued: &impl Fn(&[v1::Event])) -> bool {
        let timeouts = Patience { others_s: OTHERS_S.min(self.config.agent_within_s), agent_s: self.config.agent_within_s, link_s: LINK_S };
        // Half of the queue's capacity is reserved for events.
        let (now, is_tight) = (now_s(), self.records.is_half_full());
        let (mut unnamed, mut watched, mut has_more) = (0, 0, false);
        for (caller, watching) in &mut self.watching {
            let taken = self.speakers.get_mut(caller).map(|speaker| {
                let taken = tokio::task::block_in_place(|| speaker.live.take(&speaker.source, now, timeouts, is_tight));
                unnamed += speaker.live.waiting();
                taken
            });
            let taken = taken.unwrap_or_default();
            has_more |= taken.has_more;
            taken.events.iter().for_each(|it| watching.see(&it.event, it.instance, now));
            let is_refused = |session: &str| progress.rejected(&watch_id(caller, session)).is_some();
            let (said, kept) = watching.tell(caller, now, self.config.silent_after_s, is_refused);
            watched += watching.len();
            let words = said.into_iter().map(|said| word(said, caller, &self.config)).collect();
            let batch = Batch::new(caller, taken, words, kept, &self.addresses);
            while let Err(fault) = batch.write(&self.records).await {
                tracing::warn!(caller, "telemetry waits for the disk: {fault}");
                tokio::time::sleep(PAUSE).await;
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
fn word(report: Said, caller: &str, config: &TenantConfig) -> v1::Event {
    let request_id = watch_id(caller, &report.session.session_id);
    v1::Event {
        event_id: uuid::Uuid::now_v7().as_bytes().to_vec(),
        tenant_id: config.id.clone(),
        observed_unix_ns: report.at_unix_ns,
        vantage: config.vantage.into(),
        session: Some(report.session),
        attribution: report.by,
        correlation: Some(v1::Correlation { protocol: PROTOCOL.to_owned(), request_id, ..Default::default() }),
        body: Some(Body::Annotation(report.watch.to_annotation())),
        ..Default::default()
    }
}

/// Events of one caller's telemetry, with the markers that say they were emitted.
struct Batch<'a> {
    caller: &'a str,
    events: Vec<v1::Event>,
    taken: Taken,
    kept: Vec<Kept>,
}

impl<'a> Batch<'a> {
    fn new(caller: &'a str, mut taken: Taken, words: Vec<v1::Event>, kept: Vec<Kept>, addresses: &Addresses) -> Self {
        for trouble in &taken.troubles {
            tracing::warn!(caller, span = trouble.span, "cannot record telemetry: {}", trouble.fault);
        }
        let events = std::mem::take(&mut taken.events).into_iter().map(|it| it.event).chain(words);
        let hide = |event| addresses.hide(event).inspect_err(|error| tracing::warn!(caller, "cannot record telemetry: {error:#}")).ok();
        Self { caller, events: events.filter_map(hide).collect(), taken, kept }
    }

    async fn write(&self, records: &Records) -> Result<(), Fault> {
        let Self { caller, events, taken, kept } = self;
        let marks = taken.marks.iter().map(|mark| {
            let (key, value) = mark.to_bytes();
            Write::Mark(joined(caller, &key), value)
        });
        let unmark = |trace: &proofline_traces::TraceId| {
            let [from, to] = [0, u8::MAX].map(|fill| joined(caller, &[&trace.0[..], &[fill; 9]].concat()));
            Write::Unmark(from, to)
        };
        let events = events.iter().map(|event| Write::event(&Prepared::new(event)));
        let done = taken.traces.iter().map(unmark).chain(taken.documents.iter().map(|number| Write::Told(*number)));
        let watches = kept.iter().map(|(key, value)| Write::Watch(joined(caller, key), value.clone()));
        let writes: Vec<_> = events.chain(marks).chain(watches).chain(done).collect();
        if writes.is_empty() { Ok(()) } else { records.write(writes).await }
    }
}

/// Puts a caller in front of a key.
fn joined(caller: &str, key: &[u8]) -> Vec<u8> {
    [caller.as_bytes(), &[0], key].concat()
}

fn parted(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = key.iter().position(|byte| *byte == 0)?;
    let (caller, rest) = key.split_at(at);
    Some((caller, rest.split_first()?.1))
}
