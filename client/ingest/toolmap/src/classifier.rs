//! Classifies the calls of a session in chronological order.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
};

use proofline_ledger::limits::EVENT_LIST_MAX;
use proofline_proto::v1;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::{
    amount,
    condition::{CallClassification, Condition, ShellTexts},
    effects::{self, LineEffects},
    json_path::{CallValues, Expansion, JsonPath, PathRoot, SubjectMapper},
    map::ToolMap,
    name,
    pseudonym::Pseudonyms,
    shell::{self, Dialect},
    spec::{AmountSpec, Comparison, CountLimit, ToolResource, ToolSpec},
    workspace::Workspace,
};

/// The tag of an intent with an amount or a resource that cannot be read. Such a call must not run unless a person has approved it.
pub const UNREADABLE: &str = "unreadable";
/// How much of an unreadable value a message shows.
const SHOWN_CHARACTERS_MAX: usize = 60;

/// Returns whether an intent that the ledger has allowed must still be refused: it is unreadable, and no person has approved it.
/// Rules that do not know the tag would otherwise let it through.
#[must_use]
pub fn needs_refusal(intent: &v1::ActionIntent, findings: &[v1::Finding]) -> bool {
    let is_unreadable = intent.resources.iter().flat_map(|resource| &resource.tags).any(|tag| tag == UNREADABLE);
    is_unreadable && !findings.iter().any(|finding| finding.kind() == v1::FindingKind::Approved)
}

/// An amount or a resource that the map names, and that is missing, ambiguous or unreadable in a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableValue {
    path: String,
    problem: String,
}

impl UnreadableValue {
    fn at(place: &JsonPath, seen: &CallValues<'_>) -> Self {
        let problem = match place.values(seen).as_slice() {
            _ if place.is_missing(seen) => "is missing".to_owned(),
            _ if place.is_ambiguous(seen) => "is given twice, in different case".to_owned(),
            values => {
                let text = values.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                let shown: String = text.chars().take(SHOWN_CHARACTERS_MAX).collect();
                format!("cannot be read: {shown}{}", if shown.len() < text.len() { "…" } else { "" })
            }
        };
        Self { path: place.to_string(), problem }
    }
}

/// Names the value, so it must not enter the log.
impl fmt::Display for UnreadableValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "`{}` {}", self.path, self.problem)
    }
}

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
    workspace: Workspace,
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
        Self {
            map,
            subjects: SubjectMapper { issuer, pseudonyms, keeps: |_| false },
            workspace: Workspace::default(),
            known: BTreeMap::new(),
        }
    }

    /// Resolves paths in a workspace. Without one, relative paths count as outside the project.
    #[must_use]
    pub fn in_workspace(self, workspace: Workspace) -> Self {
        Self { workspace, ..self }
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
        self.intend_checked(call).0
    }

    /// Like [`Self::intend`], and returns the values for which the intent has the tag [`UNREADABLE`].
    #[must_use]
    pub fn intend_checked(&mut self, call: &Call<'_>) -> (CallIntent, Vec<UnreadableValue>) {
        let (server, tool) = name::split(call.server, call.tool);
        let tool = v1::Tool { server_id: server.to_owned(), name: tool.to_owned(), ..Default::default() };
        let ((intent, unreadable), arguments) = match self.find(call, None) {
            Some(known) => (known.intent(self.map, tool), known.canonical_arguments()),
            None => {
                let intent = v1::ActionIntent { verb: v1::ActionVerb::ToolCall.into(), tool: Some(tool), ..Default::default() };
                ((intent, Vec::new()), canonical_json(call.arguments.clone()))
            }
        };
        let action_digest = arguments.as_ref().map(|text| Sha256::digest(text).to_vec()).unwrap_or_default();
        (CallIntent { intent: v1::ActionIntent { action_digest, ..intent }, arguments }, unreadable)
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
        let before = CallValues { arguments: call.arguments, result: None, known: None, matched: None, workspace: &self.workspace };
        let uris = tool.resource.iter().filter_map(|it| it.uri.fill(&before, self.subjects));
        let known = uris.into_iter().find_map(|uri| self.known.get(&uri));
        Some(MappedCall { tool, values: CallValues { known, result, ..before }, subjects: self.subjects })
    }
}

impl MappedCall<'_> {
    fn intent(&self, map: &ToolMap, tool: v1::Tool) -> (v1::ActionIntent, Vec<UnreadableValue>) {
        let before = CallValues { result: None, ..self.values };
        let mut unreadable = Vec::new();
        let mut resources = self.intended_resources(&before, &mut unreadable);
        if let Some(first) = resources.first_mut() {
            first.tags.extend(self.check_tags(|root| root != PathRoot::Result));
        }
        let amount_minor = match &self.tool.amount {
            Some(AmountSpec::Paid { place, minor_units }) if place.root == PathRoot::Arguments => {
                let amounts: Vec<_> = place.elements(&before).into_iter().map(|value| amount::minor(value, *minor_units)).collect();
                if amounts.contains(&None) || (place.is_missing(&before) && !place.is_in_empty_list(&before)) || place.is_ambiguous(&before)
                {
                    unreadable.push(UnreadableValue::at(place, &before));
                }
                amount::total(amounts.into_iter().flatten())
            }
            Some(AmountSpec::Paid { .. } | AmountSpec::Refunded { .. }) | None => 0,
        };
        let (verb, tier, egress) = (self.tool.verb, self.tool.tier, self.tool.egress);
        let name = [tool.server_id.as_str(), &tool.name].join("/");
        let tool_uri = format!("tool:{}", name.trim_start_matches('/'));
        let mut meaning = CallClassification { verb, tier, egress, resources, tool_uri, by_uri: HashMap::new(), indexed: 0 };
        let effects = self.line_effects(map, &before);
        effects.classify(&mut meaning);
        // What the tool's own conditions find is looked at by those of every tool.
        let conditions = || self.tool.when.values().chain(map.when.values());
        let given =
            self.tool.shell.iter().filter(|_| conditions().any(Condition::matches_commands)).flat_map(|place| place.values(&before));
        let commands: Vec<String> = given.flat_map(shell::commands).collect();
        for condition in conditions() {
            condition.apply(
                &before,
                ShellTexts { commands: &commands, reads: &effects.reads, writes: &effects.writes },
                self.subjects,
                &mut meaning,
            );
        }
        effects.finish(&mut meaning);
        // Exporters of telemetry often leave the arguments out.
        if before.workspace.is_assumed() && before.arguments.is_null() {
            unreadable.clear();
        }
        for value in &unreadable {
            meaning.update(&format!("{UNREADABLE}:{}", value.path), |resource| resource.tags = vec![UNREADABLE.to_owned()]);
        }
        let intent = v1::ActionIntent {
            verb: meaning.verb.into(),
            tool: Some(v1::Tool { tier: meaning.tier.into(), ..tool }),
            resources: fit(meaning.resources),
            egress: meaning.egress.into(),
            amount_minor,
            ..Default::default()
        };
        (intent, unreadable)
    }

    fn line_effects(&self, map: &ToolMap, before: &CallValues<'_>) -> LineEffects {
        let (mut effects, mut workspace) = (LineEffects::default(), before.workspace.clone());
        let dialect = match self.tool.dialect {
            Dialect::Native if workspace.is_windows() => Dialect::PowerShell,
            Dialect::Native => Dialect::Posix,
            dialect => dialect,
        };
        if let Some(directory) = self.tool.directory.iter().flat_map(|place| place.texts(before)).next() {
            workspace.cwd = workspace.resolve(directory);
        }
        for line in self.tool.shell.iter().flat_map(|place| place.values(before)) {
            effects::read(line, dialect, &map.program, &workspace, &mut effects);
        }
        for pattern in self.tool.shows.iter().flat_map(|place| place.texts(before)) {
            effects.note_pattern(pattern, &workspace);
        }
        effects.leave_to(|name| map.when.get(name).is_some_and(|condition| condition.matches_commands() || condition.is_disabled()));
        effects
    }

    /// A tool may name its resource by any one of several arguments. If it has none of them, its resources keep their attributes, with `?`
    /// for the values. That is unreadable, except in development, where tools default to the working directory.
    fn intended_resources(&self, before: &CallValues<'_>, unreadable: &mut Vec<UnreadableValue>) -> Vec<v1::Resource> {
        let specs = || self.tool.resource.iter().filter(|spec| spec.uri.is_of_intent());
        let is_given = |place: &JsonPath| !place.is_missing(before) || place.is_in_empty_list(before);
        let has_any = specs().any(|spec| spec.uri.arguments().count() > 0 && spec.uri.arguments().all(is_given));
        let mut resources = Vec::new();
        for spec in specs() {
            let Expansion { mut texts, unreadable: mut place } = spec.uri.fill_all(before, self.subjects);
            let is_required = !has_any && !spec.optional && spec.environment != v1::Environment::Development;
            if let Some(missing) = spec.uri.arguments().find(|place| is_required && !is_given(place)) {
                place = Some(missing);
                texts.extend((!(before.workspace.is_assumed() && before.arguments.is_null())).then(|| spec.uri.without_values()));
            }
            unreadable.extend(place.filter(|place| place.root == PathRoot::Arguments).map(|place| UnreadableValue::at(place, before)));
            resources.extend(self.resources(spec, texts, before));
        }
        resources
    }

    fn effects(&self) -> CallEffects {
        let all = |spec| self.resources(spec, spec.uri.fill_all(&self.values, self.subjects).texts, &self.values);
        let mut resources: Vec<_> = self.tool.resource.iter().flat_map(all).collect();
        if let Some(first) = resources.first_mut() {
            first.tags.extend(self.check_tags(|_| true));
        }
        let records = match &self.tool.records {
            Some(place) => place.values(&self.values).into_iter().map(|it| it.as_array().map_or(1, |items| items.len() as u64)).sum(),
            None => resources.len() as u64,
        };
        let access = |resource| v1::DataAccess {
            resource: Some(resource),
            verb: self.tool.verb.into(),
            records: 1,
            status: v1::OutcomeStatus::Succeeded.into(),
            ..Default::default()
        };
        let read = |values: Vec<&Value>, minor_units: u64| {
            values.into_iter().filter_map(|value| amount::minor(value, minor_units)).collect::<Vec<_>>()
        };
        let amount_minor = match &self.tool.amount {
            Some(AmountSpec::Paid { place, minor_units }) => amount::total(read(place.elements(&self.values), *minor_units).into_iter()),
            Some(AmountSpec::Refunded { place, minor_units }) => {
                amount::total(read(self.added(place), *minor_units).into_iter().filter(|minor| *minor < 0))
            }
            None => 0,
        };
        CallEffects { accesses: fit(resources).into_iter().map(access).collect(), records, amount_minor }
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

    /// Builds a resource for each URI. A list of owners or tags that is as long as that of the URIs gives each resource its own.
    fn resources(&self, spec: &ToolResource, uris: Vec<String>, seen: &CallValues<'_>) -> Vec<v1::Resource> {
        let owners =
            spec.owner.iter().map(|place| place.names(seen).iter().map(|user| format!("owner:{}", self.subjects.subject(user))).collect());
        let tags: Vec<Vec<String>> = owners.chain(spec.tags.iter().map(|tag| tag.fill_all(seen, self.subjects).texts)).collect();
        let count = uris.len();
        let tags_of = |position: usize| {
            tags.iter().flat_map(move |list| {
                list.iter().skip(if list.len() == count { position } else { 0 }).take(if list.len() == count {
                    1
                } else {
                    EVENT_LIST_MAX + 1
                })
            })
        };
        let resource = |(position, uri)| v1::Resource {
            uri,
            system: spec.system.clone(),
            kind: spec.kind.into(),
            environment: spec.environment.into(),
            classification: spec.classification.into(),
            tags: tags_of(position).cloned().collect(),
            region: spec.region.clone(),
        };
        uris.into_iter().enumerate().map(resource).collect()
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

/// Fits resources into an event. Those without attributes go first, and one resource stands for all that do not fit: it has their highest
/// classification and environment, and their tags, so that rules judge every one.
fn fit(mut resources: Vec<v1::Resource>) -> Vec<v1::Resource> {
    if resources.len() > EVENT_LIST_MAX {
        resources.sort_by_key(|it| (it.tags.is_empty(), Reverse(it.classification), Reverse(it.environment)));
        let rest = resources.split_off(EVENT_LIST_MAX - 1);
        let highest = |of: fn(&v1::Resource) -> i32| rest.iter().map(of).max().unwrap_or(0);
        let (classification, environment) = (highest(|it| it.classification), highest(|it| it.environment));
        let tags: BTreeSet<_> = rest.iter().flat_map(|it| &it.tags).cloned().collect();
        resources.push(v1::Resource {
            uri: format!("[cut: {} more]", rest.len()),
            system: proofline_proto::cut::SYSTEM.to_owned(),
            classification,
            environment,
            tags: tags.into_iter().collect(),
            ..Default::default()
        });
    }
    for resource in resources.iter_mut().filter(|resource| resource.tags.len() > EVENT_LIST_MAX) {
        // The names that rules look for are short, unlike those of owners.
        resource.tags.sort_by_key(String::len);
        resource.tags.truncate(EVENT_LIST_MAX - 1);
        resource.tags.push(UNREADABLE.to_owned());
    }
    resources
}

#[cfg(test)]
mod tests;
