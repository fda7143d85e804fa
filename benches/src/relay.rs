//! Authorization requests through the relay, compared with the same requests sent to the ledger
//! directly. Each call's outcome is reported too.

use std::{
    net::SocketAddr,
    process::Child,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use proofline_client::{Client, Epoch, LANES, LaneName, Sequence, VolatileLane};
use proofline_cluster::{Binaries, ORIGIN, PlannedRelay, RelaySettings, TENANT, Tls};
use proofline_proto::v1::{self, event::Body};
use proofline_util::{clock, durable::write_secret};
use prost::{Message as _, bytes::Bytes};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::{
    delay::DelayedLink,
    latency::{LatencySamples, Row},
    load::{BenchOptions, RunningCluster},
    telemetry,
    usage::{MeasurementWindow, memory_mib},
};

/// One caller shows what the relay adds, many what it takes.
const CALLERS: [usize; 2] = [1, 64];
/// As many lanes as a collector has, but the one for events.
const SETTINGS: &str = "lanes = 63\ntools = ['tools.toml']\ncontent = 'all'\n";
/// Each call has a target, so the relay searches what it remembers of the session.
const TOOL_MAP: &str = "[tool.search]\ntier = 'read'\ntargets = ['arguments.mailbox']\n";
const RELAY: &str = "relay";
/// Further callers, whose tokens are the first one's with `-0`, `-1` and so on.
pub(crate) const TEAMS: u64 = 5;
pub(crate) const SESSION_CALLS: u64 = 100;
const RESULT_LINES: u64 = 16;

/// The results of the relay benchmark.
#[derive(Debug)]
pub(crate) struct RelayResults {
    pub(crate) rows: Vec<Row>,
    memory_mib: u64,
    spans: Row,
}

/// A relay's process, which is killed on drop.
pub(crate) struct RunningRelay {
    pub(crate) process: Child,
    pub(crate) address: SocketAddr,
    pub(crate) token: String,
    client: Client,
    _link: Option<DelayedLink>,
}

impl RunningRelay {
    /// Starts a relay that asks the leader, and gets each response after `delay`.
    pub(crate) async fn start(
        running: &RunningCluster,
        build: &Binaries,
        delay: Option<Duration>,
    ) -> Result<Self> {
        Self::start_with(running, build, delay, "").await
    }

    /// Like [`Self::start`], with further tables in its configuration.
    pub(crate) async fn start_with(
        running: &RunningCluster,
        build: &Binaries,
        delay: Option<Duration>,
        tables: &str,
    ) -> Result<Self> {
        let settings = RelaySettings {
            name: RELAY,
            lines: SETTINGS,
            events_per_hour: u64::MAX / 2,
            payload_bytes_per_hour: u64::MAX / 2,
            ..Default::default()
        };
        let relay = PlannedRelay::add(&running.cluster.plan, settings).await?;
        std::fs::write(relay.config.with_file_name("tools.toml"), TOOL_MAP)?;

        let token = std::fs::read_to_string(&relay.token)?.trim().to_owned();
        let mut config = std::fs::read_to_string(&relay.config)?;
        for team in 0..TEAMS {
            let file = relay.config.with_file_name(format!("team-{team}"));
            write_secret(&file, format!("{token}-{team}").as_bytes())?;
            config += &format!(
                "[[caller]]\nname = 'team-{team}'\ntenant = '{TENANT}'\ntoken_file = 'team-{team}'\n\
                 agents = ['agent']\nsubjects = ['you']\n"
            );
        }
        std::fs::write(&relay.config, config + tables)?;

        let leader = running.ask_leader_first(RELAY).await?;
        let client = running.client(RELAY)?;
        let mut link = None;
        if let Some(delay) = delay {
            let delayed = link.insert(DelayedLink::open(leader, delay).await?);
            let path = running.cluster.plan.profile(RELAY);
            let profile = std::fs::read_to_string(&path)?
                .replace(&leader.to_string(), &delayed.address.to_string());
            std::fs::write(path, profile)?;
        }

        Ok(Self {
            token,
            process: relay.start(build).await?,
            address: relay.address,
            client,
            _link: link,
        })
    }

    /// Measures decisions with their outcomes. The row has the mean size of the relay's batches, and
    /// the processor time of the relay and the nodes.
    pub(crate) async fn load(
        &self,
        bench: &BenchOptions,
        running: &RunningCluster,
        callers: usize,
        waits: bool,
    ) -> Result<Row> {
        let span = bench.span();
        let run = clock::now_unix_ns();
        let name = |caller| format!("{run:x}-{caller}");
        let asking = (0..callers)
            .map(|caller| ask_relay(self.address, &self.token, name(caller), waits, span));

        let processes = [running.processes(), vec![self.process.id()]].concat();
        let (total, batches, used) = tokio::join!(
            together(asking),
            self.batches_during(span),
            span.processor_time(&processes)
        );

        let (total, batches) = (total?, batches?.max(1));
        let events = 2 * total.events();
        Ok(Row {
            batch: usize::try_from((events + batches / 2) / batches)?,
            processor_us: total.micros_each(used?),
            ..total.row(3, 1, callers, bench.over)
        })
    }

    async fn batches_during(&self, span: MeasurementWindow) -> Result<u64> {
        let before = self.lane_heads(span.from).await?;
        let after = self.lane_heads(span.to).await?;

        let mut batches = 0;
        for ((first_epoch, first), (epoch, last)) in before.into_iter().zip(after) {
            ensure!(
                first_epoch == epoch || first.0 == 0,
                "a lane was opened again, so its batches cannot be counted"
            );
            batches += last.0 - first.0;
        }
        Ok(batches)
    }

    async fn lane_heads(&self, at: Instant) -> Result<Vec<(Epoch, Sequence)>> {
        let head = async |lane| {
            let name = LaneName {
                origin: ORIGIN.to_owned(),
                collector_id: RELAY.to_owned(),
                lane,
            };
            self.client.newest_batch(&name).await
        };

        tokio::time::sleep_until(at.into()).await;
        Ok(try_join_all((1..LANES).map(head)).await?)
    }
}

impl Drop for RunningRelay {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}

pub(crate) async fn measure(bench: &BenchOptions) -> Result<RelayResults> {
    let mut running = bench.cluster(3, Tls::Mutual).await?;
    let relay = RunningRelay::start(&running, &Binaries::beside_current()?, None).await?;
    let mut lanes = running
        .lanes(&running.client("admin")?, CALLERS.iter().sum())
        .await?
        .into_iter();

    let mut rows = Vec::new();
    for callers in CALLERS {
        let span = bench.span();
        let asking = lanes
            .by_ref()
            .take(callers)
            .enumerate()
            .map(|(caller, (client, lane))| {
                ask_ledger(client, lane, callers * 1_000 + caller, span)
            });
        rows.push(Row {
            note: "the ledger itself".to_owned(),
            ..together(asking).await?.row(3, 1, callers, bench.over)
        });

        for (waits, note) in [
            (true, "over the relay"),
            (false, "over the relay, outcome not awaited"),
        ] {
            rows.push(Row {
                note: note.to_owned(),
                ..relay.load(bench, &running, callers, waits).await?
            });
        }
    }

    let memory_mib = memory_mib(relay.process.id())?;
    for place in 0..3 {
        running.cluster.kill(place)?;
    }
    Ok(RelayResults {
        rows,
        memory_mib,
        spans: telemetry::measure(bench, relay.address, &relay.token).await?,
    })
}

pub(crate) async fn together(
    asking: impl Iterator<Item = impl Future<Output = Result<LatencySamples>>>,
) -> Result<LatencySamples> {
    let mut total = LatencySamples::new();
    for tally in try_join_all(asking).await? {
        total.merge(&tally);
    }
    Ok(total)
}

/// Counts an answer if it came within what is measured; `None` once that is over.
pub(crate) fn counted(
    tally: &mut LatencySamples,
    started: Instant,
    span: MeasurementWindow,
) -> Option<()> {
    let now = Instant::now();
    if now >= span.from && now < span.to {
        tally.add(now - started, 1);
    }
    (now < span.to).then_some(())
}

async fn ask_ledger(
    client: Client,
    mut lane: VolatileLane,
    caller: usize,
    span: MeasurementWindow,
) -> Result<LatencySamples> {
    let (mut tally, mut ingest) = (LatencySamples::new(), client.ingest_api());
    for number in 0_u128.. {
        let id = (((caller as u128) << 64) + number).to_be_bytes().to_vec();
        let intent = v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool: Some(v1::Tool {
                name: "search".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let batch = lane.sign(vec![event(caller, id.clone(), Body::ActionIntent(intent))])?;
        let asked = Instant::now();
        let answer = ingest
            .propose(v1::ProposeRequest { batch: Some(batch) })
            .await?
            .into_inner();
        ensure!(
            answer.verdict() == v1::Verdict::Allow,
            "a question was not allowed: {answer:?}"
        );
        if counted(&mut tally, asked, span).is_none() {
            break;
        }
        let outcome = v1::ActionOutcome {
            intent_event_id: id,
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let id = (((caller as u128) << 64) + (1 << 63) + number)
            .to_be_bytes()
            .to_vec();
        let batch = lane.sign(vec![event(caller, id, Body::ActionOutcome(outcome))])?;
        ingest
            .append(v1::AppendRequest { batch: Some(batch) })
            .await?;
    }
    Ok(tally)
}

fn event(caller: usize, event_id: Vec<u8>, body: Body) -> Bytes {
    let agent = v1::Agent {
        agent_id: "agent-1".to_owned(),
        ..Default::default()
    };
    let initiator = v1::Principal {
        kind: v1::PrincipalKind::Human.into(),
        subject: "you".to_owned(),
        ..Default::default()
    };
    let event = v1::Event {
        event_id,
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: clock::now_unix_ns(),
        vantage: v1::Vantage::GatewayObserved.into(),
        session: Some(v1::SessionRef {
            session_id: format!("direct-{caller}"),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator: Some(initiator),
            agent: Some(agent),
            ..Default::default()
        }),
        body: Some(body),
        ..Default::default()
    };
    event.encode_to_vec().into()
}

/// `caller` is unique in the run, because the relay answers a known id from its store. With `waits`,
/// the next request comes when the log has the outcome, as at the ledger itself.
async fn ask_relay(
    address: SocketAddr,
    token: &str,
    caller: String,
    waits: bool,
    span: MeasurementWindow,
) -> Result<LatencySamples> {
    let mut connection = RelayConnection::open(address, token).await?;
    let mut tally = LatencySamples::new();
    for number in 0_u64.. {
        let id = format!("{caller}-{number}");
        let session = format!("relayed-{caller}-{}", number / SESSION_CALLS);
        let mut question = json!({ "id": id, "session": session, "tool": "search", "arguments": arguments(number), "timeout_ms": 30_000 });
        if let Some(members) = question
            .as_object_mut()
            .filter(|_| number % SESSION_CALLS == 0)
        {
            members.insert(
                "prompt".to_owned(),
                "Sum up the mail to orders@acme.example".into(),
            );
        }

        let asked = Instant::now();
        let answer = connection.post("/v1/ask", &question).await?;
        ensure!(
            answer.get("go") == Some(&Value::Bool(true)),
            "a question was not allowed: {answer}"
        );
        if counted(&mut tally, asked, span).is_none() {
            break;
        }

        let path = format!("/v1/ask/{id}/outcome{}", if waits { "?wait=1" } else { "" });
        connection
            .post(
                &path,
                &json!({ "status": "succeeded", "result": result(number) }),
            )
            .await?;
    }
    Ok(tally)
}

pub(crate) fn arguments(number: u64) -> Value {
    json!({ "mailbox": "orders@acme.example", "query": format!("order {number}") })
}

pub(crate) fn result(number: u64) -> String {
    let line =
        |line| format!("Order {number}-{line}: a kettle, to be sent to the warehouse in Leeds.\n");
    (0..RESULT_LINES).map(line).collect()
}

/// An HTTP connection to a relay, which closes on drop.
pub(crate) struct RelayConnection {
    sender: SendRequest<Full<Bytes>>,
    authorization: String,
}

impl RelayConnection {
    pub(crate) async fn open(address: SocketAddr, token: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self {
            sender,
            authorization: format!("Bearer {token}"),
        })
    }

    pub(crate) async fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        self.post_bytes(path, body.to_string().into()).await
    }

    pub(crate) async fn post_bytes(&mut self, path: &str, body: Bytes) -> Result<Value> {
        serde_json::from_slice(&self.exchange(path, body).await?).context("no JSON")
    }

    pub(crate) async fn exchange(&mut self, path: &str, body: Bytes) -> Result<Bytes> {
        let request = Request::post(path)
            .header(header::HOST, "localhost")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::AUTHORIZATION, &self.authorization);
        let answer = self
            .sender
            .send_request(request.body(Full::new(body))?)
            .await?;
        let status = answer.status();
        let said = answer.into_body().collect().await?.to_bytes();
        ensure!(
            status.is_success(),
            "{status}: {}",
            String::from_utf8_lossy(&said)
        );
        Ok(said)
    }
}

impl RelayResults {
    pub(crate) fn print(&self) {
        crate::report::print_rows("questions, each with its outcome", &self.rows);
        println!("  memory of the relay       {} MiB", self.memory_mib);
        crate::report::print_rows(
            "spans, without the ledger",
            std::slice::from_ref(&self.spans),
        );
    }
}
