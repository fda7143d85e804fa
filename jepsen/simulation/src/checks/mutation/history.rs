//! Mutations of requests and responses.

use super::context::MutationContext;
use crate::{
    checks::EntryBody,
    history::{Action, Answer, BatchId, Fault, LaneHead, Moment, Nonce, Outcome, Ruling},
};

fn refused(for_good: bool) -> Outcome {
    Outcome::Fail {
        reason: "AN_ALTERATION".to_owned(),
        for_good,
    }
}

fn batch_of(context: &mut MutationContext<'_>, position: usize) -> Option<BatchId> {
    match &context.operation(position)?.action {
        Action::Append { batch, .. } => Some(batch.clone()),
        _ => None,
    }
}

pub(super) fn shift_acknowledgement(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let Answer::Appended { first_index, .. } = context.answer(position)? else {
        return None;
    };
    *first_index += 1;
    Some(())
}

pub(super) fn other_sessions_index(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let Action::Append { events, .. } = context.operation(position)?.action.clone() else {
        return None;
    };
    let session = &events.first()?.session;
    let other = context.an_entry(|entry| {
        matches!(entry.body, EntryBody::Event { .. })
            && entry
                .session
                .as_ref()
                .is_some_and(|at| at.session != *session)
    })?;
    let Answer::Appended { first_index, .. } = context.answer(position)? else {
        return None;
    };
    *first_index = other as u64;
    Some(())
}

pub(super) fn shift_command(context: &mut MutationContext<'_>) -> Option<()> {
    let position =
        context.an_operation(|it| matches!(it.answer(), Some(Answer::Commanded { .. })))?;
    let Answer::Commanded { index } = context.answer(position)? else {
        return None;
    };
    *index += 1;
    Some(())
}

pub(super) fn forget_invocation(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let gone = batch_of(context, position)?;
    context
        .case
        .history
        .operations
        .retain(|it| !matches!(&it.action, Action::Append { batch, .. } if *batch == gone));
    Some(())
}

pub(super) fn refuse_all(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let gone = batch_of(context, position)?;
    for operation in &mut context.case.history.operations {
        if matches!(&operation.action, Action::Append { batch, .. } if *batch == gone) {
            operation.outcome = refused(false);
        }
    }
    Some(())
}

pub(super) fn refuse_for_good(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let other = context.again(position)?;
    context.operation(other)?.outcome = refused(true);
    Some(())
}

pub(super) fn refuse_command(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context
        .an_operation(|it| matches!((&it.action, it.answer()), (Action::Revoke { .. }, Some(_))))?;
    let Action::Revoke { nonce: gone, .. } = context.operation(position)?.action else {
        return None;
    };
    for operation in &mut context.case.history.operations {
        if matches!(operation.action, Action::Revoke { nonce, .. } if nonce == gone) {
            operation.outcome = refused(false);
        }
    }
    Some(())
}

pub(super) fn retry_elsewhere(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let other = context.again(position)?;
    let Answer::Appended { first_index, .. } = context.answer(other)? else {
        return None;
    };
    *first_index += 7;
    Some(())
}

pub(super) fn retry_other_verdict(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let other = context.again(position)?;
    let Answer::Appended { events, .. } = context.answer(other)? else {
        return None;
    };
    let receipt = events.first_mut()?;
    receipt.ruling = if receipt.ruling == Ruling::Allow {
        Ruling::Deny
    } else {
        Ruling::Allow
    };
    Some(())
}

pub(super) fn stale_opening(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Opened { last, .. }) if last.sequence > 0),
    )?;
    let Answer::Opened { last, .. } = context.answer(position)? else {
        return None;
    };
    last.sequence -= 1;
    Some(())
}

pub(super) fn forget_equivocation(context: &mut MutationContext<'_>) -> Option<()> {
    let position =
        context.an_entry(|entry| matches!(entry.body, EntryBody::Equivocation { .. }))?;
    let Some(EntryBody::Equivocation { batch: gone }) = context
        .entries()
        .get(position)
        .map(|entry| entry.body.clone())
    else {
        return None;
    };
    context
        .case
        .history
        .operations
        .retain(|it| !matches!(&it.action, Action::Equivocate { batch, .. } if *batch == gone));
    Some(())
}

pub(super) fn acknowledge_both(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.action, Action::Equivocate { .. }))?;
    context.operation(position)?.outcome = Outcome::Ok {
        answer: Answer::Appended {
            first_index: 5,
            events: Vec::new(),
        },
    };
    Some(())
}

/// Acts like a deposed leader that does not know it: it responds from its own state, and replicates
/// nothing.
pub(super) fn lost_opening(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_acknowledgement()?;
    let lane = batch_of(context, position)?.lane;
    let other = context.again(position)?;
    let operation = context.operation(other)?;
    operation.action = Action::OpenLane {
        lane,
        nonce: Nonce([0xd5; 16]),
    };
    (operation.invoked, operation.returned) = (
        Moment(operation.returned.0 + 1),
        Moment(operation.returned.0 + 2),
    );
    operation.outcome = Outcome::Ok {
        answer: Answer::Opened {
            epoch: 1_000,
            last: LaneHead::default(),
        },
    };
    Some(())
}

pub(super) fn unseen_fault(context: &mut MutationContext<'_>) -> Option<()> {
    context.case.history.run.scheduled.push(Fault::KillLeader);
    // As if everything else had been there.
    let position = context.an_acknowledgement()?;
    let other = context.again(position)?;
    let operation = context.operation(other)?;
    (operation.outcome, operation.returned) = (
        Outcome::Info {
            reason: "no answer".to_owned(),
        },
        Moment::NEVER,
    );
    Some(())
}
