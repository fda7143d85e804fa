//! Activations with bundles of rules and tool maps.

use proofline_ledger::{
    BundleFile, EntryIndex, Refusal, Replay,
    limits::{BUNDLE_BYTES_MAX, BUNDLE_PART_BYTES_MAX},
    listing, pack_bundle, unpack_bundle,
};
use proofline_proto::v1::{self, command::Action};

use crate::{
    deciding::{activation, alert},
    world::*,
};

fn under(to: u32) -> World {
    let (mut world, _) = World::with_collector();
    world
        .command(
            &[ALICE, BOB],
            Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                to,
                reason: String::new(),
            }),
        )
        .unwrap();
    world
}

fn map(text: &str) -> BundleFile {
    BundleFile {
        name: "shop.toml".to_owned(),
        tool_maps: vec!["shop".to_owned()],
        text: text.to_owned(),
    }
}

fn activate(world: &mut World, bundle: v1::RuleBundle) -> Result<u64, Refusal> {
    world.command(
        &[ALICE, BOB],
        Action::ActivateRules(v1::ActivateRules {
            bundle: Some(bundle),
            ..activation("")
        }),
    )
}

fn stage(world: &mut World, deflated: &[u8]) -> Result<u64, Refusal> {
    world.command(
        &[ALICE],
        Action::StageRules(v1::StageRules {
            deflated: deflated.to_vec(),
        }),
    )
}

#[test]
fn large_incompressible_rule_set_activates() {
    let noise = |number: u32, salt: u32| blake3::hash(&(number * 4 + salt).to_be_bytes()).to_hex();
    let rule = |n| {
        alert(
            &format!("r{n}"),
            &format!(
                "context.tool == \"{}{}{}\"",
                noise(n, 0),
                noise(n, 1),
                noise(n, 2)
            ),
        )
    };
    let files = [
        map("[tool.refund]"),
        BundleFile {
            name: "rules.cedar".to_owned(),
            tool_maps: Vec::new(),
            text: (0..500).map(rule).collect(),
        },
    ];
    let (mut world, whole) = (under(3), pack_bundle(&files).unwrap());
    let part_indexes: Vec<_> = whole
        .deflated
        .chunks(BUNDLE_PART_BYTES_MAX)
        .map(|part| stage(&mut world, part).unwrap())
        .collect();
    assert!(part_indexes.len() > 1 && world.ledger.rules().is_none());

    let of = |part_indexes: Vec<u64>| v1::RuleBundle {
        files: whole.files.clone(),
        part_indexes,
        deflated: Vec::new(),
    };
    assert!(matches!(
        activate(&mut world, of(part_indexes.iter().rev().copied().collect())),
        Err(Refusal::Malformed(_))
    ));
    for stray in [0, u64::MAX] {
        assert!(matches!(
            activate(&mut world, of(vec![stray])),
            Err(Refusal::UnknownSubject { .. })
        ));
    }
    let index = activate(&mut world, of(part_indexes)).unwrap();
    assert_eq!(
        world
            .through_snapshot()
            .ledger
            .rules()
            .unwrap()
            .rules()
            .count(),
        500
    );
    let stored = listing::rule_bundle(&world.store, EntryIndex(index))
        .unwrap()
        .unwrap();
    assert_eq!(
        unpack_bundle(&stored.files, &stored.deflated).unwrap(),
        files
    );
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
fn stream_must_match_the_signed_list() {
    let (mut world, right) = (under(3), pack_bundle(&[map("aaaa")]).unwrap());
    let with = |text: &str| v1::RuleBundle {
        deflated: pack_bundle(&[map(text)]).unwrap().deflated,
        ..right.clone()
    };
    let trailing = v1::RuleBundle {
        deflated: [&right.deflated[..], &[0]].concat(),
        ..right.clone()
    };
    let huge = v1::RuleBundle {
        files: vec![v1::BundledFile {
            size_bytes: u64::MAX,
            ..right.files[0].clone()
        }],
        ..right.clone()
    };
    for wrong in [
        with("aaab"),
        with("aaa"),
        with(&"a".repeat(BUNDLE_BYTES_MAX)),
        trailing,
        huge,
    ] {
        assert!(matches!(
            activate(&mut world, wrong),
            Err(Refusal::Malformed(_))
        ));
    }
    activate(&mut world, right).unwrap();
}

#[test]
fn version_2_has_no_bundles() {
    let (mut world, later) = (
        under(2),
        Err(Refusal::LaterVersion {
            needed: 3,
            in_force: 2,
        }),
    );
    assert_eq!(
        [
            activate(&mut world, pack_bundle(&[map("")]).unwrap()),
            stage(&mut world, &[1])
        ],
        [later.clone(), later]
    );
}
