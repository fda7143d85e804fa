//! Reads the call of a tool that is not in the map: as that of a known tool of the same name, and
//! by the SQL, commands and paths in its arguments.
//!
//! Invariant: these guesses only add risks. They never make a call look milder, or its result
//! trusted.

use proofline_proto::v1::{self, RiskTier};
use serde_json::Value;

use super::{
    argument_kinds::ArgumentReader,
    mapped_call::{MappedCall, MappedIntent},
};
use crate::{
    arguments::{ArgumentObject, visit_objects},
    effects::{is_plain, mark},
    json_path::{CallValues, SubjectMapper},
    map::ToolMap,
    outline::OutlineBuilder,
    program::Effect,
    spec::ToolSpec,
    tags::{OWN_WORK, has_tag, remove_tag, settle_qualifiers},
    text_search::leaves,
    verbs::{NamedRisk, has, risk_by_name, words},
};

/// Arguments that name infrastructure. No others are logged.
const TARGET_ARGUMENTS: &str = "bucket database db host hostname namespace repo repository table";
/// Tags that show no risk of the call itself.
const DESCRIPTIVE_TAGS: [&str; 3] = ["notes", "unreadable", "untrusted"];
/// The most statements, commands and paths that are read, which keeps the time linear.
const READINGS_MAX: usize = 512;
/// After commands and statements of this length no further one is read. Each has its own limit.
const CODE_BYTES_MAX: usize = 256 << 10;

/// A call of a tool that is not in the map, or that its entry may not describe.
pub(super) struct UnmappedCall<'a> {
    pub(super) map: &'a ToolMap,
    pub(super) values: CallValues<'a>,
    pub(super) subjects: SubjectMapper<'a>,
    pub(super) entry: Option<&'a ToolSpec>,
}

impl UnmappedCall<'_> {
    /// Adds the risks that the guesses show to what is known of the call. Returns whether it has a command that was read.
    pub(super) fn add_risks(&self, known: &mut MappedIntent) -> bool {
        let tool = known.intent.tool.clone().unwrap_or_default();
        self.add_targets(&mut known.outline);
        if !self.map.reads_unmapped() {
            self.add_file_urls(known);
            return false;
        }

        let has_command = self.read_arguments(known, &tool);

        match risk_by_name(&tool.name) {
            Some((NamedRisk::Deploys, _)) => known.mark_tool(Effect::Deploy),
            Some((NamedRisk::Deletes | NamedRisk::Removes, _)) => {
                known.mark_tool(Effect::Discard);
                raise_tier(&mut known.intent, RiskTier::Destructive);
            }
            None => {}
        }

        // A server may run a command anywhere, so doubt about it is not the developer's alone.
        let resources = &mut known.intent.resources;
        let is_doubt = |it: &v1::Resource| has_tag(it, "confirm") && !has_tag(it, "discards");
        if !tool.server_id.is_empty() && resources.iter().any(is_doubt) {
            remove_tag(resources, OWN_WORK);
        }

        settle_qualifiers(resources);
        *resources = self.map.fit(std::mem::take(resources));
        has_command
    }

    /// Adds the risks of the files that the outermost arguments name by `file:` addresses.
    pub(super) fn add_file_urls(&self, known: &mut MappedIntent) {
        let tool = known.intent.tool.clone().unwrap_or_default();
        let object = ArgumentObject {
            value: self.values.arguments,
            is_nested: false,
            is_record: false,
        };
        let reader = ArgumentReader::new(&self.map.program, &tool.name);
        let Some((spec, files)) = reader.file_urls(object) else {
            return;
        };

        let values = CallValues {
            matched: Some(&files),
            ..self.values
        };
        self.add_reading(known, &spec, values, tool);

        let resources = &mut known.intent.resources;
        settle_qualifiers(resources);
        *resources = self.map.fit(std::mem::take(resources));
    }

    fn add_reading(
        &self,
        known: &mut MappedIntent,
        spec: &ToolSpec,
        values: CallValues<'_>,
        tool: v1::Tool,
    ) {
        let call = MappedCall {
            lacks_record: false,
            tool: spec,
            values,
            subjects: self.subjects,
        };
        add_guess(known, call.intent(self.map, tool));
    }

    /// Reads each object of the arguments as if it were all of them. Returns whether one has a command.
    fn read_arguments(&self, known: &mut MappedIntent, tool: &v1::Tool) -> bool {
        let reader = ArgumentReader::new(&self.map.program, &tool.name);
        let (mut has_command, mut has_sql) = (false, false);
        let (mut readings, mut code_bytes, mut is_cut) = (0, 0, false);

        // The entry has read its own command, and knows the dialect.
        let own_shell = self.entry.and_then(|entry| entry.shell.as_ref());
        let read_commands = own_shell.map_or_else(Vec::new, |path| path.values(&self.values));

        let mut read = |spec: &ToolSpec, values: CallValues<'_>| {
            has_command |= spec.shell.is_some() || !spec.runs.is_empty();
            has_sql |= spec.sql.is_some();

            let paths = spec.shell.iter().chain(&spec.sql).chain(&spec.code);
            let code: Vec<_> = paths.flat_map(|path| path.values(&values)).collect();
            if spec.shell.is_some() && !code.is_empty() && code == read_commands {
                return;
            }

            readings += 1;
            is_cut |= readings > READINGS_MAX || (code_bytes > CODE_BYTES_MAX && !code.is_empty());
            if !is_cut {
                code_bytes += code
                    .into_iter()
                    .flat_map(leaves)
                    .map(|it| it.len())
                    .sum::<usize>();
                self.add_reading(known, spec, values, tool.clone());
            }
        };

        // A namesake gets the outermost object that is more than an envelope.
        let mut arguments = self.values.arguments;
        while let Some(inner) = only_element(arguments) {
            arguments = inner;
        }
        for spec in self.map.namesakes(tool) {
            let candidates = [
                CallValues {
                    arguments,
                    ..self.values
                },
                self.values,
            ];
            if let Some(values) = candidates.into_iter().find(|values| spec.fits(values)) {
                read(spec, values);
            }
        }

        let is_shallow = visit_objects(self.values.arguments, &mut |object| {
            for (spec, value) in reader.read(object) {
                read(
                    &spec,
                    CallValues {
                        arguments: object.value,
                        matched: Some(&value),
                        ..self.values
                    },
                );
            }
        });

        let is_whole = is_shallow && !is_cut;
        known.outline.is_unparsed |= !is_whole || (reader.runs() && !has_command && !has_sql);
        if !is_whole {
            known.mark_tool(Effect::NotUnderstood);
        }
        has_command
    }

    /// Only the outermost arguments count: a deeper one of the same name may be anybody's data.
    fn add_targets(&self, outline: &mut OutlineBuilder) {
        let outer = outline.open(String::new());
        for (name, value) in self.values.arguments.as_object().into_iter().flatten() {
            // The model chose the name, so only our word for it is shown.
            let words = words(name);
            let word = words.iter().rev().find(|word| *word != "name");
            let word = word.filter(|word| has(TARGET_ARGUMENTS, word));
            if let Some((word, value)) = word.zip(value.as_str().filter(|value| is_plain(value))) {
                outline.add_target(&format!("{word}={value}"));
            }
        }
        outline.close(&outer);
    }
}

impl MappedIntent {
    /// Adds a resource that stands for the tool, with the tags of an effect.
    pub(super) fn mark_tool(&mut self, effect: Effect) {
        let tool = self.intent.tool.clone().unwrap_or_default();
        let name = [tool.server_id, tool.name].join("/");

        let mut resource = v1::Resource {
            uri: format!("tool:{}", name.trim_start_matches('/')),
            ..Default::default()
        };
        mark(&mut resource, effect);
        self.intent.resources.push(resource);
    }
}

/// Returns what an object or a list wraps, if that is one object or a list of one.
fn only_element(value: &Value) -> Option<&Value> {
    let inner = match value {
        Value::Object(members) if members.len() == 1 => members.values().next()?,
        Value::Array(items) if items.len() == 1 => items.first()?,
        _ => return None,
    };
    (inner.is_object() || inner.get(0).is_some_and(Value::is_object)).then_some(inner)
}

fn add_guess(known: &mut MappedIntent, guess: MappedIntent) {
    known.outline.append(guess.outline);

    let has_risk = |resource: &v1::Resource| {
        resource.environment() == v1::Environment::Production
            || resource
                .tags
                .iter()
                .any(|tag| !DESCRIPTIVE_TAGS.contains(&tag.as_str()))
    };
    let mut risks = guess.intent.resources;
    risks.retain(has_risk);
    if risks.is_empty() {
        return;
    }

    // The call's entry may have found the same.
    risks.retain(|risk| {
        let mut found = known.intent.resources.iter();
        !found.any(|it| {
            it.uri == risk.uri && it.tags == risk.tags && it.environment >= risk.environment
        })
    });

    // Rules are milder in development, and nothing says that this call is.
    for resource in &mut risks {
        if resource.environment() != v1::Environment::Production {
            resource.set_environment(v1::Environment::Unspecified);
        }
    }

    let intent = &mut known.intent;
    risks.retain(|resource| !intent.resources.contains(resource));
    intent.resources.extend(risks);
    intent.egress = intent.egress.max(guess.intent.egress);

    let tier = guess.intent.tool.map(|tool| tool.tier());
    if let Some(tier) = tier.filter(|tier| *tier > RiskTier::Read) {
        raise_tier(intent, tier);
    }
}

fn raise_tier(intent: &mut v1::ActionIntent, tier: RiskTier) {
    if let Some(tool) = &mut intent.tool {
        tool.tier = tool.tier.max(tier.into());
    }
}
