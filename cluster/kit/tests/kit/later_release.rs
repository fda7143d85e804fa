//! An unknown field or kind does not excuse a forged entry. The suite `later-release` has the entries
//! that a log really holds.

use std::fs;

use proofline_cluster::TENANT;
use proofline_kit::{Kit, expect, prelude::*};
use proofline_proto::v1;
use prost::Message as _;

/// Field 99 with the value 1, and an empty message as field 98.
const FIELD: &[u8] = &[0x98, 0x06, 0x01];
const KIND: &[u8] = &[0x92, 0x06, 0x00];

/// Adds a field to an entry's core, and for `KIND` removes its body.
fn invent(exact: &[u8], added: &[u8]) -> Vec<u8> {
    let mut entry = v1::Entry::decode(exact).unwrap();
    let mut core = v1::EntryCore::decode(entry.core).unwrap();
    core.body.take_if(|_| added == KIND);
    entry.core = [&core.encode_to_vec(), added].concat().into();
    entry.encode_to_vec()
}

#[tokio::test]
async fn forged_member_of_a_session_is_proven_wrong() {
    let kit = Kit::start();
    let mut collector = kit.collector("gateway").await;
    let events = Vec::from_iter((0..3).map(|_| proofline_kit::inputs::event("run")));
    let mut node = kit.ingest(0, "gateway");
    node.append(collector.sign(events)).await.unwrap();

    let prove = |options: &str, file: &str| {
        let line = format!("evidence prove --tenant {TENANT} --session run {options}--out {file}");
        expect(&kit.typed("auditor", &line), 0, "");
        fs::read(kit.path(file)).unwrap()
    };
    let whole = prove("", "run.session-evidence");
    let single = prove("--position 0 ", "one.session-proof");

    for added in [FIELD, KIND] {
        let mut evidence = v1::SessionEvidence::decode(&*whole).unwrap();
        evidence.members[0].entry = invent(&evidence.members[0].entry, added);
        let mut proof = v1::SessionProof::decode(&*single).unwrap();
        proof.entry = invent(&proof.entry, added);

        for (name, forged) in [
            ("forged.session-evidence", evidence.encode_to_vec()),
            ("forged.session-proof", proof.encode_to_vec()),
        ] {
            fs::write(kit.path(name), forged).unwrap();
            expect(
                &kit.typed("auditor", &format!("evidence verify {name}")),
                3,
                "root",
            );
        }
    }
}
