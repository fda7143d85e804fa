//! A mistake in a rule, a purpose or a map's `records` does not allow a call.

use proofline_proto::{
    UNKNOWN_RECORDS,
    built_in::{RECORDS_UNKNOWN, UNREADABLE_CALL, is_among},
    v1::{self, OutcomeStatus, Verdict, command::Action, event::Body},
};

use crate::{
    deciding::{activate, one, replayed, rule, with_tool},
    facts::{intent, outcome},
    world::*,
};

#[test]
fn failing_rule_stops_what_a_match_would_and_contains_nothing() {
    let overflows =
        "context.tool == \"pay\" && context.session_calls * 9223372036854775807 * 2 > 0";
    let cases = [
        (7, "deny", "", Verdict::Deny),
        (7, "revoke_session", "", Verdict::Deny),
        (7, "require_approval", "", Verdict::RequireApproval),
        (7, "alert", "", Verdict::Allow),
        (7, "deny", "@on_error(\"alert\") ", Verdict::Allow),
        (7, "deny", "@mode(\"observe\") ", Verdict::Allow),
        (6, "deny", "", Verdict::Allow),
    ];
    for (version, consequence, annotation, verdict) in cases {
        let (mut world, mut collector) = World::under(version);
        let text = annotation.to_owned() + &rule("failing", consequence, overflows);
        activate(&mut world, &text).unwrap();

        let receipt = one(&mut world, &mut collector, with_tool("s", "pay"));
        assert_eq!(receipt.verdict(), verdict, "{version} {text}");
        let next = one(&mut world, &mut collector, with_tool("s", "read"));
        assert_eq!(next.verdict(), Verdict::Allow, "{version} {text}");
        replayed(&world);
    }
}

#[test]
fn unknown_purpose_is_denied_once_some_are_declared_and_feeds_no_counter() {
    let (mut world, mut collector) = World::under(7);
    let is_unknown = "context has purpose_unknown && context.purpose_unknown";
    let rules = rule("unknown", "deny", is_unknown)
        + &rule("denied-before", "step_up", "context.session_denied > 0");
    activate(&mut world, &rules).unwrap();
    let mut ask = |world: &mut World, session: &str, purpose: &str| {
        let mut call = with_tool(session, "read");
        call.attribution.as_mut().unwrap().purpose_id = purpose.to_owned();
        one(world, &mut collector, call).verdict()
    };
    let declare = |world: &mut World, tenant: &str, purpose: &str| {
        let declared = v1::DeclarePurpose {
            tenant_id: tenant.to_owned(),
            purpose_id: purpose.to_owned(),
            ..Default::default()
        };
        world
            .command(&[ALICE], Action::DeclarePurpose(declared))
            .unwrap();
    };

    declare(&mut world, "other", "support");
    assert_eq!(ask(&mut world, "early", "suport"), Verdict::Allow);

    declare(&mut world, TENANT, "support");
    assert_eq!(ask(&mut world, "right", "support"), Verdict::Allow);
    assert_eq!(ask(&mut world, "none", ""), Verdict::Allow);
    assert_eq!(ask(&mut world, "wrong", "suport"), Verdict::Deny);
    assert_eq!(ask(&mut world, "wrong", ""), Verdict::Deny);

    declare(&mut world, TENANT, "suport");
    assert_eq!(ask(&mut world, "wrong", "suport"), Verdict::Allow);
}

#[test]
fn uncounted_records_hold_that_tool_under_a_limit() {
    let limit = rule("bulk", "revoke_session", "context.session_records > 100");
    let unrelated = rule("no-drop", "deny", "context.tool == \"drop\"");
    let cases = [
        (&limit, OutcomeStatus::Succeeded, Verdict::RequireApproval),
        (&limit, OutcomeStatus::Failed, Verdict::Allow),
        (&unrelated, OutcomeStatus::Succeeded, Verdict::Allow),
    ];
    for (text, status, verdict) in cases {
        let (mut world, mut collector) = World::under(7);
        activate(&mut world, text).unwrap();

        let search = intent("s", 1, "search", Vec::new());
        let mut uncounted = outcome(&search, status);
        if let Some(Body::ActionOutcome(it)) = &mut uncounted.body {
            it.accesses.push(v1::DataAccess {
                resource: Some(v1::Resource {
                    uri: UNKNOWN_RECORDS.to_owned(),
                    ..Default::default()
                }),
                verb: v1::ActionVerb::ResourceRead.into(),
                ..Default::default()
            });
        }
        collector
            .append(&mut world, vec![search, uncounted])
            .unwrap();
        world.reopen();

        let mut ask = |session, id, tool| {
            let call = intent(session, id, tool, Vec::new());
            one(&mut world, &mut collector, call)
        };
        let again = ask("s", 2, "search");
        assert_eq!(again.verdict(), verdict, "{text} {status:?}");
        assert_eq!(
            rules(&again).contains(&RECORDS_UNKNOWN),
            verdict != Verdict::Allow
        );
        assert_eq!(ask("s", 3, "note").verdict(), Verdict::Allow);
        assert_eq!(ask("other", 4, "search").verdict(), Verdict::Allow);
    }
}

#[test]
fn unreadable_call_is_denied_unless_it_is_held_or_rules_only_observe() {
    let other = rule("other", "deny", "context.tool == \"drop\"");
    let observing = format!("@mode(\"observe\") {other}");
    let holding = rule("hold", "require_approval", "context.tool == \"pay\"");
    let limited = holding.clone() + &rule("limit", "deny", "context.amount > 500");
    let cases = [
        (7, None, Verdict::Deny),
        (7, Some(&limited), Verdict::Deny),
        (6, Some(&limited), Verdict::RequireApproval),
        (7, Some(&other), Verdict::Deny),
        (7, Some(&holding), Verdict::RequireApproval),
        (7, Some(&observing), Verdict::Allow),
        (6, Some(&other), Verdict::Allow),
    ];
    for (version, rules, verdict) in cases {
        let (mut world, mut collector) = World::under(version);
        if let Some(rules) = rules {
            activate(&mut world, rules).unwrap();
        }

        let mut call = with_tool("s", "pay");
        let Some(Body::ActionIntent(intent)) = &mut call.body else {
            unreachable!()
        };
        intent.verb = v1::ActionVerb::Payment.into();
        intent.resources.push(v1::Resource {
            uri: "unreadable:arguments.amount".to_owned(),
            tags: vec!["unreadable".to_owned()],
            ..Default::default()
        });
        let receipt = one(&mut world, &mut collector, call);
        assert_eq!(receipt.verdict(), verdict, "{version} {rules:?}");
        assert_eq!(
            is_among(UNREADABLE_CALL, &receipt.findings),
            verdict == Verdict::Deny && rules != Some(&limited)
        );
        replayed(&world);
    }
}
