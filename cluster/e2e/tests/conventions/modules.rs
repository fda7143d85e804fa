//! Imports between the modules of each crate.

use std::{fs, path::Path};

use crate::{
    imports::ImportGraph,
    workspace::{PLANTED, packages, root, sources},
};

/// The modules of the ledger in layers, lowest first.
const LEDGER_LAYERS: &[&[&str]] = &[
    &["ids", "limits"],
    &["crypto", "signed"],
    &["storage"],
    &["entry", "model"],
    &["index", "rules"],
    &["prepare"],
    &["state"],
    &["commands"],
    &["events"],
    &["apply"],
    &["reads"],
    &["succession"],
    &["offline"],
];

/// The modules of the relay in layers, lowest first.
const RELAY_LAYERS: &[&[&str]] = &[
    &["clock", "config", "fair_share", "in_flight", "protocol"],
    &["identity"],
    &["storage"],
    &["delivery"],
    &["policy"],
    &["issuing", "sessions"],
    &["recording"],
    &["authorization"],
    &["tenant"],
    &["ingress"],
    &["server"],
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
fn sibling_modules_have_no_import_cycles() {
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

fn assert_layered(directory: &str, layers: &[&[&str]]) {
    for module in layers.concat() {
        let path = root().join(format!("{directory}/src/{module}.rs"));
        assert!(
            path.is_file(),
            "the layers name {module}, which does not exist"
        );
    }

    let layer = |module: &str| {
        let found = layers.iter().position(|layer| layer.contains(&module));
        found.unwrap_or_else(|| panic!("add {module} to the layers of {directory}"))
    };
    for (module, imported) in &imports_of(&root().join(directory)).siblings()[&Vec::new()] {
        let above: Vec<_> = imported
            .iter()
            .filter(|other| layer(other) > layer(module))
            .collect();
        assert!(
            above.is_empty(),
            "{module} of {directory} imports {above:?} from a higher layer"
        );
    }
}

#[test]
fn ledger_imports_only_downwards() {
    assert_layered("ledger", LEDGER_LAYERS);
}

#[test]
fn relay_imports_only_downwards() {
    assert_layered("client/relay", RELAY_LAYERS);
}
