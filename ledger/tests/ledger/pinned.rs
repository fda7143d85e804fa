//! A scenario's entries, rows and digests are pinned. A difference here would split a cluster
//! during an upgrade, and a log from its own replay.

use proofline_proto::v1;
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;
use v1::event::Body;

use crate::replays::{Script, step};
use crate::world::{ALICE, BOB, Collector, World, event, unattributed};

/// Steps of the story.
const STEPS: usize = 600;

/// Entries, root of the log and digest of the state.
fn left(world: &World) -> (u64, String, String) {
    let ledger = &world.ledger;
    (
        ledger.tree_size().0,
        hex(&ledger.log_root().0),
        hex(&ledger.state_digest().0),
    )
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Reads of a session whose tags, tools and purposes differ from event to event, and of none.
fn told(number: u8, session: Option<&str>) -> v1::Event {
    let resource = v1::Resource {
        uri: format!("db://{}/{number}", "prod".repeat(usize::from(number) * 9)),
        system: format!("system-{}", number % 3),
        tags: vec![format!("tag-{number}"), "untrusted".to_owned()],
        region: "eu".to_owned(),
        classification: i32::from(number % 5),
        ..Default::default()
    };
    let read = v1::DataAccess {
        resource: Some(resource),
        verb: v1::ActionVerb::ResourceRead.into(),
        records: 3,
        ..Default::default()
    };
    let mut event = if let Some(session) = session {
        event(session, "agent-1")
    } else {
        unattributed("")
    };
    if session.is_none() {
        event.session = None;
    }
    if let Some(attribution) = &mut event.attribution {
        attribution.purpose_id = format!("purpose-{number}");
        attribution.credential = session.map(|_| v1::Credential {
            credential_id: format!("credential-{}", number % 2),
            scopes: vec!["read".to_owned(), format!("scope-{number}")],
            audience: "api".to_owned(),
            ..Default::default()
        });
    }
    v1::Event {
        event_id: vec![number; 16],
        body: Some(Body::DataAccess(read)),
        ..event
    }
}

/// Tells the story under an apply version.
fn story(version: u32) -> (u64, String, String) {
    let steps = proptest::collection::vec(step(), STEPS)
        .new_tree(&mut TestRunner::deterministic())
        .unwrap()
        .current();
    let mut script = Script::new();
    if version > 1 {
        let raise = v1::RaiseApplyVersion {
            to: version,
            reason: String::new(),
        };
        script
            .world
            .command(&[ALICE, BOB], v1::command::Action::RaiseApplyVersion(raise))
            .unwrap();
    }
    steps.iter().for_each(|step| script.carry_out(step));
    let mut world = script.world;
    let mut collector = Collector::new("gateway-pinned", 77);
    world.command(&[ALICE], collector.registration()).unwrap();
    collector.open(&mut world).unwrap();
    // A name that is longer than keys that are built in place.
    let long = "s".repeat(250);
    for round in 0..4 {
        let events = [
            Some("told-1"),
            None,
            Some(long.as_str()),
            Some("told-2"),
            None,
        ];
        let events = events
            .into_iter()
            .enumerate()
            .map(|(place, session)| told(round * 5 + place as u8, session));
        let receipt = collector.append(&mut world, events.collect()).unwrap();
        assert!(
            receipt.events.iter().all(|event| event.rejection == 0),
            "{receipt:?}"
        );
    }
    left(&world)
}

// After changing the scenario, take these values from the previous commit. Any other change to them
// needs a new apply version.

#[test]
fn version_1_root_and_digest_are_unchanged() {
    let root = "9aa33ab477557931ba2fea6c308efd32c3135d09ebb08762330daec17981f8c9";
    let digest = "c80015a56512b1dfea9eeeb3b6555cbddc8efa1effab4f9e7c0f77b02f537b23";
    assert_eq!(story(1), (529, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_2_root_and_digest_are_unchanged() {
    let root = "e4cd88795fffbedcce97d0410893dd5d71aafb130ed0ac4d166de00e2e30ec73";
    let digest = "8999f2287d2620103561c4d97bba9398cbd94e2d3c147fd0f6d8d665300ffed3";
    assert_eq!(story(2), (526, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_3_root_and_digest_are_unchanged() {
    let root = "c051cf74858e8095fe20cbc70099550fc471e0142dd76997bb4ad582f9fc86c3";
    let digest = "e4672337b2ceeffd81269e6382d047bba6257d14bec05aafd469aa50a86f710e";
    assert_eq!(story(3), (527, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_4_root_and_digest_are_unchanged() {
    let root = "0388b57de0234dc166e9492a6a28f9ba21e8fbc4367541f7fc6c47f7bff1465e";
    let digest = "9e37e8fff6c832dbf0877b61dbffa1e8d5a07a863d3c1f6283ffdaa8d4b88b2a";
    assert_eq!(story(4), (527, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_5_root_and_digest_are_unchanged() {
    let root = "3be592784dde6d1eb391014b8b4ac36c951802d14ceab9f41804be794b08393f";
    let digest = "e43b59c682b01e7556f4aa9c5ba66cbf00db21f52ccb28ee09baecb030246a7f";
    assert_eq!(story(5), (527, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_6_root_and_digest_are_unchanged() {
    let root = "523da542926a72e8662984aa4802e41fc7e5e396d607eaccf8c46132c15a85f4";
    let digest = "4e11dd0ebc2461ed8ddc4db275174521e4bf8170156f5d1395a09e5c1bd25c23";
    assert_eq!(story(6), (527, root.to_owned(), digest.to_owned()));
}

#[test]
fn version_7_root_and_digest_are_unchanged() {
    let root = "09f434f4d3420d37006056afdaad1be6caaec74f153d4bf55e16aab8bda0a024";
    let digest = "411966f6e9e0ea1c77e26f674f7b09288663fb3ed52d8147549556530b6ccf6a";
    assert_eq!(story(7), (521, root.to_owned(), digest.to_owned()));
}
