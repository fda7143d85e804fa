//! The certificate that the relay shows to callers on other machines.

use std::{sync::Arc, time::Duration};

use proofline_client::OwnCertificate;
use proofline_http::tls::{CertificateError, LoadedCertificate, ServerCertificate};
use tokio_rustls::TlsAcceptor;

use crate::config::ListenConfig;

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
        OwnCertificate::of(&self.current().leaf).map_or(Duration::ZERO, |leaf| leaf.left())
    }

    fn current(&self) -> Arc<LoadedCertificate> {
        self.0
            .current(|error| tracing::warn!(%error, "the listener keeps its earlier certificate"))
    }
}
