//! Adds what the maps read in a call to the intent that its collector states.
//!
//! Rules then see both descriptions, and the graver one where a field has room for only one.

use proofline_proto::v1::{self, event::Body};
use serde_json::Value;
use thiserror::Error;

use super::{Call, CallClassifier, needs_refusal};
use crate::{call::dispatcher_of, long_numbers::parse_exact, selection::MapSelection};

/// Why the maps cannot judge a call. It may name a value, so it must not enter the log.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum UnreadCall {
    /// The tool's own parser may accept more than ours, such as a lone surrogate.
    #[error("the arguments are not valid JSON, so the tool maps cannot read them")]
    NotJson,
    /// The intent says so too, and only an approval lets the call run.
    #[error("the rules cannot judge the call: {0}")]
    Unreadable(String),
}

impl MapSelection {
    /// Reads the call of an event's intent, and adds the result to it. `arguments` is JSON, and
    /// `classifier` returns a classifier with these maps.
    ///
    /// # Errors
    /// [`UnreadCall`]. The event has what could be read.
    pub fn add_to_stated<'a>(
        &self,
        event: &mut v1::Event,
        arguments: Option<&[u8]>,
        apply_version: u32,
        classifier: impl FnOnce(&Call<'_>) -> CallClassifier<'a>,
    ) -> Result<(), UnreadCall> {
        let Some(Body::ActionIntent(stated)) = &mut event.body else {
            return Ok(());
        };
        let tool = stated.tool.clone().unwrap_or_default();
        let parsed = arguments.map_or(Ok(Value::Null), parse_exact);
        let is_json = parsed.is_ok();
        let text = || String::from_utf8_lossy(arguments.unwrap_or_default());
        let arguments = parsed.unwrap_or_else(|_| text().into());
        let call = Call::from_recorded(&tool, &arguments);

        let classifier = classifier(&call);
        let reading = classifier.read(&call);
        let is_unreadable = needs_refusal(&reading.meaning.intent, &[]);

        // The names of the maps, and what the log's version lacks, concern only the maps' part.
        let mut mapped = v1::Event {
            correlation: event.correlation.take(),
            body: Some(Body::ActionIntent(reading.meaning.intent)),
            ..Default::default()
        };
        self.name_in(&mut mapped, apply_version);
        event.correlation = mapped.correlation;
        if let Some(Body::ActionIntent(mapped)) = mapped.body {
            merge_intent(stated, mapped);
        }

        if !is_json && (text().trim_start().starts_with("{\"") || classifier.knows(&call)) {
            Err(UnreadCall::NotJson)
        } else if is_unreadable {
            let values = reading
                .unreadable
                .iter()
                .map(|it| format!("{it}. {}", it.remedy()));
            Err(UnreadCall::Unreadable(Vec::from_iter(values).join(" ")))
        } else {
            Ok(())
        }
    }
}

/// The tool keeps its name and server as stated, because rules and containments may name them.
/// Only a dispatcher gives way to the tool that it runs.
pub(super) fn merge_intent(stated: &mut v1::ActionIntent, mapped: v1::ActionIntent) {
    if mapped.verb() != v1::ActionVerb::ToolCall || stated.verb() == v1::ActionVerb::Unspecified {
        stated.verb = mapped.verb;
    }
    if let (Some(stated), Some(mapped)) = (&mut stated.tool, mapped.tool) {
        if dispatcher_of(&mapped).is_some() {
            (stated.name, stated.r#type) = (mapped.name, mapped.r#type);
        }
        stated.tier = stated.tier.max(mapped.tier);
        stated.declared_hints = stated.declared_hints.or(mapped.declared_hints);
    }
    if mapped.amount_minor > stated.amount_minor {
        stated.amount_minor = mapped.amount_minor;
    }
    if stated.amount_minor == mapped.amount_minor && !mapped.currency.is_empty() {
        stated.currency = mapped.currency;
    }

    let mut added = mapped.resources;
    added.retain(|it| !stated.resources.contains(it));
    stated.resources.extend(added);
    stated.requested_records = stated.requested_records.max(mapped.requested_records);
    stated.egress = stated.egress.max(mapped.egress);
    stated.outline = stated.outline.take().or(mapped.outline);
}
