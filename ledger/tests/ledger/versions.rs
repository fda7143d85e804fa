//! Features of a later apply version are refused until a command activates it, and earlier entries
//! replay unchanged.

use ed25519_dalek::Signer as _;
use proofline_ledger::{EntryIndex, Outcome, Refusal, Replay, signed};
use proofline_proto::{
    peer::item::Item,
    v1::{self, command::Action},
};

use crate::world::{ALICE, BOB, ORIGIN, World, genesis, key, public};

const HOUR_NS: u64 = 3_600 * 1_000_000_000;

fn raise(to: u32) -> Action {
    Action::RaiseApplyVersion(v1::RaiseApplyVersion {
        to,
        reason: "a test".to_owned(),
    })
}

/// Node 1 records a read of the log.
fn reads(purpose: &str) -> Item {
    let mut access = v1::AccessRecorded {
        kind: v1::AccessKind::LogRead.into(),
        reader: "spiffe://test/auditor".to_owned(),
        purpose: purpose.to_owned(),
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

fn recorded(outcome: Outcome) -> u64 {
    match outcome {
        Outcome::Recorded(EntryIndex(index)) => index,
        other => panic!("{other:?}"),
    }
}

#[test]
fn new_features_are_refused_until_the_upgrade() {
    let mut world = World::new();
    assert_eq!(world.ledger.apply_version(), 1);
    let (size, digest) = (world.ledger.tree_size(), world.ledger.state_digest());
    assert!(matches!(
        world.apply(reads("")),
        Outcome::Refused(Refusal::LaterVersion {
            needed: 2,
            in_force: 1
        })
    ));
    assert_eq!(
        (world.ledger.tree_size(), world.ledger.state_digest()),
        (size, digest),
        "as if nobody had asked"
    );

    assert_eq!(
        world.command(&[ALICE], raise(2)),
        Err(Refusal::SecondOperatorNeeded)
    );
    let known = proofline_ledger::limits::APPLY_VERSION;
    let asked = known + 1;
    assert_eq!(
        world.command(&[ALICE, BOB], raise(asked)),
        Err(Refusal::UnknownVersion { asked, known })
    );
    let raised = world.command(&[ALICE, BOB], raise(2)).unwrap();
    assert_eq!(world.ledger.apply_version(), 2);
    assert!(matches!(
        world.command(&[ALICE, BOB], raise(2)),
        Err(Refusal::AlreadyDone { .. })
    ));
    assert_eq!(recorded(world.apply(reads(""))), raised + 1);
    world.reopen();
    assert_eq!(
        world.ledger.apply_version(),
        2,
        "a reopened ledger knows it, too"
    );

    let mut replay = Replay::new().unwrap();
    world
        .entries()
        .into_iter()
        .for_each(|entry| replay.push(entry.into()).unwrap());
    let (replayed, _) = replay.finish().unwrap();
    assert_eq!(
        (replayed.apply_version(), replayed.state_digest()),
        (2, world.ledger.state_digest())
    );
}

#[test]
fn reads_are_logged_hourly_per_purpose() {
    let mut world = World::empty();
    assert!(matches!(
        world.apply(Item::Genesis(v1::Genesis {
            apply_version: 2,
            ..genesis()
        })),
        Outcome::Began
    ));
    let first = recorded(world.apply(reads("")));
    assert_eq!(recorded(world.apply(reads("case 7"))), first + 1);
    for _ in 0..3 {
        assert_eq!(
            recorded(world.apply(reads(""))),
            first,
            "told of the first one again"
        );
    }
    let size = world.ledger.tree_size();
    assert_eq!(size.0, first + 2);
    world.now += HOUR_NS;
    assert_eq!(recorded(world.apply(reads(""))), size.0, "in the next hour");
}
