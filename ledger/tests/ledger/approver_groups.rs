//! Rules that name who must approve a call.

use proofline_ledger::{EntryIndex, ListFilter, Refusal, listing};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};

use crate::{
    deciding::{activate, replayed, with_tool},
    passkeys::{Device, enrol, verify_commands},
    succession,
    tenant_exceptions::activate_own,
    world::*,
};

/// An operator's id, the seed of their key, their subject and their group.
type Member = (&'static str, u8, &'static str, &'static str);

const FAY: Member = ("fay", 70, "u-fay", "finance");
const FRED: Member = ("fred", 71, "u-fred", "finance");
const FAYS_SECOND_KEY: Member = ("fay-laptop", 72, "u-fay", "finance");
/// The person for whom the calls are made.
const REQUESTER: Member = ("una", 73, "u-1", "finance");
const LEO: Member = ("leo", 74, "u-leo", "legal");
const A_RESPONDER: Member = ("ann", 75, "u-ann", "");

fn rule(id: &str, approver: &str, condition: &str) -> String {
    format!(
        "@id(\"{id}\") @containment(\"require_approval\") @approver(\"{approver}\") \
         @severity(\"high\") forbid(principal, action in Action::\"intent\", resource) when {{ \
         {condition} }};\n"
    )
}

fn refunds(approver: &str) -> String {
    rule("refund", approver, r#"context.tool like "refund*""#)
}

fn registration((id, seed, subject, group): Member) -> Action {
    let is_responder = group.is_empty();
    let operator = Some(v1::OperatorKey {
        operator_id: id.to_owned(),
        public_key: public(&key(seed)),
        roles: Vec::from_iter(is_responder.then_some(v1::OperatorRole::Responder.into())),
        subject: subject.to_owned(),
        groups: Vec::from_iter((!is_responder).then(|| group.to_owned())),
    });
    Action::RegisterOperator(v1::RegisterOperator {
        operator,
        ..Default::default()
    })
}

fn claim((id, _, subject, group): Member) -> v1::Approver {
    v1::Approver {
        operator_id: id.to_owned(),
        subject: subject.to_owned(),
        group: group.to_owned(),
        ..Default::default()
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Partial,
    Last,
}

struct Company {
    world: World,
    collector: Collector,
}

impl Company {
    fn with(rules: &str) -> Self {
        let (mut world, collector) = World::under(7);
        for member in [FAY, FRED, FAYS_SECOND_KEY, REQUESTER, LEO, A_RESPONDER] {
            world.command(&[ALICE, BOB], registration(member)).unwrap();
        }
        activate(&mut world, rules).unwrap();
        Self { world, collector }
    }

    fn ask(&mut self, mut call: v1::Event) -> (u64, v1::EventReceipt) {
        call.event_id = u128::from(self.world.ledger.tree_size().0)
            .to_be_bytes()
            .to_vec();
        let mut receipt = self.collector.append(&mut self.world, vec![call]).unwrap();
        (receipt.first_index, receipt.events.remove(0))
    }

    fn verdict(&mut self, tool: &str) -> Verdict {
        self.ask(with_tool("s", tool)).1.verdict()
    }

    /// Has a call held, and returns an approval of it that names nobody.
    fn hold(&mut self, call: v1::Event) -> v1::ResolveApproval {
        let (intent_index, receipt) = self.ask(call);
        assert_eq!(receipt.verdict(), Verdict::RequireApproval);
        v1::ResolveApproval {
            tenant_id: TENANT.to_owned(),
            session_id: "s".to_owned(),
            intent_index,
            action_digest: receipt.action_digest,
            verdict: Verdict::Allow.into(),
            expires_unix_ns: self.world.now + 600 * SECOND_NS,
            reason: "checked".to_owned(),
            ..Default::default()
        }
    }

    fn approve(
        &mut self,
        request: &v1::ResolveApproval,
        member: Member,
        part: Part,
    ) -> Result<u64, Refusal> {
        let answer = v1::ResolveApproval {
            approvers: vec![claim(member)],
            partial: part == Part::Partial,
            expires_unix_ns: self.world.now + 600 * SECOND_NS,
            ..request.clone()
        };
        self.sign(member, Action::ResolveApproval(answer))
    }

    fn sign(&mut self, (id, seed, ..): Member, action: Action) -> Result<u64, Refusal> {
        self.world.command(&[(id, seed)], action)
    }

    fn still_needed(&self) -> String {
        let store = &self.world.store;
        let listed = listing::approvals(store, TENANT, ListFilter::Everything, EntryIndex(0), 10);
        v1::ApproverQuorum::describe(&listed.unwrap().last().unwrap().still_needed)
    }

    fn assert_verifies(&self) {
        replayed(&self.world);
        verify_commands(&self.world);
    }
}

#[test]
fn call_runs_once_after_enough_people_of_its_group() {
    let mut company = Company::with(&refunds("2 of finance"));
    let request = company.hold(with_tool("s", "refund"));
    assert_eq!(company.still_needed(), "2 of finance");

    company.approve(&request, FAY, Part::Last).unwrap_err();
    company.approve(&request, FAY, Part::Partial).unwrap();
    assert_eq!(company.still_needed(), "1 of finance");
    assert_eq!(company.verdict("refund"), Verdict::RequireApproval);

    company.approve(&request, FRED, Part::Partial).unwrap_err();
    company.approve(&request, FRED, Part::Last).unwrap();
    assert_eq!(company.verdict("refund"), Verdict::Allow);
    assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
    assert_eq!(company.still_needed(), "2 of finance");
    company.assert_verifies();
}

#[test]
fn nobody_else_counts_for_a_group() {
    let mut company = Company::with(&refunds("2 of finance"));
    let request = company.hold(with_tool("s", "refund"));
    company.approve(&request, FAY, Part::Partial).unwrap();

    let as_finance = |(id, seed, subject, _): Member| (id, seed, subject, "finance");
    for other in [
        FAY,
        FAYS_SECOND_KEY,
        REQUESTER,
        LEO,
        as_finance(LEO),
        A_RESPONDER,
        as_finance(A_RESPONDER),
        (FAYS_SECOND_KEY.0, FAYS_SECOND_KEY.1, FRED.2, "finance"),
    ] {
        let outcome = company.approve(&request, other, Part::Last);
        assert!(outcome.is_err(), "{other:?}");
    }

    let for_another = v1::ResolveApproval {
        approvers: vec![claim(FRED)],
        ..request.clone()
    };
    for (signer, answer) in [(FAY, for_another), (A_RESPONDER, request)] {
        company
            .sign(signer, Action::ResolveApproval(answer))
            .unwrap_err();
    }
    assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
}

#[test]
fn each_rule_needs_its_own_approvers_in_any_order() {
    let rules = refunds("finance")
        + &rule("abroad", "legal", r#"context.tool like "*abroad""#)
        + &rule("any", "second_person", "true");

    for order in [
        [FAY, LEO, A_RESPONDER],
        [LEO, A_RESPONDER, FAY],
        [A_RESPONDER, FAY, LEO],
    ] {
        let mut company = Company::with(&rules);
        let request = company.hold(with_tool("s", "refund-abroad"));
        for member in &order[..2] {
            company.approve(&request, *member, Part::Last).unwrap_err();
            company.approve(&request, *member, Part::Partial).unwrap();
            assert_eq!(company.verdict("refund-abroad"), Verdict::RequireApproval);
        }
        company.approve(&request, order[2], Part::Last).unwrap();
        assert_eq!(company.verdict("refund-abroad"), Verdict::Allow);
        company.assert_verifies();
    }
}

#[test]
fn member_of_two_groups_counts_for_one() {
    let mut company = Company::with(&(refunds("finance") + &rule("any", "legal", "true")));
    let Action::RegisterOperator(mut both) = registration(FAY) else {
        unreachable!()
    };
    both.operator
        .as_mut()
        .unwrap()
        .groups
        .push("legal".to_owned());
    company
        .world
        .command(&[ALICE, BOB], Action::RegisterOperator(both))
        .unwrap();

    let request = company.hold(with_tool("s", "refund"));
    let for_legal = (FAY.0, FAY.1, FAY.2, "legal");
    let alone = v1::ResolveApproval {
        approvers: vec![claim(FAY), claim(for_legal)],
        ..request.clone()
    };
    company
        .sign(FAY, Action::ResolveApproval(alone))
        .unwrap_err();

    company.approve(&request, for_legal, Part::Partial).unwrap();
    company.approve(&request, FAY, Part::Last).unwrap_err();
    company.approve(&request, FRED, Part::Last).unwrap();
    assert_eq!(company.verdict("refund"), Verdict::Allow);
}

#[test]
fn member_answers_only_their_groups_calls_and_contains_nothing() {
    let rules = refunds("finance") + &rule("drop", "second_person", r#"context.tool == "drop""#);
    let mut company = Company::with(&rules);
    let denial = |request| {
        Action::ResolveApproval(v1::ResolveApproval {
            verdict: Verdict::Deny.into(),
            ..request
        })
    };

    let other = company.hold(with_tool("s", "drop"));
    let halt = Action::Contain(v1::Contain {
        target: Some(v1::Target {
            kind: v1::TargetKind::Session.into(),
            tenant_id: TENANT.to_owned(),
            id: "s".to_owned(),
        }),
        action: v1::ContainmentAction::SuspendSession.into(),
        reason: "odd".to_owned(),
        ..Default::default()
    });
    for action in [Action::ResolveApproval(other.clone()), denial(other), halt] {
        let operator = FAY.0.to_owned();
        assert_eq!(
            company.sign(FAY, action),
            Err(Refusal::OperatorLacksRole { operator })
        );
    }

    let own = company.hold(with_tool("s", "refund"));
    company.sign(LEO, denial(own.clone())).unwrap_err();
    company.sign(FAY, denial(own)).unwrap();
    assert_eq!(company.verdict("refund"), Verdict::Deny);
    company.assert_verifies();
}

#[test]
fn passkey_counts_as_its_person() {
    let mut company = Company::with(&refunds("2 of finance"));
    let request = company.hold(with_tool("s", "refund"));
    company.approve(&request, FAY, Part::Partial).unwrap();

    for (seed, id, subject, counts) in [(1, "fay-phone", FAY.2, false), (2, "pia", "u-pia", true)] {
        let device = Device::new(id, seed);
        let mut enrolment = device.enrolment(subject);
        enrolment.tenants[0].confirms_only = true;
        enrolment.tenants[0].groups = vec!["finance".to_owned()];
        enrol(&mut company.world, enrolment).unwrap();

        let answer = Action::ResolveApproval(v1::ResolveApproval {
            approvers: vec![claim((id, 0, subject, "finance"))],
            ..request.clone()
        });
        assert_eq!(device.command(&mut company.world, answer).is_ok(), counts);
    }
    assert_eq!(company.verdict("refund"), Verdict::Allow);
    company.assert_verifies();
}

#[test]
fn partial_approval_ends_with_its_time_or_its_signers_membership() {
    let expire = |company: &mut Company| company.world.now += 601 * SECOND_NS;
    let revoke = |company: &mut Company| {
        let action = Action::RevokeOperator(v1::RevokeOperator {
            operator_id: FAY.0.to_owned(),
            reason: "left".to_owned(),
        });
        company.world.command(&[ALICE, BOB], action).unwrap();
    };

    for end in [expire, revoke] {
        let mut company = Company::with(&refunds("2 of finance"));
        let request = company.hold(with_tool("s", "refund"));
        company.approve(&request, FAY, Part::Partial).unwrap();
        end(&mut company);

        company.approve(&request, FRED, Part::Last).unwrap_err();
        company.approve(&request, FRED, Part::Partial).unwrap();
        assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
    }
}

#[test]
fn partial_approval_outlasts_a_snapshot_and_a_logs_end() {
    let mut company = Company::with(&refunds("2 of finance"));
    let request = company.hold(with_tool("s", "refund"));
    company.approve(&request, FAY, Part::Partial).unwrap();

    company.world = company.world.through_snapshot();
    succession::change(&mut company.world, &mut company.collector);
    company.approve(&request, FAY, Part::Last).unwrap_err();
    company.approve(&request, FRED, Part::Last).unwrap();
    assert_eq!(company.verdict("refund"), Verdict::Allow);
}

#[test]
fn change_of_a_rules_group_voids_its_unused_approvals() {
    for (next, verdict) in [
        (refunds("finance") + "// revised", Verdict::Allow),
        (refunds("legal"), Verdict::RequireApproval),
        (refunds("2 of finance"), Verdict::RequireApproval),
        (refunds("second_person"), Verdict::RequireApproval),
    ] {
        let mut company = Company::with(&refunds("finance"));
        let request = company.hold(with_tool("s", "refund"));
        company.approve(&request, FAY, Part::Last).unwrap();

        activate(&mut company.world, &next).unwrap();
        assert_eq!(company.verdict("refund"), verdict, "{next}");
    }
}

#[test]
fn rule_that_nobody_could_satisfy_is_refused() {
    let mut company = Company::with(&refunds("3 of finance"));

    // Finance has four keys, of three people.
    for approver in ["4 of finance", "2 of legal", "finanse"] {
        let refusal = activate(&mut company.world, &refunds(approver));
        assert!(matches!(refusal, Err(Refusal::Approvers(_))), "{approver}");
    }
    for approver in ["0 of finance", "Finance", "2 of initiator", "responder"] {
        activate(&mut company.world, &refunds(approver)).unwrap_err();
    }
    for group in ["initiator", "second_person", "Finance"] {
        let action = registration(("max", 76, "u-max", group));
        company.world.command(&[ALICE, BOB], action).unwrap_err();
    }
}

#[test]
fn groups_need_two_registrars_and_apply_version_7() {
    let (mut world, _) = World::under(6);
    world.command(&[ALICE, BOB], registration(FAY)).unwrap_err();
    activate(&mut world, &refunds("finance")).unwrap_err();

    world.raise(7);
    world.command(&[ALICE], registration(FAY)).unwrap_err();
    world.command(&[ALICE, BOB], registration(FAY)).unwrap();
    activate(&mut world, &refunds("finance")).unwrap();
}

/// Returns a call that an approval's scope, or an exception for its risk, can cover.
fn publish(number: u8) -> v1::Event {
    let mut call = with_tool("s", "Bash");
    let Some(Body::ActionIntent(intent)) = &mut call.body else {
        unreachable!()
    };
    intent.action_digest = vec![number; 32];
    intent.outline = Some(v1::Outline {
        steps: vec![v1::OutlineStep {
            program: "npm".to_owned(),
            ..Default::default()
        }],
        ..Default::default()
    });
    intent.resources = vec![v1::Resource {
        uri: "registry".to_owned(),
        tags: vec!["ask-first".to_owned(), "named-risk:npm publish".to_owned()],
        ..Default::default()
    }];
    call
}

#[test]
fn exception_covers_a_group_only_if_it_names_it() {
    for (waiver, verdict) in [
        ("", Verdict::RequireApproval),
        ("@waives(\"finance\")", Verdict::RequireApproval),
        ("@waives(\"legal\")", Verdict::Allow),
    ] {
        let mut company = Company::with(&rule(
            "ask",
            "legal",
            r#"context.tags.contains("ask-first")"#,
        ));
        let exception = format!(
            "@id(\"exception/publish\") @risk(\"npm publish\") @tenant(\"{TENANT}\") \
                 @expires(\"2030-01-01\") {waiver} permit(principal, action, resource);"
        );
        activate_own(&mut company.world, TENANT, &exception).unwrap();
        assert_eq!(company.ask(publish(1)).1.verdict(), verdict);
    }
}

#[test]
fn earlier_approval_does_not_cover_a_groups_rule() {
    let uncovered = "!(context has approval_covers && context.approval_covers)";
    for (approver, verdict) in [
        ("second_person", Verdict::Allow),
        ("legal", Verdict::RequireApproval),
    ] {
        let mut company = Company::with(&rule("ask", "second_person", uncovered));
        let request = company.hold(publish(1));
        company
            .sign(A_RESPONDER, Action::ResolveApproval(request))
            .unwrap();
        assert_eq!(company.ask(publish(1)).1.verdict(), Verdict::Allow);

        activate(&mut company.world, &rule("ask", approver, uncovered)).unwrap();
        assert_eq!(company.ask(publish(2)).1.verdict(), verdict, "{approver}");
    }
}

#[test]
fn unused_approval_ends_when_any_of_its_signers_is_revoked() {
    let revoke = |company: &mut Company, (id, ..): Member| {
        let revocation = v1::RevokeOperator {
            operator_id: id.to_owned(),
            reason: "stolen".to_owned(),
        };
        company
            .world
            .command(&[ALICE, BOB], Action::RevokeOperator(revocation))
            .unwrap();
    };

    for (revoked, verdict) in [
        (FAY, Verdict::RequireApproval),
        (FRED, Verdict::RequireApproval),
        (LEO, Verdict::Allow),
    ] {
        let mut company = Company::with(&refunds("2 of finance"));
        let request = company.hold(with_tool("s", "refund"));
        company.approve(&request, FAY, Part::Partial).unwrap();
        company.approve(&request, FRED, Part::Last).unwrap();
        revoke(&mut company, revoked);
        assert_eq!(company.verdict("refund"), verdict, "{revoked:?}");
        company.assert_verifies();
    }

    let mut company = Company::with(&crate::deciding::rule(
        "any",
        "require_approval",
        "context.tool == \"refund\"",
    ));
    let request = company.hold(with_tool("s", "refund"));
    company
        .sign(A_RESPONDER, Action::ResolveApproval(request))
        .unwrap();
    revoke(&mut company, A_RESPONDER);
    assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
}

#[test]
fn unreadable_payment_needs_the_group_of_any_range_of_amounts() {
    let range = "context.tool == \"refund\" && context.amount > 500 && context.amount <= 1000";
    let mut company = Company::with(&rule("refund", "finance", range));
    let mut call = with_tool("s", "refund");
    if let Some(Body::ActionIntent(intent)) = &mut call.body {
        intent.currency = "EUR".to_owned();
        intent.resources.push(v1::Resource {
            uri: "unreadable:arguments.euros".to_owned(),
            tags: vec!["unreadable".to_owned()],
            ..Default::default()
        });
    }

    let request = company.hold(call.clone());
    company
        .sign(A_RESPONDER, Action::ResolveApproval(request.clone()))
        .unwrap_err();
    company.approve(&request, FAY, Part::Last).unwrap();
    assert_eq!(company.ask(call).1.verdict(), Verdict::Allow);
}

#[test]
fn call_that_ran_while_it_was_held_uses_up_its_approval() {
    for runs_first in [false, true] {
        let mut company = Company::with(&refunds("finance"));
        let mut call = with_tool("s", "refund");
        let request = company.hold(call.clone());
        call.event_id = u128::from(request.intent_index).to_be_bytes().to_vec();
        let outcome = crate::facts::outcome(&call, v1::OutcomeStatus::Succeeded);

        if runs_first {
            company.ask(outcome.clone());
        }
        company.approve(&request, FAY, Part::Last).unwrap();
        if !runs_first {
            company.ask(outcome);
        }
        assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
        company.assert_verifies();
    }
}

#[test]
fn repeat_of_a_call_that_ran_while_it_was_held_is_a_new_request() {
    let mut company = Company::with(&refunds("finance"));
    let mut call = with_tool("s", "refund");
    let first = company.hold(call.clone());
    call.event_id = u128::from(first.intent_index).to_be_bytes().to_vec();
    company.ask(crate::facts::outcome(&call, v1::OutcomeStatus::Succeeded));

    let second = company.hold(with_tool("s", "refund"));
    company.approve(&first, FAY, Part::Last).unwrap_err();
    company.approve(&second, FAY, Part::Last).unwrap();
    assert_eq!(company.verdict("refund"), Verdict::Allow);
    company.assert_verifies();
}

#[test]
fn run_that_only_a_target_reports_uses_up_the_approval() {
    let resource = |uri: &str| v1::Resource {
        uri: uri.to_owned(),
        ..Default::default()
    };
    let mut call = with_tool("s", "refund");
    if let Some(Body::ActionIntent(intent)) = &mut call.body {
        intent.resources.push(resource("bank://order/1"));
    }

    for (served, expected) in [
        ("bank://order/1", Verdict::RequireApproval),
        ("bank://order/2", Verdict::Allow),
    ] {
        for runs_first in [false, true] {
            let mut company = Company::with(&refunds("finance"));
            let mut target = Collector::new("bank", 61);
            let scope = v1::RegisterCollector {
                vantages: vec![v1::Vantage::TargetObserved.into()],
                ..target.scope()
            };
            let world = &mut company.world;
            world
                .command(&[ALICE], Action::RegisterCollector(scope))
                .unwrap();
            target.open(world).unwrap();

            let access = v1::Event {
                vantage: v1::Vantage::TargetObserved.into(),
                body: Some(Body::DataAccess(v1::DataAccess {
                    resource: Some(resource(served)),
                    status: v1::OutcomeStatus::Succeeded.into(),
                    ..Default::default()
                })),
                ..unattributed("s")
            };

            let request = company.hold(call.clone());
            if !runs_first {
                company.approve(&request, FAY, Part::Last).unwrap();
            }
            target.append(&mut company.world, vec![access]).unwrap();
            if runs_first {
                company.approve(&request, FAY, Part::Last).unwrap();
            }

            assert_eq!(company.ask(call.clone()).1.verdict(), expected);
            company.assert_verifies();
        }
    }
}

#[test]
fn run_after_the_end_of_an_approval_has_not_used_it() {
    for ending in ["none", "withdrawal", "expiry"] {
        let rule = crate::deciding::rule("any", "require_approval", "context.tool == \"refund\"");
        let mut company = Company::with(&rule);
        let mut call = with_tool("s", "refund");
        let request = company.hold(call.clone());
        company
            .sign(A_RESPONDER, Action::ResolveApproval(request.clone()))
            .unwrap();

        match ending {
            "withdrawal" => {
                let withdrawal = crate::deciding::withdrawal(&request);
                company.sign(A_RESPONDER, withdrawal).unwrap();
            }
            "expiry" => company.world.now = request.expires_unix_ns + SECOND_NS,
            _ => (),
        }
        call.event_id = u128::from(request.intent_index).to_be_bytes().to_vec();
        company.ask(crate::facts::outcome(&call, v1::OutcomeStatus::Succeeded));

        let store = &company.world.store;
        let listed =
            listing::approvals(store, TENANT, ListFilter::Everything, EntryIndex(0), 9).unwrap();
        assert_eq!(listed[0].used_by_index != 0, ending == "none", "{ending}");
        assert_eq!(company.verdict("refund"), Verdict::RequireApproval);
    }
}

#[test]
fn approved_unreadable_payment_fills_the_limits_until_its_amount_is_known() {
    use Verdict::{Allow, RequireApproval};
    use v1::OutcomeStatus::{Failed, Succeeded};

    for fact in [
        "person_amount_day",
        "agent_amount_day",
        "resource_amount_day",
        "session_amount",
    ] {
        for (outcome, expected) in [
            (None, RequireApproval),
            (Some((Succeeded, 0)), RequireApproval),
            (Some((Succeeded, 995)), RequireApproval),
            (Some((Succeeded, 100)), Allow),
            (Some((Failed, 0)), Allow),
        ] {
            let limit = rule("limit", "finance", &format!("context.{fact} > 1000"));
            let mut company = Company::with(&limit);
            let mut unreadable = payment(1, "EUR", 0);
            let request = company.hold(unreadable.clone());
            assert_eq!(company.ask(payment(2, "EUR", 10)).1.verdict(), Allow);

            company.approve(&request, FAY, Part::Last).unwrap();
            let (index, receipt) = company.ask(unreadable.clone());
            assert_eq!(receipt.verdict(), Allow);
            if let Some((status, paid)) = outcome {
                unreadable.event_id = u128::from(index).to_be_bytes().to_vec();
                company.ask(paid_outcome(&unreadable, status, paid));
            }

            let verdict = company.ask(payment(3, "EUR", 10)).1.verdict();
            assert_eq!(verdict, expected, "{fact} after {outcome:?}");
            if outcome.is_none() {
                assert_eq!(company.ask(payment(4, "JPY", 10)).1.verdict(), Allow);
                company.world.now += 26 * 3_600 * SECOND_NS;
                assert_eq!(company.ask(payment(5, "EUR", 10)).1.verdict(), Allow);
                company.assert_verifies();
            }
        }
    }
}

#[test]
fn limit_of_a_session_adds_a_request_to_what_was_paid_without_permission() {
    for (asked, paid, expected) in [
        (100, 100, Verdict::Allow),
        (100, 990, Verdict::Allow),
        (100, 991, Verdict::RequireApproval),
        (991, 991, Verdict::RequireApproval),
    ] {
        let limit = "context.amount > 500 || context.session_amount > 1000";
        let mut company = Company::with(&rule("limit", "finance", limit));
        let mut first = payment(1, "EUR", asked);
        let (index, _) = company.ask(first.clone());
        first.event_id = u128::from(index).to_be_bytes().to_vec();
        company.ask(paid_outcome(&first, v1::OutcomeStatus::Succeeded, paid));

        let verdict = company.ask(payment(2, "EUR", 10)).1.verdict();
        assert_eq!(verdict, expected, "{paid} for {asked}");
    }
}

/// A payment of 0 is unreadable.
fn payment(number: u8, currency: &str, amount_minor: u64) -> v1::Event {
    let mut call = with_tool("s", "refund");
    if let Some(Body::ActionIntent(intent)) = &mut call.body {
        (intent.currency, intent.amount_minor) = (currency.to_owned(), amount_minor);
        intent.action_digest = vec![number; 32];
        intent.resources.push(v1::Resource {
            uri: "crm://customers/1".to_owned(),
            tags: Vec::from_iter((amount_minor == 0).then(|| "unreadable".to_owned())),
            ..Default::default()
        });
    }
    call
}

fn paid_outcome(call: &v1::Event, status: v1::OutcomeStatus, paid: u64) -> v1::Event {
    let mut report = crate::facts::outcome(call, status);
    if let Some(Body::ActionOutcome(outcome)) = &mut report.body {
        outcome.amount_minor = paid;
    }
    report
}
