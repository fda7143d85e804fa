//! Decides, while the ledger is unreachable, whether containment can be ruled out for a call. If it
//! cannot, the call is refused.
//!
//! The relay follows the containments in force, so it can check what an event itself names. It
//! cannot work out a session's ancestors, since any collector may have recorded them. So while a
//! session, agent, instance or credential is contained, it keeps asking a node for the status of
//! its recent sessions. Always true: a clearance is the ledger's own result, it is newer than every
//! containment that the relay knows of, and no event that the relay has taken since could have
//! changed it.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use parking_lot::Mutex;
use proofline_client::{CallError, Client, Link, has_address};
use proofline_ledger::event_targets;
use proofline_proto::relayed::product_of;
use proofline_proto::{
    logs,
    v1::{self, ContainmentChange, TargetKind, event::Body},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout, timeout_at},
};

use crate::delivery::progress::DeliveryProgress;

const RECONNECT_AFTER: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// A new stream begins with a heartbeat if nothing is left to send. An open one would take five
/// seconds to say so.
const CAUGHT_UP_AFTER: Duration = Duration::from_millis(200);
/// Other collectors may record a spawn at any time.
const REFRESH_ALL_EVERY: Duration = Duration::from_secs(5);
const REFRESH_PAUSE: Duration = Duration::from_millis(100);
/// Sessions whose status is kept current: the most recently used.
const SESSIONS_MAX: usize = 1_000;

/// The relay's cache of one tenant's containments.
#[derive(Debug, Default)]
pub(crate) struct ContainmentCache {
    state: Mutex<CacheState>,
    /// A session needs a status.
    wanted: Notify,
    /// Every change, by its entry. Each heartbeat of the node counts as a change too.
    history: watch::Sender<BTreeMap<u64, v1::Containment>>,
}

#[derive(Debug, Default)]
struct CacheState {
    /// The targets of each containment in force.
    in_force: HashMap<u64, Vec<v1::Target>>,
    /// The relay has read the containments to the end of the log at least once.
    is_known: bool,
    /// Rises whenever all statuses become void.
    generation: u64,
    sessions: HashMap<String, RecentSession>,
    /// Counts the uses of sessions, to find the least recent.
    clock: u64,
    /// Sessions whose ancestors, agent or identities an event may have changed since the last
    /// request for statuses began.
    altered: HashSet<String>,
}

#[derive(Debug, Default)]
struct RecentSession {
    last_used: u64,
    status: Option<v1::ContainmentStatus>,
}

impl ContainmentCache {
    /// Returns whether the containments have been read to the end of the log.
    pub(crate) fn is_known(&self) -> bool {
        self.state.lock().is_known
    }

    pub(crate) fn history(&self) -> watch::Receiver<BTreeMap<u64, v1::Containment>> {
        self.history.subscribe()
    }

    /// Tells whether it is certain, as of the ledger's last answers, that no containment covers an
    /// event.
    pub(crate) fn rules_out(&self, event: &v1::Event) -> bool {
        self.state.lock().rules_out(event)
    }

    /// Counts the recent sessions that need a status from a node, and have none.
    pub(crate) fn unchecked_sessions(&self) -> usize {
        let state = self.state.lock();
        if state.may_cover_sessions() {
            state
                .sessions
                .values()
                .filter(|session| session.status.is_none())
                .count()
        } else {
            0
        }
    }

    /// Takes note of events that the relay has queued or proposed.
    pub(crate) fn observe<'a>(&self, events: impl IntoIterator<Item = &'a v1::Event>) {
        let mut state = self.state.lock();
        events.into_iter().for_each(|event| state.observe(event));
        if !state.altered.is_empty() {
            self.wanted.notify_one();
        }
    }

    /// Takes note that the ledger has denied an event of a session because of a containment.
    pub(crate) fn observe_denial(&self, session: &str) {
        self.state.lock().alter(session);
    }

    /// Follows the changes of containment, and never returns.
    pub(crate) async fn follow(&self, tenant: &str, client: &Client, progress: &DeliveryProgress) {
        let mut next = 0;
        loop {
            let mut changes = match watch(tenant, next, client).await {
                Ok(changes) => changes,
                Err(error) => {
                    if matches!(error, CallError::Refused(_)) {
                        tracing::warn!(tenant, %error, "containments are unknown: no tool may run while the ledger is unreachable");
                    }
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            };

            let mut read_timeout = Duration::MAX;
            while let Ok(message) = timeout(read_timeout, changes.message()).await {
                let Ok(Some(answer)) = message else {
                    sleep(RECONNECT_AFTER).await;
                    break;
                };

                if has_seen_lost_entries(next, answer.next_index, client).await {
                    // A release may be among them, and its containment in force again.
                    self.state.lock().is_known = false;
                    self.history.send_modify(BTreeMap::clear);
                    next = 0;
                    break;
                }

                next = answer.next_index;
                match &answer.containment {
                    Some(change) => {
                        progress.record_entry(answer.index);
                        self.state.lock().change(change);
                        self.wanted.notify_one();
                    }
                    None => self.state.lock().is_known = true,
                }
                let change = answer.containment.map(|change| (answer.index, change));
                self.history.send_modify(|history| history.extend(change));

                // Until the cache has caught up, a quiet stream is reopened: only a heartbeat shows
                // that nothing is left to read.
                read_timeout = if self.is_known() {
                    Duration::MAX
                } else {
                    CAUGHT_UP_AFTER
                };
            }
        }
    }

    /// Keeps the statuses of the recent sessions current, and never returns. `queue` is the
    /// position of the newest queued event.
    pub(crate) async fn refresh(
        &self,
        tenant: &str,
        client: &Client,
        progress: &DeliveryProgress,
        queue: watch::Receiver<u64>,
    ) {
        let mut all_due = Instant::now();
        loop {
            let is_due = timeout_at(all_due, self.wanted.notified()).await.is_err()
                || all_due <= Instant::now();
            if is_due {
                all_due = Instant::now() + REFRESH_ALL_EVERY;
            }

            let (generation, sessions) = self
                .state
                .lock()
                .begin_request(|session| is_due || session.status.is_none());
            let newest = *queue.borrow();

            // The node must have applied every event that the relay has taken so far.
            if !sessions.is_empty() && progress.wait_for_position(newest).await {
                let subject = |id: &String| v1::Target {
                    kind: TargetKind::Session.into(),
                    tenant_id: tenant.to_owned(),
                    id: id.clone(),
                };
                let subjects: Vec<_> = sessions.iter().map(subject).collect();

                match client
                    .containment_statuses(tenant, &subjects, progress.log_size())
                    .await
                {
                    Ok(statuses) => self
                        .state
                        .lock()
                        .store(generation, sessions.into_iter().zip(statuses)),

                    Err(error) => {
                        tracing::debug!(tenant, %error, "the status of recent sessions is not refreshed")
                    }
                }
            }

            sleep(REFRESH_PAUSE).await;
        }
    }
}

impl CacheState {
    fn rules_out(&self, event: &v1::Event) -> bool {
        let agent = event
            .attribution
            .as_ref()
            .and_then(|attribution| attribution.agent.as_ref())
            .map_or("", |agent| agent.agent_id.as_str());
        let mut named = event_targets(event, agent);
        named.extend(
            product_of(agent)
                .into_iter()
                .flat_map(|product| event_targets(event, product)),
        );
        let is_contained = |target: &v1::Target| named.contains(target);
        if !self.is_known || self.in_force.values().flatten().any(is_contained) {
            return false;
        }

        // Beyond what it names itself, an event can be covered only through its session.
        let Some(session) = &event.session else {
            return true;
        };
        if !self.may_cover_sessions() {
            return true;
        }

        // The ledger may know this agent under its pseudonym, of which no status here says anything.
        if has_address(agent) {
            return false;
        }
        let Some(status) = self
            .sessions
            .get(&session.session_id)
            .and_then(|recent| recent.status.as_ref())
        else {
            return false;
        };

        // The status says nothing about another parent or agent than the ledger knows.
        let is_same_parent = session.parent_session_id.is_empty()
            || status.ancestors.contains(&session.parent_session_id);
        let is_same_agent =
            agent.is_empty() || status.agent_id.is_empty() || status.agent_id == agent;
        status.containments.is_empty() && !status.too_wide && is_same_parent && is_same_agent
    }

    /// Tells whether a target is contained that can cover an event through its session.
    fn may_cover_sessions(&self) -> bool {
        self.in_force
            .values()
            .flatten()
            .any(|target| match target.kind() {
                TargetKind::Session
                | TargetKind::Agent
                | TargetKind::AgentInstance
                | TargetKind::Credential
                | TargetKind::Person
                | TargetKind::Unspecified => true,
                TargetKind::Tenant | TargetKind::Server => false,
            })
    }

    fn change(&mut self, change: &v1::Containment) {
        match change.change() {
            ContainmentChange::Began
            | ContainmentChange::Extended
            | ContainmentChange::Unspecified => {
                self.in_force
                    .entry(change.containment_id)
                    .or_default()
                    .extend(change.targets.iter().cloned());
            }
            ContainmentChange::Released => drop(self.in_force.remove(&change.containment_id)),
        }
        self.void_all();
    }

    fn void_all(&mut self) {
        self.generation += 1;
        self.altered.clear();
        self.sessions
            .values_mut()
            .for_each(|session| session.status = None);
    }

    fn observe(&mut self, event: &v1::Event) {
        let Some(session) = &event.session else {
            return;
        };
        self.touch(&session.session_id);
        if !self.may_cover_sessions() {
            return;
        }

        if !self.rules_out(event) {
            self.alter(&session.session_id);
        }
        if let Some(
            Body::SubAgentSpawned(v1::SubAgentSpawned {
                child_session_id: next,
                ..
            })
            | Body::HandedOff(v1::HandedOff {
                to_session_id: next,
                ..
            }),
        ) = &event.body
            && !next.is_empty()
        {
            self.touch(next);
            self.alter(next);
        }
    }

    fn touch(&mut self, session: &str) {
        self.clock += 1;
        self.sessions
            .entry(session.to_owned())
            .or_default()
            .last_used = self.clock;

        // Evicting half at once spares a search for each new session.
        if self.sessions.len() > 2 * SESSIONS_MAX {
            let mut uses: Vec<u64> = self
                .sessions
                .values()
                .map(|session| session.last_used)
                .collect();
            let oldest_kept = *uses
                .select_nth_unstable_by(SESSIONS_MAX - 1, |one, other| other.cmp(one))
                .1;
            self.sessions
                .retain(|_, session| session.last_used >= oldest_kept);
        }
    }

    /// Voids the status of a session, and of those below it.
    fn alter(&mut self, altered: &str) {
        if !self.altered.insert(altered.to_owned()) {
            return;
        }
        if self.altered.len() > 10 * SESSIONS_MAX {
            return self.void_all();
        }

        for (id, session) in &mut self.sessions {
            session.status.take_if(|status| {
                id == altered || status.ancestors.iter().any(|ancestor| ancestor == altered)
            });
        }
    }

    /// Returns the generation, and the sessions to ask about.
    fn begin_request(&mut self, is_wanted: impl Fn(&RecentSession) -> bool) -> (u64, Vec<String>) {
        self.altered.clear();

        let wanted = self
            .sessions
            .iter()
            .filter(|(_, session)| is_wanted(session))
            .map(|(id, _)| id.clone());
        let sessions = if self.may_cover_sessions() {
            wanted.collect()
        } else {
            Vec::new()
        };
        (self.generation, sessions)
    }

    fn store(
        &mut self,
        generation: u64,
        statuses: impl Iterator<Item = (String, v1::ContainmentStatus)>,
    ) {
        // All statuses became void while the node was asked for these.
        if generation != self.generation {
            return;
        }

        for (id, status) in statuses {
            let is_current = !self.altered.contains(&id)
                && !status
                    .ancestors
                    .iter()
                    .any(|ancestor| self.altered.contains(ancestor));
            if let Some(session) = self.sessions.get_mut(&id) {
                session.status = is_current.then_some(status);
            }
        }
    }
}

/// Returns whether a watcher that moves on to a successor log had read past the end of its
/// predecessor.
async fn has_seen_lost_entries(before: u64, now: u64, client: &Client) -> bool {
    logs::log_of(before) != logs::log_of(now)
        && client.learn_logs().await.is_ok_and(|known| {
            known.is_beyond_end(before.saturating_sub(1)) && logs::within(before) > 0
        })
}

/// Opens a stream of all containment changes from an entry on.
async fn watch(
    tenant: &str,
    from_index: u64,
    client: &Client,
) -> Result<tonic::Streaming<v1::WatchContainmentResponse>, CallError> {
    let call = |link: Link| {
        let request = v1::WatchContainmentRequest {
            tenant_id: tenant.to_owned(),
            from_index,
        };
        async move { link.control_api().watch_containment(request).await }
    };
    client.call(call).await
}

#[cfg(test)]
mod tests;
