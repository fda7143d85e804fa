//! A session's binding: its parent, agent and initiator.

use proofline_proto::v1;

use super::OpenSession;
use crate::ids::EntryIndex;
use crate::storage::row::SessionRow;

/// What an event claims about its session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionClaim<'a> {
    pub(crate) tenant: &'a str,
    pub(crate) id: &'a str,
    pub(crate) parent: &'a str,
    pub(crate) agent: &'a str,
    pub(crate) initiator: Option<&'a v1::Principal>,
}

impl<'a> SessionClaim<'a> {
    /// Reads the claim of an event; `None` for an event without a session.
    pub(crate) fn from_event(event: &'a v1::Event) -> Option<Self> {
        let session = event.session.as_ref()?;
        let attribution = event.attribution.as_ref();
        Some(Self {
            tenant: &event.tenant_id,
            id: &session.session_id,
            parent: &session.parent_session_id,
            agent: attribution
                .and_then(|attribution| attribution.agent.as_ref())
                .map_or("", |agent| &agent.agent_id),
            initiator: attribution.and_then(|attribution| attribution.initiator.as_ref()),
        })
    }
}

pub(super) enum BindingChange {
    Nothing,
    Late,
}

impl OpenSession {
    /// Checks a claim against the session's binding. An agent or initiator that the first entry
    /// omitted is bound by the first entry that names it; the parent is bound only by the first
    /// entry.
    pub(super) fn admit(
        &mut self,
        claim: SessionClaim<'_>,
    ) -> Result<BindingChange, v1::RejectionReason> {
        if self.is_sealed() {
            return Err(v1::RejectionReason::SessionSealed);
        }

        let is_other_agent = !claim.agent.is_empty()
            && !self.binding.agent_id.is_empty()
            && claim.agent != self.binding.agent_id;
        let is_other_initiator = claim
            .initiator
            .zip(self.binding.initiator.as_ref())
            .is_some_and(|(one, other)| !is_same(one, other));
        let is_other_parent = !claim.parent.is_empty() && claim.parent != self.binding.parent;
        if is_other_agent || is_other_initiator || is_other_parent {
            return Err(v1::RejectionReason::SessionMismatch);
        }

        Ok(self.bind_late(claim))
    }

    fn bind_late(&mut self, claim: SessionClaim<'_>) -> BindingChange {
        let mut rebound = BindingChange::Nothing;
        if self.binding.agent_id.is_empty() && !claim.agent.is_empty() {
            claim.agent.clone_into(&mut self.binding.agent_id);
            rebound = BindingChange::Late;
        }
        if self.binding.initiator.is_none() && claim.initiator.is_some() {
            self.binding.initiator = claim.initiator.cloned();
            rebound = BindingChange::Late;
        }
        rebound
    }
}

fn is_same(one: &v1::Principal, other: &v1::Principal) -> bool {
    one.kind == other.kind && one.issuer == other.issuer && one.subject == other.subject
}

/// Gives new sessions their ordinals.
pub(crate) struct NextSession<'a> {
    pub(crate) ordinal: &'a mut u64,
    pub(crate) first_index: EntryIndex,
}

impl NextSession<'_> {
    pub(super) fn bind(&mut self, claim: SessionClaim<'_>) -> SessionRow {
        let ordinal = *self.ordinal;
        *self.ordinal += 1;
        SessionRow {
            ordinal,
            agent_id: claim.agent.to_owned(),
            initiator: claim.initiator.cloned(),
            parent: claim.parent.to_owned(),
            first_index: self.first_index.0,
        }
    }
}
