//! `proofline session`

pub(crate) mod blast_radius;
pub(super) mod filter;

use proofline_verifier::model::fold::{Calls, WholeCalls};
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_client::{Reason, SessionName};
use proofline_proto::{
    logs,
    v1::{self, command::Action},
};
use proofline_verifier::{LogEntry, TreeSize, describe::QuantityTally, escape};
use proofline_views::{
    self as views, Connection, Decimal, Listing,
    approval::Approval,
    describe::{self, entries_in_words},
    session::{Session, WatchReport, WatchStatus, seal_warning},
};

use super::{
    approval::READ_MAX,
    findings::FindingCounts,
    signing::{Prepared, refused_as},
    suggestion,
};
use crate::{
    arguments::{SigningArguments, seconds},
    output::{CommandOutput, EntryRow, entry_table, facts, transcript, whole_lines},
};

const HEADINGS: [&str; 8] = [
    "SESSION", "AGENT", "PERSON", "PARENT", "ENTRIES", "FIRST", "LAST", "STATE",
];

const SEAL_RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(crate) enum SessionCommand {
    /// List the sessions of a tenant
    #[command(after_help = "Examples:\n  \
                      proofline session list --tenant acme\n  \
                      proofline session list --tenant acme --agent billing-01 --verdict deny")]
    List {
        /// Tenant of the sessions
        #[arg(long, env = "PROOFLINE_TENANT")]
        tenant: String,
        /// List at most this many
        #[arg(long, default_value_t = 1_000)]
        limit: usize,
        /// List only what this log has [default: all logs]
        #[arg(long, value_name = "N")]
        log: Option<u32>,
        #[command(flatten)]
        selection: filter::SessionFilterArguments,
    },
    /// Show every entry of a session, and for auditors its prompts, commands and results
    #[command(after_help = "Example:\n  proofline session show run-42 --tenant acme")]
    Show {
        #[command(flatten)]
        session: SessionSelector,
        /// Do not read prompts, arguments and results, so that the log records no access
        #[arg(long)]
        no_content: bool,
        /// Reason for reading the content: recorded in the log with your identity
        #[arg(
            long = "reason",
            value_name = "TEXT",
            default_value = "",
            conflicts_with = "no_content"
        )]
        purpose: String,
    },
    /// Seal a session: the ledger rejects its later events, and its evidence is complete
    #[command(after_help = "Example:\n  \
                      proofline session seal run-42 --tenant acme --reason closed --signer \
                      rita=rita.key.pem")]
    Seal {
        #[command(flatten)]
        session: SessionSelector,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
        /// Seconds to wait for the outcomes of its open calls
        #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
        wait: Duration,
        /// Do not wait, and record those outcomes as unknown; needs apply version 7
        #[arg(long, conflicts_with = "wait")]
        force: bool,
        #[command(flatten)]
        signing: SigningArguments,
    },
    /// Count what a session reached: systems, resources, sessions, agents
    BlastRadius(blast_radius::BlastRadiusArguments),
}

#[derive(Debug, Args)]
pub(crate) struct SessionSelector {
    /// Session id
    session: String,
    /// Tenant of the session
    #[arg(long, env = "PROOFLINE_TENANT")]
    tenant: String,
}

pub(super) async fn run(command: SessionCommand, connection: &Connection) -> Result<CommandOutput> {
    match command {
        SessionCommand::List {
            tenant,
            limit,
            log,
            selection,
        } => {
            let filter = selection.filter(&tenant, connection).await?;
            list(&tenant, filter.as_ref(), log, limit, connection).await
        }
        SessionCommand::Show {
            session,
            no_content,
            purpose,
        } => show(session, (!no_content).then_some(&purpose), connection).await,
        SessionCommand::Seal {
            session,
            reason,
            wait,
            force,
            signing,
        } => {
            let name = views::names::session(&session.tenant, &session.session, connection).await?;
            if signing.sign_to.is_none()
                && let Some(doubt) = seal_warning(&name, &connection.with_short_timeout()).await
            {
                errln!("{doubt}");
            }

            let SessionName {
                tenant_id,
                session_id,
            } = name.clone();
            let seal = v1::SealSession {
                tenant_id,
                session_id,
                reason,
                force,
            };
            let submitted = seal_when_idle(seal, wait, &signing, connection).await;
            suggestion::with_suggestion(submitted, &name, connection).await
        }
        SessionCommand::BlastRadius(arguments) => blast_radius::run(arguments, connection).await,
    }
}

/// Submits a seal until the session has no open call, or the time is over.
async fn seal_when_idle(
    seal: v1::SealSession,
    wait: Duration,
    signing: &SigningArguments,
    connection: &Connection,
) -> Result<CommandOutput> {
    let seal = Prepared::new(Action::SealSession(seal), signing, connection).await?;
    let deadline = Instant::now() + wait;
    let mut notice = Some("waiting for the outcomes of the session's open calls");
    loop {
        let submitted = seal.submit(signing, connection).await;
        let reason = submitted.as_ref().err().and_then(refused_as);
        if reason != Some(Reason::OpenCalls) || Instant::now() >= deadline {
            return Ok(submitted?.into());
        }

        if let Some(notice) = notice.take() {
            errln!("{notice}");
        }
        tokio::time::sleep(SEAL_RETRY_DELAY).await;
    }
}

async fn list(
    tenant: &str,
    filter: Option<&v1::SessionFilter>,
    log: Option<u32>,
    limit: usize,
    connection: &Connection,
) -> Result<CommandOutput> {
    let list = views::session::list(tenant, filter, log, limit, connection).await?;
    views::session::losses(tenant, 0..u32::MAX, connection)
        .await?
        .iter()
        .for_each(|lost| errln!("{lost}"));

    let mut notes = Vec::from_iter(list.basis.size().map(|size| {
        format!(
            "as of the newest checkpoint, which covers {}",
            entries_in_words(TreeSize(size))
        )
    }));
    let is_empty = list.sessions.is_empty() && !connection.is_incomplete();
    if is_empty && filter.is_none() {
        notes.push(format!(
            "tenant \"{}\" has no sessions in this log. Check that it is spelled right",
            escape(tenant)
        ));
    } else if is_empty {
        suggestion::warn_of_unknown_tenant(tenant, connection).await;
    }
    if !list.is_whole {
        notes.push(format!(
            "THERE ARE MORE: only {limit} are listed; raise --limit"
        ));
    }

    Ok(CommandOutput::new(
        whole_lines(HEADINGS, list.sessions.iter().map(row)),
        list.value,
    )
    .with_note(notes.join("\n")))
}

fn row(session: &Session) -> [String; 8] {
    [
        session.session_id.clone(),
        session.agent_id.clone(),
        session
            .initiator
            .as_ref()
            .map(|initiator| initiator.subject.clone())
            .unwrap_or_default(),
        session.parent_session_id.clone(),
        session.entries.to_string(),
        session.first_index.to_string(),
        session.last_index.to_string(),
        session.state_label(),
    ]
}

/// Reads the content if there is a purpose for it, which may be empty.
async fn show(
    selector: SessionSelector,
    purpose: Option<&str>,
    connection: &Connection,
) -> Result<CommandOutput> {
    let name = views::names::session(&selector.tenant, &selector.session, connection).await?;
    let fetched = views::session::detail(&name, connection).await;
    let mut detail = suggestion::with_suggestion(fetched, &name, connection)
        .await?
        .value;
    if let Some(purpose) = purpose {
        detail.read_content(purpose, connection).await?;
    }

    let session = &detail.session;
    views::session::losses(&session.tenant_id, session.open_during(), connection)
        .await?
        .iter()
        .for_each(|lost| errln!("{lost}"));

    let mut rows = vec![
        ("session", session.session_id.clone()),
        ("tenant", session.tenant_id.clone()),
        ("agent", session.agent_id.clone()),
        (
            "person",
            session
                .initiator
                .as_ref()
                .map(principal)
                .unwrap_or_default(),
        ),
        ("parent", session.parent_session_id.clone()),
        ("entries", session.entries.to_string()),
        ("state", session.state_label()),
        (
            "as of",
            as_of(TreeSize(detail.checkpoint_size.0), connection),
        ),
    ];

    let mut tally = QuantityTally::default();
    for entry in &detail.log_entries {
        tally.add(entry);
    }
    let phrases = tally.phrases();
    if !phrases.is_empty() {
        rows.push(("reported", phrases.join(", ")));
    }

    if session.sealed {
        rows.push(("rejected since", detail.rejections.to_string()));
    }
    rows.extend(watch_rows(&detail.watched));
    rows.extend(
        approval_answers(&detail.log_entries, &session.tenant_id, connection)
            .await
            .into_iter()
            .map(|answer| ("approval", answer)),
    );

    let from_findings = detail
        .entries
        .iter()
        .flat_map(|entry| entry.findings())
        .map(|finding| finding.containment_id);
    let ids: Vec<_> = from_findings
        .chain(
            session
                .containment()
                .main()
                .map(|containment| containment.containment_id),
        )
        .collect();
    rows.extend(
        views::containment::accounts(ids, &session.tenant_id, connection)
            .await
            .into_iter()
            .map(|account| ("containment", account)),
    );

    let mut findings = FindingCounts::default();
    for entry in &detail.entries {
        findings.add(entry.findings());
    }

    let calls = WholeCalls::from(&Calls::from_iter(&detail.log_entries));
    let both = detail.entries.iter().zip(&detail.log_entries);
    let entries = entry_table(
        both.map(|(decoded, entry)| EntryRow::from(decoded).labelled(entry, Some(&calls)))
            .collect(),
    );
    let transcript = transcript(&detail.log_entries, &detail.content);
    Ok(CommandOutput::new(
        format!(
            "{}\n{entries}{}{transcript}",
            facts(rows),
            findings.in_words(connection).await
        ),
        detail,
    ))
}

/// Says who answered the session's latest approval requests. Their commands are no part of its
/// proof, so this is one node's word.
async fn approval_answers(
    entries: &[LogEntry],
    tenant: &str,
    connection: &Connection,
) -> Vec<String> {
    let is_held = |entry: &&LogEntry| {
        entry
            .decision
            .as_ref()
            .is_some_and(|decision| decision.verdict() == v1::Verdict::RequireApproval)
    };
    let held: Vec<_> = entries
        .iter()
        .filter(is_held)
        .map(|entry| entry.index.0)
        .collect();
    let (earlier, latest) = held.split_at(held.len().saturating_sub(READ_MAX));

    let mut lines = Vec::from_iter((!earlier.is_empty()).then(|| {
        format!(
            "`approval list --answered` has {} earlier ones",
            earlier.len()
        )
    }));
    for &index in latest {
        match views::approval::find(index, tenant, Listing::All, connection).await {
            Ok(found) => lines.extend(
                found
                    .value
                    .iter()
                    .flat_map(Approval::answers)
                    .map(|answer| format!("entry {index} {answer}")),
            ),
            Err(error) => return vec![format!("the answers cannot be read: {error}")],
        }
    }
    lines
}

fn watch_rows(report: &WatchReport) -> impl Iterator<Item = (&'static str, String)> {
    let time = |unix_ns: Decimal| describe::time(unix_ns.0);
    let periods = report.by.iter().map(move |period| {
        let how = match period.state {
            WatchStatus::Watching => "at least",
            WatchStatus::Ended => "when it stopped watching",
            WatchStatus::Lost => "then silent",
        };
        (
            "watched by",
            format!(
                "{} ({}), {} to {}, {how}",
                period.connector,
                period.collector_id,
                time(period.from_unix_ns),
                time(period.to_unix_ns)
            ),
        )
    });
    periods.chain(report.gaps.iter().map(move |gap| {
        let until = gap
            .to_unix_ns
            .map_or_else(|| "on".to_owned(), |to| format!("to {}", time(to)));
        (
            "NOBODY WATCHED",
            format!("from {} {until}", time(gap.from_unix_ns)),
        )
    }))
}

fn as_of(size: TreeSize, connection: &Connection) -> String {
    match (logs::log_of(size.0), connection.client.newest_log()) {
        (_, 0) => format!("the newest checkpoint, which covers {size} entries of the log"),
        (log, newest) if log < newest => {
            format!(
                "the end of log {log}; later logs have no entries of it, and are not searched for \
                 rejections"
            )
        }
        _ => format!(
            "the newest checkpoint, which covers {}",
            entries_in_words(size)
        ),
    }
}

/// Names a person or a service, with the identity provider where there is one.
fn principal(principal: &v1::Principal) -> String {
    if principal.issuer.is_empty() {
        principal.subject.clone()
    } else {
        format!("{} at {}", principal.subject, principal.issuer)
    }
}
