//! The steps in which a call is read before it runs: by its entry, by its dispatcher's, and by the
//! guesses.

use proofline_proto::v1;
use serde_json::Value;

use super::{
    Call, CallClassifier, UnreadableValue,
    mapped_call::{MappedCall, MappedIntent, canonical_json},
    stated::merge_intent,
    unmapped::UnmappedCall,
};
use crate::{
    dispatch::{InnerCall, UnreadDispatch},
    hints::{ToolHints, has_command_or_path},
    map::ToolMap,
    name,
    program::Effect,
    spec::ToolSpec,
    tags::{OWN_WORK, settle_qualifiers},
    target::{CallTargets, TargetFinder},
    verbs::verb_by_name,
};

impl CallClassifier<'_> {
    /// Reads a call by its entry, or else by its server's hints.
    pub(super) fn read_entry(
        &self,
        call: &Call<'_>,
        mapped: Option<&MappedCall<'_>>,
    ) -> MappedIntent {
        let (server, name) = name::split(call.server, call.tool);
        let mut tool = v1::Tool {
            server_id: server.to_owned(),
            name: name.to_owned(),
            ..Default::default()
        };

        let Some(known) = mapped else {
            if let Some(hints) = self.hints {
                hints.describe(&mut tool);
            }
            let intent = v1::ActionIntent {
                verb: v1::ActionVerb::ToolCall.into(),
                tool: Some(tool),
                ..Default::default()
            };
            return MappedIntent {
                intent,
                ..MappedIntent::default()
            };
        };

        tool.declared_hints = self.hints.and_then(ToolHints::beside_map);
        let mut reading = known.intent(self.map, tool.clone());
        if let Some(parsed) = known.parsed_arguments(self.map) {
            let second = known.with_arguments(&parsed).intent(self.map, tool);
            reading.add_reading(self.map, second);
        }
        reading
    }

    /// Names the dispatcher in the reading of its inner call. What its own entry says holds too.
    pub(super) fn add_dispatcher(
        &self,
        made: &Call<'_>,
        inner: &InnerCall,
        reading: &mut MappedIntent,
    ) {
        if let Some(tool) = &mut reading.intent.tool {
            tool.r#type = inner.tool_type();
        }
        let Some(dispatcher) = self.find(made, None) else {
            return;
        };

        let outer = self.read_entry(made, Some(&dispatcher));
        let intent = &mut reading.intent;
        let verb = intent.verb();
        merge_intent(intent, outer.intent);
        if verb != v1::ActionVerb::ToolCall {
            intent.set_verb(verb);
        }

        settle_qualifiers(&mut intent.resources);
        intent.resources = self.map.fit(std::mem::take(&mut intent.resources));
        reading.unreadable.extend(outer.unreadable);
    }

    pub(super) fn dispatch_mistake(
        &self,
        call: &Call<'_>,
        UnreadDispatch(path): &UnreadDispatch,
    ) -> Option<UnreadableValue> {
        // Exporters of telemetry often leave the arguments out.
        let is_omitted = self.workspace.is_assumed() && call.arguments.is_null();
        (!is_omitted).then(|| UnreadableValue::at(path, &self.values(call)))
    }

    pub(super) fn find_targets(
        &self,
        call: &Call<'_>,
        mapped: Option<&MappedCall<'_>>,
        reading: &MappedIntent,
    ) -> CallTargets {
        let find = |spec| {
            let finder = TargetFinder {
                spec,
                hints: self.hints,
                intent: &reading.intent,
                values: self.values(call),
            };
            finder.find(&reading.files)
        };

        match mapped.map(|known| known.tool) {
            Some(spec) if self.may_be_namesake(spec) => find(Some(spec)).with_guess(find(None)),
            spec => find(spec),
        }
    }

    /// Adds the risks that the call's entry, if it has one, may not show.
    pub(super) fn add_guesses(
        &self,
        call: &Call<'_>,
        mapped: Option<&MappedCall<'_>>,
        reading: &mut MappedIntent,
    ) {
        let (server, name) = name::split(call.server, call.tool);
        let is_unmapped = self.holds_unmapped
            && server.is_empty()
            && mapped.is_none_or(MappedCall::lacks_mapped_arguments);
        let is_unread = is_unmapped && has_command_or_path(name, call.arguments);

        let guesses = UnmappedCall {
            map: self.map,
            values: self.values(call),
            subjects: self.subjects,
            entry: mapped.map(|known| known.tool),
        };
        let needs_guess = is_unread
            || mapped.is_none_or(|known| known.lacks_code() || self.may_be_namesake(known.tool));
        if !needs_guess {
            return guesses.add_file_urls(reading);
        }

        let has_command = guesses.add_risks(reading);
        if is_unread {
            let is_read = match mapped {
                Some(known) => known.tool.tier == v1::RiskTier::Read,
                None => verb_by_name(name) == Some(v1::ActionVerb::ResourceRead),
            };
            hold_unread(
                self.map,
                reading,
                has_command || (is_read && self.map.reads_unmapped()),
            );
        }
    }

    /// Returns whether an entry is that of a coding agent's tool, and the call may be of another.
    fn may_be_namesake(&self, spec: &ToolSpec) -> bool {
        !spec.agents.is_empty() && !self.agent.is_some_and(|it| spec.agents.contains(&it))
    }
}

/// Puts the canonical arguments of an inner call into its dispatcher's, so that an approval binds
/// the tool's name and every other argument.
pub(super) fn arguments_around(
    made: &Call<'_>,
    inner: &InnerCall,
    canonical: Option<String>,
) -> Option<String> {
    let mut whole = made.arguments.clone();
    let canonical = canonical.and_then(|text| serde_json::from_str::<Value>(&text).ok());

    // They differ only if they have pseudonyms.
    if let Some(canonical) = canonical.filter(|it| it != inner.as_call().arguments)
        && let Some(arguments) = whole.pointer_mut(&inner.pointer)
    {
        *arguments = canonical;
    }
    canonical_json(whole)
}

/// Holds the call of an agent's own tool. The developer answers for it if a guess has read it.
fn hold_unread(map: &ToolMap, reading: &mut MappedIntent, is_guessed: bool) {
    reading.outline.is_unparsed = true;
    reading.mark_tool(Effect::NotUnderstood);

    let resources = &mut reading.intent.resources;
    if let Some(tool) = resources.last_mut().filter(|_| is_guessed) {
        tool.tags.push(OWN_WORK.to_owned());
    }
    settle_qualifiers(resources);
    *resources = map.fit(std::mem::take(resources));
}
