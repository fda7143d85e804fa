//! PostgreSQL on the same disk, with synchronous commit. Here it gets a plain audit table: single
//! inserts at 64 clients, and COPY of a thousand rows.

pub(crate) mod event_table;
pub(crate) mod servers;

use std::time::Instant;

use anyhow::Result;
use futures::SinkExt as _;
use tokio_postgres::Client;

use self::servers::PostgresServers;
use crate::{
    events::EventTemplate,
    latency::{LatencySamples, Row},
    load::BenchOptions,
    usage::MeasurementWindow,
};

const TABLE: &str = "create table audit (id bigserial primary key, at timestamptz not null \
                     default now(), session text not null, event bytea not null); create index on \
                     audit (session, id)";

pub(crate) async fn measure(bench: &BenchOptions) -> Result<Vec<Row>> {
    let server = PostgresServers::start(bench, 1).await?;
    server.connect().await?.batch_execute(TABLE).await?;
    let mut inserts = server
        .load(bench, 64, WriteMode::Insert)
        .await?
        .row(1, 1, 64, bench.over);
    "one insert per event".clone_into(&mut inserts.note);
    let mut copies = server
        .load(bench, 4, WriteMode::Copy)
        .await?
        .row(1, 1000, 4, bench.over);
    "COPY of 1000 rows".clone_into(&mut copies.note);
    Ok(vec![inserts, copies])
}

#[derive(Clone, Copy)]
enum WriteMode {
    Insert,
    Copy,
}

impl PostgresServers {
    async fn load(
        &self,
        bench: &BenchOptions,
        clients: usize,
        work: WriteMode,
    ) -> Result<LatencySamples> {
        let mut connected = Vec::new();
        for _ in 0..clients {
            connected.push(self.connect().await?);
        }
        let span = bench.span();
        let loads: Vec<_> = connected
            .into_iter()
            .enumerate()
            .map(|(number, client)| tokio::spawn(write(client, number, span, work)))
            .collect();
        let mut total = LatencySamples::new();
        for load in loads {
            total.merge(&load.await??);
        }
        Ok(total)
    }
}

async fn write(
    client: Client,
    number: usize,
    span: MeasurementWindow,
    work: WriteMode,
) -> Result<LatencySamples> {
    let session = format!("session-{number:03}-0");
    let template = EventTemplate::new(&session);
    let insert = client
        .prepare("insert into audit (session, event) values ($1, $2)")
        .await?;
    let mut tally = LatencySamples::new();
    for count in 0_u128.. {
        let base = (number as u128) << 64 | count << 16;
        let sent = Instant::now();
        let events = match work {
            WriteMode::Insert => {
                client
                    .execute(&insert, &[&session, &template.event(base).as_ref()])
                    .await?;
                1
            }
            WriteMode::Copy => copy(&client, &session, &template, base).await?,
        };
        let now = Instant::now();
        if now >= span.to {
            break;
        }
        if now >= span.from {
            tally.add(now - sent, events);
        }
    }
    Ok(tally)
}

async fn copy(client: &Client, session: &str, template: &EventTemplate, base: u128) -> Result<u64> {
    let mut text = String::with_capacity(1000 * (template.len() * 2 + 32));
    for n in 0..1000 {
        text.push_str(session);
        text.push_str("\t\\\\x");
        text.push_str(&hex::encode(template.event(base + n)));
        text.push('\n');
    }
    let sink = client
        .copy_in("copy audit (session, event) from stdin")
        .await?;
    let mut sink = std::pin::pin!(sink);
    sink.send(prost::bytes::Bytes::from(text)).await?;
    Ok(sink.finish().await?)
}
