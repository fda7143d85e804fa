//! Tables of one line a row, whatever the width.

use std::iter;

use proofline_verifier::escape;

const GAP: &str = "  ";

/// A longer cell moves the rest of its own line, and widens no column.
const PADDED_MAX: usize = 48;

/// Lays rows out under their headings, and cuts nothing, so that every name can be typed back.
pub(crate) fn whole_lines<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    lay_out(
        headings,
        rows,
        |widest| widest.map(|width| width.min(PADDED_MAX)),
        |cell, _| cell.to_owned(),
    )
}

/// Lays rows out under their headings, in lines of at most `width` characters; nothing without
/// rows. Every cell is escaped.
///
/// `shares` say how much of a narrow line each column may take: the smaller the share, the sooner
/// the column is cut.
pub(crate) fn lines<const N: usize>(
    headings: [&str; N],
    shares: [usize; N],
    rows: impl IntoIterator<Item = [String; N]>,
    width: usize,
) -> String {
    let available = width.saturating_sub(GAP.len() * N.saturating_sub(1));
    lay_out(
        headings,
        rows,
        |widest| fitted(widest, shares, available),
        cut,
    )
}

fn lay_out<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
    fit: impl FnOnce([usize; N]) -> [usize; N],
    cut: fn(&str, usize) -> String,
) -> String {
    let cells = rows.into_iter().map(|row| row.map(|cell| escape(&cell)));
    let lines: Vec<[String; N]> = iter::once(headings.map(str::to_owned))
        .chain(cells)
        .collect();
    if lines.len() == 1 {
        return String::new();
    }
    let mut widest = [0; N];
    for line in &lines {
        for (widest, cell) in widest.iter_mut().zip(line) {
            *widest = cell.chars().count().max(*widest);
        }
    }
    let widths = fit(widest);

    let laid_out = lines.iter().map(|line| {
        let cells: Vec<_> = line
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{:<width$}", cut(cell, width)))
            .collect();
        format!("{}\n", cells.join(GAP).trim_end())
    });
    laid_out.collect()
}

/// Narrows the widest columns until all of them fit.
fn fitted<const N: usize>(widest: [usize; N], shares: [usize; N], available: usize) -> [usize; N] {
    let narrowed = |part: usize| {
        let mut widths = widest;
        widths
            .iter_mut()
            .zip(shares)
            .for_each(|(width, share)| *width = (*width).min(part * share));
        widths
    };
    (1..=available)
        .rev()
        .map(narrowed)
        .find(|widths| widths.iter().sum::<usize>() <= available)
        .unwrap_or_else(|| narrowed(1))
}

fn cut(text: &str, width: usize) -> String {
    if text.chars().count() <= width {
        return text.to_owned();
    }
    text.chars()
        .take(width.saturating_sub(1))
        .chain(['…'])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_with_smaller_share_is_cut_first() {
        let rows = || {
            [[
                "an-id-that-somebody-copies".to_owned(),
                "a remark that goes on and on".to_owned(),
            ]]
        };
        assert_eq!(
            lines(["ID", "REMARK"], [8, 1], rows(), 40).lines().nth(1),
            Some("an-id-that-somebody-copies  a remark th…")
        );
        assert!(
            lines(["ID", "REMARK"], [8, 1], rows(), 100).ends_with("on and on\n"),
            "what fits is whole"
        );
        assert_eq!(lines(["ID"], [1], [], 40), "");
    }

    #[test]
    fn text_is_escaped_before_it_is_measured() {
        let shown = lines(["ID"], [1], [["\u{202e}\u{1b}[2J\nx".to_owned()]], 80);
        assert_eq!(shown, "ID\n\\u{202e}\\u{1b}[2J\\nx\n");
    }
}
