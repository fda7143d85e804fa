//! Mutations of verdicts and containments.

use proofline_proto::v1::{self, entry_core::Body as Recorded};

use super::context::MutationContext;
use crate::{
    checks::EntryBody,
    history::{Answer, Moment, Outcome, Ruling},
};

fn decide(context: &mut MutationContext<'_>, position: usize, verdict: v1::Verdict) -> Option<()> {
    context.rewrite(position, |_, core| {
        core.decision.as_mut()?.verdict = verdict.into();
        Some(())
    })
}

fn is_ruled(body: &EntryBody, wanted: Ruling) -> bool {
    matches!(body, EntryBody::Event { ruling, .. } if *ruling == wanted)
}

/// Makes every answer about an entry say something else.
fn answer(context: &mut MutationContext<'_>, position: usize, ruling: Ruling) {
    for operation in &mut context.case.history.operations {
        let Outcome::Ok { answer: Answer::Appended { first_index, events } } = &mut operation.outcome else { continue };
        let offset = usize::try_from(*first_index).ok().and_then(|first| position.checked_sub(first));
        if let Some(receipt) = offset.and_then(|offset| events.get_mut(offset)) {
            receipt.ruling = ruling;
        }
    }
}

pub(super) fn allow_after_revoke(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| is_ruled(&entry.body, Ruling::Deny))?;
    decide(context, position, v1::Verdict::Allow)?;
    answer(context, position, Ruling::Allow);
    Some(())
}

pub(super) fn answer_allows(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| is_ruled(&entry.body, Ruling::Deny))?;
    answer(context, position, Ruling::Allow);
    Some(())
}

pub(super) fn deny_without_cause(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| is_ruled(&entry.body, Ruling::Allow))?;
    decide(context, position, v1::Verdict::Deny)?;
    answer(context, position, Ruling::Deny);
    Some(())
}

pub(super) fn drop_revoke(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| matches!(entry.body, EntryBody::Containment { change: v1::ContainmentChange::Began, .. }))?;
    context.rewrite(position, |_, core| {
        let Some(Recorded::Containment(containment)) = &mut core.body else { return None };
        containment.targets.clear();
        Some(())
    })
}

/// Dates the acknowledgement of a revocation before an event below it was sent that was allowed before the revocation.
pub(super) fn late_event_allowed(context: &mut MutationContext<'_>) -> Option<()> {
    let entries = context.entries();
    let revoked = |body: &EntryBody| match body {
        EntryBody::Revoke { session, .. } => Some(session.clone()),
        _ => None,
    };
    let (index, session) = entries.iter().find_map(|entry| {
        let session = revoked(&entry.body)?;
        let is_allowed = |other: &&crate::checks::Entry| {
            other.index < entry.index
                && is_ruled(&other.body, Ruling::Allow)
                && other.session.as_ref().is_some_and(|at| at.session == session)
        };
        entries.iter().any(|other| is_allowed(&other)).then_some((entry.index, session.clone()))
    })?;
    for operation in &mut context.case.history.operations {
        match &operation.outcome {
            Outcome::Ok { answer: Answer::Commanded { index: at } } if *at == index => {
                (operation.invoked, operation.returned) = (Moment(1), Moment(2));
            }
            _ => {}
        }
    }
    // It is about sessions that were written to before: nothing else was asked so early.
    (!session.is_empty()).then_some(())
}

pub(super) fn release_unasked(context: &mut MutationContext<'_>) -> Option<()> {
    let position =
        context.an_entry(|entry| matches!(entry.body, EntryBody::Containment { change: v1::ContainmentChange::Released, .. }))?;
    context.rewrite(position, |_, core| {
        let Some(Recorded::Containment(containment)) = &mut core.body else { return None };
        containment.cause_index = containment.cause_index.checked_sub(1)?;
        Some(())
    })
}
