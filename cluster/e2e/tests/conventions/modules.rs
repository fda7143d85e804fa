//! Imports between the modules of each crate.

use std::{fs, path::Path};

use crate::{
    imports::ImportGraph,
    workspace::{PLANTED, packages, root, sources},
};

/// The layers of the ledger, lowest first: data types, the log and its state, commands, events,
/// apply, reads, and replay.
const LEDGER_LAYERS: [&[&str]; 7] = [
    &[
        "act",
        "bundle",
        "postings",
        "event_buffer",
        "endpoint",
        "entry",
        "entry_keys",
        "entry_kinds",
        "erasure_scope",
        "event",
        "frontier",
        "apply_error",
        "hash",
        "ids",
        "key",
        "limits",
        "listener",
        "note",
        "prepare",
        "purpose",
        "query",
        "refusal",
        "row",
        "row_map",
        "rules",
        "set_proof",
        "signed",
        "store",
        "subject",
        "target",
        "versions",
        "webauthn",
    ],
    &[
        "fact_rows",
        "lists",
        "log",
        "session",
        "sets",
        "approval_scope",
        "state",
        "writes",
    ],
    &["commands"],
    &["events"],
    &["apply"],
    &["reads"],
    &["rehearsal", "replay", "succession", "simulation", "renamed"],
];

/// Returns the imports of the crate in a directory, without those of its tests.
fn imports_of(directory: &Path) -> ImportGraph {
    let source = |path: &Path| {
        let name = path.strip_prefix(directory.join("src")).ok()?;
        let is_test = name.with_extension("").iter().any(|part| part == "tests");
        (!is_test).then(|| {
            (
                name.to_str().unwrap().to_owned(),
                fs::read_to_string(path).unwrap(),
            )
        })
    };
    let sources: Vec<_> = sources().iter().filter_map(|path| source(path)).collect();
    ImportGraph::parse(
        sources
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_str())),
    )
}

#[test]
fn sibling_modules_have_no_import_cycles_at_any_depth() {
    let mut cycles = Vec::new();
    for package in packages()
        .iter()
        .filter(|package| !package.name.ends_with(PLANTED))
    {
        cycles.extend(
            imports_of(&package.directory)
                .cycles()
                .iter()
                .map(|cycle| format!("{}, {cycle}", package.name)),
        );
    }
    assert!(
        cycles.is_empty(),
        "move what these modules share into one of its own:\n{}",
        cycles.join("\n")
    );
}

#[test]
fn modules_of_the_ledger_import_only_from_their_own_layer_or_below() {
    for module in LEDGER_LAYERS.concat() {
        assert!(
            root().join(format!("ledger/src/{module}.rs")).is_file(),
            "the layers name {module}, which does not exist"
        );
    }
    let layer = |module: &str| {
        let found = LEDGER_LAYERS
            .iter()
            .position(|layer| layer.contains(&module));
        found.unwrap_or_else(|| panic!("add {module} to LEDGER_LAYERS"))
    };
    for (module, imported) in &imports_of(&root().join("ledger")).siblings()[&Vec::new()] {
        let above: Vec<_> = imported
            .iter()
            .filter(|other| layer(other) > layer(module))
            .collect();
        assert!(
            above.is_empty(),
            "the ledger's {module} imports {above:?} from a higher layer"
        );
    }
}
