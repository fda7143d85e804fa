//! What no release left as a file, and its programs make here: passkeys, the console's index, and
//! the settings of coding agents.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, SigningKey, signature::Signer as _};
use proofline_client::{Client, Profile, RetryPolicy};
use proofline_cluster::Binaries;
use proofline_proto::{
    clock,
    v1::{self, command::Action},
};
use proofline_verifier::command_signed_bytes;
use proofline_views::enrolment::fingerprint;
use prost::Message as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use crate::{
    Version,
    console::Console,
    relay::Relay,
    stored::{SIGNERS, StoredCluster},
    succeed, today,
};

const AGENTS: [(&str, &str); 3] = [
    ("claude-code", ".claude/settings.json"),
    ("codex", ".codex/config.toml"),
    ("gemini-cli", ".gemini/settings.json"),
];
const SIGNING_HOST: &str = "sign.example.com";

/// An authenticator, with the browser around it.
struct Passkey {
    key: SigningKey,
    public: v1::Passkey,
}

impl Passkey {
    fn enrol(stored: &StoredCluster, program: &Path) -> Self {
        let key = SigningKey::from_slice(&[7; 32]).unwrap();
        let public_key = key.verifying_key().to_sec1_point(true).as_bytes().to_vec();
        let public = v1::Passkey {
            credential_id: vec![1; 16],
            public_key,
            page_origin: format!("https://{SIGNING_HOST}"),
        };

        let enrolment = v1::RegisterPasskey {
            operator_id: "dana".to_owned(),
            passkey: Some(public.clone()),
            tenants: Vec::new(),
        };
        let enrolment = BASE64_URL_SAFE_NO_PAD.encode(enrolment.encode_to_vec());
        let flags = format!(
            "--passkey passkey:{enrolment} --fingerprint {} --page {}",
            fingerprint(&public),
            public.page_origin
        );
        succeed(&mut stored.command(
            program,
            &format!("access operator register dana {flags} --subject 00u7 {SIGNERS}"),
        ));
        Self { key, public }
    }

    /// Opens an incident with the passkey's signature alone.
    async fn open_incident(&self, stored: &StoredCluster, id: &str) {
        let incident = v1::OpenIncident {
            tenant_id: "acme".to_owned(),
            incident_id: id.to_owned(),
            title: "Signed with a passkey".to_owned(),
            severity: v1::Severity::Low.into(),
            ..Default::default()
        };
        let mut command = v1::SignedCommand {
            origin: stored.answer("checkpoint")["origin"]
                .as_str()
                .unwrap()
                .to_owned(),
            nonce: Sha256::digest(id)[..16].to_vec(),
            expires_unix_ns: clock::now_unix_ns() + 120_000_000_000,
            command: v1::Command {
                action: Some(Action::OpenIncident(incident)),
            }
            .encode_to_vec(),
            signatures: Vec::new(),
        };

        let challenge =
            BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(command_signed_bytes(&command).unwrap()));
        let client_data_json =
            format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"https://{SIGNING_HOST}"}}"#).into_bytes();
        // The flags say that the person is present and verified.
        let authenticator_data = [&Sha256::digest(SIGNING_HOST)[..], &[0b101, 0, 0, 0, 0]].concat();
        let signature: Signature = self
            .key
            .sign(&[&authenticator_data[..], &Sha256::digest(&client_data_json)].concat());
        command.signatures.push(v1::CommandSignature {
            operator_id: "dana".to_owned(),
            public_key: Vec::new(),
            signature: signature.normalize_s().to_vec(),
            passkey: Some(v1::PasskeyAssertion {
                credential_id: self.public.credential_id.clone(),
                authenticator_data,
                client_data_json,
            }),
        });

        let client = Client::connect(
            &Profile::load(&stored.plan.profile("admin")).unwrap(),
            RetryPolicy::default(),
        )
        .unwrap();
        client.submit(command).await.unwrap();
    }
}

/// A home with programs that an upgrade replaces in place, because the agents' settings name their
/// paths.
struct Home(TempDir);

impl Home {
    fn install(&self, program: impl Fn(&str) -> PathBuf) {
        for name in ["proofline", "proofline-relay"] {
            let new = self.0.path().join("new");
            fs::hard_link(program(name), &new).unwrap();
            fs::rename(new, self.0.path().join(name)).unwrap();
        }
    }

    fn run(&self, stored: &StoredCluster, line: &str) -> Value {
        let mut command = stored.command(&self.0.path().join("proofline"), line);
        command
            .env_clear()
            .env("HOME", self.0.path())
            .env("USER", "dana");
        succeed(&mut command).json().remove(0)
    }
}

async fn call(relay: &Relay, session: &str) {
    let request = json!({ "session": session, "tool": "Read", "arguments": { "file_path": "/srv/a" }, "timeout_ms": 30_000 });
    assert_eq!(relay.post("/v1/ask", &request).await["verdict"], "allow");
}

for_each_release!(async passkeys_index_and_settings_survive_upgrade, since 0.3, exhaustive);
async fn passkeys_index_and_settings_survive_upgrade(version: Version) {
    let stored = StoredCluster::unpack(version, &[]).await;
    let old = Binaries::in_directory(version.programs());
    let home = Home(tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap());

    let mut cluster = stored.start(old.clone()).await;
    let relay = Relay::start(&stored, &old).await;
    // The hooks name its port, so no other test may take that during the upgrade.
    let planned = relay.planned.clone();
    let passkey = Passkey::enrol(&stored, &old.path("proofline"));
    passkey.open_incident(&stored, "before-upgrade").await;
    home.install(|name| old.path(name));
    for (agent, _) in AGENTS {
        home.run(&stored, &format!("connect {agent} --yes --no-rules"));
    }
    call(&relay, "before-upgrade").await;
    Console::start(&stored.release, |line| {
        stored.command(&old.path("proofline"), line)
    })
    .shows("/sessions", &["run-42", "before-upgrade"])
    .await;
    drop(relay);
    cluster.stop_all().await.unwrap();

    let new = Binaries::beside_current().unwrap();
    let mut cluster = stored.start(new.clone()).await;
    let relay = Relay::of(planned, &new).await;
    stored.answer("checkpoint --out held");
    passkey.open_incident(&stored, "after-upgrade").await;
    home.install(today);
    for (agent, settings) in AGENTS {
        let report = home.run(&stored, &format!("doctor {agent}"));
        assert!(
            report["checks"]
                .as_array()
                .unwrap()
                .iter()
                .any(|check| check["name"] == "Self-test" && check["status"] == "ok"),
            "{report}"
        );
        home.run(&stored, &format!("connect {agent} --undo --yes"));
        assert!(!home.0.path().join(settings).exists(), "{settings}");
    }
    call(&relay, "after-upgrade").await;
    Console::start(&stored.release, |line| {
        stored.command(&today("proofline"), line)
    })
    .shows("/sessions", &["run-42", "before-upgrade", "after-upgrade"])
    .await;

    // The pack has both signatures of the passkey, and actions after the sample's end.
    stored.answer(
        "audit --from 0 --sample 1000 --seed tulip --payloads --consistent-with held --out \
         pack.zip",
    );
    let [by_old, by_new] = [&old, &new].map(|binaries| {
        let mut command = Command::new(binaries.path("proofline-verify"));
        command
            .args(["pack.zip", "--consistent-with", "held", "--policy"])
            .arg(version.file("policy.txt"));
        crate::say(command.current_dir(stored.release.path("")))
    });
    let is_verified = by_new.out.contains(": VERIFIED") && by_new.out.contains("Incidents: 3 ");
    assert!(is_verified && by_new.code == Some(0), "{by_new:?}");

    assert_eq!(
        by_old.code,
        Some(4),
        "a new layout is undecided: {by_old:?}"
    );

    stored.answer("replay");
    drop(relay);
    cluster.stop_all().await.unwrap();
}
