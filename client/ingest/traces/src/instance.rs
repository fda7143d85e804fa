//! Identifies the process that exports telemetry.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;

use crate::{
    attribute::{AttributeValue, protobuf_attributes},
    error::DocumentError,
};

/// What a resource says of its process.
const PROCESS_ATTRIBUTES: [&str; 7] = [
    "service.name",
    "service.instance.id",
    "process.pid",
    "host.name",
    "host.id",
    "container.id",
    "k8s.pod.uid",
];

/// A hash of the resource attributes that identify an exporting process. Processes with equal
/// attributes share an id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExporterId(pub u64);

impl ExporterId {
    pub(crate) fn learn(&mut self, name: &str, value: AttributeValue<'_>) {
        if PROCESS_ATTRIBUTES.contains(&name) {
            let mut hasher = DefaultHasher::new();
            (name, value.scalar()).hash(&mut hasher);
            // In whatever order they stand.
            self.0 = self.0.wrapping_add(hasher.finish());
        }
    }
}

/// The part of an OTLP metrics message that is read.
#[derive(Clone, PartialEq, Message)]
struct MetricsMessage {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceMetrics>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
}

/// Returns who sent metrics. What they measured is not read.
///
/// # Errors
/// It is no protobuf.
pub fn read_senders(metrics: &[u8]) -> Result<BTreeSet<ExporterId>, DocumentError> {
    let metrics = MetricsMessage::decode(metrics)
        .map_err(|error| DocumentError::Protobuf(error.to_string()))?;
    let sender = |batch: &ResourceMetrics| {
        let mut instance = ExporterId::default();
        let attributes = batch
            .resource
            .as_ref()
            .map(|resource| protobuf_attributes(&resource.attributes))
            .unwrap_or_default();
        attributes
            .into_iter()
            .for_each(|(name, value)| instance.learn(name, value));
        instance
    };
    Ok(metrics.resources.iter().map(sender).collect())
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value::Value};

    use super::*;
    use crate::{InputPosition, read_json};

    #[test]
    fn instance_matches_in_spans_and_metrics() {
        let text = |key: &str, value: &str| KeyValue {
            key: key.to_owned(),
            value: Some(AnyValue {
                value: Some(Value::StringValue(value.to_owned())),
            }),
            ..Default::default()
        };
        let pid = KeyValue {
            key: "process.pid".to_owned(),
            value: Some(AnyValue {
                value: Some(Value::IntValue(7)),
            }),
            ..Default::default()
        };
        let of = |attributes| ResourceMetrics {
            resource: Some(Resource {
                attributes,
                ..Default::default()
            }),
        };
        let metrics = MetricsMessage {
            resources: vec![
                of(vec![text("service.name", "shop"), pid]),
                of(vec![text("service.name", "shop"), text("host.name", "b")]),
            ],
        };
        let senders = read_senders(&metrics.encode_to_vec()).unwrap();
        assert_eq!(senders.len(), 2);
        let spans = r#"{"resourceSpans": [{"resource": {"attributes": [
            {"key": "process.pid", "value": {"intValue": "7"}},
            {"key": "telemetry.sdk.name", "value": {"stringValue": "any"}},
            {"key": "service.name", "value": {"stringValue": "shop"}}
        ]}, "scopeSpans": []}]}"#;
        let heard = read_json(spans, InputPosition::default())
            .unwrap()
            .instances;
        assert!(
            heard.len() == 1 && heard.is_subset(&senders),
            "{heard:?} {senders:?}"
        );
    }
}
