//! The containments of a tenant and the states of some subjects, kept current from a stream.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proofline_client::SessionName;
use proofline_proto::v1::{self, ContainmentChange as Change, TargetKind, entry_core::Body};
use proofline_verifier::{LogEntry, model::fold_containment};

use super::{
    list::{self, Containment},
    state::ContainmentState,
};
use crate::{
    basis::{Basis, WithBasis},
    connection::{Connection, Listing},
    entry::{command_of, operator_decision, session_of},
    error::is_unknown_session,
    lineage::{self, LiveLineage, ProofStatus},
};

/// A tenant's containments, and the state that a node last reported for each tracked subject.
#[derive(Clone, Debug, Default)]
pub struct ContainmentIndex {
    pub containments: Vec<Containment>,
    tenant: String,
    sessions: Vec<v1::SessionSummary>,
    states: BTreeMap<(TargetKind, String), ContainmentState>,
    /// The newest command of the stream. The change that it causes follows it.
    last_command: Option<v1::OperatorDecision>,
}

impl ContainmentIndex {
    /// Fetches the containments, and the states of `subjects`.
    pub async fn load(
        tenant: &str,
        subjects: &[v1::Target],
        listing: Listing,
        connection: &Connection,
    ) -> Result<WithBasis<Self>> {
        let containments = list::list(tenant, listing, connection)
            .await?
            .value
            .containments;
        Self {
            containments,
            tenant: tenant.to_owned(),
            ..Self::default()
        }
        .track(subjects, connection)
        .await
    }

    /// Fetches the containments in force, and the states of some sessions without their summaries.
    pub async fn for_sessions(
        tenant: &str,
        ids: Vec<String>,
        connection: &Connection,
    ) -> Result<WithBasis<Self>> {
        let containments = list::list(tenant, Listing::Active, connection)
            .await?
            .value
            .containments;
        let mut index = Self {
            containments,
            tenant: tenant.to_owned(),
            ..Self::default()
        };

        let subjects: Vec<_> = ids
            .iter()
            .map(|id| index.target(TargetKind::Session, id))
            .collect();
        let states = ContainmentState::fetch(&subjects, tenant, 0, connection).await?;
        index.set_states(&subjects, states);
        Ok(connection.reported(index))
    }

    /// Adds subjects: fetches their states, and the summaries of those that are sessions.
    pub async fn track(
        mut self,
        subjects: &[v1::Target],
        connection: &Connection,
    ) -> Result<WithBasis<Self>> {
        for subject in subjects
            .iter()
            .filter(|subject| subject.kind() == TargetKind::Session && !subject.id.is_empty())
        {
            if self.session(&subject.id).is_some() {
                continue;
            }

            let name = SessionName {
                tenant_id: self.tenant.clone(),
                session_id: subject.id.clone(),
            };
            let summary = connection.client.session_summary(&name).await;
            match summary.map_err(anyhow::Error::from) {
                Ok(summary) => self.sessions.push(v1::SessionSummary {
                    session_id: subject.id.clone(),
                    ..summary
                }),
                Err(error) if is_unknown_session(&error) => {}
                Err(error) => return Err(error),
            }
        }

        let states = ContainmentState::fetch(subjects, &self.tenant, 0, connection).await?;
        self.set_states(subjects, states);
        Ok(connection.reported(self))
    }

    pub fn session(&self, id: &str) -> Option<&v1::SessionSummary> {
        self.sessions
            .iter()
            .find(|session| session.session_id == id)
    }

    pub fn get(&self, id: u64) -> Option<&Containment> {
        self.containments
            .iter()
            .find(|containment| containment.containment_id == id)
    }

    pub fn in_force(&self) -> impl Iterator<Item = &Containment> {
        self.containments
            .iter()
            .filter(|containment| containment.is_in_force())
    }

    /// Returns the state that a node last reported for a subject.
    pub fn state_of(&self, subject: &v1::Target) -> &ContainmentState {
        match self.states.get(&key(subject)) {
            Some(state) if *state != ContainmentState::Unknown => state,
            _ if self.in_force().next().is_none() => &ContainmentState::NotContained,
            _ => &ContainmentState::Unknown,
        }
    }

    /// Returns the containments that cover one of the subjects, and the released ones that named
    /// one.
    pub fn concerning(&self, subjects: &[v1::Target]) -> Vec<&Containment> {
        let covering: BTreeSet<_> = subjects
            .iter()
            .flat_map(|subject| self.state_of(subject).covering())
            .map(|covering| covering.containment_id)
            .collect();
        let concerns = |containment: &&Containment| {
            covering.contains(&containment.containment_id)
                || containment
                    .targets
                    .iter()
                    .any(|target| subjects.contains(target))
        };
        self.containments.iter().filter(concerns).collect()
    }

    /// Returns the targets whose states must be refetched after new entries: the tracked subjects,
    /// the sessions of a lineage, and the identities that contained sessions used.
    pub fn stale_subjects(&self, lineage: Option<&LiveLineage>) -> Vec<v1::Target> {
        if self.in_force().next().is_none() {
            return Vec::new();
        }

        let sessions = lineage
            .into_iter()
            .flat_map(|lineage| lineage.sessions.keys())
            .map(|id| (TargetKind::Session, id.clone()));
        let identities = self
            .in_force()
            .flat_map(|containment| &containment.in_use)
            .filter_map(|identity| identity.target.as_ref())
            .map(key);
        let contained = self
            .in_force()
            .filter_map(|it| it.subject())
            .filter(|it| it.tenant_id == self.tenant && it.kind() != TargetKind::Tenant);
        let all: BTreeSet<_> = self
            .states
            .keys()
            .cloned()
            .chain(sessions)
            .chain(identities)
            .chain(contained.map(key))
            .collect();
        all.iter()
            .map(|(kind, id)| self.target(*kind, id))
            .collect()
    }

    pub fn set_states(&mut self, subjects: &[v1::Target], states: Vec<ContainmentState>) {
        self.states.extend(subjects.iter().map(key).zip(states));
    }

    /// Marks every state as unknown.
    pub fn invalidate_states(&mut self) {
        self.states
            .values_mut()
            .for_each(|state| *state = ContainmentState::Unknown);
    }

    /// Applies a streamed entry. Any change of a containment invalidates all states.
    pub fn apply(&mut self, entry: &LogEntry) {
        for session in &mut self.sessions {
            // The summary may have been fetched after this entry, and then counts it already.
            if session.session_id == session_of(entry) && session.last_index < entry.index.0 {
                session.entries += 1;
                session.last_index = entry.index.0;
                session.sealed |=
                    matches!(command_of(entry), Some(v1::command::Action::SealSession(_)));
            }
        }

        self.last_command = operator_decision(entry).or(self.last_command.take());
        let Body::Containment(change) = &entry.body else {
            return;
        };

        self.invalidate_states();

        // The list may leave out released containments, so only a beginning adds one.
        let id = change.containment_id;
        if self.get(id).is_none() && change.change() == Change::Began {
            let summary = v1::ContainmentSummary {
                containment_id: id,
                ..Default::default()
            };
            self.containments.push(Containment::from(summary));
        }
        if let Some(known) = self
            .containments
            .iter_mut()
            .find(|known| known.containment_id == id)
        {
            fold_containment(
                &mut known.0,
                change,
                entry.committed_unix_ns,
                self.last_command.as_ref(),
            );
        }
    }

    fn target(&self, kind: TargetKind, id: &str) -> v1::Target {
        v1::Target {
            kind: kind.into(),
            tenant_id: self.tenant.clone(),
            id: id.to_owned(),
        }
    }
}

fn key(target: &v1::Target) -> (TargetKind, String) {
    (target.kind(), target.id.clone())
}

/// The entry by which a containment names a subject.
#[derive(Clone, Copy, Debug)]
pub struct VerifiedContainment<'a> {
    pub index: u64,
    pub change: &'a v1::Containment,
}

/// Finds the proof that a subject is contained: a complete lineage has a containment that names it,
/// and no release of it. `None` proves nothing, since a containment may cover the subject without
/// naming it.
pub fn verified_containment<'a>(
    subject: &v1::Target,
    lineage: &'a LiveLineage,
) -> Option<WithBasis<VerifiedContainment<'a>>> {
    let (dimension, value) = lineage::target_key(subject)?;
    let ProofStatus::Complete(size) = &lineage.proof else {
        return None;
    };

    // A query that ends earlier lacks a later release.
    if lineage.period.as_ref().is_some_and(|it| it.end != u64::MAX) {
        return None;
    }

    // Only the entry list of a start key is certain to be read in full.
    let is_start = lineage
        .starts
        .iter()
        .any(|start| start.dimension == dimension && start.value == value);
    if !is_start {
        return None;
    }

    let of_entry = |(index, entry): (&u64, &'a LogEntry)| match &entry.body {
        Body::Containment(change) => Some(VerifiedContainment {
            index: *index,
            change,
        }),
        _ => None,
    };
    let changes: Vec<_> = lineage.entries.iter().filter_map(of_entry).collect();

    let is_released = |id| {
        changes.iter().any(|other| {
            other.change.containment_id == id && other.change.change() == Change::Released
        })
    };
    let holds = |candidate: &&VerifiedContainment<'_>| {
        lineage.basis_of(candidate.index).is_verified()
            && candidate.change.targets.contains(subject)
            && !is_released(candidate.change.containment_id)
    };

    changes.iter().find(holds).map(|found| WithBasis {
        value: *found,
        basis: Basis::Verified { size: *size },
    })
}
