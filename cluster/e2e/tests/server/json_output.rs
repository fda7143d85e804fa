//! Everything that `proofline --output json` prints is valid under the published schema of its
//! name.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::{Command, Output, Stdio},
};

use proofline_cluster::Binaries;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The published schemas, compiled. They also reject a top-level member that they do not declare.
struct Validator {
    schemas: boon::Schemas,
    by_name: BTreeMap<&'static str, boon::SchemaIndex>,
}

impl Validator {
    fn new() -> Self {
        let (mut compiler, mut schemas, mut by_name) =
            (boon::Compiler::new(), boon::Schemas::new(), BTreeMap::new());
        for (name, mut schema) in proofline_views::schemas() {
            let location = format!("urn:{name}");
            schema.insert("unevaluatedProperties".to_owned(), false.into());
            compiler.add_resource(&location, schema.to_value()).unwrap();
            by_name.insert(
                name,
                compiler
                    .compile(&location, &mut schemas)
                    .unwrap_or_else(|error| panic!("{name}: {error:#}")),
            );
        }
        Self { schemas, by_name }
    }

    fn check(&self, document: &Value) -> Result<(), String> {
        let index = document["schema"]
            .as_str()
            .and_then(|name| self.by_name.get(name))
            .ok_or("it names no published schema")?;
        self.schemas
            .validate(document, *index)
            .map_err(|error| format!("{error:#}"))
    }
}

/// A development cluster of one node, which is stopped on drop.
struct DevCluster(TempDir);

impl DevCluster {
    fn start() -> Self {
        let cluster = Self(tempfile::tempdir().unwrap());
        let started = cluster.bash("proofline-cluster up --dir cluster --nodes 1");
        assert!(
            started.status.success(),
            "{}",
            String::from_utf8_lossy(&started.stderr)
        );
        cluster
    }

    fn bash(&self, script: &str) -> Output {
        let program = Binaries::beside_current().unwrap().path("proofline");
        let path = std::env::join_paths([
            program.parent().unwrap(),
            Path::new("/usr/bin"),
            Path::new("/bin"),
        ])
        .unwrap();
        let mut bash = Command::new("bash");
        bash.args(["-c", script])
            .current_dir(self.0.path())
            .stdin(Stdio::null())
            .env_clear()
            .env("PATH", path)
            .env("HOME", self.0.path());
        bash.output().unwrap()
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        self.bash("proofline-cluster down --dir cluster");
    }
}

#[test]
fn command_output_matches_its_schema() {
    let output = DevCluster::start().bash(concat!("cd cluster\n", include_str!("json_output.sh")));
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let (validator, mut seen) = (Validator::new(), BTreeSet::new());
    for document in serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter::<Value>()
        .map(Result::unwrap)
    {
        validator
            .check(&document)
            .unwrap_or_else(|problem| panic!("{problem}\n{document:#}"));
        seen.insert(document["schema"].as_str().unwrap().to_owned());
    }
    let unseen: Vec<_> = validator
        .by_name
        .keys()
        .filter(|name| !seen.contains(**name))
        .collect();
    assert!(
        unseen.is_empty(),
        "add the commands that print {unseen:?} to json_output.sh"
    );
}

#[test]
fn changed_document_does_not_match() {
    let session = json!({ "session_id": "run-42", "entries": "3", "initiator": { "kind": "human" }, "contained": "yes", "containment_id": "7" });
    let document = json!({ "schema": "proofline.sessions/v1", "sessions": [session], "is_whole": true, "checkpoint_size": null });
    let validator = Validator::new();
    assert_eq!(validator.check(&document), Ok(()));
    for (pointer, value) in [
        ("/schema", json!("proofline.sessions/v2")),
        ("/checkpoint_size", json!(9)),
        ("/sessions/0/entries", json!(3)),
        ("/sessions/0/contained", json!("maybe")),
        ("/sessions/0/initiator/kind", json!("HUMAN")),
    ] {
        let mut changed = document.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        assert!(validator.check(&changed).is_err(), "{pointer}");
    }
    let (mut without, mut with_more) = (document.clone(), document);
    without.as_object_mut().unwrap().remove("checkpoint_size");
    with_more["basis"] = json!("verified");
    assert!(validator.check(&without).is_err() && validator.check(&with_more).is_err());
}
