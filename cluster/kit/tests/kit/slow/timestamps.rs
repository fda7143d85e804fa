//! Timestamps and witnessed checkpoints: what a node records, and what an auditor then learns about
//! the times.

mod authority;
mod dated;

use std::{fs, path::Path, sync::Arc, time::Duration};

use ed25519_dalek::SigningKey;
use proofline_cluster::TENANT;
use proofline_kit::{AuditFile, Collector, Kit, expect, files, inputs::event, prelude::*, program};
use proofline_proto::v1;
use proofline_testing::assert_error;
use proofline_util::clock;
use proofline_verifier::{TimestampError, TimestampRequest, TimestampRoots, TimestampToken};
use proofline_witness::Witness;
use prost::Message as _;
use serde_json::Value;
use tokio::net::TcpListener;

use self::authority::{Authority, VALID_DAYS};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const HOUR: Duration = Duration::from_hours(1);
const FAILED: &str = r#"proofline_attestations_total{attester="tsa",result="failed"}"#;
const RECORDED: &str = r#"proofline_attestations_total{attester="tsa",result="recorded"}"#;

struct Stamped {
    kit: Kit,
    authority: Arc<Authority>,
    collector: Collector,
}

impl Stamped {
    async fn start(mut kit: Kit) -> Self {
        let authority = Authority::new("Stamper", P256);
        let table = format!(
            "[[timestamps.authorities]]\nname = 'tsa'\nurl = 'http://{}/'\nroots = '{}'\n",
            authority.serve().await,
            authority.path("root.pem").display()
        );
        configure(&mut kit, &table);

        let collector = kit.collector("gateway").await;
        Self {
            kit,
            authority,
            collector,
        }
    }

    /// Appends an event, and lets time pass on the clocks of the node and the authority.
    async fn work(&mut self, then: Duration) {
        self.append().await;
        self.kit.advance(then);
        self.authority.set_ahead_s(Some(clock::skipped().as_secs()));
        self.kit.publish();
    }

    async fn append(&mut self) {
        let batch = self.collector.sign(vec![event("run")]);
        self.kit.ingest(0, "gateway").append(batch).await.unwrap();
    }

    /// Exports a pack of all time, and returns its path.
    fn export(&self) -> String {
        self.kit.json_for_tenant(&[
            "audit",
            "--from",
            "0",
            "--force",
            "--out",
            &self.kit.path("pack.zip"),
        ]);
        self.kit.path("pack.zip")
    }

    /// Returns what a pack of all time says about times.
    fn times(&self) -> Vec<String> {
        self.export();
        self.times_of("pack.zip", &self.authority)
    }

    fn times_of(&self, file: &str, trusted: &Authority) -> Vec<String> {
        facts(
            &self.kit,
            &format!(
                "{file} --timestamp-roots {}",
                trusted.path("root.pem").display()
            ),
            "time",
        )
    }
}

fn configure(kit: &mut Kit, table: &str) {
    let path = kit.plan().config(kit.node(0));
    fs::write(&path, fs::read_to_string(&path).unwrap() + "\n" + table).unwrap();
    kit.restart_ahead(Duration::ZERO);
}

/// Verifies a file under the ledger's newest policy, unless `line` names another. Returns the facts
/// whose names begin with `name`.
fn facts(kit: &Kit, line: &str, name: &str) -> Vec<String> {
    let mut verify = program("proofline-verify");
    if !line.contains("--policy") {
        let path = kit.path("newest.policy");
        drop(fs::remove_file(&path));
        kit.text(&["cluster", "trust-policy", "--out", &path]);
        verify.args(["--policy", "newest.policy"]);
    }
    let output = kit.output(verify.args(line.split(' ')).args(["--output", "json"]));
    expect(&output, 0, "");

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let all = report["files"][0]["facts"].as_array().unwrap().iter();
    let named = all.filter(|fact| fact["name"].as_str().unwrap().starts_with(name));
    named
        .map(|fact| fact["value"].as_str().unwrap().to_owned())
        .collect()
}

#[track_caller]
fn assert_says(facts: &[String], phrases: &[&str]) {
    let is_said = facts.len() == phrases.len()
        && facts
            .iter()
            .zip(phrases)
            .all(|(fact, phrase)| fact.contains(phrase));
    assert!(is_said, "{facts:#?} do not say {phrases:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_date_every_entry_for_who_trusts_them() {
    let mut stamped = Stamped::start(Kit::start()).await;
    for _ in 0..3 {
        stamped.work(HOUR + HOUR / 2).await;
    }

    // The first stamp of a successor dates the end of its predecessor.
    stamped.append().await;
    stamped.kit.end_log();
    stamped.kit.publish();
    let on_time = "every entry existed no later than 2 hours after its commit time, according to the timestamp authority Stamper";
    assert_says(
        &stamped.times(),
        &[on_time, "neither omissions nor a second history"],
    );

    let kit = &stamped.kit;
    let unconfirmed = [
        "nobody outside vouches for the times",
        "timestamps that no root of yours confirms",
    ];
    assert_says(&facts(kit, "pack.zip", "time"), &unconfirmed);
    assert_says(
        &stamped.times_of("pack.zip", &Authority::new("Stamper", P256)),
        &unconfirmed,
    );

    kit.json_for_tenant(&[
        "evidence",
        "export",
        "--session",
        "run",
        "--out",
        &kit.path("run.zip"),
    ]);
    assert_says(
        &stamped.times_of("run.zip", &stamped.authority),
        &[on_time, "omissions"],
    );

    let roots = stamped.authority.path("root.pem");
    facts(
        kit,
        &format!(
            "pack.zip --timestamp-roots {} --out-dir out",
            roots.display()
        ),
        "",
    );
    let report = fs::read_to_string(kit.path("out/report.html")).unwrap();
    assert!(
        report.find("Every entry existed no later").unwrap()
            < report.find("class=\"page\"").unwrap()
    );

    let tokens = files(Path::new(&kit.path("out/timestamps")));
    assert!(tokens.len() >= 2 * 4, "{tokens:?}");
    for token in &tokens {
        stamped
            .authority
            .verify(&token.with_extension("tst"), &token.with_extension("txt"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn suspect_stretches_are_named() {
    let mut stamped = Stamped::start(Kit::start()).await;
    stamped.work(HOUR).await;

    // While the authority is down, events are recorded and failures are counted.
    stamped.authority.set_ahead_s(None);
    for failures in 1..=2 {
        stamped.append().await;
        stamped.kit.advance(15 * HOUR);
        stamped.kit.publish();
        assert_eq!(stamped.kit.metric(0, FAILED).await, failures);
    }
    stamped.work(HOUR).await;

    // The node's clock runs ahead of the authority's.
    stamped.kit.advance(5 * HOUR);
    stamped.append().await;
    stamped.kit.publish();
    stamped.append().await;

    let roots = stamped.authority.path("root.pem");
    let pack = stamped.export();
    let verify = format!(
        "evidence verify {pack} --timestamp-roots {}",
        roots.display()
    );
    expect(&stamped.kit.typed("auditor", &verify), 4, "");

    assert_says(
        &stamped.times_of("pack.zip --allow-incomplete", &stamped.authority),
        &[
            "every stamped entry existed no later than 32 hours after",
            "not yet stamped: entr",
            "so the commit time is false",
            "stamped up to 1 d 7 h late, so possibly made up",
            "omissions",
        ],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn early_stamp_cannot_date_later_entries() {
    const MEMBER: &str = "attestations/000000.binpb";
    type Forgery = fn(&mut [v1::ProvenAttestation]);

    let mut stamped = Stamped::start(Kit::start()).await;
    for _ in 0..2 {
        stamped.work(HOUR).await;
    }
    stamped.times();
    let kit = &stamped.kit;
    let pack = AuditFile::read(Path::new(&kit.path("pack.zip")));

    let forgeries: [(Forgery, &str); 2] = [
        (
            |list| {
                let early = list[0].attestation.clone().unwrap().timestamp_token;
                list[2].attestation.as_mut().unwrap().timestamp_token = early;
            },
            "the timestamp of the checkpoint",
        ),
        (|list| list[1].path[0] = vec![0; 32], "is no prefix"),
    ];
    for (forge, fault) in forgeries {
        let mut list = v1::AttestationList::decode(pack.members[MEMBER].as_slice()).unwrap();
        forge(&mut list.attestations);
        let mut forged = pack.clone();
        forged
            .members
            .insert(MEMBER.to_owned(), list.encode_to_vec());
        forged.write(Path::new(&kit.path("forged.zip")));

        let arguments = ["forged.zip", "--policy", "newest.policy"];
        expect(
            &kit.output(program("proofline-verify").args(arguments)),
            3,
            fault,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_timestamps_are_not_recorded() {
    let older = Stamped::start(Kit::with_apply_version(3)).await;
    assert_eq!(
        [
            older.kit.metric(0, RECORDED).await,
            older.kit.metric(0, FAILED).await
        ],
        [0, 1]
    );
    drop(older);

    let mut stamped = Stamped::start(Kit::start()).await;
    stamped.work(HOUR).await;
    stamped.work(Duration::from_hours(24 * VALID_DAYS)).await;
    assert_eq!(
        [
            stamped.kit.metric(0, RECORDED).await,
            stamped.kit.metric(0, FAILED).await
        ],
        [2, 1]
    );

    // The certificate has expired since, and was valid at the times of the stored tokens.
    assert_says(
        &stamped.times(),
        &[
            "every stamped entry existed",
            "not yet stamped",
            "omissions",
        ],
    );
}

#[test]
fn tokens_of_each_algorithm_verify_and_show_any_change() {
    for key in ["rsa:2048", P256, "ec -pkeyopt ec_paramgen_curve:P-384"] {
        let authority = Authority::new("Stamper", key);
        let roots = TimestampRoots::parse(&fs::read(authority.path("root.pem")).unwrap()).unwrap();
        let request = TimestampRequest {
            data: b"checkpoint",
            nonce: u64::MAX,
        };
        let response = authority.reply(&request.encode()).unwrap();

        let token = request.accept(&response, &roots).unwrap();
        assert_error(
            TimestampRequest {
                nonce: 7,
                ..request
            }
            .accept(&response, &roots),
            "OtherData",
        );
        assert_error(TimestampToken::verify(&token, b"another"), "OtherData");

        // What no signature covers may change, but never the time or the authority.
        let read = |token: &[u8]| {
            let token = TimestampToken::verify(token, b"checkpoint").ok()?;
            token.check_chain(&roots).ok()?;
            Some((token.latest_unix_ns(), token.authority().to_owned()))
        };
        let original = read(&token).unwrap();
        for position in (0..token.len()).step_by(7) {
            let mut changed = token.clone();
            changed[position] ^= 1;
            assert!(
                read(&changed).is_none_or(|read| read == original),
                "{key}: byte {position}"
            );

            // A token that cannot be read is undecided, whatever data it is for.
            let is_unreadable = |data: &[u8]| {
                matches!(
                    TimestampToken::verify(&changed, data),
                    Err(TimestampError::Malformed(_) | TimestampError::Algorithm(_))
                )
            };
            assert_eq!(
                is_unreadable(b"another"),
                is_unreadable(b"checkpoint"),
                "{key}: byte {position}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn witness_dates_entries_and_own_nodes_do_not() {
    let mut kit = Kit::without_tls();
    let own_policy = fs::read_to_string(kit.plan().policy()).unwrap();
    let data = tempfile::tempdir().unwrap();
    let witness = Witness::open(
        own_policy.as_bytes(),
        "witness.example/w1",
        SigningKey::from_bytes(&[2; 32]),
        data.path(),
    )
    .unwrap();
    let key = witness.verifier_key().to_string();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(proofline_witness::serve(Arc::new(witness), listener));
    configure(
        &mut kit,
        &format!("[[witnesses]]\nkey = '{key}'\nurl = 'http://{address}/'\n"),
    );

    let mut collector = kit.collector("gateway").await;
    kit.ingest(0, "gateway")
        .append(collector.sign(vec![event("run")]))
        .await
        .unwrap();
    kit.publish();
    kit.advance(HOUR);
    kit.publish();
    kit.text(&[
        "audit",
        "--from",
        "0",
        "--tenant",
        TENANT,
        "--out",
        &kit.path("pack.zip"),
    ]);

    assert_says(
        &facts(&kit, "pack.zip", "time"),
        &["nobody outside vouches"],
    );
    assert_says(
        &facts(&kit, "pack.zip", "policy"),
        &["a cosignature of 1 of the ledger's own nodes"],
    );

    let log = own_policy
        .lines()
        .find(|line| line.starts_with("log "))
        .unwrap();
    kit.write(
        "witnessed.policy",
        &format!("{log}\nwitness w1 {key}\nquorum w1\n"),
    );
    let line = "pack.zip --policy witnessed.policy";
    assert_says(
        &facts(&kit, line, "time"),
        &[
            "1 hour after its commit time, according to the witness w1",
            "omissions",
        ],
    );
    assert_says(
        &facts(&kit, line, "policy"),
        &["a cosignature of the witness w1"],
    );

    let recorded =
        r#"proofline_attestations_total{attester="witness.example/w1",result="recorded"}"#;
    assert_eq!(kit.metric(0, recorded).await, 2);
}
