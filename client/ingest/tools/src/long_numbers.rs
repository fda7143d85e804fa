//! Reads JSON so that a number keeps its digits.
//!
//! `serde_json` rounds an integer beyond 64 bits to a float. Two card numbers would then have one
//! digest, and an approval of one would cover the other. Such a number becomes a text instead.

use std::borrow::Cow;

use serde_json::Value;

/// No program needs more digits to write a float.
const FLOAT_DIGITS_MAX: usize = 17;

/// Parses JSON, with each number that would lose digits as a text.
///
/// # Errors
/// If it is not JSON.
pub fn parse_exact(json: &[u8]) -> serde_json::Result<Value> {
    serde_json::from_slice(&quote_long_numbers(json))
}

/// Prepares arguments, which need not be JSON, for redaction. That may write JSON anew, and so round
/// a long number.
pub fn with_exact_numbers(arguments: &[u8]) -> Cow<'_, [u8]> {
    match arguments.trim_ascii_start() {
        [b'{' | b'[', ..] => quote_long_numbers(arguments),
        _ => Cow::Borrowed(arguments),
    }
}

/// Puts quotes around each number in JSON that parsing would round.
pub fn quote_long_numbers(json: &[u8]) -> Cow<'_, [u8]> {
    let mut quoted = Vec::new();
    let mut uncopied = json;

    let mut rest = json;
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest));
        if loses_digits(token) {
            let (before, _) = uncopied.split_at(uncopied.len() - rest.len());
            for part in [before, b"\"", token, b"\""] {
                quoted.extend_from_slice(part);
            }
            uncopied = after;
        }
        rest = after;
    }

    if quoted.is_empty() {
        return Cow::Borrowed(json);
    }
    quoted.extend_from_slice(uncopied);
    Cow::Owned(quoted)
}

/// Returns the length of the string or the number at the start, or else 1.
fn token_length(json: &[u8]) -> usize {
    match json {
        [b'"', inside @ ..] => {
            let mut is_escaped = false;
            let end = inside.iter().position(|byte| {
                let ends = !is_escaped && *byte == b'"';
                is_escaped = !is_escaped && *byte == b'\\';
                ends
            });
            end.map_or(json.len(), |end| end + 2)
        }
        [b'-' | b'0'..=b'9', ..] => json
            .iter()
            .take_while(|byte| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'))
            .count(),
        _ => 1,
    }
}

fn loses_digits(token: &[u8]) -> bool {
    if token.len() <= FLOAT_DIGITS_MAX || token.starts_with(b"\"") {
        return false;
    }
    // What is no number must stay an error.
    let Ok(number) = serde_json::from_slice::<&serde_json::value::RawValue>(token) else {
        return false;
    };

    let number = number.get();
    if !number.contains(['.', 'e', 'E']) {
        return number.parse::<u64>().is_err() && number.parse::<i64>().is_err();
    }
    let mantissa = number.split(['e', 'E']).next().unwrap_or(number);
    let digits = mantissa.replace(['-', '.'], "");
    digits.trim_matches('0').len() > FLOAT_DIGITS_MAX
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_numbers_that_would_be_rounded_become_texts() {
        let json = br#"[18446744073709551615, 18446744073709551616, -9223372036854775808,
            -9223372036854775809, 0.30000000000000004, 1.50000000000000000000, 1e300,
            89490200001234567891.0, "a\" 89490200001234567891 \\", {"a":89490200001234567891}]"#;
        let expected = json!([
            u64::MAX,
            "18446744073709551616",
            i64::MIN,
            "-9223372036854775809",
            0.300_000_000_000_000_04,
            1.5,
            1e300,
            "89490200001234567891.0",
            "a\" 89490200001234567891 \\",
            { "a": "89490200001234567891" },
        ]);
        assert_eq!(parse_exact(json).unwrap(), expected);
    }

    #[test]
    fn malformed_number_stays_an_error() {
        for json in ["089490200001234567891", "89490200001234567891-1"] {
            assert!(parse_exact(json.as_bytes()).unwrap_err().is_syntax());
        }
    }

    proptest! {
        #[test]
        fn integer_of_any_length_keeps_its_digits(digits in "-?[1-9][0-9]{0,400}") {
            let parsed = parse_exact(format!(r#"{{"card": [{digits}]}}"#).as_bytes()).unwrap();
            let written = parsed["card"][0].to_string();
            prop_assert_eq!(written.trim_matches('"'), digits);
        }
    }
}
