//! `proofline event import`

pub(crate) mod arguments;
mod audit;
mod dry_run;
mod history;
mod privacy;
mod reader;
mod report;
mod traces;

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail};
use indicatif::ProgressBar;
use proofline_client::{AppendError, Collector, DeduplicationScope, Privacy, SourceEvent};
use proofline_proto::{feature::Feature, v1};
use proofline_views::Connection;
use proofline_views::describe;

use self::{
    arguments::{ImportArguments, ImportCommand},
    history::{HistoryMarker, HistorySupport},
    reader::{EventOwner, ImportItem, ImportReader},
    report::ImportReport,
};
use crate::{
    arguments::{LoadedMaps, ToolMapArguments},
    exit::Exit,
    lane::{warn_of_loss, warn_of_missing_deduplication},
    otlp::content::PayloadStore,
    output::CommandOutput,
    progress,
};

/// Events per batch: enough to amortize the signature and the fsync.
const BATCH_EVENTS: usize = 512;
/// Time after which a partial batch is sent when the input pauses.
const LINGER: Duration = Duration::from_millis(200);

const LEARNING_WARNING: &str = "\
warning: below apply version 5, a record that names an agent enters that agent's baseline, so its \
next call for the same resource is no first use and may need no approval. To prevent that, run \
`proofline cluster upgrade` first, or import with --history-after 0";

pub(super) async fn run(
    command: ImportCommand,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    match command {
        ImportCommand::Otlp(arguments) => {
            import::<traces::OtlpReader>(
                &arguments,
                &arguments.common,
                &arguments.map,
                arguments.payloads.as_deref(),
                connect,
            )
            .await
        }
        ImportCommand::Audit(arguments) => {
            import::<audit::AuditReader>(
                &arguments,
                &arguments.common,
                &ToolMapArguments::default(),
                None,
                connect,
            )
            .await
        }
    }
}

async fn import<R: ImportReader>(
    input: &R::Arguments,
    arguments: &ImportArguments,
    map: &ToolMapArguments,
    payloads: Option<&Path>,
    connect: impl Fn() -> Result<Connection>,
) -> Result<CommandOutput> {
    if arguments.dry_run {
        return dry_run::run::<R>(input, arguments, map, connect().ok().as_ref()).await;
    }

    let connection = connect()?;
    let since = Instant::now();
    let mut import = Import::new(arguments, payloads, &connection)?;
    let tenant = arguments.tenant.as_deref().unwrap_or_default();
    let keys = import.privacy.fetch_key_list(&import.collector_id).await;
    keys.context("nothing was imported")?;
    let pseudonyms = privacy::pseudonyms(arguments, tenant, &import.privacy, &connection)?;
    let owner = EventOwner::new(arguments, pseudonyms, Some(import.privacy.clone()));

    // A ledger that remembers every imported id needs no journal to recognize a repeat.
    if !arguments.new_journal
        && import.collector.is_behind_its_lane().await?
        && import.collector.deduplication_scope().await? != DeduplicationScope::WholeHistory
    {
        bail!(
            "the ledger has batches of collector {:?}, lane {}, that the journal in {} does not \
             cover: it is new, or an old copy, and their events would be imported again unless \
             the ledger still knows their ids, which needs apply version 4. Give the \
             directory of the earlier runs with --journals, or --new-journal to import anyway",
            arguments.lane.named(&connection)?.id,
            arguments.lane.lane,
            arguments.lane.journals(&connection).display(),
        );
    }

    let registration = import
        .load_ledger_state(arguments, map, &connection)
        .await
        .context("nothing was imported")?;
    let mut reader = R::open(
        input,
        owner,
        import.maps.selection.tools.clone(),
        &import.progress,
    )
    .await?;
    if let Some(registration) = &registration {
        reader.check(registration)?;
    }

    match import.collector.follow().await {
        Ok(followed) => import.report.appended.add(&followed),
        Err(error) => return Err(anyhow::Error::from(error).context("nothing was imported")),
    }

    // The summary is completed even if the import fails, because some events may be in the log by
    // then.
    let result = import.import_all(&mut reader).await;
    import.report.read = reader.tally(import.report.appended.known);
    import.report.add_history(&import.history);
    warn_of_loss(&import.collector);
    warn_of_missing_deduplication(&import.collector);
    import.report.appended.add(&import.collector.take_untold());
    import.progress.finish_and_clear();

    let output = import.report.answer(since);
    Ok(match result {
        Ok(()) => match import.collector.close().await {
            Ok(_) => import.report.judge(output),
            Err(error) => output.with_error(
                anyhow::Error::from(error)
                    .context("every event is in the log, but closing the lane got no answer"),
            ),
        },
        // Nothing was appended, so there is no summary to print.
        Err(error) if import.report.appended.is_empty() && import.collector.waiting() == 0 => {
            return Err(error);
        }
        Err(error) => {
            let waiting = match (import.collector.waiting_events(), error.downcast_ref()) {
                (0, _) | (_, Some(AppendError::Journal(_))) => String::new(),
                (events, _) => format!("the journal keeps {}; ", describe::count(events, "event")),
            };
            output.with_error(error.context(format!(
                "{waiting}fix this, then repeat the import: it continues where this one ended"
            )))
        }
    })
}

/// An import in progress.
struct Import {
    collector: Collector,
    collector_id: String,
    privacy: Privacy,
    payloads: Option<PayloadStore>,
    maps: LoadedMaps,
    history: HistoryMarker,
    has_warned_of_learning: bool,
    /// Filtered events, with their content.
    batch: Vec<ImportItem>,
    report: ImportReport,
    progress: ProgressBar,
}

impl Import {
    fn new(
        arguments: &ImportArguments,
        payloads: Option<&Path>,
        connection: &Connection,
    ) -> Result<Self> {
        let keys = privacy::tenant_keys(arguments, connection);
        let privacy = Privacy::with_keys(&connection.client, keys);
        Ok(Self {
            // The import filters each event itself, because digests and file names derive from the
            // filtered session id.
            collector: arguments
                .lane
                .open(connection)?
                .filtered_by_caller(privacy.clone()),
            collector_id: arguments.lane.named(connection)?.id,
            privacy,
            payloads: payloads.map(PayloadStore::open).transpose()?,
            maps: LoadedMaps::default(),
            history: HistoryMarker::new(arguments.history_after, HistorySupport::Yes)?,
            has_warned_of_learning: false,
            batch: Vec::new(),
            report: ImportReport::default(),
            progress: progress::counter("events"),
        })
    }

    /// Learns the log's maps and whether it takes history, and returns the collector's
    /// registration.
    async fn load_ledger_state(
        &mut self,
        arguments: &ImportArguments,
        map: &ToolMapArguments,
        connection: &Connection,
    ) -> Result<Option<v1::RegisterCollector>> {
        let request = v1::GetCollectorHeadRequest {
            collector_id: self.collector_id.clone(),
            lane: arguments.lane.lane,
        };
        let head = connection.client.send(&request).await?;

        self.maps = map
            .load_from_log(connection, &connection.client, &self.collector_id)
            .await?;
        let support = match &head.registration {
            _ if !Feature::HistoryImports.is_in(self.maps.apply_version) => {
                HistorySupport::NeedsUpgrade
            }
            Some(registration) if registration.no_history => HistorySupport::Forbidden,
            _ => HistorySupport::Yes,
        };
        self.history = HistoryMarker::new(arguments.history_after, support)?;
        Ok(head.registration)
    }

    /// On success every readable event is in the log.
    async fn import_all(&mut self, reader: &mut impl ImportReader) -> Result<()> {
        let read = self.read_all(reader).await;
        if read
            .as_ref()
            .err()
            .is_some_and(|error| Exit::from_error(error) == Exit::Unreachable)
        {
            return read;
        }

        // Count what was committed so far, even if the rest fails.
        self.report.appended.add(&self.collector.take_untold());
        self.send().await?;
        self.progress.set_message("waiting for the last receipts");
        self.report.appended.add(&self.collector.flush().await?);
        read
    }

    async fn read_all(&mut self, reader: &mut impl ImportReader) -> Result<()> {
        loop {
            let items = tokio::select! {
                items = reader.next() => items,
                driven = self.collector.drive() => {
                    self.report.appended.add(&driven?);
                    continue;
                }
                () = tokio::time::sleep(LINGER), if !self.batch.is_empty() => {
                    self.send().await?;
                    continue;
                }
            };
            self.report
                .add_problems(reader.take_problems(), &self.progress);
            let Some(items) = items else { return Ok(()) };
            self.take(items).await?;
        }
    }

    async fn take(&mut self, mut items: Vec<ImportItem>) -> Result<()> {
        self.history.mark(&mut items);
        let was_imported_by_first_release = items
            .iter()
            .filter_map(|item| item.first_release)
            .any(|first| self.collector.knows(&first.key));

        for event in items {
            self.progress.inc(1);
            let first = if was_imported_by_first_release {
                event.first_release
            } else {
                None
            };
            let is_known = self.collector.knows(&event.key)
                || first.is_some_and(|first| !first.made_event || self.collector.knows(&first.key));
            if is_known {
                self.report.appended.known += 1;
            } else {
                self.take_event(event).await?;
            }
        }
        Ok(())
    }

    async fn take_event(&mut self, mut item: ImportItem) -> Result<()> {
        self.warn_of_learning(&item.event);
        item.event.deduplicate = true;
        self.maps.name_in(&mut item.event);
        self.privacy.filter(&mut item.event)?;
        self.privacy
            .filter_names(&self.collector_id, &mut item.event)
            .await?;

        self.batch.push(item);
        if self.batch.len() >= BATCH_EVENTS {
            self.send().await
        } else {
            Ok(())
        }
    }

    fn warn_of_learning(&mut self, event: &v1::Event) {
        let version = self.maps.apply_version;
        let teaches = event.vantage() == v1::Vantage::TargetObserved
            && event.agent().is_some()
            && !(event.history && Feature::HistoryImports.is_in(version))
            && !Feature::TargetReports.is_in(version);

        if teaches && !std::mem::replace(&mut self.has_warned_of_learning, true) {
            self.progress.suspend(|| errln!("{LEARNING_WARNING}"));
        }
    }

    /// Sends the events of the batch that the log lacks, up to the first that cannot be imported.
    async fn send(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        let as_read = |item: &ImportItem| SourceEvent::read_from(item.key, &item.event);
        self.collector
            .look_up(batch.iter().map(as_read).collect())
            .await?;

        // Content of known events is not kept again: the log commits to the first salts, and the
        // content may have been erased since.
        let mut events = Vec::new();
        let prepared = batch.into_iter().try_for_each(|item| {
            if self.collector.knows(&item.key) {
                self.report.appended.known += 1;
            } else {
                events.push(self.prepare(item)?);
            }
            anyhow::Ok(())
        });

        // Content and salts must be on disk before the events that commit to them are.
        if let Some(payloads) = &mut self.payloads {
            payloads.sync()?;
        }

        let appended = self.collector.enqueue(events).await?;
        self.report.appended.add(&appended);
        prepared
    }

    /// Commits a new event to its content, and keeps that content.
    fn prepare(&mut self, mut item: ImportItem) -> Result<SourceEvent> {
        self.history.admit(&mut item)?;
        let ImportItem {
            key,
            mut event,
            content,
            ..
        } = item;

        let bound = privacy::key_digest(&self.privacy, &mut event, &content)?;
        match &mut self.payloads {
            Some(payloads) if !content.is_empty() => {
                let kept = privacy::commit(&self.privacy, &mut event, &content, bound)?;
                payloads.keep(&event, &kept)?;
                self.report.committed += kept.len() as u64;
            }
            _ => event.payloads.clear(),
        }

        // A pseudonym may be longer than its address.
        let event = proofline_client::truncate_event(event);
        Ok(SourceEvent::read_from(key, &event))
    }
}
