//! Configuration keys, from the structs that deserialize them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use syn::{Attribute, GenericArgument, Item, ItemStruct, LitStr, PathArguments, Type};

use crate::{markdown, repository::Repository, source};

/// The serde attributes that affect the reference.
#[derive(Default)]
struct SerdeOptions {
    has_default: bool,
    is_skipped: bool,
    name: Option<String>,
}

/// Lists the keys of the struct `root`, and of the structs in `files` that it contains.
pub(super) fn keys(repository: &Repository, root: &str, files: &[&str]) -> Result<String> {
    let mut structs = BTreeMap::new();
    for file in files {
        for item in source::items(repository, file)? {
            if let Item::Struct(found) = item {
                structs.insert(found.ident.to_string(), found);
            }
        }
    }
    let mut rows = Vec::new();
    add_rows(
        structs.get(root).context("no such struct")?,
        "",
        &structs,
        &mut rows,
    )?;
    Ok(markdown::table(
        ["key", "type", "required", "meaning"],
        rows,
    ))
}

fn add_rows(
    table: &ItemStruct,
    prefix: &str,
    structs: &BTreeMap<String, ItemStruct>,
    rows: &mut Vec<[String; 4]>,
) -> Result<()> {
    for field in &table.fields {
        let options = serde_options(&field.attrs)?;
        if options.is_skipped {
            continue;
        }
        let key = format!(
            "{prefix}{}",
            options
                .name
                .or(field.ident.as_ref().map(ToString::to_string))
                .context("a field has no name")?
        );
        let (wrapper, name) =
            split_type(&field.ty).with_context(|| format!("cannot read the type of `{key}`"))?;
        let is_optional =
            wrapper == "Option" || options.has_default || serde_options(&table.attrs)?.has_default;
        let nested = structs.get(&name);
        let kind = match name.as_str() {
            "PathBuf" => "path",
            "SocketAddr" => "socket address",
            "u32" | "u64" | "usize" => "integer",
            "bool" => "boolean",
            other if nested.is_some() || ["BTreeMap", "IgnoredAny"].contains(&other) => "table",
            _ => "string",
        };
        let kind = if wrapper == "Vec" {
            format!("array, each a {kind}")
        } else {
            kind.to_owned()
        };
        rows.push([
            format!("`{key}`"),
            kind,
            if is_optional { "" } else { "yes" }.to_owned(),
            source::doc(&field.attrs, &key)?,
        ]);
        if let Some(nested) = nested {
            add_rows(nested, &format!("{key}."), structs, rows)?;
        }
    }
    Ok(())
}

/// Splits `Option<T>` and `Vec<T>` into the two names. Any other type has an empty first name.
fn split_type(field: &Type) -> Option<(String, String)> {
    let Type::Path(path) = field else { return None };
    let last = path.path.segments.last()?;
    match &last.arguments {
        PathArguments::AngleBracketed(generic) if last.ident == "Option" || last.ident == "Vec" => {
            let GenericArgument::Type(inner) = generic.args.first()? else {
                return None;
            };
            Some((last.ident.to_string(), split_type(inner)?.1))
        }
        _ => Some((String::new(), last.ident.to_string())),
    }
}

fn serde_options(attributes: &[Attribute]) -> Result<SerdeOptions> {
    let mut options = SerdeOptions::default();
    for attribute in attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("serde"))
    {
        attribute.parse_nested_meta(|option| {
            let value = if option.input.peek(syn::Token![=]) {
                Some(option.value()?.parse::<LitStr>()?.value())
            } else {
                None
            };
            options.is_skipped |= option.path.is_ident("skip");
            options.has_default |= option.path.is_ident("default");
            if option.path.is_ident("rename") {
                options.name = value;
            }
            Ok(())
        })?;
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys_of(source: &str) -> Result<String> {
        keys(&Repository::with(&[("a.rs", source)]), "Root", &["a.rs"])
    }

    #[test]
    fn nested_keys_show_serde_names_and_defaults() {
        let source = "struct Root {\n/// All.\n#[serde(rename = \"tenant\")] tenants: Vec<Tenant> }
            struct Tenant {\n/// Count.\n#[serde(default = \"lanes\")] lanes: usize }";
        let rows = "| `tenant` | array, each a table | yes | All. |\n\
                    | `tenant.lanes` | integer |  | Count. |\n";
        assert!(keys_of(source).unwrap().ends_with(rows));
    }

    #[test]
    fn undocumented_key_is_an_error() {
        assert!(
            keys_of("struct Root { port: u32 }")
                .unwrap_err()
                .to_string()
                .contains("`port`")
        );
    }
}
