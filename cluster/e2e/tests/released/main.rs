//! The two promises: what any release wrote opens, whole, and the programs of the newest one work
//! with today's.
//!
//! `PROOFLINE_RELEASED` names a directory with those programs, and perhaps with the data and evidence
//! of every release (`make released`). Those of 0.1.0 are at its top, and those of each later release
//! in a folder named after its commit. No test starts a program of an earlier release: the newest
//! says what their data means, and it was tested against them.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    unreachable_pub
)]

/// Makes a test for each release of a function that takes a [`Version`]. With `since`, earlier
/// releases lack what it tests.
///
/// With `exhaustive`, CI runs only the newest release, and leaves the repeats to the acceptance
/// suite `releases`. A path that only an earlier release takes then needs a test of its own.
macro_rules! for_each_release {
    (@since 0.1 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.2 [$($rows)* (v0_1 V0_1)] $($rest)*); };
    (@since 0.2 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.3 [$($rows)* (v0_2 V0_2)] $($rest)*); };
    (@since 0.3 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.4 [$($rows)* (v0_3 V0_3)] $($rest)*); };
    (@since 0.4 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.5 [$($rows)* (v0_4 V0_4)] $($rest)*); };
    (@since 0.5 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.6 [$($rows)* (v0_5 V0_5)] $($rest)*); };
    (@since 0.6 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@since 0.7 [$($rows)* (v0_6 V0_6)] $($rest)*); };
    (@since 0.7 [$($rows:tt)*] $($rest:tt)*) => { for_each_release!(@tier [$($rows)*] (v0_7 V0_7) $($rest)*); };
    (@tier $earlier:tt $newest:tt $mode:tt async $test:ident) => { for_each_release!(@module $earlier $newest $mode $test async); };
    (@tier $earlier:tt $newest:tt $mode:tt $test:ident) => { for_each_release!(@module $earlier $newest $mode $test blocking); };
    (@module [$($earlier:tt)*] $newest:tt [] $test:ident $kind:ident) => {
        mod $test {
            use super::$test as check;
            for_each_release!(@tests $kind $($earlier)* $newest);
        }
    };
    (@module [$($earlier:tt)*] $newest:tt [exhaustive] $test:ident $kind:ident) => {
        mod $test {
            use super::$test as check;
            for_each_release!(@tests $kind $newest);

            mod exhaustive {
                use super::check;
                for_each_release!(@tests $kind $($earlier)*);
            }
        }
    };
    (@tests async $(($name:ident $version:ident))*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            check(crate::Version::$version).await;
        }
    )*};
    (@tests blocking $(($name:ident $version:ident))*) => {$(
        #[test]
        fn $name() {
            check(crate::Version::$version);
        }
    )*};
    ($($test:ident)+, since $first:tt $(, $mode:ident)?) => { for_each_release!(@since $first [] [$($mode)?] $($test)+); };
    ($($test:ident)+ $(, $mode:ident)?) => { for_each_release!(@since 0.1 [] [$($mode)?] $($test)+); };
}

mod approvals;
mod backup;
mod clients;
mod console;
mod contract;
mod evidence;
mod imports;
mod mixed;
mod packages;
mod programs;
mod relay;
mod rules;
mod stored;
mod turns;
mod upgrade;
mod verdicts;
mod waiting;

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use proofline_cluster::{Binaries, Plan, Port};
use proofline_kit::in_checkout;
use serde_json::Value;
use tempfile::TempDir;

/// The stored clusters have fixed ports. They are reserved for the whole run, so that no new
/// cluster draws one.
static STORED_PORTS: LazyLock<Vec<Port>> = LazyLock::new(|| {
    let stored = Version::ALL
        .into_iter()
        .filter(|version| version.folder().join("cluster.tar.zst").exists());
    let nodes = stored.flat_map(|version| {
        let root = tempfile::tempdir().unwrap();
        version.extract("cluster", root.path());
        Plan::load(&root.path().join("cluster")).unwrap().nodes
    });
    nodes
        .flat_map(|node| [node.peer, node.client, node.tiles])
        .filter_map(Port::keep)
        .collect()
});

/// A release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    V0_1,
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
    V0_7,
}

/// The release whose programs must work with today's.
pub(crate) const NEWEST: Version = Version::V0_7;

impl Version {
    pub(crate) const ALL: [Self; 7] = [
        Self::V0_1,
        Self::V0_2,
        Self::V0_3,
        Self::V0_4,
        Self::V0_5,
        Self::V0_6,
        Self::V0_7,
    ];

    fn folder(self) -> PathBuf {
        let directory = std::env::var_os("PROOFLINE_RELEASED")
            .expect("PROOFLINE_RELEASED names what the releases left");
        let folder = match self {
            Self::V0_1 => "",
            Self::V0_2 => "7fd4103",
            Self::V0_3 => "4699202e",
            Self::V0_4 => "d6e51258",
            Self::V0_5 => "f4bacbc3",
            Self::V0_6 => "1c7f8395",
            Self::V0_7 => "b5f06132",
        };
        Path::new(&directory).join(folder)
    }

    /// A file that the release left.
    pub(crate) fn file(self, name: &str) -> PathBuf {
        let file = self.folder().join(name);
        assert!(file.exists(), "{} is not there", file.display());
        file
    }

    /// The newest apply version that it knows.
    pub(crate) fn apply_version(self) -> u32 {
        match self {
            Self::V0_1 => 1,
            Self::V0_2 => 2,
            Self::V0_3 => 3,
            Self::V0_4 => 4,
            Self::V0_5 => 5,
            Self::V0_6 => 6,
            Self::V0_7 => 7,
        }
    }

    /// One of its small archives in the checkout, for [`proofline_kit::Kit::open`].
    pub(crate) fn recording(self, name: &str) -> PathBuf {
        let minor = self as usize + 1;
        in_checkout(&format!("cluster/kit/releases/0.{minor}.0-{name}.tar.gz"))
    }

    /// The tool map of its `traces.jsonl.gz`.
    pub(crate) fn import_tools(self) -> PathBuf {
        self.file(if self >= Self::V0_3 {
            "sample-tools.toml"
        } else {
            "airline-tools.toml"
        })
    }

    pub(crate) fn unpack(self, archives: &[&str]) -> Release {
        LazyLock::force(&STORED_PORTS);

        let root = tempfile::tempdir().unwrap();
        archives
            .iter()
            .for_each(|archive| self.extract(archive, root.path()));
        Release {
            version: self,
            root,
        }
    }

    fn extract(self, archive: &str, directory: &Path) {
        let (file, mut tar) = (
            self.file(&format!("{archive}.tar.zst")),
            Command::new("tar"),
        );
        tar.args(["--extract", "--zstd", "--no-same-owner", "--file"])
            .arg(&file)
            .arg("--directory")
            .arg(directory);
        assert!(
            tar.status().unwrap().success(),
            "{} cannot be unpacked",
            file.display()
        );
    }
}

/// The files of an earlier release, unpacked for one test.
pub(crate) struct Release {
    pub(crate) version: Version,
    root: TempDir,
}

impl Release {
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// The key of one of its collectors, as a file that only its owner reads.
    pub(crate) fn key(&self, name: &str) -> PathBuf {
        let key = self.path(name);
        fs::copy(self.version.file(name), &key).unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
        key
    }
}

/// The programs of the [newest](NEWEST) release, which are unpacked once for all tests.
pub(crate) fn released_programs() -> Binaries {
    static UNPACKED: LazyLock<PathBuf> = LazyLock::new(|| {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("released-{NEWEST:?}"));
        fs::create_dir_all(&directory).unwrap();
        NEWEST.extract("programs", &directory);
        directory.join("programs")
    });
    Binaries::in_directory(&UNPACKED)
}

/// One of them.
pub(crate) fn released(name: &str) -> PathBuf {
    released_programs().path(name)
}

/// A program of today.
pub(crate) fn today(name: &str) -> PathBuf {
    Binaries::beside_current().unwrap().path(name)
}

/// A program's output.
#[derive(Debug)]
pub(crate) struct Said {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Said {
    /// The JSON documents that it wrote, one after the other.
    pub(crate) fn json(&self) -> Vec<Value> {
        let documents = serde_json::Deserializer::from_str(&self.out).into_iter();
        documents
            .collect::<Result<_, _>>()
            .unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }
}

/// Runs a program to its end.
pub(crate) fn say(command: &mut Command) -> Said {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    Said {
        code: output.status.code(),
        out: text(output.stdout),
        err: text(output.stderr),
    }
}

/// Runs a program that is to succeed.
#[track_caller]
pub(crate) fn succeed(command: &mut Command) -> Said {
    let said = say(command);
    assert_eq!(said.code, Some(0), "{command:?}: {}{}", said.out, said.err);
    said
}

/// Asserts that a program of today ends as the old one did, and says at least what that said.
#[track_caller]
pub(crate) fn assert_says_as_much(old: &Said, new: &Said, what: &str) {
    assert_says_as_much_except(old, new, &[], what);
}

/// The same, apart from some fields.
#[track_caller]
pub(crate) fn assert_says_as_much_except(old: &Said, new: &Said, may_differ: &[&str], what: &str) {
    assert_eq!(old.code, new.code, "{what}: {new:?}");
    let (old, new) = (old.json(), new.json());
    assert!(!old.is_empty() && old.len() == new.len(), "{what}");
    for (old, new) in old.iter().zip(&new) {
        assert_eq!(lacks(old, new, may_differ), [""; 0], "{what}");
    }
}

/// Returns where `new` lacks something that `old` says. More fields are allowed, other values are
/// not.
pub(crate) fn lacks(old: &Value, new: &Value, may_differ: &[&str]) -> Vec<String> {
    let below = |name: String, old: &Value, new: &Value| -> Vec<String> {
        lacks(old, new, may_differ)
            .into_iter()
            .map(|lack| format!("{name}.{lack}"))
            .collect()
    };
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old
            .iter()
            .filter(|(name, _)| !may_differ.contains(&name.as_str()))
            .flat_map(|(name, value)| {
                below(name.clone(), value, new.get(name).unwrap_or(&Value::Null))
            })
            .collect(),
        // Names with values are fields, too.
        (Value::Array(old), Value::Array(new))
            if old.len() == new.len() || (old.len() < new.len() && old.iter().all(is_named)) =>
        {
            old.iter()
                .zip(new)
                .enumerate()
                .flat_map(|(place, (old, new))| below(place.to_string(), old, new))
                .collect()
        }
        _ if old == new => Vec::new(),
        _ => vec![format!(" was {old}, is {new}")],
    }
}

fn is_named(value: &Value) -> bool {
    value.get("name").is_some() && value.get("value").is_some()
}

#[test]
fn lacks_reports_missing_fields() {
    let old = serde_json::json!({"a": [1, {"b": 2, "at": 3}]});
    assert_eq!(
        lacks(
            &old,
            &serde_json::json!({"a": [1, {"b": 2, "at": 4, "c": 5}]}),
            &["at"]
        ),
        [""; 0]
    );
    assert_eq!(
        lacks(&old, &serde_json::json!({"a": [1, {"at": 3}]}), &["at"]),
        ["a.1.b. was 2, is null"]
    );
    assert_eq!(
        lacks(&old, &serde_json::json!({"a": [1]}), &["at"]).len(),
        1
    );
    let facts = |size: u64| serde_json::json!([{"name": "size", "value": size}, {"name": "root", "value": "x"}]);
    let one = serde_json::json!([facts(1)[0]]);
    assert_eq!(
        (
            lacks(&one, &facts(1), &[]).len(),
            lacks(&one, &facts(2), &[]).len(),
            lacks(&facts(1), &one, &[]).len()
        ),
        (0, 1, 1)
    );
}
