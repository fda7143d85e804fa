//! Finds the rejections that may have been reports of a result's sessions. The result is then not
//! complete, whatever its proof says of the log.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_proto::{
    logs,
    units::HOUR_NS,
    v1::{self, RejectionReason, entry_core::Body},
};
use proofline_verifier::{AnswerSummary, LogEntry};

use crate::{connection::Connection, error::unserved_log};

/// When each session of a result was active.
#[derive(Default)]
pub struct SessionSpans {
    spans: BTreeMap<(String, String), Span>,
    /// The rejections that the result lists itself, as a review of coverage does.
    listed: BTreeSet<u64>,
}

struct Span {
    first_index: u64,
    first_unix_ns: u64,
    last_unix_ns: u64,
}

impl SessionSpans {
    pub fn add(&mut self, entry: &LogEntry) {
        if matches!(entry.body, Body::Rejection(_)) {
            self.listed.insert(entry.index.0);
        }

        let Some(place) = &entry.session else { return };
        let name = (place.tenant_id.clone(), place.session_id.clone());
        let span = self.spans.entry(name).or_insert(Span {
            first_index: u64::MAX,
            first_unix_ns: u64::MAX,
            last_unix_ns: 0,
        });
        span.first_index = span.first_index.min(entry.index.0);
        span.first_unix_ns = span.first_unix_ns.min(entry.committed_unix_ns);
        span.last_unix_ns = span.last_unix_ns.max(entry.committed_unix_ns);
    }

    /// Says so if such a rejection precedes the end of `result`. It takes the nodes' word, which can
    /// only make a result incomplete.
    pub async fn rejected_reports(
        &self,
        result: &AnswerSummary,
        connection: &Connection,
    ) -> Result<Option<String>> {
        let Some(first) = self.spans.values().min_by_key(|it| it.first_index) else {
            return Ok(None);
        };
        let tenants: BTreeSet<_> = self.spans.keys().map(|(tenant, _)| tenant).collect();
        let gaps =
            |tenant: &String| super::key(tenant, v1::Dimension::Kind, v1::EntryKind::Gap.label());
        let request = v1::CountKeysRequest {
            keys: tenants.into_iter().map(gaps).collect(),
            since_unix_ns: first.first_unix_ns,
            list_rejections: true,
        };

        let end = result.question.to.0;
        for log in logs::log_of(first.first_index)..=logs::log_of(end.saturating_sub(1)) {
            let sent = connection.client.for_log(log).send(&request).await;
            let listed = match sent.map_err(anyhow::Error::from) {
                // The result says that it lacks this log.
                Err(error) if unserved_log(&error).is_some() => continue,
                listed => listed?,
            };

            for exact in &listed.rejections {
                let entry = LogEntry::parse(exact)?;
                let is_left_out = entry.index.0 < end && !self.listed.contains(&entry.index.0);
                if let Some(gap) = self.gap(&entry).filter(|_| is_left_out) {
                    return Ok(Some(gap));
                }
            }
            if !listed.are_rejections_whole && listed.counts.iter().any(|it| it.recent > 0) {
                let gap = "the tenant has gaps that the node did not list, and they may be events \
                           of these sessions";
                return Ok(Some(gap.to_owned()));
            }
        }
        Ok(None)
    }

    /// Says what a result lacks, if the entry is such a rejection.
    fn gap(&self, entry: &LogEntry) -> Option<String> {
        let Body::Rejection(rejection) = &entry.body else {
            return None;
        };
        let (tenant, session) = (&rejection.tenant_id, &rejection.session_id);
        let was_active = |((own_tenant, _), span): (&(String, String), &Span)| {
            own_tenant == tenant
                && span.first_index < entry.index.0
                && entry.committed_unix_ns <= span.last_unix_ns.saturating_add(HOUR_NS)
        };

        match rejection.reason() {
            RejectionReason::SessionSealed => {
                let is_own = self.spans.contains_key(&(tenant.clone(), session.clone()));
                is_own.then(|| {
                    format!(
                        "entry {} rejected an event after the seal of its session",
                        entry.index
                    )
                })
            }
            // From apply version 7 it names its session, and was only a request.
            RejectionReason::SessionMismatch if session.is_empty() => {
                self.spans.iter().any(was_active).then(|| {
                    format!(
                        "entry {} rejected an event for naming another person or agent than its \
                         session, which may be one of these",
                        entry.index
                    )
                })
            }
            _ => None,
        }
    }
}
