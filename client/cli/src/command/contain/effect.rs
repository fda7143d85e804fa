//! `proofline contain effect`: what happened after a containment began.

use std::time::Duration;

use anyhow::Result;
use proofline_proto::v1;
use proofline_verifier::{escape, model::targets::digest};
use proofline_views::{
    Connection,
    containment::{BlockedAction, ContainmentEffect, EffectReport},
    describe, names,
    session::Rejections,
    targets::TargetReport,
};

use super::{
    could_not_check,
    warnings::{TargetNote, unknown_target_warning},
};
use crate::{
    command::targets,
    exit::Exit,
    output::{CommandOutput, facts, table},
};

pub(super) async fn run(id: u64, tenant: &str, connection: &Connection) -> Result<CommandOutput> {
    let report = EffectReport::load(id, tenant, connection).await?.value;
    let continuing =
        super::continuing::find(&report.effect.containment, Duration::MAX, connection).await;
    let (notified, outlets) =
        super::outlets::describe(&report.effect.containment, tenant, |_| true, connection).await;
    let lacking_keys = lacking_keys(&report.effect, connection).await;
    let target_warning = target_warning(&report.effect, connection)
        .await
        .or(lacking_keys.clone());
    let doubt = target_warning
        .as_ref()
        .map_or_else(String::new, |it| format!("{it}\n"));
    let report = EffectReport {
        continuing_sessions: continuing.sessions,
        outlets,
        target_warning,
        ..report
    };

    let rows = report.entries.iter().map(|after| {
        let [index, _, kind, what, actor, decision] = after.entry.row();
        let what = after
            .carried_out
            .iter()
            .fold(what, |what, action| format!("{what}: {}", in_words(action)));
        [
            format!("+{}", describe::delay(after.delay_ns.0)),
            index,
            kind,
            what,
            actor,
            decision,
        ]
    });
    let entries = table(["AFTER", "ENTRY", "KIND", "WHAT", "WHO", "DECISION"], rows);

    let at_targets = match &report.effect.targets {
        Some(reconciled) => {
            let covered = &report.effect.containment.targets;
            targets::report(reconciled) + digest_warning(covered, reconciled, connection).await
        }
        None => String::new(),
    };
    let text = format!(
        "{doubt}{}{}{notified}{}{at_targets}\n{entries}",
        served_line(&report.effect)
            + &tried_line(&report.effect.tried)
            + &first_lines(&report.effect)
            + &undecided_line(&report.effect),
        summary(&report.effect),
        continuing.text
    );

    // A responder who may not read the targets' logs at all gets only a note.
    let reconciled = report.effect.targets.as_ref();
    let exit = if reconciled.is_some_and(TargetReport::lacks_entries)
        || report.effect.later_outcomes_unknown.is_some()
        || !report.effect.tried.is_empty()
        || lacking_keys.is_some()
    {
        Exit::Undecided
    } else {
        continuing.exit
    };
    Ok(CommandOutput::new(text, report).with_exit(exit))
}

/// Says why the containment may have stopped nobody. One that covered an agent's event needs no check.
async fn target_warning(effect: &ContainmentEffect, connection: &Connection) -> Option<String> {
    let subject = effect.containment.subject()?;
    let is_importer = effect.containment.covers_only_importer();
    if !is_importer && (!effect.verdicts.is_empty() || effect.containment.targets.len() > 1) {
        return None;
    }

    match unknown_target_warning(subject, connection).await {
        Ok(Some(TargetNote::Doubt(line))) => Some(line.trim_end().to_owned()),
        Ok(Some(TargetNote::Coverage(_)) | None) => None,
        Err(error) => Some(could_not_check(
            "whether anything matches the target",
            &error,
        )),
    }
}

/// A person has one pseudonym for each key of the tenant, and a containment covers one.
async fn lacking_keys(effect: &ContainmentEffect, connection: &Connection) -> Option<String> {
    let person = effect
        .containment
        .subject()
        .filter(|it| it.kind() == v1::TargetKind::Person)?;
    let lacking = match names::had_several_sets(&person.tenant_id, connection).await {
        Ok(true) => names::lacking_keys(&person.tenant_id, connection).await,
        other => other.map(|_| None),
    };
    lacking.unwrap_or_else(|error| Some(could_not_check("the keys of the tenant", &error)))
}

/// The first line says what a responder needs first: whether the agent continued despite the
/// denials.
fn violations_line(carried_out: &[BlockedAction]) -> String {
    let Some(first) = carried_out.iter().min_by_key(|action| action.index) else {
        return "no denied call was reported as run\n".to_owned();
    };

    let outcome = first.index;
    let what = in_words(first);
    let line = match carried_out.len() {
        1 => format!("1 call ran although it was denied: entry {outcome} ({what})"),
        count => format!(
            "{count} calls ran although they were denied, the first by entry \
             {outcome} ({what})"
        ),
    };
    format!("{}\n", escape(&line))
}

fn tried_line(tried: &[BlockedAction]) -> String {
    let line = |action: &BlockedAction| {
        format!(
            "a denied call failed or timed out, so it may have had an effect: entry {} ({})\n",
            action.index,
            escape(&in_words(action))
        )
    };
    tried.iter().map(line).collect()
}

fn served_line(effect: &ContainmentEffect) -> String {
    let Some(first) = effect.served_accesses().next() else {
        return String::new();
    };

    let what = format!("entry {} ({})", first.index, escape(&first.what()));
    match effect.served_accesses().count() {
        1 => format!("a target recorded 1 access after the containment: {what}\n"),
        count => format!(
            "targets recorded {count} accesses after the containment, the first in {what}\n"
        ),
    }
}

/// What has run comes first.
fn first_lines(effect: &ContainmentEffect) -> String {
    let denied = violations_line(&effect.carried_out);
    let Some(first) = effect.ran_afterwards.first() else {
        return denied;
    };

    let what = if first.tool.is_empty() && first.resource.is_empty() {
        String::new()
    } else {
        format!(" ({})", escape(&in_words(first)))
    };
    let open = match effect.ran_afterwards.len() {
        1 => format!(
            "1 earlier call was reported as run afterwards: entry {}{what}\n",
            first.index
        ),
        count => format!(
            "{count} earlier calls were reported as run afterwards, the first by entry {}{what}\n",
            first.index
        ),
    };
    if effect.carried_out.is_empty() {
        open + &denied
    } else {
        denied + &open
    }
}

/// A credential whose digest no entry has may be unused, or imported under another key.
async fn digest_warning(
    covered: &[v1::Target],
    report: &TargetReport,
    connection: &Connection,
) -> &'static str {
    for target in covered {
        let id = &target.id;
        if target.kind() == v1::TargetKind::Credential
            && digest::may_hide(id)
            && report.accesses.iter().all(|it| it.credential_id != *id)
            && names::recorded_digest(&target.tenant_id, id, connection)
                .await
                .is_none()
        {
            return "warning: accesses with a contained credential may be missing here. An import \
                    records it as c-DIGEST, and this profile's keys find no such record. \
                    `proofline review unasked` lists all accesses that no call explains\n";
        }
    }
    ""
}

fn undecided_line(effect: &ContainmentEffect) -> String {
    let entries: Vec<_> = effect.undecided.iter().map(ToString::to_string).collect();
    let later = effect
        .later_outcomes_unknown
        .as_ref()
        .map_or_else(String::new, |why| {
            format!(
                "warning: more denied calls may have run, by outcomes that could not be read: {}\n",
                escape(why)
            )
        });
    if entries.is_empty() {
        return later;
    }
    format!(
        "{later}warning: these entries report a call as run that was not found, and may have been denied: {}\n",
        entries.join(", ")
    )
}

fn summary(effect: &ContainmentEffect) -> String {
    let containment = &effect.containment;
    let none = || "none".to_owned();

    let target = containment
        .subject()
        .map_or_else(String::new, describe::target);
    let mut verdicts: Vec<String> = effect
        .verdicts
        .iter()
        .map(|(verdict, count)| format!("{count} {verdict}"))
        .collect();
    let served = effect.served_accesses().count();
    verdicts.extend((served > 0).then(|| format!("{served} SEEN BY TARGET")));
    let has_gap = effect.targets.as_ref().is_some_and(|it| it.gap.is_some());
    verdicts.extend(has_gap.then(|| "targets not fully checked".to_owned()));

    let allowed = |first| {
        format!(
            "{} EVENTS WERE ALLOWED, the first is entry {first}",
            effect.allowed.len()
        )
    };
    let rejections = Rejections {
        entries: effect.rejected.iter().map(|index| index.0).collect(),
        is_unknown: effect.rejected_unknown,
    };

    facts([
        (
            "containment",
            format!(
                "{} {target}",
                describe::containment_action(containment.action())
            ),
        ),
        ("began", describe::time(containment.began_unix_ns)),
        (
            "by",
            format!("{}: {}", containment.ordered_by(), containment.reason),
        ),
        ("state", containment.state_label()),
        (
            "events since",
            if verdicts.is_empty() {
                none()
            } else {
                verdicts.join(", ")
            },
        ),
        (
            "last event",
            effect.last_event.map_or_else(none, |last| {
                format!(
                    "entry {}, {} after",
                    last.index,
                    describe::delay(last.delay_ns.0)
                )
            }),
        ),
        ("allowed", effect.allowed.first().map_or_else(none, allowed)),
        ("rejected after a seal", rejections.to_string()),
    ])
}

fn in_words(action: &BlockedAction) -> String {
    let tool = if action.tool.is_empty() {
        "a call without a tool"
    } else {
        action.tool.as_str()
    };
    if action.resource.is_empty() {
        tool.to_owned()
    } else {
        format!("{tool} {}", action.resource)
    }
}

#[cfg(test)]
mod tests {
    use proofline_views::Decimal;

    use super::*;

    #[test]
    fn headline_names_first_action_despite_block() {
        let action = |index, resource: &str| BlockedAction {
            index: Decimal(index),
            intent_index: Decimal(5),
            tool: "refund".to_owned(),
            resource: resource.to_owned(),
        };
        assert_eq!(
            violations_line(&[action(11, "crm://8"), action(9, "crm://7\u{1b}[2J")]),
            "2 calls ran although they were denied, the first by entry 9 (refund \
             crm://7\\u{1b}[2J)\n"
        );
        assert!(violations_line(&[]).starts_with("no denied call"));
    }
}
