//! Incidents: their stages, and the deadlines that they missed.

use std::collections::BTreeMap;

use proofline_proofs::{LogEntry, action_of};
use proofline_proto::v1::{self, IncidentStage, command::Action, entry_core::Body};

use super::HOUR_NS;

/// The stages in their order, each with the time after the opening by which it is due.
pub const STAGES: [(IncidentStage, Option<u64>); 8] = [
    (IncidentStage::Opened, None),
    (IncidentStage::Contained, Some(24 * HOUR_NS)),
    (IncidentStage::Preserved, Some(24 * HOUR_NS)),
    (IncidentStage::Scoped, Some(72 * HOUR_NS)),
    (IncidentStage::Classified, Some(72 * HOUR_NS)),
    (IncidentStage::CredentialsRevoked, Some(72 * HOUR_NS)),
    (IncidentStage::PolicyRebuilt, None),
    (IncidentStage::Closed, None),
];

/// One stage of an incident, at some time.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct StageStatus<'a> {
    /// The stage.
    pub stage: IncidentStage,
    /// The step that reached it.
    pub step: Option<&'a v1::IncidentStep>,
    /// When it is due.
    pub due_unix_ns: Option<u64>,
    /// By how much it was late, or is overdue; `None` unless it missed its deadline.
    pub late_ns: Option<u64>,
}

/// Returns every stage of an incident as of a time.
pub fn stages(
    incident: &v1::IncidentSummary,
    now_ns: u64,
) -> impl Iterator<Item = StageStatus<'_>> + Clone {
    let step_of = |stage| incident.steps.iter().find(|step| step.stage() == stage);
    let opened = step_of(IncidentStage::Opened);

    STAGES.into_iter().map(move |(stage, within_ns)| {
        let step = step_of(stage);
        let due_unix_ns = opened
            .zip(within_ns)
            .map(|(opened, within_ns)| opened.at_unix_ns.saturating_add(within_ns));
        let until_ns = step.map_or(now_ns, |step| step.at_unix_ns);
        let late_ns = due_unix_ns
            .and_then(|due| until_ns.checked_sub(due))
            .filter(|late| *late > 0);
        StageStatus {
            stage,
            step,
            due_unix_ns,
            late_ns,
        }
    })
}

/// Returns how long an incident was uncontained: until it was marked contained, or else until
/// `now_ns`. `None` if its opening is not known.
pub fn uncontained_ns(incident: &v1::IncidentSummary, now_ns: u64) -> Option<u64> {
    let time_of = |stage| {
        let step = incident.steps.iter().find(|step| step.stage() == stage)?;
        Some(step.at_unix_ns)
    };
    let until_ns = time_of(IncidentStage::Contained).unwrap_or(now_ns);
    Some(until_ns.saturating_sub(time_of(IncidentStage::Opened)?))
}

/// One incident.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Incident {
    /// As a node lists it, without the next stage.
    pub summary: v1::IncidentSummary,
    /// The operators who signed each step, by its entry.
    pub signers: BTreeMap<u64, Vec<String>>,
}

impl Incident {
    /// Returns the step that reached a stage.
    pub fn step(&self, stage: IncidentStage) -> Option<&v1::IncidentStep> {
        self.summary.steps.iter().find(|step| step.stage() == stage)
    }

    fn add_step(
        &mut self,
        entry: &LogEntry,
        stage: IncidentStage,
        note: String,
        containments: Vec<u64>,
    ) {
        let (index, at_unix_ns) = (entry.index.0, entry.committed_unix_ns);
        self.summary.steps.push(v1::IncidentStep {
            stage: stage.into(),
            index,
            at_unix_ns,
            note,
        });

        let signed = v1::OperatorDecision::new(index, at_unix_ns, &entry.body);
        self.signers
            .extend(signed.map(|signed| (index, signed.operator_ids)));
        self.link(containments);
    }

    fn link(&mut self, containments: impl IntoIterator<Item = u64>) {
        let linked = &mut self.summary.containments;
        linked.extend(containments);
        linked.sort_unstable();
        linked.dedup();
    }
}

/// The incidents of a tenant.
#[derive(Clone, Debug, Default)]
pub struct Incidents(BTreeMap<String, Incident>);

impl Incidents {
    /// Adds the next entry.
    pub fn add(&mut self, entry: &LogEntry) {
        match (action_of(entry), &entry.body) {
            (Some(Action::OpenIncident(opening)), _) => {
                let incident = self.incident(&opening.incident_id);
                incident.summary.title = opening.title;
                incident.summary.severity = opening.severity;
                incident.add_step(
                    entry,
                    IncidentStage::Opened,
                    String::new(),
                    opening.containment_ids,
                );
            }
            (Some(Action::AdvanceIncident(step)), _) => {
                let incident = self.incident(&step.incident_id);
                incident.summary.cause = incident.summary.cause.max(step.cause);
                incident.add_step(entry, step.stage(), step.note, step.containment_ids);
            }
            (_, Body::Containment(change)) if !change.incident_id.is_empty() => {
                self.incident(&change.incident_id)
                    .link([change.containment_id]);
            }
            _ => (),
        }
    }

    /// Returns those that were open at an index or later, the oldest first.
    pub fn since(&self, index: u64) -> Vec<&Incident> {
        let lasts = |incident: &&Incident| {
            let closing = incident.step(IncidentStage::Closed);
            !incident.summary.steps.is_empty() && closing.is_none_or(|step| step.index >= index)
        };

        let mut open: Vec<_> = self.0.values().filter(lasts).collect();
        open.sort_by_key(|incident| incident.summary.steps.first().map(|step| step.index));
        open
    }

    /// Returns the ids of the incidents that a containment belongs to.
    pub fn for_containment(&self, id: u64) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(_, incident)| incident.summary.containments.contains(&id))
            .map(|(name, _)| name.as_str())
    }

    fn incident(&mut self, id: &str) -> &mut Incident {
        let incident = self.0.entry(id.to_owned()).or_default();
        id.clone_into(&mut incident.summary.incident_id);
        incident
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_and_missing_stages_miss_their_deadlines() {
        let step = |stage: IncidentStage, hours: u64| v1::IncidentStep {
            stage: stage.into(),
            at_unix_ns: hours * HOUR_NS,
            ..Default::default()
        };
        let mut incident = v1::IncidentSummary {
            steps: vec![
                step(IncidentStage::Opened, 1),
                step(IncidentStage::Contained, 25),
                step(IncidentStage::Preserved, 27),
            ],
            ..Default::default()
        };

        let late_hours: Vec<_> = stages(&incident, 78 * HOUR_NS)
            .map(|status| status.late_ns.map(|ns| ns / HOUR_NS))
            .collect();
        assert_eq!(
            late_hours,
            [None, None, Some(2), Some(5), Some(5), Some(5), None, None]
        );
        assert_eq!(uncontained_ns(&incident, 78 * HOUR_NS), Some(24 * HOUR_NS));

        incident.steps.truncate(1);
        assert_eq!(uncontained_ns(&incident, 78 * HOUR_NS), Some(77 * HOUR_NS));
    }
}
