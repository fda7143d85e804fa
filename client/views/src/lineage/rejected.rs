//! Finds the rejections that may have been reports of a result's sessions. The result is then not
//! complete, whatever its proof says of the log.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::{
    units::HOUR_NS,
    v1::{self, RejectionReason, entry_core::Body},
};
use proofline_verifier::LogEntry;

/// When each session of a result was active.
#[derive(Default)]
pub struct SessionSpans(BTreeMap<(String, String), Span>);

struct Span {
    first_index: u64,
    last_unix_ns: u64,
}

impl SessionSpans {
    pub fn add(&mut self, entry: &LogEntry) {
        let Some(place) = &entry.session else { return };
        let name = (place.tenant_id.clone(), place.session_id.clone());
        let span = self.0.entry(name).or_insert(Span {
            first_index: u64::MAX,
            last_unix_ns: 0,
        });
        span.first_index = span.first_index.min(entry.index.0);
        span.last_unix_ns = span.last_unix_ns.max(entry.committed_unix_ns);
    }

    /// Returns the query for the gaps of their tenants, from the first session to the end of `result`.
    pub(super) fn query(&self, result: &proofline_verifier::AnswerSummary) -> v1::LineageQuestion {
        let tenants: BTreeSet<_> = self.0.keys().map(|(tenant, _)| tenant).collect();
        let key =
            |tenant: &String| super::key(tenant, v1::Dimension::Kind, v1::EntryKind::Gap.label());
        let first = self.0.values().map(|it| it.first_index).min();

        v1::LineageQuestion {
            starts: tenants.into_iter().map(key).collect(),
            from_index: first.unwrap_or(0).min(result.question.to.0),
            to_index: result.question.to.0,
            ..Default::default()
        }
    }

    /// Says what a result lacks, if the entry is such a rejection.
    pub(super) fn gap(&self, entry: &LogEntry) -> Option<String> {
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
                let is_own = self.0.contains_key(&(tenant.clone(), session.clone()));
                is_own.then(|| {
                    format!(
                        "entry {} rejected an event after the seal of its session",
                        entry.index
                    )
                })
            }
            // From apply version 7 it names its session, and was only a request.
            RejectionReason::SessionMismatch if session.is_empty() => {
                self.0.iter().any(was_active).then(|| {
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
