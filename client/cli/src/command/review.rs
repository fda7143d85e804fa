//! `proofline review`: compliance reports from entries that are verified and proven complete.

pub(crate) mod unasked;
pub(crate) mod unresolved;

use anyhow::{Context as _, Result, ensure};
use clap::Subcommand;
use proofline_client::{
    AccessReview, Authority, CollectorNumbering, Coverage, LinkName, PurposeDeclared, Usage, authority_of, coverage_of, explain,
    numbering_of, review_access,
};
use proofline_proto::v1;
use proofline_verifier::{EntryIndex, LogEntry, escape, rfc3339_of_nanoseconds};
use serde_json::{Value, json};

use super::{
    access::collector,
    agent::purpose,
    findings::FindingCounts,
    lineage::{self, QueryResult},
    query,
};
use crate::{
    arguments::{DirectionName, INTENT_WINDOW_S, KeyArguments, ScopeArguments, WindowArguments, WindowBound},
    connection::Connection,
    output::{CommandOutput, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum ReviewCommand {
    /// Explain one action: intent, policy decision, credential, session, action, outcome, and what is missing
    #[command(after_help = "Example:\n  proofline review action 4711")]
    Action {
        /// Entry index of an intent, its outcome, a data access or a model call
        index: u64,
        /// Stop before this entry index or time [default: the end of the log now; waits until that is provable]
        #[arg(long, value_name = "INDEX|TIME")]
        to: Option<WindowBound>,
        /// Purpose of the query: recorded in the log with your identity
        #[arg(long, value_name = "TEXT", default_value = "")]
        purpose: String,
    },
    /// Sum up the authority of a session: credentials, scopes, audiences and reach
    #[command(after_help = "Example:\n  proofline review authority run-42 --tenant acme")]
    Authority {
        /// Session id
        session: String,
        /// Tenant of the session
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Compare what an agent was granted with what it used
    #[command(after_help = "\
\"Granted\" is what the purposes of its actions allow, as declared now. \"Used\" is what it called and the ledger allowed.

Example:
  proofline review access bot-7 --tenant acme --from 2026-08-01T00:00:00Z")]
    Access {
        /// Agent id
        agent: String,
        /// Tenant of the agent
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Measure how many of the recorded events can be attributed
    #[command(after_help = "Examples:\n  proofline review coverage --from 2026-11-01T00:00:00Z\n  proofline review coverage --tenant acme")]
    Coverage {
        /// Count only events from collectors of this tenant [default: all, which needs a role for all tenants]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// List accesses that a target reported and that no allowed intent explains
    #[command(after_help = "\
An intent explains an access if it has the same credential or session, names the same resource, and came shortly before it. \
`proofline event import ocsf` brings in the reports of targets.

Example:
  proofline review unasked --tenant acme --from 2026-11-01T00:00:00Z")]
    Unasked {
        /// Tenant of the accesses
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// How long after an intent its access may happen
        #[arg(long, value_name = "SECONDS", default_value_t = INTENT_WINDOW_S)]
        within: u64,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Find gaps in the reports of a collector: epochs without an end, dropped events, late heartbeats
    #[command(after_help = "Example:\n  proofline review collector gateway --silence 60")]
    Collector {
        /// Collector id
        collector: String,
        /// Seconds without an entry that count as a gap
        #[arg(long, value_name = "SECONDS", default_value_t = proofline_client::SILENCE_MAX_NS / 1_000_000_000)]
        silence: u64,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// List intents that were allowed and have no outcome
    #[command(after_help = "Example:\n  proofline review unresolved --tenant acme --older-than 600")]
    Unresolved(unresolved::UnresolvedArguments),
}

pub(super) async fn run(command: ReviewCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        ReviewCommand::Action { index, to, purpose } => action(index, to, purpose, connection).await,
        ReviewCommand::Authority { session, tenant, window } => {
            let keys = KeyArguments { session: vec![session], tenant: Some(tenant), ..KeyArguments::default() };
            let (entries, summary) = of_keys(&keys, window, connection).await?;
            Ok(authority(&authority_of(&entries), &summary))
        }
        ReviewCommand::Access { agent, tenant, window } => {
            let declared = purpose::declared(&tenant, connection).await?;
            let keys = KeyArguments { agent: vec![agent], tenant: Some(tenant), ..KeyArguments::default() };
            let (entries, summary) = of_keys(&keys, window, connection).await?;
            let reviewed = access(&review_access(&entries, &declared), &summary);
            Ok(reviewed
                .with_unproven("what the purposes grant, which comes from the node. What was used is proven as far as the summary says"))
        }
        ReviewCommand::Coverage { tenant: Some(tenant), window } => {
            let found = collector::collectors(&tenant, connection).await?;
            ensure!(
                !found.is_empty(),
                "tenant {tenant:?} has no collector, so nothing was recorded for it. Check that it is spelled right"
            );
            let collector = found.into_iter().filter_map(|it| Some(it.registration?.collector_id)).collect();
            let (entries, summary) = of_keys(&KeyArguments { collector, ..KeyArguments::default() }, window, connection).await?;
            Ok(coverage(&coverage_of(&entries), &summary).with_unproven("which collectors the tenant has, which comes from the node"))
        }
        ReviewCommand::Coverage { tenant: None, window } => {
            let (reach, purpose) = reach(window);
            let (entries, summary) = gather(query::of_window(&reach), purpose, connection).await?;
            Ok(coverage(&coverage_of(&entries), &summary))
        }
        ReviewCommand::Unasked { tenant, within, window } => unasked::run(&tenant, within, window, connection).await,
        ReviewCommand::Collector { collector, silence, window } => {
            let keys = KeyArguments { collector: vec![collector], ..KeyArguments::default() };
            let (entries, summary) = of_keys(&keys, window, connection).await?;
            Ok(numbering(&numbering_of(&entries, silence.saturating_mul(1_000_000_000)), &summary))
        }
        ReviewCommand::Unresolved(it) => unresolved::run(it, connection).await,
    }
}

/// Depth 0: only the entries of the keys themselves.
fn reach(window: WindowArguments) -> (ScopeArguments, String) {
    let WindowArguments { from, to, purpose } = window;
    (ScopeArguments { direction: DirectionName::Down, depth: 0, kind: Vec::new(), from, to, purpose: String::new() }, purpose)
}

async fn of_keys(keys: &KeyArguments, window: WindowArguments, connection: &Connection) -> Result<(Vec<LogEntry>, QueryResult)> {
    let (reach, purpose) = reach(window);
    let asked = v1::LineageQuestion { direction: 0, ..query::of_keys(keys, &reach)? };
    gather(asked, purpose, connection).await
}

/// Runs a query, and returns the entries in log order.
async fn gather(query: v1::LineageQuestion, purpose: String, connection: &Connection) -> Result<(Vec<LogEntry>, QueryResult)> {
    let mut entries = Vec::new();
    let summary = lineage::trace(query, purpose, connection, |traced, _| {
        entries.extend(traced.verified.found.iter().map(|one| one.entry.clone()));
        Ok(())
    })
    .await?;
    entries.sort_by_key(|entry| entry.index);
    entries.dedup_by_key(|entry| entry.index);
    Ok((entries, summary))
}

fn answer(schema: &'static str, mut json: Value, text: &str, traced: &QueryResult) -> CommandOutput {
    if let Some(object) = json.as_object_mut() {
        object.insert("summary".to_owned(), traced.json());
    }
    CommandOutput::new(schema, json, format!("{text}\n{}", traced.text())).with_exit(lineage::exit_of(&traced.summary.extent))
}

/// Returns the label of a link. To users, "intent" would mean the action itself.
pub(super) fn label(link: LinkName) -> String {
    if link == LinkName::Intent { "purpose".to_owned() } else { link.as_str().to_owned() }
}

async fn action(index: u64, to: Option<WindowBound>, purpose: String, connection: &Connection) -> Result<CommandOutput> {
    let entry = LogEntry::parse(&connection.client.entry(EntryIndex(index)).await?)?;
    let place = entry.session.context("the entry belongs to no session, so it has no action")?;
    let keys = KeyArguments { session: vec![place.session_id], tenant: Some(place.tenant_id), ..KeyArguments::default() };
    let (entries, summary) = of_keys(&keys, WindowArguments { from: None, to, purpose }, connection).await?;
    let own: Vec<LogEntry> = entries.into_iter().filter(|it| it.session.is_some()).collect();
    let explained = explain(&own, EntryIndex(index))?;
    let links = explained.links.iter().map(|(name, found)| {
        let index = found.as_ref().map(|it| it.index.to_string());
        json!({ "link": name.as_str(), "index": index, "detail": found.as_ref().map(|it| it.detail.clone()) })
    });
    let absent: Vec<_> = explained.absent().map(|it| it.as_str()).collect();
    let json = json!({ "links": links.collect::<Vec<_>>(), "absent": absent });
    let decided = explained.links.iter().find(|(name, _)| *name == LinkName::PolicyDecision).and_then(|(_, found)| found.as_ref());
    let decision = own.iter().find(|it| decided.is_some_and(|decided| decided.index == it.index)).and_then(|it| it.decision.as_ref());
    let is_stopped = decision.is_some_and(|it| it.verdict() != v1::Verdict::Allow);
    let rows = explained.links.iter().map(|(name, found)| match found {
        Some(it) => [label(*name), it.index.to_string(), it.detail.clone()],
        None if is_stopped && *name == LinkName::Outcome => [label(*name), "-".to_owned(), "none: the call was not allowed".to_owned()],
        None => [label(*name), "-".to_owned(), format!("ABSENT: {}", name.absence())],
    });
    let mut findings = FindingCounts::default();
    findings.add(decision.map_or(&[][..], |decision| decision.findings.as_slice()));
    let text = table(["LINK", "ENTRY", "WHAT"], rows) + &findings.in_words(connection).await;
    Ok(answer("proofline.explanation/v1", json, &text, &summary))
}

fn authority(report: &Authority, summary: &QueryResult) -> CommandOutput {
    let index = |it: Option<EntryIndex>| it.map_or_else(|| "-".to_owned(), |it| it.to_string());
    let rows = report.credentials.iter().map(|(id, held)| {
        let end = if held.not_after_unix_ns == 0 { "none named".to_owned() } else { rfc3339_of_nanoseconds(held.not_after_unix_ns) };
        let scopes = held.scopes.iter().cloned().collect::<Vec<_>>().join(" ");
        let used = held.used.map_or_else(|| "never".to_owned(), |(first, last)| format!("{first} to {last}"));
        [id.clone(), held.audience.clone(), scopes, end, index(held.issued), used]
    });
    let held = table(["CREDENTIAL", "AUDIENCE", "SCOPES", "END", "ISSUED", "USED"], rows);
    let counts = table(
        ["CREDENTIALS", "SCOPES", "AUDIENCES", "TOOLS", "SYSTEMS", "RESOURCES", "SPAWNED"],
        [[
            report.credentials.len(),
            report.scopes.len(),
            report.audiences.len(),
            report.tools.len(),
            report.systems.len(),
            report.resources.len(),
            report.spawned.len(),
        ]
        .map(|it| it.to_string())],
    );
    let credentials = report.credentials.iter().map(|(id, held)| {
        json!({
            "credential_id": id, "kind": held.kind.as_str_name(), "audience": held.audience, "scopes": held.scopes,
            "not_after_unix_ns": held.not_after_unix_ns.to_string(), "issued": held.issued.map(|it| it.to_string()),
            "first_used": held.used.map(|it| it.0.to_string()), "last_used": held.used.map(|it| it.1.to_string()),
        })
    });
    let json = json!({
        "credentials": credentials.collect::<Vec<_>>(), "scopes": report.scopes, "audiences": report.audiences, "tools": report.tools,
        "systems": report.systems, "resources": report.resources, "spawned": report.spawned,
    });
    answer("proofline.authority/v1", json, &format!("{counts}\n{held}"), summary)
}

fn access(report: &AccessReview, summary: &QueryResult) -> CommandOutput {
    let tier = |it: &Usage| it.tier.as_str_name().trim_start_matches("RISK_TIER_").to_owned();
    let last = |it: &Usage| format!("{} at {}", it.last.0, rfc3339_of_nanoseconds(it.last.1));
    let used = |what: &str, name: &String, it: Option<&Usage>| {
        ["used, not granted".to_owned(), what.to_owned(), name.clone(), it.map(tier).unwrap_or_default(), it.map(last).unwrap_or_default()]
    };
    let idle =
        |what: &str, name: &String| ["granted, not used".to_owned(), what.to_owned(), name.clone(), String::new(), "never".to_owned()];
    let mut rows: Vec<[String; 5]> = report.tools_not_granted.iter().map(|name| used("tool", name, report.tools.get(name))).collect();
    rows.extend(report.resources_not_granted.iter().map(|uri| used("resource", uri, report.resources.get(uri))));
    rows.extend(report.tools_not_used.iter().map(|name| idle("tool", name)));
    rows.extend(report.resources_not_used.iter().map(|uri| idle("resource", uri)));
    rows.extend(report.credentials_not_used.iter().map(|id| idle("credential", id)));
    let purposes = report.purposes.iter().map(|(id, declared)| match declared {
        PurposeDeclared::Yes => escape(id),
        PurposeDeclared::No => format!("{} (declared by nobody)", escape(id)),
    });
    let mut text = format!("purposes: {}\n", purposes.collect::<Vec<_>>().join(", "));
    for (is_any, what) in [(report.any_tool, "tool"), (report.any_resource, "resource")] {
        if is_any {
            text.push_str(&format!("a purpose allows any {what}, so every use is granted\n"));
        }
    }
    text.push_str(&table(["FINDING", "KIND", "NAME", "RISK", "LAST USE"], rows));
    let uses = |report: &std::collections::BTreeMap<String, Usage>| -> Vec<Value> {
        let one = |(name, it): (&String, &Usage)| {
            let (index, at) = (it.last.0.to_string(), it.last.1.to_string());
            json!({ "name": name, "times": it.times.to_string(), "risk": tier(it), "last_index": index, "last_unix_ns": at })
        };
        report.iter().map(one).collect()
    };
    let json = json!({
        "purposes": report.purposes.iter().map(|(id, it)| json!({ "id": id, "declared": *it == PurposeDeclared::Yes })).collect::<Vec<_>>(),
        "any_tool": report.any_tool, "any_resource": report.any_resource,
        "tools_used": uses(&report.tools), "resources_used": uses(&report.resources),
        "granted_not_used": { "tools": report.tools_not_used, "resources": report.resources_not_used, "credentials": report.credentials_not_used },
        "used_not_granted": { "tools": report.tools_not_granted, "resources": report.resources_not_granted },
    });
    answer("proofline.access-review/v1", json, &text, summary)
}

fn coverage(report: &Coverage, summary: &QueryResult) -> CommandOutput {
    let share =
        |count: u64| if report.events == 0 { "-".to_owned() } else { format!("{:.1} %", 100.0 * count as f64 / report.events as f64) };
    let row = |name: &str, count: u64| [name.to_owned(), count.to_string(), share(count)];
    let mut rows = vec![
        row("events", report.events),
        row("initiator and agent named", report.attributed),
        row("credential named", report.with_credential),
        row("purpose named", report.with_purpose),
        row("every delegation hop verified", report.delegation_verified),
        row("a delegation hop only asserted", report.delegation_asserted),
    ];
    let reason = |it: &v1::UnattributedReason| it.as_str_name().trim_start_matches("UNATTRIBUTED_REASON_").to_owned();
    let vantage = |it: &v1::Vantage| it.as_str_name().trim_start_matches("VANTAGE_").to_owned();
    rows.extend(report.unattributed.iter().map(|(why, count)| row(&format!("unattributed: {}", reason(why)), *count)));
    rows.extend(report.vantages.iter().map(|(from, count)| row(&format!("seen from: {}", vantage(from)), *count)));
    rows.push(row("repeated reports of a call", report.again));
    rows.push(["rejected (recorded, in no session)".to_owned(), report.rejected.to_string(), String::new()]);
    let json = json!({
        "events": report.events.to_string(), "attributed": report.attributed.to_string(), "with_credential": report.with_credential.to_string(),
        "with_purpose": report.with_purpose.to_string(), "delegation_verified": report.delegation_verified.to_string(),
        "delegation_asserted": report.delegation_asserted.to_string(), "rejected": report.rejected.to_string(),
        "reported_again": report.again.to_string(),
        "unattributed": report.unattributed.iter().map(|(why, count)| (reason(why), json!(count.to_string()))).collect::<serde_json::Map<_, _>>(),
        "vantages": report.vantages.iter().map(|(from, count)| (vantage(from), json!(count.to_string()))).collect::<serde_json::Map<_, _>>(),
    });
    answer("proofline.attribution-coverage/v1", json, &table(["WHAT", "EVENTS", "SHARE"], rows), summary)
}

fn numbering(report: &CollectorNumbering, summary: &QueryResult) -> CommandOutput {
    let missing = |it: &[u64]| it.iter().map(u64::to_string).collect::<Vec<_>>().join(" ");
    let rows = report.epochs.iter().map(|((lane, epoch), it)| {
        let opened = it.opened.map_or_else(|| "-".to_owned(), |it| it.to_string());
        let end = if it.closed { "closed" } else { "no closing batch" };
        let (events, rejected) = (it.events.to_string(), it.rejected.to_string());
        [lane.to_string(), epoch.to_string(), opened, it.batches.to_string(), events, rejected, missing(&it.missing), end.to_owned()]
    });
    let mut text = table(["LANE", "EPOCH", "OPENED", "BATCHES", "EVENTS", "REJECTED", "MISSING", "END"], rows);
    text.push_str(&format!("\nheartbeats: {}, events reported as dropped: {}\n", report.heartbeats, report.dropped));
    for (before, behind, ns) in &report.silences {
        text.push_str(&format!("no entry for {} s between entries {before} and {behind}\n", ns / 1_000_000_000));
    }
    for (index, said, there) in &report.miscounted {
        text.push_str(&format!("the heartbeat at entry {index} counts {said} events, but the log has {there}\n"));
    }
    for index in &report.equivocations {
        text.push_str(&format!("two different batches were signed for one position: entry {index}\n"));
    }
    let epochs = report.epochs.iter().map(|((lane, epoch), it)| {
        json!({
            "lane": lane, "epoch": epoch.to_string(), "opened": it.opened.map(|it| it.to_string()), "batches": it.batches.to_string(),
            "events": it.events.to_string(), "rejected": it.rejected.to_string(), "closed": it.closed,
            "missing": it.missing.iter().map(u64::to_string).collect::<Vec<_>>(),
        })
    });
    let silence = |(before, behind, ns): &(EntryIndex, EntryIndex, u64)| json!({ "before": before.to_string(), "behind": behind.to_string(), "ns": ns.to_string() });
    let miscount = |(index, said, there): &(EntryIndex, u64, u64)| json!({ "index": index.to_string(), "said": said.to_string(), "recorded": there.to_string() });
    let json = json!({
        "epochs": epochs.collect::<Vec<_>>(), "heartbeats": report.heartbeats.to_string(), "dropped": report.dropped.to_string(),
        "silences": report.silences.iter().map(silence).collect::<Vec<_>>(),
        "miscounted": report.miscounted.iter().map(miscount).collect::<Vec<_>>(),
        "equivocations": report.equivocations.iter().map(ToString::to_string).collect::<Vec<_>>(),
    });
    answer("proofline.collector-completeness/v1", json, &text, summary)
}
