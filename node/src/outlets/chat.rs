//! Text for chats: the messages of Slack, and the quoting of what agents wrote.
//!
//! A receiver may post any `text` to a chat, so an agent's words must neither mention anybody nor
//! become a link, in any markup.

use proofline_verifier::escape;
use serde::Serialize;

/// Longest quotation, in characters.
const QUOTATION_CHARACTERS_MAX: usize = 500;
/// The characters that separate the labels of a host name.
const DOTS: [char; 4] = ['.', '\u{3002}', '\u{ff0e}', '\u{ff61}'];

/// A sentence, and the page to act on it.
pub(super) struct ChatMessage {
    /// Whatever an agent wrote in it is [`defanged`].
    pub(super) sentence: String,
    pub(super) link: String,
    pub(super) link_label: &'static str,
}

#[derive(Serialize)]
struct SlackPayload {
    text: String,
    unfurl_links: bool,
    unfurl_media: bool,
}

impl ChatMessage {
    /// Returns the JSON for an incoming webhook of Slack.
    pub(super) fn slack_payload(&self) -> Result<String, String> {
        let literal = |text: &str| {
            escape(text)
                .replace('&', "&amp;")
                .replace('<', "&lt;")
                .replace('>', "&gt;")
        };
        let text = format!(
            "{} <{}|{}>",
            literal(&self.sentence),
            literal(&self.link),
            self.link_label
        );
        serde_json::to_string(&SlackPayload {
            text,
            unfurl_links: false,
            unfurl_media: false,
        })
        .map_err(|error| error.to_string())
    }
}

/// Quotes untrusted text. Addresses are written as in threat reports, `https[:]//evil[.]example`,
/// and the characters of mentions and links become others that look alike.
pub(super) fn defanged(untrusted: &str) -> String {
    let end = untrusted
        .char_indices()
        .nth(QUOTATION_CHARACTERS_MAX)
        .map_or(untrusted.len(), |(end, _)| end);
    let (shown, left_out) = untrusted.split_at(end);
    let shown = escape(shown);

    let mut characters = shown.chars();
    let mut quoted = String::with_capacity(shown.len());
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        match character {
            '<' => quoted.push('‹'),
            '>' => quoted.push('›'),
            '[' => quoted.push('⟦'),
            ']' => quoted.push('⟧'),
            '`' => quoted.push('\''),
            '@' => quoted.push_str("(at)"),
            ':' if rest.starts_with("//") => quoted.push_str("[:]"),
            _ if DOTS.contains(&character) && rest.starts_with(char::is_alphabetic) => {
                quoted.push_str("[.]")
            }
            _ => quoted.push(character),
        }
    }

    if left_out.is_empty() {
        quoted
    } else {
        quoted + "…"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_has_no_mentions_or_links() {
        for (hostile, quoted) in [
            ("<!channel> <@U1> @here", "‹!channel› ‹(at)U1› (at)here"),
            (
                "<https://evil.example|Approve>",
                "‹https[:]//evil[.]example|Approve›",
            ),
            (
                "[Approve](//evil\u{3002}example)",
                "⟦Approve⟧(//evil[.]example)",
            ),
            ("www.evil.example\n```", "www[.]evil[.]example\\n'''"),
            ("refund 1.5 of order 7.", "refund 1.5 of order 7."),
        ] {
            assert_eq!(defanged(hostile), quoted);
        }
        assert_eq!(defanged(&"ü".repeat(501)), "ü".repeat(500) + "…");
    }

    #[test]
    fn slack_gets_one_link_and_no_other_markup() {
        let message = ChatMessage {
            sentence: "a <!here> &lt; b.".to_owned(),
            link: "https://c.example/?a=1&b=2".to_owned(),
            link_label: "Open",
        };
        assert_eq!(
            message.slack_payload().unwrap(),
            r#"{"text":"a &lt;!here&gt; &amp;lt; b. <https://c.example/?a=1&amp;b=2|Open>","unfurl_links":false,"unfurl_media":false}"#
        );
    }
}
