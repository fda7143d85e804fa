//! Mutations of the nodes' logs.

use proofline_proto::{Reason, v1::entry_core::Body as Recorded};

use super::context::{MutationContext, alter_event, rewritten};
use crate::{
    checks::{EntryBody, RunIndex},
    history::{
        Action, Answer, Fault, FaultEvidence, FaultId, FaultRecord, Installed, Moment, Outcome,
    },
};

const SECOND_NS: u64 = 1_000_000_000;

pub(super) fn fork(context: &mut MutationContext<'_>) -> Option<()> {
    let node = context.case.finals.nodes.get_mut(1)?;
    let place = node.log.len().checked_sub(1)?;
    let entry = node.log.get_mut(place)?;
    *entry = rewritten(entry, |_, core| {
        core.committed_unix_ns += 1;
        Some(())
    })?;
    Some(())
}

pub(super) fn shorten(context: &mut MutationContext<'_>) -> Option<()> {
    let node = context.case.finals.nodes.get_mut(2)?;
    node.log.truncate(node.log.len().checked_sub(3)?);
    Some(())
}

pub(super) fn other_state(context: &mut MutationContext<'_>) -> Option<()> {
    context.case.finals.nodes.get_mut(0)?.state_digest.0[0] ^= 1;
    Some(())
}

pub(super) fn other_time(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_event()?;
    context.rewrite(place, |_, core| {
        core.committed_unix_ns += SECOND_NS;
        Some(())
    })
}

pub(super) fn time_goes_back(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_entry(|entry| entry.index > 5)?;
    context.rewrite(place, |_, core| {
        core.committed_unix_ns -= 600 * SECOND_NS;
        Some(())
    })
}

pub(super) fn drop_entry(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_acknowledgement()?;
    let Answer::Appended { first_index, .. } = context.answer(place)? else {
        return None;
    };
    let index = usize::try_from(*first_index).ok()?;
    context.each_log(|log| drop(log.remove(index)));
    Some(())
}

pub(super) fn drop_equivocation(context: &mut MutationContext<'_>) -> Option<()> {
    let is_reported = |outcome: &Outcome| matches!(outcome, Outcome::Fail { reason, .. } if reason == Reason::Equivocation.as_str());
    let reported = context.an_operation(|it| {
        matches!(it.action, Action::Equivocate { .. }) && is_reported(&it.outcome)
    })?;
    let Action::Equivocate { batch: second, .. } = context.operation(reported)?.action.clone()
    else {
        return None;
    };
    let place = context.an_entry(
        |entry| matches!(&entry.body, EntryBody::Equivocation { batch } if (&batch.lane, batch.epoch) == (&second.lane, second.epoch)),
    )?;
    context.each_log(|log| drop(log.remove(place)));
    Some(())
}

pub(super) fn flip_payload(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_event()?;
    context.rewrite(place, |_, core| {
        alter_event(core, |event| event.observed_unix_ns ^= 1)
    })
}

pub(super) fn double_entry(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_event()?;
    let index = context.log().len() as u64;
    let copy = rewritten(context.log().get(place)?, |_, core| {
        core.index = index;
        Some(())
    })?;
    context.each_log(|log| log.push(copy.clone()));
    Some(())
}

pub(super) fn double_id(context: &mut MutationContext<'_>) -> Option<()> {
    let first = context.an_event()?;
    let other = context.an_entry(|entry| {
        entry.index != first as u64 && matches!(entry.body, EntryBody::Event { .. })
    })?;
    let Some(EntryBody::Event { id, .. }) =
        context.entries().get(first).map(|entry| entry.body.clone())
    else {
        return None;
    };
    context.rewrite(other, |_, core| {
        alter_event(core, |event| event.event_id = id.0.to_vec())
    })
}

/// Swaps two batches of one event, and their acknowledgements with them: only real time tells.
pub(super) fn swap_in_time(context: &mut MutationContext<'_>) -> Option<()> {
    let (first, second) = {
        let reading = RunIndex::from_case(context.case);
        let singles = reading
            .batches
            .iter()
            .filter(|batch| batch.events.len() == 1);
        let singles: Vec<_> = singles
            .filter_map(|batch| Some((batch, batch.acknowledgements().next()?.1)))
            .collect();
        let (earlier, first) = singles.first()?;
        (
            *first,
            singles
                .iter()
                .find(|(later, _)| later.invoked > earlier.acknowledged)?
                .1,
        )
    };
    let (low, high) = (usize::try_from(first).ok()?, usize::try_from(second).ok()?);
    context.each_log(|log| log.swap(low, high));
    for place in [low, high] {
        context.rewrite(place, |_, core| {
            core.index = place as u64;
            Some(())
        })?;
    }
    for operation in &mut context.case.history.operations {
        if let Outcome::Ok {
            answer: Answer::Appended { first_index, .. },
        } = &mut operation.outcome
        {
            if *first_index == first {
                *first_index = second;
            } else if *first_index == second {
                *first_index = first;
            }
        }
    }
    Some(())
}

pub(super) fn skip_position(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_entry(|entry| entry.session.is_some())?;
    context.rewrite(place, |_, core| {
        core.session.as_mut()?.position += 1;
        Some(())
    })
}

pub(super) fn skip_sequence(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_event()?;
    context.rewrite(place, |_, core| {
        let Some(Recorded::Event(recorded)) = &mut core.body else {
            return None;
        };
        recorded.at.as_mut()?.sequence += 1;
        Some(())
    })
}

pub(super) fn other_session_root(context: &mut MutationContext<'_>) -> Option<()> {
    let place = context.an_entry(|entry| entry.session.is_some())?;
    context.rewrite(place, |entry, _| {
        *entry.session_root.first_mut()? ^= 1;
        Some(())
    })
}

/// Writes down a fault that was there and showed.
pub(super) fn fault<'a>(
    context: &'a mut MutationContext<'_>,
    what: Fault,
) -> Option<&'a mut FaultRecord> {
    let targets = vec![context.case.finals.nodes.first()?.node];
    context.case.history.faults.push(FaultRecord {
        id: FaultId(0),
        fault: what,
        targets,
        detail: "an alteration".to_owned(),
        began: Moment(1),
        ended: Moment(2),
        installed: Installed::Installed,
        evidence: FaultEvidence::from([("seen".to_owned(), 1)]),
    });
    context.case.history.faults.last_mut()
}

pub(super) fn lose_power(context: &mut MutationContext<'_>) -> Option<()> {
    fault(context, Fault::PowerLoss)?;
    drop_entry(context)
}

pub(super) fn serve_damage(context: &mut MutationContext<'_>) -> Option<()> {
    fault(context, Fault::BitFlip)?;
    flip_payload(context)
}

pub(super) fn sign_other_tree(context: &mut MutationContext<'_>) -> Option<()> {
    let (_, root) = context.case.finals.nodes.first_mut()?.signed.as_mut()?;
    root.0[3] ^= 2;
    Some(())
}

pub(super) fn forget_signature(context: &mut MutationContext<'_>) -> Option<()> {
    for node in &mut context.case.finals.nodes {
        let served = node.checkpoint.as_ref()?.size;
        node.signed = node
            .signed
            .map(|(_, root)| (served.saturating_sub(1), root));
    }
    Some(())
}
