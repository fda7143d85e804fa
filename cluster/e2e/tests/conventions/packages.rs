//! Dependencies between packages, and their manifests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::workspace::{PLANTED, Package, packages, root, sources};

/// Every program may depend on it.
const WORKSPACE_HACK: &str = "proofline-workspace-hack";

/// Every package above the ledger may depend on them.
const HELPERS: [&str; 2] = ["proofline-text", "proofline-util"];

/// Every test may depend on it.
const TESTING: &str = "proofline-testing";

/// Each package, the workspace packages that it may depend on, and those that only its tests may.
const EDGES: &[(&str, &[&str], &[&str])] = &[
    ("proofline-proto", &[], &[]),
    (
        "proofline-ledger",
        &["proofline-format", "proofline-proto"],
        &["proofline-verifier"],
    ),
    (
        "proofline-ledger-tests",
        &[],
        &["proofline-ledger", "proofline-proto", "proofline-verifier"],
    ),
    ("proofline-format", &["proofline-proto"], &[]),
    (
        "proofline-filter",
        &["proofline-format", "proofline-privacy", "proofline-proto"],
        &[],
    ),
    ("proofline-proofs", &["proofline-proto"], &[]),
    (
        "proofline-verifier",
        &["proofline-proofs", "proofline-proto"],
        &[],
    ),
    (
        "proofline-verify-page",
        &["proofline-proto", "proofline-verifier"],
        &[],
    ),
    ("proofline-text", &[], &[]),
    ("proofline-util", &["proofline-proto"], &[]),
    ("proofline-daemon", &[], &[]),
    (
        "proofline-backup-engine",
        &[
            "proofline-backup",
            "proofline-client",
            "proofline-proto",
            "proofline-verifier",
        ],
        &[],
    ),
    ("proofline-http", &["proofline-proto"], &[]),
    (
        "proofline-backup",
        &["proofline-http", "proofline-proto"],
        &[],
    ),
    (
        "proofline-node",
        &[
            "proofline-backup",
            "proofline-daemon",
            "proofline-http",
            "proofline-ledger",
            "proofline-privacy",
            "proofline-proto",
            "proofline-verifier",
        ],
        &[],
    ),
    ("proofline-privacy", &["proofline-proto"], &[]),
    (
        "proofline-client",
        &[
            "proofline-filter",
            "proofline-privacy",
            "proofline-proto",
            "proofline-tools",
            "proofline-verifier",
        ],
        &[],
    ),
    ("proofline-forms", &["proofline-proto"], &[]),
    (
        "proofline-joining",
        &["proofline-client", "proofline-proto"],
        &[],
    ),
    (
        "proofline-relay",
        &[
            "proofline-client",
            "proofline-connect",
            "proofline-daemon",
            "proofline-forms",
            "proofline-format",
            "proofline-http",
            "proofline-ledger",
            "proofline-oidc",
            "proofline-proto",
            "proofline-tools",
            "proofline-traces",
            "proofline-verifier",
        ],
        &[],
    ),
    (
        "proofline-connect",
        &[
            "proofline-filter",
            "proofline-format",
            "proofline-http",
            "proofline-oidc",
            "proofline-privacy",
            "proofline-proto",
            "proofline-tools",
        ],
        &[],
    ),
    (
        "proofline-oidc",
        &["proofline-http", "proofline-proto"],
        &[],
    ),
    (
        "proofline-tools",
        &["proofline-format", "proofline-privacy", "proofline-proto"],
        &["proofline-ledger"],
    ),
    (
        "proofline-traces",
        &["proofline-format", "proofline-proto", "proofline-tools"],
        &[],
    ),
    (
        "proofline-views",
        &[
            "proofline-backup-engine",
            "proofline-client",
            "proofline-connect",
            "proofline-forms",
            "proofline-joining",
            "proofline-ledger",
            "proofline-proto",
            "proofline-verifier",
        ],
        &[],
    ),
    (
        "proofline-targets",
        &[
            "proofline-format",
            "proofline-proto",
            "proofline-tools",
            "proofline-verifier",
        ],
        &[],
    ),
    (
        "proofline-ocsf",
        &[
            "proofline-format",
            "proofline-forms",
            "proofline-proto",
            "proofline-traces",
            "proofline-verifier",
            "proofline-views",
        ],
        &[],
    ),
    (
        "proofline-index",
        &[
            "proofline-client",
            "proofline-proto",
            "proofline-verifier",
            "proofline-views",
        ],
        &[],
    ),
    (
        "proofline-console",
        &[
            "proofline-client",
            "proofline-forms",
            "proofline-http",
            "proofline-index",
            "proofline-ledger",
            "proofline-oidc",
            "proofline-proto",
            "proofline-verifier",
            "proofline-views",
        ],
        &[],
    ),
    (
        "proofline",
        &[
            "proofline-backup",
            "proofline-backup-engine",
            "proofline-client",
            "proofline-connect",
            "proofline-console",
            "proofline-format",
            "proofline-forms",
            "proofline-joining",
            "proofline-ledger",
            "proofline-ocsf",
            "proofline-proto",
            "proofline-targets",
            "proofline-tools",
            "proofline-traces",
            "proofline-verifier",
            "proofline-views",
        ],
        &[],
    ),
    (
        "proofline-witness",
        &["proofline-proto", "proofline-verifier"],
        &[],
    ),
    ("proofline-cluster", LIBRARIES, &[]),
    (
        "proofline-docs",
        &[
            "proofline-cluster",
            "proofline-proto",
            "proofline-verifier",
            "proofline-views",
        ],
        &[],
    ),
    (
        "proofline-kit",
        &[
            "proofline",
            "proofline-client",
            "proofline-cluster",
            "proofline-ledger",
            "proofline-node",
            "proofline-proto",
            "proofline-relay",
            "proofline-verifier",
        ],
        &[
            "proofline-backup",
            "proofline-backup-engine",
            "proofline-traces",
            "proofline-witness",
        ],
    ),
    (WORKSPACE_HACK, &[], &[]),
    (TESTING, &[], &[]),
    ("proofline-e2e", &[], LIBRARIES),
    (
        "proofline-simulation",
        &[
            "proofline-client",
            "proofline-ledger",
            "proofline-node",
            "proofline-proto",
            "proofline-verifier",
        ],
        &[],
    ),
    (
        "proofline-jepsen",
        &[
            "proofline-client",
            "proofline-cluster",
            "proofline-ledger",
            "proofline-proto",
            "proofline-simulation",
            "proofline-verifier",
        ],
        &["proofline-witness"],
    ),
    (
        "proofline-apply-bench",
        &["proofline-ledger", "proofline-proto"],
        &[],
    ),
    ("proofline-benches", LIBRARIES, LIBRARIES),
    // Copies of the shipped sources with bugs that can be chosen: nothing that is shipped may use
    // them.
    (
        "proofline-ledger-planted",
        &["proofline-format", "proofline-proto"],
        &[],
    ),
    (
        "proofline-node-planted",
        &[
            "proofline-backup",
            "proofline-daemon",
            "proofline-http",
            "proofline-ledger-planted",
            "proofline-privacy",
            "proofline-proto",
            "proofline-verifier",
        ],
        &[],
    ),
];

/// The libraries that the launcher, the benchmarks and the end-to-end tests may use.
const LIBRARIES: &[&str] = &[
    "proofline-apply-bench",
    "proofline-backup",
    "proofline-client",
    "proofline-cluster",
    "proofline-forms",
    "proofline-joining",
    "proofline-kit",
    "proofline-ledger",
    "proofline-node",
    "proofline-proofs",
    "proofline-proto",
    "proofline-tools",
    "proofline-traces",
    "proofline-verifier",
    "proofline-views",
    "proofline-witness",
];

/// The direct dependencies of the proof checks. An auditor has to trust each of them.
const PROOFS_DIRECT: [&str; 18] = [
    "base64",
    "blake3",
    "cms",
    "der",
    "ed25519-dalek",
    "flate2",
    "p256",
    "p384",
    "proofline-proto",
    "proofline-text",
    "prost",
    "rsa",
    "rustls-pki-types",
    "rustls-webpki",
    "serde",
    "serde_json",
    "sha2",
    "thiserror",
];

#[test]
fn dependencies_follow_the_architecture() {
    let allowed: BTreeMap<_, _> = EDGES
        .iter()
        .map(|(name, uses, tests)| (*name, (*uses, *tests)))
        .collect();
    let packages = packages();
    let names: BTreeSet<&str> = packages
        .iter()
        .map(|package| package.name.as_str())
        .collect();
    assert_eq!(
        names,
        allowed.keys().copied().collect(),
        "a package is missing from this table, or from the workspace"
    );
    for package in &packages {
        let (uses, tests) = allowed[package.name.as_str()];
        for (name, is_dev, _) in package
            .uses
            .iter()
            .filter(|(name, ..)| names.contains(name.as_str()))
        {
            let is_allowed = name == WORKSPACE_HACK
                || (HELPERS.contains(&name.as_str())
                    && !["proofline-proto", "proofline-format", "proofline-ledger"]
                        .contains(&package.name.as_str()))
                || uses.contains(&name.as_str())
                || (*is_dev && (name == TESTING || tests.contains(&name.as_str())));
            assert!(is_allowed, "{} may not depend on {name}", package.name);
        }
    }
}

#[test]
fn imports_between_top_level_folders_run_one_way() {
    let from_the_bottom = [
        "proto",
        "common/text",
        "common/util",
        "verifier",
        "ledger",
        "common",
        "node",
        "client",
        "cluster",
        "jepsen",
        "benches",
        "docs",
    ];
    let packages = packages();
    let layer = |package: &Package| {
        let is_around = |folder: &&str| package.directory.starts_with(root().join(folder));
        from_the_bottom.iter().position(is_around).unwrap()
    };

    for package in &packages {
        let is_used = |other: &&Package| package.uses.iter().any(|(name, ..)| *name == other.name);
        for used in packages.iter().filter(is_used) {
            assert!(
                layer(used) <= layer(package),
                "{} imports {} from a folder above it",
                package.name,
                used.name
            );
        }
    }
}

#[test]
fn only_documented_crates_are_published() {
    let published: BTreeSet<_> = packages()
        .into_iter()
        .filter(|package| package.is_published)
        .map(|package| package.name)
        .collect();
    assert_eq!(
        published,
        ["client", "proto", "tools"]
            .map(|name| format!("proofline-{name}"))
            .into()
    );
}

#[test]
fn only_the_kit_makes_limits_small() {
    let allowed = [
        "proto/src/test_limits.rs",
        "common/util/src/clock.rs",
        "cluster/kit",
        "cluster/e2e",
    ];
    for path in sources() {
        let sets_limits = fs::read_to_string(&path)
            .unwrap()
            .contains("enter_small_limits");
        let may = allowed
            .iter()
            .any(|place| path.starts_with(root().join(place)));
        assert!(
            may || !sets_limits,
            "{} changes the ledger's limits",
            path.display()
        );
    }
}

#[test]
fn verifier_library_stays_small() {
    let packages = packages();
    let direct = |name: &str| -> Vec<&str> {
        let package = packages.iter().find(|package| package.name == name);
        let uses = package.unwrap().uses.iter();
        uses.filter(|(_, is_dev, is_optional)| !is_dev && !is_optional)
            .map(|(name, ..)| name.as_str())
            .collect()
    };
    assert_eq!(direct("proofline-proofs"), PROOFS_DIRECT);

    let mut added = direct("proofline-verifier");
    added.retain(|name| !PROOFS_DIRECT.contains(name));
    assert_eq!(added, ["proofline-proofs"]);
}

#[test]
fn no_unit_tests_in_untested_binaries() {
    let sources = sources();
    for main in packages().into_iter().flat_map(|package| package.untested) {
        let text = fs::read_to_string(&main).unwrap();
        let modules = text
            .lines()
            .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        let parts: Vec<PathBuf> = modules
            .map(|name| main.with_file_name(name))
            .chain([main.with_extension("")])
            .collect();
        for path in sources.iter().filter(|path| {
            parts
                .iter()
                .any(|part| path.with_extension("").starts_with(part))
        }) {
            let has_tests = fs::read_to_string(path).unwrap().contains("#[cfg(test)]");
            assert!(
                !has_tests,
                "the tests in {} never run: remove `test = false` from its program",
                path.display()
            );
        }
    }
}

#[test]
fn no_unit_test_is_left_out_of_an_untested_library() {
    let sources = sources();
    for package in packages().into_iter().filter(|it| it.has_untested_library) {
        let units =
            fs::read_to_string(package.directory.join("tests/units.rs")).unwrap_or_default();
        let is_own = |path: &&PathBuf| {
            path.starts_with(package.directory.join("src")) && !path.ends_with("main.rs")
        };

        for path in sources.iter().filter(is_own) {
            let has_tests = fs::read_to_string(path).unwrap().contains("#[cfg(test)]");
            let module = format!("mod {};", path.file_stem().unwrap().display());
            assert!(
                !has_tests || units.contains(&module),
                "the tests in {} never run: add it to its package's tests/units.rs",
                path.display()
            );
        }
    }
}

/// Returns whether a doc comment has a code block that rustdoc would run.
fn has_doc_example(source: &str) -> bool {
    let comments = source.lines().filter_map(|line| {
        let line = line.trim_start();
        line.strip_prefix("///").or(line.strip_prefix("//!"))
    });
    let fences = comments.filter_map(|comment| comment.trim_start().strip_prefix("```"));
    fences.step_by(2).any(|language| language != "text")
}

/// Rustdoc compiles a crate again just to look for examples.
#[test]
fn doctests_are_on_exactly_where_there_are_examples() {
    let sources = sources();
    for package in packages() {
        let directory = package.directory.join("src");
        let mut own = sources.iter().filter(|path| path.starts_with(&directory));
        let has_examples = own.any(|path| has_doc_example(&fs::read_to_string(path).unwrap()));
        assert_eq!(
            package.has_doctests, has_examples,
            "set `doctest = {has_examples}` under [lib] of {}",
            package.name
        );
    }
}

fn library_name(package: &str) -> String {
    match package {
        "rustls-webpki" => "webpki".to_owned(),
        _ => package.replace('-', "_"),
    }
}

#[test]
fn every_dependency_is_used() {
    let (packages, sources, mut unused) = (packages(), sources(), Vec::new());
    // A package that lies within another one has its own sources.
    let owner = |path: &Path| {
        let around = packages
            .iter()
            .filter(|package| path.starts_with(&package.directory));
        around
            .max_by_key(|package| package.directory.components().count())
            .map(|package| &package.name)
    };
    // Stubs are generated and name what they need; measurements are not shipped.
    let has_own_sources = |package: &&Package| {
        !["proofline-proto", "proofline-benches"].contains(&package.name.as_str())
            && !package.name.ends_with(PLANTED)
    };
    for package in packages.iter().filter(has_own_sources) {
        let own = sources
            .iter()
            .filter(|path| owner(path) == Some(&package.name));
        let text: String = own.map(|path| fs::read_to_string(path).unwrap()).collect();
        let words: BTreeSet<&str> = text
            .split(|it: char| !it.is_alphanumeric() && it != '_')
            .collect();
        let missing = package
            .uses
            .iter()
            .filter(|(name, ..)| !words.contains(library_name(name).as_str()));
        unused.extend(missing.map(|(name, ..)| format!("{} of {}", name, package.name)));
    }
    assert!(
        unused.is_empty(),
        "dependencies that nothing uses: {unused:?}"
    );
}

#[test]
fn planted_packages_keep_shipped_dependencies() {
    let packages = packages();
    let uses = |package: &Package| -> BTreeSet<String> {
        package
            .uses
            .iter()
            .filter(|(_, is_dev, _)| !is_dev)
            .map(|(name, ..)| name.trim_end_matches(PLANTED).to_owned())
            .collect()
    };
    let (planted, shipped): (Vec<_>, Vec<_>) = packages
        .iter()
        .partition(|package| package.name.ends_with(PLANTED));
    assert_eq!(planted.len(), 2);
    for package in planted {
        let original = shipped
            .iter()
            .find(|shipped| shipped.name == package.name.trim_end_matches(PLANTED))
            .unwrap();
        assert_eq!(
            uses(package),
            uses(original),
            "{} has other dependencies than {}",
            package.name,
            original.name
        );
    }
}

/// Returns the features of each crate that building a package needs, by the crate's name and
/// version.
fn features(arguments: &[&str]) -> BTreeMap<String, String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args([
        "tree",
        "--locked",
        "--edges",
        "normal,no-proc-macro",
        "--prefix",
        "none",
        "--format",
        "{p}|{f}",
    ])
    .args(arguments);
    let output = tree.current_dir(root()).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let mut features = BTreeMap::new();
    for line in String::from_utf8(output.stdout).unwrap().lines() {
        let (name, enabled) = line.trim_end_matches(" (*)").split_once('|').unwrap();
        features.insert(name.to_owned(), enabled.to_owned());
    }
    features
}

#[test]
fn cargo_install_compiles_each_library_once() {
    let mut first_seen = BTreeMap::new();
    for program in [
        "proofline",
        "proofline-node",
        "proofline-relay",
        "proofline-cluster",
    ] {
        for (name, enabled) in features(&["--package", program]) {
            let (other, expected) = first_seen
                .entry(name.clone())
                .or_insert((program, enabled.clone()));
            assert_eq!(
                enabled, *expected,
                "{name} differs in {program} and {other}: add the feature to {WORKSPACE_HACK}"
            );
        }
    }
}
