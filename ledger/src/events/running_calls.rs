//! Whether an allowed call may continue. Token grants ask this in apply, and nodes ask it for a
//! target's webhook, so both give one answer.

use proofline_proto::v1::{self, AgentState, CallState, TargetKind, TokenRefusal};

use crate::commands::approvals;
use crate::commands::containment::{self, CoverageLookup};
use crate::ids::{EntryIndex, TreeSize, UnixNanos};
use crate::model::target::target;
use crate::state::requests::{RequestRow, row_key};
use crate::state::session::SessionCache;
use crate::state::{Ledger, products};
use crate::storage::row::HeadRow;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;
use crate::storage::{key, sets};

/// A call that the ledger has allowed.
#[derive(Clone, Copy)]
pub(crate) struct RunningCall<'a> {
    /// One of its reports, and the entry of that.
    pub(crate) event: &'a v1::Event,
    pub(crate) index: EntryIndex,
    pub(crate) first_report: EntryIndex,
    /// The request whose approval allowed it, or 0.
    pub(crate) approval_index: u64,
    /// The token in question, if it exists already.
    pub(crate) token: Option<&'a v1::TokenGrant>,
}

/// The state against which calls are checked.
pub(crate) struct CallCheck<'a, 'w> {
    lookup: CoverageLookup<'a, 'w>,
    now: UnixNanos,
    is_unconfirmed: bool,
    has_containments: bool,
}

impl<'a, 'w> CallCheck<'a, 'w> {
    pub(super) fn in_apply(ledger: &'a mut Ledger, writes: &'a WriteSet<'w>) -> Self {
        Self {
            now: ledger.log.now(),
            is_unconfirmed: ledger.log.unconfirmed,
            has_containments: ledger.log.contained > 0,
            lookup: CoverageLookup {
                sessions: &mut ledger.sessions,
                generation: ledger.generation,
                version: ledger.log.version,
                writes,
            },
        }
    }

    /// For a committed state. It fills `sessions` anew.
    pub(crate) fn load(
        sessions: &'a mut SessionCache,
        writes: &'a WriteSet<'w>,
    ) -> Result<Self, StoreFault> {
        let head: HeadRow = writes.read(Table::Head, key::SINGLE)?.unwrap_or_default();
        *sessions = SessionCache::for_log(TreeSize(head.size).log());

        Ok(Self {
            now: UnixNanos(head.last_unix_ns),
            is_unconfirmed: head.unconfirmed,
            has_containments: head.contained > 0,
            lookup: CoverageLookup {
                sessions,
                generation: 0,
                version: head.apply_version,
                writes,
            },
        })
    }

    /// Returns why a call may not continue; `None` if it may.
    pub(crate) fn refusal(
        &mut self,
        call: RunningCall<'_>,
    ) -> Result<Option<TokenRefusal>, StoreFault> {
        let (writes, tenant) = (self.lookup.writes, &call.event.tenant_id);
        let is_token_contained = match call.token {
            Some(token) => is_contained(writes, tenant, token)?,
            None => false,
        };

        Ok(if is_token_contained || self.is_stopped(call.event)? {
            Some(TokenRefusal::Contained)
        } else if approvals::is_withdrawn(writes, tenant, call.approval_index)? {
            Some(TokenRefusal::Withdrawn)
        } else if self.is_sealed(call.event)? || !self.is_open(call)? {
            Some(TokenRefusal::Ended)
        } else {
            None
        })
    }

    /// Returns whether a built-in check would deny a recorded event now.
    pub(crate) fn is_stopped(&mut self, event: &v1::Event) -> Result<bool, StoreFault> {
        let agent = event.agent_id();

        let registration = products::registration(
            self.lookup.writes,
            &event.tenant_id,
            agent,
            self.lookup.version,
        )?;
        let is_suspended = registration.is_some_and(|row| {
            matches!(
                row.state(),
                AgentState::Suspended | AgentState::Decommissioned
            )
        });

        Ok(is_suspended
            || self.is_unconfirmed
            || (self.has_containments && !self.lookup.recorded_event(event, agent)?.is_empty()))
    }

    fn is_sealed(&mut self, event: &v1::Event) -> Result<bool, StoreFault> {
        let key = key::scoped(&event.tenant_id, event.session_id());
        let session = self.lookup.sessions.find(self.lookup.writes, &key)?;
        Ok(session.is_some_and(|it| it.is_sealed()))
    }

    fn is_open(&self, call: RunningCall<'_>) -> Result<bool, StoreFault> {
        let unresolved = sets::unresolved(&call.event.tenant_id, call.first_report);
        match self.request_of(call.event)? {
            // A later call may have taken the request's id.
            Some(row) => Ok(row.state() == CallState::Open && row.index <= call.index.0),
            None => self.lookup.writes.has(Table::Unresolved, &unresolved),
        }
    }

    pub(crate) fn request_of(&self, event: &v1::Event) -> Result<Option<RequestRow>, StoreFault> {
        let Some(request) = &event.request else {
            return Ok(None);
        };
        let key = row_key(&event.tenant_id, event.vantage(), &request.key);
        RequestRow::find(self.lookup.writes, &key, self.now)
    }
}

/// Returns whether a containment names a token itself.
pub(super) fn is_contained(
    writes: &WriteSet<'_>,
    tenant: &str,
    grant: &v1::TokenGrant,
) -> Result<bool, StoreFault> {
    let token = target(TargetKind::Credential, tenant, &grant.token_id);
    Ok(!containment::cases(writes, &token)?.is_empty())
}
