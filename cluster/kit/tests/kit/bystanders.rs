//! Sessions that only share a credential, an agent or a parent with the subject stay out of its
//! evidence.

use std::path::Path;

use proofline_kit::{
    AuditFile, Kit,
    batches::{append_drafts, call, upload},
    inputs::run_started,
    prelude::*,
};
use proofline_proto::v1;
use prost::Message as _;

/// Each session, its parent, and its agent's instance. All use one credential.
const SESSIONS: [(&str, &str, &str); 5] = [
    ("planner", "", "pod-p"),
    ("suspect", "planner", "pod-a"),
    ("helper", "suspect", "pod-h"),
    ("sibling", "planner", "pod-b"),
    ("stranger", "", "pod-b"),
];

async fn with_shared_credential() -> Kit {
    let kit = Kit::start();
    let drafts = SESSIONS.map(|(session, parent, instance)| {
        let (mut event, content) = call(session, "search", format!("words of {session}"));
        event.session.as_mut().unwrap().parent_session_id = parent.to_owned();

        let attribution = event.attribution.as_mut().unwrap();
        attribution.agent.as_mut().unwrap().instance_id = instance.to_owned();
        attribution.credential = Some(v1::Credential {
            credential_id: "team-key".to_owned(),
            ..Default::default()
        });
        (event, content)
    });

    let mut gateway = kit.collector("gateway").await;
    let uploads = append_drafts(&kit, &mut gateway, drafts.into(), &[0]).await;
    assert_eq!(upload(&kit, 0, &uploads).await, [None; 5]);
    kit
}

fn sessions_in(text: &str, prefix: &str) -> Vec<&'static str> {
    let sessions = SESSIONS.into_iter().map(|(session, ..)| session);
    sessions
        .filter(|session| text.contains(&format!("{prefix}{session}")))
        .collect()
}

/// Returns the sessions whose content a verified export has.
fn exported(kit: &Kit, scope: &[&str]) -> Vec<&'static str> {
    let file = kit.path("evidence.zip");
    kit.json_for_tenant(
        &[
            &[
                "evidence",
                "export",
                "--payloads",
                "--force",
                "--out",
                &file,
            ],
            scope,
        ]
        .concat(),
    );
    kit.text(&["evidence", "verify", &file]);

    let members = AuditFile::read(Path::new(&file)).members;
    let bytes: Vec<u8> = members.into_values().flatten().collect();
    sessions_in(&String::from_utf8_lossy(&bytes), "words of ")
}

#[tokio::test(flavor = "multi_thread")]
async fn export_of_a_session_has_only_its_own_content_and_its_children() {
    let kit = with_shared_credential().await;
    assert_eq!(
        exported(&kit, &["--session", "suspect"]),
        ["suspect", "helper"]
    );
    assert_eq!(exported(&kit, &["--credential", "team-key"]).len(), 5);

    kit.end_log();
    assert_eq!(
        exported(&kit, &["--session", "suspect"]),
        ["suspect", "helper"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn credential_is_an_authority_and_its_other_users_are_not() {
    let kit = with_shared_credential().await;
    let lineage = kit.text(&[
        "lineage",
        "--session=stranger",
        "--direction=up",
        "--tenant=acme",
        "--output=json",
    ]);

    assert_eq!(sessions_in(&lineage, ""), ["stranger"], "{lineage}");
    assert!(lineage.contains("team-key"), "{lineage}");
}

#[tokio::test(flavor = "multi_thread")]
async fn scope_of_an_instance_lacks_the_other_instances() {
    let kit = with_shared_credential().await;
    kit.sign(
        "rita",
        &["incident", "open", "pod", "--title=x", "--severity=high"],
    );
    kit.sign(
        "rita",
        &[
            "contain",
            "instance",
            "agent-1/pod-a",
            "--reason=x",
            "--incident=pod",
        ],
    );

    let scope = kit
        .json_for_tenant(&["incident", "scope", "pod"])
        .to_string();
    assert_eq!(sessions_in(&scope, ""), ["suspect", "helper"], "{scope}");
}

#[tokio::test(flavor = "multi_thread")]
async fn users_of_an_issued_credential_are_exported_only_on_request() {
    let kit = with_shared_credential().await;
    let issued = v1::CredentialIssued {
        credential: Some(v1::Credential {
            credential_id: "team-key".to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let event = v1::Event {
        body: Some(v1::event::Body::CredentialIssued(issued)),
        ..run_started("issuer")
    };
    let batch = kit
        .collector("vault")
        .await
        .sign(vec![event.encode_to_vec()]);
    kit.repeat_through("vault", batch, &[0]).await;

    assert_eq!(exported(&kit, &["--session=issuer"]), [""; 0]);
    assert_eq!(
        exported(&kit, &["--session=issuer", "--direction=down"]).len(),
        5
    );
}
