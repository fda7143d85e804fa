//! Search: finds the ids in the index that contain a text, people by their display names, and
//! incidents by their titles.

mod commands;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_index::{Indexed, Matches, SEARCH_CHARACTERS_MIN};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::{dimension_name, escape};
use proofline_views::{self as views, Listing, WithBasis};

use self::commands::CommandSearch;
use crate::{
    content::ContentState,
    context::RequestContext,
    filter::TypedPerson,
    html::{self, number, table, text, time},
    icon::Icon,
    indexed::IndexPart,
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    trace,
    view::{Screen, View},
};

/// The value of the parameter `kind`, the label of its tab, and the kind.
const KINDS: [(&str, &str, Dimension); 10] = [
    ("person", "People", Dimension::Principal),
    ("agent", "Agents", Dimension::Agent),
    ("session", "Sessions", Dimension::Session),
    ("tool", "Tools", Dimension::Tool),
    ("resource", "Resources", Dimension::Resource),
    ("rule", "Rules", Dimension::Rule),
    ("server", "Servers", Dimension::Server),
    ("system", "Systems", Dimension::System),
    ("credential", "Credentials", Dimension::Credential),
    ("collector", "Collectors", Dimension::Collector),
];
/// Rows of each kind among all kinds, and on the tab of one.
const ROWS_OF_ALL: usize = 8;
const ROWS_OF_ONE: usize = 200;

#[derive(Default)]
pub(super) struct SearchScreen {
    found: IndexPart<Found>,
    /// Incidents, entries, containments and named agents, by kind, address and title. The nodes list these.
    records: Loadable<Vec<(&'static str, String, String)>>,
    commands: CommandSearch,
}

struct Found {
    /// In the order of [`KINDS`].
    matches: Vec<Matches>,
    /// The people among them, by their keys.
    people: BTreeMap<String, v1::Principal>,
    has_pseudonym_key: bool,
    /// Whether the text is an e-mail address or part of a display name, which must not enter the
    /// log with a query.
    is_personal: bool,
}

async fn find(at: &RequestContext) -> Result<Indexed<Found>> {
    let exact = at.query.text("q").to_owned();
    let typed = at.query.text("q").trim().to_owned();
    let person = TypedPerson::new(at, &typed, |name, typed| name.contains(typed))?;

    let mut spellings_by_kind = Vec::new();
    for (.., kind) in KINDS {
        let hidden = views::names::candidates(&at.tenant, kind, &typed, at.connection())?;
        let spellings: Vec<_> = hidden
            .into_iter()
            .flatten()
            .chain([exact.clone()])
            .collect();
        spellings_by_kind.push((kind, spellings));
    }

    let index = at.index().await?;
    let found = index.read(move |reader| {
        let mut matches = Vec::new();
        let mut people = BTreeMap::new();
        for (kind, spellings) in spellings_by_kind {
            let mut found = reader.search(kind, &typed, ROWS_OF_ONE)?;
            let mut exact_matches = if kind == Dimension::Principal {
                person.find(reader)?
            } else {
                Vec::new()
            };
            for spelling in spellings {
                exact_matches.extend(
                    reader
                        .name(kind, &spelling)?
                        .filter(|name| !exact_matches.contains(name)),
                );
            }

            found.has_more |= exact_matches.len() > ROWS_OF_ONE;
            exact_matches.truncate(ROWS_OF_ONE);
            found.names.retain(|name| !exact_matches.contains(name));

            if kind == Dimension::Principal {
                for name in exact_matches.iter().chain(&found.names) {
                    people.insert(name.value.clone(), reader.principal(&name.value)?);
                }
            }
            matches.push(Matches {
                names: [exact_matches, found.names].concat(),
                ..found
            });
        }

        Ok(Found {
            matches,
            people,
            has_pseudonym_key: !person.keys.is_empty(),
            is_personal: !person.named.is_empty() || proofline_client::has_address(&typed),
        })
    });
    found.await
}

async fn records(at: &RequestContext) -> Result<WithBasis<Vec<(&'static str, String, String)>>> {
    let typed = at.query.text("q").trim().to_lowercase();
    let connection = at.connection();
    let mut found = Vec::new();

    if let Ok(number) = typed.parse::<u64>() {
        if number < connection.published_size().await? {
            found.push((
                "entry",
                at.link("/entry", "index", number),
                format!("Entry {number}"),
            ));
        }
        if views::containment::find(number, &at.tenant, &connection.client)
            .await?
            .is_some()
        {
            found.push((
                "containment",
                at.link("/incident", "containment", number),
                format!("Containment {number}"),
            ));
        }
    }

    let agents = views::agent::list(&at.tenant, None, connection).await?;
    let named = agents
        .agents
        .iter()
        .filter(|it| it.name.to_lowercase().contains(&typed));
    found.extend(named.map(|it| {
        (
            "agent",
            at.link("/agent", "id", &it.agent_id),
            format!("{}: {}", it.agent_id, it.name),
        )
    }));

    let incidents = views::incident::list(&at.tenant, Listing::All, connection).await?;
    let named = incidents.opened().filter(|incident| {
        [&incident.incident_id, &incident.title]
            .iter()
            .any(|text| text.to_lowercase().contains(&typed))
    });
    found.extend(named.take(ROWS_OF_ONE).map(|incident| {
        (
            "incident",
            at.link("/incident", "id", &incident.incident_id),
            format!("{}: {}", incident.incident_id, incident.title),
        )
    }));

    Ok(connection.reported(found))
}

impl Screen for SearchScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        ensure!(
            (1..=4_096).contains(&view.query.text("q").trim().len()),
            "cannot search for that: type 1 to 4,096 bytes"
        );
        view.query
            .choice("kind", &KINDS.map(|(name, ..)| (name, ())))?;

        tokio::join!(
            Self::tick(view),
            view.fill(|screen| &mut screen.records, view.fetch(records(view)))
        );
        Ok(())
    }

    async fn tick(view: &View<Self>) {
        if view.read(|screen| screen.found.is_behind()) {
            view.fill(|screen| &mut screen.found, async {
                view.index_part(find(view).await)
            })
            .await;
        }
    }

    async fn read_content(view: &View<Self>) {
        view.update(|screen| screen.commands = CommandSearch::RUNNING);
        view.fill(|screen| &mut screen.commands, CommandSearch::run(view))
            .await;
    }

    fn set_content(&mut self, _: ContentState) {
        self.commands = CommandSearch::default();
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let lines = self
            .found
            .get()
            .and_then(|found| found.lineage_query(at))
            .map(|query| trace::line(at.line("lineage"), &query));
        let body = html! {
            (self.results(at))
            (self.commands.show(at))
        };
        PageContent {
            title: format!("Search: {}", at.query.text("q")),
            body,
            lines: Vec::from_iter(lines),
        }
    }
}

impl SearchScreen {
    fn results(&self, at: &RequestContext) -> Html {
        let records = |all: &Vec<(&str, String, String)>| {
            let rows = html! {
                @for (kind, address, title) in all {
                    tr {
                        td.kind { (kind) }
                        td { a href=(address) { (marked(title, at.query.text("q"))) } }
                    }
                }
            };
            table(&["Kind", "Name"], "", rows)
        };

        html! {
            (self.found.notice())
            @if !self.records.get().is_some_and(Vec::is_empty)
                && !matches!(self.records, Loadable::Loading)
            {
                (self.records.panel("Incidents, entries and registered agents", records))
            }
            (self.found.panel("Ids and names", |found| {
                if found.hits().next().is_some() {
                    found.show(at)
                } else {
                    self.no_match(at, found)
                }
            }))
        }
    }

    fn no_match(&self, at: &RequestContext, found: &Found) -> Html {
        html! {
            (html::blank(
                Icon::Sessions,
                self.found.none("No matching id or name"),
                "Lineage can prove that an id is in no entry.",
            ))
            p.muted {
                "Search covers the ids of people, agents, sessions, tools, resources, rules, \
                 servers, systems, credentials and collectors, and display names. "
                @if at.query.text("q").trim().chars().count() < SEARCH_CHARACTERS_MIN {
                    "One or two characters match only the beginning of an id. "
                }
                @if !found.has_pseudonym_key {
                    "E-mail addresses and imported users are stored as pseudonyms, and this \
                     console has no key for them: copy the tenant's "
                    code { "pseudonym.key" }
                    " to the place that "
                    code { "proofline access keys tenant" }
                    " names, or start the console with "
                    code { "--pseudonym-key" }
                    "."
                }
            }
            @if let Some(query) = found.lineage_query(at) {
                p {
                    a href=(at.address("/lineage", &query)) {
                        "Run a verified query for this exact id"
                    }
                }
            }
        }
    }
}

fn own_entries() -> QueryParams {
    QueryParams::single("direction", "none").and("depth", 0)
}

impl Found {
    fn hits(&self) -> impl Iterator<Item = ((&'static str, &'static str, Dimension), &Matches)> {
        KINDS
            .into_iter()
            .zip(&self.matches)
            .filter(|(_, matches)| !matches.names.is_empty())
    }

    /// The query for the first match of each kind. Without one, for the text as every kind of id.
    fn lineage_query(&self, at: &RequestContext) -> Option<QueryParams> {
        let mut keys: Vec<_> = self
            .hits()
            .filter_map(|((.., kind), matches)| Some((kind, matches.names.first()?.value.as_str())))
            .collect();
        if keys.is_empty() && !self.is_personal {
            keys.extend(
                KINDS
                    .map(|(.., kind)| (kind, at.query.text("q").trim()))
                    .into_iter()
                    .filter(|(kind, _)| *kind != Dimension::Collector),
            );
        }

        (!keys.is_empty()).then(|| {
            keys.into_iter()
                .fold(own_entries(), |query, (kind, value)| {
                    query.and(dimension_name(kind), value)
                })
        })
    }

    fn show(&self, at: &RequestContext) -> Html {
        let typed = at.query.text("q");
        let chosen = at.query.get("kind");

        let count = |matches: &Matches| {
            format!(
                "{}{}",
                number(matches.names.len()),
                if matches.has_more { "+" } else { "" }
            )
        };
        let tabs: Vec<_> = self
            .hits()
            .map(|((name, label, _), matches)| (name, format!("{label} ({})", count(matches))))
            .collect();
        let tabs: Vec<_> = [("", "All")]
            .into_iter()
            .chain(tabs.iter().map(|(name, label)| (*name, label.as_str())))
            .collect();

        let limit = if chosen.is_some() {
            usize::MAX
        } else {
            ROWS_OF_ALL
        };
        let rows = html! {
            @for ((name, label, kind), matches) in self.hits().filter(|((name, ..), _)| {
                chosen.is_none_or(|chosen| chosen.eq_ignore_ascii_case(name))
            }) {
                @for hit in matches.names.iter().take(limit) {
                    tr {
                        td.kind { (name) }
                        td {
                            @if kind == Dimension::Principal {
                                (at.person(self.people.get(&hit.value)))
                                div.muted { (text(&hit.value)) }
                            } @else {
                                a href=(at.address_of(kind, &hit.value)) {
                                    (marked(&hit.value, typed))
                                }
                            }
                        }
                        td { (number(hit.entries)) }
                        td { (time(hit.last_unix_ns)) }
                        td {
                            @let query = own_entries().and(dimension_name(kind), &hit.value);
                            a href=(at.address("/lineage", &query)) { "Verify" }
                        }
                    }
                }
                @if matches.names.len() > limit {
                    tr {
                        td {}
                        td colspan="4" {
                            @let query = QueryParams::single("q", typed).and("kind", name);
                            a href=(at.address("/search", &query)) {
                                "Show " (count(matches)) " " (label.to_lowercase())
                            }
                        }
                    }
                } @else if matches.has_more {
                    tr {
                        td {}
                        td.muted colspan="4" { "There are more. Type a longer part of the id." }
                    }
                }
            }
        };

        html! {
            div.toolbar { (at.tabs("Kind", "kind", &tabs)) }
            (table(
                &["Kind", "Id", "Entries", "Last seen", "Proof"],
                "No match of this kind.",
                rows,
            ))
        }
    }
}

/// Renders a text with the first occurrence of another marked.
fn marked(value: &str, typed: &str) -> Html {
    let shown = escape(value);
    let typed = escape(typed.trim()).to_ascii_lowercase();
    let parts = shown.to_ascii_lowercase().find(&typed).and_then(|at| {
        let (before, rest) = shown.split_at_checked(at)?;
        Some((before, rest.split_at_checked(typed.len())?))
    });

    html! {
        bdi {
            @if let Some((before, (found, after))) = parts {
                (before)
                mark { (found) }
                (after)
            } @else {
                (shown)
            }
        }
    }
}
