//! Sessions: their lists, and one session with its entries. One node reports all of this; a
//! session's lineage is its proof.

mod seal;
mod search;
mod watch;

use std::{collections::BTreeSet, ops::Range};

use anyhow::Result;
use proofline_client::{SessionName, SessionView};
use proofline_proto::{
    logs,
    v1::{self, ContainmentAction},
};
use proofline_verifier::{LogEntry, describe::reported_loss};
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    seal::{Rejections, seal_warning},
    search::newest,
    watch::{WatchGap, WatchPeriod, WatchReport, WatchStatus},
};
use crate::{
    basis::WithBasis,
    connection::Connection,
    containment::ContainmentState,
    content::{self, ContentList, Prompts},
    entry::DecodedEntry,
    json::{Decimal, Proto, deref_to_message, nonzero},
};

/// The ledger has no list of issuers. They are sampled from this many sessions by id, and from the
/// newest ones.
const SESSIONS_SAMPLED: usize = 1_000;
const NEWEST_SAMPLED: usize = 20;
const ISSUERS_MAX: usize = 8;

/// A session, and whether it is contained.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Session {
    #[serde(flatten)]
    summary: Proto<v1::SessionSummary>,
    contained: IsContained,
    /// The containment that covers it: a revocation, if there are several.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Decimal")]
    containment_id: Option<Decimal>,
    #[serde(skip)]
    containment: ContainmentState,
}

deref_to_message!(Session, summary, v1::SessionSummary);

/// Whether the ledger denies a session's events. Treat `unknown` as "maybe".
#[derive(Clone, Copy, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum IsContained {
    Yes,
    No,
    Unknown,
}

/// The sessions of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SessionList {
    pub sessions: Vec<Session>,
    /// False if the limit cut the list short.
    pub is_whole: bool,
    /// The size of the checkpoint that the list reflects.
    pub checkpoint_size: Option<Decimal>,
}

/// One session with all its entries.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SessionDetail {
    pub session: Session,
    pub entries: Vec<DecodedEntry>,
    /// Which connectors monitored the session, and the gaps in which none did.
    pub watched: WatchReport,
    /// Entries that reject an event which came after the seal.
    rejected: Vec<Decimal>,
    /// Whether `rejected` may be incomplete.
    rejected_unknown: bool,
    /// The size of the checkpoint that the entries reflect.
    pub checkpoint_size: Decimal,
    /// Its prompts, arguments and results. Absent without the role for payloads.
    #[serde(skip_serializing_if = "ContentList::is_empty")]
    pub content: ContentList,
    /// The same entries as `entries`.
    #[serde(skip)]
    pub log_entries: Vec<LogEntry>,
    /// The rejections within the session's last log.
    #[serde(skip)]
    pub rejections: Rejections,
}

/// Lists at most `limit` sessions of all logs, or of one: with a filter the newest first, else by
/// id.
pub async fn list(
    tenant: &str,
    filter: Option<&v1::SessionFilter>,
    log: Option<u32>,
    limit: usize,
    connection: &Connection,
) -> Result<WithBasis<SessionList>> {
    let client = connection.client_for(log).await?;
    let (mut summaries, size) = match filter {
        Some(filter) => {
            matching(tenant, filter, limit.saturating_add(1), &client, connection).await?
        }
        None => {
            client
                .served_sessions(tenant, limit.saturating_add(1), |log| {
                    connection.skip_log(log)
                })
                .await?
        }
    };

    // One more than the limit was requested, to learn whether the list goes on.
    let is_whole = summaries.len() <= limit;
    let size = nonzero(size.0);
    summaries.truncate(limit);

    let states = containment_states(&summaries, tenant, connection).await?;
    let sessions = summaries
        .into_iter()
        .zip(states)
        .map(|(summary, state)| Session::new(summary, state))
        .collect();
    Ok(connection.reported_at(
        size,
        SessionList {
            sessions,
            is_whole,
            checkpoint_size: size.map(Decimal),
        },
    ))
}

/// Fetches a session with all its entries, including those that were committed just before the
/// call.
pub async fn detail(
    name: &SessionName,
    connection: &Connection,
) -> Result<WithBasis<SessionDetail>> {
    connection.catch_up().await;
    let SessionView {
        summary,
        members,
        size,
        rejected,
        rejected_unknown,
    } = connection
        .client
        .served_session(name, |log| connection.skip_log(log))
        .await?;

    // Later logs are not searched for rejections.
    let has_later_log = summary.sealed && logs::log_of(size.0) < connection.client.newest_log();
    let detail = SessionDetail {
        watched: WatchReport::from_members(&summary, &members)?,
        session: Session::load(summary, connection).await?,
        entries: members
            .iter()
            .map(|member| DecodedEntry::new(&member.entry))
            .collect::<Result<_, _>>()?,
        content: ContentList::default(),
        log_entries: members
            .iter()
            .map(|member| LogEntry::parse(&member.entry))
            .collect::<Result<_, _>>()?,
        rejected: rejected.iter().copied().map(Decimal).collect(),
        rejected_unknown: rejected_unknown || has_later_log,
        checkpoint_size: size.into(),
        rejections: Rejections {
            entries: rejected,
            is_unknown: rejected_unknown,
        },
    };
    Ok(connection.reported_at(Some(size.0), detail))
}

impl SessionDetail {
    /// Reads the session's content, if the caller's role allows it. The log records one access.
    pub async fn read_content(&mut self, purpose: &str, connection: &Connection) -> Result<()> {
        let prompts = Prompts::load(&self.log_entries, &self.log_entries, connection).await?;
        self.content =
            content::read_if_possible(&self.log_entries, &prompts, purpose, connection).await?;
        Ok(())
    }
}

/// Nodes filter by subject alone, so a person with an issuer takes a list of their own. A name
/// with a space is tried both ways.
async fn matching(
    tenant: &str,
    typed: &v1::SessionFilter,
    limit: usize,
    client: &proofline_client::Client,
    connection: &Connection,
) -> Result<(Vec<v1::SessionSummary>, proofline_verifier::TreeSize)> {
    let people: Vec<_> = typed
        .subjects
        .iter()
        .flat_map(|it| [Some(("", it.as_str())), it.split_once(' ')])
        .flatten()
        .collect();
    if people.iter().all(|(issuer, _)| issuer.is_empty()) {
        let filter = translate(tenant, typed.clone(), connection).await?;
        return newest(tenant, &filter, limit, client, |log| {
            connection.skip_log(log)
        })
        .await;
    }

    let mut all = Vec::new();
    let mut size = proofline_verifier::TreeSize(u64::MAX);
    for (issuer, subject) in people {
        let filter = v1::SessionFilter {
            subjects: vec![subject.to_owned()],
            ..typed.clone()
        };
        let filter = translate(tenant, filter, connection).await?;
        let (found, covered) = newest(tenant, &filter, usize::MAX, client, |log| {
            connection.skip_log(log)
        })
        .await?;

        size = size.min(covered);
        all.extend(found.into_iter().filter(|it| {
            issuer.is_empty() || it.initiator.as_ref().is_some_and(|by| by.issuer == issuer)
        }));
    }

    all.sort_by_key(|it| std::cmp::Reverse(it.first_index));
    all.dedup_by_key(|it| it.first_index);
    Ok((all, size))
}

/// Returns a filter with the names as the log has them.
pub async fn translate(
    tenant: &str,
    filter: v1::SessionFilter,
    connection: &Connection,
) -> Result<v1::SessionFilter> {
    let names_address = filter
        .subjects
        .iter()
        .any(|subject| proofline_client::has_address(subject));
    let issuers = if names_address {
        issuers(tenant, connection).await?
    } else {
        BTreeSet::new()
    };
    crate::names::session_filter(tenant, filter, &issuers, connection).await
}

/// Returns some of the issuers of a tenant's initiators.
pub async fn issuers(tenant: &str, connection: &Connection) -> Result<BTreeSet<String>> {
    let listed = connection
        .client
        .served_sessions(tenant, SESSIONS_SAMPLED, |_| true)
        .await?
        .0;
    let newest = newest(
        tenant,
        &v1::SessionFilter::default(),
        NEWEST_SAMPLED,
        &connection.client,
        |_| true,
    )
    .await?
    .0;

    let all: BTreeSet<_> = listed
        .into_iter()
        .chain(newest)
        .filter_map(|session| Some(session.initiator?.issuer))
        .collect();
    Ok(all.into_iter().take(ISSUERS_MAX).collect())
}

/// Describes the entries that a range of logs lost, as the nodes and the tenant's collectors report
/// it.
pub async fn losses(
    tenant: &str,
    of_logs: Range<u32>,
    connection: &Connection,
) -> Result<Vec<String>> {
    let reports = connection.client.loss_reports(tenant).await?;
    let reported = reports
        .iter()
        .filter(|report| of_logs.contains(&report.log))
        .map(|report| format!("{}, and some may belong here", reported_loss(report)));

    let known = connection.client.known_logs();
    let describe = |log| {
        let loss = known.end(log)?.loss()?;
        let lost = loss.lost();
        if loss.from_backup && lost.is_empty() {
            return Some(format!(
                "log {log} was restored from a backup: any later entries of it are lost, and some \
                 may belong here"
            ));
        }

        (!lost.is_empty()).then(|| {
            format!(
                "entries {} to {} of log {log} are lost, and some may belong here",
                lost.start,
                lost.end - 1
            )
        })
    };
    Ok((of_logs.start..of_logs.end.min(known.newest()))
        .filter_map(describe)
        .chain(reported)
        .collect())
}

async fn containment_states(
    sessions: &[v1::SessionSummary],
    tenant: &str,
    connection: &Connection,
) -> Result<Vec<ContainmentState>> {
    let subject = |session: &v1::SessionSummary| v1::Target {
        kind: v1::TargetKind::Session.into(),
        tenant_id: tenant.to_owned(),
        id: session.session_id.clone(),
    };
    let min_size = sessions
        .iter()
        .map(|session| session.last_index + 1)
        .max()
        .unwrap_or(0);

    let subjects: Vec<_> = sessions.iter().map(subject).collect();
    ContainmentState::fetch(&subjects, tenant, min_size, connection).await
}

impl Session {
    fn new(summary: v1::SessionSummary, containment: ContainmentState) -> Self {
        let contained = match containment.is_contained() {
            Some(true) => IsContained::Yes,
            Some(false) => IsContained::No,
            None => IsContained::Unknown,
        };
        Self {
            summary: Proto(summary),
            contained,
            containment_id: containment
                .main()
                .map(|covering| covering.containment_id.into()),
            containment,
        }
    }

    async fn load(summary: v1::SessionSummary, connection: &Connection) -> Result<Self> {
        let state = containment_states(
            std::slice::from_ref(&summary),
            &summary.tenant_id,
            connection,
        )
        .await?
        .pop();
        Ok(Self::new(
            summary,
            state.unwrap_or(ContainmentState::Unknown),
        ))
    }

    pub fn containment(&self) -> &ContainmentState {
        &self.containment
    }

    /// Returns the logs during which the session was open, and whose lost entries may belong to it.
    pub fn open_during(&self) -> Range<u32> {
        let end = if self.sealed {
            logs::log_of(self.last_index)
        } else {
            u32::MAX
        };
        logs::log_of(self.first_index)..end
    }

    /// Says whether the session is open, sealed or contained.
    pub fn state_label(&self) -> String {
        let state = match (&self.containment, self.containment.main()) {
            (_, Some(containment)) => {
                let action = match containment.action() {
                    ContainmentAction::SuspendSession => "suspended",
                    ContainmentAction::RevokeSession => "revoked",
                    ContainmentAction::QuarantineAgent => "agent quarantined",
                    ContainmentAction::RevokeCredential => "credential revoked",
                    ContainmentAction::SuspendPerson => "person suspended",
                    ContainmentAction::HaltAgents => "agents halted",
                    ContainmentAction::BlockServer | ContainmentAction::Unspecified => "contained",
                };
                format!("{action} (containment {})", containment.containment_id)
            }
            (ContainmentState::NotContained, None) => {
                return if self.sealed { "sealed" } else { "open" }.to_owned();
            }
            (ContainmentState::TooWide, None) => "blocked (too many ancestors)".to_owned(),
            (ContainmentState::Unknown | ContainmentState::Contained(_), None) => {
                "unknown (upgrade the nodes)".to_owned()
            }
        };

        if self.sealed {
            format!("sealed, {state}")
        } else {
            state
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(sealed: bool, state: &ContainmentState) -> Session {
        Session::new(
            v1::SessionSummary {
                sealed,
                ..Default::default()
            },
            state.clone(),
        )
    }

    #[test]
    fn state_names_the_revocation_and_the_seal() {
        let by = |containment_id, action: ContainmentAction| v1::CoveringContainment {
            containment_id,
            action: action.into(),
        };
        let both = ContainmentState::Contained(vec![
            by(1, ContainmentAction::QuarantineAgent),
            by(2, ContainmentAction::RevokeSession),
        ]);
        let labels = |state| [false, true].map(|sealed| session(sealed, state).state_label());
        assert_eq!(
            labels(&both),
            ["revoked (containment 2)", "sealed, revoked (containment 2)"]
        );
        assert_eq!(labels(&ContainmentState::NotContained), ["open", "sealed"]);
        assert_eq!(
            serde_json::to_string(&session(false, &both)).unwrap(),
            r#"{"contained":"yes","containment_id":"2"}"#
        );
    }

    #[test]
    fn unknown_state_is_not_open() {
        assert_eq!(
            serde_json::to_string(&session(false, &ContainmentState::Unknown)).unwrap(),
            r#"{"contained":"unknown"}"#
        );
    }
}
