//! Finds and removes a torn last record of RocksDB's write-ahead log.
//!
//! A power cut can leave a record that was never synced at its full length, with zeros for the
//! pages that did not reach the disk. RocksDB tolerates only a short record, and reports this one
//! as corruption. Its `PointInTime` recovery would drop it, but also every intact record after any
//! damage, and those may have been acknowledged. So damage counts as a torn tail only if nothing
//! intact follows it.
//!
//! ```text
//! file      blocks of 32,768 bytes; fewer than 7 bytes at a block's end are padding
//! fragment  masked CRC-32C of type and data 4 | length 2 | type 1 | data; never crosses a block
//! ```

use std::{
    fs::{self, OpenOptions},
    io,
    path::{Path, PathBuf},
};

use proofline_util::durable;

const BLOCK_BYTES: usize = 32_768;
const HEADER_BYTES: usize = 7;

/// Damage at the end of the write-ahead log, with no intact fragment after it.
#[derive(Debug)]
pub(super) struct TornTail {
    file: PathBuf,
    content: Vec<u8>,
    /// Where the damaged fragment begins.
    offset: usize,
}

impl TornTail {
    /// Examines the write-ahead log in `database`. Returns `None` if it has no damage, or an intact
    /// fragment after its first damage.
    pub(super) fn find(database: &Path) -> io::Result<Option<Self>> {
        let mut torn = None;

        for file in log_files(database)? {
            let content = fs::read(&file)?;
            let damage = match torn {
                None => first_damage(&content),
                Some(_) => Some(0),
            };
            let Some(offset) = damage else { continue };

            // A damaged length hides where the next fragment begins, so every offset is tried.
            if (offset..content.len()).any(|start| fragment_end(&content, start).is_some()) {
                return Ok(None);
            }
            torn.get_or_insert(Self {
                file,
                content,
                offset,
            });
        }

        Ok(torn)
    }

    /// Cuts the file at the damage, and keeps the whole of it as `NUMBER.log.torn`.
    ///
    /// On return: both are durable. A crash inside leaves the file whole or cut, and never cut
    /// without its copy.
    pub(super) fn cut(self) -> io::Result<()> {
        let copy = self.file.with_extension("log.torn");
        durable::replace(&copy, &self.content)?;

        let file = OpenOptions::new().write(true).open(&self.file)?;
        file.set_len(self.offset as u64)?;
        file.sync_all()?;

        tracing::warn!(
            bytes = self.content.len() - self.offset,
            copy = %copy.display(),
            "dropped a torn record at the end of the Raft log, as a power cut leaves it"
        );
        Ok(())
    }
}

/// Returns the files of the write-ahead log, oldest first.
fn log_files(database: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(database)? {
        let path = entry?.path();
        let number = path
            .file_name()
            .and_then(|name| name.to_str()?.strip_suffix(".log")?.parse::<u64>().ok());
        files.extend(number.map(|number| (number, path)));
    }

    files.sort();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// Returns the offset of the first fragment that is not intact.
fn first_damage(content: &[u8]) -> Option<usize> {
    let mut offset = 0;
    while offset < content.len() {
        let left_in_block = BLOCK_BYTES - offset % BLOCK_BYTES;
        if left_in_block < HEADER_BYTES {
            offset += left_in_block;
            continue;
        }

        match fragment_end(content, offset) {
            Some(end) => offset = end,
            None => return Some(offset),
        }
    }

    None
}

/// Returns where the fragment at `start` ends, if an intact one begins there.
fn fragment_end(content: &[u8], start: usize) -> Option<usize> {
    let (checksum, rest) = content.get(start..)?.split_first_chunk::<4>()?;
    let (length, typed_data) = rest.split_first_chunk::<2>()?;
    let length = usize::from(u16::from_le_bytes(*length));

    // A whole record, or its first, middle or last part. Other types need options that we never set.
    let has_known_type = matches!(typed_data.first(), Some(1..=4));
    let fits_block = start % BLOCK_BYTES + HEADER_BYTES + length <= BLOCK_BYTES;
    if !has_known_type || !fits_block {
        return None;
    }

    let actual = crc_fast::crc32_iscsi(typed_data.get(..=length)?);
    let masked = actual.rotate_right(15).wrapping_add(0xa282_ead8);
    (masked == u32::from_le_bytes(*checksum)).then_some(start + HEADER_BYTES + length)
}
