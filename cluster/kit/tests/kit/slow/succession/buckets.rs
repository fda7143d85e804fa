//! Backups to a mock of S3 with cold storage, a strict policy, or unusual versions.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::Output,
    sync::{Arc, Mutex, MutexGuard},
};

use axum::{
    Router,
    extract::Query,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use http::{Method, StatusCode, request::Parts};
use proofline_cluster::TENANT;
use proofline_kit::{
    Kit, REGISTRARS, expect,
    payloads::{commit, put},
    prelude::*,
    program, told,
};
use tokio::net::TcpListener;

const PAYLOADS: &str = " --payloads --keys keys";

#[derive(Default)]
struct BucketState {
    objects: BTreeMap<String, Bytes>,
    cold: BTreeSet<String>,
    read: BTreeSet<String>,
    /// What every write must have.
    required_headers: Vec<&'static str>,
    ignores_conditions: bool,
    /// If it names versions, its response to the read of an old one.
    old_version: Option<(StatusCode, &'static str)>,
}

impl BucketState {
    fn respond(&mut self, request: &Parts, body: Bytes) -> Response {
        let name = request.uri.path().trim_start_matches("/backups/");
        let Query(query) = Query::<BTreeMap<String, String>>::try_from_uri(&request.uri).unwrap();
        let headers = [
            ("etag", "\"1\""),
            ("last-modified", "Fri, 02 Jan 2026 00:00:00 GMT"),
            ("x-amz-version-id", self.old_version.map_or("null", |_| "7")),
        ];

        let (status, content) = if request.method == Method::PUT {
            (self.write(name, request, body), Bytes::new())
        } else if let Some(prefix) = query.get("prefix") {
            (StatusCode::OK, self.list(prefix).into())
        } else if query.contains_key("versionId") {
            let (status, content) = self.old_version.unwrap();
            (status, content.into())
        } else if self.cold.contains(name) {
            (
                StatusCode::FORBIDDEN,
                "<Code>InvalidObjectState</Code>".into(),
            )
        } else if let Some(content) = self.objects.get(name) {
            self.read.insert(name.to_owned());
            (StatusCode::OK, content.clone())
        } else {
            (StatusCode::NOT_FOUND, Bytes::new())
        };
        (status, headers, content).into_response()
    }

    fn write(&mut self, name: &str, request: &Parts, body: Bytes) -> StatusCode {
        let has = |header: &str| request.headers.contains_key(header);
        if !self.required_headers.iter().copied().all(has) {
            return StatusCode::FORBIDDEN;
        }
        if has("if-none-match") && !self.ignores_conditions && self.objects.contains_key(name) {
            return StatusCode::PRECONDITION_FAILED;
        }

        self.objects.insert(name.to_owned(), body);
        StatusCode::OK
    }

    fn list(&self, prefix: &str) -> String {
        let row = |name: String| {
            format!(
                "<Contents><Key>{name}</Key><Size>{}</Size>\
                 <LastModified>2026-01-02T00:00:00Z</LastModified></Contents>",
                self.objects[&name].len()
            )
        };
        let rows: String = self.names(prefix).into_iter().map(row).collect();
        format!("<ListBucketResult>{rows}</ListBucketResult>")
    }

    fn names(&self, prefix: &str) -> BTreeSet<String> {
        let names = self.objects.keys().filter(|name| name.starts_with(prefix));
        names.cloned().collect()
    }
}

struct MockBucket {
    endpoint: String,
    state: Arc<Mutex<BucketState>>,
}

impl MockBucket {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::<Mutex<BucketState>>::default();

        let served = Arc::clone(&state);
        let router = Router::new().fallback(move |request: Parts, body: Bytes| {
            std::future::ready(served.lock().unwrap().respond(&request, body))
        });
        tokio::spawn(async { axum::serve(listener, router).await });
        Self { endpoint, state }
    }

    fn state(&self) -> MutexGuard<'_, BucketState> {
        self.state.lock().unwrap()
    }

    fn back_up(&self, kit: &Kit, rest: &str) -> Output {
        self.back_up_with(kit, rest, &[])
    }

    /// `rest` follows the address on the command line.
    fn back_up_with(&self, kit: &Kit, rest: &str, variables: &[(&str, &str)]) -> Output {
        let line = format!(
            "cluster backup s3://backups?endpoint={}{rest}",
            self.endpoint
        );
        kit.output(
            program("proofline")
                .args(line.split(' '))
                .env_clear()
                .env("HOME", &kit.plan().root)
                .env("PROOFLINE_PROFILE", kit.plan().profile("auditor"))
                .env("AWS_ACCESS_KEY_ID", "id")
                .env("AWS_SECRET_ACCESS_KEY", "secret")
                .env("AWS_METADATA_ENDPOINT", &self.endpoint)
                .envs(variables.iter().copied()),
        )
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cold_objects_keep_nothing_new_out() {
    let kit = Kit::start();
    let bucket = MockBucket::start().await;
    let mut gateway = kit.collector("gateway").await;
    let mut upload = async |content: &[u8]| {
        let given = commit(&kit, &mut gateway, content, &[0]).await;
        put(&kit, 0, &given).await.unwrap();
    };
    upload(b"first").await;
    expect(&bucket.back_up(&kit, PAYLOADS), 0, "1 added");

    let mut old = bucket.state().names("segments");
    old.extend(bucket.state().names("payloads/segment"));
    bucket.state().read.clear();
    let without_reread = format!("{PAYLOADS} --reread 0");
    expect(&bucket.back_up(&kit, &without_reread), 0, "reread 0 B of");
    assert!(bucket.state().read.is_disjoint(&old));

    // An erasure needs the old entries, so it must wait for them.
    let erase = format!("payload erase --tenant {TENANT} --person u-1 --ground asked");
    expect(&kit.typed("admin", &format!("{erase} {REGISTRARS}")), 0, "");
    upload(b"second").await;
    old.extend(["genesis.bin", "payloads/progress"].map(str::to_owned));
    bucket.state().cold = old;

    let failed = bucket.back_up(&kit, PAYLOADS);
    for said in ["genesis.bin", "InvalidObjectState", "erasures, expiry"] {
        expect(&failed, 1, said);
    }
    assert_eq!(bucket.state().names("manifests").len(), 3);
    assert_eq!(bucket.state().names("payloads/segment").len(), 2);

    bucket.state().cold.clear();
    expect(&bucket.back_up(&kit, PAYLOADS), 0, "0 added, 1 destroyed");

    bucket.state().cold.insert("genesis.bin".to_owned());
    expect(&bucket.back_up(&kit, PAYLOADS), 1, "partly UNREADABLE");
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_bucket_is_called_directly_at_the_named_address() {
    let kit = Kit::start();
    let other = MockBucket::start().await;
    let variables = [
        ("AWS_ENDPOINT_URL_S3", other.endpoint.as_str()),
        ("HTTP_PROXY", other.endpoint.as_str()),
        ("AWS_SERVER_SIDE_ENCRYPTION", "AES256"),
        ("AWS_PROFILE", "other"),
    ];

    for option in ["", "&credentials=platform"] {
        let named = MockBucket::start().await;
        named.state().required_headers = vec!["if-none-match", "x-amz-server-side-encryption"];

        let saved = named.back_up_with(&kit, option, &variables);
        expect(&saved, 0, "verified");
        if !option.is_empty() {
            expect(&saved, 0, "AWS_PROFILE is ignored");
        }
        assert_eq!(named.state().names("manifests").len(), 1);
        assert!(other.state().objects.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_judge_what_the_server_does() {
    let kit = Kit::start();
    let bucket = MockBucket::start().await;

    for (response, exit_code, said) in [
        ((StatusCode::OK, "old"), 1, "is versioned or locked"),
        ((StatusCode::FORBIDDEN, ""), 1, "is versioned or locked"),
        ((StatusCode::OK, "new"), 0, "verified"),
        ((StatusCode::NOT_IMPLEMENTED, ""), 0, "verified"),
    ] {
        bucket.state().old_version = Some(response);
        let output = bucket.back_up(&kit, PAYLOADS);
        expect(&output, exit_code, said);
        assert!(!told(&output).contains("If-None-Match"));
    }

    bucket.state().old_version = None;
    bucket.state().ignores_conditions = true;
    expect(&bucket.back_up(&kit, PAYLOADS), 0, "ignores conditional");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_passes_only_at_another_address() {
    let kit = Kit::start();
    let back_up = |arguments: &str| kit.typed("auditor", &format!("cluster backup {arguments}"));
    let shell = |line: &str| {
        let mut command = std::process::Command::new("sh");
        let status = command
            .args(["-c", line])
            .current_dir(&kit.plan().root)
            .status();
        assert!(status.unwrap().success(), "{line}");
    };

    expect(&back_up("nightly"), 0, "verified");
    shell("cp -r nightly off-site && ln -s nightly link");
    expect(&back_up("nightly"), 0, "verified");
    expect(&back_up("off-site --check"), 0, "OLDER COPY");

    shell("rm -r nightly && cp -r off-site nightly");
    for spelling in ["nightly", "./link/"] {
        expect(&back_up(&format!("{spelling} --check")), 4, "it is shorter");
    }

    // Once a copy is continued, it has a record of its own, and hides no loss of the original.
    expect(&back_up("off-site"), 0, "verified");
    expect(&back_up("nightly --check"), 4, "it is shorter");
    shell("rm -r off-site && cp -r nightly off-site");
    expect(&back_up("off-site --check"), 4, "it is shorter");
}

#[test]
fn older_copy_without_the_newest_log_misses_no_file() {
    let kit = Kit::start();
    let back_up = |arguments: &str| kit.typed("auditor", &format!("cluster backup {arguments}"));
    expect(&back_up("nightly"), 0, "verified");
    let copied = std::process::Command::new("cp")
        .args(["-r", &kit.path("nightly"), &kit.path("off-site")])
        .status();
    assert!(copied.unwrap().success());

    kit.end_log();
    expect(&back_up("nightly"), 0, "verified");
    let policy = kit.typed("auditor", "cluster trust-policy --out both.policy");
    expect(&policy, 0, "");

    let checked = back_up("off-site --check --policy both.policy");
    expect(&checked, 4, "this older copy lacks the newest log");
    assert!(!told(&checked).contains("manifest"), "{}", told(&checked));
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_without_its_last_run_is_not_verified() {
    let mut kit = Kit::start();
    let bucket = MockBucket::start().await;
    expect(&bucket.back_up(&kit, ""), 0, "verified");
    let first_run = bucket.state().objects.clone();
    expect(&bucket.back_up(&kit, ""), 0, "verified");

    // A longer backup elsewhere says nothing about this one.
    expect(&kit.typed("auditor", "cluster backup other"), 0, "verified");
    expect(&bucket.back_up(&kit, " --check"), 0, "recorded a run");

    bucket.state().objects = first_run;
    kit.stop_node();
    kit.start_node();
    let checked = bucket.back_up(&kit, " --check");
    expect(&checked, 4, "INCOMPLETE: it is shorter");
    expect(&checked, 4, "delete markers");

    let offline = kit.output(
        program("proofline")
            .args(["cluster", "backup", "other", "--check"])
            .env_clear()
            .env("HOME", &kit.plan().root),
    );
    expect(&offline, 0, "of log 0, committed 20");
    expect(&offline, 0, "NOT COMPARED");
}
