//! Which entries count as written by a later release.

use proofline_proto::{
    feature::Feature,
    v1::{self, command::Action, entry_core::Body},
};
use proofline_verifier::{LogEntry, Outcome, Refusal as _, Understood};
use prost::Message as _;

/// Field 99 with the value 1, and an empty message as field 98.
const FIELD: &[u8] = &[0x98, 0x06, 0x01];
const KIND: &[u8] = &[0x92, 0x06, 0x00];

fn entry(body: Option<Body>, verdict: i32, added: &[u8]) -> Vec<u8> {
    let decision = v1::Decision {
        verdict,
        ..Default::default()
    };
    let core = v1::EntryCore {
        decision: Some(decision),
        body,
        ..Default::default()
    };
    let entry = v1::Entry {
        core: [&core.encode_to_vec(), added].concat().into(),
        ..Default::default()
    };
    entry.encode_to_vec()
}

fn event(exact: &'static [u8]) -> Body {
    Body::Event(v1::RecordedEvent {
        at: None,
        event: exact.into(),
    })
}

fn command(exact: &[u8]) -> Body {
    Body::Command(v1::SignedCommand {
        command: exact.to_vec(),
        ..Default::default()
    })
}

fn raise(to: u32) -> Body {
    let raise = v1::RaiseApplyVersion {
        to,
        reason: String::new(),
    };
    let action = Some(Action::RaiseApplyVersion(raise));
    command(&v1::Command { action }.encode_to_vec())
}

#[test]
fn anything_unknown_is_of_a_later_release() {
    let newest = Feature::NEWEST_VERSION;
    LogEntry::parse(&entry(Some(event(&[])), 1, &[])).unwrap();
    LogEntry::parse(&entry(Some(raise(newest)), 0, &[])).unwrap();

    for (what, exact) in [
        ("field", entry(Some(event(&[])), 1, FIELD)),
        ("field of the event", entry(Some(event(FIELD)), 1, &[])),
        ("verdict", entry(Some(event(&[])), 99, &[])),
        ("command", entry(Some(command(KIND)), 0, &[])),
        ("version", entry(Some(raise(newest + 1)), 0, &[])),
    ] {
        let error = LogEntry::parse(&exact).unwrap_err();
        assert!(error.is_later_release(), "{what}: {error}");
        assert_eq!(error.outcome(), Outcome::NotChecked);
        assert_eq!(LogEntry::parse_known(&exact).unwrap().1, Understood::InPart);
    }

    let unknown_kind = LogEntry::parse_known(&entry(None, 0, KIND));
    assert!(unknown_kind.unwrap_err().is_later_release());
}

#[test]
fn malformed_entry_is_not_of_a_later_release() {
    let second_decision = [&[0x22, 0x02, 0x08, 0x02], FIELD].concat();
    for exact in [
        entry(None, 0, &[]),
        entry(Some(event(&[])), 1, &second_decision),
    ] {
        let error = LogEntry::parse_known(&exact).unwrap_err();
        assert!(!error.is_later_release(), "{error}");
    }
}
