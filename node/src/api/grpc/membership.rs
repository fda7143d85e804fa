//! Cluster status and membership changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers,
    async_runtime::WatchReceiver as _,
    errors::{ClientWriteError, RaftError},
};
use proofline_ledger::limits::ACCESS_TEXT_BYTES_MAX;
use proofline_proto::{
    Reason,
    feature::Feature,
    peer::GetStatusResponse,
    v1::{
        self, ChangeMembershipRequest, ChangeMembershipResponse, ClusterStatusResponse, NodeStatus,
    },
};
use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use super::{
    NodeContext,
    checked_majority::PlannedVoters,
    repair_survey::{RepairSurvey, UPLOAD_GRACE},
    status::{deadline_exceeded, no_leader, refused, retryable_status},
    submit::Route,
    version,
};
use crate::{
    api::access::Caller,
    net::status::StatusBuilder,
    raft::{
        clock_guard::unix_ns,
        leadership::Leadership,
        replica::{Member, refresh_snapshot},
    },
    raft_types::TypeConfig,
};

/// Timeout for a member's status.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for probing a node that is to be added.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between probe attempts.
const PROBE_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long new members may take to catch up, unless the request says otherwise.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// In each round a learner receives what was appended during the previous one. A round this short
/// means it has caught up.
const SHORT_ROUND: Duration = Duration::from_millis(100);
/// Rounds are never short for a distant node.
const ROUNDS_MAX: usize = 10;
/// A new node applies a log of this size within seconds. For a longer one it gets a fresh snapshot.
const REPLAYED_ENTRIES_MAX: u64 = 20_000;
/// Timeout for committing one change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// How a membership change treats payloads that would be on too few of the remaining voters.
#[derive(Clone, Copy, Debug)]
enum PayloadPolicy {
    /// Wait for repair until this deadline, then fail.
    RepairedBy(Instant),
    /// The caller accepts their loss.
    MayBeLost,
}

/// What becomes of voters that a change removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RemovalMode {
    /// They stay as non-voting members.
    DemoteToLearner,
    /// They leave the cluster.
    Leave,
}

impl NodeContext {
    /// Fetches every member's status. An unreachable member is listed with the error.
    pub(super) async fn cluster(&self) -> ClusterStatusResponse {
        let members = self.peers.members();
        let calls = members
            .iter()
            .map(|(node_id, member)| self.member_status(*node_id, member));
        let nodes: Vec<NodeStatus> = futures::future::join_all(calls).await;

        let term = self.raft.metrics().borrow_watched().current_term;
        let leader_id = match *self.leadership.borrow() {
            Leadership::NoLeader => 0,
            Leadership::Other(leader) => leader,
            Leadership::Elected | Leadership::Here | Leadership::NoQuorum => self.peers.node_id(),
        };
        let failure_tolerance = self.failure_tolerance(&nodes);
        let apply_version = self.progress.borrow().apply_version;

        ClusterStatusResponse {
            origin: self.newest_origin().to_string(),
            leader_id,
            term,
            failure_tolerance,
            nodes,
            apply_version,
            ..Default::default()
        }
    }

    pub(super) async fn member_status(&self, node_id: u64, member: &Member) -> NodeStatus {
        let unknown = |error: String| NodeStatus {
            node_id,
            name: member.name.clone(),
            peer_address: member.peer_address.clone(),
            client_address: member.client_address.clone(),
            error,
            ..Default::default()
        };
        if node_id == self.peers.node_id() {
            return self
                .own_status()
                .await
                .unwrap_or_else(|status| unknown(status.message().to_owned()));
        }

        let before = unix_ns();
        match tokio::time::timeout(PEER_TIMEOUT, self.peers.status(node_id)).await {
            Err(_) => unknown(format!("no answer within {} s", PEER_TIMEOUT.as_secs())),
            Ok(Err(status)) => unknown(status.message().to_owned()),
            Ok(Ok(response)) => {
                // The member is assumed to have read its clock halfway through the call.
                let middle = i128::midpoint(before.into(), unix_ns().into());
                let offset_ms = (i128::from(response.clock_unix_ns) - middle) / 1_000_000;
                let clock_offset_ms = i64::try_from(offset_ms).unwrap_or(i64::MAX);

                response.status.map_or_else(
                    || unknown("an empty answer".to_owned()),
                    |status| NodeStatus {
                        clock_offset_ms,
                        ..status
                    },
                )
            }
        }
    }

    /// Probes new members, adds them as learners, waits until they have caught up and have all
    /// acknowledged payloads, and promotes them to voters. Then removes the departing members, once
    /// a majority of the others has their payloads.
    pub(super) async fn change_members(
        &self,
        caller: &Caller,
        request: ChangeMembershipRequest,
    ) -> Result<ChangeMembershipResponse, Status> {
        if let Route::Node(leader) = self.route().await? {
            let address = self
                .peers
                .members()
                .remove(&leader)
                .map(|member| member.client_address)
                .unwrap_or_default();
            return Err(
                StatusBuilder::new(tonic::Code::FailedPrecondition, Reason::NotTheLeader)
                    .with("leader_address", &address)
                    .status(format!("the leader is node {leader}: ask it, at {address}")),
            );
        }

        // In a task of its own: a caller that hangs up does not leave a change half done.
        let api = self.clone();
        let caller = caller.clone();
        let changing = tokio::spawn(async move { api.execute_change(&caller, request).await });
        changing
            .await
            .map_err(|_| Status::internal("the change was interrupted"))?
    }

    async fn execute_change(
        &self,
        caller: &Caller,
        request: ChangeMembershipRequest,
    ) -> Result<ChangeMembershipResponse, Status> {
        let within = match request.catch_up_within_s {
            0 => CATCH_UP_TIMEOUT,
            seconds @ 1..=86_400 => Duration::from_secs(seconds.into()),
            _ => {
                return Err(Status::invalid_argument(
                    "catch_up_within_s is at most 86400",
                ));
            }
        };

        let added: BTreeMap<u64, Member> = request.add.iter().cloned().map(new_member).collect();
        for (node_id, member) in &added {
            self.check_new(*node_id, member).await?;
        }
        self.check_logs_stay(&request.remove).await?;

        self.record_change(caller, &request, "").await?;
        let changed = self
            .change_to(added, request.clone(), Instant::now() + within)
            .await;
        if let Err(status) = &changed {
            // Best effort: it fails if there is no leader, or this node no longer leads. The
            // request itself is already in the log.
            drop(self.record_change(caller, &request, status.message()).await);
        }
        changed
    }

    /// Records the caller and the requested change in the log, or why the change was not made.
    async fn record_change(
        &self,
        caller: &Caller,
        request: &ChangeMembershipRequest,
        not_made: &str,
    ) -> Result<(), Status> {
        if !Feature::MembershipAudit.is_in(self.progress.borrow().apply_version) {
            return Ok(());
        }

        // The text must be a valid purpose, and a character has up to four bytes.
        let not_made: String = not_made
            .chars()
            .filter(|letter| !letter.is_control())
            .take(ACCESS_TEXT_BYTES_MAX / 4)
            .collect();
        let access = self.access(caller, v1::AccessKind::Membership, &not_made)?;
        self.record(v1::AccessRecorded {
            question: request.encode_to_vec(),
            ..access
        })
        .await
    }

    async fn change_to(
        &self,
        added: BTreeMap<u64, Member>,
        request: ChangeMembershipRequest,
        until: Instant,
    ) -> Result<ChangeMembershipResponse, Status> {
        for (node_id, member) in &added {
            self.add_learner(*node_id, member, until).await?;
        }

        let payloads = if request.lose_payloads {
            PayloadPolicy::MayBeLost
        } else {
            PayloadPolicy::RepairedBy(until)
        };
        let removed: BTreeSet<u64> = request.remove.into_iter().collect();
        let added: BTreeSet<u64> = added.into_keys().collect();
        let voters: BTreeSet<u64> = self.peers.voters().into_iter().collect();
        let planned = PlannedVoters {
            ids: &(&voters | &added) - &removed,
            until,
        };
        self.wait_while_checking(&planned).await?;

        if !added.is_empty() {
            self.make_voters(added, &planned, payloads).await?;
        }
        self.remove(removed, &planned, payloads).await?;

        Ok(ChangeMembershipResponse {
            voters: self.peers.voters(),
        })
    }

    /// Checks that the new node responds at its address, with the expected name and id.
    async fn check_new(&self, node_id: u64, member: &Member) -> Result<(), Status> {
        match self.peers.members().get(&node_id) {
            Some(known) if known == member => return Ok(()),
            Some(known) => {
                return Err(refused(
                    Reason::OtherMember,
                    format!(
                        "node {node_id} is a member already, as {known}. To give it another \
                         address, edit `[[members]]` on every node"
                    ),
                ));
            }
            None => (),
        }

        let probed = self.probe(member).await;
        let unreachable = |reason| {
            retryable_status(
                Reason::MemberUnreachable,
                format!("{member} does not answer ({reason}); the membership has not changed"),
            )
        };
        let status = probed.map_err(unreachable)?.status.unwrap_or_default();

        self.check_release(member, &status)?;
        match status.node_id {
            found if found == node_id => Ok(()),
            found => Err(refused(
                Reason::OtherNode,
                format!("{member} is node {found}, not {node_id}; the membership has not changed"),
            )),
        }
    }

    /// Refuses a node that does not know the apply version in force.
    fn check_release(&self, member: &Member, status: &NodeStatus) -> Result<(), Status> {
        let in_force = self.progress.borrow().apply_version;
        if version::known(status) >= in_force {
            return Ok(());
        }
        let message = format!(
            "{member} runs {}, which does not know apply version {in_force}; install a newer \
             release",
            status.version
        );
        Err(refused(Reason::OldRelease, message))
    }

    /// Fetches a node's status, with retries, since it may be starting. On timeout, returns the
    /// last error.
    async fn probe(&self, member: &Member) -> Result<GetStatusResponse, String> {
        let until = Instant::now() + PROBE_TIMEOUT;
        let mut reason = "no answer in time".to_owned();
        while Instant::now() < until {
            match tokio::time::timeout_at(until, self.peers.probe(member)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(status)) => status.message().clone_into(&mut reason),
                Err(_) => break,
            }
            tokio::time::sleep_until(until.min(Instant::now() + PROBE_RETRY_DELAY)).await;
        }
        Err(reason)
    }

    /// Adds a learner and waits until it has caught up. If it was added here and fails to, it is
    /// removed again: an unresponsive voter could block all writes.
    async fn add_learner(
        &self,
        node_id: u64,
        member: &Member,
        until: Instant,
    ) -> Result<(), Status> {
        if self.peers.voters().contains(&node_id) {
            return Ok(());
        }
        let was_member = self.peers.members().contains_key(&node_id);

        let caught_up = tokio::time::timeout_at(until, async {
            tokio::select! {
                caught_up = self.catch_up(node_id, member) => caught_up?,
                () = self.wait_until_stalled(node_id) => return Err(deadline_exceeded(Reason::DidNotCatchUp, format!("{member} makes no progress"))),
            }

            // The apply version may have been raised meanwhile. From now on the node is a member,
            // and is checked before any raise.
            let probed = self.probe(member).await.map_err(|reason| {
                retryable_status(Reason::MemberUnreachable, format!("{member}: {reason}"))
            })?;
            self.check_release(member, &probed.status.unwrap_or_default())
        });
        let caught_up = caught_up.await;

        let error = match caught_up {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => deadline_exceeded(
                Reason::DidNotCatchUp,
                format!(
                    "{member} did not catch up in time; it is removed again, unless it was a \
                     member before"
                ),
            ),
        };
        if was_member {
            return Err(error);
        }

        let removed = self
            .change(
                ChangeMembers::RemoveNodes(BTreeSet::from([node_id])),
                RemovalMode::Leave,
            )
            .await;
        tracing::warn!(
            node = node_id,
            removed = removed.is_ok(),
            reason = error.message(),
            "a new member did not become a voter"
        );
        Err(error)
    }

    /// Returns once a new member has made no progress on entries or a snapshot between two checks.
    async fn wait_until_stalled(&self, node_id: u64) {
        let mut before = None;
        loop {
            let steps = tokio::time::timeout(PEER_TIMEOUT, self.peers.snapshot_steps(node_id))
                .await
                .ok()
                .and_then(Result::ok);
            let matched = self
                .raft
                .metrics()
                .borrow_watched()
                .replication
                .as_ref()
                .and_then(|all| all.get(&node_id).copied()?);

            if before.replace((steps, matched)) == Some((steps, matched)) {
                return;
            }
            tokio::time::sleep(CATCH_UP_TIMEOUT).await;
        }
    }

    /// Waits until the learner keeps up, because while a voter is down, appends wait for the new
    /// one. Raft's own measure is the lag in entries, by which an empty learner keeps up as long as
    /// the log is short.
    async fn catch_up(&self, node_id: u64, member: &Member) -> Result<(), Status> {
        if self.progress.borrow().tree_size.leaves() > REPLAYED_ENTRIES_MAX {
            refresh_snapshot(&self.raft)
                .await
                .map_err(|_| retryable_status(Reason::RaftStopped, "Raft has stopped"))?;
        }

        let mut goal = self
            .raft
            .add_learner(node_id, member.clone(), false)
            .await
            .map_err(changed_status)?
            .log_id
            .index;

        for _ in 0..ROUNDS_MAX {
            let began = Instant::now();
            self.replicated(node_id, goal).await?;
            if began.elapsed() < SHORT_ROUND {
                break;
            }
            goal = self
                .raft
                .metrics()
                .borrow_watched()
                .last_log_index
                .unwrap_or(goal);
        }
        Ok(())
    }

    async fn replicated(&self, node_id: u64, index: u64) -> Result<(), Status> {
        let mut metrics = self.raft.metrics();
        let ended = metrics.wait_until(|seen| match &seen.replication {
            Some(replication) => replication
                .get(&node_id)
                .copied()
                .flatten()
                .is_some_and(|matched| matched.index >= index),
            None => true,
        });

        match ended.await {
            Ok(seen) if seen.replication.is_some() => Ok(()),
            Ok(_) => Err(no_leader("the leader changed: retry")),
            Err(_) => Err(retryable_status(Reason::RaftStopped, "Raft has stopped")),
        }
    }

    /// A new voter counts for a majority: it needs what a majority acknowledged before.
    async fn make_voters(
        &self,
        added: BTreeSet<u64>,
        planned: &PlannedVoters,
        payloads: PayloadPolicy,
    ) -> Result<(), Status> {
        let voters: BTreeSet<u64> = self.peers.voters().into_iter().collect();
        let new: BTreeSet<u64> = added.difference(&voters).copied().collect();
        if let PayloadPolicy::RepairedBy(until) = payloads {
            let meanwhile = format!("node {new:?} is a learner");
            self.wait_repaired(until, UPLOAD_GRACE, &meanwhile, |survey| {
                survey.are_complete(&new, &voters)
            })
            .await?;
        }

        self.wait_checked(planned).await?;
        self.change(ChangeMembers::AddVoterIds(added), RemovalMode::Leave)
            .await
    }

    /// Demotes departing voters to learners first, so that their payloads can still be fetched, and
    /// then removes them.
    async fn remove(
        &self,
        node_ids: BTreeSet<u64>,
        planned: &PlannedVoters,
        payloads: PayloadPolicy,
    ) -> Result<(), Status> {
        let voters: BTreeSet<u64> = self.peers.voters().into_iter().collect();
        let staying: BTreeSet<u64> = voters.difference(&node_ids).copied().collect();
        let leaving: BTreeSet<u64> = voters.intersection(&node_ids).copied().collect();

        if !leaving.is_empty() {
            // A leader that removes itself steps down, so it could not perform a second step.
            let removed = if leaving.contains(&self.peers.node_id()) {
                RemovalMode::Leave
            } else {
                RemovalMode::DemoteToLearner
            };

            // If a majority leaves at once, it may take the only copies of the newest payloads.
            let grace = if removed == RemovalMode::Leave && leaving.len() > staying.len() {
                Duration::ZERO
            } else {
                UPLOAD_GRACE
            };

            // Raft itself refuses to remove all voters.
            if let PayloadPolicy::RepairedBy(until) = payloads
                && !staying.is_empty()
            {
                let enough = |survey: &RepairSurvey| survey.majority_is_complete(&staying, &voters);
                self.wait_repaired(until, grace, "no voter was removed", enough)
                    .await?;
            }

            self.wait_checked(planned).await?;
            self.change(ChangeMembers::RemoveVoters(leaving), removed)
                .await?;
        }

        let learners: BTreeSet<u64> = self
            .peers
            .members()
            .into_keys()
            .filter(|node| node_ids.contains(node))
            .collect();
        if learners.is_empty() || learners.contains(&self.peers.node_id()) {
            return Ok(());
        }

        if let PayloadPolicy::RepairedBy(until) = payloads {
            let meanwhile = format!("node {learners:?} is no longer a voter, but still a learner");
            self.wait_repaired(until, UPLOAD_GRACE, &meanwhile, |survey| {
                survey.have_nothing_left(&learners, &staying)
            })
            .await?;
        }
        self.change(ChangeMembers::RemoveNodes(learners), RemovalMode::Leave)
            .await
    }

    async fn change(
        &self,
        change: ChangeMembers<u64, Member>,
        removed: RemovalMode,
    ) -> Result<(), Status> {
        let is_kept = removed == RemovalMode::DemoteToLearner;
        match tokio::time::timeout(CHANGE_TIMEOUT, self.raft.change_membership(change, is_kept))
            .await
        {
            Ok(changed) => changed.map(drop).map_err(changed_status),
            Err(_) => Err(deadline_exceeded(
                Reason::FateUnknown,
                "the change is not committed yet: check it with `proofline cluster status`"
                    .to_owned(),
            )),
        }
    }
}

fn new_member(member: v1::Member) -> (u64, Member) {
    let v1::Member {
        node_id,
        peer_address,
        client_address,
        name,
    } = member;
    let name = if name.is_empty() {
        format!("node-{node_id}")
    } else {
        name
    };
    (
        node_id,
        Member {
            name,
            peer_address,
            client_address,
        },
    )
}

fn changed_status(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Status {
    match error {
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
        ) => no_leader("the leader changed: retry"),
        RaftError::APIError(error) => refused(Reason::Membership, error.to_string()),
        RaftError::Fatal(error) => retryable_status(Reason::RaftStopped, error.to_string()),
    }
}
