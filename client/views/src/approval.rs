//! Approval requests: the exact call that each would allow, and its state.

mod approvers;
mod call;
mod quorum;
mod scope;
mod targets;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::v1::{self, Verdict, command::Action};
pub use proofline_verifier::model::{ApprovalState, StaleReason};
use proofline_verifier::{EntryIndex, LogEntry};
use schemars::JsonSchema;
use serde::Serialize;

#[cfg(test)]
pub(crate) use self::call::ArgumentsPreimage;
pub use self::{
    approvers::check_approvers,
    call::{CallArguments, PendingCall},
    quorum::{PARTIAL_APPROVAL_LIFE, Signers, name_approvers},
    scope::ApprovalScope,
    targets::PendingTarget,
};
use crate::{
    basis::WithBasis,
    clock::now_ns,
    connection::{Connection, Listing},
    content::{self, Content, Prompts},
    describe,
    entry::{command_of, session_of},
    json::{Proto, deref_to_message},
};

const PAGE_SIZE: u32 = 1_000;

/// An approval request. Its call is checked against the digest that an approval would sign.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Approval {
    #[serde(flatten)]
    request: Proto<v1::Approval>,
    /// The call that an approval would allow.
    pub call: PendingCall,
    /// The prompt that led to the call. Only `approval show` reads it, with the role for payloads.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Content")]
    pub prompt: Option<Content>,
    /// The later calls that an approval also allows. Only `approval show` reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ApprovalScope")]
    pub scope: Option<ApprovalScope>,
    /// The targets that came from untrusted text, or from nowhere. Only `approval show` reads them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub untrusted_targets: Vec<PendingTarget>,
    /// Whether an agent may still be waiting for the answer.
    live: bool,
}

deref_to_message!(Approval, request, v1::Approval);

/// The approval requests of a tenant, oldest first.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ApprovalList {
    pub approvals: Vec<Approval>,
}

/// Lists a tenant's requests, without reading their arguments. The active ones are those without an
/// answer, stale ones included.
pub async fn list(
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<ApprovalList>> {
    list_after(0, tenant, listing, connection).await
}

async fn list_after(
    intent_index: u64,
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<ApprovalList>> {
    let request = |after: u64| page_request(tenant, listing, after.max(intent_index), PAGE_SIZE);
    let mut requests = connection
        .all_pages(request, |page| (page.approvals, page.next_after))
        .await?;

    for request in &mut requests {
        fill_signers(request, connection).await;
    }

    Ok(connection.reported(ApprovalList {
        approvals: requests
            .into_iter()
            .map(Approval::new)
            .collect::<Result<_>>()?,
    }))
}

/// Looks up the request of one intent, without reading its arguments.
pub async fn find(
    intent: u64,
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<Option<Approval>>> {
    let page = connection
        .client
        .send(&page_request(tenant, listing, intent.saturating_sub(1), 1))
        .await?;
    let mut request = page
        .approvals
        .into_iter()
        .find(|request| request.intent_index == intent);
    if let Some(request) = &mut request {
        fill_signers(request, connection).await;
    }
    Ok(connection.reported(request.map(Approval::new).transpose()?))
}

/// Returns the number of the pending request for the same call as a held intent.
pub async fn pending_for(
    intent: u64,
    tenant: &str,
    connection: &Connection,
) -> Result<Option<u64>> {
    let entry = LogEntry::parse(&connection.client.entry(EntryIndex(intent)).await?)?;
    let Some(decision) = entry
        .decision
        .as_ref()
        .filter(|decision| !decision.action_digest.is_empty())
    else {
        return Ok(None);
    };

    let active = list(tenant, Listing::Active, connection).await?.value;
    let pending = active.approvals.iter().find(|request| {
        request.live
            && request.session_id == session_of(&entry)
            && request.action_digest == decision.action_digest
    });
    Ok(pending.map(|request| request.intent_index))
}

async fn fill_signers(request: &mut v1::Approval, connection: &Connection) {
    crate::entry::fill_inherited(&mut request.resolution, request.resolved_index, connection).await;
    crate::entry::fill_inherited(&mut request.withdrawal, request.withdrawn_index, connection)
        .await;
}

fn page_request(
    tenant: &str,
    listing: Listing,
    after_intent_index: u64,
    page_size: u32,
) -> v1::ListApprovalsRequest {
    v1::ListApprovalsRequest {
        tenant_id: tenant.to_owned(),
        answered: listing == Listing::All,
        page_size,
        after_intent_index,
    }
}

impl Approval {
    pub(crate) fn new(mut request: v1::Approval) -> Result<Self> {
        quorum::drop_expired(&mut request, now_ns());
        let live = ApprovalState::at(&request, now_ns()) == ApprovalState::Pending;
        Ok(Self {
            call: PendingCall::named(&request)?,
            request: Proto(request),
            prompt: None,
            scope: None,
            untrusted_targets: Vec::new(),
            live,
        })
    }

    /// Fetches the call's arguments, and checks them against the digest. The log records the read.
    pub async fn read_arguments(&mut self, connection: &Connection) -> Result<()> {
        self.call = PendingCall::read(&self.request, connection).await?;
        Ok(())
    }

    /// Fetches the call's untrusted targets, and where they came from. The log records the read.
    pub async fn read_targets(&mut self, connection: &Connection) {
        self.untrusted_targets = PendingTarget::read(&self.request, connection).await;
    }

    /// Works out which later calls an approval also allows, from the active rules and the apply
    /// version.
    pub async fn read_scope(&mut self, connection: &Connection) -> Result<()> {
        // The approval of a group has no scope.
        if self.still_needed.is_empty() && self.approvers.is_empty() {
            self.scope = ApprovalScope::read(&self.request, &self.call.tool, connection).await?;
        }
        Ok(())
    }

    /// States the scope that an approver chooses by giving it an end. Fails if the rules would
    /// ignore it, or if the call can have none.
    pub async fn choose_scope(
        &mut self,
        until_unix_ns: u64,
        connection: &Connection,
    ) -> Result<()> {
        let scope =
            ApprovalScope::chosen(&self.request, &self.call.tool, until_unix_ns, connection);
        self.scope = Some(scope.await?);
        Ok(())
    }

    /// Fetches the prompt that led to the call, if the caller's role allows it. The log records the
    /// read.
    pub async fn read_prompt(&mut self, connection: &Connection) -> Result<()> {
        if self.session_id.is_empty() {
            return Ok(());
        }
        let roles = crate::registry::own_roles(connection)
            .await
            .inspect_err(|error| connection.warn(&format!("the prompt is not shown: {error}")));
        if !roles.is_ok_and(|roles| roles.reads_payloads(&self.tenant_id)) {
            return Ok(());
        }

        connection.catch_up().await;
        let name = SessionName {
            tenant_id: self.tenant_id.clone(),
            session_id: self.session_id.clone(),
        };
        let members = match connection.with_short_timeout().client.session(&name).await {
            Ok(session) => session.members,
            Err(error) => {
                connection.warn(&format!("the prompt is not shown: {error}"));
                return Ok(());
            }
        };

        let entries = members
            .iter()
            .map(|member| LogEntry::parse(&member.entry))
            .collect::<Result<Vec<_>, _>>()?;
        let Some(intent) = entries
            .iter()
            .find(|entry| entry.index.0 == self.intent_index)
        else {
            return Ok(());
        };

        let prompts = Prompts::load(&entries, std::slice::from_ref(intent), connection).await?;
        let prompt = Vec::from_iter(prompts.for_call(intent).cloned());
        let mut contents =
            content::read_if_possible(&prompt, &prompts, call::PURPOSE, connection).await?;
        self.prompt = contents.0.pop();
        Ok(())
    }

    /// Returns the state now: a pending request expires with time alone.
    pub fn state(&self) -> ApprovalState {
        ApprovalState::at(self, now_ns())
    }

    /// Describes the state now.
    pub fn state_in_words(&self) -> String {
        match self.state() {
            ApprovalState::Pending if self.still_needed.is_empty() => "waits".to_owned(),
            ApprovalState::Pending => format!(
                "waits for {}",
                v1::ApproverQuorum::describe(&self.still_needed)
            ),
            ApprovalState::Stale(StaleReason::Imported) => "imported".to_owned(),
            ApprovalState::Stale(StaleReason::Expired) => "expired".to_owned(),
            ApprovalState::Stale(StaleReason::Finished(index)) => {
                format!("finished (entry {index})")
            }
            ApprovalState::Resolved {
                verdict,
                expires_unix_ns,
            } => {
                format!(
                    "{} until {}",
                    if self.confirmation {
                        "confirmed"
                    } else {
                        describe::verdict(verdict)
                    },
                    describe::time(expires_unix_ns)
                )
            }
            ApprovalState::Withdrawn { by_index } => format!("withdrawn by entry {by_index}"),
            ApprovalState::Used { by_index } => format!("used by entry {by_index}"),
        }
    }

    /// Says who answered the request and who withdrew the answer, when, and why.
    pub fn answers(&self) -> Vec<String> {
        let resolved = if self.confirmation {
            "confirmed"
        } else if self.verdict() == Verdict::Allow {
            "approved"
        } else {
            "refused"
        };
        let answers = [
            (resolved, self.resolution.as_ref(), self.resolved_index),
            ("withdrawn", self.withdrawal.as_ref(), self.withdrawn_index),
        ];

        let of_groups = self
            .approvers
            .iter()
            .map(|it| format!("{it} approved in entry {}", it.entry_index));
        let answers = answers.into_iter().filter(|(_, _, index)| *index != 0).map(
            |(what, decision, index)| {
                format!("{what} by {}", describe::operator_decision(decision, index))
            },
        );
        of_groups.chain(answers).collect()
    }

    pub fn is_pending(&self) -> bool {
        self.state() == ApprovalState::Pending
    }
}

/// Pending requests by intent index, kept current from a stream. A request that is resolved
/// meanwhile stays, with its new state.
#[derive(Clone, Debug, Default)]
pub struct PendingApprovals(pub BTreeMap<u64, Approval>);

impl PendingApprovals {
    /// Skips the requests up to `expired_index`, which the caller knows to be too old. A node lists
    /// those for ever.
    pub async fn load(
        tenant: &str,
        expired_index: u64,
        connection: &Connection,
    ) -> Result<WithBasis<Self>> {
        let pending = |list: ApprovalList| {
            Self(
                list.approvals
                    .into_iter()
                    .filter(Approval::is_pending)
                    .map(|approval| (approval.intent_index, approval))
                    .collect(),
            )
        };

        let list = list_after(expired_index, tenant, Listing::Active, connection).await?;
        Ok(list.map(pending))
    }

    /// Returns the intents whose requests these entries open or may resolve. They must be
    /// refetched: only the ledger knows whether an intent repeats an earlier request.
    pub fn affected_by(&self, entries: &[LogEntry]) -> BTreeSet<u64> {
        let named = |entry: &LogEntry| match command_of(entry) {
            Some(Action::ResolveApproval(resolution)) => Some(resolution.intent_index),
            Some(Action::WithdrawApproval(withdrawal)) => Some(withdrawal.intent_index),
            _ => entry
                .decision
                .as_ref()
                .filter(|decision| decision.verdict() == Verdict::RequireApproval)
                .map(|_| entry.index.0),
        };

        let sessions: BTreeSet<_> = entries.iter().map(session_of).collect();
        let open = self
            .0
            .values()
            .filter(|approval| {
                approval.is_pending() && sessions.contains(approval.session_id.as_str())
            })
            .map(|approval| approval.intent_index);

        entries.iter().filter_map(named).chain(open).collect()
    }

    /// Stores refetched requests.
    pub fn merge(&mut self, mut refetched: Vec<Approval>) {
        refetched.retain(|approval| {
            approval.is_pending() || self.0.contains_key(&approval.intent_index)
        });
        self.0.extend(
            refetched
                .into_iter()
                .map(|approval| (approval.intent_index, approval)),
        );
    }
}
