//! One record gives the same events in every delivery that the guide promises. Each has all the
//! members that its vendor documents.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{KUBERNETES, TIME, VAULT, cloudtrail, gaps, gzip, lines, parsed, read, with};

const UNIX_MS: u64 = 1_772_359_200_000;

/// A refusal, a new credential, a copy and a request without a response are among them.
fn records() -> Vec<Value> {
    let aws = [
        cloudtrail(
            "s3",
            "DeleteBucket",
            json!({
                "errorCode": "AccessDenied",
                "errorMessage": "Access Denied",
                "requestParameters": { "bucketName": "orders", "Host": "orders.s3.amazonaws.com" },
                "resources": [{ "accountId": "111122223333", "type": "AWS::S3::Bucket", "ARN": "arn:aws:s3:::orders" }],
            }),
        ),
        cloudtrail(
            "iam",
            "CreateAccessKey",
            json!({
                "requestParameters": { "userName": "backup" },
                "responseElements": { "accessKey": { "accessKeyId": "key-2", "status": "Active", "userName": "backup" } },
            }),
        ),
        cloudtrail(
            "ec2",
            "CopySnapshot",
            json!({
                "requestParameters": { "sourceRegion": "eu-west-1", "sourceSnapshotId": "snap-1" },
                "responseElements": { "requestId": "1", "snapshotId": "snap-2" },
            }),
        ),
    ];
    let ocsf = json!({
        "class_uid": 6003, "time": UNIX_MS, "activity_id": 2, "status_id": 2,
        "actor": { "app_uid": "billing" }, "resources": [{ "uid": "hr://pay" }],
        "message": aws[0].to_string(),
    });
    [parsed(KUBERNETES), parsed(VAULT), aws.into(), vec![ocsf]].concat()
}

/// Returns the members that a search tool extracts: those that are plain texts, except the error.
fn summary(text: &str) -> Value {
    let mut members: serde_json::Map<_, _> = serde_json::from_str(text).unwrap_or_default();
    members
        .retain(|name, value| value.is_string() && !name.starts_with("error") && name != "message");
    members.into()
}

fn looked_up(text: &str) -> Value {
    json!({
        "EventId": "1",
        "EventName": "DeleteBucket",
        "ReadOnly": "false",
        "AccessKeyId": "key-1",
        "EventTime": "2026-03-01T11:00:00+01:00",
        "EventSource": "s3.amazonaws.com",
        "Username": "run",
        "Resources": [{ "ResourceType": "AWS::S3::Bucket", "ResourceName": "orders" }],
        "CloudTrailEvent": text,
    })
}

fn subscription(texts: &[String]) -> String {
    let event =
        |text| json!({ "id": "3568926364839183747", "timestamp": UNIX_MS, "message": text });
    let message = json!({
        "messageType": "DATA_MESSAGE",
        "owner": "111122223333",
        "logGroup": "/aws/eks/prod/cluster",
        "logStream": "kube-apiserver-audit-1",
        "subscriptionFilters": ["all"],
        "logEvents": Vec::from_iter(texts.iter().map(event)),
    });
    message.to_string()
}

fn aks(text: &str) -> Value {
    json!({
        "category": "kube-audit",
        "operationName": "Microsoft.ContainerService/managedClusters/diagnosticLogs/Read",
        "properties": { "containerID": "5f1c", "log": text, "pod": "kube-apiserver-1", "stream": "stdout" },
        "resourceId": "/SUBSCRIPTIONS/1/RESOURCEGROUPS/SHOP/PROVIDERS/MICROSOFT.CONTAINERSERVICE/MANAGEDCLUSTERS/PROD",
        "serviceBuild": "na",
        "time": TIME,
    })
}

fn filebeat(text: &str) -> Value {
    json!({
        "@timestamp": TIME,
        "agent": { "name": "host", "type": "filebeat", "version": "8.15.0" },
        "ecs": { "version": "8.0.0" },
        "host": { "name": "host" },
        "input": { "type": "filestream" },
        "log": { "offset": 0, "file": { "path": "/var/log/audit.log" } },
        "message": text,
    })
}

/// The deliveries that hold a record as a text, which may therefore be a broken one.
fn text_deliveries(texts: &[String]) -> Vec<(&'static str, String)> {
    let each = |wrap: &dyn Fn(&str) -> Value| Vec::from_iter(texts.iter().map(|it| wrap(it)));
    let after = |prefix: &str| lines(texts.iter().map(|it| format!("{prefix}{it}")));

    let filtered = each(&|text| {
        json!({
            "logStreamName": "audit-1", "timestamp": UNIX_MS, "message": text, "ingestionTime": UNIX_MS, "eventId": "1",
        })
    });
    let docker =
        each(&|text| json!({ "log": format!("{text}\n"), "stream": "stdout", "time": TIME }));
    let logstash = each(&|text| {
        with(
            summary(text),
            json!({
                "@timestamp": TIME, "@version": "1", "message": "request {1}", "event": { "original": text },
            }),
        )
    });
    let splunk = each(&|text| {
        json!({
            "preview": false,
            "offset": 0,
            "result": with(summary(text), json!({
                "_bkt": "main~1~A", "_cd": "1:2", "_indextime": "1772359200", "_raw": text, "_serial": "0",
                "_si": ["indexer", "main"], "_time": TIME, "host": "host", "index": "main",
                "source": "audit.log", "sourcetype": "_json",
            })),
        })
    });
    let hits = each(
        &|text| json!({ "_index": "audit", "_id": "1", "_score": 1.0, "_source": filebeat(text) }),
    );
    let search = json!({
        "took": 3,
        "timed_out": false,
        "_shards": { "total": 1, "successful": 1, "skipped": 0, "failed": 0 },
        "hits": { "total": { "value": hits.len(), "relation": "eq" }, "max_score": 1.0, "hits": hits },
    });
    let encoded = BASE64_STANDARD.encode(gzip(&subscription(texts)));

    vec![
        ("syslog", after("Mar  1 10:00:00 host vault[7]: ")),
        (
            "RFC 5424",
            after("<14>1 2026-03-01T10:00:00Z host vault 7 - [origin ip=\"192.0.2.1\"] "),
        ),
        (
            "container runtime",
            after("2026-03-01T10:00:00.000000001Z stdout F "),
        ),
        ("export of CloudWatch", after("2026-03-01T10:00:00.000Z ")),
        ("Vault's prefix", after("@cee:")),
        (
            "lookup-events",
            format!(
                "{:#}",
                json!({ "Events": each(&looked_up), "NextToken": "eyJ9" })
            ),
        ),
        (
            "filter-log-events",
            format!(
                "{:#}",
                json!({ "events": filtered, "searchedLogStreams": [] })
            ),
        ),
        ("subscription", subscription(texts).repeat(2)),
        (
            "subscription of Lambda",
            json!({ "awslogs": { "data": encoded } }).to_string(),
        ),
        (
            "AKS to Event Hubs",
            json!({ "records": each(&aks) }).to_string(),
        ),
        ("AKS to storage", lines(each(&aks))),
        ("Docker", lines(docker)),
        ("Filebeat", lines(each(&filebeat))),
        ("Logstash", lines(logstash)),
        ("export of Splunk", lines(splunk)),
        ("Elasticsearch", search.to_string()),
    ]
}

fn object_deliveries(records: &[Value]) -> Vec<(&'static str, String)> {
    let bridged = records.iter().map(|record| json!({
        "version": "0", "id": "1", "detail-type": "AWS API Call via CloudTrail", "source": "aws.s3",
        "account": "111122223333", "time": TIME, "region": "eu-west-1", "resources": [], "detail": record,
    }));
    let collected = records.iter().map(|record| json!({
        "time": 1_772_359_200.5, "host": "host", "source": "audit", "sourcetype": "_json", "index": "main",
        "event": record,
    }));
    let list = json!({ "kind": "EventList", "apiVersion": "audit.k8s.io/v1", "metadata": {}, "items": records });

    vec![
        ("array", format!("{:#}", json!(records))),
        ("concatenated", lines(records).replace('\n', "")),
        ("trail", json!({ "Records": records }).to_string()),
        ("EventList", list.to_string()),
        (
            "from Windows",
            format!("\u{feff}{list:#}").replace('\n', "\r\n"),
        ),
        ("EventBridge", lines(bridged)),
        ("Splunk's event collector", lines(collected)),
        (
            "two stages",
            lines(records) + &lines(records).replace("ResponseComplete", "ResponseStarted"),
        ),
    ]
}

fn files(text: &str) -> [(&'static str, Vec<u8>); 3] {
    // A frame with a window of 128 KiB, and one block that is stored as it is.
    let block = (u32::try_from(text.len()).unwrap() << 3 | 1).to_le_bytes();
    let zstd = [
        &[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38],
        &block[..3],
        text.as_bytes(),
    ]
    .concat();

    let marked = format!("\u{feff}{text}");
    let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [("gzip", gzip(text)), ("zstd", zstd), ("UTF-16", utf16)]
}

#[test]
fn half_a_surrogate_pair_costs_no_wrapped_record() {
    let text = cloudtrail("s3", "GetObject", json!({ "userAgent": "HALF" })).to_string();
    let text = text.replace("HALF", r"\ud800");

    let wrapped = read(looked_up(&text).to_string());
    assert_eq!((wrapped.code, wrapped.events), (Some(0), read(text).events));
}

#[test]
fn summary_without_its_record_is_a_gap() {
    let output = read(looked_up("").to_string());
    assert_eq!((output.events.len(), gaps(&output.events)), (1, 1));
    assert!(output.err.contains("userIdentity"), "{}", output.err);
}

mod slow {
    use super::*;

    #[test]
    fn every_delivery_gives_the_same_events() {
        let records = records();
        let texts = Vec::from_iter(records.iter().map(Value::to_string));
        let clean = read(lines(&records)).events;
        assert_eq!(clean.len(), 15);

        let deliveries = [text_deliveries(&texts), object_deliveries(&records)].concat();
        let deliveries = deliveries
            .into_iter()
            .map(|(name, text)| (name, text.into_bytes()));
        for (name, bytes) in deliveries.chain(files(&lines(&records))) {
            let output = read(bytes);
            assert_eq!(
                (output.code, &output.events),
                (Some(0), &clean),
                "{name}: {}",
                output.err
            );
        }
    }

    #[test]
    fn every_delivery_gives_the_same_gaps() {
        let cut = |record: &Value| record.to_string()[..150].to_owned() + "PRIVATE";
        let without_time = cloudtrail("s3", "GetObject", json!({ "eventTime": "PRIVATE" }));
        let texts = [
            cut(&parsed(KUBERNETES)[0]),
            cut(&parsed(VAULT)[0]),
            without_time.to_string(),
        ];

        let clean = read(lines(&texts)).events;
        assert_eq!((clean.len(), gaps(&clean)), (3, 3));
        assert!(!lines(&clean).contains("PRIVATE"));

        for (name, text) in text_deliveries(&texts) {
            let output = read(text);
            assert_eq!(
                (output.code, &output.events),
                (Some(1), &clean),
                "{name}: {}",
                output.err
            );
        }
    }
}
