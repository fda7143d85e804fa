//! Reads what SQL statements do, and to which tables.
//!
//! It uses the tokenizer of `sqlparser`, and not its parser: that refuses much of what databases
//! accept, and is not linear in time.

use sqlparser::{
    dialect::{Dialect, MySqlDialect, PostgreSqlDialect},
    tokenizer::{Token, Tokenizer},
};

const READS: [&str; 8] = [
    "DESC", "DESCRIBE", "EXPLAIN", "PRAGMA", "SELECT", "SHOW", "VALUES", "WITH",
];
const CHANGES: [&str; 13] = [
    "ALTER", "CALL", "COPY", "CREATE", "DELETE", "DROP", "GRANT", "INSERT", "MERGE", "REPLACE",
    "REVOKE", "TRUNCATE", "UPDATE",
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
/// The most changes that are read in one statement, which keeps the time linear.
const CHANGES_MAX: usize = 8;

/// What a statement does, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SqlEffect {
    Read,
    Write,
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
        let mut verbs = READS.iter().chain(&CHANGES).chain(&["BEGIN", "DO"]);
        verbs.any(|verb| verb.eq_ignore_ascii_case(word))
    })
}

/// Returns `None` if the text is SQL in no dialect. Dialects disagree on where a string ends, so
/// the graver reading counts.
pub(crate) fn read(text: &str) -> Option<Vec<Statement>> {
    let read_as = |dialect: &dyn Dialect| {
        let mut tokens = Tokenizer::new(dialect, text).tokenize().ok()?;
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
    let Some(first) = tokens.first() else {
        return Vec::new();
    };

    // A change may also be in a common table expression, or follow one.
    let may_begin = |position: usize| match position
        .checked_sub(1)
        .and_then(|before| tokens.get(before))
    {
        None => true,
        Some(before) => {
            keyword(first, &["EXPLAIN", "WITH"]).is_some()
                && (matches!(before, Token::LParen | Token::RParen)
                    || keyword(before, &["ANALYZE"]).is_some())
        }
    };
    let changes: Vec<_> = (0..tokens.len())
        .filter(|position| may_begin(*position))
        .filter_map(|position| change(tokens.get(position..)?))
        .take(CHANGES_MAX)
        .collect();
    if !changes.is_empty() {
        return changes;
    }

    let verb = keyword(first, &READS);
    let top = outermost(tokens);
    let from = top
        .iter()
        .position(|token| keyword(token, &["FROM"]).is_some());
    vec![Statement {
        verb: verb.unwrap_or("").to_owned(),
        table: verb
            .and(from)
            .and_then(|from| table(top.iter().skip(from + 1).copied())),
        effect: if verb.is_some() {
            SqlEffect::Read
        } else {
            SqlEffect::Write
        },
    }]
}

/// Reads the change that some tokens begin with, if they do.
fn change(tokens: &[Token]) -> Option<Statement> {
    let (first, rest) = tokens.split_first()?;
    let verb = keyword(first, &CHANGES).filter(|_| rest.first() != Some(&Token::LParen))?;

    let is_filler = |token: &&Token| keyword(token, &FILLERS).is_some();
    let object = rest
        .iter()
        .find(|token| !is_filler(token))
        .and_then(|token| keyword(token, &OBJECTS));
    let after_object = rest
        .iter()
        .skip_while(|token| is_filler(token) || keyword(token, &OBJECTS).is_some());
    let has_data = object.is_some_and(|object| {
        OBJECTS
            .iter()
            .take(OBJECTS_WITH_DATA)
            .any(|known| *known == object)
    });

    let (name, effect) = match (verb, object) {
        ("DELETE" | "UPDATE", _) => (table(rest.iter().skip_while(is_filler)), extent(rest)),
        ("INSERT" | "MERGE" | "REPLACE", _) => {
            (table(rest.iter().skip_while(is_filler)), SqlEffect::Write)
        }
        ("TRUNCATE", _) => (table(after_object), SqlEffect::Loss),
        ("DROP", Some(_)) if has_data => (table(after_object), SqlEffect::Loss),
        ("ALTER" | "CREATE" | "DROP", Some(_)) => (table(after_object), SqlEffect::Write),
        _ => (None, SqlEffect::Write),
    };
    let object = object.filter(|_| ["ALTER", "CREATE", "DROP"].contains(&verb));
    Some(Statement {
        verb: object.map_or_else(|| verb.to_owned(), |object| format!("{verb} {object}")),
        table: name,
        effect,
    })
}

/// Judges how many rows a `DELETE` or an `UPDATE` may change: few, if every alternative of its
/// condition names a key.
fn extent(tokens: &[Token]) -> SqlEffect {
    let top = outermost(tokens);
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
            ("DROP INDEX a", "DROP INDEX", "a", Write),
            ("TRUNCATE TABLE `a`", "TRUNCATE", "a", Loss),
            ("INSERT INTO a VALUES ('x')", "INSERT", "a", Write),
            ("CREATE USER dana PASSWORD 'x'", "CREATE", "", Write),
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
