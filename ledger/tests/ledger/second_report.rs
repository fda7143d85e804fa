//! A second report of a call under apply version 3.

use proofline_proto::v1::{self, Verdict, command::Action, event::Body};

use crate::{
    deciding::{activate, rule},
    world::*,
};

fn report(
    protocol: &str,
    change: impl FnOnce(&mut v1::ActionIntent, &mut v1::Resource),
) -> v1::Event {
    let mut resource = v1::Resource {
        uri: "channel:sales".to_owned(),
        tags: vec!["known".to_owned()],
        classification: v1::Classification::Internal.into(),
        environment: v1::Environment::Staging.into(),
        ..Default::default()
    };
    let mut intent = v1::ActionIntent {
        verb: v1::ActionVerb::MessageSend.into(),
        egress: v1::Egress::Internal.into(),
        tool: Some(v1::Tool {
            name: "send".to_owned(),
            call_id: "c1".to_owned(),
            ..Default::default()
        }),
        action_digest: vec![1; 32],
        ..Default::default()
    };
    change(&mut intent, &mut resource);
    intent.resources.push(resource);
    let correlation = Some(v1::Correlation {
        protocol: protocol.to_owned(),
        ..Default::default()
    });
    v1::Event {
        correlation,
        body: Some(Body::ActionIntent(intent)),
        ..event("s", "agent")
    }
}

/// Returns the verdict on a report that follows an allowed one, and whether it counts as the same
/// call.
fn after_allow(second: v1::Event) -> (Verdict, bool) {
    let (mut world, mut collector) = World::with_collector();
    world
        .command(
            &[ALICE, BOB],
            Action::RaiseApplyVersion(v1::RaiseApplyVersion {
                to: 3,
                reason: String::new(),
            }),
        )
        .unwrap();
    let strict = r#"context.tags.contains("destroys") || context.classification > 2 || context.environment == "production" ||
        context.egress || context.credential_expired"#;
    activate(&mut world, &rule("strict", "deny", strict)).unwrap();
    let receipt = collector
        .append(&mut world, vec![report("hook", |_, _| ()), second])
        .unwrap();
    assert_eq!(receipt.events[0].verdict(), Verdict::Allow);
    (
        receipt.events[1].verdict(),
        world
            .entry(receipt.first_index + 1)
            .decision
            .unwrap()
            .same_call_as
            != 0,
    )
}

#[test]
fn stricter_report_is_judged_again() {
    for protocol in ["mcp", "otlp"] {
        for stricter in [
            report(protocol, |_, resource| {
                resource.tags.push("destroys".to_owned())
            }),
            report(protocol, |_, resource| {
                resource.classification = v1::Classification::Restricted.into()
            }),
            report(protocol, |_, resource| {
                resource.environment = v1::Environment::Production.into()
            }),
            report(protocol, |intent, _| {
                intent.egress = v1::Egress::Unspecified.into()
            }),
        ] {
            assert_eq!(
                after_allow(stricter.clone()),
                (Verdict::Deny, false),
                "{stricter:?}"
            );
        }
    }
}

#[test]
fn equal_or_weaker_report_counts_once() {
    let weaker = |_: &mut v1::ActionIntent, it: &mut v1::Resource| {
        *it = v1::Resource {
            uri: it.uri.clone(),
            ..Default::default()
        }
    };
    for second in [
        report("mcp", |_, _| ()),
        report("mcp", weaker),
        report("otlp", weaker),
    ] {
        assert_eq!(after_allow(second), (Verdict::Allow, true));
    }
}

#[test]
fn allow_is_not_reused_if_a_new_rule_matches() {
    let mut second = report("mcp", |_, _| ());
    second.attribution.as_mut().unwrap().credential = Some(v1::Credential {
        credential_id: "token".to_owned(),
        not_after_unix_ns: 1,
        ..Default::default()
    });
    assert_eq!(after_allow(second), (Verdict::Deny, true));
}
