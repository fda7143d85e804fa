//! Mutations of verdicts and containments.

use proofline_proto::v1::{self, entry_core::Body as Recorded};

use super::context::MutationContext;
use crate::{
    checks::EntryBody,
    history::{Action, Answer, Moment, Outcome, Receipt, Ruling},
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
        let Outcome::Ok {
            answer:
                Answer::Appended {
                    first_index,
                    events,
                },
        } = &mut operation.outcome
        else {
            continue;
        };
        let offset = usize::try_from(*first_index)
            .ok()
            .and_then(|first| position.checked_sub(first));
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
    let is_denial = |receipt: &Receipt| receipt.ruling == Ruling::Deny;
    let position =
        context.an_operation(|it| matches!(it.answer(), Some(Answer::Appended { events, .. }) if events.iter().any(is_denial)))?;
    let Answer::Appended { events, .. } = context.answer(position)? else {
        return None;
    };
    events.iter_mut().find(|receipt| is_denial(receipt))?.ruling = Ruling::Allow;
    Some(())
}

pub(super) fn deny_without_cause(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| is_ruled(&entry.body, Ruling::Allow))?;
    decide(context, position, v1::Verdict::Deny)?;
    answer(context, position, Ruling::Deny);
    Some(())
}

pub(super) fn drop_revoke(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| {
        matches!(
            entry.body,
            EntryBody::Containment {
                change: v1::ContainmentChange::Began,
                ..
            }
        )
    })?;
    context.rewrite(position, |_, core| {
        let Some(Recorded::Containment(containment)) = &mut core.body else {
            return None;
        };
        containment.targets.clear();
        Some(())
    })
}

/// Dates the acknowledgement of a revocation before an event below it was sent that was allowed
/// before the revocation.
pub(super) fn late_event_allowed(context: &mut MutationContext<'_>) -> Option<()> {
    let mut allowed: Vec<(u64, String)> = Vec::new();
    for operation in &context.case.history.operations {
        if let (
            Action::Append { events, .. },
            Some(Answer::Appended {
                first_index,
                events: receipts,
            }),
        ) = (&operation.action, operation.answer())
        {
            let events = events
                .iter()
                .zip(receipts)
                .filter(|(_, receipt)| receipt.ruling == Ruling::Allow);
            allowed.extend(events.map(|(event, _)| (*first_index, event.session.clone())));
        }
    }
    let position = context.an_operation(|it| {
        let (Action::Revoke { session, .. }, Some(Answer::Commanded { index })) =
            (&it.action, it.answer())
        else {
            return false;
        };
        allowed
            .iter()
            .any(|(earlier, of)| earlier < index && of == session)
    })?;
    let operation = context.operation(position)?;
    (operation.invoked, operation.returned) = (Moment(1), Moment(2));
    Some(())
}

pub(super) fn release_unasked(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_entry(|entry| {
        matches!(
            entry.body,
            EntryBody::Containment {
                change: v1::ContainmentChange::Released,
                ..
            }
        )
    })?;
    context.rewrite(position, |_, core| {
        let Some(Recorded::Containment(containment)) = &mut core.body else {
            return None;
        };
        containment.cause_index = containment.cause_index.checked_sub(1)?;
        Some(())
    })
}
