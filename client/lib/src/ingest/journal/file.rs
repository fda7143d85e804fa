//! The journal's file format: checksummed records, and how a torn write is told from corruption.
//!
//! A record is `u32 length || head checksum[4] || body checksum[16] || body || end mark`, integers
//! big-endian. Each write is one record. A crash leaves the file short or, if the file system
//! allocated space first, with trailing zeros. Both are truncated. Any other mismatch is
//! corruption, and the journal refuses to open: lost records cannot be told from records that never
//! existed.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use prost::Message as _;

use super::{JournalError, at, steps::Record};

const LENGTH_BYTES: usize = 4;
const HEAD_CHECK_BYTES: usize = 4;
const BODY_CHECK_BYTES: usize = 16;
const HEAD_BYTES: usize = LENGTH_BYTES + HEAD_CHECK_BYTES + BODY_CHECK_BYTES;
/// Last byte of every record: not zero, so that a hole in the file cannot end a record.
const END_MARK: u8 = 0xC5;
const HEAD_CONTEXT: &str = "proofline/v1 collector journal head";
const BODY_CONTEXT: &str = "proofline/v1 collector journal body";

/// Opens or creates the file, and returns its records. Truncates a torn last record.
pub(super) fn open(path: &Path) -> Result<(File, Vec<Record>), JournalError> {
    let mut file = File::options()
        .read(true)
        .append(true)
        .create(true)
        .open(path)
        .map_err(at(path))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(at(path))?;

    let mut records = Vec::new();
    let mut rest = bytes.as_slice();
    let offset = |rest: &[u8]| bytes.len().saturating_sub(rest.len()) as u64;
    loop {
        match read(rest) {
            ReadResult::Record(record, after) => {
                records.push(*record);
                rest = after;
            }
            ReadResult::End => break,
            ReadResult::Torn => {
                tracing::info!(path = %path.display(), bytes = rest.len(), "truncating a torn last record after a crash");
                file.set_len(offset(rest))
                    .and_then(|()| file.sync_all())
                    .map_err(at(path))?;
                break;
            }
            ReadResult::Damaged => {
                return Err(JournalError::Damaged {
                    path: path.to_owned(),
                    offset: offset(rest),
                });
            }
        }
    }

    Ok((file, records))
}

/// Returns the bytes of a record, to be written with one write.
pub(super) fn frame(record: &Record) -> io::Result<Vec<u8>> {
    let body = record.encode_to_vec();
    let length = u32::try_from(body.len())
        .map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?
        .to_be_bytes();
    let body_check = check::<BODY_CHECK_BYTES>(BODY_CONTEXT, &[&body]);
    let head_check = check::<HEAD_CHECK_BYTES>(HEAD_CONTEXT, &[&length, &body_check]);

    let mut framed = Vec::with_capacity(HEAD_BYTES + body.len() + 1);
    framed.extend_from_slice(&length);
    framed.extend_from_slice(&head_check);
    framed.extend_from_slice(&body_check);
    framed.extend_from_slice(&body);
    framed.push(END_MARK);
    Ok(framed)
}

enum ReadResult<'a> {
    Record(Box<Record>, &'a [u8]),
    End,
    Torn,
    Damaged,
}

fn read(bytes: &[u8]) -> ReadResult<'_> {
    if bytes.is_empty() {
        return ReadResult::End;
    }

    // Every complete record ends with its mark, so only zeros after a head mean a torn write.
    let is_hole = bytes.iter().skip(HEAD_BYTES).all(|byte| *byte == 0);

    let Some((length, rest)) = bytes.split_first_chunk::<LENGTH_BYTES>() else {
        return ReadResult::Torn;
    };
    let Some((head_check, rest)) = rest.split_first_chunk::<HEAD_CHECK_BYTES>() else {
        return ReadResult::Torn;
    };
    let Some((body_check, rest)) = rest.split_first_chunk::<BODY_CHECK_BYTES>() else {
        return ReadResult::Torn;
    };

    // The head is checked before the length is used: a damaged length would otherwise look like a
    // torn write, and the records after it would be truncated.
    if *head_check != check(HEAD_CONTEXT, &[length, body_check]) {
        return if is_hole {
            ReadResult::Torn
        } else {
            ReadResult::Damaged
        };
    }

    let Some((body, end)) = usize::try_from(u32::from_be_bytes(*length))
        .ok()
        .and_then(|length| rest.split_at_checked(length))
    else {
        return ReadResult::Torn;
    };
    let Some((mark, after)) = end.split_first() else {
        return ReadResult::Torn;
    };

    if *mark == 0 && after.iter().all(|byte| *byte == 0) {
        return ReadResult::Torn;
    }
    if *mark != END_MARK || *body_check != check(BODY_CONTEXT, &[body]) {
        return ReadResult::Damaged;
    }

    Record::decode(body).map_or(ReadResult::Damaged, |record| {
        ReadResult::Record(Box::new(record), after)
    })
}

fn check<const N: usize>(context: &str, parts: &[&[u8]]) -> [u8; N] {
    let mut hasher = blake3::Hasher::new_derive_key(context);
    for part in parts {
        hasher.update(part);
    }
    let mut check = [0; N];
    hasher.finalize_xof().fill(&mut check);
    check
}
