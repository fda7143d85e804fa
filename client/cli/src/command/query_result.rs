//! The text and the exit code of a verified query result.

use std::collections::BTreeSet;

use proofline_proto::v1::Dimension;
use proofline_verifier::{
    AnswerExtent, AnswerSummary, describe::grouped, dimension_name, model::Currency,
};
use proofline_views::{
    describe::entries_in_words,
    lineage::{BlastRadius, Completeness, QueryResult},
};

use crate::{
    exit::Exit,
    output::{facts, table},
};

/// The ids of each kind that the text of a blast radius names.
const NAMED_MAX: usize = 12;

/// Says how far a result reaches.
pub(crate) fn summary(result: &QueryResult) -> String {
    let summary = &result.summary;
    let commitment = summary
        .commitment
        .map(|(index, size)| format!("entry {index}, over {}", entries_in_words(size)));
    let mut rows = vec![
        ("entries", summary.entries.to_string()),
        (
            "window",
            format!(
                "{} to {}, the last excluded",
                summary.question.from, summary.question.to
            ),
        ),
        ("commitment", commitment.unwrap_or_default()),
    ];
    rows.extend(
        result
            .segments
            .iter()
            .map(|segment| ("stretch", segment.to_string())),
    );
    rows.extend(
        result
            .other_issuers
            .iter()
            .map(|person| ("not included", format!("the same subject as {person}"))),
    );
    rows.extend(result.depth_note.clone().map(|note| ("not followed", note)));
    rows.extend(result.losses().map(|lost| ("LOST", lost)));
    rows.push((
        "completeness",
        format!("{}: {}", result.completeness().as_str(), result.detail()),
    ));

    let note = if result.completeness() == Completeness::Complete {
        nothing_found(summary)
    } else {
        ""
    };
    facts(rows) + note
}

pub(crate) fn blast_radius(radius: &BlastRadius) -> String {
    let row = |(dimension, values): (&Dimension, &BTreeSet<String>)| {
        let named: Vec<_> = values.iter().take(NAMED_MAX).cloned().collect();
        let more = if values.len() > named.len() {
            format!(", and {} more", values.len() - named.len())
        } else {
            String::new()
        };
        [
            dimension_name(*dimension).to_owned(),
            values.len().to_string(),
            format!("{}{more}", named.join(", ")),
        ]
    };
    let mut tables = table(["KIND", "REACHED", "WHICH"], radius.reached.iter().map(row));
    if !radius.blocked.is_empty() {
        tables += &format!(
            "\n{}",
            table(["KIND", "BLOCKED", "WHICH"], radius.blocked.iter().map(row))
        );
    }

    let figure = |total: String, despite_block: Option<String>| {
        let intro = if radius.at_least { "at least " } else { "" };
        let part =
            despite_block.map_or_else(String::new, |it| format!(", of which {it} despite a block"));
        format!("{intro}{total}{part}")
    };
    let mut quantities = Vec::new();
    if radius.records.0 > 0 {
        let blocked = Some(radius.records_despite_block.0).filter(|it| *it > 0);
        quantities.push((
            "records",
            figure(grouped(radius.records.0), blocked.map(grouped)),
        ));
    }
    for (code, minor) in &radius.paid {
        let currency = Currency::parse(code);
        let format = |minor: u64| currency.map_or_else(|| grouped(minor), |it| it.format(minor));
        let blocked = radius.paid_despite_block.get(code).map(|it| format(it.0));
        let name = if currency.is_some() {
            "paid"
        } else {
            "minor units paid"
        };
        quantities.push((name, figure(format(minor.0), blocked)));
    }

    let gap = if quantities.is_empty() { "" } else { "\n" };
    format!(
        "{}{gap}{tables}\n{}",
        facts(quantities),
        summary(&radius.summary)
    )
}

/// A result that is not proven complete is undecided.
pub(crate) fn exit_of(completeness: Completeness) -> Exit {
    match completeness {
        Completeness::Complete => Exit::Done,
        Completeness::Incomplete => Exit::Undecided,
    }
}

/// An empty result is valid, but a misspelled key gives one too.
pub(super) fn nothing_found(summary: &AnswerSummary) -> &'static str {
    if summary.entries == 0
        && summary.extent == AnswerExtent::Complete
        && !summary.question.starts.is_empty()
    {
        "proven: no entry of the window matches. Check the spelling and the tenant\n"
    } else {
        ""
    }
}

/// Says what a read of all of a tenant's entries rests on, and returns its exit code.
pub(super) fn basis_of_scan(result: Option<&QueryResult>, unserved_logs: &[u32]) -> (String, Exit) {
    match (
        result,
        proofline_views::calls::unserved_notice(unserved_logs),
    ) {
        (_, Some(notice)) => (format!("INCOMPLETE: {notice}"), Exit::Undecided),
        (Some(result), None) => (
            summary(result).trim_end().to_owned(),
            exit_of(result.completeness()),
        ),
        (None, None) => (
            "NOT PROVEN: one node reported the entries. A reader of all tenants gets a proof"
                .to_owned(),
            Exit::Done,
        ),
    }
}
