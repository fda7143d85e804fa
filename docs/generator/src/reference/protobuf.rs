//! The gRPC contract and the facts of rules, from the protobuf descriptors and their comments.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet,
    field_descriptor_proto::{Label, Type},
    source_code_info::Location,
};

use crate::markdown::{anchor, inline, table};

const PACKAGE: &str = "proofline.v1";

// Field numbers of descriptor.proto, of which the path of a source location consists.
const FILE_MESSAGES: i32 = 4;
const FILE_ENUMS: i32 = 5;
const FILE_SERVICES: i32 = 6;
const MEMBERS: i32 = 2;
const NESTED_MESSAGES: i32 = 3;
const NESTED_ENUMS: i32 = 4;

/// The comments of one file, by location.
struct Comments<'a>(BTreeMap<&'a [i32], &'a Location>);

impl<'a> Comments<'a> {
    fn new(file: &'a FileDescriptorProto) -> Self {
        Self(
            file.source_code_info
                .iter()
                .flat_map(|info| &info.location)
                .map(|location| (location.path.as_slice(), location))
                .collect(),
        )
    }

    /// Returns the comments before and after an element.
    fn around(&self, path: &[i32]) -> (String, String) {
        self.0
            .get(path)
            .map(|found| {
                (
                    inline(found.leading_comments()),
                    inline(found.trailing_comments()),
                )
            })
            .unwrap_or_default()
    }

    fn text(&self, path: &[i32]) -> String {
        let (before, after) = self.around(path);
        inline(&format!("{before} {after}"))
    }

    fn heading(&self, name: &str, path: &[i32]) -> String {
        format!(
            "{}\n\n",
            format!("### {name}\n\n{}", self.text(path)).trim_end()
        )
    }
}

fn files() -> Result<Vec<FileDescriptorProto>> {
    Ok(FileDescriptorSet::decode(proofline_proto::DESCRIPTORS)?
        .file
        .into_iter()
        .filter(|file| file.package() == PACKAGE)
        .collect())
}

/// Pairs the elements of a list with their paths.
fn located<'a, T>(
    parent: &[i32],
    list: i32,
    elements: &'a [T],
) -> impl Iterator<Item = (Vec<i32>, &'a T)> + use<'a, T> {
    let parent = parent.to_vec();
    (0..)
        .zip(elements)
        .map(move |(index, element)| ([parent.as_slice(), &[list, index]].concat(), element))
}

/// Lists the fields of `Facts`. A comment before a field begins a section, and the comment after it
/// is its meaning.
pub(super) fn facts() -> Result<String> {
    let files = files()?;
    let find = |file| {
        located(&[], FILE_MESSAGES, messages(file))
            .find(|(_, it)| it.name() == "Facts")
            .map(|found| (Comments::new(file), found))
    };
    let (comments, (path, message)) = files
        .iter()
        .find_map(find)
        .context("there is no message Facts")?;
    let mut sections: Vec<(String, Vec<[String; 3]>)> = Vec::new();
    for (path, field) in located(&path, MEMBERS, &message.field) {
        let (section, meaning) = comments.around(&path);
        if !section.is_empty() {
            sections.push((section, Vec::new()));
        }
        let kind = match (field.label(), field.r#type()) {
            _ if meaning.is_empty() => {
                bail!("the fact `{}` needs a comment after it", field.name())
            }
            (Label::Repeated, _) => "`Set<String>`",
            (_, Type::Bool) => "`Bool`",
            (_, Type::String) => "`String`",
            _ => "`Long`",
        };
        sections
            .last_mut()
            .context("the first fact needs a section")?
            .1
            .push([format!("`{}`", field.name()), kind.to_owned(), meaning]);
    }
    let section = |(title, rows): (String, _)| {
        let heading = title
            .split_once(". ")
            .map_or(title.trim_end_matches('.').to_owned(), |(title, note)| {
                format!("{title}\n\n{note}")
            });
        format!(
            "## {heading}\n\n{}\n",
            table(["fact", "type", "meaning"], rows)
        )
    };
    Ok(sections.into_iter().map(section).collect())
}

fn messages(file: &FileDescriptorProto) -> &[DescriptorProto] {
    &file.message_type
}

/// Lists the services, then the messages and enums of each file.
pub(super) fn contract() -> Result<String> {
    let (mut services, mut types) = ("## Services\n\n".to_owned(), String::new());
    for file in files()? {
        let comments = Comments::new(&file);
        for (path, service) in located(&[], FILE_SERVICES, &file.service) {
            let message = |name, is_stream| {
                format!(
                    "{}{}",
                    if is_stream { "stream of " } else { "" },
                    link(name)
                )
            };
            let rows = located(&path, MEMBERS, &service.method).map(|(path, method)| {
                let (request, response) = (
                    message(method.input_type(), method.client_streaming()),
                    message(method.output_type(), method.server_streaming()),
                );
                [
                    format!("`{}`", method.name()),
                    request,
                    response,
                    comments.text(&path),
                ]
            });
            services += &comments.heading(&format!("{} service", service.name()), &path);
            services += &(table(["method", "request", "response", "meaning"], rows) + "\n");
        }
        types += &format!("## `{}`\n\n", file.name());
        types.extend(
            located(&[], FILE_MESSAGES, &file.message_type)
                .map(|(path, found)| message(&comments, "", &path, found)),
        );
        types.extend(
            located(&[], FILE_ENUMS, &file.enum_type)
                .map(|(path, found)| enumeration(&comments, "", &path, found)),
        );
    }
    Ok(services + &types)
}

fn message(
    comments: &Comments<'_>,
    prefix: &str,
    path: &[i32],
    descriptor: &DescriptorProto,
) -> String {
    let name = format!("{prefix}{}", descriptor.name());
    let row = |(path, field): (Vec<i32>, &FieldDescriptorProto)| {
        let kind = field.type_name.as_deref().map_or_else(
            || {
                field
                    .r#type()
                    .as_str_name()
                    .replace("TYPE_", "")
                    .to_lowercase()
            },
            link,
        );
        let oneof = field
            .oneof_index
            .and_then(|index| descriptor.oneof_decl.get(usize::try_from(index).ok()?));
        let kind = match oneof {
            _ if field.label() == Label::Repeated => format!("repeated {kind}"),
            _ if field.proto3_optional() => format!("optional {kind}"),
            Some(oneof) => format!("{kind} (oneof `{}`)", oneof.name()),
            None => kind,
        };
        [
            format!("`{}`", field.name()),
            field.number().to_string(),
            kind,
            comments.text(&path),
        ]
    };
    let fields = table(
        ["field", "number", "type", "meaning"],
        located(path, MEMBERS, &descriptor.field).map(row),
    );
    let mut text = comments.heading(&name, path)
        + if descriptor.field.is_empty() {
            "No fields.\n"
        } else {
            &fields
        }
        + "\n";
    let prefix = format!("{name}.");
    text.extend(
        located(path, NESTED_MESSAGES, &descriptor.nested_type)
            .map(|(path, found)| message(comments, &prefix, &path, found)),
    );
    text.extend(
        located(path, NESTED_ENUMS, &descriptor.enum_type)
            .map(|(path, found)| enumeration(comments, &prefix, &path, found)),
    );
    text
}

fn enumeration(
    comments: &Comments<'_>,
    prefix: &str,
    path: &[i32],
    descriptor: &EnumDescriptorProto,
) -> String {
    let rows = located(path, MEMBERS, &descriptor.value).map(|(path, value)| {
        [
            format!("`{}`", value.name()),
            value.number().to_string(),
            comments.text(&path),
        ]
    });
    comments.heading(&format!("{prefix}{}", descriptor.name()), path)
        + &table(["value", "number", "meaning"], rows)
        + "\n"
}

fn link(full_name: &str) -> String {
    match full_name.strip_prefix(&format!(".{PACKAGE}.")) {
        Some(name) => format!("[{name}](#{})", anchor(name)),
        None => format!("`{}`", full_name.trim_start_matches('.')),
    }
}
