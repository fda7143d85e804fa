//! Vectors of commands that a passkey signed, among the registrations of `.session-evidence`.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, SigningKey, signature::Signer as _};
use proofline_proto::v1::{self, command::Action, entry_core::Body};
use sha2::{Digest as _, Sha256};

use super::{Vector, encoded};
use crate::world::{TENANT, World, alice, bob, command_bytes, event, gateway};

const PAGE: &str = "https://sign.example.com:8443";
const CREDENTIAL_ID: [u8; 16] = [7; 16];

/// Everything that a vector may get wrong.
struct Story {
    /// What two registrars sign before the command.
    before: Vec<Action>,
    action: Action,
    life_s: u64,
    host: &'static str,
    flags: u8,
    /// `CHALLENGE` stands for the challenge.
    client_data: String,
    after_signing: fn(&mut v1::SignedCommand),
}

fn key() -> SigningKey {
    SigningKey::from_slice(&[41; 32]).unwrap()
}

fn enrolment(credential_id: [u8; 16], tenant: &str) -> Action {
    let public_key = key()
        .verifying_key()
        .to_sec1_point(true)
        .as_bytes()
        .to_vec();
    Action::RegisterPasskey(v1::RegisterPasskey {
        operator_id: "dana".to_owned(),
        tenant_id: None,
        passkey: Some(v1::Passkey {
            credential_id: credential_id.to_vec(),
            public_key,
            page_origin: PAGE.to_owned(),
        }),
        tenants: vec![v1::PasskeyTenant {
            tenant_id: tenant.to_owned(),
            subject: "u-dana".to_owned(),
            ..Default::default()
        }],
    })
}

fn approval(verdict: v1::Verdict) -> Action {
    let (tenant_id, session_id) = (TENANT.to_owned(), "s".to_owned());
    Action::ResolveApproval(v1::ResolveApproval {
        tenant_id,
        session_id,
        intent_index: 3,
        verdict: verdict.into(),
        ..Default::default()
    })
}

fn told(alter: impl FnOnce(&mut Story)) -> Vec<u8> {
    let mut story = Story {
        before: vec![enrolment(CREDENTIAL_ID, TENANT)],
        action: approval(v1::Verdict::Deny),
        life_s: 300,
        host: "sign.example.com",
        flags: 0x05,
        client_data: format!(
            r#"{{"type":"webauthn.get","challenge":"CHALLENGE","origin":"{PAGE}","crossOrigin":false,"more":1}}"#
        ),
        after_signing: |_| (),
    };
    alter(&mut story);
    let mut world = World::new();
    for action in story.before {
        world.command(action, &[&alice(), &bob()]);
    }
    world.batch(&gateway(), &[event("s", 1)]);
    let mut command = world.signed_command(story.action, &[]);
    command.expires_unix_ns = world.now_ns + story.life_s * 1_000_000_000;
    let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(command_bytes(&command)));
    let client_data_json = story
        .client_data
        .replace("CHALLENGE", &challenge)
        .into_bytes();
    let authenticator_data = [&Sha256::digest(story.host)[..], &[story.flags, 0, 0, 0, 1]].concat();
    let signature: Signature =
        key().sign(&[&authenticator_data[..], &Sha256::digest(&client_data_json)].concat());
    command.signatures.push(v1::CommandSignature {
        operator_id: "dana".to_owned(),
        public_key: Vec::new(),
        signature: signature.normalize_s().to_vec(),
        passkey: Some(v1::PasskeyAssertion {
            credential_id: CREDENTIAL_ID.to_vec(),
            authenticator_data,
            client_data_json,
        }),
    });
    (story.after_signing)(&mut command);
    world.append(Body::Command(command), None);
    encoded(&world.session_evidence("s"))
}

fn raise_s(command: &mut v1::SignedCommand) {
    let low = Signature::from_slice(&command.signatures[0].signature).unwrap();
    command.signatures[0].signature = Signature::from_scalars(low.r(), -low.s()).unwrap().to_vec();
}

fn swap_verdict(command: &mut v1::SignedCommand) {
    command.command = encoded(&v1::Command {
        action: Some(approval(v1::Verdict::Allow)),
    });
}

/// Returns vectors whose client data does not begin in the specified form, and so is parsed.
fn parsed_client_data() -> Vec<Vector> {
    let file = |name: &str| format!("passkey-{name}.session-evidence");
    let with_data = |client_data: String| told(|it| it.client_data = client_data);
    let members = format!(
        r#""type":"webauthn.get","challenge":"CHALLENGE","origin":"{PAGE}","crossOrigin":false,"topOrigin":null"#
    );
    let beginning_with = |first: &str| with_data(format!("{{{first},{members}}}"));

    let valid = [
        (
            "other-member-twice",
            r#""more":1,"more":2"#,
            "a repeated member that is not checked",
        ),
        (
            "unusual-values",
            r#""more":[1e999,"\ud800"]"#,
            "a huge number and a lone surrogate in a member that is not checked",
        ),
        (
            "nested-members",
            r#""more":{"type":1,"type":2}"#,
            "checked names in an inner object",
        ),
    ]
    .map(|(name, first, why)| Vector::valid(&file(name), beginning_with(first), why));

    let wrong = [
        ("type-twice", r#""type":"webauthn.create""#, "two types"),
        (
            "challenge-twice",
            r#""challenge":"other""#,
            "two challenges",
        ),
        (
            "origin-twice",
            r#""origin":"https://example.com""#,
            "two origins",
        ),
        (
            "cross-origin-twice",
            r#""crossOrigin":true"#,
            "framed and not framed",
        ),
        (
            "top-origin-twice",
            r#""topOrigin":"https://example.com""#,
            "two top origins",
        ),
        ("not-a-number", r#""more":NaN"#, "a value that is not JSON"),
    ]
    .map(|(name, first, why)| {
        Vector::wrong(
            &file(name),
            beginning_with(first),
            "command-signatures",
            why,
        )
    });

    let array = Vector::wrong(
        &file("array"),
        with_data(format!(
            r#"["webauthn.get","CHALLENGE","{PAGE}",false,null]"#
        )),
        "command-signatures",
        "client data that is an array",
    );
    valid.into_iter().chain(wrong).chain([array]).collect()
}

pub(super) fn vectors() -> Vec<Vector> {
    let file = |name: &str| format!("passkey-{name}.session-evidence");
    let wrong = |name, why, alter: &dyn Fn(&mut Story)| {
        Vector::wrong(&file(name), told(alter), "command-signatures", why)
    };
    let revoke_person = Action::RevokeOperator(v1::RevokeOperator {
        operator_id: "dana".to_owned(),
        reason: "left".to_owned(),
    });
    let revoke_device = |id: [u8; 16]| {
        Action::RevokePasskey(v1::RevokePasskey {
            operator_id: "dana".to_owned(),
            credential_id: id.to_vec(),
            reason: "lost".to_owned(),
            tenant_id: None,
        })
    };
    let all_tenants = Some(v1::Target {
        kind: v1::TargetKind::Tenant.into(),
        tenant_id: "*".to_owned(),
        id: String::new(),
    });
    let mut vectors = vec![
        Vector::valid(
            &file("valid"),
            told(|_| ()),
            "an answer that a passkey signed",
        ),
        Vector::valid(
            &file("short-client-data"),
            told(|it| {
                it.client_data = it
                    .client_data
                    .replace(r#","crossOrigin":false,"more":1"#, "")
            }),
            "client data that ends after the origin",
        ),
        Vector::valid(
            &file("other-revoked"),
            told(|it| {
                it.before
                    .extend([enrolment([8; 16], TENANT), revoke_device([8; 16])])
            }),
            "another passkey of the person was revoked",
        ),
        Vector::undecided(
            &file("unknown"),
            told(|it| it.before.clear()),
            "command-signatures",
            "nothing in the file enrols the passkey",
        ),
        wrong(
            "other-command",
            "a denial that was turned into an approval",
            &|it| it.after_signing = swap_verdict,
        ),
        wrong("forged", "a signature that does not verify", &|it| {
            it.after_signing = |command| command.signatures[0].signature[9] ^= 1
        }),
        wrong("high-s", "the twin of a valid signature", &|it| {
            it.after_signing = raise_s
        }),
        wrong("with-key", "an assertion beside a key", &|it| {
            it.after_signing = |command| command.signatures[0].public_key = vec![1; 32]
        }),
        wrong("twice", "two signatures", &|it| {
            it.after_signing = |command| command.signatures.push(command.signatures[0].clone())
        }),
        wrong("host", "another relying party", &|it| {
            it.host = "example.com"
        }),
        wrong("origin", "another page", &|it| {
            it.client_data = it.client_data.replace(":8443", ":84430")
        }),
        wrong("framed", "the page in another site's frame", &|it| {
            it.client_data = it.client_data.replace("false", "true")
        }),
        wrong("absent", "nobody was present", &|it| it.flags = 0x04),
        wrong("unverified", "the person was not verified", &|it| {
            it.flags = 0x01
        }),
        wrong(
            "long-life",
            "a command that lives longer than five minutes",
            &|it| it.life_s = 310,
        ),
        wrong("tenant", "the passkey was moved to another tenant", &|it| {
            it.before.push(enrolment(CREDENTIAL_ID, "globex"))
        }),
        wrong(
            "seal",
            "a responder's command that no passkey signs",
            &|it| {
                it.action = Action::SealSession(v1::SealSession {
                    tenant_id: TENANT.to_owned(),
                    ..Default::default()
                });
            },
        ),
        wrong("release", "a release", &|it| {
            it.action = Action::Release(v1::Release {
                containment_id: 1,
                ..Default::default()
            })
        }),
        wrong("all-tenants", "a containment of all tenants", &|it| {
            it.before = vec![enrolment(CREDENTIAL_ID, "*")];
            it.action = Action::Contain(v1::Contain {
                target: all_tenants.clone(),
                ..Default::default()
            });
        }),
        wrong("person-revoked", "the person was revoked", &|it| {
            it.before.push(revoke_person.clone())
        }),
        wrong("revoked", "the passkey was revoked", &|it| {
            it.before.push(revoke_device(CREDENTIAL_ID))
        }),
    ];
    vectors.extend(parsed_client_data());
    vectors
}
