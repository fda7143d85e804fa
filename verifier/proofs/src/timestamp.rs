//! RFC 3161 timestamps: the request, and the checks of a token and of its certificates.
//!
//! Certificates are judged at the token's own time, so a token outlives them. Revocation is not
//! checked, because that needs a network.

mod algorithms;
mod messages;

use std::time::Duration;

use cms::cert::x509::{Certificate, ext::pkix::ExtendedKeyUsage};
use cms::content_info::ContentInfo;
use cms::signed_data::SignerInfo;
use der::asn1::{ObjectIdentifier, OctetString};
use der::{Decode as _, Encode as _};
use rustls_pki_types::{CertificateDer, UnixTime, pem::PemObject as _};
use sha2::{Digest as _, Sha256};
use thiserror::Error;
use webpki::{EndEntityCert, KeyUsage};

use self::algorithms::{ALGORITHMS, Hash};
use self::messages::{MessageImprint, SignedData, TimeStampReq, TimeStampResp, TstInfo};
use crate::check::{Outcome, Refusal};

const SIGNED_DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.2");
const TST_INFO: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.16.1.4");
const CONTENT_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.3");
const MESSAGE_DIGEST: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.4");
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
const TIME_STAMPING: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.8");
/// The same as [`TIME_STAMPING`], in DER.
const TIME_STAMPING_DER: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 8];
/// Bounds the signatures that one token makes the verifier check.
const CERTIFICATES_MAX: usize = 10;

/// Why a timestamp does not count.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum TimestampError {
    /// It is no token or response of RFC 3161 in DER.
    #[error("it is malformed: {0}")]
    Malformed(String),
    /// It uses an algorithm that this version does not check.
    #[error("it uses the algorithm {0}, which this version cannot check")]
    Algorithm(String),
    /// The authority sent a status other than "granted".
    #[error("the authority refused the request, with status {0}")]
    Refused(u8),
    /// It is about other data, or answers another request.
    #[error("it is for other data")]
    OtherData,
    /// No certificate for timestamps in the token has signed it.
    #[error("its signature does not verify under a timestamping certificate that it holds")]
    Forged,
    /// Its certificate was not valid under the given roots at the token's time.
    #[error("its certificate is not valid under the trusted roots: {0}")]
    Untrusted(String),
}

impl From<der::Error> for TimestampError {
    fn from(error: der::Error) -> Self {
        Self::Malformed(error.to_string())
    }
}

impl Refusal for TimestampError {
    fn outcome(&self) -> Outcome {
        match self {
            Self::Malformed(_) | Self::Algorithm(_) | Self::Refused(_) | Self::Untrusted(_) => {
                Outcome::NotChecked
            }
            Self::OtherData | Self::Forged => Outcome::Failed,
        }
    }
}

/// The root certificates of trusted timestamp authorities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TimestampRoots(Vec<CertificateDer<'static>>);

impl TimestampRoots {
    /// Reads certificates in PEM, or a single one in DER.
    ///
    /// # Errors
    /// [`TimestampError::Malformed`] if there is none, or one cannot be read.
    pub fn parse(file: &[u8]) -> Result<Self, TimestampError> {
        let malformed =
            |_| TimestampError::Malformed("expected certificates in PEM, or one in DER".to_owned());

        let text = proofline_text::text_file::restore_text(file.to_vec());
        let mut roots = CertificateDer::pem_slice_iter(&text)
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| TimestampError::Malformed(error.to_string()))?;
        if roots.is_empty() {
            roots.push(file.to_vec().into());
        }

        for root in &roots {
            webpki::anchor_from_trusted_cert(root).map_err(malformed)?;
        }
        Ok(Self(roots))
    }

    /// Returns whether there is no root.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A request for a timestamp of some data.
#[derive(Clone, Copy, Debug)]
pub struct TimestampRequest<'a> {
    /// The data. Only its SHA-256 is sent.
    pub data: &'a [u8],
    /// A random number that ties the response to this request.
    pub nonce: u64,
}

impl TimestampRequest<'_> {
    /// Returns the body of the HTTP request. It asks for the authority's certificates.
    pub fn encode(&self) -> Vec<u8> {
        let request = TimeStampReq {
            version: 1,
            message_imprint: MessageImprint {
                hash_algorithm: Hash::Sha256.identifier(),
                hashed_message: OctetString::new(Sha256::digest(self.data).to_vec())
                    .expect("a digest is short"),
            },
            nonce: self.nonce,
            cert_req: true,
        };
        request.to_der().expect("the request is short")
    }

    /// Checks the authority's response, and returns the token in it.
    pub fn accept(
        &self,
        response: &[u8],
        roots: &TimestampRoots,
    ) -> Result<Vec<u8>, TimestampError> {
        let response = TimeStampResp::from_der(response)?;
        let status = response.status()?;
        // 0 is "granted", and 1 "granted with modifications".
        let bytes = match response.token {
            Some(token) if status <= 1 => token.to_der()?,
            Some(_) | None => return Err(TimestampError::Refused(status)),
        };

        let token = TimestampToken::verify(&bytes, self.data)?;
        if token.nonce != Some(self.nonce) {
            return Err(TimestampError::OtherData);
        }
        token.check_chain(roots)?;
        Ok(bytes)
    }
}

/// A token for some data, signed by a certificate that it holds. Until [`Self::check_chain`] has
/// passed, anybody may have made it.
#[derive(Clone, Debug)]
pub struct TimestampToken {
    time: Duration,
    accuracy: Duration,
    nonce: Option<u64>,
    authority: String,
    signer: CertificateDer<'static>,
    certificates: Vec<CertificateDer<'static>>,
}

impl TimestampToken {
    /// Parses a token, and checks its signature and that it is for `data`.
    pub fn verify(token: &[u8], data: &[u8]) -> Result<Self, TimestampError> {
        let malformed = |what: &str| TimestampError::Malformed(what.to_owned());

        let outer = ContentInfo::from_der(token)?;
        let signed: SignedData = outer.content.decode_as()?;
        let content = signed.content.econtent.as_ref().filter(|_| {
            outer.content_type == SIGNED_DATA && signed.content.econtent_type == TST_INFO
        });
        let content: OctetString = content
            .ok_or_else(|| malformed("no TSTInfo"))?
            .decode_as()?;

        let info = TstInfo::from_der(content.as_bytes())?;
        let imprint = &info.message_imprint;
        let digest = Hash::from_identifier(&imprint.hash_algorithm)?.digest(data);
        let time = info.time()?;

        let certificates = signed
            .certificates
            .iter()
            .flatten()
            .map(|certificate| certificate.to_der().map(CertificateDer::from))
            .collect::<Result<Vec<_>, _>>()?;
        let [signer_info] = signed.signer_infos.0.as_slice() else {
            return Err(malformed("not exactly one signer"));
        };
        if !(1..=CERTIFICATES_MAX).contains(&certificates.len()) {
            return Err(malformed("no certificate, or too many"));
        }

        let (signer, authority) = find_signer(signer_info, content.as_bytes(), &certificates)?;
        if digest != imprint.hashed_message.as_bytes() {
            return Err(TimestampError::OtherData);
        }

        Ok(Self {
            time,
            accuracy: info.accuracy(),
            nonce: info.nonce(),
            authority,
            signer,
            certificates,
        })
    }

    /// Checks that the signer's certificate was valid at the token's time, under one of the roots.
    pub fn check_chain(&self, roots: &TimestampRoots) -> Result<(), TimestampError> {
        let untrusted = |error: webpki::Error| TimestampError::Untrusted(format!("{error:?}"));
        let anchors = roots
            .0
            .iter()
            .map(webpki::anchor_from_trusted_cert)
            .collect::<Result<Vec<_>, _>>()
            .map_err(untrusted)?;

        EndEntityCert::try_from(&self.signer)
            .map_err(untrusted)?
            .verify_for_usage(
                &ALGORITHMS.each_ref().map(|algorithm| algorithm as _),
                &anchors,
                &self.certificates,
                UnixTime::since_unix_epoch(self.time),
                KeyUsage::required_if_present(TIME_STAMPING_DER),
                None,
                None,
            )
            .map(drop)
            .map_err(untrusted)
    }

    /// Returns the name in the signer's certificate.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Returns the latest time at which the token may have been made: its time plus its accuracy.
    pub fn latest_unix_ns(&self) -> u64 {
        u64::try_from(self.time.saturating_add(self.accuracy).as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Returns the timestamping certificate whose key has signed the content, and its name.
fn find_signer(
    signer_info: &SignerInfo,
    content: &[u8],
    certificates: &[CertificateDer<'static>],
) -> Result<(CertificateDer<'static>, String), TimestampError> {
    let hash = Hash::from_identifier(&signer_info.digest_alg)?;
    let candidates = algorithms::signer_algorithms(&signer_info.signature_algorithm, hash)?;

    let attributes = signer_info
        .signed_attrs
        .as_ref()
        .ok_or(TimestampError::Forged)?;
    let value = |oid: ObjectIdentifier| {
        let attribute = attributes.iter().find(|attribute| attribute.oid == oid)?;
        Some(attribute.values.get(0)?.value())
    };

    // The signature covers the attributes, and they name the content by its type and its digest.
    if value(CONTENT_TYPE) != Some(TST_INFO.as_bytes())
        || value(MESSAGE_DIGEST) != Some(&hash.digest(content)[..])
    {
        return Err(TimestampError::Forged);
    }

    let signed = attributes.to_der()?;
    let mut error = TimestampError::Forged;
    for certificate in certificates {
        let Some(name) = timestamping_name(certificate) else {
            continue;
        };
        let parsed = EndEntityCert::try_from(certificate)
            .map_err(|error| TimestampError::Malformed(format!("its certificate: {error:?}")))?;

        let results: Vec<_> = candidates
            .iter()
            .map(|known| parsed.verify_signature(*known, &signed, signer_info.signature.as_bytes()))
            .collect();
        if results.iter().any(Result::is_ok) {
            return Ok((certificate.clone(), name));
        }
        if !results.contains(&Err(webpki::Error::InvalidSignatureForPublicKey)) {
            error = TimestampError::Algorithm(format!("of the key of {name}"));
        }
    }
    Err(error)
}

/// Returns the common name of a certificate, or else its subject, if timestamping is its only use.
fn timestamping_name(certificate: &[u8]) -> Option<String> {
    let certificate = Certificate::from_der(certificate).ok()?.tbs_certificate;
    let (_, ExtendedKeyUsage(uses)) = certificate.get().ok()??;
    if uses != [TIME_STAMPING] {
        return None;
    }

    let mut parts = certificate.subject.0.iter().flat_map(|name| name.0.iter());
    let common = parts
        .find(|part| part.oid == COMMON_NAME)
        .and_then(|part| std::str::from_utf8(part.value.value()).ok());
    Some(common.map_or_else(|| certificate.subject.to_string(), str::to_owned))
}
