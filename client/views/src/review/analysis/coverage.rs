//! Attribution coverage: how many events name a person or service, an agent, and verified
//! delegation hops.

use std::{borrow::Borrow, collections::BTreeMap};

use proofline_proto::v1;
use proofline_verifier::LogEntry;

/// Event counts over a range of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Events.
    pub events: u64,
    /// Those that name both an initiator and an agent.
    pub attributed: u64,
    /// Those that name a credential or ask for a token, or whose session has a credential.
    pub with_credential: u64,
    /// Those that name a purpose, or whose session has one.
    pub with_purpose: u64,
    /// Those whose every delegation hop is backed by a record of its own.
    pub delegation_verified: u64,
    /// Those with a hop that is only asserted.
    pub delegation_asserted: u64,
    /// Those that are explicitly unattributed, by reason.
    pub unattributed: BTreeMap<v1::UnattributedReason, u64>,
    /// Events by vantage.
    pub vantages: BTreeMap<v1::Vantage, u64>,
    /// Duplicate reports of calls that were already reported.
    pub again: u64,
    /// Rejected events: their content is not in the log.
    pub rejected: u64,
}

/// Counts the events among entries.
pub fn coverage_of(entries: impl IntoIterator<Item = impl Borrow<LogEntry>>) -> Coverage {
    let mut coverage = Coverage::default();
    for entry in entries {
        let entry = entry.borrow();
        match &entry.event {
            Some(event) => {
                coverage.count(event);
                coverage.with_credential += u64::from(
                    proofline_verifier::model::call::credentials(entry)
                        .next()
                        .is_some()
                        || event.token_request.is_some(),
                );
                coverage.with_purpose += u64::from(entry.purpose_ids().next().is_some());
                coverage.again += u64::from(entry.same_call_as().is_some());
            }
            None => {
                coverage.rejected += u64::from(
                    matches!(&entry.body, v1::entry_core::Body::Rejection(rejection) if rejection.is_gap()),
                )
            }
        }
    }
    coverage
}

impl Coverage {
    fn count(&mut self, event: &v1::Event) {
        self.events += 1;
        *self.vantages.entry(event.vantage()).or_default() += 1;
        let Some(attribution) = &event.attribution else {
            return;
        };
        let is_named = attribution
            .initiator
            .as_ref()
            .is_some_and(|initiator| !initiator.subject.is_empty());
        self.attributed += u64::from(
            is_named
                && attribution
                    .agent
                    .as_ref()
                    .is_some_and(|agent| !agent.agent_id.is_empty()),
        );
        let is_asserted = attribution
            .delegation
            .iter()
            .any(|hop| hop.proof() != v1::HopProof::Verified);
        self.delegation_asserted += u64::from(is_asserted);
        self.delegation_verified += u64::from(!attribution.delegation.is_empty() && !is_asserted);
        if attribution.unattributed() != v1::UnattributedReason::Unspecified {
            *self
                .unattributed
                .entry(attribution.unattributed())
                .or_default() += 1;
        }
    }
}
