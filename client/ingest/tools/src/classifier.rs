//! Classifies the calls of a session in chronological order.

mod argument_kinds;
mod json_texts;
mod mapped_call;
mod reading;
mod resource_list;
mod stated;
mod unmapped;

use std::{collections::BTreeMap, fmt};

use proofline_proto::{UNKNOWN_RECORDS, v1};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use self::{
    mapped_call::{MappedCall, MappedIntent, canonical_json},
    reading::arguments_around,
};
use crate::{
    call::Call,
    dispatch::InnerCall,
    hints::ToolHints,
    json_path::{CallValues, JsonPath, SubjectMapper},
    map::ToolMap,
    pseudonym::Pseudonyms,
    spec::ToolSpec,
    target::CallTargets,
    workspace::Workspace,
    writing_scope::{self, WritingNeed},
};

pub use crate::outline::UNREADABLE;
pub use proofline_proto::built_in::needs_refusal;
pub use stated::UnreadCall;

/// How much of an unreadable value a message shows.
const SHOWN_CHARACTERS_MAX: usize = 60;

/// An amount or a resource that the map names, and that is missing, ambiguous or unreadable in a
/// call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadableValue {
    path: String,
    problem: String,
}

/// The path of a record that an earlier call showed.
const RECORD: &str = "known";
/// What stands for a path where the call's server, its tool's name, or the map is at fault.
const SERVER: &str = "server";
const ALIAS: &str = "tool_alias";
const UNITS: &str = "minor_units";

impl UnreadableValue {
    /// Says what the caller can do about it.
    pub fn remedy(&self) -> &'static str {
        match self.path.as_str() {
            RECORD => "Look up the record again.",
            SERVER => "The agent's author must name the tool's server.",
            ALIAS => "A registrar must use the server's own name for the tool there.",
            UNITS => "A registrar must add it to the tool map.",
            "tags" => "Split it into several calls.",
            _ => "Give a plain number or id.",
        }
    }

    fn new(path: &str, problem: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            problem: problem.into(),
        }
    }

    /// Returns the resource by which rules learn of it.
    fn resource(&self) -> v1::Resource {
        v1::Resource {
            uri: format!("{UNREADABLE}:{}", self.path),
            tags: vec![UNREADABLE.to_owned()],
            ..Default::default()
        }
    }

    fn at(place: &JsonPath, seen: &CallValues<'_>) -> Self {
        let problem = match place.values(seen).as_slice() {
            _ if place.is_missing(seen) => "is missing".to_owned(),
            _ if place.is_ambiguous(seen) => "is given twice, in different case".to_owned(),
            _ if place.has_gap(seen) || place.elements(seen).is_empty() => "is missing".to_owned(),
            [count] if **count == 0 => "is 0, which a tool may take for no limit".to_owned(),
            values => {
                let text = values
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(", ");
                let shown: String = text.chars().take(SHOWN_CHARACTERS_MAX).collect();
                format!(
                    "cannot be read: {shown}{}",
                    if shown.len() < text.len() { "…" } else { "" }
                )
            }
        };
        Self {
            path: place.to_string(),
            problem,
        }
    }
}

/// Names the value, so it must not enter the log.
impl fmt::Display for UnreadableValue {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "`{}` {}", self.path, self.problem)
    }
}

/// The classification of a call before it runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CallIntent {
    /// The intent, with a digest of the arguments that an approval binds.
    pub intent: v1::ActionIntent,
    /// The text that the digest is of: the arguments as JSON with sorted names and no blanks, users
    /// as subjects.
    pub arguments: Option<String>,
}

/// Everything that is known of a call before it runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CallReading {
    /// Its intent and canonical arguments.
    pub meaning: CallIntent,
    /// The values for which the intent has the tag [`UNREADABLE`].
    pub unreadable: Vec<UnreadableValue>,
    /// Its targets, and how far its result is to be trusted.
    pub targets: CallTargets,
    pub(crate) writing_needs: Vec<WritingNeed>,
}

impl CallReading {
    /// Tags an agent's shell call with the audiences that it can write to, so that an approver sees them.
    pub fn tag_writing_scopes(&mut self, map: &ToolMap, agent: &str, apply_version: u32) {
        let intent = &mut self.meaning.intent;
        let audiences = map.shell_audiences(agent);
        writing_scope::tag(intent, &self.writing_needs, &audiences, apply_version);
    }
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

impl CallEffects {
    /// Takes the number of records that the call's reporter states, if that is more, or if the map
    /// could not count them.
    pub fn with_stated_records(mut self, stated: u64) -> Self {
        let is_known = |access: &v1::DataAccess| {
            access
                .resource
                .as_ref()
                .is_none_or(|it| it.uri != UNKNOWN_RECORDS)
        };
        self.accesses
            .retain(|access| stated == 0 || is_known(access));
        self.records = self.records.max(stated);
        self
    }
}

/// Classifies the calls of one trace or session, and caches the records that earlier results
/// showed.
#[derive(Debug)]
pub struct CallClassifier<'a> {
    map: &'a ToolMap,
    subjects: SubjectMapper<'a>,
    workspace: Workspace,
    /// The newest record of each resource.
    known: BTreeMap<String, Value>,
    hints: Option<&'a ToolHints>,
    /// The coding agent that is known to make the calls.
    agent: Option<&'static str>,
    holds_unmapped: bool,
    lacks_records: bool,
    /// The rule or map that names the tool as the model sees it.
    lapsed_name: Option<String>,
}

impl<'a> CallClassifier<'a> {
    /// Begins with nothing known. Users of `issuer` become subjects as `pseudonyms` says.
    pub fn new(map: &'a ToolMap, issuer: &'a str, pseudonyms: &'a Pseudonyms) -> Self {
        Self {
            map,
            subjects: SubjectMapper {
                issuer,
                pseudonyms,
                keeps: |_| false,
            },
            workspace: Workspace::default(),
            known: BTreeMap::new(),
            hints: None,
            agent: None,
            holds_unmapped: false,
            lacks_records: false,
            lapsed_name: None,
        }
    }

    /// Resolves paths in a workspace. Without one, relative paths count as outside the project.
    pub fn in_workspace(self, workspace: Workspace) -> Self {
        Self { workspace, ..self }
    }

    /// Leaves the users for which `keeps` is true as they are, for a later filter that gives them
    /// their pseudonyms.
    pub fn keeping(self, keeps: fn(&str) -> bool) -> Self {
        Self {
            subjects: SubjectMapper {
                keeps,
                ..self.subjects
            },
            ..self
        }
    }

    /// Takes what the server says of the tool that is called.
    pub fn with_hints(self, hints: Option<&'a ToolHints>) -> Self {
        Self { hints, ..self }
    }

    /// Names the coding agent whose hook or telemetry reports the next calls. Anybody else's tool may
    /// only share the name of a built-in one, so it is read by the guesses too.
    pub fn set_agent(&mut self, agent: Option<&'static str>) {
        self.agent = agent;
    }

    /// Marks a built-in tool's call as not understood if it has a command or a path, and the map
    /// does not say where. This suits coding agents, whose tools act on the machine, and whose
    /// hooks other editors run too.
    pub fn holding_unmapped(self) -> Self {
        Self {
            holds_unmapped: true,
            ..self
        }
    }

    /// Says that the session may have seen records that are not given. A call that reads `known`
    /// and finds none then counts as unreadable.
    pub fn lacking_records(self) -> Self {
        Self {
            lacks_records: true,
            ..self
        }
    }

    /// Takes the name under which the model sees the call's tool, and a rule that knows the tool by
    /// that name alone. If there is such a rule or map, it would not apply, so the call is unreadable.
    pub fn with_alias(self, call: &Call<'_>, alias: &str, rule: Option<&str>) -> Self {
        let is_mapped_by_alias = !self.knows(call) && self.map.find(call.server, alias).is_some();
        let lapsed_name = match rule {
            Some(rule) => Some(format!("rule {rule}")),
            None => is_mapped_by_alias.then(|| "a tool map".to_owned()),
        };
        Self {
            lapsed_name: lapsed_name.or(self.lapsed_name),
            ..self
        }
    }

    /// Begins with the records that earlier results showed, by the URIs of their resources.
    pub fn with_records(self, known: BTreeMap<String, Value>) -> Self {
        Self { known, ..self }
    }

    /// Returns the newest record of each resource.
    pub fn into_records(self) -> BTreeMap<String, Value> {
        self.known
    }

    /// Returns the URIs of the resources whose records a call sees as `known`.
    pub fn record_uris(&self, call: &Call<'_>) -> Vec<String> {
        let inner = self.mapped_inner(call);
        let call = &inner.as_ref().map_or(*call, InnerCall::as_call);

        let before = self.values(call);
        let resources = self.spec(call).into_iter().flat_map(|tool| &tool.resource);
        resources
            .filter_map(|resource| resource.uri.fill(&before, self.subjects))
            .collect()
    }

    /// Tells whether the map says what a tool does.
    pub fn knows(&self, call: &Call<'_>) -> bool {
        self.spec(call).is_some() || self.mapped_inner(call).is_some()
    }

    /// Tells whether a call's intent names another tool than the call does.
    pub fn is_dispatched(&self, call: &Call<'_>) -> bool {
        self.map.inner_call(call).is_some()
    }

    /// Returns the currency of a call's amount; empty if the map names none.
    pub fn currency(&self, call: &Call<'_>) -> &str {
        let inner = self.mapped_inner(call);
        let call = &inner.as_ref().map_or(*call, InnerCall::as_call);

        let amount = self.spec(call).and_then(|tool| tool.amount.as_ref());
        amount.map_or("", |amount| &amount.currency)
    }

    /// Classifies a call before it runs. A tool that is not in the map gets a plain tool-call
    /// intent.
    pub fn intend(&mut self, call: &Call<'_>) -> CallIntent {
        self.intend_checked(call).0
    }

    /// Like [`Self::intend`], and returns the values for which the intent has the tag
    /// [`UNREADABLE`].
    pub fn intend_checked(&mut self, call: &Call<'_>) -> (CallIntent, Vec<UnreadableValue>) {
        let CallReading {
            meaning,
            unreadable,
            ..
        } = self.read(call);
        (meaning, unreadable)
    }

    /// Like [`Self::intend_checked`], and finds the call's targets.
    pub fn read(&self, call: &Call<'_>) -> CallReading {
        let (inner, unread_dispatch) = match self.map.dispatch(call) {
            Some(Ok(inner)) => (Some(inner), None),
            Some(Err(unread)) => (None, Some(unread)),
            None => (None, None),
        };
        let made = call;
        let call = &inner.as_ref().map_or(*made, InnerCall::as_call);

        let mapped = self.find(call, None);
        let mut reading = self.read_entry(call, mapped.as_ref());
        let mut arguments = match &mapped {
            Some(known) => known.canonical_arguments(),
            None => canonical_json(call.arguments.clone()),
        };
        if let Some(inner) = &inner {
            self.add_dispatcher(made, inner, &mut reading);
            arguments = arguments_around(made, inner, arguments);
        }

        // A guess must not change which targets a call has, so it comes after them.
        let mut targets = self.find_targets(call, mapped.as_ref(), &reading);
        self.add_guesses(call, mapped.as_ref(), &mut reading);
        targets.add_requests(&reading.outline.requests);

        let unread_dispatch = unread_dispatch.and_then(|it| self.dispatch_mistake(call, &it));
        for mistake in self.naming_mistakes(call).chain(unread_dispatch) {
            let resources = &mut reading.intent.resources;
            resources.push(mistake.resource());
            *resources = self.map.fit(std::mem::take(resources));
            reading.unreadable.push(mistake);
        }

        let MappedIntent {
            mut intent,
            unreadable,
            outline,
            only_reads,
            risks,
            writing_needs,
            ..
        } = reading;
        intent.outline = self
            .map
            .has_outlines
            .then(|| outline.finish(&intent, only_reads));
        risks.add_to(&mut intent);

        let action_digest = arguments
            .as_ref()
            .map(|text| Sha256::digest(text).to_vec())
            .unwrap_or_default();
        CallReading {
            meaning: CallIntent {
                intent: v1::ActionIntent {
                    action_digest,
                    ..intent
                },
                arguments,
            },
            unreadable,
            targets,
            writing_needs,
        }
    }

    /// Returns the effects of a successful call, and caches the records in its result for later
    /// calls. A result that is not JSON is ignored.
    pub fn happen(&mut self, call: &Call<'_>, result: Option<&Value>) -> CallEffects {
        let inner = self.mapped_inner(call);
        let call = &inner.as_ref().map_or(*call, InnerCall::as_call);

        let Some(known) = self.find(call, result) else {
            return CallEffects::default();
        };
        let parsed = known.parsed_arguments(self.map);
        let known = known.with_arguments(parsed.as_ref().unwrap_or(call.arguments));
        let (happened, shown) = (known.effects(self.map, None), known.result_records());
        self.known.extend(shown);
        happened
    }

    /// Like [`Self::happen`], for a call of which only the recorded intent is known.
    pub fn happen_as_intended(
        &self,
        intent: &v1::ActionIntent,
        result: Option<&Value>,
    ) -> CallEffects {
        let tool = intent.tool.clone().unwrap_or_default();
        let call = Call {
            server: &tool.server_id,
            tool: &tool.name,
            arguments: &Value::Null,
        };
        let mut effects = self
            .find(&call, result)
            .map(|known| known.effects(self.map, Some(intent)))
            .unwrap_or_default();
        if effects.amount_minor == 0 {
            effects.amount_minor = intent.amount_minor;
        }
        effects
    }

    /// Returns why rules and maps may miss the call by its name.
    fn naming_mistakes(&self, call: &Call<'_>) -> impl Iterator<Item = UnreadableValue> {
        // Exporters of telemetry often leave the server out.
        let server = self.map.find_on_any_server(call.server, call.tool);
        let server = server
            .filter(|_| !self.workspace.is_assumed())
            .map(|(server, _)| {
                UnreadableValue::new(
                    SERVER,
                    format!("is missing, and the map of {server:?} has this tool"),
                )
            });
        let alias = self.lapsed_name.as_ref().map(|place| {
            UnreadableValue::new(
                ALIAS,
                format!("is the name by which {place} knows this tool"),
            )
        });
        server.into_iter().chain(alias)
    }

    fn spec(&self, call: &Call<'_>) -> Option<&'a ToolSpec> {
        self.map.entry(call.server, call.tool)
    }

    /// Returns a dispatcher's inner call, if the map has its tool.
    fn mapped_inner(&self, call: &Call<'_>) -> Option<InnerCall> {
        let inner = self.map.inner_call(call);
        inner.filter(|inner| self.spec(&inner.as_call()).is_some())
    }

    fn values<'s>(&'s self, call: &Call<'s>) -> CallValues<'s> {
        CallValues {
            arguments: call.arguments,
            result: None,
            known: None,
            matched: None,
            workspace: &self.workspace,
        }
    }

    fn find<'s>(&'s self, call: &Call<'s>, result: Option<&'s Value>) -> Option<MappedCall<'s>> {
        let tool = self.spec(call)?;
        let known = self
            .record_uris(call)
            .iter()
            .find_map(|uri| self.known.get(uri));
        let values = CallValues {
            arguments: call.arguments,
            result,
            known,
            matched: None,
            workspace: &self.workspace,
        };
        Some(MappedCall {
            tool,
            values,
            subjects: self.subjects,
            lacks_record: self.lacks_records && known.is_none(),
        })
    }
}

#[cfg(test)]
mod tests;
