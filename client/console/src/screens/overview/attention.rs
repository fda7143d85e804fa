//! One list of everything that waits for a person: incidents and critical findings, and then the rest, the
//! newest first. It says "nothing" only when
//! every source has answered.

use proofline_index::SevereFinding;
use proofline_proto::v1::Severity;
use std::cmp::Reverse;

use maud::{Html, ToHtml, html};
use proofline_index::Coverage;
use proofline_proto::v1::Dimension;
use proofline_views::review::analysis::SILENCE_MAX_NS;
use proofline_views::{
    approval::{Approval, PendingApprovals},
    clock::now_ns,
    collector::CollectorActivity,
    containment::{Containment, ContainmentIndex},
    incident::{Incident, IncidentList},
};

use crate::{
    context::RequestContext,
    html::{self, Tone, text, words},
    icon::Icon,
    loadable::Loadable,
};

#[derive(Default)]
pub(super) struct Attention {
    pub(super) pending: Loadable<PendingApprovals>,
    pub(super) incidents: Loadable<IncidentList>,
    pub(super) containment: Loadable<ContainmentIndex>,
    pub(super) collectors: Loadable<Vec<CollectorActivity>>,
}

enum Item<'a> {
    Approval(&'a Approval),
    Incident(&'a Incident),
    Containment(&'a Containment),
    Finding(&'a SevereFinding),
    SilentCollector(&'a CollectorActivity),
}

impl Attention {
    /// `severe` are the severe findings, as far as the index has come.
    pub(super) fn panel(
        &self,
        at: &RequestContext,
        severe: &[SevereFinding],
        coverage: Option<&Coverage>,
    ) -> Html {
        let is_silent = |collector: &&CollectorActivity| {
            !at.connection().is_development()
                && now_ns().saturating_sub(collector.count.last_unix_ns) > SILENCE_MAX_NS
        };
        let mut items: Vec<_> = self
            .pending
            .get()
            .into_iter()
            .flat_map(|pending| pending.0.values())
            .map(Item::Approval)
            .collect();
        items.extend(
            self.incidents
                .get()
                .into_iter()
                .flat_map(IncidentList::opened)
                .map(Item::Incident),
        );
        items.extend(
            self.containment
                .get()
                .into_iter()
                .flat_map(|index| &index.containments)
                .map(Item::Containment),
        );
        items.extend(severe.iter().map(Item::Finding));
        items.extend(
            self.collectors
                .get()
                .into_iter()
                .flatten()
                .filter(is_silent)
                .map(Item::SilentCollector),
        );
        items.sort_by_key(|item| Reverse((item.is_grave(), item.unix_ns())));
        let (shown, links) = at.pages("page", items.len());

        // A source that has loaded renders nothing here, so only the notices of the others remain.
        let unanswered = [
            self.pending.show(nothing),
            self.incidents.show(nothing),
            self.containment.show(nothing),
            self.collectors.show(nothing),
        ];
        let mut unanswered: Vec<_> = unanswered
            .into_iter()
            .filter(|notice| !html::is_empty(notice))
            .collect();
        unanswered.dedup_by_key(|notice| notice.clone().into_string());

        let body = html! {
            @if self.collectors.get().is_some_and(Vec::is_empty) {
                (html::note(Tone::Open, "No collectors, so nothing is recorded."))
            }
            @if !items.is_empty() {
                ul.feed {
                    @for item in items.get(shown).unwrap_or_default() {
                        (item.show(at))
                    }
                }
            }
            (links)
            @for problem in &unanswered {
                (problem)
            }
            @if unanswered.is_empty() && !coverage.is_some_and(Coverage::is_complete) {
                p.muted { "Severe findings may be missing: the index does not have every entry." }
            } @else if unanswered.is_empty() && items.is_empty() {
                (html::blank(
                    Icon::Approval,
                    "Nothing needs attention",
                    "No pending approvals, open incidents, containments, severe findings or silent collectors.",
                ))
            }
        };

        html::panel("Needs attention", self.pending.basis(), body)
    }
}

fn nothing<T>(_: &T) -> Html {
    html! {}
}

impl Item<'_> {
    fn is_grave(&self) -> bool {
        match self {
            Self::Incident(_) => true,
            Self::Finding(finding) => finding.severity == Severity::Critical,
            Self::Approval(_) | Self::Containment(_) | Self::SilentCollector(_) => false,
        }
    }

    fn unix_ns(&self) -> u64 {
        match self {
            Self::Approval(request) => request.asked_unix_ns,
            Self::Incident(incident) => incident.opened().map_or(0, |step| step.at_unix_ns),
            Self::Containment(containment) => containment.began_unix_ns,
            Self::Finding(finding) => finding.last_unix_ns,
            Self::SilentCollector(collector) => collector.count.last_unix_ns,
        }
    }

    fn show(&self, at: &RequestContext) -> Html {
        let row = |key: &str,
                   tone: Tone,
                   icon: Icon,
                   address: String,
                   title: &dyn ToHtml,
                   detail: Html| {
            html! {
                li data-key=(key) {
                    span class={ "mark " (tone) } { (icon) }
                    div {
                        a.title href=(address) { (title.to_html()) }
                        div.muted { (detail) }
                    }
                    @if self.unix_ns() > 0 {
                        small.muted { (html::ago(self.unix_ns())) }
                    }
                }
            }
        };

        match self {
            Self::Approval(request) => row(
                &request.intent_index.to_string(),
                if request.is_pending() {
                    Tone::Open
                } else {
                    Tone::Plain
                },
                Icon::Waiting,
                at.link("/approvals", "entry", request.intent_index),
                &html! { "Approval: " (text(&request.call.tool)) },
                html! {
                    (text(&request.agent_id)) " for " (at.person_name(request.requester.as_ref()))
                    @if !request.is_pending() { " · no longer pending" }
                },
            ),
            Self::Incident(incident) => row(
                &format!("incident {}", incident.incident_id),
                Tone::Bad,
                Icon::Incident,
                at.link("/incident", "id", &incident.incident_id),
                &html! { "Incident: " (text(&incident.title)) },
                html! {
                    (html::severity(incident.severity())) " Next stage: " (words(incident.next()))
                    @if let Some(deadline) = incident.deadline() {
                        ", " (html::due(deadline))
                    }
                },
            ),
            Self::Containment(containment) => row(
                &format!("containment {}", containment.containment_id),
                if containment.is_in_force() {
                    Tone::Bad
                } else {
                    Tone::Plain
                },
                Icon::Blocked,
                at.link("/incident", "containment", containment.containment_id),
                &html! {
                    "Contained: "
                    @if let Some(target) = containment.subject() {
                        (html::target(target))
                    }
                },
                html! {
                    (text(&containment.reason))
                    @if !containment.is_in_force() { " · released" }
                },
            ),
            Self::Finding(finding) => row(
                &format!("rule {} {}", finding.rule, finding.session),
                Tone::Bad,
                Icon::Rule,
                at.link("/incident", "entry", finding.last_index),
                &html! { "Finding: " (text(&finding.rule)) },
                html! {
                    (html::severity(finding.severity)) " "
                    (html::count(finding.count, "time")) " in the last day"
                    @if !finding.session.is_empty() { ", in session " (text(&finding.session)) }
                },
            ),
            Self::SilentCollector(collector) => row(
                &format!("collector {}", collector.registration.collector_id),
                Tone::Open,
                Icon::Cluster,
                at.address_of(Dimension::Collector, &collector.registration.collector_id),
                &html! { "Silent collector: " (text(&collector.registration.collector_id)) },
                html! { "No entry in the last " (html::duration(SILENCE_MAX_NS)) },
            ),
        }
    }
}
