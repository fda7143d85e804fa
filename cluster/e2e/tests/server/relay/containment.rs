//! The ledger, the CLI, the console and an offline relay agree on which sessions are contained,
//! over a random forest of sessions.
//!
//! `PROOFLINE_SEED` chooses another forest.

use std::{collections::BTreeMap, time::Instant};

use proofline_cluster::TENANT;
use proofline_kit::{
    Console, POLL_INTERVAL, TIMEOUT,
    inputs::{contain, run_started},
    prelude::*,
};
use proofline_proto::v1::{self, ContainmentAction, TargetKind, command::Action, event::Body};
use prost::Message as _;
use serde_json::json;

use super::RelayFixture;

/// Fits one page of the console's list.
const SESSIONS: usize = 45;
const AGENTS: usize = 20;
const CREDENTIALS: usize = 8;

struct Random(blake3::OutputReader);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        let mut bytes = [0; 4];
        self.0.fill(&mut bytes);
        u32::from_le_bytes(bytes) as usize % bound
    }

    fn name(&mut self, kind: &str, bound: usize) -> String {
        format!("{kind}-{}", self.below(bound))
    }
}

/// Returns the agent of each session, and their events in a random order, so that parents and
/// spawns may come after their children.
fn forest(random: &mut Random) -> (BTreeMap<String, String>, Vec<Vec<u8>>) {
    let agents: BTreeMap<_, _> = (0..SESSIONS)
        .map(|number| (format!("session-{number}"), random.name("agent", AGENTS)))
        .collect();
    let mut events = Vec::new();
    for number in 0..SESSIONS {
        let id = format!("session-{number}");
        let mut first = run_started(&id);
        if number > 0 && random.below(2) == 0 {
            first.session.as_mut().unwrap().parent_session_id = random.name("session", number);
        }
        let by = first.attribution.as_mut().unwrap();
        by.agent.as_mut().unwrap().agent_id.clone_from(&agents[&id]);
        if random.below(4) == 0 {
            by.credential = Some(v1::Credential {
                credential_id: random.name("credential", CREDENTIALS),
                ..Default::default()
            });
        }
        events.insert(random.below(events.len() + 1), first.encode_to_vec());
        // A spawn may point anywhere, also in a circle. It counts only if it names the child's
        // agent.
        if random.below(3) == 0 {
            let child_session_id = random.name("session", SESSIONS);
            let child_agent_id = if random.below(4) == 0 {
                "another".to_owned()
            } else {
                agents[&child_session_id].clone()
            };
            let body = Some(Body::SubAgentSpawned(v1::SubAgentSpawned {
                child_session_id,
                child_agent_id,
                ..Default::default()
            }));
            events.insert(
                random.below(events.len() + 1),
                v1::Event { body, ..first }.encode_to_vec(),
            );
        }
    }
    (agents, events)
}

/// Kills the node once the relay has the status of all its sessions.
async fn go_offline(relayed: &mut RelayFixture) {
    relayed
        .health_until(|_, health| health["knows_stopped"] == true)
        .await;
    let until = Instant::now() + TIMEOUT;
    while relayed.metric("unchecked_sessions", "").await > 0 {
        assert!(
            Instant::now() < until,
            "the relay does not learn the status of its sessions"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    relayed.kill_node();
}

#[tokio::test(flavor = "multi_thread")]
async fn spawn_seen_only_by_offline_relay_counts() {
    let mut relayed = RelayFixture::with_one_node("when_away = [\"search\"]").await;
    relayed
        .world
        .command(
            &["rita"],
            contain(ContainmentAction::RevokeSession, TargetKind::Session, "bad"),
        )
        .await
        .unwrap();
    let ask = async |relayed: &RelayFixture, session: &str, parent: &str, timeout_ms: u64| {
        let question = json!({ "session": session, "parent_session": parent, "tool": "search", "timeout_ms": timeout_ms });
        relayed.call("POST", "/v1/ask", &question).await.1["go"] == true
    };
    for (session, parent) in [("top", ""), ("leaf", "top"), ("other", "")] {
        assert!(ask(&relayed, session, parent, 30_000).await);
    }
    go_offline(&mut relayed).await;
    assert!(ask(&relayed, "leaf", "", 20).await);
    let spawn = json!({ "session": "bad", "sub_agent_spawned": { "child_session_id": "top", "child_agent_id": "agent-1" } });
    assert_eq!(
        relayed
            .call("POST", "/v1/events", &json!({ "events": [spawn] }))
            .await
            .0,
        202
    );
    assert_eq!(
        [
            ask(&relayed, "leaf", "", 20).await,
            ask(&relayed, "other", "", 20).await
        ],
        [false, true]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn all_components_agree_on_random_forests() {
    let seed: u64 = std::env::var("PROOFLINE_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("seed {seed}");
    let mut random = Random(
        blake3::Hasher::new()
            .update(&seed.to_le_bytes())
            .finalize_xof(),
    );
    let mut relayed = RelayFixture::with_one_node("when_away = [\"search\"]").await;
    let (agents, events) = forest(&mut random);
    let world = &relayed.world;
    // Another collector records the forest, so the relay has seen no parent and no spawn.
    world
        .repeat_through(
            "gateway",
            world.collector("gateway").await.sign(events),
            &[0],
        )
        .await;

    let mut named = Vec::new();
    for (action, kind, name, bound) in [
        (
            ContainmentAction::SuspendSession,
            TargetKind::Session,
            "session",
            SESSIONS / 3,
        ),
        (
            ContainmentAction::RevokeSession,
            TargetKind::Session,
            "session",
            SESSIONS / 2,
        ),
        (
            ContainmentAction::QuarantineAgent,
            TargetKind::Agent,
            "agent",
            AGENTS,
        ),
        (
            ContainmentAction::RevokeCredential,
            TargetKind::Credential,
            "credential",
            CREDENTIALS,
        ),
    ] {
        named.push(random.name(name, bound));
        world
            .command(&["rita"], contain(action, kind, named.last().unwrap()))
            .await
            .unwrap();
    }
    world
        .command(
            &["rita"],
            contain(
                ContainmentAction::QuarantineAgent,
                TargetKind::Agent,
                "released",
            ),
        )
        .await
        .unwrap();
    world
        .command(
            &["rita", "sam"],
            Action::Release(v1::Release {
                containment_id: 5,
                reason: "a test".to_owned(),
                ..Default::default()
            }),
        )
        .await
        .unwrap();

    let question = |session: &str, agent: &str, timeout_ms: u64| json!({ "session": session, "agent": agent, "subject": "u-1", "tool": "search", "timeout_ms": timeout_ms });
    let mut by_ledger = BTreeMap::new();
    for (session, agent) in &agents {
        let (status, answer) = relayed
            .call("POST", "/v1/ask", &question(session, agent, 30_000))
            .await;
        assert!(
            status == 200 && answer["verdict"] != "unavailable",
            "{answer}"
        );
        by_ledger.insert(session.clone(), answer["go"] == false);
    }
    let is_indirect = |session: &&String| {
        by_ledger[*session] && !named.contains(session) && !named.contains(&agents[*session])
    };
    let (indirect, free) = (
        agents.keys().find(is_indirect).unwrap(),
        agents.keys().find(|session| !by_ledger[*session]).unwrap(),
    );

    relayed.logged().await;
    let listed = relayed.world.json(&["session", "list", "--tenant", TENANT]);
    let state = |it: &serde_json::Value| {
        (
            it["session_id"].as_str().unwrap().to_owned(),
            it["containment_id"].is_string(),
        )
    };
    assert_eq!(
        listed["sessions"]
            .as_array()
            .unwrap()
            .iter()
            .map(state)
            .collect::<BTreeMap<_, _>>(),
        by_ledger,
        "the CLI"
    );
    assert_eq!(
        [indirect, free].map(|id| relayed.world.session(id)["session"]["contained"].clone()),
        ["yes", "no"]
    );

    let console = Console::start(&relayed.world, TENANT).await;
    let list = console.indexed_page("/sessions").await;
    assert!(!list.contains("containment unknown"));
    // A row's first link names its session, and a later one its parent.
    let row = |session: &String| {
        list.split("<tr")
            .find(|row| {
                row.split_inclusive("</a>")
                    .next()
                    .unwrap()
                    .contains(&format!(">{session}<"))
            })
            .unwrap()
    };
    let by_console: BTreeMap<_, _> = agents
        .keys()
        .map(|session| (session.clone(), row(session).contains(">contained<")))
        .collect();
    assert_eq!(by_console, by_ledger, "the console");
    assert!(
        console
            .page(&format!("/session?id={indirect}"))
            .await
            .contains("Stopped (unverified)")
    );
    assert!(
        console
            .page(&format!("/session?id={free}"))
            .await
            .contains("Not stopped.")
    );

    go_offline(&mut relayed).await;
    let mut by_relay = BTreeMap::new();
    for (session, agent) in &agents {
        by_relay.insert(
            session.clone(),
            relayed
                .call("POST", "/v1/ask", &question(session, agent, 20))
                .await
                .1["go"]
                == false,
        );
    }
    assert_eq!(by_relay, by_ledger, "the relay");
    let (status, refused) = relayed
        .call("POST", "/v1/ask", &question("never-seen", "new", 20))
        .await;
    assert!(
        status == 503
            && refused["message"]
                .as_str()
                .unwrap()
                .contains("cannot rule out"),
        "anybody may have spawned it: {refused}"
    );
}
