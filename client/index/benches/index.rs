//! Indexes synthetic entries, and times the queries behind each screen. `ENTRIES` sets their
//! number. With `INDEX_DIR`, the index is kept there, and a later run only times the queries.
//!
//! One tenant has 90 days of sessions with 50 entries each, 200 of them active at a time. There are
//! 500 agents, 5,000 people, 200 tools and 50 rules, a credential for each session, and a new
//! resource in every fifth call. Entries are made in memory, so no node takes part.

use std::{
    env, fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use proofline_index::{
    AnswerFilter, Batch, Feed, IndexError, Period, SessionFilter, Store, TenantReader,
};
use proofline_proto::v1::{
    self, Dimension, Verdict, command::Action, entry_core::Body, event::Body as EventBody,
};
use proofline_verifier::{EntryIndex, LogEntry};
use proofline_views::{
    calls::{CallFilter, CallVerdict},
    clock::HOUR_NS,
};
use prost::Message as _;

const SESSION_ENTRIES: u64 = 50;
const ACTIVE_SESSIONS: u64 = 200;
const END_NS: u64 = 500_000 * HOUR_NS;
const DAYS: u64 = 90;
const RUNS: usize = 5;
const TENANT: &str = "acme";

fn main() -> Result<()> {
    let entries: u64 = env::var("ENTRIES")
        .map_or(Ok(10_000_000), |it| it.parse())
        .context("ENTRIES")?;
    let temporary = tempfile::tempdir()?;
    let mut store = Store::open(
        &env::var_os("INDEX_DIR").map_or_else(|| temporary.path().to_owned(), Into::into),
    )?;
    if TenantReader::open(&store.path(), TENANT)?
        .issuers()?
        .is_empty()
    {
        build(&mut store, entries)?;
    }
    println!(
        "{:<52}{:>6}{:>12}{:>12}{:>14}",
        "query", "rows", "median ms", "slowest ms", "processor ms"
    );
    calls(&store.path())?;
    queries(&store.path())?;
    let status = fs::read_to_string("/proc/self/status")?;
    println!(
        "{}",
        status
            .lines()
            .find(|line| line.starts_with("VmHWM"))
            .context("the peak of memory is unknown")?
    );
    Ok(())
}

/// Returns the time that this thread has run. Unlike the clock, it leaves out what other programs
/// take.
fn processor_time() -> Result<Duration> {
    let statistics = fs::read_to_string("/proc/thread-self/schedstat")?;
    Ok(Duration::from_nanos(
        statistics.split(' ').next().unwrap_or_default().parse()?,
    ))
}

fn build(store: &mut Store, entries: u64) -> Result<()> {
    let began = Instant::now();
    let (mut batch, template) = (Batch::new(Feed::AllTenants), template()?);
    for index in 0..entries {
        batch.add(&entry(
            &template,
            index,
            END_NS - DAYS * 24 * HOUR_NS / entries * (entries - index),
        ));
        if batch.is_full() || index + 1 == entries {
            store.commit(
                std::mem::replace(&mut batch, Batch::new(Feed::AllTenants)),
                index + 1,
            )?;
        }
    }
    let (clock, processor) = (began.elapsed().as_secs(), processor_time()?.as_secs());
    println!(
        "{entries} entries in {clock} s, {processor} s of a processor, {} MiB on disk",
        fs::metadata(store.path())?.len() >> 20
    );
    Ok(())
}

fn calls(path: &Path) -> Result<()> {
    let key = |kind, value: &str| CallFilter {
        keys: vec![(kind, vec![value.to_owned()])],
        ..Default::default()
    };
    let prefix = |text: &str| CallFilter {
        prefixes: vec![text.to_owned()],
        ..Default::default()
    };
    let denied = |filter| CallFilter {
        verdicts: vec![CallVerdict::Deny],
        ..filter
    };

    for (name, filter) in [
        ("no filter", CallFilter::default()),
        ("denied", denied(CallFilter::default())),
        (
            "a person",
            key(Dimension::Principal, "https://idp.acme.example user-7"),
        ),
        (
            "a common tool, denied",
            denied(key(Dimension::Tool, "crm/tool-0")),
        ),
        ("a prefix that all have", prefix("crm://")),
        ("a rare prefix", prefix("crm://invoices/00")),
    ] {
        time(path, &format!("calls: {name}"), |it| {
            Ok(it.calls(&filter, None, 100)?.rows.len())
        })?;
    }
    Ok(())
}

fn queries(path: &Path) -> Result<()> {
    for (name, period) in [
        ("24 hours", (1, 24)),
        ("7 days", (6, 28)),
        ("90 days", (24, 90)),
    ] {
        let period = Period::until(END_NS, period.0, period.1);
        time(path, &format!("overview, {name}"), |it| {
            let ranked = it.busiest(Dimension::Agent, period, 8)?.len()
                + it.busiest(Dimension::Rule, period, 8)?.len();
            Ok(it.activity(None, period)?.buckets.len() + ranked)
        })?;
        time(path, &format!("one agent, {name}"), |it| {
            Ok(it
                .activity(Some((Dimension::Agent, "agent-7")), period)?
                .buckets
                .len())
        })?;
    }
    let kinds = [
        Dimension::Agent,
        Dimension::Principal,
        Dimension::Tool,
        Dimension::Resource,
        Dimension::Rule,
    ];
    time(path, "the choices of all filters", |it| {
        kinds
            .iter()
            .map(|kind| Ok(it.choices(*kind, 100)?.len()))
            .sum()
    })?;
    let keys = |keys: &[(Dimension, &str)]| SessionFilter {
        keys: keys
            .iter()
            .map(|(kind, value)| (*kind, vec![(*value).to_owned()]))
            .collect(),
        ..Default::default()
    };
    let common = [
        (Dimension::Tool, "crm/tool-0"),
        (Dimension::Resource, "crm://shared/0"),
    ];
    for (name, filter) in [
        ("no filter", SessionFilter::default()),
        ("an agent", keys(&[(Dimension::Agent, "agent-7")])),
        (
            "a person",
            keys(&[(Dimension::Principal, "https://idp.acme.example user-7")]),
        ),
        (
            "a rare resource",
            keys(&[(Dimension::Resource, &resource(0))]),
        ),
        (
            "a verdict that none has",
            SessionFilter {
                verdict: Some(Verdict::StepUp),
                ..Default::default()
            },
        ),
        (
            "the first day",
            SessionFilter {
                to_unix_ns: Some(END_NS - (DAYS - 1) * 24 * HOUR_NS),
                ..Default::default()
            },
        ),
        (
            "two keys that all have, and no match",
            SessionFilter {
                verdict: Some(Verdict::StepUp),
                ..keys(&common)
            },
        ),
    ] {
        time(path, &format!("sessions: {name}"), |it| {
            Ok(it.sessions(&filter, 50)?.rows.len())
        })?;
    }
    let kinds = [
        kinds.as_slice(),
        &[
            Dimension::Session,
            Dimension::Server,
            Dimension::System,
            Dimension::Credential,
            Dimension::Collector,
        ],
    ];
    for (name, text) in [
        ("a whole session id", session_id(7)),
        (
            "a part of one",
            session_id(7).chars().skip(9).take(6).collect(),
        ),
        ("a whole resource", resource(0)),
        ("a word that most resources have", "invoices".to_owned()),
        (
            "common parts, and no match",
            "crm://invoices/crm://invoices/".to_owned(),
        ),
        ("two letters", "cr".to_owned()),
    ] {
        time(path, &format!("search: {name}"), |it| {
            kinds
                .concat()
                .iter()
                .map(|kind| Ok(it.search(*kind, &text, 20)?.names.len()))
                .sum()
        })?;
    }
    for (name, agent) in [
        ("no filter", None),
        ("an agent that has none", Some("agent-none".to_owned())),
    ] {
        let filter = AnswerFilter {
            agent,
            ..Default::default()
        };
        time(path, &format!("approvals: {name}"), |it| {
            Ok(it.answers(&filter, 25)?.rows.len())
        })?;
    }
    Ok(())
}

/// Opens the file for each run, as a page does.
fn time(
    path: &Path,
    name: &str,
    query: impl Fn(&TenantReader) -> Result<usize, IndexError>,
) -> Result<()> {
    let (mut times, mut rows, before) = ([0.0; RUNS], 0, processor_time()?);
    for time in &mut times {
        let began = Instant::now();
        rows = query(&TenantReader::open(path, TENANT)?)?;
        *time = began.elapsed().as_secs_f64() * 1e3;
    }
    ensure!(
        rows > 0 || name.contains("none") || name.contains("no match"),
        "{name} found nothing"
    );
    times.sort_by(f64::total_cmp);
    let [_, _, median, _, slowest] = times;
    let processor = (processor_time()? - before).as_secs_f64() * 1e3 / RUNS as f64;
    println!("{name:<52}{rows:>6}{median:>12.1}{slowest:>12.1}{processor:>14.1}");
    Ok(())
}

/// The finalizer of `SplitMix64`.
fn mix(number: u64) -> u64 {
    let step = |it: u64, shift: u32, factor: u64| (it ^ (it >> shift)).wrapping_mul(factor);
    step(
        step(
            step(
                number.wrapping_add(0x9e37_79b9_7f4a_7c15),
                30,
                0xbf58_476d_1ce4_e5b9,
            ),
            27,
            0x94d0_49bb_1331_11eb,
        ),
        31,
        1,
    )
}

fn session_id(number: u64) -> String {
    format!("{:016x}{:016x}", mix(number), mix(!number))
}

fn resource(call: u64) -> String {
    format!("crm://invoices/{:012x}", mix(call) >> 16)
}

fn template() -> Result<LogEntry> {
    let core = v1::EntryCore {
        session: Some(v1::SessionPosition {
            tenant_id: TENANT.to_owned(),
            session_id: "s".to_owned(),
            ..Default::default()
        }),
        body: Some(Body::Event(v1::RecordedEvent {
            at: Some(v1::BatchPosition {
                collector_id: "gateway".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        })),
        ..Default::default()
    };
    Ok(LogEntry::parse(
        &v1::Entry {
            core: core.encode_to_vec().into(),
            session_root: vec![0; 32],
        }
        .encode_to_vec(),
    )?)
}

/// Intents and outcomes alternate in a session. One call in a hundred is denied, and one waits for
/// the approval that follows it.
fn entry(template: &LogEntry, index: u64, unix_ns: u64) -> LogEntry {
    let (session, position) = (
        index / (ACTIVE_SESSIONS * SESSION_ENTRIES) * ACTIVE_SESSIONS + index % ACTIVE_SESSIONS,
        index / ACTIVE_SESSIONS % SESSION_ENTRIES,
    );
    let (call, is_intent) = (session * SESSION_ENTRIES + position / 2, position % 2 == 0);
    let (random, session_id) = (mix(call), session_id(session));
    let mut entry = LogEntry {
        index: EntryIndex(index),
        committed_unix_ns: unix_ns,
        ..template.clone()
    };
    if !is_intent && random % 100 == 1 {
        let answer = v1::ResolveApproval {
            tenant_id: TENANT.to_owned(),
            intent_index: index - ACTIVE_SESSIONS,
            ..Default::default()
        };
        let command = v1::Command {
            action: Some(Action::ResolveApproval(answer)),
        }
        .encode_to_vec();
        return LogEntry {
            session: None,
            event: None,
            body: Body::Command(v1::SignedCommand {
                command,
                ..Default::default()
            }),
            ..entry
        };
    }
    let event_id = [random.to_be_bytes(), call.to_be_bytes()].concat();
    let body = if is_intent {
        let (tool, shared) = if position == 2 {
            (0, 0)
        } else {
            ((session + random % 8) % 200, random % 10_000)
        };
        let uri = if position % 10 == 0 {
            resource(call)
        } else {
            format!("crm://shared/{shared}")
        };
        EventBody::ActionIntent(v1::ActionIntent {
            tool: Some(v1::Tool {
                server_id: "crm".to_owned(),
                name: format!("tool-{tool}"),
                ..Default::default()
            }),
            resources: vec![v1::Resource {
                uri,
                system: "crm".to_owned(),
                ..Default::default()
            }],
            ..Default::default()
        })
    } else {
        EventBody::ActionOutcome(v1::ActionOutcome {
            intent_event_id: event_id.clone(),
            ..Default::default()
        })
    };
    let verdict = match random % 100 {
        0 if is_intent => Verdict::Deny,
        1 => Verdict::RequireApproval,
        _ => Verdict::Allow,
    };
    let finding = (verdict != Verdict::Allow).then(|| v1::Finding {
        rule_id: format!("rule-{}", (random >> 8) % 50),
        ..Default::default()
    });
    let (issuer, subject) = (
        "https://idp.acme.example".to_owned(),
        format!("user-{}", session % 5_000),
    );
    let attribution = v1::Attribution {
        initiator: Some(v1::Principal {
            issuer,
            subject,
            ..Default::default()
        }),
        agent: Some(v1::Agent {
            agent_id: format!("agent-{}", session % 500),
            ..Default::default()
        }),
        credential: Some(v1::Credential {
            credential_id: format!("token-{session}"),
            ..Default::default()
        }),
        ..Default::default()
    };
    entry
        .session
        .iter_mut()
        .for_each(|it| it.session_id.clone_from(&session_id));
    entry.decision = Some(v1::Decision {
        verdict: verdict.into(),
        findings: Vec::from_iter(finding),
        ..Default::default()
    });
    entry.event = Some(v1::Event {
        event_id,
        tenant_id: TENANT.to_owned(),
        observed_unix_ns: unix_ns,
        session: Some(v1::SessionRef {
            session_id,
            ..Default::default()
        }),
        attribution: Some(attribution),
        body: Some(body),
        ..Default::default()
    });
    entry
}
