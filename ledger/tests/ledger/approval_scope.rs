//! The packs of release 0.3.0 before and under apply version 3: what an approval covers, and what a
//! long session may do.

use proofline_ledger::{
    EntryIndex, ListFilter, LogEnd, Refusal, Replay, limits::APPROVAL_COVERS_NS, listing,
};
use proofline_proto::v1::{self, Environment, Verdict, command::Action, event::Body};

use crate::{completeness::commitment, deciding::activate, succession, world::*};

const PACKS: &str = concat!(
    include_str!("../../../client/rules/proofline.cedar"),
    include_str!("coding-agents-0.3.0.cedar")
);

struct PackedWorld {
    world: World,
    collector: Collector,
}

impl PackedWorld {
    fn under(version: u32) -> Self {
        let (world, collector) = World::with_collector();
        let mut packed = Self { world, collector };
        packed.raise(version);
        let rules = proofline_ledger::RuleSet::parse(PACKS)
            .unwrap()
            .for_version(version)
            .unwrap();
        activate(&mut packed.world, rules.text()).unwrap();
        packed
    }

    fn raise(&mut self, to: u32) {
        self.world
            .command(
                &[ALICE, BOB],
                Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                    to,
                    reason: String::new(),
                }),
            )
            .unwrap();
    }

    fn ask(&mut self, event: v1::Event) -> (u64, v1::EventReceipt) {
        let event = v1::Event {
            observed_unix_ns: self.world.now,
            ..event
        };
        let mut receipt = self.collector.append(&mut self.world, vec![event]).unwrap();
        (receipt.first_index, receipt.events.remove(0))
    }

    fn verdict(&mut self, event: v1::Event) -> Verdict {
        self.ask(event).1.verdict()
    }

    /// Has a call approved and run, and returns the command that withdraws its approval.
    fn approve(&mut self, event: v1::Event) -> Action {
        let withdrawal = self.answer(&event, Verdict::Allow);
        assert_eq!(self.verdict(event), Verdict::Allow);
        withdrawal
    }

    /// Has a call held and answered, and returns the command that withdraws that answer.
    fn answer(&mut self, event: &v1::Event, verdict: Verdict) -> Action {
        let (intent_index, receipt) = self.ask(event.clone());
        assert_eq!(receipt.verdict(), Verdict::RequireApproval);
        let (tenant_id, session_id, reason) = (
            TENANT.to_owned(),
            event.session.clone().unwrap().session_id,
            "seen".to_owned(),
        );
        let withdrawal = v1::WithdrawApproval {
            tenant_id,
            session_id,
            intent_index,
            action_digest: receipt.action_digest.to_vec(),
            reason,
        };
        let v1::WithdrawApproval {
            tenant_id,
            session_id,
            action_digest,
            reason,
            ..
        } = withdrawal.clone();
        let (verdict, expires_unix_ns) = (verdict.into(), self.world.now + 600 * SECOND_NS);
        let approval = v1::ResolveApproval {
            tenant_id,
            session_id,
            intent_index,
            action_digest,
            verdict,
            expires_unix_ns,
            reason,
            ..Default::default()
        };
        let key = Some(v1::OperatorKey {
            operator_id: "ann".to_owned(),
            public_key: public(&key(77)),
            roles: vec![v1::OperatorRole::Responder.into()],
            subject: "ann".to_owned(),
            groups: Vec::new(),
        });
        // It is registered already from the second approval on.
        drop(self.world.command(
            &[ALICE, BOB],
            Action::RegisterOperator(v1::RegisterOperator {
                operator: key,
                ..Default::default()
            }),
        ));
        self.world
            .command(&[("ann", 77)], Action::ResolveApproval(approval))
            .unwrap();
        Action::WithdrawApproval(withdrawal)
    }

    /// Continues after the loss of a majority.
    fn recover(&mut self) {
        let committed = commitment(&self.world);
        let loss = v1::Loss {
            size: committed.size,
            root: self.world.ledger.log_root().0.to_vec(),
            map_root: committed.map_root,
            nodes: genesis().nodes,
            ..Default::default()
        };
        let order = Action::EndLog(v1::EndLog {
            loss: Some(Box::new(loss)),
            ..succession::order(&self.world, 100)
        });
        let ending = LogEnd {
            order: self.world.signed_command(&[ALICE, BOB], order),
            checkpoint: succession::last_note(&self.world),
        };
        succession::succeed(&mut self.world, ending).unwrap();
        self.collector.origin = self.world.origin();
    }

    fn assert_replays(&self) {
        let mut replay = Replay::new().unwrap();
        self.world
            .entries()
            .into_iter()
            .for_each(|entry| replay.push(entry.into()).unwrap());
        assert_eq!(
            replay.finish().unwrap().0.state_digest(),
            self.world.ledger.state_digest()
        );
    }
}

fn resource(uri: &str, tags: &[&str], environment: Environment) -> v1::Resource {
    let tags = tags.iter().map(|it| (*it).to_owned()).collect();
    v1::Resource {
        uri: uri.to_owned(),
        tags,
        environment: environment.into(),
        ..Default::default()
    }
}

fn call(session: &str, tool: &str, resources: Vec<v1::Resource>) -> v1::Event {
    let tool = Some(v1::Tool {
        name: tool.to_owned(),
        ..Default::default()
    });
    let intent = v1::ActionIntent {
        tool,
        resources,
        action_digest: vec![8; 32],
        ..Default::default()
    };
    v1::Event {
        body: Some(Body::ActionIntent(intent)),
        ..event(session, "agent")
    }
}

fn asking(session: &str, tool: &str, uris: &[&str]) -> v1::Event {
    call(
        session,
        tool,
        uris.iter()
            .map(|uri| resource(uri, &["ask-first"], Environment::Development))
            .collect(),
    )
}

#[test]
fn loss_ends_approvals_and_scopes_but_no_refusal() {
    for (version, after_loss) in [(5, Verdict::Allow), (6, Verdict::RequireApproval)] {
        let mut log = PackedWorld::under(version);
        let (unused, refused) = (asking("s", "pay", &["bank"]), asking("s", "drop", &["db"]));
        log.approve(asking("s", "comment", &["shop"]));
        log.answer(&unused, Verdict::Allow);
        log.answer(&refused, Verdict::Deny);

        log.recover();
        let covered = asking("t", "comment", &["shop"]);
        assert_eq!(
            [covered, unused, refused].map(|event| log.verdict(event)),
            [after_loss, after_loss, Verdict::Deny],
            "version {version}"
        );
        log.approve(asking("s", "merge", &["shop"]));
    }
}

#[test]
fn approval_covers_its_scope_until_expiry() {
    let mut log = PackedWorld::under(3);
    log.approve(asking("s", "comment", &["shop"]));
    assert_eq!(
        log.verdict(asking("t", "comment", &["shop"])),
        Verdict::Allow
    );
    let other_agent = v1::Event {
        attribution: event("u", "other").attribution,
        ..asking("u", "comment", &["shop"])
    };
    for uncovered in [
        asking("t", "merge", &["shop"]),
        asking("t", "comment", &["shop", "billing"]),
        other_agent,
    ] {
        assert_eq!(log.verdict(uncovered), Verdict::RequireApproval);
    }
    log.world.now += APPROVAL_COVERS_NS - 60 * SECOND_NS;
    assert_eq!(
        log.verdict(asking("v", "comment", &["shop"])),
        Verdict::Allow
    );
    log.world.now += 60 * SECOND_NS;
    assert_eq!(
        log.verdict(asking("v", "comment", &["shop"])),
        Verdict::RequireApproval,
        "using it does not renew it"
    );
    log.assert_replays();
}

#[test]
fn answered_request_stays_listed_on_repeat() {
    for (version, kept) in [(2, 0), (3, 1)] {
        let mut log = PackedWorld::under(version);
        let reset = call(
            "s",
            "Bash",
            vec![resource("reset", &["confirm"], Environment::Development)],
        );
        let withdrawal = log.approve(reset.clone());
        let (again, receipt) = log.ask(reset);
        assert_eq!(receipt.verdict(), Verdict::RequireApproval);
        let listed = |wanted| {
            listing::approvals(&log.world.store, TENANT, wanted, EntryIndex(0), 10).unwrap()
        };
        let (open, all) = (listed(ListFilter::Open), listed(ListFilter::Everything));
        assert_eq!(
            open.iter().map(|it| it.intent_index).collect::<Vec<_>>(),
            [again]
        );
        assert_eq!(
            all.iter()
                .filter(|it| it.verdict() == Verdict::Allow && it.intent_index < again)
                .count(),
            kept,
            "version {version}"
        );
        let refusal = log.world.command(&[("ann", 77)], withdrawal).unwrap_err();
        assert_eq!(
            matches!(refusal, Refusal::AlreadyDone { state: "used", .. }),
            version == 3,
            "{refusal:?}"
        );
        log.assert_replays();
    }
}

#[test]
fn confirm_or_cut_resource_grants_no_scope() {
    let mut log = PackedWorld::under(3);
    log.approve(call(
        "s",
        "Bash",
        vec![resource(
            "reset",
            &["ask-first", "confirm"],
            Environment::Development,
        )],
    ));
    log.approve(asking("s", "Bash", &["[cut: 2 more]"]));
    for uri in ["reset", "[cut: 2 more]"] {
        assert_eq!(
            log.verdict(asking("t", "Bash", &[uri])),
            Verdict::RequireApproval,
            "{uri}"
        );
    }
}

#[test]
fn withdrawal_ends_scope_of_used_approval() {
    let mut log = PackedWorld::under(3);
    let withdrawal = log.approve(asking("s", "Bash", &["push"]));
    log.world.command(&[RESPONDER], withdrawal.clone()).unwrap();
    assert_eq!(
        log.verdict(asking("t", "Bash", &["push"])),
        Verdict::RequireApproval
    );
    assert!(matches!(
        log.world.command(&[RESPONDER], withdrawal),
        Err(Refusal::AlreadyDone { .. })
    ));
    log.assert_replays();
}

#[test]
fn packs_work_before_and_after_the_upgrade() {
    let mut log = PackedWorld::under(2);
    log.approve(asking("s", "Bash", &["push"]));
    log.world.now += 2 * APPROVAL_COVERS_NS;
    assert_eq!(log.verdict(asking("t", "Bash", &["push"])), Verdict::Allow);
    log.raise(3);
    assert_eq!(
        log.verdict(asking("t", "Bash", &["push"])),
        Verdict::RequireApproval
    );
    log.assert_replays();
}

#[test]
fn development_resources_never_suspend_session() {
    for (environment, expected) in [
        (Environment::Development, Verdict::Allow),
        (Environment::Staging, Verdict::Deny),
    ] {
        let mut log = PackedWorld::under(3);
        log.ask(call("parent", "Bash", Vec::new()));
        for batch in 0..60 {
            let files =
                (0..35).map(|file| resource(&format!("file:{batch}/{file}"), &[], environment));
            let mut edits = call(&format!("child-{}", batch / 2), "Edit", files.collect());
            edits.session.as_mut().unwrap().parent_session_id = "parent".to_owned();
            assert_eq!(log.verdict(edits), Verdict::Allow);
        }
        assert_eq!(
            log.verdict(call(
                "parent",
                "WebFetch",
                vec![resource("web:docs", &[], Environment::Unspecified)]
            )),
            expected
        );
    }
}
