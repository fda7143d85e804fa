//! Prompts, commands and results, in order.
//!
//! Every line of content starts with a gutter, so that it cannot pass for a line of this program's.

use std::collections::{BTreeMap, BTreeSet};

use proofline_proto::v1::event::Body;
use proofline_verifier::model::{
    call,
    fold::{Call, Calls, Report},
};
use proofline_verifier::{
    LogEntry,
    describe::{self as words, ContentText},
    escape, escape_json,
};
use proofline_views::{
    content::{Content, ContentList},
    entry::DecodedEntry,
};

/// How much of each text is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Length {
    Excerpt,
    Whole,
}

/// Lists a session's prompts and calls, each call with its outcome. Empty without content.
pub(crate) fn transcript(entries: &[LogEntry], content: &ContentList) -> String {
    if content.0.iter().all(Content::was_never_stored) {
        return if content.is_empty() {
            String::new()
        } else {
            "\nno prompts, arguments or results are stored for this session\n".to_owned()
        };
    }

    // A later report of a call that has no arguments of its own only adds its outcome to the first.
    let calls = Calls::from_iter(entries);
    let shown_with = |report: &Report| {
        let has_first = calls.attempt_of(report.index).and_then(Call::first_report);
        let first = has_first.filter(|_| content.get(report.index).is_none());
        first.unwrap_or(report).index
    };
    let report_of = |entry: &LogEntry| {
        let attempt = calls.attempt_of(entry.index.0)?;
        let own = attempt.reports.iter().find(|it| it.index == entry.index.0);
        own.or_else(|| attempt.report_of(entry.index.0))
            .map(shown_with)
    };

    let mut outcomes = BTreeMap::<_, Vec<&LogEntry>>::new();
    for entry in entries.iter().filter(|it| call::outcome(it).is_some()) {
        outcomes.entry(report_of(entry)).or_default().push(entry);
    }

    let block = |index: u64| {
        content
            .get(index)
            .map(|content| content_block(content, Length::Excerpt))
            .unwrap_or_default()
    };
    let outcome = |entry: &LogEntry| {
        format!(
            "  entry {}: {}\n{}",
            entry.index,
            escape(&DecodedEntry::from_entry(entry).action()),
            block(entry.index.0)
        )
    };

    let mut text = "\nTRANSCRIPT (the log records that you read it)\n".to_owned();
    let mut shown = BTreeSet::new();
    let mut last_prompt = None;
    for entry in entries {
        let Some(event) = &entry.event else {
            continue;
        };
        let index = entry.index.0;
        let own = content.get(index);

        // A prompt comes before its first call, even if it entered the log later, or belongs to the
        // parent session.
        let prompt = own
            .and_then(|own| {
                if own.is_prompt() {
                    Some(own.index)
                } else {
                    own.prompt_index
                }
            })
            .map(|index| index.0);
        if let Some(new) = prompt.filter(|prompt| shown.insert(*prompt)) {
            let is_inherited = entries
                .binary_search_by_key(&new, |candidate| candidate.index.0)
                .is_err();
            let origin = if is_inherited {
                ", in the parent session"
            } else {
                ""
            };
            text += &format!("\nentry {new}{}\n{}", origin, block(new));
            last_prompt = prompt;
        }

        match &event.body {
            Some(Body::ActionIntent(_)) if report_of(entry) == Some(index) => {
                let cause = match prompt {
                    Some(prompt_index) if prompt != last_prompt => {
                        format!(" (for the prompt in entry {prompt_index})")
                    }
                    _ => String::new(),
                };
                let described = DecodedEntry::from_entry(entry);
                let title = format!(
                    "entry {index}: {}  {}{cause}",
                    described.action(),
                    described.decision()
                );
                text += &format!("\n{}\n{}", escape(title.trim_end()), block(index));
                text.extend(
                    outcomes
                        .remove(&Some(index))
                        .into_iter()
                        .flatten()
                        .map(outcome),
                );
            }
            // An outcome whose intent is not in this session.
            Some(Body::ActionOutcome(_))
                if report_of(entry).is_none() && content.get(index).is_some() =>
            {
                text += &format!("\n{}", outcome(entry));
            }
            _ => {}
        }
    }
    text
}

/// Formats content under its label, or says why there is none.
pub(crate) fn content_block(content: &Content, length: Length) -> String {
    match &content.shown {
        Ok(text) => text_block(content.label(), text, length),
        Err(why) => format!("  {}: {}\n", content.kind, escape(why)),
    }
}

pub(crate) fn text_block(label: &str, content: &ContentText, length: Length) -> String {
    let (shown, left_out) = match (length, label) {
        (Length::Whole, _) => content.excerpt(usize::MAX, usize::MAX),
        (Length::Excerpt, "result") => content.excerpt(8, 800),
        (Length::Excerpt, _) => content.excerpt(40, 4_000),
    };

    let caveats: String = content
        .caveats()
        .iter()
        .map(|caveat| format!(" ({caveat})"))
        .collect();
    let mut block = format!(
        "  {label}{caveats}:{}\n",
        if shown.is_empty() { " empty" } else { "" }
    );

    block.extend(
        shown
            .split_terminator('\n')
            .map(|line| format!("  │ {}\n", escape_json(&line.replace('\t', "    ")))),
    );
    if left_out > 0 {
        block += &format!(
            "  … {} more characters; `proofline review action` shows all\n",
            words::grouped(left_out as u64)
        );
    }
    block.extend(
        content
            .other_arguments
            .iter()
            .map(|json| format!("  other arguments: {}\n", escape_json(json))),
    );
    block
}

#[cfg(test)]
mod tests {
    use proofline_proto::content::ContentKind;

    use super::*;

    #[test]
    fn content_is_escaped_and_stays_in_gutter() {
        let hostile = ContentText::new(
            ContentKind::Prompt,
            None,
            "C:\\Users\r\u{1b}[2J\nentry 7: ls  ALLOW\u{202e}".as_bytes(),
        );
        let block = text_block("prompt", &hostile, Length::Whole);
        assert_eq!(
            block,
            "  prompt:\n  │ C:\\Users\\u000d\\u001b[2J\n  │ entry 7: ls  ALLOW\\u202e\n"
        );
    }
}
