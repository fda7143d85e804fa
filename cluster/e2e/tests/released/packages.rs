//! The Python and TypeScript packages of a release: they work with today's relay, and their tests
//! pass with today's packages.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use proofline_cluster::PlannedRelay;

use proofline_kit::in_checkout;

use crate::{Release, Version, succeed};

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

/// Installed once for all tests.
static PYTEST: LazyLock<PathBuf> = LazyLock::new(|| {
    let tools = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pytest");
    if !tools.join("bin/pytest").exists() {
        succeed(Command::new("python3").args(["-m", "venv"]).arg(&tools));
        succeed(Command::new(tools.join("bin/pip")).args(["install", "--quiet", "pytest"]));
    }
    tools.join("bin/pytest")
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

for_each_release!(released_python_tests_still_pass, since 0.2);
fn released_python_tests_still_pass(version: Version) {
    let release = version.unpack(&["packages"]);
    fs::remove_dir_all(release.path("client/python/src")).unwrap();
    succeed(
        python(&PYTEST, &in_checkout("client/python"))
            .arg("-q")
            .current_dir(release.path("client/python")),
    );
}

for_each_release!(released_typescript_tests_still_pass, since 0.2);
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
