//! The settings that were in force at some time in the period, whenever they were made: the retention,
//! who may approve, and the collectors. Every byte of their table is part of layout 5.

use proofline_proofs::{LogEntry, Moment, action_of};
use proofline_proto::v1::{self, command::Action, entry_core::Body};

use super::tables::{Table, optional, time, words};

const RETENTION: &str = "retention";
const APPROVER: &str = "approver";
const COLLECTOR: &str = "collector";

#[derive(Clone, Debug)]
struct Setting {
    kind: &'static str,
    subject: String,
    value: String,
    since: Moment,
    until: Option<Moment>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    rows: Vec<Setting>,
    has_genesis: bool,
}

impl Settings {
    /// Adds the next entry from the period, or from before it.
    pub(super) fn add(&mut self, entry: &LogEntry) {
        let at = Moment::from_entry(entry);
        match (&entry.body, action_of(entry)) {
            (Body::Genesis(genesis), _) => self.add_genesis(genesis, at),
            (_, Some(Action::RegisterOperator(it))) => {
                it.operator.iter().for_each(|it| self.add_operator(it, at));
            }
            (_, Some(Action::RevokeOperator(it))) => self.set(APPROVER, &it.operator_id, None, at),
            (_, Some(Action::RegisterCollector(it))) => {
                let vantages: Vec<_> = it.vantages().map(|it| words(it.label())).collect();
                let value = format!("{}; agents: {}", vantages.join(", "), it.agents.join(", "));
                self.set(COLLECTOR, &it.collector_id, Some(value), at);
            }
            (_, Some(Action::RevokeCollector(it))) => {
                self.set(COLLECTOR, &it.collector_id, None, at)
            }
            (_, Some(Action::SetRetention(it))) => {
                self.set(RETENTION, "payloads", Some(format!("{} days", it.days)), at);
            }
            _ => (),
        }
    }

    /// Returns the retentions, the approvers and the collectors that lasted until an entry or later.
    pub(super) fn table(&self, start: u64) -> Table {
        let lasts = |it: &&Setting| it.until.is_none_or(|until| until.index >= start);
        let of_kind = |kind| {
            self.rows
                .iter()
                .filter(move |it| it.kind == kind)
                .filter(lasts)
        };

        Table::new(
            "settings",
            [RETENTION, APPROVER, COLLECTOR]
                .into_iter()
                .flat_map(of_kind),
            &[
                ("setting", &|it| it.kind.to_owned()),
                ("subject", &|it| it.subject.clone()),
                ("value", &|it| it.value.clone()),
                ("since", &|it| time(it.since.unix_ns)),
                ("since_entry", &|it| it.since.index.to_string()),
                ("until", &|it| optional(it.until.map(|at| time(at.unix_ns)))),
                ("until_entry", &|it| optional(it.until.map(|at| at.index))),
            ],
        )
    }

    /// A genesis lists every operator. After a loss, those may differ from the ones before it.
    fn add_genesis(&mut self, genesis: &v1::Genesis, at: Moment) {
        if !std::mem::replace(&mut self.has_genesis, true) {
            let value = match genesis.predecessor {
                None => "none set, so nothing is deleted by age",
                Some(_) => "unknown, because an earlier log is not in this file",
            };
            self.set(RETENTION, "payloads", Some(value.to_owned()), at);
        }

        let is_listed = |id: &str| genesis.operators.iter().any(|it| it.operator_id == id);
        for row in self
            .rows
            .iter_mut()
            .filter(|it| it.kind == APPROVER && !is_listed(&it.subject))
        {
            row.until.get_or_insert(at);
        }
        genesis
            .operators
            .iter()
            .for_each(|it| self.add_operator(it, at));
    }

    fn add_operator(&mut self, operator: &v1::OperatorKey, at: Moment) {
        let is_responder = operator.roles().any(|it| it == v1::OperatorRole::Responder);
        let groups = operator.groups.iter().map(|group| format!("group {group}"));
        let rights = Vec::from_iter(
            is_responder
                .then(|| "responder".to_owned())
                .into_iter()
                .chain(groups),
        )
        .join(", ");
        let value = match operator.subject.as_str() {
            "" => format!("{rights} without a person"),
            person => format!("{rights}; person: {person}"),
        };
        self.set(
            APPROVER,
            &operator.operator_id,
            (!rights.is_empty()).then_some(value),
            at,
        );
    }

    /// Ends a subject's setting, unless it stays the same, and begins the next.
    fn set(&mut self, kind: &'static str, subject: &str, value: Option<String>, at: Moment) {
        let mut rows = self.rows.iter_mut();
        if let Some(row) =
            rows.rfind(|it| it.kind == kind && it.subject == subject && it.until.is_none())
        {
            if Some(&row.value) == value.as_ref() {
                return;
            }
            row.until = Some(at);
        }

        self.rows.extend(value.map(|value| Setting {
            kind,
            subject: subject.to_owned(),
            value,
            since: at,
            until: None,
        }));
    }
}
