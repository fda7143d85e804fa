//! The simulated clients: collectors that retry each batch until its outcome is known, and a
//! responder that revokes concurrently.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ed25519_dalek::SigningKey;
use proofline_client::Signatory;
use proofline_ledger::{ListFilter, listing};
use proofline_proto::{peer::item::Item, v1, v1::command::Action as Command};
use prost::Message as _;
use tokio::{sync::mpsc, task::JoinHandle};

use super::{
    client::{ask, read},
    network::admit,
    world::{EPOCH_NS, ORIGIN, SimulationWorld, TENANT, open},
};
use crate::{
    history::{Action, Answer, Nonce, Outcome, Way},
    random::Random,
    workload::{
        batches::{LaneChain, SignedBatch},
        event::{EventGenerator, EventKind},
        families::SessionFamilies,
    },
};

const OPERATORS: [&str; 4] = ["alice", "bob", "rita", "sam"];
/// Batches that are remembered, to be sent again much later.
const REMEMBERED_MAX: usize = 32;
const EVENTS_MAX: u64 = 4;

/// The running client tasks.
pub(super) struct ClientTasks {
    stops: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

impl ClientTasks {
    /// Begins the ledger, and sets everybody going.
    pub(super) fn begin(world: &Arc<SimulationWorld>) -> Self {
        let stops = Arc::new(AtomicBool::new(false));
        let families = SessionFamilies::new("s-");
        let mut tasks = vec![
            tokio::spawn(found(Arc::clone(world), Arc::clone(&stops))),
            tokio::spawn(respond(
                Arc::clone(world),
                families.clone(),
                Arc::clone(&stops),
            )),
        ];
        for place in 0..world.knobs.collectors {
            let collector =
                SimulatedCollector::new(world, place, families.clone(), Arc::clone(&stops));
            tasks.push(tokio::spawn(collector.run()));
        }
        Self { stops, tasks }
    }

    /// On return, all clients have stopped.
    pub(super) async fn end(self) {
        self.stops.store(true, Ordering::Relaxed);
        for task in self.tasks {
            drop(task.await);
        }
    }
}

fn nonce(lot: &mut Random) -> Nonce {
    let mut bytes = [0; 16];
    for (place, byte) in bytes.iter_mut().enumerate() {
        *byte = lot
            .next()
            .to_be_bytes()
            .get(place % 8)
            .copied()
            .unwrap_or(0);
    }
    Nonce(bytes)
}

async fn pause(lot: &mut Random, from_ms: u64, to_ms: u64) {
    tokio::time::sleep(Duration::from_micros(
        lot.between(from_ms * 1_000, to_ms * 1_000),
    ))
    .await;
}

fn any_node(world: &SimulationWorld, lot: &mut Random) -> u64 {
    lot.between(1, world.knobs.topology.nodes())
}

/// Proposes the genesis until the ledger has begun.
async fn found(world: Arc<SimulationWorld>, stops: Arc<AtomicBool>) {
    let public = |name: &str| world.key(name).verifying_key().to_bytes().to_vec();
    let role = |name: &str| {
        if matches!(name, "alice" | "bob") {
            v1::OperatorRole::Registrar
        } else {
            v1::OperatorRole::Responder
        }
    };
    let operator = |name: &str| v1::OperatorKey {
        operator_id: name.to_owned(),
        public_key: public(name),
        roles: vec![role(name).into()],
        ..Default::default()
    };
    let node = |node_id: u64| v1::NodeKey {
        node_id,
        name: format!("proofline.test/node-{node_id}"),
        public_key: public(&format!("node {node_id}")),
    };
    let genesis = v1::Genesis {
        origin: ORIGIN.to_owned(),
        apply_version: 1,
        log_public_key: public("log"),
        operators: OPERATORS.into_iter().map(operator).collect(),
        nodes: world.nodes().map(node).collect(),
        grants: Vec::new(),
        predecessor: None,
    };
    while !stops.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let Some(leader) = world.leader().and_then(|leader| world.running(leader)) else {
            continue;
        };
        if open(&world.disk(leader.life.node)).live.store_size() > 0 {
            return;
        }
        if let Ok(ticket) = admit(&leader, Item::Genesis(genesis.clone())) {
            drop(tokio::time::timeout(Duration::from_secs(2), ticket.result()).await);
        }
    }
}

/// Signs a command.
fn command(
    world: &SimulationWorld,
    by: &[&str],
    command: Command,
    nonce: Nonce,
) -> Option<v1::SignedCommand> {
    let mut signed = v1::SignedCommand {
        origin: ORIGIN.to_owned(),
        nonce: nonce.0.to_vec(),
        expires_unix_ns: EPOCH_NS + world.now_ns() + 600_000_000_000,
        command: v1::Command {
            action: Some(command),
        }
        .encode_to_vec(),
        signatures: Vec::new(),
    };
    for name in by {
        Signatory {
            operator_id: (*name).to_owned(),
            key: world.key(name),
        }
        .sign(&mut signed)
        .ok()?;
    }
    Some(signed)
}

/// Retries one command on one node after another until its outcome is known. Returns the node that
/// responded, and the entry.
async fn submit_with_retry(
    world: &Arc<SimulationWorld>,
    stops: &AtomicBool,
    lot: &mut Random,
    signed: v1::SignedCommand,
    action: Action,
) -> Option<(u64, u64)> {
    while !stops.load(Ordering::Relaxed) {
        let node = any_node(world, lot);
        match ask(world, node, action.clone(), Item::Command(signed.clone()))
            .await
            .outcome
        {
            Outcome::Ok {
                answer: Answer::Commanded { index },
            } => return Some((node, index)),
            Outcome::Fail { reason, .. } if is_final(&reason) => return None,
            Outcome::Ok { .. } | Outcome::Fail { .. } | Outcome::Info { .. } => {
                pause(lot, 20, 100).await
            }
        }
    }
    None
}

/// Retryable errors are in capitals; the ledger's permanent refusals are sentences.
fn is_final(reason: &str) -> bool {
    !reason
        .bytes()
        .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
}

/// Revokes sessions of the newest family while events of them come in, and sometimes releases them.
async fn respond(world: Arc<SimulationWorld>, families: SessionFamilies, stops: Arc<AtomicBool>) {
    let lot = &mut Random::new(world.seed, "responder");
    while !stops.load(Ordering::Relaxed) {
        pause(lot, 300, 1_200).await;
        let session = families.to_revoke(lot).id;
        let target = v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: TENANT.to_owned(),
            id: session.clone(),
        };
        let contain = Command::Contain(v1::Contain {
            target: Some(target),
            action: v1::ContainmentAction::RevokeSession.into(),
            reason: "simulated".to_owned(),
            incident_id: String::new(),
            ..Default::default()
        });
        let number = nonce(lot);
        let Some(signed) = command(&world, &["rita"], contain, number) else {
            return;
        };
        let revoked = submit_with_retry(
            &world,
            &stops,
            lot,
            signed,
            Action::Revoke {
                session,
                nonce: number,
            },
        )
        .await;
        if let Some((node, index)) = revoked
            && lot.below(5) == 0
        {
            release(&world, &stops, lot, node, index).await;
        }
        pause(lot, 100, 500).await;
        families.advance();
    }
}

async fn release(
    world: &Arc<SimulationWorld>,
    stops: &AtomicBool,
    lot: &mut Random,
    node: u64,
    index: u64,
) {
    pause(lot, 50, 400).await;
    let cases = listing::containments(
        &open(&world.disk(node)).live.store,
        "*",
        ListFilter::Everything,
        0,
        usize::MAX,
    )
    .unwrap_or_default();
    let Some(containment) = cases
        .iter()
        .find(|it| it.cause_index == index)
        .map(|it| it.containment_id)
    else {
        return;
    };
    let release = Command::Release(v1::Release {
        containment_id: containment,
        reason: "simulated".to_owned(),
        ..Default::default()
    });
    let number = nonce(lot);
    let Some(signed) = command(world, &["rita", "sam"], release, number) else {
        return;
    };
    submit_with_retry(
        world,
        stops,
        lot,
        signed,
        Action::Release {
            containment,
            nonce: number,
        },
    )
    .await;
}

/// The outcome of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BatchOutcome {
    Acknowledged,
    Fenced,
    Open,
}

struct SimulatedCollector {
    world: Arc<SimulationWorld>,
    stops: Arc<AtomicBool>,
    families: SessionFamilies,
    rng: Random,
    key: Arc<SigningKey>,
    chain: LaneChain,
    maker: EventGenerator,
    remembered: VecDeque<SignedBatch>,
}

impl SimulatedCollector {
    fn new(
        world: &Arc<SimulationWorld>,
        number: u64,
        families: SessionFamilies,
        stops: Arc<AtomicBool>,
    ) -> Self {
        let name = format!("collector-{number}");
        let key = Arc::new(world.key(&name));
        Self {
            rng: Random::new(world.seed, &name),
            chain: LaneChain::new(ORIGIN, &name, 0, Arc::clone(&key)),
            maker: EventGenerator::new(world.seed, &name, 0, TENANT, 40),
            world: Arc::clone(world),
            stops,
            families,
            key,
            remembered: VecDeque::new(),
        }
    }

    fn is_stopping(&self) -> bool {
        self.stops.load(Ordering::Relaxed)
    }

    async fn run(mut self) {
        if self.register().await.is_none() {
            return;
        }
        while !self.is_stopping() {
            if self.chain.is_open() {
                self.step().await;
            } else {
                self.open().await;
            }
            pause(&mut self.rng, 1, 60).await;
        }
    }

    async fn register(&mut self) -> Option<()> {
        let registration = Command::RegisterCollector(v1::RegisterCollector {
            collector_id: self.chain.id.collector.clone(),
            public_key: self.key.verifying_key().to_bytes().to_vec(),
            spiffe_id: format!("spiffe://proofline.test/{}", self.chain.id.collector),
            tenant_id: TENANT.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vec![v1::Vantage::GatewayObserved.into()],
            ..Default::default()
        });
        let nonce = nonce(&mut self.rng);
        let signed = command(&self.world, &["alice"], registration, nonce)?;
        let action = Action::Govern {
            what: format!("register {}", self.chain.id.collector),
            nonce,
        };
        submit_with_retry(&self.world, &self.stops, &mut self.rng, signed, action)
            .await
            .map(drop)
    }

    async fn step(&mut self) {
        match self.rng.below(100) {
            0..4 => self.race_an_opening().await,
            4..6 => self.deliver(0).await,
            6..14 => self.send_again().await,
            14..20 => {
                let node = any_node(&self.world, &mut self.rng);
                let lane = (self.rng.below(2) == 0).then(|| self.chain.id.clone());
                read(&self.world, node, lane, &mut self.rng).await;
            }
            _ => {
                let count = self.rng.between(1, EVENTS_MAX);
                self.deliver(count).await;
            }
        }
    }

    fn sign(&mut self, count: u64) -> Option<SignedBatch> {
        let now = EPOCH_NS + self.world.now_ns();
        let mut events = Vec::new();
        for _ in 0..count {
            let session = self.families.session(&mut self.rng);
            let kind = if self.rng.below(4) == 0 {
                EventKind::Intent
            } else {
                EventKind::Note
            };
            events.push(self.maker.make(now, kind, &session, &mut self.rng));
        }
        self.chain.sign(events).ok().flatten()
    }

    /// Sees a batch through. One that is fenced is given up: the events of the next one are others.
    async fn deliver(&mut self, count: u64) {
        let Some(signed) = self.sign(count) else {
            return;
        };
        match self.settle(&signed).await {
            BatchOutcome::Acknowledged => self.remember(signed),
            BatchOutcome::Fenced | BatchOutcome::Open => self.chain.abandon(),
        }
    }

    fn remember(&mut self, signed: SignedBatch) {
        self.remembered.push_back(signed);
        if self.remembered.len() > REMEMBERED_MAX {
            self.remembered.pop_front();
        }
    }

    /// Sends one batch to one, two or three nodes at once, and retries until its outcome is known.
    async fn settle(&mut self, signed: &SignedBatch) -> BatchOutcome {
        loop {
            let count = self.rng.one_of(&[1, 1, 1, 2, 2, 3]).copied().unwrap_or(1);
            let mut answers = self.launch(signed, count);
            while let Some(outcome) = answers.recv().await {
                match outcome {
                    Outcome::Ok { .. } => return BatchOutcome::Acknowledged,
                    Outcome::Fail { for_good: true, .. } => return BatchOutcome::Fenced,
                    Outcome::Fail { .. } | Outcome::Info { .. } => {}
                }
            }
            if self.is_stopping() {
                return BatchOutcome::Open;
            }
            pause(&mut self.rng, 20, 150).await;
        }
    }

    fn launch(&mut self, signed: &SignedBatch, count: usize) -> mpsc::Receiver<Outcome> {
        let (sender, answers) = mpsc::channel(count.max(1));
        let mut nodes: Vec<u64> = self.world.nodes().collect();
        self.rng.shuffle(&mut nodes);
        for node in nodes.into_iter().take(count) {
            let (world, sender, batch) = (
                Arc::clone(&self.world),
                sender.clone(),
                signed.batch.clone(),
            );
            let events = signed.events.iter().map(|made| made.sent.clone()).collect();
            let action = Action::Append {
                batch: signed.id.clone(),
                way: Way::Append,
                events,
            };
            tokio::spawn(async move {
                let outcome = ask(&world, node, action, Item::Batch(batch)).await.outcome;
                // The receiver is gone if another node responded first.
                drop(sender.send(outcome).await);
            });
        }
        answers
    }

    /// Opens the lane, by one opening that is sent again until it is answered.
    async fn open(&mut self) {
        let nonce = nonce(&mut self.rng);
        let Some(open) = self.chain.opening(nonce) else {
            return;
        };
        while !self.is_stopping() {
            let node = any_node(&self.world, &mut self.rng);
            let action = Action::OpenLane {
                lane: self.chain.id.clone(),
                nonce,
            };
            if let Some(answer) = ask(&self.world, node, action, Item::OpenLane(open.clone()))
                .await
                .opened
            {
                return self.chain.opened(&answer);
            }
            pause(&mut self.rng, 20, 150).await;
        }
        self.chain.abandon();
    }

    /// Opens the lane anew while a batch of the old epoch is on its way: it must be in the log
    /// once, or never.
    async fn race_an_opening(&mut self) {
        let Some(signed) = self.sign(2) else { return };
        let answers = self.launch(&signed, 2);
        self.open().await;
        drop(answers);
        if self.settle(&signed).await == BatchOutcome::Acknowledged {
            self.remember(signed);
        }
    }

    /// Sends a batch again that was acknowledged some time ago: the answer must be the first one.
    async fn send_again(&mut self) {
        let place = self.rng.index_below(self.remembered.len());
        if let Some(signed) = self.remembered.get(place).cloned() {
            drop(self.launch(&signed, 1));
        }
    }
}
