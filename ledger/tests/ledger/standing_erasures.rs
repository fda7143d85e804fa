//! Erasures that wait for holds, and holds that end with their containment.

use proofline_ledger::{CommittedPayload, EntryIndex, Refusal, payloads};
use proofline_proto::v1::{self, TargetKind, command::Action, entry_core::Body};
use proofline_testing::quick_or_full;
use proptest::{prelude::*, sample::Index};

use crate::{
    deciding::replayed,
    forgetting::{commitment, hold, release},
    succession,
    world::*,
};

const RESPONDERS: [(&str, u8); 2] = [RESPONDER, SECOND_RESPONDER];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scope {
    Person(u8),
    Session(u8),
}

#[derive(Clone, Debug)]
enum Step {
    Append { person: u8, session: u8 },
    Hold(u8),
    Release(Index),
    Erase { scope: Scope, standing: bool },
    Withdraw(Index),
    EndLog,
    LoseMajority,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    let scope = prop_oneof![
        (0..2_u8).prop_map(Scope::Person),
        (0..3_u8).prop_map(Scope::Session)
    ];
    prop_oneof![
        8 => (0..2_u8, 0..3_u8).prop_map(|(person, session)| Step::Append { person, session }),
        5 => (0..3_u8).prop_map(Step::Hold),
        6 => any::<Index>().prop_map(Step::Release),
        6 => (scope, prop::bool::weighted(0.8))
            .prop_map(|(scope, standing)| Step::Erase { scope, standing }),
        1 => any::<Index>().prop_map(Step::Withdraw),
        1 => Just(Step::EndLog),
        1 => Just(Step::LoseMajority),
        2 => Just(Step::Restart),
    ]
}

struct Payload {
    committed: CommittedPayload,
    person: u8,
    session: u8,
    is_erased: bool,
}

impl Payload {
    fn is_in(&self, scope: Scope) -> bool {
        scope == Scope::Person(self.person) || scope == Scope::Session(self.session)
    }
}

/// What the manual promises, kept apart from the ledger's rows.
#[derive(Default)]
struct Model {
    payloads: Vec<Payload>,
    /// The id and the session of each hold in force.
    holds: Vec<(u64, u8)>,
    holds_placed: u64,
    /// The entry and the scope of each order that waits.
    orders: Vec<(u64, Scope)>,
}

impl Model {
    fn is_held(&self, scope: Scope) -> bool {
        let mut payloads = self.payloads.iter().filter(|it| it.is_in(scope));
        payloads.any(|it| self.holds.iter().any(|(_, held)| *held == it.session))
    }

    fn erase(&mut self, order: u64, scope: Scope) {
        for payload in &mut self.payloads {
            payload.is_erased |= payload.is_in(scope) && payload.committed.index.0 < order;
        }
    }

    /// Returns the entries of the orders that it carries out.
    fn carry_out(&mut self) -> Vec<u64> {
        let orders = std::mem::take(&mut self.orders);
        let (waiting, due): (Vec<_>, Vec<_>) =
            orders.into_iter().partition(|it| self.is_held(it.1));
        self.orders = waiting;
        for (order, scope) in &due {
            self.erase(*order, *scope);
        }
        due.into_iter().map(|(order, _)| order).collect()
    }
}

fn append(world: &mut World, collector: &mut Collector, person: u8, session: u8) -> Payload {
    let content = world.ledger.tree_size().0.to_be_bytes();
    let commitment = commitment(&content, &format!("subject:idp p-{person}"));
    let event = v1::Event {
        payloads: vec![commitment.clone()],
        ..event(&format!("s-{session}"), "agent")
    };
    let index = EntryIndex(collector.append(world, vec![event]).unwrap().first_index);
    let committed = CommittedPayload::find(&world.store, index, &commitment.digest);
    Payload {
        committed: committed.unwrap().unwrap(),
        person,
        session,
        is_erased: false,
    }
}

fn erasure(scope: Scope, standing: bool) -> Action {
    let (tenant_id, ground) = (TENANT.to_owned(), "asked for".to_owned());
    match scope {
        Scope::Person(person) => Action::EraseSubject(v1::EraseSubject {
            tenant_id,
            issuer: "idp".to_owned(),
            subject: format!("p-{person}"),
            ground,
            standing,
        }),
        Scope::Session(session) => Action::ErasePayloads(v1::ErasePayloads {
            tenant_id,
            session_ids: vec![format!("s-{session}")],
            ground,
            standing,
            ..Default::default()
        }),
    }
}

fn withdrawal(tenant: &str, order_index: u64) -> Action {
    Action::WithdrawErasure(v1::WithdrawErasure {
        tenant_id: tenant.to_owned(),
        order_index,
        reason: "asked for by mistake".to_owned(),
    })
}

fn hold_session(world: &mut World, session: u8) {
    let action = hold(TargetKind::Session, TENANT, &format!("s-{session}"));
    world.command(&[RESPONDER], action).unwrap();
}

fn defer(world: &mut World, action: Action) -> u64 {
    match world.command(&[ALICE, BOB], action) {
        Err(Refusal::ErasureWaits { recorded, .. }) => recorded.0,
        other => panic!("{other:?}"),
    }
}

/// Returns the orders that the entries from `first` on carry out.
fn carried_out(world: &World, first: u64) -> Vec<u64> {
    let bodies = (first..world.ledger.tree_size().0).filter_map(|index| world.entry(index).body);
    bodies
        .filter_map(|body| match body {
            Body::ErasureCarriedOut(done) => Some(done.order_index),
            _ => None,
        })
        .collect()
}

fn previewed(world: &World, hold_id: u64, containment_id: u64) -> Vec<u64> {
    let request = v1::PreviewReleaseRequest {
        hold_id,
        containment_id,
    };
    let preview = payloads::preview_release(&world.store, request).unwrap();
    preview.erasures.iter().map(|it| it.order_index).collect()
}

fn play(step: Step, model: &mut Model, world: &mut World, collector: &mut Collector) {
    match step {
        Step::Append { person, session } => {
            let payload = append(world, collector, person, session);
            model.payloads.push(payload);
        }
        Step::Hold(session) => {
            hold_session(world, session);
            model.holds_placed += 1;
            model.holds.push((model.holds_placed, session));
        }
        Step::Release(which) if !model.holds.is_empty() => {
            let (id, _) = model.holds.remove(which.index(model.holds.len()));
            let due = model.carry_out();
            assert_eq!(previewed(world, id, 0), due);
            let released = world.command(&RESPONDERS, release(id)).unwrap();
            assert_eq!(carried_out(world, released), due);
        }
        Step::Erase { scope, standing } if model.payloads.iter().any(|it| it.is_in(scope)) => {
            let result = world.command(&[ALICE, BOB], erasure(scope, standing));
            match (model.is_held(scope), standing, result) {
                (false, _, Ok(order)) => model.erase(order, scope),
                (true, true, Err(Refusal::ErasureWaits { recorded, .. })) => {
                    model.orders.push((recorded.0, scope));
                }
                (true, false, Err(Refusal::ErasureDeferred { .. })) => (),
                unexpected => panic!("{unexpected:?}"),
            }
        }
        Step::Withdraw(which) if !model.orders.is_empty() => {
            let (order, _) = model.orders.remove(which.index(model.orders.len()));
            let withdrawn = world.command(&[ALICE, BOB], withdrawal(TENANT, order));
            withdrawn.unwrap();
        }
        Step::EndLog => succession::change(world, collector),
        Step::LoseMajority => {
            succession::recover_from_loss(world, collector);
            model.orders.clear();
        }
        Step::Restart => *world = world.through_snapshot(),
        Step::Release(_) | Step::Erase { .. } | Step::Withdraw(_) => (),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(48, 400)))]

    #[test]
    fn order_erases_what_it_named_once_no_hold_covers_it(
        steps in prop::collection::vec(step(), 10..50),
    ) {
        let (mut world, mut collector) = World::under(7);
        let mut model = Model::default();
        for step in steps {
            play(step, &mut model, &mut world, &mut collector);
            for payload in &model.payloads {
                let erasure = payload.committed.erased_by(&world.store).unwrap();
                prop_assert_eq!(erasure.is_some(), payload.is_erased, "{:?}", payload.committed.index);
            }
        }
        if world.ledger.tree_size().log() == 0 {
            replayed(&world);
        }
    }
}

#[test]
fn later_payloads_get_a_key_that_the_order_does_not_destroy() {
    let (mut world, mut collector) = World::under(7);
    let older = append(&mut world, &mut collector, 0, 0).committed;
    hold_session(&mut world, 0);
    let order = defer(&mut world, erasure(Scope::Person(0), true));
    let newer = append(&mut world, &mut collector, 0, 1).committed;

    let generation = |world: &World, it: &CommittedPayload| {
        payloads::key_generation(&world.store, it.subject.as_ref().unwrap(), it.index).unwrap()
    };
    assert_eq!(
        [&older, &newer].map(|it| generation(&world, it)),
        [0, order]
    );
    world.command(&RESPONDERS, release(1)).unwrap();
    assert_eq!(generation(&world, &newer), order);
}

#[test]
fn only_a_waiting_order_of_the_tenant_can_be_withdrawn() {
    let (mut world, mut collector) = World::under(7);
    let event = append(&mut world, &mut collector, 0, 0).committed.index.0;
    hold_session(&mut world, 0);
    let [first, second] = [(); 2].map(|()| defer(&mut world, erasure(Scope::Session(0), true)));

    let alone = world.command(&[ALICE], withdrawal(TENANT, first));
    assert_eq!(alone, Err(Refusal::SecondOperatorNeeded));
    for wrong in [("other", first), (TENANT, event), (TENANT, u64::MAX)] {
        let result = world.command(&[ALICE, BOB], withdrawal(wrong.0, wrong.1));
        assert!(matches!(result, Err(Refusal::UnknownSubject { .. })));
    }

    let withdrawn = world.command(&[ALICE, BOB], withdrawal(TENANT, first));
    world.command(&RESPONDERS, release(1)).unwrap();
    assert_eq!(carried_out(&world, withdrawn.unwrap()), [second]);
    for finished in [first, second] {
        let result = world.command(&[ALICE, BOB], withdrawal(TENANT, finished));
        assert!(matches!(result, Err(Refusal::AlreadyDone { .. })));
    }
}

#[test]
fn erasure_of_an_entry_takes_its_quotes_and_waits_for_their_holds() {
    let (mut world, mut collector) = World::under(7);
    let [named, quote, other] =
        [0, 1, 1].map(|session| append(&mut world, &mut collector, 0, session).committed);
    hold_session(&mut world, 1);
    let order = v1::ErasePayloads {
        ground: "a password".to_owned(),
        standing: true,
        quotes: vec![v1::QuotingPayload {
            session_id: "s-1".to_owned(),
            digest: quote.commitment.digest.clone(),
        }],
        ..payloads::erasure_of_entry(named.index, named.event())
    };
    defer(&mut world, Action::ErasePayloads(order));

    let erased = |world: &World| {
        [&named, &quote, &other].map(|it| it.erased_by(&world.store).unwrap().is_some())
    };
    assert_eq!(erased(&world), [false; 3]);
    world.command(&RESPONDERS, release(1)).unwrap();
    assert_eq!(erased(&world), [true, true, false]);
    replayed(&world);
}

#[test]
fn containments_own_hold_ends_with_its_release() {
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Exception {
        SignersKeepIt,
        BeganUnderVersion6,
        BeganInIncident,
        LinkedLater,
        ReleasedInIncident,
    }
    use Exception::*;

    let exceptions = [
        SignersKeepIt,
        BeganUnderVersion6,
        BeganInIncident,
        LinkedLater,
        ReleasedInIncident,
    ];
    for exception in exceptions.map(Some).into_iter().chain([None]) {
        let is = |it| exception == Some(it);
        let incident_if = |it| if is(it) { "inc-1" } else { "" }.to_owned();
        let (mut world, mut collector) = World::under(if is(BeganUnderVersion6) { 6 } else { 7 });
        append(&mut world, &mut collector, 0, 0);

        let contain = Action::Contain(v1::Contain {
            target: Some(v1::Target {
                kind: TargetKind::Session.into(),
                tenant_id: TENANT.to_owned(),
                id: "s-0".to_owned(),
            }),
            action: v1::ContainmentAction::RevokeSession.into(),
            reason: "looks wrong".to_owned(),
            incident_id: incident_if(BeganInIncident),
            ..Default::default()
        });
        world.command(&[RESPONDER], contain).unwrap();
        if is(BeganUnderVersion6) {
            world.raise(7);
        }
        if is(LinkedLater) {
            let incident = Action::OpenIncident(v1::OpenIncident {
                tenant_id: TENANT.to_owned(),
                incident_id: "inc-1".to_owned(),
                title: "a leak".to_owned(),
                severity: v1::Severity::High.into(),
                containment_ids: vec![1],
            });
            world.command(&[RESPONDER], incident).unwrap();
        }

        let order = defer(&mut world, erasure(Scope::Session(0), true));
        let due = Vec::from_iter(exception.is_none().then_some(order));
        if !is(SignersKeepIt) && !is(ReleasedInIncident) {
            assert_eq!(previewed(&world, 0, 1), due, "{exception:?}");
        }
        let release = Action::Release(v1::Release {
            containment_id: 1,
            reason: "harmless".to_owned(),
            incident_id: incident_if(ReleasedInIncident),
            ends_hold: !is(SignersKeepIt),
        });
        world.command(&RESPONDERS, release).unwrap();

        assert_eq!(carried_out(&world, order), due, "{exception:?}");
        let holds = payloads::holds(&world.store, TENANT, 10).unwrap();
        assert_eq!(holds.is_empty(), exception.is_none(), "{exception:?}");
        replayed(&world);
    }
}
