//! Decompresses the messages of OTLP exporters, over HTTP and gRPC.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use proofline_traces::ZstdFrames;

use crate::fair_share::SharePermit;
use crate::protocol::{
    body_budget::BodyShare,
    response::{ApiError, ErrorCode},
};

/// Size limit of a message after decompression.
const MESSAGE_BYTES_MAX: u64 = 64 << 20;

/// `encoding` is the value of `Content-Encoding` or `grpc-encoding`. The message is measured first, and
/// keeps its room in the budget until it is dropped.
pub(crate) async fn decompress(
    encoding: &str,
    body: Bytes,
    share: &BodyShare,
) -> Result<Bytes, ApiError> {
    let formats: &[Format] = match encoding.trim().to_ascii_lowercase().as_str() {
        "" | "identity" | "none" => return Ok(body),
        "gzip" | "x-gzip" => &[Format::Gzip],
        // The standard means zlib's format, and some clients leave its header out.
        "deflate" | "zlib" => &[Format::Zlib, Format::Deflate],
        "zstd" => &[Format::Zstd],
        _ => {
            return Err(ApiError::invalid(
                "body",
                format!("the encoding {encoding:?} is none of gzip, deflate and zstd"),
            ));
        }
    };
    let invalid = |error| ApiError::invalid("body", format!("the body is not {encoding}: {error}"));

    let mut measured = Err(io::ErrorKind::InvalidData.into());
    for format in formats {
        measured = measured.or_else(|_| Ok((format, format.copy(&body, &mut io::sink())?)));
    }
    let (format, length) = measured.map_err(invalid)?;
    let Some(length) = usize::try_from(length)
        .ok()
        .filter(|_| length <= MESSAGE_BYTES_MAX)
    else {
        return Err(ApiError::new(
            ErrorCode::TooLarge,
            format!("the message is longer than {MESSAGE_BYTES_MAX} bytes"),
        ));
    };

    let permit = share.take_for_message(length).await;
    let mut message = Message {
        _permit: permit.ok_or_else(ApiError::no_room)?,
        bytes: Vec::with_capacity(length),
    };
    format.copy(&body, &mut message.bytes).map_err(invalid)?;
    Ok(Bytes::from_owner(message))
}

enum Format {
    Gzip,
    Zlib,
    Deflate,
    Zstd,
}

impl Format {
    /// Stops one byte past the limit.
    fn copy(&self, body: &[u8], output: &mut impl io::Write) -> io::Result<u64> {
        let decoder: Box<dyn Read> = match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(body)),
            Self::Zlib => Box::new(ZlibDecoder::new(body)),
            Self::Deflate => Box::new(DeflateDecoder::new(body)),
            Self::Zstd => Box::new(ZstdFrames::new(body)?),
        };
        io::copy(&mut decoder.take(MESSAGE_BYTES_MAX + 1), output)
    }
}

struct Message {
    bytes: Vec<u8>,
    _permit: SharePermit,
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, read};

    use super::*;
    use crate::protocol::body_budget::BodyBudget;

    fn bytes_of(mut encoder: impl Read) -> Bytes {
        let mut bytes = Vec::new();
        encoder.read_to_end(&mut bytes).unwrap();
        bytes.into()
    }

    fn zeros(length: u64) -> Bytes {
        let plain = io::repeat(0).take(length);
        bytes_of(read::GzEncoder::new(plain, Compression::fast()))
    }

    #[tokio::test]
    async fn known_encodings_decode_and_others_fail() {
        let share = BodyBudget::default().share_of("agent".to_owned());
        let (plain, level) = (&b"spans"[..], Compression::fast());
        let zstd = [&[0x28, 0xb5, 0x2f, 0xfd, 0x20, 5, 0x29, 0, 0], plain].concat();
        let bodies = [
            ("GZIP", bytes_of(read::GzEncoder::new(plain, level))),
            ("deflate", bytes_of(read::ZlibEncoder::new(plain, level))),
            ("deflate", bytes_of(read::DeflateEncoder::new(plain, level))),
            ("zstd", zstd.into()),
            ("identity", plain.into()),
        ];

        for (encoding, body) in bodies {
            let message = decompress(encoding, body, &share).await;
            assert_eq!(message.unwrap(), plain, "{encoding}");
        }
        for encoding in ["gzip", "zstd", "br"] {
            assert!(decompress(encoding, plain.into(), &share).await.is_err());
        }
        let bomb = decompress("gzip", zeros(MESSAGE_BYTES_MAX + 1), &share).await;
        assert_eq!(bomb.unwrap_err().error, ErrorCode::TooLarge);
    }

    #[tokio::test(start_paused = true)]
    async fn message_has_its_room_until_it_is_dropped() {
        let share = BodyBudget::default().share_of("agent".to_owned());
        let _most = share.take_for_message((48 << 20) - 1_000).await;
        let first = decompress("gzip", zeros(1_000), &share).await.unwrap();

        let refused = decompress("gzip", zeros(1_000), &share).await;
        assert_eq!(refused.unwrap_err().error, ErrorCode::Busy);
        drop(first);
        assert!(decompress("gzip", zeros(1_000), &share).await.is_ok());
    }
}
