//! Messages, calls and command lines: nothing that the newest release has is gone, or means something else.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use ed25519_dalek::SigningKey;
use proofline_kit::in_checkout;
use prost::Message as _;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use serde_json::Value;

use crate::{NEWEST, Version, released, say, today};

/// Every field, value and method by name, with what must stay as it is.
fn parts(set: &FileDescriptorSet) -> BTreeMap<String, String> {
    let mut parts = BTreeMap::new();
    for file in &set.file {
        file.message_type
            .iter()
            .for_each(|message| add_message(&mut parts, file.package(), message));
        file.enum_type
            .iter()
            .for_each(|values| add_enum(&mut parts, file.package(), values));
        for service in &file.service {
            for method in &service.method {
                let (client, server) = (method.client_streaming(), method.server_streaming());
                let what = format!(
                    "{} (stream {client}) to {} (stream {server})",
                    method.input_type(),
                    method.output_type()
                );
                parts.insert(
                    format!("{}.{}.{}", file.package(), service.name(), method.name()),
                    what,
                );
            }
        }
    }
    parts
}

fn add_message(parts: &mut BTreeMap<String, String>, scope: &str, message: &DescriptorProto) {
    let name = format!("{scope}.{}", message.name());
    for field in &message.field {
        let oneof = field
            .oneof_index
            .map(|at| message.oneof_decl[usize::try_from(at).unwrap()].name());
        let what = format!(
            "{} {:?} {:?} {} {oneof:?}",
            field.number(),
            field.r#type(),
            field.label(),
            field.type_name()
        );
        parts.insert(format!("{name}.{}", field.name()), what);
    }
    message
        .nested_type
        .iter()
        .for_each(|nested| add_message(parts, &name, nested));
    message
        .enum_type
        .iter()
        .for_each(|values| add_enum(parts, &name, values));
}

fn add_enum(parts: &mut BTreeMap<String, String>, scope: &str, values: &EnumDescriptorProto) {
    for value in &values.value {
        parts.insert(
            format!("{scope}.{}.{}", values.name(), value.name()),
            value.number().to_string(),
        );
    }
}

#[test]
fn api_has_no_breaking_changes() {
    let released = fs::read(NEWEST.file("api.binpb")).unwrap();
    let [old, new] = [released.as_slice(), proofline_proto::DESCRIPTORS]
        .map(|bytes| parts(&FileDescriptorSet::decode(bytes).unwrap()));
    assert!(
        old.len() > 800,
        "the old descriptors are read: {}",
        old.len()
    );
    // What nodes say to each other is tried with nodes of both releases.
    let changed: Vec<_> = old
        .iter()
        .filter(|(name, what)| !name.starts_with("proofline.peer.") && new.get(*name) != Some(what))
        .collect();
    assert!(changed.is_empty(), "gone or changed: {changed:#?}");
}

/// The words of a usage line that must be given: those outside of brackets, each with its
/// alternatives.
fn required(usage: &str) -> Vec<Vec<String>> {
    let mut depth = 0;
    let outside = usage.chars().filter(|it| {
        depth += i32::from(*it == '[') - i32::from(*it == ']');
        depth == 0 && *it != ']'
    });
    // A call that accepts several items is sent one.
    let outside = outside.collect::<String>().replace("...", "");
    let words = outside.split(|it| {
        depth += i32::from(it == '<') - i32::from(it == '>');
        depth == 0 && it == ' '
    });
    words
        .filter(|word| !word.is_empty())
        .map(|word| {
            word.split('|')
                .map(|it| it.replace(['<', '>'], ""))
                .collect()
        })
        .collect()
}

#[test]
fn released_flags_work_and_none_became_required() {
    let lines = fs::read_to_string(NEWEST.file("command-lines.txt")).unwrap();
    assert!(lines.lines().count() > 100);
    let mut helps = BTreeMap::new();
    for line in lines.lines() {
        let [words, flags, usage] = line.split(" :: ").collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let (program, commands) = words.split_once(' ').unwrap_or((words, ""));

        let help = helps.entry(words).or_insert_with(|| {
            say(Command::new(today(program))
                .args(commands.split_whitespace())
                .arg("--help"))
        });
        assert_eq!(help.code, Some(0), "{words}: {}", help.err);
        let known: Vec<&str> = help
            .out
            .split(|it: char| !it.is_ascii_alphanumeric() && it != '-')
            .collect();

        for flag in flags.split_whitespace() {
            assert!(known.contains(&flag), "{words} no longer takes {flag}");
        }

        let now = help
            .out
            .lines()
            .find_map(|line| line.strip_prefix("Usage: "))
            .unwrap_or_else(|| panic!("{words}: no usage"));
        let was_given = |accepted: &Vec<String>| {
            required(usage)
                .iter()
                .any(|given| given.iter().all(|it| accepted.contains(it)))
        };
        let more: Vec<_> = required(now)
            .into_iter()
            .filter(|accepted| !was_given(accepted))
            .collect();
        assert!(more.is_empty(), "{words} now asks for {more:?}");
    }
    assert!(!helps.is_empty());
}

#[test]
fn plan_gives_same_genesis_and_policy() {
    let [log, alice, bob, node] = [1, 2, 3, 4].map(|seed| {
        hex::encode(
            SigningKey::from_bytes(&[seed; 32])
                .verifying_key()
                .as_bytes(),
        )
    });
    let plan = format!(
        r#"origin = "ledger.example/agents"
        log_public_key = "{log}"
        operators = [
            {{ id = "alice", public_key = "{alice}", roles = ["registrar"] }},
            {{ id = "bob", public_key = "{bob}", roles = ["registrar", "responder"] }},
        ]
        nodes = [{{ id = 1, name = "ledger.example/node-1", public_key = "{node}" }}]
        grants = [{{ spiffe_id = "spiffe://ledger.example/admin", role = "operator", tenant = "*" }}]"#
    );
    let made_by = |program: &Path, plan: &str| {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("plan"), plan).unwrap();
        let arguments = [
            "cluster", "genesis", "create", "plan", "--out", "genesis", "--policy", "policy",
        ];
        let said = say(Command::new(program)
            .args(arguments)
            .current_dir(directory.path()));
        assert_eq!(said.code, Some(0), "{}", said.err);
        ["genesis", "policy"].map(|name| fs::read(directory.path().join(name)).unwrap())
    };
    for version in Version::ALL {
        let named = format!("apply_version = {}\n{plan}", version.apply_version());
        assert_eq!(
            made_by(&today("proofline"), &named),
            made_by(&released("proofline"), &named),
            "{version:?}"
        );
    }
}

/// Returns the JSON paths at which an OpenAPI document or a JSON schema lacks a route, member,
/// status or value of an older one, or requires more.
fn breaking_changes(path: &str, old: &Value, new: &Value) -> Vec<String> {
    // A schema of a request is closed, or open to the bodies of events; one of an answer says
    // nothing of other members.
    let required = |schema: &Value| schema["required"].as_array().cloned().unwrap_or_default();
    let requires_more = old.get("additionalProperties").is_some()
        && required(new)
            .iter()
            .any(|name| !required(old).contains(name));
    match (old, new) {
        _ if requires_more => vec![format!("{path}.required")],
        (Value::Object(old), Value::Object(_)) => old
            .iter()
            .filter(|(name, value)| {
                !(["description", "summary"].contains(&name.as_str()) && value.is_string())
            })
            .flat_map(|(name, value)| {
                breaking_changes(&format!("{path}.{name}"), value, &new[name])
            })
            .collect(),
        (Value::Array(old), Value::Array(new)) => {
            let is_gone = |old: &&Value| {
                !new.iter()
                    .any(|new| breaking_changes(path, old, new).is_empty())
            };
            old.iter()
                .filter(is_gone)
                .map(|gone| format!("{path}[{gone}]"))
                .collect()
        }
        _ if old == new => Vec::new(),
        _ => vec![path.to_owned()],
    }
}

#[test]
fn relay_api_is_backward_compatible() {
    let read =
        |path: &Path| serde_saphyr::from_str::<Value>(&fs::read_to_string(path).unwrap()).unwrap();
    let mut old = read(&NEWEST.file("openapi.yaml"));
    // A longer timeout was refused, and is now shortened.
    let timeout = &mut old["components"]["schemas"]["Question"]["properties"]["timeout_ms"];
    timeout.as_object_mut().unwrap().remove("maximum").unwrap();

    // The relay's own tests compare this file with its code.
    let mut new = read(&in_checkout("client/relay/openapi.yaml"));
    assert_eq!(breaking_changes("", &old, &new), [""; 0]);

    new["paths"].as_object_mut().unwrap().remove("/v1/events");
    new["components"]["schemas"]["Question"]["required"]
        .as_array_mut()
        .unwrap()
        .push("agent".into());
    new["components"]["schemas"]["Word"]["enum"]
        .as_array_mut()
        .unwrap()
        .remove(0);
    assert_eq!(breaking_changes("", &old, &new).len(), 3);
}

#[test]
fn chart_accepts_released_values() {
    let release = NEWEST.unpack(&["packages"]);
    let schema = "cluster/deploy/kubernetes/chart/values.schema.json";
    let [old, new] = [release.path(schema), in_checkout(schema)]
        .map(|file| serde_json::from_slice::<Value>(&fs::read(file).unwrap()).unwrap());

    assert_eq!(breaking_changes("", &old, &new), [""; 0]);
}
