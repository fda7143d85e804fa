//! What is stopped, by the newest word of the ledger: nothing contained is let through while the ledger is away.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use proofline_client::{Client, Link};
use proofline_proto::{
    logs,
    v1::{self, ContainmentChange, TargetKind},
};
use tokio_util::sync::CancellationToken;

const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// What is stopped, by the numbers of the containments.
type Cases = HashMap<u64, Vec<v1::Target>>;

/// Containments in force. Nothing before the ledger was heard once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stopped(Arc<Mutex<Option<Cases>>>);

impl Stopped {
    /// Tells whether the ledger was heard.
    pub(crate) fn is_known(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Tells whether nothing stands against a session and its agent, as far as is known.
    pub(crate) fn lets_through(&self, session: &v1::SessionRef, agent: &str) -> bool {
        let names = |target: &v1::Target| match target.kind() {
            TargetKind::Session => target.id == session.session_id || target.id == session.parent_session_id,
            TargetKind::Agent => target.id == agent,
            // Whether the call would show an instance, a credential or a server of this name is not asked.
            TargetKind::Tenant | TargetKind::AgentInstance | TargetKind::Credential | TargetKind::Server | TargetKind::Unspecified => true,
        };
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.as_ref().is_some_and(|cases| !cases.values().flatten().any(names))
    }

    fn change(&self, of: &v1::Containment) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cases = known.get_or_insert_default();
        match of.change() {
            ContainmentChange::Began | ContainmentChange::Extended => {
                cases.entry(of.containment_id).or_default().extend(of.targets.iter().cloned());
            }
            ContainmentChange::Released => drop(cases.remove(&of.containment_id)),
            ContainmentChange::Unspecified => {}
        }
    }

    /// Follows the ledger until it is stopped.
    pub(crate) async fn follow(self, tenant: String, client: Client, stop: CancellationToken) {
        let follow = async {
            let mut next = 0;
            loop {
                let mut changes = match watch(&tenant, next, &client).await {
                    Ok(changes) => changes,
                    Err(error) => {
                        if matches!(error, proofline_client::CallError::Refused(_)) {
                            tracing::warn!(tenant, %error, "containments are unknown: no tool may run while the ledger is unreachable");
                        }
                        tokio::time::sleep(PAUSE_MAX).await;
                        continue;
                    }
                };
                while let Ok(Some(answer)) = changes.message().await {
                    if has_heard_lost_entries(next, answer.next_index, &client).await {
                        // A release may be among them, and its containment in force again.
                        next = 0;
                        break;
                    }
                    next = answer.next_index;
                    match &answer.containment {
                        Some(change) => self.change(change),
                        // A heartbeat: everything up to here is known.
                        None => drop(self.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default()),
                    }
                }
                tokio::time::sleep(PAUSE).await;
            }
        };
        tokio::select! {
            () = follow => (),
            () = stop.cancelled() => (),
        }
    }
}

/// Tells whether a watcher that moves on to another log had come beyond the end of its own.
async fn has_heard_lost_entries(before: u64, now: u64, client: &Client) -> bool {
    logs::log_of(before) != logs::log_of(now)
        && client.learn_logs().await.is_ok_and(|known| known.is_beyond_end(before.saturating_sub(1)) && logs::within(before) > 0)
}

/// Asks for every change of what is contained from an entry on.
pub(crate) async fn watch(
    tenant: &str,
    from_index: u64,
    client: &Client,
) -> Result<tonic::Streaming<v1::WatchContainmentResponse>, proofline_client::CallError> {
    let call = |link: Link| {
        let request = v1::WatchContainmentRequest { tenant_id: tenant.to_owned(), from_index };
        async move { link.control_api().watch_containment(request).await }
    };
    client.call(call).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(id: u64, change: ContainmentChange, kind: TargetKind, name: &str) -> v1::Containment {
        let targets = vec![v1::Target { kind: kind.into(), tenant_id: "acme".to_owned(), id: name.to_owned() }];
        v1::Containment { change: change.into(), containment_id: id, targets, ..Default::default() }
    }

    #[test]
    fn nothing_is_let_through_that_is_stopped_or_of_which_nothing_is_known() {
        let stopped = Stopped::default();
        let session = |id: &str, parent: &str| v1::SessionRef {
            session_id: id.to_owned(),
            parent_session_id: parent.to_owned(),
            ..Default::default()
        };
        assert!(!stopped.lets_through(&session("s", ""), "a"), "nobody has heard of the ledger");
        stopped.change(&change(1, ContainmentChange::Began, TargetKind::Session, "s"));
        assert!(!stopped.lets_through(&session("s", ""), "a") && !stopped.lets_through(&session("child", "s"), "b"));
        assert!(stopped.lets_through(&session("t", ""), "a"));
        stopped.change(&change(2, ContainmentChange::Began, TargetKind::Agent, "a"));
        assert!(!stopped.lets_through(&session("t", ""), "a") && stopped.lets_through(&session("t", ""), "b"));
        stopped.change(&change(2, ContainmentChange::Released, TargetKind::Agent, "a"));
        assert!(stopped.lets_through(&session("t", ""), "a"));
    }
}
