//! Opens a file: decompressed, and as UTF-8 if it is text.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Cursor, Read},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use encoding_rs_io::DecodeReaderBytesBuilder;
use flate2::bufread::MultiGzDecoder;
use proofline_traces::ZstdFrames;

/// Length of the prefix that identifies most file types.
const BEGINNING: usize = 16;
const GZIP: &[u8] = &[0x1f, 0x8b];
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
const NO_ZSTD: &str = "invalid zstd data";
/// Limit of compression layers: the exporter may compress, and archiving may compress again.
const LAYERS_MAX: usize = 3;

/// Unsupported file types: magic bytes and message.
const UNSUPPORTED: [(&[u8], &str); 8] = [
    (b"PK\x03\x04", "a ZIP archive: unpack it first"),
    (b"PAR1", "Parquet: convert it to JSON first"),
    (
        &[0xfd, b'7', b'z', b'X', b'Z', 0],
        "packed with xz: unpack it first",
    ),
    (b"BZh", "packed with bzip2: unpack it first"),
    (
        &[0x04, 0x22, 0x4d, 0x18],
        "packed with lz4: unpack it first",
    ),
    (b"SQLite format 3", "an SQLite database"),
    (b"%PDF", "a PDF"),
    (
        &[0xff, 0x06, 0, 0, b's', b'N', b'a', b'P'],
        "packed with snappy: unpack it first",
    ),
];

/// What a file holds.
pub(super) enum FileContents {
    /// JSON in UTF-8.
    Text(Box<dyn BufRead>),
    /// One message in protobuf.
    Message(Box<dyn BufRead>),
    /// Messages, each after its length in four bytes: what the Collector writes unless it writes
    /// plain JSON.
    Messages(Box<dyn BufRead>),
}

/// Returns a file itself, or the files below a directory by name, without hidden ones.
pub(crate) fn expand(path: &Path) -> Result<Vec<PathBuf>> {
    let named = || path.display().to_string();
    if path == Path::new("-") || !path.metadata().with_context(named)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let mut files = Vec::new();
    for child in path.read_dir().with_context(named)? {
        let child = child.with_context(named)?;
        if child.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }

        // A link to a directory could lead in a circle. It is reported as an unreadable file.
        if child.file_type()?.is_dir() {
            files.extend(expand(&child.path())?);
        } else {
            files.push(child.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Opens a file, or standard input for `-`.
pub(super) fn open(path: &Path) -> Result<FileContents> {
    let raw: Box<dyn Read> = match path {
        path if path == Path::new("-") => Box::new(io::stdin()),
        path => Box::new(File::open(path)?),
    };
    let mut input: Box<dyn BufRead> = Box::new(BufReader::new(raw));
    for _ in 0..LAYERS_MAX {
        let beginning = peek(&mut input)?;
        input = match &beginning {
            begins if begins.starts_with(GZIP) => {
                Box::new(BufReader::new(MultiGzDecoder::new(input)))
            }
            begins if begins.starts_with(ZSTD) => {
                Box::new(BufReader::new(ZstdFrames::new(input).context(NO_ZSTD)?))
            }
            begins => return contents(begins, input),
        };
    }
    bail!("it is packed more than {LAYERS_MAX} times")
}

fn contents(begins: &[u8], input: Box<dyn BufRead>) -> Result<FileContents> {
    if let Some((_, what)) = UNSUPPORTED
        .iter()
        .find(|(magic, _)| begins.starts_with(magic))
    {
        bail!("this is {what}");
    }

    let after_length = begins.get(4..).unwrap_or_default();
    if begins.first() == Some(&0)
        && (after_length.starts_with(ZSTD)
            || after_length
                .first()
                .is_some_and(|byte| b"\n{".contains(byte)))
    {
        return Ok(FileContents::Messages(input));
    }

    // A message begins with the tag of its first field, which is also a line feed; what follows is
    // a length.
    let rest = begins.trim_ascii_start();
    if begins.first() == Some(&b'\n') && rest.first().is_some_and(|byte| !b"{[".contains(byte)) {
        return Ok(FileContents::Message(input));
    }

    let text = DecodeReaderBytesBuilder::new()
        .bom_sniffing(true)
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    Ok(FileContents::Text(Box::new(BufReader::new(text))))
}

/// Peeks at the start of the input. A pipe may return fewer bytes than requested.
fn peek(input: &mut Box<dyn BufRead>) -> Result<Vec<u8>> {
    let mut begins = Vec::new();
    input.take(BEGINNING as u64).read_to_end(&mut begins)?;
    let rest = std::mem::replace(input, Box::new(io::empty()));
    *input = Box::new(BufReader::new(Cursor::new(begins.clone()).chain(rest)));
    Ok(begins)
}

/// Decompresses one individually compressed message.
pub(super) fn decompress(bytes: Vec<u8>) -> Result<Vec<u8>> {
    if !bytes.starts_with(ZSTD) {
        return Ok(bytes);
    }
    let mut plain = Vec::new();
    ZstdFrames::new(Cursor::new(bytes))
        .context(NO_ZSTD)?
        .read_to_end(&mut plain)
        .context("it is damaged")?;
    Ok(plain)
}
