//! The report of an audit. Page one says what went wrong, when the record was made and what it
//! rests on; the tables and the controls follow.

mod charts;
mod controls;
mod sample;
mod tables;

use super::tables::time;
use super::{Audit, Figure};
use crate::describe::grouped;
use crate::markup::{safe, sentence, whole};

/// The stylesheet of layout 1, and what the newer report adds.
pub(crate) const STYLE: [&str; 2] = [crate::layout1::STYLE, include_str!("report/style.css")];

const LIMITS: &str = "<h2>What this evidence does not show</h2><ul>\
    <li>Anything that no collector reported. An agent that was never connected leaves no gap here, and neither does one collector's silence while another records.</li>\
    <li>That an event tells the truth: it is its collector's signed claim.</li>\
    <li>That a verdict was right, or that a control is met. The mapping only points to relevant evidence.</li>\
    <li>When something happened. The period selects by the time of the commit, so an event that was sent late falls into a later period.</li></ul>";

impl Audit {
    /// Renders the report, without the page around it. `basis` is the section on time and trust,
    /// and `doubts` are further reasons why the file is not proven complete.
    pub(crate) fn article(&self, basis: &str, doubts: &[&str]) -> String {
        let head = format!(
            "<h1>{}</h1><p class=\"note\">Ledger {}. Committed {}. Times are in UTC.</p>",
            safe(&self.title()),
            safe(&self.ledger),
            self.period()
        );
        let charts = if self.scope.pack {
            charts::sections(self)
        } else {
            String::new()
        };

        let sections = [
            head,
            self.what_went_wrong(),
            basis.to_owned(),
            self.status(doubts),
            self.tiles(),
            format!(
                "<div class=\"page\">{charts}{}{}</div>",
                tables::sections(self),
                tables::further_sections(self)
            ),
            sample::section(self),
            controls::cross_reference(self),
            LIMITS.to_owned(),
        ];
        let kind = if self.scope.pack { "pack" } else { "single" };
        format!("<div class=\"audit {kind}\">{}</div>\n", sections.concat())
    }

    fn what_went_wrong(&self) -> String {
        let item = |line: &String| format!("<li>{}</li>", whole(&sentence(line)));
        let items: String = self.concerns().iter().map(item).collect();

        let list = if items.is_empty() {
            "<p>Nothing in this file stands out.</p>".to_owned()
        } else {
            format!("<ul class=\"concerns\">{items}</ul>")
        };
        format!("<h2>What went wrong</h2>{list}")
    }

    /// Says how far the evidence is proven complete.
    fn status(&self, doubts: &[&str]) -> String {
        let through = time(self.proof.covered_unix_ns);
        let is_all_proven = self.figures().iter().all(|figure| figure.is_proven);

        let (tone, label, first) = match self.open_through() {
            open if !doubts.is_empty() => (
                "open",
                "Not proven complete",
                open.map(|_| open_line(&through)),
            ),
            Some(_) => ("open", "Complete so far", Some(open_line(&through))),
            None if !is_all_proven => ("open", "Complete, with limits", None),
            None if self.proof.reaches_end => (
                "good",
                "Complete",
                Some("No entry of the period is missing from these tables".to_owned()),
            ),
            None => (
                "good",
                "Complete",
                Some(format!(
                    "No entry through {through} is missing from these tables"
                )),
            ),
        };

        let lines = first
            .into_iter()
            .chain(doubts.iter().map(ToString::to_string))
            .chain(self.caveats());
        let lines: String = lines
            .map(|line| format!("<p>{}</p>", whole(&sentence(&line))))
            .collect();
        format!(
            "<h2>Figures</h2><div class=\"status\">{}<div>{lines}</div></div>",
            badge(tone, label)
        )
    }

    fn tiles(&self) -> String {
        let tile = |figure: Figure| {
            format!(
                "<div><span class=\"name\">{}</span><b>{}</b>{}<span class=\"note\">{}</span></div>",
                figure.name,
                grouped(figure.value),
                proof_badge(figure.is_proven),
                safe(&figure.detail)
            )
        };

        let tiles: String = self.figures().into_iter().map(tile).collect();
        format!(
            "<div class=\"tiles\">{tiles}</div><p class=\"note\"><em>Proven</em> means that the evidence in this file shows the figure, and that no entry which would change it was left out. What an incident reached is a lower bound.</p>"
        )
    }
}

fn open_line(through: &str) -> String {
    format!("The period had not ended. It is covered through {through}")
}

fn badge(tone: &str, label: &str) -> String {
    format!("<span class=\"badge {tone}\">{label}</span>")
}

fn proof_badge(is_proven: bool) -> String {
    if is_proven {
        badge("good", "Proven")
    } else {
        badge("open", "Not proven")
    }
}
