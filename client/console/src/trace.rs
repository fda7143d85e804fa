//! Runs the lineage query of a page, and renders its status and its rows.

use anyhow::{Result, ensure};
use maud::{Html, html};
use proofline_client::ErrorKind;
use proofline_proto::v1::{self, Dimension, LineageDirection};
use proofline_verifier::{DEPTH_MAX, LogEntry, describe::Quantities};
use proofline_views::{
    self as views, Basis, WithBasis,
    action::Action,
    calls::{self, CallRow},
    entry::{happened, session_of},
    lineage::{LiveLineage, ProofStatus, QueryResult, Window, WindowBound},
};

use crate::{
    context::{PURPOSE, RequestContext},
    html::{self, Tone, badge, text, words},
    loadable::PageError,
    params::QueryParams,
    shell::CommandLine,
    view::{Screen, View},
};

/// The query parameters have the names of the options of `proofline lineage`.
pub(crate) const KEYS: [&str; 10] = [
    "session",
    "agent",
    "principal",
    "resource",
    "tool",
    "server",
    "system",
    "credential",
    "collector",
    "rule",
];
pub(crate) const DIMENSIONS: [Dimension; 10] = [
    Dimension::Session,
    Dimension::Agent,
    Dimension::Principal,
    Dimension::Resource,
    Dimension::Tool,
    Dimension::Server,
    Dimension::System,
    Dimension::Credential,
    Dimension::Collector,
    Dimension::Rule,
];
const DIRECTIONS: [(&str, LineageDirection); 4] = [
    ("up", LineageDirection::Up),
    ("down", LineageDirection::Down),
    ("both", LineageDirection::Both),
    ("none", LineageDirection::Unspecified),
];

const DATA: [(&str, v1::DataLinks); 3] = [
    ("none", v1::DataLinks::Unspecified),
    ("memory", v1::DataLinks::Memory),
    ("all", v1::DataLinks::All),
];

/// Parses a lineage query and its purpose, with the defaults of the command line.
pub(crate) fn parse_query(tenant: &str, params: &QueryParams) -> Result<(v1::WalkQuery, String)> {
    let dimensions: Vec<_> = KEYS.into_iter().zip(DIMENSIONS).collect();
    let keys = |(name, dimension): (&str, Dimension)| {
        params
            .all(name)
            .into_iter()
            .map(move |value| views::lineage::key(tenant, dimension, &value))
    };
    let starts: Vec<_> = dimensions.iter().copied().flat_map(keys).collect();
    let instances: Vec<_> = keys(("instance", Dimension::Agent)).collect();
    ensure!(
        starts.len() + instances.len() > 0,
        "the query has no start key"
    );

    let depth = params.number("depth")?.unwrap_or(DEPTH_MAX.into());
    ensure!(
        depth <= DEPTH_MAX.into(),
        "the depth of a query is at most {DEPTH_MAX}"
    );

    let window = Window {
        from: params.time("from")?.map(WindowBound::UnixNs),
        to: params.end_time()?.map(WindowBound::UnixNs),
        purpose: params.get("purpose").unwrap_or(PURPOSE).to_owned(),
    };
    let direction = params
        .choice("direction", &DIRECTIONS)?
        .unwrap_or(LineageDirection::Both);
    let kinds = params
        .choice("kind", &dimensions)?
        .into_iter()
        .map(Into::into)
        .collect();

    let query = v1::LineageQuestion {
        kinds,
        ..window.query(starts, direction, u32::try_from(depth)?)
    };
    let data = params
        .choice("data", &DATA)?
        .unwrap_or(v1::DataLinks::Memory);
    let walk = v1::WalkQuery {
        question: Some(query),
        data: data.into(),
        instances,
        ..Default::default()
    };
    Ok((walk, window.purpose))
}

/// The query for all descendants of some keys.
pub(crate) fn below(keys: QueryParams) -> QueryParams {
    keys.and("direction", "down")
        .and("depth", DEPTH_MAX)
        .and("data", "none")
}

/// Adds a lineage query's options to a command.
pub(crate) fn line(command: CommandLine, query: &QueryParams) -> CommandLine {
    walk_line(command, &query.without(&["to"]))
        .option("happened-from", query.fixed_time("from"))
        .option("happened-to", query.fixed_time("to"))
}

/// Adds only the options of its walk, which is what an export covers.
pub(crate) fn walk_line(command: CommandLine, query: &QueryParams) -> CommandLine {
    let line = command
        .options(&KEYS, query)
        .options(&["instance", "direction", "depth", "kind", "data"], query);
    line.option("from", query.fixed_time("from"))
        .option("to", query.fixed_time("to"))
}

/// The result of a page's lineage query.
#[derive(Default, derive_more::Deref)]
pub(crate) struct LineageTrace(LiveLineage);

impl<S: Screen> View<S> {
    /// Runs a lineage query, and shows each page once it is verified.
    pub(crate) async fn trace(
        &self,
        part: fn(&mut S) -> &mut LineageTrace,
        params: &QueryParams,
    ) -> Result<()> {
        // Pages go by when things happened. Nothing is committed earlier, but it may be at any later time.
        let (mut walk, purpose) = parse_query(&self.tenant, &params.without(&["to"]))?;
        let query =
            views::names::query(walk.question.unwrap_or_default(), self.connection()).await?;
        let mut lineage = LiveLineage::new(&query);
        lineage.period =
            Some(params.time("from")?.unwrap_or(0)..params.end_time()?.unwrap_or(u64::MAX));
        self.update(|screen| part(screen).0 = lineage);

        walk.question = Some(query);
        let add_page = |page: &views::lineage::ResultPage<'_>| {
            self.update(|screen| part(screen).0.add_page(page.verified))?;
            self.count_entries(self.update(|screen| part(screen).entries.len()));
            Ok(())
        };
        let traced = async {
            let result =
                views::lineage::trace(walk, purpose.clone(), self.connection(), add_page).await?;
            let window = Window {
                from: params.time("from")?.map(WindowBound::UnixNs),
                to: None,
                purpose,
            };
            let rest = self.complete_held_calls(part, &window).await?;
            let mut proofs = rest.iter().map(ProofStatus::from);
            let gap = proofs.find(|it| !matches!(it, ProofStatus::Complete(_)));
            anyhow::Ok(gap.unwrap_or_else(|| ProofStatus::from(&result)))
        };
        let proof = match Box::pin(traced).await {
            Ok(proof) => proof,
            Err(error) => {
                let PageError { kind, text } = self.error(&error);
                ProofStatus::Failed(kind, text)
            }
        };

        // Without a quorum no query is recorded or answered, but a node still lists a session.
        let sessions = if matches!(proof, ProofStatus::Failed(ErrorKind::Unreachable, _)) {
            params.all("session")
        } else {
            Vec::new()
        };
        for session in sessions {
            let Ok(found) = self
                .connection()
                .with_short_timeout()
                .client
                .session(&self.session(&session))
                .await
            else {
                break;
            };
            let entries = found
                .members
                .iter()
                .map(|member| LogEntry::parse(&member.entry))
                .collect::<Result<Vec<_>, _>>()?;
            self.update(|screen| part(screen).add(self, &entries));
        }

        self.update(|screen| part(screen).0.proof = proof);
        Ok(())
    }

    async fn complete_held_calls(
        &self,
        part: fn(&mut S) -> &mut LineageTrace,
        window: &Window,
    ) -> Result<Vec<QueryResult>> {
        let sessions = self.update(|screen| part(screen).sessions_of_held_calls());
        let keys = Vec::from_iter(
            sessions
                .iter()
                .map(|id| views::lineage::key(&self.tenant, Dimension::Session, id)),
        );
        let add = |entry: &LogEntry| self.update(|screen| part(screen).0.complete_call(entry));
        views::lineage::each_entry(&keys, window, self.connection(), add).await
    }
}

impl LineageTrace {
    /// Adds the streamed entries that belong to the result.
    pub(crate) fn add(&mut self, at: &RequestContext, entries: &[LogEntry]) {
        self.0.add_streamed(at.connection().node(), entries);
    }

    /// Takes no streamed entry that happens at this time or later, apart from those of its calls.
    pub(crate) fn end_at(&mut self, unix_ns: u64) {
        self.0
            .period
            .iter_mut()
            .for_each(|period| period.end = unix_ns);
    }

    /// Formats a total, marked as partial unless the result is verified complete.
    pub(crate) fn total(&self, count: usize, thing: &str) -> String {
        let suffix = if self.is_complete() { "" } else { " so far" };
        format!("{}{}", html::count(count, thing), suffix)
    }

    /// Renders the number of calls of some sessions, and of those in each state.
    pub(crate) fn call_counts(&self, is_wanted: impl Fn(&str) -> bool) -> Html {
        let counts = self.states(&is_wanted);
        let calls = self.calls().iter().filter(|it| is_wanted(&it.session));
        let rows = calls.filter_map(|it| {
            Some(
                CallRow::head(self.entries.get(&it.first_reports().next()?.index)?)?
                    .with(it.clone()),
            )
        });
        let total = calls::count_in_words(
            counts.total(),
            calls::possible_repeats(&Vec::from_iter(rows)),
        );

        html! {
            strong { (total) @if !self.is_complete() { " so far" } }
            (html::states(&counts))
        }
    }

    /// The text of an empty table. Only a complete result shows that there is nothing.
    pub(crate) fn none<'a>(&self, proven: &'a str) -> &'a str {
        match self.proof {
            ProofStatus::Complete(_) => proven,
            ProofStatus::Unfinished => "Loading…",
            ProofStatus::Incomplete(..) | ProofStatus::Failed(..) => "Unknown.",
        }
    }

    pub(crate) fn basis(&self) -> Html {
        html! {
            span.basis {
                @match &self.proof {
                    ProofStatus::Unfinished => (badge(
                        Tone::Open,
                        format!(
                            "In progress: {} verified",
                            html::count(self.entries.len(), "entry")
                        ),
                    )),
                    ProofStatus::Complete(size) => (html::basis(&Basis::Verified { size: *size })),
                    ProofStatus::Incomplete(size, _) => (badge(
                        Tone::Open,
                        format!(
                            "Incomplete through entry {}",
                            size.saturating_sub(1)
                        ),
                    )),
                    ProofStatus::Failed(..) => (badge(Tone::Bad, "Not verified")),
                }
                @if let Some(streamed) = self.streamed_basis() {
                    " Newer rows: " (html::basis(&streamed))
                }
            }
        }
    }

    /// Renders the reason why the result is incomplete.
    pub(crate) fn problems(&self) -> Html {
        html! {
            @match &self.proof {
                ProofStatus::Incomplete(_, why) => (html::note(
                    Tone::Open,
                    html! {
                        strong { "Incomplete. " }
                        (text(&html::sentence(why)))
                    },
                )),
                ProofStatus::Failed(kind, text) => (PageError { kind: *kind, text: text.clone() }),
                ProofStatus::Unfinished | ProofStatus::Complete(_) => {}
            }
        }
    }

    /// Renders an entry with its verdict, and an intent with its outcome.
    pub(crate) fn row(
        &self,
        at: &RequestContext,
        action: &WithBasis<Action<'_>>,
        names_session: bool,
    ) -> Html {
        let entry = action.entry;
        let missing = if names_session {
            "–"
        } else {
            self.none("none recorded")
        };

        html! {
            tr.refused[action.is_blocked()] data-key=(entry.index) {
                td.tight {
                    (at.entry(entry.index.0))
                    (unverified(&action.basis))
                }
                td { (html::time(happened(entry))) (html::lateness(entry)) }
                @if names_session {
                    td {
                        @if entry.session.is_some() {
                            (at.name(Dimension::Session, session_of(entry)))
                        }
                    }
                }
                td { (html::what(entry)) }
                td { (at.labelled(action.state(), self.strictest(action))) }
                td { (self.outcome(at, action, missing)) }
            }
        }
    }

    /// Renders how an action ended, or `missing` if it should have an outcome.
    pub(crate) fn outcome(&self, at: &RequestContext, action: &Action<'_>, missing: &str) -> Html {
        html! {
            @if let Some(outcome) = &action.outcome {
                (words(outcome.report.status())) " " (text(&outcome.report.error_type))
                @for quantity in Quantities::from_outcome(outcome.report).phrases() {
                    " "
                    strong { (quantity) }
                }
                " "
                small.muted.tight { "(entry " (at.entry(outcome.index)) ")" }
                (unverified(&outcome.basis))
            } @else if action.lacks_outcome() {
                span.muted { (missing) }
            }
        }
    }
}

/// The table of rows that name their session.
pub(crate) fn entry_table(none: &str, rows: Html) -> Html {
    let headings = ["Entry", "Time", "Session", "Event", "State", "Outcome"];
    html::brief_table(&headings, &["Time", "Session"], none, rows)
}

fn unverified(basis: &Basis) -> Html {
    html! {
        @if !basis.is_verified() {
            " "
            small.muted { "unverified" }
        }
    }
}
