//! Reads that span several logs: sessions, and the rows that a log left to its successor.

use std::collections::BTreeMap;

use proofline_proto::{logs, v1};
use proofline_verifier::{EntryIndex, InheritedRows, TreeSize, continued_by};

use super::{ExportError, PAGE_SIZE, SessionName, SessionView};
use crate::audit::list_fetcher::is_unserved;
use crate::connection::{
    client::{Client, RpcRequest},
    refusal::{Reason, Refusal},
    retry::CallError,
};

impl Client {
    /// Fetches every entry of a session in all logs, unverified.
    pub async fn session(&self, session: &SessionName) -> Result<SessionView, ExportError> {
        self.served_session(session, |_| false).await
    }

    /// Like [`Self::session`]. It begins after a log that nobody serves, if `skips` agrees.
    pub async fn served_session(
        &self,
        session: &SessionName,
        skips: impl Fn(u32) -> bool,
    ) -> Result<SessionView, ExportError> {
        let mut view = self.session_part(session).await?;
        let mut log = logs::log_of(view.size.0);
        while let Some(before) = log_before(&view.members, log) {
            let earlier = match self.for_log(before).session_part(session).await {
                Err(ExportError::Call(error)) if is_unserved(&error) && skips(before) => break,
                earlier => earlier?,
            };
            view.summary.entries = view.summary.entries.saturating_add(earlier.summary.entries);
            view.members.splice(..0, earlier.members);
            log = before;
        }
        Ok(view)
    }

    /// Fetches a `.session-evidence`: the whole session in all logs, as far as the newest
    /// checkpoint covers it.
    pub async fn session_evidence(
        &self,
        session: &SessionName,
    ) -> Result<v1::SessionEvidence, ExportError> {
        let mut evidence = self.evidence_part(session).await?;
        let mut log = logs::number(&evidence.origin);
        while let Some(before) =
            log_before(&evidence.earlier.first().unwrap_or(&evidence).members, log)
        {
            evidence
                .earlier
                .insert(0, self.for_log(before).evidence_part(session).await?);
            log = before;
        }
        evidence.loss_reports = self.loss_reports(&evidence.tenant_id).await?;
        evidence.loss_reports.retain(|report| report.log >= log);
        Ok(evidence)
    }

    /// Lists the first `limit` sessions of a tenant, summed up over all logs, or in the selected
    /// one. Nothing is proven. Also returns the size up to which the last of these logs is covered.
    pub async fn sessions(
        &self,
        tenant: &str,
        limit: usize,
    ) -> Result<(Vec<v1::SessionSummary>, TreeSize), CallError> {
        self.served_sessions(tenant, limit, |_| false).await
    }

    /// Like [`Self::sessions`]. It leaves out an ended log that nobody serves, if `skips` agrees.
    pub async fn served_sessions(
        &self,
        tenant: &str,
        limit: usize,
        skips: impl Fn(u32) -> bool,
    ) -> Result<(Vec<v1::SessionSummary>, TreeSize), CallError> {
        let (mut all, mut log) = (
            BTreeMap::<_, v1::SessionSummary>::new(),
            self.selected_log().unwrap_or(0),
        );
        loop {
            let (sessions, covered) = match self.for_log(log).sessions_of_log(tenant, limit).await {
                Err(error)
                    if is_unserved(&error)
                        && self.selected_log().is_none()
                        && log < self.newest_log()
                        && skips(log) =>
                {
                    log += 1;
                    continue;
                }
                listed => listed?,
            };
            for mut session in sessions {
                // The nodes' order, in which each log has cut its list: shorter ids first.
                let key = (session.session_id.len(), session.session_id.clone());
                session.entries = session
                    .entries
                    .saturating_add(all.get(&key).map_or(0, |earlier| earlier.entries));
                all.insert(key, session);
            }
            if self.selected_log().is_some() || log >= self.newest_log() {
                return Ok((all.into_values().take(limit).collect(), covered));
            }
            log += 1;
        }
    }

    async fn sessions_of_log(
        &self,
        tenant: &str,
        limit: usize,
    ) -> Result<(Vec<v1::SessionSummary>, TreeSize), CallError> {
        let (mut found, mut after, mut covered) = (Vec::new(), String::new(), u64::MAX);
        loop {
            let request = v1::ListSessionsRequest {
                tenant_id: tenant.to_owned(),
                after_session_id: after.clone(),
                page_size: PAGE_SIZE,
            };
            let page = self.send(&request).await?;
            // Each page may be under another checkpoint: what the smallest covers is in all of
            // them.
            covered = covered.min(page.checkpoint_size);
            found.extend(page.sessions);
            if found.len() >= limit || page.next_after.is_empty() {
                return Ok((found, TreeSize(covered)));
            }
            after = page.next_after;
        }
    }

    /// Fetches an `.inherited-rows` file: rows of a table that `log` left to its successor, from a
    /// key on.
    ///
    /// # Errors
    /// [`ExportError`], also when there is no such row.
    pub async fn inherited_rows(
        &self,
        request: &v1::ProveRowsRequest,
    ) -> Result<InheritedRows, ExportError> {
        if request.log >= self.learn_logs().await?.newest() {
            return Err(ExportError::Missing("successor of that log"));
        }
        let rows = self.for_log(request.log).send(request).await?.rows;
        if rows.is_empty() {
            return Err(ExportError::Missing("row of that table"));
        }
        Ok(InheritedRows {
            rows,
            genesis: self
                .tlog_proof(EntryIndex(logs::first(request.log + 1)))
                .await?,
        })
    }

    /// Calls the selected log, or else each log from the newest back, until one knows the session.
    /// Returns that log's client too.
    pub(super) async fn in_newest_with_session<R: RpcRequest>(
        &self,
        request: &R,
    ) -> Result<(Self, R::Response), CallError> {
        if self.selected_log().is_some() {
            return Ok((self.clone(), self.send(request).await?));
        }
        let (mut newest, mut log) = (self.newest_log(), self.newest_log());
        loop {
            let client = self.for_log(log);
            match client.send(request).await {
                _ if self.newest_log() > newest => {
                    (newest, log) = (self.newest_log(), self.newest_log())
                }
                Err(CallError::Refused(Refusal {
                    reason: Reason::UnknownSession,
                    ..
                })) if log > 0 => log -= 1,
                answer => return Ok((client, answer?)),
            }
        }
    }

    /// Adds an explanation to the refusal of an index beyond the end of its log.
    pub(crate) fn naming_end(&self, index: EntryIndex, error: CallError) -> CallError {
        let (known, log) = (self.known_logs(), logs::log_of(index.0));
        match (error, known.end(log).filter(|end| index.0 >= end.size)) {
            (CallError::Refused(refusal), Some(end)) if !refusal.is_denial() => {
                let fate = match end.loss() {
                    Some(loss) if loss.lost().contains(&index.0) => "is lost",
                    // Nothing shows how far the log went.
                    Some(_) => "is lost, if it ever existed",
                    None => "is in no log",
                };
                let message = format!(
                    "entry {index} {fate}: log {log} ends at size {}, and the next begins at {}",
                    end.size,
                    logs::first(log + 1)
                );
                CallError::Refused(Refusal { message, ..refusal })
            }
            (error, _) => error,
        }
    }
}

/// Returns the log from which the first of these members of `log` continues its session.
fn log_before(members: &[v1::SessionMember], log: u32) -> Option<u32> {
    Some(logs::log_of(
        continued_by(&members.first()?.entry)?.last_index,
    ))
    .filter(|before| *before < log)
}
