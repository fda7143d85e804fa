//! Open Policy Agent in front of the replicated PostgreSQL. For each call, a caller queries the facts,
//! asks OPA and commits the decision, and then commits the outcome.
//!
//! This favours the peer: no gateway is counted, and it has no TLS, signatures or privacy filter.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process::Command,
    time::Instant,
};

use anyhow::{Result, ensure};
use proofline_apply_bench::{SERVER, call};
use proofline_util::clock;
use serde_json::{Value, json};
use tokio_postgres::Client;

use crate::{
    latency::{LatencySamples, Row},
    load::BenchOptions,
    peer::{PeerCluster, when_ready},
    postgres::event_table::{EventRow, EventTable, Integrity},
    relay::{RelayConnection, SESSION_CALLS, arguments, counted, result, together},
    usage::MeasurementWindow,
};

const FINDINGS: &str = "/v1/data/rules/findings";
/// What the rules need to know of the past. The ledger derives more than this.
const FACTS: &str = "select count(*), count(*) filter (where verdict = 'deny'), count(distinct resource), \
    not exists (select from events where resource = $3 and agent = $2), \
    exists (select from contained where target in ($1, $2, $4)) from events where session = $1";
const INSERT: &str = "insert into events (session, person, agent, resource, call, event, verdict, content) \
    values ($1, $2, $3, $4, $5, $6, $7, $8)";
/// PostgreSQL plans its queries for a table with so many batches.
const EARLIER_BATCHES: u64 = 200;

/// Measures decisions with their outcomes.
pub(crate) async fn measure(bench: &BenchOptions, program: &Path, callers: usize) -> Result<Row> {
    let table = EventTable::start(bench, 3, Integrity::Plain).await?;
    table.write(0..EARLIER_BATCHES).await?;
    table
        .servers
        .connect()
        .await?
        .batch_execute("analyze")
        .await?;

    let mut opa = PeerCluster::new(bench)?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, opa.ports(1)?.remove(0)));
    let rules = opa.next_directory().with_extension("rego");
    fs::write(&rules, include_str!("opa/rules.rego"))?;
    let options = [
        "run",
        "--server",
        "--log-level=error",
        "--skip-version-check",
    ];
    opa.start(
        Command::new(program)
            .args(options)
            .arg(format!("--addr={address}"))
            .arg(rules),
    )?;

    let mut connection = when_ready(async || RelayConnection::open(address, "").await).await?;
    let found = findings(&mut connection, json!({ "contained": true })).await?;
    ensure!(
        found
            .as_array()
            .is_some_and(|it| it.contains(&json!("contained"))),
        "the rules found {found}"
    );

    let mut clients = Vec::new();
    for _ in 0..callers {
        clients.push(table.servers.connect().await?);
    }
    let span = bench.span();
    let deciding = (1..)
        .zip(&clients)
        .map(|(caller, client)| decide(client, address, caller, span));
    let processes = [table.servers.processes(), opa.processes()].concat();
    let (total, used) = tokio::try_join!(together(deciding), span.processor_time(&processes))?;
    Ok(Row {
        processor_us: total.micros_each(used),
        ..total.row(3, 1, callers, bench.over)
    })
}

async fn decide(
    client: &Client,
    opa: SocketAddr,
    caller: u64,
    span: MeasurementWindow,
) -> Result<LatencySamples> {
    let (facts, insert) = (client.prepare(FACTS).await?, client.prepare(INSERT).await?);
    let mut connection = RelayConnection::open(opa, "").await?;
    let mut tally = LatencySamples::new();

    for number in 0.. {
        let session = format!("relayed-{caller}-{}", number / SESSION_CALLS);
        let [intent, outcome] =
            call(caller << 32 | number, clock::now_unix_ns()).map(EventRow::from);
        let commit = async |it: &EventRow, verdict: Option<&str>, content: String| {
            client
                .execute(
                    &insert,
                    &[
                        &session,
                        &it.person,
                        &it.agent,
                        &it.resource,
                        &it.call,
                        &it.event,
                        &verdict,
                        &content,
                    ],
                )
                .await
        };

        let asked = Instant::now();
        let known = client
            .query_one(
                &facts,
                &[&session, &intent.agent, &intent.resource, &intent.person],
            )
            .await?;
        let input = json!({
            "session": session, "agent": intent.agent, "server": SERVER, "server_known": true,
            "tool": "read_text_file", "resources": [intent.resource], "environment": "", "purpose": "",
            "tags": [], "hour": 12, "risk_tier": 1, "classification": 0, "amount": 0, "depth": 0,
            "session_calls": known.try_get::<_, i64>(0)?,
            "session_denied": known.try_get::<_, i64>(1)?,
            "reach_resources": known.try_get::<_, i64>(2)?,
            "first_seen_resource": known.try_get::<_, bool>(3)?,
            "contained": known.try_get::<_, bool>(4)?,
        });
        let found = findings(&mut connection, input).await?;
        ensure!(found == json!([]), "a call was not allowed: {found}");
        commit(&intent, Some("allow"), arguments(number).to_string()).await?;
        if counted(&mut tally, asked, span).is_none() {
            break;
        }

        commit(&outcome, None, result(number)).await?;
    }
    Ok(tally)
}

async fn findings(opa: &mut RelayConnection, input: Value) -> Result<Value> {
    let mut answer = opa.post(FINDINGS, &json!({ "input": input })).await?;
    Ok(answer
        .get_mut("result")
        .map(Value::take)
        .unwrap_or_default())
}
