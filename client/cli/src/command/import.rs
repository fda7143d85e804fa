//! `proofline import otlp`

mod dry_run;
mod report;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use indicatif::ProgressBar;
use proofline_client::{AppendError, Collector, SourceEvent, SourceKey};
use proofline_traces::{Mapped, Own, Pseudonyms, Source, Trace};

use self::report::Report;
use crate::{
    arguments::{OtlpArguments, Subjects},
    connection::Connection,
    exit::Exit,
    lane::tell_of_loss,
    otlp::{
        content::{PayloadStore, pseudonyms},
        incoming::Incoming,
    },
    output::Answer,
    progress,
};

/// Events that are signed together: enough that a signature and an fsync each weigh little.
const BATCH_EVENTS: usize = 512;
/// How long an event waits for others to be signed with it when the input pauses.
const LINGER: Duration = Duration::from_millis(200);

pub(super) async fn run(arguments: OtlpArguments, connect: impl Fn() -> Result<Connection>) -> Result<Answer> {
    if arguments.dry_run {
        return dry_run::run(&arguments, connect().ok().as_ref()).await;
    }
    let connection = connect()?;
    let since = Instant::now();
    let mut import = Import::new(&arguments, &connection)?;
    if !arguments.new_journal && import.collector.is_behind_its_lane().await? {
        bail!(
            "the ledger has batches of collector {:?}, lane {}, that the journal in {} does not cover: it is new, or an old copy, and their \
             spans would be imported again. Give the directory of the earlier runs with --journals, or --new-journal to import all the same",
            arguments.lane.named(&connection)?.id,
            arguments.lane.lane,
            arguments.lane.journals(&connection).display(),
        );
    }
    match import.collector.follow().await {
        Ok(followed) => import.report.appended.add(&followed),
        Err(error) => return Err(anyhow::Error::from(error).context("nothing was imported")),
    }
    let ended = import.import_all(&arguments).await;
    tell_of_loss(&import.collector);
    import.report.appended.add(&import.collector.take_untold());
    import.progress.finish_and_clear();
    let answer = import.report.answer(since);
    Ok(match ended {
        Ok(()) => match import.collector.close().await {
            Ok(_) => import.report.judge(answer),
            Err(error) => {
                answer.failing(anyhow::Error::from(error).context("every event is in the log, but closing the lane got no answer"))
            }
        },
        // Nothing was done, so there is nothing to tell.
        Err(error) if import.report.appended.is_empty() && import.collector.waiting() == 0 => return Err(error),
        Err(error) => {
            let waiting = match (import.collector.waiting_events(), error.downcast_ref()) {
                (0, _) | (_, Some(AppendError::Journal(_))) => String::new(),
                (events, _) => format!("{events} events wait in the journal; "),
            };
            answer.failing(error.context(format!("{waiting}fix this, then repeat the import: it continues where this one ended")))
        }
    })
}

/// An import under way.
struct Import {
    collector: Collector,
    source: Source,
    payloads: Option<PayloadStore>,
    batch: Vec<SourceEvent>,
    report: Report,
    progress: ProgressBar,
}

/// Puts together what stands for all events.
fn source(arguments: &OtlpArguments, pseudonyms: Pseudonyms) -> Result<Source> {
    Ok(Source {
        tenant_id: arguments.tenant.clone().unwrap_or_default(),
        issuer: arguments.issuer.clone().unwrap_or_default(),
        vantage: arguments.vantage.into(),
        pseudonyms,
        tools: arguments.map.load()?,
        own: Own::default(),
    })
}

impl Import {
    fn new(arguments: &OtlpArguments, connection: &Connection) -> Result<Self> {
        let collector = arguments.lane.open(connection)?;
        let pseudonyms = match arguments.subjects {
            Subjects::AsGiven => Pseudonyms::AsGiven,
            Subjects::Pseudonym => {
                let beside = || arguments.lane.journals(connection).join("pseudonym.key");
                pseudonyms(&arguments.pseudonym_key.clone().unwrap_or_else(beside))?
            }
        };
        Ok(Self {
            collector,
            source: source(arguments, pseudonyms)?,
            payloads: arguments.payloads.as_deref().map(PayloadStore::open).transpose()?,
            batch: Vec::new(),
            report: Report::default(),
            progress: progress::counter("events"),
        })
    }

    /// On return: everything that could be read is in the log.
    async fn import_all(&mut self, arguments: &OtlpArguments) -> Result<()> {
        let mut incoming = Incoming::open(&arguments.files, &self.progress).await?;
        let read = self.read_all(&mut incoming).await;
        if read.as_ref().err().is_some_and(|error| Exit::of(error) == Exit::Unreachable) {
            return read;
        }
        // What came through before is told, whatever comes behind it.
        self.report.appended.add(&self.collector.take_untold());
        self.send().await?;
        self.progress.set_message("waiting for the last receipts");
        self.report.appended.add(&self.collector.flush().await?);
        if !arguments.map.tools.is_empty() && self.report.appended.known > 0 {
            anstream::eprintln!(
                "note: {} events were in the log before, and stay as they were: a new --tools does not change them",
                self.report.appended.known
            );
        }
        read
    }

    async fn read_all(&mut self, incoming: &mut Incoming) -> Result<()> {
        loop {
            let trace = tokio::select! {
                trace = incoming.next() => trace,
                driven = self.collector.drive() => {
                    self.report.appended.add(&driven?);
                    continue;
                }
                () = tokio::time::sleep(LINGER), if !self.batch.is_empty() => {
                    self.send().await?;
                    continue;
                }
            };
            let is_last = trace.is_none();
            if let Some(trace) = trace {
                self.take(trace, incoming).await?;
            }
            self.report.tell(std::mem::take(&mut incoming.problems), &self.progress);
            if is_last {
                return Ok(());
            }
        }
    }

    async fn take(&mut self, trace: Trace, incoming: &mut Incoming) -> Result<()> {
        let mapped = self.source.map(trace);
        self.report.mapped += mapped.summary;
        incoming.report(mapped.troubles);
        let was_imported_by_first_release = mapped.events.iter().any(|it| self.collector.knows(&first_key(it)));
        for event in mapped.events {
            self.progress.inc(1);
            let is_known = self.collector.knows(&key(&event))
                || (was_imported_by_first_release && (!event.is_of_first_release || self.collector.knows(&first_key(&event))));
            if is_known {
                // Known events get no new salts: what is in the log is opened with the first ones.
                self.report.appended.known += 1;
            } else {
                self.take_event(event).await?;
            }
        }
        Ok(())
    }

    async fn take_event(&mut self, mapped: Mapped) -> Result<()> {
        let source = key(&mapped);
        let Mapped { mut event, content, .. } = mapped;
        if let Some(payloads) = self.payloads.as_mut().filter(|_| !content.is_empty()) {
            payloads.commit(&mut event, &content)?;
            self.report.committed += content.len() as u64;
        }
        self.batch.push(SourceEvent::read_from(source, &event));
        if self.batch.len() >= BATCH_EVENTS { self.send().await } else { Ok(()) }
    }

    async fn send(&mut self) -> Result<()> {
        if let Some(payloads) = &mut self.payloads {
            payloads.sync()?;
        }
        let appended = self.collector.enqueue(std::mem::take(&mut self.batch)).await?;
        self.report.appended.add(&appended);
        Ok(())
    }
}

/// Names what an event was made of.
fn key(of: &Mapped) -> SourceKey {
    SourceKey::of("trace", &[&of.trace.0, &of.span.0, of.moment.name()])
}

/// Names it as the first release did, which read traces in another way: its events stay as they are, and none comes beside them.
fn first_key(of: &Mapped) -> SourceKey {
    SourceKey::of("otel", &[&of.trace.0, &of.span.0, of.moment.name()])
}
