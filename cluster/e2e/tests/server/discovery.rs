//! Health, as other people's tools ask for it.

use proofline_cluster::Tls;
use proofline_kit::{TIMEOUT, World, eventually, prelude::*};
use tonic::transport::Channel;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

const SERVICES: [&str; 7] = [
    "proofline.v1.Audit",
    "proofline.v1.Browse",
    "proofline.v1.Cluster",
    "proofline.v1.Control",
    "proofline.v1.Ingest",
    "proofline.v1.Logs",
    "proofline.v1.Payloads",
];

pub(crate) async fn health(of: Channel, service: &str) -> ServingStatus {
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    HealthClient::new(of)
        .check(request)
        .await
        .unwrap()
        .into_inner()
        .status()
}

#[tokio::test]
async fn health_needs_a_leader_but_reads_do_not() {
    let mut world = World::start(3, Tls::Mutual).await;
    // It follows `/readyz` with a delay.
    for service in std::iter::once("").chain(SERVICES) {
        eventually(&format!("{service:?} serves"), async || {
            health(world.channel(0, "admin"), service).await == ServingStatus::Serving
        })
        .await;
    }
    let mut ingest = HealthClient::new(world.channel(0, "admin"))
        .watch(HealthCheckRequest {
            service: SERVICES[3].to_owned(),
        })
        .await;
    let changes = ingest.as_mut().unwrap().get_mut();
    assert_eq!(
        changes.message().await.unwrap().unwrap().status(),
        ServingStatus::Serving
    );
    world.cluster.kill(1).unwrap();
    world.cluster.kill(2).unwrap();
    let lost = async {
        while changes.message().await.unwrap().unwrap().status() != ServingStatus::NotServing {}
    };
    tokio::time::timeout(TIMEOUT, lost)
        .await
        .expect("the node notices that nobody leads");
    assert_eq!(
        health(world.channel(0, "admin"), SERVICES[0]).await,
        ServingStatus::Serving
    );
}
