//! Adds to an intent or an outcome what the tool maps read in its call.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use proofline_filter::Recent;
use proofline_proto::{
    content::{ARGUMENTS, DropReason, DroppedPayload, OWNERS_MAX, RESULT},
    feature::Feature,
    v1::{self, FilterItem, FilterStep, event::Body},
};
use proofline_tools::{Call, CallClassifier, Pseudonyms, ToolResult, UnreadCall, parse_exact};
use prost::Message as _;
use serde_json::Value;

use super::maps::Maps;

/// A larger record is not remembered, which bounds the memory at 64 MiB of JSON.
const RECORD_BYTES_MAX: usize = 4 << 10;

/// A tenant, and the id of a session.
type Session = (String, String);

#[derive(Default)]
pub(super) struct Classifier {
    /// The records that results have shown, by tenant, session and resource. Maps read them as
    /// `known`. `None` replaces one that has grown too large.
    records: Recent<(Session, String), Option<Value>>,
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
        let session = (event.tenant_id.clone(), event.session_id().to_owned());
        let read = maps.selection().add_to_stated(
            event,
            content(item, ARGUMENTS),
            maps.apply_version(),
            |call| self.for_call(maps, &session, call),
        );

        // A report waits in the journal, and must not be rejected when the maps change meanwhile.
        if step == FilterStep::Propose {
            event.tool_maps_digest.clone_from(&maps.selection().digest);
        }

        match read {
            Err(problem @ UnreadCall::NotJson) if step == FilterStep::Propose => bail!(problem),
            Err(UnreadCall::NotJson) | Ok(()) => (),
            Err(problem) => item.unreadable = problem.to_string(),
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
        let arguments = item.arguments.as_deref().map_or(Value::Null, json_or_text);
        let result = content(item, RESULT).map(|bytes| ToolResult::read(json_or_text(bytes)));
        let result = result.filter(|it| !it.is_error).map(|it| it.value);
        let call = Call::from_recorded(&tool, &arguments);

        let session = (event.tenant_id.clone(), event.session_id().to_owned());
        let mut classifier = self.for_call(maps, &session, &call);
        let effects = classifier.happen(&call, result.as_ref());
        for (uri, record) in classifier.into_records() {
            let fits = record.to_string().len() <= RECORD_BYTES_MAX;
            self.records
                .insert((session.clone(), uri), fits.then_some(record));
        }

        let Some(Body::ActionOutcome(outcome)) = &mut event.body else {
            return Ok(());
        };
        let stated_owners = count_owners(action, outcome);
        let mut effects = effects.with_stated_records(outcome.records);
        effects.accesses.retain(|it| !outcome.accesses.contains(it));
        outcome.accesses.extend(effects.accesses);
        outcome.records = effects.records;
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
        if Feature::WholeLists.is_in(maps.apply_version()) {
            outcome.pack_accesses();
        }
        Ok(())
    }

    /// Returns a classifier that knows the records which earlier results showed of the call's
    /// resources. Another process may have seen more, so a call that needs one of those is
    /// unreadable.
    fn for_call<'a>(
        &mut self,
        maps: &'a Maps,
        session: &Session,
        call: &Call<'_>,
    ) -> CallClassifier<'a> {
        // The privacy filter gives people their pseudonyms afterwards.
        let classifier = CallClassifier::new(&maps.selection().tools, "", &Pseudonyms::AsGiven);
        let records = classifier.record_uris(call).into_iter().filter_map(|uri| {
            let record = self.records.get(&(session.clone(), uri.clone()))?.clone()?;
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

fn json_or_text(bytes: &[u8]) -> Value {
    parse_exact(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into())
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
