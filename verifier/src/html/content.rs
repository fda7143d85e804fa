//! The prompts, arguments and results under the rows of the timeline.

use proofline_proofs::{DisclosedPayloads, Disclosure, EntryIndex, LogEntry};
use proofline_proto::content::{ContentKind, DroppedPayload};
use proofline_proto::v1;

use crate::describe::{self, ContentText};
use crate::markup::block;

/// The page shows this much of one payload. The file has all of it.
const LINES_MAX: usize = 60;
const CHARACTERS_MAX: usize = 4_000;

/// An entry's commitment to content.
#[derive(Clone, Debug)]
pub(super) struct ContentRef {
    index: EntryIndex,
    kind: ContentKind,
    commitment: v1::Commitment,
    /// Only the verb and the tool.
    intent: Option<v1::ActionIntent>,
}

impl ContentRef {
    pub(super) fn from_entry(entry: &LogEntry) -> Option<Self> {
        let event = entry.event.as_ref()?;
        let (kind, commitment) = event.payloads.iter().find_map(|commitment| {
            Some((
                ContentKind::from_event(event, commitment)?,
                commitment.clone(),
            ))
        })?;
        let intent = ContentText::intent_of(event).map(|intent| v1::ActionIntent {
            verb: intent.verb,
            tool: intent.tool.clone(),
            ..Default::default()
        });
        Some(Self {
            index: entry.index,
            kind,
            commitment,
            intent,
        })
    }

    pub(super) fn is_in(&self, payloads: &DisclosedPayloads<'_>) -> bool {
        matches!(
            payloads.get(self.index, &self.commitment),
            Disclosure::Content(_)
        )
    }

    /// Renders a row of the timeline.
    pub(super) fn html(&self, payloads: &DisclosedPayloads<'_>) -> String {
        let label = match self.kind {
            ContentKind::Prompt => "Prompt",
            ContentKind::Arguments => "Arguments",
            ContentKind::Result => "Result",
        };
        let note = |text: &str| format!("<span class=\"note\">{label}: {text}</span>");
        let cell = match (
            payloads.get(self.index, &self.commitment),
            DroppedPayload::from_commitment(&self.commitment),
        ) {
            (Disclosure::Content(stored), _) => text(
                label,
                &ContentText::new(self.kind, self.intent.as_ref(), &stored),
            ),
            (Disclosure::ErasedBy(by), _) => note(&format!("erased by entry {by}")),
            (Disclosure::Absent, Some(dropped)) => note(&describe::dropped(dropped)),
            (Disclosure::Absent, None) => {
                note("not in this file: never stored, or expired before the export")
            }
        };
        format!("<tr class=\"content\"><td></td><td colspan=\"5\">{cell}</td></tr>")
    }
}

fn text(label: &str, content: &ContentText) -> String {
    let (shown, left_out) = content.excerpt(LINES_MAX, CHARACTERS_MAX);
    let label = if content.is_command { "Command" } else { label };
    let caveats: String = content
        .caveats()
        .iter()
        .map(|caveat| format!(" <span class=\"wait\">({caveat})</span>"))
        .collect();
    let others = content.other_arguments.as_deref().map(|json| {
        format!(
            "<span class=\"note\">Other arguments: {}</span> ",
            crate::markup::safe(json)
        )
    });
    let more = (left_out > 0).then(|| {
        format!("<span class=\"note\">{left_out} more characters are in the file.</span>")
    });
    format!(
        "<span class=\"note\">{label}</span>{caveats}<pre>{}</pre>{}{}",
        block(shown),
        others.unwrap_or_default(),
        more.unwrap_or_default()
    )
}
