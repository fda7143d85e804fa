//! Bar charts as inline SVG. Every bar also has its number as text, so that a print without colours
//! loses nothing.

use super::describe::grouped;
use super::escape::short;

const WIDTH: u64 = 720;
const LABEL_WIDTH: u64 = 210;
/// Room for the number after the longest bar.
const VALUE_WIDTH: u64 = 150;
const ROW_HEIGHT: u64 = 19;
const COLUMN_HEIGHT: u64 = 120;
const LABEL_CHARACTERS: usize = 34;

/// The name of a series, and its CSS class.
pub(crate) type Series = (&'static str, &'static str);

/// One bar: its label, a value for each series, and what to write after it.
pub(crate) struct Bar {
    pub(crate) label: String,
    pub(crate) values: Vec<u64>,
    pub(crate) note: String,
}

impl Bar {
    fn total(&self) -> u64 {
        self.values
            .iter()
            .fold(0, |sum, value| sum.saturating_add(*value))
    }
}

/// Draws stacked horizontal bars.
pub(crate) fn rows(title: &str, series: &[Series], bars: &[Bar]) -> String {
    let (most, mut shapes) = (
        bars.iter().map(Bar::total).max().unwrap_or(0),
        String::new(),
    );
    for (bar, y) in bars.iter().zip((0..).map(|row| row * ROW_HEIGHT)) {
        let mut x = LABEL_WIDTH;
        shapes += &format!(
            "<text x=\"{}\" y=\"{}\" text-anchor=\"end\">{}</text>",
            LABEL_WIDTH - 8,
            y + 13,
            short(&bar.label, LABEL_CHARACTERS)
        );
        for (value, (_, class)) in bar
            .values
            .iter()
            .zip(series)
            .filter(|(value, _)| **value > 0)
        {
            let width = scaled(*value, most, WIDTH - LABEL_WIDTH - VALUE_WIDTH);
            shapes += &format!(
                "<rect class=\"{class}\" x=\"{x}\" y=\"{}\" width=\"{width}\" height=\"13\"/>",
                y + 2
            );
            x += width;
        }
        shapes += &format!(
            "<text x=\"{}\" y=\"{}\">{}{}</text>",
            x + 6,
            y + 13,
            grouped(bar.total()),
            bar.note
        );
    }
    frame(title, series, bars.len() as u64 * ROW_HEIGHT, &shapes)
}

/// Draws stacked columns.
pub(crate) fn columns(title: &str, series: &[Series], bars: &[Bar]) -> String {
    let (most, mut shapes) = (
        bars.iter().map(Bar::total).max().unwrap_or(0),
        String::new(),
    );
    let (step, base) = (WIDTH / (bars.len() as u64).max(1), COLUMN_HEIGHT + 18);
    let (width, labelled_every) = ((step * 2 / 3).min(60), 48_u64.div_ceil(step.max(1)));
    for (bar, number) in bars.iter().zip(0..) {
        let (middle, mut y) = (number * step + step / 2, base);
        for (value, (_, class)) in bar
            .values
            .iter()
            .zip(series)
            .filter(|(value, _)| **value > 0)
        {
            let height = scaled(*value, most, COLUMN_HEIGHT);
            y = y.saturating_sub(height);
            shapes += &format!(
                "<rect class=\"{class}\" x=\"{}\" y=\"{y}\" width=\"{width}\" height=\"{height}\"/>",
                middle - width / 2
            );
        }
        let text = |y: u64, text: &str| {
            format!("<text x=\"{middle}\" y=\"{y}\" text-anchor=\"middle\">{text}</text>")
        };
        shapes.extend((bar.total() > 0).then(|| text(y.saturating_sub(3), &grouped(bar.total()))));
        shapes.extend((number % labelled_every == 0).then(|| text(base + 14, &bar.label)));
    }
    frame(
        title,
        series,
        base + 18,
        &format!("{shapes}<path d=\"M0 {base}H{WIDTH}\"/>"),
    )
}

/// Scales a value to a length. What is not zero stays visible.
fn scaled(value: u64, most: u64, length: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(length) / u128::from(most.max(1)))
        .unwrap_or(length)
        .max(2)
}

fn frame(title: &str, series: &[Series], height: u64, shapes: &str) -> String {
    let legend: String = series
        .iter()
        .map(|(name, class)| format!("<span class=\"key {class}\"></span>{name} "))
        .collect();
    format!(
        "<svg role=\"img\" aria-label=\"{title}\" viewBox=\"0 0 {WIDTH} {height}\">{shapes}</svg><p class=\"legend\">{legend}</p>"
    )
}
