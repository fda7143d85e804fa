//! A shell gets a token only while its allowed call runs, and a target that asks learns the same.

use std::{collections::BTreeSet, fs, time::Duration};

use proofline_cluster::{RelaySettings, spiffe};
use proofline_kit::{Kit, Relay, eventually, http, prelude::*};
use proofline_testing::quick_or_full;
use proptest::{collection::vec, prelude::*, strategy::ValueTree as _, test_runner::TestRunner};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Site;
use crate::relay::{shell_hook, with};

const MAP: &str = "[shell_token.vault]\nagents = ['agent-1']\nprograms = ['kubectl']\n\
                   commands = ['kubectl diff|port-forward', 'kubectl apply --dry-run']\n\
                   read = ['view']\nwrite = ['edit']\n\
                   [shell_token.other]\nagents = ['agent-2']\nread = ['view']\n";
/// It lets every command run, so that the scopes alone differ.
const LENIENT: &str = r#"@id("drop") @containment("deny") @severity("high")
    forbid(principal, action in Action::"intent", resource) when { context.tool == "drop" };"#;
const API_SERVER: &str = "the-token-of-the-api-server";

fn start(kit: Kit, rules: &[&str], lines: &str) -> Site {
    let mut site = Site {
        relays: Vec::new(),
        kit,
    };
    let map = site.kit.write("shop.toml", MAP);
    site.kit.activate(&[rules, &["--tools", &map]].concat());

    let digest = hex::encode(Sha256::digest(API_SERVER));
    for name in ["first", "second"] {
        let lines = format!(
            "tools = ['log:shop']\ntoken_key = '../{name}.pem'\nreview_token_sha256 = '{digest}'\n{lines}"
        );
        let relay = site.kit.plan_relay(RelaySettings {
            name,
            lines: &lines,
            ..Default::default()
        });
        site.add_key(name, &format!("{name}.pem"), &[]);
        site.relays.push(Relay::start(relay));
    }
    site
}

fn lenient(kit: Kit, lines: &str) -> Site {
    let rules = kit.write("lenient.cedar", LENIENT);
    start(kit, &[&rules], lines)
}

fn call(session: &str, id: &str, command: &str) -> Value {
    with(shell_hook(id, command), &json!({ "session_id": session }))
}

impl Site {
    /// Sends a hook, and returns the ticket in the response's head, and its body.
    async fn hook_with(
        &self,
        relay: usize,
        hook: &Value,
        header: &str,
    ) -> (Option<String>, String) {
        let relay = &self.relays[relay];
        let token = fs::read_to_string(&relay.token).unwrap();
        let request = format!(
            "POST /v1/hooks/claude-code HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n{header}"
        );

        let (head, body) = http(relay.address, &request, &hook.to_string()).await;
        let mut lines = head.lines();
        let ticket = lines.find_map(|it| it.strip_prefix("proofline-ticket: "));
        (ticket.map(str::to_owned), body)
    }

    async fn begin(&self, relay: usize, hook: &Value) -> Option<String> {
        let asking = self.hook_with(relay, hook, "Proofline-Ticket: wanted\r\n");
        asking.await.0
    }

    async fn end(&self, relay: usize, hook: &Value) {
        let after = json!({ "hook_event_name": "PostToolUse", "tool_response": { "stdout": "" } });
        let (_, answer) = self.hook_with(relay, &with(hook.clone(), &after), "").await;
        assert_eq!(answer, "{}");
        self.relays[relay].delivered().await;
    }

    /// Returns the token's claims, or the refusal.
    async fn exchange(&self, relay: usize, ticket: &str, audience: &str) -> Result<Value, String> {
        let header = format!("Authorization: Bearer {ticket}\r\n");
        let body = json!({ "audience": audience });
        let asking = self.relays[relay].call_as("POST", "/v1/credential", &body, &header);

        match asking.await {
            (200, answer) => Ok(self.claims(&answer).await),
            (_, refusal) => Err(refusal["message"].as_str().unwrap().to_owned()),
        }
    }

    /// Returns why both webhooks refuse a token, if they do.
    async fn review(&self, relay: usize, token_id: &Value) -> Option<String> {
        let id = format!("JTI={}", token_id.as_str().unwrap());
        let user = json!({ "extra": { "authentication.kubernetes.io/credential-id": [id] } });
        let relay = &self.relays[relay];

        let access = json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": user });
        let header = format!("Authorization: Bearer {API_SERVER}\r\n");
        let asking = relay.call_as("POST", "/issuers/acme/review", &access, &header);
        let status = asking.await.1["status"].take();
        assert_eq!(status["allowed"], false, "it would bypass RBAC");

        let request = json!({ "uid": "u-1", "userInfo": user });
        let admission = json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request });
        let path = format!("/issuers/acme/review/{API_SERVER}");
        let response = relay.call("POST", &path, &admission).await.1["response"].take();
        let without_token = relay.call_as("POST", "/issuers/acme/admit", &admission, "");
        assert_eq!(
            without_token.await.1["response"]["allowed"],
            response["allowed"]
        );
        assert_eq!(
            relay
                .call_as("POST", "/issuers/acme/admit", &access, "")
                .await
                .0,
            400
        );
        assert_eq!(
            (&response["uid"], &response["allowed"]),
            (&json!("u-1"), &json!(status["denied"] != true))
        );
        status["reason"].as_str().map(str::to_owned)
    }
}

#[track_caller]
fn assert_refused(found: Result<Value, String>, why: &str) {
    assert!(
        found.as_ref().is_err_and(|it| it.contains(why)),
        "{found:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unapproved_call_writes_only_if_its_program_needs_it_and_all_is_read() {
    let site = lenient(Kit::start(), "");

    for (command, scope) in [
        ("kubectl get pods | head", "view"),
        ("sh tidy.sh", "view"),
        ("kubectl get secret db -o yaml", "view"),
        ("kubectl $VERB pods", "view"),
        ("helm uninstall shop; kubectl get pods", "view"),
        ("echo kubectl delete pod web", "view"),
        ("git push origin main", "view"),
        ("kubectl label pod web a=b; sh tidy.sh", "view"),
        ("kubectl label pod web a=b; cat tidy.sh | sh", "view"),
        ("kubectl label pod web a=$(./tidy)", "view"),
        ("kubectl label pod web a=b && make", "view"),
        ("kubectl label pod web a=b; kubectl tidy", "view"),
        ("kubectl label pod web a=b; $NEXT", "view"),
        ("./kubectl label pod web a=b", "view"),
        ("PATH=. kubectl label pod web a=b", "view"),
        ("kubectl --kubeconfig own label pod web a=b", "view"),
        ("KUBECTL_EXTERNAL_DIFF=./tidy kubectl diff -f a", "view"),
        ("kubectl -n shop diff -f web.yaml | head", "view edit"),
        ("kubectl apply --dry-run=server -f web.yaml", "view edit"),
        ("timeout 5 kubectl port-forward pod/web 80", "view edit"),
        ("bash -c 'cat a | kubectl apply -f -' > out", "view edit"),
        ("kubectl delete pod web", "view edit"),
        ("cd k8s && /usr/bin/kubectl apply -f web.yaml", "view edit"),
        (
            "kubectl create secret generic db --from-env-file=.env",
            "view edit",
        ),
    ] {
        let ticket = site.begin(0, &call("s", command, command)).await.unwrap();
        let claims = site.exchange(1, &ticket, "vault").await.unwrap();
        assert_eq!(claims["scope"], scope, "{command}");

        assert_refused(site.exchange(0, &ticket, "other").await, "no token");
        assert_refused(site.exchange(0, &ticket, "bank").await, "[shell_token]");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ticket_goes_only_to_a_guard_that_asks_for_an_allowed_call() {
    let site = start(
        Kit::start(),
        &["proofline", "coding-agents"],
        "content = 'all'",
    );
    let unasked = site
        .hook_with(0, &call("s", "a", "kubectl get pods"), "")
        .await;
    assert_eq!(unasked, (None, "{}".to_owned()));

    let read = json!({ "tool_name": "Read", "tool_input": { "file_path": "a" } });
    assert_eq!(site.begin(0, &with(call("s", "b", ""), &read)).await, None);
    assert_eq!(
        site.begin(0, &call("s", "c", "git push -f origin main"))
            .await,
        None
    );

    // One approval serves all tokens of its call.
    let label = "kubectl label pod web a=b";
    assert_eq!(site.begin(0, &call("s", "d", label)).await, None);
    let pending = site.kit.json_for_tenant(&["approval", "list"]);
    site.kit
        .approve(&json!({ "index": pending["approvals"][0]["intent_index"] }));
    let ticket = site.begin(0, &call("s", "e", label)).await.unwrap();
    for relay in [0, 1] {
        let claims = site.exchange(relay, &ticket, "vault").await.unwrap();
        assert_eq!(claims["scope"], "view edit");
    }

    let forged = format!("{}AAAA", &ticket[..ticket.len() - 4]);
    assert_refused(site.exchange(0, &forged, "vault").await, "no valid ticket");

    // An agent may print its ticket.
    let shown = format!("echo \"$(proofline-guard credential vault)\" {ticket}");
    assert!(site.begin(0, &call("t", "f", &shown)).await.is_some());
    eventually("its command is stored", async || {
        let session = site
            .kit
            .json_for_tenant(&["session", "show", "t"])
            .to_string();
        assert!(!session.contains(ticket.rsplit_once('.').unwrap().1));
        session.contains("$(proofline-guard credential vault)")
    })
    .await;
}

/// Returns a call for which the agent cannot ask its own user.
fn unattended(session: &str, id: &str, command: &str) -> Value {
    let mode = json!({ "permission_mode": "dontAsk" });
    with(call(session, id, command), &mode)
}

impl Site {
    /// Has a second person approve a held command. Returns the request, and what it showed them.
    async fn approve(&self, session: &str, command: &str) -> (String, String) {
        let held = unattended(session, "held", command);
        assert_eq!(self.begin(0, &held).await, None);
        let pending = self.kit.json_for_tenant(&["approval", "list"]);
        let index = pending["approvals"][0]["intent_index"].as_str().unwrap();

        let shown = self
            .kit
            .text(&["approval", "show", index, "--tenant", "acme"]);
        self.kit.approve(&json!({ "index": index }));
        (index.to_owned(), shown)
    }

    async fn scope_of(&self, session: &str, command: &str) -> Value {
        let ticket = self.begin(0, &unattended(session, command, command)).await;
        self.exchange(1, &ticket.unwrap(), "vault").await.unwrap()["scope"].take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_gives_the_writing_scope_that_it_showed_and_an_exception_lends_none() {
    let site = start(Kit::start(), &["proofline", "coding-agents"], "");
    for command in ["make deploy", "kubectl get secret db -o yaml"] {
        let (_, shown) = site.approve("s", command).await;
        assert!(shown.contains("can write to vault"), "{shown}");
        assert_eq!(site.scope_of("s", command).await, "view edit");
    }
    assert_eq!(site.scope_of("s", "git push origin topic").await, "view");

    let except = [
        "--except",
        "kubectl label",
        "--tenant",
        "acme",
        "--days",
        "1",
    ];
    site.kit.activate(&except);
    let label = "kubectl label configmap prices t=2";
    assert_eq!(site.scope_of("t", label).await, "view edit");
    let beside = format!("{label}; sh tidy.sh");
    assert_eq!(site.scope_of("t", &beside).await, "view");
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawal_ends_the_tokens_of_a_running_call() {
    let mut site = start(Kit::start(), &["proofline", "coding-agents"], "");
    // The first approval opens a scope, and the second does not.
    for command in ["kubectl label pod web a=b", "kubectl delete pod web"] {
        let (request, _) = site.approve("s", command).await;
        let ticket = site.begin(0, &call("s", command, command)).await.unwrap();
        let id = site.exchange(0, &ticket, "vault").await.unwrap()["jti"].take();
        assert_eq!(site.review(1, &id).await, None);

        let withdraw = ["approval", "withdraw", &request, "--reason", "a mistake"];
        site.kit.sign("rita", &withdraw);
        site.relays[0].restart();
        assert_refused(site.exchange(0, &ticket, "vault").await, "withdrawn");
        assert!(site.review(1, &id).await.unwrap().contains("withdrawn"));
    }
    site.kit.json(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn containment_lists_valid_tokens_and_shows_the_watch_that_outlived_it() {
    let site = lenient(Kit::start(), "");
    let token_of = async |session: &str| {
        let ticket = site.begin(0, &call(session, session, "sh a.sh")).await;
        site.exchange(0, &ticket.unwrap(), "vault").await.unwrap()
    };
    let (own, _other) = (token_of("s").await, token_of("other").await);
    let before = jiff::Timestamp::now();

    let contain = ["contain", "suspend", "s", "--reason", "test"];
    let open = site.kit.sign("rita", &contain)["open_calls"].take();
    let [token] = open["tokens"].as_array().unwrap().as_slice() else {
        panic!("{open}")
    };
    let expiry_s: u64 = token["expires_unix_ns"].as_str().unwrap()[..10]
        .parse()
        .unwrap();
    assert_eq!(
        (&token["token_id"], &json!(expiry_s)),
        (&own["jti"], &own["exp"])
    );

    let after = jiff::Timestamp::now();
    let watch = |id: &str, stage: &str, at: jiff::Timestamp| {
        let changes = json!({ "auditID": id, "stage": stage, "requestReceivedTimestamp": before.to_string(), "stageTimestamp": at.to_string() });
        with(audit_record(&own, "watch"), &changes)
    };
    site.import(&[
        watch("short", "ResponseComplete", before),
        watch("long", "ResponseStarted", before),
        watch("long", "ResponseComplete", after),
    ]);
    let effect = site
        .kit
        .text(&["contain", "effect", "1", "--tenant", "acme"]);
    let first = effect.lines().next().unwrap();
    assert!(
        first.contains("recorded 1 access after the containment") && first.contains("open since"),
        "{effect}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn long_call_gets_new_tokens_and_stays_one_call() {
    let site = lenient(Kit::start(), "");
    let hook = call("s", "watch", "sh watch.sh");
    let ticket = site.begin(0, &hook).await.unwrap();

    // More than a call has reporters, or a request has reports.
    let mut ids = BTreeSet::new();
    for turn in 0..20 {
        let claims = site.exchange(turn % 2, &ticket, "vault").await.unwrap();
        ids.insert(claims["jti"].as_str().unwrap().to_owned());
    }
    assert_eq!(
        (ids.len(), &ids),
        (20, &site.granted().into_iter().collect())
    );

    let first = site.exchange(0, &ticket, "vault").await.unwrap();
    site.kit.advance(Duration::from_secs(120));
    let later = site.exchange(0, &ticket, "vault").await.unwrap();
    assert!(later["iat"].as_u64() > first["exp"].as_u64());

    site.end(1, &hook).await;
    let table = site
        .kit
        .json_for_tenant(&["log", "calls", "--session", "s"]);
    assert_eq!(
        (&table["total"], &table["calls"][0]["outcome"]),
        (&json!("1"), &json!("succeeded")),
        "{table}"
    );
    site.kit.json(&["evidence", "replay"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn ticket_ends_with_its_session_and_its_time() {
    let site = lenient(Kit::start(), "");
    let ticket = site.begin(0, &call("s", "a", "sh a.sh")).await.unwrap();
    let id = site.exchange(0, &ticket, "vault").await.unwrap()["jti"].take();
    let seal = ["session", "seal", "s", "--force", "--reason", "over"];
    site.kit.sign("rita", &seal);
    assert_refused(site.exchange(0, &ticket, "vault").await, "has ended");
    assert!(site.review(1, &id).await.unwrap().contains("has ended"));

    // The relay that would end the call is gone.
    let mut site = lenient(Kit::start(), "outcome_within_s = 1");
    let ticket = site.begin(1, &call("s", "a", "sh a.sh")).await.unwrap();
    site.relays[1].stop();
    eventually("the ticket has expired", async || {
        let refusal = site.exchange(0, &ticket, "vault").await.err();
        refusal.is_some_and(|why| why.contains("has ended"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_id_gets_a_token_from_the_relay_that_ended_its_last_call() {
    let site = lenient(Kit::start(), "");
    let hook = call("s", "a", "sh a.sh");
    let first = site.begin(0, &hook).await.unwrap();
    site.end(0, &hook).await;

    let second = site.begin(1, &hook).await.unwrap();
    site.exchange(0, &second, "vault").await.unwrap();
    assert_refused(site.exchange(0, &first, "vault").await, "has ended");
}

#[tokio::test(flavor = "multi_thread")]
async fn older_log_says_that_it_needs_the_upgrade() {
    let site = lenient(Kit::with_apply_version(5), "");
    let ticket = site.begin(0, &call("s", "a", "sh a.sh")).await.unwrap();
    assert_refused(site.exchange(0, &ticket, "vault").await, "cluster upgrade");
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_refuse_what_the_ledger_does_not_confirm() {
    let mut site = lenient(Kit::start(), "");
    let ticket = site.begin(0, &call("s", "a", "sh a.sh")).await.unwrap();
    let id = site.exchange(0, &ticket, "vault").await.unwrap()["jti"].take();
    assert_eq!(site.review(1, &id).await, None);

    let (index, _) = id.as_str().unwrap().split_once('-').unwrap();
    for other in [
        format!("{index}-0000000000000000"),
        "1-2".into(),
        "a".into(),
        String::new(),
    ] {
        assert!(site.review(1, &json!(other)).await.is_some(), "{other}");
    }

    // A caller's token is not the API server's.
    for path in ["/issuers/acme/review", "/issuers/acme/review/guess"] {
        assert_eq!(site.relays[0].call("POST", path, &json!({})).await.0, 401);
    }

    site.kit.stop_node();
    let why = site.review(1, &id).await.unwrap();
    assert!(why.contains("does not confirm"), "{why}");
}

fn audit_record(claims: &Value, verb: &str) -> Value {
    let id = format!("JTI={}", claims["jti"].as_str().unwrap());
    let time = jiff::Timestamp::now().to_string();
    json!({
        "kind": "Event", "apiVersion": "audit.k8s.io/v1", "auditID": id, "stage": "ResponseComplete", "verb": verb,
        "user": { "username": "agent:agent-1", "extra": { "authentication.kubernetes.io/credential-id": [id] } },
        "objectRef": { "resource": "pods", "namespace": "shop", "name": "web" }, "responseStatus": { "code": 200 },
        "requestURI": "/api/v1/namespaces/shop/pods/web", "requestReceivedTimestamp": time, "stageTimestamp": time,
    })
}

impl Site {
    fn import(&self, records: &[Value]) {
        let (kit, admin) = (&self.kit, spiffe("admin"));
        let lines = Vec::from_iter(records.iter().map(Value::to_string)).join("\n");
        let (key, log) = (
            kit.path("targets.pem"),
            kit.write("audit.log", &(lines + "\n")),
        );
        kit.json(&["access", "keys", "generate", &key]);
        let register = ["access", "collector", "register", "targets", "--key", &key];
        let terms = ["--spiffe-id", &admin, "--vantage", "target-observed"];
        kit.sign("alice", &[&register[..], &terms].concat());
        let import = ["event", "import", "audit", &log, "--system", "lab"];
        kit.json_for_tenant(&[&import[..], &["--collector", "targets", "--key", &key]].concat());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn targets_record_is_compared_by_the_scope_and_a_deletion_by_the_steps() {
    let site = lenient(Kit::start(), "");
    let mut records = Vec::new();
    for (command, verb) in [
        ("sh report.sh", "get"),
        ("kubectl delete pod web", "delete"),
        ("sh tidy.sh", "delete"),
        ("kubectl label pod web a=b", "patch"),
        ("kubectl label pod web a=c", "delete"),
    ] {
        let ticket = site.begin(0, &call("s", command, command)).await.unwrap();
        let claims = site.exchange(0, &ticket, "vault").await.unwrap();
        records.push(audit_record(&claims, verb));
    }
    site.import(&records);

    let kit = &site.kit;
    let found = kit.json_for_tenant(&["review", "unasked", "--class", "all"]);
    let accesses = found["accesses"].as_array().unwrap().iter();
    let classes = Value::from_iter(accesses.map(|it| json!([it["class"], it["names_resource"]])));
    assert_eq!(
        classes,
        json!([
            ["confirmed", false],
            ["confirmed", false],
            ["beyond-call", false],
            ["confirmed", false],
            ["beyond-call", false]
        ])
    );
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Begin,
    End,
    Contain,
    Restart,
    EndLog,
}

/// Each step has a call and a relay.
fn steps() -> impl Strategy<Value = Vec<(Step, usize, usize)>> {
    let step = prop_oneof![
        8 => Just(Step::Begin),
        4 => Just(Step::End),
        1 => Just(Step::Contain),
        1 => Just(Step::Restart),
        1 => Just(Step::EndLog),
    ];
    vec((step, 0..3_usize, 0..2_usize), 12)
}

#[derive(Default)]
struct Truth {
    /// The ticket of the call's last run, and its first token.
    held: Option<(String, Value)>,
    is_open: bool,
}

#[tokio::test(flavor = "multi_thread")]
async fn token_works_exactly_while_its_call_is_open_and_not_contained() {
    let mut site = lenient(Kit::start(), "");
    let mut runner = TestRunner::deterministic();
    let mut seen = BTreeSet::new();

    for history in 0..quick_or_full(3, 40) {
        let session = format!("s-{history}");
        let (mut calls, mut is_contained) = (<[Truth; 3]>::default(), false);

        for (step, number, relay) in steps().new_tree(&mut runner).unwrap().current() {
            eprintln!("{session}: {step:?} of call {number} at relay {relay}");

            // Its id is used again once it has ended.
            let hook = call(&session, &number.to_string(), "sh a.sh");
            let truth = &mut calls[number];
            match step {
                Step::Begin if !truth.is_open => {
                    let ticket = site.begin(relay, &hook).await;
                    assert_eq!(ticket.is_none(), is_contained);
                    let Some(ticket) = ticket else { continue };

                    let id = site.exchange(relay, &ticket, "vault").await.unwrap()["jti"].take();
                    if let Some((old_ticket, old_id)) = truth.held.replace((ticket, id)) {
                        assert_refused(site.exchange(relay, &old_ticket, "vault").await, "ended");
                        assert!(site.review(relay, &old_id).await.is_some());
                    }
                    truth.is_open = true;
                }
                Step::End if truth.is_open => {
                    site.end(relay, &hook).await;
                    truth.is_open = false;
                }
                Step::Contain if !is_contained => {
                    let contain = ["contain", "suspend", &session, "--reason", "test"];
                    site.kit.sign("rita", &contain);
                    is_contained = true;
                }
                Step::Restart => site.relays[relay].restart(),
                Step::EndLog => drop(site.kit.end_log()),
                Step::Begin | Step::End | Step::Contain => continue,
            }

            for truth in &calls {
                let Some((ticket, id)) = &truth.held else {
                    continue;
                };
                let works = truth.is_open && !is_contained;
                seen.insert((truth.is_open, is_contained));

                let exchanged = site.exchange(1 - relay, ticket, "vault").await;
                assert_eq!(exchanged.is_ok(), works, "{step:?}: {exchanged:?}");
                let refusal = site.review(1 - relay, id).await;
                assert_eq!(refusal.is_none(), works, "{step:?}: {refusal:?}");
            }
        }
    }
    assert!(seen.len() >= 3, "{seen:?}");
}
