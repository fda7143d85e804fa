//! Reads and streams at any node of three.

use proofline_cluster::Tls;
use proofline_kit::{World, inputs::event, prelude::*};
use proofline_proto::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

#[tokio::test]
async fn awaited_checkpoint_covers_the_last_write() {
    let world = World::start(3, Tls::Off).await;
    let mut gateway = world.collector("gateway").await;
    for place in [0, 1, 2, 1, 2] {
        let written = world.append_through(&mut gateway, &[0]).await;
        let request = v1::GetCheckpointRequest {
            covering_all: true,
            ..Default::default()
        };
        let v1::GetCheckpointResponse {
            checkpoint,
            log_size,
            ..
        } = world
            .audit(place, "auditor")
            .get_checkpoint(request)
            .await
            .unwrap()
            .into_inner();
        let covered: u64 = String::from_utf8(checkpoint)
            .unwrap()
            .lines()
            .nth(1)
            .unwrap()
            .parse()
            .unwrap();
        assert!(
            log_size > written && covered >= log_size,
            "entry {written}, {log_size} in the log, {covered} covered"
        );
    }
}

#[tokio::test]
async fn checkpoint_is_published_only_on_change() {
    // No state commitment adds an entry while the test counts.
    let world = World::prepared(3, Tls::Off, |plan| plan.commit_every(60_000).unwrap()).await;
    let mut gateway = world.collector("gateway").await;
    world.published(0, 3).await;
    let mut checkpoints = world
        .audit(0, "auditor")
        .watch_checkpoints(v1::WatchCheckpointsRequest {})
        .await
        .unwrap()
        .into_inner();
    checkpoints
        .message()
        .await
        .unwrap()
        .expect("the newest one comes at once");
    // Five times as long as it takes where there is news.
    let quiet =
        tokio::time::timeout(std::time::Duration::from_secs(1), checkpoints.message()).await;
    assert!(quiet.is_err(), "nothing was appended: {quiet:?}");
    world
        .ingest(0, "gateway")
        .append(gateway.sign(vec![event("s")]))
        .await
        .unwrap();
    checkpoints
        .message()
        .await
        .unwrap()
        .expect("news is published");
}

#[tokio::test]
async fn oversized_message_ends_only_its_stream() {
    let world = World::start(3, Tls::Mutual).await;
    // At the leader, and at nodes that pass on what comes.
    for place in 0..3 {
        let (mut greedy, mut honest) = (
            world.collector(&format!("greedy-{place}")).await,
            world.collector(&format!("honest-{place}")).await,
        );
        let (batches, coming) = mpsc::channel(1);
        let mut going_on = world
            .ingest(place, &honest.id)
            .append_stream(ReceiverStream::new(coming))
            .await
            .unwrap()
            .into_inner();
        batches
            .send(honest.sign(vec![event("honest")]))
            .await
            .unwrap();
        assert_eq!(going_on.message().await.unwrap().unwrap().sequence, 1);

        let mut stream: Vec<_> = (0..3).map(|_| greedy.sign(vec![event("greedy")])).collect();
        let (sequence, previous) = (greedy.sequence, greedy.previous);
        stream.push(greedy.sign(vec![vec![0; 6 << 20]]));
        stream.push(greedy.sign(vec![event("greedy")]));
        let mut ingest = world.ingest(place, &greedy.id);
        let mut receipts = ingest
            .append_stream(tokio_stream::iter(stream))
            .await
            .unwrap()
            .into_inner();
        for before in 1..=3 {
            assert_eq!(receipts.message().await.unwrap().unwrap().sequence, before);
        }
        let status = receipts.message().await.unwrap_err();
        assert_eq!(status.code(), Code::OutOfRange, "{status:?}");

        let asked = v1::GetCollectorHeadRequest {
            collector_id: greedy.id.clone(),
            lane: 0,
        };
        let head = ingest.get_collector_head(asked).await.unwrap().into_inner();
        assert_eq!(
            head.last.unwrap().sequence,
            3,
            "nothing of it was appended, nor what came behind it"
        );
        batches
            .send(honest.sign(vec![event("honest")]))
            .await
            .unwrap();
        assert_eq!(
            going_on.message().await.unwrap().unwrap().sequence,
            2,
            "the other stream continues"
        );
        (greedy.sequence, greedy.previous) = (sequence, previous);
        let receipt = ingest
            .append(greedy.sign(vec![event("greedy")]))
            .await
            .unwrap()
            .into_inner();
        assert_eq!(
            receipt.sequence, 4,
            "so does this collector, with what is not too large"
        );
    }
}
