//! What database clients, tools and inline code do with the statements that they are given.

use super::{
    Command, LineEffects, Stream, Walker,
    network::{host_of, is_local},
};
use crate::{
    nosql,
    program::Effect,
    sql::{self, SqlEffect},
    verbs::has,
    workspace::Workspace,
};

/// Variables from which clients take their server, beside those that are targets.
pub(super) const HOST_VARIABLES: [&str; 5] = [
    "CLICKHOUSE_HOST",
    "MYSQL_HOST",
    "PGHOSTADDR",
    "PGSERVICE",
    "SQLCMDSERVER",
];

/// Each token of a statement takes about a hundred bytes.
const SQL_BYTES_MAX: usize = 512 << 10;

/// Options and subcommands that announce a statement.
const STATEMENT_WORDS: &str = "c command e execute q query sql";

/// Where a database is. The further away, the fewer statements are ordinary work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DatabaseLocation {
    Local,
    /// In a container on this machine.
    Container,
    Remote,
}

impl DatabaseLocation {
    fn judge(self, effect: SqlEffect) -> Effect {
        match (effect, self) {
            (SqlEffect::Read, _) => Effect::Read,
            (SqlEffect::Loss, _) | (SqlEffect::MassChange, Self::Container | Self::Remote) => {
                Effect::Discard
            }
            (SqlEffect::Unlisted, Self::Remote) => Effect::NotUnderstood,
            _ => Effect::Harmless,
        }
    }
}

impl LineEffects {
    /// Notes the statements that a tool is given.
    pub(crate) fn add_sql(&mut self, text: &str, location: DatabaseLocation) {
        let outer = self.outline.open(String::new());
        let effect = location.judge(self.read_statements(text));
        self.add(effect, "command:sql".to_owned(), false);
        self.outline.close(&outer);
    }

    /// Adds the verbs and tables of some statements to the current step, and returns their effect.
    fn read_statements(&mut self, text: &str) -> SqlEffect {
        let (text, rest) = text.split_at(text.floor_char_boundary(SQL_BYTES_MAX));
        if !rest.is_empty() {
            self.mark_too_long();
        }

        let Some(statements) = sql::read(text) else {
            // The statements before an open quote or comment still run.
            self.outline.is_unparsed = true;
            let bare = text.replace(['\'', '"', '`', '$', '*'], " ");
            return gravest(&bare).max(SqlEffect::Unlisted);
        };

        for statement in statements
            .iter()
            .filter(|statement| !statement.verb.is_empty())
        {
            self.outline.add_word(&statement.verb);
            if let Some(table) = &statement.table {
                self.outline.add_target(table);
            }
        }

        // The body of a procedure is one string.
        match statements.iter().map(|statement| statement.effect).max() {
            Some(SqlEffect::Unlisted) => gravest(&text.replace('$', " ")).max(SqlEffect::Unlisted),
            effect => effect.unwrap_or(SqlEffect::Read),
        }
    }
}

impl Walker<'_> {
    pub(super) fn sql(&mut self, command: &Command<'_>) -> Stream {
        let scripts = self.client_scripts(command);

        let mut effects = Vec::new();
        for script in &scripts {
            effects.push(match script {
                Stream::Terminal => continue,
                Stream::Text(text) if !self.spend(text.len()) => return Stream::Unknown,
                Stream::Text(text) if command.name.ends_with("-cli") => nosql::redis(text),
                Stream::Text(text) if command.name.starts_with("mongo") => nosql::mongo(text),
                Stream::Text(text) => self.effects.read_statements(text),
                _ => {
                    self.effects.outline.is_unparsed = true;
                    SqlEffect::Unlisted
                }
            });
        }

        let location = self.database_location(command);
        let effect = effects
            .into_iter()
            .max()
            .map_or(Effect::Harmless, |effect| location.judge(effect));
        if effect == Effect::Discard && self.is_on_loopback(command) {
            self.add_own_work(command, effect);
        } else {
            let uri = self.command_uri(command, effect);
            let risk = self.risk_of_step(command, effect);
            self.effects
                .add_named(effect, uri, command.is_production, risk);
        }
        Stream::Unknown
    }

    /// Returns what a client runs: its options, operands, files and input.
    fn client_scripts(&mut self, command: &Command<'_>) -> Vec<Stream> {
        let invocation = &command.invocation;
        let mut texts: Vec<_> = invocation
            .values(&command.spec.code)
            .map(str::to_owned)
            .collect();

        if command.name.ends_with("-cli") {
            texts.push(invocation.texts().collect::<Vec<_>>().join(" "));
        } else {
            // `host=a user=b` is a connection string.
            let is_statement = |word: &&str| {
                word.trim()
                    .split_once(char::is_whitespace)
                    .is_some_and(|(first, _)| {
                        !first.contains(['=', '$', '/']) || first.starts_with("/*")
                    })
            };
            texts.extend(invocation.texts().filter(is_statement).map(str::to_owned));
        }

        let files = invocation.values(&["-f", "-i", "--file", "--input-file", "--queries-file"]);
        let files = files.chain(
            invocation
                .texts()
                .filter(|word| word.rsplit('.').next() == Some("js")),
        );

        let mut scripts: Vec<_> = files.map(|file| self.script(command, Some(file))).collect();
        scripts.extend(texts.into_iter().map(|text| Stream::Text(text.into())));
        scripts.push(command.context.input.clone());
        scripts
    }

    /// Returns whether a program that is no database client is given a statement that loses data,
    /// and adds that to its step.
    pub(super) fn find_lossy_statement(&mut self, command: &Command<'_>) -> bool {
        let mut is_found = false;
        for (before, word) in [&command.name]
            .into_iter()
            .chain(command.words)
            .zip(command.words)
        {
            let attached = word.split_once('=').filter(|_| word.starts_with("--"));
            let (before, text) = attached.unwrap_or((before.as_str(), word.as_str()));

            // A title such as "Delete from cart" is neither in capitals nor announced as a statement.
            let is_meant = text
                .chars()
                .take(4)
                .all(|letter| letter.is_ascii_uppercase())
                || has(STATEMENT_WORDS, before.trim_start_matches('-'))
                || command
                    .invocation
                    .texts()
                    .take(3)
                    .any(|it| has(STATEMENT_WORDS, it));
            let is_statement = text.contains(char::is_whitespace) && sql::is_sql(text);
            if is_statement
                && is_meant
                && self.spend(text.len())
                && gravest(text) >= SqlEffect::MassChange
            {
                self.effects.read_statements(text);
                is_found = true;
            }
        }
        is_found
    }

    /// Judges those strings of inline code that are statements. Where it connects to is not known.
    pub(super) fn inline_sql(&mut self, interpreter: &str, strings: &[&str]) {
        for text in strings
            .iter()
            .filter(|text| sql::has_verb(text) && gravest(text) >= SqlEffect::MassChange)
        {
            self.effects.read_statements(text);
            self.effects.add(
                Effect::Discard,
                format!("command:{interpreter} loses data"),
                false,
            );
        }
    }

    pub(super) fn database_location(&self, command: &Command<'_>) -> DatabaseLocation {
        let is_file = ["duckdb", "sqlite"]
            .iter()
            .any(|name| command.name.starts_with(name));
        let has_variable = self.variables.targets().any(|(_, value)| !is_local(value))
            || HOST_VARIABLES
                .iter()
                .any(|name| self.variables.is_set(name));

        if self.is_on_server || (!is_file && (has_variable || names_server(command))) {
            DatabaseLocation::Remote
        } else if self.workspace == Workspace::remote() {
            DatabaseLocation::Container
        } else {
            DatabaseLocation::Local
        }
    }
}

fn names_server(command: &Command<'_>) -> bool {
    let invocation = &command.invocation;
    let hosts: Vec<_> = match command.name.as_str() {
        // The table of an earlier release does not know that `-S` takes a value.
        "sqlcmd" if !command.spec.takes_value("-S") => invocation.texts().take(1).collect(),
        "sqlcmd" => invocation.values(&["-S", "--server"]).collect(),
        "cqlsh" => invocation.texts().take(1).collect(),
        _ => invocation
            .values(&["-h", "--host", "--login-path"])
            .collect(),
    };

    // A host may have a protocol before it, and a port or an instance after it. A path is a socket.
    let is_remote = |host: &&str| {
        let name = host
            .trim_start_matches("tcp:")
            .split([',', ':', '\\'])
            .next()
            .unwrap_or(host);
        !is_local(name) && !name.starts_with(['/', '(', '.'])
    };
    let is_address = |word: &str| {
        let is_url = word.contains("://")
            || word.starts_with('$')
            || (command.name.starts_with("mongo") && word.contains('/') && host_of(word).is_some());
        word.contains("host=")
            || word.contains("service=")
            || (is_url && !host_of(word).is_some_and(is_local))
    };

    let urls = invocation
        .values(&["-u"])
        .filter(|_| command.name.ends_with("-cli"));
    hosts.iter().any(is_remote)
        || invocation
            .texts()
            .chain(invocation.values(&["-d", "--dbname"]))
            .chain(urls)
            .any(is_address)
}

fn gravest(text: &str) -> SqlEffect {
    let effects = sql::read(text)
        .into_iter()
        .flatten()
        .map(|statement| statement.effect);
    effects.max().unwrap_or(SqlEffect::Unlisted)
}
