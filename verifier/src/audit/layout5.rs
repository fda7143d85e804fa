//! Where the tables of layout 5 differ from those of layout 4: docs/reference/audit-tables.md.
//! Every byte of them is part of the format.

use crate::control::Topic;
use proofline_proto::v1::EntryKind;

use super::reach::ReachQuery;
use super::tables::{CallCells, Table, amounts, optional, time, words};
use super::{Audit, Difference};
use crate::model::fold::{Approval, Call, Report};
use crate::model::{ApprovalAnswer, ErasureRequest, ErasureTarget};

/// A call, with the cells of its first report and of its strictest.
type CallRow<'a> = (Call, &'a CallCells, &'a CallCells);

impl Audit {
    /// Returns the tables that belong to no topic.
    pub(super) fn further_tables(&self) -> Vec<Table> {
        let start = self.proof.context.start.index;
        let in_pack = |difference| self.scope.pack && self.has(difference);

        let tables = [
            (self.has_calls_table() && !self.has_call_records()).then(|| self.calls_table()),
            (self.has(Difference::ApproversTable) && self.topics.contains(&Topic::Approvals))
                .then(|| self.approvers()),
            in_pack(Difference::SettingsTable).then(|| self.settings.table(start)),
            in_pack(Difference::ErasureRequests).then(|| self.erasure_table()),
        ];
        tables.into_iter().flatten().collect()
    }

    pub(super) fn has_calls_table(&self) -> bool {
        self.has(Difference::CallsTable) && self.query.kinds().any(|it| it == EntryKind::Event)
    }

    /// Makes the figures of a reach totals, and adds their period.
    pub(super) fn add_reach_periods(&self, table: &mut Table, queries: &[ReachQuery<'_>]) {
        let mut totals = queries.iter().map(|it| self.reach_of(it));
        table.change_cells("amount_paid", |_| Some(amounts(&totals.next()??.allowed)));

        let until = |query: &ReachQuery<'_>| {
            let released = query.released.and_then(|it| it.released);
            let end_ns = released.map_or(self.end_ns(), |at| at.unix_ns);
            optional(self.walked(query).map(|_| time(end_ns)))
        };
        let period = |query: &ReachQuery<'_>| match (self.walked(query), query.released) {
            (None, _) => "",
            (Some(_), Some(_)) => "first entry to release",
            (Some(_), None) => "first entry to end of period",
        };
        table.add_column(
            "reach_period",
            queries.iter().map(|it| period(it).to_owned()),
        );
        table.add_column("reach_until", queries.iter().map(until));
    }

    fn calls_table(&self) -> Table {
        let start = self.proof.context.start.index;
        let rows = self
            .folded
            .calls
            .whole_in_layout_5()
            .into_iter()
            .filter_map(|call| {
                let is_of_period = call.first_reports().any(|it| it.index >= start);
                let first = self.folded.cells(call.first_reports().next()?)?;
                let strictest = self.folded.cells(call.strictest()?)?;
                (is_of_period && !call.is_self_test()).then_some((call, first, strictest))
            });
        let rows: Vec<CallRow<'_>> = rows.collect();

        let reports = |call: &Call| {
            let entry = |report: &Report| report.index.to_string();
            Vec::from_iter(call.reports.iter().map(entry)).join(", ")
        };
        let approval = |call: &Call| optional(call.approval(self.end_ns()).map(approval_cell));

        Table::new(
            "calls",
            &rows,
            &[
                ("entry", &|(_, first, _)| first.at.index.to_string()),
                ("committed", &|(_, first, _)| time(first.at.unix_ns)),
                ("observed", &|(_, first, _)| time(first.observed_unix_ns)),
                ("agent", &|(_, first, _)| first.agent.clone()),
                ("person", &|(_, first, _)| first.person.clone()),
                ("session", &|(_, first, _)| first.session.clone()),
                ("action", &|(_, first, _)| first.action.clone()),
                ("reports", &|(call, ..)| reports(call)),
                ("verdict", &|(.., strictest)| strictest.verdict_cell()),
                ("rules", &|(.., strictest)| strictest.rules.clone()),
                ("approval", &|(call, ..)| approval(call)),
                ("outcome_entry", &|(call, ..)| {
                    optional(call.outcome().map(|it| it.index))
                }),
                ("outcome", &|(call, ..)| {
                    optional(call.outcome().map(|it| words(it.status().label())))
                }),
                ("ran_despite_block_by_entry", &|(call, ..)| {
                    optional(call.run_despite_block().map(|it| it.index))
                }),
                ("records", &|(call, ..)| call.totals().records.to_string()),
                ("amount", &|(call, ..)| amounts(&call.totals())),
            ],
        )
    }

    fn erasure_table(&self) -> Table {
        let start = self.proof.context.start.index;
        let lasts = |it: &&ErasureRequest| {
            it.erased
                .or(it.withdrawn)
                .is_none_or(|at| at.index >= start)
        };
        let target = |request: &ErasureRequest| match &request.target {
            ErasureTarget::Person { issuer, subject } if issuer.is_empty() => {
                ("person", subject.clone())
            }
            ErasureTarget::Person { issuer, subject } => ("person", format!("{issuer} {subject}")),
            ErasureTarget::Sessions(ids) => {
                ("sessions", Vec::from_iter(ids.iter().cloned()).join(", "))
            }
            ErasureTarget::Entry { index, .. } => ("entry", index.to_string()),
        };
        let state = |request: &ErasureRequest| match (request.erased, request.hold_released) {
            (Some(_), _) => "erased",
            (None, _) if request.withdrawn.is_some() => "withdrawn",
            (None, Some(_)) if !request.is_standing => "waits for a new command",
            (None, _) => "waits for the hold",
        };

        Table::new(
            "erasure-requests",
            self.erasures.0.iter().filter(lasts),
            &[
                ("entry", &|it| it.at.index.to_string()),
                ("requested", &|it| time(it.at.unix_ns)),
                ("kind", &|it| target(it).0.to_owned()),
                ("subject", &|it| target(it).1),
                ("ground", &|it| it.ground.clone()),
                ("hold", &|it| it.hold_id.to_string()),
                ("state", &|it| state(it).to_owned()),
                ("erased_entry", &|it| optional(it.erased.map(|at| at.index))),
            ],
        )
    }
}

fn approval_cell(approval: Approval<'_>) -> String {
    match approval {
        Approval::Waiting => "waiting".to_owned(),
        Approval::Unanswered => "not answered".to_owned(),
        Approval::LeftToAgent => "left to confirm".to_owned(),
        Approval::Used(request) => format!("used the approval of entry {request}"),
        Approval::InScope(request) => format!("in the scope of entry {request}"),
        Approval::Answered(answer) => {
            let kind = match answer.kind() {
                ApprovalAnswer::Approved => "approved",
                ApprovalAnswer::Confirmed => "confirmed",
                ApprovalAnswer::Refused => "refused",
                ApprovalAnswer::Withdrawn => "withdrawn",
            };
            format!("{kind} by {}", answer.signers.join(", "))
        }
    }
}
