//! Reads what SQL statements do, and to which tables. Only those that it lists are harmless.
//!
//! It uses the tokenizer of `sqlparser`, and not its parser: that refuses much of what databases
//! accept, and is not linear in time.

use sqlparser::{
    dialect::{Dialect, MySqlDialect, PostgreSqlDialect},
    tokenizer::{Token, Tokenizer},
};

use crate::verbs::{has, risk_by_name};

const READS: [&str; 8] = [
    "DESC", "DESCRIBE", "EXPLAIN", "PRAGMA", "SELECT", "SHOW", "VALUES", "WITH",
];
/// These begin a change wherever they stand: T-SQL needs no semicolon between statements.
const CHANGES: [&str; 18] = [
    "ALTER", "BACKUP", "CREATE", "DBCC", "DELETE", "DENY", "DROP", "EXEC", "EXECUTE", "GRANT",
    "INSERT", "KILL", "MERGE", "RESTORE", "REVOKE", "SHUTDOWN", "TRUNCATE", "UPDATE",
];

/// These are verbs only as a statement's first word.
const LEADING_CHANGES: [&str; 6] = ["CALL", "COPY", "DETACH", "DO", "RENAME", "REPLACE"];

/// Statements that change no data.
const CONTROLS: [&str; 14] = [
    "ANALYZE",
    "BEGIN",
    "COMMENT",
    "COMMIT",
    "DECLARE",
    "END",
    "GO",
    "PRINT",
    "RELEASE",
    "ROLLBACK",
    "SAVEPOINT",
    "SET",
    "START",
    "USE",
];

/// The words before which a verb only names a privilege, an event or a column.
const AFTER_NOUNS: [&str; 12] = [
    "AS",
    "CASCADE",
    "CURRENT_TIMESTAMP",
    "IS",
    "NO",
    "NOW",
    "OF",
    "ON",
    "RESTRICT",
    "SET",
    "TO",
    "WHEN",
];

/// What `ALTER`, `CREATE` and `DROP` act on. The first five hold data.
const OBJECTS: [&str; 12] = [
    "DATABASE",
    "KEYSPACE",
    "MATERIALIZED",
    "SCHEMA",
    "TABLE",
    "EXTENSION",
    "FUNCTION",
    "INDEX",
    "POLICY",
    "SEQUENCE",
    "TRIGGER",
    "VIEW",
];
const OBJECTS_WITH_DATA: usize = 5;
/// Words between a verb and the name of its table.
const FILLERS: [&str; 11] = [
    "CONCURRENTLY",
    "EXISTS",
    "FROM",
    "IF",
    "IGNORE",
    "INTO",
    "NOT",
    "ONLY",
    "OR",
    "REPLACE",
    "UNIQUE",
];
/// Columns that are taken to name one row, also as the last word of a name, as in `order_id`.
const KEYS: [&str; 8] = [
    "email", "id", "key", "name", "pk", "slug", "username", "uuid",
];
/// What a statement does, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SqlEffect {
    Read,
    Write,
    /// It is not among the statements that are known to be harmless.
    Unlisted,
    /// Updates or deletes rows that no key selects.
    MassChange,
    /// Drops or empties a table, or changes all of its rows.
    Loss,
}

/// A statement, or a change within one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Statement {
    /// Such as `DROP TABLE`; empty if it is not known.
    pub(crate) verb: String,
    pub(crate) table: Option<String>,
    pub(crate) effect: SqlEffect,
}

/// Returns whether a text begins as a statement does.
pub(crate) fn has_verb(text: &str) -> bool {
    let first = text
        .split(|letter: char| !letter.is_ascii_alphabetic())
        .find(|word| !word.is_empty());
    first.is_some_and(|word| {
        let mut verbs = READS
            .iter()
            .chain(&CHANGES)
            .chain(&LEADING_CHANGES)
            .chain(&["BEGIN"]);
        verbs.any(|verb| verb.eq_ignore_ascii_case(word))
    })
}

/// Tells a statement from a search for "update docs".
pub(crate) fn is_sql(text: &str) -> bool {
    const CLAUSES: [&str; 8] = [
        "database", "from", "index", "into", "schema", "set", "table", "view",
    ];

    let text = text.trim_start();
    let has_clause = || {
        let mut words = text.split(|letter: char| !letter.is_ascii_alphabetic());
        words.any(|word| {
            CLAUSES
                .iter()
                .any(|clause| clause.eq_ignore_ascii_case(word))
        })
    };
    let is_shouted = text
        .chars()
        .take(4)
        .all(|letter| letter.is_ascii_uppercase());
    (has_verb(text) || text.starts_with("--") || text.starts_with("/*"))
        && (is_shouted || has_clause())
}

/// Returns `None` if the text is SQL in no dialect. Dialects disagree on where a string ends, so
/// the graver reading counts.
pub(crate) fn read(text: &str) -> Option<Vec<Statement>> {
    let read_as = |dialect: &dyn Dialect| {
        // MySQL runs what is in such a comment.
        let mut tokens = Tokenizer::new(dialect, &text.replace("/*!", " "))
            .tokenize()
            .ok()?;
        tokens.retain(|token| !matches!(token, Token::Whitespace(_)));
        let statements = tokens.split(|token| *token == Token::SemiColon);
        Some(statements.flat_map(statement).collect::<Vec<_>>())
    };

    [read_as(&MySqlDialect {}), read_as(&PostgreSqlDialect {})]
        .into_iter()
        .flatten()
        .max_by_key(|statements| {
            let gravest = statements.iter().map(|statement| statement.effect).max();
            let tables = statements
                .iter()
                .filter(|statement| statement.table.is_some());
            (gravest, tables.count())
        })
}

fn statement(tokens: &[Token]) -> Vec<Statement> {
    let starts: Vec<_> = (0..tokens.len())
        .filter(|position| begins_change(tokens, *position))
        .collect();
    let ends = starts.iter().copied().skip(1).chain([tokens.len()]);

    // What follows `ALTER` may be one of its clauses.
    let mut found: Vec<Statement> = Vec::new();
    let mut is_clause = false;
    for (start, end) in starts.iter().zip(ends) {
        found.extend(
            tokens
                .get(*start..end)
                .and_then(|tokens| change(tokens, is_clause)),
        );
        is_clause |= found.last().is_some_and(|it| it.verb.starts_with("ALTER"));
    }

    let (head, _) = tokens.split_at(starts.first().copied().unwrap_or(tokens.len()));
    let head = query(head).filter(|head| found.is_empty() || head.effect > SqlEffect::Write);
    found.splice(..0, head);

    if let Some(first) = found.first_mut().filter(|_| has_side_effect(tokens)) {
        first.effect = first.effect.max(SqlEffect::Unlisted);
    }
    found
}

fn begins_change(tokens: &[Token], position: usize) -> bool {
    let (before, from) = tokens.split_at(position);
    let is = |token: Option<&Token>, words: &[&'static str]| {
        token.is_some_and(|token| keyword(token, words).is_some())
    };
    let (before, verb, next) = (before.last(), from.first(), from.get(1));
    if before.is_none() {
        return is(verb, &CHANGES) || is(verb, &LEADING_CHANGES);
    }

    let is_noun = matches!(before, Some(Token::Period))
        || is(
            before,
            &[
                "AFTER", "BEFORE", "EXPLAIN", "FROM", "JOIN", "OR", "PLAN", "SELECT", "SHOW",
            ],
        )
        || (is(verb, &["UPDATE"]) && is(before, &["FOR", "KEY"]))
        || (is(next, &["FROM"]) && !is(verb, &["DELETE"]))
        || is(next, &AFTER_NOUNS);
    let has_object = matches!(
        next,
        Some(Token::Word(_) | Token::LBracket | Token::Number(..))
    ) || is(verb, &["EXEC", "EXECUTE", "SHUTDOWN"]);
    is(verb, &CHANGES) && has_object && !is_noun
}

/// Reads tokens that have no change among them.
fn query(tokens: &[Token]) -> Option<Statement> {
    let first = tokens.iter().find(|token| **token != Token::LParen)?;
    let verb = keyword(first, &READS);
    let is_second = |words: &[&'static str]| {
        tokens
            .get(1)
            .is_some_and(|token| keyword(token, words).is_some())
    };

    let is_global = is_second(&["DEFAULT", "GLOBAL", "PASSWORD", "PERSIST", "REPLICA"])
        || tokens
            .get(1)
            .is_some_and(|token| token.to_string().starts_with("@@"));
    let effect = match first {
        _ if verb.is_some() => SqlEffect::Read,
        // The commands of clients. Those after a backslash are checked with the side effects.
        Token::Backslash => SqlEffect::Read,
        Token::Period
            if is_second(&[
                "DATABASES",
                "HEADERS",
                "INDEXES",
                "MODE",
                "SCHEMA",
                "TABLES",
            ]) =>
        {
            SqlEffect::Read
        }
        _ if keyword(first, &CONTROLS).is_some() && !is_global => SqlEffect::Write,
        _ => SqlEffect::Unlisted,
    };

    let top = outermost(tokens);
    let from = top
        .iter()
        .position(|token| keyword(token, &["FROM"]).is_some());
    Some(Statement {
        verb: verb.unwrap_or("").to_owned(),
        table: verb
            .and(from)
            .and_then(|from| table(top.iter().skip(from + 1).copied())),
        effect,
    })
}

/// Finds what makes even a query more than a read: a function that acts, a file, or a client's command.
fn has_side_effect(tokens: &[Token]) -> bool {
    const FUNCTIONS: &str =
        "dblink dblink_exec lo_export lo_unlink openquery pg_cancel_backend pg_reload_conf setval";
    const CLIENT_READS: &str = "G a c conninfo echo g l list pset q set sf t timing x z";

    tokens.windows(2).any(|pair| match pair {
        [Token::Word(name), Token::LParen] => {
            has(FUNCTIONS, &name.value.to_lowercase())
                || (name.value.contains('_') && risk_by_name(&name.value).is_some())
        }
        [Token::Backslash, Token::Word(name)] => {
            !name.value.starts_with('d') && !has(CLIENT_READS, &name.value)
        }
        [Token::Backslash, _] => true,
        [_, word] => keyword(word, &["DUMPFILE", "OUTFILE"]).is_some(),
        _ => false,
    })
}

/// Reads the change that some tokens begin with. `is_clause` says that it may be part of an `ALTER`.
fn change(tokens: &[Token], is_clause: bool) -> Option<Statement> {
    use SqlEffect::{Loss, Unlisted, Write};

    let (first, rest) = tokens.split_first()?;
    let verb = keyword(first, &CHANGES).or_else(|| keyword(first, &LEADING_CHANGES))?;
    let has_word =
        |words: &[&'static str]| rest.iter().any(|token| keyword(token, words).is_some());
    let is_next = |words: &[&'static str]| {
        rest.first()
            .is_some_and(|token| keyword(token, words).is_some())
    };

    let is_filler = |token: &&Token| keyword(token, &FILLERS).is_some();
    let object = rest
        .iter()
        .find(|token| !is_filler(token))
        .and_then(|token| keyword(token, &OBJECTS));
    let has_data =
        object.is_some_and(|object| OBJECTS.split_at(OBJECTS_WITH_DATA).0.contains(&object));

    let effect = match (verb, object) {
        ("DELETE", _) if rest.len() == 1 || has_word(&["FROM", "WHERE"]) => extent(rest),
        ("UPDATE", _) if has_word(&["SET"]) => extent(rest),
        ("INSERT", _) if is_next(&["OVERWRITE"]) => Loss,
        ("INSERT", _) => Write,
        ("REPLACE", _) if has_word(&["VALUES"]) => Write,
        ("TRUNCATE", _) => Loss,
        ("DROP", _) if has_data || is_next(&["OWNED"]) => Loss,
        ("DROP", None)
            if is_clause
                && !is_next(&[
                    "CHECK",
                    "CONSTRAINT",
                    "DEFAULT",
                    "FOREIGN",
                    "KEY",
                    "NOT",
                    "PRIMARY",
                ]) =>
        {
            Loss
        }
        ("CREATE", Some("FUNCTION" | "POLICY" | "TRIGGER")) => Unlisted,
        ("CREATE", Some(_)) if !is_next(&["OR"]) => Write,
        ("CREATE", None) if is_next(&["TEMP", "TEMPORARY", "TYPE"]) => Write,
        ("ALTER", Some("TABLE")) if only_adds(rest) => Write,
        ("COPY", _) if has_word(&["STDOUT"]) => SqlEffect::Read,
        _ => Unlisted,
    };

    // Elsewhere the next word may be a user, or part of a text that another dialect quotes.
    let is_definition = ["ALTER", "CREATE", "DROP"].contains(&verb);
    let names_table = if is_definition {
        object.is_some()
    } else {
        is_next(&["FROM", "INTO"]) || (effect != Unlisted && !is_clause)
    };
    let name = rest
        .iter()
        .skip_while(|token| is_filler(token) || keyword(token, &OBJECTS).is_some());
    Some(Statement {
        verb: object
            .filter(|_| is_definition)
            .map_or_else(|| verb.to_owned(), |object| format!("{verb} {object}")),
        table: table(name).filter(|_| names_table),
        effect,
    })
}

/// Returns whether each clause of an `ALTER TABLE` adds something.
fn only_adds(tokens: &[Token]) -> bool {
    let adds = |clause: &[&Token]| {
        clause
            .iter()
            .any(|token| keyword(token, &["ADD"]).is_some())
    };
    outermost(tokens)
        .split(|token| **token == Token::Comma)
        .all(adds)
}

/// Judges how many rows a `DELETE` or an `UPDATE` may change: few, if every alternative of its
/// condition names a key.
fn extent(tokens: &[Token]) -> SqlEffect {
    let mut top = outermost(tokens);

    // A query that follows without a semicolon has a condition of its own.
    let is_query = |pair: &[&Token]| matches!(pair, [before, word] if **before != Token::LParen && keyword(word, &["SELECT"]).is_some());
    if let Some(end) = top.windows(2).position(is_query) {
        top.truncate(end + 1);
    }

    let Some(start) = top
        .iter()
        .position(|token| keyword(token, &["WHERE"]).is_some())
    else {
        return SqlEffect::Loss;
    };

    let is_key = |token: &Token| {
        let Token::Word(column) = token else {
            return false;
        };
        let last = column.value.rsplit('_').next().unwrap_or("");
        KEYS.iter().any(|key| key.eq_ignore_ascii_case(last)) || last.ends_with("Id")
    };
    let is_value = |token: &Token| !matches!(token, Token::Word(_) | Token::LParen);
    let selects_key = |alternative: &[&Token]| {
        alternative.windows(4).any(|window| match window {
            [before, ..] if keyword(before, &["NOT"]).is_some() => false,
            [_, column, Token::Eq, value] => is_key(column) && is_value(value),
            [column, operator, Token::LParen, value] => {
                is_key(column) && keyword(operator, &["IN"]).is_some() && is_value(value)
            }
            _ => false,
        })
    };

    // `OR` itself stays in front of each alternative, as `WHERE` does of the first.
    let (_, condition) = top.split_at(start);
    let mut alternatives = condition.chunk_by(|_, next| keyword(next, &["OR"]).is_none());
    if alternatives.all(selects_key) {
        SqlEffect::Write
    } else {
        SqlEffect::MassChange
    }
}

/// Returns the tokens up to the parenthesis that closes around them. Of each pair inside, only the
/// opening one and the first token in it remain.
fn outermost(tokens: &[Token]) -> Vec<&Token> {
    let mut top = Vec::new();
    let mut depth = 0_usize;
    let mut is_first_inside = false;

    for token in tokens {
        if depth == 0 && *token == Token::RParen {
            break;
        }
        if depth == 0 || is_first_inside {
            top.push(token);
        }

        is_first_inside = depth == 0 && *token == Token::LParen;
        match token {
            Token::LParen => depth += 1,
            Token::RParen => depth -= 1,
            _ => (),
        }
    }
    top
}

/// Reads a name such as `public.orders`. Anything but plain identifiers is left out.
fn table<'t>(tokens: impl Iterator<Item = &'t Token>) -> Option<String> {
    let mut parts = Vec::new();
    for (position, token) in tokens.take(5).enumerate() {
        match token {
            Token::Word(word) if position % 2 == 0 => parts.push(word.value.as_str()),
            Token::Period if position % 2 == 1 => (),
            _ => break,
        }
    }

    let is_plain = |part: &&str| {
        part.chars()
            .all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    };
    (!parts.is_empty() && parts.iter().all(is_plain)).then(|| parts.join("."))
}

/// Returns which of some keywords a token is.
fn keyword(token: &Token, keywords: &[&'static str]) -> Option<&'static str> {
    let Token::Word(word) = token else {
        return None;
    };
    let mut keywords = keywords.iter().copied();
    keywords.find(|keyword| word.quote_style.is_none() && keyword.eq_ignore_ascii_case(&word.value))
}

#[cfg(test)]
mod tests {
    use super::{SqlEffect::*, *};

    #[test]
    fn statements_have_a_verb_a_table_and_an_effect() {
        let cases = [
            ("select a from (select 1) b", "SELECT", "", Read),
            (
                "SELECT extract(day FROM born) FROM shop.people",
                "SELECT",
                "shop.people",
                Read,
            ),
            (
                "SELECT 'DROP TABLE a' FROM b FOR UPDATE",
                "SELECT",
                "b",
                Read,
            ),
            ("EXPLAIN DELETE FROM a", "EXPLAIN", "a", Read),
            ("EXPLAIN ANALYZE DELETE FROM a", "DELETE", "a", Loss),
            (
                "WITH gone AS (DELETE FROM a RETURNING id) SELECT 1 WHERE id = 1",
                "DELETE",
                "a",
                Loss,
            ),
            (
                "/* why */ drop table if exists \"Orders\"",
                "DROP TABLE",
                "Orders",
                Loss,
            ),
            ("DROP INDEX a", "DROP INDEX", "a", Unlisted),
            ("TRUNCATE TABLE `a`", "TRUNCATE", "a", Loss),
            ("INSERT INTO a VALUES ('x')", "INSERT", "a", Write),
            ("CREATE USER dana PASSWORD 'x'", "CREATE", "", Unlisted),
            (
                "UPDATE a SET b = (SELECT c FROM d WHERE id = 1)",
                "UPDATE",
                "a",
                Loss,
            ),
            ("UPDATE a SET b = 1 WHERE id = 7", "UPDATE", "a", Write),
            (
                "DELETE FROM a WHERE a.order_id IN (1, 2) OR email = 'x'",
                "DELETE",
                "a",
                Write,
            ),
            ("DELETE FROM a WHERE id > 0", "DELETE", "a", MassChange),
            ("DELETE FROM a WHERE id = id", "DELETE", "a", MassChange),
            ("DELETE FROM a WHERE NOT id = 7", "DELETE", "a", MassChange),
            (
                "DELETE FROM a WHERE id = 7 OR 1 = 1",
                "DELETE",
                "a",
                MassChange,
            ),
            (
                "DELETE FROM a WHERE id IN (SELECT id FROM b)",
                "DELETE",
                "a",
                MassChange,
            ),
            (
                "DELETE FROM a WHERE status = 'open'",
                "DELETE",
                "a",
                MassChange,
            ),
        ];
        for (text, verb, table, effect) in cases {
            let expected = Statement {
                verb: verb.to_owned(),
                table: Some(table.to_owned()).filter(|table| !table.is_empty()),
                effect,
            };
            assert_eq!(read(text).unwrap(), [expected], "{text}");
        }
    }

    #[test]
    fn graver_dialect_counts() {
        for text in [
            r"SELECT '\'; DROP TABLE a; -- '",
            r"SELECT '\''; DROP TABLE a; -- '",
        ] {
            assert_eq!(read(text).unwrap().last().unwrap().effect, Loss, "{text}");
        }
    }
}
