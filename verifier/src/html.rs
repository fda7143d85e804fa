//! The HTML report: one self-contained, printable page without scripts.
//!
//! Invariants: a file's content is shown only if the file is verified, and untrusted text is
//! escaped, so that it cannot become markup, or reverse or hide the text around it.

mod appendix;
mod basis;
mod content;
mod findings;
mod graph;
mod mapping;
mod summary;
mod timeline;
mod unverified;

use crate::model::{State, fold::WholeCalls};
use std::collections::BTreeSet;

use proofline_proofs::{
    DisclosedPayloads, EntryKeys, EvidenceKind, HeldCheckpoint, Integrity, LogEntry, Policy,
};
use proofline_proto::v1::event::Body as EventBody;
use proofline_text::evidence::Source;

use crate::audit::{self, Audit};
use crate::markup::{page, safe, sentence, whole};
use crate::model::{RuleHistory, Watch};
use crate::report::{Report, UNPROVEN};
use crate::verify::{Contents, verify_with_entries};
use findings::Findings;
use graph::LineageGraph;
use mapping::EntryCounts;
use summary::Summary;
use timeline::{DisplayOptions, TimelineRow};

const STYLE: &str = include_str!("html/style.css");
/// Maximum number of timeline rows; the rest are counted.
const ROWS_MAX: usize = 5_000;

/// An HTML report with one section for each file.
#[derive(Clone, Debug, Default)]
pub struct HtmlReport {
    articles: Vec<String>,
}

/// Report content accumulated from the entries of one file.
#[derive(Default)]
struct ReportContent {
    /// The rows that are or may turn out to be blocked, also beyond those that the timeline shows.
    stopped: Vec<TimelineRow>,
    newest_unix_ns: u64,
    rows: Vec<TimelineRow>,
    /// Number of entries omitted because of the row limit.
    omitted: u64,
    /// Every entry that has a row, or would have one.
    indexes: BTreeSet<u64>,
    /// Duplicate reports of a call, each with the index of the first report.
    duplicates: Vec<(u64, TimelineRow)>,
    summary: Summary,
    findings: Findings,
    tally: EntryCounts,
    picture: LineageGraph,
}

impl HtmlReport {
    /// Verifies a file like [`crate::verify`], and adds a section for it. If integrity is not
    /// verified, the section says so and shows none of the file's content.
    pub fn verify<'a>(
        &mut self,
        name: &str,
        file: impl Into<Source<'a>>,
        policy: &Policy,
        held: Option<&HeldCheckpoint>,
    ) -> Report {
        self.add(name, file.into(), policy, held).0
    }

    /// Verifies a file, and returns what a reader would open, by relative path: the report, the
    /// tables of an audit, and each trusted timestamp with the text that it covers. For a file that
    /// is not verified, that is only a report which says so.
    pub fn unpack<'a>(
        name: &str,
        file: impl Into<Source<'a>>,
        policy: &Policy,
        held: Option<&HeldCheckpoint>,
    ) -> (Report, Vec<(String, Vec<u8>)>) {
        let mut page = Self::default();
        let (report, contents) = page.add(name, file.into(), policy, held);

        let page = page.render().map(|page| ("report.html".to_owned(), page));
        let tables = contents.audit.iter().flat_map(Audit::members);
        let mut files: Vec<_> = page
            .into_iter()
            .chain(tables)
            .chain(contents.audit.iter().flat_map(Audit::rule_files))
            .map(|(name, text)| (name, text.into_bytes()))
            .collect();

        let timestamps = contents
            .attestations
            .into_iter()
            .filter(|attestation| !attestation.token.is_empty());
        for (timestamp, number) in timestamps.zip(1..) {
            let text = timestamp.checkpoint.note_text();
            files.push((format!("timestamps/{number:06}.txt"), text.into_bytes()));
            files.push((format!("timestamps/{number:06}.tst"), timestamp.token));
        }
        (report, files)
    }

    fn add(
        &mut self,
        name: &str,
        file: Source<'_>,
        policy: &Policy,
        held: Option<&HeldCheckpoint>,
    ) -> (Report, Contents) {
        let mut content = ReportContent::default();
        let (report, contents) =
            verify_with_entries(file, policy, held, &mut |entry| content.add(entry));

        let name = file_name(name);
        let payloads = DisclosedPayloads::open(match file {
            Source::Whole(file) => proofline_proofs::internal::DatedProof::proof_in(file).into(),
            Source::Zip(_) => file,
        });
        let article = match (report.integrity(), &contents.audit) {
            (Integrity::Verified, Some(audit)) => {
                content.audit_article(name, &report, audit, payloads.as_ref())
            }
            (Integrity::Verified, None) => {
                content.article(name, &report, &contents, payloads.as_ref())
            }
            (Integrity::Undecided | Integrity::ProvenWrong, _) => {
                unverified::article(name, &report)
            }
        };

        // The article has read the payloads again, and would show those that failed as absent.
        if let Some(reason) = file.failure() {
            let report = Report::unreadable(reason.to_owned());
            self.refuse(name, &report);
            return (report, Contents::default());
        }
        self.articles.push(article);
        (report, contents)
    }

    /// Adds a section for a file that is not verified, such as an unreadable one.
    pub fn refuse(&mut self, name: &str, report: &Report) {
        self.articles
            .push(unverified::article(file_name(name), report));
    }

    /// Returns the sections without the surrounding page.
    pub fn body(&self) -> String {
        self.articles.concat()
    }

    /// Returns the page; `None` if no file was added.
    pub fn render(&self) -> Option<String> {
        (!self.articles.is_empty()).then(|| {
            page(
                "Evidence report",
                &(STYLE.to_owned() + &audit::STYLE.concat()),
                &self.body(),
            )
        })
    }
}

/// Strips the directory, so that a shared report does not leak local paths.
fn file_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

impl ReportContent {
    fn add(&mut self, entry: &LogEntry) {
        self.tally.add(entry);
        self.summary.quantities.add(entry);
        self.newest_unix_ns = self.newest_unix_ns.max(entry.committed_unix_ns);
        if is_about_watching(entry) {
            return;
        }
        self.picture.add(&EntryKeys::from_entry(entry));
        let row = TimelineRow::from_entry(entry);
        match entry.same_call_as() {
            Some(first) if self.duplicates.len() < ROWS_MAX => self.duplicates.push((first.0, row)),
            Some(_) => self.omitted += 1,
            None => self.add_row(row),
        }
    }

    fn add_row(&mut self, row: TimelineRow) {
        self.summary.add(&row);
        self.findings.add(&row);
        if row.state.is_some_and(State::is_blocked) || (row.is_call && self.rows.len() < ROWS_MAX) {
            self.stopped.push(row.clone());
        }
        self.indexes.insert(row.index);
        if self.rows.len() < ROWS_MAX {
            self.rows.push(row);
        } else {
            self.omitted += 1;
        }
    }

    /// Sorts the rows and merges duplicate reports into the row of their call. A duplicate whose
    /// first report is not in the file gets its own row.
    fn merge_duplicates(&mut self) {
        let again = std::mem::take(&mut self.duplicates);
        let (again, own): (Vec<_>, Vec<_>) = again
            .into_iter()
            .partition(|(first, _)| self.indexes.contains(first));
        for (first, mut row) in own {
            row.action += &format!(" (same call as entry {first})");
            self.add_row(row);
        }
        self.rows.sort_by_key(|row| row.index);
        for (first, row) in again {
            if let Ok(at) = self.rows.binary_search_by_key(&first, |known| known.index)
                && let Some(known) = self.rows.get_mut(at)
            {
                known.add_duplicate(&row);
            }
        }
    }

    /// Gives each report the state of its whole call, and counts those.
    fn settle_states(&mut self) {
        let calls = WholeCalls::from(self.summary.quantities.calls());
        let state = |call| State::from_call(call, self.newest_unix_ns);
        self.summary.calls = calls.iter().map(state).collect();
        let models = calls
            .iter()
            .map(|it| it.model())
            .filter(|it| !it.is_empty());
        self.summary.models = models.map(str::to_owned).collect();

        for row in self.rows.iter_mut().chain(&mut self.stopped) {
            match calls.containing(row.index) {
                Some(call) if row.is_call => row.state = Some(state(call)),
                Some(call)
                    if call
                        .run_despite_block()
                        .is_some_and(|end| end.index == row.index) =>
                {
                    row.state = Some(State::RanDespiteBlock);
                }
                _ => (),
            }
        }

        for row in self
            .stopped
            .iter()
            .filter(|row| row.state.is_some_and(State::is_blocked))
        {
            let is_shown_by_call = calls.containing(row.index).is_some_and(|it| {
                it.reports
                    .first()
                    .is_some_and(|first| first.index != row.index)
            });
            if !is_shown_by_call {
                self.summary.blocked_events +=
                    u64::from(!row.is_call && row.state != Some(State::RanDespiteBlock));
                self.findings.add_stopped(row);
            }
        }
    }

    fn article(
        mut self,
        name: &str,
        report: &Report,
        contents: &Contents,
        payloads: Option<&DisclosedPayloads<'_>>,
    ) -> String {
        self.merge_duplicates();
        self.settle_states();
        let question = contents.question.as_ref();
        let shown = self.display_options();
        let kind = report.kind.map_or("", EvidenceKind::as_str);
        let warnings: String = report
            .warnings
            .iter()
            .map(|warning| format!("<p class=\"deny\">{}</p>", safe(warning)))
            .collect();

        [
            format!(
                "<article><h1>{}</h1><p class=\"note\">{} ({kind})</p>",
                summary::title(report, question),
                safe(name)
            ),
            summary::badges(report, question, self.tally.entries == 0),
            self.summary.paragraph(report, question, shown),
            warnings,
            basis::section(report),
            self.render_tables(shown, payloads, &contents.rules),
            self.lineage(),
            self.tally.mapping(&self.findings, &contents.rules),
            appendix::appendix(report),
            "</article>\n".to_owned(),
        ]
        .concat()
    }

    /// Renders an audit. The evidence for a control also gets a timeline, if it has every event or
    /// their content.
    fn audit_article(
        mut self,
        name: &str,
        report: &Report,
        audit: &Audit,
        payloads: Option<&DisclosedPayloads<'_>>,
    ) -> String {
        self.merge_duplicates();
        self.settle_states();
        let has_timeline = !audit.scope().pack
            && !self.rows.is_empty()
            && (audit.has_every_event() || payloads.is_some());
        let timeline = has_timeline.then(|| {
            timeline::timeline(&self.rows, self.omitted, self.display_options(), payloads)
        });

        // The audit's own article shows its caveats, and what is unproven.
        let caveats = audit.caveats();
        let warnings: String = report
            .warnings
            .iter()
            .filter(|warning| !caveats.contains(warning))
            .map(|warning| format!("<p class=\"deny\">{}</p>", whole(&sentence(warning))))
            .collect();
        let unproven = report.facts.iter().filter(|fact| fact.name == UNPROVEN);
        let doubts: Vec<_> = unproven.map(|fact| fact.value.as_str()).collect();

        format!(
            "<article><p class=\"note\"><span class=\"verdict good\">Integrity: \
             verified</span>Rebuilt from the entries of {}</p>{warnings}{}{}{}</article>\n",
            safe(name),
            audit.article(&basis::section(report), &doubts),
            timeline.unwrap_or_default(),
            appendix::appendix(report)
        )
    }

    fn display_options(&self) -> DisplayOptions {
        let sessions: BTreeSet<_> = self
            .rows
            .iter()
            .map(|row| row.session.as_str())
            .filter(|session| !session.is_empty())
            .collect();
        DisplayOptions {
            sessions: sessions.len() > 1,
            issuers: self.summary.has_issuers(),
        }
    }

    /// Renders denials, timeline and findings; empty if there are no entries.
    fn render_tables(
        &self,
        options: DisplayOptions,
        payloads: Option<&DisclosedPayloads<'_>>,
        rules: &RuleHistory,
    ) -> String {
        if self.rows.is_empty() {
            return String::new();
        }
        [
            self.findings.denials(options, rules),
            timeline::timeline(&self.rows, self.omitted, options, payloads),
            self.findings.by_rule(rules),
        ]
        .concat()
    }

    fn lineage(&self) -> String {
        let picture = self.picture.draw();
        if picture.is_empty() {
            picture
        } else {
            format!(
                "<h2>Lineage</h2><p class=\"note\">From left to right: users and agents; \
                 sessions; tools and credentials; resources and systems.</p>{picture}\n"
            )
        }
    }
}

/// Returns whether an entry is a connector's coverage annotation. Those appear in the summary
/// paragraph instead.
fn is_about_watching(entry: &LogEntry) -> bool {
    match entry.event.as_ref().and_then(|event| event.body.as_ref()) {
        Some(EventBody::Annotation(annotation)) => Watch::from_annotation(annotation).is_some(),
        _ => false,
    }
}
