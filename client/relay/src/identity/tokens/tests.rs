use std::{fs, sync::Arc};

use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
use proofline_testing::assert_error;
use serde_json::{Value, json};

use super::*;

const IDP: &str = "https://idp.acme.example";
const DOMAIN: &str = "spiffe://acme.example";

struct Provider {
    directory: tempfile::TempDir,
    key: EncodingKey,
}

impl Provider {
    fn new() -> Self {
        let provider = Self {
            directory: tempfile::tempdir().unwrap(),
            key: key(1),
        };
        provider.publish(&[("first", &provider.key)]);
        provider
    }

    fn publish(&self, keys: &[(&str, &EncodingKey)]) {
        let jwk = |(id, key): &(&str, &EncodingKey)| {
            let mut jwk = Jwk::from_encoding_key(key, Algorithm::EdDSA).unwrap();
            jwk.common.key_id = Some((*id).to_owned());
            jwk
        };
        let set = json!({ "keys": keys.iter().map(jwk).collect::<Vec<_>>() });
        fs::write(self.directory.path().join("jwks.json"), set.to_string()).unwrap();
    }

    fn identities(&self) -> TokenVerifier {
        let keys = self
            .directory
            .path()
            .join("jwks.json")
            .display()
            .to_string();
        let of = |issuer: &str| IdentityConfig {
            issuer: issuer.to_owned(),
            audience: "proofline".to_owned(),
            keys: Some(keys.clone()),
            fresh_s: 300,
            subject_claim: None,
        };
        TokenVerifier::new(&[of(IDP), of(DOMAIN)]).unwrap()
    }

    fn token(&self, changed: &Value) -> String {
        signed(&self.key, "first", changed)
    }
}

fn key(seed: u8) -> EncodingKey {
    let head = hex::decode("302e020100300506032b657004220420").unwrap();
    EncodingKey::from_ed_der(&[head, vec![seed; 32]].concat())
}

fn signed(key: &EncodingKey, id: &str, changed: &Value) -> String {
    let mut claims = json!({ "iss": IDP, "sub": "00u1", "aud": "proofline", "exp": now_s() + 600.0, "auth_time": now_s() });
    claims
        .as_object_mut()
        .unwrap()
        .extend(changed.as_object().unwrap().clone());
    claims
        .as_object_mut()
        .unwrap()
        .retain(|_, value| !value.is_null());
    encode(
        &Header {
            kid: Some(id.to_owned()),
            ..Header::new(Algorithm::EdDSA)
        },
        &claims,
        key,
    )
    .unwrap()
}

#[tokio::test]
async fn workload_token_becomes_the_agents_credential() {
    let (provider, spiffe) = (Provider::new(), "spiffe://acme.example/billing");
    let identities = provider.identities();
    let found = identities
        .workload(
            &provider.token(&json!({ "iss": null, "sub": spiffe, "aud": ["other", "proofline"] })),
        )
        .await
        .unwrap()
        .credential;
    assert_eq!(
        (found.credential_id.as_str(), found.kind()),
        (spiffe, CredentialKind::WorkloadSvidJwt)
    );
    assert!(found.not_after_unix_ns > nanoseconds(now_s()));
    let found = identities
        .workload(
            &provider.token(&json!({ "jti": "t-1", "scope": "read write", "act": { "sub": "a" } })),
        )
        .await
        .unwrap()
        .credential;
    assert_eq!(
        (
            found.credential_id.as_str(),
            found.kind(),
            found.scopes.len()
        ),
        ("t-1", CredentialKind::OauthDelegated, 2)
    );
}

#[tokio::test]
async fn invalid_token_is_refused() {
    let provider = Provider::new();
    let identities = provider.identities();
    let cases = [
        json!({ "aud": "another" }),
        json!({ "aud": null }),
        json!({ "exp": now_s() - 600.0 }),
        json!({ "exp": null }),
        json!({ "nbf": now_s() + 600.0 }),
        json!({ "iss": "https://evil.example" }),
        json!({ "iss": null, "sub": "spiffe://acme.example.evil.example/billing" }),
    ];
    for changed in cases {
        let problem = identities
            .workload(&provider.token(&changed))
            .await
            .unwrap_err();
        assert_eq!(
            (problem.error, problem.field.as_deref()),
            (ErrorCode::Invalid, Some("workload_token")),
            "{changed}: {problem:?}"
        );
    }
    let forged = signed(&key(2), "first", &json!({}));
    // Signed by another key.
    assert_error(identities.workload(&forged).await, "signature is wrong");
    let shared = encode(
        &Header::new(Algorithm::HS256),
        &json!({ "iss": IDP, "exp": now_s() + 600.0 }),
        &EncodingKey::from_secret(&[1; 32]).unwrap(),
    );
    // Signed with a secret.
    assert_error(
        identities.workload(&shared.unwrap()).await,
        "does not sign with",
    );
    assert_error(identities.workload("no token").await, "three parts");
}

#[tokio::test]
async fn sign_in_needs_a_fresh_token() {
    let provider = Provider::new();
    let identities = provider.identities();
    let found = identities
        .person(&provider.token(&json!({ "acr": "mfa", "amr": ["hwk"] })))
        .await
        .unwrap();
    assert_eq!(
        (found.subject.as_str(), found.event.acr.as_str()),
        ("00u1", "mfa")
    );
    for auth_time in [json!(null), json!(now_s() - 301.0)] {
        assert_error(
            identities
                .person(&provider.token(&json!({ "auth_time": auth_time })))
                .await,
            "the person signed in",
        );
    }
}

#[tokio::test(start_paused = true)]
async fn key_refresh_is_rate_limited() {
    let provider = Provider::new();
    let identities = provider.identities();
    identities
        .workload(&provider.token(&json!({})))
        .await
        .unwrap();
    let next = key(2);
    provider.publish(&[("first", &provider.key), ("next", &next)]);
    let token = signed(&next, "next", &json!({}));
    // It was asked for a moment ago.
    assert_error(identities.workload(&token).await, "has no key");
    tokio::time::advance(Duration::from_secs(11)).await;
    identities.workload(&token).await.unwrap();
    fs::remove_file(provider.directory.path().join("jwks.json")).unwrap();
    tokio::time::advance(Duration::from_secs(11)).await;
    identities.workload(&token).await.unwrap();
    let unknown = identities
        .workload(&signed(&next, "third", &json!({})))
        .await
        .unwrap_err();
    assert_eq!(unknown.error, ErrorCode::IssuerAway);
}

#[tokio::test(start_paused = true)]
async fn keys_of_an_unreachable_issuer_last_a_day() {
    let provider = Provider::new();
    let (identities, token) = (
        provider.identities(),
        provider.token(&json!({ "uti": "u-1" })),
    );
    assert_eq!(
        identities
            .workload(&token)
            .await
            .unwrap()
            .credential
            .credential_id,
        "u-1"
    );
    fs::remove_file(provider.directory.path().join("jwks.json")).unwrap();
    for (hours, is_valid) in [(23, true), (2, false)] {
        tokio::time::advance(Duration::from_hours(hours)).await;
        assert_eq!(identities.workload(&token).await.is_ok(), is_valid);
    }
}

#[tokio::test]
async fn es512_verifies_only_with_a_signing_key() {
    use p521::ecdsa::{Signature, SigningKey, signature::Signer};
    let (provider, key) = (Provider::new(), SigningKey::from_slice(&[1; 66]).unwrap());
    let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let message = format!(
        "{}.{}",
        text(br#"{"alg":"ES512"}"#),
        provider.token(&json!({})).split('.').nth(1).unwrap()
    );
    let token = |signed: &str| {
        format!(
            "{message}.{}",
            text(&Signer::<Signature>::sign(&key, signed.as_bytes()).to_bytes())
        )
    };
    let point = p521::ecdsa::VerifyingKey::from(&key).to_sec1_point(false);
    let (x, y) = point.as_bytes()[1..].split_at(66);
    for (usage, is_valid) in [
        ("sig", true),
        ("jwt-svid", true),
        ("enc", false),
        ("x509-svid", false),
    ] {
        let set = json!({ "keys": [{ "kty": "EC", "crv": "P-521", "alg": "ES512", "use": usage, "x": text(x), "y": text(y) }] });
        fs::write(provider.directory.path().join("jwks.json"), set.to_string()).unwrap();
        assert_eq!(
            provider
                .identities()
                .workload(&token(&message))
                .await
                .is_ok(),
            is_valid,
            "{usage}"
        );
        assert_error(
            provider
                .identities()
                .workload(&token("another message"))
                .await,
            "has no key|signature is wrong",
        );
    }
}

#[tokio::test]
async fn cached_key_does_not_wait_for_hung_issuer() {
    let provider = Provider::new();
    let (listener, set) = (
        tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
        fs::read(provider.directory.path().join("jwks.json")).unwrap(),
    );
    let (keys, requests) = (
        Some(format!("http://{}/keys", listener.local_addr().unwrap())),
        Arc::new(tokio::sync::Semaphore::new(1)),
    );
    let (hangs, mut is_hanging) = tokio::sync::mpsc::unbounded_channel();
    let answer = async move || {
        if requests
            .try_acquire()
            .map(tokio::sync::SemaphorePermit::forget)
            .is_err()
        {
            hangs.send(()).unwrap();
            std::future::pending::<()>().await;
        }
        set
    };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(answer)).await });
    let identities = TokenVerifier::new(&[IdentityConfig {
        issuer: IDP.to_owned(),
        audience: "proofline".to_owned(),
        keys,
        fresh_s: 300,
        subject_claim: None,
    }])
    .unwrap();
    let (known, unknown) = (
        provider.token(&json!({})),
        signed(&key(2), "other", &json!({})),
    );
    identities.workload(&known).await.unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(11)).await;
    tokio::time::resume();
    tokio::select! {
        biased;
        _ = identities.workload(&unknown) => panic!("the known key had to wait"),
        found = async { is_hanging.recv().await; identities.workload(&known).await } => drop(found.unwrap()),
    }
}
