//! Converts the protobuf messages to and from JSON, using their descriptors.
//!
//! Fields keep their protobuf names. Bytes are lower-case hex, enums are lower case without their
//! prefix, and 64-bit numbers are strings. Bytes that embed a message (the event in an entry, the
//! command in a signed command) are shown as that message. Parsing rejects unknown fields.
//! It also takes protobuf's standard JSON: names in camel case, base64, enums by number, and whole
//! numbers with a point or an exponent.
//!
//! ```
//! use proofline_proto::v1;
//!
//! let event: v1::Event = proofline_forms::from_json("Event", &serde_json::json!({ "vantage": "gateway_observed" }))?;
//! assert_eq!(event.vantage(), v1::Vantage::GatewayObserved);
//! # Ok::<(), proofline_forms::FormError>(())
//! ```

#![cfg_attr(
    test,
    allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)
)]

mod integer;
mod phrase;
mod schema;

use std::sync::LazyLock;

use base64::prelude::*;
use prost::Message;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind,
    MessageDescriptor, Value,
};
use serde_json::{Map, Value as Json};
use thiserror::Error;

pub use integer::integer;
pub use phrase::command_phrase;
pub use schema::{MessageSchema, json_schema};

const PACKAGE: &str = "proofline.v1";
const WIDE_NUMBER: &str = "a whole number (from 10^15 on, without a point or an exponent)";
/// Bytes fields that embed a message.
const EMBEDDED: [(&str, &str); 3] = [
    ("proofline.v1.RecordedEvent.event", "Event"),
    ("proofline.v1.SignedCommand.command", "Command"),
    ("proofline.v1.Entry.core", "EntryCore"),
];

static CONTRACT: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proofline_proto::DESCRIPTORS)
        .expect("the descriptors of this build are valid")
});

/// An error converting a message to or from JSON.
#[derive(Debug, Error)]
pub enum FormError {
    /// This build has no message of that name.
    #[error("{0}: this build has no such message")]
    NoMessage(String),
    /// A message has no such field.
    #[error("{at}: there is no field {name:?}; there are {known}")]
    UnknownField {
        /// The JSON path.
        at: String,
        /// The unknown field name.
        name: String,
        /// The valid field names.
        known: String,
    },
    /// A value has the wrong type.
    #[error("{at}: expected {expected}, found {found}")]
    Expected {
        /// The JSON path.
        at: String,
        /// The expected type.
        expected: String,
        /// The value found.
        found: String,
    },
    /// Two fields of the same `oneof` are set.
    #[error("{at}: only one of {first} and {second} may be given")]
    Twice {
        /// The JSON path.
        at: String,
        /// The first field.
        first: String,
        /// The second field.
        second: String,
    },
    /// The bytes do not decode as the message.
    #[error("the message cannot be decoded: {0}")]
    Decode(#[from] prost::DecodeError),
}

/// Converts a protobuf message to JSON.
pub fn to_json(name: &str, message: &impl Message) -> Result<Json, FormError> {
    bytes_to_json(name, &message.encode_to_vec())
}

fn bytes_to_json(name: &str, bytes: &[u8]) -> Result<Json, FormError> {
    let message = DynamicMessage::decode(descriptor(name)?, bytes)?;
    Ok(message_to_json(&message))
}

/// Parses a protobuf message from JSON.
pub fn from_json<M: Message + Default>(name: &str, json: &Json) -> Result<M, FormError> {
    let message = message_from_json(&descriptor(name)?, json, name)?;
    Ok(M::decode(message.encode_to_vec().as_slice())?)
}

fn descriptor(name: &str) -> Result<MessageDescriptor, FormError> {
    CONTRACT
        .get_message_by_name(&format!("{PACKAGE}.{name}"))
        .ok_or_else(|| FormError::NoMessage(name.to_owned()))
}

fn message_to_json(message: &DynamicMessage) -> Json {
    let members = message
        .fields()
        .map(|(field, value)| (field.name().to_owned(), field_to_json(&field, value)));
    Json::Object(members.collect())
}

fn field_to_json(field: &FieldDescriptor, value: &Value) -> Json {
    let embedded = EMBEDDED.iter().find(|(name, _)| *name == field.full_name());
    match (value, embedded) {
        (Value::List(values), _) => Json::Array(
            values
                .iter()
                .map(|value| value_to_json(&field.kind(), value))
                .collect(),
        ),
        (Value::Bytes(bytes), Some((_, embedded))) => {
            bytes_to_json(embedded, bytes).unwrap_or_else(|_| Json::String(hex::encode(bytes)))
        }
        (value, _) => value_to_json(&field.kind(), value),
    }
}

fn value_to_json(kind: &Kind, value: &Value) -> Json {
    match (value, kind) {
        (Value::Bool(flag), _) => Json::Bool(*flag),
        (Value::I32(number), _) => Json::from(*number),
        (Value::U32(number), _) => Json::from(*number),
        (Value::I64(number), _) => Json::String(number.to_string()),
        (Value::U64(number), _) => Json::String(number.to_string()),
        (Value::String(text), _) => Json::String(text.clone()),
        (Value::Bytes(bytes), _) => Json::String(hex::encode(bytes)),
        (Value::EnumNumber(number), Kind::Enum(schema)) => Json::String(enum_name(schema, *number)),
        (Value::EnumNumber(number), _) => Json::from(*number),
        (Value::Message(message), _) => message_to_json(message),
        // The protobuf schema has neither floats nor maps.
        (Value::F32(_) | Value::F64(_) | Value::List(_) | Value::Map(_), _) => Json::Null,
    }
}

fn enum_name(schema: &EnumDescriptor, number: i32) -> String {
    let known = schema
        .get_value(number)
        .map(|value| short_name(schema, value.name()));
    known.unwrap_or_else(|| number.to_string())
}

/// `VANTAGE_SELF_REPORTED` of `Vantage` is `self_reported`.
fn short_name(schema: &EnumDescriptor, name: &str) -> String {
    let mut prefix = String::new();
    for (index, character) in schema.name().char_indices() {
        if character.is_ascii_uppercase() && index > 0 {
            prefix.push('_');
        }
        prefix.push(character.to_ascii_uppercase());
    }
    name.strip_prefix(&format!("{prefix}_"))
        .unwrap_or(name)
        .to_ascii_lowercase()
}

fn message_from_json(
    schema: &MessageDescriptor,
    json: &Json,
    at: &str,
) -> Result<DynamicMessage, FormError> {
    let members = json
        .as_object()
        .ok_or_else(|| expected(at, "an object", json))?;

    let mut message = DynamicMessage::new(schema.clone());
    for (name, value) in members.iter().filter(|(_, value)| !value.is_null()) {
        let field = schema
            .get_field_by_name(name)
            .or_else(|| schema.get_field_by_json_name(name))
            .ok_or_else(|| unknown_field(schema, name, at))?;
        check_alone(&field, members, at)?;
        let value = field_from_json(&field, value, &format!("{at}.{name}"))?;
        message.set_field(&field, value);
    }
    Ok(message)
}

fn check_alone(
    field: &FieldDescriptor,
    members: &Map<String, Json>,
    at: &str,
) -> Result<(), FormError> {
    let (name, standard) = (field.name(), field.json_name());
    if name != standard && members.contains_key(name) && members.contains_key(standard) {
        return Err(FormError::Twice {
            at: at.to_owned(),
            first: name.to_owned(),
            second: standard.to_owned(),
        });
    }

    let Some(choice) = field.containing_oneof() else {
        return Ok(());
    };
    let mut others = choice.fields().filter(|other| {
        other.number() != field.number()
            && (members.contains_key(other.name()) || members.contains_key(other.json_name()))
    });
    match others.next() {
        Some(other) => Err(FormError::Twice {
            at: at.to_owned(),
            first: field.name().to_owned(),
            second: other.name().to_owned(),
        }),
        None => Ok(()),
    }
}

fn field_from_json(field: &FieldDescriptor, json: &Json, at: &str) -> Result<Value, FormError> {
    if field.cardinality() != Cardinality::Repeated {
        return value_from_json(field, json, at);
    }

    let members = json
        .as_array()
        .ok_or_else(|| expected(at, "a list", json))?;
    let values = members
        .iter()
        .enumerate()
        .map(|(index, json)| value_from_json(field, json, &format!("{at}[{index}]")));
    values.collect::<Result<_, _>>().map(Value::List)
}

fn value_from_json(field: &FieldDescriptor, json: &Json, at: &str) -> Result<Value, FormError> {
    let is_time = field.name().ends_with("_unix_ns");

    match field.kind() {
        Kind::Bool => json
            .as_bool()
            .map(Value::Bool)
            .ok_or_else(|| expected(at, "true or false", json)),
        Kind::String => json
            .as_str()
            .map(|text| Value::String(text.to_owned()))
            .ok_or_else(|| expected(at, "a text", json)),
        Kind::Bytes => hex_bytes(json)
            .or_else(|| base64_bytes(json))
            .map(|bytes| Value::Bytes(bytes.into()))
            .ok_or_else(|| expected(at, "hex digits", json)),
        Kind::Message(schema) => message_from_json(&schema, json, at).map(Value::Message),
        Kind::Enum(schema) => enum_number(&schema, json)
            .map(Value::EnumNumber)
            .ok_or_else(|| expected(at, &names(&schema), json)),
        Kind::Fixed64 if is_time => time_ns(json)
            .map(Value::U64)
            .ok_or_else(|| expected(at, "nanoseconds or an RFC 3339 time", json)),
        Kind::Uint64 | Kind::Fixed64 => integer(json)
            .map(Value::U64)
            .ok_or_else(|| expected(at, WIDE_NUMBER, json)),
        Kind::Uint32 | Kind::Fixed32 => integer(json)
            .map(Value::U32)
            .ok_or_else(|| expected(at, "a whole number below 2^32", json)),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => integer(json)
            .map(Value::I32)
            .ok_or_else(|| expected(at, "a whole number of 32 bits", json)),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => integer(json)
            .map(Value::I64)
            .ok_or_else(|| expected(at, WIDE_NUMBER, json)),
        Kind::Float | Kind::Double => {
            Err(expected(at, "nothing: the contract has no fractions", json))
        }
    }
}

fn time_ns(json: &Json) -> Option<u64> {
    integer(json).or_else(|| {
        let time: jiff::Timestamp = json.as_str()?.parse().ok()?;
        u64::try_from(time.as_nanosecond()).ok()
    })
}

/// Hex digits; dashes as in a UUID are allowed.
fn hex_bytes(json: &Json) -> Option<Vec<u8>> {
    hex::decode(json.as_str()?.replace('-', "")).ok()
}

/// Only padding tells base64 from mistyped hex. Every id and digest has a length that needs it.
fn base64_bytes(json: &Json) -> Option<Vec<u8>> {
    let text = json.as_str().filter(|text| text.ends_with('='))?;
    BASE64_STANDARD
        .decode(text)
        .or_else(|_| BASE64_URL_SAFE.decode(text))
        .ok()
}

fn enum_number(schema: &EnumDescriptor, json: &Json) -> Option<i32> {
    if json.is_number() {
        return schema.get_value(integer(json)?).map(|value| value.number());
    }

    let name = json.as_str()?;
    schema
        .values()
        .find(|value| value.name() == name || short_name(schema, value.name()) == name)
        .map(|value| value.number())
}

fn names(schema: &EnumDescriptor) -> String {
    let names: Vec<_> = schema
        .values()
        .filter(|value| value.number() != 0)
        .map(|value| short_name(schema, value.name()))
        .collect();
    format!("one of {}", names.join(", "))
}

fn expected(at: &str, expected: &str, found: &Json) -> FormError {
    let found: String = found.to_string().chars().take(60).collect();
    FormError::Expected {
        at: at.to_owned(),
        expected: expected.to_owned(),
        found,
    }
}

fn unknown_field(schema: &MessageDescriptor, name: &str, at: &str) -> FormError {
    let known: Vec<_> = schema
        .fields()
        .map(|field| field.name().to_owned())
        .collect();
    FormError::UnknownField {
        at: at.to_owned(),
        name: name.to_owned(),
        known: known.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use proofline_proto::v1;
    use serde_json::json;

    use super::*;

    #[test]
    fn event_round_trips_through_json() {
        let json = json!({
            "event_id": "018f7c3e-0000-7000-8000-000000000001",
            "tenant_id": "acme",
            "observed_unix_ns": "2024-05-15T20:00:00Z",
            "vantage": "gateway_observed",
            "action_intent": { "verb": "tool_call", "tool": { "name": "refund" }, "requested_records": "18446744073709551615" },
        });
        let event: v1::Event = from_json("Event", &json).unwrap();
        assert_eq!(event.observed_unix_ns, 1_715_803_200_000_000_000);
        let again = to_json("Event", &event).unwrap();
        assert_eq!(again["vantage"], "gateway_observed");
        assert_eq!(
            again["action_intent"]["requested_records"],
            "18446744073709551615"
        );
        assert_eq!(from_json::<v1::Event>("Event", &again).unwrap(), event);
    }

    #[test]
    fn whole_number_may_have_a_point() {
        let event = |number: Json| {
            let json =
                json!({ "observed_unix_ns": number, "model_call": { "input_tokens": number } });
            from_json::<v1::Event>("Event", &json).unwrap()
        };
        assert_eq!(event(json!(812.0)), event(json!(812)));
    }

    #[test]
    fn errors_name_their_json_path() {
        let mistakes = [
            json!({ "tenant": "acme" }),
            json!({ "action_intent": { "verb": "toolcall" } }),
            json!({ "model_call": {}, "run_ended": {} }),
            json!({ "event_id": "xyz" }),
            json!({ "payloads": {} }),
            json!({ "observed_unix_ns": "yesterday" }),
            json!([]),
        ];
        let messages: Vec<_> = mistakes
            .iter()
            .map(|json| {
                from_json::<v1::Event>("Event", json)
                    .unwrap_err()
                    .to_string()
            })
            .collect();
        insta::assert_snapshot!(messages.join("\n"));
    }

    #[test]
    fn entry_renders_its_event_in_event_form() {
        let event = v1::Event {
            tenant_id: "acme".to_owned(),
            ..Default::default()
        };
        let recorded = v1::RecordedEvent {
            at: None,
            event: event.encode_to_vec().into(),
        };
        let core = v1::EntryCore {
            body: Some(v1::entry_core::Body::Event(recorded)),
            ..Default::default()
        };
        assert_eq!(
            to_json("EntryCore", &core).unwrap()["event"]["event"]["tenant_id"],
            "acme"
        );
    }
}
