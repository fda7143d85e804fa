//! Pages that must agree with the code.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use proofline_proto::Reason;

use crate::workspace::root;

#[test]
fn the_page_on_errors_lists_every_reason_and_no_other() {
    let page = fs::read_to_string(root().join("docs/reference/errors.md")).unwrap();
    let first_cells = page.lines().filter_map(|row| row.strip_prefix("| `")?.split("` |").next());
    let listed: BTreeSet<&str> = first_cells.flat_map(|cell| cell.split("`, `")).collect();
    let declared: BTreeSet<&str> = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
    assert_eq!(listed, declared, "docs/reference/errors.md (left) and proto/src/reason.rs (right) differ");
}

#[test]
fn the_page_for_collectors_names_every_value_of_a_refusal() {
    let page = fs::read_to_string(root().join("docs/guides/write-a-collector.md")).unwrap();
    let source = fs::read_to_string(root().join("node/src/api/grpc/status.rs")).unwrap();
    let names: BTreeSet<&str> = source.split(".with(\"").skip(1).map(|rest| rest.split('"').next().unwrap()).collect();
    let missing: Vec<_> = names.iter().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty() && names.len() > 10, "values that docs/guides/write-a-collector.md does not name: {missing:?} of {names:?}");
}

/// Constants of `limits.rs` that users do not meet as a limit.
const NO_LIMITS: [&str; 3] = ["APPLY_VERSION", "APPLY_VERSION_FINAL", "SESSION_CHUNK_LEAVES"];

#[test]
fn the_page_on_limits_says_what_the_code_says() {
    let source = fs::read_to_string(root().join("ledger/src/limits.rs")).unwrap();
    let page = fs::read_to_string(root().join("docs/reference/limits.md")).unwrap();
    let code: BTreeMap<&str, u64> = source.lines().filter_map(constant).filter(|(name, _)| !NO_LIMITS.contains(name)).collect();
    let said: BTreeMap<&str, u64> = page.lines().filter_map(row_of_a_limit).collect();
    assert!(code.len() > 50, "the constants are found: {code:?}");
    assert_eq!(said, code, "docs/reference/limits.md (left) and ledger/src/limits.rs (right) differ");
}

/// Reads a constant whose value is a product, or a number that is shifted.
fn constant(line: &str) -> Option<(&str, u64)> {
    let (name, rest) = line.strip_prefix("pub const ")?.split_once(": ")?;
    let (_, value) = rest.trim_end_matches(';').split_once(" = ")?;
    let (factors, shift) = value.split_once(" << ").unwrap_or((value, "0"));
    let product: u64 = factors.split(" * ").map(number).product();
    Some((name, product << number(shift)))
}

/// Reads a row of three columns: what is limited, the number with its unit, and the constant.
fn row_of_a_limit(row: &str) -> Option<(&str, u64)> {
    let cells: Vec<&str> = row.split('|').map(str::trim).collect();
    let [_, _, amount, name, _] = cells[..] else { return None };
    let name = name.strip_prefix('`')?.strip_suffix('`')?;
    let (amount, unit) = amount.split_once(' ').unwrap_or((amount, ""));
    let second = if name.ends_with("_NS") { 1_000_000_000 } else { 1 };
    let factor: u64 = match unit {
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "hour" | "hours" => 3_600 * second,
        _ => 1,
    };
    Some((name, number(amount) * factor))
}

fn number(digits: &str) -> u64 {
    digits.replace(['_', ','], "").parse().unwrap()
}
