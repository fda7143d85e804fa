//! The targets of a pending call that came from untrusted text, or from nowhere.

use std::fmt;

use proofline_client::{PayloadRead, UntrustedTarget};
use proofline_proto::{content::UNTRUSTED_TARGETS, v1};
use proofline_verifier::EntryIndex;
use schemars::JsonSchema;
use serde::Serialize;

use super::call::PURPOSE;
use crate::{connection::Connection, json::Decimal};

/// A target that neither a person nor a trusted result has named, as the collector reported it.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct PendingTarget {
    /// The argument, or `link` for a link in outgoing text.
    pub argument: String,
    /// `untrusted_text` or `nowhere`.
    pub origin: String,
    /// Null if the values cannot be read.
    pub value: Option<String>,
    /// The tool whose result has the value.
    pub source_tool: Option<String>,
    /// The entry of that call.
    pub source_index: Option<Decimal>,
    /// The words around the value in that result.
    pub excerpt: Option<String>,
}

impl PendingTarget {
    /// Returns the untrusted targets of a request, with their values if those can be read. The log
    /// records the read.
    pub(super) async fn read(request: &v1::Approval, connection: &Connection) -> Vec<Self> {
        let mut values: Vec<UntrustedTarget> = Vec::new();
        if let Some(commitment) = request
            .payloads
            .iter()
            .find(|payload| payload.name == UNTRUSTED_TARGETS)
            && let Ok(PayloadRead::Given { content, .. }) = connection
                .client
                .payload(EntryIndex(request.intent_index), commitment, PURPOSE)
                .await
        {
            values = serde_json::from_slice(&content).unwrap_or_default();
        }

        let flagged = request
            .provenance
            .iter()
            .flat_map(|provenance| &provenance.targets)
            .filter(|target| !target.origin().is_trusted());
        let target = |(position, flags): (usize, &v1::TargetOrigin)| {
            let found = values.get(position);
            let source = found.and_then(|found| found.source.as_ref());
            Self {
                argument: flags.argument.clone(),
                origin: flags
                    .origin()
                    .as_str_name()
                    .trim_start_matches("VALUE_ORIGIN_")
                    .to_ascii_lowercase(),
                value: found.map(|found| found.value.clone()),
                source_tool: source
                    .map(|source| source.tool.clone())
                    .filter(|tool| !tool.is_empty()),
                source_index: source.and_then(|source| source.index).map(Decimal),
                excerpt: source
                    .map(|source| source.excerpt.clone())
                    .filter(|excerpt| !excerpt.is_empty()),
            }
        };

        flagged.enumerate().map(target).collect()
    }
}

/// One sentence without the excerpt, not escaped.
impl fmt::Display for PendingTarget {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(out, "{value} ({})", self.argument)?,
            None => write!(out, "{} (its value cannot be read)", self.argument)?,
        }

        match (self.origin.as_str(), &self.source_tool) {
            ("untrusted_text", Some(tool)) => write!(out, " comes from text that {tool} returned")?,
            ("untrusted_text", None) => out.write_str(" comes from untrusted text")?,
            _ => out
                .write_str(" is in no prompt and no trusted result that the collector remembers")?,
        }

        self.source_index.map_or(Ok(()), |index| {
            write!(out, ", in the call of entry {index}")
        })
    }
}
