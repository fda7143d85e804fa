//! Mutations of timing and memory use.

use super::{context::MutationContext, log::fault};
use crate::history::{Action, Fault, Mark, Moment, NodeId, TimedMark};

/// Delays everything after `from`.
fn stand_still(context: &mut MutationContext<'_>, from: Moment, milliseconds: u64) {
    let later = |at: &mut Moment| {
        *at = if *at > from {
            at.plus_ms(milliseconds)
        } else {
            *at
        }
    };
    let history = &mut context.case.history;
    for operation in &mut history.operations {
        later(&mut operation.invoked);
        later(&mut operation.returned);
        operation
            .observed
            .iter_mut()
            .for_each(|seen| later(&mut seen.at));
    }
    for fault in &mut history.faults {
        later(&mut fault.began);
        later(&mut fault.ended);
    }
    history
        .marks
        .iter_mut()
        .for_each(|marked| later(&mut marked.at));
}

pub(super) fn late_recovery(context: &mut MutationContext<'_>) -> Option<()> {
    let healed = context
        .case
        .history
        .marks
        .iter()
        .rev()
        .find(|marked| marked.what == Mark::Healed)?
        .at;
    let late = context.case.bounds.recovered_ms + 1_000;
    let marks = &mut context.case.history.marks;
    marks.retain(|marked| !matches!(marked.what, Mark::SnapshotInstalled { .. }));
    let recovered = marks
        .iter_mut()
        .filter(|marked| matches!(marked.what, Mark::CaughtUp { .. } | Mark::Recovered { .. }));
    recovered.for_each(|marked| marked.at = healed.plus_ms(late));
    Some(())
}

pub(super) fn no_writes(context: &mut MutationContext<'_>) -> Option<()> {
    let from = an_acknowledgement_before_the_last_write(context)?;
    stand_still(context, from, context.case.bounds.available_ms + 1_000);
    Some(())
}

/// The cluster is broken all the time, so that nothing is demanded of it as a stable one.
pub(super) fn starve(context: &mut MutationContext<'_>) -> Option<()> {
    let from = an_acknowledgement_before_the_last_write(context)?;
    fault(context, Fault::SlowNetwork)?.ended = Moment::NEVER;
    stand_still(context, from, context.case.bounds.starved_ms + 1_000);
    Some(())
}

/// One node is frozen all the time; the others are left alone.
pub(super) fn idle_beside_frozen(context: &mut MutationContext<'_>) -> Option<()> {
    let from = an_acknowledgement_before_the_last_write(context)?;
    fault(context, Fault::Pause)?.ended = Moment::NEVER;
    stand_still(context, from, context.case.bounds.majority_ms + 1_000);
    Some(())
}

/// One node cannot call the others during the pause; nothing else is wrong.
pub(super) fn idle_beside_one_that_cannot_call(context: &mut MutationContext<'_>) -> Option<()> {
    let from = an_acknowledgement_before_the_last_write(context)?;
    let fault = fault(context, Fault::CannotCall)?;
    (fault.began, fault.ended) = (from, Moment(from.0 + 1));
    stand_still(context, from, context.case.bounds.cannot_call_ms + 1_000);
    Some(())
}

pub(super) fn idle_without_the_spare(context: &mut MutationContext<'_>) -> Option<()> {
    let (from, down_ms) = (
        an_acknowledgement_before_the_last_write(context)?,
        context.case.bounds.cannot_call_ms + 1_000,
    );
    stand_still(context, from, down_ms);
    context.case.history.marks.push(TimedMark {
        at: from,
        what: Mark::SpareKilled {
            promised_ms: 0,
            down_ms,
        },
    });
    Some(())
}

fn an_acknowledgement_before_the_last_write(context: &mut MutationContext<'_>) -> Option<Moment> {
    let is_write = |action: &Action| matches!(action, Action::Append { .. });
    let last = context
        .case
        .history
        .operations
        .iter()
        .filter(|it| is_write(&it.action))
        .map(|it| it.invoked)
        .max()?;
    let position = context
        .an_operation(|it| is_write(&it.action) && it.answer().is_some() && it.returned < last)?;
    Some(context.operation(position)?.returned)
}

pub(super) fn slow_revoke(context: &mut MutationContext<'_>) -> Option<()> {
    let is_write = |action: &Action| matches!(action, Action::Append { .. });
    let (late, operations) = (
        context.case.bounds.revoked_ms + 1_000,
        &context.case.history.operations,
    );
    let last = operations
        .iter()
        .filter(|it| is_write(&it.action))
        .map(|it| it.invoked)
        .max()?;
    let first = operations
        .iter()
        .filter(|it| is_write(&it.action) && it.answer().is_some())
        .map(|it| it.returned)
        .min()?;
    let position = context.an_operation(|it| {
        matches!(it.action, Action::Revoke { .. })
            && it.answer().is_some()
            && it.invoked > first
            && it.returned.plus_ms(late) < last
    })?;
    let operation = context.operation(position)?;
    operation.returned = operation.returned.plus_ms(late);
    Some(())
}

pub(super) fn too_much_memory(context: &mut MutationContext<'_>) -> Option<()> {
    let node: NodeId = context.case.finals.nodes.first()?.node;
    let bytes = context.case.bounds.resident_bytes + 1;
    context.case.history.marks.push(TimedMark {
        at: Moment(1),
        what: Mark::Resident { node, bytes },
    });
    Some(())
}
