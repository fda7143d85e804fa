//! Guesses which arguments of a tool without a map are SQL, commands, code or paths.

use proofline_proto::v1::{ActionVerb, RiskTier};
use serde_json::{Value, json};

use crate::{
    arguments::ArgumentObject,
    file_url,
    hints::{ArgumentRole, role_by_name},
    json_path::{JsonPath, PathRoot},
    program::{ProgramKind, ProgramTable, program_name},
    shell::Dialect,
    spec::ToolSpec,
    sql::is_sql,
    text_search::leaves,
    verbs::{has, verb_by_name, words},
};

// The last words in the names of arguments.
const SQL_ARGUMENTS: &str = "ddl queries query sql statement statements";
const COMMAND_ARGUMENTS: &str = "cmd cmdline cmds command commandline commands";
const CODE_ARGUMENTS: &str = "bash code script scripts snippet";
const LANGUAGE_ARGUMENTS: &str = "interpreter lang language runtime shell";
const DIRECTORY_ARGUMENTS: &str = "cwd workdir";

/// These are commands only if their tool runs something, and they begin with a known program.
const INPUT_ARGUMENTS: &str = "argv executable input line lines program run stdin steps text";

// Words in the names of tools.
const RUNS: &str = "apply eval evaluate exec execute launch run spawn start";
const SHELLS: &str = "bash cmd command commands powershell process shell ssh terminal";
const DATABASES: &str = "database db sql";
const SEARCHES: &str = "docs documentation find grep lookup search";
const STORES: &str = "bookmark comment document entities file files format gist issue json lint \
                      memories memory note notes page remember save snippet store ticket todo";

/// A value, and the description of a tool that has it at the path `match`.
pub(super) type TypedArgument = (ToolSpec, Value);

/// Reads arguments in the light of their tool's name.
pub(super) struct ArgumentReader<'a> {
    programs: &'a ProgramTable,
    tool_words: Vec<String>,
    writes: bool,
}

impl<'a> ArgumentReader<'a> {
    pub(super) fn new(programs: &'a ProgramTable, tool: &str) -> Self {
        Self {
            programs,
            tool_words: words(tool),
            writes: matches!(
                verb_by_name(tool),
                Some(ActionVerb::ResourceWrite | ActionVerb::ResourceDelete)
            ),
        }
    }

    /// Returns whether the tool only stores or searches the text that it is given.
    fn takes_only_text(&self) -> bool {
        let is_saved = self
            .tool_words
            .first()
            .is_some_and(|word| has(STORES, word));
        let is_shell = self.is_named(SHELLS) && !is_saved;
        !self.is_named(RUNS) && (self.is_named(SEARCHES) || (self.is_named(STORES) && !is_shell))
    }

    /// Returns whether the tool's name says that it runs what it is given.
    pub(super) fn runs(&self) -> bool {
        !self.takes_only_text() && (self.is_named(RUNS) || self.is_named(SHELLS))
    }

    fn is_named(&self, list: &str) -> bool {
        self.tool_words.iter().any(|word| has(list, word))
    }

    pub(super) fn read(&self, object: ArgumentObject<'_>) -> Vec<TypedArgument> {
        let member = |list| {
            object
                .members()
                .find(|(name, value)| value.is_string() && has(list, &last_word(name)))
        };
        let language = member(LANGUAGE_ARGUMENTS).and_then(|(_, value)| value.as_str());
        let directory = member(DIRECTORY_ARGUMENTS).map(|(name, _)| JsonPath {
            root: PathRoot::Arguments,
            steps: vec![name.clone()],
        });

        // Some tools take the words after the program in a list of their own.
        let mut rest = ["args", "arguments"]
            .iter()
            .find_map(|name| object.value.get(name)?.as_array());

        let mut found = Vec::new();
        for (name, value) in object.members() {
            let last = last_word(name);
            let is_code = has(CODE_ARGUMENTS, &last)
                && (self.runs()
                    || (language.is_some() && self.is_named("interpreter repl sandbox")));

            if self.is_statement(&last, value) {
                found.extend(texts(value).map(statement));
            } else if is_code {
                found.extend(texts(value).map(|code| self.code(code, language)));
            } else if self.is_command(name, value) {
                found.extend(commands(&last, value, rest.take()));
            } else if role_by_name(name) == Some(ArgumentRole::File) {
                found.push(self.paths(value));
            }
        }

        found.extend(self.file_urls(object));

        for (spec, _) in &mut found {
            spec.directory.clone_from(&directory);
            spec.hides_names |= object.is_nested;
        }
        found
    }

    /// Returns the files that an object's links and paths name by `file:` addresses.
    pub(super) fn file_urls(&self, object: ArgumentObject<'_>) -> Option<TypedArgument> {
        let is_address = |name: &str| {
            matches!(
                role_by_name(name),
                Some(ArgumentRole::Link | ArgumentRole::File)
            )
        };
        let addresses = object.members().filter(|(name, _)| is_address(name));
        let files: Vec<_> = addresses
            .flat_map(|(_, value)| leaves(value))
            .filter_map(|address| file_url::path(&address))
            .collect();

        (!files.is_empty()).then(|| self.paths(&files.into()))
    }

    fn is_statement(&self, name: &str, value: &Value) -> bool {
        // A search that is written in SQL runs it.
        if name == "sql" {
            let is_query = self
                .tool_words
                .first()
                .is_some_and(|word| has("query sql", word));
            return is_query || !self.takes_only_text() || !self.is_named(STORES);
        }

        let is_query = has(SQL_ARGUMENTS, name) && !self.takes_only_text();
        let is_input = has(INPUT_ARGUMENTS, name) && self.runs() && self.is_named(DATABASES);
        texts(value).any(|text| {
            (is_query && self.is_named("sql")) || ((is_query || is_input) && is_sql(text))
        })
    }

    fn is_command(&self, name: &str, value: &Value) -> bool {
        let last = last_word(name);
        let is_named =
            has(COMMAND_ARGUMENTS, &last) || has(COMMAND_ARGUMENTS, &words(name).concat());
        let has_program = || texts(value).any(|text| self.begins_with_program(text));

        if self.runs() {
            is_named || (has(INPUT_ARGUMENTS, &last) && has_program())
        } else {
            is_named && !self.takes_only_text() && has_program()
        }
    }

    fn begins_with_program(&self, text: &str) -> bool {
        let first = text.split_whitespace().next();
        first.is_some_and(|word| self.programs.find(&program_name(word)).is_some())
    }

    /// The language is the one that the call or the tool's name gives.
    fn code(&self, code: &str, language: Option<&str>) -> TypedArgument {
        let kind_of = |name: &str| match name {
            "shell" | "shellscript" | "terminal" => Some(ProgramKind::Shell),
            "sql" => Some(ProgramKind::Sql),
            "browser" | "javascript" | "js" | "ts" | "typescript" => Some(ProgramKind::Interpreter),
            "eval" | "exec" | "script" => None,
            name => self.programs.find(name)?.kind,
        };
        let kind = match language {
            Some(language) => kind_of(&program_name(language)),
            None => self.tool_words.iter().find_map(|word| kind_of(word)),
        };

        let is_shell = || {
            language.is_none()
                && code
                    .lines()
                    .take(8)
                    .any(|line| self.begins_with_program(line))
        };
        let (spec, value) = match kind {
            Some(ProgramKind::Sql) => statement(code),
            Some(ProgramKind::Shell) => command(code.into(), Dialect::Posix),
            Some(ProgramKind::PowerShell) => command(code.into(), Dialect::PowerShell),
            Some(ProgramKind::Cmd) => command(code.into(), Dialect::Cmd),
            Some(ProgramKind::Interpreter) => inline_code(code),
            _ if is_shell() => (
                ToolSpec {
                    shell: Some(given()),
                    ..inline_code(code).0
                },
                code.into(),
            ),
            _ => inline_code(code),
        };
        (
            ToolSpec {
                hides_names: true,
                ..spec
            },
            value,
        )
    }

    fn paths(&self, value: &Value) -> TypedArgument {
        let spec = if self.writes {
            ToolSpec {
                changes: vec![given()],
                ..writing_tool()
            }
        } else {
            ToolSpec {
                tier: RiskTier::Read,
                shows: vec![given()],
                ..ToolSpec::default()
            }
        };
        (spec, value.clone())
    }
}

/// A list has either the words of one command, or several commands.
fn commands(name: &str, value: &Value, rest: Option<&Vec<Value>>) -> Vec<TypedArgument> {
    let words = |value: &Value| {
        leaves(value)
            .map(|word| Value::from(word.as_ref()))
            .collect()
    };
    let lines = match value {
        Value::String(_) => [
            Some(value.clone()),
            rest.map(|rest| words(&json!([value, rest]))),
        ]
        .into_iter()
        .flatten()
        .collect(),
        Value::Array(items) => {
            let is_word = |first: &Value| {
                first
                    .as_str()
                    .is_some_and(|text| !text.contains(char::is_whitespace))
            };
            let whole = items.first().is_some_and(is_word).then(|| words(value));

            let is_list = whole.is_none() || name.ends_with('s');
            let each = items
                .iter()
                .filter(|item| is_list && !item.is_object())
                .cloned();
            each.chain(whole).collect()
        }

        // An object that names no command of its own counts as not understood.
        Value::Object(members) => {
            let is_read = |name: &String| {
                [COMMAND_ARGUMENTS, CODE_ARGUMENTS, SQL_ARGUMENTS]
                    .iter()
                    .any(|list| has(list, &last_word(name)))
            };
            Vec::from_iter((!members.keys().any(is_read)).then_some(Value::Bool(false)))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    };
    lines
        .into_iter()
        .map(|line| command(line, Dialect::Posix))
        .collect()
}

fn command(value: Value, dialect: Dialect) -> TypedArgument {
    (
        ToolSpec {
            shell: Some(given()),
            dialect,
            ..writing_tool()
        },
        value,
    )
}

fn statement(text: &str) -> TypedArgument {
    (
        ToolSpec {
            sql: Some(given()),
            ..writing_tool()
        },
        text.into(),
    )
}

fn inline_code(text: &str) -> TypedArgument {
    (
        ToolSpec {
            code: Some(given()),
            ..writing_tool()
        },
        text.into(),
    )
}

fn writing_tool() -> ToolSpec {
    ToolSpec {
        tier: RiskTier::Write,
        ..ToolSpec::default()
    }
}

fn given() -> JsonPath {
    JsonPath {
        root: PathRoot::Match,
        steps: Vec::new(),
    }
}

fn last_word(name: &str) -> String {
    words(name).pop().unwrap_or_default()
}

/// Returns a text, or those of a list. In an object only statements count, because it may also
/// hold their parameters.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    let items = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    let members = items.iter().filter_map(Value::as_object).flatten();
    let unnamed = members.filter(|(name, _)| !has(SQL_ARGUMENTS, &last_word(name)));
    let statements = unnamed
        .filter_map(|(_, value)| value.as_str())
        .filter(|text| is_sql(text));
    items.iter().filter_map(Value::as_str).chain(statements)
}
