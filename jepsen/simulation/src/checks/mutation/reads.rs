//! Mutations of reads, streams, checkpoints and proofs.

use super::context::MutationContext;
use crate::history::{Action, Answer, CheckpointSeen, Digest, LaneHead, Moment, Observation, Observed, Outcome};

fn entries_read(answer: Option<&Answer>) -> bool {
    matches!(answer, Some(Answer::Entries(run)) if run.count > 0)
}

pub(super) fn read_early(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| entries_read(it.answer()) && it.invoked > Moment(1_000))?;
    let operation = context.operation(position)?;
    (operation.invoked, operation.returned) = (Moment(0), Moment(0));
    let Answer::Entries(run) = context.answer(position)? else { return None };
    (run.first > 4 || run.count > 20).then_some(())
}

pub(super) fn other_entries(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| entries_read(it.answer()))?;
    let Answer::Entries(run) = context.answer(position)? else { return None };
    run.digest.0[7] ^= 16;
    Some(())
}

pub(super) fn session_lacks_entry(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.answer(), Some(Answer::Session { .. })))?;
    let Answer::Session { entries, indexes, .. } = context.answer(position)? else { return None };
    *entries = entries.checked_sub(1)?;
    indexes.pop()?;
    Some(())
}

pub(super) fn head_goes_back(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.answer(), Some(Answer::Head { last, .. }) if last.sequence > 1))?;
    let other = context.again(position)?;
    let operation = context.operation(other)?;
    operation.invoked = Moment(operation.returned.0 + 1);
    operation.returned = Moment(operation.invoked.0 + 1);
    let Answer::Head { last, .. } = context.answer(other)? else { return None };
    *last = LaneHead { sequence: last.sequence - 1, ..*last };
    Some(())
}

/// Finds a stream of one kind that brought enough, and returns what it brought.
fn stream<'a>(context: &'a mut MutationContext<'_>, suits: fn(&Action) -> bool, at_least: usize) -> Option<&'a mut Vec<Observation>> {
    let position = context.an_operation(|it| suits(&it.action) && it.observed.len() >= at_least)?;
    Some(&mut context.operation(position)?.observed)
}

const fn is_tail(action: &Action) -> bool {
    matches!(action, Action::Tail { .. })
}

const fn is_watch(action: &Action) -> bool {
    matches!(action, Action::WatchContainment { .. })
}

pub(super) fn hole_in_tail(context: &mut MutationContext<'_>) -> Option<()> {
    let observed = stream(context, is_tail, 3)?;
    observed.remove(observed.len() / 2);
    Some(())
}

pub(super) fn tail_repeats(context: &mut MutationContext<'_>) -> Option<()> {
    let observed = stream(context, is_tail, 3)?;
    let copy = observed.get(1)?.clone();
    observed.insert(2, copy);
    Some(())
}

fn change(observed: &[Observation]) -> Option<usize> {
    observed.iter().position(|seen| matches!(seen.what, Observed::Change { .. }))
}

/// Finds a watch that delivered a change and something after it.
fn watch<'a>(context: &'a mut MutationContext<'_>) -> Option<(&'a mut Vec<Observation>, usize)> {
    let position =
        context.an_operation(|it| is_watch(&it.action) && change(&it.observed).is_some_and(|position| position + 1 < it.observed.len()))?;
    let observed = &mut context.operation(position)?.observed;
    let position = change(observed)?;
    Some((observed, position))
}

pub(super) fn lose_change(context: &mut MutationContext<'_>) -> Option<()> {
    let (observed, position) = watch(context)?;
    observed.remove(position);
    Some(())
}

pub(super) fn double_change(context: &mut MutationContext<'_>) -> Option<()> {
    let (observed, position) = watch(context)?;
    let copy = observed.get(position)?.clone();
    observed.insert(position + 1, copy);
    Some(())
}

pub(super) fn phantom_change(context: &mut MutationContext<'_>) -> Option<()> {
    let observed = stream(context, is_watch, 1)?;
    let Observed::Change { containment, .. } = &mut observed.get_mut(0)?.what else { return None };
    *containment += 1_000;
    Some(())
}

/// Finds a checkpoint that was shown with its whole note.
fn shown(context: &mut MutationContext<'_>) -> Option<usize> {
    context.an_operation(|it| matches!(it.answer(), Some(Answer::Checkpoint(seen)) if !seen.note.is_empty()))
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
    let forged = context.forgery.sign(was.size, Digest::of(&was.root.0))?;
    show(context, position, forged)
}

pub(super) fn sign_beyond(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let forged = context.forgery.sign(context.log().len() as u64 + 1, Digest([1; 32]))?;
    show(context, position, forged)
}

pub(super) fn break_signature(context: &mut MutationContext<'_>) -> Option<()> {
    let position = shown(context)?;
    let mut broken = seen(context, position)?;
    let (text, signatures) = broken.note.split_once("\n\n")?;
    let altered: String = signatures.chars().map(|it| if it == 'A' { 'B' } else { it }).collect();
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
    let forged = context.forgery.sign(was.size, Digest::of(&was.root.0))?;
    show(context, other, forged)
}

pub(super) fn break_consistency(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.answer(), Some(Answer::Consistent { path }) if !path.is_empty()))?;
    let Answer::Consistent { path } = context.answer(position)? else { return None };
    path.first_mut()?.0[3] ^= 4;
    Some(())
}

/// A node shows a checkpoint, and later an older one that is just as true.
pub(super) fn checkpoint_shrinks(context: &mut MutationContext<'_>) -> Option<()> {
    let shown: Vec<_> =
        context.case.history.operations.iter().filter(|it| matches!(it.answer(), Some(Answer::Checkpoint(_)))).cloned().collect();
    let size = |of: &crate::history::Operation| match of.answer() {
        Some(Answer::Checkpoint(seen)) => seen.size,
        _ => 0,
    };
    let last = shown.last()?;
    let first = shown.iter().find(|first| first.node == last.node && size(first) < size(last))?;
    let mut later = first.clone();
    later.id.0 = context.case.history.operations.iter().map(|it| it.id.0).max()? + 1;
    (later.invoked, later.returned) = (Moment(last.returned.0 + 1), Moment(last.returned.0 + 2));
    context.case.history.operations.push(later);
    Some(())
}

pub(super) fn break_inclusion(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.answer(), Some(Answer::Included { path, .. }) if !path.is_empty()))?;
    let Answer::Included { path, .. } = context.answer(position)? else { return None };
    path.last_mut()?.0[31] ^= 128;
    Some(())
}

pub(super) fn prove_another(context: &mut MutationContext<'_>) -> Option<()> {
    let position = context.an_operation(|it| matches!(it.answer(), Some(Answer::Included { .. })))?;
    let Action::Inclusion { index } = &mut context.operation(position)?.action else { return None };
    *index ^= 1;
    Some(())
}

/// All checkpoints but the last that anybody saw are as small as the first.
pub(super) fn checkpoints_stand_still(context: &mut MutationContext<'_>) -> Option<()> {
    let seen = context.case.history.operations.iter_mut().filter_map(|it| {
        let at = it.returned;
        match &mut it.outcome {
            Outcome::Ok { answer: Answer::Checkpoint(checkpoint) } => Some((at, &mut checkpoint.size)),
            _ => None,
        }
    });
    let mut seen: Vec<_> = seen.collect();
    seen.sort_unstable_by_key(|(at, _)| *at);
    let ((began, first), (ended, _)) = (seen.first().map(|(at, size)| (*at, **size))?, seen.last()?);
    let is_long = ended.ms_since(began) > 2 * context.case.bounds.covered_ms;
    seen.pop();
    seen.into_iter().for_each(|(_, size)| *size = first);
    is_long.then_some(())
}
