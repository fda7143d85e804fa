//! Takes up a session that may have begun elsewhere: on another relay, or in a directory that is
//! lost.
//!
//! Invariant: lost memory makes a verdict stricter, never milder. At first sight of a session the
//! relay asks the ledger for its past. From then on each event names the relay's memory of the
//! session, and the ledger rejects an intent if another memory has served the session's tree.

use std::time::Duration;

use proofline_proto::{feature::Feature, v1};
use tokio::time::{Instant, timeout_at};

use crate::{
    identity::caller::{Caller, has},
    sessions::{
        Sessions,
        context::{ContextUpdate, DEPTH_MAX, SessionTree},
        context_store::{FirstRequest, TreeState},
    },
    storage::{
        fault::{Fault, FaultCause},
        store::{NEVER_EXPIRES_S, RelayStore, WriteOp},
    },
};

/// An event needs no verdict, so it waits only this long for the ledger.
const EVENT_TIMEOUT: Duration = Duration::from_secs(1);
const GENERATION_KEY: &str = "memory-generation";
const DIGEST_BYTES: usize = 8;

/// Returns the number that is part of all memory ids of a directory.
pub(super) fn generation(store: &RelayStore) -> Result<u64, Fault> {
    Ok(store.json_record(GENERATION_KEY)?.unwrap_or_default())
}

/// Returns the write after which the ledger takes a directory's memories for new ones: a copy of
/// the directory may have served their sessions.
pub(crate) fn new_generation() -> Result<WriteOp, Fault> {
    Ok(WriteOp::PutIdempotencyRecord {
        key: GENERATION_KEY.to_owned(),
        record: random_id()?.to_string().into(),
        at_s: NEVER_EXPIRES_S,
    })
}

fn random_id() -> Result<u64, Fault> {
    getrandom::u64().map_err(|error| {
        let message = format!("the system has no random numbers: {error}");
        Fault::new(FaultCause::DiskError, message)
    })
}

impl Sessions {
    /// Learns the past of a session before a verdict. Returns false if the ledger does not say in
    /// time.
    pub(crate) async fn recall(
        &self,
        caller: &Caller,
        session: &str,
        parent: &str,
        deadline: Instant,
    ) -> Result<bool, Fault> {
        if self.tree(caller.name(), session)?.own.is_checked {
            return Ok(true);
        }

        let may_ask = self.breaker.admits(self.progress.unreachable_for());
        let deadline = may_ask.then_some(deadline);
        let is_checked = self.check(caller, session, parent, deadline).await?;
        if !is_checked {
            self.progress.mark_unreachable();
        }
        Ok(is_checked)
    }

    /// Learns the past of a session before an event, if the ledger is reachable.
    pub(crate) async fn recall_briefly(
        &self,
        caller: &Caller,
        session: &str,
        parent: &str,
        may_ask: bool,
    ) -> Result<bool, Fault> {
        let is_reachable = may_ask && self.progress.unreachable_for().is_none();
        let deadline = is_reachable.then(|| Instant::now() + EVENT_TIMEOUT);
        self.check(caller, session, parent, deadline).await
    }

    /// Notes that another memory has served a session's tree, so that its next request asks again.
    pub(crate) async fn mark_stale(
        &self,
        caller: &str,
        session: &str,
        rejected: &v1::Event,
    ) -> Result<(), Fault> {
        let was_not_local = rejected
            .collector_memory
            .as_ref()
            .is_some_and(|it| it.claims_local_past);
        let mut update = self.update(caller);
        update.mark(
            session,
            if was_not_local {
                TreeState::PARTIAL
            } else {
                self.missed_past()
            },
        )?;
        update.context(session)?.is_checked = false;
        update.commit().await
    }

    /// Describes the memory of a session for an event that needs no verdict. Returns `None` if the
    /// log would not take it.
    pub(crate) fn memory_of_event(
        &self,
        caller: &str,
        tree: &SessionTree,
    ) -> Result<Option<v1::CollectorMemory>, Fault> {
        let is_taken = Feature::CollectorMemory.is_in(self.maps.active().apply_version);
        let Some(id) = self.memory_id(tree).filter(|_| is_taken) else {
            return Ok(None);
        };

        let (project, project_path) = self.project_digests_of(caller, tree)?;
        Ok(Some(v1::CollectorMemory {
            id,
            project,
            project_path,
            ..Default::default()
        }))
    }

    /// Describes the memory by which a call is read.
    pub(crate) fn memory_of_intent(
        &self,
        caller: &str,
        tree: &SessionTree,
    ) -> Result<Option<v1::CollectorMemory>, Fault> {
        let Some(memory) = self.memory_of_event(caller, tree)? else {
            return Ok(None);
        };

        Ok(Some(v1::CollectorMemory {
            claims_whole: !tree.state.is_partial,

            unseen_text: tree.state.has_unseen_text,
            keys: self.keys_fingerprint()?,
            ..memory
        }))
    }

    /// Completes the description in an intent, just before it is proposed.
    pub(crate) fn refresh_memory(&self, memory: &mut v1::CollectorMemory, tree: &SessionTree) {
        memory.claims_whole &= !tree.state.is_partial;

        memory.unseen_text |= tree.state.has_unseen_text;
        memory.claims_local_past =
            self.shares_calls() && !memory.claims_whole && !memory.unseen_text;
        if let Some(id) = self.memory_id(tree) {
            memory.id = id;
        }
    }

    /// Returns a short digest under the tenant's key.
    pub(super) fn short_digest(&self, purpose: &str, text: &str) -> Result<Vec<u8>, Fault> {
        let policy = &self.storage.content.policy;
        let digest = policy.keyed_digest(self.registration.tenant_id(), &[purpose, text])?;
        Ok(digest.into_iter().take(DIGEST_BYTES).collect())
    }

    /// Returns whether the ledger recognizes requests through any relay.
    pub(crate) fn shares_calls(&self) -> bool {
        Feature::SharedCalls.is_in(self.maps.active().apply_version)
    }

    /// Returns what to assume of the calls that another memory has served.
    fn missed_past(&self) -> TreeState {
        if self.shares_calls() {
            TreeState::LOCAL_PAST
        } else {
            TreeState::PARTIAL
        }
    }

    fn memory_id(&self, tree: &SessionTree) -> Option<Vec<u8>> {
        Some((tree.own.memory_id? ^ self.generation).to_be_bytes().into())
    }

    /// Depends on the key of digests and on that of pseudonyms.
    pub(crate) fn keys_fingerprint(&self) -> Result<Vec<u8>, Fault> {
        if let Some(known) = self.keys_fingerprint.get() {
            return Ok(known.clone());
        }

        let fingerprint = self.short_digest("keys", &self.pseudonym("keys@example.com")?)?;
        Ok(self.keys_fingerprint.get_or_init(|| fingerprint).clone())
    }

    pub(crate) fn pseudonym(&self, name: &str) -> Result<String, Fault> {
        let privacy = &self.storage.content.privacy;
        Ok(privacy.pseudonym(self.registration.tenant_id(), name)?)
    }

    /// Without a deadline the ledger is not asked.
    async fn check(
        &self,
        caller: &Caller,
        session: &str,
        parent: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Fault> {
        let own = self.tree(caller.name(), session)?.own;
        if own.is_checked {
            return Ok(true);
        }

        let is_of_earlier_release = own.memory_id.is_none() && own.first.is_some();
        let bindings = match deadline {
            _ if is_of_earlier_release => Some(Vec::new()),
            Some(deadline) => self.bindings(caller, session, parent, deadline).await?,
            None => None,
        };

        // A concurrent request may have been quicker, and its own call is no foreign past.
        let mut update = self.update(caller.name());
        if update.context(session)?.is_checked {
            return Ok(true);
        }

        for (id, binding) in bindings.iter().flatten().rev() {
            if binding.known && !update.context(id)?.is_checked {
                self.adopt(&mut update, caller, id, binding)?;
                if id != session {
                    update.mark(id, TreeState::FREE_TEXT)?;
                }
            }
        }

        let own = update.context(session)?;
        own.is_checked = bindings.is_some();
        own.memory_id = Some(own.memory_id.map_or_else(random_id, Ok)?);
        update.commit().await?;
        Ok(bindings.is_some())
    }

    /// Returns the bindings of a session, and of its ancestors up to one that the relay knows.
    /// Returns `None` if the ledger does not answer.
    async fn bindings(
        &self,
        caller: &Caller,
        session: &str,
        parent: &str,
        deadline: Instant,
    ) -> Result<Option<Vec<(String, v1::GetSessionBindingResponse)>>, Fault> {
        let client = &self.registration.client;
        let mut found: Vec<(String, v1::GetSessionBindingResponse)> = Vec::new();
        let mut id = session.to_owned();

        loop {
            let request = v1::GetSessionBindingRequest {
                collector_id: self.registration.collector_id.clone(),
                tenant_id: self.registration.tenant_id().to_owned(),
                session_id: self.pseudonym(&id)?,
                vantage: self.registration.config.vantage.into(),
                ..Default::default()
            };
            let Ok(Ok(binding)) = timeout_at(deadline, client.session_binding(&request)).await
            else {
                return Ok(None);
            };
            self.progress.mark_reachable();

            let next = if found.is_empty() && !parent.is_empty() {
                parent.to_owned()
            } else {
                binding.parent_session_id.clone()
            };
            found.push((id, binding));

            let is_last = next.is_empty()
                || found.len() >= DEPTH_MAX
                || found.iter().any(|(id, _)| *id == next)
                || self.knows(caller, &next)?;
            if is_last {
                return Ok(Some(found));
            }
            id = next;
        }
    }

    fn knows(&self, caller: &Caller, session: &str) -> Result<bool, Fault> {
        let own = self.tree(caller.name(), session)?.own;
        Ok(own.is_checked || (own.memory_id.is_none() && own.first.is_some()))
    }

    /// Takes a session's person, agent, parent and purpose from the ledger, as far as the caller
    /// may name them, and assumes the worst about its calls.
    fn adopt(
        &self,
        update: &mut ContextUpdate<'_>,
        caller: &Caller,
        session: &str,
        binding: &v1::GetSessionBindingResponse,
    ) -> Result<(), Fault> {
        let has_calls = binding.has_calls != Some(false);
        let first = self.first_request(caller, binding)?;
        let purpose = Some(binding.purpose_id.as_str())
            .filter(|id| !id.is_empty() && caller.check_purpose(Some(id)).is_ok());

        let context = update.context(session)?;
        context.is_checked = true;
        context.memory_id = Some(context.memory_id.map_or_else(random_id, Ok)?);
        context.first = first.or(context.first.take());
        context.purpose = context.purpose.take().or(purpose.map(str::to_owned));
        if has_calls || !binding.project.is_empty() {
            context.logged_project = Some(binding.project.clone());
            context.logged_path.clone_from(&binding.project_path);
        }

        update.link(session, &binding.parent_session_id)?;
        if has_calls {
            update.mark(session, self.missed_past())?;
        }
        Ok(())
    }

    fn first_request(
        &self,
        caller: &Caller,
        binding: &v1::GetSessionBindingResponse,
    ) -> Result<Option<FirstRequest>, Fault> {
        let Some(person) = &binding.initiator else {
            return Ok(None);
        };

        // The log has an address only as its pseudonym.
        let mut may_name = has(caller.subjects(), &person.subject);
        for subject in caller.subjects() {
            may_name |= self.pseudonym(subject)? == person.subject;
        }
        let has_issuer =
            person.issuer == caller.issuer() || person.issuer == self.pseudonym(caller.issuer())?;
        let mut agent = binding.agent_id.clone();
        for own in caller.agent_ids() {
            if self.pseudonym(&own)? == binding.agent_id {
                agent = own;
            }
        }
        if !may_name || !has_issuer || caller.agent(Some(&agent)).is_err() {
            return Ok(None);
        }

        let default = caller.default_subject().map(|own| self.pseudonym(own));
        let is_default = default.transpose()?.as_ref() == Some(&person.subject);
        Ok(Some(FirstRequest {
            parent: binding.parent_session_id.clone(),
            agent,
            subject: (!is_default).then(|| person.subject.clone()),
        }))
    }
}
