use ed25519_dalek::SigningKey;
use proofline_ledger::{EntryIndex, UnixNanos};
use proofline_proto::v1::{ContainmentAction, ContainmentChange};
use proofline_testing::assert_error;

use serde_json::Value;

use super::*;

const LINKS: ConsoleLinks<'static> = ConsoleLinks {
    console_url: "",
    origin: "ledger.example/log",
};

fn stream(form: SubjectForm) -> SharedSignals {
    SharedSignals {
        issuer: "https://ledger.example.com/".to_owned(),
        audience: "https://idp.example.com/ssf".to_owned(),
        endpoint: "https://idp.example.com/ssf/push".to_owned(),
        algorithm: SigningAlgorithm::Eddsa.into(),
        key_id: "ssf-1".to_owned(),
        subject_form: form.into(),
        authorization: 1,
    }
}

fn target(kind: TargetKind, id: &str) -> Target {
    Target {
        kind: kind.into(),
        tenant_id: "acme".to_owned(),
        id: id.to_owned(),
    }
}

fn change() -> Containment {
    Containment {
        change: ContainmentChange::Began.into(),
        containment_id: 42,
        action: ContainmentAction::RevokeSession.into(),
        targets: vec![
            target(TargetKind::Session, "run-42"),
            target(TargetKind::Credential, "tok-7"),
        ],
        cause_index: 918_272,
        reason: "reads the payroll".to_owned(),
        incident_id: "4711".to_owned(),
        incomplete: false,
        in_use: Vec::new(),
        ..Default::default()
    }
}

fn waiting(signal: Signal) -> QueuedMessage {
    QueuedMessage {
        jti: "756e69717565206964656e7469666965".to_owned(),
        entry: EntryIndex(918_273),
        ordinal: 0,
        containment: 42,
        committed: UnixNanos(1_763_690_000_123_456_789),
        signal,
        is_escalated: false,
        escalated_from: String::new(),
        escalates_at: None,
    }
}

/// A message about a session of a person.
fn session_message(kind: SignalKind, about: Target) -> QueuedMessage {
    waiting(Signal {
        kind: kind.into(),
        target: Some(about),
        principal_issuer: "https://idp.example.com/".to_owned(),
        principal_subject: "00u1".to_owned(),
        session_id: "run-42".to_owned(),
        agent_id: "billing-01".to_owned(),
        ..Default::default()
    })
}

/// A message about a target that belongs to no session.
fn alone(kind: SignalKind, about: Target, agent: &str) -> QueuedMessage {
    waiting(Signal {
        kind: kind.into(),
        target: Some(about),
        agent_id: agent.to_owned(),
        ..Default::default()
    })
}

/// The exact bytes, with line breaks between members.
fn in_lines(json: &str) -> String {
    json.replace(",\"", ",\n\"")
}

fn shown(form: SubjectForm, message: &QueuedMessage) -> String {
    in_lines(&claims(LINKS, &stream(form), message, &change(), Initiator::Admin).unwrap())
}

#[test]
fn verification_is_about_the_stream_itself() {
    let of = QueuedMessage {
        containment: 0,
        ..waiting(Signal {
            kind: SignalKind::Verification.into(),
            ..Default::default()
        })
    };
    let said = about_stream(
        &stream(SubjectForm::Complex),
        "idp",
        &of,
        StreamEvent::Verification {
            state: "try-1 \"\u{e9}\"",
        },
    )
    .unwrap();
    let expected = r#"{"iss":"https://ledger.example.com/",
"jti":"756e69717565206964656e7469666965",
"iat":1763690000,
"aud":"https://idp.example.com/ssf",
"sub_id":{"format":"opaque",
"id":"idp"},
"events":{"https://schemas.openid.net/secevent/ssf/event-type/verification":{"state":"try-1 \"é\""}}}"#;
    assert_eq!(in_lines(&said), expected);
    let as_change = claims(
        LINKS,
        &stream(SubjectForm::Simple),
        &QueuedMessage {
            signal: Signal {
                target: Some(target(TargetKind::Session, "s")),
                ..of.signal.clone()
            },
            ..of
        },
        &change(),
        Initiator::Admin,
    );
    assert_error(as_change, "not sent to streams");
}

#[test]
fn revoked_session_event_format() {
    let of = session_message(
        SignalKind::SessionRevoked,
        target(TargetKind::Session, "run-42"),
    );
    // The bytes themselves: every leader must write the same.
    insta::assert_snapshot!(
        "simple_bytes",
        claims(
            LINKS,
            &stream(SubjectForm::Simple),
            &of,
            &change(),
            Initiator::Policy
        )
        .unwrap()
    );
    insta::assert_snapshot!("complex", shown(SubjectForm::Complex, &of));
}

#[test]
fn credential_event_format() {
    let token = target(TargetKind::Credential, "tok-7");
    let mut narrowed = session_message(SignalKind::TokenClaimsChange, token.clone());
    let revoked = session_message(SignalKind::CredentialChange, token.clone());
    assert_eq!(
        shown(SubjectForm::Simple, &narrowed),
        shown(SubjectForm::Simple, &revoked),
        "without an issuer"
    );
    narrowed.signal.token_issuer = "https://tokens.example.com/".to_owned();
    assert_eq!(
        shown(SubjectForm::Simple, &narrowed),
        shown(SubjectForm::Complex, &narrowed)
    );
    insta::assert_snapshot!("narrowed", shown(SubjectForm::Simple, &narrowed));
    insta::assert_snapshot!(
        "revoked_with_its_session",
        shown(
            SubjectForm::Simple,
            &session_message(SignalKind::CredentialChange, token.clone())
        )
    );
    insta::assert_snapshot!(
        "revoked_by_itself",
        shown(
            SubjectForm::Simple,
            &alone(SignalKind::CredentialChange, token, "")
        )
    );
}

#[test]
fn agent_instance_and_tenant_event_format() {
    let form = SubjectForm::Complex;
    insta::assert_snapshot!(
        "agent",
        shown(
            form,
            &alone(
                SignalKind::SessionRevoked,
                target(TargetKind::Agent, "billing-01"),
                "billing-01"
            )
        )
    );
    let instance = target(TargetKind::AgentInstance, "billing-01/pod-7");
    insta::assert_snapshot!(
        "instance",
        shown(
            form,
            &alone(SignalKind::SessionRevoked, instance, "billing-01")
        )
    );
    insta::assert_snapshot!(
        "tenant",
        shown(
            form,
            &alone(
                SignalKind::SessionRevoked,
                target(TargetKind::Tenant, ""),
                ""
            )
        )
    );
}

#[test]
fn same_claims_get_the_same_token() {
    let key = OutletKey::Ed25519(Box::new(SigningKey::from_bytes(&[7; 32])));
    let token = |claims: &str| sign(&stream(SubjectForm::Simple), &key, claims).unwrap();
    assert_eq!(token("{}"), token("{}"));
    let parts: Vec<String> = token("{}").split('.').map(str::to_owned).collect();
    let header = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(&parts[0]).unwrap()).unwrap();
    assert_eq!(
        header,
        r#"{"typ":"secevent+jwt","alg":"EdDSA","kid":"ssf-1"}"#
    );
    assert_eq!(parts.len(), 3);
}

#[test]
fn webhook_has_the_whole_change_and_is_bounded() {
    let payload =
        super::super::webhook::payload(LINKS, &waiting(Signal::default()), &change()).unwrap();
    insta::assert_snapshot!("webhook", in_lines(&payload));
    let many = Containment {
        targets: vec![target(TargetKind::Credential, &"x".repeat(256)); 64],
        ..change()
    };
    let payload =
        super::super::webhook::payload(LINKS, &waiting(Signal::default()), &many).unwrap();
    let value: Value = serde_json::from_str(&payload).unwrap();
    assert!(payload.len() < 20_000, "{}", payload.len());
    assert_eq!(
        value["data"]["targets"].as_array().unwrap().len()
            + value["data"]["targets_left_out"].as_u64().unwrap() as usize,
        64
    );
}
