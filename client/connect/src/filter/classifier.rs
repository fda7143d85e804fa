//! Adds to an intent or an outcome what the tool maps read in its call.
//!
//! A collector may describe a call itself. Rules then see both descriptions, and the graver one
//! where a field has room for only one.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use proofline_filter::Recent;
use proofline_proto::{
    content::{ARGUMENTS, DropReason, DroppedPayload, OWNERS_MAX, RESULT},
    v1::{self, FilterItem, FilterStep, event::Body},
};
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolResult, needs_refusal};
use prost::Message as _;
use serde_json::Value;

use super::maps::Maps;

/// A larger record is not remembered, which bounds the memory at 64 MiB of JSON.
const RECORD_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Classifier {
    /// The records that results have shown, by tenant, session and resource. Maps read them as
    /// `known`. `None` replaces one that has grown too large.
    records: Recent<(String, String, String), Option<Value>>,
}

impl Classifier {
    /// An intent that is only recorded, and without its arguments, stays as it is.
    pub(super) fn read(
        &mut self,
        step: FilterStep,
        maps: &Maps,
        event: &mut v1::Event,
        item: &mut FilterItem,
    ) -> Result<()> {
        match &event.body {
            Some(Body::ActionIntent(_))
                if step == FilterStep::Propose || content(item, ARGUMENTS).is_some() =>
            {
                self.read_intent(step, maps, event, item)
            }
            Some(Body::ActionOutcome(outcome))
                if outcome.status() == v1::OutcomeStatus::Succeeded =>
            {
                self.read_outcome(maps, event, item)
            }
            _ => Ok(()),
        }
    }

    fn read_intent(
        &mut self,
        step: FilterStep,
        maps: &Maps,
        event: &mut v1::Event,
        item: &mut FilterItem,
    ) -> Result<()> {
        let tool = called_tool(event);
        let parsed = content(item, ARGUMENTS).map(json_or_text);
        let arguments = parsed
            .as_ref()
            .map_or(&Value::Null, |(Ok(value) | Err(value))| value);
        let call = Call {
            server: &tool.server_id,
            tool: &tool.name,
            arguments,
        };
        let classifier = self.for_call(maps, event, &call);

        // The tool's own parser may accept more than this one, such as a lone surrogate.
        let looks_like_json = arguments
            .as_str()
            .is_some_and(|text| text.trim_start().starts_with("{\""));
        if step == FilterStep::Propose
            && matches!(parsed, Some(Err(_)))
            && (looks_like_json || classifier.knows(&call))
        {
            bail!("the arguments are not valid JSON, so the tool maps cannot read them");
        }

        let reading = classifier.read(&call);
        if needs_refusal(&reading.meaning.intent, &[]) {
            let values: Vec<_> = reading
                .unreadable
                .iter()
                .map(|value| format!("{value}. {}", value.remedy()))
                .collect();
            item.unreadable = format!("the rules cannot judge the call: {}", values.join(" "));
        }

        let mut mapped = v1::Event {
            correlation: event.correlation.take(),
            body: Some(Body::ActionIntent(reading.meaning.intent)),
            ..Default::default()
        };
        maps.selection().name_in(&mut mapped, maps.apply_version());
        event.correlation = mapped.correlation;
        if let (Some(Body::ActionIntent(stated)), Some(Body::ActionIntent(mapped))) =
            (&mut event.body, mapped.body)
        {
            merge_intent(stated, mapped);
        }
        Ok(())
    }

    fn read_outcome(
        &mut self,
        maps: &Maps,
        event: &mut v1::Event,
        item: &mut FilterItem,
    ) -> Result<()> {
        let intent = v1::Event::decode(item.intent.as_slice())?;
        let Some(Body::ActionIntent(action)) = &intent.body else {
            return Ok(());
        };
        let tool = called_tool(&intent);
        let value_of = |bytes| json_or_text(bytes).unwrap_or_else(|text| text);
        let arguments = item.arguments.as_deref().map_or(Value::Null, value_of);
        let result = content(item, RESULT).map(|bytes| ToolResult::read(value_of(bytes)).value);
        let call = Call {
            server: &tool.server_id,
            tool: &tool.name,
            arguments: &arguments,
        };

        let mut classifier = self.for_call(maps, event, &call);
        let effects = classifier.happen(&call, result.as_ref());
        for (uri, record) in classifier.into_records() {
            let fits = record.to_string().len() <= RECORD_BYTES_MAX;
            self.records
                .insert(record_key(event, uri), fits.then_some(record));
        }

        let Some(Body::ActionOutcome(outcome)) = &mut event.body else {
            return Ok(());
        };
        let stated_owners = count_owners(action, outcome);
        extend_with_new(&mut outcome.accesses, effects.accesses);
        outcome.records = outcome.records.max(effects.records);
        if effects.amount_minor > outcome.amount_minor {
            outcome.amount_minor = effects.amount_minor;
            outcome.currency.clone_from(&action.currency);
        }

        // The action has run, so its outcome is recorded without content that no erasure could reach.
        if stated_owners <= OWNERS_MAX && count_owners(action, outcome) > OWNERS_MAX {
            for content in item.content.drain(..) {
                event.payloads.push(dropped(content)?);
            }
        }
        Ok(())
    }

    /// Returns a classifier that knows the records which earlier results showed of the call's
    /// resources. Another process may have seen more, so a call that needs one of those is
    /// unreadable.
    fn for_call<'a>(
        &mut self,
        maps: &'a Maps,
        event: &v1::Event,
        call: &Call<'_>,
    ) -> CallClassifier<'a> {
        // The privacy filter gives people their pseudonyms afterwards.
        let classifier = CallClassifier::new(&maps.selection().tools, "", &Pseudonyms::AsGiven);
        let records = classifier.record_uris(call).into_iter().filter_map(|uri| {
            let record = self.records.get(&record_key(event, uri.clone()))?.clone()?;
            Some((uri, record))
        });
        let records = records.collect();
        classifier.with_records(records).lacking_records()
    }
}

/// Removes from an intent all that depends on the maps. Its tool and the digest of its arguments stay.
pub(super) fn keep_call_only(event: &mut v1::Event) {
    let tool = called_tool(event);
    event.correlation.get_or_insert_default().tool_maps.clear();
    event.payloads.iter_mut().for_each(|it| it.key_ref.clear());
    if let Some(Body::ActionIntent(intent)) = &mut event.body {
        *intent = v1::ActionIntent {
            tool: Some(v1::Tool {
                tier: 0,
                declared_hints: None,
                ..tool
            }),
            action_digest: std::mem::take(&mut intent.action_digest),
            ..Default::default()
        };
    }
}

/// The tool keeps its name and server as stated, because rules and containments may name them.
fn merge_intent(stated: &mut v1::ActionIntent, mapped: v1::ActionIntent) {
    if mapped.verb() != v1::ActionVerb::ToolCall || stated.verb() == v1::ActionVerb::Unspecified {
        stated.verb = mapped.verb;
    }
    if let (Some(stated), Some(mapped)) = (&mut stated.tool, mapped.tool) {
        stated.tier = stated.tier.max(mapped.tier);
        stated.declared_hints = stated.declared_hints.or(mapped.declared_hints);
    }
    if mapped.amount_minor > stated.amount_minor {
        stated.amount_minor = mapped.amount_minor;
    }
    if stated.amount_minor == mapped.amount_minor && !mapped.currency.is_empty() {
        stated.currency = mapped.currency;
    }

    extend_with_new(&mut stated.resources, mapped.resources);
    stated.requested_records = stated.requested_records.max(mapped.requested_records);
    stated.egress = stated.egress.max(mapped.egress);
    stated.outline = stated.outline.take().or(mapped.outline);
}

fn extend_with_new<T: PartialEq>(stated: &mut Vec<T>, mut mapped: Vec<T>) {
    mapped.retain(|it| !stated.contains(it));
    stated.extend(mapped);
}

fn called_tool(event: &v1::Event) -> v1::Tool {
    match &event.body {
        Some(Body::ActionIntent(intent)) => intent.tool.clone().unwrap_or_default(),
        _ => v1::Tool::default(),
    }
}

fn content<'a>(item: &'a FilterItem, name: &str) -> Option<&'a [u8]> {
    let content = item.content.iter().find(|it| it.name == name)?;
    Some(&content.data)
}

fn json_or_text(bytes: &[u8]) -> Result<Value, Value> {
    serde_json::from_slice(bytes).map_err(|_| String::from_utf8_lossy(bytes).into())
}

fn record_key(event: &v1::Event, uri: String) -> (String, String, String) {
    (event.tenant_id.clone(), event.session_id().to_owned(), uri)
}

fn count_owners(intent: &v1::ActionIntent, outcome: &v1::ActionOutcome) -> usize {
    let accessed = outcome
        .accesses
        .iter()
        .filter_map(|it| it.resource.as_ref());
    let tags = intent
        .resources
        .iter()
        .chain(accessed)
        .flat_map(|it| &it.tags);
    BTreeSet::from_iter(tags.filter(|tag| tag.starts_with("owner:"))).len()
}

/// Returns a commitment that says that content was dropped. Nothing can be tested against it.
fn dropped(content: v1::FilterContent) -> Result<v1::Commitment> {
    let mut digest = vec![0; 32];
    getrandom::fill(&mut digest)?;
    let mut commitment = v1::Commitment {
        name: content.name,
        algorithm: v1::CommitmentAlgorithm::Blake3Keyed.into(),
        digest,
        size_bytes: content.data.len() as u64,
        ..Default::default()
    };
    DroppedPayload::mark(&mut commitment, DropReason::NotErasable);
    Ok(commitment)
}
