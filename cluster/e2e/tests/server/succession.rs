//! Ending a log, and continuing in its successor.

mod backup;
mod loss;
mod nodes;
mod reading;
mod serving;
mod writing;

use std::{process::Output, sync::Arc};

use proofline_client::{Client, Collector, LaneName, LaneSigner, Profile, RetryPolicy, SourceEvent, SourceKey};
use proofline_cluster::ORIGIN;

use crate::{
    archive::expect,
    operating::run,
    world::{World, event},
};

const REGISTRARS: &str = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem";

/// Runs `proofline` in the cluster's directory, with words that hold no spaces.
fn typed(world: &World, identity: &str, line: &str) -> Output {
    run(world, identity, &line.split(' ').collect::<Vec<_>>())
}

fn client(world: &World, identity: &str) -> Client {
    Client::connect(&Profile::load(&world.plan().profile(identity)).unwrap(), RetryPolicy::default()).unwrap()
}

/// Ends the newest log as operators do, and returns the origin of its successor.
pub(crate) fn end_log(world: &World) -> String {
    let output = typed(world, "admin", &format!("log end --reason planned {REGISTRARS} --output json"));
    expect(&output, 0, "");
    serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()["successor"].as_str().unwrap().to_owned()
}

/// Registers a collector in the first log.
async fn signer(world: &World, name: &str) -> LaneSigner {
    let key = Arc::new(world.collector(name).await.key);
    LaneSigner::new(LaneName { origin: ORIGIN.to_owned(), collector_id: name.to_owned(), lane: 0 }, key)
}

/// Opens the library's collector, which follows from log to log.
fn collector(world: &World, signer: &LaneSigner) -> Collector {
    let LaneName { collector_id, lane, .. } = signer.name();
    Collector::open(client(world, collector_id), signer.clone(), &world.plan().root.join(format!("journals/{collector_id}-{lane}")))
        .unwrap()
}

/// Returns one event of a session, from the source with this number.
fn events(session: &str, source: u32) -> Vec<SourceEvent> {
    vec![SourceEvent { event: event(session).into(), source: Some(SourceKey::of("test", &[&source.to_be_bytes()])) }]
}
