//! `proofline event append`

mod short_form;

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use proofline_client::{
    AppendError, AppendReport, Collector, EVENT_BYTES_MAX, SourceEvent, SourceKey,
};
use proofline_format::misformed;
use proofline_forms as form;
use proofline_proto::v1;
use proofline_util::clock;
use proofline_views::{Connection, describe, report::ingest::AppendResult};
use prost::Message as _;
use serde_json::Value;

use super::{receipts::ReceiptSpool, summary::AppendSummary};
use crate::{
    arguments::{LaneArguments, OutputFormat, VantageName},
    exit::Exit,
    input::JsonValues,
    lane::{warn_of_loss, warn_of_missing_deduplication},
    output::CommandOutput,
};

/// Events per batch.
const BATCH_EVENTS: usize = 256;

const APPEND_HELP: &str = "\
Each event is a JSON object, on one line or several, with the fields of `Event` in proto/proofline/v1/event.proto. Bytes are hex, enums \
are lower case without their prefix, 64-bit numbers may be strings, and times are RFC 3339 or nanoseconds. The command fills in a \
missing event_id (new), observed_unix_ns (now), tenant_id and vantage (from the options). An event with an event_id is appended once: \
the ledger recognizes the id within its session and collector, also with another lane or a new journal. It remembers ids until the log \
ends, and those of its last 20,000 entries beyond that.

Protobuf's standard JSON works too, and so do the events of a relay's /v1/events, without content.

Example:
  proofline event append - --collector gateway --key gateway.key.pem --tenant acme <<'END'
  {\"session\": {\"session_id\": \"run-42\"}, \"attribution\": {\"initiator\": {\"kind\": \"human\", \"issuer\": \"https://idp.acme.example\", \
\"subject\": \"00u1\"}, \"agent\": {\"agent_id\": \"billing-01\"}}, \"action_intent\": {\"verb\": \"tool_call\", \"tool\": {\"name\": \"refund\"}}}
  END";

#[derive(Debug, Args)]
#[command(after_help = APPEND_HELP)]
pub(crate) struct AppendArguments {
    /// File of JSON events, or - for standard input
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) lane: LaneArguments,
    /// Tenant of events without a tenant_id [default: the profile's]
    #[arg(long, env = "PROOFLINE_TENANT")]
    pub(crate) tenant: Option<String>,
    /// Vantage of events without one: where they were observed [default: the profile's, else
    /// self-reported]
    #[arg(long, value_enum)]
    pub(crate) vantage: Option<VantageName>,
    #[command(flatten)]
    defaults: short_form::CallerDefaults,
    /// Append the events exactly as given; secrets, e-mail addresses and user names in them then
    /// stay in the log for ever
    #[arg(long)]
    pub(crate) no_privacy_filter: bool,
}

pub(super) async fn run(
    mut arguments: AppendArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let own = arguments.lane.named(connection)?;
    if arguments.vantage.is_none() {
        arguments.vantage = own.vantage()?;
    }
    arguments.tenant = arguments.tenant.or(own.tenant);

    let collector = arguments.lane.open(connection)?;
    let mut collector = if arguments.no_privacy_filter {
        collector.without_privacy_filter()
    } else {
        collector
    };

    let scope = CollectorScope::fetch(&own.id, connection).await;
    check(&arguments, &scope)?;

    let mut appending = AppendProgress {
        scope,
        ..AppendProgress::default()
    };
    let result = appending.append_all(&arguments, &mut collector).await;
    warn_of_loss(&collector);
    warn_of_missing_deduplication(&collector);
    let result = result.and(appending.take(&collector.take_untold()));

    // Report the committed events even if the rest could not be read or sent.
    let Err(error) = result else {
        let answer = appending.answer();
        return Ok(match collector.close().await {
            Ok(_) => answer,
            Err(error) => answer.with_error(
                anyhow::Error::from(error)
                    .context("every event is in the log, but closing the lane got no answer"),
            ),
        });
    };

    let progress = match error.downcast_ref() {
        Some(AppendError::Journal(_)) => appending.progress_message_after_journal_error(),
        Some(_) | None => appending.progress_message(&collector),
    };
    Ok(appending.answer().with_error(error.context(progress)))
}

/// Validates every line before any is sent: a half-appended file is hard to resume.
fn check(arguments: &AppendArguments, scope: &CollectorScope) -> Result<()> {
    if is_standard_input(&arguments.file) || !arguments.file.is_file() {
        return Ok(());
    }

    for (number, json) in events(&arguments.file)? {
        let event = json.and_then(|json| read(&json, arguments, scope));
        event
            .and_then(|event| check_form(&event))
            .with_context(|| format!("line {number}; nothing was appended"))?;
    }
    Ok(())
}

fn is_standard_input(path: &Path) -> bool {
    path == Path::new("-")
}

/// Hex doubles bytes, and formatters indent.
const TEXT_BYTES_MAX: usize = 4 * EVENT_BYTES_MAX;

fn events(path: &Path) -> Result<impl Iterator<Item = (u64, Result<Value>)>> {
    let input: Box<dyn Read> = if is_standard_input(path) {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).with_context(|| path.display().to_string())?)
    };
    Ok(
        JsonValues::new(input, TEXT_BYTES_MAX).flat_map(|(line, json)| {
            short_form::unwrap(json)
                .into_iter()
                .map(move |json| (line, json))
        }),
    )
}

/// The ledger would record a rejection without saying what is wrong.
fn check_form(event: &v1::Event) -> Result<()> {
    match misformed(event) {
        None => Ok(()),
        Some(part) => bail!("the event is malformed: {part}"),
    }
}

/// The collector's registration, if a node returned it. Checked locally because the ledger records
/// rejections permanently.
#[derive(Default)]
struct CollectorScope(Option<v1::RegisterCollector>);

impl CollectorScope {
    async fn fetch(collector: &str, connection: &Connection) -> Self {
        let request = v1::GetCollectorHeadRequest {
            collector_id: collector.to_owned(),
            lane: 0,
        };
        // If this call fails, the append fails with the same error.
        Self(
            connection
                .with_short_timeout()
                .client
                .send(&request)
                .await
                .ok()
                .and_then(|head| head.registration),
        )
    }

    fn check(&self, event: &v1::Event) -> Result<()> {
        let Some(registered) = &self.0 else {
            return Ok(());
        };

        let id = &registered.collector_id;
        if !registered.vantages.contains(&event.vantage) {
            let spelled =
                |vantage: v1::Vantage| vantage.label().to_ascii_lowercase().replace('_', "-");
            let allowed: Vec<_> = registered.vantages().map(spelled).collect();
            bail!(
                "collector {id} may not report as {}: it is registered for {}; choose one with \
                 --vantage",
                spelled(event.vantage()),
                allowed.join(", ")
            );
        }

        ensure!(
            registered.tenant_id == event.tenant_id,
            "collector {id} is registered for tenant {}, not {}",
            registered.tenant_id,
            event.tenant_id
        );
        Ok(())
    }
}

/// Parses an event, and fills in defaults from the flags and the clock.
fn read(json: &Value, arguments: &AppendArguments, scope: &CollectorScope) -> Result<v1::Event> {
    let mut event: v1::Event =
        form::from_json("Event", &*short_form::expand(json, &arguments.defaults)?)?;

    if event.tenant_id.is_empty() {
        event.tenant_id = arguments
            .tenant
            .clone()
            .context("the event has no tenant_id: add it, or give --tenant")?;
    }
    if event.vantage == 0 {
        event.vantage =
            v1::Vantage::from(arguments.vantage.unwrap_or(VantageName::SelfReported)).into();
    }
    if event.observed_unix_ns == 0 {
        event.observed_unix_ns = clock::now_unix_ns();
    }
    if event.event_id.is_empty() {
        event.event_id = uuid::Uuid::now_v7().as_bytes().to_vec();
    } else {
        // The journal may be gone by the time that this id comes again.
        event.deduplicate = true;
    }

    scope.check(&event)?;
    let bytes = event.encoded_len();
    ensure!(
        bytes <= EVENT_BYTES_MAX,
        "the event has {bytes} bytes, and the limit is {EVENT_BYTES_MAX}: move content into \
         payloads"
    );

    Ok(event)
}

/// Names an event in the journal as the ledger does: by its session and id.
fn with_source(event: &v1::Event, collector: &Collector) -> SourceEvent {
    let tenant = event.tenant_id.as_bytes();
    let session = event.session_id();

    // Journals of release 0.3.0 and before have keys without the session.
    let without_session = SourceKey::new("event", &[tenant, &event.event_id]);
    let source = if collector.knows(&without_session) {
        without_session
    } else {
        SourceKey::new("event", &[tenant, &event.event_id, session.as_bytes()])
    };
    SourceEvent::read_from(source, event)
}

/// The receipts of an append so far.
#[derive(Default)]
struct AppendProgress {
    scope: CollectorScope,
    summary: AppendSummary,
    receipts: ReceiptSpool,
    /// The last line up to which all events are in the log.
    taken: u64,
    /// Lines of the call in flight.
    in_flight: Vec<(u64, SourceKey)>,
}

impl AppendProgress {
    /// On success every line is in the log. Events before an unreadable line are in the log or in
    /// the journal.
    async fn append_all(
        &mut self,
        arguments: &AppendArguments,
        collector: &mut Collector,
    ) -> Result<()> {
        let mut events = events(&arguments.file)?;
        loop {
            let mut batch = Vec::new();
            let mut unreadable = None;
            for (number, json) in events.by_ref().take(BATCH_EVENTS) {
                match json.and_then(|json| read(&json, arguments, &self.scope)) {
                    Ok(event) => batch.push((number, with_source(&event, collector))),
                    Err(error) => {
                        unreadable = Some(error.context(format!("line {number}")));
                        break;
                    }
                }
            }

            let is_end = batch.is_empty();
            self.append(batch, collector).await?;
            match unreadable {
                Some(error) => return Err(error),
                None if is_end => return Ok(()),
                None => {}
            }
        }
    }

    /// Appends events, given with their line numbers. With no events, flushes the journal.
    async fn append(
        &mut self,
        batch: Vec<(u64, SourceEvent)>,
        collector: &mut Collector,
    ) -> Result<()> {
        self.in_flight = batch
            .iter()
            .filter_map(|(number, event)| Some((*number, event.source?)))
            .collect();
        let last = batch.last().map(|(number, _)| *number);

        let appended = collector
            .append(batch.into_iter().map(|(_, event)| event).collect())
            .await?;
        self.taken = last.unwrap_or(self.taken);
        self.in_flight.clear();
        self.take(&appended)
    }

    /// Describes up to which line events are in the log or in the journal.
    fn progress_message(&self, collector: &Collector) -> String {
        let signed = self
            .in_flight
            .iter()
            .take_while(|(_, source)| collector.knows(source))
            .last();
        let taken = signed.map_or(self.taken, |(number, _)| *number);
        match (taken, collector.waiting_events()) {
            (0, 0) => "nothing was appended".to_owned(),
            (0, waiting) => {
                format!(
                    "nothing of this was appended; the journal still has {} of earlier runs, \
                     which the next append sends",
                    describe::count(waiting, "event")
                )
            }
            (_, 0) => format!(
                "the events up to line {taken} are in the log; the later ones were not appended"
            ),
            (_, waiting) => format!(
                "do not append the events up to line {taken} again: they are in the log, or among \
                 the {waiting} events in the journal, which the next append sends. The later \
                 events were not appended"
            ),
        }
    }

    /// After a failed write, events may or may not be in the journal.
    fn progress_message_after_journal_error(&self) -> String {
        let taken = match self.taken {
            0 => "none of the events is in the log yet".to_owned(),
            taken => format!("the events up to line {taken} are in the log"),
        };
        format!("{taken}; the next append sends those of the others that the journal has")
    }

    fn take(&mut self, appended: &AppendReport) -> Result<()> {
        self.summary.add(appended);
        let earlier = appended.earlier.iter().map(|receipt| (receipt, true));
        let current = appended.receipts.iter().map(|receipt| (receipt, false));
        let mut all = earlier.chain(current);
        all.try_for_each(|(receipt, is_earlier)| self.receipts.push(receipt, is_earlier))
            .context("cannot keep the receipts in a temporary file")
    }

    /// A rejected event is recorded only as a rejection, so the output must point it out.
    fn answer(self) -> CommandOutput {
        let rejected = self.summary.rejected();
        let but = if rejected > 0 {
            format!(", {rejected} REJECTED: the log records the rejection, not the event")
        } else {
            String::new()
        };
        let waited = if self.summary.earlier > 0 {
            ", including events from the journal"
        } else {
            ""
        };
        let summary = format!(
            "\n{} appended{waited}, {} known before{but}\n",
            self.summary.appended, self.summary.known
        );

        let result = AppendResult {
            receipts: Vec::new(),
            earlier: Vec::new(),
            summary: self.summary.counts(),
        };
        let receipts = self.receipts;

        let output = CommandOutput::streamed(move |format| match format {
            OutputFormat::Json => receipts.print_json(&result),
            OutputFormat::Table => receipts.print_table(&summary),
        });
        output.with_exit(if rejected > 0 {
            Exit::Failed
        } else {
            Exit::Done
        })
    }
}
