//! Sessions: a filter, the newest matching sessions in the index, and their export.

use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_index::{Indexed, Page, SessionFilter, SessionRow};
use proofline_proto::v1::{self, Dimension, OutcomeStatus, TargetKind};
use proofline_verifier::LogEntry;
use proofline_verifier::model::State;
use proofline_views::{containment::ContainmentIndex, entry::session_of};

use crate::{
    context::RequestContext,
    export,
    filter::{self, Choices, FIELDS},
    html::{self, Tone, badge, number, text, time, words},
    icon::Icon,
    indexed::IndexPart,
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    view::{Screen, View},
};

/// Below the limit on a query's start keys, so that a page can be exported.
const ROWS: usize = 50;
const VERDICTS: [(&str, v1::Verdict); 4] = [
    ("deny", v1::Verdict::Deny),
    ("require-approval", v1::Verdict::RequireApproval),
    ("step-up", v1::Verdict::StepUp),
    ("allow", v1::Verdict::Allow),
];

#[derive(Default)]
pub(super) struct SessionsScreen {
    found: IndexPart<Found>,
    containment: Loadable<ContainmentIndex>,
    /// The number of events since the list was loaded, and the newest of them.
    news: Option<(u64, LogEntry)>,
}

struct Found {
    page: Page<SessionRow>,
    choices: Choices,
    /// The keys of the person in the filter.
    people: Vec<String>,
    notes: Vec<String>,
}

async fn find(at: &RequestContext) -> Result<Indexed<Found>> {
    let (named, notes) = at.filter(&at.query.without(&["session"])).await?;
    ensure!(
        named.prefixes.is_empty(),
        "only Calls takes the prefix of a resource"
    );

    let people = named.values(Dimension::Principal).to_vec();
    let filter = SessionFilter {
        keys: named.keys,
        verdict: at.query.choice("verdict", &VERDICTS)?,
        from_unix_ns: named.from_unix_ns,
        to_unix_ns: named.to_unix_ns,
        before: at.query.number("before")?,
    };

    let index = at.index().await?;
    let found = index.read(move |reader| {
        Ok(Found {
            page: reader.sessions(&filter, ROWS)?,
            choices: Choices::read(reader, &FIELDS)?,
            people,
            notes,
        })
    });
    found.await
}

impl Screen for SessionsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        let found = view.index_part(find(view).await);
        let ids: Vec<_> = found
            .get()
            .iter()
            .flat_map(|found| &found.page.rows)
            .map(|row| row.id.clone())
            .collect();
        view.update(|screen| {
            screen.found = found;
            screen.news = None;
        });

        view.fill(
            |screen| &mut screen.containment,
            view.fetch(ContainmentIndex::for_sessions(
                &view.tenant,
                ids,
                view.connection(),
            )),
        )
        .await;
        Ok(())
    }

    async fn tick(view: &View<Self>) {
        if view.read(|screen| screen.found.is_behind()) {
            // `load` stores its errors in the page.
            drop(Self::load(view).await);
        }
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| {
            let from = screen.found.coverage().map_or(0, |coverage| coverage.size);
            let events = || {
                entries.iter().filter(|entry| {
                    entry.index.0 >= from && entry.event.is_some() && entry.session.is_some()
                })
            };
            if let Some(newest) = events().next_back() {
                let earlier = screen.news.as_ref().map_or(0, |(count, _)| *count);
                screen.news = Some((earlier + events().count() as u64, newest.clone()));
            }
        });
        view.update_containment(|screen| (&mut screen.containment, None), entries)
            .await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let body = html! {
            (at.filter_form(at.select("Verdict", "verdict", &filter::VERDICTS[..5])))
            @if let Some(found) = self.found.get() {
                (found.choices.lists(at))
                (html::notes(&found.notes))
            }
            (self.found.notice())
            (self.found.panel("Newest first", |found| self.list(at, &found.page)))
        };

        let line = at
            .line("session list --newest")
            .options(&["agent", "tool", "resource", "verdict"], &at.query);
        let people = self.found.get().into_iter().flat_map(|found| &found.people);
        let line = people.fold(line, |line, person| line.option("person", person));
        let line = line
            .option("happened-from", at.query.fixed_time("from"))
            .option("happened-to", at.query.fixed_time("to"));
        // The list of sessions has no option for a rule.
        let line = if at.query.get("rule").is_some() {
            at.line("log query").options(&["rule"], &at.query)
        } else {
            line
        };

        PageContent {
            title: "Sessions".to_owned(),
            body,
            lines: vec![line],
        }
    }
}

impl SessionsScreen {
    fn list(&self, at: &RequestContext, page: &Page<SessionRow>) -> Html {
        let exported = page.rows.iter().fold(
            QueryParams::single("direction", "none").and("depth", 0),
            |params, session| params.and("session", &session.id),
        );
        let rows = html! {
            @for session in &page.rows {
                (self.row(at, session))
            }
        };

        html! {
            p.ticker {
                @if let Some((count, newest)) = &self.news {
                    a href=(at.refresh_address()) { (html::count(*count, "new event")) }
                    " since this list. The newest is in "
                    (at.name(Dimension::Session, session_of(newest))) ": " (html::what(newest)) " "
                    (at.labelled(State::from_entry(newest, None, 0), newest))
                } @else if !page.rows.is_empty() {
                    span.muted { "Open a session for its proof." }
                }
            }
            @if page.rows.is_empty() {
                (html::blank(
                    Icon::Sessions,
                    self.found.none("No matching sessions"),
                    "Lineage can prove that there is none.",
                ))
            } @else {
                (html::brief_table(&["Session", "Agent", "Started", "Calls", "Run", "Entries"], &["Agent", "Started", "Entries"], "", rows))
                div.actions {
                    (export::button(
                        at,
                        &exported,
                        &format!(
                            "Export this selection: {}",
                            html::count(page.rows.len(), "session")
                        ),
                    ))
                    @if let Some(next) = page.next {
                        span.muted { "The export covers this page only." }
                        (at.older("Older sessions", next))
                    }
                }
            }
        }
    }

    fn row(&self, at: &RequestContext, session: &SessionRow) -> Html {
        let is_contained = self.containment.get().and_then(|known| {
            known
                .state_of(&at.target(TargetKind::Session, &session.id))
                .is_contained()
        });
        let sources: Vec<_> = session
            .vantages
            .iter()
            .map(|vantage| words(vantage).replace(" observed", ""))
            .collect();

        html! {
            tr.refused[session.denied > 0] data-key=(session.first_index) {
                td {
                    a.title href=(at.link("/session", "id", &session.id)) { (text(&session.id)) }
                    div.muted {
                        @if session.parent.is_empty() {
                            (text(&session.purpose))
                        } @else {
                            "Sub-agent of " (at.name(Dimension::Session, &session.parent))
                        }
                    }
                }
                td {
                    (at.name(Dimension::Agent, &session.agent))
                    div.muted { "for " (at.person(Some(&session.person))) }
                }
                td {
                    (time(session.first_unix_ns))
                    div.muted {
                        (html::elapsed(session.last_unix_ns.saturating_sub(session.first_unix_ns)))
                    }
                }
                td {
                    @let own = QueryParams::single("session", &session.id).and("without-sub-agents", 1);
                    a href=(at.address("/calls", &own)) { (number(session.actions)) }
                    @if session.denied > 0 {
                        " " (badge(Tone::Bad, format!("{} denied", number(session.denied))))
                    }
                    @if session.held > 0 {
                        " " (badge(Tone::Open, format!("{} held", number(session.held))))
                    }
                    @if session.unresolved > 0 {
                        div.muted { (html::count(session.unresolved, "outcome")) " missing" }
                    }
                }
                td {
                    @if is_contained == Some(true) {
                        (badge(Tone::Bad, "contained"))
                    } @else if session.outcome == OutcomeStatus::Unspecified {
                        span.muted { "no end recorded" }
                    } @else {
                        (words(session.outcome))
                    }
                    @if is_contained.is_none() {
                        div.muted { "containment unknown" }
                    }
                }
                td {
                    (number(session.entries))
                    @if session.is_sealed { ", sealed" }
                    div.muted { (sources.join(", ")) }
                }
            }
        }
    }
}
