//! The report of an audit: a summary, a section for each control, and the tables. It is one
//! printable page without scripts.

mod controls;
mod overview;
mod parts;
mod tables;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};

use self::parts::{badge, sentence};
use super::contents::Audit;
use super::escape::{safe, whole};
use super::table::time;

pub(crate) const STYLE: &str = include_str!("report/style.css");
/// The name of the report in a file.
pub(crate) const REPORT_NAME: &str = "report.html";

const LIMITS: &str = "<h2>What this evidence does not show</h2><ul>\
    <li>Anything that no collector reported. A connector that stopped without a word, and an agent that was never connected, leave no gap here.</li>\
    <li>That an event tells the truth: it is its collector's signed claim.</li>\
    <li>That a verdict was right, or that a control is met. The mapping only points to relevant evidence.</li>\
    <li>When something happened. The period selects by the time of the commit, so an event that was sent late falls into a later period.</li></ul>";

impl Audit {
    /// Returns the name and the content of each table and of the report, as they are in the file.
    pub(crate) fn members(&self) -> impl Iterator<Item = (String, String)> {
        let note = "<p class=\"audit origin\">Anybody can edit this page. To check it and its tables, give the original zip file to \
            <code>proofline-verify</code> or to the page <code>proofline-verify.html</code>.</p>\n";
        let report = std::iter::once_with(move || {
            (
                REPORT_NAME.to_owned(),
                page(&self.title(), &format!("{note}{}", self.article())),
            )
        });
        self.all_tables()
            .map(|table| (table.path(), table.csv()))
            .chain(report)
    }

    /// Renders the report, without the page around it.
    pub(crate) fn article(&self) -> String {
        let head = format!(
            "<h1>{}</h1><p class=\"note\">Ledger {}. Committed {}. Times are in UTC.</p>",
            safe(&self.title()),
            safe(&self.ledger),
            self.period()
        );
        let summary = if self.scope.pack {
            overview::summary(self)
        } else {
            overview::tiles(self)
        };
        let sections = [
            head,
            self.status(),
            summary,
            controls::sections(self),
            tables::sections(self),
            LIMITS.to_owned(),
        ];
        format!(
            "<div class=\"audit {}\">{}</div>\n",
            if self.scope.pack { "pack" } else { "single" },
            sections.concat()
        )
    }

    /// Says how far the evidence is proven complete.
    fn status(&self) -> String {
        let (unproven, open) = (self.unproven(), self.open_through());
        let through = time(self.proof.covered_unix_ns);
        let mut lines = match (unproven.is_empty(), open) {
            (true, None) if self.proof.reaches_end => {
                vec!["No entry of the period is missing from these tables".to_owned()]
            }
            (true, None) => vec![format!(
                "No entry through {through} is missing from these tables"
            )],
            (_, Some(_)) => vec![format!(
                "The period had not ended. It is covered through {through}"
            )],
            (false, None) => Vec::new(),
        };
        let (tone, label) = match (unproven.is_empty(), open) {
            (true, None) => ("good", "Complete"),
            (true, Some(_)) => ("open", "Complete so far"),
            (false, _) => ("open", "Not proven complete"),
        };
        lines.extend(unproven.into_iter().chain(self.caveats()));
        let lines: String = lines
            .iter()
            .map(|line| format!("<p>{}</p>", whole(&sentence(line))))
            .collect();
        format!(
            "<div class=\"status\">{}<div>{lines}</div></div>",
            badge(tone, label)
        )
    }
}

/// Wraps the report in a page that allows nothing but its own style.
fn page(title: &str, body: &str) -> String {
    let title = safe(title);
    let style_hash = STANDARD.encode(Sha256::digest(STYLE));
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n<meta http-equiv=\"Content-Security-Policy\" \
         content=\"default-src 'none'; style-src 'sha256-{style_hash}'; base-uri 'none'; form-action 'none'\">\n\
         <meta name=\"viewport\" content=\"width=device-width\"><title>{title}</title>\n\
         <style>{STYLE}</style></head><body>\n{body}</body></html>\n"
    )
}
