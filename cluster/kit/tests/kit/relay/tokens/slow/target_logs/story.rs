//! A story at three targets. Each step states its class when it is played.

use std::{collections::BTreeMap, time::Duration};

use proofline_kit::prelude::*;
use proofline_util::clock::now_unix_ns;
use proofline_verifier::format_rfc3339;
use serde_json::{Value, json};

use super::Site;

#[derive(Clone, Copy, Debug)]
enum Target {
    Kubernetes,
    Vault,
    Aws,
}

const TARGETS: [Target; 3] = [Target::Kubernetes, Target::Vault, Target::Aws];

/// A credential for each target.
type Credentials = [String; 3];

pub(super) struct Story {
    pub(super) site: Site,
    pub(super) records: Vec<Value>,
    /// The class of each access, by its time.
    pub(super) truth: BTreeMap<String, String>,
}

impl Story {
    pub(super) async fn play() -> Self {
        let mut story = Self {
            site: Site::start(&["relay"], ""),
            records: Vec::new(),
            truth: BTreeMap::new(),
        };

        let unused =
            json!({ "session": "parent", "subject": "00u1", "arguments": { "customer": 0 } });
        story.token(&unused).await;
        let token = story
            .token(&json!({ "session": "child", "parent_session": "parent" }))
            .await;
        let held = story.log_in(&token, None);
        let token = story
            .token(&json!({ "session": "bystander", "subject": "00u2" }))
            .await;
        let of_bystander = story.log_in(&token, None);

        story.access(&held, "read", 7, "confirmed");
        story.access(&held, "delete", 7, "beyond-call");
        story.access(&held, "read", 8, "beyond-call");
        story.access(&held, "read", 9, "refused");
        let derived = story.derive(&held, &token);

        let denied = json!({ "session": "child", "tool": "drop", "arguments": { "customer": 8 } });
        assert_eq!(story.site.ask(0, &denied).await["verdict"], "deny");
        story.access(&derived, "read", 8, "after-denial");
        story.access(&of_bystander, "read", 8, "beyond-call");
        story.access(
            &TARGETS.map(|it| format!("standing-{it:?}")),
            "read",
            8,
            "never-asked",
        );

        let forged = story.log_in("5-0123456789abcdef", Some("unknown-token"));
        story.access(&forged, "read", 7, "unknown-token");

        story.sign("rita", "contain suspend parent --incident inc-1");
        story.access(&held, "read", 7, "after-containment");
        story.access(&derived, "read", 8, "after-containment");
        story.access(&of_bystander, "read", 7, "confirmed");

        story.sign("rita sam", "contain release 1");
        story.access(&held, "read", 7, "confirmed");

        story.sign("rita", "contain person 00u2");
        story.access(&of_bystander, "read", 7, "after-containment");
        story.access(&held, "read", 7, "confirmed");
        story
    }

    async fn token(&self, request: &Value) -> String {
        let answer = self.site.ask(0, request).await;
        self.site.claims(&answer).await["jti"]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// No access is within the clock skew of the command.
    fn sign(&self, operators: &str, line: &str) {
        let kit = &self.site.kit;
        let signers: String = operators
            .split(' ')
            .map(|it| format!(" --signer {}", kit.signer(it)))
            .collect();

        kit.advance(Duration::from_secs(70));
        super::json(kit, &format!("{line} --reason test{signers}"));
        kit.advance(Duration::from_secs(70));
    }

    fn log_in(&mut self, token: &str, class: Option<&str>) -> Credentials {
        let (vault, aws) = (format!("vault-of-{token}"), format!("key-of-{token}"));

        self.record(
            Target::Vault,
            &vault,
            class,
            json!({
                "request": { "operation": "update", "path": "auth/jwt/login", "mount_type": "jwt" },
                "response": { "auth": { "client_token": vault, "metadata": { "jti": token } } },
            }),
        );
        self.record(Target::Aws, "", class, json!({
            "eventName": "AssumeRoleWithWebIdentity",
            "userIdentity": { "type": "WebIdentityUser", "principalId": "00u1" },
            "responseElements": { "credentials": { "accessKeyId": aws }, "sourceIdentity": token },
        }));
        [token.to_owned(), vault, aws]
    }

    /// The new credentials claim to be of another token, wherever their creator can say so.
    fn derive(&mut self, parents: &Credentials, claimed: &str) -> Credentials {
        let children = parents.clone().map(|it| format!("child-of-{it}"));
        let requests = [
            json!({
                "verb": "create",
                "objectRef": { "resource": "serviceaccounts", "name": "helper", "subresource": "token" },
                "responseStatus": { "code": 201 },
                "annotations": { "authentication.kubernetes.io/issued-credential-id": children[0] },
            }),
            json!({
                "request": { "operation": "update", "path": "auth/token/create" },
                "response": { "auth": { "client_token": children[1], "metadata": { "jti": claimed } } },
            }),
            json!({
                "eventName": "AssumeRole",
                "requestParameters": { "roleArn": "arn:aws:iam::1:role/admin", "roleSessionName": claimed },
                "responseElements": { "credentials": { "accessKeyId": children[2] }, "sourceIdentity": claimed },
            }),
        ];

        for ((target, parent), request) in TARGETS.into_iter().zip(parents).zip(requests) {
            self.record(target, parent, Some("beyond-call"), request);
        }
        children
    }

    fn access(&mut self, credentials: &Credentials, verb: &str, customer: u8, class: &str) {
        let is_refused = class == "refused";
        let requests = [
            json!({
                "verb": verb.replace("read", "get"),
                "objectRef": { "resource": "orders", "name": customer.to_string() },
                "responseStatus": { "code": if is_refused { 403 } else { 200 } },
            }),
            json!({
                "request": { "operation": verb, "path": format!("orders/{customer}") },
                "error": is_refused.then_some("permission denied"),
            }),
            json!({
                "eventName": if verb == "read" { "GetObject" } else { "DeleteObject" },
                "resources": [{ "ARN": "arn:orders" }, { "ARN": format!("arn:orders/{customer}") }],
                "errorCode": is_refused.then_some("AccessDenied"),
            }),
        ];

        for ((target, credential), request) in TARGETS.into_iter().zip(credentials).zip(requests) {
            self.record(target, credential, Some(class), request);
        }
    }

    fn record(&mut self, target: Target, credential: &str, class: Option<&str>, members: Value) {
        // Odd nanoseconds, which no reader takes for a rounded time.
        let unix_ns = now_unix_ns() | 1;
        let time = format!(
            "{:.19}.{:09}Z",
            format_rfc3339(unix_ns),
            unix_ns % 1_000_000_000
        );

        let common = match target {
            Target::Kubernetes => json!({
                "auditID": "chosen-by-the-client",
                "requestReceivedTimestamp": time,
                "user": {
                    "username": "system:serviceaccount:shop:bot",
                    "extra": { "authentication.kubernetes.io/credential-id": [format!("JTI={credential}")] },
                },
            }),
            Target::Vault => {
                json!({ "type": "response", "time": time, "auth": { "client_token": credential } })
            }
            Target::Aws => json!({
                "eventID": time,
                "eventTime": time,
                "eventSource": "aws",
                "userIdentity": { "type": "AssumedRole", "accessKeyId": credential },
            }),
        };

        self.records.push(crate::relay::with(common, &members));
        self.truth
            .extend(class.map(|it| (unix_ns.to_string(), it.to_owned())));
    }
}
