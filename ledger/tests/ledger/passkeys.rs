//! Passkeys: what the ledger accepts from one, and every way to be refused.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use p256::ecdsa::{Signature, SigningKey, signature::Signer as _};
use proofline_ledger::{Direction, EntryIndex, LogEnd, Refusal, Replay, listing, outlets, signed};
use proofline_proto::feature::Feature;
use proofline_proto::v1::{self, ContainmentAction, TargetKind, command::Action, entry_core::Body};
use proofline_testing::assert_error;
use proofline_verifier::{LogEntry, Registry};
use proptest::prelude::*;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::{
    completeness::commitment,
    deciding::{asking, replayed, with_tool},
    outlets::{register, stream, webhook},
    succession,
    world::*,
};

const PAGE: &str = "https://sign.example.com";

/// An authenticator, with the browser around it.
#[derive(Clone)]
pub struct Device {
    operator: String,
    seed: u16,
    host: &'static str,
    flags: u8,
    /// `CHALLENGE` stands for the challenge.
    client_data: String,
}

impl Device {
    pub fn new(operator: &str, seed: u16) -> Self {
        let client_data = format!(
            r#"{{"type":"webauthn.get","challenge":"CHALLENGE","origin":"{PAGE}","crossOrigin":false}}"#
        );
        Self {
            operator: operator.to_owned(),
            seed,
            host: "sign.example.com",
            flags: 0x1d,
            client_data,
        }
    }

    fn key(&self) -> SigningKey {
        SigningKey::from_slice(&Sha256::digest(self.seed.to_be_bytes())).unwrap()
    }

    fn credential_id(&self) -> Vec<u8> {
        self.seed.to_be_bytes().repeat(8)
    }

    pub fn enrolment(&self, subject: &str) -> v1::RegisterPasskey {
        let public_key = self
            .key()
            .verifying_key()
            .to_sec1_point(true)
            .as_bytes()
            .to_vec();
        v1::RegisterPasskey {
            operator_id: self.operator.clone(),
            tenant_id: None,
            passkey: Some(v1::Passkey {
                credential_id: self.credential_id(),
                public_key,
                page_origin: PAGE.to_owned(),
            }),
            tenants: vec![v1::PasskeyTenant {
                tenant_id: TENANT.to_owned(),
                subject: subject.to_owned(),
                ..Default::default()
            }],
        }
    }

    fn enrol(&self, world: &mut World, subject: &str) {
        enrol(world, self.enrolment(subject)).unwrap();
    }

    fn signature(&self, command: &v1::SignedCommand) -> v1::CommandSignature {
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(signed::command(command)));
        let client_data_json = self
            .client_data
            .replace("CHALLENGE", &challenge)
            .into_bytes();
        let authenticator_data =
            [&Sha256::digest(self.host)[..], &[self.flags, 0, 0, 0, 0]].concat();
        let signature: Signature = self
            .key()
            .sign(&[&authenticator_data[..], &Sha256::digest(&client_data_json)].concat());
        v1::CommandSignature {
            operator_id: self.operator.clone(),
            public_key: Vec::new(),
            signature: signature.normalize_s().to_vec(),
            passkey: Some(v1::PasskeyAssertion {
                credential_id: self.credential_id(),
                authenticator_data,
                client_data_json,
            }),
        }
    }

    fn signed(&self, world: &mut World, action: Action) -> v1::SignedCommand {
        let unsigned = world.signed_command(&[], action);
        v1::SignedCommand {
            signatures: vec![self.signature(&unsigned)],
            ..unsigned
        }
    }

    pub fn command(&self, world: &mut World, action: Action) -> Result<u64, Refusal> {
        let command = self.signed(world, action);
        world.submit(command)
    }
}

/// Enrols in the form that the ledger's version takes.
pub fn enrol(world: &mut World, mut enrolment: v1::RegisterPasskey) -> Result<u64, Refusal> {
    if Feature::TenantPasskeys.is_in(listing::apply_version(&world.store).unwrap()) {
        enrolment.tenant_id = enrolment.tenants.first().map(|it| it.tenant_id.clone());
    }
    world.command(&[ALICE, BOB], Action::RegisterPasskey(enrolment))
}

pub fn raise(world: &mut World, to: u32) {
    world
        .command(
            &[ALICE, BOB],
            Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                to,
                reason: String::new(),
            }),
        )
        .unwrap();
}

/// A call for `u-1` that waits, and Dana's phone.
fn enrolled() -> (World, Collector, Action, Device) {
    let (mut world, collector, approval) = asking();
    raise(&mut world, 3);
    let phone = Device::new("dana", 1);
    phone.enrol(&mut world, "u-dana");
    (world, collector, Action::ResolveApproval(approval), phone)
}

fn contain(action: ContainmentAction, kind: TargetKind, tenant: &str, id: &str) -> Action {
    let target = Some(v1::Target {
        kind: kind.into(),
        tenant_id: tenant.to_owned(),
        id: id.to_owned(),
    });
    Action::Contain(v1::Contain {
        target,
        action: action.into(),
        reason: "odd".to_owned(),
        ..Default::default()
    })
}

fn suspend(session: &str) -> Action {
    contain(
        ContainmentAction::SuspendSession,
        TargetKind::Session,
        TENANT,
        session,
    )
}

fn revoke(operator: &str) -> Action {
    Action::RevokeOperator(v1::RevokeOperator {
        operator_id: operator.to_owned(),
        reason: "left".to_owned(),
    })
}

fn forged() -> Result<u64, Refusal> {
    Err(Refusal::Malformed(
        "the passkey's signature is not valid for this command, or was not made on its signing \
         page",
    ))
}

fn unknown(operator: &str) -> Result<u64, Refusal> {
    Err(Refusal::UnknownOperator(operator.to_owned()))
}

/// Follows the newest log as the verifier does, which must accept every command that the ledger
/// did.
pub fn verify_commands(world: &World) {
    registry_after(&world.entries());
}

fn registry_after(log: &[Vec<u8>]) -> Registry {
    let entries: Vec<_> = log
        .iter()
        .map(|exact| LogEntry::parse(exact).unwrap())
        .collect();
    let Body::Genesis(genesis) = &entries[0].body else {
        panic!()
    };
    let mut registry = Registry::begin(genesis);
    for entry in &entries {
        match &entry.body {
            Body::Command(command) => registry.admit(entry, command).unwrap(),
            Body::InheritedPasskey(passkey) => registry.inherit_passkey(entry.index, passkey),
            _ => (),
        }
    }
    registry
}

#[test]
fn passkey_approves_contains_handles_incidents() {
    let (mut world, mut collector, approve, phone) = enrolled();
    phone.command(&mut world, approve).unwrap();
    assert_eq!(
        collector
            .append(&mut world, vec![with_tool("s-1", "pay")])
            .unwrap()
            .events[0]
            .verdict(),
        v1::Verdict::Allow
    );
    phone
        .command(
            &mut world,
            contain(
                ContainmentAction::HaltAgents,
                TargetKind::Tenant,
                TENANT,
                "",
            ),
        )
        .unwrap();
    let (tenant_id, incident_id) = (TENANT.to_owned(), "i-1".to_owned());
    let stage = v1::IncidentStage::Contained.into();
    let advance = v1::AdvanceIncident {
        tenant_id: tenant_id.clone(),
        incident_id: incident_id.clone(),
        stage,
        ..Default::default()
    };
    let open = v1::OpenIncident {
        tenant_id,
        incident_id,
        title: "odd".to_owned(),
        containment_ids: vec![1],
        severity: 0,
    };
    phone
        .command(&mut world, Action::OpenIncident(open))
        .unwrap();
    phone
        .command(&mut world, Action::AdvanceIncident(advance))
        .unwrap();
    replayed(&world);
    verify_commands(&world);
}

#[test]
fn client_data_may_omit_or_extend_cross_origin() {
    let (mut world, _, _, phone) = enrolled();
    for (session, end) in [
        ("a", "}"),
        (
            "b",
            r#","crossOrigin":false,"other_keys_can_be_added_here":"x"}"#,
        ),
    ] {
        let client_data = phone.client_data.replace(r#","crossOrigin":false}"#, end);
        Device {
            client_data,
            ..phone.clone()
        }
        .command(&mut world, suspend(session))
        .unwrap();
    }
    verify_commands(&world);
}

#[test]
fn client_data_in_any_form_of_json_needs_version_4() {
    let valid = [
        r#"{"type":"webauthn.get","challenge":"CHALLENGE","origin":"https:\/\/sign.example.com","androidPackageName":"a.b"}"#,
        r#"{ "challenge": "CHALLENGE", "crossOrigin": false, "origin": "https://sign.example.com", "type": "webauthn.get" }"#,
    ];
    let invalid = [
        valid[1].replace("false", "true"),
        valid[1].replace("CHALLENGE", "AAAA"),
        valid[1].replace(".com", ".com.evil.test"),
        valid[1].replace('{', r#"{"origin": "https://evil.test","#),
        valid[1].replace('{', r#"{"topOrigin": "https://evil.test","#),
        r#"["webauthn.get", "CHALLENGE", "https://sign.example.com", null, null]"#.to_owned(),
    ];

    let (mut world, _, _, phone) = enrolled();
    let sign = |world: &mut World, client_data: &str| {
        let device = Device {
            client_data: client_data.to_owned(),
            ..phone.clone()
        };
        let session = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(client_data));
        device.command(world, suspend(&session))
    };
    assert_eq!(
        valid.map(|form| sign(&mut world, form)),
        [forged(), forged()]
    );

    raise(&mut world, 4);
    for form in valid {
        sign(&mut world, form).unwrap();
    }
    for form in invalid {
        assert_eq!(sign(&mut world, &form), forged(), "{form}");
    }
    replayed(&world);
    verify_commands(&world);
}

#[test]
fn replayed_assertion_is_refused() {
    let (mut world, _, _, phone) = enrolled();
    let command = phone.signed(&mut world, suspend("s"));
    let at = EntryIndex(world.submit(command.clone()).unwrap());
    assert_eq!(
        world.submit(command.clone()),
        Err(Refusal::CommandReplayed { at })
    );
    assert_eq!(
        world.submit(v1::SignedCommand {
            nonce: vec![9; 16],
            ..command.clone()
        }),
        forged()
    );
    assert_eq!(
        world.submit(v1::SignedCommand {
            expires_unix_ns: command.expires_unix_ns + 1,
            ..command.clone()
        }),
        forged()
    );
    world.now = command.expires_unix_ns;
    phone
        .command(
            &mut world,
            suspend("a command that clears the expired nonce"),
        )
        .unwrap();
    assert_eq!(world.submit(command), Err(Refusal::CommandExpired));
}

#[test]
fn assertion_for_other_command_or_log_fails() {
    let (mut world, _, approve, phone) = enrolled();
    let command = phone.signed(&mut world, suspend("s"));
    let swapped = v1::Command {
        action: Some(approve),
    }
    .encode_to_vec();
    assert_eq!(
        world.submit(v1::SignedCommand {
            command: swapped,
            ..command.clone()
        }),
        forged()
    );
    let elsewhere = phone.signature(&v1::SignedCommand {
        origin: "other.test/log".to_owned(),
        ..command.clone()
    });
    assert_eq!(
        world.submit(v1::SignedCommand {
            signatures: vec![elsewhere],
            ..command
        }),
        forged()
    );
}

#[test]
fn assertion_from_other_context_is_refused() {
    let (mut world, _, approve, phone) = enrolled();
    assert_eq!(
        Device {
            host: "example.com",
            ..phone.clone()
        }
        .command(&mut world, approve.clone()),
        forged()
    );
    for (right, wrong) in [
        (PAGE, "https://console.example.com"),
        (PAGE, "https://sign.example.com.evil.test"),
        (PAGE, "https://sign.example.com:8443"),
        ("false", "true"),
        ("webauthn.get", "webauthn.create"),
    ] {
        let device = Device {
            client_data: phone.client_data.replace(right, wrong),
            ..phone.clone()
        };
        assert_eq!(
            device.command(&mut world, approve.clone()),
            forged(),
            "{wrong}"
        );
    }
}

#[test]
fn assertion_needs_presence_and_verification() {
    let (mut world, _, approve, phone) = enrolled();
    for flags in [0x19, 0x1c] {
        assert_eq!(
            Device {
                flags,
                ..phone.clone()
            }
            .command(&mut world, approve.clone()),
            forged(),
            "{flags:#x}"
        );
    }
}

#[test]
fn high_s_or_another_key_is_refused() {
    let (mut world, _, approve, phone) = enrolled();
    let mut command = phone.signed(&mut world, approve);
    let low = Signature::from_slice(&command.signatures[0].signature).unwrap();
    let of_stranger = Device::new("dana", 2).signature(&command).signature;
    for signature in [
        Signature::from_scalars(low.r(), -low.s()).unwrap().to_vec(),
        of_stranger,
    ] {
        command.signatures[0].signature = signature;
        assert_eq!(world.submit(command.clone()), forged());
    }
    command.signatures[0].signature = low.to_vec();
    world.submit(command).unwrap();
}

#[test]
fn passkey_signs_only_for_its_tenants() {
    let (mut world, _, _, phone) = enrolled();
    let other = contain(
        ContainmentAction::SuspendSession,
        TargetKind::Session,
        "globex",
        "s",
    );
    assert_eq!(
        phone.command(&mut world, other.clone()),
        Err(Refusal::OperatorLacksRole {
            operator: "dana".to_owned()
        })
    );
    let tenants = vec![v1::PasskeyTenant {
        tenant_id: "globex".to_owned(),
        subject: "u-dana".to_owned(),
        ..Default::default()
    }];
    enrol(
        &mut world,
        v1::RegisterPasskey {
            tenants,
            ..phone.enrolment("")
        },
    )
    .unwrap();
    phone.command(&mut world, other).unwrap();
    assert!(matches!(
        phone.command(&mut world, suspend("s")),
        Err(Refusal::OperatorLacksRole { .. })
    ));
    verify_commands(&world);
}

const TENANTS: [&str; 3] = ["acme", "globex", "initech"];

fn enrolment_in(device: &Device, tenants: &[&str]) -> v1::RegisterPasskey {
    let tenant = |id: &&str| v1::PasskeyTenant {
        tenant_id: (*id).to_owned(),
        subject: format!("dana-of-{id}"),
        ..Default::default()
    };
    v1::RegisterPasskey {
        tenants: tenants.iter().map(tenant).collect(),
        ..device.enrolment("")
    }
}

#[test]
fn version_8_takes_no_enrolment_that_names_two_tenants() {
    let (mut world, _, _, phone) = enrolled();
    let both = enrolment_in(&phone, &["acme", "globex"]);
    let later = enrol(&mut world, both.by_tenant().remove(0));
    assert!(matches!(
        later,
        Err(Refusal::LaterVersion { needed: 8, .. })
    ));

    world.raise(8);
    for tenant_id in [None, Some("acme"), Some("*"), Some("")] {
        let enrolment = v1::RegisterPasskey {
            tenant_id: tenant_id.map(str::to_owned),
            ..both.clone()
        };
        let refused = world.command(&[ALICE, BOB], Action::RegisterPasskey(enrolment));
        assert_error(refused, "in the one tenant that it names");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    /// Each step enrols a device in a tenant, or revokes it there or (3) everywhere. Both devices
    /// begin with one enrolment for two tenants, from before version 8.
    #[test]
    fn passkey_signs_exactly_where_it_is_enrolled(
        steps in prop::collection::vec((0..2_usize, 0..4_usize, any::<bool>()), 1..8),
    ) {
        let (mut world, _) = World::under(7);
        let devices = [1, 2].map(|seed| Device::new("dana", seed));
        let mut truth = [[true, true, false]; 2];
        for device in &devices {
            enrol(&mut world, enrolment_in(device, &TENANTS[..2])).unwrap();
        }
        world.raise(8);

        for (device, tenant, enrols) in steps {
            let tenant_id = TENANTS.get(tenant);
            let changed = match tenant_id {
                Some(_) => &mut truth[device][tenant..=tenant],
                None => &mut truth[device][..],
            };
            if let Some(id) = tenant_id.filter(|_| enrols) {
                enrol(&mut world, enrolment_in(&devices[device], &[id])).unwrap();
                changed.fill(true);
            } else {
                let revocation = Action::RevokePasskey(v1::RevokePasskey {
                    operator_id: "dana".to_owned(),
                    credential_id: devices[device].credential_id(),
                    reason: "lost".to_owned(),
                    tenant_id: tenant_id.map(|id| (*id).to_owned()),
                });
                let revoked = world.command(&[ALICE, BOB], revocation);
                prop_assert_eq!(revoked.is_ok(), changed.contains(&true));
                changed.fill(false);
            }
        }

        for log in 0..2 {
            let may_sign = std::array::from_fn(|device: usize| {
                TENANTS.map(|tenant| {
                    let (action, kind) = (ContainmentAction::SuspendSession, TargetKind::Session);
                    let session = format!("s-{log}-{device}");
                    devices[device].command(&mut world, contain(action, kind, tenant, &session)).is_ok()
                })
            });
            prop_assert_eq!(may_sign, truth);
            verify_commands(&world);

            let ending = succession::end(&mut world);
            succession::succeed(&mut world, ending).unwrap();
            for entry in world.entries() {
                let body = proofline_ledger::entry::parse(&entry).unwrap().1.body;
                if let Some(Body::InheritedPasskey(inherited)) = body {
                    prop_assert_eq!(inherited.by_tenant(), [inherited]);
                }
            }
        }
    }
}

#[test]
fn passkey_cannot_release_halt_all_or_register() {
    let (mut world, _, _, _) = enrolled();
    world.command(&[RESPONDER], suspend("s")).unwrap();
    let seal = v1::SealSession {
        tenant_id: TENANT.to_owned(),
        session_id: "s-1".to_owned(),
        reason: "done".to_owned(),
        force: false,
    };
    for (seed, operator) in [(2, "alice"), (3, "rita")] {
        let phone = Device::new(operator, seed);
        phone.enrol(&mut world, operator);
        for action in [
            Action::Release(v1::Release {
                containment_id: 1,
                reason: "fine".to_owned(),
                ..Default::default()
            }),
            contain(ContainmentAction::HaltAgents, TargetKind::Tenant, "*", ""),
            Action::SealSession(seal.clone()),
            Collector::new("new", 60).registration(),
        ] {
            let refusal = phone.command(&mut world, action).unwrap_err();
            assert!(
                refusal
                    .to_string()
                    .contains("a passkey only answers approvals"),
                "{refusal}"
            );
        }
    }
}

#[test]
fn two_devices_never_count_as_two_signers() {
    let (mut world, _, _, phone) = enrolled();
    let laptop = Device::new("dana", 2);
    laptop.enrol(&mut world, "u-dana");
    laptop.command(&mut world, suspend("s")).unwrap();
    let release = Action::Release(v1::Release {
        containment_id: 1,
        reason: "fine".to_owned(),
        ..Default::default()
    });
    let with_key = world.signed_command(&[RESPONDER], release);
    for first in [laptop.signature(&with_key), with_key.signatures[0].clone()] {
        let both = v1::SignedCommand {
            signatures: vec![first, phone.signature(&with_key)],
            ..with_key.clone()
        };
        assert!(matches!(
            world.submit(both),
            Err(Refusal::TooLarge {
                actual: 2,
                limit: 1,
                ..
            })
        ));
    }
    let listed = listing::operators(&world.store, "", 100).unwrap();
    let of_dana = listed
        .iter()
        .filter(|it| it.operator.as_ref().unwrap().operator_id == "dana");
    assert_eq!(of_dana.map(|it| it.passkeys.len()).collect::<Vec<_>>(), [2]);
}

#[test]
fn command_lifetime_is_at_most_five_minutes() {
    let (mut world, _, approve, phone) = enrolled();
    let mut living = |life_ns| {
        let unsigned = v1::SignedCommand {
            expires_unix_ns: world.now + life_ns,
            ..world.signed_command(&[], approve.clone())
        };
        world.submit(v1::SignedCommand {
            signatures: vec![phone.signature(&unsigned)],
            ..unsigned
        })
    };
    assert!(matches!(
        living(300 * SECOND_NS + 1),
        Err(Refusal::TooLarge {
            actual: 301,
            limit: 300,
            ..
        })
    ));
    living(300 * SECOND_NS).unwrap();
    verify_commands(&world);
}

#[test]
fn self_approval_is_refused_with_any_key() {
    let (mut world, _, approve, _) = enrolled();
    let own = |operator: &str| {
        Err(Refusal::ApproverIsRequester {
            operator: operator.to_owned(),
        })
    };
    let [by_subject, second_device, by_id, by_key] =
        [("uma", 2), ("uma", 3), ("u-1", 4), ("kim", 5)]
            .map(|(operator, seed)| Device::new(operator, seed));
    let roles = vec![v1::OperatorRole::Responder.into()];
    let kim = v1::OperatorKey {
        operator_id: "kim".to_owned(),
        public_key: public(&key(77)),
        roles,
        subject: "u-1".to_owned(),
        groups: Vec::new(),
    };
    world
        .command(
            &[ALICE, BOB],
            Action::RegisterOperator(v1::RegisterOperator {
                operator: Some(kim),
                ..Default::default()
            }),
        )
        .unwrap();
    for (device, subject) in [
        (by_subject, "u-1"),
        (second_device, "other"),
        (by_id, "other"),
        (by_key, "other"),
    ] {
        device.enrol(&mut world, subject);
        assert_eq!(
            device.command(&mut world, approve.clone()),
            own(&device.operator)
        );
    }
    Device::new("rita", 6).enrol(&mut world, "u-1");
    assert_eq!(world.command(&[RESPONDER], approve), own("rita"));
}

#[test]
fn revoking_a_person_revokes_their_passkeys() {
    let (mut world, _, _, phone) = enrolled();
    let of_rita = Device::new("rita", 2);
    of_rita.enrol(&mut world, "u-rita");
    for device in [&phone, &of_rita] {
        let at = world
            .command(&[ALICE, BOB], revoke(&device.operator))
            .unwrap();
        assert_eq!(
            device.command(&mut world, suspend("s")),
            unknown(&device.operator)
        );
        let listed = listing::operators(&world.store, "", 100).unwrap();
        assert!(
            listed
                .iter()
                .any(|it| it.revoked_at_index == at && it.passkeys.is_empty())
        );
    }
    let new_phone = Device::new("rita", 3);
    new_phone.enrol(&mut world, "u-rita");
    assert_eq!(of_rita.command(&mut world, suspend("s")), unknown("rita"));
    assert_eq!(world.command(&[RESPONDER], suspend("s")), unknown("rita"));
    new_phone.command(&mut world, suspend("s")).unwrap();
    assert!(
        listing::operators(&world.store, "", 100)
            .unwrap()
            .iter()
            .any(|it| it.revoked_at_index == 0 && it.passkeys.len() == 1)
    );
    verify_commands(&world);
}

#[test]
fn lost_device_is_revoked_alone() {
    let (mut world, _, _, phone) = enrolled();
    let laptop = Device::new("dana", 2);
    laptop.enrol(&mut world, "u-dana");
    let lost = v1::RevokePasskey {
        operator_id: "dana".to_owned(),
        credential_id: phone.credential_id(),
        reason: "lost".to_owned(),
        tenant_id: None,
    };
    world
        .command(&[ALICE, BOB], Action::RevokePasskey(lost.clone()))
        .unwrap();
    assert!(matches!(
        world.command(&[ALICE, BOB], Action::RevokePasskey(lost)),
        Err(Refusal::UnknownSubject { .. })
    ));
    assert_eq!(phone.command(&mut world, suspend("s")), unknown("dana"));
    laptop.command(&mut world, suspend("s")).unwrap();
    verify_commands(&world);
}

#[test]
fn enrollment_needs_registrars_tenants_new_key() {
    let (mut world, _, _, phone) = enrolled();
    let good = Device::new("erin", 2).enrolment("u-erin");
    assert_eq!(
        world.command(&[ALICE], Action::RegisterPasskey(good.clone())),
        Err(Refusal::SecondOperatorNeeded)
    );
    let taken = v1::RegisterPasskey {
        operator_id: "erin".to_owned(),
        ..phone.enrolment("u-erin")
    };
    assert_eq!(
        enrol(&mut world, taken),
        Err(Refusal::KeyInUse("erin".to_owned()))
    );
    let mut refusal = |alter: &dyn Fn(&mut v1::RegisterPasskey)| {
        let mut altered = good.clone();
        alter(&mut altered);
        enrol(&mut world, altered).unwrap_err()
    };
    assert!(matches!(
        refusal(&|it| it.tenants.clear()),
        Refusal::Malformed(_)
    ));
    assert!(matches!(
        refusal(&|it| it.tenants[0].tenant_id = "*".to_owned()),
        Refusal::Malformed(_)
    ));
    assert!(matches!(
        refusal(&|it| it.tenants[0].subject.clear()),
        Refusal::Malformed(_)
    ));
    assert!(matches!(
        refusal(&|it| it.passkey.as_mut().unwrap().public_key[0] = 5),
        Refusal::WeakKey(_)
    ));
    for page in [
        "http://sign.example.com",
        "https://sign.example.com/",
        "https://Sign.example.com",
        "https://a.test:443",
        "https://10.0.0.1",
    ] {
        assert!(
            matches!(
                refusal(&|it| it.passkey.as_mut().unwrap().page_origin = page.to_owned()),
                Refusal::Malformed(_)
            ),
            "{page}"
        );
    }
    (3..10).for_each(|seed| Device::new("dana", seed).enrol(&mut world, "u-dana"));
    assert!(matches!(
        enrol(&mut world, Device::new("dana", 10).enrolment("u-dana")),
        Err(Refusal::TooLarge { limit: 8, .. })
    ));
}

#[test]
fn version_2_refuses_or_strips_assertions() {
    let mut world = World::new();
    raise(&mut world, 2);
    let (phone, later) = (
        Device::new("dana", 1),
        Err(Refusal::LaterVersion {
            needed: 3,
            in_force: 2,
        }),
    );
    assert_eq!(enrol(&mut world, phone.enrolment("u-dana")), later);
    assert_eq!(phone.command(&mut world, suspend("s")), later);
    let plain = world.signed_command(&[RESPONDER], suspend("s"));
    let mut padded = plain.clone();
    padded.signatures[0].passkey = phone.signature(&plain).passkey;
    let index = world.submit(padded).unwrap();
    assert_eq!(world.entry(index).body, Some(Body::Command(plain)));
}

#[test]
fn passkey_command_notifies_tenant_webhooks() {
    let (mut world, _, approve, phone) = enrolled();
    let of = |id: &str, tenant: &str| v1::Outlet {
        tenant_id: tenant.to_owned(),
        ..webhook(id)
    };
    for outlet in [
        of("own", TENANT),
        of("all", "*"),
        of("other", "globex"),
        stream("idp", v1::SubjectForm::Simple),
    ] {
        world.command(&[ALICE, BOB], register(outlet)).unwrap();
    }
    let index = phone.command(&mut world, approve).unwrap();
    world.command(&[RESPONDER], suspend("s")).unwrap();
    let mut announced = Vec::new();
    for it in outlets::all(&world.store).unwrap() {
        let waiting =
            outlets::waiting(&world.store, ORIGIN, &it.outlet, Direction::Ascending, 10).unwrap();
        let of_passkeys = waiting
            .iter()
            .filter(|message| message.signal.kind() == v1::SignalKind::PasskeyCommand);
        announced.extend(of_passkeys.map(|message| (it.outlet.outlet_id.clone(), message.entry.0)));
    }
    assert_eq!(
        announced,
        [("all".to_owned(), index), ("own".to_owned(), index)]
    );
}

#[test]
fn thousand_passkeys_survive_succession() {
    let (mut world, _, approve, phone) = enrolled();
    let people: Vec<_> = (2..1_002)
        .map(|seed| Device::new(&format!("person-{seed}"), seed))
        .collect();
    people
        .iter()
        .for_each(|device| device.enrol(&mut world, &device.operator));
    world.command(&[ALICE, BOB], revoke("dana")).unwrap();
    let ending = succession::end(&mut world);
    let earlier = world.entries();
    succession::succeed(&mut world, ending).unwrap();

    assert_eq!(phone.command(&mut world, approve.clone()), unknown("dana"));
    people[700].command(&mut world, approve).unwrap();
    verify_commands(&world);
    let next = registry_after(&earlier)
        .succeed(&listing::genesis(&world.store, 1).unwrap().unwrap())
        .unwrap();
    let kept = |operator| {
        next.passkeys(
            operator,
            proofline_verifier::EntryIndex(world.ledger.tree_size().0),
        )
    };
    assert_eq!(
        (kept("person-2"), kept("dana")),
        (&[people[0].enrolment("person-2")][..], &[][..])
    );
    let needed = listing::registrations_with_passkeys(
        &world.store,
        "",
        &[people[700].operator.clone()],
        world.ledger.tree_size(),
    )
    .unwrap();
    assert_eq!(
        needed.len(),
        2,
        "evidence holds the genesis and one person's passkey"
    );

    let (mut listed, mut after) = (0, String::new());
    while let page @ [.., last] = &listing::operators(&world.store, &after, 3).unwrap()[..] {
        listed += page.len();
        after.clone_from(&last.operator.as_ref().unwrap().operator_id);
    }
    assert_eq!(listed, genesis().operators.len() + 1 + people.len());

    let mut replay = Replay::new().unwrap();
    earlier
        .into_iter()
        .chain(world.entries())
        .for_each(|entry| replay.push(entry.into()).unwrap());
    assert_eq!(
        replay.finish().unwrap().0.state_digest(),
        world.ledger.state_digest()
    );
}

#[test]
fn recovery_repeats_lost_passkey_changes() {
    let (mut world, _, _, phone) = enrolled();
    let laptop = Device::new("dana", 2);
    let lost = v1::RevokePasskey {
        operator_id: "dana".to_owned(),
        credential_id: phone.credential_id(),
        reason: "lost".to_owned(),
        tenant_id: None,
    };
    let changes = [
        Action::RegisterPasskey(laptop.enrolment("u-dana")),
        Action::RevokePasskey(lost),
    ];
    let later_commands = changes
        .map(|action| world.signed_command(&[ALICE, BOB], action))
        .to_vec();
    let (said, root) = (commitment(&world), world.ledger.log_root().0.to_vec());
    let loss = v1::Loss {
        size: said.size,
        root,
        map_root: said.map_root,
        nodes: genesis().nodes,
        later_commands,
        ..Default::default()
    };
    let order = Action::EndLog(v1::EndLog {
        loss: Some(Box::new(loss)),
        ..succession::order(&world, 100)
    });
    let ending = LogEnd {
        order: world.signed_command(&[ALICE, BOB], order),
        checkpoint: succession::last_note(&world),
    };
    succession::succeed(&mut world, ending).unwrap();
    assert_eq!(phone.command(&mut world, suspend("s")), unknown("dana"));
    laptop.command(&mut world, suspend("s")).unwrap();
    verify_commands(&world);
}
