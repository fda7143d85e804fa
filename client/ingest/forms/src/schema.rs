//! The JSON Schema of a message's JSON form, derived from the same descriptors as the form.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value as Json, json};

use crate::{EMBEDDED, FormError, descriptor, short_name};

/// The schema of what [`to_json`](crate::to_json) returns for a message.
#[derive(Clone, Debug)]
pub struct MessageSchema {
    /// The message itself. No member is required, since a field with its default value is absent.
    pub root: Map<String, Json>,
    /// The messages and enums that `root` refers to as `#/$defs/v1.Name`.
    pub definitions: Map<String, Json>,
}

/// Returns the JSON Schema (draft 2020-12) of a message's JSON form.
pub fn json_schema(name: &str) -> Result<MessageSchema, FormError> {
    let mut definitions = Map::new();
    let root = message_schema(&descriptor(name)?, &mut definitions)?;
    Ok(MessageSchema { root, definitions })
}

fn message_schema(
    message: &MessageDescriptor,
    definitions: &mut Map<String, Json>,
) -> Result<Map<String, Json>, FormError> {
    let mut properties = Map::new();
    for field in message.fields() {
        let value = value_schema(&field, definitions)?;
        let schema = if field.is_list() {
            json!({ "type": "array", "items": value })
        } else {
            value
        };
        properties.insert(field.name().to_owned(), schema);
    }

    Ok(Map::from_iter([
        ("type".to_owned(), "object".into()),
        ("properties".to_owned(), properties.into()),
    ]))
}

fn value_schema(
    field: &FieldDescriptor,
    definitions: &mut Map<String, Json>,
) -> Result<Json, FormError> {
    let text = |pattern: &str| json!({ "type": "string", "pattern": pattern });
    let hex = || text("^([0-9a-f]{2})*$");

    Ok(match field.kind() {
        Kind::Bool => json!({ "type": "boolean" }),
        Kind::String => json!({ "type": "string" }),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Uint32 | Kind::Fixed32 => {
            json!({ "type": "integer" })
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => text("^-?[0-9]+$"),
        Kind::Uint64 | Kind::Fixed64 => text("^[0-9]+$"),
        Kind::Float | Kind::Double => json!({ "type": "null" }),
        Kind::Bytes => match EMBEDDED.iter().find(|(name, _)| *name == field.full_name()) {
            // Bytes that cannot be decoded stay hex.
            Some((_, embedded)) => {
                json!({ "anyOf": [message_reference(&descriptor(embedded)?, definitions)?, hex()] })
            }
            None => hex(),
        },
        Kind::Message(message) => message_reference(&message, definitions)?,
        Kind::Enum(enumeration) => {
            let (name, reference) = reference(enumeration.full_name());
            let known: Vec<_> = enumeration
                .values()
                .map(|value| short_name(&enumeration, value.name()))
                .collect();
            // A value of a later release appears as its number.
            definitions.insert(
                name,
                json!({ "anyOf": [{ "enum": known }, text("^-?[0-9]+$")] }),
            );
            reference
        }
    })
}

fn message_reference(
    message: &MessageDescriptor,
    definitions: &mut Map<String, Json>,
) -> Result<Json, FormError> {
    let (name, reference) = reference(message.full_name());
    if !definitions.contains_key(&name) {
        // The placeholder ends the recursion for a message that contains itself.
        definitions.insert(name.clone(), Json::Null);
        let schema = message_schema(message, definitions)?;
        definitions.insert(name, schema.into());
    }
    Ok(reference)
}

fn reference(full_name: &str) -> (String, Json) {
    let name = full_name.trim_start_matches("proofline.");
    (
        name.to_owned(),
        json!({ "$ref": format!("#/$defs/{name}") }),
    )
}
