//! Starts the background tasks that no write waits for.

use std::sync::Arc;

use proofline_daemon::Supervisor;
use tokio_util::sync::CancellationToken;

use super::watchdog;
use crate::{
    checkpoint::gossip,
    config::Config,
    context::NodeContext,
    outlets::OutletDispatcher,
    payloads::PayloadRepair,
    raft::{
        log::RaftEntryReader,
        replica::{TallyHandle, compact_log},
    },
    succession::{copies, planned, sharing},
};

pub(super) fn start(
    tasks: &Supervisor,
    config: &Config,
    context: &NodeContext,
    log: RaftEntryReader,
    tallying: TallyHandle,
    shutdown: &CancellationToken,
) {
    let NodeContext {
        raft,
        state,
        peers,
        payloads,
        failures,
        ..
    } = context;

    tasks.spawn_graceful(
        "Raft watchdog",
        watchdog::raft(raft.clone(), failures.clone(), shutdown.clone()),
    );
    tasks.spawn_graceful(
        "damage watchdog",
        watchdog::damage(state.damage(), failures.clone(), shutdown.clone()),
    );
    tasks.spawn_graceful(
        "checkpoint gossip",
        gossip::run(context.gossip(), shutdown.clone()),
    );
    tasks.spawn(
        "disk probe",
        context.disk.clone().run(config.data_dir.clone()),
    );

    tasks.spawn_graceful(
        "outlets",
        OutletDispatcher::new(config, context).run(shutdown.clone()),
    );
    tasks.spawn_graceful(
        "recent facts",
        context
            .recent_facts
            .clone()
            .keep_saved(config.data_dir.clone(), shutdown.clone()),
    );
    tasks.spawn_graceful(
        "certificates",
        context.certificates.clone().keep(shutdown.clone()),
    );
    tasks.spawn_graceful("clients", context.clone().keep_clients(shutdown.clone()));

    let vault = Arc::clone(payloads.vault());
    let has_room = move || vault.available_bytes().is_ok_and(|bytes| bytes > 0);
    tasks.spawn(
        "log compaction",
        compact_log(
            raft.clone(),
            log,
            state.clone(),
            config.snapshot_entries,
            has_room,
        ),
    );

    tasks.spawn(
        "successor hashing",
        planned::keep_tally(context.clone(), tallying),
    );
    tasks.spawn("ended logs", planned::maintain_ended_logs(context.clone()));
    tasks.spawn("state sweep", planned::sweep(context.clone()));
    tasks.spawn(
        "ended log fetcher",
        copies::fetch_ended_logs(context.clone()),
    );
    if let Some(shared) = &config.shared_logs {
        let attaching = sharing::attach_logs(context.clone(), shared.clone());
        tasks.spawn("shared logs", attaching);
        tasks.spawn("shared log checks", sharing::check_logs(context.clone()));
        let moving = sharing::move_logs(context.clone(), shared.clone());
        tasks.spawn("ended log mover", moving);
    }
    tasks.spawn("backup time", copies::share_last_backup(context.clone()));
    tasks.spawn_finite(context.clone().add_pending_members());

    let repair = PayloadRepair {
        payloads: payloads.clone(),
        peers: peers.clone(),
        state: state.clone(),
        failures: failures.clone(),
    };
    tasks.spawn_graceful("payload repair", repair.run(shutdown.clone()));
    tasks.spawn_graceful(
        "payload maintenance",
        payloads
            .clone()
            .follow(context.progress.clone(), shutdown.clone()),
    );
    tasks.spawn("retention time", context.clone().keep_retention_time());
}
