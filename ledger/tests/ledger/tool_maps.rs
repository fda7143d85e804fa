//! The ledger allows only calls that the tool maps in force have read.

use proofline_ledger::{BundleFile, pack_bundle, tool_maps_digest};
use proofline_proto::{
    built_in::NOT_READ_BY_TOOL_MAPS,
    v1::{self, RejectionReason, RequestKind, Verdict, command::Action},
};

use crate::{
    deciding::{activation, one, replayed, rule, with_tool},
    world::*,
};

/// Activates a map, and a rule that stops everything after one denial. Returns the maps' digest.
fn activate_map(world: &mut World, map: &str) -> Vec<u8> {
    let rules = rule("no-drop", "deny", "context.tool == \"drop\"")
        + &rule("denied-before", "deny", "context.session_denied > 0");
    let file = |name: &str, tool_maps: &[&str], text: &str| BundleFile {
        name: name.to_owned(),
        tool_maps: tool_maps.iter().map(|&it| it.to_owned()).collect(),
        text: text.to_owned(),
    };
    let files = [
        file("shop.toml", &["shop"], map),
        file("rules.cedar", &[], &rules),
    ];

    let bundle = pack_bundle(&files).unwrap();
    let digest = tool_maps_digest(&bundle).to_vec();
    let action = Action::ActivateRules(v1::ActivateRules {
        bundle: Some(bundle),
        ..activation("")
    });
    world.command(&[ALICE, BOB], action).unwrap();
    digest
}

fn read_by(digest: &[u8], tool: &str) -> v1::Event {
    v1::Event {
        tool_maps_digest: digest.to_vec(),
        ..with_tool("s", tool)
    }
}

fn requested(kind: RequestKind, event: v1::Event) -> v1::Event {
    let request = v1::CallerRequest {
        kind: kind.into(),
        key: vec![kind as u8; 16],
        fingerprint: vec![2; 32],
        received_unix_ns: START_NS,
        kept_s: 3_600,
    };
    v1::Event {
        request: Some(Box::new(request)),
        ..event
    }
}

#[test]
fn stale_proposal_is_sent_back_and_counts_as_no_denial() {
    let (mut world, mut collector) = World::under(7);
    let old = activate_map(&mut world, "[tool.old]");
    let new = activate_map(&mut world, "[tool.new]");
    world.reopen();

    let unnamed = requested(RequestKind::Call, read_by(&[], "read"));
    for stale in [read_by(&old, "read"), read_by(&old, "drop"), unnamed] {
        let receipt = one(&mut world, &mut collector, stale);
        assert_eq!(receipt.rejection(), RejectionReason::StaleToolMaps);
        let entry = world.entry(world.entries().len() as u64 - 1);
        assert!(matches!(entry.body, Some(v1::entry_core::Body::Rejection(it)) if !it.is_gap()));
    }

    let current = one(&mut world, &mut collector, read_by(&new, "read"));
    assert_eq!(current.verdict(), Verdict::Allow, "{current:?}");
    replayed(&world);
}

#[test]
fn intent_without_a_digest_is_recorded_and_never_allowed() {
    let (mut world, mut collector) = World::under(7);
    activate_map(&mut world, "[tool.read]");

    let unread = one(&mut world, &mut collector, read_by(&[], "read"));
    assert_eq!(
        (unread.rejection(), unread.verdict()),
        (RejectionReason::Unspecified, Verdict::Unspecified)
    );
    assert!(rules(&unread).contains(&NOT_READ_BY_TOOL_MAPS));

    let stopped = one(&mut world, &mut collector, read_by(&[], "drop"));
    assert_eq!(stopped.verdict(), Verdict::Deny);
}

#[test]
fn repeats_and_calls_that_ran_need_no_current_digest() {
    let (mut world, mut collector) = World::under(7);
    let old = activate_map(&mut world, "[tool.old]");
    let call = requested(RequestKind::Call, read_by(&old, "read"));
    let first = one(&mut world, &mut collector, call.clone());
    assert_eq!(first.verdict(), Verdict::Allow);
    activate_map(&mut world, "[tool.new]");

    let unasked = v1::Event {
        unasked: true,
        ..read_by(&old, "read")
    };
    let in_outage = requested(RequestKind::FailOpenCall, read_by(&old, "read"));
    for event in [call, unasked, in_outage] {
        let receipt = one(&mut world, &mut collector, event);
        assert_ne!(receipt.rejection(), RejectionReason::StaleToolMaps);
        assert!(!rules(&receipt).contains(&NOT_READ_BY_TOOL_MAPS));
    }
}

#[test]
fn exemption_outlasts_a_registration_until_it_is_ended() {
    let (mut world, mut collector) = World::under(7);
    activate_map(&mut world, "[tool.read]");

    for (exempt, verdict) in [(true, Verdict::Allow), (false, Verdict::Unspecified)] {
        let action = Action::SetMapExemption(v1::SetMapExemption {
            tenant_id: TENANT.to_owned(),
            collector_id: "gateway-1".to_owned(),
            exempt,
            reason: "a test".to_owned(),
        });
        assert!(world.command(&[RESPONDER], action.clone()).is_err());
        world.command(&[ALICE], action).unwrap();
        world.command(&[ALICE], collector.registration()).unwrap();

        let receipt = one(&mut world, &mut collector, read_by(&[], "read"));
        assert_eq!(receipt.verdict(), verdict);
    }
    replayed(&world);
}

#[test]
fn ledger_without_maps_or_below_version_7_needs_no_digest() {
    let (mut older, collector_of_older) = World::under(6);
    activate_map(&mut older, "[tool.read]");

    for (mut world, mut collector) in [(older, collector_of_older), World::under(7)] {
        let call = requested(RequestKind::Call, read_by(&[], "read"));
        assert_eq!(
            one(&mut world, &mut collector, call).verdict(),
            Verdict::Allow
        );
    }
}
