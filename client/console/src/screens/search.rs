//! Search: tries a text as every kind of id. It finds exact keys only, so it never claims that nothing exists.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use maud::{Markup, html};
use proofline_client::{Redactor, Spellings};
use proofline_proto::v1::{self, Dimension};
use proofline_verifier::dimension_name;
use proofline_views::{self as views, Listing, WithBasis};

use crate::{
    context::RequestContext,
    html::{self, Tone, note, table, text, time, words},
    layout::PageContent,
    loadable::Loadable,
    params::QueryParams,
    trace,
    view::{Screen, View},
};

const KINDS: [Dimension; 9] = [
    Dimension::Session,
    Dimension::ParentSession,
    Dimension::Agent,
    Dimension::Resource,
    Dimension::Tool,
    Dimension::Server,
    Dimension::System,
    Dimension::Credential,
    Dimension::Rule,
];

/// Returns the issuers and subjects under which a person may appear: as typed, and as a pseudonym under each known key.
pub(super) async fn principals(at: &RequestContext, typed: &str) -> Result<BTreeSet<(String, String)>> {
    let (issuers, keys) =
        (views::session::issuers(&at.tenant, at.connection()).await?, at.connection().tenant_keys.pseudonym_keys(&at.tenant)?);
    let named = issuers.iter().map(|issuer| (issuer.as_str(), typed)).chain([("", typed)]);
    let with_issuer = typed.split_once(' ').filter(|(issuer, _)| issuer.contains(':') || issuers.contains(*issuer));
    let mut found = BTreeSet::new();
    for (issuer, id) in named.chain(with_issuer) {
        let spellings = Spellings::of_id(&Redactor::default(), &keys, id).with_imported(&keys, issuer);
        found.extend(spellings.all().map(|subject| (issuer.to_owned(), subject.to_owned())));
    }
    Ok(found)
}

#[derive(Default)]
pub(super) struct SearchScreen {
    found: Loadable<SearchResult>,
}

struct SearchResult {
    tried: Vec<(v1::Key, v1::KeyCount)>,
    /// Entries, containments and incidents, by kind and address.
    others: Vec<(&'static str, String)>,
    /// Whether the tenant's pseudonym key is available.
    has_key: bool,
}

async fn find(at: &RequestContext) -> Result<WithBasis<SearchResult>> {
    let (exact, connection) = (at.query.text("q"), at.connection());
    let typed = exact.trim();
    ensure!((1..=4_096).contains(&typed.len()), "cannot search for that: an id has 1 to 4,096 bytes");
    let mut keys: Vec<_> = BTreeSet::from([exact, typed]).into_iter().flat_map(|id| KINDS.map(|kind| at.key(kind, id))).collect();
    for kind in KINDS {
        let hidden = views::names::candidates(&at.tenant, kind, typed, connection)?;
        keys.extend(hidden.into_iter().flatten().map(|spelling| at.key(kind, &spelling)));
    }
    let has_key = !connection.tenant_keys.pseudonym_keys(&at.tenant)?.is_empty();
    let people: BTreeSet<_> =
        principals(at, typed).await?.into_iter().map(|(issuer, subject)| format!("{issuer} {subject}").trim_start().to_owned()).collect();
    keys.extend(people.iter().map(|it| at.key(Dimension::Principal, it)));
    if views::collector::list(Some(&at.tenant), connection).await?.registrations().any(|it| it.collector_id == typed) {
        keys.push(at.key(Dimension::Collector, typed));
    }
    let mut others = Vec::new();
    if views::incident::list(&at.tenant, Listing::All, connection).await?.get(typed).is_some() {
        others.push(("incident", at.link("/incident", "id", typed)));
    }
    if let Ok(number) = typed.parse::<u64>() {
        others.extend((number < connection.published_size().await?).then(|| ("entry", at.link("/entry", "index", number))));
        if views::containment::find(number, &at.tenant, &connection.client).await?.is_some() {
            others.push(("containment", at.link("/incident", "containment", number)));
        }
    }
    let counts = views::lineage::count(&keys, 0, connection).await?;
    Ok(counts.map(|counts| SearchResult { tried: keys.into_iter().zip(counts).collect(), others, has_key }))
}

impl Screen for SearchScreen {
    const IS_LIVE: bool = false;

    async fn load(view: &View<Self>) -> Result<()> {
        view.fill(|it| &mut it.found, view.fetch(find(view))).await;
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let lines = self.found.get().map(|it| trace::line(at.line("lineage"), &it.lineage_query())).into_iter().collect();
        PageContent { title: format!("Search: {}", at.query.text("q")), body: self.found.panel("Results", |it| it.show(at)), lines }
    }
}

impl SearchResult {
    fn hits(&self) -> impl Iterator<Item = &(v1::Key, v1::KeyCount)> {
        self.tried.iter().filter(|(_, count)| count.entries > 0)
    }

    /// The lineage query for the keys that have entries, or for all keys if none has.
    fn lineage_query(&self) -> QueryParams {
        let keys: Vec<_> = self.tried.iter().filter(|(key, _)| key.dimension() != Dimension::ParentSession).collect();
        let is_missed = keys.iter().all(|(_, count)| count.entries == 0);
        let params = keys.into_iter().filter(|(_, count)| is_missed || count.entries > 0);
        params.fold(QueryParams::of("direction", "none").and("depth", 0), |all, (key, _)| {
            all.and(dimension_name(key.dimension()), &key.value)
        })
    }

    fn show(&self, at: &RequestContext) -> Markup {
        let rows = html! {
            @for (key, count) in self.hits() {
                tr {
                    td { @if key.dimension() == Dimension::Principal { "person" } @else { (words(key.dimension())) } }
                    td { (at.name(key.dimension(), &key.value)) } td { (html::count(count.entries, "entry")) ", the newest at " (time(count.last_unix_ns)) }
                }
            }
            @for (kind, address) in &self.others { tr { td { (kind) } td { a href=(address) { (kind) " " (text(at.query.text("q"))) } } td {} } }
        };
        if !rows.0.is_empty() {
            return table(&["Kind", "Id", "In the log"], "", rows);
        }
        html! {
            (note(Tone::Open, html! { strong { "No exact match. " } "It may still be in the log, under another id or inside an entry." }))
            p { "The ledger has keys for the exact id of a session, agent, person, resource, tool (as server/name), server, system, credential, collector or rule. "
                "You can also type an incident, or the number of an entry or a containment. It has no key for names, trace ids, parts of ids, or the text of calls." }
            p { "For a person, try the issuer, a space and the subject. "
                @if !self.has_key { "E-mail addresses and imported users are stored as pseudonyms, and this console has no key for them: copy the tenant's " code { "pseudonym.key" } " to the place that " code { "proofline access keys tenant" } " names, or start the console with " code { "--pseudonym-key" } "." } }
            p { a href=(at.address("/lineage", &self.lineage_query())) { "Run a verified query for this id" } }
        }
    }
}
