//! Generates `strip_later_fields` from the comments "From apply version N" on the fields of events
//! and commands.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, field_descriptor_proto::Type,
};

use crate::canonical::type_name;

const MARK: &str = "From apply version ";
/// These always get the method.
const ROOTS: [&str; 2] = ["Event", "Command"];
/// The numbers of `FileDescriptorProto.message_type` and `DescriptorProto.field`, as in the path of
/// a comment.
const MESSAGE: i32 = 4;
const FIELD: i32 = 2;

/// Implements the method for the roots, and for each message that has a marked field at any depth.
pub(crate) fn stripping(
    files: &[FileDescriptorProto],
    messages: &[&DescriptorProto],
) -> Result<String, String> {
    let marks: BTreeMap<_, _> = files.iter().flat_map(marks).collect();
    let mut affected: BTreeSet<&str> = marks
        .keys()
        .map(|(message, _)| *message)
        .chain(ROOTS)
        .collect();
    loop {
        let contains_one = |message: &&&DescriptorProto| {
            message
                .field
                .iter()
                .any(|field| is_one_of(field, &affected))
        };
        let Some(outer) = messages
            .iter()
            .filter(|message| !affected.contains(message.name()))
            .find(contains_one)
        else {
            break;
        };
        affected.insert(outer.name());
    }
    let mut code = String::new();
    for name in &affected {
        let message = crate::message(messages, name)?;
        let steps = message.field.iter().map(|field| {
            step(
                message,
                field,
                marks.get(&(*name, field.name())).copied(),
                &affected,
            )
        });
        code += &format!(
            "#[allow(unused_mut, unused_variables, clippy::all)]
            impl crate::v1::{name} {{
                /// Clears the fields that an apply version does not know. Returns the version that they need, or 0 if none was set.
                #[doc(hidden)] #[inline]
                pub fn strip_later_fields(&mut self, version: u32) -> u32 {{ let mut needed = 0_u32;\n{}needed }} }}\n",
            steps.collect::<String>()
        );
    }
    Ok(code)
}

/// Returns the marked fields of a file, by message and field, with their versions.
fn marks(file: &FileDescriptorProto) -> impl Iterator<Item = ((&str, &str), u32)> {
    file.source_code_info
        .iter()
        .flat_map(|info| &info.location)
        .filter_map(|location| {
            let &[MESSAGE, message, FIELD, field] = location.path.as_slice() else {
                return None;
            };
            let message = file.message_type.get(usize::try_from(message).ok()?)?;
            let (_, rest) = location.trailing_comments().split_once(MARK)?;
            let version = rest
                .split(|letter: char| !letter.is_ascii_digit())
                .next()?
                .parse()
                .ok()?;
            Some((
                (
                    message.name(),
                    message.field.get(usize::try_from(field).ok()?)?.name(),
                ),
                version,
            ))
        })
}

fn step(
    message: &DescriptorProto,
    field: &FieldDescriptorProto,
    mark: Option<u32>,
    affected: &BTreeSet<&str>,
) -> String {
    let descend = "{ needed = needed.max(inner.strip_later_fields(version)); }\n";
    let choice = field
        .oneof_index
        .filter(|_| !field.proto3_optional())
        .and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?));
    let (is_set, member, inner) = match choice {
        Some(choice) => {
            let (member, variant) = (
                choice.name(),
                format!(
                    "crate::v1::{}::{}::{}",
                    snake(message.name()),
                    camel(choice.name()),
                    camel(field.name())
                ),
            );
            (
                format!("matches!(self.{member}, Some({variant}(_)))"),
                member,
                format!("if let Some({variant}(inner)) = &mut self.{member} {descend}"),
            )
        }
        None => {
            let member = field.name();
            (
                format!("self.r#{member} != Self::default().r#{member}"),
                member,
                format!("for inner in self.r#{member}.iter_mut() {descend}"),
            )
        }
    };
    let clear = |first| {
        format!(
            "if version < {first} && {is_set} {{ self.r#{member} = Default::default(); needed = \
             needed.max({first}); }}\n"
        )
    };
    mark.map(clear).unwrap_or_default()
        + if is_one_of(field, affected) {
            &inner
        } else {
            ""
        }
}

fn is_one_of(field: &FieldDescriptorProto, messages: &BTreeSet<&str>) -> bool {
    field.r#type() == Type::Message && messages.contains(type_name(field))
}

pub(crate) fn camel(name: &str) -> String {
    name.split('_')
        .flat_map(|word| {
            word.chars()
                .take(1)
                .map(|first| first.to_ascii_uppercase())
                .chain(word.chars().skip(1))
        })
        .collect()
}

pub(crate) fn snake(name: &str) -> String {
    let letter = |(at, letter): (usize, char)| {
        (at > 0 && letter.is_ascii_uppercase())
            .then_some('_')
            .into_iter()
            .chain([letter.to_ascii_lowercase()])
    };
    name.chars().enumerate().flat_map(letter).collect()
}
