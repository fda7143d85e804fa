//! A successor begins at the true time, and nothing that the false time granted outlives it.

use proofline_ledger::{Outcome, Refusal, Replay};
use proofline_proto::{logs, peer::item::Item, v1};
use proofline_testing::assert_error;
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use v1::{command::Action, event::Body};

use crate::checkpoints::publish;
use crate::completeness::commitment;
use crate::deciding::{activate, alert};
use crate::facts::seen;
use crate::succession::{last_note, order, succeed};
use crate::world::*;

const YEAR_NS: u64 = 365 * 24 * HOUR_NS;

fn under_version(to: u32) -> (World, Collector) {
    let (mut world, collector) = World::with_collector();
    world
        .command(
            &[ALICE, BOB],
            Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                to,
                reason: String::new(),
            }),
        )
        .unwrap();
    (world, collector)
}

/// Signs by the ledger's time, and submits by the world's.
fn order_repair(
    world: &mut World,
    signers: &[(&str, u8)],
    repair: v1::TimeRepair,
) -> Result<u64, Refusal> {
    let true_time = std::mem::replace(&mut world.now, world.ledger.last_committed().0);
    let command = world.signed_command(
        signers,
        Action::EndLog(v1::EndLog {
            time_repair: Some(repair),
            ..order(world, 100)
        }),
    );
    world.now = true_time;
    world.submit(command)
}

/// Repairs time, which takes a minute. Returns the misdated stretch and the entries of the ended
/// log.
fn repair(world: &mut World, wrong_since_unix_ns: u64) -> (v1::MisdatedStretch, Vec<Vec<u8>>) {
    order_repair(
        world,
        &[ALICE, BOB],
        v1::TimeRepair {
            at_unix_ns: world.now,
            wrong_since_unix_ns,
        },
    )
    .unwrap();
    world.reopen();
    world.now += 60 * SECOND_NS;
    assert!(matches!(
        world.apply(Item::Commitment(commitment(world))),
        Outcome::Committed(_)
    ));
    assert_eq!(publish(world, last_note(world)), Outcome::Published);

    let (entries, ending) = (
        world.entries(),
        world.ledger.ending(&world.store).unwrap().unwrap(),
    );
    (succeed(world, ending).unwrap().misdated.unwrap(), entries)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(6, 24), rng_seed: proptest::test_runner::RngSeed::Fixed(3), ..ProptestConfig::default() })]

    #[test]
    fn repair_range_covers_true_times_and_replays(
        right in 0..5_usize, wrong in 1..5_usize, frozen in 0..3_usize, error_hours in 1..20_000_u64,
    ) {
        let (mut world, mut collector) = under_version(4);
        let mut true_times = Vec::new();
        for error in [vec![0; right], vec![error_hours * HOUR_NS; wrong], vec![0; frozen]].concat() {
            world.now += 60 * SECOND_NS + error;
            let index = collector.append(&mut world, vec![event("s", "a")]).unwrap().first_index;
            world.now -= error;
            true_times.push((world.now, world.entry(index).committed_unix_ns));
        }

        let (stretch, entries) = repair(&mut world, 0);
        prop_assert_eq!(world.entry(logs::first(1)).committed_unix_ns, world.now);
        for (true_time, committed) in true_times {
            prop_assert_eq!(committed > stretch.after_unix_ns, committed != true_time);
            let (from, to) = stretch.widen(true_time, true_time + 1);
            prop_assert!(from <= committed && (to == 0 || committed < to));
        }

        let mut replay = Replay::new().unwrap();
        entries.into_iter().chain(world.entries()).for_each(|entry| replay.push(entry.into()).unwrap());
        prop_assert_eq!(replay.finish().unwrap().0.state_digest(), world.ledger.state_digest());
    }
}

#[test]
fn repair_needs_v4_registrars_and_future_time() {
    for version in [3, 4] {
        let (mut world, mut collector) = under_version(version);
        let repair = v1::TimeRepair {
            at_unix_ns: world.now,
            wrong_since_unix_ns: 0,
        };
        let reason = |under_4| if version < 4 { "LaterVersion" } else { under_4 };
        assert_error(
            order_repair(&mut world, &[ALICE, BOB], repair),
            reason("nothing to repair"),
        );

        world.now += YEAR_NS;
        collector.append(&mut world, vec![event("s", "a")]).unwrap();
        world.now -= YEAR_NS;
        assert_error(
            order_repair(&mut world, &[ALICE], repair),
            reason("SecondOperatorNeeded"),
        );
        assert_error(
            order_repair(
                &mut world,
                &[ALICE, BOB],
                v1::TimeRepair {
                    wrong_since_unix_ns: repair.at_unix_ns + 1,
                    ..repair
                },
            ),
            reason("after it was written"),
        );

        let refusal = order_repair(&mut world, &[ALICE, BOB], repair).err();
        assert_eq!(
            refusal,
            (version == 3).then_some(Refusal::LaterVersion {
                needed: 4,
                in_force: 3
            })
        );
    }
}

#[test]
fn ended_log_command_stays_invalid() {
    let (mut world, _) = under_version(4);
    let command = world.signed_command(&[ALICE], Collector::new("second", 61).registration());
    world.submit(command.clone()).unwrap();

    // This command deletes the nonce of the first.
    world.now += YEAR_NS;
    world
        .command(&[ALICE], Collector::new("third", 62).registration())
        .unwrap();
    world.now -= YEAR_NS;
    assert_eq!(world.submit(command.clone()), Err(Refusal::CommandExpired));

    world.now -= 60 * SECOND_NS;
    repair(&mut world, 0);
    assert!(command.expires_unix_ns > world.ledger.last_committed().0);
    assert!(matches!(world.submit(command), Err(Refusal::Forged { .. })));
}

#[test]
fn misdated_sign_in_never_counts() {
    let (mut world, _) = under_version(4);
    let mut idp = Collector::new("idp", 60);
    let vantages = vec![
        v1::Vantage::IdpObserved.into(),
        v1::Vantage::GatewayObserved.into(),
    ];
    world
        .command(
            &[ALICE],
            Action::RegisterCollector(v1::RegisterCollector {
                vantages,
                ..idp.scope()
            }),
        )
        .unwrap();
    idp.open(&mut world).unwrap();
    activate(&mut world, &alert("fresh", "context.step_up_age_s < 300")).unwrap();

    world.now += YEAR_NS;
    let sign_in = v1::StepUpCleared {
        acr: "mfa".to_owned(),
        amr: Vec::new(),
        authenticated_unix_ns: world.now,
    };
    let sign_in = v1::Event {
        vantage: v1::Vantage::IdpObserved.into(),
        body: Some(Body::StepUpCleared(sign_in)),
        ..event("s", "a")
    };
    assert_eq!(seen(&mut world, &mut idp, sign_in), ["fresh"]);
    world.now -= YEAR_NS;

    repair(&mut world, 0);
    idp.origin = world.origin();
    for wait in [0, YEAR_NS] {
        world.now += wait;
        assert_eq!(seen(&mut world, &mut idp, event("s", "a")), [""; 0]);
    }
}
