//! The appendix of a file's section: the checks, the proven values, and what is not proven.

use proofline_proofs::CheckName;

use crate::markup::safe;
use crate::report::Report;

/// Returns the appendix about a verified file.
pub(super) fn appendix(report: &Report) -> String {
    let fact = |name: &str, value: &str| {
        format!("<tr><th>{}</th><td>{}</td></tr>", safe(name), safe(value))
    };
    let facts: String = report
        .facts
        .iter()
        .map(|proven| fact(proven.name, &proven.value))
        .collect();

    let check = |outcome: &str, name: CheckName, detail: &str| {
        format!(
            "<tr><td>{outcome}</td><td>{}</td><td class=\"t\">{}</td><td>{}</td></tr>",
            claim(name),
            name.as_str(),
            safe(detail)
        )
    };
    let checks: String = report
        .checks
        .iter()
        .map(|result| check(result.outcome.as_str(), result.name, &result.detail))
        .collect();

    let open: String = report
        .not_proven
        .iter()
        .map(|claim| format!("<li>{}</li>", safe(claim.sentence())))
        .collect();

    format!(
        "<h2>Appendix</h2><h3>Not \
         proven</h3><ul>{open}</ul>\n<h3>Checks</h3><table><thead><tr><th>Result</th><th>Assertion</th><th>Check</th><th>Detail</th></tr></thead><tbody>{checks}</tbody></table>\n<h3>Evidence \
         details</h3><table class=\"facts\"><tbody>{facts}</tbody></table>\n"
    )
}

/// Returns the statement that a passed check establishes.
pub(super) fn claim(check: CheckName) -> &'static str {
    match check {
        CheckName::Format => "The file is well-formed and in a supported format.",
        CheckName::LogSignature => "The ledger signed the file's checkpoint.",
        CheckName::Quorum => "The checkpoint has the cosignatures that the policy requires.",
        CheckName::Consistency => {
            "The log is consistent with the saved checkpoint: entries were only appended."
        }
        CheckName::Origin => "The file and the checkpoint name the same ledger.",
        CheckName::LogInclusion => "The entry is in the log.",
        CheckName::LastInclusion => "The last entry of the session is in the log.",
        CheckName::Entries => "Every entry is canonically encoded and has the correct index.",
        CheckName::SessionIdentity => "All entries belong to the same session.",
        CheckName::SessionOrder => "The session's entries are in order, with no gaps.",
        CheckName::SessionInclusion => "The entry is in the session.",
        CheckName::SessionRoots => {
            "The entries match the session hashes that the ledger committed."
        }
        CheckName::RegistrationsInclusion => "The registrations are in the log.",
        CheckName::Genesis => "The log's first entry names the log key in the policy.",
        CheckName::CommandSignatures => {
            "Every command was signed by operators with the required role."
        }
        CheckName::Statements => "Every event belongs to exactly one signed batch.",
        CheckName::BatchSignatures => "The collectors signed their batches.",
        CheckName::BatchInclusion => "Every event matches what its collector signed.",
        CheckName::CollectorKeys => "Every collector's key was registered when it signed.",
        CheckName::CollectorScope => "Every event is within its collector's registered scope.",
        CheckName::EventSession => "Every event itself names the session.",
        CheckName::Question => "The results are for the stated query.",
        CheckName::PageOrder => "All pages belong to one result set and are in order.",
        CheckName::EntriesInclusion => "Every entry is in the log.",
        CheckName::Commitment => "The log commits to the index used for the query.",
        CheckName::WindowBounds => "The entry range matches the query's time range.",
        CheckName::KeysMap => "The index lists match the committed index.",
        CheckName::KeyRanges => "The index lists have no gaps.",
        CheckName::PageEntries => {
            "The file contains every listed entry, and none that does not belong."
        }
        CheckName::KeysCarried => "Every entry contains the key under which it is indexed.",
        CheckName::Walk => "The results follow every lineage link that the query requires.",
        CheckName::Members => "Every part of the file matches the manifest.",
        CheckName::Manifest => "The counts in the manifest, and any tables, match the entries.",
        CheckName::Facts => "The included facts match those used for each decision.",
        CheckName::Payloads => {
            "Included payloads match their commitments, and erased payloads have a signed erasure \
             order."
        }
        CheckName::Logs => {
            "Every log in the range is covered, including lineage links between logs."
        }
        CheckName::RowsInclusion => "The log inherited these rows from its predecessor.",
    }
}
