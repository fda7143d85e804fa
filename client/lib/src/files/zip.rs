//! A streaming zip writer: each member is held in memory only while it is compressed.

use std::io::{self, Write};

use flate2::{Compression, Crc, write::DeflateEncoder};

/// The earliest date in the zip format, so that files carry no timestamp.
const DATE: u16 = 0x0021;
const DEFLATED: u16 = 8;

#[derive(Clone, Debug)]
pub(crate) struct ArchiveWriter<W> {
    file: W,
    at: u64,
    directory: Vec<u8>,
    count: u16,
}

impl<W: Write> ArchiveWriter<W> {
    pub(crate) fn new(file: W) -> Self {
        Self {
            file,
            at: 0,
            directory: Vec::new(),
            count: 0,
        }
    }

    /// Compresses and appends a member.
    pub(crate) fn add(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut crc = Crc::new();
        crc.update(bytes);
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes)?;
        let packed = encoder.finish()?;

        let too_large = |_| io::Error::from(io::ErrorKind::FileTooLarge);
        let packed_bytes = u32::try_from(packed.len()).map_err(too_large)?;
        let unpacked_bytes = u32::try_from(bytes.len()).map_err(too_large)?;
        let at = u32::try_from(self.at).map_err(too_large)?;
        let name_bytes = u16::try_from(name.len()).map_err(too_large)?;

        // These fields are the same in the local header and in the central directory.
        let mut shared = Vec::new();
        for number in [20_u16, 0, DEFLATED, 0, DATE] {
            shared.extend(number.to_le_bytes());
        }
        for number in [crc.sum(), packed_bytes, unpacked_bytes] {
            shared.extend(number.to_le_bytes());
        }
        for number in [name_bytes, 0] {
            shared.extend(number.to_le_bytes());
        }

        let local = [b"PK\x03\x04", &shared[..], name.as_bytes(), &packed].concat();
        self.file.write_all(&local)?;

        self.directory.extend(
            [
                b"PK\x01\x02\x14\x00",
                &shared[..],
                &[0; 10],
                &at.to_le_bytes(),
                name.as_bytes(),
            ]
            .concat(),
        );

        self.at += local.len() as u64;
        self.count = self
            .count
            .checked_add(1)
            .ok_or(io::ErrorKind::FileTooLarge)?;
        Ok(())
    }

    /// Writes the directory, and returns the file.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        let too_large = |_| io::Error::from(io::ErrorKind::FileTooLarge);
        let at = u32::try_from(self.at).map_err(too_large)?;
        let size = u32::try_from(self.directory.len()).map_err(too_large)?;
        let count = self.count.to_le_bytes();
        let end = [
            b"PK\x05\x06\0\0\0\0",
            &count[..],
            &count,
            &size.to_le_bytes(),
            &at.to_le_bytes(),
            &[0, 0],
        ]
        .concat();
        self.file.write_all(&self.directory)?;
        self.file.write_all(&end)?;
        Ok(self.file)
    }
}
