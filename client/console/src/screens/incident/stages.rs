//! The stages of an incident: those that it has reached, with their notes and missed
//! deadlines, and the button for the
//! next.

use std::collections::BTreeMap;

use maud::{Html, html};
use proofline_proto::v1::{IncidentCause, IncidentStage};
use proofline_verifier::model;
use proofline_views::{
    clock::now_ns,
    incident::{Incident, STAGES},
};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, text, words},
    params::QueryParams,
};

pub(super) fn show(
    at: &RequestContext,
    incident: &Incident,
    signers: &BTreeMap<u64, String>,
) -> Html {
    let notes = || incident.steps.iter().filter(|step| !step.note.is_empty());
    let next_stage = STAGES
        .into_iter()
        .find(|(_, stage)| incident.next_stage() == Some(*stage));

    html! {
        ol.stages {
            @for status in model::stages(incident, now_ns()) {
                @let (stage, reached) = (status.stage, status.step);
                li.reached[reached.is_some()].missed[status.late_ns.is_some()]
                    aria-current=[(incident.next_stage() == Some(stage)).then_some("step")]
                {
                    strong { (html::label(stage)) }
                    small.muted {
                        @if let Some(step) = reached {
                            a href=(at.link("/entry", "index", step.index)) { (html::ago(step.at_unix_ns)) }
                            @if let Some(names) = signers.get(&step.index) { " by " (text(names)) }
                        } @else if incident.next_stage() == Some(stage) {
                            "next"
                        }
                    }
                    @if let Some(late_ns) = status.late_ns {
                        @let state = if reached.is_some() { "late" } else { "overdue" };
                        (badge(Tone::Bad, format!("{} {state}", html::duration(late_ns))))
                    }
                }
            }
        }

        @if notes().next().is_some() {
            dl {
                @for step in notes() {
                    dt { (html::label(step.stage())) }
                    dd { (text(&step.note)) }
                }
                @if incident.cause() != IncidentCause::Unspecified {
                    dt { "Cause" }
                    dd { (words(incident.cause())) }
                }
            }
        }

        @if let Some((name, next)) = next_stage {
            @let query = QueryParams::single("do", "advance")
                .and("id", &incident.incident_id)
                .and("stage", name);
            @let address = at.address("/decide", &query);
            div.actions {
                a.button.primary href=(address) {
                    @if next == IncidentStage::Closed {
                        "Close incident"
                    } @else {
                        "Mark as " (words(next))
                    }
                }
                @if let Some(deadline) = incident.deadline() {
                    span.muted { (html::due(deadline)) }
                }
            }
        }
    }
}
