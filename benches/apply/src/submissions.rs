//! What operators and a collector submit, signed with fixed keys.

use anyhow::Result;
use clap::ValueEnum;
use ed25519_dalek::{Signer as _, SigningKey};
use proofline_apply_bench::{BATCH_EVENTS, PACK, SERVER, TENANT, batch};
use proofline_ledger::{
    ContentHash, ENGINE, Frontier, Hash, Lane, Store, TreeHash as _, batch_digest,
    limits::APPLY_VERSION, listing, signed,
};
use proofline_proto::{
    peer::item::Item,
    v1::{self, command::Action},
};
use prost::{Message as _, bytes::Bytes};

use crate::hooks;

pub(crate) const ORIGIN: &str = "bench.test/log";
pub(crate) const NOW: u64 = 1_700_000_000_000_000_000;
const COLLECTOR: &str = "bench";
const REGISTRARS: [&str; 2] = ["alice", "bob"];

/// The events that are sent.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Load {
    /// A gateway's batches of 100, most of whose events bring new keys
    Varied,
    /// What a relay records of coding agents, one event in each batch
    Hooks,
}

impl Load {
    pub(crate) fn batch_events(self) -> u64 {
        match self {
            Self::Varied => BATCH_EVENTS,
            Self::Hooks => 1,
        }
    }

    fn batch(self, number: u64) -> Vec<v1::Event> {
        match self {
            Self::Varied => batch(number, NOW).collect(),
            Self::Hooks => {
                let [intent, outcome] = hooks::call(number / 2, NOW);
                vec![if number.is_multiple_of(2) {
                    intent
                } else {
                    outcome
                }]
            }
        }
    }
}

fn key(owner: &str) -> SigningKey {
    SigningKey::from_bytes(&ContentHash::leaf(owner.as_bytes()).0)
}

fn public_key(owner: &str) -> Vec<u8> {
    key(owner).verifying_key().to_bytes().into()
}

/// Returns what begins a log with the shipped rules in force, and opens the collector's lane.
pub(crate) fn founding(load: Load) -> Vec<Item> {
    let registrar = |name: &str| v1::OperatorKey {
        operator_id: name.to_owned(),
        public_key: public_key(name),
        roles: vec![v1::OperatorRole::Registrar.into()],
        ..Default::default()
    };
    let genesis = v1::Genesis {
        origin: ORIGIN.to_owned(),
        apply_version: APPLY_VERSION,
        log_public_key: public_key("log"),
        operators: REGISTRARS.map(registrar).into(),
        nodes: vec![v1::NodeKey {
            node_id: 1,
            name: "node-1".to_owned(),
            public_key: public_key("node-1"),
        }],
        ..Default::default()
    };

    let collector = v1::RegisterCollector {
        collector_id: COLLECTOR.to_owned(),
        public_key: public_key(COLLECTOR),
        spiffe_id: "spiffe://bench.test/collector".to_owned(),
        tenant_id: TENANT.to_owned(),
        agents: vec!["*".to_owned()],
        vantages: vec![match load {
            Load::Varied => v1::Vantage::GatewayObserved.into(),
            Load::Hooks => v1::Vantage::SelfReported.into(),
        }],
        events_per_hour: u64::MAX / 2,
        sessions_per_hour: u64::MAX / 2,
        payload_bytes_per_hour: u64::MAX / 2,
        no_history: false,
    };
    let server = v1::RegisterServer {
        tenant_id: TENANT.to_owned(),
        server_id: SERVER.to_owned(),
        approved: true,
        ..Default::default()
    };
    let rules = v1::ActivateRules {
        rules: match load {
            Load::Varied => PACK.to_owned(),
            Load::Hooks => hooks::PACK.to_owned(),
        },
        engine: ENGINE.to_owned(),
        simulation_digest: vec![0; 32],
        reason: "a measurement".to_owned(),
        ..Default::default()
    };

    let mut lane = v1::SignedOpenLane {
        public_key: public_key(COLLECTOR),
        collector_id: COLLECTOR.to_owned(),
        nonce: vec![1; 16],
        ..Default::default()
    };
    lane.signature = key(COLLECTOR)
        .sign(&signed::open_lane(ORIGIN, &lane))
        .to_bytes()
        .into();

    vec![
        Item::Genesis(genesis),
        command(1, Action::RegisterCollector(collector)),
        command(2, Action::RegisterServer(server)),
        command(3, Action::ActivateRules(rules)),
        Item::OpenLane(lane),
    ]
}

fn command(nonce: u8, action: Action) -> Item {
    let mut command = v1::SignedCommand {
        origin: ORIGIN.to_owned(),
        nonce: vec![nonce; 16],
        expires_unix_ns: NOW + 1,
        command: v1::Command {
            action: Some(action),
        }
        .encode_to_vec(),
        signatures: Vec::new(),
    };

    let message = signed::command(&command);
    command
        .signatures
        .extend(REGISTRARS.map(|name| v1::CommandSignature {
            operator_id: name.to_owned(),
            public_key: public_key(name),
            signature: key(name).sign(&message).to_bytes().into(),
            passkey: None,
        }));
    Item::Command(command)
}

/// Signs the next batches of a load, from where the lane is.
pub(crate) fn next_batches(store: &impl Store, load: Load, count: u64) -> Result<Vec<Item>> {
    let (sent, mut previous) = match listing::collector_head(store, COLLECTOR, Lane(0))?.last {
        Some(last) => (last.sequence, last.digest),
        None => (0, Hash::ZERO.0.into()),
    };

    let mut batches = Vec::new();
    for number in sent..sent + count {
        let events: Vec<Bytes> = load
            .batch(number)
            .into_iter()
            .map(|event| event.encode_to_vec().into())
            .collect();
        let mut tree = Frontier::<ContentHash>::default();
        for event in &events {
            tree.push(ContentHash::leaf(event), |_, _| ());
        }

        let fields = signed::StatementFields {
            public_key: &public_key(COLLECTOR),
            collector_id: COLLECTOR,
            lane: 0,
            epoch: 1,
            sequence: number + 1,
            previous: &previous,
            event_count: events.len().try_into()?,
            events_root: tree.root(),
        };
        let statement = signed::batch(ORIGIN, &fields);

        batches.push(Item::Batch(v1::Batch {
            public_key: fields.public_key.into(),
            collector_id: COLLECTOR.to_owned(),
            lane: fields.lane,
            epoch: fields.epoch,
            sequence: fields.sequence,
            previous: fields.previous.into(),
            events,
            signature: key(COLLECTOR).sign(&statement).to_bytes().into(),
        }));
        previous = batch_digest(&statement).0.into();
    }
    Ok(batches)
}
