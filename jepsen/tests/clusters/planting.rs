//! Patching bugs into the copy of the shipped sources: every patch must apply, or the build fails.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use proofline_jepsen::{
    planted::{BUGS, EVIL},
    succession,
};
use proofline_testing::assert_error;

#[path = "../../planted/patching.rs"]
mod patching;

use patching::{parse, without_head, without_tests};

const TABLE: &str =
    "# A remark.\n\n--- a.rs\n@@ one, two: what is wrong\n fn f() {\n-    1\n+    2\n }\n";
const SOURCE: &str = "fn f() {\n    1\n}\n";

fn changed(source: &str) -> Result<String, String> {
    let mut sources = BTreeMap::from([("a.rs".to_owned(), source.to_owned())]);
    for edit in parse(TABLE).unwrap() {
        edit.apply(&mut sources)?;
    }
    Ok(sources.remove("a.rs").unwrap())
}

#[test]
fn patch_applies_at_matching_lines() {
    let source = format!("fn e() {{}}\n{SOURCE}fn g() {{}}\n");
    assert_eq!(
        changed(&source).unwrap(),
        "fn e() {}\nfn f() {\n    2\n}\nfn g() {}\n"
    );
}

#[test]
fn missing_or_ambiguous_match_is_reported() {
    for (source, times) in [(SOURCE.replace('1', "10"), 0), (SOURCE.repeat(2), 2)] {
        let problem = changed(&source).unwrap_err();
        assert_eq!(
            problem,
            format!(
                "one, two: a.rs must have this text once, and has it {times} times:\n{}",
                SOURCE.trim_end()
            )
        );
    }
    let problem = parse(TABLE).unwrap()[0]
        .apply(&mut BTreeMap::new())
        .unwrap_err();
    assert_eq!(problem, "one, two: there is no file a.rs");
}

#[test]
fn malformed_patch_is_refused() {
    for wrong in [
        "a line\n",
        "--- a.rs\n+a line\n",
        "--- a.rs\n@@ one\n+a line\n",
        "--- a.rs\n@@ one\n a line\n*another\n",
    ] {
        assert_error(parse(wrong), "no part of a change|does not say where");
    }
}

#[test]
fn copy_strips_crate_header_and_tests() {
    let root = "//! A crate.\n\
                #![cfg_attr(\n    \
                test,\n    \
                allow(unused)\n\
                )]\n\
                #![allow(unused)]\n\n\
                /// A module.\n\
                mod a;\n";
    assert_eq!(without_head(root), "/// A module.\nmod a;\n");
    assert_eq!(
        without_tests("mod a;\n\n#[cfg(test)]\nmod tests {}\n"),
        "mod a;\n\n"
    );
    assert_eq!(
        without_tests("mod a;\n#[cfg(test)]\n#[allow(unused)]\nmod tests {}\n"),
        "mod a;\n"
    );
}

#[test]
fn every_bug_and_every_lie_changes_something() {
    let tables = [
        include_str!("../../planted/ledger/bugs.diff"),
        include_str!("../../planted/node/bugs.diff"),
    ];
    let edits: Vec<_> = tables
        .into_iter()
        .flat_map(|table| parse(table).unwrap())
        .collect();
    let planted: BTreeSet<&str> = edits
        .iter()
        .flat_map(|edit| edit.bugs.split(", "))
        .collect();
    let of_succession = succession::BUGS
        .map(|(name, ..)| name)
        .into_iter()
        .chain(succession::STEPS);
    let known: BTreeSet<&str> = BUGS
        .iter()
        .map(|bug| bug.name)
        .chain(EVIL.iter().map(|behaviour| behaviour.name))
        .chain(of_succession)
        .collect();
    assert_eq!(planted, known);
}

/// CI does not build the copies. A test runs in its package's directory.
#[test]
fn every_patch_applies_to_the_shipped_sources() {
    for package in ["ledger", "node"] {
        let table = fs::read_to_string(format!("planted/{package}/bugs.diff")).unwrap();
        let mut sources = BTreeMap::new();

        for edit in parse(&table).unwrap() {
            let shipped = fs::read_to_string(format!("../{package}/src/{}", edit.file)).unwrap();
            sources
                .entry(edit.file.to_owned())
                .or_insert_with(|| without_tests(&shipped).to_owned());
            edit.apply(&mut sources).unwrap();
        }
    }
}
