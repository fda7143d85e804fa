//! A log ends, and the next one decides as the old one would have.

use proofline_ledger::listing::{self, UnresolvedQuery};
use proofline_ledger::{
    Change, Changes, ChunkHasher, ContentHash, Direction, EntryIndex, Hash, Inheritance, KeyRange,
    ListFilter, LogEnd, Outcome, PreparedGroup, Refusal, Replay, Store as _, SuccessionError,
    Sweep, Table, TreeHash as _, WritableStore as _, entry, outlets, payloads,
};
use proofline_proto::{logs, peer, peer::item::Item, v1};
use proofline_testing::quick_or_full;
use proptest::prelude::*;
use prost::Message as _;
use v1::{command::Action, entry_core::Body};

use crate::checkpoints::{note, publish, text};
use crate::completeness::commitment;
use crate::replays::{Script, step};
use crate::world::*;

fn raise(world: &mut World) {
    world
        .command(
            &[ALICE, BOB],
            Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                to: 2,
                reason: String::new(),
            }),
        )
        .unwrap();
}

pub fn order(world: &World, seed: u8) -> v1::EndLog {
    let log_public_key = public(&key(seed));
    v1::EndLog {
        successor_origin: logs::successor(&world.origin(), &log_public_key),
        log_public_key,
        reason: "due".to_owned(),
        ..Default::default()
    }
}

pub fn last_note(world: &World) -> Vec<u8> {
    note(
        &text(world, &world.origin(), world.ledger.tree_size().0),
        &[1, 2],
    )
}

pub fn end(world: &mut World) -> LogEnd {
    world
        .command(
            &[ALICE, BOB],
            Action::EndLog(order(world, 100 + world.ledger.tree_size().log() as u8)),
        )
        .unwrap();
    assert!(matches!(
        world.apply(Item::Commitment(commitment(world))),
        Outcome::Committed(_)
    ));
    assert!(
        world.ledger.ending(&world.store).unwrap().is_none(),
        "the last entry is not published yet"
    );
    let last = last_note(world);
    assert_eq!(publish(world, last), Outcome::Published);
    world.ledger.ending(&world.store).unwrap().unwrap()
}

pub fn succeed(world: &mut World, ending: LogEnd) -> Result<v1::Predecessor, SuccessionError> {
    let changes = world
        .ledger
        .succeed(&world.store, ChunkHasher::default(), ending)
        .inspect_err(|_| world.reopen())?;
    world.store.leave_log().unwrap();
    world.store.commit(changes);
    Ok(
        *listing::genesis(&world.store, world.ledger.tree_size().log())
            .unwrap()
            .unwrap()
            .predecessor
            .unwrap(),
    )
}

pub fn change(world: &mut World, collector: &mut Collector) {
    let ending = end(world);
    succeed(world, ending).unwrap();
    collector.origin = world.origin();
}

fn loss_order(world: &World) -> Action {
    let (said, size) = (commitment(world), world.ledger.tree_size());
    let known = format!("{}\n{}\n", world.origin(), size.0 - size.start().0 + 1);
    let loss = v1::Loss {
        size: said.size,
        root: world.ledger.log_root().0.to_vec(),
        map_root: said.map_root,
        known_checkpoint: known.into_bytes(),
        nodes: genesis().nodes[..1].to_vec(),
        ..Default::default()
    };
    Action::EndLog(v1::EndLog {
        loss: Some(Box::new(loss)),
        ..order(world, 100 + size.log() as u8)
    })
}

/// Continues in a successor after the loss of a majority, and confirms the recovery.
pub fn recover_from_loss(world: &mut World, collector: &mut Collector) {
    let action = loss_order(world);
    let ending = LogEnd {
        order: world.signed_command(&[ALICE, BOB], action),
        checkpoint: last_note(world),
    };
    succeed(world, ending).unwrap();
    collector.origin = world.origin();

    let reason = "checked".to_owned();
    let confirm = Action::ConfirmRecovery(v1::ConfirmRecovery { reason });
    world
        .command(&[RESPONDER, SECOND_RESPONDER], confirm)
        .unwrap();
}

/// What was decided, without the indexes, which differ. The digest covers every fact that a rule
/// could see.
fn decided(entries: &[Vec<u8>]) -> Vec<String> {
    let said = |core: v1::EntryCore| match core.body? {
        Body::Event(_) => core.decision.map(|it| {
            format!(
                "{:?}",
                v1::Decision {
                    same_call_as: it.same_call_as.min(1),
                    ..it
                }
            )
        }),
        Body::Rejection(it) => Some(format!("{it:?}")),
        Body::Containment(it) => Some(format!(
            "{:?}",
            v1::Containment {
                cause_index: 0,
                ..it
            }
        )),
        Body::OutletDelivery(it) => Some(format!(
            "{} {} {}",
            it.outlet_id, it.containment_id, it.result
        )),
        Body::ErasureDeferred(it) => Some(format!("held by {}", it.hold_id)),
        _ => None,
    };
    entries
        .iter()
        .filter_map(|exact| said(entry::parse(exact).unwrap().1))
        .collect()
}

/// What is unfinished or in force. Each list reads the entries that its rows refer to.
fn unfinished(world: &World) -> Vec<String> {
    let (store, query) = (
        &world.store,
        UnresolvedQuery {
            tenant: None,
            after: None,
            before: None,
            limit: 10_000,
        },
    );
    let mut found: Vec<_> = listing::unresolved(store, &query)
        .unwrap()
        .intents
        .iter()
        .map(|it| it.session_id.clone() + &it.tool)
        .collect();
    for it in
        listing::approvals(store, TENANT, ListFilter::Everything, EntryIndex(0), 10_000).unwrap()
    {
        found.push(format!(
            "{:?} {} {}",
            it.intent,
            it.verdict,
            it.used_by_index > 0
        ));
    }
    for outlet in outlets::all(store).unwrap() {
        for it in
            outlets::waiting(store, ORIGIN, &outlet.outlet, Direction::Ascending, 10_000).unwrap()
        {
            found.push(format!(
                "{:?} {}",
                it.signal,
                outlets::core(store, it.entry)
                    .unwrap()
                    .unwrap()
                    .committed_unix_ns
            ));
        }
    }
    let changes =
        listing::containment_changes(store, EntryIndex(0), EntryIndex(u64::MAX), 10_000).unwrap();
    found.extend(
        changes
            .iter()
            .map(|it| format!("{:?}", it.containment.targets)),
    );
    found.extend(
        listing::holds(store, TENANT, ListFilter::Open, 0, 10_000)
            .unwrap()
            .iter()
            .map(|it| it.hold_id.to_string()),
    );
    found.extend(
        payloads::scope_erasures(store, 0, 10_000)
            .unwrap()
            .iter()
            .map(|(ordinal, erased)| format!("{ordinal} {:?}", erased[0].scope)),
    );
    found.extend(
        payloads::retention(store, TENANT)
            .unwrap()
            .map(|it| it.days.to_string()),
    );
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(12, 48)))]

    #[test]
    fn three_logs_decide_as_one_and_replay(parts in prop::collection::vec(prop::collection::vec(step(), 10..50), 3)) {
        let (mut one, mut many, mut entries) = (Script::new(), Script::new(), Vec::new());
        raise(&mut one.world);
        raise(&mut many.world);
        for (number, steps) in parts.iter().enumerate() {
            for step in steps {
                one.carry_out(step);
                many.carry_out(step);
            }
            let ending = end(&mut many.world);
            entries.extend(many.world.entries());
            succeed(&mut many.world, ending).unwrap();
            if number == 1 {
                many.world.reopen();
            }
            many.lanes.iter_mut().for_each(|lane| lane.origin = many.world.origin());
            prop_assert_eq!(unfinished(&many.world), unfinished(&one.world));
        }
        prop_assert_eq!(decided(&entries), decided(&one.world.entries()));

        let mut replay = Replay::new().unwrap();
        entries.into_iter().chain(many.world.entries()).for_each(|entry| replay.push(entry.into()).unwrap());
        prop_assert_eq!(replay.finish().unwrap().0.state_digest(), many.world.ledger.state_digest());
    }
}

#[test]
fn ending_log_accepts_only_a_full_commitment() {
    let (mut world, mut collector) = World::with_collector();
    let ordered = |world: &mut World, signers, seed| {
        world.command(signers, Action::EndLog(order(world, seed)))
    };
    assert!(matches!(
        ordered(&mut world, &[ALICE, BOB], 100),
        Err(Refusal::LaterVersion { .. })
    ));
    raise(&mut world);
    assert_eq!(
        ordered(&mut world, &[ALICE], 100),
        Err(Refusal::SecondOperatorNeeded)
    );
    assert!(
        matches!(
            ordered(&mut world, &[ALICE, BOB], 10),
            Err(Refusal::KeyInUse(_))
        ),
        "the old log key"
    );
    let early = commitment(&world);
    let order_index = ordered(&mut world, &[ALICE, BOB], 100).unwrap();

    let v1::EndLog {
        successor_origin,
        log_public_key,
        ..
    } = order(&world, 100);
    let ending = Refusal::LogEnding {
        successor: successor_origin.clone(),
    };
    world.reopen();
    assert_eq!(
        collector.append(&mut world, vec![event("s", "a")]),
        Err(ending.clone())
    );
    assert_eq!(
        world.apply(Item::Commitment(early)),
        Outcome::Refused(ending.clone())
    );
    world.apply(Item::Commitment(commitment(&world)));
    assert_eq!(
        world.entry(order_index + 2).body,
        Some(Body::LogEnded(v1::LogEnded {
            successor_origin,
            log_public_key,
            order_index,
            misdated: None
        }))
    );
    assert_eq!(
        world.apply(Item::Commitment(commitment(&world))),
        Outcome::Refused(ending)
    );
    assert_eq!(world.ledger.tree_size().0, order_index + 3);
}

#[test]
fn continued_session_names_its_earlier_root() {
    let (mut world, mut collector) = World::with_collector();
    raise(&mut world);
    let last_index = collector
        .append(&mut world, vec![event("s", "a"); 3])
        .unwrap()
        .first_index
        + 2;
    let root = entry::parse(&world.entries()[last_index as usize])
        .unwrap()
        .0
        .session_root;
    let group = peer::Group {
        proposed_unix_ns: 0,
        items: vec![peer::Item {
            item: Some(Item::Batch(collector.batch(Vec::new()))),
        }],
    };
    let prepared = PreparedGroup::decode(&group.encode_to_vec().into(), ORIGIN);
    change(&mut world, &mut collector);
    assert!(prepared.is_for(ORIGIN) && !prepared.is_for(&world.origin()));
    assert!(
        proofline_ledger::session_at(&world.store, TENANT, "s", world.ledger.tree_size())
            .unwrap()
            .is_none()
    );
    change(&mut world, &mut collector);

    let first = collector
        .append(&mut world, vec![event("s", "a"); 2])
        .unwrap()
        .first_index;
    assert_eq!(
        first, 2_000_000_000_002,
        "after the genesis and the collector"
    );
    let places = [first, first + 1].map(|index| {
        world
            .entry(index)
            .session
            .map(|it| (it.position, it.continues))
            .unwrap()
    });
    assert_eq!(
        places,
        [
            (
                0,
                Some(Box::new(v1::EarlierSession {
                    last_index,
                    entries: 3,
                    root
                }))
            ),
            (1, None)
        ]
    );
}

#[test]
fn refused_seal_of_old_session_changes_nothing() {
    let (mut world, mut collector) = World::with_collector();
    raise(&mut world);
    collector.append(&mut world, vec![event("s", "a")]).unwrap();
    let seal = |world: &mut World| {
        let seal = v1::SealSession {
            tenant_id: TENANT.to_owned(),
            session_id: "s".to_owned(),
            reason: String::new(),
            force: false,
        };
        world.command(&[RESPONDER], Action::SealSession(seal))
    };
    seal(&mut world).unwrap();
    change(&mut world, &mut collector);

    let inherited = |world: &World| {
        Inheritance::load(&world.store, ChunkHasher::default())
            .unwrap()
            .root()
    };
    let before = inherited(&world);
    assert!(matches!(seal(&mut world), Err(Refusal::AlreadyDone { .. })));
    assert_eq!(inherited(&world), before);
}

#[test]
fn containment_keeps_head_of_old_sealed_session() {
    let (mut world, mut collector) = World::with_collector();
    let raise = v1::RaiseApplyVersion {
        to: 5,
        reason: String::new(),
    };
    world
        .command(&[ALICE, BOB], Action::RaiseApplyVersion(raise))
        .unwrap();
    collector.append(&mut world, vec![event("s", "a")]).unwrap();
    let seal = v1::SealSession {
        tenant_id: TENANT.to_owned(),
        session_id: "s".to_owned(),
        reason: String::new(),
        force: false,
    };
    world
        .command(&[RESPONDER], Action::SealSession(seal))
        .unwrap();
    change(&mut world, &mut collector);

    let heads = |world: &World| {
        let all = KeyRange {
            from: &[],
            to: &[0xff],
        };
        let rows = world
            .store
            .scan(Table::SessionHeads, all, Direction::Ascending, 9);
        Vec::from_iter(rows.unwrap().into_iter().map(|row| row.value))
    };
    let before = heads(&world);
    let revoke = v1::Contain {
        target: Some(v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: TENANT.to_owned(),
            id: "s".to_owned(),
        }),
        action: v1::ContainmentAction::RevokeSession.into(),
        reason: "found late".to_owned(),
        ..Default::default()
    };
    world
        .command(&[RESPONDER], Action::Contain(revoke))
        .unwrap();

    assert_eq!((heads(&world), before.len()), (before, 1));
}

pub fn fill(world: &mut World, collector: &mut Collector) {
    let started = v1::Event {
        body: Some(v1::event::Body::RunStarted(Default::default())),
        ..event("filler", "filler")
    };
    for _ in 0..proofline_ledger::limits::RECENT_ENTRIES_INHERITED / 1_000 {
        collector
            .append(world, vec![started.clone(); 1_000])
            .unwrap();
    }
}

/// Drops what a node may drop, and returns from which tables.
pub fn sweep(world: &mut World) -> Vec<Table> {
    let (sweep, mut rows) = (Sweep::load(&world.store).unwrap(), Vec::new());
    for table in Sweep::TABLES {
        let (from, to) = sweep.range(table);
        let found = world
            .store
            .scan(
                table,
                KeyRange {
                    from: &from,
                    to: &to,
                },
                Direction::Ascending,
                usize::MAX,
            )
            .unwrap();
        rows.extend(
            found
                .into_iter()
                .filter(|it| sweep.drops(table, &it.key, &it.value))
                .map(|it| Change {
                    table,
                    key: it.key,
                    value: None,
                }),
        );
    }
    let mut tables: Vec<_> = rows.iter().map(|row| row.table).collect();
    tables.dedup();
    world.store.commit(Changes { rows });
    world.reopen();
    tables
}

#[test]
fn sweep_does_not_change_decisions() {
    use proptest::{strategy::ValueTree as _, test_runner::TestRunner};
    let mut script = Script::new();
    raise(&mut script.world);
    let steps = prop::collection::vec(step(), 400)
        .new_tree(&mut TestRunner::deterministic())
        .unwrap()
        .current();
    steps.iter().for_each(|step| script.carry_out(step));
    let (mut world, mut collector) = (script.world, Collector::new("gateway-2", 51));
    world
        .command(
            &[ALICE, BOB],
            Action::ActivateRules(crate::deciding::activation("")),
        )
        .unwrap();
    world.command(&[ALICE], collector.registration()).unwrap();
    collector.open(&mut world).unwrap();
    let call = |session, protocol: &str| {
        let tool = Some(v1::Tool {
            name: "query".to_owned(),
            call_id: "c1".to_owned(),
            ..Default::default()
        });
        let body = Some(v1::event::Body::ActionIntent(v1::ActionIntent {
            verb: v1::ActionVerb::ToolCall.into(),
            tool,
            ..Default::default()
        }));
        v1::Event {
            body,
            correlation: Some(v1::Correlation {
                protocol: protocol.to_owned(),
                ..Default::default()
            }),
            ..event(session, "a")
        }
    };
    let outcome = v1::ActionOutcome {
        intent_event_id: vec![7; 16],
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let settle = |session| v1::Event {
        body: Some(v1::event::Body::ActionOutcome(outcome.clone())),
        ..event(session, "a")
    };
    let open = collector
        .append(
            &mut world,
            vec![call("open", "mcp"), call("done", "mcp"), settle("done")],
        )
        .unwrap()
        .first_index;
    fill(&mut world, &mut collector);
    change(&mut world, &mut collector);

    let mut swept = world.through_snapshot();
    assert_eq!(sweep(&mut swept), Sweep::TABLES);
    assert_eq!(unfinished(&swept), unfinished(&world));
    assert!(unfinished(&swept).contains(&"openquery".to_owned()));
    let late = vec![
        call("open", "otlp"),
        settle("open"),
        settle("done"),
        call("done", "otlp"),
    ];
    let first = collector
        .clone()
        .append(&mut world, late.clone())
        .unwrap()
        .first_index;
    collector.append(&mut swept, late).unwrap();
    assert_eq!(swept.ledger.state_digest(), world.ledger.state_digest());
    assert_eq!(
        [first, first + 3].map(|index| swept.entry(index).decision.unwrap().same_call_as),
        [open, 0]
    );
    assert!(!unfinished(&swept).contains(&"openquery".to_owned()));
}

#[test]
fn inherited_rows_are_proven_by_the_genesis() {
    let (mut world, mut collector) = World::with_collector();
    raise(&mut world);
    collector
        .append(
            &mut world,
            (0..900)
                .map(|session| event(&format!("s{session}"), "a"))
                .collect(),
        )
        .unwrap();
    let ending = end(&mut world);
    let old = world.store.clone();
    let named = succeed(&mut world, ending).unwrap();
    let (inheritance, mut proven) = (Inheritance::load(&old, ChunkHasher::default()).unwrap(), 0);
    for table in Table::ALL {
        let mut from = Vec::new();
        while let page @ [.., last] = &inheritance.prove(&old, table, &from, 333).unwrap()[..] {
            assert!(
                page.iter().all(|row| root_of(row).0[..] == named.rows_root),
                "{table:?}"
            );
            (from, proven) = ([&last.key[..], &[0]].concat(), proven + page.len() as u64);
        }
    }
    assert!(
        proven == named.rows && proven > 4 * 900,
        "{proven} of {}",
        named.rows
    );
}

fn root_of(row: &v1::InheritedRow) -> Hash {
    let length = |of: usize| (of as u64).to_be_bytes();
    let leaf = ContentHash::leaf(
        &[
            &length(row.table.len()),
            row.table.as_bytes(),
            &length(row.key.len()),
            &row.key,
            &row.value,
        ]
        .concat(),
    );
    row.path
        .iter()
        .map(|hash| Hash::from_slice(hash).unwrap())
        .enumerate()
        .fold(leaf, |below, (step, sibling)| {
            if row.left >> step & 1 == 1 {
                ContentHash::node(&sibling, &below)
            } else {
                ContentHash::node(&below, &sibling)
            }
        })
}

#[test]
fn loss_denies_all_until_responders_confirm() {
    let (mut world, mut collector) = World::with_collector();
    let action = loss_order(&world);
    let mut recover = |signers| {
        let ending = LogEnd {
            order: world.signed_command(signers, action.clone()),
            checkpoint: last_note(&world),
        };
        succeed(&mut world, ending)
    };
    assert!(matches!(
        recover(&[ALICE, RESPONDER]),
        Err(SuccessionError::Refused(Refusal::OperatorLacksRole { .. }))
    ));
    recover(&[ALICE, BOB]).unwrap();
    assert_eq!(
        proofline_ledger::cosigners(&world.store).unwrap(),
        genesis().nodes[..1]
    );

    collector.origin = world.origin();
    let confirm = Action::ConfirmRecovery(v1::ConfirmRecovery {
        reason: "checked".to_owned(),
    });
    assert_eq!(
        world.command(&[RESPONDER], confirm.clone()),
        Err(Refusal::SecondOperatorNeeded)
    );
    // A further change of logs is no way around it.
    change(&mut world, &mut collector);
    world.reopen();
    let denied = collector
        .append(&mut world, vec![event("s", "a")])
        .unwrap()
        .events
        .remove(0);
    assert!(
        denied.verdict() == v1::Verdict::Deny
            && rules(&denied).contains(&"built-in/recovery-unconfirmed")
    );
    world
        .command(&[RESPONDER, SECOND_RESPONDER], confirm)
        .unwrap();
    assert_eq!(
        collector
            .append(&mut world, vec![event("s", "a")])
            .unwrap()
            .events[0]
            .verdict(),
        v1::Verdict::Allow
    );
}
