//! Access tokens: what they say, and which calls get one. Another library checks each as a target
//! would.

mod proxy;
mod shells;
mod slow;

use std::{fs, time::Duration};

use jsonwebtoken::{DecodingKey, Validation, jwk::JwkSet};
use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{AuditFile, Kit, Relay, eventually, files, inputs::RULES, prelude::*};
use proofline_proto::v1::Vantage;
use serde_json::{Value, json};

use super::with;

const ISSUER: &str = "https://relay.acme.example/issuers/acme";
const KEYS: &str = "/issuers/acme/jwks.json";

const OBSERVING_RULE: &str = r#"
@id("exports") @containment("deny") @severity("high") @mode("observe")
forbid(principal, action in Action::"intent", resource) when { context.tool == "export" };
"#;

fn tool_map(scope: &str) -> String {
    let token = format!(
        "token = {{ audience = 'vault', scopes = ['{scope}', 'audit'], agents = ['agent-1'] }}"
    );
    let resource = "resource = [{ uri = 'orders:{arguments.customer}', optional = true }]";

    let tools = ["read_orders", "refund", "drop", "export", "pay_all"];
    let own = tools.map(|tool| format!("[tool.{tool}]\ntier = 'read'\n{resource}\n{token}\n"));
    own.concat() + &format!("[server.crm.tool.find]\n{token}\n[tool.lookup]\n")
}

/// A ledger whose tool map gives tokens, and relays with registered keys.
struct Site {
    relays: Vec<Relay>,
    kit: Kit,
}

impl Site {
    /// `lines` are for each relay's tenant.
    fn start(names: &[&str], lines: &str) -> Self {
        let mut site = Self {
            relays: Vec::new(),
            kit: Kit::start(),
        };
        let rules = site
            .kit
            .write("rules.cedar", &format!("{RULES}{OBSERVING_RULE}"));
        site.activate(&[&rules], "orders:read");

        for name in names {
            let lines = format!("tools = ['log:shop']\ntoken_key = '../{name}.pem'\n{lines}");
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

    fn activate(&self, rules: &[&str], scope: &str) {
        let map = self.kit.write("shop.toml", &tool_map(scope));
        self.kit.activate(&[rules, &["--tools", &map]].concat());
        self.kit.publish();
    }

    /// Makes and registers a key, and returns its id.
    fn add_key(&self, collector: &str, file: &str, options: &[&str]) -> String {
        let file = self.kit.path(file);
        let generate = [&["access", "token-key", "generate", &file], options].concat();
        let key = self.kit.json(&generate);

        self.kit.sign_as_registrars(&[
            "access",
            "token-key",
            "register",
            key["public_file"].as_str().unwrap(),
            "--collector",
            collector,
            "--tenant",
            TENANT,
            "--issuer",
            ISSUER,
        ]);
        self.kit.publish();
        key["key_id"].as_str().unwrap().to_owned()
    }

    async fn ask(&self, relay: usize, members: &Value) -> Value {
        let request = json!({ "session": "s", "tool": "read_orders", "arguments": { "customer": 7 }, "timeout_ms": 30_000 });
        self.relays[relay]
            .call("POST", "/v1/ask", &with(request, members))
            .await
            .1
    }

    async fn key_set(&self, relay: usize) -> JwkSet {
        let (status, keys) = self.relays[relay].call("GET", KEYS, &Value::Null).await;
        assert_eq!(status, 200, "{keys}");
        serde_json::from_value(keys).unwrap()
    }

    /// Returns the claims of an answer's token, checked with the keys that the first relay serves.
    async fn claims(&self, answer: &Value) -> Value {
        let token = answer["token"]
            .as_str()
            .unwrap_or_else(|| panic!("no token: {answer}"));
        verify(token, &self.key_set(0).await).unwrap()
    }

    /// Returns the ids of the tokens that the log grants, each once for each of its entries.
    fn granted(&self) -> Vec<String> {
        let decisions = self
            .kit
            .entries()
            .into_iter()
            .filter_map(|core| core.decision);
        decisions
            .filter_map(|decision| Some(decision.granted_token()?.token_id.clone()))
            .collect()
    }
}

fn key_id(token: &Value) -> String {
    let header = jsonwebtoken::decode_header(token.as_str().unwrap());
    header.unwrap().kid.unwrap()
}

/// The kit's clock may be ahead, so the tests check the times themselves.
fn verify(token: &str, keys: &JwkSet) -> Option<Value> {
    verify_as("at+jwt", token, keys)
}

fn verify_as(token_type: &str, token: &str, keys: &JwkSet) -> Option<Value> {
    let header = jsonwebtoken::decode_header(token).unwrap();
    assert_eq!(header.typ.as_deref(), Some(token_type));
    let key = DecodingKey::from_jwk(keys.find(&header.kid?)?).unwrap();

    let mut validation = Validation::new(header.alg);
    validation.set_issuer(&[ISSUER]);
    validation.set_audience(&["vault"]);
    Some(
        jsonwebtoken::decode(token, &key, &validation)
            .unwrap()
            .claims,
    )
}

#[track_caller]
fn assert_no_token(answer: &Value, why: &str) {
    let error = answer["token_error"].as_str().unwrap_or_default();
    assert!(
        answer["go"] == true && answer["token"].is_null() && error.contains(why),
        "{answer}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn token_says_what_its_entry_says() {
    let site = Site::start(&["relay"], "");
    site.kit
        .sign("alice", &["agent", "purpose", "declare", "billing"]);

    // The sub-agent has its purpose from its parent.
    let parent = json!({ "tool": "lookup", "subject": "00u1", "purpose": "billing" });
    assert_eq!(site.ask(0, &parent).await.get("token"), None);
    let claimed = json!({ "credential_id": "own", "audience": "bank", "scopes": ["all"] });
    let child = json!({ "session": "s/child", "parent_session": "s", "credential": claimed });
    let answer = site.ask(0, &child).await;

    let claims = site.claims(&answer).await;
    let entries = site.kit.entries();
    let entry = entries
        .iter()
        .find(|core| answer["index"].as_str() == Some(&core.index.to_string()));
    let issued_s = entry.unwrap().committed_unix_ns / 1_000_000_000;
    let expected = json!({
        "iss": ISSUER, "aud": "vault", "scope": "orders:read audit", "jti": site.granted()[0],
        "iat": issued_s, "exp": issued_s + 60,
        "sub": "00u1", "client_id": "agent-1", "act": { "sub": "agent-1" },
        "proofline_tenant": TENANT, "proofline_session": "s/child", "proofline_purpose": "billing",
        "proofline_tool": "read_orders", "proofline_targets": ["orders:7"], "proofline_entry": answer["index"],
    });
    assert_eq!(claims, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_allow_under_enforced_rules_yields_a_token() {
    let site = Site::start(&["relay"], "");

    for tool in ["drop", "refund", "pay_all"] {
        let answer = site.ask(0, &json!({ "id": tool, "tool": tool })).await;
        assert!(
            answer["go"] == false && answer.get("token").is_none(),
            "{answer}"
        );
    }
    for (members, why) in [
        (json!({ "tool": "export" }), "only observes"),
        (
            json!({ "session": "t", "agent": "agent-2" }),
            "\"agent-2\" no token",
        ),
        (json!({ "server": "crm", "tool": "find" }), "HTTP proxy"),
    ] {
        assert_no_token(&site.ask(0, &members).await, why);
    }
    assert_eq!(site.granted(), [""; 0]);

    // The minute begins with the verdict after the approval.
    let held = site
        .ask(0, &json!({ "id": "refund", "tool": "refund" }))
        .await;
    site.kit.approve(&held);
    let (_, allowed) = site.relays[0]
        .call("GET", "/v1/ask/refund?wait_s=30", &Value::Null)
        .await;
    assert_eq!(
        site.claims(&allowed).await["proofline_entry"],
        allowed["index"]
    );
    assert_ne!(allowed["index"], held["index"]);

    let observing = site.kit.write("observing.cedar", OBSERVING_RULE);
    site.activate(&[&observing], "orders:read");
    assert_no_token(&site.ask(0, &json!({})).await, "no rule in force");
    assert_eq!(site.granted().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_map_ends_the_old_access_at_once() {
    let site = Site::start(&["relay"], "");
    let rules = site.kit.write("other.cedar", RULES);

    site.activate(&[&rules], "orders:read");
    site.claims(&site.ask(0, &json!({})).await).await;

    site.activate(&[&rules], "orders:list");
    eventually("the relay has the new map", async || {
        let answer = site.ask(0, &json!({})).await;
        if answer["token"].is_null() {
            assert_no_token(&answer, "tool maps have changed");
            return false;
        }
        assert_eq!(site.claims(&answer).await["scope"], "orders:list audit");
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn map_chooses_the_type_and_adds_claims() {
    let site = Site::start(&["relay"], "");
    let further = "type = 'JWT', claims = { 'https://aws.amazon.com/source_identity' = '{jti}', \
                   authorization_details = [{ type = 'orders', locations = '{proofline_targets}' }] }";
    let map = tool_map("read").replace("audience", &format!("{further}, audience"));
    site.kit
        .activate(&["proofline", "--tools", &site.kit.write("shop.toml", &map)]);
    site.kit.publish();
    eventually("the relay has the new map", async || {
        site.ask(0, &json!({})).await["token"].is_string()
    })
    .await;

    // The second answer is that to a retry.
    for _ in 0..2 {
        let answer = site.ask(0, &json!({ "id": "once", "session": "t" })).await;
        let token = answer["token"].as_str().unwrap();
        let claims = verify_as("JWT", token, &site.key_set(0).await).unwrap();

        assert_eq!(
            claims["https://aws.amazon.com/source_identity"],
            *site.granted().last().unwrap()
        );
        assert_eq!(
            claims["authorization_details"],
            json!([{ "type": "orders", "locations": ["orders:7"] }])
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hooks_local_maps_and_outages_yield_no_token() {
    let mut site = Site::start(&["relay"], "when_away = ['read_orders']");

    for (id, is_self_test) in [("call", false), ("test", true)] {
        let hook = json!({
            "hook_event_name": "PreToolUse", "session_id": "hooked", "tool_use_id": id,
            "tool_name": "read_orders", "tool_input": { "customer": 7 }, "proofline_self_test": is_self_test,
        });
        let (status, answer) = site.relays[0]
            .call("POST", "/v1/hooks/claude-code", &hook)
            .await;
        assert!(
            status == 200 && !answer.to_string().contains("eyJ"),
            "{answer}"
        );
    }
    assert_eq!(site.granted(), [""; 0]);

    let running = json!({ "id": "running", "timeout_ms": 1_000 });
    site.claims(&site.ask(0, &json!({ "id": "running" })).await)
        .await;
    site.relays[0]
        .health_until(|_, health| health["knows_stopped"] == true)
        .await;
    site.kit.stop_node();
    assert_refused(&site.ask(0, &running).await, "does not say");
    assert_no_token(
        &site.ask(0, &json!({ "timeout_ms": 300 })).await,
        "no verdict",
    );

    site.kit.start_node();
    site.relays[0].delivered().await;
    assert_eq!(site.granted().len(), 1);

    // A tool that only a local file describes.
    site.kit.write(
        "local.toml",
        &tool_map("all").replace("read_orders", "read_all"),
    );
    let config = fs::read_to_string(&site.relays[0].config).unwrap();
    let local = config.replace("'log:shop'", "'log:shop', '../local.toml'");
    fs::write(&site.relays[0].config, local).unwrap();
    site.relays[0].restart();
    assert_no_token(
        &site.ask(0, &json!({ "tool": "read_all" })).await,
        "not in the log",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn twenty_calls_pass_under_the_shipped_packs() {
    let site = Site::start(&["relay"], "");
    site.activate(&["proofline", "coding-agents"], "orders:read");

    for customer in 0..20 {
        let request = json!({ "session": "s", "tool": "read_orders", "arguments": { "customer": customer }, "credential": "own" });
        let answer = site.relays[0].run(request, &json!({ "open": 1 })).await;
        assert!(
            answer["token"].is_string() && answer.get("why").is_none(),
            "{answer}"
        );
        site.kit.advance(Duration::from_secs(25));
    }

    let next = json!({ "tool": "lookup" });
    assert_eq!(site.ask(0, &next).await["go"], true);
    let last = site
        .kit
        .entries()
        .into_iter()
        .rfind(|core| core.decision.is_some());
    assert_eq!(last.unwrap().decision.unwrap().credential_id, "own");
}

#[tokio::test(flavor = "multi_thread")]
async fn token_is_stored_nowhere_and_its_id_leads_to_the_prompt() {
    let site = Site::start(&["relay"], "content = 'all'");
    let prompt = json!({ "id": "q", "subject": "00u1", "prompt": "Which orders are open?" });
    let answer = site.ask(0, &prompt).await;
    let token = answer["token"].as_str().unwrap();
    let id = site.claims(&answer).await["jti"]
        .as_str()
        .unwrap()
        .to_owned();

    // A careless tool repeats it.
    let outcome =
        json!({ "status": "failed", "error_type": token, "result": format!("refused: {token}") });
    site.relays[0]
        .call("POST", "/v1/ask/q/outcome?wait=1", &outcome)
        .await;
    site.relays[0]
        .health_until(|_, health| health["content_waiting"] == 0)
        .await;

    let traced = site.kit.text(&[
        "lineage",
        "--credential",
        &id,
        "--direction",
        "up",
        "--tenant",
        TENANT,
    ]);
    for part in [
        "00u1",
        "intent declared",
        "outcome: failed",
        &format!("token {}", &id[..6]),
    ] {
        assert!(traced.contains(part), "no {part} in {traced}");
    }

    let session = site.kit.text(&["session", "show", "s", "--tenant", TENANT]);
    let explained = site
        .kit
        .text(&["review", "action", answer["index"].as_str().unwrap()]);
    for text in [&session, &explained] {
        assert!(text.contains(&id) && !text.contains("eyJ"), "{text}");
    }

    let path = site.kit.path("pack.zip");
    let audit = "audit --from 0 --tenant acme --sample 1 --seed tulip --out".split(' ');
    site.kit
        .text(&audit.chain([path.as_str()]).collect::<Vec<_>>());
    let pack = AuditFile::read(path.as_ref());
    assert_eq!(pack.table("sample", "token"), [id]);
    assert_ne!(pack.table("sample", "outcome_entry"), [""]);

    let signature = token.rsplit('.').next().unwrap().as_bytes();
    for file in files(&site.kit.plan().root) {
        let bytes = fs::read(&file).unwrap_or_default();
        let has_token = bytes
            .windows(signature.len())
            .any(|window| window == signature);
        assert!(!has_token, "{} has the token", file.display());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn own_tokens_admit_no_caller_and_sign_nobody_in() {
    let mut site = Site::start(&["relay"], "");
    let answer = site.ask(0, &json!({})).await;
    let token = answer["token"].as_str().unwrap();

    // An operator trusts the issuer by mistake.
    let keys = site
        .kit
        .write("keys.json", &json!(site.key_set(0).await).to_string());
    let trust = format!("issuer = '{ISSUER}'\naudience = 'vault'\nkeys = '{keys}'");
    let tables = format!(
        "[[caller]]\nname = 'mistake'\ntenant = 'acme'\nagents = ['agent-1']\n{trust}\n\
         claims = {{ proofline_tenant = 'acme' }}\n[[identity]]\n{trust}\n"
    );
    let relay = &mut site.relays[0];
    fs::write(
        &relay.config,
        fs::read_to_string(&relay.config).unwrap() + &tables,
    )
    .unwrap();
    relay.restart();

    let team = site.kit.plan_relay(RelaySettings {
        name: "identity-team",
        vantage: Vantage::IdpObserved,
        ..Default::default()
    });
    let config = fs::read_to_string(&team.config).unwrap();
    fs::write(&team.config, format!("{config}[[identity]]\n{trust}\n")).unwrap();
    let team = Relay::start(team);

    let request = json!({ "session": "t", "tool": "lookup" });
    let bearer = format!("Authorization: Bearer {token}\r\n");
    let as_workload = with(request.clone(), &json!({ "workload_token": token }));
    let refusals = [
        relay.call_as("POST", "/v1/ask", &request, &bearer).await,
        relay.call("POST", "/v1/ask", &as_workload).await,
        team.call(
            "POST",
            "/v1/sign-in",
            &json!({ "session": "s", "token": token }),
        )
        .await,
    ];
    for (status, refusal) in refusals {
        let message = refusal["message"].as_str().unwrap();
        assert!(
            status / 100 == 4 && message.contains("signs nobody in"),
            "{refusal}"
        );
    }
}

#[test]
fn older_log_says_that_it_needs_the_upgrade() {
    let kit = Kit::with_apply_version(3);
    let (key, map) = (
        kit.path("key.pem"),
        kit.write("shop.toml", &tool_map("read")),
    );
    kit.json(&["access", "token-key", "generate", &key]);

    let public = format!("{key}.jwk");
    let commands: [&[&str]; 2] = [
        &[
            "rules",
            "activate",
            "proofline",
            "--tools",
            &map,
            "--reason",
            "a test",
        ],
        &[
            "access",
            "token-key",
            "register",
            &public,
            "--collector",
            "relay",
            "--tenant",
            TENANT,
            "--issuer",
            ISSUER,
        ],
    ];
    let (alice, bob) = (kit.signer("alice"), kit.signer("bob"));
    for command in commands {
        let refused = kit.proofline(&[command, &["--signer", &alice, "--signer", &bob]].concat());
        assert!(
            refused.exit_code != 0 && refused.stderr.contains("apply version 4"),
            "{refused:?}"
        );
    }
}

#[track_caller]
fn assert_refused(answer: &Value, why: &str) {
    assert!(
        answer["go"] == false
            && answer["token"].is_null()
            && answer["message"].to_string().contains(why),
        "{answer}"
    );
}
