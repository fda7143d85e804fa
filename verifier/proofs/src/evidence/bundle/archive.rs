//! A strict reader for the subset of zip that evidence files use: one central directory and
//! contiguous members.
//!
//! Invariants: local and central headers agree, every byte is accounted for, member names are
//! unique, and no member is decompressed beyond its declared size or the format's limits.
//! Timestamps, attributes and extra fields are ignored.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use flate2::{Crc, Decompress, FlushDecompress, Status};
use proofline_text::evidence::Source;
use thiserror::Error;

/// Maximum total uncompressed size of all members.
const UNPACKED_BYTES_MAX: u64 = 1 << 32;
/// Maximum uncompressed size of one member.
const MEMBER_BYTES_MAX: u32 = 1 << 23;
/// Maximum uncompressed size of a table of an audit.
const TABLE_BYTES_MAX: u32 = 1 << 28;
/// The maximum compression ratio of deflate.
const DEFLATE_RATIO_MAX: u64 = 1_032;

const END_BYTES: usize = 22;
const CENTRAL_BYTES: usize = 46;
const LOCAL_BYTES: usize = 30;
const STORED: u16 = 0;
const DEFLATED: u16 = 8;
/// The flags for UTF-8 names and for the deflate compression level.
const FLAGS_ALLOWED: u16 = 0x0806;

/// A zip file is malformed or unsupported, or a member cannot be decompressed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum ArchiveError {
    /// Not the layout of a zip file.
    #[error(
        "the zip file is damaged, or uses a layout that evidence files do not allow: {0}. If it \
         was unpacked and packed again, ask for the original file"
    )]
    Layout(&'static str),
    /// A member name that evidence files do not use.
    #[error(
        "the zip file has a member {0:?}, which this release does not know. If a later release \
         wrote the file, upgrade this program. If it was unpacked and packed again, ask for the \
         original file"
    )]
    Name(String),
    /// A duplicate member.
    #[error("the zip file has two members {0:?}")]
    Twice(String),
    /// More than a file of evidence may hold.
    #[error("the uncompressed size exceeds the size limit or the maximum compression ratio: {0:?}")]
    TooLarge(String),
    #[error("{0:?} does not unpack to what its header says")]
    Unpack(String),
}

/// The members of a zip file, by name, still compressed.
#[derive(Clone, Debug)]
pub(super) struct Archive<'a> {
    file: Source<'a>,
    members: BTreeMap<String, CompressedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberHeader {
    flags: u16,
    method: u16,
    crc: u32,
    packed_bytes: u32,
    bytes: u32,
    name: Vec<u8>,
}

#[derive(Clone, Debug)]
struct CompressedMember {
    header: MemberHeader,
    data: Range<usize>,
}

impl<'a> Archive<'a> {
    /// Reads the directory of a zip file. Nothing is unpacked yet.
    pub(super) fn parse(file: Source<'a>) -> Result<Self, ArchiveError> {
        let (directory, directory_at, count) = directory(file)?;
        let mut directory = &*directory;

        let mut members = BTreeMap::new();
        let mut unpacked = 0_u64;
        let mut at = 0_usize;
        for _ in 0..count {
            let (header, local_at) = central(&mut directory)?;
            let name = String::from_utf8(header.name.clone())
                .map_err(|_| ArchiveError::Layout("a name is not UTF-8"))?;

            // Members must follow each other without a gap or an overlap. Otherwise bytes could
            // hide between them, or a zip program could show other content than is verified here.
            if local_at != at {
                return Err(ArchiveError::Layout("members do not follow each other"));
            }
            let data = local(file, &mut at, &header)?;

            // The declared sizes are bounded before anything is unpacked, which rules out a zip
            // bomb.
            unpacked += u64::from(header.bytes);
            let possible = u64::from(header.packed_bytes).saturating_mul(DEFLATE_RATIO_MAX) + 64;
            let bytes_max = if name.starts_with("tables/") {
                TABLE_BYTES_MAX
            } else {
                MEMBER_BYTES_MAX
            };
            if unpacked > UNPACKED_BYTES_MAX
                || header.bytes > bytes_max
                || u64::from(header.bytes) > possible
            {
                return Err(ArchiveError::TooLarge(name));
            }

            if members
                .insert(name.clone(), CompressedMember { header, data })
                .is_some()
            {
                return Err(ArchiveError::Twice(name));
            }
        }

        let is_whole = directory.is_empty() && at == directory_at;
        if is_whole {
            Ok(Self { file, members })
        } else {
            Err(ArchiveError::Layout("bytes belong to no member"))
        }
    }

    /// Returns the names, in their order.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.members.keys().map(String::as_str)
    }

    /// Unpacks a member; `None` when there is none of this name.
    pub(super) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, ArchiveError> {
        let Some(member) = self.members.get(name) else {
            return Ok(None);
        };
        let failed = || ArchiveError::Unpack(name.to_owned());
        let data = self.file.get(member.data.clone()).ok_or_else(failed)?;
        let bytes = match member.header.method {
            STORED => data.into_owned(),
            _ => inflate(&data, member.header.bytes as usize).ok_or_else(failed)?,
        };

        let mut crc = Crc::new();
        crc.update(&bytes);
        let matches_header =
            bytes.len() == member.header.bytes as usize && crc.sum() == member.header.crc;
        if matches_header {
            Ok(Some(bytes))
        } else {
            Err(failed())
        }
    }
}

/// Decompresses a stream of the given uncompressed size, which must consume all of the input.
fn inflate(packed: &[u8], bytes: usize) -> Option<Vec<u8>> {
    // One spare byte lets a stream that is longer than declared show itself.
    let mut unpacked = Vec::with_capacity(bytes + 1);
    let mut stream = Decompress::new(false);
    let status = stream
        .decompress_vec(packed, &mut unpacked, FlushDecompress::Finish)
        .ok()?;
    (status == Status::StreamEnd && stream.total_in() == packed.len() as u64).then_some(unpacked)
}

/// Finds the central directory; returns its bytes, its offset and its member count.
fn directory(file: Source<'_>) -> Result<(Cow<'_, [u8]>, usize, u16), ArchiveError> {
    const NO_END: ArchiveError = ArchiveError::Layout("it does not end as a zip file does");
    let end_at = file.size().checked_sub(END_BYTES).ok_or(NO_END)?;
    let mut end = &*file.get(end_at..file.size()).ok_or(NO_END)?;

    let signature = u32_of(&mut end).ok_or(NO_END)?;
    let disks = (u16_of(&mut end), u16_of(&mut end));
    let counts = (
        u16_of(&mut end).ok_or(NO_END)?,
        u16_of(&mut end).ok_or(NO_END)?,
    );
    let size = u32_of(&mut end).ok_or(NO_END)? as usize;
    let at = u32_of(&mut end).ok_or(NO_END)? as usize;

    let is_plain = signature == 0x0605_4b50
        && disks == (Some(0), Some(0))
        && counts.0 == counts.1
        && u16_of(&mut end) == Some(0);
    if !is_plain || end_at.checked_sub(at) != Some(size) {
        return Err(NO_END);
    }
    let directory = file.get(at..end_at).ok_or(NO_END)?;
    Ok((directory, at, counts.0))
}

/// Reads one central directory header and the offset of its member.
fn central(directory: &mut &[u8]) -> Result<(MemberHeader, usize), ArchiveError> {
    const DAMAGED: ArchiveError = ArchiveError::Layout("a header of the directory");

    let (mut fixed, rest) = directory.split_at_checked(CENTRAL_BYTES).ok_or(DAMAGED)?;
    let fixed = &mut fixed;
    let is_header = u32_of(fixed) == Some(0x0201_4b50);
    skip(fixed, 4);
    let (header, name_bytes, extra_bytes) = shared(fixed).ok_or(DAMAGED)?;
    let comment_bytes = u16_of(fixed).ok_or(DAMAGED)?;
    let disk = u16_of(fixed);
    skip(fixed, 6);
    let at = u32_of(fixed).ok_or(DAMAGED)? as usize;

    let (name, rest) = rest.split_at_checked(name_bytes).ok_or(DAMAGED)?;
    let (_, rest) = rest.split_at_checked(extra_bytes).ok_or(DAMAGED)?;
    *directory = rest;

    let is_known = header.flags & !FLAGS_ALLOWED == 0 && matches!(header.method, STORED | DEFLATED);
    let is_stored_whole = header.method != STORED || header.packed_bytes == header.bytes;
    if !is_header || comment_bytes != 0 || disk != Some(0) || !is_known || !is_stored_whole {
        return Err(ArchiveError::Layout(
            "a member is encrypted, streamed, commented on, or packed in another way",
        ));
    }

    Ok((
        MemberHeader {
            name: name.to_vec(),
            ..header
        },
        at,
    ))
}

/// Reads the local header at an offset, which must match the central one, and returns where the
/// compressed data after it is. Advances the offset past both.
fn local(
    file: Source<'_>,
    at: &mut usize,
    expected: &MemberHeader,
) -> Result<Range<usize>, ArchiveError> {
    const DAMAGED: ArchiveError = ArchiveError::Layout("a header before a member");
    let mut next = |bytes: usize| {
        let end = at.checked_add(bytes).filter(|end| *end <= file.size());
        let end = end.ok_or(DAMAGED)?;
        Ok(std::mem::replace(at, end)..end)
    };

    let fixed = &mut &*file.get(next(LOCAL_BYTES)?).ok_or(DAMAGED)?;
    let is_header = u32_of(fixed) == Some(0x0403_4b50);
    skip(fixed, 2);
    let (header, name_bytes, extra_bytes) = shared(fixed).ok_or(DAMAGED)?;

    let name = file.get(next(name_bytes)?).ok_or(DAMAGED)?;
    next(extra_bytes)?;
    let data = next(expected.packed_bytes as usize)?;

    let local = MemberHeader {
        name: name.to_vec(),
        ..header
    };
    if !is_header || *expected != local {
        return Err(ArchiveError::Layout("the headers of a member differ"));
    }
    Ok(data)
}

/// Reads the fields common to both headers, starting at the flags, and the lengths of the name and
/// the extra fields.
fn shared(fixed: &mut &[u8]) -> Option<(MemberHeader, usize, usize)> {
    let flags = u16_of(fixed)?;
    let method = u16_of(fixed)?;
    // The modification time and date.
    skip(fixed, 4);
    let crc = u32_of(fixed)?;
    let packed_bytes = u32_of(fixed)?;
    let bytes = u32_of(fixed)?;
    let name_bytes = u16_of(fixed)?;
    let extra_bytes = u16_of(fixed)?;
    Some((
        MemberHeader {
            flags,
            method,
            crc,
            packed_bytes,
            bytes,
            name: Vec::new(),
        },
        name_bytes.into(),
        extra_bytes.into(),
    ))
}

fn u16_of(bytes: &mut &[u8]) -> Option<u16> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u16::from_le_bytes(*number))
}

fn u32_of(bytes: &mut &[u8]) -> Option<u32> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u32::from_le_bytes(*number))
}

fn skip(bytes: &mut &[u8], count: usize) {
    *bytes = bytes.get(count..).unwrap_or_default();
}
