//! The WebAssembly interface for `page.js`, which copies each file into a slot, runs the verifier,
//! and reads one JSON document.
#![expect(
    unsafe_code,
    reason = "the functions are exported by name; there is no unsafe block"
)]

use std::{cell::RefCell, collections::BTreeMap};

use proofline_text::text_file::{read_lines_from, restore_text};
use proofline_verifier::{
    ConsistencyProof, FileReport, HeldCheckpoint, HtmlReport, Integrity, Policy, TimestampRoots,
    escape, verify_cose_receipt,
};
use serde_json::{Value, json};

// In the order of `SLOTS` in `page.js`.
const EVIDENCE: u32 = 0;
const POLICY: u32 = 1;
const CHECKPOINT: u32 = 2;
const CONSISTENCY_PROOF: u32 = 3;
const ENTRY: u32 = 4;
const TIMESTAMP_ROOTS: u32 = 5;
const NAME: u32 = 6;

thread_local! {
    static SLOTS: RefCell<BTreeMap<u32, Vec<u8>>> = RefCell::default();
    static ANSWER: RefCell<String> = RefCell::default();
}

/// Allocates a buffer for a file and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn slot(number: u32, length: usize) -> *mut u8 {
    SLOTS.with_borrow_mut(|slots| {
        let bytes = slots.entry(number).or_default();
        bytes.resize(length, 0);
        bytes.as_mut_ptr()
    })
}

/// Verifies the files in the slots and returns the length of the JSON result.
#[unsafe(no_mangle)]
pub extern "C" fn verify() -> usize {
    ANSWER.set(
        check(SLOTS.take())
            .unwrap_or_else(|error| json!({ "error": escape(&error) }))
            .to_string(),
    );
    ANSWER.with_borrow(String::len)
}

/// Returns the address of the JSON result.
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> *const u8 {
    ANSWER.with_borrow(|text| text.as_ptr())
}

fn check(mut slots: BTreeMap<u32, Vec<u8>>) -> Result<Value, String> {
    let mut take = |number| slots.remove(&number);
    let policy =
        read_lines_from(&take(POLICY).unwrap_or_default()[..]).map_err(|error| error.to_string());
    let policy = policy
        .and_then(|text| Policy::parse(&text).map_err(|error| error.to_string()))
        .map_err(|error| format!("The policy cannot be read: {error}"))?;

    let roots = take(TIMESTAMP_ROOTS)
        .map(restore_text)
        .map(|file| TimestampRoots::parse(&file))
        .transpose();
    let roots = roots.map_err(|error| format!("The timestamp roots cannot be read: {error}"))?;
    let policy = policy.with_timestamp_roots(roots.unwrap_or_default());

    let proof = take(CONSISTENCY_PROOF)
        .map(restore_text)
        .map(|text| ConsistencyProof::parse(&text))
        .transpose();
    let proof = proof.map_err(|error| format!("The consistency proof cannot be read: {error}"))?;
    let held = match (take(CHECKPOINT).map(restore_text), proof) {
        (None, Some(_)) => {
            return Err("A consistency proof needs the checkpoint that you kept.".to_owned());
        }
        (checkpoint, proof) => checkpoint.map(|file| HeldCheckpoint {
            checkpoint: proofline_verifier::checkpoint_in(&file).unwrap_or(file),
            proof,
        }),
    };

    let file = String::from_utf8_lossy(&take(NAME).unwrap_or_default()).into_owned();
    let evidence = take(EVIDENCE).map(restore_text).unwrap_or_default();

    let mut page = HtmlReport::default();
    let report = match take(ENTRY) {
        Some(entry) => verify_cose_receipt(&evidence, Some(&entry), &policy, held.as_ref()),
        None => page.verify(&file, &evidence, &policy, held.as_ref()),
    };

    let verdict = match report.integrity() {
        Integrity::Verified => "Verified",
        Integrity::ProvenWrong => "Proven wrong",
        Integrity::Undecided => "Could not be decided",
    };
    let report = FileReport { file, report };
    Ok(
        json!({ "verdict": verdict, "report": report.to_json(), "text": report.to_string(), "html": page.body() }),
    )
}
