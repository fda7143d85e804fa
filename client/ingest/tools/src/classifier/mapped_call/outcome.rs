//! What a mapped call has touched and moved, as its result shows it.
//!
//! Invariant: a result that the map could not read never passes for one that touched nothing. It
//! leaves a gap, by which queries know that they are incomplete. The log keeps that for ever, so an
//! empty result, a plain text and a missing report leave none.

use proofline_proto::{UNKNOWN_RECORDS, cut, v1};
use serde_json::Value;

use super::MappedCall;
use crate::{
    amount,
    classifier::{CallEffects, UNREADABLE},
    json_path::{CallValues, JsonPath, PathRoot, Row},
    map::ToolMap,
    result,
    spec::{AmountSource, Quantity, ToolResource},
};

/// The tag of an outcome whose records could not be counted.
const UNCOUNTED: &str = "uncounted";
/// The placeholder for an unknown number of resources.
const GAP: &str = "[cut: ? more]";

impl CallEffects {
    /// Returns whether the result may have shown resources or owners that are not listed, because it
    /// could not be read.
    pub fn has_gap(&self) -> bool {
        let mut resources = self.accesses.iter().flat_map(|it| &it.resource);
        resources.any(|resource| resource.uri == GAP)
    }
}

impl MappedCall<'_> {
    /// `intent` supplies the resources if the arguments are not known.
    pub(in crate::classifier) fn effects(
        &self,
        map: &ToolMap,
        intent: Option<&v1::ActionIntent>,
    ) -> CallEffects {
        let (mut resources, mut gaps) = (Vec::new(), Vec::new());
        let mut has_unknown_resources = false;
        let mut most_in_result = 0;
        for spec in &self.tool.resource {
            let uris = spec.uri.fill_rows(&self.values, self.subjects);
            let mut named = self.resources(spec, &uris.rows, &self.values);
            if !spec.uri.is_of_intent() {
                most_in_result = most_in_result.max(named.len());
            }

            if uris.is_cut || self.hides_resources(spec) {
                has_unknown_resources = true;
                gaps.extend(self.gap_of_resources(map, spec));
            } else if self.hides_owners(spec) {
                gaps.extend(self.gap_of_owners(spec));
            }

            if let Some(intent) = intent.filter(|_| named.is_empty()) {
                let is_of_spec = |it: &&v1::Resource| {
                    it.system == spec.system
                        && it.kind == i32::from(spec.kind)
                        && !resources.contains(*it)
                };
                named.extend(intent.resources.iter().filter(is_of_spec).cloned());
            }
            resources.extend(named);
        }

        let requested = || match intent {
            Some(intent) => Some(intent.requested_records).filter(|it| *it > 0),
            None => self.requested_records().ok(),
        };
        // Below apply version 7, a payment's resources count as records too.
        let is_payment = map.has_whole_lists && self.tool.verb == v1::ActionVerb::Payment;
        let records = match &self.tool.records {
            Some(path) if path.root != PathRoot::Arguments => {
                self.count_records(path, most_in_result)
            }
            _ if self.tool.gives(Quantity::Records) => requested(),
            _ if is_payment => Some(0),
            _ if has_unknown_resources => None,
            _ => Some(resources.len() as u64),
        };

        resources.extend(gaps);
        if let Some(first) = resources.first_mut().filter(|_| intent.is_none()) {
            first.tags.extend(self.check_tags(|_| true));
        }
        let amount_minor = self.moved_amount(intent, &mut resources);

        // With a tag and the highest levels, it stays when the list is cut.
        if records.is_none() {
            let highest = |level: fn(&v1::Resource) -> i32| resources.iter().map(level).max();
            let unknown = v1::Resource {
                uri: UNKNOWN_RECORDS.to_owned(),
                tags: vec![UNCOUNTED.to_owned()],
                classification: highest(|it| it.classification).unwrap_or(0),
                environment: highest(|it| it.environment).unwrap_or(0),
                ..Default::default()
            };
            resources.insert(0, unknown);
        }

        let is_counted = records.is_some_and(|it| it > 0 || !is_payment);
        let access = |resource: v1::Resource| v1::DataAccess {
            records: (is_counted && resource.uri != GAP).into(),
            resource: Some(resource),
            verb: self.tool.verb.into(),
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        CallEffects {
            accesses: map.fit_result(resources).into_iter().map(access).collect(),
            records: records.unwrap_or(0),
            amount_minor,
        }
    }

    /// Returns the records that the result shows, by resource.
    pub(in crate::classifier) fn result_records(&self) -> Vec<(String, Value)> {
        let record_of = |resource: &ToolResource| match resource
            .record
            .as_ref()?
            .values(&self.values)
            .as_slice()
        {
            [record @ Value::Object(_)] => Some((
                resource.uri.fill(&self.values, self.subjects)?,
                (*record).clone(),
            )),
            _ => None,
        };
        self.tool.resource.iter().filter_map(record_of).collect()
    }

    fn is_unread(&self, path: &JsonPath) -> bool {
        path.root == PathRoot::Result && self.values.result.is_some_and(result::is_unread)
    }

    /// Returns whether the result may name resources of this kind where the map does not find them.
    fn hides_resources(&self, spec: &ToolResource) -> bool {
        // What a command prints has no fixed form.
        let may_be_absent = spec.optional || self.tool.shell.is_some();
        // One of several kinds of resources may be all that a result has.
        let is_other_kind = |path: &JsonPath| {
            let uris = self.tool.resource.iter().map(|it| &it.uri);
            let mut paths = uris.flat_map(|uri| uri.paths().filter(is_in_result));
            !path.has_first_step(&self.values) && paths.any(|it| it.has_first_step(&self.values))
        };

        spec.uri.paths().filter(is_in_result).any(|path| {
            self.is_unread(path)
                || (!may_be_absent && path.misses_data(&self.values) && !is_other_kind(path))
        })
    }

    /// Returns whether the arguments name the resources, and only the result says whose they are.
    fn hides_owners(&self, spec: &ToolResource) -> bool {
        spec.owner.as_ref().is_some_and(|it| self.is_unread(it))
    }

    /// Returns the placeholder that queries for the resources' scheme find.
    fn gap_of_resources(&self, map: &ToolMap, spec: &ToolResource) -> Vec<v1::Resource> {
        let pattern = spec.uri.without_values();
        let has_fixed_scheme = pattern
            .split_once(':')
            .is_some_and(|(scheme, _)| !scheme.contains('?'));
        let system = if map.has_whole_lists && has_fixed_scheme {
            cut::system_for(&pattern)
        } else {
            cut::SYSTEM.to_owned()
        };

        let mut unknown = self.without_result(spec, pattern);
        let gap = |resource: &v1::Resource| v1::Resource {
            uri: GAP.to_owned(),
            system: system.clone(),
            ..resource.clone()
        };
        let gaps: Vec<_> = unknown.iter().map(gap).collect();

        // A query for a system finds the entry only by a resource of that system.
        unknown.retain(|resource| !resource.system.is_empty());
        [unknown, gaps].concat()
    }

    /// Returns a placeholder that only access requests look for.
    fn gap_of_owners(&self, spec: &ToolResource) -> Vec<v1::Resource> {
        let mut gaps = self.without_result(spec, GAP.to_owned());
        for gap in &mut gaps {
            gap.system = cut::system_for("owner:");
        }
        gaps
    }

    /// Returns a resource with all that the map and the arguments say of it.
    fn without_result(&self, spec: &ToolResource, uri: String) -> Vec<v1::Resource> {
        let before = CallValues {
            result: None,
            ..self.values
        };
        self.resources(spec, &[Row::new(uri)], &before)
    }

    /// Returns the length of the lists at a path; `None` if it names none. `named` is the number of
    /// resources that the result has shown.
    fn count_records(&self, path: &JsonPath, named: usize) -> Option<u64> {
        let lists = path.values(&self.values);
        let length = |list: &&Value| match list {
            Value::Null => Some(0),
            list => Some(list.as_array()?.len() as u64),
        };
        let is_found = !lists.is_empty() || path.is_in_empty_list(&self.values);
        if let Some(total) = lists.iter().map(length).sum::<Option<u64>>()
            && is_found
        {
            return Some(total);
        }

        // Without a declared type, a server sends a list of one as that element.
        let whole = self.values.result.filter(|_| is_in_result(&path))?;
        let steps = result::steps_in_wrapper(&path.steps).unwrap_or(&path.steps);
        if whole.is_object() && steps.is_empty() && named == 1 {
            return Some(1);
        }
        result::is_empty(whole).then_some(0)
    }

    /// Returns the money that has moved. The call has run, so a sum that is incomplete can only add
    /// a resource that says so.
    fn moved_amount(
        &self,
        intent: Option<&v1::ActionIntent>,
        resources: &mut Vec<v1::Resource>,
    ) -> u64 {
        let mut read = |path: &JsonPath, values: Vec<&Value>, minor_units: u64| {
            let amounts: Vec<_> = values
                .into_iter()
                .filter(|value| !value.is_null())
                .map(|value| amount::minor(value, minor_units))
                .collect();
            if amounts.contains(&None) || self.is_unread(path) {
                resources.push(v1::Resource {
                    uri: format!("{UNREADABLE}:{path}"),
                    tags: vec![UNREADABLE.to_owned()],
                    ..Default::default()
                });
            }
            amounts.into_iter().flatten()
        };

        match self.tool.amount.as_ref().map(|amount| &amount.source) {
            Some(AmountSource::Paid { place, minor_units }) => {
                amount::total(read(place, place.elements(&self.values), *minor_units))
            }
            // Only the earlier record tells a new refund from the old ones.
            Some(AmountSource::Refunded { .. }) if intent.is_some_and(|it| it.amount_minor > 0) => {
                0
            }
            Some(AmountSource::Refunded { place, minor_units }) => amount::total(
                read(place, self.added(place), *minor_units).filter(|minor| *minor < 0),
            ),
            None => 0,
        }
    }

    /// Returns the elements of a list that this call added: those beyond what was known of it, the
    /// last where nothing was.
    fn added(&self, path: &JsonPath) -> Vec<&Value> {
        let values = path.values(&self.values);
        let known = match self.values.known {
            Some(_) => path.with_root(PathRoot::Known).values(&self.values).len(),
            None => values.len().saturating_sub(1),
        };
        values.into_iter().skip(known).collect()
    }
}

fn is_in_result(path: &&JsonPath) -> bool {
    path.root == PathRoot::Result
}
