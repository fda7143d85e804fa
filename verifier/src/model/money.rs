//! Currencies, and amounts in them.

use std::fmt;

/// The currencies of ISO 4217 whose minor unit is not a hundredth, by their number of decimals.
const DECIMALS: [(u32, &str); 3] = [
    (
        0,
        "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF",
    ),
    (3, "BHD IQD JOD KWD LYD OMR TND"),
    (4, "CLF UYW"),
];

/// A currency code of ISO 4217.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Currency([u8; 3]);

impl Currency {
    /// Reads a code of three capital letters.
    pub fn parse(code: &str) -> Option<Self> {
        let letters: [u8; 3] = code.as_bytes().try_into().ok()?;
        letters
            .iter()
            .all(u8::is_ascii_uppercase)
            .then_some(Self(letters))
    }

    /// Formats an amount of its minor units, as in "9,000.00 EUR".
    pub fn format(self, minor: u64) -> String {
        let code = self.to_string();
        let listed = DECIMALS.iter().find(|(_, codes)| codes.contains(&code));
        let decimals = listed.map_or(2, |(decimals, _)| *decimals);

        let unit = 10_u64.pow(decimals);
        let whole = grouped(minor / unit);
        match decimals as usize {
            0 => format!("{whole} {code}"),
            width => format!("{whole}.{:0width$} {code}", minor % unit),
        }
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.escape_ascii().fmt(out)
    }
}

/// Formats a number with commas between thousands.
pub fn grouped(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1_000), number % 1_000)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_the_decimals_of_their_currency() {
        let format = |code| Currency::parse(code).map(|currency| currency.format(900_005));
        assert_eq!(
            ["EUR", "JPY", "KWD"].map(|code| format(code).unwrap()),
            ["9,000.05 EUR", "900,005 JPY", "900.005 KWD"]
        );
        assert_eq!(
            ["eur", "EURO", "", "€"].map(format),
            [None, None, None, None]
        );
    }
}
