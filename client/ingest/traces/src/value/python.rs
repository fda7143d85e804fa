//! Python's notation of its own values, which some instrumentations write where JSON is expected:
//! `{'amount': 5, 'to': None}`.

use std::{iter::Peekable, str::Chars};

use serde_json::{Map, Value};

const DEPTH_MAX: usize = 64;

/// Reads a dictionary, list or tuple of plain values. Anything else is none: objects print
/// themselves as they like.
pub(super) fn literal(text: &str) -> Option<Value> {
    let text = text.trim();
    if !text.starts_with(['{', '[', '(']) {
        return None;
    }
    let mut reader = LiteralParser {
        rest: text.chars().peekable(),
    };
    let value = reader.value(0)?;
    reader.skip_space();
    reader.rest.next().is_none().then_some(value)
}

struct LiteralParser<'a> {
    rest: Peekable<Chars<'a>>,
}

impl LiteralParser<'_> {
    fn skip_space(&mut self) {
        while self
            .rest
            .next_if(|character| character.is_whitespace())
            .is_some()
        {}
    }

    fn take(&mut self, expected: char) -> bool {
        self.skip_space();
        self.rest.next_if_eq(&expected).is_some()
    }

    fn value(&mut self, depth: usize) -> Option<Value> {
        self.skip_space();
        if depth > DEPTH_MAX {
            return None;
        }
        match *self.rest.peek()? {
            '{' => self.dictionary(depth),
            '[' => self.list(']', depth),
            '(' => self.list(')', depth),
            '\'' | '"' => self.text().map(Value::String),
            _ => self.word(),
        }
    }

    fn dictionary(&mut self, depth: usize) -> Option<Value> {
        self.rest.next();
        let mut members = Map::new();
        while !self.take('}') {
            let name = match self.value(depth + 1)? {
                Value::String(name) => name,
                Value::Number(name) => name.to_string(),
                _ => return None,
            };
            if !self.take(':') {
                return None;
            }
            let value = self.value(depth + 1)?;
            members.insert(name, value);
            if !self.take(',') && self.rest.peek() != Some(&'}') {
                return None;
            }
        }
        Some(Value::Object(members))
    }

    fn list(&mut self, end: char, depth: usize) -> Option<Value> {
        self.rest.next();
        let mut items = Vec::new();
        while !self.take(end) {
            items.push(self.value(depth + 1)?);
            if !self.take(',') && self.rest.peek() != Some(&end) {
                return None;
            }
        }
        Some(Value::Array(items))
    }

    fn text(&mut self) -> Option<String> {
        let quote = self.rest.next()?;
        let mut text = String::new();
        loop {
            match self.rest.next()? {
                character if character == quote => return Some(text),
                '\\' => text.push(self.escaped()?),
                character => text.push(character),
            }
        }
    }

    fn escaped(&mut self) -> Option<char> {
        Some(match self.rest.next()? {
            'n' => '\n',
            't' => '\t',
            'r' => '\r',
            'x' => self.code(2)?,
            'u' => self.code(4)?,
            'U' => self.code(8)?,
            it @ ('\\' | '\'' | '"') => it,
            _ => return None,
        })
    }

    fn code(&mut self, digits: usize) -> Option<char> {
        let digits: String = self.rest.by_ref().take(digits).collect();
        char::from_u32(u32::from_str_radix(&digits, 16).ok()?)
    }

    fn word(&mut self) -> Option<Value> {
        let mut word = String::new();
        while let Some(character) = self.rest.next_if(|character| {
            character.is_alphanumeric() || matches!(character, '+' | '-' | '.')
        }) {
            word.push(character);
        }
        match word.as_str() {
            "None" => Some(Value::Null),
            "True" => Some(Value::Bool(true)),
            "False" => Some(Value::Bool(false)),
            _ if word.starts_with(char::is_alphabetic) => None,
            _ => proofline_tools::parse_exact(word.as_bytes()).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::literal;

    #[test]
    fn only_plain_values_are_parsed() {
        let text = r#" {'a': 5, "b": [1.5, -2, None], 'c': (True, False), 'd': {'it\'s': 'x\ny\x41'}, 'e': {}, 'f': "l'été"} "#;
        let value = json!({"a": 5, "b": [1.5, -2, null], "c": [true, false], "d": {"it's": "x\nyA"}, "e": {}, "f": "l'été"});
        assert_eq!(literal(text), Some(value));
        for other in [
            "{'a': Decimal('5')}",
            "{'a': 5",
            "{'a' 5}",
            "[1 2]",
            "plain",
            "{'a': 5} and more",
            "",
            "<Tool at 0x7f>",
            "{1}",
        ] {
            assert_eq!(literal(other), None, "{other}");
        }
        assert_eq!(literal(&"[".repeat(100_000)), None);
    }
}
