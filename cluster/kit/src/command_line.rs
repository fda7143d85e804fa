//! Runs `proofline` as the administrator, who holds every operator's key. Each command sees all entries before it.

use proofline::CapturedOutput;
use proofline_cluster::TENANT;
use serde_json::Value;

use crate::kit::Kit;

impl Kit {
    /// Runs a command, however it ends.
    pub fn proofline(&self, arguments: &[&str]) -> CapturedOutput {
        let profile = self.plan().profile("admin").display().to_string();
        let line = [&["proofline", "--profile", &profile], arguments].concat();
        self.while_publishing(|| proofline::capture(&line))
    }

    /// Runs a command that must succeed, and returns what it prints for people.
    pub fn text(&self, arguments: &[&str]) -> String {
        let CapturedOutput { exit_code, stdout, stderr } = self.proofline(arguments);
        assert_eq!(exit_code, 0, "{arguments:?}: {stderr}");
        stdout
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.text(&[&["--output", "json"], arguments].concat())).unwrap()
    }

    /// Like [`Self::json`], for a command that takes the tenant.
    pub fn of_tenant(&self, arguments: &[&str]) -> Value {
        self.json(&[arguments, &["--tenant", TENANT]].concat())
    }

    /// Returns the value of `--signer` for an operator.
    #[must_use]
    pub fn signer(&self, operator: &str) -> String {
        format!("{operator}={}", self.plan().operator_key(operator).display())
    }

    /// Runs a command of the tenant that an operator signs.
    pub fn sign(&self, operator: &str, arguments: &[&str]) -> Value {
        self.of_tenant(&[arguments, &["--signer", &self.signer(operator)]].concat())
    }

    /// Activates packs or files of rules, which `--tools` may follow, and returns the index of the entry.
    pub fn activate(&self, rules: &[&str]) -> String {
        let activated = self.sign_as_registrars(&[&["rules", "activate", "--reason", "a test"], rules].concat());
        activated["index"].as_str().unwrap().to_owned()
    }

    /// Approves the call that a relay's answer holds.
    pub fn approve(&self, answer: &Value) {
        self.sign("rita", &["approval", "grant", answer["index"].as_str().unwrap(), "--reason", "a test"]);
    }

    /// Ends the newest log, and starts its successor.
    pub fn end_log(&self) {
        self.sign_as_registrars(&["log", "end", "--reason", "planned"]);
    }

    /// Returns a session, or `null` if the log has none of that name.
    #[must_use]
    pub fn session(&self, session: &str) -> Value {
        let shown = self.proofline(&["--output", "json", "session", "show", session, "--tenant", TENANT]);
        if shown.exit_code == 0 { serde_json::from_str(&shown.stdout).unwrap() } else { Value::Null }
    }

    /// Counts the allowed calls that have no outcome.
    #[must_use]
    pub fn unresolved(&self) -> usize {
        self.of_tenant(&["unresolved"])["intents"].as_array().unwrap().len()
    }

    fn sign_as_registrars(&self, arguments: &[&str]) -> Value {
        self.json(&[arguments, &["--signer", &self.signer("alice"), "--signer", &self.signer("bob")]].concat())
    }
}
