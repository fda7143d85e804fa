//! Where the tables of layout 6 differ from those of layout 5: docs/reference/audit-tables.md.
//! Every byte of them is part of the format.

use std::collections::BTreeSet;

use proofline_proofs::internal::{ListReader, MissingList, ProvenLists};
use proofline_proofs::{EntryIndex, sample_positions};

use super::tables::{Table, optional, write_record};
use super::{Audit, Difference};
use crate::model::call_record::CallRecord;
use crate::model::fold::{Call, Calls};

/// A longer table of calls continues in a further file.
const FILE_BYTES_MAX: usize = 64 << 20;

pub(super) type Row = Vec<String>;

#[derive(Clone, Copy)]
pub(super) enum CallTable {
    Calls,
    Resources,
}

impl CallTable {
    pub(super) const ALL: [Self; 2] = [Self::Calls, Self::Resources];

    /// Returns the rows of one call.
    pub(super) fn rows(self, record: &CallRecord<'_>) -> Vec<Row> {
        if let Self::Calls = self {
            return Vec::from_iter(record.cells().map(Vec::from));
        }

        let CallRecord {
            head, call, start, ..
        } = *record;
        let entry = optional(call.first_reports().next().map(|it| it.index));
        let ends = call.ends.iter().filter(|end| end.index >= start);
        let of_results: BTreeSet<_> = ends.flat_map(|end| &end.resources).collect();
        let row = |resource: String| {
            let is_asked = head.resources.contains(&resource) && !record.is_carried_over;
            let is_in_result = of_results.contains(&resource);
            (is_asked || is_in_result).then(|| {
                vec![
                    entry.clone(),
                    resource,
                    is_asked.to_string(),
                    is_in_result.to_string(),
                ]
            })
        };
        head.with_results(call)
            .into_iter()
            .filter_map(row)
            .collect()
    }

    fn heading(self) -> Table {
        let (name, columns) = match self {
            Self::Calls => ("calls", CallRecord::COLUMNS.into()),
            Self::Resources => (
                "call-resources",
                vec!["entry", "resource", "asked", "in_result"],
            ),
        };
        Table {
            name,
            columns,
            rows: Vec::new(),
        }
    }
}

/// Fills one file after the other. Each has the heading, and there is at least one.
fn files(
    heading: Table,
    lines: impl Iterator<Item = String>,
    bytes_max: usize,
) -> impl Iterator<Item = (String, String)> {
    let mut lines = lines.peekable();
    (1..).map_while(move |number| {
        let (path, first) = match number {
            1 => (heading.path(), lines.next()),
            _ => (
                format!("tables/{}-{number}.csv", heading.name),
                Some(lines.next()?),
            ),
        };

        let mut file = heading.csv() + &first.unwrap_or_default();
        while let Some(line) = lines.next_if(|it| file.len() + it.len() <= bytes_max) {
            file.push_str(&line);
        }
        Some((path, file))
    })
}

impl Audit {
    /// Returns the name and the content of each file of the tables of calls.
    pub(super) fn call_files(&self) -> impl Iterator<Item = (String, String)> {
        self.call_tables().flat_map(|(heading, rows)| {
            let line = |row: Row| {
                let mut line = String::new();
                write_record(&mut line, &row);
                line
            };
            files(heading, rows.map(line), FILE_BYTES_MAX)
        })
    }

    /// Returns each table of calls without rows, and then its rows.
    pub(super) fn call_tables(&self) -> impl Iterator<Item = (Table, impl Iterator<Item = Row>)> {
        let tables = CallTable::ALL.into_iter();
        tables.filter(|_| self.has_call_records()).map(|table| {
            let calls = self.folded.calls.whole();
            let rows_of = |it: CallRecord<'_>| (it.call.first.unwrap_or(u64::MAX), table.rows(&it));
            let others = Vec::from_iter(self.records(&calls).map(rows_of));

            let mut others = others.into_iter().peekable();
            let mut plain = self.plain.rows(table).peekable();
            let merged = std::iter::from_fn(move || {
                let next = plain.peek().map_or(u64::MAX, |(first, _)| *first);
                let other = others.next_if(|(first, _)| *first <= next);
                other.or_else(|| plain.next())
            });
            (table.heading(), merged.flat_map(|(_, rows)| rows))
        })
    }

    pub(super) fn has_call_records(&self) -> bool {
        self.has(Difference::WholeCalls) && self.has_calls_table()
    }

    pub(super) fn approvers(&self) -> Table {
        let requests = self.approvals.requests.iter();
        Table::new(
            "approvers",
            requests.flat_map(|request| {
                request
                    .approvers
                    .iter()
                    .map(|it| (request.intent_index, it))
            }),
            &[
                ("request_entry", &|(request, _)| request.to_string()),
                ("operator", &|(_, it)| it.operator_id.clone()),
                ("person", &|(_, it)| it.subject.clone()),
                ("group", &|(_, it)| it.group.clone()),
                ("decision_entry", &|(_, it)| it.entry_index.to_string()),
            ],
        )
    }

    /// Returns the size of the population, and the position and the entry of each sampled call.
    ///
    /// A file without every event has only the attempts that the seed drew. Those that continue a call are
    /// left out, so each call has the same chance.
    pub(super) fn draw(&self) -> (u64, Vec<(u64, EntryIndex)>) {
        let (population, drawn) = (self.proof.population, self.proof.sample.clone());
        let Some(asked) = self
            .scope
            .sample
            .as_ref()
            .filter(|_| self.has(Difference::WholeCalls))
        else {
            return (population, drawn);
        };
        let end = Some(asked.before_index)
            .filter(|it| *it != 0)
            .unwrap_or(u64::MAX);
        let period = self.proof.context.start.index..end;

        if self.has_calls_table() {
            let calls = self.folded.calls.whole();
            let firsts = self
                .records(&calls)
                .filter(|it| !it.is_carried_over)
                .filter_map(|it| Some(it.call.first_reports().next()?.index));
            let firsts = firsts.chain(self.plain.firsts.iter().copied());
            let mut firsts = Vec::from_iter(firsts.filter(|index| *index < end));
            firsts.sort_unstable();

            let size = firsts.len() as u64;
            let positions = sample_positions(&self.query.tenant_id, &asked.seed, size, asked.size);
            let entry = |position: u64| {
                Some((
                    position,
                    EntryIndex(*firsts.get(usize::try_from(position).ok()?)?),
                ))
            };
            return (size, positions.into_iter().filter_map(entry).collect());
        }

        let repeats = self.later_attempts();
        let in_period = repeats
            .iter()
            .filter(|index| period.contains(index))
            .count();
        let firsts = drawn
            .into_iter()
            .filter(|(_, index)| !repeats.contains(&index.0));
        (
            population.saturating_sub(in_period as u64),
            firsts.collect(),
        )
    }

    /// Returns the first reports in the period that the ledger counts as calls, although they continue one.
    /// Earlier layouts count them too, and have none.
    pub(super) fn later_attempts(&self) -> BTreeSet<u64> {
        let mut later = BTreeSet::new();
        let calls = if self.has(Difference::WholeCalls) {
            self.folded.calls.whole()
        } else {
            Vec::new()
        };
        for call in calls.iter().filter(|it| !it.is_self_test()) {
            let firsts = call.reports.iter().filter(|it| it.same_call_as.is_none());
            later.extend(
                firsts
                    .map(|it| it.index)
                    .filter(|index| Some(*index) != call.first),
            );
        }
        later.split_off(&self.proof.context.start.index)
    }

    /// Returns the lists with the beginnings of the calls that are carried over.
    pub(super) fn missing_for_earlier_calls(&self, lists: &ProvenLists) -> Vec<MissingList> {
        let mut reader = ListReader::new(lists);
        let start = self.proof.context.start.index;
        let has_records = self.has_call_records();

        for attempt in self.folded.calls.attempts().filter(|_| has_records) {
            let ends_in_period = attempt.ends.iter().any(|end| end.index >= start);
            let key = self.session_key(&attempt.session);
            if let Some(first) = attempt
                .first
                .filter(|first| ends_in_period && *first < start)
            {
                reader.read(&key, &key, first..first + 1);
                self.read_outcomes(&mut reader, &key, first..start);
            }
            if let Some(request) = attempt
                .retried_request()
                .filter(|it| *it < start && (ends_in_period || attempt.first >= Some(start)))
            {
                reader.read(&key, &key, request..request + 1);
            }
        }
        reader.missing
    }

    /// Returns the calls that have a report or an end in the period.
    fn records<'a>(&'a self, calls: &'a [Call]) -> impl Iterator<Item = CallRecord<'a>> {
        let start = self.proof.context.start.index;

        // A repeat becomes a call of its own when both attempts turn out to have run.
        let mut earlier = Calls::default();
        let parts = calls
            .iter()
            .filter(|it| it.first < Some(start))
            .cloned()
            .flat_map(Call::into_parts);
        for (session, part) in parts.filter(|(_, part)| part.index() < start) {
            earlier.add_part(&session, part);
        }
        let counted = BTreeSet::from_iter(earlier.whole().iter().filter_map(|it| it.first));

        calls.iter().filter_map(move |call| {
            let is_of_period = call.first_reports().any(|it| it.index >= start)
                || call.ends.iter().any(|it| it.index >= start);
            let head = self
                .folded
                .head(call)
                .filter(|_| is_of_period && !call.is_self_test())?;
            Some(CallRecord {
                head,
                call,
                start,
                is_carried_over: call.first.is_some_and(|it| counted.contains(&it)),
                now_ns: self.end_ns(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_table_continues_in_further_files() {
        let split = |lines: &[&str]| {
            let heading = CallTable::Resources.heading();
            let (empty, lines) = (heading.csv(), lines.iter().map(|it| (*it).to_owned()));
            let files = files(heading, lines, empty.len() + 4);
            Vec::from_iter(files.map(|(name, text)| name + " " + &text[empty.len()..]))
        };

        assert_eq!(split(&[]), ["tables/call-resources.csv "]);
        assert_eq!(
            split(&["ab", "cd", "efghi", "j"]),
            [
                "tables/call-resources.csv abcd",
                "tables/call-resources-2.csv efghi",
                "tables/call-resources-3.csv j"
            ]
        );
    }
}
