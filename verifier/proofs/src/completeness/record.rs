//! Verifies a tenant's record: that it has every entry of some kinds in a period, the counts of its
//! activity, and its sample.
//!
//! Implements docs/reference/formats.md, sections 22.2 to 22.4. Invariant: the period's edges, the
//! counts and the sample are computed here from proven entries and list positions. What no list or
//! unbroken stretch proves is named as unproven, never assumed.

mod context;
mod error;
mod log;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use proofline_proto::logs;
use proofline_proto::v1::{self, Dimension, EntryKind};

pub use self::context::{RecordContext, RelationCoverage};
pub(crate) use self::error::RecordError;
use self::log::LogRecord;
pub use self::log::{ActivityTally, EventRun, Moment, Placement};
use super::entry_kinds::ALL_TENANTS;
use super::fault::{AnswerError, AnswerFault};
use super::key::EntryKey;
use super::page_entries::AnswerEntry;
use super::sample::sample_positions;
use super::segment::LogSegment;
use crate::coordinate::{EntryIndex, TreeSize};
use crate::entry::LogEntry;
use crate::trust::VerifiedCheckpoint;

/// A part of the log whose entries are not proven to be all in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unproven {
    /// Entries from before apply version 3, with the commit time of the entry that follows them, if
    /// the file has it.
    Unkeyed {
        indexes: Range<u64>,
        until_unix_ns: Option<u64>,
    },
    /// A log that is not in the file.
    Log(u32),
}

/// The loss of a majority during the period.
#[derive(Clone, Debug, PartialEq)]
pub struct PeriodLoss {
    pub loss: v1::Loss,
    /// The commit time of the last surviving entry that the file has.
    pub since_unix_ns: u64,
}

/// What a record proves.
#[derive(Clone, Debug, Default)]
pub struct RecordProof {
    /// For each log of the file, the part of the period that is in it.
    pub segments: Vec<LogSegment>,
    /// The newest log's commitment, and the size that it covers.
    pub commitment: Option<(EntryIndex, TreeSize)>,
    pub pages: u64,
    /// Whether the record covers an entry that is after the period.
    pub reaches_end: bool,
    /// The commit time of the last entry that it covers.
    pub covered_unix_ns: u64,
    /// What is unproven in the period, before it, and after it.
    pub unproven: Vec<Unproven>,
    pub unproven_before: Vec<Unproven>,
    pub unproven_after: Vec<Unproven>,
    pub losses: Vec<PeriodLoss>,
    /// The repairs of time that the file shows, oldest first.
    pub misdated: Vec<v1::MisdatedStretch>,
    /// The commit time of the first entry after the period, if that is in the newest log.
    pub next_unix_ns: Option<u64>,
    /// The period's events by activity. It includes the node's own counts for what is unproven.
    pub activity: BTreeMap<String, ActivityTally>,
    /// The period's events that no activity counts.
    pub other_events: u64,
    /// The period's actions that are proven to exist.
    pub actions: u64,
    /// Those of them that the sample is drawn from.
    pub population: u64,
    /// The position in the population, and the index, of each sampled action.
    pub sample: Vec<(u64, EntryIndex)>,
    /// What it proves beyond its query. Clones share it, because it grows with the period.
    pub context: Arc<RecordContext>,
}

/// Verifies a record page by page, over the logs in their order.
#[derive(Debug)]
pub(crate) struct RecordVerifier<'a> {
    query: &'a v1::TenantQuery,
    repairs: Vec<v1::MisdatedStretch>,
    logs: Vec<LogRecord>,
    pages: u64,
}

/// One log's share of a population.
enum Stratum<'a> {
    Entries(Vec<u64>),
    Listed(&'a LogRecord, Range<u64>),
}

impl<'a> RecordVerifier<'a> {
    pub(crate) fn new(query: &'a v1::TenantQuery) -> Self {
        Self {
            query,
            repairs: Vec::new(),
            logs: Vec::new(),
            pages: 0,
        }
    }

    /// Applies the repairs of time that the file's own genesis entries show. The tables must not
    /// depend on the reader's policy.
    pub(crate) fn after_repairs(self, repairs: Vec<v1::MisdatedStretch>) -> Self {
        Self { repairs, ..self }
    }

    /// Verifies the next page under the checkpoint of its log, which came in `note`, and returns
    /// its entries.
    pub(crate) fn push(
        &mut self,
        page: &v1::LineagePage,
        reported: Vec<v1::ActivityCount>,
        checkpoint: &VerifiedCheckpoint,
        note: &[u8],
    ) -> Result<Vec<AnswerEntry>, RecordError> {
        if self
            .logs
            .last()
            .is_none_or(|last| last.checkpoint.log() < checkpoint.log())
        {
            let misdated =
                v1::MisdatedStretch::for_log(checkpoint.log(), self.repairs.iter().copied());
            self.logs.push(LogRecord::new(
                checkpoint,
                note,
                page.commitment_index,
                misdated,
            ));
        }
        let log = self.logs.last_mut().ok_or(RecordError::CutShort(0))?;
        let entries = log.push(page, self.pages, self.query)?;
        log.reported_activity.extend(reported);
        self.pages += 1;
        Ok(entries)
    }

    /// Checks the lists, and returns what they prove. `newest` is the newest log that the file has
    /// a checkpoint of.
    pub(crate) fn finish(
        self,
        newest: u32,
        sample: Option<&v1::AuditSample>,
    ) -> Result<(RecordProof, RelationCoverage), RecordError> {
        if self
            .logs
            .last()
            .is_none_or(|last| last.checkpoint.log() != newest)
        {
            return Err(RecordError::CutShort(newest));
        }
        if sample.is_some_and(|sample| sample.seed.is_empty() || !self.query.activity) {
            return Err(RecordError::SampleUncounted);
        }

        let period = self.period();
        let sample_end = sample
            .map(|sample| sample.before_index)
            .filter(|index| *index != 0)
            .unwrap_or(u64::MAX);
        let mut proof = RecordProof {
            pages: self.pages,
            misdated: self.repairs.clone(),
            ..RecordProof::default()
        };
        let mut strata = Vec::new();

        for number in 0..=newest {
            let Some(log) = self.logs.iter().find(|log| log.checkpoint.log() == number) else {
                proof.add_missing_log(number, &period);
                continue;
            };

            // From apply version 3 on, entries carry their kinds as keys, and the lists prove that
            // none is missing. Before that, only an unbroken run of entries proves it.
            let covered = self.covered(log, newest)?;
            let keyed = log.kinds_from.unwrap_or(covered.end).min(covered.end)..covered.end;
            self.check_kinds(log, &period, &keyed)?;
            let unkeyed = proof.add_unkeyed(log, &period, covered.start..keyed.start);

            if self.query.activity {
                let window = overlap(&period, &keyed);
                self.add_activity(&mut proof, log, &window)?;
                let actions = unkeyed
                    .iter()
                    .flat_map(|window| log.entries_in(window))
                    .filter(|entry| entry.is(EntryKind::Action));
                proof.actions += actions.clone().count() as u64
                    + self.count(log, EntryKind::Action, &window)?.count() as u64;
                strata.push(Stratum::Entries(
                    actions
                        .map(|entry| entry.index)
                        .filter(|index| *index < sample_end)
                        .collect(),
                ));
                strata.push(Stratum::Listed(
                    log,
                    self.count(log, EntryKind::Action, &overlap(&window, &(0..sample_end)))?,
                ));
            }
            proof.add_log(log, &period, &covered);
        }

        let (context, coverage) = self.context(&proof, &period, newest)?;
        proof.context = Arc::new(context);
        if let Some(sample) = sample {
            self.draw(&mut proof, sample, &strata)?;
        }
        Ok((proof, coverage))
    }

    /// Returns the narrowest window that the entries in the file prove to hold the period.
    fn period(&self) -> Range<u64> {
        // Commit times never decrease within a log, so an entry from before the period proves the
        // same of all earlier ones, and an entry from after it of all later ones.
        let entries = || self.logs.iter().flat_map(|log| &log.entries);
        let from = entries()
            .rfind(|entry| entry.placement == Placement::Before)
            .map_or(0, |entry| entry.index + 1)
            .max(self.query.from_index);
        let after = entries()
            .find(|entry| entry.placement == Placement::After)
            .map(|entry| entry.index);

        let to = after
            .into_iter()
            .chain(Some(self.query.to_index).filter(|index| *index != 0))
            .min()
            .unwrap_or(u64::MAX);
        from..to.max(from)
    }

    /// Returns the indexes of a log that its pages speak for. A log with a successor must be
    /// covered to its end.
    fn covered(&self, log: &LogRecord, newest: u32) -> Result<Range<u64>, RecordError> {
        let (number, size) = (log.checkpoint.log(), log.checkpoint.size);
        let fault = |fault| {
            RecordError::Page(AnswerError {
                page: self.pages.saturating_sub(1),
                fault,
            })
        };

        // Without its last page, a log could lack any of its lists.
        if !log.has_ended {
            return Err(RecordError::CutShort(number));
        }
        // The genesis names the first apply version, which decides whether the entries have lists.
        if log
            .entries
            .first()
            .is_none_or(|first| first.index != logs::first(number))
        {
            return Err(RecordError::NoGenesis(number));
        }

        let reach = log.kinds_from.map_or(size.0, |first| {
            log.commitment
                .map_or(first, |commitment| commitment.size.0.max(first))
        });

        if number == newest {
            return Ok(logs::first(number)..reach);
        }

        // An earlier log must reach the end that the policy pins. An older checkpoint or commitment
        // would hide its last entries.
        let end = log
            .checkpoint
            .end
            .ok_or_else(|| fault(AnswerFault::EndUnknown(number)))?;
        if end.size() != size || reach < end.window_end(true) {
            return Err(fault(AnswerFault::LogCut(number)));
        }
        Ok(logs::first(number)..end.window_end(true))
    }

    /// Checks that the file has every keyed entry of the wanted kinds.
    fn check_kinds(
        &self,
        log: &LogRecord,
        period: &Range<u64>,
        keyed: &Range<u64>,
    ) -> Result<(), RecordError> {
        for kind in self.query.kinds() {
            // Changes and incidents are needed from the start of the log, and reviews up to its
            // end.
            let window = match kind {
                EntryKind::Change | EntryKind::Incident => 0..period.end,
                EntryKind::Review => period.start..u64::MAX,
                _ => period.clone(),
            };
            let window = overlap(&window, keyed);
            if window.is_empty() {
                continue;
            }

            for tenant in [self.query.tenant_id.as_str(), ALL_TENANTS] {
                let key = kind_key(tenant, kind);
                log.positions(&key, &window)?
                    .try_for_each(|position| log.listed(&key, position).map(drop))?;
            }
        }
        Ok(())
    }

    /// Returns the positions in the tenant's list of a kind that fall in a window. Their number is
    /// proven without the entries themselves.
    fn count(
        &self,
        log: &LogRecord,
        kind: EntryKind,
        window: &Range<u64>,
    ) -> Result<Range<u64>, RecordError> {
        if window.is_empty() {
            Ok(0..0)
        } else {
            log.positions(&kind_key(&self.query.tenant_id, kind), window)
        }
    }

    /// Counts the keyed events by activity. The first and the last event are in the file, which
    /// proves that all are in the period.
    fn add_activity(
        &self,
        proof: &mut RecordProof,
        log: &LogRecord,
        window: &Range<u64>,
    ) -> Result<(), RecordError> {
        let events = self.count(log, EntryKind::Event, window)?;
        for edge in [events.clone().next(), events.clone().next_back()]
            .into_iter()
            .flatten()
        {
            log.listed(&kind_key(&self.query.tenant_id, EntryKind::Event), edge)?;
        }

        // Every event has exactly one activity. What the activities in the file do not account for
        // is reported as other events, so leaving one out cannot lower the total.
        let mut left = events.end - events.start;
        for key in log.activities() {
            let positions = log.positions(key, window)?;
            let Some(last) = positions.clone().next_back() else {
                continue;
            };
            let last = log.listed(key, last)?;
            let events = positions.end - positions.start;
            left = left
                .checked_sub(events)
                .ok_or(RecordError::TooManyEvents(log.checkpoint.log()))?;
            proof
                .activity
                .entry(key.value.clone())
                .or_default()
                .add(ActivityTally {
                    events,
                    last_index: last.index,
                    last_unix_ns: last.unix_ns,
                });
        }
        proof.other_events += left;
        Ok(())
    }

    /// Draws the sample again from the proven population. Every chosen action must be in the file,
    /// which rules out an exporter picking its own.
    fn draw(
        &self,
        proof: &mut RecordProof,
        sample: &v1::AuditSample,
        strata: &[Stratum<'_>],
    ) -> Result<(), RecordError> {
        let size = |stratum: &Stratum<'_>| match stratum {
            Stratum::Entries(indexes) => indexes.len() as u64,
            Stratum::Listed(_, positions) => positions.end - positions.start,
        };
        proof.population = strata.iter().map(size).sum();

        let key = kind_key(&self.query.tenant_id, EntryKind::Action);
        let mut chosen = sample_positions(
            &self.query.tenant_id,
            &sample.seed,
            proof.population,
            sample.size,
        )
        .into_iter()
        .peekable();

        let mut first = 0;
        for stratum in strata {
            while let Some(position) = chosen.next_if(|position| *position < first + size(stratum))
            {
                let index = match stratum {
                    Stratum::Entries(indexes) => usize::try_from(position - first)
                        .ok()
                        .and_then(|offset| indexes.get(offset))
                        .copied(),
                    Stratum::Listed(log, positions) => {
                        Some(log.listed(&key, positions.start + position - first)?.index)
                    }
                };
                proof
                    .sample
                    .extend(index.map(|index| (position, EntryIndex(index))));
            }
            first += size(stratum);
        }
        Ok(())
    }
}

impl RecordProof {
    fn add_missing_log(&mut self, number: u32, period: &Range<u64>) {
        let list = if logs::first(number + 1) <= period.start {
            &mut self.unproven_before
        } else if logs::first(number) >= period.end {
            &mut self.unproven_after
        } else {
            &mut self.unproven
        };
        list.push(Unproven::Log(number));
    }

    /// Judges a log's entries from before apply version 3. Returns those of the period, if the file
    /// has all of them.
    fn add_unkeyed(
        &mut self,
        log: &LogRecord,
        period: &Range<u64>,
        unkeyed: Range<u64>,
    ) -> Option<Range<u64>> {
        let unproven = |window: &Range<u64>| {
            let until_unix_ns = log
                .entries_in(&(window.end..u64::MAX))
                .first()
                .map(|next| next.unix_ns);
            (!log.is_whole(window)).then(|| Unproven::Unkeyed {
                indexes: window.clone(),
                until_unix_ns,
            })
        };
        self.unproven_before
            .extend(unproven(&overlap(&(0..period.start), &unkeyed)));

        let window = overlap(period, &unkeyed);
        let Some(gap) = unproven(&window) else {
            log.counted_activity.iter().for_each(|(name, tally)| {
                self.activity.entry(name.clone()).or_default().add(*tally)
            });
            return Some(window);
        };

        // With entries missing, only the node's own counts are left, and they are unproven.
        self.unproven.push(gap);
        for &v1::ActivityCount {
            ref activity,
            events,
            last_index,
            last_unix_ns,
        } in &log.reported_activity
        {
            self.activity
                .entry(activity.clone())
                .or_default()
                .add(ActivityTally {
                    events,
                    last_index,
                    last_unix_ns,
                });
        }
        None
    }

    fn add_log(&mut self, log: &LogRecord, period: &Range<u64>, covered: &Range<u64>) {
        let is_in_period = |loss: &&v1::Loss| period.start <= loss.size && loss.size < period.end;
        let since_unix_ns = self.covered_unix_ns;
        self.losses.extend(
            log.loss_before
                .iter()
                .filter(is_in_period)
                .map(|loss| PeriodLoss {
                    loss: loss.clone(),
                    since_unix_ns,
                }),
        );

        let window = overlap(period, covered);
        self.segments.push(LogSegment {
            is_unsigned: log.is_unsigned,
            passes_end: log
                .checkpoint
                .end
                .is_some_and(|end| period.start <= end.size().0 && end.size().0 < period.end),
            ..LogSegment::new(
                &log.checkpoint,
                EntryIndex(window.start),
                EntryIndex(window.end),
            )
        });

        self.commitment = log
            .commitment
            .map(|commitment| (commitment.index, commitment.size));
        self.reaches_end = period.end <= covered.end;
        self.next_unix_ns = log
            .entries
            .iter()
            .find(|entry| entry.index == period.end)
            .map(|entry| entry.unix_ns);
        let latest = |unix_ns| {
            log.misdated
                .map_or(unix_ns, |stretch| stretch.latest(unix_ns))
        };
        self.covered_unix_ns = log
            .entries_in(covered)
            .last()
            .map_or(self.covered_unix_ns, |last| latest(last.unix_ns));
    }

    /// Returns where an entry is, relative to the period.
    pub fn placement(&self, entry: &LogEntry, query: &v1::TenantQuery) -> Placement {
        Placement::from_entry(entry, query, self.misdated_in(logs::log_of(entry.index.0)))
    }

    /// Returns the earliest time at which an entry may have been written.
    pub fn earliest(&self, entry: &LogEntry) -> u64 {
        let misdated = self.misdated_in(logs::log_of(entry.index.0));
        misdated
            .map_or(u64::MAX, |stretch| stretch.after_unix_ns)
            .min(entry.committed_unix_ns)
    }

    /// Returns the entries of a log whose commit times are wrong.
    pub fn misdated_in(&self, log: u32) -> Option<v1::MisdatedStretch> {
        v1::MisdatedStretch::for_log(log, self.misdated.iter().copied())
    }
}

/// Returns the part of a window that is within `bounds`; if there is none, an empty window within
/// them.
fn overlap(window: &Range<u64>, bounds: &Range<u64>) -> Range<u64> {
    let end = window.end.max(bounds.start).min(bounds.end);
    window.start.max(bounds.start).min(end)..end
}

fn kind_key(tenant: &str, kind: EntryKind) -> EntryKey {
    EntryKey {
        dimension: Dimension::Kind,
        tenant_id: tenant.to_owned(),
        value: kind.label().to_owned(),
    }
}
