//! Actions: what an agent attempted, the ledger's verdict, and the reported outcome.

use anyhow::Result;
use proofline_proto::v1::{self, event::Body};
pub use proofline_verifier::model::call::{event_body, is_blocked};
use proofline_verifier::{
    LogEntry,
    model::{
        State,
        call::was_blocked,
        fold::{Call, Fate},
    },
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{basis::WithBasis, clock::now_ns, connection::Connection, json::Proto};

const PAGE_SIZE: u32 = 1_000;

/// An entry of a timeline with its outcome. Only an intent can have one.
#[derive(Clone, Debug)]
pub struct Action<'a> {
    pub entry: &'a LogEntry,
    /// It has its own basis: a verified intent may get its outcome from the stream.
    pub outcome: Option<WithBasis<ActionOutcome<'a>>>,
    /// The whole call that the entry belongs to.
    pub call: Option<&'a Call>,
}

/// The entry that reports how an action ended.
#[derive(Clone, Copy, Debug)]
pub struct ActionOutcome<'a> {
    pub index: u64,
    pub report: &'a v1::ActionOutcome,
}

/// How far an action came, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// It was denied or still waits, and no outcome says that it was tried.
    Blocked,
    Reached,
    RanDespiteBlock,
}

impl Reach {
    pub(crate) fn from_call(attempt: &Call) -> Self {
        let is_refused = attempt
            .ends
            .iter()
            .any(|it| it.status() == v1::OutcomeStatus::Denied);
        match attempt.run_despite_block() {
            Some(_) => Self::RanDespiteBlock,
            None if attempt.shows_run() || attempt.try_despite_block().is_some() => Self::Reached,
            None if is_refused || attempt.fate() == Fate::Blocked => Self::Blocked,
            None => Self::Reached,
        }
    }
}

impl Action<'_> {
    pub fn reach(&self) -> Reach {
        match self.call {
            Some(call) => Reach::from_call(call),
            None if was_blocked(self.entry) => Reach::Blocked,
            None => Reach::Reached,
        }
    }

    /// Returns whether the action ran although the ledger did not allow it.
    pub fn ran_despite_block(&self) -> bool {
        self.reach() == Reach::RanDespiteBlock
    }

    /// Returns its label, which for a report is the state of its call.
    pub fn state(&self) -> Option<State> {
        State::from_entry(self.entry, self.call, now_ns())
    }

    /// Returns whether the ledger has not let it run.
    pub fn is_blocked(&self) -> bool {
        self.state().is_some_and(State::is_blocked)
    }

    /// Returns whether it is an allowed intent without an outcome.
    pub fn lacks_outcome(&self) -> bool {
        self.outcome.is_none()
            && matches!(event_body(self.entry), Some(Body::ActionIntent(_)))
            && self.reach() != Reach::Blocked
            && !is_history(self.entry)
    }
}

/// Returns whether an entry is the first report of something that an agent did or attempted.
pub fn is_action(entry: &LogEntry) -> bool {
    let acts = matches!(
        event_body(entry),
        Some(
            Body::ActionIntent(_)
                | Body::DataAccess(_)
                | Body::MemoryAccess(_)
                | Body::CredentialUsed(_)
                | Body::SubAgentSpawned(_)
                | Body::HandedOff(_)
        )
    );
    acts && entry.same_call_as().is_none()
}

/// Returns whether an entry is an event that was reported as history. It has findings, and no
/// verdict.
pub fn is_history(entry: &LogEntry) -> bool {
    entry.event.as_ref().is_some_and(|event| event.history)
}

/// Allowed intents that have no outcome, oldest first.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct UnresolvedIntents {
    pub intents: Vec<Proto<v1::UnresolvedIntent>>,
    /// Whether the limit cut the list short.
    #[serde(skip)]
    pub has_more: bool,
}

/// Lists the unresolved intents of a tenant, or with `*` of all tenants, optionally only those
/// committed before a time.
pub async fn unresolved(
    tenant: &str,
    before_unix_ns: Option<u64>,
    limit: Option<u32>,
    connection: &Connection,
) -> Result<WithBasis<UnresolvedIntents>> {
    let mut list = UnresolvedIntents::default();
    let mut request = v1::ListUnresolvedRequest {
        tenant_id: tenant.to_owned(),
        page_size: limit.unwrap_or(PAGE_SIZE),
        before_unix_ns: before_unix_ns.unwrap_or(0),
        ..Default::default()
    };

    loop {
        let page = connection.client.send(&request).await?;

        list.intents.extend(Proto::all(page.intents));
        list.has_more = page.next_after != 0;
        if !list.has_more || limit.is_some() {
            return Ok(connection.reported(list));
        }

        request.after_index = page.next_after;
        request.after_tenant_id = page.next_after_tenant_id;
    }
}

/// The calls that a containment cannot stop, because they had their answer before it.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct OpenCalls {
    /// Allowed calls without an outcome, and from apply version 5 on those that await a confirmation.
    pub calls: Vec<Proto<v1::UnresolvedIntent>>,
    /// False if a limit may have left older ones out.
    pub complete: bool,
    /// The access tokens that had not expired. A target that does not ask the ledger accepts them.
    pub tokens: Vec<Proto<v1::LiveToken>>,
    /// False if a limit may have left some out. Null below apply version 7, which lists none.
    pub tokens_complete: Option<bool>,
}

/// Lists the open calls that a containment covers.
pub async fn open_calls(
    containment_id: u64,
    tenant: &str,
    connection: &Connection,
) -> Result<OpenCalls> {
    let request = v1::ListUnresolvedRequest {
        tenant_id: tenant.to_owned(),
        containment_id,
        page_size: PAGE_SIZE,
        ..Default::default()
    };
    let page = connection.client.send(&request).await?;

    let complete = page
        .is_whole
        .ok_or_else(|| anyhow::anyhow!("the node is of release 0.4.0 or earlier"))?;
    Ok(OpenCalls {
        calls: Vec::from_iter(Proto::all(page.intents)),
        complete,
        tokens: Vec::from_iter(Proto::all(page.tokens)),
        tokens_complete: page.are_tokens_whole,
    })
}
