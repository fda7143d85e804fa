//! Reads the text files that people write, whichever editor saved them.

use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read},
    path::Path,
};

use encoding_rs::{Encoding, UTF_8};

/// Far above any rule set, tool map or configuration, and as large as the arguments of a call may
/// be.
const TEXT_BYTES_MAX: u64 = 24 << 20;
const EVIDENCE_BYTES_MAX: u64 = 1 << 30;

/// Reads a text file, as [`read_text_from`] does.
///
/// # Errors
/// The file cannot be read, is too large, or is not text.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    read_text_from(File::open(path)?)
}

/// Reads UTF-8, or UTF-16 after a byte-order mark. The result has no such mark, and its lines end
/// with a line feed alone.
///
/// # Errors
/// The input cannot be read, is not text, or is longer than 24 MiB. No more than that is read.
pub fn read_text_from(input: impl Read) -> io::Result<String> {
    let text = decode(&read_at_most(input, TEXT_BYTES_MAX)?).ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not Unicode text: save it as UTF-8",
        )
    })?;
    Ok(text.replace("\r\n", "\n"))
}

/// Reads a text file for a strict parser, such as that of trust policies: it ends with exactly one
/// line feed.
pub fn read_lines(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_lines_from(File::open(path)?)
}

pub fn read_lines_from(input: impl Read) -> io::Result<Vec<u8>> {
    Ok(format!("{}\n", read_text_from(input)?.trim_end()).into_bytes())
}

/// Reads a proof, a checkpoint or other evidence of up to 1 GiB, and [restores](restore_text) it.
pub fn read_evidence(path: &Path) -> io::Result<Vec<u8>> {
    if path.is_dir() {
        return Err(io::Error::new(
            io::ErrorKind::IsADirectory,
            "it is a directory. If evidence was unpacked, give the original zip file",
        ));
    }

    let file = File::open(path)?;
    check_size(file.metadata()?.len(), EVIDENCE_BYTES_MAX)?;
    read_at_most(file, EVIDENCE_BYTES_MAX).map(restore_text)
}

/// Undoes what an editor or a mail program does to signed text: another encoding, other line ends,
/// and white space around it. A binary file, and one with mixed line ends, stay as they are.
pub fn restore_text(file: Vec<u8>) -> Vec<u8> {
    let Some(text) = decode(&file) else {
        return file;
    };
    let text = text.trim_ascii();

    let is_binary = text
        .contains(|character: char| character.is_ascii_control() && !"\t\r\n".contains(character));
    let is_mixed = ![0, text.matches('\n').count()].contains(&text.matches("\r\n").count());
    if is_binary || is_mixed || text.is_empty() {
        return file;
    }

    let lines = text.lines().flat_map(|line| [line.trim_ascii_end(), "\n"]);
    lines.collect::<String>().into_bytes()
}

fn read_at_most(input: impl Read, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(limit + 1).read_to_end(&mut bytes)?;
    check_size(bytes.len() as u64, limit)?;
    Ok(bytes)
}

fn check_size(size: u64, limit: u64) -> io::Result<()> {
    if size > limit {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it has more than {limit} bytes"),
        ));
    }
    Ok(())
}

fn decode(bytes: &[u8]) -> Option<String> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text =
        encoding.decode_without_bom_handling_and_without_replacement(bytes.get(mark_bytes..)?);
    text.map(Cow::into_owned)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proofline_testing::assert_error;

    use super::*;

    #[test]
    fn common_encodings_give_the_same_text() {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| {
            "\u{feff}a\r\né\r\n"
                .encode_utf16()
                .flat_map(bytes)
                .collect::<Vec<_>>()
        };
        for form in [
            "a\né\n".into(),
            "\u{feff}a\r\né\r\n".into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(
                read_text_from(form.as_slice()).unwrap(),
                "a\né\n",
                "{form:?}"
            );
        }
    }

    #[test]
    fn saved_proof_is_restored_and_binary_evidence_is_untouched() {
        for saved in ["a\n\n— b", "\u{feff}a\r\n\r\n— b\r\n", "\na \n\n— b\n\n"] {
            assert_eq!(restore_text(saved.into()), "a\n\n— b\n".as_bytes());
        }
        for kept in [&b"\n\x03a\r\n"[..], b"PK\xff ", b"a\r\nb\nc\n", b""] {
            assert_eq!(restore_text(kept.to_vec()), kept);
        }
    }

    #[test]
    fn other_encodings_and_endless_input_are_refused() {
        assert!(
            read_text_from(b"caf\xE9".as_slice())
                .unwrap_err()
                .to_string()
                .contains("save it as UTF-8")
        );
        assert_error(read_text_from(b"\xFF\xFEa".as_slice()), "not Unicode");
        assert_eq!(
            read_text_from(io::repeat(b'a')).unwrap_err().kind(),
            io::ErrorKind::FileTooLarge
        );
    }
}
