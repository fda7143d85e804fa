//! Generates the names and values of a command's fields, so that a list of them leaves none out.

use std::collections::BTreeSet;

use prost_types::{
    DescriptorProto, FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use crate::canonical::type_name;
use crate::versions::{camel, snake};

/// Implements `name` for commands and event bodies, and `list_fields` for every message that a
/// command can hold.
pub(crate) fn listing(messages: &[&DescriptorProto]) -> Result<String, String> {
    let mut code =
        names(crate::message(messages, "Command")?) + &names(crate::message(messages, "Event")?);

    code += "impl crate::v1::command::Action {
        pub(crate) fn list_fields(&self, fields: &mut crate::fields::Fields) {
            with_command!(self, command => command.list_fields(\"\", fields));
        }
    }\n";

    let mut pending = vec!["Command"];
    let mut done = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if !done.insert(name) {
            continue;
        }

        let message = crate::message(messages, name)?;
        let nested = message
            .field
            .iter()
            .filter(|field| field.r#type() == Type::Message);
        pending.extend(nested.map(type_name));

        let steps: String = message
            .field
            .iter()
            .map(|field| step(message, field))
            .collect();
        code += &format!(
            "#[allow(clippy::all)]
            impl crate::v1::{name} {{
                pub fn list_fields(&self, path: &str, fields: &mut crate::fields::Fields) {{ {steps} }}
            }}\n"
        );
    }
    Ok(code)
}

/// Implements `name` for the one `oneof` of a message.
fn names(message: &DescriptorProto) -> String {
    let choice = message.oneof_decl.first().map_or("", |first| first.name());
    let arms: String = message
        .field
        .iter()
        .filter(|field| field.oneof_index.is_some())
        .map(|field| format!("Self::{}(_) => {:?},", camel(field.name()), field.name()))
        .collect();

    format!(
        "impl crate::v1::{}::{} {{
            /// Returns the name of its protobuf field.
            pub fn name(&self) -> &'static str {{ match self {{ {arms} }} }}
        }}\n",
        snake(message.name()),
        camel(choice)
    )
}

fn step(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let name = field.name();
    let add = match field.r#type() {
        Type::Message => format!("value.list_fields(&format!(\"{{path}}{name}.\"), fields);"),
        Type::Bytes => format!("fields.add_bytes(path, {name:?}, value);"),
        Type::Enum => format!(
            "fields.add_label(path, {name:?}, *value, \
             crate::v1::{}::try_from(*value).ok().map(|known| known.label()));",
            type_name(field)
        ),
        _ => format!("fields.add(path, {name:?}, value);"),
    };

    let choice = field
        .oneof_index
        .filter(|_| !field.proto3_optional())
        .and_then(|position| message.oneof_decl.get(usize::try_from(position).ok()?));
    match choice {
        Some(choice) => format!(
            "if let Some(crate::v1::{}::{}::{}(value)) = &self.{} {{ {add} }}\n",
            snake(message.name()),
            camel(choice.name()),
            camel(name),
            choice.name()
        ),
        None if field.label() == Label::Repeated
            || field.r#type() == Type::Message
            || field.proto3_optional() =>
        {
            format!("for value in self.r#{name}.iter() {{ {add} }}\n")
        }
        None => format!(
            "if self.r#{name} != Self::default().r#{name} {{ let value = &self.r#{name}; {add} }}\n"
        ),
    }
}
