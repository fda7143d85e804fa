//! Values as instrumentations write them: structures as they are, as JSON in a text, as Python
//! prints them, and wrapped in what a framework adds.

mod python;

use serde_json::{Map, Value, json};

/// Reads the structure in a text, if there is one; anything else stays as it is.
pub(crate) fn read(value: Value) -> Value {
    let Value::String(text) = value else {
        return value;
    };
    match proofline_tools::parse_exact(text.as_bytes())
        .ok()
        .or_else(|| python::literal(&text))
    {
        // Some write JSON into a text of JSON.
        Some(Value::String(inner)) if inner.starts_with(['{', '[']) => read(Value::String(inner)),
        Some(value) => value,
        None => Value::String(text),
    }
}

/// Returns a tool's arguments without the framework's wrapper, so that the same call has the same
/// arguments from every source.
pub(crate) fn arguments(value: Value) -> Value {
    let members = match read(value) {
        Value::Object(members) => members,
        other => return other,
    };
    let of = |name: &str| members.get(name).cloned().unwrap_or_default();
    // A tool may have a parameter of any of these names: only the whole set tells a wrapper.
    if is_made_of(&members, &["tool_name", "arguments"], &[]) {
        return arguments(of("arguments"));
    }
    if is_made_of(
        &members,
        &["input_str", "metadata"],
        &["inputs", "kwargs", "tags"],
    ) {
        return arguments(if of("inputs").is_null() {
            of("input_str")
        } else {
            of("inputs")
        });
    }
    if is_made_of(&members, &["args", "kwargs"], &["sanitize_inputs_outputs"]) {
        return called_with(of("args"), of("kwargs"));
    }
    Value::Object(members)
}

/// Returns what a tool gave back, without what a framework wraps around it, and with MCP's names for
/// its blocks.
pub(crate) fn result(value: Value) -> Value {
    let members = match read(value) {
        Value::Object(members) => members,
        Value::Array(items) => return renamed_blocks(&items).unwrap_or(Value::Array(items)),
        other => return other,
    };
    let wrappers: [(&[&str], &str); 4] = [
        (&["output", "kwargs"], "/output"),
        (&["id", "name", "response"], "/response"),
        // Messages of LangChain, in both of its forms.
        (&["lc", "type", "id", "kwargs"], "/kwargs/content"),
        (&["type", "data"], "/data/content"),
    ];
    let inside = wrappers
        .iter()
        .find(|(all, _)| is_made_of(&members, all, &[]))
        .map(|(_, inside)| *inside);
    let members = Value::Object(members);
    match inside.and_then(|inside| members.pointer(inside)) {
        Some(inside) => result(inside.clone()),
        None if members.get("type").is_some() => {
            renamed_blocks(std::slice::from_ref(&members)).unwrap_or(members)
        }
        None => members,
    }
}

/// Returns `None` unless all items are blocks of text or JSON, as Strands and OpenAI write them.
fn renamed_blocks(items: &[Value]) -> Option<Value> {
    let renamed = |item: &Value| {
        let members = item.as_object()?;
        let kind = members.get("type").and_then(Value::as_str);
        let text = if is_made_of(members, &["json"], &[]) {
            members.get("json")?.to_string()
        } else if is_made_of(members, &["text"], &["type"])
            && matches!(kind, None | Some("text" | "input_text"))
        {
            members.get("text")?.as_str()?.to_owned()
        } else {
            return None;
        };
        Some(json!({ "type": "text", "text": text }))
    };
    items.iter().map(renamed).collect()
}

fn is_made_of(members: &Map<String, Value>, all: &[&str], some: &[&str]) -> bool {
    all.iter().all(|name| members.contains_key(*name))
        && members
            .keys()
            .all(|name| all.contains(&name.as_str()) || some.contains(&name.as_str()))
}

/// A Python function's arguments by place and by name.
fn called_with(args: Value, kwargs: Value) -> Value {
    let is_empty = |value: &Value| {
        value.as_object().is_none_or(Map::is_empty) && value.as_array().is_none_or(Vec::is_empty)
    };
    match (args, kwargs) {
        (args, kwargs) if is_empty(&args) => kwargs,
        (Value::Array(mut args), kwargs) if is_empty(&kwargs) && args.len() == 1 => {
            arguments(args.remove(0))
        }
        (args, kwargs) if is_empty(&kwargs) => args,
        (args, kwargs) => Value::from_iter([("args", args), ("kwargs", kwargs)]),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::{arguments, result};

    #[test]
    fn arguments_match_in_every_wrapper() {
        let given = json!({"city": "Paris", "days": 2});
        let written = [
            given.clone(),
            json!(given.to_string()),
            json!("{'city': 'Paris', 'days': 2}"),
            json!({"tool_name": "weather", "arguments": given}),
            json!({"input_str": "{'city': 'Paris', 'days': 2}", "tags": [], "metadata": {"run": 7}, "inputs": given, "kwargs": {}}),
            json!({"input_str": "{'city': 'Paris', 'days': 2}", "tags": [], "metadata": {"run": 8}, "inputs": null}),
            json!({"args": [], "kwargs": given, "sanitize_inputs_outputs": false}),
            json!({"args": [given.to_string()], "kwargs": {}}),
        ];
        for value in written {
            assert_eq!(arguments(value.clone()), given, "{value}");
            assert_eq!(
                arguments(Value::from(value.to_string())),
                given,
                "as a text: {value}"
            );
        }
    }

    #[test]
    fn long_integer_keeps_its_digits() {
        for text in [
            r#"{"card": 89490200001234567891}"#,
            "{'card': 89490200001234567891}",
        ] {
            assert_eq!(
                arguments(text.into()),
                json!({"card": "89490200001234567891"})
            );
        }
    }

    #[test]
    fn parameter_named_like_a_wrapper_is_kept() {
        for given in [
            json!({"arguments": "-v"}),
            json!({"args": ["a"]}),
            json!({"inputs": 1, "metadata": 2}),
            json!([1]),
            json!("x y"),
        ] {
            assert_eq!(arguments(given.clone()), given);
        }
        assert_eq!(
            result(json!({"output": {"ok": true}, "kwargs": {}})),
            json!({"ok": true})
        );
        assert_eq!(result(json!({"output": 1})), json!({"output": 1}));
        let message = json!({"lc": 1, "type": "constructor", "id": ["m"], "kwargs": {"content": "{\"ok\": true}"}});
        assert_eq!(
            result(json!({"output": message, "kwargs": {}})),
            json!({"ok": true})
        );
    }
}
