use serde_json::json;

use super::*;
use crate::{Client, Endpoint, Profile, RetryPolicy};

const TOKEN: &str = "ghp_0123456789abcdefghijABCDEFGHIJ012345";

fn policy(directory: &std::path::Path) -> ContentPolicy {
    let (path, endpoints) = (
        directory.join("profile.toml"),
        vec![Endpoint::parse("http://127.0.0.1:1").unwrap()],
    );
    let profile = Profile {
        path,
        origin: "example".to_owned(),
        endpoints,
        policy: "unused".into(),
        tls: None,
    };
    ContentPolicy::new(Privacy::new(
        &Client::connect(&profile, RetryPolicy::default()).unwrap(),
        directory,
    ))
}

fn intent(session: &str, owners: usize) -> v1::Event {
    let resource = |number| v1::Resource {
        tags: vec![format!("owner:u{number}")],
        ..Default::default()
    };
    let initiator = Some(v1::Principal {
        subject: "dana".to_owned(),
        ..Default::default()
    });
    v1::Event {
        tenant_id: "acme".to_owned(),
        session: Some(v1::SessionRef {
            session_id: session.to_owned(),
            ..Default::default()
        }),
        attribution: Some(v1::Attribution {
            initiator,
            ..Default::default()
        }),
        body: Some(Body::ActionIntent(v1::ActionIntent {
            resources: (0..owners).map(resource).collect(),
            ..Default::default()
        })),
        ..Default::default()
    }
}

#[tokio::test]
async fn digest_depends_on_key_session_and_secret() {
    let (shared, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let bind = |directory: &tempfile::TempDir, session: &str, password: &str| {
        let mut event = intent(session, 0);
        let content = policy(directory.path())
            .bind_arguments(&mut event, &format!("\"PGPASSWORD={password} psql\""))
            .unwrap();
        let Some(Body::ActionIntent(action)) = event.body else {
            panic!()
        };
        assert_eq!(action.action_digest, event.payloads[0].digest);
        (content.bytes, action.action_digest)
    };
    let (text, digest) = bind(&shared, "s", "hunter2");
    assert_eq!(
        bind(&shared, "s", "hunter2"),
        (text.clone(), digest.clone())
    );
    for (other_text, other_digest) in [
        bind(&other, "s", "hunter2"),
        bind(&shared, "t", "hunter2"),
        bind(&shared, "s", "hunter3"),
    ] {
        assert!(other_text == text && other_digest != digest);
    }
}

#[tokio::test]
async fn secret_across_the_cut_is_not_partly_stored() {
    let directory = tempfile::tempdir().unwrap();
    let policy = policy(directory.path());
    for padding in RESULT_BYTES_MAX - 80..RESULT_BYTES_MAX {
        let text = format!("{} {TOKEN} {}", ".".repeat(padding), "rest ".repeat(10_000));
        for result in [json!(text), json!({ "stdout": text })] {
            let stored = String::from_utf8(policy.result(&result).unwrap().bytes).unwrap();
            assert!(
                stored.len() <= RESULT_BYTES_MAX && !stored.contains("ghp_"),
                "{stored}"
            );
            let original = result
                .as_str()
                .map_or_else(|| result.to_string().len(), str::len);
            assert_eq!(content::cut_from(stored.as_bytes()), Some(original as u64));
        }
    }
}

#[tokio::test]
async fn short_result_is_stored_whole() {
    let directory = tempfile::tempdir().unwrap();
    let result = json!({ "rows": [1, null, { "a": "b" }], "empty": {} });
    assert_eq!(
        policy(directory.path()).result(&result).unwrap().bytes,
        result.to_string().into_bytes()
    );
}

#[tokio::test]
async fn unerasable_content_is_dropped() {
    let directory = tempfile::tempdir().unwrap();
    let commit = |mut event: v1::Event| {
        policy(directory.path())
            .bind_arguments(&mut event, "{}")
            .unwrap();
        (
            content::owners(&event.payloads[0]).count(),
            DroppedPayload::from_commitment(&event.payloads[0]).map(|dropped| dropped.reason),
        )
    };
    assert_eq!(commit(intent("s", OWNERS_MAX)), (OWNERS_MAX, None));
    assert_eq!(
        commit(intent("s", OWNERS_MAX + 1)),
        (0, Some(DropReason::NotErasable))
    );
    assert_eq!(
        commit(v1::Event {
            attribution: None,
            ..intent("s", 0)
        }),
        (0, Some(DropReason::NotErasable))
    );
}
