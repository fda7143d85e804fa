//! Counts what the cluster can fall back on: spare keys, copies of ended logs, and backups.

use std::collections::BTreeSet;

use proofline_ledger::{StoreFault, listing};
use proofline_proto::v1::{self, OperatorRole, Role};

use super::NodeContext;
use crate::{storage::last_backup::BackupRun, time::unix_ns};

impl NodeContext {
    /// `others` are the statuses of the other members that respond. Blocks on disk I/O.
    pub(crate) fn redundancy(
        &self,
        others: &[v1::NodeStatus],
    ) -> Result<v1::Redundancy, StoreFault> {
        let state = self.state.view();
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let operators = listing::operators(&*state, "", usize::MAX)?;
        let active = || {
            operators
                .iter()
                .filter(|registered| registered.revoked_at_index == 0)
                .filter_map(|registered| registered.operator.as_ref())
        };
        let keys = |role: OperatorRole| {
            count(
                active()
                    .filter(|key| key.roles.contains(&role.into()))
                    .count(),
            )
        };
        let grants = listing::grants(&*state, &[], usize::MAX)?.0;
        let submits = |grant: &&v1::RoleGrant| {
            grant.tenant_id == "*" && matches!(grant.role(), Role::Operator | Role::Responder)
        };
        let at_risk = self.clients_at_risk.borrow().clone();
        let is_shut_out = |grant: &&v1::RoleGrant| {
            let now_s = unix_ns() / 1_000_000_000;
            let mut own = at_risk.iter().filter(|it| it.spiffe_id == grant.spiffe_id);
            own.any(|client| client.shut_out_unix_s < now_s)
        };
        let administrators: BTreeSet<_> = grants
            .iter()
            .filter(|grant| submits(grant) && !is_shut_out(grant))
            .map(|grant| &grant.spiffe_id)
            .collect();

        let own = self.state.ended().before(state.log());
        let shared = self.state.ended().only_shared(state.log());
        let servers = self.log_servers.current();
        let own_name = self
            .peers
            .members()
            .remove(&self.peers.node_id())
            .map(|member| member.name);
        let copies = |log| {
            let keepers = others
                .iter()
                .filter(|node| node.ended_logs.contains(&log))
                .map(|node| node.name.clone());
            let nodes: BTreeSet<_> = keepers
                .chain(own_name.clone().filter(|_| own.contains(&log)))
                .collect();
            let servers = servers
                .iter()
                .filter(|server| server.log == log)
                .map(|server| server.client_address.clone());
            let sharing = others.iter().filter(|node| node.shared_logs.contains(&log));
            let shared_by: BTreeSet<_> = sharing
                .map(|node| node.name.clone())
                .chain(own_name.clone().filter(|_| shared.contains(&log)))
                .collect();
            v1::EndedLogCopies {
                log,
                shared_by: shared_by.into_iter().collect(),
                nodes: nodes.into_iter().collect(),
                servers: servers.collect(),
            }
        };

        let mut last_backup = self.last_backup_among(others);
        let has_no_payloads = self.payloads.vault().last_number() == 0;
        if last_backup.unix_ns > 0
            && last_backup.content == v1::BackupContent::Unspecified
            && has_no_payloads
        {
            last_backup.content = v1::BackupContent::Complete;
        }

        Ok(v1::Redundancy {
            registrars: keys(OperatorRole::Registrar),
            responders: keys(OperatorRole::Responder),
            administrators: count(administrators.len()),
            ended_logs: (0..state.log()).map(copies).collect(),
            last_backup_unix_ns: last_backup.unix_ns,
            last_backup_content: last_backup.content.into(),
            loss_reports: count(listing::loss_reports(&*state, "*")?.len()),
        })
    }

    /// Returns the statuses of the other members from the last round of probes.
    pub(crate) fn probed_members(&self) -> Vec<v1::NodeStatus> {
        self.neighbours
            .borrow()
            .responses
            .values()
            .filter_map(|probe| probe.response.status.clone())
            .collect()
    }

    /// A time in the future is ignored: a node whose clock once jumped must not hide that backups
    /// have stopped.
    pub(crate) fn last_backup_among(&self, others: &[v1::NodeStatus]) -> BackupRun {
        let runs = others.iter().map(|node| BackupRun {
            unix_ns: node.last_backup_unix_ns,
            content: node.last_backup_content(),
        });
        let now = unix_ns();
        runs.chain([self.last_backup.get()])
            .filter(|run| run.unix_ns <= now)
            .max()
            .unwrap_or_default()
    }
}
