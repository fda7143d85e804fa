//! Mutations of reads, streams, checkpoints and proofs.

use super::context::MutationContext;
use crate::{
    checks::{RunIndex, availability::stable_spans, checkpoints::coverage_deadline},
    history::{
        Action, Answer, CheckpointSeen, Digest, LaneHead, Mark, Moment, Observation, Observed,
        Outcome, Run, TimedMark,
    },
};

fn entries_read(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Entries(run)) if run.count > 0)
}

pub(super) fn read_early(context: &mut MutationContext<'_>) -> Option<()> {
    let reading = RunIndex::from_case(context.case);
    // The founding entries, and those that the ledger makes, were sent by nobody.
    let was_sent: Vec<bool> = (0..reading.size())
        .map(|index| reading.sent(index).is_some_and(|at| at > Moment(0)))
        .collect();
    let has_sent_entry = |run: &Run| {
        (0..)
            .zip(&was_sent)
            .any(|(index, was_sent)| *was_sent && (run.first..run.end()).contains(&index))
    };
    let position = context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Entries(run)) if has_sent_entry(run)),
    )?;
    let operation = context.operation(position)?;
    (operation.invoked, operation.returned) = (Moment(0), Moment(0));
    Some(())
}

pub(super) fn other_entries(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| entries_read(it.answer()))?;
    let Answer::Entries(run) = context.answer(position)? else {
        return None;
    };
    run.digest.0[7] ^= 16;
    Some(())
}

pub(super) fn session_lacks_entry(context: &mut MutationContext<'_>) -> Option<()> {
    let position =
        context.an_operation(|it| matches!(it.answer(), Some(Answer::Session { .. })))?;
    let Answer::Session {
        entries, indexes, ..
    } = context.answer(position)?
    else {
        return None;
    };
    *entries = entries.checked_sub(1)?;
    indexes.pop()?;
    Some(())
}

pub(super) fn head_goes_back(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Head { last, .. }) if last.sequence > 1),
    )?;
    let other = context.again(position)?;
    let operation = context.operation(other)?;
    operation.invoked = Moment(operation.returned.0 + 1);
    operation.returned = Moment(operation.invoked.0 + 1);
    let Answer::Head { last, .. } = context.answer(other)? else {
        return None;
    };
    *last = LaneHead {
        sequence: last.sequence - 1,
        ..*last
    };
    Some(())
}

/// Picks such a message of a stream, but not its last, and returns the stream's messages and that
/// one's position.
fn stream<'a>(
    context: &'a mut MutationContext<'_>,
    suits: fn(&Observed) -> bool,
) -> Option<(&'a mut Vec<Observation>, usize)> {
    let find = |observed: &[Observation]| -> Vec<usize> {
        observed
            .iter()
            .enumerate()
            .rev()
            .skip(1)
            .filter(|(_, seen)| suits(&seen.what))
            .map(|(position, _)| position)
            .collect()
    };
    let stream = context.an_operation(|it| !find(&it.observed).is_empty())?;
    let positions = find(&context.operation(stream)?.observed);
    let position = *context.rng.one_of(&positions)?;
    Some((&mut context.operation(stream)?.observed, position))
}

const fn has_entries(message: &Observed) -> bool {
    matches!(message, Observed::Entries(run) if run.count > 0)
}

const fn is_change(message: &Observed) -> bool {
    matches!(message, Observed::Change { .. })
}

fn lose(context: &mut MutationContext<'_>, suits: fn(&Observed) -> bool) -> Option<()> {
    let (observed, position) = stream(context, suits)?;
    observed.remove(position);
    Some(())
}

fn repeat(context: &mut MutationContext<'_>, suits: fn(&Observed) -> bool) -> Option<()> {
    let (observed, position) = stream(context, suits)?;
    let copy = observed.get(position)?.clone();
    observed.insert(position + 1, copy);
    Some(())
}

pub(super) fn hole_in_tail(context: &mut MutationContext<'_>) -> Option<()> {
    lose(context, has_entries)
}

pub(super) fn tail_repeats(context: &mut MutationContext<'_>) -> Option<()> {
    repeat(context, has_entries)
}

pub(super) fn lose_change(context: &mut MutationContext<'_>) -> Option<()> {
    lose(context, is_change)
}

pub(super) fn double_change(context: &mut MutationContext<'_>) -> Option<()> {
    repeat(context, is_change)
}

pub(super) fn phantom_change(context: &mut MutationContext<'_>) -> Option<()> {
    let (observed, position) = stream(context, is_change)?;
    let Observed::Change { containment, .. } = &mut observed.get_mut(position)?.what else {
        return None;
    };
    *containment += 1_000;
    Some(())
}

/// Finds a checkpoint that was shown with its whole note.
fn shown(context: &mut MutationContext<'_>) -> Option<usize> {
    context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Checkpoint(seen)) if !seen.note.is_empty()),
    )
}

fn show(context: &mut MutationContext<'_>, position: usize, shown: CheckpointSeen) -> Option<()> {
    *context.answer(position)? = Answer::Checkpoint(shown);
    Some(())
}

fn seen(context: &mut MutationContext<'_>, position: usize) -> Option<CheckpointSeen> {
    match context.answer(position)? {
        Answer::Checkpoint(seen) => Some(seen.clone()),
        _ => None,
    }
}

pub(super) fn sign_other_root(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let was = seen(context, position)?;
    let forged = context
        .forgery
        .sign(was.size, Digest::from_bytes(&was.root.0))?;
    show(context, position, forged)
}

pub(super) fn sign_beyond(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let forged = context
        .forgery
        .sign(context.log().len() as u64 + 1, Digest([1; 32]))?;
    show(context, position, forged)
}

pub(super) fn break_signature(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let mut broken = seen(context, position)?;
    let (text, signatures) = broken.note.split_once("\n\n")?;
    let altered: String = signatures
        .chars()
        .map(|it| if it == 'A' { 'B' } else { it })
        .collect();
    let is_altered = altered != signatures;
    broken.note = format!("{text}\n\n{altered}");
    show(context, position, broken)?;
    is_altered.then_some(())
}

pub(super) fn equivocate(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let was = seen(context, position)?;
    let other = context.again(position)?;
    context.operation(other)?.node.0 += 1;
    let forged = context
        .forgery
        .sign(was.size, Digest::from_bytes(&was.root.0))?;
    show(context, other, forged)
}

pub(super) fn break_consistency(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Consistent { path }) if !path.is_empty()),
    )?;
    let Answer::Consistent { path } = context.answer(position)? else {
        return None;
    };
    path.first_mut()?.0[3] ^= 4;
    Some(())
}

/// A node shows a checkpoint, and later an older one that is just as true.
pub(super) fn checkpoint_shrinks(context: &mut MutationContext<'_>) -> Option<()> {
    let shown: Vec<_> = context
        .case
        .history
        .operations
        .iter()
        .filter(|it| matches!(it.answer(), Some(Answer::Checkpoint(_))))
        .cloned()
        .collect();
    let size = |of: &crate::history::Operation| match of.answer() {
        Some(Answer::Checkpoint(seen)) => seen.size,
        _ => 0,
    };
    let last = shown.last()?;
    let first = shown
        .iter()
        .find(|first| first.node == last.node && size(first) < size(last))?;
    let mut later = first.clone();
    later.id.0 = context
        .case
        .history
        .operations
        .iter()
        .map(|it| it.id.0)
        .max()?
        + 1;
    (later.invoked, later.returned) = (Moment(last.returned.0 + 1), Moment(last.returned.0 + 2));
    context.case.history.operations.push(later);
    Some(())
}

pub(super) fn break_inclusion(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(
        |it| matches!(it.answer(), Some(Answer::Included { path, .. }) if !path.is_empty()),
    )?;
    let Answer::Included { path, .. } = context.answer(position)? else {
        return None;
    };
    path.last_mut()?.0[31] ^= 128;
    Some(())
}

pub(super) fn prove_another(context: &mut MutationContext<'_>) -> Option<()> {
    let position =
        context.an_operation(|it| matches!(it.answer(), Some(Answer::Included { .. })))?;
    let Action::Inclusion { index } = &mut context.operation(position)?.action else {
        return None;
    };
    *index ^= 1;
    Some(())
}

/// All checkpoints but the last that anybody saw are as small as the first.
pub(super) fn checkpoints_stand_still(context: &mut MutationContext<'_>) -> Option<()> {
    let seen = context.case.history.operations.iter_mut().filter_map(|it| {
        let at = it.returned;
        match &mut it.outcome {
            Outcome::Ok {
                answer: Answer::Checkpoint(checkpoint),
            } => Some((at, &mut checkpoint.size)),
            _ => None,
        }
    });
    let mut seen: Vec<_> = seen.collect();
    seen.sort_unstable_by_key(|(at, _)| *at);
    let (first, (ended, _)) = (*seen.first()?.1, seen.pop()?);
    seen.into_iter().for_each(|(_, size)| *size = first);
    let reading = RunIndex::from_case(context.case);
    let (spans, deadline) = (stable_spans(&reading), coverage_deadline(&reading));
    let is_overdue = reading.batches.iter().any(|batch| {
        let due = deadline(batch.acknowledged);
        let is_stable = spans
            .iter()
            .any(|span| span.0 <= batch.acknowledged && due <= span.1);
        is_stable && due < ended && batch.acknowledgements().any(|(_, index, _)| index >= first)
    });
    is_overdue.then_some(())
}

pub(super) fn lose_payload(context: &mut MutationContext<'_>) -> Option<()> {
    let (_, others) = context.case.finals.nodes.split_first()?;
    let reads = others.iter().map(|state| Mark::PayloadRead {
        node: state.node,
        index: 1,
    });
    let marks = [Mark::PayloadStored { index: 1 }].into_iter().chain(reads);
    context
        .case
        .history
        .marks
        .extend(marks.map(|what| TimedMark {
            at: Moment(1),
            what,
        }));
    Some(())
}
