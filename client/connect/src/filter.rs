//! The privacy filter and the tool maps, for collectors in other languages.
//!
//! An event passes twice, as in a relay. Before the journal, it loses its secrets, which needs no
//! ledger. Before the signature, its session, agent and person get the spelling that the ledger has
//! for them. That pass repeats the first, so it also covers what an earlier release has journaled.
//!
//! There is no connection here. A step that needs the ledger stops, and the collector repeats its
//! request with the ledger's responses. So a step must change nothing before its last call.

mod calls;
mod classifier;
mod keys;
mod maps;

use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use proofline_filter::{NameError, TenantFilter, TenantKeys, exceeded_limit, truncate_event};
use proofline_format::limits::EVENT_BYTES_MAX;
use proofline_privacy::{EventFilter, PseudonymKey};
use proofline_proto::{
    Reason,
    content::ARGUMENTS,
    v1::{self, FilterItem, FilterRequest, FilterResponse, FilterStep, event::Body},
};
use prost::Message as _;

use self::{
    calls::{Calls, Stop},
    classifier::Classifier,
    keys::KeyCheck,
    maps::{Freshness, Maps},
};

pub(crate) struct FilterService {
    collector_id: String,
    filter: TenantFilter,
    keys: KeyCheck,
    maps: Maps,
    classifier: Classifier,
}

impl FilterService {
    pub(crate) fn new(profile: &Path, collector_id: &str, journals: &Path) -> Result<Self> {
        let keys = TenantKeys::from_profile(profile).with_own_directory(journals);
        Ok(Self {
            collector_id: collector_id.to_owned(),
            filter: TenantFilter::new(keys),
            keys: KeyCheck::new(collector_id),
            maps: Maps::open(profile, collector_id, journals)?,
            classifier: Classifier::default(),
        })
    }

    pub(crate) fn respond(&mut self, request: FilterRequest) -> FilterResponse {
        self.maps.assume_apply_version(request.apply_version);
        let step = FilterStep::try_from(request.step);
        let calls = Calls::new(request.calls);
        let mut response = FilterResponse::default();
        let mut items = request.items;

        let done = match step {
            Ok(FilterStep::Unspecified) => Ok(()),
            Ok(step @ (FilterStep::Record | FilterStep::Propose)) => {
                self.record(step, &mut items, &calls)
            }
            Ok(FilterStep::Sign) => self.sign(&mut items, &calls),
            Ok(FilterStep::Compare) => self.is_repeat(&items).map(|same| response.same = same),
            Err(_) => Err(anyhow!("the collector is newer than proofline-guard: update it").into()),
        };
        match done {
            Ok(()) => response.items = items,
            Err(Stop::Calls(wanted)) => response.calls = wanted,
            Err(Stop::Failed(error)) => response.error = format!("{error:#}"),
            Err(Stop::Invalid(position, error)) => {
                response.error = format!("{error:#}");
                response.invalid_item = u32::try_from(position).ok();
            }
        }
        response.apply_version = self.maps.apply_version();
        response
    }

    fn record(
        &mut self,
        step: FilterStep,
        items: &mut [FilterItem],
        calls: &Calls,
    ) -> Result<(), Stop> {
        let has_arguments = |item: &FilterItem| item.content.iter().any(|it| it.name == ARGUMENTS);
        self.keys.refresh(step, &self.filter, calls)?;
        if step == FilterStep::Propose {
            self.maps.refresh(Freshness::Current, calls)?;
        } else if items.iter().any(has_arguments) {
            self.maps.refresh(Freshness::Seconds(2), calls)?;
        }

        for (position, item) in items.iter_mut().enumerate() {
            let invalid = |error| Stop::Invalid(position, error);
            let mut event = decode(&item.event).map_err(invalid)?;
            let was_within_limits = exceeded_limit(&event).is_none();

            // Classify before redacting: the maps need the real arguments.
            let read = self.classifier.read(step, &self.maps, &mut event, item);
            read.map_err(invalid)?;
            if keys::prepare(&self.filter, &mut event)? {
                self.filter.remember_shared_ids(&mut event)?;
                self.filter.filter(&mut event)?;
            }

            // An approver must see what a call does, so its arguments lose only certain secrets.
            let redactor = self.filter.redactor();
            let is_intent = matches!(event.body, Some(Body::ActionIntent(_)));
            for content in &mut item.content {
                content.data = if is_intent && content.name == ARGUMENTS {
                    redactor.redact_payload(&proofline_tools::with_exact_numbers(&content.data))
                } else {
                    redactor.strict().redact_payload(&content.data)
                };
            }

            // The caller is told of its own excess, but cannot help that of maps and pseudonyms.
            if was_within_limits {
                event = truncate_event(event);
            }
            item.event = event.encode_to_vec();
            (item.intent, item.arguments) = (Vec::new(), None);
        }
        Ok(())
    }

    fn sign(&mut self, items: &mut [FilterItem], calls: &Calls) -> Result<(), Stop> {
        self.keys.refresh(FilterStep::Sign, &self.filter, calls)?;
        // The ledger is reachable now, so learn the maps for a time when it is not.
        self.maps.refresh(Freshness::Seconds(60), calls)?;

        let mut wanted = Vec::new();
        let may_restore = self.filter.may_restore_ids();
        let needs_look = |event: &[u8]| {
            may_restore || self.filter.may_change(event) || v1::FilterMark::is_on(event)
        };
        for item in items.iter_mut().filter(|it| needs_look(&it.event)) {
            let mut event = v1::Event::decode(item.event.as_slice()).context("not an event")?;
            // An event that is signed again may have another place in its batch.
            let was_marked = event.filtered.take().is_some();
            keys::prepare(&self.filter, &mut event)?;
            self.filter.remember_shared_ids(&mut event)?;
            let has_changed_text = self.filter.filter(&mut event)? || was_marked;

            let named = self
                .filter
                .filter_names_with(&self.collector_id, &mut event, &|request| {
                    calls.response(&binding_call(request)).ok().flatten()
                });
            match named {
                Ok(has_changed_names) if has_changed_names || has_changed_text => {
                    item.event = truncate_event(event).encode_to_vec();
                }
                Ok(_) => (),
                Err(NameError::Key(error)) => return Err(error.into()),
                Err(NameError::Unanswered(request)) => {
                    match calls.response::<v1::GetSessionBindingResponse>(&binding_call(&request)) {
                        Err(Stop::Calls(more)) => wanted.extend(more),
                        _ => {
                            return Err(
                                anyhow!("a node did not say how the ledger spells a name").into()
                            );
                        }
                    }
                }
            }
        }

        wanted.sort_by(|one: &v1::LedgerCall, other| one.request.cmp(&other.request));
        wanted.dedup();
        if !wanted.is_empty() {
            return Err(Stop::Calls(wanted));
        }

        // If the mark does not fit, the leader checks the batch itself.
        if let Some((first, mark)) = items.first_mut().zip(self.filter.mark()) {
            let marked = mark.added_to(&first.event);
            if marked.len() <= EVENT_BYTES_MAX {
                first.event = marked;
            }
        }
        Ok(())
    }

    /// Compares a logged event with its repeat, apart from what differs between attempts.
    fn is_repeat(&self, items: &[FilterItem]) -> Result<bool, Stop> {
        let [first, repeat] = items else {
            return Err(anyhow!("a comparison needs two items").into());
        };
        let [first, repeat] = [first, repeat].map(|item| v1::Event::decode(item.event.as_slice()));
        let mut events = [
            first.context("not an event")?,
            repeat.context("not an event")?,
        ];

        let [first_maps, repeat_maps] = events.each_ref().map(|event| {
            let correlation = event.correlation.as_ref();
            correlation.map_or_else(Vec::new, |it| it.tool_maps.clone())
        });
        for event in &mut events {
            // An earlier release may have logged the first one unfiltered.
            self.filter.filter(event)?;
            EventFilter::new(self.filter.redactor(), PseudonymKey::new([0; 32]))
                .filter_new_names(event);

            (event.observed_unix_ns, event.filtered) = (0, None);
            event.tool_maps_digest.clear();
            event.payloads.iter_mut().for_each(|it| it.digest.clear());
            if first_maps != repeat_maps {
                classifier::keep_call_only(event);
            }
        }
        let [first, repeat] = events;
        Ok(first == repeat)
    }
}

fn binding_call(request: &v1::GetSessionBindingRequest) -> v1::LedgerCall {
    v1::LedgerCall {
        method: "Ingest/GetSessionBinding".to_owned(),
        request: request.encode_to_vec(),
        // The ledger rejects the event of another tenant, or with an invalid id, and says why.
        empty_on: [Reason::LacksRole, Reason::Malformed]
            .map(|it| it.as_str().to_owned())
            .into(),
        ..Default::default()
    }
}

/// Fails for a field that would be lost, and that the filter could not look into.
fn decode(encoded: &[u8]) -> Result<v1::Event> {
    let event = v1::Event::decode(encoded).context("not an event")?;
    anyhow::ensure!(
        event.encoded_len() == encoded.len(),
        "the event has fields that this proofline-guard does not know: update it"
    );
    Ok(event)
}

#[cfg(test)]
mod tests;
