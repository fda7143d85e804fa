//! A table of calls with a limit reads only the end of the log, and has the first rows of the whole one.

use std::cell::Cell;

use proofline_cluster::spiffe;
use proofline_kit::{Kit, expect, inputs::RULES, prelude::*};
use proofline_testing::quick_or_full;
use proofline_util::clock::now_unix_ns;
use proofline_verifier::format_rfc3339;
use proptest::{collection::vec, prelude::*, test_runner::TestRunner};
use serde_json::{Value, json};

const STEPS: usize = 900;

/// Returns the events of a step. Its call may repeat an earlier one, be reported late, or end much later.
fn events(number: usize, [session, tool, age, delay]: [u8; 4]) -> Vec<(usize, Value)> {
    let tool = ["search", "search", "drop", "refund"][usize::from(tool % 4)];
    // These sessions have no blocked call, which would make a query read them whole.
    let tool = if session % 5 < 2 { "search" } else { tool };
    let id = format!("{number:032x}");
    // A call whose collector's clock is ahead happened at its commit.
    let ahead_s = [60, 60, 60, 0, -5_000][usize::from(age % 5)];
    let base = json!({
        "session": { "session_id": format!("s{}-{}", number / 120, session % 5) },
        "attribution": {
            "initiator": { "kind": "human", "subject": "ann" },
            "agent": { "agent_id": format!("agent-{}", session % 5 % 2) },
        },
    });

    let mut intent = base.clone();
    intent["event_id"] = id.clone().into();
    intent["observed_unix_ns"] = now_unix_ns()
        .saturating_add_signed(ahead_s * 1_000_000_000)
        .to_string()
        .into();
    intent["action_intent"] =
        json!({ "verb": "tool_call", "tool": { "name": tool }, "action_digest": "11".repeat(32) });
    let mut outcome = base;
    outcome["action_outcome"] =
        json!({ "intent_event_id": id, "status": "succeeded", "records": 1 });

    let ends_at = match delay % 8 {
        _ if tool != "search" && delay % 16 != 0 => None,
        0 => Some(number + usize::from(delay)),
        1 => Some(number.saturating_sub(usize::from(delay))),
        2 => None,
        _ => Some(number),
    };
    let outcome = ends_at.map(|step| (step, outcome));
    [(number, intent)].into_iter().chain(outcome).collect()
}

/// Returns how many of the limited tables have read less of the log than the whole one.
fn check(steps: Vec<[u8; 4]>) -> u32 {
    let kit = Kit::start();
    kit.activate(&[&kit.write("rules.cedar", RULES)]);
    let mut all = Vec::from_iter(
        steps
            .into_iter()
            .enumerate()
            .flat_map(|(number, it)| events(number, it)),
    );
    all.sort_by_key(|(step, _)| *step);
    let lines = Vec::from_iter(all.iter().map(|(_, event)| event.to_string()));

    kit.json(&["access", "keys", "generate", &kit.path("own.pem")]);
    let register = format!(
        "access collector register own --key own.pem --vantage self-reported --spiffe-id {} --tenant acme --signer {}",
        spiffe("admin"),
        kit.signer("alice")
    );
    let append = "event append events.jsonl --collector own --key own.pem --tenant acme";
    expect(&kit.typed("admin", &register), 0, "");
    for part in lines.chunks(lines.len() / 3 - 20) {
        kit.write("events.jsonl", &part.join("\n"));
        expect(&kit.typed("admin", append), 0, "");
    }

    let table = |options: &str| {
        let line = format!("log calls --tenant acme {options}");
        kit.json(&Vec::from_iter(line.split_whitespace()))
    };
    let mut short_reads = 0;
    for filter in [
        "",
        "--agent agent-1",
        "--verdict held",
        "--outcome succeeded",
        "--from 1h",
    ] {
        let whole = table(filter);
        let rows = whole["calls"].as_array().unwrap();
        for limit in [1, 12] {
            let newest = table(&format!("{filter} --limit {limit}"));
            assert_eq!(
                newest["calls"].as_array().unwrap(),
                &rows[..limit],
                "{filter}"
            );
            assert_eq!(
                newest["listed_since_unix_ns"],
                rows[limit - 1]["happened_unix_ns"]
            );
            assert!(newest["total"].is_null());
            short_reads +=
                u32::from(newest["summary"]["from_index"] != whole["summary"]["from_index"]);
        }
        assert_eq!(
            table(&format!("{filter} --limit 1 --count"))["total"],
            whole["total"]
        );
    }

    // A period that begins between a held call and its repeats, and between an outcome and its intent.
    let whole = table("");
    let rows = whole["calls"].as_array().unwrap();
    let time = |row: &Value| -> u64 { row["happened_unix_ns"].as_str().unwrap().parse().unwrap() };
    for from in [4, 2].map(|part| time(&rows[rows.len() / part])) {
        let period = table(&format!("--from {}", format_rfc3339(from)));
        let listed = period["calls"].as_array().unwrap();
        for row in rows.iter().filter(|row| time(row) >= from) {
            assert!(listed.contains(row), "{row}");
        }
        for row in listed {
            assert!(rows.contains(row), "{row}");
        }
    }
    short_reads
}

#[test]
fn limited_table_begins_the_whole_one() {
    let cases = quick_or_full(1, 20);
    let mut runner = TestRunner::new(ProptestConfig {
        cases,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..ProptestConfig::default()
    });

    let short_reads = Cell::new(0);
    let passed = runner.run(&vec(any::<[u8; 4]>(), STEPS), |steps| {
        short_reads.update(|total| total + check(steps));
        Ok(())
    });
    passed.unwrap();

    // Where a history has its late and blocked calls decides which of its reads can be short.
    assert!(short_reads.get() >= 3 * cases, "{short_reads:?}");
}
