//! Reads the annotations of Cedar policies. Nothing is evaluated.

use std::collections::BTreeMap;
use std::mem;
use std::str::Chars;

/// One rule, as it was activated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// Those of its `@asi`.
    pub codes: Vec<String>,
    /// Its `@description`; empty if it has none.
    pub description: String,
    /// The tenant of an exception; `None` for a rule.
    pub tenant: Option<String>,
    /// The group that its `@approver` names, and how many of its people it needs.
    pub quorum: Option<(String, usize)>,
    /// Its text, without comments and without spaces between tokens.
    tokens: String,
}

impl Rule {
    /// Returns whether it would stop calls, but only observes.
    pub fn only_observes(&self) -> bool {
        self.tokens.contains(r#"@mode("observe")"#)
            && !self.tokens.contains(r#"@containment("alert")"#)
    }

    /// Returns the first sentence of its description. The rest tells an agent what to do instead.
    pub fn summary(&self) -> &str {
        self.description.split(". ").next().unwrap_or("")
    }
}

/// Splits Cedar text into its rules, by id.
pub(super) fn parse(text: &str) -> BTreeMap<String, Rule> {
    let mut rules = BTreeMap::new();
    let mut rule = Rule::default();
    let mut id = String::new();

    let mut rest = text.chars();
    while let Some(character) = rest.next() {
        match character {
            '/' if rest.as_str().starts_with('/') => {
                rest.find(|next| matches!(next, '\n' | '\r'));
            }
            '"' => {
                let literal = literal(&mut rest);
                let value = unescape(literal);
                if rule.tokens.ends_with("@id(") {
                    id = value;
                } else if rule.tokens.ends_with("@description(") {
                    rule.description = value;
                } else if rule.tokens.ends_with("@tenant(") {
                    rule.tenant = Some(value);
                } else if rule.tokens.ends_with("@approver(")
                    && !["initiator", "second_person"].contains(&&*value)
                {
                    let (count, group) = value.split_once(" of ").unwrap_or(("1", &value));
                    rule.quorum = Some((group.to_owned(), count.parse().unwrap_or(usize::MAX)));
                } else if rule.tokens.ends_with("@asi(") {
                    let codes = value
                        .split(',')
                        .map(str::trim)
                        .filter(|code| !code.is_empty());
                    rule.codes = codes.map(str::to_owned).collect();
                }
                rule.tokens.extend(["\"", literal, "\""]);
            }
            ';' => drop(rules.insert(mem::take(&mut id), mem::take(&mut rule))),
            space if space.is_whitespace() => (),
            other => rule.tokens.push(other),
        }
    }
    rules
}

/// Reads a string up to its closing quote, and returns it as it is written.
fn literal<'a>(rest: &mut Chars<'a>) -> &'a str {
    let text = rest.as_str();
    let mut length = 0;
    while let Some(character) = rest.next().filter(|next| *next != '"') {
        if character == '\\' {
            rest.next();
        }
        length = text.len() - rest.as_str().len();
    }
    text.split_at(length).0
}

fn unescape(literal: &str) -> String {
    let code_point = |digits: String| {
        u32::from_str_radix(&digits, 16)
            .ok()
            .and_then(char::from_u32)
    };

    let mut value = String::new();
    let mut rest = literal.chars();
    while let Some(character) = rest.next() {
        if character != '\\' {
            value.push(character);
            continue;
        }

        value.extend(match rest.next() {
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            Some('0') => Some('\0'),
            Some('x') => code_point(rest.by_ref().take(2).collect()),
            Some('u') => code_point(
                rest.by_ref()
                    .skip(1)
                    .take_while(|digit| *digit != '}')
                    .collect(),
            ),
            other => other,
        });
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = r#"// @id("commented"); forbid
        @id ( "m\u{ed}ne" ) @asi("ASI02, ASI05") @description("No \"drop\";\tever // really")
        forbid(principal, action, resource) when { context.tool like "@id(\*" };
        @id("plain") forbid(principal, action, resource);"#;

    #[test]
    fn annotations_parse_amid_comments_and_strings() {
        let rules = parse(RULES);
        let read: Vec<_> = rules
            .iter()
            .map(|(id, rule)| format!("{id}|{}|{}", rule.codes.join("+"), rule.description))
            .collect();
        assert_eq!(
            read,
            ["míne|ASI02+ASI05|No \"drop\";\tever // really", "plain||"]
        );
    }

    #[test]
    fn only_a_change_of_tokens_changes_a_rule() {
        assert_eq!(parse(&RULES.replace("        ", "\r\n\t")), parse(RULES));
        assert_ne!(parse(&RULES.replace(r"\*", "*")), parse(RULES));
    }
}
