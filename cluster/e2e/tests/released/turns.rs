//! Today's node and the newest release's take turns on the same directories, under load. They keep
//! different things in memory, so each must find in a killed one's files what a replay finds.

mod exhaustive {
    use std::{
        fs,
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
        time::{Duration, Instant},
    };

    use proofline_cluster::{Plan, Tls};
    use serde_json::{Value, json};

    use crate::{
        NEWEST,
        mixed::{Mixed, release_with_a_key},
        released, today,
    };

    const IN_TIME: Duration = Duration::from_secs(120);
    const SNAPSHOT_ENTRIES: u64 = 100;
    const CALLS_PER_BATCH: u64 = 5;
    const KILLS: u64 = 12;

    #[derive(Clone, Copy, Debug)]
    enum Build {
        Released,
        Today,
    }

    #[derive(Default)]
    struct Load {
        batches: AtomicU64,
        is_paused: AtomicBool,
        is_stopped: AtomicBool,
    }

    /// Returns a number that depends on the seed of the property tests.
    fn drawn(purpose: &str, number: u64) -> u64 {
        let seed = std::env::var("PROPTEST_RNG_SEED").unwrap_or_default();
        let hash = blake3::hash(format!("{seed} {purpose} {number}").as_bytes());
        u64::from_be_bytes(*hash.as_bytes().first_chunk().unwrap())
    }

    /// Sessions, people and resources recur, so that their stored rows and lists are read again.
    fn call(number: u64) -> String {
        let session = number / 400 * 20 + drawn("session", number) % 20;
        let id = format!("{number:032x}");
        let mut intent = json!({
            "session": { "session_id": format!("s{session}") },
            "attribution": {
                "initiator": { "kind": "human", "subject": format!("u{}", session % 7) },
                "agent": { "agent_id": format!("a{}", session % 3) },
            },
        });

        let mut outcome = intent.clone();
        outcome["action_outcome"] =
            json!({ "intent_event_id": id, "status": "succeeded", "records": 1 });
        intent["event_id"] = id.into();
        intent["action_intent"] = json!({
            "verb": "tool_call", "tool": { "name": "read" },
            "resources": [{ "uri": format!("file:///{}", drawn("resource", number) % 2_000) }],
        });
        format!("{intent}\n{outcome}\n")
    }

    impl Load {
        fn run(&self, caller: &Mixed) {
            while !self.is_stopped.load(Ordering::Relaxed) {
                if self.is_paused.load(Ordering::Relaxed) {
                    std::thread::sleep(Duration::from_millis(20));
                    continue;
                }

                let first = self.batches.load(Ordering::Relaxed) * CALLS_PER_BATCH;
                let events = String::from_iter((first..first + CALLS_PER_BATCH).map(call));
                fs::write(caller.release.path("calls.jsonl"), events).unwrap();
                caller.done(&released("proofline"), "event append calls.jsonl");
                self.batches.fetch_add(1, Ordering::Relaxed);
            }
        }

        async fn advance(&self, batches: u64) {
            let target = self.batches.load(Ordering::Relaxed) + batches;
            wait_for("the load", || {
                self.batches.load(Ordering::Relaxed) >= target
            })
            .await;
        }
    }

    async fn wait_for(what: &str, mut is_reached: impl FnMut() -> bool) {
        let until = Instant::now() + IN_TIME;
        while !is_reached() {
            assert!(Instant::now() < until, "timed out waiting for {what}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    impl Mixed {
        async fn start_as(&mut self, index: usize, build: Build) {
            let program = match build {
                Build::Released => released("proofline-node"),
                Build::Today => today("proofline-node"),
            };
            let program = program.to_str().unwrap();
            self.cluster.start_program(index, program, &[]).unwrap();
            self.cluster.ready(index).await.unwrap();
        }

        async fn kill_at_random(&mut self, load: &Load, builds: &[Build]) {
            for _ in 0..KILLS {
                let number = load.batches.load(Ordering::Relaxed);
                let pick = |purpose, count: usize| {
                    usize::try_from(drawn(purpose, number) % count as u64).unwrap()
                };
                load.advance(1 + drawn("batches", number) % 30).await;
                tokio::time::sleep(Duration::from_millis(drawn("delay", number) % 50)).await;

                let index = pick("node", 3);
                self.cluster.kill(index).unwrap();
                self.start_as(index, builds[pick("build", builds.len())])
                    .await;
            }
            self.assert_nodes_equal_a_replay(load).await;
        }

        async fn send_snapshot(&mut self, load: &Load, from: Build, to: Build) {
            for index in 0..2 {
                self.cluster.kill(index).unwrap();
                self.start_as(index, from).await;
                self.assert_nodes_equal_a_replay(load).await;
            }

            let log = self.cluster.log(&self.cluster.plan.nodes[2]);
            let snapshots = || {
                let log = fs::read_to_string(&log).unwrap();
                log.matches("the history before the snapshot is checked")
                    .count()
            };
            self.cluster.kill(2).unwrap();
            let before = snapshots();
            load.advance(3 * SNAPSHOT_ENTRIES).await;

            self.start_as(2, to).await;
            wait_for("a snapshot", || snapshots() > before).await;
            load.advance(20).await;
            self.assert_nodes_equal_a_replay(load).await;
        }

        /// A node compares each state commitment with its own map, and a replay does the same.
        async fn assert_nodes_equal_a_replay(&self, load: &Load) {
            let program = today("proofline");
            let number = |node: &Value, field| -> u64 {
                node[field].as_str().map_or(0, |it| it.parse().unwrap())
            };
            load.is_paused.store(true, Ordering::Relaxed);

            let mut nodes = Vec::new();
            wait_for("every node to confirm the last commitment", || {
                let status = self.run(&program, "cluster status").json().remove(0);
                nodes.clone_from(status["status"]["nodes"].as_array().unwrap());
                let size = number(&nodes[0], "tree_size");
                nodes.iter().all(|node| {
                    number(node, "tree_size") == size
                        && number(node, "checkpoint_size") == size
                        && number(node, "commitment_size") + 1 == size
                })
            })
            .await;

            let size = number(&nodes[0], "tree_size");
            let replay = self.done(&program, &format!("evidence replay --to {size}"));
            assert_eq!(nodes.len(), 3);
            for node in nodes {
                assert_eq!(node["log_root"], replay["derived_root"], "{node}");
                assert_eq!(node["state_digest"], replay["state_digest"], "{node}");
            }
            load.is_paused.store(false, Ordering::Relaxed);
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn nodes_equal_a_replay_after_kills_snapshots_and_an_upgrade() {
        let release = release_with_a_key();
        let plan = Plan::create(&release.path("cluster"), 3, Tls::Mutual).unwrap();
        plan.begin_under(NEWEST.apply_version()).unwrap();
        plan.commit_every(200).unwrap();
        for node in &plan.nodes {
            let line = format!("snapshot_entries = {SNAPSHOT_ENTRIES}");
            plan.configure(node, &line).unwrap();
        }
        let mut mixed = Mixed::with_old_nodes(plan, release, &released("proofline-node")).await;

        let (load, caller) = (std::sync::Arc::new(Load::default()), mixed.caller());
        let writer = {
            let load = std::sync::Arc::clone(&load);
            std::thread::spawn(move || load.run(&caller))
        };

        mixed
            .kill_at_random(&load, &[Build::Released, Build::Today])
            .await;
        mixed
            .send_snapshot(&load, Build::Today, Build::Released)
            .await;
        mixed
            .send_snapshot(&load, Build::Released, Build::Today)
            .await;

        for index in 0..2 {
            mixed.cluster.kill(index).unwrap();
            mixed.start_as(index, Build::Today).await;
        }
        mixed.assert_nodes_equal_a_replay(&load).await;
        let raised = mixed.raise_apply_version();
        assert_eq!(raised.code, Some(0), "{raised:?}");
        mixed.kill_at_random(&load, &[Build::Today]).await;
        mixed.send_snapshot(&load, Build::Today, Build::Today).await;

        load.is_stopped.store(true, Ordering::Relaxed);
        writer.join().unwrap();
        mixed.assert_nodes_equal_a_replay(&load).await;
        let calls = mixed.done(
            &today("proofline"),
            "log calls --outcome succeeded --limit 1 --count",
        );
        let acknowledged = load.batches.load(Ordering::Relaxed) * CALLS_PER_BATCH;
        assert_eq!(calls["total"], acknowledged.to_string());
    }
}
