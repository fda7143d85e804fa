//! The packages of a release: they work with today's programs, and their tests pass with today's
//! packages.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use proofline_cluster::PlannedRelay;

use proofline_kit::in_checkout;

use crate::{Release, Version, succeed, today};

const PYTHON_AGENT: &str = r#"
from proofline import Denied, ask, record
with ask("Read", {"file_path": "/srv/app/main.py"}, session="python"):
    pass
try:
    with ask("Bash", {"command": "git push --force origin main"}, session="python"):
        raise SystemExit("a denied call ran")
except Denied:
    record({"model_call": {"request_model": "small"}}, session="python")
"#;
const TYPESCRIPT_AGENT: &str = r#"
import { Denied, guarded, record } from "./dist/index.js";
const session = "typescript";
await guarded("Read", () => "text", { session })({ file_path: "/srv/app/main.py" });
const refused = await guarded("Bash", () => "ran", { session })({ command: "git push --force origin main" }).catch((error) => error);
if (!(refused instanceof Denied)) throw new Error(`not denied: ${refused}`);
await record({ model_call: { request_model: "small" } }, { session });
"#;

/// The compiler and the types that today's package is built with.
static NODE_MODULES: LazyLock<PathBuf> = LazyLock::new(|| {
    let tools = succeed(
        Command::new(in_checkout(".ci/npm-tools.sh")).current_dir(in_checkout("client/typescript")),
    )
    .out;
    Path::new(tools.trim()).join("node_modules")
});

/// The environment that today's package is tested in, with the collector's dependencies.
static PYTHON_TOOLS: LazyLock<PathBuf> = LazyLock::new(|| {
    let mut install = Command::new(in_checkout(".ci/python-tools.sh"));
    succeed(&mut install).out.trim().into()
});

fn python(program: &Path, package: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env("PYTHONPATH", package.join("src"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

fn tsc(package: &Path, arguments: &[&str]) {
    symlink(&*NODE_MODULES, package.join("node_modules")).unwrap();
    succeed(
        Command::new(NODE_MODULES.join(".bin/tsc"))
            .args(arguments)
            .current_dir(package),
    );
}

/// The packages of the release, ready to be imported.
pub(crate) struct Released(Release);

impl Released {
    pub(crate) fn build(version: Version) -> Self {
        let release = version.unpack(&["packages"]);
        tsc(
            &release.path("client/typescript"),
            &[
                "--project",
                "tsconfig.package.json",
                "--noCheck",
                "--declaration",
                "false",
            ],
        );
        Self(release)
    }

    /// Runs an agent with each package, and returns their sessions.
    pub(crate) fn run_agents(&self, relay: &PlannedRelay) -> [&'static str; 2] {
        let (mut python, mut node) = (
            python("python3".as_ref(), &self.0.path("client/python")),
            Command::new("node"),
        );
        python.args(["-c", PYTHON_AGENT]);
        node.args(["--input-type=module", "--eval", TYPESCRIPT_AGENT])
            .current_dir(self.0.path("client/typescript"));
        for mut agent in [python, node] {
            succeed(
                agent
                    .env("PROOFLINE_RELAY", format!("http://{}", relay.address))
                    .env("PROOFLINE_TOKEN_FILE", &relay.token),
            );
        }
        ["python", "typescript"]
    }
}

/// Prepares Python to run with the package of a release, its collector included.
pub(crate) fn released_python(release: &Release) -> Command {
    let mut command = python(&PYTHON_TOOLS.join("python"), &release.path("client/python"));
    command.env("GRPC_ENABLE_FORK_SUPPORT", "0");
    command
}

/// The packages' own tests read these from the checkout around them.
fn link_vectors_and_contract(release: &Release) {
    for folder in [".ci", "docs", "proto", "verifier"] {
        symlink(in_checkout(folder), release.path(folder)).unwrap();
    }
}

for_each_release!(exhaustive_released_go_example_works_with_new_nodes, since 0.4);
fn exhaustive_released_go_example_works_with_new_nodes(version: Version) {
    let release = version.unpack(&["packages"]);
    link_vectors_and_contract(&release);
    succeed(
        Command::new(release.path("client/go/test.sh")).arg(today("proofline").parent().unwrap()),
    );
}

/// Kills the released collector with a signed batch in its journal, and lets today's deliver it.
const JOURNAL_UPGRADE: &str = r#"
import os, pathlib, sys
root, checkout = map(pathlib.Path, sys.argv[1:3])
sys.path.append(str(checkout / "conformance"))
from driver import Driver
from local_cluster import Cluster
cluster = Cluster(root)
def start(command):
    os.environ["PROOFLINE_DRIVER"] = command
    return Driver(profile=str(cluster.profile), journals=str(root / "journals"), lane=0, session="s")
try:
    cluster.start(1, "--apply-version", sys.argv[3])
    old = start(f"'{sys.executable}' conformance_driver.py")
    old.call("append", content="a")
    old.call("propose", tool="refund", content="{}")
    assert old.run([{"op": "report", "content": "b"}], until="after-store_signed")
    old.kill()
    assert len(cluster.entries("--session", "s")) == 2
    os.environ["PYTHONPATH"] = str(checkout / "python/src")
    new = start(f"'{sys.executable}' '{checkout}/python/tests/cluster/conformance_driver.py'")
    new.call("close")
    new.kill()
    print(cluster.entries("--session", "s"))
finally:
    cluster.stop()
"#;
/// The same for release 0.4.0, which has no conformance driver.
const JOURNAL_UPGRADE_V0_4: &str = r#"
import os, pathlib, sys
from local_cluster import Cluster
from test_kills import Run
cluster = Cluster(pathlib.Path(sys.argv[1]))
try:
    cluster.start(1, "--apply-version", sys.argv[3])
    old = Run(cluster, 0, "work", "after-store_signed-3")
    assert old.reaches_its_step()
    old.kill()
    assert len(cluster.entries("--session", "lane-0")) == 2
    os.environ["PYTHONPATH"] = f"{sys.argv[2]}/python/src"
    assert not Run(cluster, 0, "recover", "never").reaches_its_step()
    print(cluster.entries("--session", "lane-0"))
finally:
    cluster.stop()
"#;

for_each_release!(python_collector_continues_a_released_journal, since 0.4, exhaustive);
fn python_collector_continues_a_released_journal(version: Version) {
    let release = version.unpack(&["packages"]);
    let script = if version == Version::V0_4 {
        JOURNAL_UPGRADE_V0_4
    } else {
        JOURNAL_UPGRADE
    };
    let root = tempfile::tempdir().unwrap();
    let entries = succeed(
        released_python(&release)
            .args(["-c", script])
            .args([root.path(), &in_checkout("client")])
            .arg(version.apply_version().to_string())
            .env("PROOFLINE_PROGRAMS", today("proofline").parent().unwrap())
            .current_dir(release.path("client/python/tests/cluster")),
    );

    for kind in [
        "'intent_declared':",
        "'action_intent':",
        "'action_outcome':",
    ] {
        assert_eq!(entries.out.matches(kind).count(), 1, "{entries:?}");
    }
}

for_each_release!(released_python_tests_still_pass, since 0.2, exhaustive);
fn released_python_tests_still_pass(version: Version) {
    let release = version.unpack(&["packages"]);
    fs::remove_dir_all(release.path("client/python/src")).unwrap();
    link_vectors_and_contract(&release);
    succeed(
        python(&PYTHON_TOOLS.join("pytest"), &in_checkout("client/python"))
            .arg("-q")
            .current_dir(release.path("client/python")),
    );
}

for_each_release!(released_typescript_tests_still_pass, since 0.2, exhaustive);
fn released_typescript_tests_still_pass(version: Version) {
    let release = version.unpack(&["packages"]);
    let package = release.path("client/typescript");
    fs::remove_dir_all(package.join("src")).unwrap();
    succeed(
        Command::new("cp")
            .arg("-r")
            .arg(in_checkout("client/typescript/src"))
            .arg(&package),
    );
    tsc(&package, &[]);
    succeed(
        Command::new("node")
            .args(["--test", "build/tests/"])
            .current_dir(&package),
    );
}
