//! Runs the shipped programs against a ledger, and checks what they print.

use std::process::{Command, Output};

use proofline::CapturedOutput;
use proofline_cluster::{Binaries, TENANT};
use proofline_ledger::limits::APPLY_VERSION;
use serde_json::Value;

use crate::fixture::Fixture;

/// The options by which two registrars sign, for [`CommandLine::typed`].
pub const REGISTRARS: &str = "--signer alice=keys/alice.key.pem --signer bob=keys/bob.key.pem";

/// The command line of a [`Fixture`]. On a kit, each command sees all entries before it.
pub trait CommandLine: Fixture {
    /// Runs a command of the administrator that must succeed, and returns what it prints for
    /// people.
    fn text(&self, arguments: &[&str]) -> String {
        let CapturedOutput {
            exit_code,
            stdout,
            stderr,
        } = self.proofline(arguments);
        assert_eq!(exit_code, 0, "{arguments:?}: {stderr}");
        stdout
    }

    /// Runs a command of the administrator that must succeed, and returns its JSON.
    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.text(&[&["--output", "json"], arguments].concat())).unwrap()
    }

    /// Like [`Self::json`], for a command that takes the tenant.
    fn json_for_tenant(&self, arguments: &[&str]) -> Value {
        self.json(&[arguments, &["--tenant", TENANT]].concat())
    }

    /// Returns the value of `--signer` for an operator.
    fn signer(&self, operator: &str) -> String {
        format!(
            "{operator}={}",
            self.plan().operator_key(operator).display()
        )
    }

    /// Runs a command of the tenant that an operator signs.
    fn sign(&self, operator: &str, arguments: &[&str]) -> Value {
        self.json_for_tenant(&[arguments, &["--signer", &self.signer(operator)]].concat())
    }

    /// Runs a command that two registrars sign.
    fn sign_as_registrars(&self, arguments: &[&str]) -> Value {
        self.json(
            &[
                arguments,
                &[
                    "--signer",
                    &self.signer("alice"),
                    "--signer",
                    &self.signer("bob"),
                ],
            ]
            .concat(),
        )
    }

    /// Activates packs or files of rules, which `--tools` may follow, and returns the index of the
    /// entry.
    fn activate(&self, rules: &[&str]) -> String {
        let activated = self.sign_as_registrars(
            &[&["rules", "activate", "--yes", "--reason", "a test"], rules].concat(),
        );
        activated["index"].as_str().unwrap().to_owned()
    }

    /// Approves the call that a relay's answer holds.
    fn approve(&self, answer: &Value) {
        self.sign(
            "rita",
            &[
                "approval",
                "grant",
                answer["index"].as_str().unwrap(),
                "--reason",
                "a test",
            ],
        );
    }

    /// Raises the apply version to the newest, and returns the warnings.
    fn upgrade(&self) -> String {
        let line = format!("cluster upgrade --to {APPLY_VERSION} --draft --yes {REGISTRARS}");
        let upgraded = self.typed("admin", &line);
        expect(&upgraded, 0, "");
        told(&upgraded)
    }

    /// Ends the newest log, and returns the origin of its successor.
    fn end_log(&self) -> String {
        let ended = self.sign_as_registrars(&["cluster", "logs", "end", "--reason", "planned"]);
        ended["successor"].as_str().unwrap().to_owned()
    }

    /// Returns a session, or `null` if the log has none of that name.
    fn session(&self, session: &str) -> Value {
        let shown = self.proofline(&[
            "--output", "json", "session", "show", session, "--tenant", TENANT,
        ]);
        if shown.exit_code == 0 {
            return serde_json::from_str(&shown.stdout).unwrap();
        }

        assert_eq!(shown.exit_code, 1, "{shown:?}");
        Value::Null
    }

    /// Counts the allowed calls that have no outcome.
    fn unresolved(&self) -> usize {
        self.json_for_tenant(&["review", "unresolved"])["intents"]
            .as_array()
            .unwrap()
            .len()
    }

    /// Runs a process in the ledger's directory. It has the system's clock, whatever a kit's clock
    /// says.
    fn output(&self, command: &mut Command) -> Output {
        let _publishing = self.keep_publishing();
        command.current_dir(&self.plan().root).output().unwrap()
    }

    /// Runs `proofline` as such a process, with the profile of an identity.
    fn run(&self, identity: &str, arguments: &[&str]) -> Output {
        self.output(
            program("proofline")
                .arg("--profile")
                .arg(self.plan().profile(identity))
                .args(arguments),
        )
    }

    /// Like [`Self::run`], for words that hold no spaces.
    fn typed(&self, identity: &str, line: &str) -> Output {
        self.run(identity, &line.split(' ').collect::<Vec<_>>())
    }

    /// Runs `proofline-node recover` as such a process.
    fn recover(&self, line: &str) -> Output {
        self.output(
            program("proofline-node")
                .arg("recover")
                .args(line.split(' ')),
        )
    }
}

impl<F: Fixture> CommandLine for F {}

/// Prepares to run a program of this build.
pub fn program(name: &str) -> Command {
    Command::new(Binaries::beside_current().unwrap().path(name))
}

/// Returns the standard output of a process, followed by its standard error.
pub fn told(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Asserts the exit code of a process, and that it printed a text.
#[track_caller]
pub fn expect(output: &Output, exit_code: i32, said: &str) {
    assert_eq!(output.status.code(), Some(exit_code), "{}", told(output));
    assert!(
        told(output).contains(said),
        "{said:?} is not in: {}",
        told(output)
    );
}
