//! What the pages of one log prove: its entries in the file, and the known positions of each list.

use std::collections::BTreeMap;
use std::ops::Range;

use proofline_proto::feature::Feature;
use proofline_proto::v1::{self, Dimension, EntryKind, command::Action, entry_core::Body};

use super::error::RecordError;
use crate::completeness::answer::verify_included_entries;
use crate::completeness::batch_parts;
use crate::completeness::entry_kinds::{ALL_TENANTS, EntryKinds, action_of, activity_of};
use crate::completeness::fault::{AnswerError, AnswerFault};
use crate::completeness::key::EntryKey;
use crate::completeness::key_range::ListRange;
use crate::completeness::page_entries::{AnswerEntry, Commitment, CommitmentError};
use crate::coordinate::EntryIndex;
use crate::entry::LogEntry;
use crate::trust::VerifiedCheckpoint;

/// Where an entry is, relative to the period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    Before,
    Within,
    After,
}

impl Placement {
    /// A misdated entry is within every period that it may be of.
    pub(crate) fn from_entry(
        entry: &LogEntry,
        query: &v1::TenantQuery,
        misdated: Option<v1::MisdatedStretch>,
    ) -> Self {
        let index = entry.index.0;
        let unix_ns = entry.committed_unix_ns;
        let (from_unix_ns, to_unix_ns) = match misdated {
            Some(stretch) => stretch.widen(query.from_unix_ns, query.to_unix_ns),
            None => (query.from_unix_ns, query.to_unix_ns),
        };

        if index < query.from_index || unix_ns < from_unix_ns {
            Self::Before
        } else if (query.to_index != 0 && index >= query.to_index)
            || (to_unix_ns != 0 && unix_ns >= to_unix_ns)
        {
            Self::After
        } else {
            Self::Within
        }
    }
}

/// The events of one activity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ActivityTally {
    pub events: u64,
    pub last_index: u64,
    pub last_unix_ns: u64,
}

impl ActivityTally {
    /// Adds the events of another tally.
    pub fn add(&mut self, other: Self) {
        self.events = self.events.saturating_add(other.events);
        (self.last_index, self.last_unix_ns) =
            (self.last_index, self.last_unix_ns).max((other.last_index, other.last_unix_ns));
    }
}

/// A position in the log, with its commit time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// The index.
    pub index: u64,
    /// Nanoseconds since the Unix epoch.
    pub unix_ns: u64,
}

impl Moment {
    /// Returns when an entry was committed.
    pub fn from_entry(entry: &LogEntry) -> Self {
        Self {
            index: entry.index.0,
            unix_ns: entry.committed_unix_ns,
        }
    }
}

/// Events that a list counts, with the bounds that the entries around them give.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventRun {
    /// How many there are.
    pub events: u64,
    /// None of them is earlier.
    pub first: Moment,
    /// None of them is later.
    pub last: Moment,
}

impl EventRun {
    /// Returns the run of one known event.
    pub fn single(at: Moment) -> Self {
        Self {
            events: 1,
            first: at,
            last: at,
        }
    }
}

/// What is kept of an entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct KnownEntry {
    pub(super) index: u64,
    pub(super) unix_ns: u64,
    pub(super) placement: Placement,
    /// A bit for each kind.
    kinds: u32,
    is_of_all_tenants: bool,
}

impl KnownEntry {
    pub(super) fn moment(&self) -> Moment {
        Moment {
            index: self.index,
            unix_ns: self.unix_ns,
        }
    }

    pub(super) fn is(&self, kind: EntryKind) -> bool {
        self.kinds & (1 << kind as u32) != 0
    }
}

#[derive(Debug)]
struct KnownList {
    count: u64,
    /// Ascending.
    positions: Vec<u64>,
    /// The index at each of them.
    indexes: Vec<u64>,
}

#[derive(Debug)]
pub(super) struct LogRecord {
    pub(super) checkpoint: VerifiedCheckpoint,
    note: Vec<u8>,
    pages: u64,
    pub(super) has_ended: bool,
    pub(super) is_unsigned: bool,
    commitment_index: u64,
    pub(super) commitment: Option<Commitment>,
    /// The first entry that carries its kinds as keys, if the file shows one.
    pub(super) kinds_from: Option<u64>,
    /// The first entry from which a blocked call that ran gets a finding, if the file shows one.
    pub(super) outcomes_judged_from: Option<u64>,
    /// The same for decisions that state their relations.
    pub(super) relations_from: Option<u64>,
    /// How the log before this one ended, if by a loss.
    pub(super) loss_before: Option<v1::Loss>,
    pub(super) misdated: Option<v1::MisdatedStretch>,
    pub(super) entries: Vec<KnownEntry>,
    lists: BTreeMap<EntryKey, KnownList>,
    /// The activities of the period's events before `kinds_from`, as counted here and as the node
    /// reports them.
    pub(super) counted_activity: BTreeMap<String, ActivityTally>,
    pub(super) reported_activity: Vec<v1::ActivityCount>,
    /// Those events, each with its activity.
    pub(super) unkeyed_events: Vec<(String, Moment)>,
    /// The activity of each later event, in log order, by its number in `activity_numbers`.
    event_activities: Vec<(u64, usize)>,
    activity_numbers: BTreeMap<String, usize>,
}

impl LogRecord {
    pub(super) fn new(
        checkpoint: &VerifiedCheckpoint,
        note: &[u8],
        commitment_index: u64,
        misdated: Option<v1::MisdatedStretch>,
    ) -> Self {
        // A log that ended in a loss may have no commitment that covers its last entries. The
        // policy then pins the root of its map.
        let map_of_loss = checkpoint
            .end
            .filter(|end| end.size() == checkpoint.size && commitment_index == checkpoint.size.0);
        let commitment = map_of_loss
            .and_then(|end| end.map_root)
            .map(|map_root| Commitment {
                index: EntryIndex(commitment_index),
                size: checkpoint.size,
                map_root,
            });

        Self {
            checkpoint: checkpoint.clone(),
            note: note.to_vec(),
            pages: 0,
            has_ended: false,
            is_unsigned: false,
            commitment_index,
            commitment,
            kinds_from: None,
            outcomes_judged_from: None,
            relations_from: None,
            loss_before: None,
            misdated,
            entries: Vec::new(),
            lists: BTreeMap::new(),
            counted_activity: BTreeMap::new(),
            reported_activity: Vec::new(),
            unkeyed_events: Vec::new(),
            event_activities: Vec::new(),
            activity_numbers: BTreeMap::new(),
        }
    }

    /// Verifies the log's next page, which is page `number` of the file, and returns its entries.
    pub(super) fn push(
        &mut self,
        page: &v1::LineagePage,
        number: u64,
        query: &v1::TenantQuery,
    ) -> Result<Vec<AnswerEntry>, RecordError> {
        let page_error = |fault: AnswerFault| {
            RecordError::Page(AnswerError {
                page: number,
                fault,
            })
        };

        // These rule out a page that is out of place, an entry that is not in the log, and an event
        // without a signed batch.
        self.check_order(page).map_err(page_error)?;
        let included = verify_included_entries(page, &self.checkpoint).map_err(page_error)?;
        batch_parts::verify(
            included.values().map(|included| &included.entry),
            page,
            &self.checkpoint,
        )
        .map_err(|error| page_error(error.into()))?;

        for (parsed, exact) in included.values().zip(&page.entries) {
            self.add_entry(&parsed.entry, &exact.entry, query)?;
            if self.commitment_index != 0 && exact.index == self.commitment_index {
                self.commitment = Some(
                    Commitment::read(parsed.entry.index, Some(&parsed.entry))
                        .map_err(|error| page_error(error.into()))?,
                );
            }
        }

        // Each range is proven against the commitment here. Whether the ranges cover the period can
        // be decided only after the last page.
        for range in &page.ranges {
            let commitment = self.commitment.ok_or_else(|| {
                page_error(CommitmentError::Missing(EntryIndex(self.commitment_index)).into())
            })?;
            let parsed = ListRange::verify_map(range, &commitment.map_root)
                .map_err(|error| page_error(error.into()))?;
            parsed
                .verify_list(&range.range_path, commitment.size.0)
                .map_err(|error| page_error(error.into()))?;
            self.add_range(parsed.key, range, &query.tenant_id)?;
        }

        self.pages += 1;
        self.has_ended = page.last;
        self.is_unsigned |= page.unsigned;
        Ok(included.into_values().collect())
    }

    fn check_order(&self, page: &v1::LineagePage) -> Result<(), AnswerFault> {
        if self.has_ended {
            Err(AnswerFault::BehindLast)
        } else if page.number != self.pages {
            Err(AnswerFault::Number(page.number))
        } else if page.checkpoint != self.note {
            Err(AnswerFault::OtherAnswer("checkpoint"))
        } else if page.commitment_index != self.commitment_index {
            Err(AnswerFault::OtherAnswer("commitment"))
        } else if page.question.is_some() {
            Err(AnswerFault::OtherAnswer("question"))
        } else {
            Ok(())
        }
    }

    fn add_entry(
        &mut self,
        entry: &LogEntry,
        exact: &[u8],
        query: &v1::TenantQuery,
    ) -> Result<(), RecordError> {
        let index = entry.index.0;
        let unix_ns = entry.committed_unix_ns;

        // The period's edges and the binary searches rely on this order, across pages too.
        if self
            .entries
            .last()
            .is_some_and(|last| last.index >= index || last.unix_ns > unix_ns)
        {
            return Err(RecordError::Order(entry.index));
        }

        // A record is handed to one tenant's auditor, and must disclose no entry of another.
        let EntryKinds { tenant, kinds } = EntryKinds::from_entry(entry, exact);
        let is_of_all_tenants = tenant.as_deref() == Some(ALL_TENANTS);
        if tenant.is_some_and(|tenant| tenant != query.tenant_id) && !is_of_all_tenants {
            return Err(RecordError::OtherTenant(entry.index));
        }

        let version = match (&entry.body, action_of(entry)) {
            (Body::Genesis(genesis), _) => {
                self.loss_before = genesis
                    .predecessor
                    .as_ref()
                    .and_then(|predecessor| predecessor.loss());
                genesis.apply_version
            }
            (_, Some(Action::RaiseApplyVersion(raise))) => raise.to,
            _ => 0,
        };
        self.kinds_from = self
            .kinds_from
            .or(Feature::EntryKinds.is_in(version).then_some(index));
        self.relations_from = self
            .relations_from
            .or(Feature::Relations.is_in(version).then_some(index));
        self.outcomes_judged_from = self
            .outcomes_judged_from
            .or(Feature::RanDespiteBlock.is_in(version).then_some(index));

        let placement = Placement::from_entry(entry, query, self.misdated);
        if let Some(activity) =
            activity_of(entry).filter(|_| query.activity && placement == Placement::Within)
        {
            if self.kinds_from.is_some() {
                let next = self.activity_numbers.len();
                let number = self.activity_numbers.entry(activity).or_insert(next);
                self.event_activities.push((index, *number));
            } else {
                self.unkeyed_events
                    .push((activity.clone(), Moment::from_entry(entry)));
                self.counted_activity
                    .entry(activity)
                    .or_default()
                    .add(ActivityTally {
                        events: 1,
                        last_index: index,
                        last_unix_ns: unix_ns,
                    });
            }
        }

        let kinds = kinds
            .into_iter()
            .fold(0, |bits, kind| bits | 1 << kind as u32);
        self.entries.push(KnownEntry {
            index,
            unix_ns,
            placement,
            kinds,
            is_of_all_tenants,
        });
        Ok(())
    }

    fn add_range(
        &mut self,
        key: EntryKey,
        range: &v1::KeyRange,
        tenant: &str,
    ) -> Result<(), RecordError> {
        let is_own = key.tenant_id == tenant
            && matches!(key.dimension, Dimension::Kind | Dimension::Activity);
        if !is_own && (key.dimension, key.tenant_id.as_str()) != (Dimension::Kind, ALL_TENANTS) {
            return Err(RecordError::StrayList(key));
        }

        let list = self.lists.entry(key.clone()).or_insert(KnownList {
            count: range.count,
            positions: Vec::new(),
            indexes: Vec::new(),
        });
        if list
            .positions
            .last()
            .is_some_and(|last| *last >= range.from)
        {
            return Err(RecordError::RangeOrder(key));
        }
        list.positions
            .extend((range.from..).take(range.indexes.len()));
        list.indexes.extend(&range.indexes);
        Ok(())
    }

    /// Returns the entries of a window that are in the file.
    pub(super) fn entries_in(&self, window: &Range<u64>) -> &[KnownEntry] {
        let at = |index: u64| self.entries.partition_point(|entry| entry.index < index);
        self.entries
            .get(at(window.start)..at(window.end))
            .unwrap_or_default()
    }

    /// Returns whether the file has every entry of a window. Indexes are distinct, so their number
    /// shows that.
    pub(super) fn is_whole(&self, window: &Range<u64>) -> bool {
        self.entries_in(window).len() as u64 == window.end - window.start
    }

    /// Returns the keys of the activities that the file has ranges of.
    pub(super) fn activities(&self) -> impl Iterator<Item = &EntryKey> {
        self.lists
            .keys()
            .filter(|key| key.dimension == Dimension::Activity)
    }

    /// Returns the positions of a list whose indexes are in a window. The file must show the
    /// positions on both sides of each edge.
    pub(super) fn positions(
        &self,
        key: &EntryKey,
        window: &Range<u64>,
    ) -> Result<Range<u64>, RecordError> {
        let edge = |list: &KnownList, index: u64| {
            // An edge is proven if the known positions around it are neighbours, or it is at an end
            // of the list. Otherwise an unknown position could be on either side.
            let known = list.indexes.partition_point(|listed| *listed < index);
            let position = list.positions.get(known).copied().unwrap_or(list.count);
            let after_previous = known
                .checked_sub(1)
                .and_then(|previous| list.positions.get(previous))
                .map_or(0, |previous| previous + 1);
            (position == after_previous).then_some(position)
        };

        let span = self
            .lists
            .get(key)
            .and_then(|list| Some(edge(list, window.start)?..edge(list, window.end)?));
        span.ok_or_else(|| RecordError::ListGap(key.clone()))
    }

    /// Splits some positions of a list at the entries that the file has. The last position must be
    /// one of those, and `start` is a bound for the first.
    pub(super) fn runs(&self, key: &EntryKey, span: Range<u64>, start: Moment) -> Vec<EventRun> {
        let known = self.lists.get(key).map_or(&[][..], |list| &list.positions);
        let mut runs = Vec::new();
        let mut next_position = span.start;
        let mut first = start;

        for position in known.iter().filter(|position| span.contains(position)) {
            let Ok(entry) = self.listed(key, *position) else {
                continue;
            };

            let at = entry.moment();
            if *position > next_position {
                runs.push(EventRun {
                    events: position - next_position,
                    first,
                    last: Moment {
                        index: at.index.saturating_sub(1),
                        ..at
                    },
                });
            }
            runs.push(EventRun::single(at));

            next_position = position + 1;
            first = Moment {
                index: at.index + 1,
                ..at
            };
        }
        runs
    }

    /// Returns the entry at a position of a list. It must be in the file, and carry the key.
    pub(super) fn listed(&self, key: &EntryKey, position: u64) -> Result<&KnownEntry, RecordError> {
        let index = self.lists.get(key).and_then(|list| {
            list.indexes
                .get(list.positions.binary_search(&position).ok()?)
        });
        let index = *index.ok_or_else(|| RecordError::ListGap(key.clone()))?;

        let entry = self
            .entries_in(&(index..index + 1))
            .first()
            .ok_or_else(|| RecordError::EntryMissing(EntryIndex(index), key.clone()))?;

        // The key is derived from the entry again, which rules out a list that is padded with other
        // entries.
        let is_carried = match EntryKind::from_str_name(&format!("ENTRY_KIND_{}", key.value))
            .filter(|_| key.dimension == Dimension::Kind)
        {
            Some(kind) => {
                entry.is(kind) && entry.is_of_all_tenants == (key.tenant_id == ALL_TENANTS)
            }
            None => self.activity_numbers.get(&key.value).is_some_and(|number| {
                self.event_activities
                    .binary_search(&(index, *number))
                    .is_ok()
            }),
        };
        if is_carried {
            Ok(entry)
        } else {
            Err(RecordError::NotCarried(EntryIndex(index), key.clone()))
        }
    }
}
