//! Reads many payloads as one recorded access, and verifies each against its commitment.

use std::collections::{BTreeMap, VecDeque};

use proofline_proto::{
    content::{ContentKind, DroppedPayload, PAYLOAD_READ_MAX},
    v1,
};
use proofline_verifier::{EntryIndex, LogEntry, verify_payload};
use tonic::Streaming;

use super::{PayloadError, refusal_of};
use crate::connection::{
    client::{Client, Link, with_timeout},
    fault::Fault,
    refusal::{Reason, Refusal},
    retry::{CallError, RetryState},
};

/// What became of a payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PayloadState {
    /// The payload, verified against the commitment.
    Given {
        /// The salt of its digest.
        salt: Vec<u8>,
        /// The content.
        content: Vec<u8>,
    },
    /// It was erased.
    Erased {
        /// The entry that erased it.
        by: EntryIndex,
    },
    /// It is past its tenant's retention.
    Expired,
    /// Its collector dropped it.
    Dropped(DroppedPayload),
    /// Every node responded, and none has it. It may still be on its way.
    NeverUploaded,
    /// It cannot be read now, for example because the nodes that may have it are unreachable.
    Unavailable(Refusal),
}

/// A prompt, the arguments of a call, or a result.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ContentItem {
    /// The entry that commits to it.
    pub index: EntryIndex,
    /// What it is.
    pub kind: ContentKind,
    /// The commitment.
    pub commitment: v1::Commitment,
    /// The content, or why there is none.
    pub state: PayloadState,
}

/// A read of many payloads of one tenant. The ledger records one access for each 65,536 payloads,
/// and another if a broken stream resumes.
#[derive(Debug)]
pub struct PayloadReader {
    client: Client,
    tenant_id: String,
    purpose: String,
    wanted: VecDeque<(EntryIndex, v1::Commitment)>,
    received: VecDeque<v1::PayloadResult>,
    /// The open stream, and the number of results that it has yet to deliver.
    stream: Option<(Link, Streaming<v1::ReadPayloadsResponse>, usize)>,
}

impl Client {
    /// Reads the prompts, arguments and results that verified entries commit to, in the order of
    /// the entries. The ledger records one access for each tenant, and none if there is nothing to
    /// read. It needs the role AUDITOR.
    ///
    /// The entries may be of several sessions: for a sub-agent, add the entry of the parent session
    /// that holds the prompt.
    pub async fn read_content<'e>(
        &self,
        entries: impl IntoIterator<Item = &'e LogEntry>,
        kinds: &[ContentKind],
        purpose: &str,
    ) -> Result<Vec<ContentItem>, PayloadError> {
        let mut by_tenant =
            BTreeMap::<&str, BTreeMap<(EntryIndex, usize), (ContentKind, &v1::Commitment)>>::new();
        for entry in entries {
            let Some(event) = &entry.event else { continue };
            for (position, commitment) in event.payloads.iter().enumerate() {
                if let Some(kind) =
                    ContentKind::from_event(event, commitment).filter(|kind| kinds.contains(kind))
                {
                    by_tenant
                        .entry(&event.tenant_id)
                        .or_default()
                        .insert((entry.index, position), (kind, commitment));
                }
            }
        }

        let mut items = Vec::new();
        for (tenant, wanted) in by_tenant {
            let commitments = wanted
                .iter()
                .map(|((index, _), (_, commitment))| (*index, (*commitment).clone()));
            let mut reader = self.read_payloads(tenant, commitments.collect(), purpose);
            for (kind, _) in wanted.into_values() {
                if let Some((index, commitment, state)) = reader.next().await? {
                    items.push(ContentItem {
                        index,
                        kind,
                        commitment,
                        state,
                    });
                }
            }
        }

        items.sort_by_key(|item| item.index);
        Ok(items)
    }

    /// Prepares to read any payloads of one tenant, given by the commitments in verified entries.
    /// They come in the order of their entries.
    pub fn read_payloads(
        &self,
        tenant_id: &str,
        mut wanted: Vec<(EntryIndex, v1::Commitment)>,
        purpose: &str,
    ) -> PayloadReader {
        wanted.sort_by_key(|(index, _)| *index);
        let tenant_id = tenant_id.to_owned();
        let purpose = purpose.to_owned();
        PayloadReader {
            client: self.clone(),
            tenant_id,
            purpose,
            wanted: wanted.into(),
            received: VecDeque::new(),
            stream: None,
        }
    }
}

impl PayloadReader {
    /// Returns the next payload with its entry and commitment; `None` after the last.
    pub async fn next(
        &mut self,
    ) -> Result<Option<(EntryIndex, v1::Commitment, PayloadState)>, PayloadError> {
        let mut attempts = None;
        while self.received.is_empty() && !self.wanted.is_empty() {
            self.receive(&mut attempts).await?;
        }
        let Some(((index, commitment), result)) =
            self.wanted.pop_front().zip(self.received.pop_front())
        else {
            return Ok(None);
        };

        let v1::PayloadResult {
            status,
            salt,
            content,
            ..
        } = result;
        let state = match status.and_then(refusal_of) {
            None => {
                verify_payload(&commitment, &salt, &content)
                    .map_err(|source| PayloadError::Wrong { index, source })?;
                PayloadState::Given { salt, content }
            }
            Some(refusal) => match (refusal.reason, refusal.number("entry")) {
                (Reason::PayloadErased, Some(by)) => PayloadState::Erased { by: EntryIndex(by) },
                (Reason::PayloadExpired, _) => PayloadState::Expired,
                (Reason::PayloadNotUploaded, _) => DroppedPayload::from_commitment(&commitment)
                    .map_or(PayloadState::NeverUploaded, PayloadState::Dropped),
                _ => PayloadState::Unavailable(refusal),
            },
        };
        Ok(Some((index, commitment, state)))
    }

    /// Receives one response, or backs off after a broken stream.
    async fn receive(&mut self, attempts: &mut Option<RetryState>) -> Result<(), CallError> {
        let (link, mut stream, due) = match self.stream.take() {
            Some(open) => open,
            None => self.open().await?,
        };

        let fault = match with_timeout(self.client.retry().attempt, stream.message()).await {
            Ok(Some(response)) if (1..=due).contains(&response.results.len()) => {
                let due = due - response.results.len();
                self.received = response.results.into();
                self.stream = (due > 0).then_some((link, stream, due));
                return Ok(());
            }
            Ok(_) => {
                Fault::Connection("the node did not return one result for each payload".to_owned())
            }
            Err(fault) => fault,
        };

        self.client.fail_over(&link, &fault);
        attempts
            .get_or_insert_with(|| self.client.unmonitored_attempts())
            .back_off(&link.endpoint(), fault)
            .await
    }

    async fn open(&self) -> Result<(Link, Streaming<v1::ReadPayloadsResponse>, usize), CallError> {
        let reference = |(index, commitment): &(EntryIndex, v1::Commitment)| v1::PayloadRef {
            index: index.0,
            digest: commitment.digest.clone(),
        };
        let payloads: Vec<_> = self
            .wanted
            .iter()
            .take(PAYLOAD_READ_MAX)
            .map(reference)
            .collect();
        let due = payloads.len();
        let request = &v1::ReadPayloadsRequest {
            tenant_id: self.tenant_id.clone(),
            payloads,
            purpose: self.purpose.clone(),
            status_only: false,
        };

        let call = |link: Link| async move {
            Ok(link
                .payloads_api()
                .read_payloads(request.clone())
                .await?
                .map(|stream| (link, stream, due)))
        };
        self.client.call(call).await
    }
}
