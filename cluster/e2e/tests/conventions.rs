//! What holds of the whole workspace: who may depend on whom, how long files and functions are, what nothing is called.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::indexing_slicing)]

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use proofline_proto::Reason;

/// Each package and what it may use of this workspace; after the bar, in tests only.
const EDGES: [(&str, &[&str], &[&str]); 18] = [
    ("proofline-proto", &[], &[]),
    ("proofline-ledger", &["proofline-proto"], &["proofline-verifier"]),
    ("proofline-verifier", &["proofline-proto"], &[]),
    ("proofline-verify-page", &["proofline-verifier"], &[]),
    ("proofline-node", &["proofline-ledger", "proofline-proto", "proofline-verifier"], &[]),
    ("proofline-client", &["proofline-proto", "proofline-verifier"], &[]),
    ("proofline-forms", &["proofline-proto"], &[]),
    ("proofline-joining", &["proofline-client"], &[]),
    (
        "proofline-relay",
        &[
            "proofline-client",
            "proofline-forms",
            "proofline-ledger",
            "proofline-proto",
            "proofline-tools",
            "proofline-traces",
            "proofline-verifier",
        ],
        &[],
    ),
    ("proofline-tools", &["proofline-ledger", "proofline-proto"], &[]),
    ("proofline-traces", &["proofline-ledger", "proofline-proto", "proofline-tools"], &[]),
    (
        "proofline",
        &[
            "proofline-client",
            "proofline-forms",
            "proofline-joining",
            "proofline-ledger",
            "proofline-proto",
            "proofline-tools",
            "proofline-traces",
            "proofline-verifier",
        ],
        &[],
    ),
    ("proofline-cluster", ABOVE, ABOVE),
    ("proofline-simulation", &["proofline-client", "proofline-ledger", "proofline-node", "proofline-proto", "proofline-verifier"], &[]),
    (
        "proofline-jepsen",
        &["proofline-client", "proofline-cluster", "proofline-ledger", "proofline-proto", "proofline-simulation", "proofline-verifier"],
        &[],
    ),
    ("proofline-benches", ABOVE, ABOVE),
    // Copies of the shipped sources with bugs that can be chosen: nothing that is shipped may use them.
    ("proofline-ledger-planted", &["proofline-proto"], &[]),
    ("proofline-node-planted", &["proofline-ledger-planted", "proofline-proto", "proofline-verifier"], &[]),
];
/// What the name of a package with planted bugs ends with.
const PLANTED: &str = "-planted";
const ABOVE: &[&str] = &[
    "proofline-client",
    "proofline-cluster",
    "proofline-forms",
    "proofline-joining",
    "proofline-ledger",
    "proofline-node",
    "proofline-proto",
    "proofline-tools",
    "proofline-traces",
    "proofline-verifier",
];

/// What `proofline-verify` links, by name: the list is part of the product's argument.
const VERIFIER_DIRECT: [&str; 9] =
    ["base64", "blake3", "ed25519-dalek", "flate2", "proofline-proto", "prost", "serde_json", "sha2", "thiserror"];

const FILE_LINES_MAX: usize = 500;
const FUNCTION_LINES_MAX: usize = 70;
const FORBIDDEN_SUFFIXES: [&str; 5] = ["Manager", "Handler", "Helper", "Util", "Service"];
const FORBIDDEN_FILES: [&str; 5] = ["utils.rs", "util.rs", "common.rs", "types.rs", "helpers.rs"];

fn root() -> PathBuf {
    Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap()).ancestors().nth(2).unwrap().to_owned()
}

struct Package {
    name: String,
    /// Where its manifest lies.
    directory: PathBuf,
    uses: BTreeSet<(String, bool, bool)>,
    /// The main files of programs that are not compiled a second time for unit tests.
    untested: Vec<PathBuf>,
}

fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO")).args(["metadata", "--no-deps", "--format-version", "1"]).current_dir(root()).output().unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    packages
        .map(|package| Package {
            name: package["name"].as_str().unwrap().to_owned(),
            directory: Path::new(package["manifest_path"].as_str().unwrap()).parent().unwrap().to_owned(),
            uses: package["dependencies"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| it["kind"] != "build")
                .map(|it| (it["name"].as_str().unwrap().to_owned(), it["kind"] == "dev", it["optional"] == true))
                .collect(),
            untested: package["targets"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| it["kind"][0] == "bin" && it["test"] == false)
                .map(|it| it["src_path"].as_str().unwrap().into())
                .collect(),
        })
        .collect()
}

#[test]
fn packages_depend_only_in_the_direction_of_the_architecture() {
    let allowed: BTreeMap<_, _> = EDGES.iter().map(|(name, uses, tests)| (*name, (*uses, *tests))).collect();
    let packages = packages();
    let names: BTreeSet<&str> = packages.iter().map(|package| package.name.as_str()).collect();
    assert_eq!(names, allowed.keys().copied().collect(), "a package is missing from this table, or from the workspace");
    for package in &packages {
        let (uses, tests) = allowed[package.name.as_str()];
        for (name, is_dev, _) in package.uses.iter().filter(|(name, ..)| names.contains(name.as_str())) {
            let is_allowed = uses.contains(&name.as_str()) || (*is_dev && tests.contains(&name.as_str()));
            assert!(is_allowed, "{} may not depend on {name}", package.name);
        }
    }
}

/// Which top-level modules of a crate each of them names.
type Imports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_import_each_other_in_circles() {
    let sources: Vec<PathBuf> = sources().into_iter().filter(|path| !is_test(path) && !path.ends_with("tests.rs")).collect();
    // What has planted bugs is a copy of the shipped sources.
    for Package { name, directory, .. } in packages().iter().filter(|package| !package.name.ends_with(PLANTED)) {
        let of_package = sources.iter().filter_map(|path| {
            let module = Path::new(path.strip_prefix(directory.join("src")).ok()?.iter().next()?).file_stem()?;
            Some((module.to_str()?.to_owned(), fs::read_to_string(path).unwrap()))
        });
        let circle = circle(&imports(&of_package.collect::<Vec<_>>())).map(|modules| modules.join(" -> "));
        assert_eq!(circle, None, "modules of {name} import each other in a circle: move what ties them into a module below");
    }
}

/// The floors of the ledger, from the ground up: what things are, what gives entries their place, what commands do, what events do, what
/// dispatches to both, what is read of it, and what applies a log once more.
const LEDGER_FLOORS: [&[&str]; 7] = [
    &[
        "act",
        "carried",
        "contents",
        "endpoint",
        "entry",
        "entry_keys",
        "event",
        "frontier",
        "halt",
        "hash",
        "ids",
        "key",
        "limits",
        "listener",
        "note",
        "prepare",
        "question",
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
    ],
    &["fact_rows", "lists", "log", "session", "sets", "state", "writes"],
    &["commands"],
    &["events"],
    &["apply"],
    &["reads"],
    &["rehearsal", "replay", "succession", "simulation"],
];

/// Returns the sources of the ledger, each with its path within them, but for the root and the tests.
fn ledger_sources() -> Vec<(PathBuf, String)> {
    let directory = root().join("ledger/src");
    let own = sources().into_iter().filter(|path| !path.ends_with("tests.rs") && !path.ends_with("lib.rs"));
    own.filter_map(|path| Some((path.strip_prefix(&directory).ok()?.to_owned(), fs::read_to_string(&path).unwrap()))).collect()
}

/// Returns the name of the module that a part of a path stands for.
fn module(path: &Path, part: usize) -> Option<String> {
    Path::new(path.iter().nth(part)?).file_stem()?.to_str().map(str::to_owned)
}

#[test]
fn modules_of_the_ledger_import_from_their_own_floor_or_below() {
    let floor = |module: &str| LEDGER_FLOORS.iter().position(|floor| floor.contains(&module));
    let sources: Vec<_> = ledger_sources().into_iter().map(|(path, text)| (module(&path, 0).unwrap(), text)).collect();
    let imports = imports(&sources);
    assert_eq!(imports.len(), LEDGER_FLOORS.iter().map(|floor| floor.len()).sum::<usize>(), "a floor names a module that is gone");
    for (module, imported) in &imports {
        let own = floor(module).unwrap_or_else(|| panic!("ledger/src/{module}.rs has no floor: give it one in this file"));
        let above: Vec<_> = imported.iter().filter(|other| floor(other) > Some(own)).collect();
        assert!(above.is_empty(), "{module} of the ledger imports {above:?} from above: move what it needs down");
    }
}

#[test]
fn modules_in_a_folder_of_the_ledger_do_not_import_each_other_in_circles() {
    for folder in ["commands", "events", "reads"] {
        let within = ledger_sources().into_iter().filter(|(path, _)| path.starts_with(folder));
        let sources = within.map(|(path, text)| {
            // Beside each other, `super` is the folder.
            let text = if path.iter().count() == 2 { text.replace("super::", "crate::") } else { text };
            (module(&path, 1).unwrap(), text.replace(&format!("crate::{folder}::"), "crate::"))
        });
        let sources: Vec<_> = sources.collect();
        assert!(sources.len() > 4, "{folder} has its modules");
        assert_eq!(circle(&imports(&sources)), None, "modules in {folder} import each other in a circle: move what ties them down");
    }
}

#[test]
fn a_circle_is_found_in_grouped_imports_and_in_paths_in_code() {
    let import = |of_c: &str| {
        let a = "use crate::{\n    b::{X, c},\n    self as all,\n};\n#[cfg(test)]\nmod tests {\n    use crate::c;\n}\n";
        let sources = [("a", a), ("b", "fn f() {\n    crate::c::g()\n}\n"), ("c", of_c)];
        imports(&sources.map(|(module, text)| (module.to_owned(), text.to_owned())))
    };
    assert_eq!(circle(&import("// As crate::a has it.\nuse crate::c::d;\n")), None);
    let found = import("use crate::{d::{self, Z}, a};\n");
    assert_eq!(circle(&found).unwrap(), ["a", "b", "c", "a"]);
}

#[test]
fn a_circle_is_found_through_the_root() {
    let sources = [("lib", "mod a;\npub use a::{X, Y};\n"), ("a", "use crate::b::Z;\n"), ("b", "use crate::Y;\n")];
    let found = imports(&sources.map(|(module, text)| (module.to_owned(), text.to_owned())));
    assert_eq!(circle(&found).unwrap(), ["a", "b", "a"]);
}

/// Finds the modules that sources name behind `crate::`; each source comes with the module to which it belongs. What the root of a
/// crate hands on under a shorter name counts for the module that it comes from.
fn imports(sources: &[(String, String)]) -> Imports {
    let modules: BTreeSet<&str> = sources.iter().map(|(module, _)| module.as_str()).collect();
    let handed_on: BTreeMap<&str, &str> = sources
        .iter()
        .filter(|(module, _)| module == "lib")
        .flat_map(|(_, text)| handed_on(text))
        .filter(|(name, _)| !modules.contains(name))
        .collect();
    let mut imports = Imports::new();
    for (module, text) in sources {
        let lines: Vec<&str> = code(text).lines().map(|line| line.split("//").next().unwrap()).collect();
        let text = lines.join("\n");
        let named = text.split("crate::").skip(1).flat_map(first_names);
        let named = named.map(|name| handed_on.get(name.as_str()).map_or(name, |from| (*from).to_owned()));
        let others = named.filter(|name| name != module && modules.contains(name.as_str()));
        imports.entry(module.clone()).or_default().extend(others);
    }
    imports
}

/// Returns the names that the root of a crate exports again, each with the module that it comes from.
fn handed_on(root: &str) -> impl Iterator<Item = (&str, &str)> {
    let paths = root.split("\npub use ").skip(1).filter_map(|rest| rest.split(';').next()?.split_once("::"));
    paths
        .flat_map(|(module, names)| names.split(|it: char| !it.is_alphanumeric() && it != '_').map(move |name| (name, module)))
        .filter(|(name, _)| !name.is_empty())
}

/// Returns the name with which a path begins, or of a group in braces the name with which each of its paths does.
fn first_names(path: &str) -> Vec<String> {
    let name = |text: &str| text.chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect::<String>();
    let Some(group) = path.strip_prefix('{') else { return vec![name(path)] };
    let (mut names, mut depth, mut begins) = (Vec::new(), 1, true);
    for (at, letter) in group.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            ',' if depth == 1 => begins = true,
            _ if begins && !letter.is_whitespace() => {
                names.push(name(&group[at..]));
                begins = false;
            }
            _ => (),
        }
    }
    names
}

/// Returns the shortest way from a module back to itself, if any has one.
fn circle(imports: &Imports) -> Option<Vec<&str>> {
    imports.keys().filter_map(|module| way_back(module, imports)).min_by_key(Vec::len)
}

fn way_back<'a>(start: &'a str, imports: &'a Imports) -> Option<Vec<&'a str>> {
    let (mut ways, mut seen) = (VecDeque::from([vec![start]]), BTreeSet::new());
    while let Some(way) = ways.pop_front() {
        for next in &imports[*way.last()?] {
            let mut further = way.clone();
            further.push(next.as_str());
            if next == start {
                return Some(further);
            }
            if seen.insert(next) {
                ways.push_back(further);
            }
        }
    }
    None
}

#[test]
fn the_verifier_library_stays_small() {
    let packages = packages();
    let verifier = packages.iter().find(|package| package.name == "proofline-verifier").unwrap();
    let direct: Vec<&str> =
        verifier.uses.iter().filter(|(_, is_dev, is_optional)| !is_dev && !is_optional).map(|it| it.0.as_str()).collect();
    assert_eq!(direct, VERIFIER_DIRECT);
}

#[test]
fn every_package_has_its_assertions_on_in_development() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let (_, profile) = manifest.split_once("[profile.dev.package]").unwrap();
    for Package { name, .. } in packages() {
        let line = profile.lines().find(|line| line.starts_with(&format!("{name} = ")));
        assert!(line.is_some_and(|line| line.contains("debug-assertions = true")), "{name} is not named in the profile");
    }
}

#[test]
fn no_unit_test_is_in_a_program_whose_tests_do_not_run() {
    let sources = sources();
    for main in packages().into_iter().flat_map(|package| package.untested) {
        let text = fs::read_to_string(&main).unwrap();
        let modules = text.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        let parts: Vec<PathBuf> = modules.map(|name| main.with_file_name(name)).chain([main.with_extension("")]).collect();
        for path in sources.iter().filter(|path| parts.iter().any(|part| path.with_extension("").starts_with(part))) {
            let has_tests = fs::read_to_string(path).unwrap().contains("#[cfg(test)]");
            assert!(!has_tests, "the tests in {} never run: remove `test = false` from its program", path.display());
        }
    }
}

#[test]
fn every_dependency_is_named_in_the_code_that_asks_for_it() {
    let (packages, sources, mut unused) = (packages(), sources(), Vec::new());
    // A package that lies within another one has its own sources.
    let owner = |path: &Path| {
        let around = packages.iter().filter(|package| path.starts_with(&package.directory));
        around.max_by_key(|package| package.directory.components().count()).map(|package| &package.name)
    };
    // Stubs are generated and name what they need; measurements are not shipped.
    let has_own_sources =
        |package: &&Package| !["proofline-proto", "proofline-benches"].contains(&package.name.as_str()) && !package.name.ends_with(PLANTED);
    for package in packages.iter().filter(has_own_sources) {
        let own = sources.iter().filter(|path| owner(path) == Some(&package.name));
        let text: String = own.map(|path| fs::read_to_string(path).unwrap()).collect();
        let words: BTreeSet<&str> = text.split(|it: char| !it.is_alphanumeric() && it != '_').collect();
        let missing = package.uses.iter().filter(|(name, ..)| !words.contains(name.replace('-', "_").as_str()));
        unused.extend(missing.map(|(name, ..)| format!("{} of {}", name, package.name)));
    }
    assert!(unused.is_empty(), "dependencies that nothing uses: {unused:?}");
}

#[test]
fn bugs_are_planted_in_packages_that_are_the_shipped_ones_otherwise() {
    let packages = packages();
    let uses = |package: &Package| -> BTreeSet<String> {
        package.uses.iter().filter(|(_, is_dev, _)| !is_dev).map(|(name, ..)| name.trim_end_matches(PLANTED).to_owned()).collect()
    };
    let (planted, shipped): (Vec<_>, Vec<_>) = packages.iter().partition(|package| package.name.ends_with(PLANTED));
    assert_eq!(planted.len(), 2);
    for package in planted {
        let of = shipped.iter().find(|shipped| shipped.name == package.name.trim_end_matches(PLANTED)).unwrap();
        assert_eq!(uses(package), uses(of), "{} has other dependencies than {}", package.name, of.name);
    }
}

#[test]
fn shipped_packages_know_nothing_of_planted_bugs() {
    let (all, sources) = (packages(), sources());
    let is_shipped = |package: &&Package| !package.directory.starts_with(root().join("jepsen"));
    for Package { name, directory, .. } in all.iter().filter(is_shipped) {
        let own = sources.iter().filter(|path| path.starts_with(directory) && !path.ends_with("cluster/e2e/tests/conventions.rs")).cloned();
        for path in own.chain([directory.join("Cargo.toml")]) {
            let text = fs::read_to_string(&path).unwrap().to_lowercase();
            assert!(!text.contains("planted"), "{} of {name} speaks of planted bugs: they belong into jepsen/planted", path.display());
        }
    }
}

#[test]
fn the_page_on_errors_lists_every_reason_and_no_other() {
    let page = fs::read_to_string(root().join("docs/ERRORS.md")).unwrap();
    let first_cells = page.lines().filter_map(|row| row.strip_prefix("| `")?.split("` |").next());
    let listed: BTreeSet<&str> = first_cells.flat_map(|cell| cell.split("`, `")).collect();
    let declared: BTreeSet<&str> = Reason::ALL.iter().map(|reason| reason.as_str()).collect();
    assert_eq!(listed, declared, "docs/ERRORS.md (left) and proto/src/reason.rs (right) differ");
}

#[test]
fn the_page_for_collectors_names_every_value_of_a_refusal() {
    let page = fs::read_to_string(root().join("docs/COLLECTORS.md")).unwrap();
    let source = fs::read_to_string(root().join("node/src/api/grpc/status.rs")).unwrap();
    let names: BTreeSet<&str> = source.split(".with(\"").skip(1).map(|rest| rest.split('"').next().unwrap()).collect();
    let missing: Vec<_> = names.iter().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty() && names.len() > 10, "values that COLLECTORS.md does not name: {missing:?} of {names:?}");
}

/// Constants of `limits.rs` that users do not meet as a limit.
const NO_LIMITS: [&str; 3] = ["APPLY_VERSION", "APPLY_VERSION_FINAL", "SESSION_CHUNK_LEAVES"];

#[test]
fn the_page_on_limits_says_what_the_code_says() {
    let source = fs::read_to_string(root().join("ledger/src/limits.rs")).unwrap();
    let page = fs::read_to_string(root().join("docs/LIMITS.md")).unwrap();
    let code: BTreeMap<&str, u64> = source.lines().filter_map(constant).filter(|(name, _)| !NO_LIMITS.contains(name)).collect();
    let said: BTreeMap<&str, u64> = page.lines().filter_map(row_of_a_limit).collect();
    assert!(code.len() > 50, "the constants are found: {code:?}");
    assert_eq!(said, code, "docs/LIMITS.md (left) and ledger/src/limits.rs (right) differ");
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

fn sources() -> Vec<PathBuf> {
    let output = Command::new("git").args(["ls-files", "--cached", "--others", "--exclude-standard", "*.rs"]).current_dir(root()).output();
    let listed = String::from_utf8(output.unwrap().stdout).unwrap();
    listed.lines().map(|line| root().join(line)).filter(|path| path.is_file()).collect()
}

fn is_test(path: &Path) -> bool {
    path.components().any(|part| ["tests", "benches", "vectors"].contains(&part.as_os_str().to_str().unwrap()))
        && !path.strip_prefix(root()).unwrap().starts_with("benches/src")
}

/// The code of a file without its unit tests, which stand at the end.
fn code(text: &str) -> &str {
    text.split("#[cfg(test)]\nmod tests").next().unwrap()
}

#[test]
fn files_are_short() {
    for path in sources().iter().filter(|path| !is_test(path)) {
        let text = fs::read_to_string(path).unwrap();
        let lines = code(&text).lines().count();
        assert!(lines <= FILE_LINES_MAX, "{} has {lines} lines, {FILE_LINES_MAX} are the limit", path.display());
    }
}

#[test]
fn functions_are_short() {
    for path in sources().iter().filter(|path| !is_test(path)) {
        let text = fs::read_to_string(path).unwrap();
        let lines: Vec<&str> = code(&text).lines().collect();
        for (start, line) in lines.iter().enumerate() {
            let signature = line.trim_start();
            let indent = line.len() - signature.len();
            let words: Vec<&str> = signature.split(' ').take_while(|word| !word.contains('(') || word.starts_with("pub(")).collect();
            let is_function = words.contains(&"fn") && words.iter().all(|word| is_function_word(word));
            if !is_function || line.ends_with(';') || line.ends_with('}') {
                continue;
            }
            let closing = format!("{}}}", " ".repeat(indent));
            let length = lines[start..].iter().position(|line| **line == closing).map_or(0, |end| end + 1);
            assert!(length <= FUNCTION_LINES_MAX, "{}:{} is a function of {length} lines", path.display(), start + 1);
        }
    }
}

fn is_function_word(word: &str) -> bool {
    ["pub", "pub(crate)", "pub(super)", "const", "async", "fn"].contains(&word)
}

#[test]
fn names_say_what_things_are() {
    for path in sources().iter().filter(|path| !is_test(path)) {
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(!FORBIDDEN_FILES.contains(&name), "{} is called after nothing", path.display());
        assert!(name != "mod.rs", "{}: a module is foo.rs beside foo/", path.display());
        for line in fs::read_to_string(path).unwrap().lines() {
            let declared = ["struct ", "enum ", "trait "].iter().find_map(|kind| {
                let rest = line.trim_start().trim_start_matches("pub(crate) ").trim_start_matches("pub(super) ").trim_start_matches("pub ");
                rest.strip_prefix(kind)
            });
            let Some(declared) = declared else { continue };
            let name: String = declared.chars().take_while(|it| it.is_alphanumeric() || *it == '_').collect();
            assert!(!FORBIDDEN_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)), "{}: {name} says too little", path.display());
        }
    }
}

#[test]
fn nothing_is_left_unfinished() {
    let unfinished = [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("#[", "ignore")];
    for path in sources() {
        let text = fs::read_to_string(&path).unwrap();
        for mark in unfinished {
            assert!(!text.contains(mark), "{} has {mark}", path.display());
        }
    }
}
