//! Apply version 3: erasures of owners, sessions and entries, new kinds of access, short retention,
//! and the gate on new fields.

use std::collections::BTreeSet;

use ed25519_dalek::Signer as _;
use proofline_ledger::limits::APPLY_VERSION;
use proofline_ledger::{CommittedPayload, EntryIndex, Outcome, Refusal, Replay, payloads, signed};
use proofline_proto::{
    peer::item::Item,
    v1::{self, TargetKind, command::Action},
};
use prost::Message as _;
use prost_reflect::{DescriptorPool, Kind};

use crate::{
    forgetting::{commitment, erase, hold, release, retain},
    world::*,
};

fn call(session: &str, content: &str, key_ref: &str) -> v1::Event {
    v1::Event {
        payloads: vec![commitment(content.as_bytes(), key_ref)],
        ..event(session, "agent")
    }
}

fn append(world: &mut World, collector: &mut Collector, event: v1::Event) -> CommittedPayload {
    let digest = event.payloads[0].digest.clone();
    let index = collector.append(world, vec![event]).unwrap().first_index;
    CommittedPayload::find(&world.store, EntryIndex(index), &digest)
        .unwrap()
        .unwrap()
}

fn erased_by(world: &World, payload: &CommittedPayload) -> Option<u64> {
    payload
        .erased_by(&world.store)
        .unwrap()
        .map(|erasure| erasure.index.0)
}

fn erase_sessions(sessions: &[&str]) -> v1::ErasePayloads {
    let session_ids = sessions.iter().map(|id| (*id).to_owned()).collect();
    v1::ErasePayloads {
        tenant_id: TENANT.to_owned(),
        session_ids,
        ground: "a secret".to_owned(),
        ..Default::default()
    }
}

fn erase_entry(payload: &CommittedPayload) -> v1::ErasePayloads {
    v1::ErasePayloads {
        ground: "a secret".to_owned(),
        ..payloads::erasure_of_entry(payload.index, payload.event())
    }
}

fn order(world: &mut World, command: v1::ErasePayloads) -> Result<u64, Refusal> {
    world.command(&[ALICE, BOB], Action::ErasePayloads(command))
}

fn access(kind: v1::AccessKind, question: Vec<u8>) -> Item {
    let reader = "spiffe://test/auditor".to_owned();
    let mut access = v1::AccessRecorded {
        kind: kind.into(),
        reader,
        question,
        node_id: 1,
        public_key: public(&key(21)),
        ..Default::default()
    };
    access.signature = key(21)
        .sign(&signed::access(ORIGIN, &access))
        .to_bytes()
        .to_vec();
    Item::Access(access)
}

#[test]
fn version_2_refuses_version_3_features() {
    let (mut world, mut collector) = World::under(2);
    append(&mut world, &mut collector, call("s", "a", "owners:c-1"));
    let question = v1::SearchScope {
        tenant_id: TENANT.to_owned(),
        ..Default::default()
    }
    .encode_to_vec();
    let kinds = [
        v1::AccessKind::PayloadBatchRead,
        v1::AccessKind::PayloadSearch,
    ];
    let (before, later) = (
        (world.ledger.tree_size(), world.ledger.state_digest()),
        Refusal::LaterVersion {
            needed: 3,
            in_force: 2,
        },
    );
    assert_eq!(
        order(&mut world, erase_sessions(&["s"])),
        Err(later.clone())
    );
    for kind in kinds {
        assert_eq!(
            world.apply(access(kind, question.clone())),
            Outcome::Refused(later.clone())
        );
    }
    assert_eq!(
        world.command(&[ALICE, BOB], retain(1)),
        Err(Refusal::BelowRetentionFloor {
            days: 1,
            floor: 183
        })
    );
    assert!(matches!(
        world.command(&[ALICE, BOB], erase("c-1")),
        Err(Refusal::UnknownSubject { .. })
    ));
    assert_eq!(
        (world.ledger.tree_size(), world.ledger.state_digest()),
        before
    );

    world.raise(3);
    for kind in kinds {
        assert!(matches!(
            world.apply(access(kind, question.clone())),
            Outcome::Recorded(_)
        ));
        let with_text = [&question[..], b"\x7a\x01x"].concat();
        assert!(
            matches!(
                world.apply(access(kind, with_text)),
                Outcome::Refused(Refusal::Malformed(_))
            ),
            "no other field is recorded"
        );
    }
    assert_eq!(
        world.command(&[ALICE, BOB], retain(0)),
        Err(Refusal::BelowRetentionFloor { days: 0, floor: 1 })
    );
    world.command(&[ALICE, BOB], retain(1)).unwrap();
}

#[test]
fn initiator_or_any_owner_erases_a_payload() {
    let (mut world, mut collector) = World::under(2);
    let early = append(&mut world, &mut collector, call("s", "early", "owners:c-2"));
    world.raise(3);
    let [owned, other] = [("a", "owners:c-1 c-2"), ("b", "owners:c-3")]
        .map(|(text, owners)| append(&mut world, &mut collector, call("s", text, owners)));
    let by_owner = world.command(&[ALICE, BOB], erase("c-2")).unwrap();
    let later = append(&mut world, &mut collector, call("s", "later", "owners:c-2"));
    assert_eq!(
        [&early, &owned, &other, &later].map(|it| erased_by(&world, it)),
        [None, Some(by_owner), None, None]
    );
    let by_initiator = world.command(&[ALICE, BOB], erase("u-1")).unwrap();
    assert_eq!(
        [&early, &owned, &other].map(|it| erased_by(&world, it)),
        [by_initiator, by_owner, by_initiator].map(Some)
    );
}

#[test]
fn session_and_entry_erasures_cover_their_scope() {
    let (mut world, mut collector) = World::under(3);
    let calls = [
        ("s", "secret"),
        ("s", "secret"),
        ("s", "harmless"),
        ("t", "secret"),
    ];
    let [asked, retried, harmless, elsewhere] =
        calls.map(|(session, text)| append(&mut world, &mut collector, call(session, text, "")));
    assert_eq!(
        world.command(&[ALICE], Action::ErasePayloads(erase_entry(&asked))),
        Err(Refusal::SecondOperatorNeeded)
    );
    let by = order(&mut world, erase_entry(&asked)).unwrap();
    let repeated = append(&mut world, &mut collector, call("s", "secret", ""));
    let erased =
        [&asked, &retried, &repeated, &harmless, &elsewhere].map(|it| erased_by(&world, it));
    assert_eq!(erased, [Some(by), Some(by), Some(by), None, None]);
    let by = order(&mut world, erase_sessions(&["s"])).unwrap();
    let later = append(&mut world, &mut collector, call("s", "later", ""));
    assert_eq!(
        [&harmless, &later, &elsewhere].map(|it| erased_by(&world, it)),
        [Some(by), None, None]
    );

    assert_eq!(erased_by(&world.through_snapshot(), &harmless), Some(by));
    let mut replay = Replay::new().unwrap();
    world
        .entries()
        .into_iter()
        .for_each(|entry| replay.push(entry.into()).unwrap());
    assert_eq!(
        replay.finish().unwrap().0.state_digest(),
        world.ledger.state_digest()
    );
}

#[test]
fn erasure_must_describe_its_target() {
    let (mut world, mut collector) = World::under(3);
    let right = erase_entry(&append(&mut world, &mut collector, call("s", "a", "")));
    append(&mut world, &mut collector, call("t", "b", ""));
    for malformed in [
        erase_sessions(&[]),
        erase_sessions(&["t", "s"]),
        v1::ErasePayloads {
            ground: String::new(),
            ..right.clone()
        },
        v1::ErasePayloads {
            digests: vec![vec![1; 32]],
            ..right.clone()
        },
        v1::ErasePayloads {
            session_ids: vec!["t".to_owned()],
            ..right.clone()
        },
        v1::ErasePayloads {
            session_ids: Vec::new(),
            ..right.clone()
        },
        v1::ErasePayloads {
            entry_index: 0,
            ..right.clone()
        },
    ] {
        assert!(
            matches!(
                order(&mut world, malformed.clone()),
                Err(Refusal::Malformed(_))
            ),
            "{malformed:?}"
        );
    }
    for unknown in [
        erase_sessions(&["s", "typo"]),
        v1::ErasePayloads {
            entry_index: 1,
            ..right.clone()
        },
        v1::ErasePayloads {
            entry_index: u64::MAX,
            ..right.clone()
        },
        v1::ErasePayloads {
            tenant_id: "other".to_owned(),
            ..right
        },
    ] {
        assert!(
            matches!(
                order(&mut world, unknown.clone()),
                Err(Refusal::UnknownSubject { .. })
            ),
            "{unknown:?}"
        );
    }
    assert_eq!(world.ledger.erasures(), 0);
}

#[test]
fn any_hold_defers_any_kind_of_erasure() {
    use TargetKind::{Agent, AgentInstance, Credential, Server, Session, Tenant};
    let (mut world, mut collector) = World::under(3);
    let mut shown = call("below", "a", "owners:c-1");
    shown.session.as_mut().unwrap().parent_session_id = "above".to_owned();
    let attribution = shown.attribution.as_mut().unwrap();
    attribution.credential = Some(v1::Credential {
        credential_id: "token".to_owned(),
        ..Default::default()
    });
    attribution.agent.as_mut().unwrap().instance_id = "i-1".to_owned();
    let Some(v1::event::Body::ActionIntent(intent)) = &mut shown.body else {
        unreachable!()
    };
    intent.tool.as_mut().unwrap().server_id = "mcp".to_owned();
    collector
        .append(&mut world, vec![event("above", "lead")])
        .unwrap();
    let payload = append(&mut world, &mut collector, shown);
    let erasures = [
        erase("u-1"),
        erase("c-1"),
        Action::ErasePayloads(erase_sessions(&["below"])),
        Action::ErasePayloads(erase_entry(&payload)),
    ];
    let covering = [
        (Session, "below"),
        (Session, "above"),
        (Agent, "lead"),
        (AgentInstance, "agent/i-1"),
        (Credential, "token"),
        (Server, "mcp"),
        (Tenant, ""),
    ];
    for (number, (kind, id)) in (1..).zip(covering) {
        world.command(&[RESPONDER], hold(kind, TENANT, id)).unwrap();
        for erasure in &erasures {
            let command = world.signed_command(&[ALICE, BOB], erasure.clone());
            let deferred = Err(Refusal::ErasureDeferred {
                hold: number,
                recorded: EntryIndex(world.ledger.tree_size().0),
            });
            assert_eq!(
                [world.submit(command.clone()), world.submit(command)],
                [deferred.clone(), deferred],
                "{kind:?} {id} {erasure:?}"
            );
        }
        world
            .command(&[RESPONDER, SECOND_RESPONDER], release(number))
            .unwrap();
    }
    assert_eq!(erased_by(&world, &payload), None);
    for (kind, id) in [
        (Session, "elsewhere"),
        (Credential, "another"),
        (Server, "another"),
    ] {
        world.command(&[RESPONDER], hold(kind, TENANT, id)).unwrap();
    }
    for erasure in erasures {
        world.command(&[ALICE, BOB], erasure).unwrap();
    }
}

#[test]
fn any_credential_hold_covers_older_sessions() {
    let (mut world, mut collector) = World::under(2);
    append(&mut world, &mut collector, call("old", "a", ""));
    world.raise(3);
    append(&mut world, &mut collector, call("new", "a", ""));
    world
        .command(&[RESPONDER], hold(TargetKind::Credential, TENANT, "token"))
        .unwrap();
    assert!(matches!(
        order(&mut world, erase_sessions(&["old"])),
        Err(Refusal::ErasureDeferred { .. })
    ));
    order(&mut world, erase_sessions(&["new"])).unwrap();
}

#[test]
fn successor_keeps_and_extends_erasures() {
    let (mut world, mut collector) = World::under(3);
    let [before, after] =
        ["s", "t"].map(|session| append(&mut world, &mut collector, call(session, "a", "")));
    let first = order(&mut world, erase_sessions(&["s"])).unwrap();
    crate::succession::change(&mut world, &mut collector);
    let second = order(&mut world, erase_entry(&after)).unwrap();
    assert_eq!(
        [erased_by(&world, &before), erased_by(&world, &after)],
        [Some(first), Some(second)]
    );
}

#[test]
fn failed_denied_command_ran_only_in_version_3() {
    for (version, error_type, has_run) in [
        (2, "exit_code_1", false),
        (3, "exit_code_1", true),
        (3, "blocked", false),
    ] {
        let (mut world, mut collector) = World::under(version);
        let rules = crate::deciding::rule("no-drop", "deny", "context.tool == \"drop\"")
            + &crate::deciding::alert("went-on", "context.outcome_of_denied");
        crate::deciding::activate(&mut world, &rules).unwrap();
        let denied = crate::facts::intent("s-1", 1, "drop", Vec::new());
        crate::facts::seen(&mut world, &mut collector, denied.clone());
        let mut failed = crate::facts::outcome(&denied, v1::OutcomeStatus::Failed);
        let Some(v1::event::Body::ActionOutcome(outcome)) = &mut failed.body else {
            panic!("{failed:?}")
        };
        outcome.error_type = error_type.to_owned();
        assert_eq!(
            crate::facts::seen(&mut world, &mut collector, failed).contains(&"went-on".to_owned()),
            has_run,
            "{version} {error_type}"
        );
    }
}

#[test]
fn marked_field_is_stripped_in_older_versions() {
    let command = v1::Command {
        action: Some(Action::ErasePayloads(erase_sessions(&["s"]))),
    };
    let (mut earlier, mut current) = (command.clone(), command.clone());
    assert_eq!(
        (earlier.strip_later_fields(2), earlier),
        (3, v1::Command::default())
    );
    assert_eq!((current.strip_later_fields(3), current), (0, command));
}

/// If this fails, mark what you added as CONTRIBUTING.md says. The number never changes.
#[test]
fn fields_newer_than_version_2_are_marked() {
    let pool = DescriptorPool::decode(proofline_proto::DESCRIPTORS).unwrap();
    let is_marked = |file: prost_reflect::FileDescriptor, path: &[i32]| {
        let locations = &file
            .file_descriptor_proto()
            .source_code_info
            .as_ref()
            .unwrap()
            .location;
        let has_mark = |comment: &str| {
            (3..=APPLY_VERSION)
                .any(|version| comment.contains(&format!("From apply version {version}")))
        };
        locations
            .iter()
            .any(|it| it.path == path && has_mark(it.trailing_comments()))
    };
    let roots = [
        "Entry",
        "EntryCore",
        "Event",
        "Command",
        "Batch",
        "Facts",
        "LineageQuestion",
        "ChangeMembershipRequest",
    ];
    let mut queue = roots
        .map(|name| {
            pool.get_message_by_name(&format!("proofline.v1.{name}"))
                .unwrap()
        })
        .to_vec();
    let mut unmarked = BTreeSet::new();
    while let Some(message) = queue.pop() {
        for field in message
            .fields()
            .filter(|field| !is_marked(field.parent_file(), field.path()))
        {
            match (unmarked.insert(field.full_name().to_owned()), field.kind()) {
                (true, Kind::Message(inner)) => queue.push(inner),
                (true, Kind::Enum(of)) => {
                    let values = of
                        .values()
                        .filter(|value| !is_marked(value.parent_file(), value.path()));
                    unmarked.extend(values.map(|value| value.full_name().to_owned()));
                }
                _ => (),
            }
        }
    }
    assert_eq!(unmarked.len(), 879);
}
