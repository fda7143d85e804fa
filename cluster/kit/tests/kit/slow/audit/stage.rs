//! A ledger whose clock the test moves through a quarter, with a collector for each tenant.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::ExitStatusExt as _,
    path::PathBuf,
    process::{ExitStatus, Output},
    sync::Arc,
};

use ed25519_dalek::SigningKey;
use proofline_client::{
    Client, Collector, LaneName, LaneSigner, Profile, RetryPolicy, SourceEvent,
};
use proofline_cluster::{ORIGIN, spiffe};
use proofline_kit::{Kit, expect, prelude::*};
use proofline_proto::v1::{self, event::Body};
use proofline_util::clock::now_unix_ns;
use prost::Message as _;
use serde_json::Value;
use time::{Date, Duration, Month, OffsetDateTime};

/// Who acts: a tenant, its agent, the session, and the purpose or nothing.
pub(super) type Actor<'a> = [&'a str; 4];

pub(super) struct Stage {
    pub(super) kit: Kit,
    /// The first day of the next quarter.
    pub(super) first_day: Date,
    collectors: BTreeMap<String, Collector>,
}

impl Stage {
    pub(super) fn found(apply_version: u32) -> Self {
        Self::on(Kit::with_apply_version(apply_version))
    }

    pub(super) fn on(kit: Kit) -> Self {
        // At least a day is left for what precedes the quarter.
        let soon = OffsetDateTime::now_utc().date() + Duration::days(2);
        let first_day = std::iter::successors(Some(soon), |day| day.next_day());
        let is_first = |day: &Date| {
            day.day() == 1
                && [Month::January, Month::April, Month::July, Month::October]
                    .contains(&day.month())
        };
        let first_day = first_day.into_iter().find(is_first).unwrap();
        Self {
            kit,
            first_day,
            collectors: BTreeMap::new(),
        }
    }

    pub(super) fn quarter(&self) -> String {
        format!(
            "{}-Q{}",
            self.first_day.year(),
            u8::from(self.first_day.month()) / 3 + 1
        )
    }

    pub(super) fn date(&self, day: i64) -> Date {
        self.first_day + Duration::days(day)
    }

    /// Moves the clock to an hour of a day, counted from the quarter's first.
    pub(super) fn go_to(&self, day: i64, hour: u8) {
        let then = self.date(day).with_hms(hour, 0, 0).unwrap().assume_utc();
        let now = OffsetDateTime::from_unix_timestamp_nanos(now_unix_ns().into()).unwrap();
        self.kit.advance((then - now).try_into().unwrap());
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.kit.plan().root.join(name)
    }

    /// Runs `proofline` by the ledger's clock. A tilde in a word stands for a space, and `./` for
    /// the ledger's directory.
    pub(super) fn run(&self, identity: &str, line: &str) -> Output {
        let words: Vec<_> = line
            .split(' ')
            .map(|word| word.replace('~', " ").replace("./", &self.kit.path("")))
            .collect();
        let ran = self.kit.proofline_as(
            identity,
            &words.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        let status = ExitStatus::from_raw(i32::from(ran.exit_code) << 8);
        Output {
            status,
            stdout: ran.stdout.into(),
            stderr: ran.stderr.into(),
        }
    }

    /// Submits a command with the signatures of these operators, and returns its entry.
    pub(super) fn sign(&self, operators: &str, line: &str) -> u64 {
        let signers: String = operators
            .split(", ")
            .map(|name| format!(" --signer {name}=./keys/{name}.key.pem"))
            .collect();
        let output = self.run("admin", &format!("{line}{signers} --output json"));
        let result: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_partial = result["continuing_sessions"].get(0).is_some();
        expect(&output, if is_partial { 4 } else { 0 }, "");
        result["index"]
            .as_str()
            .map_or(0, |index| index.parse().unwrap())
    }

    pub(super) fn activate(&self, rules: &str, reason: &str) -> u64 {
        fs::write(self.path("own.cedar"), rules).unwrap();
        self.sign(
            "alice, bob",
            &format!("rules activate ./own.cedar --yes --reason {reason}"),
        )
    }

    /// Registers a collector for a tenant, and an auditor that can read only this tenant.
    pub(super) fn add_tenant(&mut self, tenant: &str) {
        let (collector, auditor) = (format!("{tenant}-gateway"), format!("{tenant}-auditor"));
        let key = SigningKey::from_bytes(blake3::hash(tenant.as_bytes()).as_bytes());
        let public_key = hex::encode(key.verifying_key().to_bytes());
        let identity = format!(
            "--public-key {public_key} --spiffe-id {} --vantage gateway-observed --vantage target-observed --vantage self-reported",
            spiffe(&collector)
        );
        self.sign(
            "alice",
            &format!("access collector register {collector} {identity} --tenant {tenant}"),
        );
        self.sign(
            "alice",
            &format!(
                "access role grant {} auditor --tenant {tenant}",
                spiffe(&auditor)
            ),
        );
        self.kit.plan().add_client(&auditor).unwrap();
        let profile = Profile::load(&self.kit.plan().add_client(&collector).unwrap()).unwrap();
        let signer = LaneSigner::new(
            LaneName {
                origin: ORIGIN.to_owned(),
                collector_id: collector,
                lane: 0,
            },
            Arc::new(key),
        );
        let client = Client::connect(&profile, RetryPolicy::default()).unwrap();
        self.collectors.insert(
            tenant.to_owned(),
            Collector::open(client, signer, &self.path(&format!("journals/{tenant}"))).unwrap(),
        );
    }

    /// Hands over the collector of a tenant, for a writer of its own.
    pub(super) fn take_collector(&mut self, tenant: &str) -> Collector {
        self.collectors.remove(tenant).unwrap()
    }

    pub(super) fn event(
        &self,
        [tenant, agent, session, purpose]: Actor<'_>,
        body: Body,
    ) -> v1::Event {
        let mut event_id = vec![0; 16];
        getrandom::fill(&mut event_id).unwrap();
        let person = v1::Principal {
            kind: v1::PrincipalKind::Human.into(),
            subject: format!("dana@{tenant}"),
            ..Default::default()
        };
        v1::Event {
            event_id,
            tenant_id: tenant.to_owned(),
            observed_unix_ns: now_unix_ns(),
            vantage: v1::Vantage::GatewayObserved.into(),
            session: Some(v1::SessionRef {
                session_id: session.to_owned(),
                ..Default::default()
            }),
            attribution: Some(v1::Attribution {
                initiator: Some(person),
                agent: Some(v1::Agent {
                    agent_id: agent.to_owned(),
                    ..Default::default()
                }),
                purpose_id: purpose.to_owned(),
                ..Default::default()
            }),
            body: Some(body),
            ..Default::default()
        }
    }

    /// Returns the event's entry and its verdict.
    pub(super) async fn append(&mut self, event: &v1::Event) -> (u64, v1::Verdict) {
        let receipt = self.try_append(event).await;
        assert_eq!(receipt.events[0].rejection, 0, "{receipt:?}");
        (receipt.first_index, receipt.events[0].verdict())
    }

    pub(super) async fn try_append(&mut self, event: &v1::Event) -> v1::AppendResponse {
        let events = vec![SourceEvent {
            event: event.encode_to_vec().into(),
            source: None,
        }];
        let collector = self.collectors.get_mut(&event.tenant_id).unwrap();
        collector.append(events).await.unwrap().receipts.remove(0)
    }
}
