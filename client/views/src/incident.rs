//! Incidents: their stages, deadlines and scope.

use std::collections::BTreeSet;

use anyhow::Result;
use proofline_proto::v1::{self, IncidentStage, command::Action};
use proofline_verifier::{LogEntry, model};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{
    basis::WithBasis,
    clock::now_ns,
    connection::{Connection, Listing},
    containment::{self, Containment},
    describe,
    entry::{command_of, happened},
    json::{Decimal, Proto, deref_to_message, nonzero},
    lineage::{self, BlastRadius, Window, WindowBound},
    targets::{TargetQuery, TargetReport},
};

const PAGE_SIZE: u32 = 500;

/// The stages in their order, by their names on the command line.
pub const STAGES: [(&str, IncidentStage); 8] = [
    ("opened", IncidentStage::Opened),
    ("contained", IncidentStage::Contained),
    ("preserved", IncidentStage::Preserved),
    ("scoped", IncidentStage::Scoped),
    ("classified", IncidentStage::Classified),
    ("credentials-revoked", IncidentStage::CredentialsRevoked),
    ("policy-rebuilt", IncidentStage::PolicyRebuilt),
    ("closed", IncidentStage::Closed),
];

/// An incident with the stages that it has reached.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Incident {
    #[serde(flatten)]
    summary: Proto<v1::IncidentSummary>,
    /// The stages that it reached after their deadlines, or that are overdue, by their names on the
    /// command line.
    pub missed_deadlines: Vec<&'static str>,
}

deref_to_message!(Incident, summary, v1::IncidentSummary);

/// The incidents of a tenant.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct IncidentList {
    pub incidents: Vec<Incident>,
}

/// Everything that the subjects of an incident's containments reached.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct IncidentScope {
    #[serde(flatten)]
    pub radius: BlastRadius,
    /// The period of these figures, in words. `summary` has its entries.
    pub period: String,
    /// The containment whose release ends the period. Null while one is in force, or if an end was given.
    pub ends_with_release_of: Option<Decimal>,
    /// The incident has halted the tenant. The figures leave that out, so they are lower bounds.
    pub has_halt: bool,
    /// What targets recorded of it. Absent if no collector reports for a target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub targets: Option<TargetReport>,
    /// The inputs that one node reported without a proof.
    pub not_proven: Vec<&'static str>,
}

/// The containments of an incident, and the entries that their subjects lead to.
#[derive(Clone, Debug)]
pub struct IncidentReach {
    containments: BTreeSet<u64>,
    entries: BTreeSet<u64>,
    since_ns: u64,
}

/// Lists a tenant's incidents. The active ones are those that are not closed.
pub async fn list(
    tenant: &str,
    listing: Listing,
    connection: &Connection,
) -> Result<WithBasis<IncidentList>> {
    let closed = listing == Listing::All;
    let request = |after_incident_id| v1::ListIncidentsRequest {
        tenant_id: tenant.to_owned(),
        closed,
        after_incident_id,
        page_size: PAGE_SIZE,
    };
    let summaries = connection
        .all_pages(request, |page| (page.incidents, page.next_after))
        .await?;
    Ok(connection.reported(IncidentList {
        incidents: summaries.into_iter().map(Incident::new).collect(),
    }))
}

/// Computes the blast radius of an incident's containments. Unless the window has an end, it ends with
/// the last of their releases. The lineage is verified, but one node says where it starts.
pub async fn scope(
    id: &str,
    tenant: &str,
    window: &Window,
    connection: &Connection,
) -> Result<WithBasis<IncidentScope>> {
    let incidents = list(tenant, Listing::All, connection).await?;
    let all = containment::list(tenant, Listing::All, connection).await?;
    let subjects = incidents
        .containments_of(id, &all.containments)
        .flat_map(|containment| &containment.targets);
    let subjects = Vec::from_iter(subjects);
    let has_halt = subjects
        .iter()
        .any(|it| it.kind() == v1::TargetKind::Tenant);
    let Some(mut query) = proofline_verifier::internal::walk_of_subjects(subjects) else {
        anyhow::bail!(
            "incident {id:?} of this tenant has no containment of a session, agent, credential or \
             server (`proofline contain list`)"
        );
    };

    let summaries = incidents
        .containments_of(id, &all.containments)
        .map(|it| &**it);
    let released = model::last_release(summaries).filter(|_| window.to.is_none());
    let period = Window {
        to: window
            .to
            .or(released.map(|it| WindowBound::Index(it.released_by_index))),
        ..window.clone()
    };
    if let Some(release) = released {
        let begins_in_time = match window.from {
            None => true,
            Some(WindowBound::Index(index)) => index < release.released_by_index,
            Some(WindowBound::UnixNs(unix_ns)) => release
                .release
                .as_ref()
                .is_none_or(|it| unix_ns < it.committed_unix_ns),
        };
        anyhow::ensure!(
            begins_in_time,
            "the period would begin after {}: give --to too",
            release_in_words(release)
        );
    }

    query.question = query
        .question
        .map(|it| period.query(it.starts.clone(), it.direction(), it.depth));
    let mut reach =
        IncidentReach::from_containments(incidents.containments_of(id, &all.containments));
    let radius = lineage::blast_radius_of(query.clone(), &window.purpose, connection, |entry| {
        reach.add(entry)
    })
    .await?
    .value;
    let targets = reach
        .at_targets(Some(query), tenant, window, connection)
        .await?;

    let not_proven = vec![
        "the incident's list of containments, which the node reported. The lineage below them is \
         verified as far as the summary says",
    ];
    let period = period_in_words(window, released);
    let ends_with_release_of = released.map(|it| it.containment_id.into());
    Ok(all.map(|_| IncidentScope {
        radius,
        period,
        ends_with_release_of,
        has_halt,
        targets,
        not_proven,
    }))
}

/// Names the period of a reach, which a release ends unless the window does.
pub fn period_in_words(window: &Window, released: Option<&v1::ContainmentSummary>) -> String {
    let bound = |bound| match bound {
        WindowBound::Index(index) => format!("entry {index}"),
        WindowBound::UnixNs(unix_ns) => describe::time(unix_ns),
    };
    let from = window
        .from
        .map_or_else(|| "the first entry of its subjects".to_owned(), bound);
    let to = window.to.map(bound).or(released.map(release_in_words));
    format!("from {from} until {}", to.as_deref().unwrap_or("now"))
}

fn release_in_words(containment: &v1::ContainmentSummary) -> String {
    let when = match &containment.release {
        Some(release) => format!("at {}", describe::time(release.committed_unix_ns)),
        None => format!("in entry {}", containment.released_by_index),
    };
    format!(
        "the release of containment {} {when}",
        containment.containment_id
    )
}

/// Returns whether an entry requires the incident list to be refetched: only the node computes
/// deadlines and links.
pub fn is_changed_by(entry: &LogEntry) -> bool {
    matches!(
        command_of(entry),
        Some(Action::OpenIncident(_) | Action::AdvanceIncident(_) | Action::Contain(_))
    )
}

impl IncidentReach {
    pub fn from_containments<'a>(containments: impl IntoIterator<Item = &'a Containment>) -> Self {
        let (ids, beginnings): (_, Vec<_>) = containments
            .into_iter()
            .map(|it| (it.containment_id, it.began_unix_ns))
            .unzip();
        Self {
            containments: ids,
            entries: BTreeSet::new(),
            since_ns: beginnings.into_iter().fold(now_ns(), u64::min),
        }
    }

    pub fn add(&mut self, entry: &LogEntry) {
        self.entries.insert(entry.index.0);
        self.since_ns = self.since_ns.min(happened(entry));
    }

    /// Returns what targets recorded of it, and the credentials that it created there. `walk` is
    /// the one that gave the entries.
    pub async fn at_targets(
        &self,
        walk: Option<v1::WalkQuery>,
        tenant: &str,
        window: &Window,
        connection: &Connection,
    ) -> Result<Option<TargetReport>> {
        let mut query = TargetQuery::since(self.since_ns, tenant, &window.purpose, connection);
        query.window.to = window.to;
        query.fallback = walk;
        let Some(mut report) = query
            .run_if_any(containment::history(tenant, connection))
            .await?
        else {
            return Ok(None);
        };

        let is_reached = |index: Decimal| self.entries.contains(&index.0);
        report
            .created_credentials
            .retain(|it| is_reached(it.index) || it.call_index.is_some_and(is_reached));
        report.accesses.retain(|access| {
            let is_contained = access
                .containments
                .iter()
                .any(|id| self.containments.contains(&id.0));
            is_contained || is_reached(access.index) || access.calls().any(is_reached)
        });
        report
            .accesses
            .sort_by_key(|it| (std::cmp::Reverse(it.class.severity()), it.happened_unix_ns));
        Ok(Some(report))
    }
}

impl Incident {
    fn new(summary: v1::IncidentSummary) -> Self {
        let stages = model::stages(&summary, now_ns()).zip(STAGES);
        let missed = stages.filter_map(|(status, (name, _))| status.late_ns.map(|_| name));
        Self {
            missed_deadlines: missed.collect(),
            summary: Proto(summary),
        }
    }

    /// Returns `None` for an id that a containment names, but that no command has opened yet.
    pub fn opened(&self) -> Option<&v1::IncidentStep> {
        self.steps.first()
    }

    /// Returns the last stage that it has reached.
    pub fn stage(&self) -> Option<IncidentStage> {
        self.steps.last().map(v1::IncidentStep::stage)
    }

    pub fn is_open(&self) -> bool {
        !self.has_reached(IncidentStage::Closed)
    }

    pub fn has_reached(&self, stage: IncidentStage) -> bool {
        self.steps.iter().any(|step| step.stage() == stage)
    }

    pub fn next_stage(&self) -> Option<IncidentStage> {
        Some(self.next()).filter(|stage| *stage != IncidentStage::Unspecified)
    }

    /// Returns when the next stage is due, in Unix nanoseconds.
    pub fn deadline(&self) -> Option<u64> {
        nonzero(self.next_due_unix_ns)
    }
}

impl IncidentList {
    pub fn get(&self, id: &str) -> Option<&Incident> {
        self.incidents
            .iter()
            .find(|incident| incident.incident_id == id)
    }

    /// Returns the incidents that a command has opened.
    pub fn opened(&self) -> impl Iterator<Item = &Incident> {
        self.incidents
            .iter()
            .filter(|incident| incident.opened().is_some())
    }

    /// Selects the containments that name an incident, or that were linked to it later.
    pub fn containments_of<'a>(
        &self,
        id: &str,
        all: &'a [Containment],
    ) -> impl Iterator<Item = &'a Containment> {
        let linked = self
            .get(id)
            .map_or(&[][..], |incident| &incident.containments);
        all.iter().filter(move |containment| {
            containment.incident_id == id || linked.contains(&containment.containment_id)
        })
    }
}
