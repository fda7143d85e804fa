//! The size limits of an event, and how to shorten one that exceeds them.
//!
//! The ledger keeps nothing of an oversized event. If no caller can be asked to send less, the
//! event is truncated instead, so that padding cannot make a report vanish. Every cut is marked
//! inline, which needs no field that older logs lack. Ids are never cut.

use std::{cmp::Reverse, collections::BTreeSet, sync::LazyLock};

use proofline_format::limits::{EVENT_BYTES_MAX, EVENT_LIST_MAX as LIST_MAX, ID_BYTES_MAX};
use proofline_proto::{
    cut,
    v1::{self, event::Body},
};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, Value};

/// Tried in order until the event fits. Resources and their tags decide verdicts, so they are cut
/// last. The last step leaves less than 50 KB of any event with at most 16 payloads.
const STEPS: [Budget; 6] = [
    Budget {
        text_bytes: 4_096,
        values: LIST_MAX,
        tags: LIST_MAX,
        resources: LIST_MAX,
    },
    Budget {
        text_bytes: 1_024,
        values: LIST_MAX,
        tags: LIST_MAX,
        resources: LIST_MAX,
    },
    Budget {
        text_bytes: ID_BYTES_MAX,
        values: LIST_MAX,
        tags: LIST_MAX,
        resources: LIST_MAX,
    },
    Budget {
        text_bytes: ID_BYTES_MAX,
        values: 2,
        tags: LIST_MAX,
        resources: LIST_MAX,
    },
    Budget {
        text_bytes: ID_BYTES_MAX,
        values: 2,
        tags: LIST_MAX,
        resources: 16,
    },
    Budget {
        text_bytes: ID_BYTES_MAX,
        values: 2,
        tags: 8,
        resources: 4,
    },
];

/// Walking the protobuf descriptor also covers fields that are added later.
static EVENT: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    DescriptorPool::decode(proofline_proto::DESCRIPTORS)
        .expect("the descriptors are generated at build time")
        .get_message_by_name("proofline.v1.Event")
        .expect("the descriptors include the event")
});

/// A limit of the ledger that an event exceeds.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum ExceededLimit {
    /// The encoded event has this many bytes.
    #[display("the event has {_0} bytes, and the limit is {EVENT_BYTES_MAX}")]
    Bytes(usize),
    /// A repeated field has too many values.
    #[display("`{field}` has {count} values, and the limit is {LIST_MAX}")]
    Values {
        /// Its path in the event, such as `model_call.finish_reasons`.
        field: String,
        /// How many it has.
        count: usize,
    },
}

/// Returns the size limit for which the ledger would reject an event.
pub fn exceeded_limit(event: &v1::Event) -> Option<ExceededLimit> {
    let encoded = event.encode_to_vec();
    if encoded.len() > EVENT_BYTES_MAX {
        return Some(ExceededLimit::Bytes(encoded.len()));
    }
    if !may_have_long_list(&encoded) {
        return None;
    }

    long_list(&reflect(event)?).map(|(field, count)| ExceededLimit::Values { field, count })
}

/// Spares most events the slow reflection. No list of an event is packed, so each of its values
/// begins with the same tag byte.
fn may_have_long_list(encoded: &[u8]) -> bool {
    const LENGTH_DELIMITED: u8 = 2;

    let mut counts = [0; 32];
    for tag in encoded.iter().filter(|byte| *byte & 7 == LENGTH_DELIMITED) {
        if let Some(count) = counts.get_mut(usize::from(tag >> 3)) {
            *count += 1;
        }
    }
    counts.iter().any(|count| *count > LIST_MAX)
}

/// Shortens an event until it is within the size limits. One that is within them is returned
/// unchanged.
///
/// A text that was cut ends with `[cut from N bytes]`, and a list with the value `[cut: N more]`.
/// In a list of resources that value has the highest classification and environment of those that
/// it replaces, their tags, and the system `[cut]`.
pub fn truncate_event(mut event: v1::Event) -> v1::Event {
    if exceeded_limit(&event).is_none() {
        return event;
    }

    // Each halving of a packed list leaves the rest of the event whole.
    if event.is_packed() && event.unpack_accesses().is_ok() {
        while let Some(Body::ActionOutcome(outcome)) = &mut event.body
            && outcome.accesses.len() > LIST_MAX
        {
            halve(&mut outcome.accesses);
            let mut packed = event.clone();
            packed.pack_accesses();
            if exceeded_limit(&packed).is_none() {
                return packed;
            }
        }
    }

    let mut shorter = STEPS
        .iter()
        .filter_map(|budget| budget.apply(event.clone()));
    shorter
        .find(|event| event.encoded_len() <= EVENT_BYTES_MAX)
        .unwrap_or(event)
}

/// Replaces the second half of a long list by one access, which keeps the scheme of its resources.
fn halve(accesses: &mut Vec<v1::DataAccess>) {
    let rest = accesses.split_off((accesses.len() / 2).max(LIST_MAX - 1));
    let kept = accesses.iter().flat_map(|it| &it.resource);
    let system = cut::narrowest_system(kept, rest.iter().flat_map(|it| &it.resource));

    let mut merged = merge_accesses(rest);
    if let Some(resource) = &mut merged.resource {
        resource.system = system;
        cut_list(&mut resource.tags, LIST_MAX, |rest| more(&rest));
    }
    accesses.push(merged);
}

fn reflect(event: &v1::Event) -> Option<DynamicMessage> {
    DynamicMessage::decode(EVENT.clone(), event.encode_to_vec().as_slice()).ok()
}

fn long_list(message: &DynamicMessage) -> Option<(String, usize)> {
    message.fields().find_map(|(field, value)| {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        if values.len() > LIST_MAX {
            return Some((field.name().to_owned(), values.len()));
        }

        let (path, count) = values
            .iter()
            .filter_map(Value::as_message)
            .find_map(long_list)?;
        Some((format!("{}.{path}", field.name()), count))
    })
}

/// How much of each text and list one step keeps, the mark included.
struct Budget {
    text_bytes: usize,
    values: usize,
    tags: usize,
    resources: usize,
}

impl Budget {
    fn apply(&self, mut event: v1::Event) -> Option<v1::Event> {
        self.cut_message_lists(&mut event);
        let mut message = reflect(&event)?;
        self.cut_fields(&mut message);
        message.transcode_to().ok()
    }

    fn cut_message_lists(&self, event: &mut v1::Event) {
        if let Some(session) = &mut event.session {
            cut_list(&mut session.aliases, self.values, |rest| v1::Alias {
                value: more(&rest),
                ..Default::default()
            });
        }
        if let Some(attribution) = &mut event.attribution {
            let hop = |rest: Vec<_>| v1::DelegationHop {
                proof: v1::HopProof::Asserted.into(),
                scopes: vec![more(&rest)],
                ..Default::default()
            };
            cut_list(&mut attribution.delegation, self.values, hop);
        }
        if let Some(provenance) = &mut event.provenance {
            cut_list(&mut provenance.targets, self.values, merge_origins);
        }

        match &mut event.body {
            Some(Body::ActionIntent(intent)) => {
                cut_list(&mut intent.resources, self.resources, merge_resources);
                if let Some(outline) = &mut intent.outline {
                    self.cut_outline(outline);
                }
            }
            Some(Body::ActionOutcome(outcome)) => {
                cut_list(&mut outcome.accesses, self.resources, merge_accesses)
            }
            _ => {}
        }
    }

    /// Keeps the gravest steps. The effect of the whole call stays as it is.
    fn cut_outline(&self, outline: &mut v1::Outline) {
        let is_too_long = |step: &v1::OutlineStep| {
            let mut texts = step
                .words
                .iter()
                .chain(&step.targets)
                .chain([&step.program]);
            step.words.len().max(step.targets.len()) > self.values
                || texts.any(|text| text.len() > self.text_bytes)
        };
        outline.cut |= outline.steps.len() > self.values || outline.steps.iter().any(is_too_long);

        if outline.steps.len() > self.values {
            outline.steps.sort_by_key(|step| Reverse(step.effect));
            outline.steps.truncate(self.values);
        }
    }

    fn cut_fields(&self, message: &mut DynamicMessage) {
        for (field, value) in message.fields_mut() {
            if let Value::List(values) = value
                && matches!(values.first(), Some(Value::String(_)))
            {
                let max = if field.name() == "tags" {
                    self.tags
                } else {
                    self.values
                };
                cut_list(values, max, |rest| Value::String(more(&rest)));
            }
            self.cut_value(value);
        }
    }

    fn cut_value(&self, value: &mut Value) {
        let mark = |bytes: usize| format!("[cut from {bytes} bytes]");
        match value {
            Value::String(text) if text.len() > self.text_bytes => {
                let mark = mark(text.len());
                text.truncate(text.floor_char_boundary(self.text_bytes - mark.len()));
                text.push_str(&mark);
            }
            Value::Bytes(bytes) if bytes.len() > self.text_bytes => {
                let mark = mark(bytes.len());
                *bytes = [
                    &bytes.slice(..self.text_bytes - mark.len()),
                    mark.as_bytes(),
                ]
                .concat()
                .into();
            }
            Value::List(values) => values.iter_mut().for_each(|value| self.cut_value(value)),
            Value::Message(message) => self.cut_fields(message),
            _ => {}
        }
    }
}

/// Replaces the end of a list that is longer than `max` with one value.
fn cut_list<T>(list: &mut Vec<T>, max: usize, replacement: impl FnOnce(Vec<T>) -> T) {
    if list.len() > max {
        let rest = list.split_off(max - 1);
        list.push(replacement(rest));
    }
}

fn more<T>(rest: &[T]) -> String {
    format!("[cut: {} more]", rest.len())
}

/// An untrusted target stays one.
fn merge_origins(rest: Vec<v1::TargetOrigin>) -> v1::TargetOrigin {
    let argument = more(&rest);
    v1::TargetOrigin {
        argument,
        ..rest
            .into_iter()
            .min_by_key(|target| target.origin().is_trusted())
            .unwrap_or_default()
    }
}

fn merge_resources(rest: Vec<v1::Resource>) -> v1::Resource {
    let mut merged = v1::Resource {
        uri: more(&rest),
        system: cut::SYSTEM.to_owned(),
        ..Default::default()
    };
    let mut tags = BTreeSet::new();
    for resource in rest {
        merged.classification = merged.classification.max(resource.classification);
        merged.environment = merged.environment.max(resource.environment);
        tags.extend(resource.tags);
    }

    // Shortest first: if the tags are cut too, padding goes before the names that rules look for.
    merged.tags = tags.into_iter().collect();
    merged.tags.sort_by_key(String::len);
    merged
}

fn merge_accesses(rest: Vec<v1::DataAccess>) -> v1::DataAccess {
    // Later verdicts depend on what a session has read, so a read that succeeded must not be lost.
    let weight = |access: &&v1::DataAccess| {
        (
            access.status() == v1::OutcomeStatus::Succeeded,
            access.verb() == v1::ActionVerb::ResourceRead,
        )
    };
    let (verb, status) = rest
        .iter()
        .max_by_key(weight)
        .map_or((0, 0), |access| (access.verb, access.status));

    v1::DataAccess {
        verb,
        status,
        records: rest
            .iter()
            .fold(0, |sum, access| access.records.saturating_add(sum)),
        size_bytes: rest
            .iter()
            .fold(0, |sum, access| access.size_bytes.saturating_add(sum)),
        document_ids: Vec::new(),
        resource: Some(merge_resources(
            rest.into_iter()
                .map(|access| access.resource.unwrap_or_default())
                .collect(),
        )),
    }
}

#[cfg(test)]
mod tests;
