//! What the events say that a target did.

use serde_json::{Value, json};

use super::{KUBERNETES, VAULT, cloudtrail, lines, parsed, read, read_path, with};
use crate::Files;

/// Returns the verb and the resource of each access, and its status unless that is a success.
fn accesses(text: impl ToString) -> Vec<String> {
    let output = read(text.to_string());
    assert_eq!(output.code, Some(0), "{}", output.err);

    let describe = |access: &Value| {
        let parts = [
            &access["verb"],
            &access["resource"]["uri"],
            &access["status"],
        ];
        let line = parts.map(|it| it.as_str().unwrap()).join(" ");
        line.trim_start_matches("resource_")
            .trim_end_matches(" succeeded")
            .to_owned()
    };
    output
        .events
        .iter()
        .filter_map(|it| it.get("data_access"))
        .map(describe)
        .collect()
}

fn verbs(records: impl IntoIterator<Item = Value>) -> Vec<String> {
    let verb = |record| accesses(record)[0].split(' ').next().unwrap().to_owned();
    records.into_iter().map(verb).collect()
}

#[test]
fn kubernetes_dry_run_is_a_read() {
    assert_eq!(
        accesses(KUBERNETES),
        [
            "write k8s://default/shop/deployments/web",
            "write k8s://default/shop/deployments/web",
            "read k8s://default/shop/configmaps/keep",
            "read k8s://default/shop/configmaps/never",
        ]
    );
}

#[test]
fn dry_run_that_the_server_ignores_hides_no_change() {
    let dry = &parsed(KUBERNETES)[2];
    let changes = [
        json!({ "verb": "delete", "requestObject": { "kind": "DeleteOptions", "dryRun": ["All"] } }),
        json!({ "verb": "delete" }),
        json!({ "verb": "create", "objectRef": { "resource": "pods", "subresource": "exec" } }),
        json!({ "verb": "create", "objectRef": { "resource": "services", "subresource": "proxy" } }),
        json!({ "requestURI": "/api/v1/namespaces/shop/configmaps/keep?fieldManager=dryRun=All" }),
    ];
    let records = changes.map(|it| with(dry.clone(), it));
    assert_eq!(
        verbs(records),
        ["read", "delete", "write", "write", "write"]
    );
}

#[test]
fn renewal_of_a_lease_is_noise() {
    let renewal = with(
        parsed(KUBERNETES).remove(1),
        json!({
            "verb": "update",
            "user": { "username": "system:serviceaccount:cert-manager:cert-manager" },
            "objectRef": { "resource": "leases", "apiGroup": "coordination.k8s.io", "name": "leader" },
        }),
    );
    let changes = [
        json!({}),
        json!({ "verb": "delete" }),
        json!({ "responseStatus": { "code": 403 } }),
        json!({ "user": { "username": "alice" } }),
        json!({ "objectRef": { "resource": "leases", "apiGroup": "cars.example" } }),
    ];
    assert_eq!(
        changes.map(|it| accesses(with(renewal.clone(), it)).len()),
        [0, 1, 1, 1, 1]
    );
}

#[test]
fn vault_requests_without_a_response_are_recorded() {
    let mut found = accesses(VAULT.repeat(2));
    found.sort();
    assert_eq!(
        found,
        [
            "delete vault://default/secret/destroy/a",
            "delete vault://default/secret/metadata/a",
            "delete vault://default/sys/audit/second unknown",
            "write vault://default/sys/seal unknown",
            "write vault://default/sys/step-down unknown",
        ]
    );
}

#[test]
fn response_replaces_its_request_in_either_order() {
    let request = parsed(VAULT).remove(5);
    let response = with(
        request.clone(),
        json!({ "type": "response", "time": "2027-01-04T01:06:35Z" }),
    );

    for pair in [[&request, &response], [&response, &request]] {
        assert_eq!(
            accesses(lines(pair)),
            ["delete vault://default/sys/audit/second"]
        );
    }
}

#[test]
fn only_versions_of_a_secret_are_destroyed() {
    let destroy = |mount: &str, path: &str, data: Value| {
        let mut record = parsed(VAULT).remove(1);
        let change =
            json!({ "mount_point": mount, "path": format!("{mount}{path}"), "data": data });
        record["request"] = with(record["request"].take(), change);
        record
    };
    let records = [
        destroy("team/kv/", "destroy/a", json!({ "versions": [1] })),
        destroy("secret/", "delete/a", json!({ "versions": [1] })),
        destroy("secret/", "undelete/a", json!({ "versions": [1] })),
        destroy("secret/", "data/destroy/a", json!({ "versions": [1] })),
        destroy("old/", "destroy/a", json!({ "password": "a" })),
    ];
    assert_eq!(
        verbs(records),
        ["delete", "delete", "write", "write", "write"]
    );
}

#[test]
fn source_of_an_s3_copy_is_read() {
    let copy = |source: &str, listed: &[&str]| {
        let arns = listed
            .iter()
            .map(|it| json!({ "ARN": format!("arn:aws:s3:::{it}") }));
        let record = cloudtrail(
            "s3",
            "CopyObject",
            json!({
                "requestParameters": { "bucketName": "to", "key": "a", "x-amz-copy-source": source },
                "resources": Vec::from_iter(arns),
            }),
        );
        accesses(record).join(", ").replace("arn:aws:s3:::", "")
    };

    assert_eq!(
        copy("from/b", &["to", "to/a", "from", "from/b"]),
        "read from/b, write to/a"
    );
    assert_eq!(
        copy("/from/b%20c?versionId=1", &["to", "to/a"]),
        "write to/a, read from/b c"
    );
    assert_eq!(
        copy("to/a/old", &["to", "to/a", "to/a/old"]),
        "write to/a, read to/a/old"
    );
    assert_eq!(copy("to/a", &["to", "to/a"]), "write to/a");
}

fn aws(call: &str, request: &Value, response: &Value) -> Value {
    let (service, operation) = call.split_once(':').unwrap();
    let members = json!({ "requestParameters": request, "responseElements": response });
    cloudtrail(service, operation, members)
}

#[test]
fn cloudtrail_change_names_its_resource() {
    let instances =
        json!({ "instancesSet": { "items": [{ "instanceId": "i-2" }, { "instanceId": "i-1" }] } });
    let cases = json!([
        ["lambda:DeleteFunction20150331", { "functionName": "bill" }, null, "delete aws://lambda/bill"],
        ["lambda:UpdateFunctionCode20150331v2", { "functionName": "bill", "dryRun": true }, null,
            "read api://lambda.amazonaws.com/UpdateFunctionCode20150331v2"],
        ["rds:DeleteDBInstance", { "dBInstanceIdentifier": "db", "finalDBSnapshotIdentifier": "last" }, null,
            "delete aws://rds/db"],
        ["rds:CopyDBSnapshot", { "sourceDBSnapshotIdentifier": "a", "targetDBSnapshotIdentifier": "b" }, null,
            "write aws://rds/b, read aws://rds/a"],
        ["ec2:TerminateInstances", instances, instances, "delete aws://ec2/i-1, delete aws://ec2/i-2"],
        ["ec2:CreateSnapshot", { "volumeId": "vol-1" }, { "snapshotId": "snap-1", "volumeId": "vol-1" },
            "write aws://ec2/snap-1"],
        ["ec2:CreateTags", { "resourcesSet": { "items": [{ "resourceId": "i-1" }] } }, null, "write aws://ec2/i-1"],
        ["iam:AttachRolePolicy", { "policyArn": "arn:aws:iam::aws:policy/Admin", "roleName": "ci" }, null,
            "write aws://iam/ci"],
        ["iam:DeleteRolePolicy", { "roleName": "ci", "policyName": "logs" }, null, "delete aws://iam/logs"],
        ["iam:DeleteRolePermissionsBoundary", { "roleName": "ci" }, null,
            "delete api://iam.amazonaws.com/DeleteRolePermissionsBoundary"],
        ["sns:DeleteTopic", { "topicArn": "arn:aws:sns:eu-west-1:1:news" }, null, "delete arn:aws:sns:eu-west-1:1:news"],
        ["cloudtrail:StopLogging", { "name": "main" }, null, "write aws://cloudtrail/main"],
    ]);

    for case in cases.as_array().unwrap() {
        let record = aws(case[0].as_str().unwrap(), &case[1], &case[2]);
        assert_eq!(accesses(record).join(", "), case[3]);
    }
}

#[test]
fn no_secret_person_or_free_text_names_a_resource() {
    let cases = json!([
        ["iam:DeleteAccessKey", { "accessKeyId": "PRIVATE" }],
        ["iam:AttachUserPolicy", { "userName": "PRIVATE" }],
        ["appsync:DeleteApiKey", { "id": "PRIVATE" }],
        ["organizations:CreateAccount", { "accountName": "PRIVATE" }],
        ["ssm:TerminateSession", { "sessionId": "PRIVATE" }],
        ["dynamodb:PutItem", { "item": { "itemId": "PRIVATE" } }],
        ["chime:UpdateSettings", { "displayName": "PRIVATE" }],
        ["support:CreateCase", { "caseName": "call PRIVATE today" }],
        ["ecs:CreateService", { "serviceName": "https://a:PRIVATE@host" }],
        ["ec2:CreateThing", { "thing": "PRIVATE", "paid": "PRIVATE" }],
    ]);
    let cases = cases.as_array().unwrap().iter();
    let records = cases.map(|it| aws(it[0].as_str().unwrap(), &it[1], &Value::Null));
    let failed = cloudtrail(
        "lambda",
        "DeleteFunction",
        json!({
            "errorCode": "ValidationException", "requestParameters": { "functionName": "PRIVATE" },
        }),
    );

    let output = read_path(
        &Files::new().write("log", lines(records.chain([failed]))),
        "",
    );
    let events = lines(&output.events);
    assert_eq!(output.events.len(), 11);
    assert!(
        !events.contains("PRIVATE") && events.contains("aws://iam/user/"),
        "{events}"
    );
}

/// Otherwise a log that an earlier release imported would count twice.
#[test]
fn events_keep_their_released_ids() {
    let records = [
        parsed(KUBERNETES).remove(2),
        parsed(VAULT).remove(1),
        aws(
            "lambda:DeleteFunction20150331",
            &json!({ "functionName": "bill" }),
            &Value::Null,
        ),
    ];
    let ids = |event: &Value| json!([event["event_id"], event["session"]["session_id"]]);

    let found: Value = read(lines(records)).events.iter().map(ids).collect();
    assert_eq!(
        found,
        json!([
            [
                "01a2de3e22077ca393bcf33e7e3d9c11",
                "target-3e4531a3f4ff6c2afe46f42f"
            ],
            [
                "01a2de3b9bd27428867da222bc95fc31",
                "target-51af8ac1d71a1a0808b0c902"
            ],
            [
                "019ca8d72d007aa6a9543d1fee7ad591",
                "target-548918f142a211e83ba3741c"
            ],
        ])
    );
}
