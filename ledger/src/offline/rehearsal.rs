//! An in-memory ledger that accepts unsigned events and commands, for a dry run of rules before
//! they are enforced.
//!
//! It runs the real state machine, so its decisions are the same. Only signatures are skipped, and
//! the caller controls time.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1;
use prost::Message as _;
use v1::command::Action;

use crate::apply::Outcome;
use crate::commands::needed_role;
use crate::crypto::hash::Hash;
use crate::ids::{EntryIndex, Lane, UnixNanos};
use crate::limits::APPLY_VERSION;
use crate::model::refusal::Refusal;
use crate::prepare::{
    PreparedBatch, PreparedCommand, PreparedEvent, PreparedGroup, PreparedItem, PreparedOpenLane,
    events_root,
};
use crate::reads::listing;
use crate::state::Ledger;
use crate::storage::store::{MapStore, StoreFault};

const ORIGIN: &str = "rehearsal";
const COMMAND_LIFE_NS: u64 = 60 * 1_000_000_000;

/// The ledger of a rehearsal.
#[derive(Debug)]
pub struct Rehearsal {
    ledger: Ledger,
    store: MapStore,
    now: UnixNanos,
    tenants: BTreeSet<String>,
    nonces: u128,
}

impl Rehearsal {
    /// Starts a ledger at the given time, with these rules active.
    ///
    /// # Errors
    /// [`Refusal`] if the rules are invalid.
    pub fn new(now: UnixNanos, rules: &str) -> Result<Self, Refusal> {
        let store = MapStore::default();
        let ledger = Ledger::open(&store).map_err(no_fault)?;
        let mut rehearsal = Self {
            ledger,
            store,
            now,
            tenants: BTreeSet::new(),
            nonces: 0,
        };
        rehearsal.apply(PreparedItem::Genesis(Box::new(genesis())))?;

        // The activation reports why rules are invalid.
        let (shared, tenants) = match crate::RuleSet::parse(rules) {
            Ok(set) => {
                rehearsal.register_approvers(&set)?;
                set.split_exceptions()
            }
            Err(_) => (rules.to_owned(), BTreeMap::new()),
        };
        let activation = v1::ActivateRules {
            bundle: None,
            rules: shared,
            engine: crate::ENGINE.to_owned(),
            simulation_digest: vec![0; 32],
            denies_everything: true,
            reason: "rehearsal".to_owned(),
        };
        rehearsal.govern(Action::ActivateRules(activation))?;
        for (tenant_id, exceptions) in tenants {
            rehearsal.govern(Action::ActivateExceptions(v1::ActivateExceptions {
                tenant_id,
                exceptions,
                simulation_digest: vec![0; 32],
                reason: "rehearsal".to_owned(),
                bundle: None,
            }))?;
        }

        Ok(rehearsal)
    }

    /// Advances the clock.
    pub fn wait(&mut self, ns: u64) {
        self.now = UnixNanos(self.now.0.saturating_add(ns));
    }

    /// Returns the current time.
    pub fn now(&self) -> UnixNanos {
        self.now
    }

    /// Executes a command as if both operators of its role had signed it, which is enough for any
    /// command in any state.
    ///
    /// # Errors
    /// The ledger's [`Refusal`].
    pub fn govern(&mut self, action: Action) -> Result<EntryIndex, Refusal> {
        let role = needed_role(&action);
        self.nonces += 1;

        let signature = |operator: v1::OperatorKey| v1::CommandSignature {
            operator_id: operator.operator_id,
            public_key: operator.public_key,
            signature: Vec::new(),
            passkey: None,
        };
        let with_role = genesis()
            .operators
            .into_iter()
            .filter(|operator| operator.roles.contains(&role.into()));

        let signed = v1::SignedCommand {
            origin: ORIGIN.to_owned(),
            nonce: self.nonces.to_be_bytes().to_vec(),
            expires_unix_ns: self.now.0.saturating_add(COMMAND_LIFE_NS),
            command: v1::Command {
                action: Some(action.clone()),
            }
            .encode_to_vec(),
            signatures: with_role.map(signature).collect(),
        };

        match self.apply(PreparedItem::Command(PreparedCommand { signed, action }))? {
            Outcome::Commanded(index) => Ok(index),
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Appended(_)
            | Outcome::Opened(_)
            | Outcome::Began
            | Outcome::Published
            | Outcome::Delivered(_)
            | Outcome::Committed(_)
            | Outcome::Recorded(_) => Err(Refusal::Malformed("no command")),
        }
    }

    /// Appends one event and returns its index with its receipt.
    ///
    /// # Errors
    /// The ledger's [`Refusal`].
    pub fn append(&mut self, event: &v1::Event) -> Result<(EntryIndex, v1::EventReceipt), Refusal> {
        self.admit(&event.tenant_id)?;

        let head =
            listing::collector_head(&self.store, &event.tenant_id, Lane(0)).map_err(no_fault)?;
        let events = vec![PreparedEvent::new(event.encode_to_vec().into())];
        let last = head.last.unwrap_or_default();
        let statement = v1::BatchStatement {
            public_key: key(GATEWAY),
            collector_id: event.tenant_id.clone(),
            lane: 0,
            epoch: 1,
            sequence: last.sequence + 1,
            previous: if last.digest.is_empty() {
                Hash::ZERO.0.to_vec()
            } else {
                last.digest
            },
            event_count: 1,
            events_root: events_root(&events).0.to_vec(),
            signature: Vec::new(),
        };

        let batch = PreparedBatch::committed(statement, events, ORIGIN)?;
        match self.apply(PreparedItem::Batch(batch))? {
            Outcome::Appended(receipt) => {
                let event = receipt.events.into_iter().next().unwrap_or_default();
                Ok((EntryIndex(receipt.first_index), event))
            }
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Opened(_)
            | Outcome::Commanded(_)
            | Outcome::Began
            | Outcome::Published
            | Outcome::Delivered(_)
            | Outcome::Committed(_)
            | Outcome::Recorded(_) => Err(Refusal::Malformed("no batch")),
        }
    }

    /// Returns the facts of an event on which a rule fired.
    ///
    /// # Errors
    /// None in practice: the store is a map in memory.
    pub fn facts(&self, index: EntryIndex) -> Result<Option<v1::Facts>, StoreFault> {
        listing::facts(&self.store, index)
    }

    /// Returns the current state.
    pub fn store(&self) -> &MapStore {
        &self.store
    }

    /// Gives each group that the rules name enough members for their activation.
    fn register_approvers(&mut self, rules: &crate::RuleSet) -> Result<(), Refusal> {
        let quorums = rules.rules().filter_map(|rule| rule.quorum.as_ref());
        let members = quorums.flat_map(|it| (0..it.count).map(|number| (&it.group, number)));

        for (position, (group, _)) in BTreeSet::from_iter(members).into_iter().enumerate() {
            let name = format!("approver-{position}");
            let signing =
                ed25519_dalek::SigningKey::from_bytes(blake3::hash(name.as_bytes()).as_bytes());
            let operator = v1::OperatorKey {
                operator_id: name.clone(),
                public_key: signing.verifying_key().to_bytes().to_vec(),
                roles: Vec::new(),
                subject: name,
                groups: vec![group.clone()],
            };
            self.govern(Action::RegisterOperator(v1::RegisterOperator {
                operator: Some(operator),
                ..Default::default()
            }))?;
        }
        Ok(())
    }

    /// Registers a collector for a tenant that was not seen before, and opens its lane.
    fn admit(&mut self, tenant: &str) -> Result<(), Refusal> {
        if tenant.is_empty() || !self.tenants.insert(tenant.to_owned()) {
            return Ok(());
        }

        let vantages = [
            v1::Vantage::SelfReported,
            v1::Vantage::GatewayObserved,
            v1::Vantage::TargetObserved,
            v1::Vantage::IdpObserved,
        ];
        self.govern(Action::RegisterCollector(v1::RegisterCollector {
            collector_id: tenant.to_owned(),
            public_key: key(GATEWAY),
            spiffe_id: "spiffe://rehearsal/collector".to_owned(),
            tenant_id: tenant.to_owned(),
            agents: vec!["*".to_owned()],
            vantages: vantages.map(Into::into).to_vec(),
            events_per_hour: 0,
            sessions_per_hour: 0,
            payload_bytes_per_hour: 0,
            no_history: false,
        }))?;

        let request = v1::SignedOpenLane {
            public_key: key(GATEWAY),
            collector_id: tenant.to_owned(),
            lane: 0,
            nonce: vec![0; 16],
            ..Default::default()
        };
        self.apply(PreparedItem::OpenLane(PreparedOpenLane {
            log: 0,
            request,
            lane: Lane(0),
        }))
        .map(drop)
    }

    fn apply(&mut self, item: PreparedItem) -> Result<Outcome, Refusal> {
        let group = PreparedGroup {
            proposed: self.now,
            items: vec![item],
        };
        let applied = self.ledger.apply(&self.store, &group).map_err(no_fault)?;
        self.store.commit(applied.changes);

        applied
            .outcomes
            .into_iter()
            .next()
            .ok_or(Refusal::Malformed("nothing came of it"))
    }
}

/// The in-memory store does not fail; if it ever does, nothing was decided.
fn no_fault(_: StoreFault) -> Refusal {
    Refusal::Malformed("the store of the rehearsal failed")
}

const GATEWAY: u8 = 1;

/// Placeholder keys: valid curve points that never sign anything.
fn key(seed: u8) -> Vec<u8> {
    ed25519_dalek::SigningKey::from_bytes(&[seed; 32])
        .verifying_key()
        .to_bytes()
        .to_vec()
}

fn genesis() -> v1::Genesis {
    use v1::OperatorRole::{Registrar, Responder};
    let operator = |seed: u8, role: v1::OperatorRole| v1::OperatorKey {
        operator_id: format!("operator-{seed}"),
        public_key: key(seed),
        roles: vec![role.into()],
        subject: format!("operator-{seed}"),
        groups: Vec::new(),
    };
    v1::Genesis {
        origin: ORIGIN.to_owned(),
        apply_version: APPLY_VERSION,
        log_public_key: key(10),
        operators: vec![
            operator(2, Registrar),
            operator(3, Registrar),
            operator(4, Responder),
            operator(5, Responder),
        ],
        nodes: vec![v1::NodeKey {
            node_id: 1,
            name: "node.rehearsal".to_owned(),
            public_key: key(11),
        }],
        grants: Vec::new(),
        predecessor: None,
    }
}
