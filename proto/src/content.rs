//! Conventions for prompts, arguments and results, which events commit to as payloads.
//!
//! They use only the existing fields of a [`Commitment`], so a log of any apply version records
//! them.

use crate::v1::{Commitment, Event, event::Body};

/// The payload of an `intent_declared` event that holds the prompt.
pub const PROMPT: &str = "prompt";
/// The payload of an `action_intent` event that holds the call's arguments.
pub const ARGUMENTS: &str = "gen_ai.tool.call.arguments";
/// The payload of an `action_outcome` event that holds the beginning of the call's result.
pub const RESULT: &str = "gen_ai.tool.call.result";

/// The payload of an `action_intent` event that holds its untrusted targets, each with the text
/// that it came from, as JSON.
pub const UNTRUSTED_TARGETS: &str = "untrusted_targets";

/// The `template` of a prompt that no person wrote.
pub const AUTOMATIC_PROMPT: &str = "automatic";

/// The most owners that one commitment names.
pub const OWNERS_MAX: usize = 64;
/// A running relay has destroyed its copy of a payload this long after delivering it, in seconds.
pub const RELAY_COPY_S: u64 = 10 * 60;
/// The same for content that arrived as telemetry, which a relay keeps until the trace is complete.
pub const RELAY_TELEMETRY_COPY_S: u64 = 25 * 3_600;

/// The most payloads in one batch, to a node or between nodes.
pub const PAYLOAD_BATCH_MAX: usize = 256;
/// The most bytes of content in one batch. With its other fields, the message stays below gRPC's
/// usual limit of 4 MiB.
pub const PAYLOAD_BATCH_BYTES_MAX: usize = 3 << 20;
/// The most payloads that one recorded access reads.
pub const PAYLOAD_READ_MAX: usize = 65_536;
/// The random nonce with which a file of payloads in a backup begins.
pub const SEALED_NONCE_BYTES: usize = 12;

const DROPPED: &str = "dropped:";
const OWNERS: &str = "owners:";
const CUT_MARK: &str = "[cut from ";

/// What a payload is to its event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentKind {
    /// What the agent was asked.
    Prompt,
    /// What it passed to a tool.
    Arguments,
    /// What the tool returned.
    Result,
}

impl ContentKind {
    /// Returns the kind of one of an event's payloads, or `None` for any other payload.
    pub fn from_event(event: &Event, commitment: &Commitment) -> Option<Self> {
        match (event.body.as_ref()?, commitment.name.as_str()) {
            (Body::IntentDeclared(_), PROMPT) => Some(Self::Prompt),
            (Body::ActionIntent(_), ARGUMENTS) => Some(Self::Arguments),
            (Body::ActionOutcome(_), RESULT) => Some(Self::Result),
            _ => None,
        }
    }

    /// Returns the name of the payload.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Prompt => PROMPT,
            Self::Arguments => ARGUMENTS,
            Self::Result => RESULT,
        }
    }
}

/// Why a collector dropped a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// Its content queue was full, or the caller's share of it.
    QueueFull,
    /// Its hourly payload quota was used up, or the caller's share of it.
    QuotaExceeded,
    /// It could not be written to the collector's disk, or was lost in a restart.
    DiskError,
    /// An erasure could not reach it: the event has no initiator, or more than [`OWNERS_MAX`]
    /// owners.
    NotErasable,
}

impl DropReason {
    /// Every reason.
    pub const ALL: [Self; 4] = [
        Self::QueueFull,
        Self::QuotaExceeded,
        Self::DiskError,
        Self::NotErasable,
    ];

    /// Returns the name that entries and metrics use.
    pub const fn name(self) -> &'static str {
        match self {
            Self::QueueFull => "queue_full",
            Self::QuotaExceeded => "quota_exceeded",
            Self::DiskError => "disk_error",
            Self::NotErasable => "not_erasable",
        }
    }
}

/// The mark of a payload that its collector dropped: `location` is `dropped:REASON:BYTES`, and
/// `size_bytes` is 0, so it uses no quota.
///
/// The digest is still that of the content. If the call then requires an approval, the collector
/// uploads the arguments after all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DroppedPayload {
    /// Why it was dropped.
    pub reason: DropReason,
    /// The size of the content.
    pub bytes: u64,
}

impl DroppedPayload {
    /// Reads the mark of a commitment.
    pub fn from_commitment(commitment: &Commitment) -> Option<Self> {
        let (reason, bytes) = commitment
            .location
            .strip_prefix(DROPPED)
            .filter(|_| commitment.size_bytes == 0)?
            .split_once(':')?;
        Some(Self {
            reason: DropReason::ALL
                .into_iter()
                .find(|known| known.name() == reason)?,
            bytes: bytes.parse().ok()?,
        })
    }

    /// Marks a commitment as dropped. An earlier mark stays.
    pub fn mark(commitment: &mut Commitment, reason: DropReason) {
        if Self::from_commitment(commitment).is_none() {
            commitment.location = format!(
                "{DROPPED}{}:{}",
                reason.name(),
                std::mem::take(&mut commitment.size_bytes)
            );
        }
    }
}

/// Returns the size of the content that a commitment is to, whether or not it was dropped.
pub fn content_bytes(commitment: &Commitment) -> u64 {
    DroppedPayload::from_commitment(commitment)
        .map_or(commitment.size_bytes, |dropped| dropped.bytes)
}

/// Returns the mark that ends content which was cut.
pub fn cut_mark(original_bytes: u64) -> String {
    format!("{CUT_MARK}{original_bytes} bytes]")
}

/// Returns the original size of content that ends with a [`cut_mark`].
pub fn cut_from(content: &[u8]) -> Option<u64> {
    let rest = content.strip_suffix(b" bytes]")?;
    let (head, digits) = rest.split_at(
        rest.len()
            - rest
                .iter()
                .rev()
                .take_while(|byte| byte.is_ascii_digit())
                .count(),
    );
    head.ends_with(CUT_MARK.as_bytes())
        .then(|| std::str::from_utf8(digits).ok()?.parse().ok())
        .flatten()
}

/// Builds the `key_ref` that names the owners of a payload: subjects of the initiator's issuer,
/// whose erasure also erases the payload. Apply version 3 honors it; under earlier versions only
/// the initiator's erasure does.
pub fn owners_ref<'a>(owners: impl IntoIterator<Item = &'a str>) -> String {
    let owners: Vec<_> = owners
        .into_iter()
        .map(|owner| owner.replace('%', "%25").replace(' ', "%20"))
        .collect();
    if owners.is_empty() {
        String::new()
    } else {
        format!("{OWNERS}{}", owners.join(" "))
    }
}

/// Returns the first [`OWNERS_MAX`] owners that a commitment names.
pub fn owners(commitment: &Commitment) -> impl Iterator<Item = String> {
    let named = commitment
        .key_ref
        .strip_prefix(OWNERS)
        .into_iter()
        .flat_map(|owners| owners.split(' '));
    named
        .filter(|owner| !owner.is_empty())
        .take(OWNERS_MAX)
        .map(|owner| owner.replace("%20", " ").replace("%25", "%"))
}

/// Returns how many of the next payloads, given by their sizes, fit into one batch. The first one
/// always does.
pub fn batch_len(sizes: impl IntoIterator<Item = u64>) -> usize {
    let mut bytes = 0_u64;
    let fits = |(count, size): &(usize, u64)| {
        bytes = bytes.saturating_add(*size);
        *count == 0 || bytes <= PAYLOAD_BATCH_BYTES_MAX as u64
    };
    sizes
        .into_iter()
        .take(PAYLOAD_BATCH_MAX)
        .enumerate()
        .take_while(fits)
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_payload_keeps_size_and_first_reason() {
        let mut commitment = Commitment {
            size_bytes: 1_234,
            ..Default::default()
        };
        assert_eq!(
            (
                DroppedPayload::from_commitment(&commitment),
                content_bytes(&commitment)
            ),
            (None, 1_234)
        );
        DroppedPayload::mark(&mut commitment, DropReason::QueueFull);
        DroppedPayload::mark(&mut commitment, DropReason::QuotaExceeded);
        assert_eq!(
            (commitment.location.as_str(), commitment.size_bytes),
            ("dropped:queue_full:1234", 0)
        );
        assert_eq!(content_bytes(&commitment), 1_234);
    }

    #[test]
    fn batch_is_bounded_by_count_and_by_bytes() {
        assert_eq!(
            [
                batch_len([]),
                batch_len([1; 300]),
                batch_len([1 << 20; 5]),
                batch_len([u64::MAX, 1])
            ],
            [0, 256, 3, 1]
        );
    }

    #[test]
    fn only_a_trailing_marker_means_truncated() {
        assert_eq!(
            cut_from(format!("{{\"a\": \"b{}", cut_mark(70_000)).as_bytes()),
            Some(70_000)
        );
        for whole in [
            format!("\"{}\"", cut_mark(5)),
            "12 bytes]".to_owned(),
            "[cut from  bytes]".to_owned(),
        ] {
            assert_eq!(cut_from(whole.as_bytes()), None, "{whole}");
        }
    }

    #[test]
    fn owners_with_spaces_and_escapes_round_trip() {
        let written = ["Dana Smith", "100%20", "p-1"];
        let commitment = Commitment {
            key_ref: owners_ref(written),
            ..Default::default()
        };
        assert_eq!(owners(&commitment).collect::<Vec<_>>(), written);
        assert_eq!(owners_ref([]), "");
    }
}
