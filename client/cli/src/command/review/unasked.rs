//! `proofline review unasked`: one query for the targets' reports, and one for the intents that could explain them.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use proofline_client::{IntentMatch, ReportedAccess, ReportedAccesses};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{AnswerExtent, EntryIndex, EntryKey, LogEntry, STARTS_MAX};
use serde_json::{Value, json};

use crate::{
    arguments::{DirectionName, ScopeArguments, WindowArguments, WindowBound},
    command::{
        access::collector::collectors,
        agent::agents,
        lineage::{self, QueryResult},
        query,
    },
    connection::Connection,
    describe::{time, verdict},
    exit::Exit,
    output::{CommandOutput, facts, table},
    progress,
};

/// Whether the registry knows who acted. The list has this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ActorKind {
    Unregistered,
    Unnamed,
    Registered,
}

pub(crate) struct UnexplainedAccesses {
    pub(crate) reported: usize,
    pub(crate) accesses: Vec<(ActorKind, ReportedAccess)>,
    answers: Vec<QueryResult>,
    /// Entries that record a rejection in place of a report.
    rejected: Vec<EntryIndex>,
}

/// The collectors of a tenant, revoked ones too.
pub(crate) struct TenantCollectors {
    all: Vec<v1::Key>,
    /// Those that may report for a target.
    pub(crate) targets: Vec<v1::Key>,
}

impl TenantCollectors {
    pub(crate) async fn of(tenant: &str, connection: &Connection) -> Result<Self> {
        let found: Vec<_> = collectors(tenant, connection).await?.into_iter().filter_map(|it| it.registration).collect();
        let key = |it: &v1::RegisterCollector| v1::Key {
            dimension: Dimension::Collector.into(),
            tenant_id: String::new(),
            value: it.collector_id.clone(),
        };
        let targets = found.iter().filter(|it| it.vantages().any(|from| from == v1::Vantage::TargetObserved));
        Ok(Self { targets: targets.map(key).collect(), all: found.iter().map(key).collect() })
    }
}

/// Passes the verified entries of any number of keys to `each`.
async fn query(
    keys: &[v1::Key],
    window: &WindowArguments,
    connection: &Connection,
    mut each: impl FnMut(&LogEntry),
) -> Result<Vec<QueryResult>> {
    let (from, to) = (window.from, window.to);
    let reach = ScopeArguments { direction: DirectionName::Down, depth: 0, kind: Vec::new(), from, to, purpose: String::new() };
    let mut answers = Vec::new();
    for starts in keys.chunks(STARTS_MAX) {
        let asked = v1::LineageQuestion { starts: starts.to_vec(), ..query::of_window(&reach) };
        let answer = lineage::trace(asked, window.purpose.clone(), connection, |page, _| {
            page.verified.found.iter().for_each(|one| each(&one.entry));
            Ok(())
        });
        answers.push(answer.await?);
    }
    Ok(answers)
}

impl UnexplainedAccesses {
    /// The window selects the reports. Their intents may be anywhere in the log. `read` is called for each entry.
    pub(crate) async fn find(
        tenant: &str,
        by: &TenantCollectors,
        within_s: u64,
        window: WindowArguments,
        connection: &Connection,
        read: impl Fn(),
    ) -> Result<Self> {
        let mut reported = ReportedAccesses::new(within_s.saturating_mul(1_000_000_000));
        let (mut first_commit, mut rejected) = (u64::MAX, Vec::new());
        let add = |entry: &LogEntry| {
            read();
            first_commit = first_commit.min(entry.committed_unix_ns);
            reported.add(entry);
            rejected.extend(matches!(entry.body, v1::entry_core::Body::Rejection(_)).then_some(entry.index));
        };
        let mut answers = query(&by.targets, &window, connection, add).await?;
        if let Some(earliest) = reported.earliest_intent_ns() {
            // The log records each query, so with many keys query by collector instead.
            let keys =
                if reported.keys().len() <= STARTS_MAX { reported.keys().map(EntryKey::to_message).collect() } else { by.all.clone() };
            let window = WindowArguments { from: Some(WindowBound::UnixNs(earliest.min(first_commit))), to: None, ..window };
            let compare = |entry: &LogEntry| {
                read();
                reported.compare(entry);
            };
            answers.extend(query(&keys, &window, connection, compare).await?);
        }
        let known = agents(tenant, v1::AgentState::Unspecified, connection).await?;
        let registered: BTreeSet<_> = known.iter().filter(|it| it.state() != v1::AgentState::Unregistered).map(|it| &it.agent_id).collect();
        let actor = |agent: &String| match registered.contains(agent) {
            true => ActorKind::Registered,
            false if agent.is_empty() => ActorKind::Unnamed,
            false => ActorKind::Unregistered,
        };
        let unasked = reported.all().iter().filter(|it| !matches!(it.explained, IntentMatch::Allowed(_)));
        let mut accesses: Vec<_> = unasked.map(|it| (actor(&it.agent), it.clone())).collect();
        accesses.sort_by_key(|(actor, it)| (*actor, it.unix_ns, it.index));
        Ok(Self { reported: reported.all().len(), accesses, answers, rejected })
    }

    pub(crate) fn of_unregistered(&self) -> usize {
        self.accesses.partition_point(|(actor, _)| *actor == ActorKind::Unregistered)
    }

    /// Explains why the result may lack reports or intents, if it may.
    pub(crate) fn gap(&self) -> Option<String> {
        let rejected = |first| {
            format!("the ledger rejected {} of the targets' events; `proofline log show {first}` shows the first", self.rejected.len())
        };
        self.answers
            .iter()
            .find(|it| it.summary.extent != AnswerExtent::Complete)
            .map(|it| it.extent().1)
            .or(self.rejected.first().map(rejected))
    }

    /// Returns the entry before which the reports end.
    pub(crate) fn end(&self) -> u64 {
        self.answers.first().map_or(0, |it| it.summary.question.to.0)
    }
}

pub(super) async fn run(tenant: &str, within_s: u64, window: WindowArguments, connection: &Connection) -> Result<CommandOutput> {
    let reporters = TenantCollectors::of(tenant, connection).await?;
    ensure!(
        !reporters.targets.is_empty(),
        "no collector of tenant {tenant:?} has the vantage target-observed, so no target reports accesses. See `proofline event import ocsf --help`"
    );
    let progress = progress::counter("entries");
    let found = UnexplainedAccesses::find(tenant, &reporters, within_s, window, connection, || progress.inc(1)).await;
    progress.finish_and_clear();
    let found = found?;
    let [reported, unasked, unregistered] = [found.reported, found.accesses.len(), found.of_unregistered()].map(|it| it.to_string());
    let (completeness, exit) = if found.gap().is_some() { ("incomplete", Exit::Undecided) } else { ("complete", Exit::Done) };
    let json = json!({
        "reported": reported, "unasked": unasked, "of_unregistered_agents": unregistered, "completeness": completeness,
        "accesses": found.accesses.iter().map(json).collect::<Vec<_>>(),
        "summaries": found.answers.iter().map(QueryResult::json).collect::<Vec<_>>(),
    });
    let why = found.gap().unwrap_or_else(|| "the answer has every report of the window, and every intent that could match".to_owned());
    let sums = facts([
        ("reported by targets", reported),
        ("unasked", unasked),
        ("of unregistered agents", unregistered),
        ("completeness", format!("{completeness}: {why}")),
    ]);
    let rows = table(["ENTRY", "HAPPENED", "AGENT", "CREDENTIAL", "ACCESS", "RESULT", "INTENT"], found.accesses.iter().map(row));
    let answer = CommandOutput::new("proofline.unasked/v1", json, format!("{rows}\n{sums}").trim_start().to_owned()).with_exit(exit);
    Ok(answer.with_unproven("which collectors the tenant has and which agents are registered, which comes from the node"))
}

fn verb(access: &ReportedAccess) -> String {
    access.verb.as_str_name().trim_start_matches("ACTION_VERB_").to_ascii_lowercase()
}

fn status(access: &ReportedAccess) -> String {
    access.status.as_str_name().trim_start_matches("OUTCOME_STATUS_").to_ascii_lowercase()
}

fn row((actor, it): &(ActorKind, ReportedAccess)) -> [String; 7] {
    let agent = match actor {
        ActorKind::Unregistered => format!("{} (UNREGISTERED)", it.agent),
        ActorKind::Unnamed => "not named".to_owned(),
        ActorKind::Registered => it.agent.clone(),
    };
    let intent = match it.explained {
        IntentMatch::Refused(index, said) => format!("{} in entry {index}", verdict(said)),
        IntentMatch::No | IntentMatch::Allowed(_) => "none".to_owned(),
    };
    let access = format!("{} {}", verb(it).trim_start_matches("resource_").replace("unspecified", "use"), it.resource);
    [it.index.to_string(), time(it.unix_ns), agent, it.credential.clone(), access, status(it), intent]
}

fn json((actor, it): &(ActorKind, ReportedAccess)) -> Value {
    let refused = match it.explained {
        IntentMatch::Refused(index, said) => json!({ "index": index.to_string(), "verdict": verdict(said) }),
        IntentMatch::No | IntentMatch::Allowed(_) => Value::Null,
    };
    json!({
        "index": it.index.to_string(), "happened_unix_ns": it.unix_ns.to_string(), "agent_id": it.agent, "registered": *actor == ActorKind::Registered,
        "subject": it.subject, "credential_id": it.credential, "session_id": it.session, "resource": it.resource, "verb": verb(it),
        "status": status(it), "refused_intent": refused,
    })
}
