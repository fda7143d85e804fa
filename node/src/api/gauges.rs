//! The gauges that are computed at scrape time.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use prometheus_client::{
    metrics::{
        counter::{ConstCounter, Counter},
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
    registry::Registry,
};
use proofline_ledger::{EntryIndex, TreeSize, cosigners, entry, listing, outlets};
use proofline_proto::v1::{BackupContent, NodeStatus};

use crate::{
    context::NodeContext,
    health::{self, ProblemKind},
    metrics,
    raft::leadership::Leadership,
    storage::state::StateCounters,
    time::unix_ns,
};

type GaugeFamily<const N: usize> = Family<[(&'static str, &'static str); N], Gauge>;

/// Returns all metrics of a node as OpenMetrics text.
pub(crate) fn scrape(node: &NodeContext) -> String {
    let mut gauges = Registry::with_prefix(metrics::PREFIX);
    add_log_gauges(node, &mut gauges);
    add_cluster_gauges(node, &mut gauges);
    add_health_gauges(node, &mut gauges);
    add_redundancy_gauges(node, &mut gauges);
    add_machine_gauges(node, &mut gauges);
    add_state_counters(node.state.counters(), &mut gauges);

    for cosigner in cosigners(&*node.state.view()).unwrap_or_default() {
        node.metrics.nodes.expect(&cosigner.name);
    }
    node.metrics.text(&gauges)
}

fn add<const N: usize>(gauges: &mut Registry, rows: [(&str, &str, u64); N]) {
    for (name, help, value) in rows {
        gauges.register(name, help, ConstGauge::new(value));
    }
}

fn add_log_gauges(node: &NodeContext, gauges: &mut Registry) {
    let progress = *node.progress.borrow();
    let published = node
        .published
        .borrow()
        .as_ref()
        .map_or(0, |published| published.size.leaves());
    let confirmed = node.confirmed.borrow().size.max(progress.tree_size.start());

    add(
        gauges,
        [
            (
                "tree_size_entries",
                "Entries in the log",
                progress.tree_size.leaves(),
            ),
            (
                "checkpoint_size_entries",
                "Entries that the newest published checkpoint covers",
                published,
            ),
            (
                "commitment_lag_entries",
                "Entries after the newest confirmed state commitment",
                progress.tree_size.0.saturating_sub(confirmed.0),
            ),
            (
                "unchecked_entries",
                "Entries from a snapshot whose signatures this node has yet to check",
                node.cosigner.unchecked_entries(),
            ),
            (
                "raft_applied_log_index",
                "Last applied Raft entry",
                progress.applied.map_or(0, |at| at.0),
            ),
            (
                "apply_version",
                "Apply version in force",
                progress.apply_version.into(),
            ),
            (
                "inbox_depth_submissions",
                "Submissions queued for the next group; 0 on followers",
                node.inbox.depth() as u64,
            ),
        ],
    );

    // An unreadable outbox is not an empty one: leave the gauge out.
    if let Ok(all) = outlets::all(&*node.state.view()) {
        add(
            gauges,
            [(
                "outlet_pending_messages",
                "Messages queued for delivery",
                all.iter().map(|outlet| outlet.pending).sum(),
            )],
        );
    }

    let help = "Time between the newest entry and the newest one that the state commitment covers";
    if let Some(lag) = commitment_lag_seconds(node, confirmed) {
        gauges.register("commitment_lag_seconds", help, ConstGauge::new(lag));
    }
}

fn add_cluster_gauges(node: &NodeContext, gauges: &mut Registry) {
    let own = node.peers.node_id();
    let voters = node.peers.voters();
    let leadership = *node.leadership.borrow();
    let leader = match leadership {
        Leadership::Here | Leadership::Elected | Leadership::NoQuorum => Some(own),
        Leadership::Other(other) => Some(other),
        Leadership::NoLeader => None,
    };
    let round = node.neighbours.borrow().clone();
    let reached = voters
        .iter()
        .filter(|voter| **voter == own || round.responses.contains_key(voter))
        .count();
    let term = node.raft.metrics().borrow_watched().current_term;

    add(
        gauges,
        [
            ("raft_term", "Raft term", term),
            (
                "raft_has_leader",
                "1 while a leader is known",
                leader.is_some().into(),
            ),
            (
                "raft_is_leader",
                "1 while this node leads and a majority answers it",
                (leadership == Leadership::Here).into(),
            ),
            (
                "raft_leader_id",
                "Node id of the leader, or 0",
                leader.unwrap_or(0),
            ),
            ("raft_voters", "Members that vote", voters.len() as u64),
            (
                "raft_voters_reached",
                "Voters that answer this node, itself included",
                reached as u64,
            ),
            (
                "members_unreached",
                "Members that this node cannot call",
                round.unreached.len() as u64,
            ),
            (
                "members_diverged",
                "Members whose state differs from this node's at the same Raft index",
                round.diverged.len() as u64,
            ),
        ],
    );

    let offset = node.clock.borrow().offset_s().unwrap_or(f64::NAN);
    gauges.register(
        "clock_offset_seconds",
        "This node's clock minus the median of the voters' clocks; NaN while too few respond",
        ConstGauge::new(offset),
    );
}

fn add_health_gauges(node: &NodeContext, gauges: &mut Registry) {
    let problems = node.problems();
    let by_kind: GaugeFamily<1> = metrics::new(
        gauges,
        "health_problem",
        "1 while this node has a problem of this `kind`",
    );
    for kind in ProblemKind::ALL.map(ProblemKind::name) {
        by_kind
            .get_or_create(&[("kind", kind)])
            .set(problems.iter().any(|problem| problem.kind == kind).into());
    }

    let is_ready = health::obstacle(&problems).is_none();
    let unreached = node.neighbours.borrow().unreached.to_vec();
    let mut nodes = node.probed_members();
    nodes.push(NodeStatus {
        node_id: node.peers.node_id(),
        problems,
        unreached,
        ..NodeStatus::default()
    });
    add(
        gauges,
        [
            (
                "ready",
                "1 while this node stores, applies and cosigns, and checkpoints advance",
                is_ready.into(),
            ),
            (
                "failure_tolerance",
                "Nodes that may still fail before writes or checkpoints stop",
                node.failure_tolerance(&nodes).into(),
            ),
            (
                "payloads_damaged",
                "Payloads that are damaged on this node, and not fetched again yet",
                node.payloads.damaged(),
            ),
        ],
    );

    gauges.register(
        "log_lines_dropped",
        "Log lines that could not be written",
        ConstCounter::new(proofline_daemon::log::dropped_lines()),
    );
}

/// Left out while the state is unreadable, or has no genesis.
fn add_redundancy_gauges(node: &NodeContext, gauges: &mut Registry) {
    let Ok(found) = node.redundancy(&node.probed_members()) else {
        return;
    };
    if !node.has_begun() {
        return;
    }

    add(
        gauges,
        [
            (
                "registrars",
                "Registrar keys that are not revoked",
                found.registrars.into(),
            ),
            (
                "responders",
                "Responder keys that are not revoked",
                found.responders.into(),
            ),
            (
                "administrators",
                "Certificates that may submit commands for all tenants",
                found.administrators.into(),
            ),
            (
                "loss_reports",
                "Pairs of a collector and a log that it reports to have lost its events",
                found.loss_reports.into(),
            ),
        ],
    );

    let copies = Family::<[(&'static str, String); 1], Gauge>::default();
    for ended in &found.ended_logs {
        let count = i64::try_from(ended.nodes.len() + ended.servers.len()).unwrap_or(i64::MAX);
        copies
            .get_or_create(&[("log", ended.log.to_string())])
            .set(count);
    }
    gauges.register(
        "ended_log_copies",
        "Responding members and log servers that keep an ended `log`",
        copies,
    );

    let age = match found.last_backup_unix_ns {
        0 => f64::INFINITY,
        at => Duration::from_nanos(unix_ns().saturating_sub(at)).as_secs_f64(),
    };
    gauges.register(
        "backup_age_seconds",
        "Time since the last backup finished; +Inf if none is known",
        ConstGauge::new(age),
    );

    let may_lack_payloads = match found.last_backup_content() {
        BackupContent::Complete | BackupContent::PayloadsDeclined => false,
        BackupContent::PayloadsMissing | BackupContent::Unspecified => age.is_finite(),
    };
    gauges.register(
        "backup_lacks_payloads",
        "1 if the ledger has payloads, and the last backup is not known to have saved or declined them",
        ConstGauge::new(i64::from(may_lack_payloads)),
    );
}

fn add_state_counters(counters: &StateCounters, gauges: &mut Registry) {
    for (name, help, by_table) in [
        (
            "state_lookups",
            "Lookups in the state's database, by `table`",
            &counters.lookups,
        ),
        (
            "state_rows_written",
            "Rows written to the state's database, by `table`",
            &counters.rows_written,
        ),
    ] {
        let family: Family<[(&str, &str); 1], Counter> = metrics::new(gauges, name, help);
        for (table, count) in by_table.iter() {
            family
                .get_or_create(&[("table", table.name())])
                .inc_by(count);
        }
    }

    gauges.register(
        "state_flushed_bytes",
        "Bytes that flushes of the state's database wrote",
        ConstCounter::new(counters.flushed_bytes()),
    );
    gauges.register(
        "state_compacted_bytes",
        "Bytes that compactions of the state's database wrote",
        ConstCounter::new(counters.compacted_bytes()),
    );
}

fn add_machine_gauges(node: &NodeContext, gauges: &mut Registry) {
    if let Ok(free) = node.payloads.vault().available_bytes() {
        add(
            gauges,
            [(
                "payload_room_bytes",
                "Bytes that the disk has left for payloads, without the reserve; at 0 this node \
                 refuses them",
                free,
            )],
        );
    }

    if let Ok(disk) = rustix::fs::statvfs(&*node.data_dir) {
        add(
            gauges,
            [
                (
                    "disk_free_bytes",
                    "Free bytes on the file system of the data directory",
                    disk.f_bavail.saturating_mul(disk.f_frsize),
                ),
                (
                    "disk_size_bytes",
                    "Size of the file system of the data directory",
                    disk.f_blocks.saturating_mul(disk.f_frsize),
                ),
            ],
        );
    }

    let ends: GaugeFamily<1> = metrics::new(
        gauges,
        "certificate_ends_seconds",
        "Time until a certificate of this node expires, by `certificate` (peer, client)",
    );
    for (name, seconds) in node.certificates.own_expiry() {
        ends.get_or_create(&[("certificate", name)]).set(seconds);
    }

    let build: GaugeFamily<2> = metrics::new(
        gauges,
        "build_info",
        "Always 1; the labels are `version` and `commit`, which is empty unless the build set it",
    );
    build
        .get_or_create(&[
            ("version", env!("CARGO_PKG_VERSION")),
            ("commit", node.commit),
        ])
        .set(1);
}

/// Returns the time between the last entry below `size` and the newest entry.
/// `None` if the entry is unreadable: a missing series is better than a lag of 0.
fn commitment_lag_seconds(node: &NodeContext, size: TreeSize) -> Option<f64> {
    let newest = node.progress.borrow().last_committed.0;
    let covered = size
        .0
        .checked_sub(1)
        .map(|last| listing::entry(&*node.state.view(), EntryIndex(last)))
        .transpose()
        .ok()?
        .flatten();

    let covered = covered.map_or(Some(newest), |entry| {
        Some(entry::parse(&entry)?.1.committed_unix_ns)
    })?;
    Some(Duration::from_nanos(newest.saturating_sub(covered)).as_secs_f64())
}
