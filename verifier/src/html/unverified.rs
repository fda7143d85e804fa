//! The section for a file that is not verified. It shows none of the file's content, which could be
//! forged.

use proofline_proofs::{Integrity, Outcome};

use super::appendix::claim;
use crate::markup::safe;
use crate::report::Report;

/// Renders the section; `name` is the file name that the user gave.
pub(super) fn article(name: &str, report: &Report) -> String {
    let (title, advice) = match report.integrity() {
        Integrity::ProvenWrong => (
            "Verification failed",
            "This file differs from what the ledger committed: content was changed, removed or \
             added. Do not rely on it, but keep it as evidence of the change.",
        ),
        Integrity::Undecided | Integrity::Verified => (
            "This file could not be verified",
            "Do not rely on it yet. It may be damaged, or need another policy file or a newer \
             version of the verifier.",
        ),
    };

    let check = report.decisive_check().map_or_else(String::new, |check| {
        let outcome = match check.outcome {
            Outcome::Failed => "Failed check",
            Outcome::NotChecked | Outcome::Passed => "Could not be checked",
        };
        format!(
            "{outcome}: <strong>{}</strong> <span class=\"note\">({})</span> ",
            claim(check.name),
            check.name.as_str()
        )
    });

    format!(
        "<article class=\"refused\"><h1>{title}</h1><p class=\"note\">{}</p><p><span \
         class=\"verdict bad\">Integrity: {}</span></p><p class=\"lead\">{check}{advice}</p><p \
         class=\"note\">The content of an unverified file is not shown.</p></article>\n",
        safe(name),
        report.integrity().as_str()
    )
}
