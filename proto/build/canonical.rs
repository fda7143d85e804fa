//! Generates, for each message that needs it, the calls of `src/canonical.rs`.

use std::collections::BTreeSet;

use prost_types::{
    DescriptorProto, FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

/// Implements `Refill` for the message `root` and for all that it contains.
pub(crate) fn refills(messages: &[&DescriptorProto], root: &str) -> Result<String, String> {
    let (mut code, mut waiting, mut seen) = (String::new(), vec![root], BTreeSet::from([root]));
    while let Some(name) = waiting.pop() {
        let message = crate::message(messages, name)?;
        let inner = message
            .field
            .iter()
            .filter(|field| field.r#type() == Type::Message)
            .map(type_name);
        waiting.extend(inner.filter(|inner| seen.insert(inner)));
        let (members, fields): (Vec<_>, Vec<_>) = by_number(message)
            .into_iter()
            .partition(|field| field.oneof_index.is_some());
        let reads = fields
            .iter()
            .map(|field| read(field))
            .collect::<Result<String, _>>()?;
        code += &format!(
            "impl crate::canonical::Refill for crate::v1::{name} {{
                fn refill(&mut self, bytes: &[u8]) -> Option<()> {{
                    let mut reader = crate::canonical::Reader::new(bytes)?;\n{reads}{}reader.end() }} }}\n",
            one_of(message, &fields, &members)?
        );
    }
    Ok(code)
}

fn read(field: &FieldDescriptorProto) -> Result<String, String> {
    let method = match (field.label(), field.r#type()) {
        (Label::Repeated, Type::String | Type::Message) => "repeated",
        (Label::Optional, Type::Message) => "message",
        (Label::Optional, Type::String) => "string",
        (Label::Optional, Type::Bytes) => "bytes",
        (Label::Optional, Type::Uint64) => "uint64",
        (Label::Optional, Type::Uint32) => "uint32",
        (Label::Optional, Type::Fixed64) => "fixed64",
        (Label::Optional, Type::Enum) => "enumeration",
        (Label::Optional, Type::Bool) => "bool",
        _ => return Err(unsupported(field)),
    };
    Ok(format!(
        "reader.{method}({}, &mut self.r#{})?;\n",
        field.number(),
        field.name()
    ))
}

/// Reads a message's only oneof. Its members are messages, named after their types and numbered
/// after all other fields.
fn one_of(
    message: &DescriptorProto,
    fields: &[&FieldDescriptorProto],
    members: &[&FieldDescriptorProto],
) -> Result<String, String> {
    let Some(name) = message.oneof_decl.first().map(|it| it.name()) else {
        return Ok(String::new());
    };
    let (first, rest) = name.split_at(1);
    let kind = format!(
        "crate::v1::{}::{}{rest}",
        message.name().to_lowercase(),
        first.to_uppercase()
    );
    let mut code = String::new();
    for member in members {
        if member.r#type() != Type::Message
            || member.oneof_index() != 0
            || fields.iter().any(|field| field.number() > member.number())
        {
            return Err(unsupported(member));
        }
        let (number, variant) = (member.number(), format!("{kind}::{}", type_name(member)));
        code += &format!("if reader.is_at({number}) {{
                if !matches!(self.{name}, Some({variant}(_))) {{ self.{name} = Some({variant}(Default::default())); }}
                if let Some({variant}(it)) = &mut self.{name} {{ it.refill(reader.content()?)?; }}
            }} else ");
    }
    Ok(code + &format!("{{ self.{name} = None; }}\n"))
}

/// Gives a message without inner messages the method `write_to`.
pub(crate) fn writing(message: &DescriptorProto) -> Result<String, String> {
    let write = |field: &FieldDescriptorProto| {
        let (number, value) = (field.number(), format!("self.r#{}", field.name()));
        match (field.label(), field.r#type()) {
            (Label::Optional, Type::Uint64 | Type::Bool) if field.proto3_optional() => Ok(format!(
                "if let Some(it) = {value} {{ ::prost::encoding::uint64::encode({number}, \
                 &it.into(), &mut *writer.0); }}\n"
            )),
            (Label::Optional, Type::String) if field.proto3_optional() => Ok(format!(
                "if let Some(it) = &{value} {{ writer.element({number}, it.as_bytes()); }}\n"
            )),
            _ if field.oneof_index.is_some() => Err(unsupported(field)),
            (Label::Repeated, Type::String) => Ok(format!(
                "for it in &{value} {{ writer.element({number}, it.as_bytes()); }}\n"
            )),
            (Label::Optional, Type::String) => {
                Ok(format!("writer.bytes({number}, {value}.as_bytes());\n"))
            }
            (Label::Optional, Type::Uint64 | Type::Bool) => {
                Ok(format!("writer.uint64({number}, {value}.into());\n"))
            }
            _ => Err(unsupported(field)),
        }
    };
    Ok(format!(
        "impl crate::v1::{} {{ #[doc(hidden)] pub fn write_to(&self, out: &mut Vec<u8>) {{
            let mut writer = crate::canonical::Writer(out);\n{} }} }}\n",
        message.name(),
        by_number(message)
            .into_iter()
            .map(write)
            .collect::<Result<String, _>>()?
    ))
}

fn by_number(message: &DescriptorProto) -> Vec<&FieldDescriptorProto> {
    let mut fields: Vec<_> = message.field.iter().collect();
    fields.sort_by_key(|field| field.number());
    fields
}

pub(crate) fn type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().trim_start_matches(".proofline.v1.")
}

fn unsupported(field: &FieldDescriptorProto) -> String {
    format!(
        "src/canonical.rs has no method for a field like {}",
        field.name()
    )
}
