//! The packages of the newest release: they work with today's programs, and their tests pass with today's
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

use crate::{NEWEST, Release, succeed, today};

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
pub(crate) static PYTHON_TOOLS: LazyLock<PathBuf> = LazyLock::new(|| {
    let mut install = Command::new(in_checkout(".ci/python-tools.sh"));
    succeed(&mut install).out.trim().into()
});

fn python(program: &Path, package: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env("PYTHONPATH", package.join("src"))
        .env(
            "PROOFLINE_GUARD",
            proofline_kit::program("proofline-guard").get_program(),
        )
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
    pub(crate) fn build() -> Self {
        let release = NEWEST.unpack(&["packages"]);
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

#[test]
fn released_python_tests_still_pass() {
    let release = NEWEST.unpack(&["packages"]);
    fs::remove_dir_all(release.path("client/python/src")).unwrap();
    link_vectors_and_contract(&release);

    // The collector's tests take long, and are today's too.
    succeed(
        python(&PYTHON_TOOLS.join("pytest"), &in_checkout("client/python"))
            .args(["-q", "--ignore=tests/collector"])
            // It tests a private function, whose work the relay does.
            .arg("--ignore=tests/test_results.py")
            .current_dir(release.path("client/python")),
    );
}

#[test]
fn released_typescript_tests_still_pass() {
    let release = NEWEST.unpack(&["packages"]);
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

mod exhaustive {
    use super::*;

    #[test]
    fn released_go_example_works_with_new_nodes() {
        let release = NEWEST.unpack(&["packages"]);
        link_vectors_and_contract(&release);
        succeed(
            Command::new(release.path("client/go/test.sh"))
                .arg(today("proofline").parent().unwrap()),
        );
    }
}
