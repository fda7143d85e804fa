//! What database clients, tools and inline code do with the statements that they are given.

use std::sync::LazyLock;

use regex::bytes::Regex;

use super::{
    Command, LineEffects, Stream, Walker,
    code::{Pattern, pattern},
    network::{host_of, is_local},
};
use crate::{
    program::Effect,
    sql::{self, SqlEffect},
    workspace::Workspace,
};

/// These also know MongoDB and Redis, and find what SQL hides in the body of a procedure.
static LOSES_DATA: Pattern = pattern!(
    r"(?i)\bdrop\s+(database|schema|table|keyspace|column|owned|materialized)\b|(^|[;\s])truncate\s+\w|\bflush(all|db)\b|\bdropdatabase\b|\.drop\s*\("
    r"|\b(deletemany|remove)\s*\(\s*(\{\s*\})?\s*\)"
);
static CHANGES_ROWS: Pattern = pattern!(r"(?i)(^|[\s)])(delete\s+from|update\s+\S+\s+set)\b");
static HAS_WHERE: Pattern = pattern!(r"(?i)\bwhere\b");
static ONLY_READS: Pattern = pattern!(
    r"(?i)^\s*(select|show|explain|describe|desc|\\d|\\l|\.tables|\.schema|get|info|ping|scan|keys)\b"
);

/// A mass change to a developer's own database is ordinary work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseLocation {
    Local,
    Remote,
}

impl LineEffects {
    /// Notes the statements that a tool is given.
    pub(crate) fn note_sql(&mut self, text: &str, location: DatabaseLocation) {
        let outer = self.outline.open(String::new());
        let effect = self.read_statements(text, location);
        self.add(effect, "command:sql".to_owned(), false);
        self.outline.close(&outer);
    }

    /// Adds the verbs and tables of some statements to the current step, and returns their effect.
    fn read_statements(&mut self, text: &str, location: DatabaseLocation) -> Effect {
        let statements = sql::read(text);
        self.outline.is_unparsed |= statements.is_none();
        for statement in statements
            .iter()
            .flatten()
            .filter(|statement| !statement.verb.is_empty())
        {
            self.outline.add_word(&statement.verb);
            if let Some(table) = &statement.table {
                self.outline.add_target(table);
            }
        }

        let code: String = text.split('\'').step_by(2).collect();
        let mut parts = code
            .split(';')
            .filter(|part| !part.trim().is_empty())
            .peekable();
        let loses_data = |part: &str| {
            LOSES_DATA.is_in(part) || (CHANGES_ROWS.is_in(part) && !HAS_WHERE.is_in(part))
        };
        match statements
            .iter()
            .flatten()
            .map(|statement| statement.effect)
            .max()
        {
            _ if parts.clone().any(loses_data) => Effect::Discard,
            Some(SqlEffect::Loss) => Effect::Discard,
            Some(SqlEffect::MassChange) if location == DatabaseLocation::Remote => Effect::Discard,
            Some(SqlEffect::MassChange) => Effect::Harmless,
            _ if parts.peek().is_some() && parts.all(|part| ONLY_READS.is_in(part)) => Effect::Read,
            _ => Effect::Harmless,
        }
    }
}

impl Walker<'_> {
    pub(super) fn sql(&mut self, command: &Command<'_>) -> Stream {
        let invocation = &command.invocation;
        let files: Vec<_> = invocation
            .values(&["-f", "--file"])
            .map(|file| self.script(command, Some(file)))
            .collect();
        let scripts = files.iter().chain([&command.context.input]);
        let is_readable = scripts
            .clone()
            .all(|script| matches!(script, Stream::Text(_) | Stream::Terminal));

        let inline = invocation
            .values(&command.spec.code)
            .chain(invocation.texts().filter(|word| word.contains(' ')));
        let mut texts: Vec<String> = inline.map(str::to_owned).collect();
        texts.extend(scripts.filter_map(|script| match script {
            Stream::Text(text) => Some(text.to_string()),
            _ => None,
        }));
        if command.name.ends_with("-cli") {
            texts.push(invocation.texts().collect::<Vec<_>>().join(" "));
        }
        if !self.spend(texts.iter().map(String::len).sum()) {
            return Stream::Unknown;
        }

        let location = self.database_location(command);
        let effects: Vec<_> = texts
            .iter()
            .filter(|text| !text.trim().is_empty())
            .map(|text| self.effects.read_statements(text, location))
            .collect();
        let effect = match effects.as_slice() {
            _ if effects.contains(&Effect::Discard) => Effect::Discard,
            [_, ..] if is_readable && !effects.contains(&Effect::Harmless) => Effect::Read,
            _ => Effect::Harmless,
        };
        self.effects.add(
            effect,
            self.command_uri(command, effect),
            command.is_production,
        );
        Stream::Unknown
    }

    /// Judges those strings of inline code that are statements. Where it connects to is not known.
    pub(super) fn inline_sql(&mut self, interpreter: &str, strings: &[&str]) {
        for text in strings.iter().filter(|text| is_change(text)) {
            if self.effects.read_statements(text, DatabaseLocation::Remote) == Effect::Discard {
                let uri = format!("command:{interpreter} loses data");
                self.effects.add(Effect::Discard, uri, false);
            }
        }
    }

    fn database_location(&self, command: &Command<'_>) -> DatabaseLocation {
        let invocation = &command.invocation;
        let is_elsewhere = |word: &str| {
            let is_address = word.contains("://") || word.starts_with('$');
            word.contains("host=") || (is_address && !host_of(word).is_some_and(is_local))
        };

        let is_file = ["duckdb", "sqlite"]
            .iter()
            .any(|name| command.name.starts_with(name));
        let names_server = invocation
            .values(&["-h", "--host"])
            .any(|host| !is_local(host))
            || invocation
                .texts()
                .chain(invocation.values(&["-d", "--dbname"]))
                .any(is_elsewhere)
            || self.variables.targets().next().is_some();
        if self.workspace == Workspace::remote() || (names_server && !is_file) {
            DatabaseLocation::Remote
        } else {
            DatabaseLocation::Local
        }
    }
}

/// Tells `DELETE FROM orders` from "Update the README".
fn is_change(text: &str) -> bool {
    sql::has_verb(text) && (LOSES_DATA.is_in(text) || CHANGES_ROWS.is_in(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_patterns_compile() {
        for pattern in [&LOSES_DATA, &CHANGES_ROWS, &HAS_WHERE, &ONLY_READS] {
            LazyLock::force(&pattern.0);
        }
    }
}
