//! A rule asks that the person signs in again: only the relay of the identity team can say that
//! they did.

use std::fs;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use ed25519_dalek::{Signer as _, SigningKey};
use proofline_cluster::{PlannedRelay, RelaySettings};
use proofline_kit::Relay;
use proofline_proto::v1::Vantage;
use proofline_util::clock;
use serde_json::{Value, json};

use super::{ruled, with};

pub(super) const ISSUER: &str = "https://idp.acme.example";
const CALLERS_ISSUER: &str = "issuer = \"https://idp.acme.example\"\n";

fn now_s() -> u64 {
    clock::since_epoch().as_secs()
}

fn base64(of: &Value) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(of.to_string())
}

/// The key of an identity provider.
pub(super) struct Provider(SigningKey);

impl Provider {
    pub(super) fn new(seed: u8) -> Self {
        Self(SigningKey::from_bytes(&[seed; 32]))
    }

    /// Writes `keys.json` beside a relay's configuration.
    pub(super) fn publish(&self, relay: &PlannedRelay) {
        let public = BASE64_URL_SAFE_NO_PAD.encode(self.0.verifying_key().as_bytes());
        let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "alg": "EdDSA", "kid": "first", "x": public }] });
        fs::write(relay.config.with_file_name("keys.json"), keys.to_string()).unwrap();
    }

    /// Signs a token that is valid, unless these claims say otherwise.
    pub(super) fn token(&self, claims: &Value) -> String {
        let claims = with(
            json!({ "iss": ISSUER, "aud": "proofline", "exp": now_s() + 600 }),
            claims,
        );
        let signed = format!(
            "{}.{}",
            base64(&json!({ "alg": "EdDSA", "kid": "first" })),
            base64(&claims)
        );
        let signature = self.0.sign(signed.as_bytes()).to_bytes();
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }
}

/// An ID token, as the provider gives it to a person who signed in so many seconds ago.
fn token(provider: &Provider, person: &str, ago_s: u64) -> String {
    provider.token(&json!({ "sub": person, "auth_time": now_s() - ago_s }))
}

/// Adds to the one caller of a relay, and then to its whole configuration.
fn configure(relay: &PlannedRelay, lines: &str) {
    let config = fs::read_to_string(&relay.config).unwrap();
    fs::write(&relay.config, config + CALLERS_ISSUER + lines).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn step_up_needs_the_user_and_identity_relay() {
    let kit = ruled();
    let key = Provider::new(7);
    let team = RelaySettings {
        name: "identity-team",
        vantage: Vantage::IdpObserved,
        ..Default::default()
    };
    let team = kit.plan_relay(team);
    key.publish(&team);
    configure(
        &team,
        &format!(
            "[[identity]]\nissuer = \"{ISSUER}\"\naudience = \"proofline\"\nkeys = \"keys.json\"\n"
        ),
    );
    let team = Relay::start(team);

    let passes_on = format!(
        "sign_in = \"https://login.acme.example\"\n\
         identity_team = {{ relay = \"http://{}\", token_file = {:?} }}",
        team.address, team.token
    );
    let relay = kit.plan_relay(RelaySettings {
        lines: &passes_on,
        ..Default::default()
    });
    configure(&relay, "");
    let relay = Relay::start(relay);

    let ask = async || {
        let question =
            json!({ "id": "p", "session": "run-1", "agent": "payroll-7", "tool": "pay_all" });
        relay.call("POST", "/v1/ask", &question).await.1
    };
    let asked = ask().await;
    assert_eq!(
        (&asked["go"], &asked["verdict"]),
        (&false.into(), &"step_up".into()),
        "{asked}"
    );
    assert_eq!(asked["sign_in"], "https://login.acme.example");

    let claim = json!({ "events": [{ "session": "run-1", "agent": "payroll-7", "step_up_cleared": { "acr": "mfa" } }] });
    assert_eq!(
        relay.call("POST", "/v1/events", &claim).await.0,
        400,
        "an agent cannot say so"
    );
    let sign_in = async |token: String| {
        let body = json!({ "session": "run-1", "agent": "payroll-7", "token": token });
        relay.call("POST", "/v1/sign-in", &body).await
    };
    let cases = [
        (token(&key, "you", 400), 400, "invalid"),
        (token(&Provider::new(8), "you", 0), 400, "invalid"),
        (token(&key, "somebody-else", 0), 422, "rejected"),
    ];
    for (token, status, error) in cases {
        let (found, said) = sign_in(token).await;
        assert_eq!((found, &said["error"]), (status, &error.into()), "{said}");
        assert_eq!(ask().await["verdict"], "step_up", "{said}");
    }
    let (status, said) = sign_in(token(&key, "you", 0)).await;
    assert_eq!((status, &said["logged"]), (202, &true.into()), "{said}");
    assert_eq!(
        ask().await["go"],
        true,
        "the same question has another answer now"
    );
}
