//! The receipts of an append. They are kept in a temporary file until they are printed, so that
//! memory does not grow with the input.

use std::{
    io::{self, BufReader, Read as _, Seek as _, Write as _},
    sync::{Mutex, PoisonError},
};

use itertools::Itertools as _;
use proofline_proto::v1;
use proofline_verifier::{escape, escape_json};
use proofline_views::{
    Document as _, Proto, describe,
    report::ingest::{AppendResult, IndexedReceipt},
};
use prost::Message as _;
use tempfile::SpooledTempFile;

use crate::output::print_text;

const MEMORY_BYTES_MAX: usize = 4 << 20;
/// Text that is printed at once.
const PRINTED_BYTES: usize = 64 << 10;
const HEADINGS: [&str; 4] = ["ENTRY", "SESSION POSITION", "VERDICT", "FINDINGS"];

pub(super) struct ReceiptSpool {
    /// For each batch: whether an earlier run left it, the length of its receipt, and that receipt.
    file: Mutex<SpooledTempFile>,
    batches: u64,
    widths: [usize; 4],
}

impl Default for ReceiptSpool {
    fn default() -> Self {
        Self {
            file: Mutex::new(SpooledTempFile::new(MEMORY_BYTES_MAX)),
            batches: 0,
            widths: HEADINGS.map(str::len),
        }
    }
}

impl ReceiptSpool {
    pub(super) fn push(
        &mut self,
        receipt: &v1::AppendResponse,
        is_earlier: bool,
    ) -> io::Result<()> {
        for (event, index) in receipt.events.iter().zip(receipt.first_index..) {
            self.widths
                .iter_mut()
                .zip(row(index, event))
                .for_each(|(width, cell)| *width = cell.len().max(*width));
        }
        let encoded = receipt.encode_to_vec();
        let record = [
            &[u8::from(is_earlier)][..],
            &encoded.len().to_be_bytes(),
            &encoded,
        ]
        .concat();
        self.file
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .write_all(&record)?;
        self.batches += 1;
        Ok(())
    }

    /// Calls `take` with whether an earlier run left each event, its index and its receipt.
    fn each(
        &self,
        mut take: impl FnMut(bool, u64, v1::EventReceipt) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        file.rewind()?;
        let mut file = BufReader::new(&mut *file);
        for _ in 0..self.batches {
            let mut head = [0; 1 + size_of::<usize>()];
            file.read_exact(&mut head)?;
            let [is_earlier, length @ ..] = head;
            let mut encoded = vec![0; usize::from_be_bytes(length)];
            file.read_exact(&mut encoded)?;
            let receipt = v1::AppendResponse::decode(&encoded[..])?;
            receipt
                .events
                .into_iter()
                .zip(receipt.first_index..)
                .try_for_each(|(event, index)| take(is_earlier == 1, index, event))?;
        }
        Ok(())
    }

    pub(super) fn print_table(&self, summary: &str) -> io::Result<()> {
        let line = |cells: [String; 4]| {
            let padded = cells
                .iter()
                .zip(self.widths)
                .map(|(cell, width)| format!("{cell:<width$}"))
                .join("  ");
            format!("{}\n", padded.trim_end())
        };

        let mut text = String::new();
        let mut headings = Some(HEADINGS.map(str::to_owned));
        self.each(|_, index, event| {
            text.extend(
                headings
                    .take()
                    .into_iter()
                    .chain([row(index, &event)])
                    .map(line),
            );
            if text.len() < PRINTED_BYTES {
                Ok(())
            } else {
                print_text(&std::mem::take(&mut text))
            }
        })?;
        print_text(&(text + summary))
    }

    /// Prints `result` with the receipts in its two lists, which are empty.
    pub(super) fn print_json(&self, result: &AppendResult) -> io::Result<()> {
        let mut output = io::BufWriter::with_capacity(PRINTED_BYTES, anstream::stdout().lock());
        for line in escape_json(&format!("{:#}", result.to_json()?)).lines() {
            let Some((start, end)) = line
                .split_once("[]")
                .filter(|(start, _)| ["  \"receipts\": ", "  \"earlier\": "].contains(start))
            else {
                writeln!(output, "{line}")?;
                continue;
            };
            write!(output, "{start}[")?;
            let mut separator = "";
            self.each(|is_earlier, index, event| {
                if is_earlier != start.contains("earlier") {
                    return Ok(());
                }
                let item = serde_json::to_string_pretty(&IndexedReceipt {
                    index: index.into(),
                    receipt: Proto(event),
                })?;
                write!(
                    output,
                    "{}\n    {}",
                    std::mem::replace(&mut separator, ","),
                    escape_json(&item).replace('\n', "\n    ")
                )
            })?;
            writeln!(
                output,
                "{}]{end}",
                if separator.is_empty() { "" } else { "\n  " }
            )?;
        }
        output.flush()
    }
}

fn row(index: u64, receipt: &v1::EventReceipt) -> [String; 4] {
    let (position, verdict) = match receipt.rejection() {
        v1::RejectionReason::Unspecified => (
            receipt.session_position.to_string(),
            describe::decision_with(receipt.verdict(), &receipt.findings).to_owned(),
        ),
        v1::RejectionReason::Duplicate => (
            "-".to_owned(),
            format!("known before: entry {}", receipt.duplicate_of),
        ),
        reason => (
            "-".to_owned(),
            format!("rejected: {}", reason.label().to_ascii_lowercase()),
        ),
    };
    let findings = receipt
        .findings
        .iter()
        .map(|finding| finding.rule_id.as_str())
        .join(" ");
    [index.to_string(), position, verdict, escape(&findings)]
}
