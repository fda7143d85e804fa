//! Filters the names that the ledger keeps state for: session ids, agent ids and the initiator.
//!
//! The ledger rejects an event whose initiator is not its session's. A renamed session or agent
//! would lose its history, its registration and its containments, and a renamed person their
//! containments and holds. So such a name keeps the spelling under which the ledger knows it, and
//! only a new one gets the current pseudonym.
//!
//! A credential, server or instance would lose its containments and holds too. Its id may be a
//! secret, which must not reach a journal. So it gets its pseudonym at once, and the older spelling
//! is restored from memory.

use proofline_privacy::{agent_ids, rename_agents, rename_initiator, session_ids, shared_ids};
use proofline_proto::{
    relayed::product_of,
    v1::{self, GetSessionBindingRequest, GetSessionBindingResponse, TargetKind},
};
use thiserror::Error;

use crate::{filter::TenantFilter, keys::KeyError, spellings::Spellings};

/// The names of an event cannot be filtered yet.
#[derive(Debug, Error)]
pub enum NameError {
    /// The tenant's keys cannot be read or written.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// Send this request, and try again with its response.
    #[error("the ledger has not said how it spells a name")]
    Unanswered(Box<GetSessionBindingRequest>),
}

/// Returns the ledger's response to a request, if the caller has it.
type Responses<'a> = &'a dyn Fn(&GetSessionBindingRequest) -> Option<GetSessionBindingResponse>;

impl TenantFilter {
    /// Remembers the [`shared_ids`] that [`Self::filter`] is about to rename, so that
    /// [`Self::filter_names_with`] can restore those that are contained or held.
    pub fn remember_shared_ids(&self, event: &mut v1::Event) -> Result<(), KeyError> {
        let tenant = event.tenant_id.clone();
        for (_, id) in shared_ids(event) {
            let pseudonym = self.pseudonym(&tenant, id)?;
            if pseudonym != *id {
                self.cache().shared_ids.insert(pseudonym, id.clone());
            }
        }
        Ok(())
    }

    /// Returns whether [`Self::filter_names_with`] can change an event that needs no filtering.
    pub fn may_restore_ids(&self) -> bool {
        !self.cache().shared_ids.is_empty()
    }

    /// Filters the session ids, agent ids and initiator of an event that has passed
    /// [`Self::filter`], and returns whether it changed. After an error the event is unchanged.
    pub fn filter_names_with(
        &self,
        collector_id: &str,
        event: &mut v1::Event,
        responses: Responses<'_>,
    ) -> Result<bool, NameError> {
        if !self.probe().would_change_names(event) && !self.may_restore_ids() {
            return Ok(false);
        }

        let mut filtered = event.clone();
        let names = Names {
            filter: self,
            collector_id,
            tenant: &event.tenant_id,
            responses,
        };
        for id in session_ids(&mut filtered).filter(|id| self.would_change(id)) {
            *id = names.session_id(id)?;
        }

        let agents: Vec<String> = agent_ids(&mut filtered).map(|id| id.clone()).collect();
        for id in agents.iter().filter(|id| self.would_change(id)) {
            rename_agents(&mut filtered, id, &names.agent_id(id)?);
        }
        names.filter_initiator(&mut filtered)?;
        names.restore_shared_ids(&mut filtered)?;

        let is_changed = filtered != *event;
        *event = filtered;
        Ok(is_changed)
    }
}

/// Finds the spellings of one tenant's names.
struct Names<'a> {
    filter: &'a TenantFilter,
    collector_id: &'a str,
    tenant: &'a str,
    responses: Responses<'a>,
}

impl Names<'_> {
    fn session_id(&self, id: &str) -> Result<String, NameError> {
        let spellings = self.filter.spellings(self.tenant, "", id)?;
        for spelling in spellings.all() {
            if self.binding(spelling, "")?.known {
                return Ok(spelling.to_owned());
            }
        }
        Ok(spellings.current().to_owned())
    }

    fn agent_id(&self, id: &str) -> Result<String, NameError> {
        // The oldest goes first. A collector's registration may permit only the clear one, and a
        // containment makes every spelling known.
        let spellings = self.filter.spellings(self.tenant, "", id)?;
        let hidden = spellings.pseudonymous().iter().rev().map(String::as_str);
        for spelling in [id].into_iter().chain(hidden) {
            if self.binding("", spelling)?.agent_known {
                return Ok(spelling.to_owned());
            }
        }

        // A new agent of a product shares the registration and containments of that product.
        if let Some(product) = product_of(id)
            && let Some(suffix) = id.strip_prefix(product)
            && product_of(product).is_none()
            && !self.filter.would_change(suffix)
            && self.filter.would_change(product)
        {
            return Ok(self.agent_id(product)? + suffix);
        }
        Ok(spellings.current().to_owned())
    }

    fn filter_initiator(&self, event: &mut v1::Event) -> Result<(), NameError> {
        let Some(given) = event.initiator().cloned() else {
            return Ok(());
        };
        let hides_subject =
            given.kind() != v1::PrincipalKind::Agent && self.filter.would_change(&given.subject);
        if !hides_subject && !self.filter.would_change(&given.issuer) {
            return Ok(());
        }

        let bound = match &event.session {
            Some(session) => self.binding(&session.session_id, "")?.initiator,
            None => None,
        };
        let issuer = match &bound {
            Some(bound) if bound.issuer == given.issuer => given.issuer.clone(),
            _ => self.filter.pseudonym(self.tenant, &given.issuer)?,
        };

        if hides_subject {
            let spellings = self
                .filter
                .spellings(self.tenant, &given.issuer, &given.subject)?;
            let kept = match &bound {
                Some(bound) => spellings.all().find(|spelling| *spelling == bound.subject),
                None => restricted_spelling(&spellings, |subject| {
                    let person = v1::Principal {
                        issuer: issuer.clone(),
                        subject: subject.to_owned(),
                        ..Default::default()
                    };
                    self.standing(event.session_id(), TargetKind::Person, person.key())
                })?,
            };
            rename_initiator(
                event,
                spellings.current(),
                kept.unwrap_or(spellings.current()),
            );
        }

        if let Some(initiator) = event
            .attribution
            .as_mut()
            .and_then(|attribution| attribution.initiator.as_mut())
        {
            initiator.issuer = issuer;
        }
        Ok(())
    }

    fn restore_shared_ids(&self, event: &mut v1::Event) -> Result<(), NameError> {
        let session = event.session_id().to_owned();
        let agent = event.attribution.as_ref().and_then(|it| it.agent.as_ref());
        let agent = agent.map_or_else(String::new, |it| it.agent_id.clone());

        for (kind, id) in shared_ids(event) {
            let Some(given) = self.filter.cache().shared_ids.get(id).cloned() else {
                continue;
            };
            let spellings = self.filter.spellings(self.tenant, "", &given)?;
            let kept = restricted_spelling(&spellings, |spelling| match kind {
                TargetKind::AgentInstance => self.instance_standing(&session, &agent, spelling),
                _ => self.standing(&session, kind, spelling.to_owned()),
            })?;
            if let Some(kept) = kept {
                kept.clone_into(id);
            }
        }
        Ok(())
    }

    /// An instance is named with its agent, which may be the session's, or with that one's product.
    fn instance_standing(
        &self,
        session: &str,
        agent: &str,
        instance: &str,
    ) -> Result<Restriction, NameError> {
        let agent = match agent {
            "" => self.binding(session, "")?.agent_id,
            named => named.to_owned(),
        };

        let mut strictest = Restriction::None;
        for owner in [agent.as_str()].into_iter().chain(product_of(&agent)) {
            let id = format!("{owner}/{instance}");
            strictest = strictest.max(self.standing(session, TargetKind::AgentInstance, id)?);
        }
        Ok(strictest)
    }

    /// The response is cached for one session, so the next sees a release or a new containment.
    fn standing(
        &self,
        session: &str,
        kind: TargetKind,
        id: String,
    ) -> Result<Restriction, NameError> {
        let target = v1::Target {
            kind: kind.into(),
            id,
            ..Default::default()
        };
        let response = self.ask(GetSessionBindingRequest {
            target: Some(target),
            session_id: session.to_owned(),
            ..self.request()
        })?;

        Ok(match (response.target_contained, response.target_held) {
            (false, false) => Restriction::None,
            (false, true) => Restriction::Held,
            (true, false) => Restriction::Contained,
            (true, true) => Restriction::ContainedAndHeld,
        })
    }

    fn binding(&self, session: &str, agent: &str) -> Result<GetSessionBindingResponse, NameError> {
        self.ask(GetSessionBindingRequest {
            session_id: session.to_owned(),
            agent_id: agent.to_owned(),
            ..self.request()
        })
    }

    fn request(&self) -> GetSessionBindingRequest {
        GetSessionBindingRequest {
            collector_id: self.collector_id.to_owned(),
            tenant_id: self.tenant.to_owned(),
            ..Default::default()
        }
    }

    fn ask(
        &self,
        request: GetSessionBindingRequest,
    ) -> Result<GetSessionBindingResponse, NameError> {
        if let Some(cached) = self.filter.cache().bindings.get(&request) {
            return Ok(cached.clone());
        }

        let Some(response) = (self.responses)(&request) else {
            return Err(NameError::Unanswered(Box::new(request)));
        };

        // Outside a session, nothing would renew what the ledger has said of a target.
        if request.target.is_none() || !request.session_id.is_empty() {
            let bindings = &mut self.filter.cache().bindings;
            bindings.insert(request, response.clone());
        }
        Ok(response)
    }
}

/// What is in force for one spelling of a target, from the mildest to the strictest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Restriction {
    None,
    Held,
    Contained,
    ContainedAndHeld,
}

/// Returns an older spelling, if its standing is stricter than that of the current one.
fn restricted_spelling(
    spellings: &Spellings,
    standing: impl Fn(&str) -> Result<Restriction, NameError>,
) -> Result<Option<&str>, NameError> {
    let current = spellings.current();
    let (mut strictest, mut kept) = (Restriction::None, None);
    for spelling in spellings.all().filter(|spelling| *spelling != current) {
        let found = standing(spelling)?;
        if found > strictest && found > standing(current)? {
            (strictest, kept) = (found, Some(spelling));
        }
    }
    Ok(kept)
}
