//! The ASN.1 messages of RFC 3161, as far as they are read here.

use std::time::Duration;

use cms::cert::x509::spki::AlgorithmIdentifierOwned;
use cms::signed_data::{EncapsulatedContentInfo, SignerInfos};
use der::asn1::{GeneralizedTime, ObjectIdentifier, OctetString, Uint};
use der::{Any, Sequence, Tag, Tagged as _};

#[derive(Sequence)]
pub(super) struct TimeStampReq {
    pub(super) version: u8,
    pub(super) message_imprint: MessageImprint,
    pub(super) nonce: u64,
    pub(super) cert_req: bool,
}

#[derive(Sequence)]
pub(super) struct MessageImprint {
    pub(super) hash_algorithm: AlgorithmIdentifierOwned,
    pub(super) hashed_message: OctetString,
}

#[derive(Sequence)]
pub(super) struct TimeStampResp {
    /// The status, and perhaps its explanations.
    status_info: Vec<Any>,
    pub(super) token: Option<Any>,
}

impl TimeStampResp {
    pub(super) fn status(&self) -> der::Result<u8> {
        let status = self.status_info.first();
        status
            .ok_or_else(|| Tag::Integer.value_error())?
            .decode_as()
    }
}

/// As in `cms`, but the certificates keep their exact bytes, and may be repeated: some authorities
/// send their own twice.
#[derive(Sequence)]
pub(super) struct SignedData {
    version: u8,
    digest_algorithms: Any,
    pub(super) content: EncapsulatedContentInfo,
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    pub(super) certificates: Option<Vec<Any>>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    revocations: Option<Vec<Any>>,
    pub(super) signer_infos: SignerInfos,
}

#[derive(Sequence)]
pub(super) struct TstInfo {
    version: u8,
    policy: ObjectIdentifier,
    pub(super) message_imprint: MessageImprint,
    serial_number: Any,
    /// A `GeneralizedTime`. The one of `der` refuses the fractions of a second that RFC 3161
    /// allows.
    gen_time: Any,
    accuracy: Option<Accuracy>,
    ordering: Option<bool>,
    nonce: Option<Uint>,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    authority: Option<Any>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    extensions: Option<Vec<Any>>,
}

#[derive(Sequence)]
struct Accuracy {
    seconds: Option<u32>,
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT", optional = "true")]
    millis: Option<u16>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    micros: Option<u16>,
}

impl TstInfo {
    /// Returns the time since the Unix epoch, in whole seconds.
    pub(super) fn time(&self) -> der::Result<Duration> {
        const DIGITS: usize = "YYYYMMDDhhmmss".len();
        self.gen_time.tag().assert_eq(Tag::GeneralizedTime)?;

        let whole = match self.gen_time.value().split_at_checked(DIGITS) {
            Some((whole, [b'Z'] | [b'.', .., b'Z'])) => [whole, b"Z"].concat(),
            Some(_) | None => return Err(Tag::GeneralizedTime.value_error()),
        };
        let time: GeneralizedTime = Any::new(Tag::GeneralizedTime, whole)?.decode_as()?;
        Ok(time.to_unix_duration())
    }

    /// Returns how much later than [`Self::time`] the token may have been made.
    pub(super) fn accuracy(&self) -> Duration {
        let stated = self.accuracy.as_ref().map_or(Duration::ZERO, |accuracy| {
            Duration::from_secs(accuracy.seconds.unwrap_or(0).into())
                + Duration::from_millis(accuracy.millis.unwrap_or(0).into())
                + Duration::from_micros(accuracy.micros.unwrap_or(0).into())
        });
        stated + Duration::from_secs(1)
    }

    /// Returns `None` also for a nonce of more than 64 bits.
    pub(super) fn nonce(&self) -> Option<u64> {
        let bytes = self.nonce.as_ref()?.as_bytes();
        bytes.iter().try_fold(0_u64, |nonce, byte| {
            nonce.checked_mul(256)?.checked_add((*byte).into())
        })
    }
}
