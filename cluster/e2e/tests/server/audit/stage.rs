//! A node whose clock the test moves through a quarter, with a collector for each tenant.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::{Command, Output},
    sync::Arc,
};

use ed25519_dalek::SigningKey;
use proofline_client::{Client, Collector, LaneName, LaneSigner, Profile, RetryPolicy, SourceEvent};
use proofline_cluster::{Binaries, Cluster, ORIGIN, Plan, Tls, spiffe};
use proofline_proto::v1::{self, event::Body};
use prost::Message as _;
use serde_json::Value;
use time::{Date, Duration, Month, OffsetDateTime};

use crate::{archive::expect, clock::WallClocks, world::World};

/// Who acts: a tenant, its agent, the session, and the purpose or nothing.
pub(super) type Actor<'a> = [&'a str; 4];

pub(super) struct Stage {
    pub(super) world: World,
    clocks: WallClocks,
    /// How far the node's clock is ahead.
    ahead: Duration,
    /// The first day of the next quarter.
    pub(super) first_day: Date,
    collectors: BTreeMap<String, Collector>,
}

impl Stage {
    pub(super) async fn found(apply_version: u32) -> Self {
        let root = tempfile::tempdir().unwrap();
        let plan = Plan::create(&root.path().join("cluster"), 1, Tls::Mutual).unwrap();
        plan.begin_under(apply_version).unwrap();
        plan.commit_every(100).unwrap();
        let clocks = WallClocks::new(root.path());
        clocks.set(0, "+0");
        let world = World { cluster: Cluster::found(plan, Binaries::beside_current().unwrap()).await.unwrap(), _root: root };
        world.published(0, 1).await;
        // At least a day is left for what precedes the quarter.
        let soon = OffsetDateTime::now_utc().date() + Duration::days(2);
        let first_day = std::iter::successors(Some(soon), |day| day.next_day());
        let is_first = |day: &Date| day.day() == 1 && [Month::January, Month::April, Month::July, Month::October].contains(&day.month());
        let first_day = first_day.into_iter().find(is_first).unwrap();
        Self { world, clocks, ahead: Duration::ZERO, first_day, collectors: BTreeMap::new() }
    }

    pub(super) fn quarter(&self) -> String {
        format!("{}-Q{}", self.first_day.year(), u8::from(self.first_day.month()) / 3 + 1)
    }

    pub(super) fn date(&self, day: i64) -> Date {
        self.first_day + Duration::days(day)
    }

    /// Restarts the node at an hour of a day, counted from the quarter's first.
    pub(super) async fn go_to(&mut self, day: i64, hour: u8) {
        self.world.cluster.stop(0).await.unwrap();
        let ahead = self.date(day).with_hms(hour, 0, 0).unwrap().assume_utc() - OffsetDateTime::now_utc();
        self.ahead = Duration::seconds(ahead.whole_seconds() + 1);
        self.clocks.set(0, &format!("+{}", self.ahead.whole_seconds()));
        self.clocks.start(&mut self.world, 0);
        self.world.cluster.ready(0).await.unwrap();
    }

    pub(super) fn now_ns(&self) -> u64 {
        (OffsetDateTime::now_utc() + self.ahead).unix_timestamp_nanos().try_into().unwrap()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.world.plan().root.join(name)
    }

    /// Runs a program by the node's clock. A tilde in a word stands for a space.
    pub(super) fn run(&self, program: &str, identity: &str, line: &str) -> Output {
        let mut command = Command::new(Binaries::beside_current().unwrap().path(program));
        command.current_dir(self.path("")).envs(self.clocks.environment(0)).env("PROOFLINE_PROFILE", self.world.plan().profile(identity));
        command.args(line.split(' ').map(|word| word.replace('~', " "))).output().unwrap()
    }

    /// Submits a command with the signatures of these operators, and returns its entry.
    pub(super) fn sign(&self, operators: &str, line: &str) -> u64 {
        let signers: String = operators.split(", ").map(|name| format!(" --signer {name}=keys/{name}.key.pem")).collect();
        let output = self.run("proofline", "admin", &format!("{line}{signers} --output json"));
        expect(&output, 0, "");
        let result: Value = serde_json::from_slice(&output.stdout).unwrap();
        result["index"].as_str().map_or(0, |index| index.parse().unwrap())
    }

    pub(super) fn activate(&self, rules: &str, reason: &str) -> u64 {
        fs::write(self.path("own.cedar"), rules).unwrap();
        self.sign("alice, bob", &format!("rules activate own.cedar --reason {reason}"))
    }

    /// Registers a collector for a tenant, and an auditor that can read only this tenant.
    pub(super) fn add_tenant(&mut self, tenant: &str) {
        let (collector, auditor) = (format!("{tenant}-gateway"), format!("{tenant}-auditor"));
        let key = SigningKey::from_bytes(blake3::hash(tenant.as_bytes()).as_bytes());
        let public_key = hex::encode(key.verifying_key().to_bytes());
        let identity = format!("--public-key {public_key} --spiffe-id {} --vantage gateway-observed", spiffe(&collector));
        self.sign("alice", &format!("access collector register {collector} {identity} --tenant {tenant}"));
        self.sign("alice", &format!("access role grant {} auditor --tenant {tenant}", spiffe(&auditor)));
        self.world.plan().add_client(&auditor).unwrap();
        let profile = Profile::load(&self.world.plan().add_client(&collector).unwrap()).unwrap();
        let signer = LaneSigner::new(LaneName { origin: ORIGIN.to_owned(), collector_id: collector, lane: 0 }, Arc::new(key));
        let client = Client::connect(&profile, RetryPolicy::default()).unwrap();
        self.collectors.insert(tenant.to_owned(), Collector::open(client, signer, &self.path(&format!("journals/{tenant}"))).unwrap());
    }

    /// Hands over the collector of a tenant, for a writer of its own.
    pub(super) fn take_collector(&mut self, tenant: &str) -> Collector {
        self.collectors.remove(tenant).unwrap()
    }

    pub(super) fn event(&self, [tenant, agent, session, purpose]: Actor<'_>, body: Body) -> v1::Event {
        let mut event_id = vec![0; 16];
        getrandom::fill(&mut event_id).unwrap();
        let person = v1::Principal { kind: v1::PrincipalKind::Human.into(), subject: format!("dana@{tenant}"), ..Default::default() };
        v1::Event {
            event_id,
            tenant_id: tenant.to_owned(),
            observed_unix_ns: self.now_ns(),
            vantage: v1::Vantage::GatewayObserved.into(),
            session: Some(v1::SessionRef { session_id: session.to_owned(), ..Default::default() }),
            attribution: Some(v1::Attribution {
                initiator: Some(person),
                agent: Some(v1::Agent { agent_id: agent.to_owned(), ..Default::default() }),
                purpose_id: purpose.to_owned(),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        }
    }

    /// Returns the event's entry and its verdict.
    pub(super) async fn append(&mut self, event: &v1::Event) -> (u64, v1::Verdict) {
        let events = vec![SourceEvent { event: event.encode_to_vec().into(), source: None }];
        let receipt = self.collectors.get_mut(&event.tenant_id).unwrap().append(events).await.unwrap().receipts.remove(0);
        assert_eq!(receipt.events[0].rejection, 0, "{receipt:?}");
        (receipt.first_index, receipt.events[0].verdict())
    }
}
