//! The context of each session of a caller: its person, purpose and parent, and whether its tree
//! has read free text.
//!
//! The ledger keeps the binding that rules see. This copy fills in what later requests leave out,
//! and joins a session, its ancestors and their descendants into one tree, which shares a memory.

use std::collections::BTreeMap;

use proofline_proto::{feature::Feature, v1};
use serde_json::Value;

use crate::{
    identity::caller::{Caller, has},
    protocol::{request::SessionClaim, response::ApiError},
    sessions::{
        Sessions,
        context_store::{FirstRequest, SessionContext, TreeState},
    },
    storage::fault::Fault,
};

/// Deeper than the ledger lets sessions nest.
pub(super) const DEPTH_MAX: usize = 64;

/// A session in its tree.
#[derive(Clone, Debug)]
pub(crate) struct SessionTree {
    /// The session, then its ancestors.
    pub(crate) sessions: Vec<String>,
    /// The same for the whole tree.
    pub(crate) key: String,
    pub(crate) state: TreeState,
    /// The context of the session itself.
    pub(crate) own: SessionContext,
    /// The [`SessionContext::logged_project`] of the nearest session that has one.
    pub(crate) logged_project: Option<Vec<u8>>,
    pub(crate) logged_path: Vec<u8>,
}

/// The session and attribution of a request's event.
pub(crate) struct BoundSession {
    pub(crate) session: v1::SessionRef,
    /// With the purpose only if the request names it, so that a retry has the same fingerprint.
    pub(crate) attribution: v1::Attribution,
    /// The purpose that applies, as far as the relay knows.
    pub(crate) purpose: Option<String>,
}

impl BoundSession {
    pub(crate) fn fill_purpose(&self, event: &mut v1::Event) {
        if let Some(attribution) = &mut event.attribution
            && let Some(purpose) = &self.purpose
            && attribution.purpose_id.is_empty()
        {
            attribution.purpose_id.clone_from(purpose);
        }
    }
}

/// Changes to the contexts of one caller. They take effect with [`Self::commit`], so an invalid
/// request binds nothing.
pub(crate) struct ContextUpdate<'a> {
    sessions: &'a Sessions,
    caller: &'a str,
    /// Each context as it was read, and as it is now.
    seen: BTreeMap<String, (SessionContext, SessionContext)>,
}

impl<'a> ContextUpdate<'a> {
    pub(super) fn new(sessions: &'a Sessions, caller: &'a str) -> Self {
        Self {
            sessions,
            caller,
            seen: BTreeMap::new(),
        }
    }

    /// Takes what a request says of its session, and fills in the rest.
    pub(crate) fn bind(
        &mut self,
        caller: &Caller,
        claim: &SessionClaim<'_>,
    ) -> Result<BoundSession, ApiError> {
        self.link(claim.session, claim.parent)?;

        // The session's own context comes first, so the nearest one that has a value supplies it.
        let sessions = self.tree(claim.session)?.sessions;
        let contexts = sessions
            .iter()
            .map(|session| self.context(session).cloned())
            .collect::<Result<Vec<_>, _>>()?;
        let first = contexts.iter().find_map(|context| context.first.as_ref());

        let initiator = match (claim.subject, first.and_then(|first| first.subject.clone())) {
            (None, Some(subject)) => caller.principal(subject),
            (named, _) => caller.initiator(named)?,
        };

        // The caller's default is for new sessions. If there is no default, a new child has the
        // agent of its ancestor.
        let own_agent = contexts
            .first()
            .and_then(|context| context.first.as_ref())
            .map(|first| first.agent.as_str());
        let agent = caller
            .agent(claim.agent.or(own_agent))
            .or_else(|missing| match first {
                Some(first) if claim.agent.is_none() => caller.agent(Some(&first.agent)),
                _ => Err(missing),
            })?;

        let known_purpose = contexts
            .iter()
            .find_map(|context| context.purpose.as_deref());
        let purpose = self.bind_purpose(caller, claim, known_purpose)?;
        let credential = claim.credential.map(read_credential).transpose()?;
        if (purpose.is_some() || credential.is_some()) && self.sessions.maps.needs_upgrade() {
            let field = if purpose.is_some() {
                "purpose"
            } else {
                "credential"
            };
            return Err(ApiError::invalid(
                field,
                format!("a session's `{field}` needs apply version 3: upgrade the cluster"),
            ));
        }

        // A context holds no content, so it has the person's pseudonym.
        let is_default = caller.default_subject() == Some(&initiator.subject);
        let privacy = &self.sessions.storage.content.privacy;
        let tenant_id = self.sessions.registration.tenant_id();
        let subject = (!is_default).then(|| privacy.pseudonym(tenant_id, &initiator.subject));
        let own = FirstRequest {
            parent: claim.parent.to_owned(),
            agent: agent.agent_id.clone(),
            subject: subject.transpose().map_err(Fault::from)?,
        };
        let first = self.context(claim.session)?.first.get_or_insert(own);
        let parent = if claim.parent.is_empty() {
            &first.parent
        } else {
            claim.parent
        };

        Ok(BoundSession {
            session: v1::SessionRef {
                session_id: claim.session.to_owned(),
                parent_session_id: parent.to_owned(),
                ..Default::default()
            },
            attribution: v1::Attribution {
                initiator_verified: caller.has_verified_subject()
                    && Feature::PersonFacts.is_in(self.sessions.maps.active().apply_version),
                initiator: Some(initiator),
                agent: Some(agent),
                credential,
                purpose_id: claim.purpose.unwrap_or_default().to_owned(),
                ..Default::default()
            },
            purpose,
        })
    }

    /// A session keeps its first purpose. Only a gateway begins a new task under another.
    fn bind_purpose(
        &mut self,
        caller: &Caller,
        claim: &SessionClaim<'_>,
        known: Option<&str>,
    ) -> Result<Option<String>, ApiError> {
        // A declared purpose counts as named only if it is among the caller's purposes.
        let declared = (!claim.declared_purpose.is_empty()).then_some(claim.declared_purpose);
        let named = claim
            .purpose
            .filter(|named| !named.is_empty())
            .or(declared.filter(|declared| has(caller.purposes(), declared)));
        if named.is_some() {
            caller.check_purpose(named)?;
        }

        let is_gateway = self.sessions.registration.config.vantage == v1::Vantage::GatewayObserved;
        let own = &mut self.context(claim.session)?.purpose;
        let purpose = match (named, known) {
            (Some(named), _) if is_gateway || own.is_none() => Some(named),
            // The ledger decides whether that begins a task, and keeps the binding either way.
            (None, _) if is_gateway && declared.is_some() && caller.purposes().is_empty() => None,
            (_, known) => known.or(caller.default_purpose()),
        };

        *own = purpose.map(str::to_owned);
        Ok(own.clone())
    }

    /// Makes a session the child of another, unless it has a parent already.
    pub(crate) fn link(&mut self, child: &str, parent: &str) -> Result<(), Fault> {
        if parent.is_empty() || child.is_empty() || self.context(child)?.spawner.is_some() {
            return Ok(());
        }

        // The link must not close a cycle.
        let ancestors = self.tree(parent)?.sessions;
        if ancestors.iter().any(|ancestor| ancestor == child) {
            return Ok(());
        }

        let is_parent_unknown = self.is_new(parent)?;
        let context = self.context(child)?;
        context.spawner = Some(parent.to_owned());

        // The memory that the child had as a root is not moved, so what it wrote is now a gap. An
        // unknown parent may have read anything.
        let own = context.state;
        let state = TreeState {
            read_free_text: own.read_free_text || is_parent_unknown,
            has_gap: own.has_written,
            has_lost_text: own.has_lost_text || own.read_free_text || is_parent_unknown,
            ..own
        };
        self.mark(parent, state)
    }

    /// Returns whether a session has made no request, and has no parent.
    pub(crate) fn is_new(&mut self, session: &str) -> Result<bool, Fault> {
        self.context(session)
            .map(|context| context.first.is_none() && context.spawner.is_none())
    }

    /// Adds to what has happened in a session's tree.
    pub(crate) fn mark(&mut self, session: &str, state: TreeState) -> Result<(), Fault> {
        let tree = self.tree(session)?;
        let root = tree.sessions.last().map_or(session, String::as_str);
        self.context(root)?.state = tree.state.join(state);
        Ok(())
    }

    pub(crate) fn tree(&mut self, session: &str) -> Result<SessionTree, Fault> {
        let mut sessions = Vec::new();
        let mut root = session.to_owned();
        let own = self.context(session)?.clone();
        let (mut logged_project, mut logged_path) = (None, Vec::new());
        loop {
            sessions.push(root.clone());
            let context = self.context(&root)?;
            if logged_project.is_none() {
                logged_project.clone_from(&context.logged_project);
                logged_path.clone_from(&context.logged_path);
            }
            if let Some(spawner) = &context.spawner
                && sessions.len() < DEPTH_MAX
                && !sessions.contains(spawner)
            {
                root = spawner.clone();
                continue;
            }

            // If a spawner is left, the walk ended at a cycle or at the depth limit. What the real
            // root has read is then unknown.
            let state = context.state.join(TreeState {
                read_free_text: context.spawner.is_some(),
                ..TreeState::default()
            });
            return Ok(SessionTree {
                sessions,
                key: format!("{}\n{root}", self.caller),
                state,
                own,
                logged_project,
                logged_path,
            });
        }
    }

    /// Applies the changes, which the store's next durable write makes durable. Of two concurrent
    /// changes to a value, the first stays.
    pub(crate) async fn commit(self) -> Result<(), Fault> {
        fn merge<T: PartialEq>(stored: T, before: &T, after: T) -> T {
            if stored == *before { after } else { stored }
        }

        if self.seen.values().all(|(before, after)| before == after) {
            return Ok(());
        }

        let contexts = &self.sessions.contexts;
        let store = &self.sessions.storage.store;
        let mut writes = Vec::new();
        let _writing = contexts.writing.lock().await;
        for (key, (before, after)) in self.seen {
            if before == after {
                continue;
            }

            // Another request may have changed the context since this one read it.
            let stored = contexts.read(store, &key)?;
            let merged = SessionContext {
                first: merge(stored.first, &before.first, after.first),
                spawner: merge(stored.spawner, &before.spawner, after.spawner),
                purpose: merge(stored.purpose, &before.purpose, after.purpose),
                state: stored.state.join(after.state),
                memory_id: stored.memory_id.or(after.memory_id),
                is_checked: merge(stored.is_checked, &before.is_checked, after.is_checked),
                logged_project: after.logged_project.or(stored.logged_project),
                logged_path: merge(stored.logged_path, &before.logged_path, after.logged_path),
            };
            writes.push(contexts.write(key, merged));
        }

        store.write_best_effort(writes).await;
        Ok(())
    }

    pub(super) fn context(&mut self, session: &str) -> Result<&mut SessionContext, Fault> {
        use std::collections::btree_map::Entry;

        let key = format!("context:{}\n{session}", self.caller);
        match self.seen.entry(key) {
            Entry::Occupied(seen) => Ok(&mut seen.into_mut().1),
            Entry::Vacant(unseen) => {
                let stored = self
                    .sessions
                    .contexts
                    .read(&self.sessions.storage.store, unseen.key())?;
                Ok(&mut unseen.insert((stored.clone(), stored)).1)
            }
        }
    }
}

fn read_credential(given: &Value) -> Result<v1::Credential, ApiError> {
    let credential = match given {
        Value::String(id) => v1::Credential {
            credential_id: id.clone(),
            ..Default::default()
        },
        _ => proofline_forms::from_json("Credential", given)
            .map_err(|error| ApiError::invalid("credential", error.to_string()))?,
    };

    if credential.credential_id.is_empty() {
        return Err(ApiError::invalid(
            "credential",
            "give the credential's id, or an object with `credential_id`; never the secret itself",
        ));
    }
    Ok(credential)
}
