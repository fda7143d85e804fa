//! Reads the text files that people write, whichever editor saved them.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

/// Far above any rule set, tool map or configuration, and as large as the arguments of a call may
/// be.
const TEXT_BYTES_MAX: u64 = 24 << 20;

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
    let mut bytes = Vec::new();
    if input.take(TEXT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > TEXT_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it has more than {TEXT_BYTES_MAX} bytes"),
        ));
    }

    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| match bytes.as_chunks() {
        (pairs, []) => char::decode_utf16(pairs.iter().copied().map(unit))
            .map(Result::ok)
            .collect::<Option<String>>(),
        _ => None,
    };
    let text = match bytes.as_slice() {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => str::from_utf8(rest).ok().map(str::to_owned),
    };
    let text = text.ok_or_else(|| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            "it is not Unicode text: save it as UTF-8",
        )
    })?;

    Ok(text.replace("\r\n", "\n"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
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
    fn other_encodings_and_endless_input_are_refused() {
        assert!(
            read_text_from(b"caf\xE9".as_slice())
                .unwrap_err()
                .to_string()
                .contains("save it as UTF-8")
        );
        assert!(read_text_from(b"\xFF\xFEa".as_slice()).is_err());
        assert_eq!(
            read_text_from(io::repeat(b'a')).unwrap_err().kind(),
            io::ErrorKind::FileTooLarge
        );
    }
}
