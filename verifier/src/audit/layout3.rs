//! Where the tables of layout 3 differ from those of layout 2: docs/reference/audit-tables.md.
//! Every byte of them is part of the format.

use std::cmp::Reverse;

use proofline_proofs::LogEntry;
use proofline_proto::v1;

use super::reach::ReachQuery;
use super::relations::UnmatchedOutcome;
use super::tables::{CallCells, Column, Table, amount, optional, time, words};
use super::{Audit, Difference};
use crate::control::Topic;
use crate::model::call;

impl Audit {
    /// Returns the tables of a topic in the file's layout, the main one first.
    pub(super) fn tables_of(&self, topic: Topic) -> Vec<Table> {
        let own = match topic {
            _ if !self.has(Difference::StatedRelations) => None,
            Topic::Refusals => Some(self.unmatched_outcomes()),
            Topic::Access => Some(self.exceeded_purposes()),
            Topic::Approvals => Some(self.scope_uses()),
            _ => None,
        };
        let has_targets =
            topic == Topic::Access && self.scope.pack && self.has(Difference::TargetLogs);
        let of_targets = has_targets.then(|| self.targets.tables());

        self.shared_tables_of(topic)
            .into_iter()
            .map(|table| self.amended(table))
            .chain(own)
            .chain(of_targets.into_iter().flatten())
            .collect()
    }

    /// Turns a table of layout 2 into that of the file's layout.
    pub(super) fn amended(&self, mut table: Table) -> Table {
        match table.name {
            _ if !self.has(Difference::StatedRelations) => (),
            "sample" => table.change_cells("outcome", |cell| {
                Some(format!("{}, 1 record", cell.strip_suffix(", 1 records")?))
            }),
            "changes" => table.change_cells("change", |cell| match cell {
                "register_token_key" => Some("token key registered".to_owned()),
                "revoke_token_key" => Some("token key revoked".to_owned()),
                _ => None,
            }),
            "access" => self.amend_access(&mut table),
            "approvals" => self.amend_approvals(&mut table),
            "containments" => {
                let rows = self.containments.since(self.proof.context.start.index);
                let queries: Vec<_> = rows.map(|it| self.containment_reach([it])).collect();
                self.amend_reach(&mut table, &queries);
            }
            "incidents" => {
                let rows = self.open_incidents().into_iter();
                let queries: Vec<_> = rows.map(|it| self.incident_reach(it)).collect();
                self.amend_reach(&mut table, &queries);
            }
            _ => (),
        }
        table
    }

    fn amend_reach(&self, table: &mut Table, queries: &[ReachQuery<'_>]) {
        let extent = |query| {
            optional(self.walked(query).map(|it| {
                if it.is_complete && !it.is_lower_bound {
                    "complete"
                } else {
                    "at least"
                }
            }))
        };
        table.add_column("reach", queries.iter().map(extent));

        if self.has(Difference::ReachPeriods) {
            self.add_reach_periods(table, queries);
        }
    }

    fn amend_access(&self, table: &mut Table) {
        let not_run: Vec<_> = super::tables::access_uses(self)
            .iter()
            .map(|uses| uses.not_run)
            .collect();
        let mut rows = not_run.iter();
        table.change_cells("finding", |cell| {
            (rows.next() != Some(&0) && cell == "only blocked").then(|| "did not run".to_owned())
        });
        table.add_column("calls_not_run", not_run.iter().map(u64::to_string));
    }

    fn amend_approvals(&self, table: &mut Table) {
        let mut requests = self.approvals.requests.iter();
        table.change_cells("state", |cell| {
            (requests.next()?.used_by_index != 0 && cell == "withdrawn")
                .then(|| "used, then withdrawn".to_owned())
        });

        let uses = |request: &v1::Approval| {
            self.relations
                .scope_uses
                .iter()
                .filter(|(_, it)| *it == request.intent_index)
                .count()
        };
        table.add_column(
            "calls_under_scope",
            self.approvals
                .requests
                .iter()
                .map(|it| uses(it).to_string()),
        );
    }

    fn unmatched_outcomes(&self) -> Table {
        let names = |row: &&UnmatchedOutcome| {
            if row.is_of_self_test {
                "a self-test"
            } else {
                "an unknown call"
            }
        };
        table_of_events(
            "unmatched-outcomes",
            &self.relations.unmatched,
            |row| &row.cells,
            &[
                ("names", &|row| names(row).to_owned()),
                ("records", &|row| row.quantities.records.to_string()),
                ("amount", &|row| {
                    amount(row.quantities.amount_minor, row.quantities.currency)
                }),
            ],
        )
    }

    fn exceeded_purposes(&self) -> Table {
        table_of_events(
            "exceeded-purposes",
            &self.relations.excesses,
            |(cells, _)| cells,
            &[
                ("verdict", &|(cells, _)| cells.verdict_cell()),
                ("purpose", &|(_, stated)| stated.exceeded_purpose_id.clone()),
                ("limit", &|(_, stated)| words(stated.exceeded().label())),
            ],
        )
    }

    fn scope_uses(&self) -> Table {
        table_of_events(
            "scope-uses",
            &self.relations.scope_uses,
            |(cells, _)| cells,
            &[("request_entry", &|(_, request)| request.to_string())],
        )
    }
}

impl Table {
    /// Passes the cells of a column to `change` in order, and replaces those that it returns.
    pub(super) fn change_cells(
        &mut self,
        column: &str,
        mut change: impl FnMut(&str) -> Option<String>,
    ) {
        let position = self
            .columns
            .iter()
            .position(|name| *name == column)
            .expect("layout 2 has the column");
        for cell in self.rows.iter_mut().filter_map(|row| row.get_mut(position)) {
            if let Some(changed) = change(cell) {
                *cell = changed;
            }
        }
    }
}

fn table_of_events<'a, T>(
    name: &'static str,
    rows: &'a [T],
    cells: fn(&T) -> &CallCells,
    further: &[Column<'_, &'a T>],
) -> Table {
    let mut table = Table::new(
        name,
        rows.iter().map(cells),
        &[
            ("entry", &|event| event.at.index.to_string()),
            ("committed", &|event| time(event.at.unix_ns)),
            ("agent", &|event| event.agent.clone()),
            ("person", &|event| event.person.clone()),
            ("session", &|event| event.session.clone()),
            ("action", &|event| event.action.clone()),
        ],
    );
    for (column, cell) in further {
        table.add_column(column, rows.iter().map(|row| cell(&row)));
    }
    table
}

/// Returns the first outcome of the highest rank, among those of all reports of an action's call.
pub(super) fn outcome_of<'a>(
    entries: &'a [LogEntry],
    action: &LogEntry,
    rank: fn(&v1::ActionOutcome) -> u8,
) -> Option<&'a LogEntry> {
    let first = call::first_report(action);
    let reports = entries
        .iter()
        .filter(|it| call::intent(it).is_some() && call::first_report(it) == first);
    let ids: Vec<_> = reports
        .flat_map(|it| &it.event)
        .map(|it| &it.event_id)
        .collect();

    let outcomes = entries.iter().filter_map(|entry| {
        let outcome = call::outcome(entry)?;
        let is_own = match call::ended_call(entry) {
            Some(ended) => ended == first,
            None => ids.contains(&&outcome.intent_event_id),
        };
        is_own.then(|| (rank(outcome), entry))
    });
    outcomes
        .min_by_key(|(rank, _)| Reverse(*rank))
        .map(|(_, entry)| entry)
}
