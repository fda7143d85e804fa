//! CSV as in RFC 4180, safe to open in a spreadsheet or to print in a terminal.

use proofline_text::terminal::escape;

/// Formats one record. Every cell is quoted, control characters are escaped, and a cell that a
/// spreadsheet would run as a formula gets a leading apostrophe.
pub fn csv_record(cells: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    cells
        .into_iter()
        .map(|text| cell(text.as_ref()))
        .collect::<Vec<_>>()
        .join(",")
        + "\r\n"
}

fn cell(text: &str) -> String {
    let is_active = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    let harmless = format!("{}{}", if is_active { "'" } else { "" }, escape(text));
    format!("\"{}\"", harmless.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula_or_ends_its_line() {
        let cells: Vec<_> = [
            "=1+1",
            "+x",
            "-x",
            "@x",
            "\tx",
            "\rx",
            "a\"b",
            "a,b\nc",
            "\u{202e}x",
        ]
        .into_iter()
        .map(cell)
        .collect();
        assert_eq!(
            cells,
            [
                "\"'=1+1\"",
                "\"'+x\"",
                "\"'-x\"",
                "\"'@x\"",
                "\"'\\tx\"",
                "\"'\\rx\"",
                "\"a\"\"b\"",
                "\"a,b\\nc\"",
                "\"\\u{202e}x\""
            ]
        );
    }
}
