//! Only the fold joins an outcome to its call. A second join sooner or later gives a second meaning.

use std::fs;

use crate::workspace::{root, sources};

/// The code that reads a log.
const READERS: [&str; 6] = [
    "verifier/src/",
    "client/views/src/",
    "client/index/src/",
    "client/console/src/",
    "client/cli/src/command/",
    "client/lib/src/audit/",
];

/// What says which call an outcome belongs to.
const LINKS: [&str; 3] = [".intent_event_id", "relations.call_index", "ended_call("];

const ALLOWED: [&str; 13] = [
    "verifier/src/model/fold/",
    // It defines the accessors that the fold uses.
    "verifier/src/model/call.rs",
    // Released layouts and public items keep their results.
    "verifier/src/layout1/",
    "verifier/src/audit/layout3.rs",
    "verifier/src/audit/relations.rs",
    "verifier/src/model/released/",
    "verifier/src/model/call/released.rs",
    // These match a collector's own decision to its intent, and not an outcome.
    "verifier/src/model/gaps.rs",
    "verifier/src/explanation.rs",
    // These only ask whether the ledger has named a call, or which one it has.
    "verifier/src/audit/folded.rs",
    "client/views/src/containment/effect.rs",
    "client/views/src/entry.rs",
    // It writes events.
    "client/cli/src/command/event/",
];

#[test]
fn only_the_fold_joins_outcomes_to_calls() {
    let mut joins = Vec::new();
    for path in sources() {
        let name = path.strip_prefix(root()).unwrap().display().to_string();
        let text = fs::read_to_string(&path).unwrap();
        let code = text.split("\n#[cfg(test)]\nmod ").next().unwrap();

        let is_reader = READERS.iter().any(|it| name.starts_with(it)) && !name.contains("tests");
        if is_reader && LINKS.iter().any(|it| code.contains(it)) {
            joins.push(name);
        }
    }

    assert!(joins.iter().any(|it| it.starts_with(ALLOWED[0])));
    joins.retain(|name| !ALLOWED.iter().any(|it| name.starts_with(it)));
    assert!(joins.is_empty(), "use `model::fold::Calls` in {joins:#?}");
}

/// The code that shows calls to people.
const SHOWING: [&str; 4] = [
    "client/console/src/",
    "client/cli/src/output/",
    "verifier/src/html/",
    "verifier/src/html.rs",
];

#[test]
fn only_the_state_puts_a_verdict_into_words() {
    let is_arm = |line: &str| {
        line.split_once("=>").is_some_and(|(pattern, _)| {
            pattern.contains("Verdict::") && !pattern.contains("Action::")
        })
    };
    assert!(is_arm("Verdict::Deny => \"denied\","));

    let mut showing = 0;
    for path in sources() {
        let name = path.strip_prefix(root()).unwrap().display().to_string();
        if SHOWING.iter().any(|it| name.starts_with(it)) {
            showing += 1;
            let text = fs::read_to_string(&path).unwrap();
            let arm = text.lines().find(|line| is_arm(line));
            assert_eq!(arm, None, "use `model::State` in {name}");
        }
    }
    assert!(showing > 0);
}
