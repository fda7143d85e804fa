//! What a test can do with a ledger, whether its node runs in the test's process or its nodes run
//! in their own.

use std::{
    fs,
    path::{Path, PathBuf},
};

use proofline::CapturedOutput;
use proofline_cluster::{Plan, PlannedNode};

use crate::publisher::PublishGuard;

/// A [`Kit`](crate::Kit) or a [`World`](crate::World). `place` is the position of a node in the
/// plan.
pub trait Fixture {
    /// Returns its files: keys, profiles and the trust policy.
    fn plan(&self) -> &Plan;

    /// Has checkpoints published until the result is dropped, for a call that waits for one over
    /// its own entries.
    fn keep_publishing(&self) -> PublishGuard;

    /// Runs `proofline` as the administrator, who holds every operator's key, however it ends.
    fn proofline(&self, arguments: &[&str]) -> CapturedOutput;

    fn node(&self, place: usize) -> &PlannedNode {
        &self.plan().nodes[place]
    }

    /// Returns a path in its directory, which is removed with it.
    fn path(&self, name: &str) -> String {
        self.plan().root.join(name).display().to_string()
    }

    /// Writes a file in its directory, and returns the path.
    fn write(&self, name: &str, text: &str) -> String {
        fs::write(self.path(name), text).unwrap();
        self.path(name)
    }
}

/// Returns a path in the checkout. It is found at run time, because checkouts that share a target
/// directory share the tests' programs.
pub fn in_checkout(path: &str) -> PathBuf {
    let package = std::env::var("CARGO_MANIFEST_DIR").expect("cargo runs the test");
    Path::new(&package).ancestors().nth(2).unwrap().join(path)
}

/// Returns all files under a directory.
pub fn files(under: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(under)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let (own, directories): (Vec<_>, Vec<_>) = paths.partition(|path| !path.is_dir());
    own.into_iter()
        .chain(directories.iter().flat_map(|directory| files(directory)))
        .collect()
}

/// Returns the library that shifts the wall clock of a process which preloads it.
pub fn libfaketime() -> String {
    let directories = fs::read_dir("/usr/lib").unwrap();
    let library = directories
        .map(|entry| entry.unwrap().path().join("faketime/libfaketimeMT.so.1"))
        .find(|path| path.exists())
        .expect("libfaketime is installed by make setup");
    library.display().to_string()
}
