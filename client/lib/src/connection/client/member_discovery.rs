//! Learns the members and log servers from the nodes.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use proofline_proto::v1;
use tokio::{runtime::Handle, task::JoinSet, time::Instant};

use super::{Client, Link, log_discovery::SURVEY_GRACE_PERIOD, with_timeout};
use crate::connection::{fault::Fault, known_members::MemberList};

/// Shorter than the replacement of a node.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// When the clients of one profile check for members.
#[derive(Debug)]
pub(super) struct MemberChecks {
    since: Instant,
    /// The second from which the next check may begin in the background.
    next: AtomicU64,
    has_answer: AtomicBool,
    /// When the last check ended. Held during a check, so that many calls wait for one.
    checked: tokio::sync::Mutex<Option<Instant>>,
}

impl Default for MemberChecks {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            next: AtomicU64::new(0),
            has_answer: AtomicBool::new(false),
            checked: tokio::sync::Mutex::default(),
        }
    }
}

impl MemberChecks {
    pub(super) fn mark_answered(&self) {
        self.has_answer.store(true, Ordering::Relaxed);
    }

    fn is_time(&self) -> bool {
        let now = self.since.elapsed().as_secs();
        let next = self.next.load(Ordering::Relaxed);
        now >= next
            && self
                .next
                .compare_exchange(
                    next,
                    now + CHECK_INTERVAL.as_secs(),
                    Ordering::Relaxed,
                    Ordering::Relaxed,
                )
                .is_ok()
    }
}

impl Client {
    /// Asks the nodes for the voters and the servers of ended logs, and uses those from now on. The
    /// result is kept in `NAME.members` beside the profile. If no node responds, edited and spare
    /// endpoints of the profile take effect.
    ///
    /// Calling this is optional: a client that is in use checks every few seconds. It does nothing
    /// if the profile sets `discover = false`, names no member by its own address, or differs from
    /// its file.
    pub async fn learn_members(&self) {
        self.check_members(Duration::ZERO).await;
    }

    /// Completes the check that the first successful call began. A short-lived process calls this
    /// before it ends.
    pub async fn learn_members_if_due(&self) {
        if self.ledger.member_checks.has_answer.load(Ordering::Relaxed) {
            self.check_members(CHECK_INTERVAL).await;
        }
    }

    /// Keeps the learned members in another file, for a program whose profile is read-only.
    pub fn keep_members_in(&self, file: &Path) {
        self.ledger.topology.keep_in(file);
    }

    pub(super) fn learn_members_in_background(&self) {
        if self.ledger.topology.discovers
            && self.ledger.member_checks.is_time()
            && let Ok(runtime) = Handle::try_current()
        {
            let client = self.clone();
            runtime.spawn(async move { client.check_members(CHECK_INTERVAL / 2).await });
        }
    }

    /// Asks the preferred node, and all nodes if that has news or does not respond.
    async fn check_members(&self, unless_within: Duration) {
        let topology = &self.ledger.topology;
        let mut checked = self.ledger.member_checks.checked.lock().await;
        if !topology.discovers || checked.is_some_and(|ended| ended.elapsed() < unless_within) {
            return;
        }

        let known = topology.known();
        let nodes = topology.nodes();
        let Some(preferred) = nodes
            .get(self.ledger.current.load(Ordering::Relaxed) % nodes.len().max(1))
            .cloned()
        else {
            return;
        };

        let has_news = match list_members(preferred.clone()).await {
            Ok(list) => list.is_none_or(|list| !known.agrees_with(&list)),
            // Such as a node of an earlier release.
            Err(Fault::Refused(refusal)) => refusal.is_retryable(),
            Err(Fault::Connection(_) | Fault::TimedOut(_)) => true,
        };

        if has_news {
            let lists = ask_all(nodes).await;
            if lists.is_empty() {
                topology.fall_back_to_profile()
            } else {
                topology.update(known.weigh(&lists))
            }

            // The preferred node stays preferred if it responded, but its position may have
            // changed.
            if let Some(index) = topology
                .nodes()
                .iter()
                .position(|link| link.endpoint() == preferred.endpoint())
                && topology.known() != known
                && lists.iter().any(|list| list.is_from(preferred.endpoint()))
            {
                self.ledger.current.store(index, Ordering::Relaxed);
            }
        }

        *checked = Some(Instant::now());
    }
}

async fn list_members(link: Link) -> Result<Option<MemberList>, Fault> {
    let response = with_timeout(
        REQUEST_TIMEOUT,
        link.cluster_api().list_members(v1::ListMembersRequest {}),
    )
    .await?;
    Ok(MemberList::parse(link.endpoint(), response.get_ref()))
}

/// Returns once all nodes have responded, or the others are late.
async fn ask_all(nodes: Vec<Link>) -> Vec<MemberList> {
    let majority = nodes.len() / 2 + 1;
    let mut requests = nodes.into_iter().map(list_members).collect::<JoinSet<_>>();
    let mut lists = Vec::new();
    let mut until = Instant::now() + REQUEST_TIMEOUT;
    while let Ok(Some(answered)) = tokio::time::timeout_at(until, requests.join_next()).await {
        let Ok(Ok(Some(list))) = answered else {
            continue;
        };
        lists.push(list);
        // An alias is dropped if it does not respond, so it gets a moment even then.
        let is_decided = MemberList::largest_agreement(&lists) >= majority;
        until = until.min(
            Instant::now()
                + if is_decided {
                    SURVEY_GRACE_PERIOD / 4
                } else {
                    SURVEY_GRACE_PERIOD
                },
        );
    }
    lists
}
