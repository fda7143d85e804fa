//! Exceptions in entries of their own tenant.

use proofline_ledger::{Refusal, RuleSet};
use proofline_proto::v1::{self, Verdict, command::Action, event::Body};

use crate::{
    deciding::{activate, replayed, rule, with_tool},
    succession,
    world::*,
};

fn shared_rule() -> String {
    rule(
        "ask",
        "require_approval",
        r#"context.tags.contains("ask-first")"#,
    )
}

fn exception(name: &str, tenant: &str) -> String {
    format!(
        "@id(\"exception/{name}\") @risk(\"npm publish\") @tenant(\"{tenant}\") \
         @expires(\"2030-01-01\")\npermit(principal, action, resource);"
    )
}

pub fn activate_own(world: &mut World, tenant: &str, text: &str) -> Result<u64, Refusal> {
    let action = Action::ActivateExceptions(v1::ActivateExceptions {
        tenant_id: tenant.to_owned(),
        exceptions: text.to_owned(),
        simulation_digest: vec![5; 32],
        reason: "a test".to_owned(),
        bundle: None,
    });
    world.command(&[ALICE, BOB], action)
}

/// Returns the decision on a call that the exceptions here cover.
fn publish(world: &mut World, collector: &mut Collector) -> v1::Decision {
    let mut call = with_tool(&format!("s-{}", world.ledger.tree_size().0), "Bash");
    let Some(Body::ActionIntent(intent)) = &mut call.body else {
        unreachable!()
    };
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
    let index = collector.append(world, vec![call]).unwrap().first_index;
    world.entry(index).decision.unwrap()
}

#[test]
fn tenants_exceptions_change_no_other_tenants_decision() {
    let (mut world, mut collector) = World::under(7);
    activate(&mut world, &shared_rule()).unwrap();
    let before = publish(&mut world, &mut collector);
    assert_eq!(before.verdict(), Verdict::RequireApproval);

    activate_own(&mut world, "other", &exception("theirs", "other")).unwrap();
    let after = publish(&mut world, &mut collector);
    assert_eq!(after.verdict(), Verdict::RequireApproval);
    assert_eq!(after.rule_set_digest, before.rule_set_digest);
    assert_eq!(after.exceptions_digest, b"");
}

#[test]
fn exceptions_last_until_their_tenant_replaces_them() {
    let (mut world, mut collector) = World::under(7);
    activate(&mut world, &shared_rule()).unwrap();
    let own = exception("ours", TENANT);
    activate_own(&mut world, TENANT, &own).unwrap();

    let digest = RuleSet::parse(&own).unwrap().digest().0;
    let assert_covered = |world: &mut World, collector: &mut Collector| {
        let decision = publish(world, collector);
        assert_eq!(decision.verdict(), Verdict::Allow);
        assert_eq!(decision.exceptions_digest, digest);
    };
    assert_covered(&mut world, &mut collector);

    activate_own(&mut world, "other", "").unwrap();
    activate(&mut world, &(shared_rule() + "// revised")).unwrap();
    assert_covered(&mut world, &mut collector);
    replayed(&world);

    succession::change(&mut world, &mut collector);
    world = world.through_snapshot();
    assert_covered(&mut world, &mut collector);

    activate_own(&mut world, TENANT, "").unwrap();
    let decision = publish(&mut world, &mut collector);
    assert_eq!(decision.verdict(), Verdict::RequireApproval);
}

#[test]
fn exceptions_of_version_6_apply_until_the_next_activation() {
    let (mut world, mut collector) = World::under(6);
    let mixed = shared_rule() + &exception("ours", TENANT);
    activate(&mut world, &mixed).unwrap();
    assert!(activate_own(&mut world, TENANT, "").is_err());

    world.raise(7);
    let decision = publish(&mut world, &mut collector);
    assert_eq!(decision.verdict(), Verdict::Allow);
    assert!(matches!(
        activate(&mut world, &mixed),
        Err(Refusal::Malformed(_))
    ));
    replayed(&world);
}

#[test]
fn entry_of_a_tenant_holds_only_its_own_exceptions() {
    let (mut world, _) = World::under(7);
    activate(&mut world, &shared_rule()).unwrap();
    activate_own(&mut world, "other", &exception("taken", "other")).unwrap();

    let wrong = [
        (TENANT, exception("theirs", "other")),
        (TENANT, rule("all", "deny", "true")),
        (TENANT, exception("taken", TENANT)),
        ("*", String::new()),
    ];
    for (tenant, text) in wrong {
        assert!(activate_own(&mut world, tenant, &text).is_err(), "{text}");
    }
}

#[test]
fn split_moves_each_exception_with_its_comments() {
    let ours = format!("// ticket 7\n{} // until the audit", exception("a", TENANT));
    let theirs = exception("b", "other");
    let text = format!("{ours}\n\n// ours\n{}{theirs}\n", shared_rule());

    let (shared, tenants) = RuleSet::parse(&text).unwrap().split_exceptions();
    assert_eq!(shared.trim(), format!("// ours\n{}", shared_rule()).trim());
    assert_eq!(tenants[TENANT].trim(), ours);
    assert_eq!(tenants["other"].trim(), theirs);
}
