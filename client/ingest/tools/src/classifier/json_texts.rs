//! Reads a text that holds a JSON list or object as that value too.
//!
//! Models often send `"tables": "[\"salaries\"]"`, and some servers parse the text while others take
//! it as it is. So rules see both readings.

use serde_json::Value;

use super::{
    UnreadableValue,
    mapped_call::{MappedCall, MappedIntent},
};
use crate::{
    condition::Condition,
    json_path::{CallValues, JsonPath, PathRoot},
    map::ToolMap,
    result::looks_like_json,
};

impl MappedCall<'_> {
    /// Returns the arguments with the JSON texts parsed that the map looks at; `None` without any.
    pub(super) fn parsed_arguments(&self, map: &ToolMap) -> Option<Value> {
        let paths = self.tool.operand_paths().chain(self.tool.described_paths());
        let paths = paths.chain(self.tool.requested_records());
        let paths = paths.chain(map.when.values().flat_map(Condition::paths));

        let mut parsed = None;
        for path in paths.filter(|path| path.root == PathRoot::Arguments) {
            let mut texts = path.texts_on_the_way(&self.values);
            if texts.any(|text| parse(text).is_some()) {
                let arguments = parsed.get_or_insert_with(|| self.values.arguments.clone());
                parse_along(arguments, &path.steps);
            }
        }
        parsed
    }

    /// Returns the operands that look like JSON and are none. A server's parser may accept more.
    pub(super) fn malformed_operands(&self) -> impl Iterator<Item = UnreadableValue> {
        let is_malformed = |text: &str| looks_like_json(text) && parse(text).is_none();

        // `[ "$x" = y ]` is a command.
        let operands = self.tool.operand_paths();
        operands
            .filter(|path| {
                path.root == PathRoot::Arguments && Some(*path) != self.tool.shell.as_ref()
            })
            .filter(move |path| path.texts_on_the_way(&self.values).any(is_malformed))
            .map(|path| UnreadableValue::at(path, &self.values))
    }
}

impl MappedIntent {
    /// Adds a second reading of the call. Where a field has room for only one, the graver stays.
    pub(super) fn add_reading(&mut self, map: &ToolMap, other: Self) {
        if other.intent == self.intent {
            return;
        }

        let intent = &mut self.intent;
        intent.requested_records = intent.requested_records.max(other.intent.requested_records);
        if let (Some(tool), Some(other_tool)) = (&mut intent.tool, &other.intent.tool)
            && other_tool.tier > tool.tier
        {
            tool.tier = other_tool.tier;
            intent.verb = other.intent.verb;
        }
        intent.egress = intent.egress.max(other.intent.egress);
        intent.amount_minor = intent.amount_minor.max(other.intent.amount_minor);

        let mut added = other.intent.resources;
        added.retain(|it| !intent.resources.contains(it));
        intent.resources = map.fit([std::mem::take(&mut intent.resources), added].concat());

        self.unreadable.extend(other.unreadable);
        self.unreadable.dedup();
        self.files.extend(other.files);
        self.only_reads &= other.only_reads;

        // No exception or scope may cover a call that has two meanings.
        self.outline.append(other.outline);
        self.outline.is_unparsed = true;
    }
}

impl JsonPath {
    /// Returns the texts at the path, and those that are where it expects a list or an object.
    fn texts_on_the_way<'a>(&self, call: &CallValues<'a>) -> impl Iterator<Item = &'a str> {
        let values =
            (0..=self.steps.len()).flat_map(move |depth| self.parent(depth).elements(call));
        values.filter_map(Value::as_str)
    }
}

fn parse(text: &str) -> Option<Value> {
    let is_structure = text.trim_start().starts_with(['[', '{']);
    is_structure.then(|| crate::parse_exact(text.as_bytes()).ok())?
}

fn parse_along(value: &mut Value, steps: &[String]) {
    if let Some(parsed) = value.as_str().and_then(parse) {
        *value = parsed;
    }

    match (value, steps) {
        (Value::Array(items), _) => {
            let rest = match steps {
                [position, rest @ ..] if position.parse::<isize>().is_ok() => rest,
                steps => steps,
            };
            items.iter_mut().for_each(|item| parse_along(item, rest));
        }
        (Value::Object(members), [name, rest @ ..]) => {
            members
                .get_mut(name)
                .into_iter()
                .for_each(|it| parse_along(it, rest));
        }
        _ => (),
    }
}
