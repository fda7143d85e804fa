//! What the clients of a release keep: passkeys, the console's index, the settings of coding agents,
//! sign-ins, and the journals of collectors. `cluster/kit/releases/record_clients.py` made the
//! archives.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, SigningKey, signature::Signer as _};
use proofline_cluster::{PlannedRelay, RelaySettings, TENANT};
use proofline_kit::{Console, Kit, Relay, between, expect, files, in_checkout, prelude::*};
use proofline_proto::v1::{self, command::Action};
use proofline_util::clock;
use proofline_verifier::command_signed_bytes;
use prost::Message as _;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{Version, packages::PYTHON_TOOLS, succeed, today};

/// Where the archives were made.
const RECORDED_ROOT: &str = "/tmp/proofline-recording";
const AGENTS: [(&str, &str); 3] = [
    ("claude-code", ".claude/settings.json"),
    ("codex", ".codex/config.toml"),
    ("gemini-cli", ".gemini/settings.json"),
];
const SIGNING_HOST: &str = "sign.example.com";

fn open(version: Version) -> Kit {
    Kit::open(&version.recording("clients"))
}

/// Opens an incident with the signature of the recorded passkey alone.
async fn open_incident(kit: &Kit, id: &str) {
    let incident = v1::OpenIncident {
        tenant_id: "acme".to_owned(),
        incident_id: id.to_owned(),
        title: "Signed with a passkey".to_owned(),
        severity: v1::Severity::Low.into(),
        ..Default::default()
    };
    let mut command = v1::SignedCommand {
        origin: kit.json(&["evidence", "checkpoint"])["origin"]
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
    let client_data_json = format!(
        r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"https://{SIGNING_HOST}"}}"#
    )
    .into_bytes();
    // The flags say that the person is present and verified.
    let authenticator_data = [&Sha256::digest(SIGNING_HOST)[..], &[0b101, 0, 0, 0, 0]].concat();
    let signature: Signature = SigningKey::from_slice(&[7; 32])
        .unwrap()
        .sign(&[&authenticator_data[..], &Sha256::digest(&client_data_json)].concat());
    command.signatures.push(v1::CommandSignature {
        operator_id: "dana".to_owned(),
        public_key: Vec::new(),
        signature: signature.normalize_s().to_vec(),
        passkey: Some(v1::PasskeyAssertion {
            credential_id: vec![1; 16],
            authenticator_data,
            client_data_json,
        }),
    });

    let _publishing = kit.keep_publishing();
    kit.client("admin").submit(command).await.unwrap();
}

for_each_release!(async passkey_still_signs, since 0.3);
async fn passkey_still_signs(version: Version) {
    let kit = open(version);
    open_incident(&kit, "after").await;

    // The pack has both signatures of the passkey.
    let (pack, policy) = (kit.path("pack.zip"), kit.path("policy.txt"));
    kit.json_for_tenant(&["audit", "--from=0", "--allow-incomplete", "--out", &pack]);
    let report = kit.text(&[
        "evidence",
        "verify",
        &pack,
        "--allow-incomplete",
        "--policy",
        &policy,
    ]);
    assert!(report.contains("Incidents: 2 "), "{report}");
    kit.json(&["evidence", "replay"]);
}

for_each_release!(async console_continues_its_index, since 0.3);
async fn console_continues_its_index(version: Version) {
    let kit = open(version);
    let relay = kit.add_relay(RelaySettings {
        name: "second",
        ..RelaySettings::default()
    });
    assert_eq!(relay.ask("a", "search").await.1["go"], true);

    let console = Console::start(&kit, TENANT).await;
    proofline_kit::eventually("the index has both sessions", async || {
        let page = console.indexed_page("/sessions").await;
        page.contains("before-upgrade") && page.contains("run-1")
    })
    .await;
}

/// Moves the recorded home and relay to the kit's directory and to a free port, and installs today's
/// programs where the settings name them.
fn move_home(kit: &Kit) -> PlannedRelay {
    let read = |name: &str| fs::read_to_string(kit.path(name)).unwrap();
    let (config, address) = (read("relay/relay.toml"), read("relay/address"));
    let relay = PlannedRelay::configure(kit.plan(), RelaySettings::default()).unwrap();

    let root = kit.plan().root.display().to_string();
    let moved = |text: &str| {
        text.replace(RECORDED_ROOT, &root)
            .replace(&address, &relay.address.to_string())
    };
    fs::write(&relay.config, moved(&config)).unwrap();

    // `connect` remembers the digest of what it wrote.
    for (agent, settings) in AGENTS {
        let settings = format!("home/{settings}");
        let record = format!("home/.config/proofline/agents/{agent}.json");
        let (old, new) = (read(&settings), moved(&read(&settings)));
        let [old_digest, new_digest] = [&old, &new].map(|text| hex::encode(Sha256::digest(text)));

        kit.write(&settings, &new);
        kit.write(
            &record,
            &moved(&read(&record)).replace(&old_digest, &new_digest),
        );
    }

    for name in ["proofline", "proofline-guard", "proofline-relay"] {
        symlink(today(name), kit.path(&format!("home/{name}"))).unwrap();
    }
    relay
}

for_each_release!(connected_agents_stay_guarded_and_can_leave, since 0.3);
fn connected_agents_stay_guarded_and_can_leave(version: Version) {
    let kit = open(version);
    let _relay = Relay::start(move_home(&kit));
    let run = |line: String| {
        let mut command = Command::new(today("proofline"));
        command.args(line.split(' ')).args(["--output", "json"]);
        command.env_clear().env("USER", "dana");
        command.env("HOME", kit.path("home"));
        command.env("PROOFLINE_PROFILE", kit.plan().profile("admin"));
        kit.output(command.env("PROOFLINE_TENANT", TENANT))
    };

    for (agent, settings) in AGENTS {
        // Other checks may fail: Codex trusts a hook by a digest of its path, which has moved.
        let report: Value = serde_json::from_slice(&run(format!("doctor {agent}")).stdout).unwrap();
        let passed = |check: &Value| check["name"] == "Self-test" && check["status"] == "ok";
        assert!(
            report["checks"].as_array().unwrap().iter().any(passed),
            "{report}"
        );

        expect(&run(format!("connect {agent} --undo --yes")), 0, "");
        assert!(!kit.plan().root.join("home").join(settings).exists());
    }
}

for_each_release!(hook_uses_the_stored_sign_in, since 0.5);
fn hook_uses_the_stored_sign_in(version: Version) {
    let kit = open(version);
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", relay.local_addr().unwrap());

    // The file is named after its relay.
    let is_login = |file: &PathBuf| file.extension().is_some_and(|it| it == "token");
    let mut stored = files(&kit.plan().root.join("job")).into_iter();
    let stored = stored.find(is_login).unwrap();
    let text = fs::read_to_string(&stored).unwrap();
    let name = format!("login-{}.token", hex::encode(&Sha256::digest(&url)[..8]));
    fs::rename(&stored, stored.with_file_name(name)).unwrap();

    let input = r#"{"hook_event_name": "PreToolUse", "session_id": "s", "tool_name": "Read"}"#;
    let mut hook = Command::new(today("proofline-guard"));
    hook.args(["hook", "claude-code", "--relay", &url]);
    hook.env_clear().env("HOME", kit.path("job"));
    hook.stdin(fs::File::open(kit.write("input.json", input)).unwrap());
    let request = std::thread::spawn(move || {
        let (mut stream, _) = relay.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{{}}").unwrap();
        std::io::copy(&mut stream, &mut std::io::sink()).unwrap();
        head.join("\n")
    });

    succeed(&mut hook);
    let token = between(&text, r#""token":""#, "\"");
    assert!(request.join().unwrap().contains(&format!("Bearer {token}")));
}

/// Opens a lane through a driver of the conformance suite, and closes it once all is delivered.
const DRAIN: &str = r#"
import sys
from driver import Driver
collector = Driver(profile=sys.argv[1], journals="journals", lane=int(sys.argv[2]), session="s")
collector.call("close")
collector.kill()
"#;

/// The release's collector was killed with the signed outcome of a call in its journal.
fn assert_delivers_the_outcome(version: Version, driver: &str, lane: &str, session: &str) {
    let kit = open(version);
    let admin = fs::read_to_string(kit.plan().profile("admin")).unwrap();
    let own = "\n[collector]\nid = 'gateway'\nkey = '../gateway.key.pem'\ntenant = 'acme'\n";
    let profile = kit.write("clients/gateway.toml", &(admin + own));
    assert_eq!(kit.session(session)["session"]["entries"], "2");

    let programs = today("proofline").parent().map(Path::to_owned);
    let path = std::env::var_os("PATH").unwrap();
    let path = programs.into_iter().chain(std::env::split_paths(&path));
    let modules = ["client/conformance", "client/python/src"].map(in_checkout);

    let mut python = Command::new(PYTHON_TOOLS.join("python"));
    python.args(["-B", "-c", DRAIN, &profile, lane]);
    python.env("PATH", std::env::join_paths(path).unwrap());
    python.env("PYTHONPATH", std::env::join_paths(modules).unwrap());
    python.env("GRPC_ENABLE_FORK_SUPPORT", "0");
    python.env("PROOFLINE_DRIVER", driver).stdin(Stdio::null());
    expect(&kit.output(&mut python), 0, "");

    assert_eq!(kit.session(session)["session"]["entries"], "3");
}

for_each_release!(python_collector_continues_its_journal, since 0.4);
fn python_collector_continues_its_journal(version: Version) {
    let driver = format!(
        "'{}' -B '{}'",
        PYTHON_TOOLS.join("python").display(),
        in_checkout("client/python/tests/cluster/conformance_driver.py").display()
    );
    assert_delivers_the_outcome(version, &driver, "0", "python");
}

for_each_release!(go_collector_continues_its_journal, since 0.5);
fn go_collector_continues_its_journal(version: Version) {
    let tools = succeed(&mut Command::new(in_checkout(".ci/go-tools.sh"))).out;
    let directory = tempfile::tempdir().unwrap();
    let driver = directory.path().join("driver");

    let mut go = Command::new(Path::new(tools.trim()).join("go"));
    go.args(["build", "-buildvcs=false", "-o"]).arg(&driver);
    succeed(
        go.arg("./internal/driver")
            .current_dir(in_checkout("client/go")),
    );
    assert_delivers_the_outcome(version, &format!("'{}'", driver.display()), "1", "go");
}
