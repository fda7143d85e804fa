//! Walks the objects in a call's arguments, to a bounded depth.

use serde_json::Value;

/// How many objects, lists and JSON texts may lie around an argument that is read.
const DEPTH_MAX: usize = 24;

/// An object in the arguments, or the arguments themselves.
#[derive(Clone, Copy)]
pub(crate) struct ArgumentObject<'a> {
    pub(crate) value: &'a Value,
    pub(crate) is_nested: bool,
    /// It is one of several in a list, or lies in such a one.
    pub(crate) is_record: bool,
}

impl<'a> ArgumentObject<'a> {
    pub(crate) fn members(self) -> impl Iterator<Item = (&'a String, &'a Value)> {
        self.value.as_object().into_iter().flatten()
    }
}

/// Visits each object, also those in JSON texts. Returns false if something lies too deep.
pub(crate) fn visit_objects(arguments: &Value, visit: &mut impl FnMut(ArgumentObject<'_>)) -> bool {
    walk(arguments, 0, false, visit)
}

fn walk(
    value: &Value,
    depth: usize,
    is_record: bool,
    visit: &mut impl FnMut(ArgumentObject<'_>),
) -> bool {
    let parsed;
    let inner: Vec<&Value> = match value {
        Value::Object(members) => members.values().collect(),
        Value::Array(items) => items.iter().collect(),
        Value::String(text) if text.trim_start().starts_with(['{', '[']) => {
            parsed = crate::parse_exact(text.as_bytes());
            match &parsed {
                Ok(value) => vec![value],
                // Skipping a value has no limit on its depth, unlike parsing it.
                Err(_) => return serde_json::from_str::<serde::de::IgnoredAny>(text).is_err(),
            }
        }
        _ => return true,
    };
    if depth >= DEPTH_MAX {
        return false;
    }

    if value.is_object() {
        visit(ArgumentObject {
            value,
            is_nested: depth > 0,
            is_record,
        });
    }

    let is_record = is_record || (value.is_array() && inner.len() > 1);
    let mut is_whole = true;
    for value in inner {
        is_whole &= walk(value, depth + 1, is_record, visit);
    }
    is_whole
}
