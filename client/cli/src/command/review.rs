//! `proofline review`: compliance reports from entries that are verified and proven complete.

mod scopes;
mod sign_off;
pub(crate) mod unasked;
pub(crate) mod unresolved;

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Subcommand;
use itertools::Itertools as _;
use proofline_proto::v1;
use proofline_verifier::LinkName;
use proofline_verifier::{escape, format_rfc3339};
use proofline_views::{
    self as views, Connection, Decimal, Document,
    clock::SECOND_NS,
    content::Content,
    lineage::{QueryResult, Window, WindowBound},
    period::Period,
    review::{
        AccessReport, ActionExplanation, AuthorityReport, CollectorReport, CoverageReport, Device,
        link_label,
    },
};

use super::{findings::FindingCounts, query_result, targets};
use crate::{
    arguments::{ToolMapArguments, WindowArguments},
    output::{CommandOutput, Length, content_block, not_proven, table},
};

#[derive(Debug, Subcommand)]
pub(crate) enum ReviewCommand {
    /// Explain one call, from the prompt to the outcome, and say what is missing
    #[command(after_help = "Example:\n  proofline review action 4711")]
    Action {
        /// Entry index of an intent, its outcome, a data access or a model call
        index: u64,
        /// Stop before this entry index or time [default: the end of the log now; waits until that
        /// is provable]
        #[arg(long, value_name = "INDEX|TIME")]
        to: Option<WindowBound>,
        /// Reason for the query: recorded in the log with your identity
        #[arg(long = "reason", value_name = "TEXT", default_value = "")]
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
\"Granted\" is what the purposes of its calls allow, as declared now. \"Used\" is what it called and the ledger allowed. A sign-off \
records a registrar's decision for audit packs; it changes no access.

Examples:
  proofline review access bot-7 --tenant acme --period 2026-Q4
  proofline review access bot-7 --tenant acme --period 2026-Q4 --sign-off keep --reason 'all tools are in use' --signer alice=alice.key.pem")]
    // Here `--reason` belongs to the sign-off.
    #[command(mut_arg("purpose", |purpose| purpose.long("purpose")))]
    Access {
        /// Agent id
        agent: String,
        /// Tenant of the agent
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// Instead of --from and --to: a quarter, month, half or year, such as 2026-Q4
        #[arg(long, conflicts_with_all = ["from", "to"])]
        period: Option<Period>,
        #[command(flatten)]
        window: WindowArguments,
        #[command(flatten)]
        sign_off: Box<sign_off::SignOffArguments>,
    },
    /// Measure how many of the recorded events can be attributed, and list the devices that have
    /// unguarded coding agents or have fallen silent
    #[command(after_help = "Examples:\n  \
                      proofline review coverage --from 2026-11-01T00:00:00Z\n  \
                      proofline review coverage --tenant acme")]
    Coverage {
        /// Count only events from collectors of this tenant [default: all, which needs a role for
        /// all tenants]
        #[arg(long, value_name = "TENANT")]
        tenant: Option<String>,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// Compare the targets' own logs with the agents' calls, and list what no call explains
    Unasked(unasked::UnaskedArguments),
    /// Find gaps in the reports of a collector: epochs without an end, dropped events, late
    /// heartbeats
    #[command(after_help = "Example:\n  proofline review collector gateway --silence 60")]
    Collector {
        /// Collector id
        collector: String,
        /// Seconds without an entry that count as a gap
        #[arg(long, value_name = "SECONDS", default_value_t = proofline_views::review::analysis::SILENCE_MAX_NS / 1_000_000_000)]
        silence: u64,
        #[command(flatten)]
        window: WindowArguments,
    },
    /// List who has read or searched prompts, arguments and results; needs a role for all tenants
    #[command(after_help = "Example:\n  proofline review readers --from 30d")]
    Readers(WindowArguments),
    /// List calls that were allowed and have no outcome
    #[command(
        after_help = "Example:\n  proofline review unresolved --tenant acme --older-than 600"
    )]
    Unresolved(unresolved::UnresolvedArguments),
}

pub(super) async fn run(command: ReviewCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        ReviewCommand::Action { index, to, purpose } => {
            let window = Window {
                from: None,
                to,
                purpose,
            };
            let explanation = views::review::action(index, &window, connection)
                .await?
                .value;
            let mut text = action(&explanation, connection).await;
            text.extend(explanation.targets.as_ref().map(targets::report));
            Ok(output(text, explanation.summary.clone(), &[], explanation))
        }
        ReviewCommand::Authority {
            session,
            tenant,
            window,
        } => {
            let session = views::names::session(&tenant, &session, connection)
                .await?
                .session_id;
            let report = views::review::authority(&session, &tenant, &window.into(), connection)
                .await?
                .value;
            Ok(output(
                authority(&report),
                report.summary.clone(),
                &[],
                report,
            ))
        }
        ReviewCommand::Access {
            agent,
            tenant,
            period,
            window,
            sign_off,
        } => {
            let window = Window::from(window);
            let mut window = period.map_or(window.clone(), |period| Window {
                purpose: window.purpose,
                ..period.into()
            });
            if let Some(output) = sign_off
                .submit(&tenant, &agent, &window, connection)
                .await?
            {
                return Ok(output);
            }

            // A period that has not ended is reviewed so far.
            if period.is_some_and(|period| period.to_unix_ns > views::clock::now_ns()) {
                window.to = None;
            }
            let maps = ToolMapArguments::default()
                .load_with_activated(connection)
                .await?;
            let offered = maps.selection.tools.token_scopes(&agent);
            let report = views::review::access(&agent, &tenant, offered, &window, connection)
                .await?
                .value;
            Ok(output(
                access(&report) + &scopes::text(&report),
                report.summary.clone(),
                &report.not_proven.clone(),
                report,
            ))
        }
        ReviewCommand::Readers(window) => {
            let found = views::review::content_reads(&window.into(), connection).await?;
            let rows = found.reads.iter().cloned().map(|it| {
                [
                    it.index.to_string(),
                    it.committed,
                    it.reader,
                    it.tenant,
                    it.content,
                    it.reason,
                ]
            });
            let text = table(
                ["ENTRY", "COMMITTED", "READER", "TENANT", "READ", "REASON"],
                rows,
            );
            Ok(output(text, found.summary.clone(), &[], found))
        }
        ReviewCommand::Coverage { tenant, window } => {
            let report = views::review::coverage(tenant.as_deref(), &window.into(), connection)
                .await?
                .value;
            Ok(output(
                coverage(&report),
                report.summary.clone(),
                &report.not_proven.clone(),
                report,
            ))
        }
        ReviewCommand::Unasked(arguments) => unasked::run(arguments, connection).await,
        ReviewCommand::Collector {
            collector,
            silence,
            window,
        } => {
            let report =
                views::review::collector_gaps(&collector, silence, &window.into(), connection)
                    .await?
                    .value;
            Ok(output(
                collector_gaps(&report),
                report.summary.clone(),
                &[],
                report,
            ))
        }
        ReviewCommand::Unresolved(arguments) => unresolved::run(arguments, connection).await,
    }
}

/// Ends a review's text with how far its query reaches, and what it rests on that is not proven.
fn output(
    text: String,
    result: QueryResult,
    unproven: &[&str],
    document: impl Document + Send + Sync + 'static,
) -> CommandOutput {
    let text = format!(
        "{text}\n{}{}",
        query_result::summary(&result),
        not_proven(unproven)
    );
    CommandOutput::new(text, document).with_exit(query_result::exit_of(result.completeness()))
}

fn or_dash(index: Option<Decimal>) -> String {
    index.map_or_else(|| "-".to_owned(), |index| index.to_string())
}

async fn action(explanation: &ActionExplanation, connection: &Connection) -> String {
    let is_blocked = explanation.decision.as_ref().is_some_and(|decision| {
        let is_allowed = matches!(
            decision.verdict(),
            v1::Verdict::Allow | v1::Verdict::Unspecified
        );
        !is_allowed && !decision.awaits_confirmation()
    });
    let answers = || {
        let approvals = explanation.approvals.iter().map(|approval| {
            [
                "approval".to_owned(),
                approval.decision.index.to_string(),
                approval.to_string(),
            ]
        });
        approvals.chain(explanation.containments.iter().map(|containment| {
            [
                "containment".to_owned(),
                "-".to_owned(),
                containment.clone(),
            ]
        }))
    };

    let rows = explanation.links.iter().flat_map(|link| {
        let detail = match &link.detail {
            Some(detail) => detail.clone(),
            None if is_blocked
                && link.name == LinkName::Outcome
                && explanation
                    .approvals
                    .iter()
                    .any(|approval| approval.answer == "approved") =>
            {
                "none: this attempt was held. An approved call runs as a later entry, which \
                 `approval show` names"
                    .to_owned()
            }
            None if is_blocked && link.name == LinkName::Outcome => {
                "none reported: the call was not allowed".to_owned()
            }
            None => format!("ABSENT: {}", link.name.absence()),
        };
        let row = [
            link_label(link.name).to_owned(),
            or_dash(link.index),
            detail,
        ];
        std::iter::once(row).chain(answers().filter(|_| link.name == LinkName::PolicyDecision))
    });

    let mut findings = FindingCounts::default();
    if let Some(decision) = &explanation.decision {
        findings.add(&decision.findings);
    }

    let block = |content: &Content| {
        format!(
            "\nentry {}\n{}",
            content.index,
            content_block(content, Length::Whole)
        )
    };
    let content: String = explanation.content.0.iter().map(block).collect();
    let facts = [
        ("model", explanation.model.as_str()),
        ("state", explanation.state.unwrap_or_default()),
    ];
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    let rows = rows.chain(facts.map(|(name, value)| [name, "-", value].map(str::to_owned)));
    table(["LINK", "ENTRY", "WHAT"], rows) + &findings.in_words(connection).await + &content
}

fn authority(report: &AuthorityReport) -> String {
    let AuthorityReport {
        credentials,
        scopes,
        audiences,
        tools,
        systems,
        resources,
        spawned,
        ..
    } = report;
    let counts = [
        credentials.len(),
        scopes.len(),
        audiences.len(),
        tools.len(),
        systems.len(),
        resources.len(),
        spawned.len(),
    ];
    let counts = table(
        [
            "CREDENTIALS",
            "SCOPES",
            "AUDIENCES",
            "TOOLS",
            "SYSTEMS",
            "RESOURCES",
            "SPAWNED",
        ],
        [counts.map(|count| count.to_string())],
    );

    let rows = credentials.iter().map(|credential| {
        let end = if credential.not_after_unix_ns.0 == 0 {
            "none named".to_owned()
        } else {
            format_rfc3339(credential.not_after_unix_ns.0)
        };
        let scopes = credential.scopes.iter().join(" ");
        let used = credential.first_used.zip(credential.last_used).map_or_else(
            || "never".to_owned(),
            |(first, last)| format!("{first} to {last}"),
        );
        [
            credential.credential_id.clone(),
            credential.audience.clone(),
            scopes,
            end,
            or_dash(credential.issued),
            used,
        ]
    });
    format!(
        "{counts}\n{}",
        table(
            ["CREDENTIAL", "AUDIENCE", "SCOPES", "END", "ISSUED", "USED"],
            rows
        )
    )
}

fn access(report: &AccessReport) -> String {
    let mut purposes = report.purposes.iter().map(|purpose| {
        format!(
            "{}{}",
            escape(&purpose.id),
            if purpose.declared {
                ""
            } else {
                " (not declared)"
            }
        )
    });
    let mut text = match purposes.join(", ").as_str() {
        "" => "purposes: none\n".to_owned(),
        listed => format!("purposes: {listed}\n"),
    };
    if !report.purposes.iter().any(|purpose| purpose.declared) {
        text.push_str(
            "no declared purpose applied, so nothing is granted: `proofline agent purpose \
             propose` drafts one from these uses\n",
        );
    }
    for (is_any, kind) in [(report.any_tool, "tool"), (report.any_resource, "resource")] {
        if is_any {
            text.push_str(&format!("a purpose now allows any {kind}\n"));
        }
    }

    let ungranted = &report.used_not_granted;
    let unused = &report.granted_not_used;
    let mut rows = Vec::new();
    for (kind, names, uses) in [
        ("tool", &ungranted.tools, &report.tools_used),
        ("resource", &ungranted.resources, &report.resources_used),
    ] {
        let names: BTreeSet<_> = names.iter().collect();
        rows.extend(
            uses.iter()
                .filter(|usage| names.contains(&usage.name))
                .map(|usage| {
                    let last = format!(
                        "{} at {}",
                        usage.last_index,
                        format_rfc3339(usage.last_unix_ns.0)
                    );
                    let calls = format!(
                        "{} of {}",
                        usage.times.0 - usage.times_granted.0,
                        usage.times
                    );
                    [
                        "used, not granted",
                        kind,
                        &usage.name,
                        usage.risk,
                        &last,
                        &calls,
                    ]
                    .map(str::to_owned)
                }),
        );
    }

    for (kind, names) in [
        ("tool", &unused.tools),
        ("resource", &unused.resources),
        ("credential", &unused.credentials),
    ] {
        rows.extend(
            names
                .iter()
                .map(|name| ["granted, not used", kind, name, "", "never", ""].map(str::to_owned)),
        );
    }
    text + &table(
        ["FINDING", "KIND", "NAME", "RISK", "LAST USE", "CALLS"],
        rows,
    )
}

fn coverage(report: &CoverageReport) -> String {
    let row = |name: &str, count: Decimal| {
        let share = if report.events.0 == 0 {
            "-".to_owned()
        } else {
            format!("{:.1} %", 100.0 * count.0 as f64 / report.events.0 as f64)
        };
        [name.to_owned(), count.to_string(), share]
    };

    let mut rows = vec![
        row("events", report.events),
        row("person and agent named", report.attributed),
        row("credential named", report.with_credential),
        row("purpose named", report.with_purpose),
        row("every delegation hop verified", report.delegation_verified),
        row("a delegation hop only asserted", report.delegation_asserted),
    ];
    rows.extend(
        report
            .unattributed
            .iter()
            .map(|(reason, count)| row(&format!("unattributed: {reason}"), *count)),
    );
    rows.extend(
        report
            .vantages
            .iter()
            .map(|(vantage, count)| row(&format!("seen from: {vantage}"), *count)),
    );
    rows.push(row("repeated reports of a call", report.reported_again));
    rows.push([
        "rejected (recorded, in no session)".to_owned(),
        report.rejected.to_string(),
        String::new(),
    ]);

    if report.target_reports.0 > 0 {
        rows.push([
            "reports of targets (counted apart)".to_owned(),
            report.target_reports.to_string(),
            String::new(),
        ]);
    }

    table(["WHAT", "EVENTS", "SHARE"], rows) + &devices(&report.devices)
}

fn devices(all: &[Device]) -> String {
    if all.is_empty() {
        return String::new();
    }

    let row = |device: &Device| {
        let silent = if device.is_silent { ", silent" } else { "" };
        [
            format!("{} ({})", device.id, device.system),
            device.person.clone(),
            format!(
                "{}{silent}",
                views::describe::time(device.reported_unix_ns.0)
            ),
            device.unguarded.join(", "),
            device.unknown.join(", "),
        ]
    };
    let rows: Vec<_> = all
        .iter()
        .filter(|device| device.needs_attention())
        .map(row)
        .collect();
    format!(
        "\ndevices: {}; with agents that may be unguarded, or silent: {}\n{}",
        all.len(),
        rows.len(),
        table(
            ["DEVICE", "PERSON", "LAST REPORT", "UNGUARDED", "UNKNOWN"],
            rows
        )
    )
}

fn collector_gaps(report: &CollectorReport) -> String {
    let rows = report.epochs.iter().map(|epoch_report| {
        let missing = epoch_report.missing.iter().join(" ");
        let end = if epoch_report.closed {
            "closed"
        } else {
            "no closing batch"
        };
        let [epoch, batches, events, rejected] = [
            epoch_report.epoch,
            epoch_report.batches,
            epoch_report.events,
            epoch_report.rejected,
        ]
        .map(|number| number.to_string());
        [
            epoch_report.lane.to_string(),
            epoch,
            or_dash(epoch_report.opened),
            batches,
            events,
            rejected,
            missing,
            end.to_owned(),
        ]
    });
    let mut text = table(
        [
            "LANE", "EPOCH", "OPENED", "BATCHES", "EVENTS", "REJECTED", "MISSING", "END",
        ],
        rows,
    );

    text.push_str(&format!(
        "\nheartbeats: {}, events reported as dropped: {}\n",
        report.heartbeats, report.dropped
    ));
    for index in &report.lost_directories {
        text.push_str(&format!(
            "gap: its directory was replaced, with any events that waited there: entry {index}\n"
        ));
    }
    for silence in &report.silences {
        text.push_str(&format!(
            "no entry for {} s between entries {} and {}\n",
            silence.ns.0 / SECOND_NS,
            silence.before,
            silence.after
        ));
    }
    for heartbeat in &report.miscounted {
        text.push_str(&format!(
            "the heartbeat at entry {} counts {} events, but the log has {}\n",
            heartbeat.index, heartbeat.claimed, heartbeat.recorded
        ));
    }
    for index in &report.equivocations {
        text.push_str(&format!(
            "two different batches were signed for one position: entry {index}\n"
        ));
    }
    text
}
