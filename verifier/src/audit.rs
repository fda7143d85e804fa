//! Audit packs, and the evidence for one control: the model of a tenant's verified record, as
//! tables, figures and a report.
//!
//! Invariant: the tables depend on the file alone, and not on the policy or the clock. They are
//! layouts 2 to 6 of docs/reference/formats.md, section 22.7, and a verifier compares them byte for byte.
//! Figures and the report are in no file, and may change freely.

mod builder;
mod concerns;
mod extent;
mod figures;
mod folded;
mod layout;
mod layout2;
mod layout3;
mod layout4;
mod layout5;
mod layout6;
mod plain_calls;
mod reach;
mod relations;
mod report;
mod sample;
mod settings;
mod tables;
mod targets;

use proofline_proofs::{EntryIndex, EventRun, LogSegment, RecordProof, TreeSize};
use proofline_proto::v1;

pub(crate) use self::builder::AuditBuilder;
pub use self::figures::Figure;
pub use self::layout::AUDIT_LAYOUT;
pub(crate) use self::layout::Difference;
pub(crate) use self::report::STYLE;
use self::sample::SampledAction;
use self::tables::{CallRows, ChangeRows, time};
use crate::control::{Control, Topic};
use crate::layout1::period;
use crate::model::{
    Agents, Approvals, Containments, ErasureRequests, Gap, Grants, Incident, Incidents, Quantities,
    ReachTally, RuleHistory, released,
};

/// The tables and figures of an audit pack, or of the evidence for one control, rebuilt from the
/// verified entries of its file.
#[derive(Clone, Debug, Default)]
pub struct Audit {
    scope: v1::AuditScope,
    query: v1::TenantQuery,
    controls: Vec<Control>,
    topics: Vec<Topic>,
    proof: RecordProof,
    coverage: proofline_proofs::RelationCoverage,
    exported_unix_ns: u64,

    rules: RuleHistory,
    grants: Grants,
    agents: Agents,
    approvals: Approvals,
    containments: Containments,
    incidents: Incidents,
    /// Only in layout 2.
    reach: ReachTally,
    /// From layout 3 on.
    relations: relations::Relations,
    reaches: reach::WalkedReaches,
    /// From layout 5 on.
    folded: folded::FoldedCalls,
    /// The calls that `folded` leaves out.
    plain: plain_calls::PlainCalls,
    settings: settings::Settings,
    erasures: ErasureRequests,
    /// Only in a pack, from layout 3 on.
    targets: targets::TargetLogs,
    gaps: Vec<Gap>,
    calls: CallRows,
    changes: ChangeRows,
    sample: Vec<SampledAction>,
    population: u64,

    /// The origin of the ledger's first log.
    ledger: String,
    /// When the oldest log of the file began.
    founded_unix_ns: u64,
    /// The highest that an entry of the file shows.
    apply_version: u32,
    has_own_entry: bool,
    has_collector: bool,
    /// Whether the ledger knew products at the end of the period.
    has_products: bool,
    /// The entries that the tables are about.
    evidence: Vec<EntryIndex>,
    with_content: Vec<EntryIndex>,
    /// The period's entries, apart from the events that the proof counts.
    uncounted: Vec<EventRun>,
}

impl Audit {
    /// Says what the file is about, as in "Audit pack of tenant acme, 2026-Q4".
    pub fn title(&self) -> String {
        let subject = if self.scope.pack {
            "Audit pack".to_owned()
        } else {
            format!("Evidence for {}", self.scope.controls.join(", "))
        };

        let title = format!("{subject} of tenant {}", self.query.tenant_id);
        match period::name(&self.query) {
            Some(name) => format!("{title}, {name}"),
            None => title,
        }
    }

    /// Describes the bounds of the period. One without an end stops where the evidence does.
    pub fn period(&self) -> String {
        let bounds = period::bounds(&self.query);
        if self.has_end() {
            bounds
        } else {
            format!("{bounds}, through {}", time(self.proof.covered_unix_ns))
        }
    }

    /// Returns what the file is about.
    pub fn scope(&self) -> &v1::AuditScope {
        &self.scope
    }

    /// Returns the part of the period in each log of the file.
    pub fn segments(&self) -> &[LogSegment] {
        &self.proof.segments
    }

    /// Returns the state commitment of the newest log, and the size that it covers.
    pub fn commitment(&self) -> Option<(EntryIndex, TreeSize)> {
        self.proof.commitment
    }

    /// Returns the number of pages in the file.
    pub fn pages(&self) -> u64 {
        self.proof.pages
    }

    /// Returns the number of entries that are evidence, apart from those that only support a proof.
    pub fn evidence_entries(&self) -> u64 {
        self.evidence.len() as u64
    }

    /// Returns the number of calls that the sample is drawn from.
    pub fn population(&self) -> u64 {
        self.population
    }

    pub(crate) fn sampled(&self) -> usize {
        self.sample.len()
    }

    /// Returns the entries whose content belongs in the file: the chains of a pack's sample, or the
    /// evidence for a control.
    pub fn entries_with_content(&self) -> &[EntryIndex] {
        if self.scope.pack {
            &self.with_content
        } else {
            &self.evidence
        }
    }

    /// Returns whether the tables have nothing, apart from gaps that no entry reports.
    pub fn is_empty(&self) -> bool {
        let topics = self.topics.iter().filter(|topic| **topic != Topic::Gaps);
        self.evidence.is_empty()
            && topics
                .flat_map(|topic| self.tables_of(*topic))
                .all(|table| table.rows.is_empty())
    }

    /// Returns the name and the content of each table, in the layout of the file. One of layout 1
    /// gets those of layout 2.
    pub fn members(&self) -> impl Iterator<Item = (String, String)> {
        let of_topics = self.topics.iter().flat_map(|topic| self.tables_of(*topic));
        let sample = self
            .scope
            .sample
            .iter()
            .map(|_| self.amended(sample::table(&self.sample)));
        of_topics
            .chain(sample)
            .chain(self.further_tables())
            .map(|table| (table.path(), table.csv()))
            .chain(self.call_files())
    }

    /// Returns the activations in the file that hold exceptions of other tenants.
    pub fn foreign_exceptions(&self) -> Vec<u64> {
        self.rules.with_exceptions_of_others(&self.query.tenant_id)
    }

    /// Returns a file for each rule set of the period, named after the entry that activated it.
    pub(crate) fn rule_files(&self) -> impl Iterator<Item = (String, String)> {
        let texts = self.rules.texts_since(self.proof.context.start.index);
        texts.map(|(entry, text)| (format!("rules/{entry}.cedar"), text.to_owned()))
    }

    pub(crate) fn proof(&self) -> &RecordProof {
        &self.proof
    }

    /// Returns whether the file holds every event of the period.
    pub(crate) fn has_every_event(&self) -> bool {
        self.topics.contains(&Topic::Events)
    }

    /// Returns all entries of the period that the file has or counts.
    pub(crate) fn dated_entries(&self) -> Vec<EventRun> {
        [self.proof.context.events.as_slice(), &self.uncounted].concat()
    }

    fn has_end(&self) -> bool {
        self.query.to_unix_ns != 0 || self.query.to_index != 0
    }

    /// Returns the time up to which the file covers the period.
    fn end_ns(&self) -> u64 {
        self.proof.context.end.unix_ns
    }

    /// Returns the incidents that were open at some time in the period.
    fn open_incidents(&self) -> Vec<&Incident> {
        self.incidents.since(self.proof.context.start.index)
    }

    /// Returns how the layout counts what an event reports.
    fn quantities(&self) -> fn(&v1::event::Body) -> Quantities {
        if self.has(Difference::OnlyPaymentsCount) {
            Quantities::from_body
        } else {
            released::stated_quantities
        }
    }
}
