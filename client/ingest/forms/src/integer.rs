//! Reads whole numbers as protobuf's JSON writes them: `812`, `812.0` or `8.12e2`, also in quotes.

use serde_json::Value as Json;

/// The JSON parser may have rounded a larger number that has a point or an exponent.
const EXACT_FLOAT_LIMIT: f64 = 1e15;

/// Returns `None` for a fraction, and for a number that is out of range or may have been rounded.
pub fn integer<T: TryFrom<i128>>(json: &Json) -> Option<T> {
    let wide = match json {
        Json::String(text) => parse(text)?,
        Json::Number(number) if number.is_f64() => {
            let float = number.as_f64().filter(|it| it.abs() < EXACT_FLOAT_LIMIT)?;
            parse(&float.to_string())?
        }
        Json::Number(number) => number.as_i128()?,
        Json::Null | Json::Bool(_) | Json::Array(_) | Json::Object(_) => return None,
    };
    T::try_from(wide).ok()
}

/// Computes with the digits, so that nothing is rounded.
fn parse(text: &str) -> Option<i128> {
    let (decimal, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, "0"));
    let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole.strip_prefix(['-', '+']).unwrap_or(whole)) || !is_digits(fraction) {
        return None;
    }

    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent: i32 = exponent.parse().ok()?;
    let exponent = exponent.checked_sub(fraction.len().try_into().ok()?)?;

    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    if exponent < 0 {
        (digits % scale == 0).then_some(digits / scale)
    } else {
        digits.checked_mul(scale)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bare_and_quoted<T: TryFrom<i128>>(text: &str) -> [Option<T>; 2] {
        let bare = serde_json::from_str(text).unwrap();
        [integer(&bare), integer(&text.into())]
    }

    #[test]
    fn whole_number_has_many_forms() {
        for text in ["812", "812.0", "812.000", "8.12e2", "8.12E+2", "8120e-1"] {
            assert_eq!(bare_and_quoted(text), [Some(812_u32); 2], "{text}");
        }
        assert_eq!(bare_and_quoted("-8.12e2"), [Some(-812_i32); 2]);
        assert_eq!(bare_and_quoted("-0.0"), [Some(0_u64); 2]);
        assert_eq!(bare_and_quoted("18446744073709551615"), [Some(u64::MAX); 2]);
    }

    #[test]
    fn fraction_or_number_out_of_range_is_refused() {
        for text in [
            "812.5",
            "8.125e2",
            "1e-1",
            "1e-99",
            "-1.0",
            "4294967296.0",
            "1e99",
        ] {
            assert_eq!(bare_and_quoted::<u32>(text), [None; 2], "{text}");
        }
        for text in ["", ".", "1.", ".0", "1e", "1.-0", " 1", "NaN", "0x1"] {
            assert_eq!(integer::<i64>(&text.into()), None, "{text}");
        }
    }

    #[test]
    fn number_is_never_rounded() {
        for exact in [9_007_199_254_740_991, 9_007_199_254_740_993, u64::MAX] {
            assert_eq!(bare_and_quoted(&format!("{exact}.0")), [None, Some(exact)]);
        }
        assert_eq!(bare_and_quoted::<u64>("4503599627370496.5"), [None; 2]);
        assert_eq!(integer::<u64>(&"812.00000000000000001".into()), None);
    }
}
