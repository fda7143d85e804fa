//! Fetches what goes into the objects of a backup. Nothing is verified here.

use proofline_client::Link;
use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;
use proofline_backup::{Segment, StatePart};
use proofline_proto::{logs, v1};
use proofline_verifier::EntryIndex;
use prost::Message as _;

use crate::BackupError;
use proofline_client::{CallError, Client, EntryReader, ReadMode};

/// An object ends with the page that takes it to one of these limits.
const SEGMENT_ENTRIES: usize = 65_536;
const PART_BYTES: usize = 64 << 20;

/// The facts of one large batch far exceed a typical response.
const PAGE_BYTES_MAX: usize = 256 << 20;

/// Returns whether a segment of so many bytes takes another page.
pub(super) fn has_room(segment: &Segment, bytes: usize) -> bool {
    segment.entries.len() < SEGMENT_ENTRIES && bytes < PART_BYTES
}

/// Reads a range of one log, segment by segment.
pub(super) struct SegmentFetcher {
    client: Client,
    left: Range<u64>,
    entries: EntryReader,
    waiting: VecDeque<Bytes>,
}

impl SegmentFetcher {
    /// `range` must begin and end between batches.
    pub(super) fn new(client: &Client, range: Range<u64>) -> Self {
        let client = client.for_log(logs::log_of(range.start));
        let until = ReadMode::Until(EntryIndex(range.end));
        Self {
            entries: EntryReader::new(client.clone(), EntryIndex(range.start), until),
            client,
            left: range,
            waiting: VecDeque::new(),
        }
    }

    /// Returns the next segment; `None` at the end of the range.
    pub(super) async fn next(&mut self) -> Result<Option<Segment>, BackupError> {
        let (mut segment, mut bytes) = (Segment::default(), 0);
        while !self.left.is_empty() && has_room(&segment, bytes) {
            bytes += self.add_page(&mut segment).await?;
        }
        Ok(Some(segment).filter(|segment| !segment.entries.is_empty()))
    }

    /// Returns the whole range as one segment.
    pub(super) async fn all(mut self) -> Result<Segment, BackupError> {
        let mut segment = Segment::default();
        while !self.left.is_empty() {
            self.add_page(&mut segment).await?;
        }
        Ok(segment)
    }

    /// Returns the bytes that it added.
    async fn add_page(&mut self, segment: &mut Segment) -> Result<usize, BackupError> {
        let Range { start, end } = self.left;
        let wrong = |index, problem| BackupError::Wrong { index, problem };
        let request = v1::ReadSignaturesRequest {
            from_index: start,
            to_index: end,
        };
        let page = fetch_page(&self.client, request).await?;
        if page.next_index <= start || page.next_index > end {
            let problem = format!("its page ends at {}", page.next_index);
            return Err(wrong(start, problem));
        }

        let mut bytes = page.encoded_len();
        for index in start..page.next_index {
            if self.waiting.is_empty() {
                let run = self.entries.next().await?;
                self.waiting
                    .extend(run.into_iter().flat_map(|it| it.entries));
            }
            let ended = "the log ends before it, and the checkpoint covers it";
            let entry = self.waiting.pop_front();
            let entry = entry.ok_or_else(|| wrong(index, ended.to_owned()))?;

            bytes += entry.len();
            segment.entries.push(entry);
        }

        self.left.start = page.next_index;
        segment.statements.extend(page.statements);
        segment.facts.extend(page.facts);
        Ok(bytes)
    }
}

/// Reads the rows from which a successor begins, part by part.
pub(super) struct StateFetcher {
    client: Client,
    /// `None` after the last page.
    request: Option<v1::ProveRowsRequest>,
}

impl StateFetcher {
    pub(super) fn new(client: &Client, successor: u32) -> Self {
        let log = successor.saturating_sub(1);
        Self {
            client: client.for_log(log),
            request: Some(v1::ProveRowsRequest {
                log,
                starting_state: true,
                ..Default::default()
            }),
        }
    }

    /// Returns the next part; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<StatePart>, CallError> {
        let (mut part, mut bytes) = (StatePart::default(), 0);
        while let Some(request) = self.request.take_if(|_| bytes < PART_BYTES) {
            let page = self.client.send(&request).await?;

            bytes += page.encoded_len();
            self.request = page.rows.last().map(|last| v1::ProveRowsRequest {
                table: last.table.clone(),
                from_key: [&last.key[..], &[0]].concat(),
                ..request
            });
            part.rows.extend(page.rows);
        }
        Ok(Some(part).filter(|part| !part.rows.is_empty()))
    }
}

async fn fetch_page(
    client: &Client,
    request: v1::ReadSignaturesRequest,
) -> Result<v1::SignaturesPage, CallError> {
    client
        .call(|link: Link| async move {
            link.logs_api()
                .max_decoding_message_size(PAGE_BYTES_MAX)
                .read_signatures(request)
                .await
        })
        .await
}
