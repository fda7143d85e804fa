//! Calls: a filter and its calls, from the index or with a proof.

use anyhow::Result;
use maud::{Html, html};
use proofline_index::Page;
use proofline_proto::v1::Dimension;
use proofline_verifier::{LogEntry, model::call};
use proofline_views::{
    calls::{self, CallFilter, CallOutcome, CallRow, CallTable, RuleCatalog},
    lineage::Completeness,
    targets::TargetReport,
};

use crate::{
    call_table,
    containment_state::decide,
    context::{PURPOSE, RequestContext},
    export,
    filter::{Choices, FIELDS, VERDICTS},
    html::{self, Tone, badge, text},
    icon::Icon,
    indexed::IndexPart,
    layout::PageContent,
    loadable::PageError,
    params::QueryParams,
    targets,
    view::{Screen, View},
};

const ROWS: usize = 100;
const TITLE: &str = "Newest first";
const NONE: &str = "No matching calls";

#[derive(Default)]
pub(super) struct CallsScreen {
    filter: CallFilter,
    notes: Vec<String>,
    has_unknown_name: bool,
    choices: IndexPart<Choices>,
    calls: Calls,
    /// For the calls from the index.
    targets: Option<TargetReport>,
    /// The calls since the list was loaded, whether they match or not.
    new_calls: usize,
}

#[derive(Default)]
enum Calls {
    #[default]
    Loading,
    Indexed(IndexPart<Page<CallRow>>),
    Queried(Box<CallTable>),
    Failed(PageError),
}

impl Screen for CallsScreen {
    async fn load(view: &View<Self>) -> Result<()> {
        load_lists(view).await;
        check_targets(view).await
    }

    async fn tick(view: &View<Self>) {
        if view.read(|screen| matches!(&screen.calls, Calls::Indexed(part) if part.is_behind())) {
            load_lists(view).await;
        }
    }

    async fn add(view: &View<Self>, entries: &[LogEntry]) -> Result<()> {
        view.update(|screen| screen.new_calls += entries.iter().filter_map(call::class).count());
        Ok(())
    }

    fn show(&self, at: &RequestContext) -> PageContent {
        let labels = CallOutcome::ALL.map(|it| (it.name(), html::label(it)));
        let mut outcomes = vec![("", "Any")];
        outcomes.extend(labels.iter().map(|(name, label)| (*name, label.as_str())));
        let own = html! {
            (at.field("Call", "outline", "text", "Any"))
            @if at.query.get("session").is_some() {
                (at.field("Session", "session", "text", ""))
                (at.select("Sub-agents", "without-sub-agents", &[("", "Included"), ("1", "Left out")]))
            }
            (at.select("Verdict", "verdict", &VERDICTS))
            (at.select("Outcome", "outcome", &outcomes))
        };

        let body = html! {
            div.results-first {
                (at.filter_form(own))
                @if let Some(choices) = self.choices.get() { (choices.lists(at)) }
                (html::notes(&self.notes))
                @match &self.calls {
                    Calls::Loading => (html::empty("Loading…")),
                    Calls::Failed(error) => (error),
                    Calls::Indexed(part) => (self.indexed(at, part)),
                    Calls::Queried(table) => (self.queried(at, table)),
                }
            }
        };

        let options = [
            "agent", "session", "tool", "outline", "resource", "rule", "verdict", "outcome",
        ];
        let is_alone = self.filter.without_sub_agents && at.query.get("session").is_some();
        let command = match (at.query.get("exact").is_some(), is_alone) {
            (false, false) => "log calls",
            (false, true) => "log calls --without-sub-agents",
            (true, false) => "log calls --exact",
            (true, true) => "log calls --exact --without-sub-agents",
        };
        let line = at
            .line(command)
            .options(&options, &at.query)
            .option("from", at.query.fixed_time("from"))
            .option("to", at.query.fixed_time("to"));
        let lines = match self.filter.values(Dimension::Principal) {
            [] if at.query.get("person").is_some() => Vec::new(),
            [] => vec![line],
            people => people
                .iter()
                .map(|it| line.clone().option("person", it))
                .collect(),
        };
        PageContent {
            title: "Calls".to_owned(),
            body,
            lines,
        }
    }
}

async fn load_lists(view: &View<CallsScreen>) {
    // The form stays, so that a name can be corrected.
    let calls = async {
        find(view)
            .await
            .unwrap_or_else(|error| Calls::Failed(view.error(&error)))
    };
    let choices = view.read_index(|reader| Choices::read(reader, &FIELDS));
    tokio::join!(
        view.fill(|screen| &mut screen.calls, calls),
        view.fill(|screen| &mut screen.choices, choices)
    );
}

/// The index knows no classes, because a later record or containment may change any of them.
async fn check_targets(view: &View<CallsScreen>) -> Result<()> {
    let mut rows = view.read(|screen| match &screen.calls {
        Calls::Indexed(IndexPart::Ready(found)) => found.value.rows.clone(),
        _ => Vec::new(),
    });
    let report = targets::in_time(calls::check_targets(
        &mut rows,
        &view.tenant,
        PURPOSE,
        view.connection(),
    ))
    .await?;

    view.update(|screen| {
        if let (Calls::Indexed(IndexPart::Ready(found)), Some(_)) = (&mut screen.calls, &report) {
            found.value.rows = rows;
        }
        screen.targets = report;
    });
    Ok(())
}

async fn find(view: &View<CallsScreen>) -> Result<Calls> {
    let (filter, mut notes) = view.filter(&view.query).await?;
    let unknown = view.unknown_names(&filter).await;
    let has_unknown_name = !unknown.is_empty();
    notes.extend(unknown);
    view.update(|screen| {
        screen.has_unknown_name = has_unknown_name;
        screen.filter = filter.clone();
        screen.notes = notes;
        screen.new_calls = 0;
        screen.targets = None;
    });

    if let Some(table) = call_table::queried(view, &filter).await? {
        view.count_entries(table.calls.len());
        return Ok(Calls::Queried(Box::new(table)));
    }

    let before = view.query.number("before")?;
    let mut part = view
        .read_index(move |reader| reader.calls(&filter, before, ROWS))
        .await;
    if let IndexPart::Ready(found) = &mut part {
        let rows = &mut found.value.rows;
        RuleCatalog::load(rows, view.connection())
            .await
            .narrow_all(rows);
    }
    Ok(Calls::Indexed(part))
}

impl CallsScreen {
    fn indexed(&self, at: &RequestContext, part: &IndexPart<Page<CallRow>>) -> Html {
        let list = |page: &Page<CallRow>| {
            let count =
                calls::count_in_words(page.rows.len() as u64, calls::possible_repeats(&page.rows));
            let is_whole = page.next.is_none() && at.query.get("before").is_none();
            html! {
                (self.actions(at, &if is_whole { count } else { format!("{count} on this page") }))
                @if page.rows.is_empty() {
                    (html::blank(Icon::Call, part.none(NONE), "A resource may end in * for a prefix."))
                } @else {
                    (call_table::table(at, &page.rows, |_| false))
                }
                @if let Some(report) = &self.targets { (targets::sources(report)) }
                div.actions {
                    @if at.query.get("before").is_some() {
                        a.button href=(at.address("/calls", &at.query.without(&["before", "view", "flash"]))) { "Newest calls" }
                    }
                    @if let Some(next) = page.next {
                        (at.older("Older calls", next))
                        span.muted { "Verify counts all of them." }
                    }
                }
            }
        };
        html! { (part.notice()) (part.panel(TITLE, list)) }
    }

    fn queried(&self, at: &RequestContext, table: &CallTable) -> Html {
        let (basis, problem) = match &table.summary {
            None => {
                let missing = calls::unserved_notice(&table.unserved_logs);
                let problems =
                    Vec::from_iter(missing.into_iter().chain([calls::UNPROVEN.to_owned()]));
                (html! { "From one node" }, Some(problems.join("; ")))
            }
            Some(_) if self.has_unknown_name => (badge(Tone::Open, "Unknown name"), None),
            Some(it) if it.completeness() == Completeness::Complete => {
                (badge(Tone::Proven, "Verified: complete by proof"), None)
            }
            Some(it) => (badge(Tone::Open, "Incomplete"), Some(it.detail())),
        };

        let (shown, links) = at.pages("page", table.calls.len());
        let body = html! {
            (self.actions(at, &calls::count_in_words(table.calls.len() as u64, table.possible_repeats.0)))
            @if let Some(problem) = problem { (html::note(Tone::Open, text(&html::sentence(&problem)))) }
            @match table.calls.page(shown) {
                Ok(rows) => (call_table::table(at, &rows, |_| false)),
                Err(error) => (at.error(&error)),
            }
            (links)
            @if let Some(report) = &table.targets { (targets::sources(report)) }
        };
        html::panel(TITLE, html! { span.basis { (basis) } }, body)
    }

    fn actions(&self, at: &RequestContext, count: &str) -> Html {
        let query = at.query.without(&["view", "flash", "page", "before"]);

        // Only an address leads to the pseudonym that new calls carry.
        let people = match at.query.get("person") {
            Some(typed) if proofline_client::has_address(typed) => vec![typed.trim().to_owned()],
            _ => self.filter.values(Dimension::Principal).to_vec(),
        };

        let mut starts = QueryParams::default();
        for (kind, values) in self
            .filter
            .keys
            .iter()
            .filter(|_| self.filter.keys.len() == 1)
        {
            starts = values.iter().fold(starts, |all, it| {
                all.and(proofline_verifier::dimension_name(*kind), it)
            });
        }

        let lineage = starts
            .clone()
            .and(
                "direction",
                if starts.get("resource").is_some() {
                    "up"
                } else {
                    "down"
                },
            )
            .and("from", at.query.fixed_time("from"))
            .and("to", at.query.fixed_time("to"));

        html! {
            div.actions {
                strong.count { (count) }
                @if query.get("verify").is_none() {
                    a.button href=(at.address("/calls", &query.clone().and("verify", 1))) { "Verify" }
                }
                (export::button(at, &query.and("format", "csv"), "Download CSV"))
                @if !starts.0.is_empty() {
                    a.button href=(at.address("/lineage", &lineage)) { "Lineage" }
                }
                @for person in &people {
                    @let name = if people.len() == 1 { "person" } else { person };
                    (decide(at, "person", person, html! { "Contain " (text(name)) }))
                }
                a.button.to-filter href="#filter" { "Change filter" }
                @if self.new_calls > 0 {
                    a href=(at.refresh_address()) { (html::count(self.new_calls, "new call")) }
                }
            }
        }
    }
}
