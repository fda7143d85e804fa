//! Callers that a table admits by the claims in their tokens.

use std::fs;

use proofline_cluster::{RelaySettings, TENANT};
use proofline_kit::{Kit, Relay, eventually, inputs::span, prelude::*};
use proofline_proto::v1::{self, PrincipalKind, event::Body};
use prost::Message as _;
use serde_json::{Value, json};

use super::{
    CODING_MAPS, shell_hook,
    signing_in::{ISSUER, Provider},
    with,
};

const CI: &str = "https://ci.acme.example";
const CLUSTER: &str = "https://kubernetes.default.svc";
const ACCOUNT: &str = "system:serviceaccount:shop:billing";

struct Company {
    relay: Relay,
    kit: Kit,
    provider: Provider,
}

impl Company {
    fn start() -> Self {
        Self::on(Kit::start())
    }

    fn on(kit: Kit) -> Self {
        kit.activate(&["proofline", "coding-agents"]);
        let lines = format!("{CODING_MAPS}\ncontent = \"all\"");
        let relay = kit.plan_relay(RelaySettings {
            lines: &lines,
            ..Default::default()
        });

        let provider = Provider::new(7);
        provider.publish(&relay);
        let common = "tenant = 'acme'\naudience = 'proofline'\nkeys = 'keys.json'";
        let tables = format!(
            "[[caller]]\nname = 'staff'\n{common}\nissuer = '{ISSUER}'\nkind = 'person'\n\
             agents = ['claude-code', 'codex']\nclaims = {{ groups = ['engineering', 'data'] }}\n\
             [[caller]]\nname = 'ci'\n{common}\nissuer = '{CI}'\nagents = ['reviewer']\n\
             [caller.claims]\nrepository = 'acme/*'\nref_protected = true\n\
             [[caller]]\nname = 'pods'\n{common}\nissuer = '{CLUSTER}'\nagents = ['billing']\n\
             claims = {{ '/kubernetes.io/namespace' = 'shop' }}\n\
             agent_claims = {{ workload = 'sub', instance = '/kubernetes.io/pod/name', revision = 'ref' }}\n\
             [[identity]]\nissuer = '{CLUSTER}'\naudience = 'proofline'\nkeys = 'keys.json'\n"
        );
        fs::write(
            &relay.config,
            fs::read_to_string(&relay.config).unwrap() + &tables,
        )
        .unwrap();
        Self {
            relay: Relay::start(relay),
            kit,
            provider,
        }
    }

    fn person(&self, subject: &str) -> String {
        self.provider
            .token(&json!({ "sub": subject, "groups": ["everybody", "data"] }))
    }

    fn pod(&self, name: &str) -> String {
        let pod = json!({ "namespace": "shop", "pod": { "name": name } });
        let claims = json!({ "iss": CLUSTER, "sub": ACCOUNT, "jti": name, "ref": "main", "kubernetes.io": pod });
        self.provider.token(&claims)
    }

    async fn post(&self, token: &str, path: &str, body: &Value) -> (u16, Value) {
        let headers =
            format!("Authorization: Bearer {token}\r\nContent-Type: application/json\r\n");
        self.relay.call_as("POST", path, body, &headers).await
    }

    async fn shell(&self, token: &str, session: &str, command: &str) -> (u16, Value) {
        self.post(token, "/v1/ask", &super::shell_request(session, command))
            .await
    }
}

fn job() -> Value {
    json!({ "iss": CI, "sub": "repo:acme/shop:ref:refs/heads/main", "repository": "acme/shop", "ref_protected": "true" })
}

#[tokio::test(flavor = "multi_thread")]
async fn only_tokens_with_issuer_audience_and_claims_are_admitted() {
    let company = Company::start();
    let staff = json!({ "sub": "00u1", "groups": ["data"] });

    for (claims, changed, status) in [
        (&staff, json!({}), 200),
        (&staff, json!({ "groups": "engineering" }), 200),
        (&staff, json!({ "groups": ["sales", "data-x"] }), 401),
        (&staff, json!({ "groups": null }), 401),
        (&staff, json!({ "aud": "wiki" }), 401),
        (&staff, json!({ "exp": 1 }), 401),
        (&staff, json!({ "iss": CI }), 401),
        (&staff, json!({ "iss": "https://other.example" }), 401),
        (&staff, json!({ "sub": "*" }), 401),
        (&job(), json!({}), 200),
        (&job(), json!({ "repository": "acme-fork/shop" }), 401),
        (&job(), json!({ "ref_protected": false }), 401),
    ] {
        let token = company.provider.token(&with(claims.clone(), &changed));
        let session = claims["sub"].as_str().unwrap();
        let (found, answer) = company.shell(&token, session, "ls").await;
        assert_eq!(
            (found, &answer["go"]),
            (status, &json!(status == 200)),
            "{changed}: {answer}"
        );
    }

    let forged = Provider::new(8).token(&staff);
    assert_eq!(company.shell(&forged, "s", "ls").await.0, 401);
    assert_eq!(company.relay.ask("static", "Glob").await.1["go"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn token_names_the_initiator_through_every_way_in() {
    let company = Company::start();
    let (dana, job) = (
        company.person("dana@acme.example"),
        company.provider.token(&job()),
    );

    let as_other = with(
        super::shell_request("x", "ls"),
        &json!({ "subject": "00u2" }),
    );
    assert_eq!(company.post(&dana, "/v1/ask", &as_other).await.0, 403);
    company
        .post(&dana, "/v1/hooks/codex", &shell_hook("a", "ls"))
        .await;
    company.shell(&job, "job", "ls").await;

    let chat = [("gen_ai.operation.name", "chat")];
    let spans = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span(1, 0, &chat)] }] }] });
    assert_eq!(company.post(&job, "/v1/traces", &spans).await.0, 200);

    let of = |session: &str| {
        let mut events = company.kit.events().into_iter();
        let event = events.find(|event| match &event.body {
            Some(Body::ModelCall(_)) => session == "traced",
            _ => event
                .session
                .as_ref()
                .is_some_and(|it| it.session_id == session),
        })?;
        let attribution = event.attribution?;
        let (initiator, agent) = attribution.initiator.zip(attribution.agent)?;
        Some((initiator.kind(), initiator.issuer, agent.agent_id))
    };
    eventually("the span is recorded", async || {
        company.kit.advance(std::time::Duration::from_secs(1));
        of("traced").is_some()
    })
    .await;

    let (kind, issuer, agent) = of("s").unwrap();
    assert_eq!(
        (kind, issuer.as_str(), agent.split('~').next()),
        (PrincipalKind::Human, ISSUER, Some("codex"))
    );
    let (kind, issuer, _) = of("job").unwrap();
    assert_eq!((kind, issuer.as_str()), (PrincipalKind::Service, CI));
    assert_eq!(of("traced"), of("job"));
    assert!(!format!("{:?}", company.kit.events()).contains("dana@"));
}

#[tokio::test(flavor = "multi_thread")]
async fn identities_of_one_table_share_nothing() {
    let mut company = Company::start();
    let (dana, lee) = (company.person("00u1"), company.person("00u2"));
    let reset = |session| {
        with(
            super::shell_request(session, "git reset --hard"),
            &json!({ "id": "same" }),
        )
    };

    let (_, held) = company.post(&dana, "/v1/ask", &reset("dana")).await;
    company.kit.approve(&held);
    company.relay.restart();

    let (status, _) = company
        .post(&lee, "/v1/ask/same/outcome", &json!({ "status": "failed" }))
        .await;
    assert_eq!(status, 404);
    assert_eq!(
        company.shell(&lee, "dana", "ls").await.1["error"],
        "rejected"
    );
    assert_eq!(
        company.post(&lee, "/v1/ask", &reset("lee")).await.1["verdict"],
        "require_approval"
    );

    // A renewed token is the same caller.
    let renewed = company
        .provider
        .token(&json!({ "sub": "00u1", "groups": "data", "jti": "2" }));
    assert_eq!(
        company.post(&renewed, "/v1/ask", &reset("dana")).await.1["verdict"],
        "allow"
    );

    company.kit.publish();
    let agent = |session| company.kit.session(session)["session"]["agent_id"].clone();
    assert!(
        agent("dana").is_string() && agent("dana") != agent("lee"),
        "{}",
        company.kit.session("lee")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn contained_person_is_stopped_in_old_and_new_sessions() {
    let company = Company::start();
    let (dana, lee) = (company.person("dana@acme.example"), company.person("00u2"));
    let runs = async |token: &str, session: &str| {
        company.shell(token, session, "ls").await.1["go"] == true
    };
    assert!(runs(&dana, "old").await);

    let contain = [
        "contain",
        "person",
        "dana@acme.example",
        "--issuer",
        ISSUER,
        "--reason",
        "stolen laptop",
    ];
    company.kit.sign("rita", &contain);
    assert!(!runs(&dana, "old").await && !runs(&dana, "new").await && runs(&lee, "other").await);
    assert!(!format!("{:?}", company.kit.entries()).contains("dana@"));
}

#[tokio::test(flavor = "multi_thread")]
async fn containing_a_product_on_an_older_log_warns_that_its_agents_continue() {
    let company = Company::on(Kit::with_apply_version(4));
    company.shell(&company.person("00u1"), "s", "ls").await;
    company.kit.publish();

    let signer = company.kit.signer("rita");
    let contain = ["contain", "agent", "claude-code", "--reason", "a flaw"];
    let options = ["--tenant", proofline_cluster::TENANT, "--signer", &signer];
    let said = company.kit.text(&[&contain[..], &options].concat());
    assert!(said.contains("does NOT stop the agents"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn erasure_and_query_name_the_subject_under_other_issuers() {
    let company = Company::start();
    company
        .shell(&company.person("00u1"), "verified", "echo one")
        .await;
    let typed = with(
        super::shell_request("typed", "echo two"),
        &json!({ "subject": "00u1" }),
    );
    company.relay.call("POST", "/v1/ask", &typed).await;
    company
        .relay
        .health_until(|_, health| health["content_waiting"] == 0)
        .await;
    company.kit.publish();

    let principal = format!("{ISSUER} 00u1");
    let query = company
        .kit
        .text(&["lineage", "--person", &principal, "--tenant", TENANT]);
    assert!(
        query.contains("the same subject as 00u1 without an issuer"),
        "{query}"
    );

    let erase = |issuer: &str| {
        let signers = ["alice", "bob"].map(|name| company.kit.signer(name));
        let person = [
            "payload", "erase", "--issuer", issuer, "--person", "00u1", "--tenant", TENANT,
        ];
        let signed = [
            "--ground",
            "request",
            "--signer",
            &signers[0],
            "--signer",
            &signers[1],
        ];
        company
            .kit
            .proofline_as("admin", &[&person[..], &signed].concat())
    };
    let first = erase(ISSUER);
    assert!(
        first.exit_code == 7 && first.stderr.contains("without an issuer"),
        "{first:?}"
    );
    eventually("nothing is left under either", async || {
        erase("").exit_code == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn product_is_registered_contained_and_held_as_a_whole() {
    let company = Company::start();
    let kit = &company.kit;
    let goes = async |person: &str, agent: &str| {
        let request = with(
            super::shell_request(&format!("{person}-{agent}"), "ls"),
            &json!({ "agent": agent }),
        );
        company
            .post(&company.person(person), "/v1/ask", &request)
            .await
            .1["go"]
            == true
    };
    kit.sign(
        "alice",
        &[
            "agent",
            "register",
            "codex",
            "--business-owner=pat",
            "--technical-owner=lee",
            "--revocation-path=idp:revoke",
        ],
    );
    assert!(goes("dana", "codex").await);
    assert!(!format!("{:?}", kit.entries()).contains("agent-unregistered"));

    kit.sign("rita", &["contain", "agent", "codex", "--reason=test"]);
    assert!(
        !goes("dana", "codex").await
            && !goes("eli", "codex").await
            && goes("dana", "claude-code").await
    );

    let pack = kit.path("pack.zip");
    kit.json_for_tenant(&["audit", "--from=0", "--out", &pack]);
    let agents = proofline_kit::AuditFile::read(pack.as_ref())
        .table("agents", "business_owner|contained_by");
    assert_eq!(agents, ["|", "pat|1", "pat|1", "pat|1"]);
    assert_eq!(
        kit.json_for_tenant(&["agent", "list"])
            .to_string()
            .matches("\"pat\"")
            .count(),
        3
    );
    crate::interop::assert_verifies(kit, "verify_audit.py", "pack.zip", "complete");

    let reached = kit.text(&[
        "lineage",
        "--agent=codex",
        "--direction=down",
        "--tenant=acme",
    ]);
    assert!(
        reached.contains("dana") && reached.contains("eli") && !reached.contains("claude-code"),
        "{reached}"
    );
    let erase = [
        "payload",
        "erase",
        "--session=dana-codex",
        "--tenant=acme",
        "--ground=test",
        "--signer",
        &kit.signer("alice"),
        "--signer",
        &kit.signer("bob"),
    ];
    let refused = kit.proofline_as("admin", &erase);
    assert!(refused.exit_code != 0 && (refused.stdout + &refused.stderr).contains("hold"));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_token_verifies_a_person() {
    let company = Company::start();
    let rule = r#"@id("signed-in") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource) unless { context.person_verified };"#;
    company
        .kit
        .activate(&[&company.kit.write("mine.cedar", rule)]);

    assert_eq!(
        company.shell(&company.person("00u1"), "s", "ls").await.1["go"],
        true
    );
    assert_eq!(
        company.relay.ask("static", "Glob").await.1["verdict"],
        "deny"
    );

    let claim = json!({ "events": [{
        "session": { "session_id": "t" }, "attribution": { "initiator_verified": true }, "run_started": {},
    }] });
    assert_eq!(
        company.relay.call("POST", "/v1/events", &claim).await.0,
        403
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_token_verifies_a_workload() {
    let company = Company::start();
    let rule = format!(
        r#"@id("known-workload") @containment("deny") @severity("high")
        forbid(principal, action in Action::"intent", resource) unless {{
            context has verified_workload && context.verified_workload == "{ACCOUNT}" &&
            context has verified_instance && context has verified_revision &&
            !(context has reported_model && context.reported_model == "retired-1") }};"#
    );
    let kit = &company.kit;
    kit.activate(&[&kit.write("mine.cedar", &rule)]);

    let pod = company.pod("web-1");
    let ask = async |token: &str, session: &str, members: Value| {
        let request = with(super::shell_request(session, "ls"), &members);
        company.post(token, "/v1/ask", &request).await.1
    };
    assert_eq!(
        ask(&pod, "a", json!({ "model": "new-2" })).await["go"],
        true
    );
    let retired = ask(&pod, "a", json!({ "model": "retired-1" })).await;
    assert_eq!(retired["verdict"], "deny");
    assert_eq!(
        ask(&pod, "a", json!({ "model": "a b" })).await["field"],
        "model"
    );
    assert_eq!(
        ask(&company.pod(""), "a", json!({})).await["error"],
        "unknown_caller"
    );

    let typed = json!({ "credential": { "credential_id": ACCOUNT, "kind": "workload_svid_jwt" } });
    assert_eq!(
        ask(&company.person("00u1"), "b", typed).await["verdict"],
        "deny"
    );

    // The log says whose token a caller has shown.
    let shown =
        json!({ "session": "c", "tool": "Glob", "workload_token": pod, "timeout_ms": 30_000 });
    company.relay.call("POST", "/v1/ask", &shown).await;
    let mut events = kit.events();
    let agent = events.pop().unwrap().attribution.unwrap().agent.unwrap();
    assert_eq!(agent.spiffe_id, ACCOUNT);

    // A released collector may have every field of a verified event, and not its marker.
    let is_of_pod = |it: &v1::Event| it.session.as_ref().is_some_and(|it| it.session_id == "a");
    let verified = events.into_iter().find(is_of_pod).unwrap();
    let changes: [(fn(&mut v1::Event), _); 4] = [
        (|_| (), v1::Verdict::Allow),
        (|it| it.correlation = None, v1::Verdict::Deny),
        (
            |it| it.correlation.as_mut().unwrap().protocol_version = "2025-06-18".into(),
            v1::Verdict::Deny,
        ),
        (
            |it| it.attribution.as_mut().unwrap().initiator_verified = false,
            v1::Verdict::Deny,
        ),
    ];
    let mut gateway = kit.collector("gateway").await;
    for (number, (change, verdict)) in (0..).zip(changes) {
        let base = proofline_kit::inputs::run_started(&format!("typed-{number}"));
        let mut event = v1::Event {
            attribution: verified.attribution.clone(),
            correlation: verified.correlation.clone(),
            body: verified.body.clone(),
            tool_maps_digest: verified.tool_maps_digest.clone(),
            ..base
        };
        change(&mut event);

        let batch = gateway.sign(vec![event.encode_to_vec()]);
        kit.ingest(0, "gateway").append(batch).await.unwrap();
        let decision = kit
            .entries()
            .into_iter()
            .filter_map(|it| it.decision)
            .next_back();
        assert_eq!(decision.unwrap().verdict(), verdict, "{number}");
    }

    // Whoever judges an entry again reads the same workload and model from its event.
    let rules = kit.write("mine.cedar", &rule);
    for options in [&[][..], &["--recent"]] {
        let simulated = kit.json(&[&["rules", "simulate", &rules], options].concat());
        let counts = &simulated["report"]["rules"]["known-workload"];
        assert!(
            counts["added"] == "0" && counts["removed"] == "0",
            "{simulated}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containing_an_instance_stops_its_pod_alone() {
    let company = Company::start();
    let (first, second) = (company.pod("web-1"), company.pod("web-2"));

    let request = with(
        super::shell_request("a", "ls"),
        &json!({ "id": "q", "model": "one" }),
    );
    let (_, answer) = company.post(&first, "/v1/ask", &request).await;
    let retry = with(request, &json!({ "model": "other" }));
    assert_eq!(
        company.post(&second, "/v1/ask", &retry).await,
        (200, answer)
    );

    let event = company.kit.events().pop().unwrap();
    let agent = event.attribution.unwrap().agent.unwrap();
    let instance = format!("{}/web-1", agent.agent_id);
    let contain = ["contain", "instance", &instance, "--reason", "test"];
    assert_eq!(
        company.kit.sign("rita", &contain)["target_warning"],
        Value::Null
    );

    assert_eq!(company.shell(&first, "b", "ls").await.1["verdict"], "deny");
    assert_eq!(company.shell(&second, "c", "ls").await.1["go"], true);
}
