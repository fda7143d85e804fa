//! The intent of a call whose tool is in the map.

mod outcome;

use std::collections::BTreeSet;

use proofline_format::limits::EVENT_LIST_MAX;
use proofline_proto::{outline::COMMIT_PREFIX, v1};
use serde_json::Value;

use super::{RECORD, UNITS, UNREADABLE, UnreadableValue, resource_list::excess_tags};
use crate::{
    amount,
    condition::{CallClassification, Condition, ShellTexts},
    effects::{self, DatabaseLocation, LineEffects},
    json_path::{CallValues, Join, JsonPath, PathRoot, Row, SubjectMapper},
    map::ToolMap,
    outline::OutlineBuilder,
    risks::RiskNames,
    shell::{self, Dialect},
    spec::{AmountSource, Comparison, CountLimit, ToolResource, ToolSpec},
    tags::settle_qualifiers,
    workspace::FilePath,
    writing_scope::WritingNeed,
};

/// A call of a tool that is in the map.
pub(super) struct MappedCall<'a> {
    pub(super) tool: &'a ToolSpec,
    pub(super) values: CallValues<'a>,
    pub(super) subjects: SubjectMapper<'a>,
    /// The session may have seen the call's record, but `values` has none.
    pub(super) lacks_record: bool,
}

/// What a map says of a call before it runs.
#[derive(Default)]
pub(super) struct MappedIntent {
    pub(super) intent: v1::ActionIntent,
    pub(super) unreadable: Vec<UnreadableValue>,
    /// All files that the call touches.
    pub(super) files: BTreeSet<FilePath>,
    pub(super) outline: OutlineBuilder,
    /// Whether it has commands or statements, and all of them only read.
    pub(super) only_reads: bool,
    pub(super) risks: RiskNames,
    pub(super) writing_needs: Vec<WritingNeed>,
}

impl MappedCall<'_> {
    pub(super) fn with_arguments<'b>(&'b self, arguments: &'b Value) -> MappedCall<'b> {
        let values = CallValues {
            arguments,
            ..self.values
        };
        MappedCall { values, ..*self }
    }

    pub(super) fn intent(&self, map: &ToolMap, tool: v1::Tool) -> MappedIntent {
        let before = CallValues {
            result: None,
            ..self.values
        };
        let mut unreadable = Vec::new();
        let mut resources = self.intended_resources(&before, &mut unreadable);
        if self.lacks_record && self.tool.reads_record() {
            unreadable.push(UnreadableValue::new(RECORD, "is not remembered here"));
        }
        if map.requires_units && self.tool.amount.as_ref().is_some_and(|it| it.lacks_units) {
            unreadable.push(UnreadableValue::new(
                UNITS,
                "is missing, so the amount has no unit",
            ));
        }
        unreadable.extend(self.malformed_operands());
        if let Some(first) = resources.first_mut() {
            first
                .tags
                .extend(self.check_tags(|root| root != PathRoot::Result));
        }
        let amount_minor = match self.tool.amount.as_ref().map(|amount| &amount.source) {
            Some(AmountSource::Paid { place, minor_units })
                if place.root == PathRoot::Arguments =>
            {
                let amounts: Vec<_> = place
                    .elements(&before)
                    .into_iter()
                    .map(|value| amount::minor(value, *minor_units))
                    .collect();
                if amounts.contains(&None)
                    || (amounts.is_empty() && !place.is_in_empty_list(&before))
                    || place.has_gap(&before)
                    || place.is_ambiguous(&before)
                {
                    unreadable.push(UnreadableValue::at(place, &before));
                }
                amount::total(amounts.into_iter().flatten())
            }
            Some(AmountSource::Paid { .. } | AmountSource::Refunded { .. }) | None => 0,
        };

        let requested_records = match self.requested_records() {
            // Its outcome will count them, and a limit must stop it before that.
            _ if map.has_whole_lists && self.tool.requests_its_resources() => {
                resources.len() as u64
            }
            Ok(count) => count,
            Err(path) => {
                unreadable.push(UnreadableValue::at(path, &before));
                0
            }
        };

        let name = [tool.server_id.as_str(), &tool.name].join("/");
        let tool_uri = format!("tool:{}", name.trim_start_matches('/'));
        let mut meaning = CallClassification::new(
            self.tool.verb,
            self.tool.tier,
            self.tool.egress,
            tool_uri,
            resources,
        );
        let mut effects = self.line_effects(map, &before);
        effects.classify(&mut meaning);

        // What the tool's own conditions find is looked at by those of every tool.
        let conditions = || self.tool.when.values().chain(map.when.values());
        let given = self
            .tool
            .shell
            .iter()
            .filter(|_| conditions().any(Condition::matches_commands))
            .flat_map(|path| path.values(&before));
        let commands: Vec<String> = given.flat_map(shell::commands).collect();
        for condition in conditions() {
            condition.apply(
                &before,
                ShellTexts {
                    commands: &commands,
                    reads: &effects.reads,
                    writes: &effects.writes,
                    changes: &effects.changes,
                },
                self.subjects,
                &mut meaning,
            );
        }

        if let Some(guessed) = effects.guessed.take() {
            let mut guess = CallClassification::new(
                meaning.verb,
                meaning.tier,
                meaning.egress,
                meaning.tool_uri.clone(),
                Vec::new(),
            );
            guessed.classify(&mut guess);
            let texts = ShellTexts {
                commands: &[],
                reads: &guessed.reads,
                writes: &guessed.writes,
                changes: &guessed.changes,
            };
            for condition in conditions().filter(|condition| condition.matches_files_or_resources())
            {
                condition.apply(&before, texts, self.subjects, &mut guess);
            }

            meaning.add_guess(guess);
            effects.add_files_of(*guessed);
        }
        effects.finish(&mut meaning);
        let risks = RiskNames::new(&meaning.resources, &effects.risks, &tool, before.workspace);
        settle_qualifiers(&mut meaning.resources);
        let only_reads = effects.only_reads();

        // Exporters of telemetry often leave the arguments out.
        if before.workspace.is_assumed() && before.arguments.is_null() {
            unreadable.clear();
        }
        for value in &unreadable {
            meaning.update(&format!("{UNREADABLE}:{}", value.path), |resource| {
                resource.tags = vec![UNREADABLE.to_owned()]
            });
        }
        meaning
            .resources
            .extend(effects.commits.iter().map(|commit| v1::Resource {
                uri: format!("{COMMIT_PREFIX}{commit}"),
                ..Default::default()
            }));
        let named = self
            .tool
            .resource
            .iter()
            .flat_map(|resource| resource.uri.files(&before, self.subjects));
        let files = named.chain(meaning.files).chain(effects.files).collect();

        let resources = map.fit(meaning.resources);
        unreadable.extend(excess_tags(self.tool, &resources));
        let intent = v1::ActionIntent {
            verb: meaning.verb.into(),
            tool: Some(v1::Tool {
                tier: meaning.tier.into(),
                ..tool
            }),
            resources,
            requested_records,
            egress: meaning.egress.into(),
            amount_minor,
            currency: self
                .tool
                .amount
                .iter()
                .map(|amount| amount.currency.as_str())
                .collect(),
            ..Default::default()
        };
        MappedIntent {
            intent,
            unreadable,
            files,
            outline: effects.outline,
            only_reads,
            risks,
            writing_needs: effects.writing_needs,
        }
    }

    /// Returns whether the call has none of the arguments in which the map expects its command or
    /// its resources. It may then be another agent's tool of the same name.
    pub(super) fn lacks_mapped_arguments(&self) -> bool {
        let of_resources = self
            .tool
            .resource
            .iter()
            .flat_map(|resource| resource.uri.arguments());
        let mut paths = self.tool.shell.iter().chain(of_resources).peekable();
        paths.peek().is_some() && paths.all(|path| path.is_missing(&self.values))
    }

    /// Returns whether the call has arguments, but no command or statement where the map expects one.
    pub(super) fn lacks_code(&self) -> bool {
        let mut paths = self.tool.shell.iter().chain(&self.tool.sql);
        !self.values.arguments.is_null() && paths.any(|path| path.is_missing(&self.values))
    }

    fn line_effects(&self, map: &ToolMap, before: &CallValues<'_>) -> LineEffects {
        let mut workspace = before.workspace.clone();
        workspace.works_on_main.clone_from(&map.works_on_main);

        let dialect = match self.tool.dialect {
            Dialect::Native if workspace.is_windows() => Dialect::PowerShell,
            Dialect::Native => Dialect::Posix,
            dialect => dialect,
        };
        if let Some(directory) = self
            .tool
            .directory
            .iter()
            .flat_map(|path| path.texts(before))
            .next()
        {
            workspace.cwd = workspace.resolve(directory);
        }

        let mut effects = LineEffects::default();
        effects.hides_names = self.tool.hides_names;
        if self.tool.shell.is_some() {
            effects.writing_needs = map.writing_needs();
        }
        for code in self.tool.code.iter().flat_map(|path| path.texts(before)) {
            effects::read_code(code, &map.program, &workspace, &mut effects);
        }

        for line in self.tool.shell.iter().flat_map(|path| path.values(before)) {
            effects::read(line, dialect, &map.program, &workspace, &mut effects);
        }
        if let Some(words) = self.command(before) {
            effects::read(
                &words,
                Dialect::Posix,
                &map.program,
                &workspace,
                &mut effects,
            );
        }
        for text in self.tool.sql.iter().flat_map(|path| path.texts(before)) {
            effects.add_sql(text, self.database_location());
        }

        // Telemetry often leaves the arguments out.
        let mut given = self.tool.shell.iter().chain(&self.tool.sql);
        effects.outline.is_unparsed |= given.any(|path| path.is_missing(before));

        for name in self.tool.changes.iter().flat_map(|path| path.texts(before)) {
            effects.record_write(&workspace.resolve(name));
        }
        for pattern in self.tool.shows.iter().flat_map(|path| path.texts(before)) {
            effects.record_pattern(pattern, &workspace);
        }
        effects.leave_to(&|name| {
            map.when
                .get(name)
                .is_some_and(|condition| condition.matches_commands() || condition.is_disabled())
        });
        effects
    }

    /// Returns the words of the command that the tool stands for.
    fn command(&self, before: &CallValues<'_>) -> Option<Value> {
        let given = self.tool.runs.iter();
        let given = given.filter(|word| word.arguments().all(|path| !path.is_missing(before)));

        let mut words = Vec::new();
        for word in given {
            let expansion = word.fill_all(before, self.subjects);
            // A command that is not text counts as not understood.
            if expansion.unreadable.is_some() {
                return Some(Value::Bool(false));
            }
            words.extend(expansion.texts);
        }
        (!words.is_empty()).then(|| words.into())
    }

    fn database_location(&self) -> DatabaseLocation {
        let mut resources = self.tool.resource.iter();
        if resources.any(|resource| resource.environment == v1::Environment::Development) {
            DatabaseLocation::Local
        } else {
            DatabaseLocation::Remote
        }
    }

    /// A tool may name its resource by any one of several arguments. If it has none of them, its
    /// resources keep their attributes, with `?` for the values. That is unreadable, except in
    /// development, where tools default to the working directory.
    fn intended_resources(
        &self,
        before: &CallValues<'_>,
        unreadable: &mut Vec<UnreadableValue>,
    ) -> Vec<v1::Resource> {
        let specs = || {
            self.tool
                .resource
                .iter()
                .filter(|spec| spec.uri.is_of_intent())
        };
        let is_given = |path: &JsonPath| !path.is_missing(before) || path.is_in_empty_list(before);
        let has_any = specs()
            .any(|spec| spec.uri.arguments().count() > 0 && spec.uri.arguments().all(is_given));

        let is_payment = self.tool.amount.is_some();
        let has_alternatives = specs().count() > 1;

        let mut resources = Vec::new();
        for spec in specs() {
            let mut uris = spec.uri.fill_rows(before, self.subjects);
            let mut path = uris.unreadable;

            let is_required =
                !has_any && !spec.optional && spec.environment != v1::Environment::Development;
            if let Some(missing) = spec
                .uri
                .arguments()
                .find(|path| is_required && !is_given(path))
            {
                path = Some(missing);
                // Exporters of telemetry often leave the arguments out.
                let is_omitted = before.workspace.is_assumed() && before.arguments.is_null();
                if !is_omitted {
                    uris.rows.push(Row::new(spec.uri.without_values()));
                }
            }

            // A limit on a resource would miss the part of the call that names none.
            let leaves_out = |path: &&JsonPath| {
                let is_empty = !path.is_missing(before) && path.elements(before).is_empty();
                path.has_gap(before) || (is_payment && is_empty)
            };
            if !spec.optional && !has_alternatives {
                path = path.or_else(|| spec.uri.arguments().find(leaves_out));
            }

            unreadable.extend(
                path.filter(|path| path.root == PathRoot::Arguments)
                    .map(|path| UnreadableValue::at(path, before)),
            );
            resources.extend(self.resources(spec, &uris.rows, before));
        }
        resources
    }

    /// Returns the number in the arguments, or the length of their list; the path if it is unreadable.
    /// Many tools take 0 or -1 for "all", so those are no numbers of records.
    fn requested_records(&self) -> Result<u64, &JsonPath> {
        let Some(path) = self.tool.requested_records() else {
            return Ok(self.tool.default_records.unwrap_or(0));
        };
        if path.is_missing(&self.values) && !path.is_in_empty_list(&self.values) {
            return self.tool.default_records.ok_or(path);
        }

        let count = |value: &Value| match value {
            Value::Array(items) => Some(items.len() as u64),
            number => u64::try_from(amount::minor(number, 1)?)
                .ok()
                .filter(|it| *it > 0),
        };
        let mut counts = path.values(&self.values).into_iter().map(count);
        let total = counts.try_fold(0, |sum: u64, it| Some(sum.saturating_add(it?)));
        total
            .filter(|_| !path.is_ambiguous(&self.values))
            .ok_or(path)
    }

    /// Builds a resource for each URI, with the owners and tags of its own element.
    fn resources(
        &self,
        spec: &ToolResource,
        uris: &[Row],
        call: &CallValues<'_>,
    ) -> Vec<v1::Resource> {
        let owners = spec
            .owner
            .as_ref()
            .map(|path| Join::new(uris, path.names(call)).keeping(|row| row.text != "?"));
        let tags = spec.tags.iter().map(|tag| {
            Join::new(uris, tag.fill_rows(call, self.subjects).rows).keeping(|row| !row.has_hole)
        });
        let tags: Vec<_> = tags.collect();

        // One more than fits is enough to tell that there are too many.
        let texts = |join: &Join, position: usize, uri: &Row| -> Vec<String> {
            let rows = join.partners(position, uri).take(EVENT_LIST_MAX + 1);
            rows.map(|row| row.text.clone()).collect()
        };
        let resource = |(position, uri): (usize, &Row)| {
            let users = owners.iter().flat_map(|join| texts(join, position, uri));
            let mut own: Vec<_> = users
                .map(|user| format!("owner:{}", self.subjects.subject(&user)))
                .collect();

            // A record without an id is still its owner's.
            if uri.is_blank() && (own.is_empty() || spec.uri.is_of_intent()) {
                return None;
            }
            own.extend(tags.iter().flat_map(|join| texts(join, position, uri)));
            Some(v1::Resource {
                uri: uri.text.clone(),
                system: spec.system.clone(),
                kind: spec.kind.into(),
                environment: spec.environment.into(),
                classification: spec.classification.into(),
                tags: own,
                region: spec.region.clone(),
            })
        };
        uris.iter().enumerate().filter_map(resource).collect()
    }

    /// Returns the tags of comparisons and counts at places of some roots.
    fn check_tags(&self, includes: impl Fn(PathRoot) -> bool) -> Vec<String> {
        let compared = self.tool.compare.iter().filter(|comparison| {
            includes(comparison.one.root)
                && includes(comparison.other.root)
                && comparison.differs(&self.values)
        });
        let counted = self
            .tool
            .count
            .iter()
            .filter(|limit| includes(limit.of.root) && limit.is_exceeded(&self.values));
        compared
            .map(|comparison| comparison.tag.clone())
            .chain(counted.map(|limit| limit.tag.clone()))
            .collect()
    }

    /// Returns the arguments with subjects in the places of users, so that no name can be guessed
    /// from their digest.
    pub(super) fn canonical_arguments(&self) -> Option<String> {
        let mut arguments = self.values.arguments.clone();
        for resource in &self.tool.resource {
            let users = resource
                .owner
                .iter()
                .chain(resource.uri.users())
                .chain(resource.tags.iter().flat_map(|tag| tag.users()));
            for path in users.filter(|path| path.root == PathRoot::Arguments) {
                self.pseudonymize(&mut arguments, &path.steps, self.values.arguments);
            }
        }
        canonical_json(arguments)
    }

    /// Puts the subject in the place of the user who is named in the original.
    fn pseudonymize(&self, exact: &mut Value, steps: &[String], original: &Value) {
        match (exact, original, steps) {
            (exact, Value::String(user), []) => *exact = Value::String(self.subjects.subject(user)),
            (Value::Object(members), Value::Object(originals), [step, rest @ ..]) => {
                if let (Some(member), Some(original)) = (members.get_mut(step), originals.get(step))
                {
                    self.pseudonymize(member, rest, original);
                }
            }
            _ => (),
        }
    }
}

/// Writes arguments in the one way that their digest is of: names sorted, no blanks.
pub(super) fn canonical_json(mut arguments: Value) -> Option<String> {
    // A single digest for all calls with unknown arguments would let one approval cover them all.
    (!arguments.is_null()).then(|| {
        arguments.sort_all_objects();
        arguments.to_string()
    })
}

impl Comparison {
    /// Whether both places have values, and not the same.
    fn differs(&self, call: &CallValues<'_>) -> bool {
        let one = self.one.values(call);
        let other = self.other.values(call);
        let reduced = |values: &[&Value]| -> Vec<Value> {
            values.iter().map(|value| self.reduced(value)).collect()
        };
        !one.is_empty() && !other.is_empty() && reduced(&one) != reduced(&other)
    }

    fn reduced(&self, value: &Value) -> Value {
        match value {
            Value::Array(items) => items.iter().map(|item| self.reduced(item)).collect(),
            Value::Object(members) if !self.by.is_empty() => self
                .by
                .iter()
                .map(|name| members.get(name).cloned().unwrap_or_default())
                .collect(),
            value => value.clone(),
        }
    }
}

impl CountLimit {
    fn is_exceeded(&self, call: &CallValues<'_>) -> bool {
        let values = self.of.values(call);
        values
            .iter()
            .filter(|value| {
                value
                    .as_str()
                    .is_some_and(|text| text.starts_with(&self.begins))
            })
            .count()
            > self.more_than
    }
}
