//! `proofline event import audit --dry-run`, on logs as they are delivered.

mod deliveries;
mod meanings;

use std::{io::Write as _, path::Path, process::Command};

use flate2::{Compression, write::GzEncoder};
use serde_json::{Value, json};

use crate::{DryRunOutput, Files};

const TIME: &str = "2026-03-01T10:00:00Z";

/// Unedited lines of Kubernetes 1.34.3 and Vault 2.0.1.
const KUBERNETES: &str = include_str!("audit_logs/kubernetes.jsonl");
const VAULT: &str = include_str!("audit_logs/vault.jsonl");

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

fn parsed(log: &str) -> Vec<Value> {
    log.lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

fn with(mut record: Value, mut members: Value) -> Value {
    record
        .as_object_mut()
        .unwrap()
        .append(members.as_object_mut().unwrap());
    record
}

fn gaps(events: &[Value]) -> usize {
    events
        .iter()
        .filter(|it| it["heartbeat"]["dropped_since_last"] == "1")
        .count()
}

fn cloudtrail(service: &str, operation: &str, members: Value) -> Value {
    let record = json!({
        "eventVersion": "1.10",
        "userIdentity": {
            "type": "AssumedRole",
            "principalId": "role-1:run",
            "arn": "arn:aws:sts::111122223333:assumed-role/deploy/run",
            "accountId": "111122223333",
            "accessKeyId": "key-1",
            "sessionContext": {
                "sessionIssuer": {
                    "type": "Role",
                    "principalId": "role-1",
                    "arn": "arn:aws:iam::111122223333:role/deploy",
                    "accountId": "111122223333",
                    "userName": "deploy",
                },
                "attributes": { "creationDate": TIME, "mfaAuthenticated": "false" },
            },
        },
        "eventTime": TIME,
        "eventSource": format!("{service}.amazonaws.com"),
        "eventName": operation,
        "awsRegion": "eu-west-1",
        "sourceIPAddress": "192.0.2.1",
        "userAgent": "aws-cli/2.17.0",
        "requestParameters": null,
        "responseElements": null,
        "requestID": "1",
        "eventID": operation,
        "readOnly": false,
        "eventType": "AwsApiCall",
        "managementEvent": true,
        "recipientAccountId": "111122223333",
        "eventCategory": "Management",
    });
    with(record, members)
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
fn expiry_in_words_is_read() {
    let events = read(lines(records())).events;
    assert_eq!(
        events[3]["credential_issued"]["credential"]["not_after_unix_ns"],
        "1772370000000000000"
    );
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
            (output.code, output.events.len() - gaps(&output.events)),
            (Some(1), whole.len() - 1)
        );
        // After a prefix, a brace alone is no trace of a record.
        assert_eq!(
            gaps(&output.events),
            whole.len() - 1 - usize::from(!prefix.is_empty())
        );
        assert!(output.err.contains("log:3: "), "{}", output.err);
    }
}

#[test]
fn cut_or_damaged_list_keeps_its_whole_records() {
    let text = json!({ "Records": records() }).to_string();

    for (damaged, events, lost, reason) in [
        (text[..text.len() - 2].into(), 4, 1, "has no end"),
        (text[..text.len() - 20].into(), 2, 1, "ends in the middle"),
        (
            text.replacen(TIME, "yesterday", 1).into(),
            3,
            1,
            "requestReceivedTimestamp",
        ),
        (
            text.replacen('[', "[null,", 1).into(),
            4,
            0,
            "no JSON object",
        ),
        (
            text.replacen("200", "2 0", 1).into(),
            3,
            1,
            "not valid JSON",
        ),
        (lines(records())[20..].into(), 3, 1, "no JSON object"),
        (gzip(&text)[..100].to_vec(), 0, 1, "log: "),
    ] {
        let output = read(damaged);
        assert_eq!(
            (output.code, output.events.len(), gaps(&output.events)),
            (Some(1), events + lost, lost),
            "{reason}"
        );
        assert!(output.err.contains(reason), "{}", output.err);
    }
}

#[test]
fn what_never_was_a_record_is_no_gap() {
    for text in [
        "time,user\n1,a\n",
        "{\"level\":\"info\"}",
        "{\"protoPayload\":{}}",
        "PK\x03\x04",
    ] {
        let output = read(text);
        assert_eq!((output.code, output.events.len()), (Some(1), 0), "{text}");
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
