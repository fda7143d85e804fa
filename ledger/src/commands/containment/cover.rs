//! Which containments cover an event or a session.
//!
//! This is the only implementation of that rule. Apply calls it for verdicts, and nodes call it for
//! the status that they report to the CLI, the console and relays.

use std::collections::BTreeSet;

use proofline_proto::feature::Feature;
use proofline_proto::relayed::instance_of_product;
use proofline_proto::v1::{self, TargetKind};

use super::ancestors::{above_hand_offs, with_ancestors};
use crate::limits::sessions_above_max;
use crate::model::target::{event_targets, target, target_key};
use crate::state::Ledger;
use crate::state::products;
use crate::state::session::{SessionCache, SessionClaim};
use crate::storage::key;
use crate::storage::row::{HeadRow, TargetRow};
use crate::storage::sets;
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::WriteSet;

/// The containments that cover an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// The one that began first.
    pub(crate) first: Option<u64>,
    /// All of them.
    pub(crate) all: BTreeSet<u64>,
    /// The session has more ancestors than are visited, so one of them may be contained.
    pub(crate) is_too_wide: bool,
    /// Those of the event's session and of its ancestors.
    pub(super) of_sessions: BTreeSet<u64>,
    /// The event's session, then its ancestors.
    pub(crate) sessions: Vec<String>,
    /// The further sessions that hand-offs lead up to.
    pub(crate) senders: Vec<String>,
}

impl Coverage {
    /// Whether nothing stops the event.
    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none() && !self.is_too_wide
    }

    /// Adds the containments of the credential that an event inherits. The lists of its sessions
    /// are bounded, and may lack it.
    pub(crate) fn add_credential(
        &mut self,
        writes: &WriteSet<'_>,
        tenant: &str,
        id: &str,
    ) -> Result<(), StoreFault> {
        self.add(cases(writes, &target(TargetKind::Credential, tenant, id))?);
        Ok(())
    }

    pub(crate) fn add_server(
        &mut self,
        writes: &WriteSet<'_>,
        tenant: &str,
        id: &str,
    ) -> Result<(), StoreFault> {
        self.add(cases(writes, &target(TargetKind::Server, tenant, id))?);
        Ok(())
    }

    fn add(&mut self, cases: Vec<u64>) {
        self.all.extend(cases);
        self.first = self.all.first().copied();
    }
}

/// Finds what covers an event, before the event itself changes anything.
pub(crate) fn cover(
    ledger: &mut Ledger,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    agent: &str,
) -> Result<Coverage, StoreFault> {
    if ledger.log.contained == 0 {
        return Ok(Coverage::default());
    }

    CoverageLookup {
        sessions: &mut ledger.sessions,
        generation: ledger.generation,
        version: ledger.log.version,
        writes,
    }
    .event(event, agent)
}

/// Finds what would cover an event that names nothing but `subject`. `sessions` must be a cache of
/// this one state.
pub(crate) fn cover_of_subject(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    subject: &v1::Target,
) -> Result<Coverage, StoreFault> {
    let mut event = v1::Event {
        tenant_id: subject.tenant_id.clone(),
        ..Default::default()
    };
    let mut agent = "";
    match subject.kind() {
        TargetKind::Session => {
            event.session = Some(v1::SessionRef {
                session_id: subject.id.clone(),
                ..Default::default()
            })
        }
        TargetKind::AgentInstance => {
            agent = subject.id.split_once('/').map_or("", |(agent, _)| agent)
        }
        TargetKind::Agent => agent = &subject.id,
        TargetKind::Credential
        | TargetKind::Server
        | TargetKind::Person
        | TargetKind::Tenant
        | TargetKind::Unspecified => {}
    }

    let mut cover = cover_of_event(sessions, writes, &event, agent)?;
    cover.add(cases(writes, subject)?);
    Ok(cover)
}

/// Finds what would cover a recorded event now. `sessions` must be a cache of this one state.
pub(crate) fn cover_of_event(
    sessions: &mut SessionCache,
    writes: &WriteSet<'_>,
    event: &v1::Event,
    agent: &str,
) -> Result<Coverage, StoreFault> {
    let head: HeadRow = writes.read(Table::Head, key::SINGLE)?.unwrap_or_default();
    let mut lookup = CoverageLookup {
        version: head.apply_version,
        sessions,
        generation: 0,
        writes,
    };
    lookup.recorded_event(event, agent)
}

/// Returns the containments that name a target itself.
pub(crate) fn cases(writes: &WriteSet<'_>, target: &v1::Target) -> Result<Vec<u64>, StoreFault> {
    Ok(writes
        .read::<TargetRow>(Table::Contained, &target_key(target))?
        .map(|row| row.cases)
        .unwrap_or_default())
}

pub(crate) struct CoverageLookup<'a, 'w> {
    pub(crate) sessions: &'a mut SessionCache,
    /// Results that a session cached under another generation are stale.
    pub(crate) generation: u64,
    pub(crate) version: u32,
    pub(crate) writes: &'a WriteSet<'w>,
}

impl CoverageLookup<'_, '_> {
    /// Finds what would cover a recorded event now, with the credential that it inherits.
    pub(crate) fn recorded_event(
        &mut self,
        event: &v1::Event,
        agent: &str,
    ) -> Result<Coverage, StoreFault> {
        let mut cover = self.event(event, agent)?;
        if event.credential().is_some() || !Feature::EffectiveIdentities.is_in(self.version) {
            return Ok(cover);
        }

        for session in cover.sessions.clone() {
            let key = sets::bound_credential(&key::scoped(&event.tenant_id, &session));
            if let Some(nearest) = self.writes.read::<v1::Credential>(Table::Members, &key)? {
                cover.add_credential(self.writes, &event.tenant_id, &nearest.credential_id)?;
                break;
            }
        }
        Ok(cover)
    }

    fn event(&mut self, event: &v1::Event, agent: &str) -> Result<Coverage, StoreFault> {
        let follows_work = Feature::ContainmentFollowsWork.is_in(self.version);
        let mut cover = Coverage::default();
        for target in event_targets(event, agent) {
            cover.add(cases(self.writes, &target)?);
        }

        if let Some(product) = products::product_name(agent, self.version) {
            cover.add(cases(
                self.writes,
                &target(TargetKind::Agent, &event.tenant_id, product),
            )?);
            for target in event_targets(event, product)
                .iter()
                .filter(|_| follows_work)
            {
                cover.add(cases(self.writes, target)?);
            }
        }

        let Some(claim) = SessionClaim::from_event(event) else {
            return Ok(cover);
        };
        let sessions = with_ancestors(self.sessions, self.writes, claim)?;
        cover.is_too_wide = sessions.len() > sessions_above_max();
        let senders = if follows_work {
            above_hand_offs(self.sessions, self.writes, claim, &sessions)?
        } else {
            Vec::new()
        };
        for id in sessions.iter().chain(&senders) {
            self.session(claim.tenant, id, &mut cover)?;
        }

        Ok(Coverage {
            sessions,
            senders,
            ..cover
        })
    }

    /// Adds the containments of one session, its agent and person, and the credentials and
    /// instances that it used.
    fn session(&mut self, tenant: &str, id: &str, cover: &mut Coverage) -> Result<(), StoreFault> {
        let writes = self.writes;
        let cases_of = |kind, id: &str| {
            if id.is_empty() {
                Ok(Vec::new())
            } else {
                cases(writes, &target(kind, tenant, id))
            }
        };

        let own = cases_of(TargetKind::Session, id)?;
        cover.of_sessions.extend(&own);
        cover.add(own);

        let Some(session) = self.sessions.find(writes, &key::scoped(tenant, id))? else {
            return Ok(());
        };
        cover.add(cases_of(TargetKind::Agent, session.agent())?);
        cover.add(cases_of(
            TargetKind::Agent,
            products::product_name(session.agent(), self.version).unwrap_or(""),
        )?);
        if let Some(person) = session.initiator() {
            cover.add(cases_of(TargetKind::Person, &person.key())?);
        }

        let shared = match session.shared(self.generation) {
            Some(known) => known,
            None => {
                let mut found = Vec::new();
                for (kind, shared) in session.uses().chain(session.reported_uses()) {
                    found.extend(cases_of(kind, shared)?);
                    if kind == TargetKind::AgentInstance
                        && Feature::ContainmentFollowsWork.is_in(self.version)
                        && let Some(of_product) = instance_of_product(shared, session.agent())
                    {
                        found.extend(cases_of(kind, &of_product)?);
                    }
                }
                session.keep_shared(self.generation, found.clone());
                found
            }
        };
        cover.add(shared);
        Ok(())
    }
}
