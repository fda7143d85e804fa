//! The varied events in an indexed table, with or without a hash chain.

use std::{ops::Range, pin::pin};

use anyhow::Result;
use futures::future::try_join_all;
use proofline_apply_bench::batch;
use proofline_proto::v1::{self, event::Body};
use proofline_util::clock;
use prost::Message as _;
use tokio_postgres::{Client, binary_copy::BinaryCopyInWriter, types::Type};

use super::servers::PostgresServers;
use crate::{growing::WINDOW, load::BenchOptions};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Integrity {
    /// Binary COPY
    Plain,
    /// The server hashes each event with the one before it
    Chained,
}

/// An event, with the columns by which it is found.
pub(crate) struct EventRow {
    pub(crate) session: String,
    pub(crate) person: String,
    pub(crate) agent: String,
    pub(crate) resource: Option<String>,
    /// The id of its intent.
    pub(crate) call: Vec<u8>,
    pub(crate) event: Vec<u8>,
}

impl From<v1::Event> for EventRow {
    fn from(event: v1::Event) -> Self {
        let encoded = event.encode_to_vec();
        let attribution = event.attribution.unwrap_or_default();
        let (call, resource) = match event.body {
            Some(Body::ActionOutcome(outcome)) => (outcome.intent_event_id, None),
            Some(Body::ActionIntent(intent)) => {
                (event.event_id, intent.resources.into_iter().next())
            }
            _ => (event.event_id, None),
        };
        Self {
            session: event.session.unwrap_or_default().session_id,
            person: attribution.initiator.unwrap_or_default().subject,
            agent: attribution.agent.unwrap_or_default().agent_id,
            resource: resource.map(|it| it.uri),
            call,
            event: encoded,
        }
    }
}

pub(crate) struct EventTable {
    pub(crate) servers: PostgresServers,
    integrity: Integrity,
    /// One for each batch in flight.
    writers: Vec<Client>,
}

impl EventTable {
    pub(crate) async fn start(
        bench: &BenchOptions,
        servers: u64,
        integrity: Integrity,
    ) -> Result<Self> {
        let servers = PostgresServers::start(bench, servers).await?;
        servers
            .connect()
            .await?
            .batch_execute(include_str!("events.sql"))
            .await?;
        Ok(Self {
            writers: try_join_all((0..WINDOW).map(|_| servers.connect())).await?,
            servers,
            integrity,
        })
    }

    /// Writes these batches of the varied load, each in one transaction.
    pub(crate) async fn write(&self, batches: Range<u64>) -> Result<()> {
        let write = async |(first, client): (usize, &Client)| {
            let chain = client
                .prepare("select append_chained($1, $2, $3, $4, $5, $6)")
                .await?;
            let copy =
                "copy events (session, person, agent, resource, call, event) from stdin binary";
            let copy = client.prepare(copy).await?;

            for number in batches.clone().skip(first).step_by(WINDOW) {
                let rows = Vec::from_iter(batch(number, clock::now_unix_ns()).map(EventRow::from));
                if self.integrity == Integrity::Chained {
                    client
                        .execute(
                            &chain,
                            &[
                                &column(&rows, |it| &it.session),
                                &column(&rows, |it| &it.person),
                                &column(&rows, |it| &it.agent),
                                &column(&rows, |it| &it.resource),
                                &column(&rows, |it| &it.call),
                                &column(&rows, |it| &it.event),
                            ],
                        )
                        .await?;
                    continue;
                }

                let types = [
                    Type::TEXT,
                    Type::TEXT,
                    Type::TEXT,
                    Type::TEXT,
                    Type::BYTEA,
                    Type::BYTEA,
                ];
                let mut writer = pin!(BinaryCopyInWriter::new(
                    client.copy_in(&copy).await?,
                    &types
                ));
                for it in &rows {
                    writer
                        .as_mut()
                        .write(&[
                            &it.session,
                            &it.person,
                            &it.agent,
                            &it.resource,
                            &it.call,
                            &it.event,
                        ])
                        .await?;
                }
                writer.finish().await?;
            }
            anyhow::Ok(())
        };
        try_join_all(self.writers.iter().enumerate().map(write)).await?;
        Ok(())
    }

    /// Returns the bytes of the table and its indexes for each event, in one copy.
    pub(crate) async fn bytes_per_event(&self) -> Result<i64> {
        let query = "select pg_total_relation_size('events') / count(*) from events";
        Ok(self
            .servers
            .connect()
            .await?
            .query_one(query, &[])
            .await?
            .try_get(0)?)
    }
}

fn column<T>(rows: &[EventRow], field: impl Fn(&EventRow) -> &T) -> Vec<&T> {
    rows.iter().map(field).collect()
}
