//! Reads amounts of money as a tool would, in minor units.

use serde_json::Value;

/// Digits beyond this many cannot change an amount that fits.
const DIGITS_MAX: usize = 18;

/// Reads a JSON number, or a text that Python's `float` and JavaScript's `Number` read alike.
/// Fractions of a minor unit are rounded, and what is too large saturates. Returns `None` for
/// anything else, such as `1,200` or `$12`, whose meaning depends on the tool.
pub(crate) fn minor(value: &Value, minor_units: u64) -> Option<i128> {
    let text = match value {
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.trim().to_owned(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => return None,
    };

    let (sign, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, text.strip_prefix('+').unwrap_or(&text)),
    };
    let (decimal, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
    let digits = format!("{whole}{fraction}");
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }

    // Much of the world writes 1200 as `1.200`, and only some currencies have three decimals.
    let is_grouped =
        fraction.len() == 3 && (1..=3).contains(&whole.len()) && !whole.starts_with('0');
    if value.is_string() && is_grouped && minor_units < 1_000 {
        return None;
    }

    // The amount is `units` times ten to `power`. It is computed in integers, because a float would
    // lose digits.
    let significant = digits.trim_start_matches('0');
    let (kept, dropped) = significant.split_at(significant.len().min(DIGITS_MAX));
    let power = i64::from(exponent.parse::<i32>().ok()?) + i64::try_from(dropped.len()).ok()?
        - i64::try_from(fraction.len()).ok()?;
    let units = if kept.is_empty() {
        0
    } else {
        kept.parse::<i128>().ok()? * i128::from(minor_units)
    };

    let scale = u32::try_from(power.unsigned_abs())
        .ok()
        .and_then(|power| 10_i128.checked_pow(power))
        .unwrap_or(i128::MAX);
    let amount = if power >= 0 {
        units.saturating_mul(scale)
    } else {
        units.saturating_add(scale / 2) / scale
    };
    Some(sign * amount.min(i128::from(u64::MAX)))
}

/// Returns the greater of what the positive amounts and the negative ones add up to. They never
/// cancel, because a tool may pay one and refuse the other.
pub(crate) fn total(amounts: impl Iterator<Item = i128>) -> u64 {
    let (mut positive, mut negative) = (0_u128, 0_u128);
    for amount in amounts {
        let sum = if amount < 0 {
            &mut negative
        } else {
            &mut positive
        };
        *sum = sum.saturating_add(amount.unsigned_abs());
    }
    u64::try_from(positive.max(negative)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn number_formats_parse_and_round() {
        let cases = [
            (json!(-6594), -659_400),
            (json!(12.5), 1_250),
            (json!("0.10"), 10),
            (json!(1099.9 * 3.0), 329_970),
            (json!(0.1 + 0.7), 80),
            (json!("1e3"), 100_000),
            (json!(" +5000\n"), 500_000),
            (json!(".5"), 50),
            (json!("5."), 500),
            (json!(1e16), 10_i128.pow(18)),
            (json!("1e-400"), 0),
            (json!("0e999"), 0),
            (json!(1e300), u64::MAX.into()),
            (json!("9".repeat(5_000)), u64::MAX.into()),
            (json!(format!("{}7", "0".repeat(50))), 700),
        ];
        for (value, expected) in cases {
            assert_eq!(minor(&value, 100), Some(expected), "{value}");
        }
    }

    #[test]
    fn amounts_of_opposite_signs_do_not_cancel() {
        for (amounts, expected) in [
            (&[900, -900][..], 900),
            (&[400, -100, 500], 900),
            (&[-400, 100, -500], 900),
            (&[i128::MAX, i128::MAX, i128::MAX, -1], u64::MAX),
            (&[], 0),
        ] {
            assert_eq!(total(amounts.iter().copied()), expected, "{amounts:?}");
        }
    }

    #[test]
    fn ambiguous_amounts_are_unreadable() {
        for text in [
            "1,200.50", "1200,50", "$1200", "1200 EUR", "5_000", "0x10", "", ".", "1e", "--1",
            "NaN", "Infinity", "١٢",
        ] {
            assert_eq!(minor(&json!(text), 100), None, "{text}");
        }
        assert_eq!(
            [json!(null), json!(true), json!({ "value": 1 })].map(|value| minor(&value, 100)),
            [None; 3]
        );
    }
}
