//! Incidents: the open or the closed ones, and the containments in force.

use std::cmp::Reverse;

use anyhow::Result;
use maud::{Html, html};
use proofline_verifier::LogEntry;
use proofline_views::{
    self as views, Listing, containment::ContainmentIndex, incident::IncidentList,
};

use crate::{
    context::RequestContext,
    html::{self, Tone, badge, text, time, words},
    icon::Icon,
    layout::PageContent,
    loadable::Loadable,
    view::{Screen, View},
};

#[derive(Default)]
pub(super) struct IncidentsScreen {
    incidents: Loadable<IncidentList>,
    containment: Loadable<ContainmentIndex>,
}

fn listing(at: &RequestContext) -> Listing {
    Listing::all_if(at.query.get("closed").is_some())
}

async fn incidents(view: &View<IncidentsScreen>) {
    view.fill(
        |screen| &mut screen.incidents,
        view.fetch(views::incident::list(
            &view.tenant,
            listing(view),
            view.connection(),
        )),
    )
    .await;
}

impl Screen for IncidentsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        tokio::join!(
            incidents(view),
            view.fill(
                |screen| &mut screen.containment,
                view.containment_index(&[], listing(view))
            )
        );
        Ok(())
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        if entries.iter().any(views::incident::is_changed_by) {
            incidents(view).await;
        }
        view.update(|screen| screen.containment.add(entries));
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let (titles, commands) = match listing(at) {
            Listing::Active => (
                ["Open incidents", "Containments in force"],
                ["incident list", "contain list"],
            ),
            Listing::All => (
                ["All incidents", "All containments"],
                ["incident list --closed", "contain list --released"],
            ),
        };

        let body = html! {
            div.toolbar {
                (at.tabs("Incidents", "closed", &[("", "Open"), ("1", "Including closed")]))
            }
            (self.incidents.panel(titles[0], |incidents| list(at, incidents)))
            (self.containment.panel(titles[1], |index| containments(at, index)))
        };

        PageContent {
            title: "Incidents".to_owned(),
            body,
            lines: commands.map(|command| at.line(command)).into(),
        }
    }
}

fn list(at: &RequestContext, incidents: &IncidentList) -> Html {
    let mut newest_first: Vec<_> = incidents.opened().collect();
    newest_first.sort_by_key(|incident| Reverse(incident.opened().map(|step| step.index)));
    if newest_first.is_empty() {
        let none = if listing(at) == Listing::All {
            "No incidents"
        } else {
            "No open incidents"
        };
        return html::blank(
            Icon::Incident,
            none,
            "To open one, choose a containment and then \"Open an incident\".",
        );
    }

    let (shown, links) = at.pages("keys", newest_first.len());
    let rows = html! {
        @for incident in newest_first.get(shown).unwrap_or_default() {
            tr data-key=(incident.incident_id) {
                td {
                    a.title href=(at.link("/incident", "id", &incident.incident_id)) {
                        (text(&incident.title))
                    }
                    div.muted { (text(&incident.incident_id)) }
                }
                td { (html::severity(incident.severity())) }
                td {
                    @if let Some(stage) = incident.stage() {
                        (words(stage))
                    }
                }
                td {
                    @if let Some(next) = incident.next_stage() {
                        (words(next))
                    }
                    @if let Some(deadline) = incident.deadline() {
                        div.muted { (html::due(deadline)) }
                    }
                    @if !incident.missed_deadlines.is_empty() {
                        @let missed = html::count(incident.missed_deadlines.len(), "deadline");
                        div { (badge(Tone::Bad, format!("{missed} missed"))) }
                    }
                }
                td {
                    @if let Some(opened) = incident.opened() {
                        (time(opened.at_unix_ns))
                    }
                }
            }
        }
    };

    html! {
        (html::brief_table(&["Incident", "Severity", "Stage", "Next stage", "Opened"], &["Stage", "Opened"], "", rows))
        (links)
    }
}

fn containments(at: &RequestContext, index: &ContainmentIndex) -> Html {
    let (shown, links) = at.pages("page", index.containments.len());
    let rows = html! {
        @for containment in index.containments.iter().rev().skip(shown.start).take(shown.len()) {
            tr data-key=(containment.containment_id) {
                td.tight {
                    a.title href=(at.link("/incident", "containment", containment.containment_id)) {
                        "Containment " (containment.containment_id)
                    }
                }
                td {
                    @if let Some(target) = containment.subject() {
                        (at.named_target(target))
                    }
                }
                td {
                    (text(&containment.reason))
                    div.muted { "by " (text(&containment.ordered_by())) }
                }
                td {
                    @if containment.is_in_force() {
                        (badge(Tone::Bad, "in force"))
                    } @else {
                        (badge(Tone::Plain, "released"))
                    }
                }
                td { (time(containment.began_unix_ns)) }
            }
        }
    };

    let none = if listing(at) == Listing::All {
        "No containments."
    } else {
        "No containment is in force."
    };
    html! {
        (html::brief_table(&["Containment", "Target", "Reason", "State", "Since"], &["Reason", "Since"], none, rows))
        (links)
    }
}
