//! `proofline session`

pub(crate) mod blast_radius;
pub(super) mod newest;

use anyhow::Result;
use clap::{Args, Subcommand};
use proofline_client::{Client, SessionName, SessionView};
use proofline_proto::logs;
use proofline_proto::v1::{self, command::Action};
use proofline_verifier::{TreeSize, escape};
use serde_json::json;

use super::{findings::FindingCounts, log::show::entries_in_words, sealed, session_state::ContainmentState, signing::submit, suggestion};
use crate::{
    arguments::SigningArguments,
    connection::Connection,
    describe::{DecodedEntry, entry_table},
    output::{CommandOutput, facts, line_width, lines},
    watch,
};

const HEADINGS: [&str; 8] = ["SESSION", "AGENT", "INITIATOR", "PARENT", "ENTRIES", "FIRST", "LAST", "STATE"];
/// Column shares. Other commands take the session id, so it is truncated last. `session show` has the parent and the initiator in full.
const SHARES: [usize; 8] = [16, 2, 1, 1, 16, 16, 16, 8];

#[derive(Debug, Subcommand)]
pub(crate) enum SessionCommand {
    /// List the sessions of a tenant
    #[command(
        after_help = "Examples:\n  proofline session list --tenant acme\n  proofline session list --tenant acme --agent billing-01 --verdict deny"
    )]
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
        selection: newest::SessionFilterArguments,
    },
    /// Show every entry of a session
    #[command(after_help = "Example:\n  proofline session show run-42 --tenant acme")]
    Show(SessionSelector),
    /// Seal a session: the ledger rejects its later events, and its evidence is complete
    #[command(after_help = "Example:\n  proofline session seal run-42 --tenant acme --reason closed --signer rita=rita.key.pem")]
    Seal {
        #[command(flatten)]
        session: SessionSelector,
        /// Reason, recorded in the log
        #[arg(long)]
        reason: String,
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
        SessionCommand::List { tenant, limit, log, selection } => {
            list(&tenant, limit, selection.filter(), &connection.client_for(log).await?, connection).await
        }
        SessionCommand::Show(it) => show(it, connection).await,
        SessionCommand::Seal { session, reason, signing } => {
            let name = SessionName { tenant_id: session.tenant, session_id: session.session };
            if signing.sign_to.is_none()
                && let Some(doubt) = sealed::seal_warning(&name, &connection.with_short_timeout()).await
            {
                anstream::eprintln!("{doubt}");
            }
            let SessionName { tenant_id, session_id } = name.clone();
            let seal = v1::SealSession { tenant_id, session_id, reason };
            suggestion::with_suggestion(submit(Action::SealSession(seal), &signing, connection).await, &name, connection).await
        }
        SessionCommand::BlastRadius(it) => blast_radius::run(it, connection).await,
    }
}

async fn list(
    tenant: &str,
    limit: usize,
    filter: Option<v1::SessionFilter>,
    logs: &Client,
    connection: &Connection,
) -> Result<CommandOutput> {
    let (mut found, covered) = match &filter {
        Some(filter) => newest::first(tenant, filter, limit.saturating_add(1), logs).await?,
        None => logs.sessions(tenant, limit.saturating_add(1)).await?,
    };
    let is_whole = found.len() <= limit;
    found.truncate(limit);
    let states = ContainmentState::of_sessions(&found, tenant, connection).await?;
    let json = found.iter().zip(&states).map(|(session, state)| state.json(session)).collect::<Result<Vec<_>>>()?;
    let covered = Some(covered).filter(|size| size.0 > 0);
    let mut beside =
        covered.map_or_else(String::new, |size| format!("as of the newest checkpoint, which covers {}", entries_in_words(size)));
    losses(0..u32::MAX, connection).iter().for_each(|lost| anstream::eprintln!("{lost}"));
    if found.is_empty() && filter.is_none() {
        beside.push_str(&format!("\ntenant \"{}\" has no sessions in this log. Check that it is spelled right", escape(tenant)));
    }
    if !is_whole {
        beside.push_str(&format!("\nTHERE ARE MORE: only {limit} are listed; raise --limit"));
    }
    let rows = found.iter().zip(&states).map(|(session, state)| row(session, state.label(session)));
    let json = json!({ "sessions": json, "is_whole": is_whole, "checkpoint_size": covered.map(|size| size.to_string()) });
    Ok(CommandOutput::new("proofline.sessions/v1", json, lines(HEADINGS, SHARES, rows, line_width()))
        .with_note(beside.trim_start().to_owned()))
}

fn row(session: &v1::SessionSummary, state: String) -> [String; 8] {
    [
        session.session_id.clone(),
        session.agent_id.clone(),
        session.initiator.as_ref().map(|it| it.subject.clone()).unwrap_or_default(),
        session.parent_session_id.clone(),
        session.entries.to_string(),
        session.first_index.to_string(),
        session.last_index.to_string(),
        state,
    ]
}

async fn show(selector: SessionSelector, connection: &Connection) -> Result<CommandOutput> {
    let name = SessionName { tenant_id: selector.tenant, session_id: selector.session };
    connection.catch_up().await;
    let found = connection.client.session(&name).await;
    let SessionView { summary, members, size, rejected, rejected_unknown } = suggestion::with_suggestion(found, &name, connection).await?;
    let state = ContainmentState::of_session(&summary, connection).await?;
    let entries = members.iter().map(|member| DecodedEntry::new(&member.entry)).collect::<Result<Vec<_>, _>>()?;
    let (watched, watch) = watch::of_session(&(summary.tenant_id.clone(), summary.session_id.clone()), &members)?;
    let mut known = vec![
        ("session", summary.session_id.clone()),
        ("tenant", summary.tenant_id.clone()),
        ("agent", summary.agent_id.clone()),
        ("initiator", summary.initiator.as_ref().map(principal).unwrap_or_default()),
        ("parent", summary.parent_session_id.clone()),
        ("entries", summary.entries.to_string()),
        ("state", state.label(&summary)),
        ("as of", as_of(size, connection)),
    ];
    let open_during = logs::log_of(summary.first_index)..if summary.sealed { logs::log_of(summary.last_index) } else { u32::MAX };
    losses(open_during, connection).iter().for_each(|lost| anstream::eprintln!("{lost}"));
    if summary.sealed {
        known.push(("rejected since", sealed::rejected(&rejected, rejected_unknown)));
    }
    known.extend(watched);
    let mut text = facts(known);
    text.push('\n');
    text.push_str(&entry_table(entries.iter().map(DecodedEntry::entry_row).collect(), line_width()));
    let mut findings = FindingCounts::default();
    entries.iter().for_each(|entry| findings.add(entry.findings()));
    text.push_str(&findings.in_words(connection).await);
    let entries = entries.iter().map(DecodedEntry::json).collect::<Result<Vec<_>, _>>()?;
    let session = state.json(&summary)?;
    let rejected: Vec<_> = rejected.iter().map(ToString::to_string).collect();
    let json = json!({
        "session": session,
        "entries": entries,
        "watched": watch,
        "rejected": rejected,
        "rejected_unknown": rejected_unknown || (summary.sealed && logs::log_of(size.0) < connection.client.newest_log()),
        "checkpoint_size": size.to_string(),
    });
    Ok(CommandOutput::new("proofline.session/v1", json, text))
}

fn as_of(size: TreeSize, connection: &Connection) -> String {
    match (logs::log_of(size.0), connection.client.newest_log()) {
        (_, 0) => format!("the newest checkpoint, which covers {size} entries of the log"),
        (log, newest) if log < newest => {
            format!("the end of log {log}; later logs have no entries of it, and are not searched for rejections")
        }
        _ => format!("the newest checkpoint, which covers {}", entries_in_words(size)),
    }
}

/// Describes the entries that these logs lost. Like all session data, this is unverified.
fn losses(range: std::ops::Range<u32>, connection: &Connection) -> Vec<String> {
    let known = connection.client.known_logs();
    let said = |log| {
        let lost = known.end(log)?.loss()?.lost();
        (!lost.is_empty()).then(|| format!("entries {} to {} of log {log} are lost, and some may belong here", lost.start, lost.end - 1))
    };
    (range.start..range.end.min(known.newest())).filter_map(said).collect()
}

/// Names a person or a service, with the identity provider where there is one.
fn principal(principal: &v1::Principal) -> String {
    if principal.issuer.is_empty() { principal.subject.clone() } else { format!("{} at {}", principal.subject, principal.issuer) }
}
