//! `proofline event import audit --dry-run`, on logs as they are delivered.

use std::{io::Write as _, path::Path, process::Command};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use crate::{DryRunOutput, Files};

const TIME: &str = "2026-03-01T10:00:00Z";

fn read_path(path: &Path, options: &str) -> DryRunOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_proofline"));
    command
        .env_clear()
        .args(["event", "import", "audit", "--dry-run"])
        .args(options.split_whitespace());
    command.arg(path).output().unwrap().into()
}

fn read(content: impl AsRef<[u8]>) -> DryRunOutput {
    read_path(&Files::new().write("log", content), "--subjects as-given")
}

fn lines(records: impl IntoIterator<Item = impl ToString>) -> String {
    records
        .into_iter()
        .map(|it| it.to_string() + "\n")
        .collect()
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn kubernetes(user: &str, resource: &str) -> Value {
    json!({
        "auditID": user,
        "stage": "ResponseComplete",
        "verb": "get",
        "requestURI": "/api/v1/x?password=PRIVATE",
        "user": { "username": user, "groups": ["PRIVATE"] },
        "objectRef": { "namespace": "shop", "resource": resource },
        "responseStatus": { "code": 200 },
        "requestReceivedTimestamp": TIME,
    })
}

fn records() -> [Value; 3] {
    let mut of_person = kubernetes("PRIVATE", "secrets");
    of_person["auditID"] = json!("1");

    let vault = json!({
        "type": "response",
        "time": TIME,
        "request": { "id": "2", "operation": "update", "path": "auth/ldap/login/PRIVATE" },
        "response": { "auth": { "client_token": "PRIVATE", "display_name": "ldap-PRIVATE" } },
    });
    let cloudtrail = json!({
        "eventID": "3",
        "eventTime": TIME,
        "eventSource": "sts.amazonaws.com",
        "eventName": "GetSessionToken",
        "userIdentity": { "type": "IAMUser", "arn": "user/PRIVATE", "accessKeyId": "PRIVATE1" },
        "responseElements": { "credentials": {
            "accessKeyId": "PRIVATE2", "sessionToken": "PRIVATE", "expiration": "Mar 1, 2026, 1:00:00 PM",
        } },
    });
    [of_person, vault, cloudtrail]
}

#[test]
fn every_delivery_gives_the_same_events() {
    let all = records();
    let clean = read(lines(&all)).events;
    assert_eq!(clean.len(), 4);
    assert_eq!(
        clean[3]["credential_issued"]["credential"]["not_after_unix_ns"],
        "1772370000000000000"
    );

    let as_text = |name: &str| all.each_ref().map(|it| json!({ name: it.to_string() }));
    let cloudwatch =
        json!({ "logEvents": as_text("message"), "subscriptionFilters": ["all"] }).to_string();
    let texts = [
        json!({ "Records": all }).to_string(),
        format!(
            "\u{feff}{:#}",
            json!({ "apiVersion": "v1", "items": all, "metadata": {} })
        )
        .replace('\n', "\r\n"),
        format!("{:#}", json!({ "Events": as_text("CloudTrailEvent") })),
        format!("{:#}", json!(all)),
        cloudwatch.repeat(2),
        json!({ "awslogs": { "data": BASE64_STANDARD.encode(gzip(&cloudwatch)) } }).to_string(),
        json!({ "records": as_text("log").map(|it| json!({ "properties": it })) }).to_string(),
        lines(
            all.iter()
                .map(|it| json!({ "detail-type": "API call", "detail": it })),
        ),
        lines(
            all.iter()
                .map(|it| format!("\nMar  1 10:00:00 host audit[7]: {it}")),
        ),
        lines(all.iter().map(|it| format!("{TIME} stdout F {it}"))),
        lines(&all) + &lines(&all).replace("ResponseComplete", "ResponseStarted"),
    ];

    for text in texts {
        let output = read(gzip(&text));
        assert_eq!(
            (output.code, &output.events),
            (Some(0), &clean),
            "{text}\n{}",
            output.err
        );
    }
}

#[test]
fn wrapped_login_keeps_its_token() {
    let auth = json!({ "client_token": "new", "metadata": { "jti": "given" } });
    let login = |response: Value| {
        let request = json!({ "id": "1", "operation": "update", "path": "auth/jwt/login" });
        let record = json!({
            "type": "response", "time": TIME, "auth": auth, "request": request, "response": response,
        });
        read(record.to_string()).events
    };

    let plain = login(json!({ "auth": auth }));
    let wrapped = login(json!({ "wrap_info": { "token": "wrapper" } }));

    assert_eq!(wrapped.len(), 1);
    assert!(plain[0]["attribution"]["credential"].is_object());
    assert_eq!(wrapped[0]["attribution"], plain[0]["attribution"]);
}

#[test]
fn directory_is_read_whole() {
    let files = Files::new();
    let [first, rest @ ..] = records();
    std::fs::create_dir(files.0.path().join("b")).unwrap();
    files.write("a.log", first.to_string());
    files.write("b/1.json.gz", gzip(&lines(rest)));
    files.write(
        "b/digest.json",
        json!({ "digestStartTime": TIME }).to_string(),
    );
    files.write("empty.log", "");
    files.write(".hidden", "no JSON");

    let output = read_path(files.0.path(), "--subjects as-given");
    assert_eq!(
        (output.code, output.events),
        (Some(0), read(lines(records())).events)
    );
}

#[test]
fn only_named_fields_are_taken() {
    let output = read_path(&Files::new().write("log", lines(records())), "");
    assert_eq!(output.events.len(), 4);
    assert!(
        !lines(&output.events).contains("PRIVATE"),
        "{}",
        lines(&output.events)
    );
}

#[test]
fn cut_line_costs_no_other() {
    let whole = kubernetes("a", "pods").to_string();

    for prefix in ["", "host audit: "] {
        let pairs = (1..whole.len()).flat_map(|end| {
            [
                whole[..end].to_owned(),
                kubernetes(&end.to_string(), "pods").to_string(),
            ]
        });
        let output = read(lines(pairs.map(|it| format!("{prefix}{it}"))));

        assert_eq!(
            (output.code, output.events.len()),
            (Some(1), whole.len() - 1)
        );
        assert!(output.err.contains("log:3: "), "{}", output.err);
    }
}

#[test]
fn cut_or_damaged_list_keeps_its_whole_records() {
    let text = json!({ "Records": records() }).to_string();

    for (damaged, events, reason) in [
        (text[..text.len() - 2].to_owned(), 4, "has no end"),
        (text[..text.len() - 20].to_owned(), 2, "ends in the middle"),
        (
            text.replacen(TIME, "yesterday", 1),
            3,
            "requestReceivedTimestamp",
        ),
        (text.replacen('[', "[null,", 1), 4, "no JSON object"),
        (text.replacen("200", "2 0", 1), 3, "not valid JSON"),
    ] {
        let output = read(damaged);
        assert_eq!((output.code, output.events.len()), (Some(1), events));
        assert!(output.err.contains(reason), "{}", output.err);
    }
}

#[test]
fn other_format_is_refused_once_by_name() {
    let output = read(lines([&json!({ "protoPayload": {} }); 3]));
    assert_eq!(
        (output.code, output.err.matches("Google Cloud").count()),
        (Some(1), 1)
    );
}

#[test]
fn noise_is_skipped_unless_it_is_kept() {
    let controller = "system:serviceaccount:kube-system:job-controller";
    let files = Files::new();
    let file = files.write(
        "log",
        lines([
            kubernetes("system:apiserver", "leases"),
            kubernetes(controller, "jobs"),
            kubernetes(controller, "secrets"),
            kubernetes("system:serviceaccount:shop:bot", "pods"),
        ]),
    );

    let counts = [
        "",
        "--keep system:apiserver",
        "--skip system:serviceaccount:shop:*",
    ]
    .map(|it| read_path(&file, it).events.len());
    assert_eq!(counts, [2, 3, 1]);
}

#[test]
fn no_name_keeps_a_request_out() {
    let long = "x\n".repeat(50_000);
    let output = read(kubernetes(&long, &long).to_string());
    assert_eq!(
        (output.code, output.events.len()),
        (Some(0), 1),
        "{}",
        output.err
    );
}
