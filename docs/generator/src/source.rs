//! Reads doc comments and constants from Rust sources, including private items.

use anyhow::{Context as _, Result, bail};
use syn::{Attribute, BinOp, Expr, ExprLit, Item, ItemConst, Lit, Meta};

use crate::repository::Repository;

pub(crate) fn items(repository: &Repository, path: &str) -> Result<Vec<Item>> {
    Ok(syn::parse_file(repository.text(path)?)
        .with_context(|| format!("cannot parse {path}"))?
        .items)
}

/// A factor that names an earlier constant is replaced by that constant's value.
pub(crate) fn constants(repository: &Repository, path: &str) -> Result<Vec<ItemConst>> {
    let mut constants: Vec<ItemConst> = Vec::new();
    for item in items(repository, path)? {
        let Item::Const(mut constant) = item else {
            continue;
        };
        if let Expr::Binary(product) = &mut *constant.expr
            && let Expr::Path(name) = &*product.right
            && let Some(earlier) = constants.iter().find(|it| name.path.is_ident(&it.ident))
            && let Some(value) = integer(&earlier.expr)
        {
            *product.right = syn::parse_str(&value.to_string())?;
        }
        constants.push(constant);
    }
    Ok(constants)
}

/// Returns the doc comment of the item `name`, which must have one.
pub(crate) fn doc(attributes: &[Attribute], name: &str) -> Result<String> {
    let lines = attributes
        .iter()
        .filter_map(|attribute| match &attribute.meta {
            Meta::NameValue(pair) if pair.path.is_ident("doc") => string(&pair.value),
            _ => None,
        });
    let text = lines
        .map(|line| line.trim().to_owned())
        .collect::<Vec<_>>()
        .join("\n");
    Some(text)
        .filter(|text| !text.is_empty())
        .with_context(|| format!("`{name}` is in the reference, so it needs a doc comment"))
}

pub(crate) fn string(expression: &Expr) -> Option<String> {
    if let Expr::Lit(ExprLit {
        lit: Lit::Str(text),
        ..
    }) = expression
    {
        Some(text.value())
    } else {
        None
    }
}

/// Formats a constant with its unit, which comes from its `Duration` constructor or from its name.
pub(crate) fn value(constant: &ItemConst) -> Result<String> {
    let name = constant.ident.to_string();
    let has_word = |word| name.split('_').any(|part| part == word);
    let evaluate =
        |expression| integer(expression).with_context(|| format!("cannot evaluate `{name}`"));
    if let Expr::Call(call) = &*constant.expr {
        let (Expr::Path(function), Some(argument)) = (&*call.func, call.args.first()) else {
            bail!("cannot evaluate `{name}`")
        };
        return match function
            .path
            .segments
            .last()
            .map(|last| last.ident.to_string())
            .as_deref()
        {
            Some("from_millis") => Ok(scaled(evaluate(argument)?, TIME)),
            Some("from_secs") => Ok(scaled(evaluate(argument)? * 1_000, TIME)),
            _ => bail!("cannot evaluate `{name}`"),
        };
    }
    let number = evaluate(&constant.expr)?;
    Ok(if has_word("BYTES") {
        scaled(number, SIZE)
    } else if has_word("NS") {
        scaled(number / 1_000_000, TIME)
    } else if has_word("S") {
        scaled(number * 1_000, TIME)
    } else {
        scaled(
            number,
            &[(
                1,
                if !has_word("DAYS") {
                    ""
                } else if number == 1 {
                    " day"
                } else {
                    " days"
                },
            )],
        )
    })
}

const SIZE: &[(u64, &str)] = &[
    (1 << 30, " GiB"),
    (1 << 20, " MiB"),
    (1 << 10, " KiB"),
    (1, " bytes"),
];
const TIME: &[(u64, &str)] = &[
    (3_600_000, " h"),
    (60_000, " min"),
    (1_000, " s"),
    (1, " ms"),
];

/// Formats a number in the largest unit that divides it, with thousands separators.
fn scaled(number: u64, units: &[(u64, &str)]) -> String {
    let (factor, unit) = units
        .iter()
        .copied()
        .find(|(factor, _)| number.is_multiple_of(*factor))
        .unwrap_or((1, ""));
    let digits = (number / factor).to_string();
    let groups: Vec<_> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(String::from_utf8_lossy)
        .collect();
    format!("{}{unit}", groups.join(","))
}

fn integer(expression: &Expr) -> Option<u64> {
    match expression {
        Expr::Lit(ExprLit {
            lit: Lit::Int(number),
            ..
        }) => number.base10_parse().ok(),
        Expr::Binary(binary) => match (integer(&binary.left)?, &binary.op, integer(&binary.right)?)
        {
            (left, BinOp::Mul(_), right) => left.checked_mul(right),
            (left, BinOp::Shl(_), right) => left.checked_shl(right.try_into().ok()?),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    fn formatted(constant: &str) -> Result<String> {
        value(&syn::parse_str(&format!("const {constant};")).unwrap())
    }

    #[test]
    fn constant_is_shown_with_its_unit() {
        for (constant, expected) in [
            ("A_BYTES_MAX: usize = 4 << 20", "4 MiB"),
            ("A_BYTES_MAX: usize = 60_000", "60,000 bytes"),
            ("A_MAX: u64 = 1_024 * 1_024", "1,048,576"),
            ("A_NS: u64 = 24 * 3_600 * 1_000_000_000", "24 h"),
            ("A_S: u64 = 90", "90 s"),
            ("A: Duration = Duration::from_secs(900)", "15 min"),
        ] {
            assert_eq!(formatted(constant).unwrap(), expected);
        }
    }

    #[test]
    fn unknown_expression_is_an_error() {
        assert_error(formatted("A_MAX: u64 = OTHER * 2"), "cannot evaluate");
    }
}
