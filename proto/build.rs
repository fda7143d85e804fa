//! Compiles the protobuf schema with protox, so that no system protoc is needed.

#[path = "build/canonical.rs"]
mod canonical;
#[path = "build/fields.rs"]
mod fields;
#[path = "build/versions.rs"]
mod versions;

use std::{env, error::Error, path::PathBuf};

// For their features: see the manifest.
use {cc as _, unicode_xid as _};

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, field_descriptor_proto::Type,
};

/// Fields that mean the same in every command that has them: name and borrowed type.
const SHARED_FIELDS: [(&str, &str); 7] = [
    ("tenant_id", "str"),
    ("session_id", "str"),
    ("agent_id", "str"),
    ("collector_id", "str"),
    ("server_id", "str"),
    ("tool_name", "str"),
    ("target", "crate::v1::Target"),
];

/// A member of the message `Command`, which is named after its own message.
struct Command<'a> {
    name: &'a str,
    fields: &'a [FieldDescriptorProto],
}

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proofline");
    let public = [
        "proofline/v1/event.proto",
        "proofline/v1/severity.proto",
        "proofline/v1/approver.proto",
        "proofline/v1/containment.proto",
        "proofline/v1/outlet.proto",
        "proofline/v1/passkey.proto",
        "proofline/v1/payload.proto",
        "proofline/v1/entry.proto",
        "proofline/v1/facts.proto",
        "proofline/v1/completeness.proto",
        "proofline/v1/tenant_record.proto",
        "proofline/v1/api.proto",
        "proofline/v1/browse.proto",
        "proofline/v1/payload_service.proto",
        "proofline/v1/cluster.proto",
        "proofline/v1/backup.proto",
    ];
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // The protocols of peers and of the filter's process are not part of the public API.
    std::fs::write(
        out.join("descriptors.bin"),
        prost_bytes(&protox::compile(public, ["."])?),
    )?;
    let descriptors = protox::compile(
        public
            .into_iter()
            .chain(["proofline/peer/v1/peer.proto", "proofline/v1/filter.proto"]),
        ["."],
    )?;

    let messages: Vec<_> = descriptors
        .file
        .iter()
        .filter(|file| file.package() == "proofline.v1")
        .flat_map(|file| &file.message_type)
        .collect();
    let mut commands = Vec::new();
    for member in &message(&messages, "Command")?.field {
        let of = message(&messages, canonical::type_name(member))?;
        commands.push(Command {
            name: of.name(),
            fields: &of.field,
        });
    }
    std::fs::write(
        out.join("commands.rs"),
        dispatch(&commands)
            + &accessors(&commands)
            + &fields::listing(&messages)?
            + &versions::stripping(&descriptors.file, &messages)?,
    )?;
    std::fs::write(out.join("schema.rs"), schema(&messages))?;
    std::fs::write(
        out.join("canonical.rs"),
        canonical::refills(&messages, "Event")?
            + &canonical::writing(message(&messages, "Facts")?)?,
    )?;
    let enums = descriptors
        .file
        .iter()
        .filter(|file| file.package() == "proofline.v1")
        .flat_map(|file| &file.enum_type);
    std::fs::write(
        out.join("labels.rs"),
        enums.map(label).collect::<Result<String, _>>()?,
    )?;

    let grpc = env::var_os("CARGO_FEATURE_GRPC").is_some();
    tonic_prost_build::configure()
        .build_client(grpc)
        .build_server(grpc)
        .boxed(".proofline.v1.Genesis.predecessor")
        .boxed(".proofline.v1.SessionPosition.continues")
        .boxed(".proofline.v1.EndLog.loss")
        .boxed(".proofline.v1.Event.request")
        .boxed(".proofline.v1.Decision.token")
        .boxed(".proofline.v1.EventReceipt.token")
        .boxed(".proofline.v1.ProposeResponse.token")
        .bytes(".proofline.v1.Batch.events")
        .bytes(".proofline.v1.Entry.core")
        .bytes(".proofline.v1.RecordedEvent.event")
        .bytes(".proofline.v1.IndexedEntry.entry")
        .bytes(".proofline.v1.ReadEntriesResponse.entries")
        .bytes(".proofline.peer.v1.LogEntry.group")
        .bytes(".proofline.peer.v1.SnapshotChunk.bytes")
        .compile_fds(descriptors)?;
    Ok(())
}

fn message<'a>(
    messages: &[&'a DescriptorProto],
    name: &str,
) -> Result<&'a DescriptorProto, String> {
    messages
        .iter()
        .copied()
        .find(|it| it.name() == name)
        .ok_or_else(|| format!("there is no message {name}"))
}

/// Writes the table that `src/wire.rs` reads: each message with its fields.
fn schema(messages: &[&DescriptorProto]) -> String {
    let mut messages = messages.to_vec();
    messages.sort_by_key(|message| message.name());

    let rows = messages.iter().map(|message| {
        let fields = message.field.iter().map(|field| {
            let held = match (message.name(), field.name()) {
                ("Entry", "core") => "EntryCore",
                ("RecordedEvent", "event") => "Event",
                ("SignedCommand", "command") => "Command",
                _ => canonical::type_name(field),
            };
            let position = messages.iter().position(|other| other.name() == held);
            let is_text = field.r#type() == Type::String;
            (field.number(), field.name(), is_text, position)
        });
        format!("({:?}, &{:?}),\n", message.name(), Vec::from_iter(fields))
    });
    format!("&[{}]", rows.collect::<String>())
}

/// Writes the one match over all commands, so that no crate needs a list of them only to dispatch.
fn dispatch(commands: &[Command<'_>]) -> String {
    let arms: Vec<_> = commands
        .iter()
        .map(|it| format!("$crate::v1::command::Action::{}($it) => $body", it.name))
        .collect();
    format!(
        "/// Evaluates an expression with the message of a command, whatever its type: `with_command!(action, it => it.encoded_len())`.
        #[macro_export]
        macro_rules! with_command {{ ($action:expr, $it:ident => $body:expr) => {{ match $action {{ {} }} }}; }}\n",
        arms.join(",\n")
    )
}

fn accessors(commands: &[Command<'_>]) -> String {
    let methods = SHARED_FIELDS.map(|(name, kind)| {
        let arms = commands.iter().filter_map(|command| {
            let field = command.fields.iter().find(|field| field.name() == name)?;
            let borrowed = match field.r#type() {
                Type::Message => "as_ref()",
                _ if field.proto3_optional() => "as_deref()",
                _ => "as_str().into()",
            };
            Some(format!(
                "Self::{}(it) => it.{name}.{borrowed},\n",
                command.name
            ))
        });
        format!(
            "/// Returns the field `{name}`, if the command's own message has it.
            pub fn {name}(&self) -> Option<&{kind}> {{ match self {{ {} _ => None }} }}\n",
            arms.collect::<String>()
        )
    });
    format!(
        "impl crate::v1::command::Action {{\n{}}}\n",
        methods.concat()
    )
}

/// Writes `label()` for an enum. Its values share the prefix of the first one,
/// `PREFIX_UNSPECIFIED`.
fn label(enumeration: &EnumDescriptorProto) -> Result<String, String> {
    let (name, values) = (enumeration.name(), &enumeration.value);
    let prefix = values
        .first()
        .and_then(|first| first.name().strip_suffix("UNSPECIFIED"));
    let prefix =
        prefix.filter(|prefix| values.iter().all(|value| value.name().starts_with(prefix)));
    let prefix = prefix.ok_or_else(|| {
        format!("the values of {name} need a common prefix, and the first must end in UNSPECIFIED")
    })?;
    Ok(format!(
        "impl crate::v1::{name} {{
            /// Returns the protobuf name of the value without the prefix `{prefix}`.
            pub fn label(self) -> &'static str {{ &self.as_str_name()[{}..] }}
        }}\n",
        prefix.len()
    ))
}

fn prost_bytes(descriptors: &impl prost::Message) -> Vec<u8> {
    descriptors.encode_to_vec()
}
