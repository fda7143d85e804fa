//! Searches commands and other arguments. The index holds no content, so a node does it, and the
//! log records that without the text.

use maud::{Html, html};
use proofline_proto::{content::ContentKind, v1::Dimension};
use proofline_views::{
    clock::{SECOND_NS, now_ns, parse_time},
    search::{self, SearchQuery, SearchResult},
};

use crate::{
    context::{PURPOSE, RequestContext},
    html::{self, Tone, badge, note, table, text},
    loadable::Loadable,
    params::QueryParams,
};

const TITLE: &str = "Commands and prompts";
const MATCHES_MAX: u32 = 50;
const DAYS: [u64; 3] = [7, 30, 365];

/// `None` until the button is clicked.
#[derive(Default)]
pub(super) struct CommandSearch(Option<Loadable<SearchResult>>);

fn days(at: &RequestContext) -> u64 {
    DAYS.into_iter()
        .find(|days| days.to_string() == at.query.text("days"))
        .unwrap_or(DAYS[0])
}

impl CommandSearch {
    pub(super) const RUNNING: Self = Self(Some(Loadable::Loading));

    pub(super) async fn run(at: &RequestContext) -> Self {
        let query = SearchQuery {
            text: at.query.text("q").trim().to_owned(),
            case_sensitive: false,
            tenant: at.tenant.clone(),
            kinds: vec![ContentKind::Prompt, ContentKind::Arguments],
            from_unix_ns: now_ns().saturating_sub(days(at) * 86_400 * SECOND_NS),
            to_unix_ns: None,
            before_index: at.query.number("before").ok().flatten(),
            limit: MATCHES_MAX,
            purpose: PURPOSE.to_owned(),
        };
        Self(Some(
            at.fetch(search::search(query, at.connection(), |_, _| ()))
                .await,
        ))
    }

    pub(super) fn show(&self, at: &RequestContext) -> Html {
        if let Some(found) = &self.0 {
            return found.panel(TITLE, |result| {
                html! {
                    (results(at, result))
                    (longer(at))
                }
            });
        }

        let back = at.part("page", 0);
        let offer = html! {
            @if at.roles.reads_payloads(&at.tenant) {
                form.actions method="post" action="/content" data-key=(back) {
                    (html::hidden(
                        &QueryParams::single("view", &at.view)
                            .and("tenant", &at.tenant)
                            .and("back", &back),
                    ))
                    button { "Search the last " (days(at)) " days" }
                    span.muted { "The log records that you searched, but not for what." }
                }
            } @else {
                (html::empty("You may not read this tenant's content."))
            }
        };

        html::panel(TITLE, html! {}, offer)
    }
}

fn results(at: &RequestContext, found: &SearchResult) -> Html {
    let rows = html! {
        @for hit in &found.matches {
            tr data-key=(hit.index) {
                td { (at.entry(hit.index.0)) }
                td { (parse_time(&hit.time).map_or_else(|| text(&hit.time), html::time)) }
                td { (at.name(Dimension::Session, &hit.session)) }
                td {
                    (html::text_or(hit.tool.as_deref().unwrap_or_default(), "prompt"))
                    @if hit.verdict == "DENY" {
                        " " (badge(Tone::Bad, "denied"))
                    }
                    br;
                    code { (text(&hit.excerpt)) }
                }
            }
        }
    };

    let none = format!(
        "No match in {} of the last {} days.",
        html::count(found.searched.0, "text"),
        days(at)
    );
    html! {
        (table(&["Entry", "Time", "Session", "Match"], &none, rows))
        (note(Tone::Plain, html! { "Not searched: " (found.gaps().join(", ")) "." }))
        @if let Some(oldest) = found.matches.iter().map(|it| it.index.0).min().filter(|_| found.matches.len() >= MATCHES_MAX as usize) {
            (at.older("Older matches", oldest))
        }
    }
}

fn longer(at: &RequestContext) -> Html {
    html! {
        @if let Some(more) = DAYS.into_iter().find(|longer| *longer > days(at)) {
            @let query = QueryParams::single("q", at.query.text("q")).and("days", more);
            p { a href=(at.address("/search", &query)) { "Extend to " (more) " days" } }
        }
    }
}
