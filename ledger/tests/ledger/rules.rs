//! Validation of rule sets, and its error messages.

use std::collections::BTreeSet;

use proofline_ledger::{
    RuleSet,
    limits::{APPLY_VERSION, RULES_MAX},
};
use prost_reflect::{DescriptorPool, Kind};

use crate::deciding::{activate, alert, findings, one, rule};
use crate::world::{World, event};

fn problems(text: &str) -> String {
    let problems = RuleSet::parse(text).unwrap_err();
    problems
        .iter()
        .map(|problem| format!("{problem}\n"))
        .collect()
}

#[test]
fn errors_name_their_location() {
    let text = r#"
// A rule with three faults.
@id("built-in/mine") @containment("explode") @colour("red")
forbid(principal, action, resource) when { context.hour < 6 };

@id("a") @containment("alert") @severity("low")
permit(principal, action, resource);

@id("b") @containment("alert") @severity("low")
forbid(principal, action, resource) when { "a; // b" == context.tool };
@id("b") @containment("alert") @severity("low") forbid(principal, action, resource) when { context.owned };
"#;
    assert_eq!(
        problems(text),
        "3:1: rule built-in/mine: `@colour` is not an annotation of rules; these are id, \
         containment, severity, on_error, asi, mode, description, with_identities, approver\n\
         3:1: rule built-in/mine: `@containment(\"explode\")` must be one of: alert, step_up, \
         require_approval, deny, suspend_session, revoke_session, revoke_credential, \
         quarantine_agent, block_server\n\
         3:1: rule built-in/mine: `@id` must be 1 to 64 letters, digits, `-`, `_` or `.`, and is \
         \"built-in/mine\"\n\
         3:1: rule built-in/mine: `@severity` is missing\n\
         6:1: rule a: a rule must be a `forbid`: what no rule forbids is allowed\n\
         11:1: rule b: another rule has this id\n"
    );
}

#[test]
fn unknown_schema_name_is_located() {
    let said = problems(&alert("late", "\n  context.hours < 6"));
    assert!(
        said.starts_with("2:")
            && said.contains("rule late")
            && said.contains("`hours`")
            && said.contains("hour"),
        "{said}"
    );
    let said = problems(&alert("late", "context.hour < \"six\""));
    assert!(
        said.contains("rule late") && said.contains("Long"),
        "{said}"
    );
    let action = "@id(\"x\") @containment(\"alert\") @severity(\"low\") forbid(principal, action \
                  == Action::\"tool_cal\", resource);";
    let said = problems(action);
    assert!(
        said.contains("tool_cal") && said.contains("tool_call"),
        "{said}"
    );
}

#[test]
fn syntax_error_is_located() {
    let said = problems("@id(\"a\")\nforbid(principal, action, resource) when { context.hour < };");
    assert!(said.starts_with("2:"), "{said}");
}

#[test]
fn rule_sets_over_the_limits_are_refused() {
    let deep = (0..40).fold("context.owned".to_owned(), |inner, _| {
        format!("if {inner} then true else false")
    });
    assert!(problems(&alert("deep", &deep)).contains("nest"));
    let hostile = format!("{}context.owned{}", "(".repeat(20_000), ")".repeat(20_000));
    assert!(!problems(&alert("hostile", &hostile)).is_empty());
    for chain in [
        "!",
        "-",
        "context.owned || ",
        "context.owned && ",
        "if true then true else ",
        "1 + ",
        "1 < ",
    ] {
        for most in [3_900, 40_000] {
            let chained = format!("{}context.owned", chain.repeat(most / chain.len()));
            assert!(!problems(&alert("chained", &chained)).is_empty(), "{chain}");
        }
    }
    for member in [".owned", "[\"owned\"]", ".contains(1)", ".isEmpty()"] {
        assert!(
            !problems(&alert(
                "members",
                &format!("context{}", member.repeat(3_900 / member.len()))
            ))
            .is_empty(),
            "{member}"
        );
    }
    let many: String = (0..=RULES_MAX)
        .map(|number| alert(&format!("r{number}"), "context.owned"))
        .collect();
    assert!(RuleSet::parse(&many).is_ok());
    assert!(
        RuleSet::parse_under(&many, 2).unwrap_err()[0]
            .to_string()
            .contains("the set has 201 rules, and the limit is 200")
    );
    let long = format!("// {}\n", "x".repeat(1 << 20));
    assert!(problems(&long).contains("the limit"));
    assert!(
        problems(
            "@id(\"t\") @containment(\"alert\") @severity(\"low\") forbid(principal == \
             ?principal, action, resource);"
        )
        .contains("templates")
    );
}

#[test]
fn deny_all_rule_set_is_detected() {
    assert!(
        RuleSet::parse(&rule("all", "deny", "true"))
            .unwrap()
            .denies_everything()
    );
    assert!(
        RuleSet::parse(&rule("all", "quarantine_agent", "context.hour < 24"))
            .unwrap()
            .denies_everything()
    );
    assert!(
        !RuleSet::parse(&rule("all", "alert", "true"))
            .unwrap()
            .denies_everything()
    );
    assert!(
        !RuleSet::parse(&rule("night", "deny", "context.hour < 6"))
            .unwrap()
            .denies_everything()
    );
    let calls = "@id(\"calls\") @containment(\"deny\") @severity(\"low\") forbid(principal, \
                 action == Action::\"tool_call\", resource);";
    assert!(!RuleSet::parse(calls).unwrap().denies_everything());
}

#[test]
fn rules_are_indexed_by_action() {
    let text = "@id(\"a\") @containment(\"alert\") @severity(\"low\") forbid(principal, action in Action::\"intent\", resource);
        @id(\"b\") @containment(\"alert\") @severity(\"low\") forbid(principal, action == Action::\"payment\", resource);
        @id(\"c\") @containment(\"alert\") @severity(\"low\") forbid(principal, action in [Action::\"heartbeat\", Action::\"report\"], resource);";
    let rules = RuleSet::parse(text).unwrap();
    assert_eq!(rules.rules_of("payment"), BTreeSet::from(["a", "b"]));
    assert_eq!(rules.rules_of("tool_call"), BTreeSet::from(["a"]));
    assert_eq!(rules.rules_of("data_access"), BTreeSet::from(["c"]));
}

#[test]
fn every_fact_is_a_typed_attribute() {
    let pool = DescriptorPool::decode(proofline_proto::DESCRIPTORS).unwrap();
    let facts = pool.get_message_by_name("proofline.v1.Facts").unwrap();
    for field in facts.fields() {
        let kind = match field.kind() {
            Kind::String if field.is_list() => "Set<String>",
            Kind::String => "String",
            Kind::Bool => "Bool",
            Kind::Uint64 => "Long",
            other => panic!("{} is {other:?}", field.name()),
        };
        let line = format!(
            "  {}{}: {kind},\n",
            field.name(),
            if field.supports_presence() { "?" } else { "" }
        );
        assert!(RuleSet::schema().contains(&line), "the schema lacks {line}");
    }
    let attributes = RuleSet::schema()
        .lines()
        .filter(|line| line.starts_with("  "))
        .count();
    let read_from_the_event = 5;
    assert_eq!(attributes, facts.fields().count() + read_from_the_event);
}

#[test]
fn mistake_is_reported_once_with_its_remedy() {
    for (condition, version, remedy) in [
        ("context.arguments.amount > 1", 5, "tool map"),
        ("context.ammount > 1", 5, "`amount`"),
        ("context.person_verified", 4, "cluster upgrade"),
        ("context.verified_workload == \"a\"", 5, "cluster upgrade"),
    ] {
        let found = RuleSet::parse_under(&alert("mine", condition), version).unwrap_err();
        assert!(
            found.len() == 1 && found[0].to_string().contains(remedy),
            "{found:?}"
        );
    }
}

#[test]
fn rule_of_an_older_log_still_finds_no_person() {
    let set =
        RuleSet::parse_activated(&alert("mine", "if context has person then true else false"))
            .unwrap();
    let facts = |person: &str| proofline_proto::v1::Facts {
        action: "tool_call".to_owned(),
        person: person.to_owned(),
        ..Default::default()
    };
    assert_eq!(
        ["", "00u1"].map(|person| set.evaluate(&facts(person)).len()),
        [0, 1]
    );
}

/// Release 0.7.0 took the syntax of Cedar 4.7 under every version, so any stored log may have it.
#[test]
fn range_of_several_networks_is_accepted_under_every_version() {
    let condition = r#"ip("10.1.2.3").isInRange(ip("192.168.0.0/16"), ip("10.0.0.0/8"))"#;
    for version in 1..=APPLY_VERSION {
        let (mut world, mut collector) = World::with_collector();
        if version > 1 {
            world.raise(version);
        }

        activate(&mut world, &alert("inside", condition)).unwrap();
        let receipt = one(&mut world, &mut collector, event("run-1", "agent-1"));
        assert_eq!(findings(&receipt), ["inside"], "version {version}");
    }
}
