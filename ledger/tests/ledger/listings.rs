//! Lists of what decisions leave behind: a page reads what it answers with, whatever else there is.

use std::cell::Cell;

use proofline_ledger::limits::TENANTS_SKIPPED_MAX;
use proofline_ledger::listing::{self, UnresolvedPage, UnresolvedQuery};
use proofline_ledger::{
    Direction, EntryIndex, KeyRange, ListFilter, MapStore, Row, Store, StoreFault, Table, UnixNanos,
};
use proofline_proto::v1;
use v1::command::Action;
use v1::event::Body;

use crate::deciding::{activate, rule};
use crate::world::*;

/// Counts what is read.
pub struct CountingStore<'a> {
    store: &'a MapStore,
    pub rows: Cell<usize>,
    pub entries: Cell<usize>,
}

impl<'a> CountingStore<'a> {
    pub fn new(store: &'a MapStore) -> Self {
        Self {
            store,
            rows: Cell::new(0),
            entries: Cell::new(0),
        }
    }
}

impl Store for CountingStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, StoreFault> {
        self.rows.set(self.rows.get() + 1);
        self.entries
            .set(self.entries.get() + usize::from(table == Table::Entries));
        self.store.get(table, key)
    }

    fn scan(
        &self,
        table: Table,
        range: KeyRange<'_>,
        direction: Direction,
        limit: usize,
    ) -> Result<Vec<Row>, StoreFault> {
        let rows = self.store.scan(table, range, direction, limit)?;
        self.rows.set(self.rows.get() + rows.len());
        self.entries.set(
            self.entries.get()
                + if table == Table::Entries {
                    rows.len()
                } else {
                    0
                },
        );
        Ok(rows)
    }
}

/// A collector of another tenant.
fn tenant_collector(world: &mut World, tenant: &str, seed: u8) -> Collector {
    let mut collector = Collector::new(&format!("gateway-{tenant}"), seed);
    let scope = v1::RegisterCollector {
        tenant_id: tenant.to_owned(),
        ..collector.scope()
    };
    world
        .command(&[ALICE], Action::RegisterCollector(scope))
        .unwrap();
    collector.open(world).unwrap();
    collector
}

fn intent(tenant: &str, session: usize, tool: &str) -> v1::Event {
    let mut event = v1::Event {
        tenant_id: tenant.to_owned(),
        ..event(&format!("s-{session}"), "agent-1")
    };
    event.event_id = session.to_be_bytes().repeat(2);
    if let Some(Body::ActionIntent(intent)) = &mut event.body {
        intent.tool.as_mut().unwrap().name = tool.to_owned();
        intent.action_digest = vec![8; 32];
    }
    event
}

fn answer(world: &mut World, asked: &v1::Approval) {
    let approval = v1::ResolveApproval {
        tenant_id: asked.tenant_id.clone(),
        session_id: asked.session_id.clone(),
        intent_index: asked.intent_index,
        action_digest: asked.action_digest.clone(),
        verdict: v1::Verdict::Allow.into(),
        expires_unix_ns: world.now + 600 * SECOND_NS,
        reason: "looked at it".to_owned(),
        ..Default::default()
    };
    world
        .command(&[RESPONDER], Action::ResolveApproval(approval))
        .unwrap();
}

#[test]
fn approval_page_reads_only_returned_rows() {
    let (mut world, mut collector) = World::with_collector();
    activate(
        &mut world,
        &rule("pay", "require_approval", "context.tool == \"pay\""),
    )
    .unwrap();
    let mut other = tenant_collector(&mut world, "other", 70);
    other
        .append(
            &mut world,
            (0..100).map(|n| intent("other", n, "pay")).collect(),
        )
        .unwrap();
    collector
        .append(
            &mut world,
            (0..60).map(|n| intent(TENANT, n, "pay")).collect(),
        )
        .unwrap();
    let waiting = |world: &World, limit| {
        listing::approvals(&world.store, TENANT, ListFilter::Open, EntryIndex(0), limit).unwrap()
    };
    for asked in waiting(&world, 40) {
        answer(&mut world, &asked);
    }
    // One is asked again: it is listed once, where it waits now.
    world.now += 601 * SECOND_NS;
    let again = collector
        .append(&mut world, vec![intent(TENANT, 3, "pay")])
        .unwrap()
        .first_index;

    let (mut after, mut seen) = (EntryIndex(0), Vec::new());
    loop {
        let counted = CountingStore::new(&world.store);
        let page = listing::approvals(&counted, TENANT, ListFilter::Open, after, 8).unwrap();
        // Three rows for each request, and one for the approvers of their rule.
        assert!(
            counted.rows.get() <= 3 * 8 + 1 && counted.entries.get() <= 8,
            "{} rows",
            counted.rows.get()
        );
        assert!(
            page.iter()
                .all(|it| it.verdict() == v1::Verdict::Unspecified && it.tenant_id == TENANT)
        );
        seen.extend(page.iter().map(|it| it.intent_index));
        let Some(last) = page.last() else { break };
        after = EntryIndex(last.intent_index);
    }
    assert_eq!((seen.len(), seen.last()), (21, Some(&again)));
    assert!(seen.is_sorted());

    let counted = CountingStore::new(&world.store);
    let all =
        listing::approvals(&counted, TENANT, ListFilter::Everything, EntryIndex(0), 100).unwrap();
    let numbers: std::collections::BTreeSet<u64> = all.iter().map(|it| it.intent_index).collect();
    assert_eq!((all.len(), numbers.len()), (60, 60), "each action once");
    assert!(counted.rows.get() <= 3 * 60 + 1);
}

fn unresolved(
    store: &impl Store,
    tenant: Option<&str>,
    before: Option<UnixNanos>,
    limit: usize,
) -> Vec<(String, u64)> {
    let (mut found, mut after): (Vec<_>, Option<(String, EntryIndex)>) = (Vec::new(), None);
    loop {
        let query = UnresolvedQuery {
            tenant,
            after: after
                .as_ref()
                .map(|(tenant, index)| (tenant.as_str(), *index)),
            before,
            limit,
        };
        let UnresolvedPage { intents, next } = listing::unresolved(store, &query).unwrap();
        assert!(intents.len() <= limit);
        found.extend(intents.into_iter().map(|it| (it.tenant_id, it.index)));
        after = next;
        if after.is_none() {
            return found;
        }
    }
}

#[test]
fn unresolved_intent_scan_skips_other_rows() {
    let (mut world, mut collector) = World::with_collector();
    let mut crowd = tenant_collector(&mut world, "crowd", 70);
    crowd
        .append(
            &mut world,
            (0..3_000).map(|n| intent("crowd", n, "query")).collect(),
        )
        .unwrap();
    let first = collector
        .append(
            &mut world,
            (0..4).map(|n| intent(TENANT, n, "query")).collect(),
        )
        .unwrap()
        .first_index;
    let done = v1::ActionOutcome {
        intent_event_id: intent(TENANT, 1, "").event_id,
        status: v1::OutcomeStatus::Succeeded.into(),
        ..Default::default()
    };
    let outcome = v1::Event {
        event_id: vec![99; 16],
        body: Some(Body::ActionOutcome(done)),
        ..intent(TENANT, 1, "")
    };
    collector.append(&mut world, vec![outcome]).unwrap();
    let later = world.now + HOUR_NS;
    world.now = later;
    collector
        .append(&mut world, vec![intent(TENANT, 7, "query")])
        .unwrap();

    let counted = CountingStore::new(&world.store);
    let own: Vec<u64> = unresolved(&counted, Some(TENANT), None, 2)
        .into_iter()
        .map(|(_, index)| index)
        .collect();
    assert_eq!(own, [first, first + 2, first + 3, first + 5]);
    assert_eq!(counted.entries.get(), own.len(), "an entry for each answer");
    let counted = CountingStore::new(&world.store);
    let old = unresolved(&counted, Some(TENANT), Some(UnixNanos(later)), 10);
    assert_eq!(
        (old.len(), counted.entries.get()),
        (3, 3),
        "what is too young is not read"
    );
    assert_eq!(unresolved(&world.store, None, None, 500).len(), 3_004);
    let everybodys = unresolved(&world.store, None, Some(UnixNanos(later)), 1_000);
    assert_eq!(
        everybodys
            .iter()
            .filter(|(tenant, _)| tenant == TENANT)
            .count(),
        3
    );
    assert_eq!(everybodys.len(), 3_003);
}

#[test]
fn skipping_tenants_is_bounded() {
    let (mut world, _) = World::with_collector();
    let mut one = tenant_collector(&mut world, "a", 70);
    let mut two = tenant_collector(&mut world, "b", 71);
    let mut three = tenant_collector(&mut world, "c", 72);
    let old = three
        .append(&mut world, vec![intent("c", 1, "query")])
        .unwrap()
        .first_index;
    world.now += HOUR_NS;
    let young = UnixNanos(world.now);
    for (collector, tenant) in [(&mut one, "a"), (&mut two, "b"), (&mut three, "c")] {
        collector
            .append(
                &mut world,
                (10..300).map(|n| intent(tenant, n, "query")).collect(),
            )
            .unwrap();
    }
    let counted = CountingStore::new(&world.store);
    let query = UnresolvedQuery {
        tenant: None,
        after: None,
        before: Some(young),
        limit: 5,
    };
    let page = listing::unresolved(&counted, &query).unwrap();
    assert_eq!(
        page.intents.iter().map(|it| it.index).collect::<Vec<_>>(),
        [old]
    );
    assert_eq!(page.next, None);
    assert!(
        counted.rows.get() <= 4 * 5 + 1 && counted.entries.get() == 1,
        "{} rows",
        counted.rows.get()
    );
}

#[test]
fn remaining_tenants_go_to_the_next_page() {
    let (mut world, _) = World::with_collector();
    world.now += HOUR_NS;
    let young = UnixNanos(world.now);
    for number in 0..=TENANTS_SKIPPED_MAX {
        let tenant = format!("t-{number:03}");
        let mut collector = tenant_collector(&mut world, &tenant, 70);
        collector
            .append(&mut world, vec![intent(&tenant, 1, "query")])
            .unwrap();
    }
    let query = UnresolvedQuery {
        tenant: None,
        after: None,
        before: Some(young),
        limit: 5,
    };
    let page = listing::unresolved(&world.store, &query).unwrap();
    let (tenant, index) = page.next.clone().expect("there is more to look at");
    assert!(page.intents.is_empty(), "{page:?}");
    let rest = listing::unresolved(
        &world.store,
        &UnresolvedQuery {
            after: Some((&tenant, index)),
            ..query
        },
    )
    .unwrap();
    assert_eq!(rest, UnresolvedPage::default());
}

pub fn place(world: &mut World, tenant: &str, id: &str) {
    let kind = if id.is_empty() {
        v1::TargetKind::Tenant
    } else {
        v1::TargetKind::Session
    };
    let target = Some(v1::Target {
        kind: kind.into(),
        tenant_id: tenant.to_owned(),
        id: id.to_owned(),
    });
    let hold = v1::PlaceHold {
        target,
        matter: "case 12".to_owned(),
        authority: "court".to_owned(),
    };
    world
        .command(&[RESPONDER], Action::PlaceHold(hold))
        .unwrap();
}

#[test]
fn hold_pages_include_tenant_and_global_holds() {
    let mut world = World::new();
    for n in 0..50 {
        place(&mut world, "other", &format!("s-{n}"));
        if n % 10 == 0 {
            place(&mut world, TENANT, &format!("s-{n}"));
        }
    }
    place(&mut world, "*", "");
    let ids = |world: &World, tenant, wanted, after, limit| {
        let counted = CountingStore::new(&world.store);
        let found = listing::holds(&counted, tenant, wanted, after, limit).unwrap();
        assert!(
            counted.rows.get() <= 5 * limit,
            "{} rows for {limit}",
            counted.rows.get()
        );
        found.iter().map(|it| it.hold_id).collect::<Vec<u64>>()
    };
    assert_eq!(
        ids(&world, TENANT, ListFilter::Open, 0, 3),
        [2, 13, 24],
        "a whole page of its own"
    );
    assert_eq!(ids(&world, TENANT, ListFilter::Open, 24, 3), [35, 46, 56]);
    assert!(ids(&world, TENANT, ListFilter::Open, 56, 3).is_empty());
    let release = Action::ReleaseHold(v1::ReleaseHold {
        hold_id: 13,
        reason: "settled".to_owned(),
    });
    world
        .command(&[RESPONDER, SECOND_RESPONDER], release)
        .unwrap();
    assert_eq!(ids(&world, TENANT, ListFilter::Open, 0, 3), [2, 24, 35]);
    assert_eq!(
        ids(&world, TENANT, ListFilter::Everything, 0, 3),
        [2, 13, 24]
    );
    assert_eq!(ids(&world, "*", ListFilter::Open, 0, 3), [56]);
    assert!(ids(&world, "nobody", ListFilter::Open, 56, 3).is_empty());
}

#[test]
fn tools_are_paged_within_their_tenant() {
    let (mut world, mut collector) = World::with_collector();
    let mut other = tenant_collector(&mut world, "other", 70);
    let defined = |tenant: &str, name: &str| {
        let body = v1::ToolDefined {
            name: name.to_owned(),
            definition_sha256: vec![1; 32],
            ..Default::default()
        };
        v1::Event {
            tenant_id: tenant.to_owned(),
            body: Some(Body::ToolDefined(body)),
            ..event("s-1", "agent-1")
        }
    };
    collector
        .append(
            &mut world,
            (0..7).map(|n| defined(TENANT, &format!("t{n}"))).collect(),
        )
        .unwrap();
    other
        .append(
            &mut world,
            (0..9).map(|n| defined("other", &format!("o{n}"))).collect(),
        )
        .unwrap();
    let (mut names, mut after) = (Vec::new(), Vec::new());
    loop {
        let counted = CountingStore::new(&world.store);
        let (page, next) = listing::tools(&counted, TENANT, &after, 3).unwrap();
        assert!(counted.rows.get() <= 3);
        names.extend(page.into_iter().map(|it| it.tool_name));
        after = next;
        if after.is_empty() {
            break;
        }
    }
    names.sort();
    assert_eq!(names, ["t0", "t1", "t2", "t3", "t4", "t5", "t6"]);
}

#[test]
fn outcome_leads_to_the_denied_intent() {
    let (mut world, mut collector) = World::with_collector();
    activate(
        &mut world,
        &rule("no-drops", "deny", "context.tool == \"drop\""),
    )
    .unwrap();
    let (denied, allowed) = (intent(TENANT, 1, "drop"), intent(TENANT, 2, "look"));
    let outcome = |of: &v1::Event, status: v1::OutcomeStatus| {
        let body = v1::ActionOutcome {
            intent_event_id: of.event_id.clone(),
            status: status.into(),
            ..Default::default()
        };
        v1::Event {
            event_id: vec![99; 16],
            body: Some(Body::ActionOutcome(body)),
            ..of.clone()
        }
    };
    let mut exited = outcome(&denied, v1::OutcomeStatus::Failed);
    if let Some(Body::ActionOutcome(failure)) = &mut exited.body {
        failure.error_type = format!("{}1", proofline_ledger::EXIT_CODE);
    }
    let outcomes = [
        outcome(&denied, v1::OutcomeStatus::Denied),
        outcome(&denied, v1::OutcomeStatus::Succeeded),
        outcome(&allowed, v1::OutcomeStatus::Succeeded),
        exited,
    ];
    let first = collector
        .append(
            &mut world,
            [denied, allowed].into_iter().chain(outcomes).collect(),
        )
        .unwrap()
        .first_index;
    let found =
        |place: u64| listing::carried_out(&world.store, &world.entry(first + place)).unwrap();
    assert_eq!(
        found(5),
        found(3),
        "a command that exited with an error ran too"
    );
    let (by, what) = found(3).unwrap();
    assert_eq!(
        (by, what.tool.unwrap().name),
        (EntryIndex(first), "drop".to_owned())
    );
    assert_eq!(
        [0, 2, 4].map(|place| found(place).is_some()),
        [false; 3],
        "an intent, a call that was not made, one that was allowed"
    );
}

#[test]
fn paused_run_keeps_waiting_from_version_6() {
    for (version, is_waiting) in [(5, false), (6, true)] {
        let (mut world, mut collector) = World::with_collector();
        crate::passkeys::raise(&mut world, version);
        let held = rule("pay", "require_approval", "context.tool == \"pay\"");
        activate(&mut world, &held).unwrap();

        let ended = v1::Event {
            event_id: vec![2; 16],
            correlation: Some(v1::Correlation {
                protocol: "otlp".to_owned(),
                ..Default::default()
            }),
            body: Some(Body::RunEnded(v1::RunEnded::default())),
            ..intent(TENANT, 1, "pay")
        };
        let events = vec![intent(TENANT, 1, "pay"), ended];
        collector.append(&mut world, events).unwrap();

        let asked = listing::approvals(&world.store, TENANT, ListFilter::Open, EntryIndex(0), 1);
        let over = listing::over_by(&world.store, &asked.unwrap()[0]).unwrap();
        assert_eq!(over.is_none(), is_waiting, "version {version}");
    }
}

#[test]
fn approval_request_ends_with_its_action() {
    let (mut world, mut collector) = World::with_collector();
    activate(
        &mut world,
        &rule("pay", "require_approval", "context.tool == \"pay\""),
    )
    .unwrap();
    let asks = |id: u8| v1::Event {
        event_id: vec![id; 16],
        ..intent(TENANT, 1, "pay")
    };
    let gives_up = |id: u8| {
        let body = v1::ActionOutcome {
            intent_event_id: vec![id; 16],
            status: v1::OutcomeStatus::Cancelled.into(),
            ..Default::default()
        };
        v1::Event {
            event_id: vec![99; 16],
            body: Some(Body::ActionOutcome(body)),
            ..asks(id)
        }
    };
    let over_by = |world: &World| {
        let asked = listing::approvals(&world.store, TENANT, ListFilter::Open, EntryIndex(0), 10)
            .unwrap()
            .remove(0);
        listing::over_by(&world.store, &asked)
            .unwrap()
            .map(|index| index.0)
    };
    let mut append = |world: &mut World, event: v1::Event| {
        collector.append(world, vec![event]).unwrap().first_index
    };
    append(&mut world, asks(1));
    assert_eq!(over_by(&world), None);
    let given_up = append(&mut world, gives_up(1));
    assert_eq!(over_by(&world), Some(given_up));
    append(&mut world, asks(2));
    append(&mut world, gives_up(1));
    assert_eq!(over_by(&world), None, "the agent asks for the same again");
    let ended = append(
        &mut world,
        v1::Event {
            body: Some(Body::RunEnded(v1::RunEnded::default())),
            ..asks(3)
        },
    );
    assert_eq!(over_by(&world), Some(ended));
    append(&mut world, asks(4));
    let (tenant_id, session_id) = (TENANT.to_owned(), "s-1".to_owned());
    let seal = v1::SealSession {
        tenant_id,
        session_id,
        reason: "a test".to_owned(),
        force: false,
    };
    let sealed = world
        .command(&[RESPONDER], Action::SealSession(seal))
        .unwrap();
    assert_eq!(over_by(&world), Some(sealed));
}
