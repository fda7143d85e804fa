//! The tables of containments and incidents, as they stood at the end of the period.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proofs::{LogEntry, Placement, action_of};
use proofline_proto::v1::{
    self, ContainmentChange, IncidentStage, command::Action, entry_core::Body,
};

use super::describe::words;
use super::table::{Column, Signed, Style, Table, joined, optional, target, time};

/// Who ordered a containment that no command caused.
pub(super) const BY_RULE: &str = "a rule";

const CONTAINMENT_COLUMNS: [Column; 13] = [
    ("containment", Style::Number),
    ("began", Style::Time),
    ("began_entry", Style::Hidden),
    ("action", Style::Text),
    ("targets", Style::Text),
    ("ordered_by", Style::Text),
    ("reason", Style::Text),
    ("cause_entry", Style::Hidden),
    ("incident", Style::Text),
    ("released", Style::Time),
    ("released_by", Style::Text),
    ("release_reason", Style::Text),
    ("release_entry", Style::Hidden),
];

const INCIDENT_COLUMNS: [Column; 14] = [
    ("incident", Style::Text),
    ("title", Style::Text),
    ("severity", Style::Label),
    ("opened", Style::Time),
    ("opened_by", Style::Text),
    ("containments", Style::Hidden),
    ("first_containment", Style::Time),
    ("contained", Style::Hidden),
    ("seconds_to_contain", Style::Hidden),
    ("time_to_contain", Style::Label),
    ("stage", Style::Text),
    ("cause", Style::Text),
    ("closed", Style::Time),
    ("closed_by", Style::Hidden),
];

#[derive(Debug, Default)]
struct Containment {
    began: Option<(u64, u64)>,
    change: v1::Containment,
    targets: Vec<String>,
    order: Option<Signed>,
    release: Signed,
}

#[derive(Debug, Default)]
struct Incident {
    opening: v1::OpenIncident,
    opened: Signed,
    containments: BTreeSet<u64>,
    contained_unix_ns: u64,
    stage: IncidentStage,
    cause: v1::IncidentCause,
    closed: Signed,
    was_closed_before: bool,
}

#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The commands that contain and release, by their entries.
    commands: BTreeMap<u64, Signed>,
    containments: BTreeMap<u64, Containment>,
    incidents: BTreeMap<String, Incident>,
}

impl Responses {
    /// Adds an entry of the kind CONTAINMENT.
    pub(super) fn add_containment(&mut self, entry: &LogEntry) {
        match (&entry.body, action_of(entry)) {
            (
                _,
                Some(
                    Action::Contain(v1::Contain { reason, .. })
                    | Action::Release(v1::Release { reason, .. }),
                ),
            ) => {
                self.commands
                    .insert(entry.index.0, Signed::from_entry(entry, &reason));
            }
            (Body::Containment(change), _) => {
                let command = self.commands.get(&change.cause_index).cloned();
                let row = self
                    .containments
                    .entry(change.containment_id)
                    .or_insert_with(|| Containment {
                        change: change.clone(),
                        ..Default::default()
                    });
                let new: Vec<_> = change
                    .targets
                    .iter()
                    .map(target)
                    .filter(|name| !row.targets.contains(name))
                    .collect();
                row.targets.extend(new);
                match change.change() {
                    ContainmentChange::Began if row.began.is_none() => {
                        (row.began, row.order) =
                            (Some((entry.index.0, entry.committed_unix_ns)), command)
                    }
                    ContainmentChange::Released => {
                        row.release = command.unwrap_or_else(|| Signed {
                            index: Some(change.cause_index),
                            ..Signed::from_entry(entry, &change.reason)
                        });
                    }
                    ContainmentChange::Began
                    | ContainmentChange::Extended
                    | ContainmentChange::Unspecified => (),
                }
            }
            _ => (),
        }
    }

    /// Adds a command of the kind INCIDENT, from the period or before it.
    pub(super) fn add_incident(&mut self, entry: &LogEntry, placement: Placement) {
        match action_of(entry) {
            Some(Action::OpenIncident(opening)) => {
                let incident = self
                    .incidents
                    .entry(opening.incident_id.clone())
                    .or_default();
                incident.containments.extend(&opening.containment_ids);
                (incident.opening, incident.opened, incident.stage) = (
                    opening,
                    Signed::from_entry(entry, ""),
                    IncidentStage::Opened,
                );
            }
            Some(Action::AdvanceIncident(step)) => {
                let incident = self.incidents.entry(step.incident_id.clone()).or_default();
                incident.containments.extend(&step.containment_ids);
                (incident.stage, incident.cause) = (step.stage(), incident.cause.max(step.cause()));
                if step.stage() == IncidentStage::Contained {
                    incident.contained_unix_ns = entry.committed_unix_ns;
                } else if step.stage() == IncidentStage::Closed {
                    (incident.closed, incident.was_closed_before) = (
                        Signed::from_entry(entry, ""),
                        placement == Placement::Before,
                    );
                }
            }
            _ => (),
        }
    }

    pub(super) fn tables(mut self) -> (Table, Table) {
        for (id, containment) in &self.containments {
            if let Some(incident) = self.incidents.get_mut(&containment.change.incident_id) {
                incident.containments.insert(*id);
            }
        }
        let containments = self.containments.iter().map(|(id, row)| {
            let incidents = self
                .incidents
                .iter()
                .filter(|(_, incident)| incident.containments.contains(id))
                .map(|(name, _)| name);
            let incidents: BTreeSet<_> = incidents
                .chain(Some(&row.change.incident_id).filter(|name| !name.is_empty()))
                .collect();
            let (ordered_by, reason, cause) = match (&row.order, row.began) {
                (Some(order), _) => (order.by.clone(), order.reason.clone(), order.index),
                (None, Some(_)) if row.change.reason.starts_with("rule ") => (
                    BY_RULE.to_owned(),
                    row.change.reason.clone(),
                    Some(row.change.cause_index),
                ),
                (None, Some(_)) => (
                    String::new(),
                    row.change.reason.clone(),
                    Some(row.change.cause_index),
                ),
                (None, None) => (String::new(), "began before the period".to_owned(), None),
            };
            let (began, began_index) = (
                time(row.began.map_or(0, |(_, unix_ns)| unix_ns)),
                optional(row.began.map(|(index, _)| index)),
            );
            let (
                action,
                targets,
                Signed {
                    index,
                    unix_ns,
                    by,
                    reason: why,
                },
            ) = (
                words(row.change.action().label()),
                joined(&row.targets),
                row.release.clone(),
            );
            [
                id.to_string(),
                began,
                began_index,
                action,
                targets,
                ordered_by,
                reason,
                optional(cause),
                joined(incidents),
                time(unix_ns),
                by,
                why,
                optional(index),
            ]
        });
        let containments = Table::new(
            "containments",
            "Containments",
            &CONTAINMENT_COLUMNS,
            containments,
        );
        let mut incidents: Vec<_> = self
            .incidents
            .iter()
            .filter(|(_, incident)| !incident.was_closed_before)
            .collect();
        incidents.sort_by_key(|(_, incident)| incident.opened.index);
        let incidents = incidents.into_iter().map(|(id, row)| {
            let first = row
                .containments
                .iter()
                .filter_map(|id| self.containments.get(id)?.began)
                .map(|(_, unix_ns)| unix_ns)
                .min();
            let is_known = row.contained_unix_ns != 0 && row.opened.unix_ns != 0;
            let seconds = is_known
                .then(|| row.contained_unix_ns.saturating_sub(row.opened.unix_ns) / 1_000_000_000);
            [
                id.clone(),
                row.opening.title.clone(),
                words(row.opening.severity().label()),
                time(row.opened.unix_ns),
                row.opened.by.clone(),
                joined(row.containments.iter().map(u64::to_string)),
                time(first.unwrap_or(0)),
                time(row.contained_unix_ns),
                optional(seconds),
                seconds.map_or_else(
                    || {
                        if row.stage == IncidentStage::Opened {
                            "not marked contained"
                        } else {
                            "unknown"
                        }
                        .to_owned()
                    },
                    duration,
                ),
                words(row.stage.label()),
                words(row.cause.label()),
                time(row.closed.unix_ns),
                row.closed.by.clone(),
            ]
        });
        (
            containments,
            Table::new("incidents", "Incidents", &INCIDENT_COLUMNS, incidents),
        )
    }
}

/// Formats seconds with their two largest units.
pub(crate) fn duration(seconds: u64) -> String {
    match (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}
