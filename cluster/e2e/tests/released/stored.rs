//! Node directories, journals and profiles of an earlier release open unchanged, and the ledger
//! continues.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use proofline_cluster::{Binaries, Cluster, Plan};
use proofline_kit::eventually;
use proofline_views::clock;
use serde_json::Value;
use tokio::sync::{Mutex, MutexGuard};

use crate::{Release, Said, Version, lacks, released, released_programs, say, succeed, today};

pub(crate) const SIGNERS: &str =
    "--signer alice=cluster/keys/alice.key.pem --signer bob=cluster/keys/bob.key.pem";

const QUESTIONS_V0_1: [&str; 27] = [
    "cluster status",
    "evidence checkpoint",
    "session list",
    "log show 0",
    "log show 12",
    "log show 2587",
    "access collector list",
    "access collector head gateway",
    "agent list",
    "contain list --released",
    "contain effect 1",
    "incident list",
    "payload hold list",
    "agent purpose list",
    "agent server list",
    "agent tool list",
    "cluster outlet list",
    "approval list",
    "review unresolved",
    "payload retention show",
    "rules show",
    "payload status --person 00u9 --issuer https://idp.acme.example",
    "log tail --from 0 --once",
    "evidence replay",
    "session show run-42",
    "session show run-43",
    "session show airline-000-0",
];
/// From apply version 2 on a read is recorded in the log, so none of these is about the whole log.
const QUESTIONS_SINCE_V0_2: [&str; 16] = [
    "session list",
    "session show run-42",
    "session show run-43",
    "log show 0",
    "log show 1000000000005",
    "access collector list",
    "access collector head gateway",
    "agent list",
    "access operator list",
    "access role list",
    "contain list --released",
    "incident list",
    "agent purpose list",
    "approval list --all",
    "cluster logs list",
    "rules show",
];
/// What a restart changes: who leads, and what was signed when.
const MAY_DIFFER: [&str; 10] = [
    "leader_id",
    "term",
    "role",
    "applied_log_index",
    "clock_offset_ms",
    "checkpoint",
    "cosigners",
    "comparison",
    "reached",
    "payloads",
];

/// The development cluster that a release left. Its ports are fixed, so one test at a time has it.
pub(crate) struct StoredCluster {
    pub(crate) plan: Plan,
    pub(crate) release: Release,
    _ports: MutexGuard<'static, ()>,
}

impl StoredCluster {
    /// Unpacks it, with other archives of the release beside it.
    pub(crate) async fn unpack(version: Version, beside: &[&str]) -> Self {
        static PORTS: [Mutex<()>; Version::ALL.len()] =
            [const { Mutex::const_new(()) }; Version::ALL.len()];
        let release = version.unpack(&[&["cluster"], beside].concat());
        Self {
            plan: Plan::load(&release.path("cluster")).unwrap(),
            release,
            _ports: PORTS[version as usize].lock().await,
        }
    }

    pub(crate) async fn start(&self, binaries: Binaries) -> Cluster {
        let mut cluster = Cluster::new(self.plan.clone(), binaries);
        cluster.start_all().await.unwrap();
        cluster
    }

    /// Prepares a command line, whose words hold no spaces, in the directory above the cluster.
    pub(crate) fn command(&self, program: &Path, line: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(line.split(' '))
            .args(["--output", "json", "--profile"])
            .arg(self.plan.profile("admin"));
        command
            .env("PROOFLINE_TENANT", "acme")
            .current_dir(self.release.path(""));
        command
    }

    pub(crate) fn ask(&self, program: &Path, line: &str) -> Said {
        say(&mut self.command(program, line))
    }

    /// Runs a command of today that is to succeed, and returns its answer.
    #[track_caller]
    pub(crate) fn answer(&self, line: &str) -> Value {
        succeed(&mut self.command(&today("proofline"), line))
            .json()
            .remove(0)
    }

    pub(crate) fn approve(&self, index: &str, approver: &str) {
        self.answer(&format!(
            "approval grant {index} --reason checked --signer {approver}=cluster/keys/{approver}.key.pem"
        ));
    }

    /// Release 0.3.0 left a retention of 30 days, which the next entry would apply to its payloads
    /// once they are older.
    pub(crate) fn keep_content(&self) {
        if self.release.version == Version::V0_3 {
            self.answer(&format!(
                "payload retention set 36500 --reason test {SIGNERS}"
            ));
        }
    }

    /// Checks the prompts that the release left: one is stored, and one is erased.
    #[track_caller]
    pub(crate) fn assert_content_as_left(&self) {
        let (kept, erased, erasure) = match self.release.version {
            Version::V0_3 => (584, 591, "598"),
            Version::V0_4 => (541, 551, "561"),
            Version::V0_5 => (576, 585, "594"),
            Version::V0_6 => (580, 589, "598"),
            _ => (588, 601, "614"),
        };

        self.answer(&format!("payload get {kept} --name prompt --out kept.txt"));
        assert_eq!(
            fs::read_to_string(self.release.path("kept.txt")).unwrap(),
            "Repair the build"
        );

        let erased = self.ask(
            &today("proofline"),
            &format!("payload get {erased} --name prompt --out erased.txt"),
        );
        assert_eq!(
            (erased.code, &erased.json()[0]["erased_by"]),
            (Some(1), &erasure.into()),
            "{erased:?}"
        );
    }
}

/// Whether the log grows by this question under any apply version, because it reads content, or looks
/// for waiting erasures or work that continues. These come last, so that the others are about the
/// same log.
fn is_always_recorded(question: &str) -> bool {
    [
        "contain effect",
        "payload hold list",
        "payload status",
        "session show",
    ]
    .iter()
    .any(|words| question.starts_with(words))
}

/// Returns what `new` fails to say of what `old` said to the same question.
fn difference(version: Version, question: &str, old: &Said, new: &Said) -> Vec<String> {
    let [before, now] = [old, new].map(|said| Value::from(said.json()));
    let also = match (version, question) {
        (Version::V0_1, "cluster status") => &[
            "version",
            "commit",
            "apply_version_known",
            "retention_unix_ns",
            "clients",
        ][..],
        (Version::V0_1, _) if !is_always_recorded(question) => &[],
        // From apply version 2 on, reading makes the log grow.
        _ => &["checkpoint_size"],
    };
    let mut lacking = lacks(&before, &now, &[&MAY_DIFFER, also].concat());
    if old.code != new.code {
        lacking.push(format!(
            "ended with {:?}, ends with {:?}: {}",
            old.code, new.code, new.err
        ));
    }
    lacking
        .into_iter()
        .map(|lack| format!("{question}: {lack}"))
        .collect()
}

/// Writes an event file, and returns what the collector of the release was told about it.
fn append(program: &Path, release: &Release, plan: &Plan, session: &str) -> Value {
    let file = release.path("event.jsonl");
    let event = serde_json::json!({
        "session": { "session_id": session },
        "attribution": { "initiator": { "kind": "human", "subject": "00u1" }, "agent": { "agent_id": "billing-01" } },
        "action_intent": { "verb": "tool_call", "tool": { "name": "refund" } },
    });
    fs::write(&file, event.to_string()).unwrap();
    let mut command = Command::new(program);
    command.args(["event", "append"]).arg(&file).args([
        "--collector",
        "gateway",
        "--tenant",
        "acme",
        "--output",
        "json",
        "--key",
    ]);
    command
        .arg(release.key("gateway.key.pem"))
        .arg("--profile")
        .arg(plan.profile("admin"));
    let said = say(&mut command);
    assert_eq!(said.code, Some(0), "{}", said.err);
    said.json().remove(0)
}

/// The release imported these runs, and its journal says so: none comes in again.
fn assert_knows_its_imports(stored: &StoredCluster) {
    let version = stored.release.version;
    let (traces, tools, events): (_, Option<PathBuf>, _) = match version {
        Version::V0_1 => (
            proofline_cluster::recordings::airline_runs().unwrap(),
            None,
            2_000,
        ),
        _ => (
            version.file("traces.jsonl.gz"),
            Some(version.import_tools()),
            500,
        ),
    };
    let issuer = if version >= Version::V0_3 {
        "https://idp.acme.example"
    } else {
        "https://idp.airline.example"
    };

    let mut command = stored.command(
        &today("proofline"),
        &format!("event import otlp --issuer {issuer} --collector gateway"),
    );
    command
        .arg(traces)
        .arg("--key")
        .arg(stored.release.key("gateway.key.pem"));
    command.args(tools.iter().flat_map(|tools| [Path::new("--tools"), tools]));
    let summary = &succeed(&mut command).json()[0]["summary"];
    assert_eq!(summary["appended"], "0", "{summary}");
    assert!(
        summary["known"].as_str().unwrap().parse::<u64>().unwrap() > events,
        "{summary}"
    );

    if version >= Version::V0_5 {
        let mut command = stored.command(
            &today("proofline"),
            "event import audit --collector targets",
        );
        command
            .arg(version.file("kubernetes.log"))
            .arg("--key")
            .arg(stored.release.key("targets.key.pem"));
        let summary = &succeed(&mut command).json()[0]["summary"];
        assert!(
            summary["appended"] == "0" && summary["known"] == "4",
            "{summary}"
        );
    }
}

for_each_release!(async released_cluster_opens_and_continues);
async fn released_cluster_opens_and_continues(version: Version) {
    let old = released("proofline");
    let mut questions = match version {
        Version::V0_1 => QUESTIONS_V0_1.to_vec(),
        Version::V0_2 => [
            &QUESTIONS_SINCE_V0_2[..],
            &["log show 606", "session show airline-000-0"],
        ]
        .concat(),
        Version::V0_3 => [
            &QUESTIONS_SINCE_V0_2[..],
            &[
                "log show 606",
                "session show report-writer-1001",
                "session show run-44",
            ],
        ]
        .concat(),
        Version::V0_4 | Version::V0_5 | Version::V0_6 | Version::V0_7 => [
            &QUESTIONS_SINCE_V0_2[..],
            &[
                "log show 572",
                "session show run-44",
                "session show run-45",
                "session show run-46",
            ],
        ]
        .concat(),
    };

    questions.sort_by_key(|question| is_always_recorded(question));

    let stored = StoredCluster::unpack(version, &[]).await;
    let mut cluster = stored.start(released_programs()).await;
    stored.keep_content();
    let before: Vec<Said> = questions
        .iter()
        .map(|question| succeed(&mut stored.command(&old, question)))
        .collect();
    cluster.stop_all().await.unwrap();
    drop((cluster, stored));

    // A fresh copy, so that today's nodes do every migration themselves.
    let stored = StoredCluster::unpack(version, &[]).await;
    let mut cluster = stored.start(Binaries::beside_current().unwrap()).await;
    stored.keep_content();

    // A node can be ready before it has reached every peer.
    if questions.contains(&"cluster status") {
        eventually("one node may fail", async || {
            stored.ask(&old, "cluster status").json()[0]["status"]["failure_tolerance"] == 1
        })
        .await;
    }

    let mut lacking = Vec::new();
    for (question, said) in questions.iter().zip(&before) {
        for program in [&old, &today("proofline")] {
            let lacks = difference(version, question, said, &stored.ask(program, question));
            lacking.extend(lacks.into_iter().map(|lack| (program.clone(), lack)));
        }
    }
    assert!(lacking.is_empty(), "{lacking:#?}");

    let checkpoint = stored.answer("evidence checkpoint");
    let size: u64 = checkpoint["size"].as_str().unwrap().parse().unwrap();

    // The journals are beside the profile, so both programs continue in the existing lane.
    for (program, session) in [(today("proofline"), "run-new"), (old, "run-old")] {
        let told = append(&program, &stored.release, &stored.plan, session);
        assert_eq!(
            (
                &told["summary"]["appended"],
                &told["summary"]["earlier_batches"]
            ),
            (&"1".into(), &"0".into()),
            "{told}"
        );
        assert!(
            told["summary"]["first_index"]
                .as_str()
                .unwrap()
                .parse::<u64>()
                .unwrap()
                >= size,
            "{told}"
        );
    }
    assert_knows_its_imports(&stored);
    stored.answer("evidence replay");
    match version {
        Version::V0_1 => assert_erased_stays_erased(&stored),
        Version::V0_2 => assert_answers_as_recorded(&stored),
        _ => {
            assert_answers_as_recorded(&stored);
            stored.assert_content_as_left();
        }
    }
    if version >= Version::V0_5 {
        assert_calls_as_recorded(&stored);
        assert_proves_growth(&stored);
    }
    cluster.stop_all().await.unwrap();
}

fn assert_answers_as_recorded(stored: &StoredCluster) {
    let recorded = |name| {
        serde_json::from_slice::<Value>(&fs::read(stored.release.version.file(name)).unwrap())
            .unwrap()
    };
    let session = stored.answer("session show run-42");
    assert_eq!(
        lacks(
            &recorded("session-run-42.json"),
            &session,
            &["checkpoint_size"]
        ),
        [""; 0]
    );
    // A request expires a day after it was made, and is then listed only among all.
    let mut approvals = stored.answer("approval list --all");
    approvals["approvals"]
        .as_array_mut()
        .unwrap()
        .retain(|it| it["session_id"] == "run-42" || it["intent_index"] == "633");
    assert_eq!(
        lacks(&recorded("approvals.json"), &approvals, &["live"]),
        [""; 0]
    );
}

/// Columns may be added at the end of a row.
fn assert_calls_as_recorded(stored: &StoredCluster) {
    let old = fs::read_to_string(stored.release.version.file("calls-run-42.csv")).unwrap();
    let line = "log calls --session run-42 --format csv";
    let new = succeed(&mut stored.command(&today("proofline"), line)).out;

    assert_eq!(old.lines().count(), new.lines().count(), "{new}");
    for (old, new) in old.lines().zip(new.lines()) {
        // Nobody answers the recorded request, which expires after a day.
        let began = old.split('"').nth(1).and_then(clock::parse_time);
        let old = if began.is_some_and(|it| clock::now_ns() > it + 24 * clock::HOUR_NS) {
            old.replace(r#""waiting""#, r#""not answered""#)
        } else {
            old.to_owned()
        };
        assert!(new.starts_with(&old), "was {old}, is {new}");
    }
}

fn assert_proves_growth(stored: &StoredCluster) {
    let version = stored.release.version;
    fs::copy(
        version.file("log-0.checkpoint"),
        stored.release.path("held"),
    )
    .unwrap();
    stored.answer("evidence export --session run-42 --consistent-with held --out grown.zip");

    succeed(
        Command::new(today("proofline-verify"))
            .args(["grown.zip", "--consistent-with", "held", "--policy"])
            .arg(version.file("policy.txt"))
            .current_dir(stored.release.path("")),
    );
}

fn assert_erased_stays_erased(stored: &StoredCluster) {
    let read = stored.ask(
        &today("proofline"),
        "payload get 2603 --name prompt --out prompt.txt",
    );
    assert_eq!(
        (read.code, &read.json()[0]["erased_by"]),
        (Some(1), &"2605".into()),
        "{read:?}"
    );
    assert!(!stored.release.path("prompt.txt").exists());
    // Also when a collector uploads the content again.
    let put = say(stored
        .command(
            &today("proofline"),
            "payload put --index 2603 --collector gateway",
        )
        .arg(Version::V0_1.file("erased.jsonl")));
    assert!(put.code == Some(1) && put.err.contains("erased"), "{put:?}");
}
