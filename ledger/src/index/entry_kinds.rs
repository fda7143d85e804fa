//! The tenant and the kinds of an entry, and the activity of an event: docs/reference/formats.md,
//! section 22.1.
//!
//! They are keys from apply version 3 on. Invariant: they are a function of the entry alone.

use proofline_proto::{
    built_in::{PAID_ABOVE_AUTHORIZATION, SELF_TEST, UNMATCHED_OUTCOME},
    feature::Feature,
    v1,
};
use prost::Message as _;
use v1::command::Action;
use v1::entry_core::Body;
use v1::event::Body as EventBody;
use v1::{EntryKind, FindingKind, Verdict};

use crate::model::erasure_scope::UPGRADE_KEY;
use crate::model::event::{is_identifier, is_unasked};
use crate::storage::key;
use crate::storage::row::{self, ErasureRow, HeadRow};
use crate::storage::store::{Store, StoreFault, Table};

/// The tenant of entries that apply to all tenants.
pub(crate) const ALL_TENANTS: &str = "*";

/// The built-in finding on an outcome which shows that a denied or held call ran.
pub(crate) const RAN_DESPITE_BLOCK: &str = "built-in/ran-despite-block";

/// A set of kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct KindSet(u32);

impl KindSet {
    fn with(self, kind: EntryKind, is_member: bool) -> Self {
        Self(self.0 | (u32::from(is_member) << kind as u32))
    }

    pub(crate) fn contains(self, kind: EntryKind) -> bool {
        self.0 & (1 << kind as u32) != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = EntryKind> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let lowest = rest.trailing_zeros();
            rest &= rest.checked_sub(1)?;
            EntryKind::try_from(lowest.cast_signed()).ok()
        })
    }
}

/// Returns the first index from which a store's entries carry these keys; `u64::MAX` before the
/// upgrade.
pub(crate) fn kinds_from(store: &impl Store) -> Result<u64, StoreFault> {
    let head: HeadRow = row::read(store, Table::Head, key::SINGLE)?.unwrap_or_default();
    if !Feature::EntryKinds.is_in(head.apply_version) {
        return Ok(u64::MAX);
    }
    Ok(
        row::read::<ErasureRow>(store, Table::Erasures, &UPGRADE_KEY)?
            .map_or(0, |raised| raised.index),
    )
}

pub(crate) fn kinds_of_event(event: &v1::Event, decision: &v1::Decision) -> KindSet {
    if decision.has_built_in(SELF_TEST) {
        return KindSet::default().with(EntryKind::Event, true);
    }

    let by_rules = || {
        decision
            .findings
            .iter()
            .filter(|finding| finding.kind() != FindingKind::BuiltIn)
    };

    let is_intent = matches!(event.body, Some(EventBody::ActionIntent(_)));
    let is_approval = !decision.action_digest.is_empty()
        || decision.is_confirmed()
        || by_rules().any(|finding| finding.kind() == FindingKind::Approved)
        || matches!(
            event.body,
            Some(EventBody::ApprovalRequested(_) | EventBody::ApprovalResolved(_))
        );
    let is_gap = match &event.body {
        Some(EventBody::Heartbeat(heartbeat)) => heartbeat.dropped_since_last > 0,
        Some(EventBody::LossReport(_)) => true,
        Some(EventBody::Annotation(annotation)) => {
            annotation.key == "proofline.watch" && annotation.value.contains("\"lost\"")
        }
        Some(EventBody::PolicyDecision(outside)) => {
            outside.engine == "proofline-relay" && outside.policy_id == "when_away"
        }
        _ => false,
    };

    kinds_of_relations(decision)
        .with(EntryKind::Event, true)
        .with(EntryKind::Action, is_intent && decision.same_call_as == 0)
        .with(EntryKind::Finding, by_rules().next().is_some())
        .with(
            EntryKind::Refusal,
            is_intent && !matches!(decision.verdict(), Verdict::Allow | Verdict::Unspecified),
        )
        .with(EntryKind::Approval, is_approval)
        .with(
            EntryKind::Containment,
            by_rules().any(|finding| finding.containment_id != 0),
        )
        .with(EntryKind::Gap, is_gap)
        .with(
            EntryKind::RanDespiteBlock,
            decision.findings.iter().any(is_ran_despite_block),
        )
}

fn kinds_of_relations(decision: &v1::Decision) -> KindSet {
    let Some(relations) = &decision.relations else {
        return KindSet::default();
    };

    let is_excess = relations.exceeded != 0 || decision.has_built_in(PAID_ABOVE_AUTHORIZATION);
    KindSet::default()
        .with(
            EntryKind::NotRun,
            relations.result() == v1::CallResult::NotRun,
        )
        .with(EntryKind::Excess, is_excess)
        .with(
            EntryKind::UnmatchedOutcome,
            decision.has_built_in(UNMATCHED_OUTCOME),
        )
        .with(EntryKind::ScopeUse, relations.by_scope)
        .with(EntryKind::HoldLifted, relations.lifts_hold)
}

pub(crate) fn is_ran_despite_block(finding: &v1::Finding) -> bool {
    finding.kind() == FindingKind::BuiltIn && finding.rule_id == RAN_DESPITE_BLOCK
}

/// Replaces `value` with the activity of an event: verdict, agent, purpose and tool, each on a
/// line.
pub(crate) fn write_activity(event: &v1::Event, decision: &v1::Decision, value: &mut String) {
    let attribution = event.attribution.as_ref();
    let agent = attribution
        .and_then(|attribution| attribution.agent.as_ref())
        .map_or("", |agent| &agent.agent_id);
    let (class, purpose, tool) = match &event.body {
        Some(EventBody::ActionIntent(intent))
            if decision.same_call_as == 0 && !decision.has_built_in(SELF_TEST) =>
        {
            let purpose = if decision.purpose_id.is_empty() {
                attribution.map_or("", |attribution| &attribution.purpose_id)
            } else {
                &decision.purpose_id
            };
            (
                if is_unasked(event) || decision.verdict() == Verdict::Unspecified {
                    "UNASKED"
                } else if decision.awaits_confirmation() {
                    "CONFIRMATION"
                } else {
                    decision.verdict().label()
                },
                if is_identifier(purpose) { purpose } else { "" },
                intent.tool.as_ref().map_or("", |tool| &tool.name),
            )
        }
        _ => ("OTHER", "", ""),
    };

    value.clear();
    value.extend([class, "\n", agent, "\n", purpose, "\n", tool]);
}

/// Returns the tenant and the kind of an entry that is not an event. The tenant is empty only
/// before apply version 3, if the entry's body does not name it.
pub(crate) fn kind_of_other(core: &v1::EntryCore) -> Option<(String, EntryKind)> {
    let (named, kind) = match core.body.as_ref()? {
        Body::Command(signed) => command_kind(signed)?,
        Body::ErasureDeferred(deferred) => command_kind(deferred.command.as_ref()?)?,
        Body::ErasureCarriedOut(_) => (String::new(), EntryKind::Change),
        Body::Containment(change) => (
            change.targets.first()?.tenant_id.clone(),
            EntryKind::Containment,
        ),
        Body::Rejection(rejection) if rejection.is_gap() => {
            (rejection.tenant_id.clone(), EntryKind::Gap)
        }
        Body::Equivocation(_) => (String::new(), EntryKind::Gap),
        Body::AccessRecorded(access) if access.kind() == v1::AccessKind::TenantRecord => (
            v1::TenantQuery::decode(access.question.as_slice())
                .ok()?
                .tenant_id,
            EntryKind::Read,
        ),
        Body::AccessRecorded(access) if access.kind() == v1::AccessKind::Attestation => {
            (ALL_TENANTS.to_owned(), EntryKind::Attestation)
        }
        Body::Event(_)
        | Body::Rejection(_)
        | Body::Genesis(_)
        | Body::LaneOpened(_)
        | Body::LaneClosed(_)
        | Body::OutletDelivery(_)
        | Body::StateCommitment(_)
        | Body::AccessRecorded(_)
        | Body::LogEnded(_)
        | Body::InheritedCollector(_)
        | Body::InheritedPasskey(_) => return None,
    };

    Some((
        if named.is_empty() {
            core.tenant_id.clone()
        } else {
            named
        },
        kind,
    ))
}

fn command_kind(signed: &v1::SignedCommand) -> Option<(String, EntryKind)> {
    let action = signed.decode_action().ok()?;
    let kind = match &action {
        Action::ResolveApproval(_) | Action::WithdrawApproval(_) => EntryKind::Approval,
        Action::Contain(_) | Action::Release(_) => EntryKind::Containment,
        Action::OpenIncident(_) | Action::AdvanceIncident(_) => EntryKind::Incident,
        Action::SignOffReview(_) => EntryKind::Review,
        Action::SealSession(_) => EntryKind::Seal,
        _ => EntryKind::Change,
    };

    let tenant = match &action {
        Action::GrantRole(v1::GrantRole { grant })
        | Action::RevokeRole(v1::RevokeRole { grant }) => &grant.as_ref()?.tenant_id,
        Action::RegisterOutlet(request) => &request.outlet.as_ref()?.tenant_id,
        other if Referent::from_action(other).is_some() => "",
        other => other
            .tenant_id()
            .or_else(|| Some(&other.target()?.tenant_id))
            .unwrap_or(ALL_TENANTS),
    };
    Some((tenant.to_owned(), kind))
}

/// What a command refers to by id alone. It belongs to the tenant of that.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Referent<'a> {
    Containment(u64),
    Hold(u64),
    Collector(&'a str),
    Outlet(&'a str),
}

impl<'a> Referent<'a> {
    pub(crate) fn from_action(action: &'a Action) -> Option<Self> {
        Some(match action {
            Action::Release(request) => Self::Containment(request.containment_id),
            Action::ReleaseHold(request) => Self::Hold(request.hold_id),
            Action::RevokeCollector(request) => Self::Collector(&request.collector_id),
            Action::RemoveOutlet(v1::RemoveOutlet { outlet_id, .. })
            | Action::ResumeOutlet(v1::ResumeOutlet { outlet_id, .. })
            | Action::VerifyOutlet(v1::VerifyOutlet { outlet_id, .. }) => Self::Outlet(outlet_id),
            _ => return None,
        })
    }
}
