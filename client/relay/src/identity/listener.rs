//! The certificate that the relay shows to callers on other machines.

use std::{sync::Arc, time::Duration};

use proofline_client::OwnCertificate;
use proofline_http::tls::{CertificateError, LoadedCertificate, ServerCertificate};
use proofline_util::clock;
use tokio_rustls::TlsAcceptor;

use crate::config::ListenConfig;

const WARNING_WINDOW: Duration = Duration::from_hours(14 * 24);

#[derive(Debug)]
pub(crate) struct ListenerCertificate(ServerCertificate);

impl ListenerCertificate {
    /// Returns `None` for a listener without TLS, as one on loopback is.
    pub(crate) fn open(listen: &ListenConfig) -> Result<Option<Self>, CertificateError> {
        let files = listen
            .tls
            .as_ref()
            .filter(|_| !listen.http.ip().is_loopback());
        files
            .map(|files| ServerCertificate::open(&files.certificate, &files.key, &[]).map(Self))
            .transpose()
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(&self.current().config))
    }

    /// Returns the time until the certificate in use expires; zero if that cannot be read.
    pub(crate) fn left(&self) -> Duration {
        OwnCertificate::from_certificate(&self.current().leaf)
            .map_or(Duration::ZERO, |leaf| leaf.left())
    }

    /// Says why callers refuse the certificate in use, if they do.
    pub(crate) fn problem(&self) -> Option<String> {
        let now_s = clock::since_epoch().as_secs();
        let problem = match OwnCertificate::from_certificate(&self.current().leaf) {
            None => "cannot be parsed",
            Some(leaf) if leaf.left().is_zero() => "has expired",
            Some(leaf) if now_s < leaf.not_before_unix_s => "is not valid yet",
            Some(_) => return None,
        };
        Some(format!(
            "the listener's certificate {problem}: replace the files of `listen.tls`"
        ))
    }

    /// Describes a certificate that expires soon.
    pub(crate) fn warning(&self) -> Option<String> {
        let left = self.left();
        (!left.is_zero() && left < WARNING_WINDOW).then(|| {
            format!(
                "the listener's certificate expires in {} hours",
                left.as_secs() / 3_600
            )
        })
    }

    fn current(&self) -> Arc<LoadedCertificate> {
        self.0
            .current(|error| tracing::warn!(%error, "the listener keeps its earlier certificate"))
    }
}
