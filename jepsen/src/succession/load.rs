//! Writers that continue while logs end, and track the outcome of each event.

use std::time::Duration;

use anyhow::{Result, bail};
use proofline_client::{AppendReport, Collector, Proposal, ProposalResult, SourceEvent, SourceKey};
use proofline_cluster::TENANT;
use proofline_proto::v1::{self, event::Body};
use tokio::{sync::watch, time::Instant};

use super::stage::WITHIN;

/// Between two calls of a writer: the nodes share the machine with it.
const PACE: Duration = Duration::from_millis(20);
const BATCH_EVENTS: u64 = 4;

/// How a writer uses its collector.
#[derive(Clone, Copy, Debug)]
pub(super) enum WriteMode {
    Appends,
    Streams,
    Proposes,
}

/// A source of events in one session, which can be read again.
#[derive(Debug, Default)]
pub(super) struct EventSource {
    pub(super) session: String,
    /// Ids of the events, in order.
    pub(super) ids: Vec<Vec<u8>>,
    /// The entries that receipts named, in the same order; `None` if they were not all kept.
    pub(super) indexes: Option<Vec<u64>>,
    events: Vec<SourceEvent>,
}

impl EventSource {
    pub(super) fn for_session(session: &str) -> Self {
        Self {
            session: session.to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn more(&mut self, count: u64) -> Vec<SourceEvent> {
        let next = |_| {
            let name = format!("{}/{}", self.session, self.ids.len());
            let event_id: Vec<u8> = blake3::hash(name.as_bytes())
                .as_bytes()
                .iter()
                .copied()
                .take(16)
                .collect();
            self.ids.push(event_id.clone());
            let key = SourceKey::new("succession", &[&event_id]);
            let note = Body::Annotation(v1::Annotation {
                key: "word".to_owned(),
                value: name,
            });
            SourceEvent::read_from(
                key,
                &v1::Event {
                    event_id,
                    ..event(&self.session, note)
                },
            )
        };
        let more: Vec<_> = (0..count).map(next).collect();
        self.events.extend(more.iter().cloned());
        more
    }

    pub(super) fn again(&self) -> Vec<SourceEvent> {
        self.events.clone()
    }
}

fn event(session: &str, body: Body) -> v1::Event {
    v1::Event {
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: 1,
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: session.to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(v1::Principal {
                kind: v1::PrincipalKind::Human.into(),
                subject: "u-1".to_owned(),
                ..Default::default()
            }),
            agent: Some(v1::Agent {
                agent_id: format!("agent-{session}"),
                ..Default::default()
            }),
            ..Default::default()
        }),
        body: Some(body),
        ..Default::default()
    }
}

/// Asks for an action in a session, and reports on it. Returns id and entry of the intent if it was
/// allowed.
pub(super) async fn act(
    collector: &mut Collector,
    session: &str,
) -> Result<Option<(Vec<u8>, u64)>> {
    let tool = Some(v1::Tool {
        name: "query".to_owned(),
        ..Default::default()
    });
    let intent = v1::ActionIntent {
        verb: v1::ActionVerb::ResourceRead.into(),
        tool,
        ..Default::default()
    };
    let proposal = Proposal::new(event(session, Body::ActionIntent(intent)))?.within(WITHIN);
    let ProposalResult::Allowed(allowed) = collector.propose(&proposal).await? else {
        return Ok(None);
    };
    let found = (allowed.decided.event_id.clone(), allowed.decided.index);
    collector
        .report(
            allowed,
            v1::ActionOutcome {
                status: v1::OutcomeStatus::Unknown.into(),
                ..Default::default()
            },
        )
        .await?;
    Ok(Some(found))
}

/// The results of one writer.
#[derive(Debug)]
pub(super) struct WriterReport {
    pub(super) source: EventSource,
    /// The longest time between two receipts.
    pub(super) pause: Duration,
    pub(super) errors: Vec<String>,
}

/// Writes, and publishes the newest acknowledged entry, until the receiver is dropped.
pub(super) async fn write(
    mut collector: Collector,
    style: WriteMode,
    newest: watch::Sender<u64>,
) -> WriterReport {
    let mut written = WriterReport {
        source: EventSource::for_session(&format!("{style:?}").to_lowercase()),
        pause: Duration::ZERO,
        errors: Vec::new(),
    };
    let (mut indexes, mut heard) = (Vec::new(), Instant::now());
    while !newest.is_closed() {
        match once(&mut collector, style, &mut written.source).await {
            Ok(more) => indexes.extend(more),
            Err(error) => written.errors.push(format!("{style:?}: {error:#}")),
        }
        if indexes
            .last()
            .is_some_and(|last| newest.send_replace(*last) != *last)
        {
            written.pause = written
                .pause
                .max(std::mem::replace(&mut heard, Instant::now()).elapsed());
        }
    }
    match collector.close().await {
        Ok(rest) => indexes.extend(entries(&rest)),
        Err(error) => written.errors.push(format!("{style:?}: {error}")),
    }
    written.source.indexes = Some(indexes);
    written
}

async fn once(
    collector: &mut Collector,
    style: WriteMode,
    source: &mut EventSource,
) -> Result<Vec<u64>> {
    let (mut done, next) = (Vec::new(), Instant::now() + PACE);
    // As an import does: `drive` is dropped whenever input comes.
    while let Ok(driven) = tokio::time::timeout_at(next, collector.drive()).await {
        done.extend(entries(&driven?));
    }
    match style {
        WriteMode::Appends => {
            done.extend(entries(&collector.append(source.more(BATCH_EVENTS)).await?))
        }
        WriteMode::Streams => done.extend(entries(
            &collector.enqueue(source.more(BATCH_EVENTS)).await?,
        )),
        WriteMode::Proposes => {
            let Some((id, index)) = act(collector, &source.session).await? else {
                bail!("an action was denied")
            };
            source.ids.push(id);
            return Ok(vec![index]);
        }
    }
    Ok(done)
}

pub(super) fn entries(appended: &AppendReport) -> Vec<u64> {
    appended
        .earlier
        .iter()
        .chain(&appended.receipts)
        .flat_map(|receipt| (receipt.first_index..).take(receipt.events.len()))
        .collect()
}
