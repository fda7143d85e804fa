//! Decompresses the messages of OTLP exporters, over HTTP and gRPC.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use proofline_traces::ZstdFrames;

use crate::protocol::response::{ApiError, ErrorCode};

/// Size limit of a message after decompression.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// `encoding` is the value of `Content-Encoding` or `grpc-encoding`.
pub(crate) fn decompress(encoding: &str, body: Bytes) -> Result<Bytes, ApiError> {
    let message = match encoding.trim().to_ascii_lowercase().as_str() {
        "" | "identity" | "none" => return Ok(body),
        "gzip" | "x-gzip" => read(MultiGzDecoder::new(&body[..])),
        // The standard means zlib's format, and some clients leave its header out.
        "deflate" | "zlib" => {
            read(ZlibDecoder::new(&body[..])).or_else(|_| read(DeflateDecoder::new(&body[..])))
        }
        "zstd" => ZstdFrames::new(&body[..]).and_then(read),
        _ => {
            return Err(ApiError::invalid(
                "body",
                format!("the encoding {encoding:?} is none of gzip, deflate and zstd"),
            ));
        }
    };
    match message.map_err(|error| {
        ApiError::invalid("body", format!("the body is not {encoding}: {error}"))
    })? {
        message if message.len() <= MESSAGE_BYTES_MAX => Ok(message.into()),
        _ => Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("the message is longer than {MESSAGE_BYTES_MAX} bytes"),
        )),
    }
}

fn read(decoder: impl Read) -> io::Result<Vec<u8>> {
    let mut message = Vec::new();
    decoder
        .take(MESSAGE_BYTES_MAX as u64 + 1)
        .read_to_end(&mut message)
        .map(|_| message)
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read};

    use super::*;

    #[test]
    fn known_encodings_decode_and_others_fail() {
        let (plain, level) = (&b"spans"[..], Compression::fast());
        let zstd = [&[0x28, 0xb5, 0x2f, 0xfd, 0x20, 5, 0x29, 0, 0], plain].concat();
        let bodies = [
            ("GZIP", read(read::GzEncoder::new(plain, level)).unwrap()),
            (
                "deflate",
                read(read::ZlibEncoder::new(plain, level)).unwrap(),
            ),
            (
                "deflate",
                read(read::DeflateEncoder::new(plain, level)).unwrap(),
            ),
            ("zstd", zstd),
            ("identity", plain.to_vec()),
        ];
        for (encoding, body) in bodies {
            assert_eq!(
                decompress(encoding, body.into()).unwrap(),
                plain,
                "{encoding}"
            );
        }
        assert!(
            ["gzip", "zstd", "br"]
                .iter()
                .all(|encoding| decompress(encoding, plain.into()).is_err())
        );
        let bomb = read(read::GzEncoder::new(
            io::repeat(0).take(MESSAGE_BYTES_MAX as u64 + 1),
            level,
        ))
        .unwrap();
        assert_eq!(
            decompress("gzip", bomb.into()).unwrap_err().error,
            ErrorCode::TooLarge
        );
    }
}
