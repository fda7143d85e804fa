//! Facts about what an event accesses: first use, ownership, and the session's reach.

use proofline_proto::{feature::Feature, v1};
use v1::event::Body;

use super::ancestors::{overflow, spread};
use super::session::SessionState;
use super::{SECOND_NS, add};
use crate::crypto::hash::Member;
use crate::ids::{EntryIndex, UnixNanos};
use crate::limits::{
    COUNT_MAX, EVENT_LIST_MAX, MEMBERS_PER_EVENT_MAX, STANDING_CREDENTIAL_S, session_set_max,
};
use crate::model::act::{self, EventSummary};
use crate::model::event::is_vouched_for;
use crate::storage::fact_rows::{
    AgentCounts, CredentialRow, MemoryRow, ReportedChange, ToolRow, TrackedRow,
};
use crate::storage::key;
use crate::storage::row::ServerRow;
use crate::storage::sets::{self, AccessScope, InsertOutcome, Set};
use crate::storage::store::{StoreFault, Table};
use crate::storage::writes::{RowHandle, WriteSet};

/// Returns the member that stands for the event's tool, with its server, in sets and keys.
pub(super) fn called_tool(writes: &WriteSet<'_>, facts: &v1::Facts) -> Option<Member> {
    (!facts.tool.is_empty()).then(|| writes.member(&sets::joined(&facts.server, &facts.tool)))
}

/// Returns how many members an event may insert into the sets of sessions. An outcome with packed
/// accesses gets as many as the events that it would fill.
pub(super) fn budget(event: &v1::Event) -> usize {
    let lists = match &event.body {
        Some(Body::ActionOutcome(outcome)) => outcome.accesses.len().div_ceil(EVENT_LIST_MAX),
        _ => 1,
    };
    MEMBERS_PER_EVENT_MAX * lists.max(1)
}

/// Tracks the accesses of one event.
pub(super) struct AccessTracker<'w, 's, 'e> {
    pub(super) writes: &'w mut WriteSet<'s>,
    pub(super) event: &'e v1::Event,
    /// See [`crate::model::event::facts_tenant`].
    pub(super) tenant: &'e str,
    pub(super) act: &'e EventSummary<'e>,
    pub(super) agent: &'e str,
    /// The key of the agent within its tenant.
    pub(super) scope: &'e [u8],
    /// The tool that is called, with its server.
    pub(super) tool: Option<Member>,
    pub(super) index: EntryIndex,
    /// Gets the entry and the session that wrote the memory record that the event reads.
    pub(super) writer: &'w mut Option<(u64, String)>,
    pub(super) now: UnixNanos,
    pub(super) version: u32,
    pub(super) session: Option<&'e mut SessionState>,
    pub(super) agent_counts: Option<&'e mut TrackedRow<AgentCounts>>,
    /// Members to add to the agent's sets if the event is allowed.
    pub(super) first_uses: Vec<(Set, Member)>,
    /// How many more members the event may insert into session sets.
    pub(super) budget: usize,
}

impl<'e> AccessTracker<'_, '_, 'e> {
    /// Fills in the facts about the event's accesses, and returns what the agent uses for the first
    /// time. `inherited` is the session's credential, if the event names none.
    pub(super) fn track(
        mut self,
        inherited: Option<&v1::Credential>,
        facts: &mut v1::Facts,
    ) -> Result<Vec<(Set, Member)>, StoreFault> {
        self.track_sets(facts)?;
        self.track_owners(facts)?;
        self.track_memory(facts)?;
        self.track_server(facts)?;
        self.track_tool_definition(facts)?;
        self.track_credential(inherited, facts)?;
        if Feature::DevelopmentFacts.is_in(self.version) {
            self.track_outside_development()?;
        }

        Ok(self.first_uses)
    }

    /// Inserts resources and systems into the sets of the session and its ancestors, and finds out
    /// whether the resources, tool and server are new to the agent.
    fn track_sets(&mut self, facts: &mut v1::Facts) -> Result<(), StoreFault> {
        for uri in &facts.resources {
            let member = self.writes.member(uri);
            self.reach(Set::SessionResources, member)?;
            let is_new = self.is_first(Set::AgentResources, member)?;
            facts.first_seen_resource |= is_new;
        }
        for system in &facts.systems {
            self.reach(Set::SessionSystems, self.writes.member(system))?;
        }

        if let Some(member) = self.tool {
            facts.first_seen_tool = self.is_first(Set::AgentTools, member)?;
        }
        if !facts.server.is_empty() {
            facts.first_seen_server =
                self.is_first(Set::AgentServers, self.writes.member(&facts.server))?;
        }

        Ok(())
    }

    /// Inserts the resources that are not in development into a set of their own, which has its own
    /// budget.
    fn track_outside_development(&mut self) -> Result<(), StoreFault> {
        self.budget = budget(self.event);

        let act = self.act;
        for resource in &act.resources {
            if resource.environment() != v1::Environment::Development && !resource.uri.is_empty() {
                let member = self.writes.member(&resource.uri);
                self.reach(Set::SessionOutsideDevelopment, member)?;
            }
        }

        Ok(())
    }

    /// Returns whether a name is new to the agent. It is recorded only if the event is allowed, so
    /// a retry is still a first use.
    fn is_first(&mut self, set: Set, member: Member) -> Result<bool, StoreFault> {
        if self.agent_counts.is_none() {
            return Ok(false);
        }

        let is_first = !sets::knows(self.writes, set, self.scope, member)?;
        if is_first {
            self.first_uses.push((set, member));
        }
        Ok(is_first)
    }

    /// Inserts a resource or system into the reach of the session and its ancestors. Once an
    /// ancestor has it, all higher ones do.
    fn reach(&mut self, set: Set, member: Member) -> Result<InsertOutcome, StoreFault> {
        let Some(session) = &mut self.session else {
            return Ok(InsertOutcome::New);
        };
        let before = sets::touched(self.writes, set, &session.scope, member)?;
        if before == Some(AccessScope::Here) {
            return Ok(InsertOutcome::Known);
        }

        let overcounts = session.counts.now.overcounts;
        let (own, reach) = session.counts.now.counters(set);
        if *reach >= session_set_max() || self.budget == 0 {
            overflow(
                self.writes,
                set,
                &mut session.counts.now,
                &session.ancestors,
            )?;
            return Ok(InsertOutcome::Full);
        }

        // If a descendant had the member before, the reach of this session and of its ancestors
        // already counts it.
        self.budget -= 1;
        *own = add(*own, 1);
        *reach = add(*reach, u64::from(before.is_none()));
        sets::touch(self.writes, set, &session.scope, member, AccessScope::Here);

        if before.is_none() {
            let above = (&session.ancestors[..], overcounts);
            let remaining = spread(self.writes, set, member, above, self.budget)?;
            if remaining.is_none() {
                overflow(
                    self.writes,
                    set,
                    &mut session.counts.now,
                    &session.ancestors,
                )?;
            }
            self.budget = remaining.unwrap_or(0);
        }

        Ok(InsertOutcome::New)
    }

    /// Determines resource owners. They are learned from the results of reads and writes, not from
    /// the agent's own claims.
    fn track_owners(&mut self, facts: &mut v1::Facts) -> Result<(), StoreFault> {
        let initiator = self
            .event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.initiator.as_ref())
            .map(|initiator| initiator.subject.as_str());
        let is_evidence = (self.act.has_read() || self.act.has_written())
            && self.event.vantage() != v1::Vantage::SelfReported;

        for resource in &self.act.resources {
            let tagged = resource
                .tags
                .iter()
                .find_map(|tag| tag.strip_prefix("owner:"));
            let key = sets::named(self.writes, self.tenant, &resource.uri);
            let known = self.writes.look(Table::ResourceOwners, &key, |row| {
                Ok(row.and_then(|bytes| String::from_utf8(bytes.to_vec()).ok()))
            })?;

            // An agent's claim in advance does not override the known owner.
            let tagged = tagged.map(sets::short);
            let owner = if is_evidence {
                tagged.clone().or_else(|| known.clone())
            } else {
                known.clone().or_else(|| tagged.clone())
            };
            let Some(owner) = owner else {
                facts.owner_unknown |= resource.kind() == v1::ResourceKind::Record;
                continue;
            };

            if is_evidence
                && tagged.is_some()
                && known.as_ref() != Some(&owner)
                && !resource.uri.is_empty()
            {
                self.writes
                    .put_bytes(Table::ResourceOwners, key, owner.clone().into_bytes());
            }

            facts.foreign_owner |= initiator.is_some_and(|subject| subject != owner);
            if let Some(session) = &mut self.session {
                let first = &mut session.known.traits.owner;
                if first.is_empty() {
                    first.clone_from(&owner);
                }
                facts.mixed_owner |= *first != owner;
            }
        }

        Ok(())
    }

    /// Tracks taint through memory stores that other sessions read.
    fn track_memory(&mut self, facts: &mut v1::Facts) -> Result<(), StoreFault> {
        let Some(Body::MemoryAccess(access)) = &self.event.body else {
            return Ok(());
        };

        let key = sets::named(
            self.writes,
            self.tenant,
            &sets::joined(&access.store_id, &access.record_id),
        );
        let mut row = TrackedRow::<MemoryRow>::read(self.writes, Table::MemoryRecords, &key)?;
        facts.memory_tainted = row.now.tainted;
        facts.memory_foreign = !row.now.agent.is_empty() && row.now.agent != self.agent;

        let is_write = matches!(
            access.verb(),
            v1::MemoryVerb::Create | v1::MemoryVerb::Update | v1::MemoryVerb::Upsert
        );
        if is_write {
            let tainted = self
                .session
                .as_deref()
                .is_some_and(SessionState::is_tainted);

            // The row without a record id stands for the whole store, whose tainted records are
            // still there after such a write.
            let keeps_taint = Feature::LastingStoreTaint.is_in(self.version)
                && access.record_id.is_empty()
                && row.now.tainted
                && !tainted;
            if !keeps_taint {
                row.now = MemoryRow {
                    agent: self.agent.to_owned(),
                    tainted,
                    ..MemoryRow::default()
                };
            }

            // A session's own write to a record does not taint the session.
            facts.memory_tainted = false;

            // A search names no record, and may return any. So the taint also goes to the row
            // without a record id, which a search reads.
            if row.now.tainted && !access.record_id.is_empty() {
                let key = sets::named(
                    self.writes,
                    self.tenant,
                    &sets::joined(&access.store_id, ""),
                );
                let mut store =
                    TrackedRow::<MemoryRow>::read(self.writes, Table::MemoryRecords, &key)?;
                store.now = row.now.clone();
                store.write(self.writes);
            }

            if Feature::Relations.is_in(self.version) && !access.record_id.is_empty() {
                row.now.writer_index = self.index.0;
                row.now.writer_session.clone_from(&facts.session);
            }
        } else if access.verb() != v1::MemoryVerb::Delete && row.now.writer_index != 0 {
            *self.writer = Some((row.now.writer_index, row.now.writer_session.clone()));
        }

        row.write(self.writes);
        Ok(())
    }

    /// Looks up whether the server is approved. An unregistered server is listed from now on.
    fn track_server(&mut self, facts: &mut v1::Facts) -> Result<(), StoreFault> {
        if self.act.server.is_empty() {
            return Ok(());
        }

        let key = key::scoped(&self.event.tenant_id, self.act.server);
        let handle = self.writes.find(Table::Servers, &key)?;
        match self.writes.shared::<ServerRow>(handle)? {
            Some(row) => {
                facts.server_known = row
                    .registration
                    .as_ref()
                    .is_some_and(|registration| registration.approved);
            }
            None => {
                let row = ServerRow {
                    registration: None,
                    first_seen_unix_ns: self.now.0,
                };
                self.writes.put(Table::Servers, key, &row);
            }
        }

        Ok(())
    }

    /// Records the tool's definition, and determines whether it has drifted from the accepted ones.
    fn track_tool_definition(&mut self, facts: &mut v1::Facts) -> Result<(), StoreFault> {
        let (name, definition) = match &self.event.body {
            Some(Body::ToolDefined(tool)) => {
                (tool.name.as_str(), tool.definition_sha256.as_slice())
            }
            _ => (
                self.act.tool_name(),
                self.act
                    .tool
                    .map_or(&[][..], |tool| &tool.definition_sha256),
            ),
        };
        if name.is_empty() {
            return Ok(());
        }

        let member = self
            .tool
            .unwrap_or_else(|| self.writes.member(&sets::joined(self.act.server, name)));
        let handle = self.writes.find(
            Table::ToolDefinitions,
            &sets::member_key(self.tenant, member),
        )?;
        let known = self.writes.shared::<ToolRow>(handle)?;

        let is_self_reported = self.event.vantage() == v1::Vantage::SelfReported;
        if Feature::SelfReportedTools.is_in(self.version) && is_self_reported {
            let shared = known.as_deref().cloned().unwrap_or_default();
            facts.tool_drift = self.reported_tool(name, member, definition, &shared, handle)?;
            return Ok(());
        }

        // A call without a definition is assumed to use the latest one seen. Self-reported events
        // do not update it.
        let may_update = !definition.is_empty() && definition.len() <= 32 && !is_self_reported;
        let needs_update = may_update
            && known
                .as_ref()
                .is_none_or(|row| row.first.is_empty() || row.newest != definition);
        if !needs_update {
            facts.tool_drift = known.is_some_and(|row| {
                row.drifts(if definition.is_empty() {
                    &row.newest
                } else {
                    definition
                })
            });
            return Ok(());
        }

        let mut row = known.as_deref().cloned().unwrap_or_default();
        if row.first.is_empty() {
            row.first = definition.to_vec();
            row.call(self.act.server, name);
        }
        if row.newest != definition {
            row.newest = definition.to_vec();
            row.newest_unix_ns = self.now.0;
        }

        facts.tool_drift = row.drifts(definition);
        self.writes.update(handle, &row);
        Ok(())
    }

    /// Returns whether a tool drifts for the agent that reports it. Unless a definition is pinned
    /// or was observed, that is judged by what the same agent reported first, so that no agent can
    /// make a tool drift for another.
    fn reported_tool(
        &mut self,
        name: &str,
        member: Member,
        definition: &[u8],
        shared: &ToolRow,
        shared_handle: RowHandle,
    ) -> Result<bool, StoreFault> {
        // The agent's own row is stored under a made-up tenant. No real tenant's id has a line
        // break, so no list of tools shows it.
        let own_handle = self.writes.find(
            Table::ToolDefinitions,
            &sets::member_key(&format!("{}\n{}", self.tenant, self.agent), member),
        )?;
        let mut own = self
            .writes
            .shared::<ToolRow>(own_handle)?
            .as_deref()
            .cloned()
            .unwrap_or_default();

        if !definition.is_empty() && definition.len() <= 32 && own.newest != definition {
            let is_changed = !own.first.is_empty();
            own = ToolRow {
                first: if is_changed {
                    own.first
                } else {
                    definition.to_vec()
                },
                newest: definition.to_vec(),
                ..own
            };
            self.writes.update(own_handle, &own);

            // The shared row gets only a note for listings, which judges no other agent's calls.
            if is_changed || shared.drifts(definition) {
                let mut row = ToolRow {
                    reported: Some(ReportedChange {
                        agent: self.agent.to_owned(),
                        first: own.first.clone(),
                        newest: own.newest.clone(),
                        unix_ns: self.now.0,
                    }),
                    ..shared.clone()
                };
                row.call(self.act.server, name);
                self.writes.update(shared_handle, &row);
            }
        }

        let baseline = if shared.pinned.is_empty() && shared.first.is_empty() {
            &own
        } else {
            shared
        };
        Ok(if definition.is_empty() {
            shared.drifts(&shared.newest) || baseline.drifts(&own.newest)
        } else {
            baseline.drifts(definition)
        })
    }

    /// Tracks the credential that the event uses, issues, or passes to a sub-agent.
    fn track_credential(
        &mut self,
        inherited: Option<&v1::Credential>,
        facts: &mut v1::Facts,
    ) -> Result<(), StoreFault> {
        if let Some(Body::CredentialIssued(issuance)) = &self.event.body
            && let Some(issued) = &issuance.credential
            && self.event.vantage() == v1::Vantage::IdpObserved
        {
            self.record_issuance(&issued.credential_id)?;
        }
        if let Some(Body::SubAgentSpawned(spawned)) = &self.event.body {
            self.fill_spawn(spawned, inherited, facts);
        }

        let Some(credential) = inherited.or(self.named_credential()) else {
            return Ok(());
        };

        act::credential_kind_name(credential.kind()).clone_into(&mut facts.credential_kind);
        facts.credential_audience.clone_from(&credential.audience);
        super::distinct(
            &mut facts.credential_scopes,
            credential.scopes.iter().map(String::as_str),
        );
        facts.human_credential = credential.kind() == v1::CredentialKind::HumanDelegated;

        let first_seen = self.record_use(credential, facts)?;
        // Only the event that names a credential can show it in the wrong session.
        facts.credential_replayed &= inherited.is_none();

        // A credential without a start counts from when it was first seen, and one without an end
        // never expires.
        let began = if credential.not_before_unix_ns == 0 {
            first_seen
        } else {
            credential.not_before_unix_ns
        };
        let ends = credential.not_after_unix_ns;
        facts.credential_age_s = self.now.0.saturating_sub(began) / SECOND_NS;
        facts.credential_ttl_s = if ends == 0 {
            COUNT_MAX
        } else {
            ends.saturating_sub(began) / SECOND_NS
        };
        facts.credential_expired = ends != 0 && self.now.0 > ends;
        facts.standing_credential = credential.kind() != v1::CredentialKind::None
            && facts.credential_ttl_s > STANDING_CREDENTIAL_S;

        Ok(())
    }

    fn named_credential(&self) -> Option<&'e v1::Credential> {
        self.event.attribution.as_ref()?.credential.as_ref()
    }

    fn record_issuance(&mut self, id: &str) -> Result<(), StoreFault> {
        let Some(session) = &self.event.session else {
            return Ok(());
        };
        if id.is_empty() {
            return Ok(());
        }

        let mut row = TrackedRow::<CredentialRow>::read(
            self.writes,
            Table::CredentialsSeen,
            &sets::named(self.writes, self.tenant, id),
        )?;
        // The issuer sets a credential's session only once.
        if row.now.first_seen_unix_ns == 0 {
            row.now = CredentialRow {
                session: session.session_id.clone(),
                first_seen_unix_ns: self.now.0,
            };
        }

        row.write(self.writes);
        Ok(())
    }

    /// Records the use of a credential, and returns when it was first seen.
    fn record_use(
        &mut self,
        credential: &v1::Credential,
        facts: &mut v1::Facts,
    ) -> Result<u64, StoreFault> {
        if credential.credential_id.is_empty() {
            return Ok(self.now.0);
        }

        // The first use ties a credential to its session, unless the issuer already has. An agent's
        // own report does not, or it could claim another session's credential.
        let key = sets::named(self.writes, self.tenant, &credential.credential_id);
        let mut row = TrackedRow::<CredentialRow>::read(self.writes, Table::CredentialsSeen, &key)?;
        let may_bind = is_vouched_for(self.event, self.version) && !facts.session.is_empty();
        if row.now.first_seen_unix_ns == 0 && may_bind {
            row.now = CredentialRow {
                session: facts.session.clone(),
                first_seen_unix_ns: self.now.0,
            };
        }

        let first_seen = if row.now.first_seen_unix_ns == 0 {
            self.now.0
        } else {
            row.now.first_seen_unix_ns
        };
        let issued_to = row.now.session.clone();
        row.write(self.writes);

        let member = self.writes.member(&credential.credential_id);
        self.is_first(Set::AgentCredentials, member)?;

        // A sub-agent may use the credential of a confirmed ancestor.
        if let Some(session) = &mut self.session {
            let is_from_ancestor = session
                .ancestors
                .iter()
                .any(|ancestor| ancestor.is_vouched && ancestor.id == issued_to);
            facts.credential_replayed =
                !issued_to.is_empty() && issued_to != facts.session && !is_from_ancestor;

            let counts = &mut session.counts.now;
            let entered = sets::enter(
                self.writes,
                Set::SessionCredentials,
                &session.scope,
                member,
                counts.credentials,
            )?;
            counts.credentials = add(counts.credentials, u64::from(entered == InsertOutcome::New));

            for scope in &facts.credential_scopes {
                let entered = sets::enter(
                    self.writes,
                    Set::SessionScopes,
                    &session.scope,
                    self.writes.member(scope),
                    counts.scopes,
                )?;
                counts.scopes = add(counts.scopes, u64::from(entered == InsertOutcome::New));
            }
        }

        Ok(first_seen)
    }

    fn fill_spawn(
        &self,
        spawned: &v1::SubAgentSpawned,
        inherited: Option<&v1::Credential>,
        facts: &mut v1::Facts,
    ) {
        facts.child_agent.clone_from(&spawned.child_agent_id);

        let given = spawned
            .child_credential
            .as_ref()
            .map_or(&[][..], |credential| &credential.scopes);
        let is_widened = |own: &v1::Credential| {
            spawned
                .inherited_scopes
                .iter()
                .chain(given)
                .any(|scope| !own.scopes.contains(scope))
        };

        // A credential that is bound by its id alone says nothing about scopes.
        facts.scopes_widened = inherited
            .filter(|own| !own.scopes.is_empty())
            .or(self.named_credential())
            .is_some_and(is_widened);
    }
}
