//! A leader whose followers are frozen, so that nothing commits: its queue is bounded, what it
//! refuses is not in the log, and everything resumes afterwards.

use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use proofline_cluster::{TENANT, Tls};
use proofline_kit::{
    Collector, TIMEOUT, World, expect,
    inputs::{event, run_started},
    prelude::*,
    program,
    status::reason,
    told,
};
use proofline_proto::v1;
use prost::Message as _;
use tokio::task::JoinSet;
use tonic::Code;
use tonic_types::StatusExt as _;

/// Processes that stand still until this is dropped.
pub(crate) struct Standstill(Vec<u32>);

impl Standstill {
    /// Returns when no thread of these nodes runs any more.
    pub(crate) async fn begin(world: &World, places: impl Iterator<Item = usize>) -> Self {
        let processes: Vec<u32> = places
            .map(|place| world.cluster.process_id(place).unwrap())
            .collect();
        signal("-STOP", &processes);
        let stopped = Self(processes);
        let until = Instant::now() + TIMEOUT;
        while !stopped.0.iter().all(|process| stands_still(*process)) {
            assert!(Instant::now() < until, "the followers still run");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        stopped
    }

    /// Has everybody but the leader stand still.
    async fn stop_followers(world: &World, leader: usize) -> Self {
        Self::begin(
            world,
            (0..world.plan().nodes.len()).filter(|place| *place != leader),
        )
        .await
    }
}

impl Drop for Standstill {
    fn drop(&mut self) {
        signal("-CONT", &self.0);
    }
}

fn signal(kind: &str, processes: &[u32]) {
    let signalled = Command::new("kill")
        .arg(kind)
        .args(processes.iter().map(u32::to_string))
        .status();
    assert!(signalled.is_ok_and(|status| status.success()) || std::thread::panicking());
}

fn stands_still(process: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{process}/task")).unwrap();
    threads.filter_map(Result::ok).all(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the program's name, which is in parentheses.
        stat.rsplit(") ")
            .next()
            .is_some_and(|behind| behind.starts_with('T'))
    })
}

/// Events of a large batch.
const EVENTS: usize = 20;

/// Somewhat more than a mebibyte, in a session that is named after its collector: a group of its
/// own, and fourteen fill the inbox.
fn large(collector: &mut Collector) -> v1::AppendRequest {
    let mut event = run_started(&collector.id);
    event.body = Some(v1::event::Body::RunStarted(v1::RunStarted {
        workflow: "x".repeat(57_000),
        ..Default::default()
    }));
    collector.sign(vec![event.encode_to_vec(); EVENTS])
}

const SENDERS: usize = 24;
/// Large batches that 16 MiB hold.
const ADMITTED: usize = 14;

/// Returns the number of the last batch of a collector, 0 before the first.
async fn last_batch(world: &World, place: usize, collector: &str) -> u64 {
    let asked = v1::GetCollectorHeadRequest {
        collector_id: collector.to_owned(),
        lane: 0,
    };
    world
        .ingest(place, collector)
        .get_collector_head(asked)
        .await
        .unwrap()
        .into_inner()
        .last
        .map_or(0, |last| last.sequence)
}

async fn entries_of_session(world: &World, place: usize, session: &str) -> u64 {
    let asked = v1::ListSessionRequest {
        tenant_id: TENANT.to_owned(),
        session_id: session.to_owned(),
        from_position: 0,
        page_size: 1,
    };
    world
        .audit(place, "auditor")
        .list_session(asked)
        .await
        .unwrap()
        .into_inner()
        .session
        .unwrap()
        .entries
}

/// All senders must arrive before the isolated leader steps down.
mod serial {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn full_inbox_refusal_is_safe_to_retry() {
        // No state commitment adds an entry while the test counts.
        let world = World::prepared(3, Tls::Off, |plan| plan.commit_every(60_000).unwrap()).await;
        let mut marker = world.collector("marker").await;
        let mut senders = Vec::new();
        for n in 0..SENDERS {
            senders.push(world.collector(&format!("sender-{n}")).await);
        }
        let requests: Vec<_> = senders
            .iter_mut()
            .map(|sender| (sender.id.clone(), large(sender)))
            .collect();
        let led = world.leader().await;
        let standstill = Standstill::stop_followers(&world, led).await;
        let mut answers = JoinSet::new();
        for (sender, request) in requests.clone() {
            let mut ingest = world.ingest(led, &sender);
            answers.spawn(async move { (sender, ingest.append(request).await) });
        }
        let mut refused = BTreeSet::new();
        while refused.len() < SENDERS - ADMITTED {
            let (sender, answer) = tokio::time::timeout(TIMEOUT, answers.join_next())
                .await
                .expect("refused at once")
                .unwrap()
                .unwrap();
            let status = answer.expect_err("nothing is committed while a majority stands still");
            assert_eq!(
                (status.code(), reason(&status).as_str()),
                (Code::ResourceExhausted, "INBOX_FULL"),
                "{status:?}"
            );
            assert!(
                status
                    .get_error_details()
                    .retry_info()
                    .is_some_and(|retry| retry.retry_delay.is_some()),
                "{status:?}"
            );
            refused.insert(sender);
        }
        drop(standstill);
        for (sender, answer) in answers.join_all().await {
            // Accepted submissions are acknowledged now, or their fate is unknown if the leader
            // changed.
            assert!(
                answer.is_ok() || answer.as_ref().is_err_and(|it| reason(it) != "INBOX_FULL"),
                "{sender} was let in: {answer:?}"
            );
        }
        // Behind this entry nothing of the above is on its way any more.
        let marked = world.append_through(&mut marker, &[0, 1, 2]).await;
        for sender in &refused {
            assert_eq!(
                last_batch(&world, led, sender).await,
                0,
                "{sender} was told that nothing was appended"
            );
        }
        for (sender, request) in requests {
            let first = world
                .repeat_through(&sender, request, &[0, 1, 2])
                .await
                .first_index;
            assert!(
                first > marked || !refused.contains(&sender),
                "{sender} was refused, and is at {first}, before {marked}"
            );
        }
        let end = world.append_through(&mut marker, &[led]).await;
        world.published(led, end + 1).await;
        for sender in &senders {
            assert_eq!(last_batch(&world, led, &sender.id).await, 1);
            assert_eq!(
                entries_of_session(&world, led, &sender.id).await,
                EVENTS as u64,
                "{} is there once",
                sender.id
            );
        }
    }
}

/// Batches of one stream that may be under way.
const STREAM_WINDOW: u64 = 128;
/// Of the stream, one whose answer is waited for, and one that waits for a place in the window; and
/// of the leader itself, a checkpoint and a commitment.
const BESIDE_WINDOW: u64 = 4;
/// Batches of the stream: some windows full, and together less than the connection takes unread.
const STREAMED: usize = 400;

async fn until_waiting(world: &World, place: usize, at_least: u64) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let now = world
            .metric(place, "proofline_inbox_depth_submissions")
            .await;
        if now >= at_least {
            return;
        }
        assert!(
            Instant::now() < until,
            "{now} submissions wait, not {at_least}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_respects_its_window_and_resumes() {
    // No state commitment adds an entry while the test counts.
    let world = World::prepared(3, Tls::Off, |plan| plan.commit_every(60_000).unwrap()).await;
    let mut streaming = world.collector("streaming").await;
    let batches: Vec<_> = (0..STREAMED)
        .map(|_| streaming.sign(vec![event("s")]))
        .collect();
    let mut first = Vec::new();
    for n in 0..4 {
        first.push(world.collector(&format!("first-{n}")).await);
    }
    let led = world.leader().await;
    let standstill = Standstill::stop_followers(&world, led).await;
    // Two groups may be under way. These are a group each: two wait, and the stream behind them.
    let mut before = JoinSet::new();
    for sender in &mut first {
        let (mut ingest, request) = (world.ingest(led, &sender.id), large(sender));
        before.spawn(async move { ingest.append(request).await });
    }
    until_waiting(&world, led, 2).await;
    let mut ingest = world.ingest(led, "streaming");
    let mut receipts = ingest
        .append_stream(tokio_stream::iter(batches.clone()))
        .await
        .unwrap()
        .into_inner();
    until_waiting(&world, led, 2 + STREAM_WINDOW).await;
    for _ in 0..50 {
        let now = world.metric(led, "proofline_inbox_depth_submissions").await;
        assert!(
            now <= 2 + STREAM_WINDOW + BESIDE_WINDOW,
            "{now} submissions wait: two large batches, and more than a window"
        );
    }
    drop(standstill);
    let mut received = 0;
    let ended = loop {
        match receipts.message().await {
            Ok(Some(receipt)) => assert_eq!(
                receipt.sequence,
                received + 1,
                "receipts come in the order of the batches"
            ),
            Ok(None) => break Ok(()),
            Err(status) => break Err(status),
        }
        received += 1;
    };
    // The leader may have changed meanwhile. Retrying the rest loses nothing.
    assert!(
        ended.is_ok() == (received == STREAMED as u64),
        "{received} receipts, then {ended:?}"
    );
    for request in batches.into_iter().skip(received as usize) {
        world.repeat_through("streaming", request, &[0, 1, 2]).await;
    }
    assert_eq!(last_batch(&world, led, "streaming").await, STREAMED as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn command_reports_waiting_for_quorum() {
    let world = World::start(3, Tls::Off).await;
    let led = world.leader().await;
    let _standstill = Standstill::stop_followers(&world, led).await;
    let plan = world.plan();
    let mut contain = program("proofline");
    contain.arg("--profile").arg(plan.profile("admin")).args([
        "--timeout",
        "5",
        "contain",
        "halt",
        "--tenant",
        TENANT,
        "--reason",
        "a test",
    ]);
    contain.arg("--signer").arg(world.signer("rita"));
    let answer = tokio::task::spawn_blocking(move || contain.output().unwrap())
        .await
        .unwrap();
    let said = String::from_utf8(answer.stderr).unwrap();
    let (waiting, failed) = (
        said.find("no answer for 3 s, trying for 2 s more"),
        said.find("no definite answer"),
    );
    assert!(waiting.is_some() && waiting < failed, "{said}");
    assert_eq!(answer.status.code(), Some(5), "{said}");
}

/// Lines that `proofline event append` signs as one batch.
const SIGNED_TOGETHER: usize = 256;

#[tokio::test(flavor = "multi_thread")]
async fn queued_events_are_reported_once_appended() {
    let world = World::start(3, Tls::Off).await;
    let root = world.plan().root.clone();
    let key = root.join("gateway.key.pem");
    proofline_client::write_key(&key, &world.collector("gateway").await.key).unwrap();
    let led = world.leader().await;
    let node = world.node(led).client.to_string();
    let append = |file: &str, seconds: &str| {
        let mut command = program("proofline");
        command
            .current_dir(&root)
            .arg("--profile")
            .arg(world.plan().profile("admin"))
            .args([
                "--node",
                &node,
                "--timeout",
                seconds,
                "event",
                "append",
                file,
            ]);
        command
            .args([
                "--collector",
                "gateway",
                "--tenant",
                TENANT,
                "--vantage",
                "gateway-observed",
                "--key",
            ])
            .arg(&key);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let (good, bare) = (
        r#"{"session": {"session_id": "s"}, "attribution": {"initiator": {"kind": "human", "subject": "u"}, "agent": {"agent_id": "a"}}, "run_started": {}}"#,
        r#"{"session": {"session_id": "s"}, "run_started": {}}"#,
    );
    fs::write(root.join("broken"), format!("{good}\n{{oops")).unwrap();
    fs::write(root.join("none"), "").unwrap();
    fs::write(root.join("first"), good).unwrap();
    expect(
        &append("broken", "30").wait_with_output().unwrap(),
        1,
        "line 2; nothing was appended",
    );
    fs::write(
        root.join("malformed"),
        good.replace(r#""s""#, &format!("{:?}", "s".repeat(300))),
    )
    .unwrap();
    expect(
        &append("malformed", "30").wait_with_output().unwrap(),
        1,
        "line 1; nothing was appended: the event is malformed: session.session_id: an id",
    );

    let mut feed = append("-", "6");
    let mut lines = feed.stdin.take().unwrap();
    lines
        .write_all(format!("{good}\n").repeat(SIGNED_TOGETHER).as_bytes())
        .unwrap();
    lines.flush().unwrap();
    world.published(led, SIGNED_TOGETHER as u64).await;
    let standstill = Standstill::stop_followers(&world, led).await;
    lines
        .write_all(format!("{bare}\n{good}\n").as_bytes())
        .unwrap();
    drop(lines);
    let waiting = tokio::task::spawn_blocking(move || feed.wait_with_output().unwrap())
        .await
        .unwrap();
    expect(
        &waiting,
        5,
        "do not append the events up to line 258 again: they are in the log, or among the 2 \
         events in the journal",
    );
    // No later submission reaches the Raft log, and none is acknowledged.
    expect(
        &append("first", "4").wait_with_output().unwrap(),
        5,
        "nothing of this was appended; the journal still has 2 events of earlier runs",
    );
    expect(
        &append("none", "4").wait_with_output().unwrap(),
        5,
        "2 events of earlier runs",
    );
    drop(standstill);
    let then = append("none", "30").wait_with_output().unwrap();
    expect(&then, 1, "1 appended, including events from the journal");
    assert!(
        told(&then).contains("rejected: unattributed"),
        "{}",
        told(&then)
    );
}
