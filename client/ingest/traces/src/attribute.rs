//! Attributes and their values, in JSON or protobuf.

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use serde_json::Value;
use serde_json_borrow::Value as Borrowed;

/// An attribute's value, borrowed from its document because most are never read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AttributeValue<'a> {
    /// `{"stringValue": "x"}` and its like.
    Otlp(&'a Borrowed<'a>),
    Plain(&'a Borrowed<'a>),
    Message(&'a AnyValue),
    Text(&'a str),
}

impl<'a> AttributeValue<'a> {
    /// Returns a single value as text.
    pub(crate) fn scalar(self) -> Option<Cow<'a, str>> {
        match self {
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Plain(Borrowed::Str(text)) => Some(Cow::Borrowed(text)),
            Self::Otlp(value) => match value.iter_object()?.next()? {
                ("stringValue" | "string_value", Borrowed::Str(text)) => Some(Cow::Borrowed(text)),
                _ => scalar(&self.json()),
            },
            Self::Message(AnyValue {
                value: Some(any_value::Value::StringValue(text)),
            }) => Some(Cow::Borrowed(text)),
            Self::Plain(_) | Self::Message(_) => scalar(&self.json()),
        }
    }

    /// Returns the value as JSON.
    pub(crate) fn json(self) -> Value {
        match self {
            Self::Otlp(value) => otlp(value),
            Self::Plain(value) => Value::from(value.clone()),
            Self::Message(value) => message(value),
            Self::Text(text) => Value::from(text),
        }
    }

    /// Returns the members of a structure.
    pub(crate) fn members(self) -> Vec<(&'a str, Self)> {
        match self {
            Self::Otlp(value) => json_attributes(value.get("kvlistValue").get("values")),
            Self::Message(AnyValue {
                value: Some(any_value::Value::KvlistValue(list)),
            }) => protobuf_attributes(&list.values),
            Self::Plain(_) | Self::Message(_) | Self::Text(_) => Vec::new(),
        }
    }
}

fn scalar(value: &Value) -> Option<Cow<'static, str>> {
    match value {
        Value::String(text) => Some(Cow::Owned(text.clone())),
        Value::Bool(_) | Value::Number(_) => Some(Cow::Owned(value.to_string())),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

fn message(value: &AnyValue) -> Value {
    use any_value::Value as Kind;
    match &value.value {
        Some(Kind::StringValue(text)) => Value::from(text.as_str()),
        Some(Kind::BoolValue(flag)) => Value::from(*flag),
        Some(Kind::IntValue(number)) => Value::from(*number),
        Some(Kind::DoubleValue(number)) => number_of(*number),
        Some(Kind::ArrayValue(list)) => list.values.iter().map(message).collect(),
        Some(Kind::KvlistValue(list)) => list
            .values
            .iter()
            .map(|member| {
                (
                    member.key.clone(),
                    member.value.as_ref().map(message).unwrap_or_default(),
                )
            })
            .collect(),
        Some(Kind::BytesValue(bytes)) => Value::from(BASE64_STANDARD.encode(bytes)),
        Some(Kind::StringValueStrindex(_)) | None => Value::Null,
    }
}

/// Writes a whole number without a fraction: JavaScript knows no others, and the digest of a call
/// is to be the same.
#[allow(clippy::cast_possible_truncation)]
fn number_of(number: f64) -> Value {
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
    if number.fract() == 0.0 && number.abs() < EXACT_MAX {
        Value::from(number as i64)
    } else {
        Value::from(number)
    }
}

/// The items of a list; null stands for an empty one.
pub(crate) fn list<'a>(value: &'a Borrowed<'a>) -> &'a [Borrowed<'a>] {
    value.as_array().unwrap_or_default()
}

/// Attributes as OTLP writes them, or as a plain object.
pub(crate) fn json_attributes<'a>(
    attributes: &'a Borrowed<'a>,
) -> Vec<(&'a str, AttributeValue<'a>)> {
    match attributes.iter_object() {
        Some(members) => members
            .map(|(name, value)| (name, AttributeValue::Plain(value)))
            .collect(),
        None => list(attributes)
            .iter()
            .filter_map(|attribute| {
                Some((
                    attribute.get("key").as_str()?,
                    AttributeValue::Otlp(attribute.get("value")),
                ))
            })
            .collect(),
    }
}

/// Turns `{"kvlistValue": ...}` and its like into what they stand for.
fn otlp(value: &Borrowed<'_>) -> Value {
    let Some((kind, value)) = value.iter_object().and_then(|mut members| members.next()) else {
        return Value::Null;
    };

    match kind {
        "intValue" | "int_value" => match value.as_str().map(str::parse::<i64>) {
            Some(Ok(number)) => Value::from(number),
            _ => Value::from(value),
        },
        "doubleValue" | "double_value" => {
            let parsed = value.as_str().and_then(|text| text.parse::<f64>().ok());
            match parsed.or(value.as_f64()) {
                Some(number) => number_of(number),
                None => Value::from(value),
            }
        }
        "arrayValue" | "array_value" => list(value.get("values")).iter().map(otlp).collect(),
        "kvlistValue" | "kvlist_value" => {
            let member = |entry: &Borrowed<'_>| {
                Some((
                    entry.get("key").as_str()?.to_owned(),
                    otlp(entry.get("value")),
                ))
            };
            list(value.get("values"))
                .iter()
                .filter_map(member)
                .collect()
        }
        "bytesValue" | "bytes_value" => {
            match value.as_str().map(|text| BASE64_STANDARD.decode(text)) {
                Some(Ok(bytes)) => {
                    String::from_utf8(bytes).map_or_else(|_| Value::from(value), Value::from)
                }
                _ => Value::from(value),
            }
        }
        _ => Value::from(value),
    }
}

pub(crate) fn protobuf_attributes(attributes: &[KeyValue]) -> Vec<(&str, AttributeValue<'_>)> {
    attributes
        .iter()
        .filter_map(|attribute| {
            Some((
                attribute.key.as_str(),
                AttributeValue::Message(attribute.value.as_ref()?),
            ))
        })
        .collect()
}
