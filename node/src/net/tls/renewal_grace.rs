use std::{sync::Arc, time::Duration};

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use rustls_pki_types::{CertificateDer, UnixTime};

use super::PresentedCertificate;

/// How long after its expiry a certificate can fetch its renewal. A yearly auditor may be late.
pub const RENEWAL_GRACE: Duration = Duration::from_hours(400 * 24);

/// Judges a recently expired certificate as of its last second. Everything else is checked as
/// usual, also that the caller has the key.
#[derive(Debug)]
pub(super) struct GraceVerifier(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for GraceVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let grace = now.as_secs().saturating_sub(RENEWAL_GRACE.as_secs())..now.as_secs();
        let judged_at = PresentedCertificate::parse(end_entity)
            .map(|presented| presented.not_after_unix_s)
            .filter(|last| grace.contains(last))
            .map_or(now, |last| {
                UnixTime::since_unix_epoch(Duration::from_secs(last))
            });
        self.0
            .verify_client_cert(end_entity, intermediates, judged_at)
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
