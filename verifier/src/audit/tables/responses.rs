//! The tables of containments and incidents, as they stood at the end of the period.

use proofline_proto::v1::{self, IncidentStage};

use super::calls::amounts;
use super::{Table, joined, nonzero, optional, signers, target, time, words};
use crate::audit::Audit;
use crate::layout1;
use crate::model::{self, Containment, Incident, Reach, SECOND_NS, StageStatus};

pub(super) fn containments(audit: &Audit) -> Table {
    let rows = audit
        .containments
        .since(audit.proof.context.start.index)
        .map(|known| (known, audit.reach_of(&audit.containment_reach([known]))));

    let ordered_by = |known: &Containment| match &known.summary.order {
        None if known.is_by_rule() => "a rule".to_owned(),
        order => signers(order.as_ref()),
    };
    let reason = |known: &Containment| match (&known.summary.order, known.began) {
        (Some(order), _) => order.reason.clone(),
        (None, Some(_)) => known.summary.reason.clone(),
        (None, None) => "began before the period".to_owned(),
    };
    let release_reason = |known: &Containment| {
        optional(
            known
                .summary
                .release
                .as_ref()
                .map(|release| &release.reason),
        )
    };

    Table::new(
        "containments",
        rows,
        &[
            ("containment", &|(known, _)| {
                known.summary.containment_id.to_string()
            }),
            ("began", &|(known, _)| time(known.summary.began_unix_ns)),
            ("began_entry", &|(known, _)| {
                optional(known.began.map(|at| at.index))
            }),
            ("action", &|(known, _)| {
                words(known.summary.action().label())
            }),
            ("targets", &|(known, _)| {
                joined(known.summary.targets.iter().map(target))
            }),
            ("ordered_by", &|(known, _)| ordered_by(known)),
            ("reason", &|(known, _)| reason(known)),
            ("cause_entry", &|(known, _)| {
                nonzero(known.summary.cause_index)
            }),
            ("incident", &|(known, _)| {
                joined(
                    audit
                        .incidents
                        .for_containment(known.summary.containment_id),
                )
            }),
            ("released", &|(known, _)| {
                optional(known.released.map(|at| time(at.unix_ns)))
            }),
            ("released_by", &|(known, _)| {
                signers(known.summary.release.as_ref())
            }),
            ("release_reason", &|(known, _)| release_reason(known)),
            ("release_entry", &|(known, _)| {
                nonzero(known.summary.released_by_index)
            }),
            ("records_reached", &|(_, reach)| {
                optional(reach.as_ref().map(|reach| reach.allowed.records))
            }),
            ("amount_paid", &|(_, reach)| {
                optional(reach.as_ref().map(paid))
            }),
            ("records_despite_block", &|(_, reach)| {
                optional(reach.as_ref().map(|reach| reach.despite_block.records))
            }),
        ],
    )
}

pub(super) fn incidents(audit: &Audit) -> Table {
    let end_ns = audit.end_ns();
    let rows = audit
        .open_incidents()
        .into_iter()
        .map(|incident| (incident, audit.reach_of(&audit.incident_reach(incident))));

    let reached = |incident: &Incident, stage| {
        optional(incident.step(stage).map(|step| time(step.at_unix_ns)))
    };
    let first_containment = |incident: &Incident| {
        let ids = incident.summary.containments.iter();
        let first = ids
            .filter_map(|id| audit.containments.get(*id)?.began)
            .min();
        optional(first.map(|at| time(at.unix_ns)))
    };
    let uncontained_s = |incident: &Incident| {
        model::uncontained_ns(&incident.summary, end_ns).map(|ns| ns / SECOND_NS)
    };
    let to_contain_s = |incident: &Incident| {
        incident
            .step(IncidentStage::Contained)
            .and(uncontained_s(incident))
    };
    let to_contain = |incident: &Incident| match (
        to_contain_s(incident),
        incident.step(IncidentStage::Contained),
    ) {
        (Some(seconds), _) => layout1::duration(seconds),
        (None, Some(_)) => "unknown".to_owned(),
        (None, None) => "not marked contained".to_owned(),
    };
    let missed = |incident: &Incident| {
        let late =
            model::stages(&incident.summary, end_ns).filter(|status| status.late_ns.is_some());
        joined(late.map(|status| words(status.stage.label())))
    };
    let stage = |incident: &Incident| {
        optional(
            incident
                .summary
                .steps
                .last()
                .map(|step| words(step.stage().label())),
        )
    };

    Table::new(
        "incidents",
        rows,
        &[
            ("incident", &|(incident, _)| {
                incident.summary.incident_id.clone()
            }),
            ("title", &|(incident, _)| incident.summary.title.clone()),
            ("severity", &|(incident, _)| {
                words(incident.summary.severity().label())
            }),
            ("opened", &|(incident, _)| {
                reached(incident, IncidentStage::Opened)
            }),
            ("opened_by", &|(incident, _)| {
                signed_by(incident, incident.step(IncidentStage::Opened))
            }),
            ("containments", &|(incident, _)| {
                joined(&incident.summary.containments)
            }),
            ("first_containment", &|(incident, _)| {
                first_containment(incident)
            }),
            ("contained", &|(incident, _)| {
                reached(incident, IncidentStage::Contained)
            }),
            ("seconds_to_contain", &|(incident, _)| {
                optional(to_contain_s(incident))
            }),
            ("time_to_contain", &|(incident, _)| to_contain(incident)),
            ("stage", &|(incident, _)| stage(incident)),
            ("cause", &|(incident, _)| {
                words(incident.summary.cause().label())
            }),
            ("closed", &|(incident, _)| {
                reached(incident, IncidentStage::Closed)
            }),
            ("closed_by", &|(incident, _)| {
                signed_by(incident, incident.step(IncidentStage::Closed))
            }),
            ("seconds_uncontained", &|(incident, _)| {
                optional(uncontained_s(incident))
            }),
            ("deadlines_missed", &|(incident, _)| missed(incident)),
            ("records_reached", &|(_, reach)| {
                optional(reach.as_ref().map(|reach| reach.allowed.records))
            }),
            ("amount_paid", &|(_, reach)| {
                optional(reach.as_ref().map(paid))
            }),
            ("records_despite_block", &|(_, reach)| {
                optional(reach.as_ref().map(|reach| reach.despite_block.records))
            }),
        ],
    )
}

pub(super) fn stages(audit: &Audit) -> Table {
    let rows = audit.open_incidents().into_iter().flat_map(|incident| {
        model::stages(&incident.summary, audit.end_ns()).map(move |status| (incident, status))
    });
    let state = |status: &StageStatus<'_>| match (status.step, status.late_ns) {
        (Some(_), None) => "done",
        (Some(_), Some(_)) => "late",
        (None, Some(_)) => "overdue",
        (None, None) => "open",
    };

    Table::new(
        "incident-stages",
        rows,
        &[
            ("incident", &|(incident, _)| {
                incident.summary.incident_id.clone()
            }),
            ("stage", &|(_, status)| words(status.stage.label())),
            ("state", &|(_, status)| state(status).to_owned()),
            ("due", &|(_, status)| optional(status.due_unix_ns.map(time))),
            ("reached", &|(_, status)| {
                optional(status.step.map(|step| time(step.at_unix_ns)))
            }),
            ("seconds_late", &|(_, status)| {
                optional(status.late_ns.map(|ns| ns / SECOND_NS))
            }),
            ("signed_by", &|(incident, status)| {
                signed_by(incident, status.step)
            }),
            ("note", &|(_, status)| {
                optional(status.step.map(|step| &step.note))
            }),
            ("entry", &|(_, status)| {
                optional(status.step.map(|step| step.index))
            }),
        ],
    )
}

fn signed_by(incident: &Incident, step: Option<&v1::IncidentStep>) -> String {
    joined(
        step.and_then(|step| incident.signers.get(&step.index))
            .into_iter()
            .flatten(),
    )
}

fn paid(reach: &Reach) -> String {
    amounts(&reach.allowed.clone().plus(&reach.despite_block))
}
