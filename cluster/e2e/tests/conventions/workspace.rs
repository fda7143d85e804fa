//! The packages and source files of the workspace.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    process::Command,
};

/// The suffix of a package that is a copy of a shipped one, with planted bugs.
pub(crate) const PLANTED: &str = "-planted";

pub(crate) fn root() -> PathBuf {
    Path::new(&std::env::var("CARGO_MANIFEST_DIR").unwrap())
        .ancestors()
        .nth(2)
        .unwrap()
        .to_owned()
}

pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) is_published: bool,
    /// The directory of its manifest.
    pub(crate) directory: PathBuf,
    /// Each dependency: its name, whether only tests use it, and whether it is optional.
    pub(crate) uses: BTreeSet<(String, bool, bool)>,
    /// The main files of programs that are not compiled a second time for unit tests.
    pub(crate) untested: Vec<PathBuf>,
    /// Whether it has a library that is not compiled a second time for unit tests.
    pub(crate) has_untested_library: bool,
    /// Whether `cargo test` runs the examples in its documentation.
    pub(crate) has_doctests: bool,
}

pub(crate) fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root())
        .output()
        .unwrap();
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap().iter();
    packages
        .map(|package| Package {
            name: package["name"].as_str().unwrap().to_owned(),
            is_published: package["publish"].is_null(),
            directory: Path::new(package["manifest_path"].as_str().unwrap())
                .parent()
                .unwrap()
                .to_owned(),
            uses: package["dependencies"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| it["kind"] != "build")
                .map(|it| {
                    (
                        it["name"].as_str().unwrap().to_owned(),
                        it["kind"] == "dev",
                        it["optional"] == true,
                    )
                })
                .collect(),
            untested: package["targets"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|it| it["kind"][0] == "bin" && it["test"] == false)
                .map(|it| it["src_path"].as_str().unwrap().into())
                .collect(),
            has_untested_library: package["targets"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["kind"][0] == "lib" && it["test"] == false),
            has_doctests: package["targets"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["doctest"] == true),
        })
        .collect()
}

pub(crate) fn sources() -> Vec<PathBuf> {
    let output = Command::new("git")
        .args([
            "ls-files",
            "--cached",
            "--others",
            "--exclude-standard",
            "*.rs",
        ])
        .current_dir(root())
        .output();
    let listed = String::from_utf8(output.unwrap().stdout).unwrap();
    listed
        .lines()
        .map(|line| root().join(line))
        .filter(|path| path.is_file())
        .collect()
}
