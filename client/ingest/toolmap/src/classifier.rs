//! Classifies the calls of a session in chronological order.

use std::collections::BTreeMap;

use proofline_ledger::limits::EVENT_LIST_MAX;
use proofline_proto::v1;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    condition::CallClassification,
    json_path::{CallValues, JsonPath, PathRoot, SubjectMapper},
    map::ToolMap,
    name,
    pseudonym::Pseudonyms,
    shell,
    spec::{AmountSpec, Comparison, CountLimit, ToolResource, ToolSpec},
};

/// A tool call, as an agent makes it.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    /// The MCP server. Empty if the tool is the agent's own, or if the server's name is part of the tool's.
    pub server: &'a str,
    /// The tool, with or without a server's name in front.
    pub tool: &'a str,
    /// The tool's arguments; null if they are unknown.
    pub arguments: &'a Value,
}

/// The classification of a call before it runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CallIntent {
    /// The intent, with a digest of the arguments that an approval binds.
    pub intent: v1::ActionIntent,
    /// The text that the digest is of: the arguments as JSON with sorted names and no blanks, users as subjects.
    pub arguments: Option<String>,
}

/// The effects of a call, as its result shows them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CallEffects {
    /// What was touched.
    pub accesses: Vec<v1::DataAccess>,
    /// How many records came back.
    pub records: u64,
    /// Money that moved away, in minor units.
    pub amount_minor: u64,
}

/// Classifies the calls of one trace or session, and caches the records that earlier results showed.
#[derive(Debug)]
pub struct CallClassifier<'a> {
    map: &'a ToolMap,
    subjects: SubjectMapper<'a>,
    /// The newest record of each resource.
    known: BTreeMap<String, Value>,
}

/// A call of a tool that is in the map.
struct MappedCall<'a> {
    tool: &'a ToolSpec,
    values: CallValues<'a>,
    subjects: SubjectMapper<'a>,
}

impl<'a> CallClassifier<'a> {
    /// Begins with nothing known. Users of `issuer` become subjects as `pseudonyms` says.
    #[must_use]
    pub fn new(map: &'a ToolMap, issuer: &'a str, pseudonyms: &'a Pseudonyms) -> Self {
        Self { map, subjects: SubjectMapper { issuer, pseudonyms, keeps: |_| false }, known: BTreeMap::new() }
    }

    /// Leaves the users for which `keeps` is true as they are, for a later filter that gives them their pseudonyms.
    #[must_use]
    pub fn keeping(self, keeps: fn(&str) -> bool) -> Self {
        Self { subjects: SubjectMapper { keeps, ..self.subjects }, ..self }
    }

    /// Tells whether the map says what a tool does.
    #[must_use]
    pub fn knows(&self, call: &Call<'_>) -> bool {
        self.map.find(call.server, call.tool).is_some()
    }

    /// Classifies a call before it runs. A tool that is not in the map gets a plain tool-call intent.
    #[must_use]
    pub fn intend(&mut self, call: &Call<'_>) -> CallIntent {
        let (server, tool) = name::split(call.server, call.tool);
        let tool = v1::Tool { server_id: server.to_owned(), name: tool.to_owned(), ..Default::default() };
        let (intent, arguments) = match self.find(call, None) {
            Some(known) => (known.intent(self.map, tool), known.canonical_arguments()),
            None => {
                let intent = v1::ActionIntent { verb: v1::ActionVerb::ToolCall.into(), tool: Some(tool), ..Default::default() };
                (intent, canonical_json(call.arguments.clone()))
            }
        };
        let action_digest = arguments.as_ref().map(|text| Sha256::digest(text).to_vec()).unwrap_or_default();
        CallIntent { intent: v1::ActionIntent { action_digest, ..intent }, arguments }
    }

    /// Returns the effects of a successful call, and caches the records in its result for later calls. A result that is not JSON is
    /// ignored.
    pub fn happen(&mut self, call: &Call<'_>, result: Option<&Value>) -> CallEffects {
        let Some(known) = self.find(call, result) else { return CallEffects::default() };
        let (happened, shown) = (known.effects(), known.result_records());
        self.known.extend(shown);
        happened
    }

    fn find<'s>(&'s self, call: &Call<'s>, result: Option<&'s Value>) -> Option<MappedCall<'s>> {
        let tool = self.map.find(call.server, call.tool)?;
        let before = CallValues { arguments: call.arguments, result: None, known: None, matched: None };
        let uris = tool.resource.iter().filter_map(|it| it.uri.fill(&before, self.subjects));
        let known = uris.into_iter().find_map(|uri| self.known.get(&uri));
        Some(MappedCall { tool, values: CallValues { known, result, ..before }, subjects: self.subjects })
    }
}

impl MappedCall<'_> {
    fn intent(&self, map: &ToolMap, tool: v1::Tool) -> v1::ActionIntent {
        let before = CallValues { result: None, ..self.values };
        let resources = self.tool.resource.iter().filter(|it| it.uri.is_of_intent());
        let mut resources: Vec<_> = resources.filter_map(|it| self.resource(it, &before)).collect();
        if let Some(first) = resources.first_mut() {
            first.tags.extend(self.check_tags(|root| root != PathRoot::Result));
        }
        let amount_minor = match &self.tool.amount {
            Some(AmountSpec::Paid { place, minor_units }) if place.root == PathRoot::Arguments => {
                sum(&place.values(&before), *minor_units, is_any)
            }
            Some(AmountSpec::Paid { .. } | AmountSpec::Refunded { .. }) | None => 0,
        };
        let (verb, tier, egress) = (self.tool.verb, self.tool.tier, self.tool.egress);
        let name = [tool.server_id.as_str(), &tool.name].join("/");
        let mut meaning = CallClassification { verb, tier, egress, resources, tool_uri: format!("tool:{}", name.trim_start_matches('/')) };
        let given = self.tool.shell.iter().flat_map(|place| place.values(&before));
        let commands: Vec<String> = given.flat_map(shell::commands).collect();
        // What the tool's own conditions find is looked at by those of every tool.
        for condition in self.tool.when.values().chain(map.when.values()) {
            condition.apply(&before, &commands, self.subjects, &mut meaning);
        }
        let mut resources = meaning.resources;
        if resources.len() > EVENT_LIST_MAX {
            // Resources with attributes come first, so that truncation drops the others.
            resources.sort_by_key(|it| it.tags.is_empty());
        }
        v1::ActionIntent {
            verb: meaning.verb.into(),
            tool: Some(v1::Tool { tier: meaning.tier.into(), ..tool }),
            resources: resources.into_iter().take(EVENT_LIST_MAX).map(cut).collect(),
            egress: meaning.egress.into(),
            amount_minor,
            ..Default::default()
        }
    }

    fn effects(&self) -> CallEffects {
        let mut resources: Vec<_> =
            self.tool.resource.iter().filter_map(|it| self.resource(it, &self.values)).take(EVENT_LIST_MAX).collect();
        if let Some(first) = resources.first_mut() {
            first.tags.extend(self.check_tags(|_| true));
        }
        let access = |resource| v1::DataAccess {
            resource: Some(cut(resource)),
            verb: self.tool.verb.into(),
            records: 1,
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let accesses: Vec<_> = resources.into_iter().map(access).collect();
        let records = match &self.tool.records {
            Some(place) => place.values(&self.values).into_iter().map(|it| it.as_array().map_or(1, |items| items.len() as u64)).sum(),
            None => accesses.len() as u64,
        };
        let amount_minor = match &self.tool.amount {
            Some(AmountSpec::Paid { place, minor_units }) => sum(&place.values(&self.values), *minor_units, is_any),
            Some(AmountSpec::Refunded { place, minor_units }) => sum(&self.added(place), *minor_units, is_negative),
            None => 0,
        };
        CallEffects { accesses, records, amount_minor }
    }

    /// Returns the elements of a list that this call added: those beyond what was known of it, the last where nothing was.
    fn added(&self, path: &JsonPath) -> Vec<&Value> {
        let values = path.values(&self.values);
        let known = match self.values.known {
            Some(_) => path.with_root(PathRoot::Known).values(&self.values).len(),
            None => values.len().saturating_sub(1),
        };
        values.into_iter().skip(known).collect()
    }

    fn resource(&self, spec: &ToolResource, seen: &CallValues<'_>) -> Option<v1::Resource> {
        let owner = spec.owner.as_ref().and_then(|place| place.text(seen));
        let owner = owner.map(|user| format!("owner:{}", self.subjects.subject(&user)));
        Some(v1::Resource {
            uri: spec.uri.fill(seen, self.subjects)?,
            system: spec.system.clone(),
            kind: spec.kind.into(),
            environment: spec.environment.into(),
            classification: spec.classification.into(),
            tags: owner.into_iter().chain(spec.tags.iter().filter_map(|tag| tag.fill(seen, self.subjects))).collect(),
            region: spec.region.clone(),
        })
    }

    /// Returns the tags of comparisons and counts at places of some roots.
    fn check_tags(&self, includes: impl Fn(PathRoot) -> bool) -> Vec<String> {
        let compared = self.tool.compare.iter().filter(|it| includes(it.one.root) && includes(it.other.root) && it.differs(&self.values));
        let counted = self.tool.count.iter().filter(|it| includes(it.of.root) && it.is_exceeded(&self.values));
        compared.map(|it| it.tag.clone()).chain(counted.map(|it| it.tag.clone())).collect()
    }

    /// Returns the records that the result shows, by resource.
    fn result_records(&self) -> Vec<(String, Value)> {
        let of = |it: &ToolResource| match it.record.as_ref()?.values(&self.values).as_slice() {
            [record @ Value::Object(_)] => Some((it.uri.fill(&self.values, self.subjects)?, (*record).clone())),
            _ => None,
        };
        self.tool.resource.iter().filter_map(of).collect()
    }

    /// Returns the arguments with subjects in the places of users, so that no name can be guessed from their digest.
    fn canonical_arguments(&self) -> Option<String> {
        let mut arguments = self.values.arguments.clone();
        for resource in &self.tool.resource {
            let users = resource.owner.iter().chain(resource.uri.users()).chain(resource.tags.iter().flat_map(|it| it.users()));
            for place in users.filter(|place| place.root == PathRoot::Arguments) {
                self.pseudonymize(&mut arguments, &place.steps, self.values.arguments);
            }
        }
        canonical_json(arguments)
    }

    /// Puts the subject in the place of the user who is named in the original.
    fn pseudonymize(&self, exact: &mut Value, steps: &[String], original: &Value) {
        match (exact, original, steps) {
            (exact, Value::String(user), []) => *exact = Value::String(self.subjects.subject(user)),
            (Value::Object(members), Value::Object(originals), [step, rest @ ..]) => {
                if let (Some(member), Some(original)) = (members.get_mut(step), originals.get(step)) {
                    self.pseudonymize(member, rest, original);
                }
            }
            _ => (),
        }
    }
}

/// Writes arguments in the one way that their digest is of: names sorted, no blanks.
fn canonical_json(mut arguments: Value) -> Option<String> {
    // A single digest for all calls with unknown arguments would let one approval cover them all.
    (!arguments.is_null()).then(|| {
        arguments.sort_all_objects();
        arguments.to_string()
    })
}

impl Comparison {
    /// Whether both places have values, and not the same.
    fn differs(&self, seen: &CallValues<'_>) -> bool {
        let (one, other) = (self.one.values(seen), self.other.values(seen));
        let reduced = |values: &[&Value]| -> Vec<Value> { values.iter().map(|value| self.reduced(value)).collect() };
        !one.is_empty() && !other.is_empty() && reduced(&one) != reduced(&other)
    }

    fn reduced(&self, value: &Value) -> Value {
        match value {
            Value::Array(items) => items.iter().map(|item| self.reduced(item)).collect(),
            Value::Object(members) if !self.by.is_empty() => {
                self.by.iter().map(|name| members.get(name).cloned().unwrap_or_default()).collect()
            }
            value => value.clone(),
        }
    }
}

impl CountLimit {
    fn is_exceeded(&self, seen: &CallValues<'_>) -> bool {
        let values = self.of.values(seen);
        values.iter().filter(|it| it.as_str().is_some_and(|text| text.starts_with(&self.begins))).count() > self.more_than
    }
}

/// An event of the ledger has short lists.
fn cut(mut resource: v1::Resource) -> v1::Resource {
    resource.tags.truncate(EVENT_LIST_MAX);
    resource
}

fn is_any(_: i128) -> bool {
    true
}

fn is_negative(minor: i128) -> bool {
    minor < 0
}

/// Sums up amounts of one kind, in minor units. What is no number, or too large to be money, does not count.
fn sum(values: &[&Value], minor_units: u64, counts: fn(i128) -> bool) -> u64 {
    let amounts = values.iter().filter_map(|value| minor(value, minor_units)).filter(|minor| counts(*minor));
    u64::try_from(amounts.sum::<i128>().abs()).unwrap_or_default()
}

/// Reads a decimal number, exactly.
fn minor(value: &Value, minor_units: u64) -> Option<i128> {
    let text = match value {
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => return None,
    };
    let (sign, digits) = text.strip_prefix('-').map_or((1, text.as_str()), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let is_money = whole.len() <= 15 && fraction.len() <= 9 && !whole.is_empty();
    let is_number = whole.chars().chain(fraction.chars()).all(|it| it.is_ascii_digit());
    if !is_money || !is_number {
        return None;
    }
    let scale = 10_i128.pow(u32::try_from(fraction.len()).ok()?);
    let exact: i128 = format!("{whole}{fraction}").parse().ok()?;
    Some(sign * exact * i128::from(minor_units) / scale)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn amounts_are_exact_in_minor_units() {
        let of = |value: Value| minor(&value, 100);
        assert_eq!(of(json!(-6594)), Some(-659_400));
        assert_eq!(of(json!(12.5)), Some(1_250));
        assert_eq!(of(json!("0.10")), Some(10));
        for none in [json!("12 dollars"), json!(null), json!(1e30), json!("")] {
            assert_eq!(of(none.clone()), None, "{none}");
        }
    }

    #[test]
    fn only_what_is_negative_is_refunded() {
        let list = [json!(7136), json!(-6594), json!(-2)];
        assert_eq!(sum(&list.iter().collect::<Vec<_>>(), 100, is_negative), 659_600);
    }
}
