#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]
use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::Dimension;
use proofline_verifier::{EntryKeys, LogEntry, command_authority};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value,
};

use super::*;
use crate::index::entry_keys::carried_by;
use crate::index::entry_kinds::kind_of_other;

/// The commands that every release reads, by their numbers in `Command`.
const OF_VERSION_1: [std::ops::RangeInclusive<u32>; 5] =
    [1..=17, 20..=24, 30..=35, 50..=51, 60..=60];

/// Fields whose value must index the entry, with the dimension. Targets are sessions here.
const NAMING: [(&str, Dimension); 6] = [
    ("session_id", Dimension::Session),
    ("agent_id", Dimension::Agent),
    ("collector_id", Dimension::Collector),
    ("server_id", Dimension::Server),
    ("tool_name", Dimension::Tool),
    ("target", Dimension::Session),
];

/// Commands whose CLI name is irregular. The regular form of `revoke_agent` is `agent revoke`.
const CALLED: [(&str, &str); 16] = [
    ("activate_exceptions", "rules activate"),
    ("withdraw_erasure", "payload withdraw"),
    ("register_token_key", "token-key register"),
    ("revoke_token_key", "token-key revoke"),
    ("register_passkey", "operator register"),
    ("revoke_passkey", "operator revoke"),
    ("sign_off_review", "proofline"),
    ("confirm_recovery", "logs confirm"),
    ("end_log", "logs end"),
    ("release", "contain release"),
    ("change_agent_state", "agent state"),
    ("resolve_approval", "approval grant"),
    ("stage_rules", "proofline"),
    ("erase_payloads", "payload erase"),
    ("erase_subject", "payload erase"),
    ("raise_apply_version", "upgrade"),
];

/// A sample command in which every string is the name of its field.
struct Sample {
    /// Its field in `Command`.
    field: FieldDescriptor,
    message: MessageDescriptor,
    action: Action,
}

fn every_command() -> Vec<Sample> {
    let contract = DescriptorPool::decode(proofline_proto::DESCRIPTORS).unwrap();
    let command = contract
        .get_message_by_name("proofline.v1.Command")
        .unwrap();
    let sample = |field: FieldDescriptor| {
        let Kind::Message(message) = field.kind() else {
            panic!("{} is no message", field.name())
        };
        let mut filled = DynamicMessage::new(command.clone());
        filled.set_field(&field, Value::Message(named_throughout(&message)));
        let action = v1::Command::decode(filled.encode_to_vec().as_slice())
            .unwrap()
            .action
            .unwrap();
        Sample {
            field,
            message,
            action,
        }
    };
    command.fields().map(sample).collect()
}

fn named_throughout(descriptor: &MessageDescriptor) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields().filter(|field| !field.is_list()) {
        let value = match field.kind() {
            Kind::String => Value::String(field.name().to_owned()),
            Kind::Enum(_) => Value::EnumNumber(1),
            Kind::Message(inner) => Value::Message(named_throughout(&inner)),
            _ => continue,
        };
        message.set_field(&field, value);
    }
    message
}

/// Parses the table in a section of a page: the commands, the role of every key, and the number of
/// signers.
fn signers_in(page: &str, heading: &str) -> Vec<(String, String, usize)> {
    let text =
        std::fs::read_to_string(std::env::var("CARGO_MANIFEST_DIR").unwrap() + "/../docs/" + page)
            .unwrap();
    let section = text
        .split(heading)
        .nth(1)
        .unwrap()
        .split("\n##")
        .next()
        .unwrap();
    let rows = section.lines().filter_map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [_, names, role, signers, _] = cells[..] else {
            return None;
        };
        let signers = signers
            .split(';')
            .next()?
            .trim_matches('*')
            .parse::<usize>()
            .ok()?;
        Some((names.to_owned(), role.to_owned(), signers))
    });
    rows.collect()
}

fn needed(action: &Action) -> (&'static str, usize) {
    let SignerRequirement { role, signers } = spec_of(action).authority;
    (role.label(), signers)
}

#[test]
fn verifier_and_formats_need_the_same_signers() {
    let rows = signers_in("reference/formats.md", "\n### 6.3 ");
    let each = rows.iter().flat_map(|(names, role, signers)| {
        names
            .split(", ")
            .map(move |name| (name, (role.as_str(), *signers)))
    });
    let said: BTreeMap<&str, (&str, usize)> = each.collect();
    let commands = every_command();
    assert_eq!(
        said.len(),
        commands.len(),
        "docs/reference/formats.md, section 6.3, has every command and no other"
    );
    for Sample {
        message, action, ..
    } in commands
    {
        let (name, SignerRequirement { role, signers }) =
            (message.name(), spec_of(&action).authority);
        assert_eq!(
            command_authority(&action),
            (role, signers),
            "{name}: the verifier (left) asks for others than the ledger (right)"
        );
        assert_eq!(
            said.get(name),
            Some(&needed(&action)),
            "{name}: docs/reference/formats.md, section 6.3, (left) and the ledger (right)"
        );
    }
}

#[test]
fn roles_docs_match_required_signers() {
    let rows = signers_in("operating/grant-access.md", "\n## Commands and signers\n");
    // It also depends on the agent's state, which the command table does not know.
    let names_it = |names: &str, called: &str| {
        names.contains(&format!("`{called}`")) || names.contains(&format!(" {called}`"))
    };
    let row = |called: &str| {
        rows.iter()
            .find(|(names, ..)| !names.contains(", when ") && names_it(names, called))
    };
    for Sample { field, action, .. } in every_command() {
        let own = field.name().split_once('_').map_or_else(
            || field.name().to_owned(),
            |(verb, noun)| format!("{noun} {verb}"),
        );
        let called = CALLED
            .iter()
            .find(|(name, _)| *name == field.name())
            .map_or(own, |(_, called)| (*called).to_owned());
        let group = called.split(' ').next().unwrap();
        let (_, role, signers) = row(&called)
            .or_else(|| row(group))
            .or_else(|| row("proofline"))
            .unwrap();
        assert_eq!(
            (role.as_str(), *signers),
            needed(&action),
            "{called}: docs/operating/grant-access.md (left) and the ledger (right)"
        );
    }
}

#[test]
fn new_commands_need_a_later_version() {
    for Sample {
        field,
        message,
        mut action,
    } in every_command()
    {
        if let Action::RegisterOutlet(v1::RegisterOutlet {
            outlet: Some(outlet),
        }) = &mut action
        {
            // Findings came later than outlets.
            outlet.findings_from = 0;
        }
        let is_first = OF_VERSION_1
            .iter()
            .any(|numbers| numbers.contains(&field.number()));
        assert_eq!(
            spec_of(&action).version == 1,
            is_first,
            "{}: say `from` the version that brings it",
            message.name()
        );
    }
}

#[test]
fn command_belongs_to_the_tenant_it_names() {
    for Sample {
        message, action, ..
    } in every_command()
    {
        let fields = format!("{action:?}").replace("Some(", "");
        let names_one = fields.contains("tenant_id: \"tenant_id\"");
        assert_eq!(
            owner_of(&action) == Owner::Tenant("tenant_id"),
            names_one,
            "{}",
            message.name()
        );
    }
}

#[test]
fn command_is_indexed_by_all_it_names() {
    for Sample {
        message, action, ..
    } in every_command()
    {
        // Its entry is in the session.
        if matches!(action, Action::SealSession(_)) {
            continue;
        }
        let signed = v1::SignedCommand {
            command: v1::Command {
                action: Some(action),
            }
            .encode_to_vec(),
            ..Default::default()
        };
        let core = v1::EntryCore {
            index: 7,
            body: Some(Body::Command(signed)),
            ..Default::default()
        };
        let mut carried = BTreeSet::new();
        carried_by(&core, None, |dimension, tenant, value| {
            carried.insert((dimension, tenant.to_owned(), value.text()));
        });
        let named = NAMING
            .iter()
            .filter(|(field, _)| message.get_field_by_name(field).is_some());
        let named: BTreeSet<Dimension> = named.map(|(_, dimension)| *dimension).collect();
        let found: BTreeSet<Dimension> = carried.iter().map(|(dimension, ..)| *dimension).collect();
        assert_eq!(
            found,
            named,
            "{}: what finds its entry (left), and what it names (right)",
            message.name()
        );

        let entry = v1::Entry {
            core: core.encode_to_vec().into(),
            session_root: Vec::new(),
        };
        let verified =
            EntryKeys::from_entry(&LogEntry::parse(&entry.encode_to_vec()).unwrap()).carried;
        let verified: BTreeSet<_> = verified
            .into_iter()
            .map(|key| (key.dimension, key.tenant_id, key.value))
            .collect();
        assert_eq!(
            verified,
            carried,
            "{}: the verifier (left) finds it by others than the ledger (right)",
            message.name()
        );
    }
}

#[test]
fn command_tenants_match_the_verifier() {
    for Sample {
        message, action, ..
    } in every_command()
    {
        let expected = match (owner_of(&action), Referent::from_action(&action)) {
            (Owner::Tenant(tenant), _) => tenant.to_owned(),
            (_, Some(_)) => "looked up".to_owned(),
            (_, None) => "*".to_owned(),
        };
        let tenant_id = Referent::from_action(&action)
            .map(|_| expected.clone())
            .unwrap_or_default();
        let signed = v1::SignedCommand {
            command: v1::Command {
                action: Some(action),
            }
            .encode_to_vec(),
            ..Default::default()
        };
        let core = v1::EntryCore {
            index: 7,
            tenant_id,
            body: Some(Body::Command(signed)),
            ..Default::default()
        };
        let (tenant, kind) = kind_of_other(&core).unwrap();
        assert_eq!(tenant, expected, "{}", message.name());
        let exact = v1::Entry {
            core: core.encode_to_vec().into(),
            session_root: Vec::new(),
        }
        .encode_to_vec();
        let verified =
            proofline_verifier::EntryKinds::from_entry(&LogEntry::parse(&exact).unwrap(), &exact);
        assert_eq!(
            (verified.tenant, verified.kinds),
            (Some(tenant), vec![kind]),
            "{}",
            message.name()
        );
    }
}
