//! Decompresses zstd, as OpenTelemetry exporters write it.

use std::io::{self, BufRead, Read};

use ruzstd::decoding::StreamingDecoder;

/// All frames of a zstd file: exporters append one after the other.
pub struct ZstdFrames<R: BufRead>(Option<StreamingDecoder<R, ruzstd::decoding::FrameDecoder>>);

impl<R: BufRead> ZstdFrames<R> {
    /// Reads the header of the first frame.
    ///
    /// # Errors
    /// If there is none.
    pub fn new(input: R) -> io::Result<Self> {
        Ok(Self(Some(
            StreamingDecoder::new(input).map_err(io::Error::other)?,
        )))
    }
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(frame) = &mut self.0 {
            let read = frame.read(buffer)?;
            if read > 0 || buffer.is_empty() {
                return Ok(read);
            }
            let Some(frame) = self.0.take() else { break };
            let mut input = frame.into_inner();
            if !input.fill_buf()?.is_empty() {
                self.0 = Some(StreamingDecoder::new(input).map_err(io::Error::other)?);
            }
        }
        Ok(0)
    }
}

impl<R: BufRead> std::fmt::Debug for ZstdFrames<R> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("ZstdFrames")
    }
}
