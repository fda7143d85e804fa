//! The end of a part: what was checked, what the file proves to the letter, and what it does not prove.

use super::text::safe;
use crate::report::{CheckName, Report};

/// Returns the appendix about a verified file.
pub(super) fn appendix(of: &Report) -> String {
    let fact = |name: &str, value: &str| format!("<tr><th>{}</th><td>{}</td></tr>", safe(name), safe(value));
    let facts: String = of.facts.iter().map(|it| fact(it.name, &it.value)).collect();
    let check = |outcome: &str, name: CheckName, detail: &str| {
        format!("<tr><td>{outcome}</td><td>{}</td><td class=\"t\">{}</td><td>{}</td></tr>", claim(name), name.as_str(), safe(detail))
    };
    let checks: String = of.checks.iter().map(|it| check(it.outcome.as_str(), it.name, &it.detail)).collect();
    let open: String = of.not_proven.iter().map(|it| format!("<li>{}</li>", safe(it.sentence()))).collect();
    format!(
        "<h2>Appendix</h2><h3>What is not proven</h3><ul>{open}</ul>\n<h3>What was checked</h3><table><thead><tr><th>Outcome</th><th>What holds</th><th>Check</th><th>Detail</th></tr></thead><tbody>{checks}</tbody></table>\n<h3>Values</h3><table class=\"facts\"><tbody>{facts}</tbody></table>\n"
    )
}

/// Says what holds when a check passes.
pub(super) fn claim(of: CheckName) -> &'static str {
    match of {
        CheckName::Format => "The file is whole, and in a format that this version reads.",
        CheckName::LogSignature => "The ledger signed the checkpoint that the file rests on.",
        CheckName::Quorum => "Enough witnesses signed that checkpoint, too.",
        CheckName::Consistency => "The log is the one of the older checkpoint, only grown.",
        CheckName::Origin => "The file and the checkpoint name the same ledger.",
        CheckName::LogInclusion => "The entry is in the log.",
        CheckName::LastInclusion => "The last entry of the session is in the log.",
        CheckName::Entries => "Every entry is written as the ledger writes it, and names its own place.",
        CheckName::SessionIdentity => "All entries belong to the one session.",
        CheckName::SessionOrder => "No entry of the session is missing in between, and their order is right.",
        CheckName::SessionInclusion => "The entry is in the session.",
        CheckName::SessionRoots => "The entries are those from which the ledger computed the session's hashes.",
        CheckName::RegistrationsInclusion => "The registrations are in the log.",
        CheckName::Genesis => "The ledger began with the log key of the policy.",
        CheckName::CommandSignatures => "Operators who held the role signed every command.",
        CheckName::Statements => "Every event stands in one signed batch.",
        CheckName::BatchSignatures => "The collectors signed their batches.",
        CheckName::BatchInclusion => "Every event is the one that its collector signed.",
        CheckName::CollectorKeys => "Every collector's key was registered when it signed.",
        CheckName::CollectorScope => "Every collector reported only what it was registered for.",
        CheckName::EventSession => "Every event itself names the session.",
        CheckName::Question => "The answer is to the question that was asked.",
        CheckName::PageOrder => "The pages are those of one answer, in their order.",
        CheckName::EntriesInclusion => "Every entry is in the log.",
        CheckName::Commitment => "The log vouches for the lists by which entries are found.",
        CheckName::WindowBounds => "The entries begin and end where the question's times say.",
        CheckName::KeysMap => "The lists are those that the log vouches for.",
        CheckName::KeyRanges => "No part of a list is missing.",
        CheckName::PageEntries => "Every listed entry is here, and no other.",
        CheckName::KeysCarried => "Every entry names what it is listed for.",
        CheckName::Walk => "The answer follows every lead that the question asks for.",
        CheckName::Members => "Every part of the file is the one that its table of contents names.",
        CheckName::Manifest => "The file holds as many entries as it says.",
        CheckName::Facts => "The facts are those on which the ledger decided.",
        CheckName::Payloads => "The contents are those that the events commit to, or were erased by order.",
        CheckName::Logs => "Every log of the window has answered, and every lead from one log into another is followed.",
        CheckName::RowsInclusion => "The log inherited these rows from the log before it.",
    }
}
